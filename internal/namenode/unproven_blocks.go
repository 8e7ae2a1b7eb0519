package namenode

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
)

// ListUnprovenBlocks returns the blocks of a file whose length lease recovery could not prove, with
// tokens to read their longer replicas. It requires superuser privilege.
func (n *NameNode) ListUnprovenBlocks(c *protocol.Caller, path string) ([]protocol.UnprovenBlock, error) {
	r, err := n.beginSuperuserRequest(c, "listUnprovenBlocks")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{Target: dfs.Read}); err != nil {
		return nil, err
	}
	f, err := requireFileInode(&r.walk, path)
	if err != nil {
		return nil, err
	}
	if n.isUnreadableBySuperuserLocked(f) {
		return nil, dfs.Errorf(dfs.Permission, "Access is denied for %s since the superuser is not allowed to perform this operation.", c.User)
	}
	list := n.listUnprovenBlocksLocked(f.ID.WithoutSnapshot())
	for _, u := range list {
		for i := range u.Longer {
			r.attachBlockToken(&u.Longer[i], token.ModeRead)
		}
	}
	return list, nil
}

func (n *NameNode) listUnprovenBlocksLocked(file dfs.InodeID) (list []protocol.UnprovenBlock) {
	for _, u := range n.ns.ListUnprovenBlocks(file) {
		longer := n.blocks.LocateLongerReplicas(u.ID)
		for i := range longer {
			longer[i].PoolID, longer[i].Offset = n.cluster.PoolID, u.Offset
		}
		list = append(list, protocol.UnprovenBlock{ID: u.ID, Offset: u.Offset, Length: u.Length, Longer: longer})
	}
	return list
}

// AcceptBlockLength accepts the unproven length of a block as final, so that its longer replicas
// are deleted. It requires superuser privilege.
func (n *NameNode) AcceptBlockLength(ctx context.Context, c *protocol.Caller, id dfs.BlockID) error {
	r, err := n.beginSuperuserRequest(c, "acceptBlockLength")
	if err != nil {
		return err
	}
	defer n.endRequest(r)
	_, err = n.mutateNamespace(ctx, r, "accept the length of "+id.String(), "", func(r *request) (op.Op, any, error) {
		return &op.AcceptLength{Head: r.newIdempotentOpHeader(0), Block: id}, nil, nil
	})
	r.addAuditEntry(err, "acceptBlockLength", id.String(), "", nil)
	return err
}
