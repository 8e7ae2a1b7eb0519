package datanode

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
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
		b := newBlockWithUniqueID()
		o := blockstore.CreateOptions{Block: b, Temporary: true}
		_, err := dn.state.store.WriteReplica(o, randomBytes(100, 1), nil)
		require.NoError(t, err)
		for _, op := range disk.Trace() {
			if strings.Contains(op.To, b.ID.String()) {
				require.NoError(t, disk.Remove(op.To))
			}
		}
		<-time.After(5 * time.Second)
		require.EqualValues(t, 1, dn.counters.BlocksCorrupt.Load(), "two scans report it once")
	})
}
