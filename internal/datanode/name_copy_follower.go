package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/throttle"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

const (
	// passInterval is the time between two updates of the copy.
	passInterval = time.Second
	// copyFailurePause is how long a failure of the copy is reported, and no update is tried.
	copyFailurePause = time.Minute
	// sourceErrorPatience is how long a NameNode that responds may fail to serve its files before
	// that counts as a failure of the copy.
	sourceErrorPatience = 30 * time.Second
	// copyVerifyInterval is the time between two verifications of the copy.
	copyVerifyInterval = 24 * time.Hour

	// imageInterval is the time between two fetches of a newer image, unless the log is long.
	imageInterval = time.Hour
	// minLongLog is the least size in bytes of a log that counts as long; see isImageDue.
	minLongLog = 64 << 20
	// imageBandwidth limits the fetch of a newer image, in bytes per second.
	imageBandwidth = 32 << 20

	// maxDeletionDelay is how long a deletion of replicas waits for the copy.
	maxDeletionDelay = 5 * time.Second
	// maxRefusalPeriod is how long deletions are refused because the copy does not catch up.
	maxRefusalPeriod = 30 * time.Second
	// nameNodeProbeTimeout is how long a deletion waits for its NameNode to show that it is still there.
	nameNodeProbeTimeout = 2 * time.Second
	// lastPassTimeout limits how long a clean stop waits for its update of the copy.
	lastPassTimeout = 2 * time.Second
	// followerStopTimeout limits how long a blocked copy can delay a shutdown.
	followerStopTimeout = 2 * time.Second
)

// follower keeps the DataNode's copy of the namespace, on the NameNode's commands; see package
// namecopy. One goroutine, run, does the I/O. Heartbeats and deletions only exchange values with it.
//
//	heartbeat   takeReport, acceptCommand
//	deletion    awaitPass
//	clean stop  DataNode.UpdateNameCopy
//	run         scan the volumes -- execute the command -- pass -- start a job -- publish the report
//	job         verify the copy, or fetch a newer image; at most one at a time, beside the passes
type follower struct {
	dn      *DataNode
	wake    chan struct{} // capacity 1
	stopped chan struct{} // closed when run has returned; nil if it was never started
	// roleKnown is closed, by markRoleKnown, when a NameNode has first responded to a report that
	// offers to follow, or when there is no volume to offer.
	roleKnown     chan struct{}
	markRoleKnown func()

	// These fields are owned by run.
	inventory
	failure      error // why the copy has last failed; nil after a successful pass
	retryAt      time.Time
	diskFailedAt map[string]time.Time // by volume, since the last successful pass
	// sourceFailingSince is when the NameNode began to fail the passes, or zero.
	sourceFailingSince      time.Time
	nextPassAt, lastImageAt time.Time
	// verified is the volume whose copy was found intact at verifiedAt.
	verified   blockstore.GuestVolume
	verifiedAt time.Time

	mu            sync.Mutex
	open          *openCopy // nil if no copy is open; only run changes it
	report        protocol.NameCopyReport
	wasAskedEarly bool // a heartbeat has gone out before the first report was ready
	command       receivedCommand
	isCommandNew  bool         // run has not seen the command yet
	awaitedPass   *awaitedPass // nil unless a deletion or a stop waits for the next pass
	withdrawnAt   time.Time    // when a command last ended the following
	refusingSince time.Time    // when the first deletion of a series missed its pass, or zero
}

// receivedCommand is a NameNode's command, with the report to which it responds.
type receivedCommand struct {
	protocol.NameCopyCommand
	from     *session
	reported protocol.NameCopyReport
}

// awaitedPass reports the outcome of a pass to the callers of requestPass.
type awaitedPass struct {
	done      chan struct{}
	isCurrent bool // set before done is closed
}

// openCopy is the copy that the follower updates or verifies.
type openCopy struct {
	localCopy
	copy   *namecopy.Copy
	ctx    context.Context // canceled when the copy is closed, or its volume is lost
	cancel context.CancelFunc

	// jobDone delivers the function with which run concludes the job. It is nil if there is no job.
	jobDone      chan func()
	nextVerifyAt time.Time
}

func newFollower(dn *DataNode) *follower {
	roleKnown := make(chan struct{})
	return &follower{
		dn:            dn,
		wake:          make(chan struct{}, 1),
		roleKnown:     roleKnown,
		markRoleKnown: sync.OnceFunc(func() { close(roleKnown) }),
		diskFailedAt:  map[string]time.Time{},
	}
}

