// Package fencing protects a cluster from a NameNode whose edit log has diverged, because it
// started from an older copy of its directory or lost the log's tail. The package ensures that no
// block ID or inode ID is issued twice and that only one NameNode commands the DataNodes.
package fencing

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
)

// Journal is the part of the NameNode's edit log that a Fence uses.
type Journal interface {
	// Propose writes an operation to the edit log and applies it to the namespace.
	Propose(ctx context.Context, o op.Op) (any, error)
	// Floors returns the highest block ID and generation stamp that may have been issued. After a
	// restart, the NameNode allocates only higher ones.
	Floors() journal.Floors
	SetFloors(ctx context.Context, f journal.Floors) error
	// NowMillis returns the timestamp for a new edit, in Unix milliseconds.
	NowMillis() int64
}

// Options holds the dependencies of a Fence.
type Options struct {
	Journal Journal
	Lock    sync.Locker // the namespace read lock
	Tree    *namespace.State
	Blocks  *blockmanager.Manager
	Safe    *safemode.Mode
	Log     *slog.Logger
	// IsRaftPeer makes lost transactions count after startup too. A peer learns of them only when it
	// becomes the leader, which can be long after its start.
	IsRaftPeer bool
	// ConfirmLeader fails unless a majority confirms that this Raft peer is the leader.
	ConfirmLeader func(context.Context) error
	// AnnounceLostEdits is called before the Fence accepts a history that the edit log lacks.
	AnnounceLostEdits func(context.Context) error
}

// Fence tracks what a NameNode knows about diverged histories of its cluster.
//
// Every start of the NameNode begins an epoch (op.BeginEpoch). Block IDs and generation stamps
// continue after a gap of random size, so a history that continues from a copied directory or a
// truncated log issues different ones. DataNodes accept commands only from the newest epoch that
// they have seen, and report that epoch and the last transaction they were told of.
//
//	history A   IDs ... 1000 | gap  | 71,204 ...       the NameNode continues
//	history B   IDs ... 1000 |    gap    | 118,377 ... another one starts on a copy of its directory
//
//	a DataNode has seen B: when it registers with A, A learns of the newer epoch and stops mutating
type Fence struct {
	Options
	reserved  idReservation
	ownEpochs sync.Map    // set of the epoch numbers that this process has proposed
	lostEdits atomic.Bool // a DataNode has seen a transaction that the edit log lacks
	// hasForeignReplicas is set once CheckForeignReplicas has found some.
	hasForeignReplicas atomic.Bool
	// inherited is where the previous leader's edits end. The namespace counts Raft's own entries
	// after an election to that leader's epoch, so they would hide as many lost edits.
	inherited atomic.Pointer[lastEdit]

	mu sync.Mutex
	// newerEpoch is the epoch of a NameNode that has taken over the DataNodes, or 0. Only an
	// administrator's forced exit from safe mode clears it.
	newerEpoch uint64
	// reportedBy is the DataNode that reported that a newer NameNode has taken over.
	reportedBy string
	// lostTxByNode describes, for each DataNode, a transaction that it has seen but the edit log
	// lacks.
	lostTxByNode map[string]string
	forkEpochs   []uint64 // epochs of the transactions that are missing from the edit log
	forcedEpochs []uint64 // the forkEpochs that a forced exit from safe mode has accepted
	// deferred holds, by UUID, the last transaction that each DataNode had seen when it registered
	// with this Raft peer during its startup.
	deferred map[string]lastEdit
	// warnedReplicas is the number of replicas with never-issued IDs when the last warning about
	// them was logged.
	warnedReplicas int64
}

// lastEdit is the last transaction of an epoch.
type lastEdit struct {
	epoch uint64
	txid  dfs.TxID
}

// New returns a Fence for a NameNode.
func New(o Options) *Fence { return &Fence{Options: o} }

// Each NameNode start skips between gapBlocks and 2*gapBlocks block IDs at random, and likewise for
// generation stamps. Two NameNodes with diverged edit logs then give one block ID the same
// generation stamp with a probability of at most 1/gapStamps. Generation stamps run out after 2^40
// / (1.5*gapStamps), about 175,000 starts.
const (
	gapBlocks = 1 << 16
	gapStamps = 1 << 22
	// maxIDJump limits how far the block ID and generation stamp counters skip to pass a reported
	// replica, so that a corrupt block file name cannot use up the ID space.
	maxIDJump = 1 << 28
)

