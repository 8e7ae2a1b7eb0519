package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

// A reader's open files are reused by the next reader, and are closed before the replica changes.
func TestReadersShareCachedFiles(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.OS(), t.TempDir()))
	countCached := func() (n int) {
		for i := range s.shards {
			for _, h := range s.shards[i].fileCache {
				if h.data != nil {
					n++
				}
			}
		}
		return n
	}
	data := patternBytes(5000)
	read := func(b dfs.Block, want []byte) {
		t.Helper()
		got, err := readRange(s, b, 0, int64(len(want)))
		require.NoError(t, err)
		require.True(t, string(want) == string(got))
	}
	b := writeReplica(t, s, 1, 1, data).Block
	for range 3 {
		read(b, data)
		require.Equal(t, 1, countCached())
	}
	one, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: 1})
	require.NoError(t, err)
	require.Zero(t, countCached(), "a reader's files are not shared")
	read(b, data)
	require.NoError(t, one.Close())
	require.NoError(t, one.Close(), "a second time does nothing")

	w, err := s.Append(b, 2, b.Length)
	require.NoError(t, err)
	require.Zero(t, countCached())
	more := patternBytes(1000)
	require.NoError(t, w.Write(b.Length, more[:120], chunkChecksums(more[:120]), false)) // this write ends at the chunk boundary
	r, err := w.Finalize()
	require.NoError(t, err)
	read(r.Block, append(data, more[:120]...))

	for i := range 2 * shardCount * cachedFilesPerShard {
		read(writeReplica(t, s, uint64(i+2), 1, data[:10]).Block, data[:10])
	}
	require.LessOrEqual(t, countCached(), shardCount*cachedFilesPerShard)
	read(r.Block, append(data, more[:120]...))
	require.NoError(t, s.Invalidate(r.Block).Err)
	for _, h := range s.shardForBlock(r.Block.ID).fileCache {
		require.NotEqual(t, r.Block.ID, h.id)
	}
	_, err = readRange(s, r.Block, 0, 1)
	require.True(t, dfs.Is(err, dfs.ReplicaNotFound))
	require.NoError(t, s.Close())
	require.Zero(t, countCached())
}

func TestCachedFilesServeOnlyTheirOwnReplica(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	neighbor := dfs.BlockID(2)
	for s.shardForBlock(neighbor) != s.shardForBlock(1) {
		neighbor++
	}
	for _, id := range []dfs.BlockID{1, neighbor} {
		data := sourceData[id : id+100]
		got, err := readRange(s, writeReplica(t, s, uint64(id), 1, data).Block, 0, 100)
		require.NoError(t, err)
		require.Equal(t, data, got)
	}
}

func TestFileCacheStaysFarBelowOpenFileLimit(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	s.cacheBudget.setLimit(1024)
	for id := range uint64(600) {
		b := writeReplica(t, s, id+1, 1, []byte("data")).Block
		_, err := readRange(s, b, 0, b.Length)
		require.NoError(t, err)
	}

	descriptors := 0
	for i := range s.shards {
		for _, h := range s.shards[i].fileCache {
			if h.data != nil {
				descriptors += 2
			}
		}
	}
	require.Positive(t, descriptors)
	require.LessOrEqual(t, descriptors, 64)
}
