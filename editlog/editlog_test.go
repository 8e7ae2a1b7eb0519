package editlog

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { powercut.RunTestsWithSummary(m) }

var cluster = dfs.ClusterInfo{ClusterID: "CID-1", PoolID: "BP-1-127.0.0.1-1", NamespaceID: 7}

const dir = "/log"

func newTestSegmentWriter(t testing.TB, fs vfs.FS, preallocSize int64) *Writer {
	t.Helper()
	require.NoError(t, fs.MkdirAll(dir))
	w, err := Create(fs, dir, WriterOptions{First: 1, Epoch: 3, Cluster: cluster, PreallocSize: preallocSize})
	require.NoError(t, err)
	return w
}

func testRecordForTxID(tx dfs.TxID) string { return fmt.Sprintf("record %d", tx) }

// appendBatches appends n batches of two records each.
func appendBatches(w *Writer, n int) error {
	var b Batch
	for range n {
		b.Reset(w.NextTxID())
		b.SetDigestMark(DigestMark{TxID: w.NextTxID() - 1, Digest: dfs.Digest{byte(w.NextTxID())}})
		for tx := w.NextTxID(); tx < w.NextTxID()+2; tx++ {
			if err := b.Add([]byte(testRecordForTxID(tx))); err != nil {
				return err
			}
		}
		if err := w.Append(&b); err != nil {
			return err
		}
	}
	return nil
}

// readWholeSegment reads a segment to its end and checks each record. It returns the last
// transaction, the batch offsets, and the final error (nil for io.EOF).
func readWholeSegment(fs vfs.FS, seg Segment) (last dfs.TxID, offsets []int64, err error) {
	r, err := OpenReader(fs, dir, seg, &cluster)
	if err != nil {
		return 0, nil, err
	}
	defer r.Close()
	for {
		recs, err := r.Next()
		if err == io.EOF {
			return r.NextTx() - 1, append(offsets, r.Offset()), nil
		}
		if err != nil {
			return r.NextTx() - 1, append(offsets, r.Offset()), err
		}
		offsets = append(offsets, recs.Offset)
		for tx, rec := range recs.All() {
			if string(rec) != testRecordForTxID(tx) {
				return 0, nil, fmt.Errorf("transaction %d is %q", tx, rec)
			}
		}
	}
}

func requireSingleSegment(t testing.TB, fs vfs.FS) Segment {
	t.Helper()
	segs, err := ListSegments(fs, dir)
	require.NoError(t, err)
	require.Len(t, segs, 1)
	return segs[0]
}

// overwriteSegmentBytes overwrites bytes of the segment in place.
func overwriteSegmentBytes(t testing.TB, fs vfs.FS, seg Segment, off int64, b []byte) {
	t.Helper()
	f, err := fs.OpenWrite(dir + "/" + seg.Name)
	require.NoError(t, err)
	_, err = f.WriteAt(b, off)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func readSegmentFile(t testing.TB, fs vfs.FS, seg Segment) []byte {
	t.Helper()
	b, err := vfs.ReadFile(fs, dir+"/"+seg.Name, 1<<30)
	require.NoError(t, err)
	return b
}

func TestSegmentCanBeAppendedReadAndFinalized(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 1024)
	require.NoError(t, appendBatches(w, 100))
	seg := requireSingleSegment(t, fs)
	require.True(t, seg.InProgress)
	require.Greater(t, seg.Size, w.Size(), "the file is preallocated beyond the last batch")
	last, offsets, err := readWholeSegment(fs, seg)
	require.NoError(t, err)
	require.EqualValues(t, 200, last)
	require.Len(t, offsets, 101)

	require.NoError(t, w.Finalize())
	require.ErrorIs(t, appendBatches(w, 1), ErrClosed)
	seg = requireSingleSegment(t, fs)
	require.Equal(
		t,
		Segment{Name: "edits_0000000000000000001-0000000000000000200", First: 1, Last: 200, Size: w.Size() + batchHeaderSize},
		seg,
		"the size includes the end-of-segment batch",
	)
	last, _, err = readWholeSegment(fs, seg)
	require.NoError(t, err)
	require.EqualValues(t, 200, last)
}

func TestDigestAndHeaderRoundTrip(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, -1)
	require.NoError(t, appendBatches(w, 2))
	var empty Batch
	empty.Reset(w.NextTxID())
	require.NoError(t, w.Append(&empty), "an empty batch is valid: it serves as a sync marker")
	r, err := OpenReader(fs, dir, requireSingleSegment(t, fs), nil)
	require.NoError(t, err)
	require.Equal(t, Header{Version: versionStandalone, First: 1, Epoch: 3, Cluster: cluster}, r.Header())
	recs, err := r.Next()
	require.NoError(t, err)
	require.Equal(t, &DigestMark{TxID: 0, Digest: dfs.Digest{1}}, recs.Mark)
	_, err = r.Next()
	require.NoError(t, err)
	recs, err = r.Next()
	require.NoError(t, err)
	require.Nil(t, recs.Mark)
	require.Zero(t, recs.Count)
	_, err = r.Next()
	require.Equal(t, io.EOF, err)
	require.NoError(t, r.Close())
}

