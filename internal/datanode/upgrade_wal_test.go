package datanode

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func TestWALWaitsUntilImportIsFinalized(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, _ := startCluster(t, 0)
		nn.updateStateAndWakeWaiters(func() { nn.upgrade = &control.UpgradeStatus{StartTime: 1, Imported: true} })
		disk := vfs.NewMem()
		cfg := newTestDataNodeConfig(disk, nn.addr)
		cfg.Volumes = cfg.Volumes[:1]
		dn := startTestDataNode(t, cfg)
		usesWAL := func(id dfs.BlockID) bool {
			time.Sleep(10 * time.Second) // several heartbeats
			synctest.Wait()
			w, err := dn.state.store.Create(blockstore.CreateOptions{Block: dfs.Block{ID: id}})
			require.NoError(t, err)
			require.NoError(t, w.Write(0, []byte("123456789"), []byte("\xe3\x06\x92\x83"), false))
			_, err = w.Finalize()
			require.NoError(t, err)
			version, err := vfs.ReadFile(disk, "/d1/current/VERSION", 1<<10)
			require.NoError(t, err)
			return strings.Contains(string(version), "featureLevel=3\n")
		}
		require.False(t, usesWAL(1))
		nn.updateStateAndWakeWaiters(func() { nn.upgrade = nil })
		require.True(t, usesWAL(2))
	})
}

func TestDataNodeRefusesClusterAtUnsupportedLevel(t *testing.T) {
	dn := &DataNode{cfg: Config{MaxFeatureLevel: feature.Latest}}
	require.NoError(t, dn.raiseFeatureLevel(&control.HeartbeatReply{Level: feature.Base - 1}))
	require.NoError(t, dn.raiseFeatureLevel(&control.HeartbeatReply{Level: feature.Base, Active: true}))
	for _, level := range []feature.Level{feature.Base - 1, feature.Latest + 1} {
		err := dn.raiseFeatureLevel(&control.HeartbeatReply{Level: level, Active: true})
		require.True(t, dfs.Is(err, dfs.IncorrectVersion), "level %d: %v", level, err)
	}
	require.Equal(t, feature.Base, dn.FeatureLevel())
}
