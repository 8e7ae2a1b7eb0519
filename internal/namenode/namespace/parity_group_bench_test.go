package namespace

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// putAllBlocksInParityGroups puts all blocks into parity groups of k data blocks each. It groups
// blocks that were allocated far apart, as happens with many concurrent writers.
func putAllBlocksInParityGroups(tb testing.TB, s *State, k int) (groups int) {
	blocks := make([]dfs.Block, 0, s.tree.NumBlocks())
	s.ForEachBlock(func(b op.BlockInfo) bool {
		blocks = append(blocks, b.Block)
		return true
	})
	stride := (len(blocks) + k - 1) / k
	var buf []byte
	for i := range stride {
		o := op.ParityGroup{Action: op.GroupAllocate}
		r, err := s.applyWithRetryCache(&o)
		require.NoError(tb, err)
		o = op.ParityGroup{Action: op.GroupCommit, Parity: r.(*protocol.GroupChange).Parity, Data: uint8(k)}
		for j := i; j < len(blocks); j += stride {
			o.Members = append(o.Members, protocol.ParityMember{Block: blocks[j], CRC: uint32(j), Checksum: dfs.ChecksumCRC32C, BytesPer: 512})
			o.Parity.Length = max(o.Parity.Length, blocks[j].Length)
		}
		buf = op.Encode(buf[:0], &o)
		_, err = s.Apply(1, buf)
		require.NoError(tb, err)
		groups++
	}
	return groups
}

// BenchmarkParityGroups puts all blocks of a namespace into parity groups. It reports their memory
// use and the time to create them, to save and load an fsimage, and to delete all files.
func BenchmarkParityGroups(b *testing.B) {
	n := *benchFiles
	s := newBenchTree(b, n)
	before := heapInUse()
	start := time.Now()
	groups := putAllBlocksInParityGroups(b, s, 4)
	b.ReportMetric(float64(time.Since(start).Nanoseconds())/float64(groups), "group-ns")
	b.ReportMetric(float64(heapInUse()-before)/float64(n), "B/member")
	start = time.Now()
	runtime.GC()
	b.ReportMetric(time.Since(start).Seconds()*1e3, "gc-ms")
	snap := s.NewCheckpointView()
	img := saveToMemImage(b, snap)
	bytes := 0
	for _, c := range img.chunks[SectionParityGroups] {
		bytes += len(c)
	}
	b.ReportMetric(float64(bytes)/float64(n), "image-B/member")
	s.ReleaseCheckpointView(snap)
	r := New(Options{})
	start = time.Now()
	require.NoError(b, r.Restore(img))
	b.ReportMetric(time.Since(start).Seconds(), "restore-s")
	require.Equal(b, s.Digest(), r.Digest())
	start = time.Now()
	found := dfs.BlockID(0)
	for i := range 1 << 20 {
		found |= s.ParityBlockID(dfs.FirstBlockID + dfs.BlockID(i*7919%n))
	}
	b.ReportMetric(float64(time.Since(start).Nanoseconds())/(1<<20), "groupof-ns")
	require.NotZero(b, found)
	ungrouped := newBenchTree(b, n)
	for name, s := range map[string]*State{"delete-ns/file": ungrouped, "grouped-delete-ns/file": s} {
		used := processCPUTime()
		freed, worst := deleteWholeTree(b, s)
		b.ReportMetric(float64((processCPUTime()-used).Nanoseconds())/float64(n), name)
		b.ReportMetric(float64(worst.Microseconds()), name[:len(name)-len("ns/file")]+"max-us")
		require.Zero(b, s.Counts().Groups)
		require.Contains(b, []int{n, n + groups}, freed)
	}
}

// deleteWholeTree deletes everything under the root and frees all its inodes.
func deleteWholeTree(tb testing.TB, s *State) (freedBlocks int, slowestOp time.Duration) {
	page, _ := s.ListDir(nil, dfs.RootInodeID, "", 1<<20)
	do := func(o *op.Delete) {
		start := time.Now()
		r, err := s.applyWithRetryCache(o)
		slowestOp = max(slowestOp, time.Since(start))
		require.NoError(tb, err)
		freedBlocks += len(r.(*op.DeleteResult).Blocks)
	}
	for i := range page {
		do(&op.Delete{Parent: dfs.RootInodeID, Name: page[i].Name, Recursive: true})
	}
	for s.tree.NumDeletedSubtrees() > 0 {
		do(&op.Delete{Reap: 4000})
	}
	return freedBlocks, slowestOp
}

// The test deletes a tree with 100,000 blocks in parity groups. Each data and parity block must be
// freed exactly once, when the last data block of its parity group is deleted.
func TestDeleteLargeTreeFreesParityGroups(t *testing.T) {
	const n = 100_000
	s := New(Options{})
	_, err := s.applyWithRetryCache(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"keep"}, Mode: 0o755, Owner: "u"})
	require.NoError(t, err)
	_, err = s.applyWithRetryCache(
		&op.Create{Parent: dfs.RootInodeID + 1, Names: []string{"f"}, Owner: "u", Holder: "h", Flags: protocol.CreateFlagCreate, Replication: 2, BlockSize: 10},
	)
	require.NoError(t, err)
	last := dfs.Block{}
	file := dfs.InodeID(s.tree.Counters().NextInode - 1)
	for range n {
		r, err := s.applyWithRetryCache(&op.AddBlock{File: file, Holder: "h", Previous: last})
		require.NoError(t, err)
		last = r.(*op.AddBlockResult).Block
		last.Length = 10
	}
	_, err = s.applyWithRetryCache(&op.Close{File: file, Holder: "h", Last: last})
	require.NoError(t, err)
	groups := putAllBlocksInParityGroups(t, s, 8)
	require.NoError(t, s.CheckInvariants())

	// Truncate the file so that half of the parity groups lose one data block, and then delete the
	// file.
	r, err := s.applyWithRetryCache(&op.Truncate{File: file, Length: 10 * n / 16 * 15, Holder: "h"})
	require.NoError(t, err)
	tr := r.(*op.TruncateResult)
	require.True(t, tr.Done)
	require.Empty(t, tr.Removed)
	require.Len(t, tr.Groups, n/16)
	require.True(t, slices.IsSorted(tr.Groups))
	require.NoError(t, s.CheckInvariants())
	require.Equal(t, Counts{Groups: int64(groups), Members: n, DeletedDataBlocks: n / 16}, parityGroupCounts(s))
	r, err = s.applyWithRetryCache(&op.Delete{Parent: dfs.RootInodeID, Name: "keep", Recursive: true})
	require.NoError(t, err)
	d := r.(*op.DeleteResult)
	require.Len(t, d.Blocks, n+groups)
	require.Len(t, d.Groups, groups)
	ids := blockIDs(d.Blocks)
	slices.Sort(ids)
	require.Len(t, slices.Compact(ids), n+groups)
	require.Equal(t, Counts{}, parityGroupCounts(s))
	require.NoError(t, s.CheckInvariants())
}

func parityGroupCounts(s *State) Counts {
	c := s.Counts()
	return Counts{Groups: c.Groups, Members: c.Members, DeletedDataBlocks: c.DeletedDataBlocks}
}