func TestOneEncodedBatchAppendsToSeveralLogs(t *testing.T) {
	a, b := vfs.NewMem(), vfs.NewMem()
	wa, wb := newTestSegmentWriter(t, a, 512), newTestSegmentWriter(t, b, 512)
	var batch Batch
	for tx := dfs.TxID(1); tx < 10; tx++ {
		batch.Reset(tx)
		require.NoError(t, batch.Add([]byte(testRecordForTxID(tx))))
		wa.EncodeBatches(&batch)
		wa.EncodeBatches(&batch)
		require.NoError(t, wa.Append(&batch))
		require.NoError(t, wb.Append(&batch))
	}
	require.Equal(t, readSegmentFile(t, a, requireSingleSegment(t, a)), readSegmentFile(t, b, requireSingleSegment(t, b)))
	batch.Reset(10)
	require.NoError(t, batch.Add([]byte("x")))
	wa.EncodeBatches(&batch)
	require.NoError(t, batch.Add([]byte("y")), "a batch accepts records after its header was encoded")
	require.NoError(t, wa.Append(&batch))
	_, offsets, err := readWholeSegment(b, requireSingleSegment(t, b))
	require.NoError(t, err)
	r, err := OpenReader(a, dir, requireSingleSegment(t, a), nil)
	require.NoError(t, err)
	recs, err := r.ReadBatchAt(offsets[len(offsets)-1])
	require.NoError(t, err)
	require.Equal(t, map[dfs.TxID][]byte{10: []byte("x"), 11: []byte("y")}, maps.Collect(recs.All()))
	require.Equal(t, recs.AppendContents(nil), batch.AppendContents(nil), "padding is not part of the contents")
}

// An unknown format version is not reported as corruption.
func TestFutureVersionIsNotCorruption(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, newTestSegmentWriter(t, fs, -1).Close())
	seg := requireSingleSegment(t, fs)
	overwriteSegmentBytes(t, fs, seg, 8, []byte{9})
	overwriteSegmentBytes(t, fs, seg, headerCRC, []byte("next")) // it has another checksum
	_, err := OpenReader(fs, dir, seg, &cluster)
	var version *VersionError
	require.ErrorAs(t, err, &version)
	require.ErrorContains(t, err, seg.Name+": unsupported version 9")
	require.False(t, dfs.Is(err, dfs.Corrupt))
}

func TestUnsupportedOldVersionIsNotCorruption(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, newTestSegmentWriter(t, fs, -1).Close())
	seg := requireSingleSegment(t, fs)
	overwriteSegmentBytes(t, fs, seg, 0, encodeSegmentHeader(Header{Version: 1, First: seg.First, Cluster: cluster}))
	_, err := OpenReader(fs, dir, seg, &cluster)
	require.ErrorAs(t, err, new(*VersionError))
	require.False(t, dfs.Is(err, dfs.Corrupt))
}

// A NameNode repairs a corrupt segment from another directory, but refuses a newer format.
func TestCorruptVersionIsNotAFutureVersion(t *testing.T) {
	for _, damage := range [][]byte{{0x82}, {1}, make([]byte, headerSize-8)} {
		fs := vfs.NewMem()
		require.NoError(t, newTestSegmentWriter(t, fs, -1).Close())
		seg := requireSingleSegment(t, fs)
		overwriteSegmentBytes(t, fs, seg, 8, damage)
		_, err := OpenReader(fs, dir, seg, &cluster)
		require.ErrorAs(t, err, new(*CorruptError))
	}
}

func TestSegmentHeaderValidation(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, newTestSegmentWriter(t, fs, -1).Close())
	seg := requireSingleSegment(t, fs)
	other := cluster
	other.ClusterID = "CID-2"
	_, err := OpenReader(fs, dir, seg, &other)
	var clusterErr *ClusterError
	require.ErrorAs(t, err, &clusterErr)
	require.ErrorContains(t, err, "CID-1")
	require.ErrorContains(t, err, "CID-2")

	overwriteSegmentBytes(t, fs, seg, 30, []byte{1})
	_, err = OpenReader(fs, dir, seg, &cluster)
	var c *CorruptError
	require.ErrorAs(t, err, &c)
	require.Zero(t, c.Offset)
	require.True(t, dfs.Is(err, dfs.Corrupt))

	overwriteSegmentBytes(t, fs, seg, 0, []byte("PK"))
	_, err = OpenReader(fs, dir, seg, &cluster)
	require.ErrorIs(t, err, ErrNotEditLog)

	_, err = Create(fs, dir, WriterOptions{First: 0})
	require.Error(t, err)
	long := dfs.ClusterInfo{ClusterID: string(make([]byte, 300)), PoolID: string(make([]byte, 200))}
	_, err = Create(fs, dir, WriterOptions{First: 1, Cluster: long})
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
}

