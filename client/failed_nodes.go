package client

import (
	"slices"

	"redoubt/dfs"
)

// failedNodes lists the DataNodes that a writer avoids.
//
// If a link of a pipeline is broken, the upstream DataNode blames the downstream one. A DataNode
// that reaches no other, as behind a wrong firewall rule, would thus have all healthy ones dropped.
// If it is at either end of the next broken link too, it is therefore blamed instead, and its
// accusation is withdrawn.
type failedNodes struct {
	nodes []*dfs.DataNodeInfo
	// accuser and accused are the ends of the last broken link, or nil.
	accuser, accused *dfs.ReplicaLoc
}

// addFailure records that a pipeline has failed at the given index, which may be -1. See
// addBrokenLink for the result.
func (f *failedNodes) addFailure(pipeline []dfs.ReplicaLoc, bad int, cause error) (acquitted *dfs.ReplicaLoc) {
	switch {
	case bad < 0 || bad >= len(pipeline):
	case bad > 0 && isBrokenLinkError(cause):
		return f.addBrokenLink(pipeline[bad-1], pipeline[bad])
	default:
		f.nodes = append(f.nodes, pipeline[bad].Node)
	}
	return nil
}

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
