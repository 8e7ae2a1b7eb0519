package minicluster_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/minicluster"
)

// TestSnapshotPreservesFileContent truncates one file inside a block and deletes another that is
// open for writing. A snapshot preserves every byte of both.
func TestSnapshotPreservesFileContent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 3})
	cl, ctx := openClient(t, c), t.Context()
	data := randomBytes(100_007)
	writeFile(t, cl, "/a/cut", data)
	w, err := cl.Create(ctx, "/a/open", client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Sync(true))

	require.NoError(t, cl.Admin().AllowSnapshot(ctx, "/a"))
	_, err = cl.CreateSnapshot(ctx, "/a", "s")
	require.NoError(t, err)
	done, err := cl.Truncate(ctx, "/a/cut", 1000)
	require.NoError(t, err)
	require.False(t, done, "a datanode copies the beginning")
	_, err = cl.Delete(ctx, "/a/open", false)
	require.NoError(t, err)
	require.Error(t, w.Close(), "its file is gone")

	eventually(t, "the cut comes to its end", func() bool {
		closed, err := cl.IsFileClosed(ctx, "/a/cut")
		return err == nil && closed
	})
	require.Equal(t, data[:1000], mustReadFile(t, cl, "/a/cut"))
	more, err := cl.Append(ctx, "/a/cut", client.AppendOptions{})
	require.NoError(t, err)
	_, err = more.Write(data)
	require.NoError(t, err)
	require.NoError(t, more.Close())
	require.True(t, bytes.Equal(append(data[:1000:1000], data...), mustReadFile(t, cl, "/a/cut")))
	require.True(t, bytes.Equal(data, mustReadFile(t, cl, "/a/.snapshot/s/cut")))
	eventually(t, "what was synced before the delete is in the snapshot", func() bool {
		f, err := cl.Open(ctx, "/a/.snapshot/s/open")
		if err != nil {
			return false
		}
		defer f.Close()
		got, err := io.ReadAll(f)
		return err == nil && bytes.Equal(data, got)
	})
}