// A flipped bit in any batch before the last must be reported as an error, and never be mistaken
// for the end of the log.
func TestBitFlipInSyncedBatchIsReportedAsError(t *testing.T) {
	for _, finish := range []bool{false, true} {
		fs := vfs.NewMem()
		w := newTestSegmentWriter(t, fs, 2048)
		require.NoError(t, appendBatches(w, 10))
		if finish {
			require.NoError(t, w.Finalize())
		}
		seg := requireSingleSegment(t, fs)
		_, offsets, err := readWholeSegment(fs, seg)
		require.NoError(t, err)
		whole := readSegmentFile(t, fs, seg)
		for i := offsets[0]; i < offsets[9]; i++ {
			for bit := range 8 {
				overwriteSegmentBytes(t, fs, seg, i, []byte{whole[i] ^ 1<<bit})
				_, _, err := readWholeSegment(fs, seg)
				var c *CorruptError
				require.ErrorAs(t, err, &c, "byte %d", i)
				require.True(t, dfs.Is(err, dfs.Corrupt))
				batch := 0
				for offsets[batch+1] <= i {
					batch++
				}
				require.Equal(t, offsets[batch], c.Offset)
				require.EqualValues(t, 1+2*batch, c.TxID)
				require.Equal(t, dir+"/"+seg.Name, c.Segment)
			}
			overwriteSegmentBytes(t, fs, seg, i, whole[i:i+1])
		}
	}
}

// A run of zeros is not the end of the log if data follows it.
func TestZeroedSectorIsDetected(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 4096)
	require.NoError(t, appendBatches(w, 50))
	seg := requireSingleSegment(t, fs)
	whole := readSegmentFile(t, fs, seg)
	for off := int64(headerSize); off+512 < w.Size()-512; off += 512 {
		overwriteSegmentBytes(t, fs, seg, off, make([]byte, 512))
		_, _, err := readWholeSegment(fs, seg)
		var c *CorruptError
		require.ErrorAs(t, err, &c, "sector at %d", off)
		overwriteSegmentBytes(t, fs, seg, off, whole[off:off+512])
	}
}

func TestTornTailIsTruncated(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 4096)
	require.NoError(t, appendBatches(w, 5))
	good := w.Size()
	require.NoError(t, appendBatches(w, 1))
	seg := requireSingleSegment(t, fs)
	overwriteSegmentBytes(t, fs, seg, good+72, make([]byte, 10)) // simulate a write whose second half never reached the disk
	last, offsets, err := readWholeSegment(fs, seg)
	require.ErrorIs(t, err, ErrTorn)
	var torn *TornError
	require.ErrorAs(t, err, &torn)
	require.Equal(t, good, torn.Offset)
	require.EqualValues(t, 11, torn.TxID)
	require.Positive(t, torn.Bytes)
	require.EqualValues(t, 10, last)
	require.NoError(t, FinalizeAt(fs, dir, seg, offsets[len(offsets)-1], last))
	seg = requireSingleSegment(t, fs)
	require.False(t, seg.InProgress)
	last, _, err = readWholeSegment(fs, seg)
	require.NoError(t, err)
	require.EqualValues(t, 10, last)
}

// A finalized segment cannot have a torn tail: any missing data is corruption.
func TestTruncatedFinalizedSegmentIsCorrupt(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 4096)
	require.NoError(t, appendBatches(w, 5))
	require.NoError(t, w.Finalize())
	seg := requireSingleSegment(t, fs)
	whole := readSegmentFile(t, fs, seg)
	for size := range len(whole) {
		f, err := fs.OpenWrite(dir + "/" + seg.Name)
		require.NoError(t, err)
		require.NoError(t, f.Truncate(int64(size)))
		require.NoError(t, f.Close())
		_, _, err = readWholeSegment(fs, seg)
		if int64(size) == w.Size() {
			require.NoError(t, err, "no record is lost if only the end-of-segment batch is cut off")
		} else {
			require.Error(t, err)
		}
		overwriteSegmentBytes(t, fs, seg, 0, whole)
	}
	last, _, err := readWholeSegment(fs, seg)
	require.NoError(t, err)
	require.EqualValues(t, 10, last)
}

// A batch from another segment, or from another offset of the same segment, is invalid.
func TestBatchAtWrongOffsetOrSegmentIsRejected(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 4096)
	require.NoError(t, appendBatches(w, 5))
	seg := requireSingleSegment(t, fs)
	whole := readSegmentFile(t, fs, seg)
	overwriteSegmentBytes(t, fs, seg, w.Size(), whole[headerSize:w.Size()])
	_, _, err := readWholeSegment(fs, seg)
	require.ErrorIs(t, err, ErrTorn, "batches at the wrong offset must not count as sync markers")
}

// faultyFS injects errors into the files opened through it.
type faultyFS struct {
	vfs.FS
	read, write, sync error
	shortWriteLen     int // number of bytes that a failing write still stores
	onRead            func() error
}

