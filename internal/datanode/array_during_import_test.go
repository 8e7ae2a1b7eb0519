package datanode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func TestDataNodeWithArrayStopsDuringImport(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		disk := vfs.NewMem()
		cfg := newTestDataNodeConfig(disk, nn.addr)
		cfg.Arrays = []ArrayConfig{{Members: []array.Member{
			{FS: disk, Dir: "/a"}, {FS: disk, Dir: "/b"}, {FS: disk, Dir: "/c"},
		}}}
		dn := startTestDataNode(t, cfg)
		nn.updateStateAndWakeWaiters(func() {
			nn.upgrade = &control.UpgradeStatus{StartTime: 1, Imported: true}
		})
		<-dn.Done()
		require.ErrorIs(t, dn.Err(), errArrayDuringImport)
	})
}
