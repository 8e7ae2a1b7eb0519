package namenode

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// AuthorizeWrite tells a DataNode whether a client may create or reopen a replica now.
//
// The block token alone is not enough, because it names only a block and stays valid for hours. A
// user could otherwise change a replica of a closed file, choose any generation stamp, or store
// bytes that no quota counts.
func (n *NameNode) AuthorizeWrite(
	ctx context.Context, req *control.AuthorizeWriteRequest,
) (*control.AuthorizeWriteReply, error) {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return nil, err
	}
	r, err := n.beginRequest(&protocol.Caller{User: req.User})
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	if req.Kind == control.WriteCopy {
		return new(control.AuthorizeWriteReply), r.requireDataNodeOrSuperuser(control.CallerUser(ctx))
	}

	term := n.ActiveTerm()
	n.nsMu.RLock()
	maxLength, err := r.authorizeReplicaWriteLocked(req)
	n.nsMu.RUnlock()
	if dfs.Is(err, dfs.Permission) {
		// The DataNode does not retry a denied write, so confirm that this NameNode is still the
		// leader. A deposed leader might deny the write only because it does not know the block.
		if err := n.ConfirmTerm(ctx, term); err != nil {
			return nil, err
		}
	}
	return &control.AuthorizeWriteReply{MaxLength: maxLength}, err
}

// requireDataNodeOrSuperuser returns an error unless the caller is a superuser or the user that
// DataNodes run as. When a Hadoop DataNode copies a replica, only the user name distinguishes its
// block token from a client's.
func (r *request) requireDataNodeOrSuperuser(dataNodeUser string) error {
	if r.n.isSuperuser(&r.who) || r.who.User == dataNodeUser {
		return nil
	}
	return dfs.Errorf(dfs.Permission, "Only a DataNode may send a copy of a replica, and user %s is neither "+
		"a superuser nor the DataNodes' user %s", r.who.User, dataNodeUser)
}

// authorizeReplicaWriteLocked checks a client's write, and returns the replica's maximum length.
func (r *request) authorizeReplicaWriteLocked(req *control.AuthorizeWriteRequest) (int64, error) {
	n := r.n
	if err := n.active.checkAcceptsMutations(); err != nil {
		return 0, err
	}
	refuse := func(reason string) (int64, error) {
		return 0, dfs.Errorf(dfs.Permission, "User %s may not write %v: %s", req.User, req.Block, reason)
	}

	// The block of a small file is only reserved: it is not in the namespace yet.
	if reservation, ok := n.blocks.LookupReservation(req.Block.ID); ok {
		isReservedWrite := reservation.User == r.who.User && req.Kind == control.WriteCreate &&
			req.Block.GenStamp == reservation.Block.GenStamp
		if !isReservedWrite || len(req.Nodes) != 1 || !n.blocks.IsNodeInPipeline(req.Block.ID, req.Nodes[0].UUID) {
			return refuse("the block is reserved for another user, generation stamp or pipeline")
		}
		return reservation.Block.Length, nil
	}

	stored, ok := n.ns.Block(req.Block.ID.Group())
	if !ok || stored.State != protocol.BlockUnderConstruction {
		return refuse("the block does not exist or is not under construction")
	}
	if err := r.checkBlockWriteAccessLocked(stored.File); err != nil {
		return 0, err
	}
	file, ok := n.ns.Inode(stored.File)
	switch {
	case !ok:
		return refuse("its file was deleted")
	case !n.ns.IsGenStampIssued(req.Block.GenStamp):
		return refuse("the generation stamp was never issued")
	case req.Block.GenStamp < stored.GenStamp:
		return refuse("the generation stamp is older than the block's")
	case req.Kind == control.WriteCreate && stored.Length > 0:
		return refuse("the block has data, so a new replica must be a copy of an existing one")
	}

	for i := range req.Nodes {
		node := &req.Nodes[i]
		// The client chooses the transfer target, which receives a block token. So accept only
		// registered DataNodes.
		if req.Kind == control.WriteTransfer && !n.blocks.IsNodeRegistered(node) {
			return refuse("no DataNode with this id is registered at " + node.TransferAddr())
		}
		if !n.blocks.IsNodeInPipeline(req.Block.ID, node.UUID) {
			return refuse("DataNode " + node.TransferAddr() + " is not in the block's pipeline")
		}
	}
	return file.BlockSize, nil
}