type faultyFile struct {
	vfs.File
	fs *faultyFS
}

func (ff *faultyFS) Open(name string) (vfs.File, error) {
	f, err := ff.FS.Open(name)
	return &faultyFile{f, ff}, err
}

func (ff *faultyFS) OpenWrite(name string) (vfs.File, error) {
	f, err := ff.FS.OpenWrite(name)
	return &faultyFile{f, ff}, err
}

func (f *faultyFile) ReadAt(b []byte, off int64) (int, error) {
	if f.fs.read != nil && off > 0 {
		return 0, f.fs.read
	}
	if f.fs.onRead != nil {
		if err := f.fs.onRead(); err != nil {
			return 0, err
		}
	}
	return f.File.ReadAt(b, off)
}

func (f *faultyFile) WriteAt(b []byte, off int64) (int, error) {
	if f.fs.write != nil {
		n, _ := f.File.WriteAt(b[:min(f.fs.shortWriteLen, len(b))], off)
		return n, f.fs.write
	}
	return f.File.WriteAt(b, off)
}

func (f *faultyFile) Sync() error {
	if f.fs.sync != nil {
		return f.fs.sync
	}
	return f.File.Sync()
}

// After a write fails partway, the Writer must reject further appends, and no acknowledged record
// may be lost.
func TestWriterStaysFailedAfterError(t *testing.T) {
	for _, fault := range []faultyFS{
		{write: syscall.EIO, shortWriteLen: 30},
		{write: syscall.ENOSPC, shortWriteLen: 70},
		{sync: syscall.EIO},
	} {
		mem := vfs.NewMem()
		fs := &faultyFS{FS: mem}
		w := newTestSegmentWriter(t, fs, 512)
		require.NoError(t, appendBatches(w, 3))
		fault.FS = mem
		*fs = fault
		err := appendBatches(w, 1)
		require.Error(t, err)
		*fs = faultyFS{FS: mem} // the disk recovers, but the writer must keep failing
		require.Equal(t, err, appendBatches(w, 1))
		require.Equal(t, err, w.Finalize())
		require.NoError(t, w.Close())
		last, _, err := readWholeSegment(mem, requireSingleSegment(t, mem))
		if err != nil {
			require.ErrorIs(t, err, ErrTorn)
		}
		require.GreaterOrEqual(t, last, dfs.TxID(6))
	}
}

// A read error is not treated as the end of the log.
func TestReadErrorIsNotEOF(t *testing.T) {
	fs := &faultyFS{FS: vfs.NewMem()}
	w := newTestSegmentWriter(t, fs, 512)
	require.NoError(t, appendBatches(w, 3))
	seg := requireSingleSegment(t, fs)
	before := readSegmentFile(t, fs, seg)
	fs.read = syscall.EIO
	_, _, err := readWholeSegment(fs, seg)
	require.ErrorIs(t, err, syscall.EIO)
	require.False(t, dfs.Is(err, dfs.Corrupt))
	require.False(t, errors.Is(err, ErrTorn))
	fs.read = nil
	require.Equal(t, before, readSegmentFile(t, fs, seg))
}

// While a corrupt log is read, the test injects an I/O error into each disk read in turn. The
// reader must return that error rather than report a torn tail or corruption.
func TestEveryReadErrorIsReturned(t *testing.T) {
	mem := vfs.NewMem()
	w := newTestSegmentWriter(t, mem, 4*readAheadSize)
	for range 3 {
		require.NoError(t, appendBatches(w, 2))
	}
	seg := requireSingleSegment(t, mem)
	_, offsets, err := readWholeSegment(mem, seg)
	require.NoError(t, err)
	overwriteSegmentBytes(t, mem, seg, offsets[0]+batchHeaderSize, []byte{0xff, 0xff, 0xff})
	_, _, err = readWholeSegment(mem, seg)
	require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
	fs := &faultyFS{FS: mem}
	for k := 0; ; k++ {
		reads := 0
		fs.onRead = func() error {
			reads++
			if reads == k+1 {
				return syscall.EIO
			}
			return nil
		}
		_, _, err := readWholeSegment(fs, seg)
		if reads <= k {
			require.Greater(t, k, 2, "the reads of the header, the batches and the tail must each have failed once")
			return
		}
		require.ErrorIs(t, err, syscall.EIO, "read %d", k)
		require.False(t, dfs.Is(err, dfs.Corrupt), "read %d", k)
	}
}

func TestFullDiskStopsPreallocationButNotAppends(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 64<<10)
	fs.SetCapacity(8 << 10)
	require.NoError(t, appendBatches(w, 3))
	last, _, err := readWholeSegment(fs, requireSingleSegment(t, fs))
	require.NoError(t, err)
	require.EqualValues(t, 6, last)
}