// start starts the follower's goroutine. The block store must be open.
func (f *follower) start() {
	f.stopped = make(chan struct{})
	go f.run()
}

// awaitStop waits for the follower after the DataNode has stopped. It leaves one behind that a disk
// blocks. To the copy, that is like a crash.
func (f *follower) awaitStop() {
	if f.stopped == nil {
		return
	}
	select {
	case <-f.stopped:
	case <-time.After(followerStopTimeout):
	}
}

// takeReport returns the report for a heartbeat. It does no I/O.
func (f *follower) takeReport() protocol.NameCopyReport {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wasAskedEarly = !f.report.CanFollow
	return f.report
}

// acceptCommand records the response to a heartbeat. A NameNode that is not active can only
// withdraw its own command.
func (f *follower) acceptCommand(command receivedCommand, fromActive bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	wasFollowing := f.command.Action == protocol.NameCopyFollow
	switch {
	case fromActive:
		f.command, f.isCommandNew = command, true
	case f.command.from == command.from:
		f.command = receivedCommand{}
	}
	if wasFollowing && f.command.Action != protocol.NameCopyFollow {
		f.withdrawnAt = time.Now()
	}

	if command.reported.CanFollow {
		f.markRoleKnown()
	}
	signalWithoutBlocking(f.wake)
}

// noteVolumeChange must be called after a volume has failed, or was added or removed. It interrupts
// the work on a lost volume, so that no file stays open there.
func (f *follower) noteVolumeChange() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open != nil && f.open.volume.Err() != nil {
		f.open.cancel()
	}
	signalWithoutBlocking(f.wake)
}

var errCopyIsBehind = errors.New("the copy of the namespace may lack the edits behind this deletion")

// awaitPass must precede a deletion that the NameNode of the given epoch has asked for. Were the
// NameNode's disk lost, a copy without the deleting edit would bring back a file without its blocks.
// If that file has just been replaced, both versions would be gone.
//
// A pass that begins now gets every edit that was durable when the NameNode decided. If it fails or
// is slow, the deletion is refused, because a NameNode that responds may still have lost its disk.
// After maxRefusalPeriod, a response is enough. Otherwise a bad disk would keep all others from
// being freed.
func (f *follower) awaitPass(ctx context.Context, s *session, epoch uint64) error {
	isGuarded := f.guardsDeletions()
	isCurrent := isGuarded && f.requestPass(ctx, maxDeletionDelay)
	if err := ctx.Err(); err != nil {
		return err
	}

	f.mu.Lock()
	if isCurrent || !isGuarded {
		f.refusingSince = time.Time{}
	} else if f.refusingSince.IsZero() {
		f.refusingSince = time.Now()
	}
	refusingSince := f.refusingSince
	f.mu.Unlock()

	if !isGuarded {
		return nil
	}
	if !isCurrent && time.Since(refusingSince) < maxRefusalPeriod {
		return errCopyIsBehind
	}

	// The NameNode that has decided must still be there. A successful pass may have reached one that
	// was restored from this very copy. A slow pass proves nothing either way, because a machine that
	// has lost power breaks no connection.
	ctx, cancel := context.WithTimeout(ctx, nameNodeProbeTimeout)
	defer cancel()
	reply, err := s.handshake(ctx)
	if err != nil || reply.Epoch != epoch || !isSameCluster(reply.Cluster, f.dn.state.cluster) {
		return errCopyIsBehind
	}
	return nil
}

// guardsDeletions reports whether a deletion needs a pass. The NameNode holds none back for a
// follower, not even in the response with which it withdraws the command to follow.
func (f *follower) guardsDeletions() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	follows := f.command.Action == protocol.NameCopyFollow
	hasJustFollowed := time.Since(f.withdrawnAt) < maxDeletionDelay
	return (follows || hasJustFollowed) && f.report.Err == ""
}

