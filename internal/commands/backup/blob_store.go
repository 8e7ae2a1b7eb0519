package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
)

// blobStore stores the contents of each backed-up file as a blob: a file named after its SHA-256.
// It is safe for concurrent use.
type blobStore struct {
	s store
	// progressInterval is the number of bytes after which a file copy saves its progress, so that
	// it can be resumed. Files longer than this are called large.
	progressInterval int64
	tempSeq          atomic.Int64 // counter for temporary file names
	files            atomic.Int64 // number of files copied
	bytes            atomic.Int64

	mu           sync.Mutex
	unsyncedDirs map[string]bool // directories with new entries that are not yet durable
}

var buffers = sync.Pool{New: func() any { return new([1 << 20]byte) }}

// blobFileName returns the name under which file contents with the given SHA-256 are stored.
func blobFileName(sha256Hex string) string { return "data/" + sha256Hex[:2] + "/" + sha256Hex }

// sourceError wraps an error from reading the source, as opposed to writing the backup.
type sourceError struct{ error }

func (s *sourceError) Unwrap() error { return s.error }

// sourceReader wraps the read errors of its Reader in sourceError.
type sourceReader struct{ io.Reader }

func (s sourceReader) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = &sourceError{err}
	}
	return n, err
}

// storeFileContents stores a file's contents as a blob and returns their SHA-256 and CRC32C. The
// blob gets its final name only once it is complete and durable.
func (b *blobStore) storeFileContents(
	ctx context.Context, in io.ReadSeeker, inodeID uint64, length int64,
) (sha256Hex string, crc uint32, err error) {
	blob, err := b.startCopy(ctx, inodeID, length)
	if err != nil || blob.sum != "" {
		return blob.sum, blob.sumCRC, err
	}

	resumedAt := blob.n
	err = blob.copyRemainingBytes(ctx, in, length)
	if closeErr := blob.out.Close(); err != nil || closeErr != nil {
		cleanupErr := blob.cleanUpAfterFailure(context.WithoutCancel(ctx), err, closeErr == nil)
		return "", 0, errors.Join(err, closeErr, cleanupErr)
	}

	sha256Hex = hex.EncodeToString(blob.sha.Sum(nil))
	name := blobFileName(sha256Hex)
	if err := b.s.mkdir(ctx, path.Dir(name)); err != nil {
		return "", 0, err
	}
	if err := b.s.rename(ctx, blob.name, name); err != nil {
		return "", 0, err
	}

	// blobStore.sync makes the rename durable, before a manifest file refers to the blob.
	b.mu.Lock()
	b.unsyncedDirs[path.Dir(name)] = true
	b.mu.Unlock()

	b.files.Add(1)
	b.bytes.Add(blob.n - resumedAt)
	if blob.large {
		err = blob.saveProgress(ctx, sha256Hex)
	}
	return sha256Hex, blob.crc.Sum32(), err
}

// hasBlob reports whether file contents with the given SHA-256 and length are already stored.
func (b *blobStore) hasBlob(ctx context.Context, sha256Hex string, length int64) (bool, error) {
	size, err := b.s.fileSize(ctx, blobFileName(sha256Hex))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && size == length, err
}

// sync makes all file contents stored so far durable.
func (b *blobStore) sync(ctx context.Context) error {
	b.mu.Lock()
	dirs := b.unsyncedDirs
	b.unsyncedDirs = map[string]bool{}
	b.mu.Unlock()

	for dir := range dirs {
		if err := b.s.sync(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}
