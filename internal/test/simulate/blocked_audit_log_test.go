package simulate

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/test/deterministic"
)

// blockingWriter is an audit log destination that can be made to hang.
type blockingWriter struct {
	hang atomic.Pointer[chan struct{}]
	text bytes.Buffer
}

func (w *blockingWriter) Write(p []byte) (int, error) {
	if hang := w.hang.Load(); hang != nil {
		<-*hang
	}
	return w.text.Write(p)
}

// When the audit log hangs, unaudited operations must proceed immediately, even on the same
// connection. Audited operations proceed after a few seconds, and their dropped entries are
// counted.
func TestBlockedAuditLogDoesNotStallOperations(t *testing.T) {
	deterministic.Run(t, 1, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Hour)
		defer cancel()
		audit := new(blockingWriter)
		c, err := Start(ctx, Config{NameNode: func(cfg *namenode.Config) { cfg.Audit = audit }})
		require.NoError(t, err)
		cl, err := c.NewClient(c.Net.NewHost("10.0.1.1"))
		require.NoError(t, err)
		defer cl.Close()
		quickly := func(what string, limit time.Duration, do func() error) {
			begun := time.Now()
			require.NoError(t, do(), what)
			require.LessOrEqual(t, time.Since(begun), limit, what)
		}
		block := make([]byte, BlockSize)
		w, err := cl.Create(ctx, "/f", client.CreateOptions{})
		require.NoError(t, err)
		quickly("a block", time.Second, func() error {
			_, err := w.Write(append(block, 1))
			return err
		})

		hang := make(chan struct{})
		audit.hang.Store(&hang)
		const readers = 1000
		var completed atomic.Int64
		var reading sync.WaitGroup
		deep := strings.Repeat("/"+strings.Repeat("d", 250), 20) // a long path, so that the audit entries overflow the buffer
		for range readers {
			reading.Go(func() {
				if _, err := cl.Stat(ctx, deep); dfs.Is(err, dfs.NotFound) {
					completed.Add(1)
				}
			})
		}
		time.Sleep(time.Second)
		before := completed.Load()
		require.Less(t, before, int64(readers-100), "the log's buffer is full")

		quickly("addBlock", 100*time.Millisecond, func() error {
			_, err := w.Write(block)
			return err
		})
		quickly("complete", time.Second, w.Close)
		require.Equal(t, before, completed.Load(), "operations that are audited still wait")
		quickly("getBlockLocations", 5*time.Second, func() error {
			_, err := cl.BlockLocations(ctx, "/f", 0, 1)
			return err
		})
		reading.Wait()
		require.EqualValues(t, readers, completed.Load())
		quickly("create", 100*time.Millisecond, func() error {
			w, err = cl.Create(ctx, "/open", client.CreateOptions{})
			return err
		})

		time.Sleep(3 * time.Minute) // block the audit log past the lease and heartbeat timeouts
		require.Equal(t, len(c.DataNodes), c.NameNode().BlockStats().Nodes.Live, "heartbeats")
		other, err := c.NewClient(c.Net.NewHost("10.0.1.2"))
		require.NoError(t, err)
		defer other.Close()
		_, err = other.Create(ctx, "/open", client.CreateOptions{})
		require.True(t, dfs.Is(err, dfs.BeingCreated), "renewLease: %v", err)
		require.NoError(t, w.Close())

		lost := c.NameNode().DroppedAuditLines()
		require.Greater(t, lost, int64(100))
		require.Contains(t, strings.Join(c.NameNode().Warnings(), "\n"), "the audit log's target is blocked")
		audit.hang.Store(nil)
		close(hang)
		time.Sleep(time.Second)
		require.NotContains(t, strings.Join(c.NameNode().Warnings(), "\n"), "audit")
		require.NoError(t, c.Close())
		require.Contains(t, audit.text.String(), fmt.Sprintf(" INFO FSNamesystem.audit: Discarded %d messages\n", lost))
	})
}
