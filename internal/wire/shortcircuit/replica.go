package shortcircuit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

const (
	// maxFiles is the most descriptors that a response carries.
	maxFiles = 2
	// A meta file starts with its version (2 bytes), the checksum type (1) and the chunk size (4).
	metaVersion    = 1
	metaHeaderSize = 7
)

// FileReceiver is an io.Reader for a response that carries descriptors, which a plain read from the
// socket would discard. The caller must close Files.
type FileReceiver struct {
	Conn  *net.UnixConn
	Files []*os.File
}

// ErrRefused indicates that a replica's files can't be used, although those of others may be.
var ErrRefused = errors.New("shortcircuit: the replica can't be read directly")

// Replica holds a replica's files in a client. It is safe for concurrent use.
type Replica struct {
	data, meta *os.File
	sum        datatransfer.Checksum
	received   fileState // of the data file
}

// fileState changes when a file is written, renamed or removed.
type fileState struct {
	size    int64
	links   uint64
	changed int64 // ctime in nanoseconds
}

// RequestReplica asks the DataNode for a replica's files. conn must be a Unix domain connection. It
// can be reused if the error is nil or ErrRefused.
func RequestReplica(conn *datatransfer.Conn, block datatransfer.BlockRef) (_ *Replica, err error) {
	req := &datatransfer.FDsRequest{Block: block, MaxFormat: datatransfer.ReplicaFormat}
	if err := conn.SendRequest(req); err != nil {
		return nil, err
	}

	receiver := &FileReceiver{Conn: conn.Net.(*net.UnixConn)}
	defer func() {
		if err != nil {
			closeFiles(receiver.Files...)
		}
	}()
	in := datatransfer.NewReader(receiver)
	defer in.ReleaseBuffer()

	resp, err := in.ReadResponse()
	switch {
	case err != nil:
		return nil, err
	case resp.Status == datatransfer.StatusUnsupported && resp.ReplicaFormat == 0:
		return nil, resp.Err() // the DataNode has the feature disabled
	case resp.Status != datatransfer.StatusSuccess:
		return nil, ErrRefused
	}

	// The descriptors arrive with one byte that follows the response.
	if _, err := in.ReadByte(); err != nil {
		return nil, err
	}
	if len(receiver.Files) != maxFiles {
		return nil, fmt.Errorf("shortcircuit: received %d descriptors", len(receiver.Files))
	}
	return newReplica(receiver.Files[0], receiver.Files[1])
}

func newReplica(data, meta *os.File) (*Replica, error) {
	var header [metaHeaderSize]byte
	if _, err := meta.ReadAt(header[:], 0); err != nil {
		return nil, ErrRefused
	}
	sum := datatransfer.Checksum{
		Type:     dfs.ChecksumType(header[2]),
		BytesPer: binary.BigEndian.Uint32(header[3:]),
	}
	isVerifiable := binary.BigEndian.Uint16(header[:]) == metaVersion &&
		sum.Validate() == nil && sum.Type != dfs.ChecksumNull
	if !isVerifiable {
		return nil, ErrRefused
	}

	state, err := statFile(data)
	if err != nil {
		return nil, err
	}
	return &Replica{data: data, meta: meta, sum: sum, received: state}, nil
}

// IsStale reports whether the DataNode has changed, moved, quarantined or deleted the replica. It
// takes the place of a slot, at the cost of one system call.
func (r *Replica) IsStale() bool {
	current, err := statFile(r.data)
	return err != nil || current != r.received || current.links == 0
}

// ReadRange returns the n verified bytes at offset off, in *buf, which it grows as needed. An error
// does not prove that the replica is corrupt, because it may be changing.
func (r *Replica) ReadRange(buf *[]byte, off, n int64) ([]byte, error) {
	if off+n > r.received.size {
		return nil, io.ErrUnexpectedEOF
	}

	// Checksums cover whole chunks, so widen the range to chunk boundaries.
	chunkSize := int64(r.sum.BytesPer)
	start := off - off%chunkSize
	end := min((off+n+chunkSize-1)/chunkSize*chunkSize, r.received.size)
	size := int(end - start)
	total := size + r.sum.Size(size)
	*buf = slices.Grow((*buf)[:0], total)
	data, sums := (*buf)[:size], (*buf)[size:total]

	if _, err := r.data.ReadAt(data, start); err != nil {
		return nil, fmt.Errorf("shortcircuit: data file: %w", err)
	}
	if _, err := r.meta.ReadAt(sums, metaHeaderSize+start/chunkSize*crc32.Size); err != nil {
		return nil, fmt.Errorf("shortcircuit: meta file: %w", err)
	}

	if bad := r.sum.Verify(sums, data); bad >= 0 {
		return nil, fmt.Errorf("shortcircuit: checksum mismatch at %d", start+int64(bad))
	}
	return data[off-start:][:n], nil
}

// Close closes the files. No other call may be in progress.
func (r *Replica) Close() { closeFiles(r.data, r.meta) }

func closeFiles(files ...*os.File) {
	for _, f := range files {
		_ = f.Close() // closing a read-only file cannot lose data
	}
}
