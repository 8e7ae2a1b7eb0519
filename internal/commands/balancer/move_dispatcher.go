package balancer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// candidateBlock is a block that could be moved off a source DataNode. For an erasure-coded block
// group, Block is the internal block on that DataNode, while Nodes lists the DataNodes of the whole
// group.
type candidateBlock struct {
	dfs.BlockWithLocations
	holders       []string // DataNodes that have a replica of the block to move
	failedTargets []string // target DataNodes that failed to accept the block
	failedProxies []string // proxy DataNodes that failed to send the block
}

// newCandidateBlock describes the replica of b on DataNode b.Nodes[i] as a block that could be
// moved. It returns nil for an erasure-coded block group whose layout the NameNode did not supply.
func newCandidateBlock(b dfs.BlockWithLocations, i int) *candidateBlock {
	c := &candidateBlock{BlockWithLocations: b, holders: b.Nodes}
	if !b.ID.IsStriped() {
		return c
	}
	// Build an erasure coding policy just to compute the internal block's length. The number of
	// parity units is arbitrary, since it does not affect that length.
	layout := &dfs.ECPolicy{Data: b.Data, Parity: 1, CellSize: b.CellSize}
	if !layout.Valid() || len(b.Indices) != len(b.Nodes) {
		return nil
	}
	c.Block, c.holders = layout.InternalBlock(b.Block, int(b.Indices[i])), nil
	for j, index := range b.Indices {
		if index == b.Indices[i] {
			c.holders = append(c.holders, b.Nodes[j])
		}
	}
	return c
}

// nodeLoad tracks the moves in progress on a DataNode and whether it is reachable.
type nodeLoad struct {
	activeMoves int
	unreachable bool
}

// maxMovesPerBlock limits how often a block moves in one run. A move adds a replica and lets the
// NameNode delete the excess one. If the NameNode never chose the source's replica, the block would
// otherwise be moved forever.
const maxMovesPerBlock = 3

// moveDispatcher moves the replicas of one balancer iteration, like HDFS's Dispatcher. One
// goroutine schedules all moves; each move has its own goroutine that only waits for the result.
type moveDispatcher struct {
	b          *balancer
	plan       *plan
	loads      map[string]*nodeLoad // load of each DataNode, by UUID
	scheduled  map[dfs.BlockID]bool // blocks already scheduled to move; their locations are outdated
	inFlight   int
	completed  chan *pendingMove
	bytesMoved int64
	failed     int
	lastErr    error
}

// pendingMove is a replica move in progress.
type pendingMove struct {
	block    *candidateBlock
	from, to *storageGroup
	proxy    *dfs.DataNodeInfo
	err      error
}

func newMoveDispatcher(b *balancer, p *plan) *moveDispatcher {
	it := &moveDispatcher{b: b, plan: p, loads: map[string]*nodeLoad{}, scheduled: map[dfs.BlockID]bool{}, completed: make(chan *pendingMove)}
	for id := range p.nodes {
		it.loads[id] = new(nodeLoad)
	}
	return it
}

// run moves replicas until no useful move is left or the iteration times out. It returns NameNode
// and context errors; failed moves are only counted.
func (it *moveDispatcher) run(ctx context.Context) error {
	end := time.Now().Add(it.b.Iteration)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.NewTimer(it.b.Idle)
	defer idle.Stop()
	var err error
	for more := true; ; {
		for more && it.inFlight < it.b.Moves {
			var f *pendingMove
			f, err = it.nextMove(ctx)
			if f == nil {
				break
			}
			it.startMove(ctx, f)
		}
		more = err == nil && ctx.Err() == nil && time.Now().Before(end)
		if it.inFlight == 0 {
			return errors.Join(err, context.Cause(ctx))
		}
		select {
		case f := <-it.completed:
			it.finishMove(f)
			if f.err == nil {
				idle.Reset(it.b.Idle)
			}
		case <-idle.C: // no move has succeeded for too long, so end this iteration
			cancel()
			for it.inFlight > 0 {
				it.finishMove(<-it.completed)
			}
			return err
		}
	}
}

// nextMove returns the next move to start, or nil if none is possible now.
func (it *moveDispatcher) nextMove(ctx context.Context) (*pendingMove, error) {
	for _, g := range it.plan.sources {
		for g.movableBytes > 0 {
			if len(g.blocks) == 0 {
				if g.emptyFetches == maxEmptyFetches {
					break
				}
				if err := it.fetchMovableBlocks(ctx, g); err != nil {
					return nil, err
				}
				continue
			}
			f, retryLater := it.chooseMove(g, g.blocks[0])
			if retryLater {
				break
			}
			g.blocks = g.blocks[1:]
			if f != nil {
				return f, nil
			}
		}
	}
	return nil, nil
}

