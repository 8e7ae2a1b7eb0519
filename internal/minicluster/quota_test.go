package minicluster_test

import (
	"bytes"
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// A write that a quota refuses reports the error, and closes its file after the last block that
// fitted. The file can therefore be appended to as soon as the quota is raised.
func TestWriteOverQuotaClosesItsFile(t *testing.T) {
	t.Parallel()
	const blockSize = 1 << 20
	const ecPolicy = "XOR-2-1-1024k"
	ctx := t.Context()
	cl := openClient(t, startCluster(t, minicluster.Config{Datanodes: 3, Replication: 2}))
	require.NoError(t, cl.Admin().EnableECPolicy(ctx, ecPolicy))
	data := randomBytes(5 * blockSize)

	// Each quota leaves space for one block or block group, but not for two.
	const quota = 3 * blockSize
	schemes := []struct {
		name      string
		opt       client.CreateOptions
		typeQuota bool
		fits      int // bytes of data that the quota admits
	}{
		{name: "replicated", fits: blockSize},
		{name: "striped", opt: client.CreateOptions{ECPolicy: ecPolicy}, fits: 2 * blockSize},
		{name: "RAID-5", opt: client.CreateOptions{StoragePolicy: "RAID5"}, fits: blockSize},
		{name: "type-quota", opt: client.CreateOptions{StoragePolicy: "HOT"}, typeQuota: true, fits: blockSize},
	}

	for _, scheme := range schemes {
		t.Run(scheme.name, func(t *testing.T) {
			dir, opt := "/"+scheme.name, scheme.opt
			opt.BlockSize = blockSize
			require.NoError(t, cl.Mkdirs(ctx, dir, client.MkdirsOptions{}))

			wantKind := dfs.DSQuotaExceeded
			setQuota := func(n int64) error { return cl.Admin().SetQuota(ctx, dir, client.KeepQuota, n) }
			if scheme.typeQuota {
				wantKind = dfs.TypeQuotaExceeded
				setQuota = func(n int64) error { return cl.Admin().SetTypeQuota(ctx, dir, n, dfs.StorageDisk) }
			}
			require.NoError(t, setQuota(quota))

			requireRefusedAndClosed := func(err error, path string, length int) {
				t.Helper()
				require.True(t, dfs.Is(err, wantKind), "%v", err)
				isClosed, err := cl.IsFileClosed(ctx, path)
				require.NoError(t, err)
				require.True(t, isClosed, path)
				require.True(t, bytes.Equal(data[:length], mustReadFile(t, cl, path)), path)
			}

			// The second block is refused. Callers such as the shell abort a failed Writer.
			large := dir + "/large"
			w, err := cl.Create(ctx, large, opt)
			require.NoError(t, err)
			_, err = w.Write(data)
			if err == nil { // a striped file's error may arrive only with the next batch of stripes
				err = w.Close()
			}
			require.NoError(t, w.Abort())
			requireRefusedAndClosed(err, large, scheme.fits)

			// The first block of a file is refused, although its data is buffered until Close.
			small := dir + "/small"
			requireRefusedAndClosed(cl.WriteFile(ctx, small, data[:10], opt), small, 0)

			// The first block of an append is refused.
			newBlock := client.AppendOptions{NewBlock: true}
			w, err = cl.Append(ctx, large, newBlock)
			require.NoError(t, err)
			_, err = w.Write(data)
			requireRefusedAndClosed(cmp.Or(err, w.Close()), large, scheme.fits)
			require.True(t, dfs.Is(w.Close(), wantKind), "Close reports the error too")

			require.NoError(t, setQuota(10*quota))
			appendToFile(t, cl, large, data[scheme.fits:][:10], newBlock)
			require.True(t, bytes.Equal(data[:scheme.fits+10], mustReadFile(t, cl, large)))
		})
	}
}
