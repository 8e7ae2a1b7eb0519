package namenode

import (
	"net/netip"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// LocateBlock returns the DataNodes that a reader of a block or an internal block would try, in
// order. For a block under construction, they are those that it must ask for the length. It is for
// in-process callers: it checks no permission, and also works on a standby.
func (n *NameNode) LocateBlock(id dfs.BlockID) []dfs.DataNodeID {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()

	var located dfs.LocatedBlock
	located.Locs, _ = n.blocks.LocateReplicas(nil, id, netip.Addr{})
	b, ok := n.ns.Block(id)
	isBeingWritten := ok && b.State != protocol.BlockCompleted && b.State != protocol.BlockCommitted
	if isBeingWritten && !id.IsStriped() {
		n.chooseMembersToAskLocked(&located, b)
	}

	nodes := make([]dfs.DataNodeID, len(located.Locs))
	for i, loc := range located.Locs {
		nodes[i] = loc.Node.DataNodeID
	}
	return nodes
}

// LookupDataNode returns the registered DataNode with the given UUID, which may be dead.
func (n *NameNode) LookupDataNode(uuid string) (id dfs.DataNodeID, ok bool) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	node := n.blocks.Node(uuid)
	if node == nil {
		return id, false
	}
	return node.DataNodeID, true
}
