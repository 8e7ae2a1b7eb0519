package fsimage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/internal/test/long"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { powercut.RunTestsWithSummary(m) }

const dir = "/img"

var cluster = dfs.ClusterInfo{ClusterID: "CID-1", PoolID: "BP-1", NamespaceID: 9, CTime: 5}

type sectionData map[string][][]byte

// sampleSections returns fsimage sections for tests, and the sections' names. They contain
// compressible, incompressible, empty and small chunks.
func sampleSections() (sectionData, []string) {
	rng := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 5000)
	for i := range noise {
		noise[i] = byte(rng.Uint32())
	}
	names := []string{"inodes", "blocks", "empty", "none"}
	s := sectionData{"inodes": nil, "blocks": {noise, []byte("small"), noise[:200]}, "empty": {{}}, "none": nil}
	for i := range 20 {
		s["inodes"] = append(s["inodes"], bytes.Repeat([]byte(fmt.Sprintf("inode %d ", i)), 300))
	}
	return s, names
}

func (s sectionData) toSections(names []string) []dfs.Section {
	var list []dfs.Section
	for _, name := range names {
		list = append(list, dfs.Section{Name: name, Write: func(emit func([]byte) error) error {
			var scratch []byte
			for _, c := range s[name] {
				// Reuse one buffer, to check that the image writer does not retain chunks.
				scratch = append(scratch[:0], c...)
				if err := emit(scratch); err != nil {
					return err
				}
			}
			return nil
		}})
	}
	return list
}

