package client

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/datatransfer"
)

// untriedReplicas returns the replicas to try, in the NameNode's order (nearest first), excluding
// those already tried and those on recently failed DataNodes.
func (f *File) untriedReplicas(b *dfs.LocatedBlock, tried map[string]bool) []dfs.ReplicaLoc {
	f.mu.Lock()
	defer f.mu.Unlock()
	var untried []dfs.ReplicaLoc
	for _, loc := range b.Locs {
		failedAt, hasFailed := f.failed[loc.Node.UUID]
		failedRecently := hasFailed && time.Since(failedAt) < failedNodeExpiry
		if failedRecently || tried[loc.Node.UUID] {
			continue
		}
		untried = append(untried, loc)
	}
	return untried
}

func (f *File) markDatanodeFailed(uuid string) {
	f.mu.Lock()
	f.failed[uuid] = time.Now()
	f.mu.Unlock()
}

// clearFailedDatanodes forgets DataNode failures. It is called when no replica is left to try.
func (f *File) clearFailedDatanodes() {
	f.mu.Lock()
	clear(f.failed)
	f.mu.Unlock()
}

// stopVerifyingBlock gives up the checksums of a block or block group, if OpenOptions.NoVerify
// allows it. It reports whether that is a change.
func (f *File) stopVerifyingBlock(id dfs.BlockID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.opt.NoVerify || slices.Contains(f.unverified, id) {
		return false
	}
	f.unverified = append(f.unverified, id)
	return true
}

// declineChecksumsIfUnverified makes req accept corrupt data after stopVerifyingBlock(id).
func (f *File) declineChecksumsIfUnverified(req *datatransfer.ReadRequest, id dfs.BlockID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.unverified, id) {
		req.NoChecksums, req.Client = true, datatransfer.UnverifiedClient
	}
}

// readWithReplicaFailover tries the given read function on each replica of the block at file offset
// off, until one succeeds. If all fail, it refreshes the block locations and retries, up to
// ReadConfig.Attempts times, with backoff after the first refresh. The final error wraps the last
// failure.
func (f *File) readWithReplicaFailover(
	off int64, read func(block *dfs.LocatedBlock, loc *dfs.ReplicaLoc) error,
) error {
	var lastErr error
	var restart restartWait
	began := time.Now()
	delays := backoff.New(initialRefreshBackoff, maxRefreshBackoff)
	for round := 0; ; round++ {
		block, err := f.locateBlockAtOffset(f.ctx, off)
		if err != nil {
			return err
		}

		roundBegan := time.Now()
		for locs := f.untriedReplicas(block, nil); len(locs) > 0; locs = locs[1:] {
			err := read(block, &locs[0])
			if err == nil {
				return nil
			}
			if f.ctx.Err() != nil {
				return &dfs.Error{Op: "read", Path: f.path, Kind: dfs.Canceled, Err: f.ctx.Err()}
			}

			lastErr = err
			if dfs.Is(err, dfs.InvalidToken) && round == 0 {
				break // every replica would reject the expired block token, so fetch a new one
			}
			f.markDatanodeFailed(locs[0].Node.UUID)
			if dfs.Is(err, dfs.Corrupt) {
				// Keep reading even if reporting the corrupt replica fails.
				_ = f.c.Admin().ReportBadBlocks(f.ctx, block, locs[:1])
			}
		}

		// The first round may have skipped a healthy replica, whose DataNode failed for another
		// block.
		if round > 0 && f.stopVerifyingBlock(block.ID) {
			f.clearFailedDatanodes()
			continue
		}

		awaitsRestart := restart.isPending(&f.c.cfg.Read, lastErr)
		hasAttemptsLeft := round < f.c.cfg.Read.Attempts
		if !awaitsRestart && !hasAttemptsLeft && !f.c.shouldOutlastDelay(began, roundBegan, lastErr) {
			return f.missingBlockError(block, lastErr)
		}

		// The first retry does not wait, because the cached locations or token may just be
		// outdated.
		f.clearFailedDatanodes()
		if round > 0 {
			if err := backoff.Sleep(f.ctx, delays.NextBackOff()); err != nil {
				return f.missingBlockError(block, lastErr)
			}
		}
		if err := f.refreshBlockLocations(f.ctx, off); err != nil {
			return err
		}
	}
}

// shouldOutlastDelay reports whether a read that has used up its attempts should go on. The read
// and its last round over the DataNodes began at the given times, and err is the last failure.
//
// A slow round has met a timeout, either a watchdog's or that of a DataNode which reads from its
// peers. Early timeouts must not make a read give up sooner than the socket timeouts would.
func (c *Client) shouldOutlastDelay(began, roundBegan time.Time, err error) bool {
	wasSlow := time.Since(roundBegan) >= watchdogInterval
	isFinal := dfs.Is(err, dfs.Corrupt) || dfs.Is(err, dfs.Canceled)
	if !wasSlow || isFinal {
		return false
	}
	return time.Since(began)/time.Duration(c.cfg.Read.Attempts+1) < c.cfg.Read.Timeout
}

// readerRestartTimeout is how long a read waits for a DataNode that is down. Hadoop's client sleeps
// for at most as long between its attempts.
const readerRestartTimeout = 27 * time.Second

// restartWait makes a read outlast the restart of a DataNode. The zero value is ready for use.
type restartWait struct{ deadline time.Time }

// isPending must be called with the last failure of each round. It reports whether a DataNode that
// was down during this read may still return.
func (w *restartWait) isPending(cfg *ReadConfig, err error) bool {
	isEOF := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	isDown := isEOF || errors.As(err, new(*net.OpError))
	if isDown && w.deadline.IsZero() && cfg.Attempts > 1 {
		w.deadline = time.Now().Add(readerRestartTimeout)
	}
	return time.Now().Before(w.deadline)
}

func (f *File) missingBlockError(b *dfs.LocatedBlock, lastErr error) error {
	kind := dfs.Unavailable
	if dfs.Is(lastErr, dfs.Corrupt) {
		kind = dfs.Corrupt
	}

	msg := fmt.Sprintf("Could not obtain block: %s:%s file=%s%s",
		b.PoolID, b.Block, f.path, formatMissingBlockCause(lastErr))
	return &dfs.Error{Op: "read", Path: f.path, Kind: kind, Err: lastErr, Msg: msg}
}
