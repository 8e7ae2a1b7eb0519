package workload

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// readFunc reads some bytes of an open file. It returns their offset, and the bytes that it got
// even if there is an error.
type readFunc func(*client.File) (offset int, data []byte, err error)

func readAll(f *client.File) (int, []byte, error) {
	data, err := io.ReadAll(f)
	return 0, data, err
}

// observeFile opens and reads path, and returns its existence, size and bytes. A missing file is
// not an error. On error it returns the partial result, or nil if the open failed.
func observeFile(ctx context.Context, c *client.Client, path string,
	read readFunc) (*observation, error) {
	f, err := c.Open(ctx, path)
	if dfs.Is(err, dfs.NotFound) {
		return &observation{}, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	seen := &observation{exists: true, size: int(f.Size())}
	seen.offset, seen.data, err = read(f)
	return seen, err
}

// readAndCheck reads f and reports a violation if the result matches none of f's possible states.
func (w *Workload) readAndCheck(ctx context.Context, c *client.Client, f *file,
	read readFunc) error {
	active := w.oracle.beginRead(f)
	seen, err := observeFile(ctx, c, f.path, read)
	w.recordViolation(w.oracle.endRead(active, seen))
	if seen != nil {
		w.addByteCounts(0, len(seen.data))
	}
	return err
}

// readAllAndCheck reads all of f, and checks that the read does not end before the file does.
func (w *Workload) readAllAndCheck(ctx context.Context, c *client.Client, f *file) error {
	return w.readAndCheck(ctx, c, f, func(in *client.File) (int, []byte, error) {
		_, data, err := readAll(in)
		if err == nil && int64(len(data)) < in.Size() {
			w.recordViolation(newViolation(Wrong, f.path, "a read ended after %d of %d bytes",
				len(data), in.Size()))
		}
		return 0, data, err
	})
}

// pickToRead returns a file to read, and creates one if there is none.
func (r *opRun) pickToRead(ctx context.Context) (*file, error) {
	f := r.w.oracle.pickToRead(r.rng)
	if f == nil {
		return r.claimOrCreateFile(ctx, isAnyFile)
	}
	r.setResultPath(f.dir, f.path)
	return f, nil
}

func (r *opRun) readWholeFile(ctx context.Context) error {
	f, err := r.pickToRead(ctx)
	if err != nil {
		return err
	}
	return r.w.readAllAndCheck(ctx, r.client, f)
}

func (r *opRun) readRange(ctx context.Context) error {
	f, err := r.pickToRead(ctx)
	if err != nil {
		return err
	}

	return r.w.readAndCheck(ctx, r.client, f, func(in *client.File) (int, []byte, error) {
		size := int(in.Size())
		if size == 0 {
			return 0, nil, nil
		}
		offset := r.rng.IntN(size)
		data := make([]byte, 1+r.rng.IntN(size-offset))
		n, err := in.ReadAt(data, int64(offset))
		return offset, data[:n], err
	})
}

func (r *opRun) checkFileChecksum(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, func(f *file) bool { return isClosed(f) && len(f.state.data) > 0 })
	if err != nil {
		return err
	}
	sum, err := r.client.CompositeChecksum(ctx, f.path)
	if err != nil {
		return err
	}

	want := crc32.Checksum(f.state.data, protocol.Castagnoli)
	if binary.BigEndian.Uint32(sum.Value) != want {
		r.w.recordViolation(newViolation(Wrong, f.path, "has the CRC %x, not %08x", sum.Value, want))
	}
	return nil
}