// maxEmptyFetches is how many getBlocks responses in a row may contain no new block before the
// balancer stops asking for a storage group's blocks. One such response is not conclusive, because
// each starts at a random block.
const maxEmptyFetches = 3

// fetchMovableBlocks requests more blocks of an over-utilized storage group from the NameNode.
func (it *moveDispatcher) fetchMovableBlocks(ctx context.Context, g *storageGroup) error {
	// Request twice the bytes needed, since not every block has an eligible target.
	q := &dfs.GetBlocksRequest{
		Node:     g.node.DataNodeID,
		Size:     min(it.b.PageBytes, 2*g.movableBytes),
		MinSize:  it.b.MinBlock,
		Interval: it.b.Hot.Milliseconds(),
		Type:     g.storageType,
	}
	held, err := it.b.c.Admin().GetBlocks(ctx, q)
	if err != nil {
		return err
	}
	for _, b := range held {
		i := slices.Index(b.Nodes, g.node.UUID)
		// Check the storage type here, because older NameNodes return blocks of all types.
		if g.seen[b.ID] || i < 0 || i < len(b.Types) && b.Types[i] != g.storageType {
			continue
		}
		g.seen[b.ID] = true
		if c := newCandidateBlock(b, i); c != nil {
			g.blocks = append(g.blocks, c)
		}
	}
	g.emptyFetches++
	if len(g.blocks) > 0 {
		g.emptyFetches = 0
	}
	return nil
}

// chooseMove picks the target DataNode for a block, and the DataNode that sends it (the proxy
// source). retryLater is true if a suitable DataNode exists but is busy.
func (it *moveDispatcher) chooseMove(source *storageGroup, b *candidateBlock) (move *pendingMove, retryLater bool) {
	if it.scheduled[b.ID.Group()] || it.b.moved[b.ID] == maxMovesPerBlock {
		return nil, false
	}
	var to *storageGroup
	for _, t := range it.plan.targets {
		if !it.shouldMoveBlock(source, t, b) {
			continue
		}
		if it.loads[t.node.UUID].activeMoves >= it.b.MovesPerNode {
			retryLater = true
			continue
		}
		// Prefer a target on the source's rack; otherwise keep the first target, which is the
		// emptiest.
		if to == nil || to.node.Location != source.node.Location && t.node.Location == source.node.Location && t.overThreshold == to.overThreshold {
			to = t
		}
	}
	if to == nil {
		return nil, retryLater
	}
	proxy, wait := it.chooseSendingDataNode(b, to)
	if proxy == nil {
		return nil, wait
	}
	return &pendingMove{block: b, from: source, to: to, proxy: proxy}, false
}

// shouldMoveBlock reports whether moving a block improves the balance and satisfies the
// placement policy.
func (it *moveDispatcher) shouldMoveBlock(source, target *storageGroup, b *candidateBlock) bool {
	switch {
	case target.storageType != source.storageType, !source.overThreshold && !target.overThreshold, target.movableBytes <= 0, b.Length > target.free:
		return false
	case b.Length >= 2*source.movableBytes, b.Length >= 2*target.movableBytes: // the block is so large that the move would worsen the balance
		return false
	case it.loads[target.node.UUID].unreachable, slices.Contains(b.Nodes, target.node.UUID), slices.Contains(b.failedTargets, target.node.UUID):
		return false
	case b.ID.IsStriped() && target.node.Location != source.node.Location &&
		it.countInternalBlocksOnRack(b, target.node.Location) >= it.countInternalBlocksOnRack(b, source.node.Location):
		return false // the move would concentrate the block group on one rack
	}
	return it.countRacksAfterMove(b, "", "") <= it.countRacksAfterMove(b, source.node.UUID, target.node.Location)
}

// countInternalBlocksOnRack returns how many internal blocks of b's block group are on rack.
func (it *moveDispatcher) countInternalBlocksOnRack(b *candidateBlock, rack string) (count int) {
	for _, id := range b.Nodes {
		if n := it.plan.nodes[id]; n != nil && n.Location == rack {
			count++
		}
	}
	return count
}

