package fsimage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// Reader reads one fsimage. It implements dfs.SectionSource and is safe for concurrent use.
type Reader struct {
	file   io.ReaderAt
	closer io.Closer
	name   string // full path, for error messages
	size   int64
	index  *index
	byName map[string]int

	decoders sync.Pool // pool of *zstd.Decoder
}

// Open opens the named fsimage in dir and reads its index of chunks. It checks that the chunks
// leave no gaps in the file; their contents are verified only when read. If want is not nil, the
// image must belong to that cluster.
//
// The errors are ErrNotImage, *VersionError, *CorruptError, *ClusterError, or the file system's
// own.
func Open(fs vfs.FS, dir, name string, want *dfs.ClusterInfo) (*Reader, error) {
	full := path.Join(dir, name)
	file, err := fs.Open(full)
	if err != nil {
		return nil, fmt.Errorf("fsimage: %w", err)
	}

	size, err := file.Size()
	var r *Reader
	if err == nil {
		r, err = newReader(file, size, full)
	}
	if err == nil && want != nil && r.Info().Cluster != *want {
		err = &ClusterError{Image: full, Got: r.Info().Cluster, Want: *want}
	}
	namedTxID, hasImageName := ParseImageFileName(name)
	if err == nil && hasImageName && namedTxID != r.Info().TxID {
		err = &CorruptError{
			Image:  full,
			Offset: size,
			Err:    corruptionErrorf("index belongs to the image of transaction %d", r.Info().TxID),
		}
	}
	if err != nil {
		_ = file.Close() // closing a read-only file cannot lose data
		return nil, err
	}

	r.closer = file
	return r, nil
}

func newReader(file io.ReaderAt, size int64, name string) (*Reader, error) {
	r := &Reader{file: file, name: name, size: size, decoders: sync.Pool{New: newZstdDecoder}}
	corruptAt := func(at int64, err error) error { return &CorruptError{Image: name, Offset: at, Err: err} }

	head := make([]byte, min(size, headerSize))
	if err := vfs.ReadFull(file, head, 0); err != nil {
		return nil, r.wrapReadError(0, err)
	}
	var version *VersionError
	switch err := decodeImageHeader(head); {
	case err == nil:
	case errors.Is(err, ErrNotImage):
		return nil, fmt.Errorf("%s: %w", name, err)
	case errors.As(err, &version):
		version.Image = name
		return nil, version
	default:
		return nil, corruptAt(0, err)
	}

	if size < headerSize+footerSize {
		return nil, corruptAt(size, corruptionErrorf("the file was truncated"))
	}
	foot := make([]byte, footerSize)
	if err := vfs.ReadFull(file, foot, size-footerSize); err != nil {
		return nil, r.wrapReadError(size-footerSize, err)
	}
	at, length, sum, err := decodeImageFooter(foot, size)
	if err != nil {
		return nil, corruptAt(size-footerSize, err)
	}

	idx := make([]byte, length)
	if err := vfs.ReadFull(file, idx, at); err != nil {
		return nil, r.wrapReadError(at, err)
	}
	if got := crc32.Checksum(idx, protocol.Castagnoli); got != sum {
		return nil, corruptAt(at, corruptionErrorf("index checksum is %08x, computed %08x", sum, got))
	}
	r.index, err = decodeSectionIndex(idx, at)
	if err != nil {
		return nil, corruptAt(at, err)
	}

	r.byName = make(map[string]int, len(r.index.Sections))
	for i, s := range r.index.Sections {
		r.byName[s.Name] = i
	}
	return r, nil
}

// Info returns the image's last transaction ID, the hash of the state after that transaction, and
// the identity of the cluster.
func (r *Reader) Info() Info { return r.index.imageInfo() }

// Size returns the size of the image file in bytes.
func (r *Reader) Size() int64 { return r.size }

// Sections returns the section names in the order they were written.
func (r *Reader) Sections() []string {
	names := make([]string, len(r.index.Sections))
	for i, s := range r.index.Sections {
		names[i] = s.Name
	}
	return names
}

// SectionSize returns a section's number of chunks and its stored and uncompressed bytes.
func (r *Reader) SectionSize(name string) (chunks int, storedBytes, uncompressedBytes int64) {
	for _, c := range r.sectionChunks(name) {
		storedBytes += c.Stored
		uncompressedBytes += c.Raw
	}
	return len(r.sectionChunks(name)), storedBytes, uncompressedBytes
}

