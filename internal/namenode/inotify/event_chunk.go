package inotify

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// chunk holds the encoded events of consecutive transactions, one record per transaction. It is
// append-only, so a copy of the struct taken under Log.mu may be read without that lock.
type chunk struct {
	first dfs.TxID
	count int
	data  []byte // per transaction: uvarint length, then the record
}

func (c *chunk) lastTxID() dfs.TxID { return c.first + dfs.TxID(c.count) - 1 }

func (c *chunk) appendRecord(rec []byte) {
	c.data = binary.AppendUvarint(c.data, uint64(len(rec)))
	c.data = append(c.data, rec...)
	c.count++
}

// recordsFrom returns an iterator over each transaction's encoded events, starting at tx.
func (c *chunk) recordsFrom(tx dfs.TxID) func(yield func(dfs.TxID, []byte) bool) {
	return func(yield func(dfs.TxID, []byte) bool) {
		data := c.data
		for at := c.first; at <= c.lastTxID(); at++ {
			n, w := binary.Uvarint(data) // no error check: decodeChunk has validated the lengths
			end := w + int(n)
			if at >= tx && !yield(at, data[w:end:end]) {
				return
			}
			data = data[end:]
		}
	}
}

// A chunk file contains: magic, first transaction ID, transaction count, length-prefixed cluster
// ID, the chunk's data, and a CRC32C of all that. Numbers are uvarints and the checksum is little
// endian. See docs/contributing/formats/changes.md.
const (
	magic       = "RDTCHNG1"
	filePrefix  = "changes_"
	maxFileSize = 2*dfs.MaxRecord + chunkSize
)

func chunkFileName(first, last dfs.TxID) string {
	return fmt.Sprintf("%s%019d-%019d", filePrefix, uint64(first), uint64(last))
}

// txRange is the inclusive range of transactions in a chunk file, as given by its name.
type txRange struct{ first, last dfs.TxID }

func parseChunkFileName(name string) (s txRange, ok bool) {
	rest, found := strings.CutPrefix(name, filePrefix)
	a, b, _ := strings.Cut(rest, "-")
	first, err1 := strconv.ParseUint(a, 10, 64)
	last, err2 := strconv.ParseUint(b, 10, 64)
	s = txRange{dfs.TxID(first), dfs.TxID(last)}
	return s, found && err1 == nil && err2 == nil && first > 0 && last >= first && chunkFileName(s.first, s.last) == name
}

func (c *chunk) encode(clusterID string) []byte {
	b := make([]byte, 0, len(magic)+2*binary.MaxVarintLen64+1+len(clusterID)+len(c.data)+crc32.Size)
	b = append(b, magic...)
	b = binary.AppendUvarint(b, uint64(c.first))
	b = binary.AppendUvarint(b, uint64(c.count))
	b = binary.AppendUvarint(b, uint64(len(clusterID)))
	b = append(append(b, clusterID...), c.data...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli))
}

func corruptChunkErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Corrupt, "changes: "+format, args...)
}

// decodeChunk parses and validates a chunk file. The returned chunk aliases b.
func decodeChunk(b []byte) (c *chunk, cluster string, err error) {
	if len(b) < len(magic)+crc32.Size || string(b[:len(magic)]) != magic {
		return nil, "", corruptChunkErrorf("not an inotify event file (wrong magic)")
	}
	body, sum := b[:len(b)-crc32.Size], binary.LittleEndian.Uint32(b[len(b)-crc32.Size:])
	if got := crc32.Checksum(body, protocol.Castagnoli); got != sum {
		return nil, "", corruptChunkErrorf("the file's checksum is %08x, computed %08x", sum, got)
	}
	body = body[len(magic):]
	var head [3]uint64
	for i := range head {
		v, w := binary.Uvarint(body)
		if w <= 0 {
			return nil, "", corruptChunkErrorf("the file's header is truncated")
		}
		head[i], body = v, body[w:]
	}
	// Each transaction takes at least one byte of the body.
	if head[0] == 0 || head[2] > uint64(len(body)) || head[1] > uint64(len(body))-head[2] {
		return nil, "", corruptChunkErrorf("the file's header has %d transactions starting at %d", head[1], head[0])
	}
	c = &chunk{first: dfs.TxID(head[0]), count: int(head[1]), data: body[head[2]:]}
	rest := c.data
	for range c.count {
		n, w := binary.Uvarint(rest)
		if w <= 0 || n > uint64(len(rest)-w) {
			return nil, "", corruptChunkErrorf("a record extends past the end of the file")
		}
		rest = rest[w+int(n):]
	}
	if len(rest) > 0 {
		return nil, "", corruptChunkErrorf("%d trailing bytes", len(rest))
	}
	return c, string(body[:head[2]]), nil
}

// readChunkFile reads a chunk file and checks that it matches its name and the cluster.
func readChunkFile(fs vfs.FS, name string, s txRange, clusterID string) (*chunk, error) {
	b, err := vfs.ReadFile(fs, name, maxFileSize)
	if err != nil {
		return nil, fmt.Errorf("changes: %w", err)
	}
	c, fileCluster, err := decodeChunk(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if fileCluster != clusterID || c.first != s.first || c.lastTxID() != s.last {
		return nil, corruptChunkErrorf("%s holds transactions %d to %d of cluster %s", name, c.first, c.lastTxID(), fileCluster)
	}
	return c, nil
}
