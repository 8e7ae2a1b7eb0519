package namenode

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/wire/control"
)

// A writer reports the length of a block at its first flush, if at all, so only DataNodes know how
// long an open file is. A snapshot or restore point has just the logged length. The commands that
// promise all flushed bytes therefore call LogFlushedLengths first.

const (
	// flushedLengthTimeout outlasts the stall of 50 s that must fail no operation.
	flushedLengthTimeout = 55 * time.Second
	// flushedLengthRetryPeriod is how long errors are retried, as from a DataNode that restarts.
	flushedLengthRetryPeriod   = 10 * time.Second
	flushedLengthRetryInterval = time.Second
	// maxLengthQueriesPerNode applies to each DataNode, so that a silent one delays no other.
	maxLengthQueriesPerNode = 8
)

// LogFlushedLengths asks the DataNodes for the lengths of the open files below path, and logs them
// as if each writer had called fsync. It returns the files for which that has failed, in inode
// order. It takes at most flushedLengthTimeout, blocks no other call, and requires superuser
// privilege.
func (n *NameNode) LogFlushedLengths(
	ctx context.Context, c *protocol.Caller, path string,
) ([]control.UnknownLength, error) {
	if err := n.ConfirmActive(ctx); err != nil {
		return nil, err
	}

	files, more, err := n.OpenFiles(c, 0, path, false)
	for more && err == nil {
		var page []dfs.OpenFile
		page, more, err = n.OpenFiles(c, files[len(files)-1].ID, path, false)
		files = append(files, page...)
	}
	if err != nil {
		return nil, err
	}

	fairqueue.StepAside(ctx)
	bounded, cancel := context.WithTimeout(ctx, flushedLengthTimeout)
	defer cancel()
	collector := &lengthCollector{n: n, caller: c}
	errs := make([]error, len(files))
	var tasks sync.WaitGroup
	for i := range files {
		tasks.Go(func() { errs[i] = collector.logLengthWithRetries(bounded, &files[i]) })
	}
	tasks.Wait()

	var unknown []control.UnknownLength
	for i, err := range errs {
		if err != nil {
			unknown = append(unknown, control.UnknownLength{Path: files[i].Path, Reason: err.Error()})
		}
	}
	return unknown, n.ConfirmActive(ctx)
}

// lengthCollector serves one call of LogFlushedLengths. It is safe for concurrent use.
type lengthCollector struct {
	n      *NameNode
	caller *protocol.Caller
	slots  sync.Map // from a DataNode's UUID to the *semaphore.Weighted of its queries
}

func (l *lengthCollector) logLengthWithRetries(ctx context.Context, file *dfs.OpenFile) error {
	for began := time.Now(); ; {
		err := l.logLength(ctx, file)
		// After a stall, the writer has often recovered its pipeline, which is worth another attempt.
		isFinal := time.Since(began) > flushedLengthRetryPeriod && !dfs.Is(err, dfs.Retriable)
		if err == nil || isFinal || backoff.Sleep(ctx, flushedLengthRetryInterval) != nil {
			return err
		}
	}
}

// logLength makes one attempt to log the visible length of a file's last block.
func (l *lengthCollector) logLength(ctx context.Context, file *dfs.OpenFile) error {
	n := l.n
	r, err := n.beginRequest(l.caller)
	if err != nil {
		return err
	}
	defer n.endRequest(r)

	located, err := r.locateGrowingBlock(file)
	if located == nil || err != nil {
		return err
	}
	block := located.Last.Block
	var fetchErr error
	if !located.LastComplete { // otherwise the NameNode has derived the length from block reports
		block.Length, fetchErr = l.fetchVisibleLength(ctx, located.Last)
	}

	_, err = n.mutateNamespace(ctx, r, opFsync, file.Path, func(r *request) (op.Op, error) {
		return r.prepareFlushedLengthLocked(file.ID, block, fetchErr)
	})
	return err
}

