package namenode

import (
	"context"
	"math/rand/v2"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/wire/control"
)

// blockScanBatchSize is the number of block IDs scanned per lock acquisition. Balancers call often
// and can wait; clients cannot.
const blockScanBatchSize = 4096

// maxBalancerBlocks is the maximum number of blocks in one getBlocks response.
const maxBalancerBlocks = 100_000

// DatanodeBlocks implements the balancer's getBlocks: it returns blocks stored on a DataNode, up to
// the requested total size. The scan starts at a random block so that successive results differ.
// Blocks of recently used files come last.
func (n *NameNode) DatanodeBlocks(ctx context.Context, c *dfs.Caller, req *dfs.GetBlocksRequest) ([]dfs.BlockWithLocations, error) {
	r, err := n.beginSuperuserRequest(c, "getBlocks")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)
	switch {
	case req.Size <= 0:
		return nil, dfs.Errorf(dfs.RuntimeIllegal, "Unexpected not positive size: %d", req.Size)
	case req.MinSize < 0:
		return nil, dfs.Errorf(dfs.RuntimeIllegal, "Unexpected not positive size: %d", req.MinSize)
	}
	if err := n.safeMode.RejectIfInSafeMode("execute getBlocks", "", r.now); err != nil {
		return nil, err
	}
	s := &balancerScan{n: n, req: req, coldBefore: r.startTimeMillis() - req.Interval}
	n.nsMu.RLock()
	start, end := n.blocks.ChooseScanRange(rand.Float64())
	n.nsMu.RUnlock()
	if start == 0 {
		return nil, nil
	}
	if err := s.scanBlockRange(ctx, start, end); err != nil {
		return nil, err
	}
	if err := s.scanBlockRange(ctx, 0, start); err != nil {
		return nil, err
	}
	for i := 0; i < len(s.warm) && s.size < req.Size; i++ {
		s.addBlockToResult(s.warm[i])
	}
	return s.found, nil
}

// balancerScan holds the state of one getBlocks call.
type balancerScan struct {
	n          *NameNode
	req        *dfs.GetBlocksRequest
	coldBefore int64 // prefer blocks of files that were last used before this time
	found      []dfs.BlockWithLocations
	warm       []dfs.BlockWithLocations
	size       int64
}

func (s *balancerScan) addBlockToResult(b dfs.BlockWithLocations) {
	s.found = append(s.found, b)
	s.size += b.Length / int64(max(1, b.Data)) // count only one internal block's share of a block group
}

// scanBlockRange scans block IDs in [from, to) until the balancer's requested size is reached.
func (s *balancerScan) scanBlockRange(ctx context.Context, from, to uint64) error {
	q := &blockmanager.MovableBlocksQuery{Node: s.req.Node.UUID, Type: s.req.Type, MinSize: s.req.MinSize, To: to}
	var page []dfs.BlockWithLocations
	for from < to && s.size < s.req.Size && len(s.found) < maxBalancerBlocks {
		if err := ctx.Err(); err != nil {
			return &dfs.Error{Kind: dfs.Canceled, Op: "getBlocks", Err: err}
		}
		next, err := s.scanBlockBatch(&page, q, from, blockScanBatchSize)
		if err != nil || next == 0 {
			return err
		}
		from = next
	}
	return nil
}

func (s *balancerScan) scanBlockBatch(buf *[]dfs.BlockWithLocations, q *blockmanager.MovableBlocksQuery, startID uint64, numIDs int) (next uint64, err error) {
	n := s.n
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	*buf, next, err = n.blocks.AppendMovableBlocks((*buf)[:0], q, startID, numIDs)
	for _, b := range *buf {
		switch {
		case s.size >= s.req.Size || len(s.found) >= maxBalancerBlocks:
		case s.req.Interval > 0 && s.isFileRecentlyUsedLocked(b.ID):
			if len(s.warm) < maxBalancerBlocks {
				s.warm = append(s.warm, b)
			}
		default:
			s.addBlockToResult(b)
		}
	}
	return next, err
}

// isFileRecentlyUsedLocked reports whether the block's file was recently modified or read.
func (s *balancerScan) isFileRecentlyUsedLocked(id dfs.BlockID) bool {
	b, ok := s.n.ns.Block(id)
	if !ok || b.File == 0 {
		return false
	}
	f, ok := s.n.ns.Inode(b.File)
	return ok && (f.ModTime > s.coldBefore || f.AccessTime > s.coldBefore)
}

// CheckReplicaMove returns an error if the calling DataNode must refuse a replica that the balancer
// wants to move to it.
func (n *NameNode) CheckReplicaMove(_ context.Context, req *control.CheckMoveRequest) error {
	if err := n.checkBlockPoolID(req.PoolID); err != nil {
		return err
	}
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.blocks.ValidateBalancerMoveTarget(req.Block, req.UUID)
}
