package fsimage

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"runtime"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// Info identifies an fsimage by its cluster, its last transaction and a hash of the saved state.
type Info struct {
	TxID    dfs.TxID   // last transaction included in the image
	Digest  dfs.Digest // hash of the state machine's state as of TxID
	Cluster dfs.ClusterInfo
}

// WriteOptions configures Write. The zero value is valid.
type WriteOptions struct {
	// Parallel is the number of goroutines that compress chunks. 0 means 1: all work runs on the
	// caller's goroutine, which leaves the other CPUs free to serve requests.
	Parallel int
	// Raw disables the compression of chunks.
	Raw bool
}

// Result holds the sizes of an image that Write produced.
type Result struct {
	Bytes int64 // size of the image file
	Raw   int64 // bytes of all chunks before compression
}

// syncEvery is how many bytes of an image are written between fsync calls. Without these calls, an
// edit log fsync on the same disk could have to wait until the whole image is flushed.
const syncEvery = 4 << 20

// Write atomically creates or replaces the image for info.TxID in dir.
func Write(fs vfs.FS, dir string, info Info, sections []dfs.Section, opt WriteOptions) (Result, error) {
	var result Result
	name := path.Join(dir, ImageFileName(info.TxID))
	err := fs.Publish(name, func(w io.Writer) (err error) {
		result, err = encodeImage(w, info, sections, opt)
		return err
	})
	if err != nil {
		return Result{}, fmt.Errorf("fsimage: write %s: %w", name, err)
	}
	return result, nil
}

// writer holds the state of writing one image. Chunks are compressed by worker goroutines, or by
// the caller if WriteOptions.Parallel is 1. The mutex serializes writes to the file.
type writer struct {
	opt      WriteOptions
	encoders sync.Pool // pool of *zstd.Encoder

	mu     sync.Mutex // guards the fields below, and the order of bytes in the file
	out    *bufio.Writer
	syncer interface{ Sync() error } // syncs the image file; nil if the file does not support that
	synced int64
	end    int64
	raw    int64
	err    error // first error; nothing is written after it
}

func encodeImage(file io.Writer, info Info, sections []dfs.Section, opt WriteOptions) (Result, error) {
	opt.Parallel = max(1, opt.Parallel)
	w := &writer{opt: opt, out: bufio.NewWriterSize(file, 64<<10), encoders: sync.Pool{New: newZstdEncoder}}
	w.syncer, _ = file.(interface{ Sync() error })

	if _, err := w.out.Write(encodeImageHeader()); err != nil {
		return Result{}, err
	}
	w.end = headerSize

	imageIndex := index{
		TxID:      uint64(info.TxID),
		Digest:    info.Digest[:],
		ClusterID: info.Cluster.ClusterID,
		PoolID:    info.Cluster.PoolID,
		Namespace: info.Cluster.NamespaceID,
		CTime:     info.Cluster.CTime,
		Sections:  make([]section, len(sections)),
	}
	if err := w.writeSections(sections, imageIndex.Sections); err != nil {
		return Result{}, err
	}

	// The index comes last, because the offsets of the chunks are known only now.
	encodedIndex, err := imageIndex.encode()
	if err != nil {
		return Result{}, err
	}
	for _, b := range [][]byte{encodedIndex, encodeImageFooter(w.end, encodedIndex)} {
		if _, err := w.out.Write(b); err != nil {
			return Result{}, err
		}
	}
	return Result{Bytes: w.end + int64(len(encodedIndex)) + footerSize, Raw: w.raw}, w.out.Flush()
}

// writeSections writes an fsimage's sections one after another. Writing them concurrently would
// gain little, because a single section makes up nearly all of an image.
func (w *writer) writeSections(sections []dfs.Section, indexEntries []section) error {
	for i, s := range sections {
		indexEntries[i].Name = s.Name
		if err := w.writeSection(s, &indexEntries[i]); err != nil {
			return err
		}
	}
	return nil
}

