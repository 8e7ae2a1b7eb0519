package datanode

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sort"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// The scanner first saves its position soon after startup, so that it makes progress even in a
// crash loop. The save interval then doubles up to maxCursorSave.
const (
	firstCursorSave = time.Second
	maxCursorSave   = 5 * time.Minute
)

// overdueWarningInterval is the minimum time between warnings that a scrub is overdue.
const overdueWarningInterval = 24 * time.Hour

// clientIdleTime is how long after the last read or write of a client a volume counts as idle.
const clientIdleTime = time.Second

// scrubBurst is the delay that the scanner may make up for by exceeding its rate.
const scrubBurst = 100 * time.Millisecond

// maxScrubReadTime is the most that one read adds to the running time of a pass. A longer one means
// that the machine was suspended, or that the volume has stalled, which is reported separately.
const maxScrubReadTime = 10 * time.Second

// volumeScanner verifies all replicas of one volume once per period, at a limited rate. Without it,
// a corrupt replica of a rarely read block might be found only after the others are lost. It is the
// counterpart of HDFS's VolumeScanner.
//
// A pass verifies the replicas in creation order. After a restart it resumes at its cursor, and
// continues with newer replicas until the next pass is due.
type volumeScanner struct {
	dn     *DataNode
	volume *blockstore.Scrubber
	log    *slog.Logger
	dir    string
	period time.Duration

	cursor       blockstore.ScrubCursor
	saved        blockstore.ScrubCursor
	savedAt      time.Time
	saveInterval time.Duration
	warnedAt     time.Time

	progress     float64   // the verified share of the pass's replicas
	resumedAt    time.Time // when the last pause ended
	nextRead     time.Time // when the rate allows another read
	clientSeenAt time.Time
	isOverdue    bool
}

// startVolumeScanners starts a scanner for each healthy volume that has none.
func (dn *DataNode) startVolumeScanners(volumes []blockstore.VolumeState) {
	limits := &dn.cfg.Limits
	if limits.ScrubBandwidth <= 0 {
		return
	}

	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	for _, volume := range volumes {
		if volume.Err != nil || dn.state.scrubbing[volume.Storage] {
			continue
		}
		scrubber := dn.state.store.Scrubber(volume.Storage)
		if scrubber == nil {
			continue
		}

		scanner := &volumeScanner{
			dn:           dn,
			volume:       scrubber,
			log:          dn.cfg.Log.With("dir", volume.Dir),
			dir:          volume.Dir,
			period:       limits.ScrubPeriod,
			savedAt:      time.Now(),
			saveInterval: firstCursorSave,
		}
		dn.state.scrubbing[volume.Storage] = dn.tasks.trySpawn(func() {
			scanner.run()
			dn.state.mu.Lock()
			defer dn.state.mu.Unlock()
			delete(dn.state.scrubbing, volume.Storage)
		})
	}
}

// run verifies the volume's replicas until the DataNode stops or the volume is out of service.
func (s *volumeScanner) run() {
	cursor, err := s.volume.LoadCursor()
	if err != nil {
		s.log.Warn("cannot read the scrub cursor; starting at the first replica", "err", err)
	}
	s.cursor = cursor
	s.saved = cursor

	for s.isRunning() {
		s.continueScanPass()
		s.setOverdue(false)
		s.saveCursor()

		// Sleep in short steps, so that the scanner exits soon if its volume is removed.
		for s.isRunning() && s.timeUntilNextPass() > 0 {
			_ = backoff.Sleep(s.dn.ctx, min(s.timeUntilNextPass(), time.Minute))
		}
	}
}

func (s *volumeScanner) isRunning() bool { return s.dn.ctx.Err() == nil && s.volume.Err() == nil }

// throttle waits until the scanner may read more. It fails once the volume has failed, so that the
// scanner closes its files.
func (s *volumeScanner) throttle(ctx context.Context, bytes int) error {
	now, limits := time.Now(), &s.dn.cfg.Limits
	if s.volume.TakeClientActivity() {
		s.clientSeenAt = now
	}

	elapsed := now.Sub(s.cursor.Started)
	conditions := scrubConditions{
		passBytes:  s.volume.EstimatePassBytes(),
		disks:      s.volume.CountDisks(),
		hasClients: now.Sub(s.clientSeenAt) < clientIdleTime,
		isBehind:   elapsed.Seconds() > s.progress*scrubScheduleShare*s.period.Seconds(),
	}

	// Downtime makes no scrub overdue: it catches up by itself, and an operator could do nothing.
	s.setOverdue(s.cursor.RunningTime > s.period || conditions.isRateTooLow(limits))

	cost := time.Duration(float64(bytes) / conditions.computeRate(limits) * float64(time.Second))
	wait := max(s.nextRead.Sub(now), -scrubBurst) + cost
	s.nextRead = now.Add(wait)
	pause := max(wait, conditions.computeRest(now.Sub(s.resumedAt)))
	if pause > 0 {
		_ = backoff.Sleep(ctx, pause) // its error is that of ctx
	}

	s.cursor.RunningTime += min(time.Since(s.resumedAt), pause+maxScrubReadTime)
	s.resumedAt = time.Now()
	return cmp.Or(ctx.Err(), s.volume.Err())
}