func TestRecordAndBatchSizeLimits(t *testing.T) {
	w := newTestSegmentWriter(t, vfs.NewMem(), -1)
	var b Batch
	b.Reset(w.NextTxID())
	require.True(t, dfs.Is(b.Add(make([]byte, dfs.MaxRecord+1)), dfs.IllegalArgument))
	require.NoError(t, b.Add(make([]byte, dfs.MaxRecord)))
	require.True(t, dfs.Is(b.Add(make([]byte, 2<<20)), dfs.IllegalArgument))
	require.Equal(t, 1, b.Count())
	b.Reset(w.NextTxID() + 1)
	require.ErrorContains(t, w.Append(&b), "expected 1")
}

func TestSegmentFileNameFormat(t *testing.T) {
	for _, name := range []string{
		"edits_0000000000000000001-0000000000000000002", "edits_inprogress_0000000000000000001",
		"edits_18446744073709551615-18446744073709551615",
	} {
		_, ok := ParseSegmentName(name)
		require.True(t, ok, name)
	}
	for _, name := range []string{
		"", "edits_", "edits_1-2", "edits_0000000000000000002-0000000000000000001", "edits_inprogress_",
		"edits_inprogress_0000000000000000000", "edits_000000000000000000x-0000000000000000002",
		"edits_0000000000000000001-0000000000000000002.corrupt", "edits_99999999999999999999-99999999999999999999",
		"edits_00000000000000000001-00000000000000000002", "0000000000000000001-0000000000000000002",
		"edits_0000000000000000001", "edits_0000000000000000001-99999999999999999999", "edits_inprogress_+000000000000000001",
	} {
		_, ok := ParseSegmentName(name)
		require.False(t, ok, name)
	}
}

