package client

import (
	"context"
	"io"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
)

// ReadAt implements io.ReaderAt and is safe for concurrent use. If ReadConfig.Hedge is set and a
// replica takes longer than that, ReadAt also reads from a second replica. Striped reads and those
// with OpenOptions.NoVerify are not hedged.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	size := f.Size()
	if off < 0 {
		return 0, &dfs.Error{Op: "read", Path: f.path, Kind: dfs.IllegalArgument, Msg: "negative offset"}
	}

	done := 0
	for done < len(p) && off < size {
		block, err := f.locateBlockAtOffset(f.ctx, off)
		if err != nil {
			return done, err
		}
		n := int(min(int64(len(p)-done), block.Offset+block.Length-off, size-off))

		if f.ec != nil {
			if n, err = f.readStripedAt(p[done:done+n], off); err != nil {
				return done + n, err
			}
			done += n
			off += int64(n)
			continue
		}

		if err := f.readRangeWithinBlock(p[done:done+n], off); err != nil {
			return done, err
		}
		f.decrypt(p[done:done+n], off)
		done += n
		off += int64(n)
	}

	if done < len(p) {
		return done, io.EOF
	}
	return done, nil
}

// readRangeWithinBlock fills p from offset off. The range must lie within one block.
func (f *File) readRangeWithinBlock(p []byte, off int64) error {
	if f.c.cfg.Read.Hedge > 0 && !f.opt.NoVerify {
		return f.readHedged(p, off)
	}
	return f.readWithReplicaFailover(off, func(block *dfs.LocatedBlock, loc *dfs.ReplicaLoc) error {
		return f.readReplica(p, off, block, loc)
	})
}

func (f *File) readReplica(p []byte, off int64, block *dfs.LocatedBlock, loc *dfs.ReplicaLoc) error {
	stream, err := f.openReplicaStream(f.ctx, *loc, f.newReadBlockRequest(block, off, int64(len(p))))
	if err != nil {
		return err
	}

	for done := 0; done < len(p); {
		chunk, err := stream.nextPacket()
		if err != nil {
			stream.abort()
			return treatEOFAsUnexpected(err)
		}
		done += copy(p[done:], chunk)
	}
	stream.drain()
	return nil
}

// hedgedResult is the result of one replica's read in a hedged read.
type hedgedResult struct {
	loc  dfs.ReplicaLoc
	data []byte
	err  error
}

// readHedged reads a range of one block with hedged reads. When all replicas have failed, it
// refreshes the block locations and retries, up to Read.Attempts times.
func (f *File) readHedged(p []byte, off int64) error {
	var restart restartWait
	began := time.Now()
	for round := 0; ; round++ {
		block, err := f.locateBlockAtOffset(f.ctx, off)
		if err != nil {
			return err
		}

		roundBegan := time.Now()
		err = f.readFromFastestReplica(p, off, block)
		if err == nil {
			return nil
		}
		if f.ctx.Err() != nil {
			return &dfs.Error{Op: "read", Path: f.path, Kind: dfs.Canceled, Err: f.ctx.Err()}
		}

		isRestarting := restart.isPending(&f.c.cfg.Read, err)
		hasAttemptsLeft := round < f.c.cfg.Read.Attempts
		if !isRestarting && !hasAttemptsLeft && !f.c.shouldOutlastDelay(began, roundBegan, err) {
			return f.missingBlockError(block, err)
		}
		if isRestarting && round > 0 && backoff.Sleep(f.ctx, initialRefreshBackoff) != nil {
			return f.missingBlockError(block, err)
		}

		f.clearFailedDatanodes()
		if err := f.refreshBlockLocations(f.ctx, off); err != nil {
			return err
		}
	}
}

// readFromFastestReplica reads from the first replica, and starts another read whenever Read.Hedge
// elapses without a result or all running reads have failed. Each read has its own buffer, and the
// first success is copied to p. The other reads are canceled and waited for, so that no goroutine
// leaks.
//
// This hides a stalled disk at the cost of an occasional second read.
func (f *File) readFromFastestReplica(p []byte, off int64, block *dfs.LocatedBlock) error {
	locs := f.untriedReplicas(block, nil)
	results := make(chan hedgedResult, len(locs))

	// The reads use a File of their own, so that they can be canceled without canceling f.
	hedged := &File{c: f.c, path: f.path, opt: f.opt, isHedged: true}
	running := 0
	var stop context.CancelFunc
	hedged.ctx, stop = context.WithCancel(f.ctx)
	defer func() {
		stop()
		for ; running > 0; running-- {
			<-results
		}
	}()

	startNextRead := func() {
		loc := locs[0]
		locs = locs[1:]
		running++
		go func() {
			buf := make([]byte, len(p))
			results <- hedgedResult{loc, buf, hedged.readReplica(buf, off, block, &loc)}
		}()
	}

	var lastErr error = &dfs.Error{Op: "read", Kind: dfs.Unavailable, Msg: "no live DataNode holds the block"}
	timer := time.NewTimer(f.c.cfg.Read.Hedge)
	defer timer.Stop()
	for {
		if running == 0 {
			if len(locs) == 0 {
				return lastErr
			}
			startNextRead()
		}

		select {
		case result := <-results:
			running--
			if result.err == nil {
				copy(p, result.data)
				return nil
			}

			lastErr = result.err
			f.markDatanodeFailed(result.loc.Node.UUID)
			if dfs.Is(result.err, dfs.Corrupt) {
				// Keep reading even if reporting the corrupt replica fails.
				_ = f.c.Admin().ReportBadBlocks(f.ctx, block, []dfs.ReplicaLoc{result.loc})
			}
		case <-timer.C:
			if len(locs) > 0 {
				startNextRead()
			}
			timer.Reset(f.c.cfg.Read.Hedge)
		}
	}
}