// timeUntilNextPass returns the time until the next volume scan, or 0 if the clock went back.
func (s *volumeScanner) timeUntilNextPass() time.Duration {
	elapsed := time.Since(s.cursor.Started)
	if elapsed < 0 {
		return 0
	}
	return s.period - elapsed
}

// isNextPassDue reports whether the volume has been fully scanned and it is time to scan it again.
func (s *volumeScanner) isNextPassDue() bool {
	return s.cursor.Done >= s.cursor.End && s.timeUntilNextPass() <= 0
}

// continueScanPass verifies the volume's replicas from the current scan position on, or from the
// start if a new scan is due.
func (s *volumeScanner) continueScanPass() {
	isNewPass := s.isNextPassDue()
	if isNewPass {
		// The period follows the wall clock, which also runs while the machine is suspended.
		s.cursor = blockstore.ScrubCursor{Started: time.Now().Round(0)}
		if err := s.volume.VerifyMetadata(); err != nil {
			s.log.Warn("cannot verify the metadata of an array", "err", err)
		}
	} else if time.Since(s.cursor.Started) > s.period {
		s.log.Info("the scrub is behind; resuming its pass", "started", s.cursor.Started)
	}

	ids := s.volume.ReplicasCreatedAfter(0)
	if isNewPass && len(ids) > 0 {
		s.cursor.End = ids[len(ids)-1].SequenceNumber()
	}

	var total blockstore.ScrubStats
	done, inPass := countReplicasUpTo(ids, s.cursor.Done), countReplicasUpTo(ids, s.cursor.End)
	s.resumedAt = time.Now()
	for i, id := range ids[done:] {
		if s.isNextPassDue() {
			break
		}

		s.progress = 1
		if done+i < inPass {
			s.progress = float64(done+i) / float64(inPass)
		}
		stats, err := s.volume.Verify(s.dn.ctx, id, s.throttle)
		s.dn.counters.ScrubbedBytes.Add(stats.Bytes)
		if err != nil || s.volume.Err() != nil {
			return
		}

		s.dn.counters.BlocksScrubbed.Add(stats.Replicas)
		total.Add(stats)
		s.cursor.Done = id.SequenceNumber()
		if time.Since(s.savedAt) >= s.saveInterval {
			s.saveCursor()
			s.saveInterval = min(2*s.saveInterval, maxCursorSave)
		}
	}

	// Finish the pass even if its last replicas were deleted.
	s.cursor.Done = max(s.cursor.Done, s.cursor.End)
	if total.Replicas > 0 {
		s.log.Info("scrub finished", "replicas", total.Replicas, "bytes", total.Bytes, "bad", total.Corrupt)
	}
}

// countReplicasUpTo returns how many of the sorted ids have at most the given sequence number.
func countReplicasUpTo(ids []dfs.BlockID, last dfs.BlockID) int {
	return sort.Search(len(ids), func(i int) bool { return ids[i].SequenceNumber() > last })
}

// setOverdue records for the heartbeats whether the pass takes longer than its period.
func (s *volumeScanner) setOverdue(isOverdue bool) {
	if isOverdue && time.Since(s.warnedAt) >= overdueWarningInterval {
		s.warnedAt = time.Now()
		s.log.Warn("the scrub is behind: it can't verify every replica within its period; "+
			"unset dfs.block.scanner.volume.bytes.per.second, or raise dfs.datanode.scan.period.hours",
			"period", s.period, "started", s.cursor.Started, "bytes", s.volume.EstimatePassBytes())
	}

	if isOverdue == s.isOverdue {
		return
	}
	s.isOverdue = isOverdue

	state := s.dn.state
	state.mu.Lock()
	defer state.mu.Unlock()
	if isOverdue {
		state.overdueScrubs = append(state.overdueScrubs, s.dir)
	} else {
		i := slices.Index(state.overdueScrubs, s.dir)
		state.overdueScrubs = slices.Delete(state.overdueScrubs, i, i+1)
	}
}

// listOverdueScrubs returns the directories of the volumes whose scrubs are overdue.
func (dn *DataNode) listOverdueScrubs() []string {
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	return slices.Sorted(slices.Values(dn.state.overdueScrubs))
}

// saveCursor saves the scan position if it has changed.
func (s *volumeScanner) saveCursor() {
	s.savedAt = time.Now()
	if s.cursor == s.saved || s.volume.Err() != nil {
		return
	}
	if err := s.volume.SaveCursor(s.cursor); err != nil {
		s.log.Warn("cannot save the scrub cursor", "err", err)
		return
	}
	s.saved = s.cursor
}
