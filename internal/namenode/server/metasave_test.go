package server

import (
	"fmt"
	"io"
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

var rootCaller = &protocol.Caller{User: "root"}

// startTestNameNode starts a NameNode on an in-memory disk, with the given number of registered
// DataNodes.
func startTestNameNode(t *testing.T, datanodes int) (*namenode.NameNode, *adminService) {
	cfg := namenode.Config{FS: vfs.NewMem(), NameDirs: []string{"/name"}, Superuser: "root", Groups: usergroups.StaticGroups{},
		SafeMode: safemode.Config{Extension: -1}, Durable: namenode.DurableConfig{FillChunk: -1}}
	_, err := namenode.Format(cfg.FS, cfg.NameDirs, "", false)
	require.NoError(t, err)
	nn, err := namenode.Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, nn.Close()) })
	for i := range datanodes {
		id := dfs.DataNodeID{UUID: fmt.Sprint("dn-", i), IP: fmt.Sprint("10.0.0.", i+1), XferPort: 9866}
		disk := dfs.StorageReport{UUID: fmt.Sprint("ds-", i), Type: dfs.StorageDisk, Capacity: 1 << 40, Remaining: 1 << 40}
		_, err := nn.Register(t.Context(), &control.RegisterRequest{
			MaxLevel: feature.Latest,
			Node:     id, Cluster: nn.ClusterInfo(), Storages: []dfs.StorageReport{disk}})
		require.NoError(t, err)
		_, err = nn.Heartbeat(t.Context(), &control.HeartbeatRequest{UUID: id.UUID, Storages: []dfs.StorageReport{disk}})
		require.NoError(t, err)
	}
	return nn, newAdminService(nn, &cfg)
}

func TestMetaSaveWritesReport(t *testing.T) {
	nn, a := startTestNameNode(t, 3)
	open, err := nn.Create(
		t.Context(),
		rootCaller,
		&protocol.CreateRequest{Path: "/f", Holder: "w", Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 1 << 20},
	)
	require.NoError(t, err)
	_, err = nn.AddBlock(t.Context(), rootCaller, &protocol.AddBlockRequest{Path: "/f", File: open.ID, Holder: "w"})
	require.NoError(t, err)
	err = a.MetaSave(&protocol.Caller{User: "bob"}, "m.txt")
	require.Equal(t, dfs.Permission, dfs.ErrorKind(err))
	require.ErrorContains(t, err, "Access denied for user bob. Superuser privilege is required for operation metaSave")
	for _, name := range []string{"", "..", "a/b", "../x"} {
		require.ErrorContains(t, a.MetaSave(rootCaller, name), "plain file name")
	}
	require.NoError(t, a.MetaSave(rootCaller, "m.txt"))
	data, err := vfs.ReadFile(a.fs, path.Join("/name", "metasave", "m.txt"), 1<<20)
	require.NoError(t, err)
	text := string(data)
	for _, want := range []string{"Live Datanodes: 3\n", "Metasave: Blocks waiting for reconstruction: ", "Metasave: Number of datanodes: 3\n", " 1 blocks = "} {
		require.Contains(t, text, want)
	}
}

// A metaSave report must not overwrite other files, such as the name directory's lock file.
func TestMetaSaveDoesNotOverwriteOtherFiles(t *testing.T) {
	_, a := startTestNameNode(t, 1)
	require.NoError(t, a.MetaSave(rootCaller, "m.txt"))
	require.NoError(t, a.MetaSave(rootCaller, "m.txt"), "an earlier report is replaced")
	require.NoError(t, a.MetaSave(rootCaller, "in_use.lock"), "in the reports' own directory it is a name like any other")
	_, err := a.fs.Lock(path.Join("/name", "in_use.lock"))
	require.ErrorIs(t, err, vfs.ErrLocked)

	dir := path.Join("/name", "metasave")
	for name, text := range map[string]string{"namenode.log": "INFO started\n", "empty": "", "like": "1 files and directories\n"} {
		require.NoError(t, a.fs.Publish(path.Join(dir, name), func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		}))
		err := a.MetaSave(rootCaller, name)
		require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(err), "%s: %v", name, err)
		require.ErrorContains(t, err, "is not a metaSave report")
		data, err := vfs.ReadFile(a.fs, path.Join(dir, name), 1<<20)
		require.NoError(t, err)
		require.Equal(t, text, string(data))
	}
}

// metaSave must not follow a symlink, even in a directory that other users can write to.
func TestMetaSaveDoesNotFollowSymlinks(t *testing.T) {
	logs := t.TempDir()
	_, a := startTestNameNode(t, 1)
	a.fs, a.dir = vfs.OS(), logs
	require.NoError(t, os.WriteFile(logs+"/victim", []byte("precious"), 0o600))
	require.NoError(t, os.Symlink(logs+"/victim", logs+"/link"))
	require.NoError(t, os.Symlink(logs+"/new", logs+"/dangling"))
	for _, name := range []string{"link", "dangling"} {
		require.ErrorIs(t, a.MetaSave(rootCaller, name), vfs.ErrLink)
	}
	data, err := os.ReadFile(logs + "/victim")
	require.NoError(t, err)
	require.Equal(t, "precious", string(data))
	require.NoFileExists(t, logs+"/new")
	require.NoError(t, a.MetaSave(rootCaller, "m.txt"))
	require.FileExists(t, logs+"/m.txt")
}
