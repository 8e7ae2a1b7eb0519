package datanode

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestDirectoryScannerReportsVanishedReplica(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		disk := faultfs.New(vfs.NewMem())
		cfg := newTestDataNodeConfig(disk, nn.addr)
		cfg.Limits.ScrubBandwidth = -1
		cfg.Limits.DirectoryScanInterval = 2 * time.Second
		dn := startTestDataNode(t, cfg)
		writeAndLoseReplica(t, dn.state.store, disk)
		<-time.After(5 * time.Second)
		require.EqualValues(t, 1, dn.counters.BlocksCorrupt.Load(), "two scans report it once")
	})
}

func TestEvidenceOfLossWakesDirectoryScanner(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		disk := faultfs.New(vfs.NewMem())
		cfg := newTestDataNodeConfig(disk, nn.addr)
		cfg.Limits.ScrubBandwidth = -1
		dn := startTestDataNode(t, cfg)
		isCorruptAfter := func(wait time.Duration, id dfs.BlockID) bool {
			<-time.After(wait)
			r, err := dn.state.store.Lookup(id)
			require.NoError(t, err)
			return r.Corrupt
		}

		read, unread := writeAndLoseReplica(t, dn.state.store, disk), writeAndLoseReplica(t, dn.state.store, disk)
		_, err := dn.state.store.OpenReader(t.Context(), blockstore.ReadOptions{Block: read})
		require.Error(t, err)
		require.True(t, isCorruptAfter(time.Second, unread.ID))

		during := writeAndLoseReplica(t, dn.state.store, disk)
		dn.requestDirectoryScan()
		require.False(t, isCorruptAfter(time.Second, during.ID),
			"a scan must not start right after the previous one")
		require.True(t, isCorruptAfter(minScanPause, during.ID), "the request is not lost")
	})
}

// writeAndLoseReplica writes a replica, and removes its files behind the store's back.
func writeAndLoseReplica(t *testing.T, store *blockstore.Store, disk *faultfs.FS) dfs.Block {
	b := newBlockWithUniqueID()
	_, err := store.WriteReplica(blockstore.CreateOptions{Block: b, Temporary: true}, randomBytes(100, 1), nil)
	require.NoError(t, err)
	for _, op := range disk.Trace() {
		if strings.Contains(op.To, b.ID.String()) {
			require.NoError(t, disk.Remove(op.To))
		}
	}
	return b
}