// requestPass begins a pass, and reports whether it has made the copy current within the timeout.
func (f *follower) requestPass(ctx context.Context, timeout time.Duration) bool {
	f.mu.Lock()
	if f.awaitedPass == nil {
		f.awaitedPass = &awaitedPass{done: make(chan struct{})}
	}
	pass := f.awaitedPass
	f.mu.Unlock()

	signalWithoutBlocking(f.wake)
	select {
	case <-pass.done:
		return pass.isCurrent
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return false
}

// UpdateNameCopy brings a follower's copy of the namespace up to date, for at most lastPassTimeout.
// A clean stop calls it before ReportShutdown, after which the NameNode chooses another follower.
func (dn *DataNode) UpdateNameCopy() {
	if dn.ctx.Err() != nil || !slices.ContainsFunc(dn.sessions, (*session).isRegistered) {
		return
	}
	ctx, cancel := context.WithTimeout(dn.ctx, lastPassTimeout)
	defer cancel()

	// A cluster that has run only a short job may stop before its first command has arrived.
	f := dn.follower
	select {
	case <-f.roleKnown:
	case <-ctx.Done():
		return
	}

	f.mu.Lock()
	command := f.command
	f.mu.Unlock()
	if command.Action != protocol.NameCopyFollow {
		return
	}

	// A machine that is gone refuses no connection, so the pass would use up its time.
	isNameNodeGone := command.from.isResponseOverdueBy(lastPassTimeout)
	if isNameNodeGone || !f.requestPass(ctx, lastPassTimeout) {
		dn.cfg.Log.Info("stopping without a last update of the copy of the namespace")
	}
}

// run looks after the copies until the DataNode stops.
func (f *follower) run() {
	defer close(f.stopped)
	defer f.closeCopy()
	for _, s := range f.dn.sessions {
		defer s.nameCopies.Close()
	}

	for f.dn.ctx.Err() == nil {
		wait := f.step()
		f.publishReport()

		var jobDone chan func()
		if f.open != nil {
			jobDone = f.open.jobDone
		}
		select {
		case conclude := <-jobDone:
			f.open.jobDone = nil
			conclude()
		case <-f.wake:
		case <-time.After(wait):
		case <-f.dn.ctx.Done():
		}
	}
}

// step does what is due, and returns the time until the next step.
func (f *follower) step() time.Duration {
	f.mu.Lock()
	command, isCommandNew, awaited := f.command, f.isCommandNew, f.awaitedPass
	f.isCommandNew, f.awaitedPass = false, nil
	f.mu.Unlock()

	if f.open != nil && f.open.volume.Err() != nil {
		f.fail(&f.open.localCopy, f.open.volume.Err())
	}
	f.scanVolumesIfDue()
	if isCommandNew { // these commands are not kept, because they hold only for the moment
		f.retireCopyOnCommand(command)
		f.expireCopiesIfAllowed(command)
	}

	follows := command.Action == protocol.NameCopyFollow
	if f.open == nil && !f.isPaused() && (follows || f.findNewestCopy() != nil) {
		f.openCopy(follows)
	}

	isCurrent := false
	if follows && f.open != nil && (awaited != nil || !time.Now().Before(f.nextPassAt)) {
		f.nextPassAt = time.Now().Add(passInterval)
		isCurrent = f.runPass(command.from.nameCopies)
	}
	if awaited != nil {
		awaited.isCurrent = isCurrent
		close(awaited.done)
	}

	if isCurrent && f.verified == f.open.volume {
		f.removeDuplicates()
	}
	f.startVerificationIfDue()

	switch {
	case f.isPaused():
		return time.Until(f.retryAt)
	case follows && f.open != nil:
		return time.Until(f.nextPassAt)
	}
	f.sourceFailingSince = time.Time{}
	return copyFailurePause
}

// isPaused reports whether the copy has failed within the last copyFailurePause.
func (f *follower) isPaused() bool { return time.Now().Before(f.retryAt) }

// publishReport prepares the report for the next heartbeats.
func (f *follower) publishReport() {
	report := protocol.NameCopyReport{CanFollow: len(f.listCandidateVolumes()) > 0}
	if newest := f.findNewestCopy(); newest != nil {
		report.HasCopy, report.Position = true, newest.described.Position()
	}
	if f.isPaused() {
		report.Err = f.failure.Error()
	}
	report.SetAside = f.summarizeSetAsideCopies()
	if !report.CanFollow {
		f.markRoleKnown()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.report = report
	if f.wasAskedEarly && report.CanFollow { // a new cluster should not wait for its first copy
		f.wasAskedEarly = false
		f.dn.TriggerHeartbeat()
	}
}

// fail closes the copy, and reports err for copyFailurePause. at is the directory concerned.
func (f *follower) fail(at *localCopy, err error) {
	if f.dn.ctx.Err() != nil {
		f.closeCopy()
		return
	}

	_, isSourceError := errors.AsType[*namecopy.SourceError](err)
	if isDiskError(err) && !isSourceError {
		f.diskFailedAt[at.volume.Name()] = time.Now()
	}
	err = fmt.Errorf("%s: %w", at.id(), cmp.Or(at.volume.Err(), err))
	if f.failure == nil {
		f.dn.cfg.Log.Warn("cannot keep the copy of the namespace; retrying every minute", "err", err)
	}

	f.failure, f.retryAt = err, time.Now().Add(copyFailurePause)
	f.sourceFailingSince = time.Time{}
	f.publishReport() // closing waits for the job
	f.closeCopy()
	f.nextScanAt = f.retryAt // the failed step may have taken effect
}

// listCandidateVolumes returns the working volumes on which a copy would survive a reboot.
func (f *follower) listCandidateVolumes() []blockstore.GuestVolume {
	return slices.DeleteFunc(slices.Clone(f.volumes), func(v blockstore.GuestVolume) bool {
		return v.Type() == dfs.StorageRAMDisk
	})
}

// chooseVolume returns the volume of the newest copy, or else the emptiest one. Volumes on which the
// copy has failed come last, and take turns. ok is false if there is none.
func (f *follower) chooseVolume() (best blockstore.GuestVolume, ok bool) {
	candidates := f.listCandidateVolumes()
	if len(candidates) == 0 {
		return best, false
	}

	newest := f.findNewestCopy()
	const hasNewestCopy, isSuspect = 1 << 62, -1
	merits := map[blockstore.GuestVolume]int64{}
	for _, v := range candidates {
		switch {
		case newest != nil && newest.volume == v:
			merits[v] = hasNewestCopy
		case v.IsSuspect():
			merits[v] = isSuspect
		default:
			merits[v], _ = v.AvailableSpace() // 0 after an error
		}
	}

	return slices.MinFunc(candidates, func(a, b blockstore.GuestVolume) int {
		byFailure := f.diskFailedAt[a.Name()].Compare(f.diskFailedAt[b.Name()])
		return cmp.Or(byFailure, cmp.Compare(merits[b], merits[a]))
	}), true
}

// openCopy opens the newest copy. If the DataNode follows, it may begin one on another volume.
func (f *follower) openCopy(follows bool) {
	volume, ok := f.chooseVolume()
	if !ok || (!follows && f.findNewestCopy().volume != volume) {
		return
	}
	f.publishReport() // the disk may block, and the first pass may take long

	open := &openCopy{localCopy: f.dn.newLocalCopy(volume)}
	var err error
	if open.copy, err = namecopy.Open(open.dir, open.checkSpace); err != nil {
		f.fail(&open.localCopy, err)
		return
	}

	open.described = open.copy.Describe()
	if open.described == nil { // its files will be verified as they arrive
		f.verified, f.verifiedAt = volume, time.Now()
		f.lastImageAt = time.Now()
	}
	if f.verified == volume {
		open.nextVerifyAt = f.verifiedAt.Add(copyVerifyInterval)
	}
	f.forgetCopy(&open.localCopy)
	f.copies = append(f.copies, &open.localCopy)

	open.ctx, open.cancel = context.WithCancel(f.dn.ctx)
	f.mu.Lock()
	f.open = open
	f.mu.Unlock()
}

// closeCopy ends the use of the open copy, if there is one, and waits for its job.
func (f *follower) closeCopy() {
	open := f.open
	if open == nil {
		return
	}

	open.cancel()
	if open.jobDone != nil {
		<-open.jobDone
	}
	f.mu.Lock()
	f.open = nil
	f.mu.Unlock()
}

// runPass updates the open copy, and reports whether it has all of the NameNode's edits.
func (f *follower) runPass(source *control.NameCopyClient) bool {
	open := f.open
	wasEmpty := open.described == nil
	from, err := f.listNameNodeFiles(open.ctx, source)
	if err == nil {
		err = open.copy.Pull(open.ctx, source, from)
		open.described = open.copy.Describe()
	}
	if err != nil {
		f.handlePassError(err)
		return false
	}

	if wasEmpty || f.failure != nil {
		f.dn.cfg.Log.Info("keeping a copy of the namespace", "dir", open.id(), "txid", open.described.TxID)
	}
	f.failure, f.sourceFailingSince = nil, time.Time{}
	clear(f.diskFailedAt)

	if f.isImageDue(from) {
		f.startImageFetch(source, from)
	}
	return true
}

// listNameNodeFiles returns the NameNode's listing. Its errors are like those of Copy.Pull.
func (f *follower) listNameNodeFiles(
	ctx context.Context, source *control.NameCopyClient,
) (*protocol.NameManifest, error) {
	reply, err := source.ListNameCopies(ctx)
	if err == nil && len(reply.Copies) != 1 {
		err = fmt.Errorf("the NameNode lists %d namespaces", len(reply.Copies))
	}
	if err != nil {
		return nil, &namecopy.SourceError{Err: err}
	}

	// Another NameNode may have taken the address since the command was given.
	from := &reply.Copies[0]
	if !isSameCluster(from.Cluster, f.dn.state.cluster) {
		return nil, namecopy.ErrOtherHistory
	}
	return from, nil
}

// handlePassError fails the copy, unless the next pass or the next command may settle the matter.
func (f *follower) handlePassError(err error) {
	failed, isSourceError := errors.AsType[*namecopy.SourceError](err)
	isUnreachable := isSourceError && (dfs.Is(failed.Err, dfs.Unavailable) || dfs.Is(failed.Err, dfs.Canceled))

	switch {
	case isUnreachable, errors.Is(err, namecopy.ErrOtherHistory):
		f.sourceFailingSince = time.Time{}
	case !isSourceError:
		f.fail(&f.open.localCopy, err)
	case f.sourceFailingSince.IsZero():
		f.sourceFailingSince = time.Now()
	case time.Since(f.sourceFailingSince) >= sourceErrorPatience:
		f.fail(&f.open.localCopy, fmt.Errorf("the NameNode cannot serve its files: %w", err))
	}
}

// startJob runs work beside the passes, and afterwards conclude on the follower's goroutine, unless
// the copy has been closed.
func (c *openCopy) startJob(work func() error, conclude func(error)) {
	done := make(chan func(), 1)
	c.jobDone = done
	go func() {
		err := work()
		done <- func() { conclude(err) }
	}()
}

// startVerificationIfDue verifies the open copy. The next pass replaces what is corrupt.
func (f *follower) startVerificationIfDue() {
	open := f.open
	if open == nil || open.jobDone != nil || time.Now().Before(open.nextVerifyAt) {
		return
	}

	open.startJob(func() error { return open.copy.Verify(open.ctx) }, func(err error) {
		switch {
		case open.ctx.Err() != nil:
		case err == nil:
			f.verified, f.verifiedAt = open.volume, time.Now()
			open.nextVerifyAt = f.verifiedAt.Add(copyVerifyInterval)
		case errors.Is(err, vfs.ErrStalled):
			f.fail(&open.localCopy, err)
		default:
			f.dn.cfg.Log.Warn("the copy of the namespace is corrupt; its next update replaces the files",
				"dir", open.id(), "err", err)
			f.verified = blockstore.GuestVolume{}
			open.nextVerifyAt = time.Now().Add(imageInterval)
		}
	})
}

// isImageDue reports whether to fetch the NameNode's newer image now. A busy NameNode can log many
// times the size of its image in an hour. So the follower does not wait once the log is the larger
// of the two, which bounds the copy's size and at most doubles the traffic.
func (f *follower) isImageDue(from *protocol.NameManifest) bool {
	open := f.open
	if open.jobDone != nil || !open.copy.HasOlderImage(from) {
		return false
	}

	interval := imageInterval
	logBytes := namecopy.CountBytes(open.described) - open.described.Image.Size
	if logBytes > max(from.Image.Size, minLongLog) {
		interval = copyFailurePause // in case the last attempt has failed
	}
	return time.Since(f.lastImageAt) >= interval
}

// startImageFetch fetches a newer image, which lets a later pass drop the segments before it.
func (f *follower) startImageFetch(source namecopy.Source, from *protocol.NameManifest) {
	open := f.open
	source = throttledSource{source, throttle.New(imageBandwidth)}
	f.lastImageAt = time.Now()

	open.startJob(func() error { return open.copy.PullNewerImage(open.ctx, source, from) }, func(err error) {
		_, isSourceError := errors.AsType[*namecopy.SourceError](err)
		switch {
		case err == nil, open.ctx.Err() != nil:
		case isSourceError, !isDiskError(err): // the older image and the log are just as good
			f.dn.cfg.Log.Warn("cannot add the NameNode's newest image to the copy of the namespace",
				"dir", open.id(), "err", err)
		default:
			f.fail(&open.localCopy, err)
		}
	})
}

// throttledSource limits the bandwidth of a Source.
type throttledSource struct {
	namecopy.Source
	rate *throttle.Rate
}

// ReadNameFile implements namecopy.Source.
func (s throttledSource) ReadNameFile(ctx context.Context, req *protocol.NameFileRequest) ([]byte, error) {
	if err := s.rate.Wait(ctx, req.Length); err != nil {
		return nil, err
	}
	return s.Source.ReadNameFile(ctx, req)
}