// Acknowledged records survive a power failure at any I/O while a segment is created, appended to,
// finalized or recovered.
func TestAckedRecordsSurviveCrashAtEveryIO(t *testing.T) {
	for _, fill := range []int64{-1, 512, 4096} {
		powercut.ForEachCrashPoint(t, func() powercut.Scenario {
			var sent, acked dfs.TxID
			return powercut.Scenario{
				Setup: func(fs vfs.FS) error { return fs.MkdirAll(dir) },
				Run: func(fs vfs.FS) error {
					w, err := Create(fs, dir, WriterOptions{First: 1, Cluster: cluster, PreallocSize: fill})
					if err != nil {
						return err
					}
					for range 12 {
						sent = w.NextTxID() + 1
						if err := appendBatches(w, 1); err != nil {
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
					if err != nil || len(segs) == 0 {
						return errors.Join(err, checkRecoveredTxIDInRange(0, acked, sent))
					}
					last, _, err := readWholeSegment(fs, segs[0])
					return errors.Join(err, checkRecoveredTxIDInRange(last, acked, sent))
				},
			}
		})
	}
}

func checkRecoveredTxIDInRange(last, acked, sent dfs.TxID) error {
	if last < acked || last > sent {
		return fmt.Errorf("found up to transaction %d, acknowledged %d, sent %d", last, acked, sent)
	}
	return nil
}

// recoverInProgressSegment finalizes an in-progress segment, as NameNode startup does.
func recoverInProgressSegment(fs vfs.FS) error {
	segs, err := ListSegments(fs, dir)
	if err != nil || len(segs) == 0 || !segs[0].InProgress {
		return err
	}
	last, offsets, err := readWholeSegment(fs, segs[0])
	if err != nil && !errors.Is(err, ErrTorn) {
		return err
	}
	if last == 0 {
		return nil
	}
	return FinalizeAt(fs, dir, segs[0], offsets[len(offsets)-1], last)
}

// Old format versions must stay readable. Do not change the golden files to make this test pass.
func TestOldFormatVersionsStayReadable(t *testing.T) {
	var fs *vfs.Mem
	var seg Segment
	for _, version := range []int{Version, versionStandalone} {
		fs = vfs.NewMem()
		if version == Version {
			require.NoError(t, appendRaftEntriesAndFinalize(newReplicatedLog(t, fs), 4))
		} else {
			w := newTestSegmentWriter(t, fs, -1)
			require.NoError(t, appendBatches(w, 4))
			require.NoError(t, w.Finalize())
		}
		seg = requireSingleSegment(t, fs)
		written := readSegmentFile(t, fs, seg)
		newest := golden.ReadOrCreateFrozenFile(t, fmt.Sprintf("testdata/v%d/%s", version, seg.Name), written)
		require.Equal(t, newest, written, "the encoding of this format version must not change")
	}
	for version := versionStandalone; version <= Version; version++ {
		old, err := os.ReadFile(fmt.Sprintf("testdata/v%d/%s", version, seg.Name))
		require.NoError(t, err)
		f, err := fs.OpenWrite(dir + "/" + seg.Name)
		require.NoError(t, err)
		require.NoError(t, f.Truncate(0))
		_, err = f.WriteAt(old, 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		last, _, err := readWholeSegment(fs, seg)
		require.NoError(t, err)
		require.EqualValues(t, 8, last)

		// Finalizing an old in-progress segment keeps the segment's old format version.
		open := Segment{Name: InProgressSegmentName(seg.First), First: seg.First, InProgress: true}
		require.NoError(t, fs.Rename(dir+"/"+seg.Name, dir+"/"+open.Name))
		require.NoError(t, FinalizeAt(fs, dir, open, int64(len(old)), 8))
		last, _, err = readWholeSegment(fs, seg)
		require.NoError(t, err)
		require.EqualValues(t, 8, last)
	}
}

// An in-progress segment that is shorter than its preallocated length is reported as truncated,
// unless preallocation failed on a full disk or the segment has an end-of-segment marker.
func TestTruncatedSegmentIsDetected(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 4096)
	ends := []int64{w.Size()}
	for range 20 {
		require.NoError(t, appendBatches(w, 1))
		ends = append(ends, w.Size())
	}
	seg := requireSingleSegment(t, fs)
	whole := readSegmentFile(t, fs, seg)
	cut := func(size int64) error {
		f, err := fs.OpenWrite(dir + "/" + seg.Name)
		require.NoError(t, err)
		_, err = f.WriteAt(whole, 0)
		require.NoError(t, err)
		require.NoError(t, f.Truncate(size))
		require.NoError(t, f.Close())
		_, _, err = readWholeSegment(fs, seg)
		return err
	}
	for i, end := range ends {
		err := cut(end)
		// A truncation after one of the first two batches is undetectable: the remaining batches do
		// not show that the file's preallocated length was ever synced.
		if i < 2 {
			require.NoError(t, err)
			continue
		}
		var corruptErr *CorruptError
		require.ErrorAs(t, err, &corruptErr, "cut behind batch %d", i)
		require.Equal(t, end, corruptErr.Offset)
		require.ErrorContains(t, err, "the file is truncated")
	}
	require.NoError(t, cut(int64(len(whole))))

	full := vfs.NewMem()
	full.SetCapacity(3000)
	w = newTestSegmentWriter(t, full, 4096)
	require.NoError(t, appendBatches(w, 1))
	require.NoError(t, appendBatches(w, 1))
	last, _, err := readWholeSegment(full, requireSingleSegment(t, full))
	require.NoError(t, err, "a preallocation that a full disk cut short is not corruption")
	require.EqualValues(t, 4, last)
}

// The disk fills up in a batch or in the zeros after it, depending on its capacity.
func TestAckedRecordsSurvivePowerFailureOnFullDisk(t *testing.T) {
	for capacity := int64(1000); capacity < 3000; capacity += 97 {
		fs := vfs.NewMem()
		w := newTestSegmentWriter(t, fs, 512)
		fs.SyncAll()
		fs.SetCapacity(capacity)
		for appendBatches(w, 1) == nil {
			after := fs.CrashClone(vfs.Choice{})
			last, _, err := readWholeSegment(after, requireSingleSegment(t, after))
			require.NoError(t, err, "capacity %d", capacity)
			require.Equal(t, w.NextTxID()-1, last, "capacity %d", capacity)
		}
		require.Greater(t, w.NextTxID(), dfs.TxID(1))
		require.ErrorIs(t, appendBatches(w, 1), syscall.ENOSPC)
	}
}

func TestSegmentWithUnexpectedTxIDsIsCorrupt(t *testing.T) {
	for _, next := range []dfs.TxID{2, 4} {
		fs := vfs.NewMem()
		w := newTestSegmentWriter(t, fs, 1024)
		require.NoError(t, appendBatches(w, 1))
		seg := requireSingleSegment(t, fs)
		misnamed := seg
		misnamed.First = next
		_, _, err := readWholeSegment(fs, misnamed)
		require.ErrorAs(t, err, new(*CorruptError))

		w.next = next
		require.NoError(t, appendBatches(w, 1))
		_, _, err = readWholeSegment(fs, seg)
		require.ErrorAs(t, err, new(*CorruptError))
	}
}

func TestBatchIsEncodedAgainForAnotherSegment(t *testing.T) {
	var b Batch
	b.Reset(1)
	require.NoError(t, b.Add([]byte(testRecordForTxID(1))))
	for _, preallocSize := range []int64{1024, 2048} {
		fs := vfs.NewMem()
		require.NoError(t, newTestSegmentWriter(t, fs, preallocSize).Append(&b))
		last, _, err := readWholeSegment(fs, requireSingleSegment(t, fs))
		require.NoError(t, err)
		require.EqualValues(t, 1, last)
	}
}

func TestSyncMarkerIsFoundAcrossReadBoundary(t *testing.T) {
	for _, gap := range []int{batchAlign, batchHeaderSize} {
		fs := vfs.NewMem()
		w := newTestSegmentWriter(t, fs, 1024)
		var b Batch
		b.Reset(1)
		require.NoError(t, b.Add(make([]byte, readAheadSize-batchHeaderSize-gap-4)))
		require.NoError(t, w.Append(&b))
		require.EqualValues(t, headerSize+readAheadSize-gap, w.Size())
		require.NoError(t, appendBatches(w, 1))
		seg := requireSingleSegment(t, fs)
		overwriteSegmentBytes(t, fs, seg, headerSize, []byte("rot"))
		_, _, err := readWholeSegment(fs, seg)
		require.ErrorAs(t, err, new(*CorruptError))
	}
}

func TestEveryWriteErrorIsReturned(t *testing.T) {
	for step := 1; ; step++ {
		fs := faultfs.New(vfs.NewMem())
		w, count := newTestSegmentWriter(t, fs, 1024), 0
		fs.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			if op.IsMutation() {
				count++
			}
			return op.IsMutation() && count == step
		}))
		_ = appendBatches(w, 2) // Finalize repeats the error
		err := w.Finalize()
		require.Equal(t, count >= step, err != nil, fs.TraceText())
		if err == nil {
			return
		}
	}
}

