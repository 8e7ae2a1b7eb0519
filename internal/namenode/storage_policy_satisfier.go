package namenode

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
)

// This file applies changed storage policies to existing blocks. It walks the requested
// subtrees and has the block manager move or group their replicas.

// satisfierXAttr is HDFS's system.hdfs.sps xattr, which marks an inode with a pending
// satisfyStoragePolicy request. Stored as an xattr, the request survives restarts and renames, and
// is deleted with the inode.
const satisfierXAttr = "hdfs.sps"

// policySatisfier processes the inodes that are marked with satisfierXAttr, like HDFS's
// StoragePolicySatisfier.
//
//	RPC          log the xattr -> queue the request -> respond
//	background   evaluate each block -> move its replicas -> remove the xattr
//	startup      queue a request for each xattr found
type policySatisfier struct {
	sharedState
	host interface {
		editProposer
		wakeParityEncoder()
	}

	// gate keeps the xattr that marks a pending request from being removed while an RPC is queuing
	// a new request. It works like a read-write lock: RPCs share it, and the removal takes it
	// exclusively. It is a semaphore because waiting on a mutex would stop virtual time in tests.
	gate *semaphore.Weighted

	mu       sync.Mutex
	requests []*satisfyRequest
}

// satisfyRequest is a subtree whose blocks are being brought in line with their storage policies.
type satisfyRequest struct {
	id             dfs.InodeID
	since          time.Time
	requestedAgain bool // whether a client resubmitted this request while it was in progress
	walked         bool // every block in the subtree has been checked against its storage policy
	walk           *namespace.SubtreeListing
	files          int64
}

// gateWeight is the capacity of the semaphore policySatisfier.gate. Each RPC acquires 1, and
// acquiring all of it locks out the RPCs.
const gateWeight = 1 << 30

// maxSatisfyRequests limits the number of pending satisfyStoragePolicy requests.
const maxSatisfyRequests = 1000

// Limits on the inodes and blocks that the storage policy satisfier visits per lock acquisition,
// and on a request's pending block moves.
const (
	satisfyStepInodes = 200
	satisfyStepBlocks = 1000
	maxPendingMoves   = 10_000
)

// submitRequest queues a satisfyStoragePolicy request. markInode must persist the request as an
// xattr and return the subtree's root, or 0 if there is nothing to do.
func (s *policySatisfier) submitRequest(
	ctx context.Context, now time.Time, markInode func() (dfs.InodeID, error),
) error {
	if err := s.gate.Acquire(ctx, 1); err != nil {
		return &dfs.Error{Kind: dfs.Canceled, Err: err}
	}
	defer s.gate.Release(1)

	root, err := markInode()
	if err == nil && root != 0 {
		s.addRequest(root, now)
	}
	return err
}

// newSatisfierXAttrOpLocked returns the op that marks an inode as having a pending
// satisfyStoragePolicy request, or nil if it is already marked.
func (s *policySatisfier) newSatisfierXAttrOpLocked(id dfs.InodeID, head op.Head) (op.Op, error) {
	isMarker := func(x dfs.XAttr) bool { return x.Space == dfs.XAttrSystem && x.Name == satisfierXAttr }
	switch {
	case slices.ContainsFunc(s.ns.XAttrs(id), isMarker):
		return nil, nil
	case s.pendingCount() >= maxSatisfyRequests:
		return nil, dfs.Errorf(dfs.Retriable,
			"%d paths are already waiting for their storage policy to be satisfied. Try again later.",
			maxSatisfyRequests)
	}

	return &op.SetXAttr{
		Head:   head,
		Target: id,
		Space:  dfs.XAttrSystem,
		Name:   satisfierXAttr,
		Flags:  dfs.XAttrCreate | dfs.XAttrReplace,
	}, nil
}

// requeuePendingRequestsLocked queues the satisfyStoragePolicy requests left from before this
// NameNode started.
func (s *policySatisfier) requeuePendingRequestsLocked(now time.Time) {
	s.ns.ForEachInodeWithXAttr(dfs.XAttrSystem, satisfierXAttr, func(id dfs.InodeID) bool {
		s.requeuePersistedRequest(id, now)
		return true
	})
	if count := s.pendingCount(); count > 0 {
		s.log.Info("resuming pending storage policy satisfaction", "paths", count)
	}
}

// addRequest queues a subtree whose blocks must be moved to match their storage policies. If the
// subtree is already queued, it will be walked once more.
func (s *policySatisfier) addRequest(id dfs.InodeID, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.requests, func(req *satisfyRequest) bool { return req.id == id }); i >= 0 {
		s.requests[i].requestedAgain = true
		return
	}
	s.requests = append(s.requests, &satisfyRequest{id: id, since: now})
}

// requeuePersistedRequest queues a satisfyStoragePolicy request that was found as an xattr on the
// given inode, unless it is already queued.
func (s *policySatisfier) requeuePersistedRequest(id dfs.InodeID, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.ContainsFunc(s.requests, func(req *satisfyRequest) bool { return req.id == id }) {
		s.requests = append(s.requests, &satisfyRequest{id: id, since: now})
	}
}

// pendingCount returns the number of unfinished satisfyStoragePolicy requests.
func (s *policySatisfier) pendingCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.requests)
}

