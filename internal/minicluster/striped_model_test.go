package minicluster_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// TestStripedFilesMatchModel writes, appends to and reads striped files, and compares each with an
// in-memory copy. File lengths are near cell, stripe and block group boundaries. The cluster has
// one DataNode per internal block, and DataNodes are killed during writes.
func TestStripedFilesMatchModel(t *testing.T) {
	t.Parallel()
	const k, m, cell, block = 3, 2, 1024, 3 * 1024
	ctx, r := t.Context(), rand.New(rand.NewPCG(2, 5))
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: k + m, HTTPPort: -1, NameNode: func(cfg *namenode.Config) { cfg.Files.MinBlockSize = 1 }})
	cfg, err := cluster.ClientConfig(cluster.User())
	require.NoError(t, err)
	cfg.StripeBufferSize = cell
	c, err := client.Open(cfg)
	require.NoError(t, err)
	defer c.Close()
	policy, err := c.Admin().AddECPolicy(ctx, dfs.ECPolicy{Codec: dfs.CodecRS, Data: k, Parity: m, CellSize: cell})
	require.NoError(t, err)
	require.NoError(t, c.Admin().EnableECPolicy(ctx, policy.Name))

	model := map[string][]byte{}
	write := func(name string, size int, midway func()) {
		data := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(r.Uint32())}).Read(data)
		var w *client.Writer
		if _, there := model[name]; there {
			w, err = c.Append(ctx, name, client.AppendOptions{NewBlock: true})
		} else {
			w, err = c.Create(ctx, name, client.CreateOptions{ECPolicy: policy.Name, BlockSize: block})
		}
		require.NoError(t, err)
		_, err = w.Write(data[:size/2])
		require.NoError(t, err)
		midway()
		_, err = w.Write(data[size/2:])
		require.NoError(t, err)
		require.NoError(t, w.Close())
		model[name] = append(model[name], data...)
	}
	for lost := 0; lost <= m; lost++ {
		if lost > 0 {
			write(fmt.Sprint("/during", lost), 2*(k*block+2*k*cell), cluster.DataNodeHandle(lost).Kill) // kill a DataNode in the last stripe of a block group
		}
		for range long.CaseCount(6, 200) {
			border := r.IntN(3) * []int{cell, k * cell, k * block}[r.IntN(3)]
			write(fmt.Sprint("/f", r.IntN(long.CaseCount(8, 150))), max(0, border+[]int{0, 1, -1, r.IntN(cell)}[r.IntN(4)]), func() {})
		}
		for name, want := range model {
			requireFileContentAndCRC(t, c, name, want)
		}
	}
}

// requireFileContentAndCRC reads a file from the start and from the middle, and checks the CRC that
// the DataNodes compute.
func requireFileContentAndCRC(t *testing.T, c *client.Client, name string, want []byte) {
	f, err := c.Open(t.Context(), name)
	require.NoError(t, err)
	defer f.Close()
	got, err := io.ReadAll(f)
	require.NoError(t, err, name)
	require.True(t, bytes.Equal(want, got), name)
	if len(want) == 0 {
		return
	}
	_, err = f.ReadAt(got[:len(want)/2], int64(len(want)/3))
	require.NoError(t, err, name)
	require.True(t, bytes.HasPrefix(want[len(want)/3:], got[:len(want)/2]), name)
	sum, err := c.CompositeChecksum(t.Context(), name)
	require.NoError(t, err, name)
	require.Equal(t, crc32.Checksum(want, protocol.Castagnoli), binary.BigEndian.Uint32(sum.Value), name)
}
