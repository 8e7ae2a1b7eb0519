package datanode

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"redoubt/blockstore"
	"redoubt/internal/backoff"
	"redoubt/internal/throttle"
)

// The scanner first saves its position soon after startup, so that it makes progress even in a
// crash loop. The save interval then doubles up to maxCursorSave.
const (
	firstCursorSave = time.Second
	maxCursorSave   = 5 * time.Minute
)

// overdueWarningInterval is the minimum time between warnings that a scrub is behind schedule.
const overdueWarningInterval = 24 * time.Hour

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
	rate   *throttle.Rate
	period time.Duration

	cursor       blockstore.ScrubCursor
	saved        blockstore.ScrubCursor
	savedAt      time.Time
	saveInterval time.Duration
	warnedAt     time.Time
}

// startVolumeScanners starts a scanner for each healthy volume that has none.
func (dn *DataNode) startVolumeScanners(volumes []blockstore.VolumeState) {
	limits := &dn.cfg.Limits
	if limits.ScrubBandwidth <= 0 {
		return
	}
	dn.state.mu.Lock()
	defer dn.state.mu.Unlock()
	for _, v := range volumes {
		if v.Err != nil || dn.state.scrubbing[v.Storage] {
			continue
		}
		volume := dn.state.store.Scrubber(v.Storage)
		if volume == nil {
			continue
		}
		s := &volumeScanner{
			dn:           dn,
			volume:       volume,
			log:          dn.cfg.Log.With("dir", v.Dir),
			rate:         throttle.New(limits.ScrubBandwidth),
			period:       limits.ScrubPeriod,
			savedAt:      time.Now(),
			saveInterval: firstCursorSave,
		}
		dn.state.scrubbing[v.Storage] = dn.tasks.trySpawn(func() {
			s.run()
			dn.state.mu.Lock()
			defer dn.state.mu.Unlock()
			delete(dn.state.scrubbing, v.Storage)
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
	return cmp.Or(s.rate.Wait(ctx, bytes), s.volume.Err())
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
	begin := s.isNextPassDue()
	if begin {
		s.cursor = blockstore.ScrubCursor{Started: time.Now()}
		if err := s.volume.VerifyMetadata(); err != nil {
			s.log.Warn("cannot verify the metadata of an array", "err", err)
		}
	}
	ids := s.volume.ReplicasCreatedAfter(s.cursor.Done)
	if begin && len(ids) > 0 {
		s.cursor.End = ids[len(ids)-1].SequenceNumber()
	}
	var total blockstore.ScrubStats
	for _, id := range ids {
		if s.isNextPassDue() {
			break
		}
		s.warnIfScanBehindSchedule()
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
	s.cursor.Done = max(s.cursor.Done, s.cursor.End) // finish the pass even if its last replicas were deleted
	if total.Replicas > 0 {
		s.log.Info("scrub finished", "replicas", total.Replicas, "bytes", total.Bytes, "bad", total.Corrupt)
	}
}

// warnIfScanBehindSchedule logs a warning if the volume scan has taken longer than the scan period,
// or if its rate is too low.
func (s *volumeScanner) warnIfScanBehindSchedule() {
	used := s.volume.UsedBytes()
	needed := int64(float64(used) / s.period.Seconds())
	behind := needed > s.rate.Get() || time.Since(s.cursor.Started) > s.period
	if !behind || time.Since(s.warnedAt) < overdueWarningInterval {
		return
	}
	s.warnedAt = time.Now()
	s.log.Warn("the scrub is behind: it can't verify every replica within its period; "+
		"raise dfs.block.scanner.volume.bytes.per.second or dfs.datanode.scan.period.hours",
		"period", s.period, "started", s.cursor.Started, "bytes", used, "rate", s.rate.Get(), "needed", needed)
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