// pendingRequests returns the unfinished satisfyStoragePolicy requests, oldest first.
func (s *policySatisfier) pendingRequests() []*satisfyRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// restartWalkIfResubmitted starts the scan of req's subtree over if a client has called
// satisfyStoragePolicy on it again, and reports whether it did.
func (s *policySatisfier) restartWalkIfResubmitted(req *satisfyRequest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.requestedAgain {
		req.requestedAgain = false
		req.walked = false
		req.walk = nil
		return true
	}
	return false
}

func (s *policySatisfier) removeRequest(req *satisfyRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = slices.DeleteFunc(s.requests, func(other *satisfyRequest) bool { return other == req })
}

// processPendingRequests advances the first satisfyStoragePolicy request that can progress, and
// removes the completed ones. It reports whether more work is ready. Do not call it in safe mode.
func (s *policySatisfier) processPendingRequests(ctx context.Context) (more bool) {
	for _, req := range s.pendingRequests() {
		progress := s.blocks.MoveProgress(uint64(req.id))
		switch {
		case req.walked && progress.Waiting == 0:
			s.finishRequest(ctx, req, progress.Failed)
		case !req.walked && progress.Waiting < maxPendingMoves:
			return s.scanNextFilesInSubtree(ctx, req)
		}
	}
	return false
}

// scanNextFilesInSubtree checks the next batch of files in req's subtree against their storage
// policies.
func (s *policySatisfier) scanNextFilesInSubtree(ctx context.Context, req *satisfyRequest) (more bool) {
	if req.walk == nil {
		req.walk = namespace.StartSubtreeListing(req.id, "")
	}

	s.nsMu.RLock()
	found, done := req.walk.ListMoreInodes(s.ns, batchsize.Limit(satisfyStepInodes))
	var retained []dfs.InodeID
	for i := range found {
		if id := found[i].Inode.ID; s.ns.HasRetainedPolicy(id) {
			retained = append(retained, id)
		}
	}
	s.nsMu.RUnlock()

	if err := s.endRetainedPolicies(ctx, retained); err != nil {
		s.log.Warn("cannot apply a storage policy to renamed files; retrying", "err", err)
		req.walk = nil
		return false
	}

	for i := range found {
		if found[i].Inode.IsFile() {
			req.files++
			s.queueFileBlocksForMoves(req.id, &found[i].Inode)
		}
	}
	if done {
		req.walked = true
		s.host.wakeParityEncoder() // the visited blocks may now be eligible for a parity group
	}
	return true
}

// endRetainedPolicies makes renamed inodes inherit the storage policy of their new directory. The
// edits are proposed concurrently, so that they share a sync.
func (s *policySatisfier) endRetainedPolicies(ctx context.Context, inodes []dfs.InodeID) error {
	var edits errgroup.Group
	for _, id := range inodes {
		edits.Go(func() error { return s.removeSystemXAttr(ctx, id, namespace.RetainedPolicyXAttr) })
	}
	return edits.Wait()
}

// removeSystemXAttr logs the removal of an xattr. It succeeds if the xattr or its inode is gone.
func (s *policySatisfier) removeSystemXAttr(ctx context.Context, id dfs.InodeID, name string) error {
	_, err := s.host.Propose(ctx, &op.SetXAttr{
		Head:   op.Head{Time: s.host.NowMillis()},
		Target: id,
		Space:  dfs.XAttrSystem,
		Name:   name,
		Flags:  op.XAttrRemove,
	})
	if dfs.Is(err, dfs.Conflict) || dfs.Is(err, dfs.NoXAttr) {
		return nil
	}
	return err
}

// queueFileBlocksForMoves asks the block manager to move a file's replicas to the storage types
// that its policy requires. It releases the namespace lock between batches of blocks.
func (s *policySatisfier) queueFileBlocksForMoves(root dfs.InodeID, ino *namespace.Inode) {
	span := int64(satisfyStepBlocks) * max(1, ino.BlockSize)
	for offset := int64(0); offset <= ino.Length && offset >= 0; offset += span {
		s.nsMu.RLock()
		now := time.Now()
		for _, b := range s.ns.Blocks(nil, ino.ID, offset, span) {
			s.blocks.QueueStoragePolicyMoves(now, b.ID, uint64(root))
		}
		s.nsMu.RUnlock()
	}
}

// finishRequest removes the xattr of a completed satisfyStoragePolicy request. It blocks new
// requests meanwhile, because one for the same inode would be lost along with the xattr.
func (s *policySatisfier) finishRequest(ctx context.Context, req *satisfyRequest, failedBlocks int64) {
	if s.gate.Acquire(ctx, gateWeight) != nil {
		return // this NameNode is becoming a standby
	}
	defer s.gate.Release(gateWeight)

	if s.restartWalkIfResubmitted(req) {
		return
	}

	if err := s.removeSystemXAttr(ctx, req.id, satisfierXAttr); err != nil {
		s.log.Warn("cannot clear the marker of a satisfied storage policy; it remains until the next restart",
			"inode", uint64(req.id), "err", err)
	}
	s.removeRequest(req)
	s.blocks.ForgetMoveProgress(uint64(req.id))

	s.nsMu.RLock()
	path := s.ns.ShortPath(req.id)
	s.nsMu.RUnlock()
	if failedBlocks > 0 {
		s.log.Warn("storage policy could not be satisfied for all blocks: "+
			"no free space on its storage types, or copies failed",
			"path", path, "blocks", failedBlocks, "files", req.files,
			"after", time.Since(req.since).Round(time.Millisecond))
		return
	}
	s.log.Info("storage policy is satisfied",
		"path", path, "files", req.files, "after", time.Since(req.since).Round(time.Millisecond))
}
