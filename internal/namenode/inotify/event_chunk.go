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
		for current := c.first; current <= c.lastTxID(); current++ {
			length, prefixLen := binary.Uvarint(data) // no error check: decodeChunk has validated the lengths
			end := prefixLen + int(length)
			if current >= tx && !yield(current, data[prefixLen:end:end]) {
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

func parseChunkFileName(name string) (span txRange, ok bool) {
	rest, hasPrefix := strings.CutPrefix(name, filePrefix)
	firstText, lastText, _ := strings.Cut(rest, "-")
	first, firstErr := strconv.ParseUint(firstText, 10, 64)
	last, lastErr := strconv.ParseUint(lastText, 10, 64)

	span = txRange{dfs.TxID(first), dfs.TxID(last)}
	isParsed := hasPrefix && firstErr == nil && lastErr == nil
	return span, isParsed && first > 0 && last >= first && chunkFileName(span.first, span.last) == name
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
	body := b[:len(b)-crc32.Size]
	sum := binary.LittleEndian.Uint32(b[len(b)-crc32.Size:])
	if got := crc32.Checksum(body, protocol.Castagnoli); got != sum {
		return nil, "", corruptChunkErrorf("the file's checksum is %08x, computed %08x", sum, got)
	}

	body = body[len(magic):]
	var head [3]uint64
	for i := range head {
		field, width := binary.Uvarint(body)
		if width <= 0 {
			return nil, "", corruptChunkErrorf("the file's header is truncated")
		}
		head[i], body = field, body[width:]
	}

	first, count, clusterLen := head[0], head[1], head[2]
	// Each transaction takes at least one byte of the body.
	if first == 0 || clusterLen > uint64(len(body)) || count > uint64(len(body))-clusterLen {
		return nil, "", corruptChunkErrorf("the file's header has %d transactions starting at %d", count, first)
	}

	// Validate the lengths of the records here, so that recordsFrom need not.
	c = &chunk{first: dfs.TxID(first), count: int(count), data: body[clusterLen:]}
	rest := c.data
	for range c.count {
		length, prefixLen := binary.Uvarint(rest)
		if prefixLen <= 0 || length > uint64(len(rest)-prefixLen) {
			return nil, "", corruptChunkErrorf("a record extends past the end of the file")
		}
		rest = rest[prefixLen+int(length):]
	}
	if len(rest) > 0 {
		return nil, "", corruptChunkErrorf("%d trailing bytes", len(rest))
	}
	return c, string(body[:clusterLen]), nil
}

// readChunkFile reads a chunk file and checks that it matches its name and the cluster.
func readChunkFile(fs vfs.FS, name string, span txRange, clusterID string) (*chunk, error) {
	b, err := vfs.ReadFile(fs, name, maxFileSize)
	if err != nil {
		return nil, fmt.Errorf("changes: %w", err)
	}
	c, fileCluster, err := decodeChunk(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	if fileCluster != clusterID || c.first != span.first || c.lastTxID() != span.last {
		return nil, corruptChunkErrorf("%s holds transactions %d to %d of cluster %s",
			name, c.first, c.lastTxID(), fileCluster)
	}
	return c, nil
}
