package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsrpc"
)

// failedNodes lists the DataNodes that a writer avoids.
//
// If a link of a pipeline is broken, the upstream DataNode blames the downstream one. A DataNode
// that reaches no other, as behind a wrong firewall rule, would thus have all healthy ones dropped.
// If that DataNode is at either end of the next broken link too, it is therefore blamed instead,
// and its accusation is withdrawn.
type failedNodes struct {
	nodes []*dfs.DataNodeInfo
	// accuser and accused are the ends of the last broken link, or nil.
	accuser, accused *dfs.ReplicaLoc
	// cause is the latest failure. The failure of an unreachable DataNode does not replace a failure
	// of another kind, which proves that the network works.
	cause error
}

func (f *failedNodes) clone() failedNodes {
	return failedNodes{nodes: slices.Clone(f.nodes), accuser: f.accuser, accused: f.accused, cause: f.cause}
}

// addFailure records that a pipeline has failed at the given index, which may be -1. See
// addBrokenLink for the result.
func (f *failedNodes) addFailure(pipeline []dfs.ReplicaLoc, bad int, cause error) (acquitted *dfs.ReplicaLoc) {
	if f.cause == nil || isUnreachableError(f.cause) || !isUnreachableError(cause) {
		f.cause = cause
	}

	switch {
	case bad < 0 || bad >= len(pipeline):
	case bad > 0 && isBrokenLinkError(cause):
		return f.addBrokenLink(pipeline[bad-1], pipeline[bad])
	default:
		f.nodes = append(f.nodes, pipeline[bad].Node)
	}
	return nil
}

// explainExclusions adds the cause of the failures to a NameNode's error about too few DataNodes.
// It returns other errors unchanged.
func (f *failedNodes) explainExclusions(err error) error {
	dfsErr, ok := errors.AsType[*dfs.Error](err)
	if !ok || f.cause == nil || !hdfsrpc.IsPlacementError(dfsErr) {
		return err
	}
	return &dfs.Error{
		Op:   dfsErr.Op,
		Path: dfsErr.Path,
		Kind: dfsErr.Kind,
		Msg:  dfsErr.Msg + f.formatCause(),
		Err:  f.cause,
	}
}

func (f *failedNodes) formatCause() string { return fmt.Sprintf(" A DataNode failed: %v", f.cause) }

// addBrokenLink records that one DataNode cannot reach another. It returns nil if it blames the
// receiver. If it blames the sender, it returns the DataNode that the sender had accused before.
func (f *failedNodes) addBrokenLink(from, to dfs.ReplicaLoc) (acquitted *dfs.ReplicaLoc) {
	switch {
	case f.hasAccused(from):
		return f.blameAccuser()
	case f.hasAccused(to):
		f.blameAccuser()
	default:
		f.accuser, f.accused = &from, &to
		f.nodes = append(f.nodes, to.Node)
	}
	return nil
}

// blameAccuser lists the sender of the last broken link instead of its receiver, which it returns.
func (f *failedNodes) blameAccuser() (acquitted *dfs.ReplicaLoc) {
	acquitted = f.accused
	f.nodes = slices.DeleteFunc(f.nodes, func(n *dfs.DataNodeInfo) bool { return n == acquitted.Node })
	f.nodes = append(f.nodes, f.accuser.Node)
	f.accuser, f.accused = nil, nil
	return acquitted
}

// hasAccused reports whether a DataNode was the sender of the last broken link.
func (f *failedNodes) hasAccused(loc dfs.ReplicaLoc) bool {
	return f.accuser != nil && f.accuser.Node.UUID == loc.Node.UUID
}

// failedNodeExclusionTime is how long a Writer avoids a failed DataNode in new blocks. It is
// roughly the time that the NameNode needs to declare a DataNode dead.
const failedNodeExclusionTime = 10 * time.Minute

// recentFailures lists the DataNodes that have failed during a Writer's earlier blocks.
type recentFailures struct {
	nodes []*dfs.DataNodeInfo
	last  time.Time // when one was last added
	// wasRetried is set once failed DataNodes have had a second chance.
	wasRetried bool
}

func (r *recentFailures) add(nodes ...*dfs.DataNodeInfo) {
	if len(nodes) > 0 {
		r.nodes, r.last = append(r.nodes, nodes...), time.Now()
	}
}

// addBlockAvoidingFailures allocates a block or block group, which should have count locations, on
// DataNodes other than the excluded ones.
//
// It also avoids the DataNodes that have failed recently, if they have substitutes. If they have
// none, they get a second chance, since they may have recovered. After a second failure, they are
// used only if no block can be allocated without them, or if several have failed, the excluded ones
// among them, and a single other one is left. Otherwise each block would wait for a timeout.
func (w *Writer) addBlockAvoidingFailures(exclude []*dfs.DataNodeInfo, count int) (*dfs.LocatedBlock, error) {
	recent := &w.recentFailures
	if time.Since(recent.last) > failedNodeExclusionTime {
		*recent = recentFailures{}
	}
	if len(recent.nodes) == 0 {
		return w.addBlock(exclude)
	}

	failed := slices.Concat(exclude, recent.nodes)
	if located, err := w.addBlock(failed); err == nil {
		isFull := len(located.Locs) >= count
		isAcceptable := recent.wasRetried && (len(located.Locs) > 1 || len(failed) == 1)
		if isFull || isAcceptable {
			return located, nil
		}
		if err := w.abandonBlock(blockRefWithToken(located)); err != nil {
			return nil, err
		}
	}

	// Give the recently failed DataNodes another chance.
	recent.nodes, recent.wasRetried = nil, true
	return w.addBlock(exclude)
}
