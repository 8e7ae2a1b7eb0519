package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/datatransfer"
)

// A block may stay open for days, and the NameNode repairs only complete blocks. So the writer
// itself keeps its pipeline full:
//
//   - It replaces a failed DataNode if the NameNode has a healthy spare (fillPipeline).
//   - Otherwise it goes on with the others, unless they are too few (requiresMoreNodesThan).
//   - While the pipeline is short, it looks for a DataNode that has returned or joined, and rebuilds
//     the pipeline with it (watchForReplacement).

// errDatanodeAvailable ends a short but working pipeline, so that its recovery adds a DataNode.
var errDatanodeAvailable = errors.New("client: another DataNode can join the pipeline")

// Limits of writeSettings.takeBackDelay. It doubles each time that a DataNode fails again without
// having been away, because each attempt copies the block.
const (
	minTakeBackDelay = 10 * time.Second
	maxTakeBackDelay = 10 * time.Minute
)

// minimumNodes returns the fewest DataNodes that must acknowledge a flush, and the reason.
func (b *blockWriter) minimumNodes() (count int, reason string) {
	settings, cfg := b.settings, &b.settings.c.cfg.Write

	// A NameNode that does not report its minimum does not report missing DataNodes either.
	mayHaveStartedShort := b.mostNodes == 2 && settings.minReplication == 0
	mayHaveLostTwo := b.missingNodes >= 2 || b.mostNodes >= 3 || mayHaveStartedShort

	count = 1
	switch {
	case cfg.BestEffort || cfg.Replace == ReplaceNever: // the user accepts a single copy
	case cfg.MinReplication > 0:
		count = min(cfg.MinReplication, settings.pipelineLength)
		reason = fmt.Sprintf("%smin-replication is %d", replaceKeyPrefix, cfg.MinReplication)
	case settings.replication >= 3 && mayHaveLostTwo:
		count = 2
		reason = "a single copy is not enough unless " + replaceKeyPrefix + "best-effort=true is set"
	}

	// No client setting can lower the NameNode's minimum.
	if settings.minReplication >= count {
		return settings.minReplication, fmt.Sprintf("dfs.namenode.replication.min is %d", settings.minReplication)
	}
	return count, reason
}

const replaceKeyPrefix = "dfs.client.block.write.replace-datanode-on-failure."

// requiresMoreNodesThan reports whether a pipeline that is left with count DataNodes must get
// another.
func (b *blockWriter) requiresMoreNodesThan(count int) bool {
	cfg := &b.settings.c.cfg.Write
	least, _ := b.minimumNodes()
	if count < least {
		return true
	}

	isPolicyBinding := cfg.Replace == ReplaceAlways || b.settings.imitates.RecoversLikeHadoop()
	acceptsFewer := cfg.BestEffort || cfg.MinReplication != 0
	return isPolicyBinding && !acceptsFewer && b.settings.wantsMoreNodesThan(count)
}

// wantsMoreNodesThan reports whether to try to add a DataNode to a pipeline of count.
func (s *writeSettings) wantsMoreNodesThan(count int) bool {
	switch policy := s.c.cfg.Write.Replace; {
	case policy == ReplaceNever:
		return false
	case policy == ReplaceDefault && s.imitates.RecoversLikeHadoop():
		hasLostHalf := count <= s.replication/2
		isVisibleAndShort := s.flushedOrAppended.Load() && count < s.replication
		return s.replication >= 3 && (hasLostHalf || isVisibleAndShort)
	}
	return count < s.pipelineLength
}

// takesBackDatanodes reports whether a working pipeline is rebuilt to add a DataNode.
func (s *writeSettings) takesBackDatanodes() bool {
	return s.c.cfg.Write.Replace != ReplaceNever && s.imitates == datatransfer.ImitateNone
}

// canGrow reports whether to try to add a DataNode. If none or all of the block's data has been
// sent, the NameNode restores the replication later.
func (b *blockWriter) canGrow() bool {
	return b.stage != datatransfer.StageClose && b.pos > 0 && b.settings.wantsMoreNodesThan(len(b.nodes))
}

