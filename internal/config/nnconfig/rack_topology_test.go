package nnconfig_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode"
)

// Changes to the host-to-rack table file apply to DataNodes that register later, unless the file is
// invalid.
func TestRackTableIsReloaded(t *testing.T) {
	file, written := filepath.Join(t.TempDir(), "racks"), time.Now()
	write := func(text string) {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		written = written.Add(time.Second)
		require.NoError(t, os.Chtimes(file, written, written))
	}
	write("10.0.0.1 /a\n")
	cfg, err := nnconfig.NameNodeConfig(mustLoadConf(t, "net.topology.table.file.name="+file), log)
	require.NoError(t, err)
	rack := func(ip string) string { return cfg.Topology(dfs.DataNodeID{IP: ip}) }
	require.Equal(t, "/a", rack("10.0.0.1"))
	require.Equal(t, "/default-rack", rack("10.0.0.2"))
	write("10.0.0.1 /a\n10.0.0.2 /b\n")
	require.Equal(t, "/b", rack("10.0.0.2"))
	write("10.0.0.2\n")
	require.Equal(t, "/b", rack("10.0.0.2"))
}

func TestRackTableResolvesNames(t *testing.T) {
	file := filepath.Join(t.TempDir(), "racks")
	require.NoError(t, os.WriteFile(file, []byte("LocalHost /a\n"), 0o600))
	cfg, err := nnconfig.NameNodeConfig(mustLoadConf(t, "net.topology.table.file.name="+file), log)
	require.NoError(t, err)
	require.Equal(t, "/a", cfg.Topology(dfs.DataNodeID{IP: "127.0.0.1", Host: "worker1"}))
	require.Equal(t, "/default-rack", cfg.Topology(dfs.DataNodeID{IP: "10.0.0.2", Host: "worker2"}))
}

func TestHostListsResolveNames(t *testing.T) {
	file := filepath.Join(t.TempDir(), "include")
	require.NoError(t, os.WriteFile(file, []byte("localhost\n"), 0o600))
	cfg, err := nnconfig.NameNodeConfig(mustLoadConf(t, "dfs.hosts="+file), log)
	require.NoError(t, err)
	check := func(c *namenode.Config) error {
		lists, err := namenode.ReadHostLists(&c.Hosts)
		require.NoError(t, err)
		require.True(t, lists.IsAllowed(dfs.DataNodeID{IP: "127.0.0.1", Host: "worker1"}))
		require.False(t, lists.IsAllowed(dfs.DataNodeID{IP: "10.0.0.2", Host: "worker2"}))
		return nil
	}
	require.NoError(t, check(&cfg))
	require.NoError(t, cfg.Reread(check, "dfs.hosts"), "as -refreshNodes does")
}