func TestCreateDoesNotOverwriteRecords(t *testing.T) {
	disk := vfs.NewMem()
	w, err := Create(disk, "/", WriterOptions{First: 1})
	require.NoError(t, err)
	var batch Batch
	batch.Reset(1)
	require.NoError(t, batch.Add([]byte("a")))
	require.NoError(t, batch.Add([]byte("b")))
	require.NoError(t, w.Append(&batch))

	_, err = Create(disk, "/", WriterOptions{First: 1})
	require.Equal(t, dfs.AlreadyExists, dfs.ErrorKind(err))
	require.NoError(t, w.Finalize())
	for first := range dfs.TxID(2) {
		_, err = Create(disk, "/", WriterOptions{First: first + 1})
		require.ErrorContains(t, err, FinalizedSegmentName(1, 2))
	}
	for _, replace := range []bool{false, true} {
		w, err = Create(disk, "/", WriterOptions{First: 3, Replace: replace})
		require.NoError(t, err)
		require.NoError(t, w.Close())
	}
}

func TestSegmentsAreListedInLogOrder(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, fs.MkdirAll(dir+"/"+InProgressSegmentName(2)))
	want := []string{
		InProgressSegmentName(1), FinalizedSegmentName(3, 3), FinalizedSegmentName(3, 4), InProgressSegmentName(3),
		FinalizedSegmentName(9e18, 9e18), FinalizedSegmentName(1e19, 1e19),
	}
	for _, name := range want {
		require.NoError(t, fs.Publish(dir+"/"+name, func(io.Writer) error { return nil }))
	}
	segments, err := ListSegments(fs, dir)
	require.NoError(t, err)
	var got []string
	for _, seg := range segments {
		got = append(got, seg.Name)
	}
	require.Equal(t, want, got)
}

// When an operation returns, a power failure that loses every unsynced change cannot undo it. When
// any of its steps fails, it returns an error.
func TestSegmentOperationsAreDurableOrFail(t *testing.T) {
	inProgress := Segment{Name: InProgressSegmentName(1), First: 1, InProgress: true}
	for name, c := range map[string]struct {
		run  func(fs vfs.FS, w *Writer) error
		want Segment
	}{
		"Create": {func(fs vfs.FS, _ *Writer) error {
			_, err := Create(fs, dir, WriterOptions{First: 1, Cluster: cluster, Replace: true})
			return err
		}, inProgress},
		"Finalize": {
			func(_ vfs.FS, w *Writer) error { return w.Finalize() },
			Segment{Name: FinalizedSegmentName(1, 4), First: 1, Last: 4},
		},
		"FinalizeAt": {
			func(fs vfs.FS, w *Writer) error { return FinalizeAt(fs, dir, inProgress, w.Size(), 4) },
			Segment{Name: FinalizedSegmentName(1, 4), First: 1, Last: 4},
		},
		"CopySegmentPrefix": {
			func(fs vfs.FS, _ *Writer) error { return CopySegmentPrefix(fs, dir, inProgress, 2) },
			Segment{Name: FinalizedSegmentName(1, 2), First: 1, Last: 2},
		},
	} {
		for step := 0; ; step++ {
			disk := vfs.NewMem()
			fs := faultfs.New(disk)
			w := newTestSegmentWriter(t, fs, 1024)
			require.NoError(t, appendBatches(w, 2))
			fs.ResetTrace()
			fs.SetHook(faultfs.FailAt(fs.OpCount()+step, false))
			err := c.run(fs, w)
			if trace := fs.Trace(); step < len(trace) {
				if trace[step].Kind != faultfs.Close {
					require.ErrorIs(t, err, syscall.EIO, "%s: %v", name, trace[step])
				}
				continue
			}
			require.NoError(t, err, name)
			last, _, err := readWholeSegment(disk.CrashClone(vfs.Choice{}), c.want)
			require.NoError(t, err, name)
			require.Equal(t, c.want.Last, last, name)
			break
		}
	}
}

