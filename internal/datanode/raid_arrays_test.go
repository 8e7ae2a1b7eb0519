package datanode

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestUnusableArrayIsOneFailedVolume(t *testing.T) {
	for cause, fails := range map[error]func(faultfs.Op) bool{
		syscall.ENOTDIR: func(faultfs.Op) bool { return true },
		syscall.EROFS:   faultfs.Op.IsMutation,
	} {
		runOnVirtualTime(t, func(t *testing.T) {
			nn, _ := startCluster(t, 0)
			disks := faultfs.New(vfs.NewMem())
			disks.SetHook(faultfs.FailOn(cause, fails))
			cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
			cfg.FailedVolumesTolerated = 1
			cfg.Arrays = []ArrayConfig{{Members: []array.Member{
				{FS: disks, Dir: "/a"}, {FS: disks, Dir: "/b"}, {FS: disks, Dir: "/c"},
			}}}
			volumes := startTestDataNode(t, cfg).Volumes()
			require.Len(t, volumes, len(cfg.Volumes)+1)
			require.ErrorIs(t, volumes[len(cfg.Volumes)].Err, cause)
		})
	}
}
