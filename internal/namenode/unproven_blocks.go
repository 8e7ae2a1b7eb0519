package namenode

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/health"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/control"
)

// A recovery without a witness leaves a block's length unproven, and logs whom it has missed:
//
//	they report nothing longer, or are retired   the NameNode accepts the length
//	one reports a longer replica                 an operator restores or discards its bytes
//
// Only the operator's decision removes the record. A longer replica that returns after the NameNode
// has accepted the length is therefore kept too, and makes the length unproven again.

// describeUnprovenBlockLocked returns the state of a record, and whether its length is in doubt.
func (n *NameNode) describeUnprovenBlockLocked(u *namespace.UnprovenBlock) (b protocol.UnprovenBlock, isUnproven bool) {
	b = protocol.UnprovenBlock{ID: u.ID, Offset: u.Offset, Length: u.Length}
	if hosts := n.hosts.Load(); !u.Accepted {
		b.Awaited = n.blocks.ListUnreportedMembers(u.Awaited, func(d dfs.DataNodeID) bool {
			return !hosts.IsAllowed(d) || hosts.excluded.contains(d)
		})
	}
	b.Longer = n.blocks.LocateLongerReplicas(u.ID) // second, so that it covers the reports that have ended
	for i := range b.Longer {
		b.Longer[i].PoolID, b.Longer[i].Offset = n.cluster.PoolID, u.Offset
	}
	return b, !u.Accepted || len(b.Longer) > 0
}

// listUnprovenBlocksLocked returns the blocks of a file whose length is in doubt.
func (n *NameNode) listUnprovenBlocksLocked(file dfs.InodeID) (list []protocol.UnprovenBlock) {
	for _, u := range n.ns.ListUnprovenBlocks(file) {
		if b, isUnproven := n.describeUnprovenBlockLocked(&u); isUnproven {
			list = append(list, b)
		}
	}
	return list
}

// ListUnprovenBlocks returns the blocks of a file, or of the files below a directory, whose length
// is in doubt, with tokens to read their longer replicas. It requires superuser privilege, and leaves
// out the files that the superuser may not read.
func (n *NameNode) ListUnprovenBlocks(c *protocol.Caller, path string) (list []protocol.UnprovenBlock, err error) {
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
	top := r.walk.Last()
	if top == nil {
		return nil, fileNotFoundError(path)
	}
	if top.IsFile() && n.isUnreadableBySuperuserLocked(top) {
		return nil, dfs.Errorf(dfs.Permission, "Access is denied for %s since the superuser is not allowed to perform this operation.", c.User)
	}
	topPath, _ := n.ns.Path(top.ID)
	for u := range n.ns.UnprovenBlocks(0) {
		b, isUnproven := n.describeUnprovenBlockLocked(&u)
		if !isUnproven {
			continue
		}
		if f, _ := n.ns.Inode(u.File); u.File == top.ID.WithoutSnapshot() {
			b.Path = topPath
		} else if n.ns.IsWithin(u.File, top.ID) && !n.isUnreadableBySuperuserLocked(&f) {
			b.Path = n.ns.ShortPath(u.File)
		} else {
			continue
		}
		for i := range b.Longer {
			r.attachBlockToken(&b.Longer[i], token.ModeRead)
		}
		list = append(list, b)
	}
	return list, nil
}

// AcceptBlockLength accepts the unproven length of a block as final, so that its longer replicas
// are deleted. It requires superuser privilege.
//
// Unless req.Discard is set, it gives up no bytes: it fails if a replica is longer than req.Restored,
// and if DataNodes have yet to report, it only returns their addresses.
func (n *NameNode) AcceptBlockLength(ctx context.Context, c *protocol.Caller, req *control.AcceptBlockLengthRequest) (awaited []string, err error) {
	r, err := n.beginSuperuserRequest(c, opAcceptBlockLength.name)
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)
	_, err = n.mutateNamespace(ctx, r, opAcceptBlockLength.onBlock(req.Block), "", func(r *request) (op.Op, error) {
		o := &op.AcceptLength{Head: r.newIdempotentOpHeader(0), Block: req.Block}
		u, ok := n.ns.LookupUnprovenBlock(req.Block)
		if !ok || req.Discard {
			return o, nil
		}
		switch b, _ := n.describeUnprovenBlockLocked(&u); {
		case len(b.Awaited) > 0:
			awaited = b.Awaited
			return nil, nil
		case len(b.Longer) > 0 && b.Longer[0].Length > req.Restored:
			return nil, dfs.Errorf(dfs.Other, "a longer replica of %s has just returned; run the command again", req.Block)
		case len(b.Longer) == 0:
			o.Recovery = u.RecoveryID
		}
		return o, nil
	})
	r.addAuditEntry(err, opAcceptBlockLength.name, req.Block.String(), "", nil)
	return awaited, err
}