// fillPipeline adds DataNodes to a closed pipeline until it is full or none is left. It fails if the
// pipeline needs one more and gets none.
func (b *blockWriter) fillPipeline() error {
	if !b.canGrow() {
		return nil
	}

	err := b.addReplacementDatanode(true)
	switch {
	case err == nil && !b.settings.imitates.RecoversLikeHadoop():
		b.addOptionalDatanodes()
	case !b.requiresMoreNodesThan(len(b.nodes)):
		err = nil
	}
	return cmp.Or(err, b.settings.ctx.Err())
}

// addOptionalDatanodes is like fillPipeline, for a write that can go on without another DataNode.
func (b *blockWriter) addOptionalDatanodes() {
	for b.canGrow() {
		if b.addReplacementDatanode(false) != nil {
			return
		}
	}
}

// takeBackDatanodes fills a closed pipeline, also with the DataNodes that have failed before.
func (b *blockWriter) takeBackDatanodes() {
	b.failed = failedNodes{}
	b.addOptionalDatanodes()
}

// addReplacementDatanode adds a DataNode to the pipeline and has the replica copied to it. It tries
// until a copy succeeds, or no source or no target is left. Each attempt uses another source.
// Unless mayBeRequired is set, the write goes on without a replacement whatever the policy.
//
// A failed copy rarely shows which end is at fault, so its target is excluded only during this
// call. The next pipeline recovery may need it, after dropping the source.
func (b *blockWriter) addReplacementDatanode(mayBeRequired bool) (err error) {
	var sources []*dfs.ReplicaLoc
	for i := range b.nodes {
		sources = append(sources, &b.nodes[i])
	}

	var failedTargets []*dfs.DataNodeInfo
	brokenLinks := map[*dfs.ReplicaLoc]int{}
	for attempt := 0; len(sources) > 0 && b.settings.ctx.Err() == nil; attempt++ {
		offered, isRequired, fetchErr := b.chooseReplacement(failedTargets, mayBeRequired)
		if fetchErr != nil {
			return fetchErr
		}

		// The first source is the DataNode that precedes the target in the new pipeline, if any.
		sourceIndex := (max(offered.position-1, 0) + attempt) % len(sources)
		source := sources[sourceIndex]
		err = b.transferReplica(replicaTransfer{
			source:         *source,
			target:         offered.target,
			token:          offered.token,
			isOptional:     !isRequired,
			hasOtherSource: len(sources) > 1,
			failedTargets:  failedTargets,
		})

		isTarget := func(n *dfs.DataNodeInfo) bool { return n.UUID == offered.target.Node.UUID }
		switch {
		case err == nil:
			b.nodes = slices.Insert(b.nodes, offered.position, offered.target)
			return nil
		case !isBypassError(err) && b.shouldKeepWaiting(err): // try again with the same DataNodes
		case isBrokenLinkError(err) && b.failed.hasAccused(*source):
			*source = *b.failed.addBrokenLink(*source, offered.target)
		case isUnreachableSourceError(err) || (isBrokenLinkError(err) && brokenLinks[source] > 0):
			// A source that cannot reach a second target is more likely at fault than both targets.
			sources = slices.Delete(sources, sourceIndex, sourceIndex+1)
		case slices.ContainsFunc(failedTargets, isTarget):
			return err // the NameNode has offered it despite the exclusion
		default:
			failedTargets = append(failedTargets, offered.target.Node)
			if isBrokenLinkError(err) {
				brokenLinks[source]++
			}
		}
	}
	return cmp.Or(err, b.settings.ctx.Err())
}

// chooseReplacement calls findSubstitute for a pipeline that has dropped its failed DataNodes.
func (b *blockWriter) chooseReplacement(
	excluded []*dfs.DataNodeInfo, mayBeRequired bool,
) (_ offer, isRequired bool, _ error) {
	gap := vacancy{remaining: len(b.nodes), mayBeRequired: mayBeRequired, excluded: excluded}
	if failed := b.failed.nodes; mayBeRequired && b.delay > 0 && len(failed) > 0 {
		gap.silent = failed[len(failed)-1] // see removeFailedDatanode
	}
	return b.findSubstitute(b.settings.ctx, gap)
}

