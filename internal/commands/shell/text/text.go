// Package text converts files to text for fs -text, with the same output as Hadoop's shell. It
// decompresses gzip, bzip2, deflate, zstandard and Hadoop's block codecs, and prints sequence files
// and Avro files record by record. All other files are printed unchanged.
package text

import (
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"compress/zlib"
	"io"
	"path"

	"github.com/klauspost/compress/zstd"

	"redoubt/internal/hadoop/blockcodec"
)

// Decode detects a file's format from its magic bytes, or else from the extension of name, and
// returns a reader of the decoded text.
func Decode(f io.Reader, name string) (io.Reader, error) {
	r := bufio.NewReaderSize(f, 128<<10)
	magic, err := r.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if len(magic) >= 2 && magic[0] == 0x1f && magic[1] == 0x8b {
		return gzip.NewReader(r)
	}
	if len(magic) == 4 && string(magic[:3]) == "SEQ" {
		return newSequenceFileReader(r)
	}
	if string(magic) == avroMagic {
		return newAvroReader(r)
	}
	if len(magic) == 0 {
		return r, nil
	}
	switch path.Ext(name) {
	case ".bz2":
		return bzip2.NewReader(r), nil
	case ".deflate":
		return zlib.NewReader(r)
	case ".snappy":
		return blockcodec.NewSnappyReader(r, name), nil
	case ".lz4":
		return blockcodec.NewLZ4Reader(r, name), nil
	case ".zst":
		d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	}
	return r, nil
}