// BeginEpoch writes an edit that starts a new epoch and skips a random range of block IDs,
// generation stamps and inode IDs. A NameNode must call it on becoming active, before it issues any.
func (f *Fence) BeginEpoch(ctx context.Context, epoch uint64) error {
	f.Lock.Lock()
	counts := f.Tree.Counts()
	currentEpoch := f.Tree.CurrentEpoch().Number
	lastTxID := f.Tree.LastAppliedTxID()
	level := f.Tree.FeatureLevel()
	f.Lock.Unlock()

	if f.IsRaftPeer && !f.IsOwnEpoch(currentEpoch) {
		f.inherited.Store(&lastEdit{epoch: currentEpoch, txid: lastTxID})
	}
	if epoch <= currentEpoch {
		epoch = journal.NextEpoch(currentEpoch)
	}

	// Continue above every ID that a DataNode has reported or that may have been issued.
	_, _, foreignBlock, foreignStamp := f.Blocks.ForeignReplicaStats()
	floors := f.Journal.Floors()
	nextBlock := max(advanceIDCounterPast(counts.NextBlock, foreignBlock), dfs.BlockID(floors.BlockID))
	nextStamp := max(advanceIDCounterPast(counts.NextStamp, foreignStamp), dfs.GenStamp(floors.GenStamp))
	edit := &op.BeginEpoch{
		Head:     op.Head{Time: f.Journal.NowMillis()},
		Number:   epoch,
		Block:    nextBlock + gapBlocks + dfs.BlockID(rand.Uint32N(gapBlocks)),
		GenStamp: nextStamp + gapStamps + dfs.GenStamp(rand.Uint32N(gapStamps)),
	}
	if level >= feature.InodeGaps {
		edit.Inode = chooseFirstInodeID(counts.NextInode, currentEpoch, epoch)
	}

	f.ownEpochs.Store(epoch, nil)
	if _, err := f.Journal.Propose(ctx, edit); err != nil {
		return err
	}
	return f.reserveIDs(ctx)
}

// IsOwnEpoch reports whether this process began the epoch. A deposed leader can apply its
// successor's edits, including the start of an epoch, before it stops being active.
func (f *Fence) IsOwnEpoch(epoch uint64) bool {
	_, ok := f.ownEpochs.Load(epoch)
	return ok
}

// CheckRegistration compares the history that a registering DataNode has seen with this NameNode's.
//
//	it has served a newer epoch          another NameNode has taken over: mutations stop
//	it saw a transaction not logged here the log has lost its tail: startup safe mode stays on
func (f *Fence) CheckRegistration(req *control.RegisterRequest) error {
	f.Lock.Lock()
	ownEpoch := f.Tree.CurrentEpoch().Number
	f.Lock.Unlock()

	if req.ServedEpoch > ownEpoch {
		f.markSupersededByNewerNameNode(req, ownEpoch)
		if req.TxIDEpoch != req.ServedEpoch { // a forced takeover must accept both epochs
			f.detectLostTransaction(req.Node.UUID, req.Node.AddrAndUUID(), req.TxIDEpoch, req.TxID)
		}
		return dfs.Errorf(dfs.Fenced,
			"DataNode %s has served a NameNode of this cluster with the newer start epoch %s; this one has %s",
			req.Node.UUID, protocol.FormatEpoch(req.ServedEpoch), protocol.FormatEpoch(ownEpoch))
	}

	f.detectLostTransaction(req.Node.UUID, req.Node.AddrAndUUID(), req.TxIDEpoch, req.TxID)
	return nil
}