func readAllSections(r *Reader) (sectionData, error) {
	s := sectionData{}
	for _, name := range r.Sections() {
		s[name] = nil
		if err := r.Chunks(name, func(b []byte) error {
			s[name] = append(s[name], append([]byte{}, b...))
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func newTestImageInfo(tx dfs.TxID) Info {
	return Info{TxID: tx, Digest: dfs.Digest{1, byte(tx)}, Cluster: cluster}
}

func newMemFS(t testing.TB) *vfs.Mem {
	fs := vfs.NewMem()
	require.NoError(t, fs.MkdirAll(dir))
	return fs
}

func TestImageRoundTrip(t *testing.T) {
	want, names := sampleSections()
	for _, opt := range []WriteOptions{{}, {Parallel: 4}, {Raw: true}, {Raw: true, Parallel: 2}} {
		fs := newMemFS(t)
		result, err := Write(fs, dir, newTestImageInfo(42), want.toSections(names), opt)
		require.NoError(t, err)
		r, err := Open(fs, dir, ImageFileName(42), &cluster)
		require.NoError(t, err)
		require.Equal(t, newTestImageInfo(42), r.Info())
		require.Equal(t, names, r.Sections())
		require.Equal(t, result.Bytes, r.Size())
		require.EqualValues(t, 5205+10*2400+10*2700, result.Raw)
		got, err := readAllSections(r)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.NoError(t, r.Verify())

		var mu sync.Mutex
		parallel := make([][]byte, len(want["inodes"]))
		require.NoError(t, r.Parallel("inodes", func(i int, b []byte) error {
			mu.Lock()
			defer mu.Unlock()
			parallel[i] = append([]byte{}, b...)
			return nil
		}))
		require.Equal(t, want["inodes"], parallel)
		require.NoError(t, r.Chunks("missing", nil))
		require.NoError(t, r.Parallel("missing", nil))
		_, stored, raw := r.SectionSize("inodes")
		require.Equal(t, opt.Raw, stored == raw)
		boom := errors.New("boom")
		require.Equal(t, boom, r.Chunks("inodes", func([]byte) error { return boom }))
		require.Equal(t, boom, r.Parallel("inodes", func(int, []byte) error { return boom }))
		require.NoError(t, r.Close())
	}
}

func TestWriteErrors(t *testing.T) {
	fs := newMemFS(t)
	boom := errors.New("boom")
	for _, p := range []int{1, 3} {
		bad := []dfs.Section{{Name: "x", Write: func(emit func([]byte) error) error {
			if err := emit(make([]byte, 1000)); err != nil {
				return err
			}
			return boom
		}}}
		_, err := Write(fs, dir, newTestImageInfo(1), bad, WriteOptions{Parallel: p})
		require.ErrorIs(t, err, boom)
		huge := []dfs.Section{{Name: "x", Write: func(emit func([]byte) error) error { return emit(make([]byte, MaxChunk+1)) }}}
		_, err = Write(fs, dir, newTestImageInfo(1), huge, WriteOptions{Parallel: p})
		require.ErrorContains(t, err, "over the limit")
		fs.SetCapacity(100)
		want, names := sampleSections()
		_, err = Write(fs, dir, newTestImageInfo(1), want.toSections(names), WriteOptions{Parallel: p})
		require.ErrorIs(t, err, syscall.ENOSPC)
		fs.SetCapacity(0)
	}
	list, err := ListImages(fs, dir)
	require.NoError(t, err)
	require.Empty(t, list)
}

func overwriteFileBytes(t testing.TB, fs vfs.FS, name string, off int64, b []byte) {
	t.Helper()
	f, err := fs.OpenWrite(dir + "/" + name)
	require.NoError(t, err)
	_, err = f.WriteAt(b, off)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func verifyImage(fs vfs.FS, name string) error {
	r, err := Open(fs, dir, name, &cluster)
	if err != nil {
		return err
	}
	defer r.Close()
	return r.Verify()
}

// The reader detects a flipped byte anywhere in an fsimage, and truncation at any offset.
func TestCorruptionOfAnyByteIsDetected(t *testing.T) {
	want, names := sampleSections()
	fs := newMemFS(t)
	_, err := Write(fs, dir, newTestImageInfo(42), want.toSections(names), WriteOptions{})
	require.NoError(t, err)
	whole, err := vfs.ReadFile(fs, dir+"/"+ImageFileName(42), 1<<20)
	require.NoError(t, err)
	for i := 0; i < len(whole); i += long.CaseCountForConcurrencyTests(5, 1) {
		overwriteFileBytes(t, fs, ImageFileName(42), int64(i), []byte{whole[i] ^ 0x10})
		err := verifyImage(fs, ImageFileName(42))
		require.Error(t, err, "byte %d", i)
		if i >= len(imageMagic) {
			var c *CorruptError
			require.ErrorAs(t, err, &c, "byte %d", i)
			require.True(t, dfs.Is(err, dfs.Corrupt))
		}
		overwriteFileBytes(t, fs, ImageFileName(42), int64(i), whole[i:i+1])
	}
	for n := 0; n < len(whole); n += 7 {
		f, err := fs.OpenWrite(dir + "/" + ImageFileName(42))
		require.NoError(t, err)
		require.NoError(t, f.Truncate(int64(n)))
		require.NoError(t, f.Close())
		err = verifyImage(fs, ImageFileName(42))
		require.True(t, dfs.Is(err, dfs.Corrupt) || n < headerSize && errors.Is(err, ErrNotImage), "%d bytes: %v", n, err)
		overwriteFileBytes(t, fs, ImageFileName(42), 0, whole)
	}
	require.NoError(t, verifyImage(fs, ImageFileName(42)))
}

func TestOpenDistinguishesErrorKinds(t *testing.T) {
	want, names := sampleSections()
	fs := newMemFS(t)
	_, err := Write(fs, dir, newTestImageInfo(42), want.toSections(names), WriteOptions{})
	require.NoError(t, err)
	other := cluster
	other.PoolID = "BP-2"
	_, err = Open(fs, dir, ImageFileName(42), &other)
	var clusterErr *ClusterError
	require.ErrorAs(t, err, &clusterErr)
	require.ErrorContains(t, err, "BP-1")
	require.ErrorContains(t, err, "BP-2")

	require.NoError(t, fs.Rename(dir+"/"+ImageFileName(42), dir+"/"+ImageFileName(43)))
	_, err = Open(fs, dir, ImageFileName(43), nil)
	require.ErrorContains(t, err, "image of transaction 42")
	require.NoError(t, fs.Rename(dir+"/"+ImageFileName(43), dir+"/backup"))
	require.NoError(t, verifyImage(fs, "backup"), "only a name of the form fsimage_N must match the image's transaction")
	require.NoError(t, fs.Rename(dir+"/backup", dir+"/"+ImageFileName(42)))

	overwriteFileBytes(t, fs, ImageFileName(42), 8, []byte{7})
	_, err = Open(fs, dir, ImageFileName(42), nil)
	require.ErrorAs(t, err, new(*CorruptError), "the header has the checksum of this version")

	overwriteFileBytes(t, fs, ImageFileName(42), 12, []byte("next"))
	_, err = Open(fs, dir, ImageFileName(42), nil)
	var version *VersionError
	require.ErrorAs(t, err, &version)
	require.ErrorContains(t, err, ImageFileName(42)+": unsupported version 7")
	require.False(t, dfs.Is(err, dfs.Corrupt), "a newer format version must not be reported as corruption")

	overwriteFileBytes(t, fs, ImageFileName(42), 0, []byte{0})
	_, err = Open(fs, dir, ImageFileName(42), nil)
	require.ErrorIs(t, err, ErrNotImage)
	require.NotErrorAs(t, err, new(*CorruptError))
}

type failingReader struct{ bytes.Reader }

func (*failingReader) ReadAt([]byte, int64) (int, error) { return 0, syscall.EIO }

func TestReadErrorIsNotCorruption(t *testing.T) {
	_, err := newReader(&failingReader{}, 1000, "x")
	require.ErrorIs(t, err, syscall.EIO)
	require.False(t, dfs.Is(err, dfs.Corrupt))
}

func TestTruncationWhileOpenIsCorruption(t *testing.T) {
	_, err := newReader(bytes.NewReader(nil), 1000, "x")
	require.True(t, dfs.Is(err, dfs.Corrupt), err)
}

// failingRemoveFS is a file system whose Remove always fails.
type failingRemoveFS struct{ vfs.FS }

func (failingRemoveFS) Remove(string) error { return syscall.EROFS }

func TestPurgeOldAndQuarantineCorruptImages(t *testing.T) {
	want, names := sampleSections()
	fs := newMemFS(t)
	for tx := dfs.TxID(1); tx <= 5; tx++ {
		_, err := Write(fs, dir, newTestImageInfo(tx), want.toSections(names), WriteOptions{})
		require.NoError(t, err)
	}
	left, err := PurgeOldImages(failingRemoveFS{fs}, dir, 2)
	require.ErrorIs(t, err, syscall.EROFS)
	require.Len(t, left, 5, "what could not be removed is still there")
	left, err = PurgeOldImages(fs, dir, 2)
	require.NoError(t, err)
	require.EqualValues(t, 5, left[0].TxID)
	require.EqualValues(t, 4, left[1].TxID)
	left, err = PurgeOldImages(fs, dir, 0)
	require.NoError(t, err)
	require.Len(t, left, 1)

	for i, name := range []string{ImageFileName(5) + ".corrupt", ImageFileName(5) + ".corrupt.1"} {
		if i > 0 {
			_, err = Write(fs, dir, newTestImageInfo(5), want.toSections(names), WriteOptions{})
			require.NoError(t, err)
		}
		got, err := Quarantine(fs, dir, ImageFileName(5))
		require.NoError(t, err)
		require.Equal(t, name, got)
		_, err = fs.CrashClone(vfs.Choice{}).Stat(dir + "/" + got)
		require.NoError(t, err, "the quarantined file survives a power failure")
	}
	list, err := ListImages(fs, dir)
	require.NoError(t, err)
	require.Empty(t, list)
}

// A power failure at any point while an fsimage is written never leaves a partial image. The old
// image survives, and the new one is either complete or absent.
func TestCrashDuringWriteLeavesNoPartialImage(t *testing.T) {
	want, names := sampleSections()
	want["inodes"] = want["inodes"][:2]
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		acked := dfs.TxID(1)
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error {
				if err := fs.MkdirAll(dir); err != nil {
					return err
				}
				_, err := Write(fs, dir, newTestImageInfo(1), want.toSections(names), WriteOptions{})
				return err
			},
			Run: func(fs vfs.FS) error {
				for tx := dfs.TxID(2); tx < 5; tx++ {
					if _, err := Write(fs, dir, newTestImageInfo(tx), want.toSections(names), WriteOptions{}); err != nil {
						return err
					}
					acked = tx
					if _, err := PurgeOldImages(fs, dir, 2); err != nil {
						return err
					}
				}
				return nil
			},
			Recover: func(fs vfs.FS) error { return vfs.RemoveStaleTempFiles(fs, dir, namePrefix) },
			Check: func(fs vfs.FS) error {
				list, err := ListImages(fs, dir)
				if err != nil || len(list) == 0 {
					return fmt.Errorf("no image left: %w", err)
				}
				if list[0].TxID < acked {
					return fmt.Errorf("newest image is %d, acknowledged %d", list[0].TxID, acked)
				}
				for _, img := range list {
					if err := verifyImage(fs, img.Name); err != nil {
						return err
					}
				}
				return nil
			},
		}
	})
}

// Images written by earlier versions must stay readable. Do not change the golden files to make
// this test pass.
func TestGoldenImageStaysReadable(t *testing.T) {
	want, names := sampleSections()
	fs := newMemFS(t)
	_, err := Write(fs, dir, newTestImageInfo(42), want.toSections(names), WriteOptions{})
	require.NoError(t, err)
	written, err := vfs.ReadFile(fs, dir+"/"+ImageFileName(42), 1<<20)
	require.NoError(t, err)
	// Do not compare the new image with the golden file, because compressed output varies by zstd
	// version.
	golden.ReadOrCreateFrozenFile(t, fmt.Sprintf("testdata/v%d/%s", Version, ImageFileName(42)), written)
	r, err := Open(vfs.OS(), "testdata/v1", ImageFileName(42), &cluster)
	require.NoError(t, err)
	require.Equal(t, newTestImageInfo(42), r.Info())
	got, err := readAllSections(r)
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.NoError(t, r.Close())
}

// assembleImage returns an image of the given chunks and encoded index, with valid checksums.
func assembleImage(chunks, encodedIndex []byte) []byte {
	footer := encodeImageFooter(int64(headerSize+len(chunks)), encodedIndex)
	return slices.Concat(encodeImageHeader(), chunks, encodedIndex, footer)
}

func openImageBytes(image []byte) (*Reader, error) {
	return newReader(bytes.NewReader(image), int64(len(image)), "x")
}

// An index can have a valid checksum and still be wrong. It must account for every byte exactly
// once, and must not make the reader allocate more than the file justifies.
func TestInconsistentIndexIsCorrupt(t *testing.T) {
	data := make([]byte, 20)
	raw := func(offset, size int64) chunk { return chunk{Offset: headerSize + offset, Stored: size, Raw: size} }
	compressed := func(size int64, how uint8) chunk { return chunk{Offset: headerSize, Stored: 20, Raw: size, How: how} }
	encode := func(digestSize int, sections ...section) []byte {
		encoded, err := (&index{Digest: make([]byte, digestSize), Sections: sections}).encode()
		require.NoError(t, err)
		return encoded
	}
	indexOf := func(chunks ...chunk) []byte { return encode(16, section{Name: "a", Chunks: chunks}) }
	for _, valid := range [][]byte{indexOf(raw(5, 15), raw(5, 0), raw(0, 5)), indexOf(compressed(MaxChunk, storedZstd))} {
		_, err := openImageBytes(assembleImage(data, valid))
		require.NoError(t, err)
	}
	for name, invalid := range map[string][]byte{
		"trailing byte":         append(indexOf(raw(0, 20)), 0),
		"short digest":          encode(15, section{Chunks: []chunk{raw(0, 20)}}),
		"repeated section":      encode(16, section{Chunks: []chunk{raw(0, 20)}}, section{}),
		"gap before the index":  indexOf(raw(0, 19)),
		"gap between chunks":    indexOf(raw(0, 10), raw(11, 10)),
		"overlap with header":   indexOf(raw(-1, 21)),
		"overlap with index":    indexOf(raw(0, 21)),
		"lengths that overflow": indexOf(chunk{Offset: headerSize, Stored: math.MaxInt64, How: storedZstd}),
		"raw size differs":      indexOf(compressed(21, storedRaw)),
		"raw size too large":    indexOf(compressed(MaxChunk+1, storedZstd)),
		"raw size negative":     indexOf(compressed(-1, storedZstd)),
		"unknown compression":   indexOf(compressed(20, storedZstd+1)),
	} {
		_, err := openImageBytes(assembleImage(data, invalid))
		require.ErrorAs(t, err, new(*CorruptError), name)
	}

	data = newZstdEncoder().(*zstd.Encoder).EncodeAll(make([]byte, 1000), nil)
	for _, size := range []int64{999, 1000, MaxChunk} {
		c := chunk{Offset: headerSize, Stored: int64(len(data)), Raw: size, CRC: crc32.Checksum(data, protocol.Castagnoli), How: storedZstd}
		r, err := openImageBytes(assembleImage(data, indexOf(c)))
		require.NoError(t, err)
		require.Equal(t, size != 1000, dfs.Is(r.Verify(), dfs.Corrupt), "a chunk of 1000 bytes that claims %d", size)
	}
}

func TestFooterMustEndTheIndex(t *testing.T) {
	const fileSize = 100
	for _, c := range []struct {
		offset, length int64
		valid          bool
	}{{16, 52, true}, {68, 0, true}, {15, 53, false}, {69, -1, false}, {16, 51, false}, {16, 53, false}} {
		footer := encodeImageFooter(c.offset, nil)
		binary.LittleEndian.PutUint64(footer[8:], uint64(c.length))
		binary.LittleEndian.PutUint32(footer[20:], crc32.Checksum(footer[:20], protocol.Castagnoli))
		_, _, _, err := decodeImageFooter(footer, fileSize)
		require.Equal(t, c.valid, err == nil, "%+v", c)
	}
}

// Purging deletes what ListImages returns, so it must return nothing but images.
func TestOnlyImagesAreListed(t *testing.T) {
	fs := newMemFS(t)
	require.NoError(t, fs.MkdirAll(dir+"/"+ImageFileName(9)))
	for _, name := range []string{
		ImageFileName(0), ImageFileName(math.MaxUint64), ImageFileName(1) + CorruptSuffix, "0000000000000000002",
		"fsimage_3", "fsimage_00000000000000000004", "fsimage_+000000000000000005",
	} {
		require.NoError(t, fs.Publish(dir+"/"+name, func(io.Writer) error { return nil }))
	}
	images, err := ListImages(fs, dir)
	require.NoError(t, err)
	require.Equal(t, []Image{{Name: ImageFileName(math.MaxUint64), TxID: math.MaxUint64}, {Name: ImageFileName(0)}}, images)
}

// syncRecorder is a file that counts its syncs, of which the first returns firstError.
type syncRecorder struct {
	bytes.Buffer
	syncs      int
	firstError error
}

func (f *syncRecorder) Sync() error {
	if f.syncs++; f.syncs == 1 {
		return f.firstError
	}
	return nil
}

// A large image is synced while it is written. A failed sync may have dropped data, so it fails
// the image even if later syncs would succeed.
func TestLargeImageIsSyncedInParts(t *testing.T) {
	half := make([]byte, syncEvery/2)
	sections := sectionData{"a": {half, half, half, half, half}}.toSections([]string{"a"})
	for _, opt := range []WriteOptions{{Raw: true}, {Raw: true, Parallel: 3}} {
		var healthy syncRecorder
		_, err := encodeImage(&healthy, newTestImageInfo(1), sections, opt)
		require.NoError(t, err)
		require.Equal(t, 2, healthy.syncs)

		failing := syncRecorder{firstError: syscall.EIO}
		_, err = encodeImage(&failing, newTestImageInfo(1), sections, opt)
		require.ErrorIs(t, err, syscall.EIO)
		require.Equal(t, 1, failing.syncs)
	}
}

func FuzzDecode(f *testing.F) {
	want, names := sampleSections()
	fs := newMemFS(f)
	_, err := Write(fs, dir, newTestImageInfo(42), want.toSections(names), WriteOptions{})
	require.NoError(f, err)
	whole, err := vfs.ReadFile(fs, dir+"/"+ImageFileName(42), 1<<20)
	require.NoError(f, err)
	r, err := newReader(bytes.NewReader(whole), int64(len(whole)), "x")
	require.NoError(f, err)
	idx, err := r.index.encode()
	require.NoError(f, err)
	chunks := whole[headerSize : len(whole)-footerSize-len(idx)]
	f.Add(chunks, idx)
	f.Add([]byte{}, idx)
	f.Add([]byte("xx"), []byte{0x97, 1})
	// Compute valid checksums, so that fuzzed input gets past them to the decoder.
	f.Fuzz(func(t *testing.T, chunks, idx []byte) {
		r, err := openImageBytes(assembleImage(chunks, idx))
		if err != nil {
			require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
			return
		}
		if err := r.Verify(); err != nil {
			require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
		}
	})
}

func FuzzOpen(f *testing.F) {
	f.Add(encodeImageHeader())
	f.Add(append(encodeImageHeader(), encodeImageFooter(16, nil)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := newReader(bytes.NewReader(b), int64(len(b)), "x"); err == nil {
			_ = r.Verify()
		}
	})
}

// newBenchmarkSections returns fsimage sections of about the given size, with inode-like data.
func newBenchmarkSections(mib int) []dfs.Section {
	rng := rand.New(rand.NewPCG(3, 4))
	chunks := make([][]byte, 16)
	for k := range chunks {
		b := make([]byte, 0, 1<<20)
		for i := 0; len(b) < 1<<20-120; i++ {
			b = append(b, 0x9b, 0xcf)
			b = binary.BigEndian.AppendUint64(b, uint64(16385+i))
			b = fmt.Appendf(b, "\xb6part-%05d-%08x.parquet", i, rng.Uint32())
			b = binary.BigEndian.AppendUint64(append(b, 0xcf), 1_790_000_000_000+rng.Uint64N(1<<24))
			b = append(b, "\xa4hdfs\xaasupergroup\xcd\x01\xa4\x03\x93\xce"...)
			b = binary.BigEndian.AppendUint32(b, rng.Uint32())
			b = append(b, 0xcd, 0x03, 0xe9, 0xce)
			b = binary.BigEndian.AppendUint32(b, rng.Uint32())
		}
		chunks[k] = b
	}
	return []dfs.Section{{Name: "inodes", Write: func(emit func([]byte) error) error {
		for i := range mib {
			if err := emit(chunks[i%len(chunks)]); err != nil {
				return err
			}
		}
		return nil
	}}}
}

func BenchmarkWrite(b *testing.B) {
	for _, opt := range []WriteOptions{{}, {Parallel: 2}, {Raw: true}} {
		b.Run(fmt.Sprintf("parallel=%d,raw=%t", max(1, opt.Parallel), opt.Raw), func(b *testing.B) {
			d := b.TempDir()
			b.SetBytes(400 << 20)
			for range b.N {
				r, err := Write(vfs.OS(), d, newTestImageInfo(1), newBenchmarkSections(400), opt)
				require.NoError(b, err)
				b.ReportMetric(float64(r.Raw)/float64(r.Bytes), "ratio")
			}
		})
	}
}

func BenchmarkRead(b *testing.B) {
	d := b.TempDir()
	_, err := Write(vfs.OS(), d, newTestImageInfo(1), newBenchmarkSections(400), WriteOptions{Parallel: 2})
	require.NoError(b, err)
	b.SetBytes(400 << 20)
	for range b.N {
		r, err := Open(vfs.OS(), d, ImageFileName(1), &cluster)
		require.NoError(b, err)
		require.NoError(b, r.Verify())
		require.NoError(b, r.Close())
	}
}

// A large image is synced several times. A later sync does not make up for one that failed.
func TestEveryWriteErrorOfALargeImageIsReturned(t *testing.T) {
	sections := sectionData{"a": {make([]byte, syncEvery), {1}}}.toSections([]string{"a"})
	for _, parallel := range []int{1, 2} {
		for step := int64(1); ; step++ {
			fs := faultfs.New(newMemFS(t))
			var count atomic.Int64
			fs.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
				return op.IsMutation() && count.Add(1) == step
			}))
			opt := WriteOptions{Parallel: parallel, Raw: true}
			_, err := Write(fs, dir, newTestImageInfo(1), sections, opt)
			require.Equal(t, count.Load() >= step, err != nil, fs.TraceText())
			if err == nil {
				break
			}
		}
	}
}
