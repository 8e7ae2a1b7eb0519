package minicluster_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/security/kms"
)

// An encrypted, striped file keeps its content through an append and a snapshot. The RAID5 storage
// policy does not put its internal blocks into parity groups.
func TestEncryptedStripedFileKeepsContent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, minicluster.Config{KMS: true, Datanodes: 3, Settings: []string{"dfs.namenode.fs-limits.min-block-size=1024"}})
	ctx := t.Context()
	cl := c.Client()
	data := randomBytes(11_000)
	keys, err := kms.Open(c.KeyProvider(), kms.Options{User: "admin"})
	require.NoError(t, err)
	defer keys.Close()
	require.NoError(t, keys.CreateKey(ctx, kms.NewKey{Metadata: kms.Metadata{Name: "k"}}))
	createEncryptionZone(t, cl, "/z")
	p, err := cl.Admin().AddECPolicy(ctx, client.ECPolicy{Codec: dfs.CodecRS, Data: 2, Parity: 1, CellSize: 1024})
	require.NoError(t, err)
	require.NoError(t, cl.Admin().EnableECPolicy(ctx, p.Name))
	require.NoError(t, cl.SetECPolicy(ctx, "/z", p.Name))
	require.NoError(t, cl.SetStoragePolicy(ctx, "/z", "RAID5-2"))

	w, err := cl.Create(ctx, "/z/f", client.CreateOptions{BlockSize: 2048})
	require.NoError(t, err)
	_, err = w.Write(data[:9000])
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, cl.Admin().AllowSnapshot(ctx, "/z"))
	_, err = cl.CreateSnapshot(ctx, "/z", "s")
	require.NoError(t, err)
	appendToFile(t, cl, "/z/f", data[9000:], client.AppendOptions{NewBlock: true})
	require.NoError(t, cl.SatisfyStoragePolicy(ctx, "/z"))

	st, err := cl.Stat(ctx, "/z/f")
	require.NoError(t, err)
	require.Equal(t, []any{p, true}, []any{st.ECPolicy, st.Encryption != nil})
	requireEncrypted(t, cl, "/z/f", data)
	require.True(t, bytes.Equal(data[:9000], mustReadFile(t, cl, "/z/.snapshot/s/f")))
	require.Zero(t, c.NameNode().NamespaceCounts().Groups)
}
