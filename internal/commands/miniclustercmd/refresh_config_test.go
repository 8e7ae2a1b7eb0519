package miniclustercmd

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// As in HDFS, dfsadmin's refresh commands make each NameNode reread the configuration, including
// settings that were absent at startup. An error elsewhere in the files does not prevent the
// refresh.
func TestRefreshRereadsConfiguration(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	set := func(file string, pairs ...string) {
		text := "<configuration>"
		for i := 0; i < len(pairs); i += 2 {
			text += "<property><name>" + pairs[i] + "</name><value>" + pairs[i+1] + "</value></property>"
		}
		write(file, text+"</configuration>")
	}
	set("hdfs-site.xml")
	cfg := minicluster.Config{NameNodes: 3, Datanodes: 2}
	require.NoError(t, cfg.ApplyHadoopConf([]string{dir}, nil))
	c := minicluster.Start(t, cfg)
	everywhere := func(do func(ctx context.Context, one *client.Client) error) (errs []error) {
		for _, o := range c.Client().Admin().ForEachNameNode(t.Context(), time.Minute, do) {
			errs = append(errs, o.Err)
		}
		return errs
	}
	nodes := func(ctx context.Context, one *client.Client) error { return one.Admin().RefreshNodes(ctx) }
	draining := func(i int) (n int) {
		for _, d := range c.NameNodeAt(i).Datanodes(dfs.ReportAll) {
			if d.Admin != dfs.AdminNormal {
				n++
			}
		}
		return n
	}

	list := write("exclude", c.DataNode(0).TransferAddr().String())
	set("hdfs-site.xml", "dfs.hosts.exclude", list, "dfs.replication", "many")
	for _, err := range everywhere(nodes) {
		require.NoError(t, err)
	}
	for i := range 3 {
		require.Equal(t, 1, draining(i), "NameNode %d", i+1)
	}
	set("hdfs-site.xml", "dfs.hosts.exclude", list+".none")
	for _, err := range everywhere(nodes) {
		require.ErrorContains(t, err, list+".none")
	}
	require.Equal(t, 1, draining(0), "what it had stays")
	set("hdfs-site.xml")
	everywhere(nodes)
	require.Zero(t, draining(0))

	set("core-site.xml", "hadoop.user.group.static.mapping.overrides", "zoe=staff")
	for _, err := range everywhere(func(ctx context.Context, one *client.Client) error {
		return one.Admin().RefreshUserGroups(ctx)
	}) {
		require.NoError(t, err)
	}
	for i := range 3 {
		groups, err := c.NameNodeAt(i).Groups("zoe")
		require.NoError(t, err)
		require.Equal(t, []string{"staff"}, groups)
	}
}