// vacancy describes a pipeline that has lost a DataNode, or is about to.
type vacancy struct {
	remaining     int                 // the number of members that still work
	mayBeRequired bool                // if false, the write goes on without a substitute
	silent        *dfs.DataNodeInfo   // the lost member, if the writer could also wait for it
	excluded      []*dfs.DataNodeInfo // the substitutes that have proved unusable
}

// findSubstitute returns a DataNode that is worth a copy, and whether the write fails without one.
// The watchdog and the pipeline recovery both use it, so that the recovery takes the substitute on
// which the watchdog has counted. The candidates are, in this order:
//
//  1. A healthy spare, which may be one that the block's allocation has excluded.
//  2. If the write would fail or wait otherwise, a DataNode that has failed but responds again.
//  3. If the write would fail otherwise, a DataNode that seems to be down.
func (b *blockWriter) findSubstitute(
	ctx context.Context, gap vacancy,
) (_ offer, isRequired bool, _ error) {
	spare, err := b.fetchOffer(ctx, slices.Concat(b.failed.nodes, gap.excluded))
	if err != nil {
		return offer{}, false, err
	}
	isRequired = gap.mayBeRequired && b.requiresMoreNodesThan(gap.remaining)
	if spare.isHealthy() {
		return spare, isRequired, nil
	}

	wouldWait := gap.silent != nil && gap.remaining < 2
	if (isRequired || wouldWait) && b.settings.takesBackDatanodes() {
		excluded := slices.Clone(gap.excluded)
		if !isRequired { // waiting for the silent DataNode is cheaper than a copy to it
			excluded = append(excluded, gap.silent)
		}

		// The earliest failure goes first. The NameNode would offer the same DataNode every time,
		// and one with a full disk responds to probes.
		for i := range b.failed.nodes {
			returned, ok := b.findResponsiveNode(ctx, slices.Concat(b.failed.nodes[i+1:], excluded))
			if ok {
				return returned, isRequired, nil
			}
			if returned.isHealthy() { // it responds only to the NameNode, and would hide the others
				excluded = append(excluded, returned.target.Node)
			}
		}
	}

	if isRequired && spare.target.Node != nil {
		return spare, true, nil
	}
	return offer{}, isRequired, b.newShortPipelineError()
}

// unexplainedFailureAdvice is for a DataNode that has failed in the middle of a block. Its
// acknowledgment does not say why.
const unexplainedFailureAdvice = "DataNodes may have run out of space, or failed just now: run fs status."

// newShortPipelineError explains why the write cannot go on with its remaining DataNodes.
func (b *blockWriter) newShortPipelineError() error {
	least, reason := b.minimumNodes()
	if len(b.nodes) >= least {
		reason = replaceKeyPrefix + "policy requires a replacement"
	}

	advice := unexplainedFailureAdvice
	if b.missingNodes > 0 || isUnreachableError(b.failed.cause) {
		advice = "Start the DataNodes that are down."
	}

	msg := fmt.Sprintf(
		"Failed to replace a bad datanode on the existing pipeline "+
			"due to no more good datanodes being available to try. "+
			"Only %d of %d DataNodes can take the data, and %s. %s",
		len(b.nodes), b.settings.pipelineLength, reason, advice)
	return &dfs.Error{Op: "write", Path: b.settings.path, Kind: dfs.Unavailable, Msg: msg}
}

// offer is a DataNode that the NameNode proposes for a pipeline.
type offer struct {
	target   dfs.ReplicaLoc // its Node is nil if the NameNode has none
	position int            // its index in the new pipeline
	token    *dfs.Token     // authorizes the copy
}

func (o offer) isHealthy() bool { return o.target.Node != nil && !o.target.Suspect }