// countRacksAfterMove returns how many racks would hold block b if it moved from a DataNode to
// toRack. With both strings empty, it counts the current racks.
func (it *moveDispatcher) countRacksAfterMove(b *candidateBlock, fromNodeUUID, toRack string) int {
	var racks []string
	if toRack != "" {
		racks = append(racks, toRack)
	}
	for _, id := range b.Nodes {
		if n := it.plan.nodes[id]; n != nil && id != fromNodeUUID && !slices.Contains(racks, n.Location) {
			racks = append(racks, n.Location)
		}
	}
	return len(racks)
}

// chooseSendingDataNode picks the DataNode that sends block b: preferably one on the target's rack,
// then the least loaded. someBusy is true if a DataNode with a replica was too busy.
func (it *moveDispatcher) chooseSendingDataNode(b *candidateBlock, target *storageGroup) (best *dfs.DataNodeInfo, someBusy bool) {
	for _, id := range b.holders {
		n, p := it.plan.nodes[id], it.loads[id]
		if n == nil || p.unreachable || slices.Contains(b.failedProxies, id) || it.b.exclude.contains(n) {
			continue
		}
		if p.activeMoves >= it.b.MovesPerNode {
			someBusy = true
			continue
		}
		near := n.Location == target.node.Location
		if best == nil || near && best.Location != target.node.Location ||
			near == (best.Location == target.node.Location) && p.activeMoves < it.loads[best.UUID].activeMoves {
			best = n
		}
	}
	return best, someBusy
}

// Hadoop and Redoubt DataNodes both include quotaExceededText in the error when they are at their
// limit of concurrent moves. The move is retried after quotaRetryDelay.
const (
	quotaExceededText = "threads quota"
	quotaRetryDelay   = time.Second
)

// startMove starts a replica move in a new goroutine and counts its bytes as already moved.
func (it *moveDispatcher) startMove(ctx context.Context, move *pendingMove) {
	it.adjustActiveMoveCounts(move, 1)
	it.scheduled[move.block.ID.Group()] = true
	move.reserveBytes(move.block.Length)
	go func() {
		move.err = it.b.moveReplica(ctx, move)
		if move.err != nil && strings.Contains(move.err.Error(), quotaExceededText) {
			_ = backoff.Sleep(ctx, quotaRetryDelay) // ignore cancellation here; the dispatcher's main loop handles it
		}
		it.completed <- move
	}()
}

// moveReplica asks the target DataNode to copy a replica from the sending DataNode (HDFS's proxy
// source), and waits for the copy to finish.
func (b *balancer) moveReplica(ctx context.Context, move *pendingMove) error {
	if b.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, b.Timeout)
		defer cancel()
	}
	err := b.c.Admin().MoveReplica(ctx, &client.Move{PoolID: b.pool, Block: move.block.Block, From: move.from.node.UUID,
		Copy: &move.proxy.DataNodeID, To: &move.to.node.DataNodeID, Type: move.to.storageType})
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// adjustActiveMoveCounts adds delta (1 or -1) to the total count of running moves and to the counts
// of the move's target and proxy DataNodes.
func (it *moveDispatcher) adjustActiveMoveCounts(move *pendingMove, delta int) {
	it.inFlight += delta
	it.loads[move.to.node.UUID].activeMoves += delta
	it.loads[move.proxy.UUID].activeMoves += delta
}

// reserveBytes deducts a move's size from the bytes that its source may still send and its target
// may still receive.
func (m *pendingMove) reserveBytes(bytes int64) {
	m.to.free -= bytes
	m.from.movableBytes, m.to.movableBytes = m.from.movableBytes-bytes, m.to.movableBytes-bytes
}

// finishMove records the result of a block move. A failed move is retried with other DataNodes.
func (it *moveDispatcher) finishMove(move *pendingMove) {
	it.adjustActiveMoveCounts(move, -1)
	if move.err == nil {
		it.bytesMoved += move.block.Length
		it.b.moved[move.block.ID]++
		return
	}
	delete(it.scheduled, move.block.ID.Group())
	move.reserveBytes(-move.block.Length)
	switch {
	case strings.Contains(move.err.Error(), quotaExceededText):
		move.from.blocks = append(move.from.blocks, move.block)
		return
	case dfs.Is(move.err, dfs.Unavailable):
		it.loads[move.to.node.UUID].unreachable = true
	case len(move.block.holders) > len(move.block.failedProxies)+1: // another DataNode may be able to send the block
		move.block.failedProxies = append(move.block.failedProxies, move.proxy.UUID)
	default:
		move.block.failedTargets, move.block.failedProxies = append(move.block.failedTargets, move.to.node.UUID), nil
	}
	it.failed, it.lastErr = it.failed+1, move.err
	move.from.blocks = append(move.from.blocks, move.block)
}
