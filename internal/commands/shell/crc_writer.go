package shell

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"os"
)

// crcWriter writes a local file together with the .crc file of Hadoop's LocalFileSystem: "crc", a
// zero byte, the chunk size as a big-endian uint32, then the CRC32 of each chunk.
type crcWriter struct {
	data, sums *os.File
	crc        uint32
	n          int    // bytes in the current chunk
	buf        []byte // checksums not yet written
}

// crcChunkSize is Hadoop's default number of bytes per checksum.
const crcChunkSize = 512

func (w *crcWriter) Write(p []byte) (int, error) {
	n, err := w.data.Write(p)
	for rest := p[:n]; len(rest) > 0; {
		taken := min(len(rest), crcChunkSize-w.n)
		w.crc = crc32.Update(w.crc, crc32.IEEETable, rest[:taken])
		rest = rest[taken:]
		w.n += taken
		if w.n == crcChunkSize {
			w.endChunk()
		}
	}

	if err == nil && len(w.buf) > 32<<10 {
		_, err = w.sums.Write(w.buf)
		w.buf = w.buf[:0]
	}
	return n, err
}

func (w *crcWriter) endChunk() {
	w.buf = binary.BigEndian.AppendUint32(w.buf, w.crc)
	w.crc, w.n = 0, 0
}

// Close flushes the checksums, closes both files and returns the first error.
func (w *crcWriter) Close() error {
	if w.n > 0 {
		w.endChunk()
	}
	_, err := w.sums.Write(w.buf)
	for _, f := range []*os.File{w.sums, w.data} {
		err = cmp.Or(err, f.Close())
	}
	return err
}
