package viewer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"

	"redoubt/dfs"
	"redoubt/vfs"
)

// metaHeaderLen is the size of the header of an HDFS block meta file. The header holds the version,
// the checksum type and the bytes per checksum, all big-endian. One checksum per chunk follows it.
const metaHeaderLen = 7

// dumpBlockMeta prints a meta file's checksums, and verifies them if the block file is present.
func (d *fileDumper) dumpBlockMeta() error {
	meta, err := vfs.ReadFile(vfs.OS(), filepath.Join(d.dir, d.name), 1<<30)
	if err != nil {
		return err
	}
	if len(meta) < metaHeaderLen {
		return dfs.Errorf(dfs.Corrupt, "%s: ends after %d bytes, inside its header", d.name, len(meta))
	}

	version := binary.BigEndian.Uint16(meta)
	chunkSize := binary.BigEndian.Uint32(meta[3:])
	checksumType := meta[2]
	tables := map[uint8]*crc32.Table{1: crc32.IEEETable, 2: crc32.MakeTable(crc32.Castagnoli)}
	switch {
	case version != 1:
		return dfs.Errorf(dfs.IncorrectVersion, "%s: unsupported version %d", d.name, version)
	case tables[checksumType] == nil || chunkSize == 0 || chunkSize > 1<<20:
		return dfs.Errorf(dfs.Corrupt, "%s: invalid checksum type %d over %d bytes",
			d.name, checksumType, chunkSize)
	case (len(meta)-metaHeaderLen)%4 != 0:
		return dfs.Errorf(dfs.Corrupt, "%s: ends inside a checksum, at offset %d",
			d.name, len(meta)-(len(meta)-metaHeaderLen)%4)
	}

	var head printableValue
	head.addField("Version", version)
	head.addField("Type", map[uint8]string{1: "CRC32", 2: "CRC32C"}[checksumType])
	head.addField("BytesPerChecksum", chunkSize)
	head.addField("Checksums", (len(meta)-metaHeaderLen)/4)
	d.beginDump("meta", head)

	d.startSection("checksums")
	for i, off := 0, metaHeaderLen; off < len(meta); i, off = i+1, off+4 {
		err := d.printOrCountRecord("sum", 4, func() (v printableValue) {
			v.addField("Offset", int64(i)*int64(chunkSize))
			v.addField("CRC", fmt.Sprintf("%08x", binary.BigEndian.Uint32(meta[off:])))
			return v
		})
		if err != nil {
			return err
		}
	}

	note, err := d.verifyBlockFile(meta[metaHeaderLen:], int(chunkSize), tables[checksumType])
	if err != nil {
		return err
	}
	d.finishDump(fmt.Sprintf("%d checksums, %s", (len(meta)-metaHeaderLen)/4, note))
	return nil
}

// verifyBlockFile checks the block file next to a meta file against the checksums.
func (d *fileDumper) verifyBlockFile(sums []byte, chunkSize int, table *crc32.Table) (string, error) {
	const noBlockFile = "no block file next to it to compare with"
	name, _, found := strings.Cut(strings.TrimPrefix(d.name, "blk_"), "_")
	if !found {
		return noBlockFile, nil
	}

	file, err := os.Open(filepath.Join(d.dir, "blk_"+name))
	if errors.Is(err, os.ErrNotExist) {
		return noBlockFile, nil
	}
	if err != nil {
		return "", err
	}
	defer file.Close()

	reader := bufio.NewReaderSize(file, 1<<20)
	chunk := make([]byte, chunkSize)
	for i := int64(0); ; i++ {
		n, err := io.ReadFull(reader, chunk)
		if n == 0 && err == io.EOF && len(sums) == 0 {
			return "all match the block file", nil
		}
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return "", err
		}

		if n == 0 || len(sums) < 4 {
			return "", dfs.Errorf(dfs.Corrupt, "%s: block file and checksums have different lengths, "+
				"starting at block offset %d", d.name, i*int64(chunkSize))
		}
		if crc32.Checksum(chunk[:n], table) != binary.BigEndian.Uint32(sums) {
			return "", dfs.Errorf(dfs.Corrupt, "%s: checksum error in the block file at offset %d",
				d.name, i*int64(chunkSize))
		}
		sums = sums[4:]
	}
}