// The end-of-segment batch must be durable before the file shrinks. Otherwise a power failure could
// leave a short file without it, which looks like data loss.
func TestFinalizeSyncsBeforeItTruncates(t *testing.T) {
	fs := faultfs.New(vfs.NewMem())
	w := newTestSegmentWriter(t, fs, 1024)
	require.NoError(t, appendBatches(w, 1))
	fs.ResetTrace()
	require.NoError(t, w.Finalize())
	var kinds []faultfs.Kind
	for _, op := range fs.Trace() {
		if op.IsMutation() {
			kinds = append(kinds, op.Kind)
		}
	}
	require.Equal(t, []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.Truncate, faultfs.Sync, faultfs.Rename, faultfs.SyncDir}, kinds)
}

func TestSegmentWithoutRecordsIsNotFinalized(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 1024)
	require.NoError(t, w.Finalize())
	require.ErrorIs(t, appendBatches(w, 1), ErrClosed)
	require.NoError(t, w.Close())
	seg := requireSingleSegment(t, fs)
	require.True(t, seg.HasOnlyHeader())
	require.Error(t, FinalizeAt(fs, dir, seg, headerSize, 0))
	require.Error(t, FinalizeAt(fs, dir, seg, headerSize-1, 1))
	require.Error(t, FinalizeAt(fs, dir, Segment{Name: seg.Name, First: 1, Last: 1}, headerSize, 1))
	require.Equal(t, seg, requireSingleSegment(t, fs))
}

func TestLongestClusterIDsRoundTrip(t *testing.T) {
	for _, c := range []struct {
		clusterID, poolID int
		fits              bool
	}{{255, 198, true}, {198, 255, true}, {255, 199, false}, {256, 0, false}, {0, 256, false}} {
		fs := vfs.NewMem()
		want := dfs.ClusterInfo{
			ClusterID: strings.Repeat("c", c.clusterID), PoolID: strings.Repeat("p", c.poolID), NamespaceID: 1, CTime: 2,
		}
		_, err := Create(fs, "/", WriterOptions{First: 5, Cluster: want})
		if !c.fits {
			require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(err), "%+v", c)
			continue
		}
		require.NoError(t, err)
		r, err := OpenReader(fs, "/", Segment{Name: InProgressSegmentName(5)}, &want)
		require.NoError(t, err)
		require.Equal(t, Header{Version: versionStandalone, First: 5, Cluster: want, Fill: DefaultPreallocSize}, r.Header())
	}
}

// A batch with valid checksums is still refused if its header contradicts its position or the name
// of its segment. The Reader then keeps returning that error.
func TestImpossibleBatchIsCorrupt(t *testing.T) {
	for name, change := range map[string]func(*batchHeader, *Segment){
		"none":                  nil,
		"unknown flag":          func(h *batchHeader, _ *Segment) { h.flags |= knownFlags + 1 },
		"marker past the batch": func(h *batchHeader, _ *Segment) { h.syncMarker = headerSize + 1 },
		"marker in the header":  func(h *batchHeader, _ *Segment) { h.syncMarker = headerSize - 1 },
		"past the name's range": func(_ *batchHeader, seg *Segment) { seg.Last-- },
	} {
		fs := vfs.NewMem()
		w := newTestSegmentWriter(t, fs, -1)
		require.NoError(t, appendBatches(w, 1))
		require.NoError(t, w.Finalize())
		seg := requireSingleSegment(t, fs)
		encoded := readSegmentFile(t, fs, seg)[headerSize:]
		var h batchHeader
		require.True(t, h.decode(encoded, w.seed, headerSize))
		if change != nil {
			change(&h, &seg)
		}
		h.encode(encoded, w.seed)
		overwriteSegmentBytes(t, fs, seg, headerSize, encoded)

		r, err := OpenReader(fs, dir, seg, &cluster)
		require.NoError(t, err)
		_, err = r.Next()
		require.Equal(t, change != nil, dfs.Is(err, dfs.Corrupt), "%s: %v", name, err)
		if err != nil {
			_, again := r.Next()
			require.Same(t, err, again, name)
		}
		for _, offset := range []int64{-1, 0, seg.Size - batchHeaderSize + 1, math.MaxInt32} {
			_, err = r.ReadBatchAt(offset)
			require.ErrorContains(t, err, "there is no batch at offset")
		}
	}
}

// A record may contain the bytes of a batch header. In a torn tail, they must not pass for proof
// that the tail was synced.
func TestForgedSyncMarkerInTornTailIsIgnored(t *testing.T) {
	fs := vfs.NewMem()
	w := newTestSegmentWriter(t, fs, 1024)
	require.NoError(t, appendBatches(w, 1))
	at := w.Size() + 64
	forged := make([]byte, batchHeaderSize)
	(&batchHeader{first: 9, offset: at, syncMarker: at + 8}).encode(forged, w.seed)
	seg := requireSingleSegment(t, fs)
	overwriteSegmentBytes(t, fs, seg, at, forged)
	last, _, err := readWholeSegment(fs, seg)
	require.ErrorIs(t, err, ErrTorn)
	require.EqualValues(t, 2, last)
}
