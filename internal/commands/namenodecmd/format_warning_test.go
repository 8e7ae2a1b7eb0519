package namenodecmd

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/client"
	"redoubt/internal/datanode"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/minicluster"
	"redoubt/vfs"
)

// The "namenode format" command asks running servers for their file and block counts. It can thus
// warn about existing data even without access to those servers' directories.
func TestFormatWarnsOfRunningServers(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	cluster, dn := c.DataNode(0).DataNode().Cluster().ClusterID, c.DataNode(0).HTTPAddr().String()
	names := "-Ddfs.namenode.http-address=" + c.HTTPAddr()
	data := func(address string) string { return "-Ddfs.datanode.http.address=" + address }
	format := func(args ...string) string {
		t.Helper()
		code, _, stderr := runCommand(t, nil, append([]string{"format", nameDirFlag(t.TempDir()), "-Ddfs.datanode.data.dir=" + t.TempDir(),
			"-Ddfs.namenode.http-address=127.0.0.1:0", data("127.0.0.1:0")}, args...)...)
		require.Zero(t, code, stderr)
		return stderr
	}
	require.Empty(t, format(data(dn)), "it holds nothing")

	w, err := c.Client().Create(t.Context(), "/file", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("hello"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	holds := func(address string) string {
		return "WARNING: a DataNode is running at " + address + " and holds 1 blocks of cluster " + cluster + ".\n"
	}
	stderr := format(names)
	require.Regexp(t, "^WARNING: a NameNode is still running at "+c.HTTPAddr()+`\. Its cluster `+cluster+` has \d+ files and directories in 1 blocks`, stderr)
	require.Contains(t, stderr, holds(dn))
	require.Equal(t, 1, strings.Count(format(names, data(dn)), holds(dn)), "both report it")

	stderr = format(data(dn))
	require.Contains(t, stderr, holds(dn))
	require.Regexp(t, `(?s)To keep .*dfs.namenode.name.dir.*To discard them.*dfs.datanode.data.dir`, stderr)

	dir := t.TempDir()
	format(nameDirFlag(dir))
	_, _, stderr = runCommand(t, nil, "format", "-nonInteractive", nameDirFlag(dir), names, data(dn))
	require.NotContains(t, stderr, "WARNING", "a format that is refused puts nothing at stake")

	// The NameNode is down, and the DataNode has been restarted.
	volume := c.DataNodeHandle(0).Dirs()[0]
	require.NoError(t, c.DataNodeHandle(0).Stop())
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer unresponsive.Close()
	waiting, err := dataserver.Start(t.Context(), dataserver.Config{Transfer: "127.0.0.1:0", RPC: "127.0.0.1:0", HTTP: "127.0.0.1:0", DataNode: datanode.Config{
		FS:        vfs.OS(),
		Volumes:   []blockstore.VolumeConfig{{Dir: volume}},
		NameNodes: []string{unresponsive.Addr().String()},
		Log:       slog.New(slog.DiscardHandler),
	}})
	require.NoError(t, err)
	defer waiting.Close()
	require.Contains(t, format(data(waiting.HTTPAddr().String())), holds(waiting.HTTPAddr().String()))
}

// Without a Kerberos ticket, the format command logs in with the NameNode's keytab. With neither,
// it only reports that servers are running.
func TestFormatWarnsOfRunningKerberizedServers(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Secure: true, Datanodes: 1, Settings: []string{"dfs.http.policy=HTTPS_ONLY"}})
	w, err := c.Client().Create(t.Context(), "/file", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte("hello"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	dn := c.DataNode(0).HTTPSAddr().String()
	format := func(args ...string) string {
		_, _, stderr := runCommand(t, nil, append([]string{"format", "--conf", c.ConfDir(), nameDirFlag(t.TempDir()), "-Ddfs.datanode.data.dir=" + t.TempDir(),
			"-Dhadoop.security.kerberos.ticket.cache.path=" + t.TempDir() + "/none", "-Ddfs.datanode.https.address=" + dn}, args...)...)
		return stderr
	}
	stderr := format()
	require.Contains(t, stderr, "WARNING: a NameNode is still running at "+c.HTTPSAddr())
	require.Equal(t, 1, strings.Count(stderr, "WARNING: a DataNode is running at "+dn+" and holds 1 blocks"), stderr)
	require.Regexp(
		t,
		"WARNING: a server is running at "+dn+", but its status is unavailable: .*requires a Kerberos ticket",
		format("-Ddfs.namenode.keytab.file="+t.TempDir()+"/none"),
	)
}
