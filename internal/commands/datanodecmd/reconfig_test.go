package datanodecmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/program"
	"redoubt/internal/datanode/server"
	"redoubt/internal/site"
)

// A running DataNode applies changed volumes and limits from hdfs-site.xml. It reports invalid
// values and keeps the old ones.
func TestReconfigureAppliesVolumesAndLimits(t *testing.T) {
	dir := t.TempDir()
	set := func(pairs ...string) {
		var b strings.Builder
		for i := 0; i < len(pairs); i += 2 {
			fmt.Fprintf(&b, "<property><name>%s</name><value>%s</value></property>", pairs[i], pairs[i+1])
		}
		require.NoError(t, os.WriteFile(filepath.Join(dir, "hdfs-site.xml"), []byte("<configuration>"+b.String()+"</configuration>"), 0o600))
	}
	at := func(names ...string) string {
		for i := range names {
			names[i] = filepath.Join(dir, names[i])
		}
		return strings.Join(names, ",")
	}
	set("dfs.datanode.data.dir", at("a", "b"))
	started, errs := make(chan *server.Server, 1), new(syncBuffer)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan int, 1)
	a := New(func(s *server.Server) { started <- s })
	a.Stdout = errs
	a.Stderr = errs
	a.LookupEnv = os.LookupEnv
	go func() {
		done <- a.Run(ctx, []string{"run", "--conf", dir, "--name-node", startFakeNameNode(t, "x"), "-D", "dfs.datanode.address=127.0.0.1:0",
			"-D", "dfs.datanode.ipc.address=127.0.0.1:0", "-D", "dfs.datanode.http.address=127.0.0.1:0"})
	}()
	defer func() {
		stop()
		require.Equal(t, program.ExitOK, <-done, errs)
	}()
	s := <-started
	<-s.Ready()
	c, err := client.Open(client.Config{NameNodes: []string{"127.0.0.1:1"}, User: site.User(os.LookupEnv)})
	require.NoError(t, err)
	defer c.Close()
	n := c.Admin().Node(s.RPCAddr().String())
	names, err := n.ReconfigurableProperties(t.Context(), false)
	require.NoError(t, err)
	require.Contains(t, names, "dfs.datanode.data.dir")
	again := func() []client.ConfigChange {
		require.NoError(t, n.Reconfigure(t.Context(), false))
		var r client.Reconfiguration
		require.Eventually(t, func() bool {
			r, err = n.ReconfigurationStatus(t.Context(), false)
			return err == nil && !r.Ended.IsZero()
		}, time.Minute, 5*time.Millisecond)
		return r.Changes
	}
	volumes := func() string {
		list, err := n.Volumes(t.Context())
		require.NoError(t, err)
		var dirs []string
		for _, v := range list {
			dirs = append(dirs, v.Dir)
		}
		return strings.Join(dirs, ",")
	}
	require.Empty(t, again())

	set(
		"dfs.datanode.data.dir",
		at("b", "c"),
		"dfs.datanode.max.transfer.threads",
		"x",
		"dfs.datanode.balance.max.concurrent.moves",
		"7",
		"dfs.replication",
		"1",
	)
	changes := again()
	require.Len(t, changes, 3)
	require.Equal(t, client.ConfigChange{Name: "dfs.datanode.data.dir", Old: at("a", "b"), New: at("b", "c")}, changes[0])
	require.Equal(t, client.ConfigChange{Name: "dfs.datanode.balance.max.concurrent.moves", Old: "100", New: "7"}, changes[1])
	require.Contains(t, changes[2].Err, "dfs.datanode.max.transfer.threads")
	require.Equal(t, at("b", "c"), volumes())

	set("dfs.datanode.data.dir", at("d")+",/proc/nosuch", "dfs.datanode.max.transfer.threads", "x")
	changes = again()
	require.Contains(t, changes[0].Err, "FAILED TO ADD: /proc/nosuch: ")
	require.Equal(t, client.ConfigChange{Name: "dfs.datanode.balance.max.concurrent.moves", Old: "7", New: "100"}, changes[1], "the default again")
	require.Equal(t, at("b", "c", "d"), volumes(), "nothing is taken out before all that is new works")

	set("dfs.datanode.data.dir", at("d"))
	changes = again()
	require.Equal(t, []client.ConfigChange{{Name: "dfs.datanode.data.dir", Old: at("b", "c"), New: at("d")}}, changes)
	require.Equal(t, at("d"), volumes())

	// Unplug a disk that is still configured. Its volume stays failed until the disk is back.
	set("dfs.datanode.data.dir", at("b", "d"))
	require.Empty(t, again()[0].Err)
	require.NoError(t, os.Rename(at("b"), at("pulled")))
	require.NoError(t, os.WriteFile(at("b"), nil, 0o600))
	for range 2 {
		changes = again()
		require.Equal(t, at("d"), changes[0].Old)
		require.Contains(t, changes[0].Err, "FAILED TO ADD: "+at("b"))
		require.Len(t, s.DataNode().Volumes(), 2)
		require.Error(t, s.DataNode().Volumes()[1].Err)
	}
	require.NoError(t, os.Remove(at("b")))
	require.NoError(t, os.Mkdir(at("b"), 0o700))
	require.Equal(t, []client.ConfigChange{{Name: "dfs.datanode.data.dir", Old: at("d"), New: at("b", "d")}}, again())
	require.Equal(t, at("d", "b"), volumes())
	require.Empty(t, again())

	require.NoError(t, os.WriteFile(filepath.Join(dir, "hdfs-site.xml"), []byte("<configuration>"), 0o600))
	require.Contains(t, again()[0].Err, "hdfs-site.xml")
	require.Equal(t, at("d", "b"), volumes())
}