// DeferRegistrationCheck keeps a registration with a Raft follower, whose edit log may be behind,
// for BeginFirstEpoch.
func (f *Fence) DeferRegistrationCheck(req *control.RegisterRequest) {
	if !f.Safe.IsExtended() {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.deferred == nil {
		f.deferred = map[string]lastEdit{}
	}
	f.deferred[req.Node.UUID] = lastEdit{epoch: req.TxIDEpoch, txid: req.TxID}
}

// BeginFirstEpoch is BeginEpoch for a NameNode that becomes active. It also checks the deferred
// registrations, or a leader that has just started would accept writes until the next heartbeat.
func (f *Fence) BeginFirstEpoch(ctx context.Context, epoch uint64) error {
	// These registrations precede the commit of the epoch, so none can have seen a successor.
	f.mu.Lock()
	deferred := maps.Clone(f.deferred)
	f.mu.Unlock()

	if err := f.BeginEpoch(ctx, epoch); err != nil || !f.Safe.IsExtended() {
		return err
	}

	for _, uuid := range slices.Sorted(maps.Keys(deferred)) {
		f.detectLostTransaction(uuid, uuid, deferred[uuid].epoch, deferred[uuid].txid)
	}
	return nil
}

// CheckHeartbeat is like CheckRegistration for the leader of a Raft group, with which DataNodes do
// not register again. A peer whose disk has gone back to an older state can elect a leader that
// lacks committed edits, and Raft cannot notice that.
//
// epoch is this leader's own. A transaction of that epoch or a later one proves nothing, because a
// successor may have committed it.
func (f *Fence) CheckHeartbeat(req *control.HeartbeatRequest, epoch uint64) {
	if f.IsRaftPeer && req.TxIDEpoch < epoch {
		f.detectLostTransaction(req.UUID, req.UUID, req.TxIDEpoch, req.TxID)
	}
}

// MustWithholdEpoch reports whether this NameNode lacks a transaction that a DataNode has seen, and
// awaits a forced exit from safe mode. DataNodes must then treat it as a standby. Its epoch could
// fence the NameNode that has the transaction, to which the administrator may yet return.
func (f *Fence) MustWithholdEpoch() bool {
	f.mu.Lock()
	hasLost := len(f.lostTxByNode) > 0
	f.mu.Unlock()
	return hasLost && f.Safe.NeedsForceExit()
}

// markSupersededByNewerNameNode records that DataNodes obey a newer NameNode and enters safe mode.
func (f *Fence) markSupersededByNewerNameNode(req *control.RegisterRequest, ownEpoch uint64) {
	f.mu.Lock()
	if req.ServedEpoch > f.newerEpoch { // keep the first DataNode that reported the newer epoch
		f.newerEpoch, f.reportedBy = req.ServedEpoch, req.Node.AddrAndUUID()
	}
	f.mu.Unlock()

	if f.KeepSafeModeIfDiverged() {
		f.Log.Error("another NameNode of this cluster has taken over, "+
			"or this is a restored or older copy of its name directory: "+
			"this NameNode is fenced and accepts no more writes",
			"epoch", protocol.FormatEpoch(ownEpoch), "newer", protocol.FormatEpoch(req.ServedEpoch),
			"datanode", req.Node.AddrAndUUID())
	}
}

// detectLostTransaction records a DataNode that has seen a transaction which this edit log does not
// have.
func (f *Fence) detectLostTransaction(uuid, name string, epoch uint64, txid dfs.TxID) {
	if txid == 0 || slices.Contains(f.loadAcceptedDivergence().epochs, epoch) {
		return
	}

	f.Lock.Lock()
	lastTxID, known := f.Tree.LastTxIDOfEpoch(epoch)
	f.Lock.Unlock()
	if last := f.inherited.Load(); last != nil && last.epoch == epoch && lastTxID != 0 {
		lastTxID = last.txid
	}
	if known && (lastTxID == 0 || txid <= lastTxID) {
		return
	}

	reason := fmt.Sprintf("DataNode %s has recorded that transaction %d of start epoch %s is durable",
		name, txid, protocol.FormatEpoch(epoch))
	if known {
		reason += fmt.Sprintf("; this edit log has that epoch only up to transaction %d", lastTxID)
	} else {
		reason += "; this edit log does not have that epoch"
	}

	f.mu.Lock()
	isRecorded := f.lostTxByNode[uuid] != "" && slices.Contains(f.forkEpochs, epoch)
	if isRecorded || slices.Contains(f.forcedEpochs, epoch) {
		f.mu.Unlock()
		return
	}
	if f.lostTxByNode == nil {
		f.lostTxByNode = map[string]string{}
	}
	f.lostTxByNode[uuid] = reason
	f.lostEdits.Store(true)
	f.forkEpochs = append(f.forkEpochs, epoch)
	f.mu.Unlock()

	if f.KeepSafeModeIfDiverged() {
		f.Log.Warn("the end of the edit log is lost, or this is a restored or older copy of the name directory: " + reason)
	}
}

// KeepSafeModeIfDiverged keeps safe mode on while there is evidence that the DataNodes have seen
// edits that this NameNode lacks. It reports whether it found a new reason to do so. Once startup
// safe mode and its extension have ended, the only evidence that counts is a takeover by a newer
// NameNode, and in a Raft group a lost transaction.
func (f *Fence) KeepSafeModeIfDiverged() bool {
	foreignReplicas := f.countUnacceptedForeignReplicas()
	f.mu.Lock()
	newerEpoch := f.newerEpoch
	reportedBy := f.reportedBy
	numLost := len(f.lostTxByNode)
	var lostTx string
	for _, description := range f.lostTxByNode {
		lostTx = max(lostTx, description) // choose the same one every time
	}
	f.mu.Unlock()

	reason := ""
	isServing := !f.Safe.IsStartupSafeMode()
	switch {
	case newerEpoch != 0:
		reason = fmt.Sprintf("DataNode %s has served a NameNode of this cluster with the newer start epoch %s. "+
			"Either that NameNode has taken over, or this one runs on a restored or older copy of the directory.",
			reportedBy, protocol.FormatEpoch(newerEpoch))
	case numLost > 0 && f.IsRaftPeer:
		reason = fmt.Sprintf("The Raft group has lost committed edits, "+
			"as when a NameNode runs on an older copy of its name directory: %s.", lostTx)
	case isServing && !f.Safe.IsExtended(),
		isServing && numLost == 0 && (foreignReplicas == 0 || !f.hasForeignReplicas.Load()):
		return false
	case numLost > 0:
		reason = fmt.Sprintf("The end of the edit log is lost, "+
			"or this is a restored or older copy of the name directory: %s.", lostTx)
	case foreignReplicas > 0:
		reason = fmt.Sprintf("DataNodes hold %d replicas with ids or generation stamps "+
			"that this edit log has never assigned. "+
			"Either the end of the edit log is lost, or this is a restored or older copy of the name directory. "+
			"The replicas are kept.", foreignReplicas)
	}

	isNewReason := f.Safe.RequireForceExit(reason) && reason != ""
	if isNewReason && (isServing || newerEpoch != 0 || numLost > 0 && f.IsRaftPeer) {
		f.Blocks.SetRepairsPaused(true)
	}
	return isNewReason
}

// CheckForeignReplicas turns safe mode on again if foreign replicas are reported during its
// extension. A deposed leader takes its successor's replicas for foreign, so it checks its term.
func (f *Fence) CheckForeignReplicas(ctx context.Context) {
	if !f.Safe.IsExtended() {
		return
	}

	for more := true; more; {
		f.Lock.Lock()
		more = f.Blocks.RecheckDeferredReports()
		f.Lock.Unlock()
	}

	if f.countUnacceptedForeignReplicas() > 0 && (!f.IsRaftPeer || f.ConfirmLeader(ctx) == nil) {
		f.hasForeignReplicas.Store(true)
		f.KeepSafeModeIfDiverged()
	}
}

// countUnacceptedForeignReplicas returns the number of replicas with IDs that this NameNode never
// issued. It returns 0 if all of them have been accepted, for example by a forced exit from safe
// mode, so that they do not keep later starts in safe mode.
func (f *Fence) countUnacceptedForeignReplicas() int64 {
	replicas, _, block, stamp := f.Blocks.ForeignReplicaStats()
	accepted := f.loadAcceptedDivergence()
	if replicas > 0 && block <= accepted.block && stamp <= accepted.stamp {
		return 0
	}
	return replicas
}

// SkipForeignReplicaIDs advances the block ID and generation stamp counters past those of reported
// replicas that this NameNode never issued, so that it does not issue them again.
func (f *Fence) SkipForeignReplicaIDs(ctx context.Context) {
	replicas, bytes, block, stamp := f.Blocks.ForeignReplicaStats()

	f.mu.Lock()
	shouldWarn := replicas > 2*f.warnedReplicas
	if shouldWarn {
		f.warnedReplicas = replicas
	}
	isSuperseded := f.newerEpoch != 0
	f.mu.Unlock()
	if shouldWarn {
		f.Log.Warn("DataNodes hold foreign replicas, from another history of this cluster; "+
			"they are kept, and never copied or deleted",
			"replicas", replicas, "bytes", bytes, "max_block_id", block, "max_gen_stamp", stamp)
	}

	if isSuperseded {
		return
	}

	// If safe mode is already off, accept the diverged history without waiting for an
	// administrator.
	if !f.Safe.IsExtended() && !f.Safe.IsOn() {
		if err := f.acceptDivergedHistories(ctx, 0); err != nil {
			f.Log.Warn("cannot record the cluster's other histories", "err", err)
		}
	}

	if replicas == 0 {
		return
	}
	f.Lock.Lock()
	counts := f.Tree.Counts()
	epoch := f.Tree.CurrentEpoch().Number
	f.Lock.Unlock()
	isPastBlock := advanceIDCounterPast(counts.NextBlock, block) == counts.NextBlock
	isPastStamp := advanceIDCounterPast(counts.NextStamp, stamp) == counts.NextStamp
	if isPastBlock && isPastStamp {
		return
	}

	if err := f.BeginEpoch(ctx, epoch+1); err != nil {
		f.Log.Warn("cannot advance ids past those of another history", "err", err)
	}
}

// ForceTakeover makes this NameNode authoritative even if DataNodes have seen a newer NameNode or
// edits that this one lacks. It runs when an administrator forces the exit from safe mode.
func (f *Fence) ForceTakeover(ctx context.Context) error {
	for {
		f.mu.Lock()
		newerEpoch, forks := f.newerEpoch, slices.Clone(f.forkEpochs)
		f.mu.Unlock()

		if err := f.logTakeover(ctx, newerEpoch, forks); err != nil {
			return err
		}
		if f.clearEvidenceIfUnchanged(newerEpoch, forks) {
			return nil
		}
	}
}

// clearEvidenceIfUnchanged ends a takeover. It returns false if a DataNode has registered meanwhile
// with yet another history, which would hold up the next start unless the log accepts it too.
func (f *Fence) clearEvidenceIfUnchanged(newerEpoch uint64, forks []uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newerEpoch != newerEpoch || !slices.Equal(f.forkEpochs, forks) {
		return false
	}

	f.newerEpoch = 0
	f.reportedBy = ""
	f.lostTxByNode = nil
	f.forcedEpochs = append(f.forcedEpochs, f.forkEpochs...)
	f.forkEpochs = nil
	return true
}

// logTakeover writes the edits that give up the histories with the given epochs.
func (f *Fence) logTakeover(ctx context.Context, newerEpoch uint64, forks []uint64) error {
	newestLost := slices.Max(append([]uint64{newerEpoch}, forks...))
	f.Lock.Lock()
	ownEpoch := f.Tree.CurrentEpoch().Number
	f.Lock.Unlock()

	// A history with as many starts as this one has its inode IDs in the same range.
	if newestLost != 0 && countStarts(newestLost) >= countStarts(ownEpoch) {
		if err := f.BeginEpoch(ctx, journal.NextEpoch(newestLost)); err != nil {
			return err
		}
	}

	if err := f.acceptDivergedHistories(ctx, newerEpoch); err != nil {
		return err
	}
	edit := &op.Cluster{Head: op.Head{Time: f.Journal.NowMillis()}, Key: forcedKey, Value: "true"}
	_, err := f.Journal.Propose(ctx, edit)
	return err
}

// acceptDivergedHistories writes an edit that acknowledges the known lost transactions and
// never-issued replicas, so that they do not keep a restarted NameNode in safe mode. A nonzero
// newerEpoch is another NameNode's epoch to acknowledge as well.
func (f *Fence) acceptDivergedHistories(ctx context.Context, newerEpoch uint64) error {
	f.mu.Lock()
	forks := slices.Clone(f.forkEpochs)
	f.mu.Unlock()
	if newerEpoch != 0 {
		forks = append(forks, newerEpoch)
	}

	old := f.loadAcceptedDivergence()
	accepted := old
	_, _, block, stamp := f.Blocks.ForeignReplicaStats()
	accepted.block = max(accepted.block, block)
	accepted.stamp = max(accepted.stamp, stamp)
	for _, epoch := range forks {
		if !slices.Contains(accepted.epochs, epoch) {
			accepted.epochs = append(accepted.epochs, epoch)
		}
	}

	if accepted.String() == old.String() {
		return nil
	}
	if err := f.AnnounceLostEdits(ctx); err != nil {
		return err
	}

	_, err := f.Journal.Propose(ctx, &op.Cluster{
		Head:  op.Head{Time: f.Journal.NowMillis()},
		Key:   acceptedKey,
		Value: accepted.String(),
	})
	return err
}

// acceptedDivergence identifies the diverged edit logs that no longer keep safe mode on, by their
// epochs and their highest block ID and generation stamp. It is stored as a cluster setting.
type acceptedDivergence struct {
	epochs []uint64
	block  dfs.BlockID
	stamp  dfs.GenStamp
}

const acceptedKey = "redoubt.accepted"

// forcedKey is a cluster setting that exists once an administrator has forced a takeover.
const forcedKey = "redoubt.forced"

// IsDivergenceAbandoned reports whether DataNodes hold foreign replicas, and an administrator has
// given up their history with ForceTakeover. A DataNode that had refused this NameNode reports them
// only afterwards. Another divergence shows in an epoch, a transaction or safe mode.
func (f *Fence) IsDivergenceAbandoned() bool {
	replicas, _, _, _ := f.Blocks.ForeignReplicaStats()
	f.mu.Lock()
	hasNewEvidence := f.newerEpoch != 0 || len(f.lostTxByNode) > 0
	f.mu.Unlock()
	if replicas == 0 || hasNewEvidence || f.Safe.NeedsForceExit() {
		return false
	}

	f.Lock.Lock()
	defer f.Lock.Unlock()
	_, forced := f.Tree.ClusterSetting(forcedKey)
	return forced
}

func (a acceptedDivergence) String() string {
	words := []string{strconv.FormatUint(uint64(a.block), 10), strconv.FormatUint(uint64(a.stamp), 10)}
	for _, e := range a.epochs {
		words = append(words, strconv.FormatUint(e, 10))
	}
	return strings.Join(words, " ")
}

// HasLostEditsLocked reports whether a DataNode has ever shown that this edit log lacks some of the
// cluster's transactions. The caller must hold Options.Lock.
func (f *Fence) HasLostEditsLocked() bool {
	return f.lostEdits.Load() || len(f.loadAcceptedDivergenceLocked().epochs) > 0
}

func (f *Fence) loadAcceptedDivergence() acceptedDivergence {
	f.Lock.Lock()
	defer f.Lock.Unlock()
	return f.loadAcceptedDivergenceLocked()
}

func (f *Fence) loadAcceptedDivergenceLocked() (accepted acceptedDivergence) {
	text, _ := f.Tree.ClusterSetting(acceptedKey)
	for i, word := range strings.Fields(text) {
		number, err := strconv.ParseUint(word, 10, 64)
		switch {
		case err != nil:
			return acceptedDivergence{}
		case i == 0:
			accepted.block = dfs.BlockID(number)
		case i == 1:
			accepted.stamp = dfs.GenStamp(number)
		default:
			accepted.epochs = append(accepted.epochs, number)
		}
	}
	return accepted
}

// CheckNotSuperseded returns a dfs.Fenced error if another NameNode has taken over the DataNodes.
func (f *Fence) CheckNotSuperseded() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newerEpoch == 0 {
		return nil
	}
	return dfs.Errorf(dfs.Fenced,
		"DataNode %s has served a NameNode of this cluster with the newer start epoch %s; "+
			"this one is fenced and accepts no more writes",
		f.reportedBy, protocol.FormatEpoch(f.newerEpoch))
}

// DivergenceWarnings returns warnings about replicas, epochs and transactions that DataNodes have
// seen but this NameNode's edit log lacks.
func (f *Fence) DivergenceWarnings() (warnings []string) {
	if replicas, bytes, _, _ := f.Blocks.ForeignReplicaStats(); replicas > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"%d replicas (%d bytes) have ids or generation stamps that this edit log has never assigned; "+
				"they are kept, and never copied or deleted",
			replicas, bytes))
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newerEpoch != 0 {
		warnings = append(warnings, fmt.Sprintf(
			"DataNode %s has served a NameNode of this cluster with the newer start epoch %s",
			f.reportedBy, protocol.FormatEpoch(f.newerEpoch)))
	}
	for _, reason := range f.lostTxByNode {
		warnings = append(warnings, reason)
	}
	return warnings
}
