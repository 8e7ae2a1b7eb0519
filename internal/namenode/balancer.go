package namenode

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// blockScanBatchSize is the number of replicas examined per lock acquisition. Balancers call often
// and can wait; clients cannot.
const blockScanBatchSize = 256

// maxBalancerBlocks is the maximum number of blocks in one getBlocks response.
const maxBalancerBlocks = 100_000

// DatanodeBlocks implements the balancer's getBlocks: it returns blocks stored on a DataNode, up to
// the requested total size. The scan starts at a random block so that successive results differ.
// Blocks of recently used files come last.
func (n *NameNode) DatanodeBlocks(
	ctx context.Context, c *protocol.Caller, req *dfs.GetBlocksRequest,
) ([]dfs.BlockWithLocations, error) {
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

	scan := &balancerScan{n: n, req: req, coldBefore: r.startTimeMillis() - req.Interval}
	read := n.beginLongRead(ctx, c.User)
	defer read.end()
	query := &blockmanager.MovableBlocksQuery{Node: req.Node.UUID, Type: req.Type, MinSize: req.MinSize}
	for more := true; more && !scan.isFull(); {
		more, err = scan.scanBlockBatch(query)
		if err != nil {
			return nil, err
		}
		if err := read.yield(nil); err != nil {
			return nil, err
		}
	}

	// Use the blocks of recently used files only if the others do not reach the requested size.
	for i := 0; i < len(scan.warm) && scan.size < req.Size; i++ {
		scan.addBlockToResult(scan.warm[i])
	}
	return scan.found, nil
}

// balancerScan holds the state of one getBlocks call.
type balancerScan struct {
	n          *NameNode
	req        *dfs.GetBlocksRequest
	coldBefore int64 // prefer blocks of files that were last used before this time
	found      []dfs.BlockWithLocations
	warm       []dfs.BlockWithLocations // blocks of recently used files
	size       int64                    // bytes that the DataNode stores of the blocks in found
}

// isFull reports whether the result has reached the requested size or the limit on blocks.
func (s *balancerScan) isFull() bool {
	return s.size >= s.req.Size || len(s.found) >= maxBalancerBlocks
}

func (s *balancerScan) addBlockToResult(b dfs.BlockWithLocations) {
	s.found = append(s.found, b)
	s.size += b.Length / int64(max(1, b.Data)) // count only one internal block's share of a block group
}

func (s *balancerScan) scanBlockBatch(q *blockmanager.MovableBlocksQuery) (more bool, err error) {
	s.n.nsMu.RLock()
	defer s.n.nsMu.RUnlock()

	blocks, more, err := s.n.blocks.AppendMovableBlocks(nil, q, batchsize.Limit(blockScanBatchSize))
	for _, b := range blocks {
		switch {
		case s.isFull():
		case s.req.Interval > 0 && s.isFileRecentlyUsedLocked(b.ID):
			if len(s.warm) < maxBalancerBlocks {
				s.warm = append(s.warm, b)
			}
		default:
			s.addBlockToResult(b)
		}
	}
	return more, err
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