// writeSection writes one section. The index lists chunks in the order they were emitted; the file
// holds them in the order their compression finished.
func (w *writer) writeSection(s dfs.Section, indexEntry *section) error {
	var workers errgroup.Group
	workers.SetLimit(w.opt.Parallel)
	var mu sync.Mutex // guards the section's chunk list while workers run
	store := func(i int, b []byte) error {
		c, err := w.compressAndWriteChunk(b)
		if err != nil {
			return err
		}
		mu.Lock()
		indexEntry.Chunks[i] = c
		mu.Unlock()
		return nil
	}

	err := s.Write(func(b []byte) error {
		if len(b) > MaxChunk {
			return fmt.Errorf("chunk of %d bytes in section %s is over the limit of %d",
				len(b), s.Name, MaxChunk)
		}

		mu.Lock()
		i := len(indexEntry.Chunks)
		indexEntry.Chunks = append(indexEntry.Chunks, chunk{})
		mu.Unlock()
		if w.opt.Parallel == 1 {
			return store(i, b)
		}

		// The section may reuse b as soon as this function returns.
		owned := buffers.Get().(*[]byte)
		*owned = append((*owned)[:0], b...)
		// Block until a compression worker is free. This limits the chunks held in memory.
		workers.Go(func() error {
			defer buffers.Put(owned)
			return store(i, *owned)
		})
		return w.firstError()
	})

	_ = workers.Wait() // the error is saved and returned once all workers have finished
	if err == nil {
		err = w.firstError()
	}
	return err
}

func (w *writer) firstError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// yieldSleep is how long the image writer sleeps before each large chunk, to let RPC handlers run.
// The writer then also calls runtime.Gosched. Both are needed: handlers waited up to 100 ms without
// the sleep, up to 15 ms without Gosched, and up to 9 ms with both.
const yieldSleep = 50 * time.Microsecond

// yieldChunkSize is a threshold in bytes. Before writing a chunk at least this large, the image
// writer yields the CPU to other goroutines.
const yieldChunkSize = 16 << 10

// compressAndWriteChunk compresses and writes one chunk. In single-goroutine mode it first yields
// the CPU to goroutines that serve requests.
func (w *writer) compressAndWriteChunk(data []byte) (chunk, error) {
	if w.opt.Parallel == 1 && len(data) >= yieldChunkSize {
		time.Sleep(yieldSleep)
		runtime.Gosched()
	}

	stored, how := data, uint8(storedRaw)
	if !w.opt.Raw && len(data) >= 128 {
		packed := buffers.Get().(*[]byte)
		defer buffers.Put(packed)
		encoder := w.encoders.Get().(*zstd.Encoder)
		*packed = encoder.EncodeAll(data, (*packed)[:0])
		w.encoders.Put(encoder)

		// Store the chunk uncompressed unless compression saves at least 1/16.
		if len(*packed) < len(data)-len(data)/16 {
			stored, how = *packed, storedZstd
		}
	}

	entry := chunk{
		Stored: int64(len(stored)),
		Raw:    int64(len(data)),
		CRC:    crc32.Checksum(stored, protocol.Castagnoli),
		How:    how,
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return entry, w.err
	}
	entry.Offset = w.end
	_, w.err = w.out.Write(stored)
	if w.err != nil {
		return entry, w.err
	}
	w.end += entry.Stored
	w.raw += entry.Raw

	if w.syncer != nil && w.end-w.synced >= syncEvery {
		w.synced = w.end
		w.err = w.syncer.Sync()
	}
	return entry, w.err
}

// buffers pools byte slices across chunks and images. Their contents are undefined.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// newZstdEncoder creates a zstd encoder. Each image writer has its own pool of encoders, because
// they contain channels, which tests cannot share between synctest bubbles.
func newZstdEncoder() any {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))
	if err != nil {
		panic("fsimage: zstd: " + err.Error()) // unreachable: the encoder options are constants
	}
	return e
}

// newZstdDecoder creates a zstd decoder whose output is limited to MaxChunk bytes.
func newZstdDecoder() any {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxChunk))
	if err != nil {
		panic("fsimage: zstd: " + err.Error()) // unreachable: the decoder options are constants
	}
	return d
}