// fetchOffer asks the NameNode for another DataNode, and updates b.missingNodes.
func (b *blockWriter) fetchOffer(ctx context.Context, excluded []*dfs.DataNodeInfo) (offer, error) {
	located, err := b.fetchExtendedPipeline(ctx, b.nodes, 1, excluded)
	if err != nil {
		return offer{}, err
	}
	b.missingNodes = int(located.MissingNodes)

	for i, loc := range located.Locs {
		isSameNode := func(member dfs.ReplicaLoc) bool { return member.Node.UUID == loc.Node.UUID }
		if !slices.ContainsFunc(b.nodes, isSameNode) {
			return offer{target: loc, position: min(i, len(b.nodes)), token: located.Token}, nil
		}
	}
	return offer{}, nil
}

// findResponsiveNode looks for another DataNode that the NameNode considers healthy and that
// responds to a probe, even if it has failed before.
func (b *blockWriter) findResponsiveNode(
	ctx context.Context, excluded []*dfs.DataNodeInfo,
) (_ offer, ok bool) {
	offered, err := b.fetchOffer(ctx, excluded)
	ok = err == nil && offered.isHealthy() && b.settings.c.probeNode(ctx, offered.target) == nodeResponsive
	return offered, ok && ctx.Err() == nil
}

// watchForReplacement interrupts a short pipeline once a DataNode can join it. b must be a copy;
// see copyForWatchdog. It returns when the pipeline ends.
func (b *blockWriter) watchForReplacement() {
	settings := b.settings
	ctx := b.pipe.watchdog.ctx
	began := time.Now()

	interval := watchdogInterval
	for backoff.Sleep(ctx, interval) == nil && b.pipe.failureCause() == nil {
		_, found := b.findResponsiveNode(ctx, nil)
		delay := time.Duration(settings.takeBackDelay.Load())

		switch {
		case found && time.Since(began) >= delay:
			settings.takeBackDelay.Store(int64(min(max(2*delay, minTakeBackDelay), maxTakeBackDelay)))
			b.pipe.markFailed(errDatanodeAvailable, -1)
			select {
			case settings.interrupted <- struct{}{}:
			default:
			}
			return
		case !found && b.missingNodes > 0: // a DataNode is away, so take it back as soon as it returns
			settings.takeBackDelay.Store(0)
			interval = watchdogInterval
		default: // no DataNode is expected, as on a cluster that is smaller than the replication
			interval = min(2*interval, 10*watchdogInterval)
		}
	}
}

// refreshMissingNodes updates b.missingNodes if it decides whether the pipeline is long enough. In
// that case, it also reports whether the NameNode has another healthy DataNode.
func (b *blockWriter) refreshMissingNodes() (hasSpare bool, err error) {
	settings := b.settings
	mayNeedSecondCopy := len(b.nodes) == 1 && settings.replication >= 3
	reportsMissingNodes := settings.minReplication > 0 // see minimumNodes

	var offered offer
	if mayNeedSecondCopy && reportsMissingNodes && settings.takesBackDatanodes() {
		offered, err = b.fetchOffer(settings.ctx, nil)
	}
	return offered.isHealthy(), err
}

// ensureMinimumNodes checks, for a flush, a pipeline that may have been too short from its start. It
// adds a DataNode if necessary. All packets must have been acknowledged.
//
// A block may have started on a single DataNode because the writer avoided a healthy one. If
// hasSpare is set, its first flush tries to add that one. Later attempts are left to
// watchForReplacement, which backs off.
func (b *blockWriter) ensureMinimumNodes(hasSpare bool) error {
	isFirstFlushOfSingleCopy := b.mostNodes == 1 && b.reported == 0
	if hasSpare && isFirstFlushOfSingleCopy && b.canGrow() {
		b.pipe.markFailed(errDatanodeAvailable, -1)
		if err := b.recoverPipeline(b.pipe.failureCause(), nil); err != nil {
			return err
		}
	}

	if least, _ := b.minimumNodes(); len(b.nodes) >= least || !b.settings.takesBackDatanodes() {
		return nil
	}

	b.abandon()
	b.acked = b.pos
	if err := b.fillPipeline(); err != nil {
		return err
	}
	return b.rebuildPipelineAndResend(-1, nil, nil)
}