func (r *Reader) sectionChunks(name string) []chunk {
	if i, ok := r.byName[name]; ok {
		return r.index.Sections[i].Chunks
	}
	return nil
}

// Chunks calls fn with each chunk of a section, in order. It implements dfs.SectionSource.
func (r *Reader) Chunks(name string, fn func(chunk []byte) error) error {
	bufs := newChunkBuffers()
	defer bufs.returnToPool()
	for i := range r.sectionChunks(name) {
		data, err := r.readAndDecompressChunk(name, i, bufs)
		if err == nil {
			err = fn(data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Parallel calls fn concurrently for the chunks of a section, on up to GOMAXPROCS goroutines.
func (r *Reader) Parallel(name string, fn func(index int, chunk []byte) error) error {
	var group errgroup.Group
	var next atomic.Int64
	var failed atomic.Bool
	numChunks := len(r.sectionChunks(name))

	for range min(numChunks, runtime.GOMAXPROCS(0)) {
		group.Go(func() error {
			bufs := newChunkBuffers()
			defer bufs.returnToPool()
			for !failed.Load() {
				i := int(next.Add(1)) - 1
				if i >= numChunks {
					return nil
				}

				data, err := r.readAndDecompressChunk(name, i, bufs)
				if err == nil {
					err = fn(i, data)
				}
				if err != nil {
					failed.Store(true)
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// Verify reads and checks every chunk of every section.
func (r *Reader) Verify() error {
	for _, name := range r.Sections() {
		if err := r.Parallel(name, func(int, []byte) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the file.
func (r *Reader) Close() error { return r.closer.Close() }

// chunkBuffers holds the buffers that one goroutine uses to load chunks.
type chunkBuffers struct {
	stored, raw *[]byte
}

func newChunkBuffers() chunkBuffers {
	return chunkBuffers{stored: buffers.Get().(*[]byte), raw: buffers.Get().(*[]byte)}
}

func (b chunkBuffers) returnToPool() {
	buffers.Put(b.stored)
	buffers.Put(b.raw)
}

// readAndDecompressChunk reads chunk i of the named section into the given buffers, verifies its
// checksum and decompresses it.
func (r *Reader) readAndDecompressChunk(sectionName string, i int, bufs chunkBuffers) ([]byte, error) {
	entry := r.sectionChunks(sectionName)[i]
	corruptChunk := func(err error) error {
		return &CorruptError{Image: r.name, Section: sectionName, Chunk: i, Offset: entry.Offset, Err: err}
	}

	// The allocation is safe, because Open has checked that the chunk fits in the file.
	*bufs.stored = resizeBuffer(*bufs.stored, int(entry.Stored))
	if err := vfs.ReadFull(r.file, *bufs.stored, entry.Offset); err != nil {
		return nil, r.wrapReadError(entry.Offset, err)
	}
	if got := crc32.Checksum(*bufs.stored, protocol.Castagnoli); got != entry.CRC {
		return nil, corruptChunk(corruptionErrorf("checksum is %08x, computed %08x", entry.CRC, got))
	}
	if entry.How == storedRaw {
		return *bufs.stored, nil
	}

	// A corrupt index could claim a huge uncompressed size, so cap the initial buffer; DecodeAll
	// grows it if needed.
	*bufs.raw = resizeBuffer(*bufs.raw, int(min(entry.Raw, 64*entry.Stored)))
	decoder := r.decoders.Get().(*zstd.Decoder)
	data, err := decoder.DecodeAll(*bufs.stored, (*bufs.raw)[:0])
	r.decoders.Put(decoder)
	if err != nil {
		return nil, corruptChunk(corruptionErrorf("decompress: %v", err))
	}

	*bufs.raw = data
	if int64(len(data)) != entry.Raw {
		return nil, corruptChunk(corruptionErrorf("decompresses to %d bytes instead of %d", len(data), entry.Raw))
	}
	return data, nil
}

func resizeBuffer(b []byte, n int) []byte {
	if cap(b) < n {
		return make([]byte, n)
	}
	return b[:n]
}

func (r *Reader) wrapReadError(offset int64, err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) { // the file has shrunk since it was opened
		err = corruptionErrorf("the file was truncated")
		return &CorruptError{Image: r.name, Offset: offset, Err: err}
	}
	return fmt.Errorf("fsimage: read %s at %d: %w", r.name, offset, vfs.StripPath(err))
}
