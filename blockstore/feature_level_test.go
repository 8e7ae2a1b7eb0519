package blockstore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

func TestVolumeOfHigherFeatureLevelIsRefused(t *testing.T) {
	cfg := Config{FS: vfs.NewMem(), Volumes: []VolumeConfig{{Dir: "/v"}},
		Cluster: dfs.ClusterInfo{ClusterID: "CID", PoolID: "BP-1", NamespaceID: 1}}
	for _, level := range []feature.Level{feature.Latest, feature.Latest + 1} {
		s, err := Open(cfg)
		require.NoError(t, err)
		version, err := readPropertiesFile(cfg.FS, "/v/current/VERSION")
		require.NoError(t, err)
		version[featureLevelProperty] = fmt.Sprint(level)
		require.NoError(t, s.volumes()[0].writeProperties("/v/current/VERSION", version))
		require.NoError(t, s.Close())
	}
	_, err := Open(cfg)
	require.ErrorContains(t, err, "install a newer release")
}
