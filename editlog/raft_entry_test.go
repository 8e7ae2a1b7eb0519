package editlog

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

func newReplicatedLog(t testing.TB, fs vfs.FS) *Writer {
	t.Helper()
	require.NoError(t, fs.MkdirAll(dir))
	w, err := Create(fs, dir, WriterOptions{First: 1, Epoch: 3, Cluster: cluster, PreallocSize: 512, Replicated: true})
	require.NoError(t, err)
	return w
}

// makeRaftEntryBatches returns n batches with Raft metadata, like those that a follower receives.
// Each has two records, and their transaction IDs continue after last.
func makeRaftEntryBatches(last dfs.TxID, n int) (batches []*Batch) {
	for i := range n {
		b := new(Batch)
		b.Reset(last + 1)
		b.SetRaftEntry(Entry{Index: uint64(last)/2 + 1, Term: 7})
		if i == 0 {
			b.SetDigestMark(DigestMark{TxID: last, Digest: dfs.Digest{byte(last + 1)}})
		}
		for tx := last + 1; tx <= last+2; tx++ {
			if err := b.Add([]byte(testRecordForTxID(tx))); err != nil {
				panic(err)
			}
		}
		last += 2
		batches = append(batches, b)
	}
	return batches
}

// appendRaftEntriesAndFinalize appends one batch, then n-1 batches that share a sync, and finalizes
// the segment.
func appendRaftEntriesAndFinalize(w *Writer, n int) error {
	for _, part := range []int{1, n - 1} {
		if err := w.Append(makeRaftEntryBatches(w.NextTxID()-1, part)...); err != nil {
			return err
		}
	}
	return w.Finalize()
}

// A Raft entry's index, term and kind read back unchanged, both in a sequential read and when the
// batch is read by its offset.
func TestRaftEntryRoundTrip(t *testing.T) {
	fs := vfs.NewMem()
	w := newReplicatedLog(t, fs)
	require.NoError(t, appendRaftEntriesAndFinalize(w, 5))
	seg := requireSingleSegment(t, fs)
	last, offsets, err := readWholeSegment(fs, seg)
	require.NoError(t, err)
	require.EqualValues(t, 10, last)
	r, err := OpenReader(fs, dir, seg, nil)
	require.NoError(t, err)
	defer r.Close()
	for _, i := range []int{3, 0, 4, 1, 2} {
		recs, err := r.ReadBatchAt(offsets[i])
		require.NoError(t, err)
		require.Equal(t, &Entry{Index: uint64(i + 1), Term: 7}, recs.Entry)
		require.EqualValues(t, 2*i+1, recs.First)
		require.Equal(t, i < 2, recs.AfterSync, "only the first batch of each Append follows a sync")
		want := makeRaftEntryBatches(recs.First-1, 1)[0]
		if i > 1 {
			want = makeRaftEntryBatches(recs.First-3, 2)[1]
		}
		require.Equal(t, want.AppendContents(nil), recs.AppendContents(nil))
	}
	_, err = r.ReadBatchAt(offsets[1] + 8)
	require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
}

// The contents of a batch can be copied to another log, where they get new transaction IDs.
func TestBatchCopiedToAnotherLogGetsNewTxIDs(t *testing.T) {
	from := makeRaftEntryBatches(4, 1)[0]
	var to Batch
	to.Reset(100)
	to.SetRaftEntry(Entry{Index: 9, Term: 8})
	require.NoError(t, to.SetContents(from.AppendContents(nil)))
	require.Equal(t, from.AppendContents(nil), to.AppendContents(nil))
	require.EqualValues(t, 101, to.Last())
	var parsed Records
	require.NoError(t, parsed.SetContents(100, from.AppendContents(nil)))
	require.Equal(t, &DigestMark{TxID: 4, Digest: dfs.Digest{5}}, parsed.Mark)
	require.EqualValues(t, 101, parsed.Last())
	for _, bad := range [][]byte{nil, {0}, {2, 0}, {1, 0}, {0, 5, 1}, {0, 1, 1}, {0, 1, 0x80}, {0, 0x80},
		{0, 0x80, 0x80, 0x80, 0x80, 0x10}, append(from.AppendContents(nil), 1)} {
		to.Reset(1)
		require.Error(t, to.SetContents(bad), "%x", bad)
	}
}

// CopySegmentPrefix copies exactly the requested range, from both in-progress and finalized
// segments.
func TestCopySegmentPrefix(t *testing.T) {
	fs := vfs.NewMem()
	w := newReplicatedLog(t, fs)
	require.NoError(t, w.Append(makeRaftEntryBatches(0, 5)...))
	require.NoError(t, CopySegmentPrefix(fs, dir, requireSingleSegment(t, fs), 4))
	require.NoError(t, w.Finalize())
	require.NoError(t, CopySegmentPrefix(fs, dir, Segment{Name: FinalizedSegmentName(1, 10), First: 1, Last: 10}, 6))
	for _, last := range []dfs.TxID{4, 6, 10} {
		got, _, err := readWholeSegment(fs, Segment{Name: FinalizedSegmentName(1, last), First: 1, Last: last})
		require.NoError(t, err)
		require.Equal(t, last, got)
	}
	for _, last := range []dfs.TxID{0, 5, 11} {
		require.Error(t, CopySegmentPrefix(fs, dir, Segment{Name: FinalizedSegmentName(1, 10), First: 1, Last: 10}, last), "%d", last)
	}
}

// Power fails while several batches are written with one sync. Acknowledged batches must survive,
// and a partial write must not be reported as corruption.
func TestCrashWhileBatchesShareOneSync(t *testing.T) {
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		var sent, acked dfs.TxID
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error { return fs.MkdirAll(dir) },
			Run: func(fs vfs.FS) error {
				w, err := Create(fs, dir, WriterOptions{First: 1, Cluster: cluster, PreallocSize: 512, Replicated: true})
				if err != nil {
					return err
				}
				for _, n := range []int{3, 1, 9, 2} {
					sent += dfs.TxID(2 * n)
					if err := w.Append(makeRaftEntryBatches(w.NextTxID()-1, n)...); err != nil {
						return err
					}
					acked = sent
				}
				return w.Finalize()
			},
			Recover: recoverInProgressSegment,
			Check: func(fs vfs.FS) error {
				if err := recoverInProgressSegment(fs); err != nil {
					return err
				}
				segs, err := ListSegments(fs, dir)
				if err != nil {
					return err
				}
				last := dfs.TxID(0)
				if len(segs) == 1 {
					if last, _, err = readWholeSegment(fs, segs[0]); err != nil && !errors.Is(err, ErrTorn) {
						return err
					}
				}
				if last < acked || last > sent {
					return fmt.Errorf("found up to transaction %d, acknowledged %d, sent %d", last, acked, sent)
				}
				return nil
			},
		}
	})
}