// prepareFlushedLengthLocked returns the edit that logs the length of block, or no edit if the
// logged length covers it. fetchErr is the error, if any, from asking the DataNodes for the length.
// It counts only if the block is still being written.
func (r *request) prepareFlushedLengthLocked(file dfs.InodeID, block dfs.Block, fetchErr error) (op.Op, error) {
	open, isOpen := r.n.ns.LookupOpenFile(file)
	last, _ := r.n.ns.LastBlock(file)
	switch {
	case !isOpen, last.ID != block.ID, last.State != protocol.BlockUnderConstruction:
		return nil, nil // the block has been finished meanwhile, which logs its length
	case last.GenStamp != block.GenStamp:
		return nil, dfs.Errorf(dfs.Retriable, "the pipeline of %s keeps changing", block.ID)
	case fetchErr != nil, block.Length <= last.Length:
		return nil, fetchErr
	}

	return &op.UpdateBlocks{
		Head:   r.newIdempotentOpHeader(0),
		File:   file,
		Holder: open.Holder,
		Action: op.BlockLength,
		Block:  block,
	}, nil
}

// locateGrowingBlock locates a file's last block as for a reader. It returns nil unless the block
// may have flushed bytes beyond its logged length. A block group cannot be flushed.
func (r *request) locateGrowingBlock(file *dfs.OpenFile) (*dfs.LocatedBlocks, error) {
	ns := r.n.ns
	r.n.nsMu.RLock()
	defer r.n.nsMu.RUnlock()
	ino, exists := ns.Inode(file.ID)
	last, hasBlocks := ns.LastBlock(file.ID)
	if !exists || !hasBlocks || last.State != protocol.BlockUnderConstruction || last.EC != nil {
		return nil, nil
	}

	located := r.locateBlocksLocked(new(locationArena), &ino, last.Offset, 1)
	if err := r.checkBlockLocationsKnown(file.Path, located); err != nil {
		return nil, err
	}
	r.attachReadTokens(located)

	// Some clients append under the old generation stamp, so a replica outside the pipeline can
	// look current although it lacks their bytes.
	if open, _ := ns.LookupOpenFile(file.ID); len(open.Pipeline) > 0 {
		located.Last.Locs = slices.DeleteFunc(located.Last.Locs, func(loc dfs.ReplicaLoc) bool {
			isMember := func(m blockrecovery.Member) bool { return m.Node == loc.Node.UUID }
			return !slices.ContainsFunc(open.Pipeline, isMember)
		})
	}
	return located, nil
}

// fetchVisibleLength asks all locations of b concurrently, and returns the first length that it
// gets. Any of them covers all acknowledged bytes.
func (l *lengthCollector) fetchVisibleLength(ctx context.Context, b *dfs.LocatedBlock) (int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type response struct {
		length int64
		err    error
	}
	responses := make(chan response, len(b.Locs))
	for _, loc := range b.Locs {
		go func() {
			length, err := l.queryDataNode(ctx, loc.Node.DataNodeID, b)
			responses <- response{length, err}
		}()
	}

	var failure error
	for range b.Locs {
		switch resp := <-responses; {
		case resp.err == nil && resp.length >= b.Length:
			return resp.length, nil
		case !dfs.Is(resp.err, dfs.ReplicaNotFound):
			failure = cmp.Or(failure, resp.err)
		}
	}

	switch {
	case failure != nil:
		return 0, failure
	case b.Length > 0:
		return 0, dfs.Errorf(dfs.Other, "no DataNode has a current replica of %s", b.ID)
	}
	return 0, nil // the writer has yet to create the replicas
}

func (l *lengthCollector) queryDataNode(
	ctx context.Context, node dfs.DataNodeID, b *dfs.LocatedBlock,
) (length int64, err error) {
	entry, _ := l.slots.LoadOrStore(node.UUID, semaphore.NewWeighted(maxLengthQueriesPerNode))
	slots := entry.(*semaphore.Weighted)
	err = slots.Acquire(ctx, 1)
	if err == nil {
		length, err = l.n.cfg.FetchVisibleLength(ctx, node, b)
		slots.Release(1)
	}

	if err != nil && ctx.Err() != nil {
		err = dfs.Errorf(dfs.Other, "DataNode %s does not respond", node.TransferAddr())
	}
	return length, err
}
