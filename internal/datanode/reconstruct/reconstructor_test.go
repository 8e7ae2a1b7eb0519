package reconstruct

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// fakeNode is a Node that only runs background functions.
type fakeNode struct {
	Node // embedded to satisfy the methods that tests never call
	wg   sync.WaitGroup
}

func (n *fakeNode) ID() dfs.DataNodeID { return dfs.DataNodeID{UUID: "dn"} }
func (n *fakeNode) Background(fn func()) bool {
	n.wg.Go(fn)
	return true
}

// A repeated command is queued once, and a command beyond the queue's capacity is rejected
// immediately.
func TestQueueDeduplicatesAndRejectsOverflow(t *testing.T) {
	h := &fakeNode{}
	m := New(t.Context(), h, Config{Workers: 2, Log: slog.New(slog.DiscardHandler)})
	m.workers = 2 // pretend that all workers are busy, so that jobs stay queued
	var mu sync.Mutex
	var results []*protocol.ReconstructionResult
	done := func(r *protocol.ReconstructionResult) {
		mu.Lock()
		defer mu.Unlock()
		results = append(results, r)
	}
	cmd := func(i int) protocol.Command {
		return protocol.Command{Kind: protocol.CmdReconstruct, Block: dfs.Block{ID: dfs.BlockID(i + 1), GenStamp: 1, Length: -1}}
	}
	for i := range maxQueue {
		m.SubmitReconstructCommand(cmd(i), done)
		m.SubmitReconstructCommand(cmd(i), done)
	}
	require.Equal(t, maxQueue, m.PendingJobs())
	require.Empty(t, results)
	m.SubmitReconstructCommand(cmd(maxQueue), done)
	require.Len(t, results, 1)
	require.Contains(t, results[0].Err, fmt.Sprint(maxQueue))
	m.workers--
	m.SubmitReconstructCommand(cmd(0), done) // a duplicate of a queued command starts no worker
	h.wg.Wait()
	require.Len(t, results, 1)
	h.Background(m.runWorker)
	h.wg.Wait()
	require.Len(t, results, maxQueue+1, "every command must get a result")
	require.Zero(t, m.PendingJobs())
}

// Background work obeys its rate limit and pauses while clients are active.
func TestBackgroundWorkIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(t.Context(), nil, Config{Bandwidth: 1 << 20})
		start := time.Now()
		for range 100 {
			require.NoError(t, m.throttleBackgroundReads(t.Context(), 128<<10, 0, encodePauseFactor))
		}
		require.InDelta(t, 12.5, time.Since(start).Seconds(), 0.3)

		m = New(t.Context(), nil, Config{})
		start = time.Now()
		require.NoError(t, m.throttleBackgroundReads(t.Context(), 1<<20, time.Second, encodePauseFactor))
		require.Zero(t, time.Since(start), "without client activity, reads must not be delayed")
		m.RecordClientActivity(time.Now())
		require.NoError(t, m.throttleBackgroundReads(t.Context(), 1<<20, 10*time.Millisecond, encodePauseFactor))
		require.Equal(t, 30*time.Millisecond, time.Since(start))
		require.NoError(t, m.throttleBackgroundReads(t.Context(), 1<<20, 10*time.Millisecond, reconstructPauseFactor))
		require.Equal(t, 40*time.Millisecond, time.Since(start))
		require.InDelta(t, 0.04, time.Duration(m.counters.Yielded.Load()).Seconds(), 1e-9)
		time.Sleep(clientIdleAfter)
		start = time.Now()
		require.NoError(t, m.throttleBackgroundReads(t.Context(), 1<<20, 10*time.Millisecond, encodePauseFactor))
		require.Zero(t, time.Since(start))
	})
}

// Erasure coding reconstruction obeys its own read and write limits.
func TestStripedReconstructionIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seconds, cfg := range map[float64]StripedConfig{25: {ReadBandwidth: 1 << 20}, 12.5: {WriteBandwidth: 1 << 20}, 0: {}} {
			m, piece := New(t.Context(), &fakeNode{}, Config{Striped: cfg}), make([]byte, 128<<10)
			x := &sourceCombiner{parts: [][]byte{piece, piece}, from: []*sourceReader{{}, {}}}
			start := time.Now()
			for range 100 {
				require.NoError(t, m.updateCountersAndThrottle(t.Context(), x, len(piece), 0, 0))
			}
			require.InDelta(t, seconds, time.Since(start).Seconds(), 0.4)
		}
	})
}

func TestRetryDropsOnlyTheCorruptLocation(t *testing.T) {
	both := []protocol.Target{{Storage: "a"}, {Storage: "b"}}
	for bad := range both {
		sources := []protocol.BlockSource{{Targets: both}, {Block: dfs.Block{ID: 1}, Targets: both}}
		require.True(t, dropCorruptLocation(sources, &checksumMismatchError{source: 1, location: bad}))
		require.Equal(t, both, sources[0].Targets)
		require.Equal(t, []protocol.Target{both[1-bad]}, sources[1].Targets)
		require.False(t, dropCorruptLocation(sources, &checksumMismatchError{source: 1}))
	}
}