// unprovenLengths sums up the blocks of existing files whose length is in doubt.
type unprovenLengths struct {
	count   int64
	awaited []string // the addresses of the DataNodes that they wait for, sorted
	// needsOperator is set if one has a longer replica, or does not know whom it waits for.
	needsOperator bool
}

// unprovenBlockSurvey visits the records of all unproven blocks in turn, a batch in each run of the
// periodic tasks.
type unprovenBlockSurvey struct {
	next    dfs.BlockID     // where the current pass continues
	partial unprovenLengths // of the current pass
	result  atomic.Pointer[unprovenLengths]
}

// settleUnprovenLengths accepts the lengths in the next batch that no member can contradict any more.
func (n *NameNode) settleUnprovenLengths(ctx context.Context) {
	for _, o := range n.surveyUnprovenBlocks() {
		if n.safeMode.IsOn() {
			return
		}
		if _, err := n.Propose(ctx, o); err != nil {
			n.log.Debug("cannot accept the length of a block", "block", o.Block.String(), "err", err)
			return
		}
		n.log.Info("accepted the length of a block, because no DataNode has reported more bytes", "block", o.Block.String())
	}
}

// surveyUnprovenBlocks visits the next batch of records, and publishes the sums after the last. It
// returns the edits that accept the lengths that are no longer in doubt.
func (n *NameNode) surveyUnprovenBlocks() (edits []*op.AcceptLength) {
	s := &n.active.unproven
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	visited := 0
	for u := range n.ns.UnprovenBlocks(s.next) {
		if visited++; visited > healthStepInodes {
			s.next = u.ID
			return edits
		}
		b, isUnproven := n.describeUnprovenBlockLocked(&u)
		if len(u.Awaited) > 0 && len(b.Awaited)+len(b.Longer) == 0 {
			edits = append(edits, &op.AcceptLength{Head: op.Head{Time: n.NowMillis()}, Block: u.ID, Recovery: u.RecoveryID})
			continue
		}
		if _, exists := n.ns.Inode(u.File); isUnproven && exists { // a snapshot cannot get more bytes
			s.partial.count++
			s.partial.awaited = slices.Compact(slices.Sorted(slices.Values(append(b.Awaited, s.partial.awaited...))))
			s.partial.needsOperator = s.partial.needsOperator || len(b.Longer) > 0 || len(u.Awaited) == 0
		}
	}
	s.result.Store(new(s.partial))
	s.next, s.partial = 0, unprovenLengths{}
	return edits
}

// addUnprovenLengthProblem adds the problem that the last complete survey has found, if any.
func (n *NameNode) addUnprovenLengthProblem(list *health.Problems) {
	found := n.active.unproven.result.Load()
	if found == nil {
		return
	}
	var steps []string
	if len(found.awaited) > 0 {
		steps = append(steps, "Start the DataNodes that missed the lease recovery, with all their volumes: "+strings.Join(found.awaited, ", ")+
			". If one is lost, decommission it. The NameNode accepts a length by itself once they have reported nothing longer.")
	}
	if found.needsOperator {
		steps = append(steps, "Run fs debug resolveLength -path / to restore the bytes of any longer replicas.")
	}
	list.AddCount(health.BlocksUnproven, health.Warning, found.count,
		"block was closed without proof of its length", "blocks were closed without proof of their length", strings.Join(steps, " "))
}
