package datanode

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/protocol/health"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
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

func TestReplicaThatARebuildHasLostIsReported(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		disks := faultfs.New(vfs.NewMem())
		cfg := newTestDataNodeConfig(disks, nn.addr)
		cfg.Volumes = nil
		cfg.Arrays = []ArrayConfig{{Members: []array.Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/c"}}}}
		n := startTestDataNode(t, cfg)
		b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1<<20, 1), []*testDataNode{n})

		disks.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Read && op.Off > 0 && faultfs.MatchOpsUnderDir("/b/o")(op)
		}))
		require.NoError(t, n.listRAIDArrays()[0].Replace("/a", "/new"))
		synctest.Wait()
		require.Equal(t, []dfs.Block{b}, n.state.store.CorruptReplicas())
	})
}

func TestDeniedAccessToAnArrayDiskNamesARemedy(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		disks := faultfs.New(vfs.NewMem())
		cfg := newTestDataNodeConfig(disks, nn.addr)
		cfg.Volumes = nil
		cfg.Arrays = []ArrayConfig{{Members: []array.Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/c"}}}}
		require.NoError(t, startTestDataNode(t, cfg).Close())

		disks.SetHook(faultfs.FailOn(syscall.EACCES, func(op faultfs.Op) bool { return op.Name == "/b/array" }))
		n := startTestDataNode(t, cfg)
		var problems health.Problems
		problems.AddRAIDVolume("h:1", &n.RAIDArrayStatuses()[0])
		require.Contains(t, problems[0].Remedy, "chown -R")

		replace := &control.ArrayReplaceRequest{Old: "/b", New: "/b"}
		_, err := n.ArrayReplace(t.Context(), replace)
		require.ErrorContains(t, err, "chown -R")

		disks.SetHook(nil)
		_, err = n.ArrayReplace(t.Context(), replace)
		require.NoError(t, err)
	})
}
