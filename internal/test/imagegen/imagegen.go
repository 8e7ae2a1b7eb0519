// Package imagegen writes large synthetic name directories in the format of Hadoop 3.4, for tests
// and benchmarks. The same arguments always produce the same bytes.
//
// The namespace resembles an old data warehouse. Files are named like
// /db_N/table_N/day=N/part-00007-1a2b3c4d.parquet and have 1.15 blocks on average. Most inode
// and block IDs belonged to files that have since been deleted, so the remaining ones are sparse.
package imagegen

import (
	"bufio"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"math/rand/v2"
	"path/filepath"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/internal/hadoop/format"
	"redoubt/vfs"
)

// ImageName is the name of the image in the directory "current".
const ImageName = "fsimage_0000000009000000000"

const (
	txID        = 9_000_000_000
	namespaceID = 1234567
	startTime   = 1_500_000_000_000
	blockSize   = 128 << 20
	fanOut      = 50   // children per directory
	inodeStride = 37   // one in this many inode IDs is in use
	blockStride = 1000 // block IDs per file
	users       = 20
	fileDepth   = 4
)

// WriteNameDir creates a name directory whose image has the given number of files.
func WriteNameDir(fsys vfs.FS, dir string, files int) error {
	current := filepath.Join(dir, "current")
	if err := fsys.MkdirAll(current); err != nil {
		return err
	}
	digest := md5.New()
	err := fsys.Publish(filepath.Join(current, ImageName), func(w io.Writer) error {
		return writeImage(io.MultiWriter(w, digest), uint64(files))
	})
	if err != nil {
		return err
	}
	for _, file := range []struct{ name, text string }{
		{ImageName + ".md5", fmt.Sprintf("%x *%s\n", digest.Sum(nil), ImageName)},
		{"seen_txid", fmt.Sprintln(int64(txID))},
		{"VERSION", fmt.Sprintf("namespaceID=%d\nclusterID=CID-generated\ncTime=0\n"+
			"storageType=NAME_NODE\nblockpoolID=BP-1-127.0.0.1-1\nlayoutVersion=%d\n",
			namespaceID, format.NewestLayout)},
	} {
		err := fsys.Publish(filepath.Join(current, file.name), func(w io.Writer) error {
			_, err := io.WriteString(w, file.text)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// message is an encoded protobuf message. Its methods append a field.
type message []byte

func (m message) varint(num protowire.Number, v uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, num, protowire.VarintType), v)
}

func (m message) fixed64(num protowire.Number, v uint64) message {
	return protowire.AppendFixed64(protowire.AppendTag(m, num, protowire.Fixed64Type), v)
}

func (m message) bytes(num protowire.Number, b []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, num, protowire.BytesType), b)
}

// generator writes an image. It numbers the inodes level by level, starting with 0 for the root.
type generator struct {
	w      *bufio.Writer
	offset uint64
	random *rand.Rand
	// first holds the number of the first inode at each depth, and then the number of inodes.
	first [fileDepth + 2]uint64
}

func inodeID(number uint64) uint64 { return uint64(format.RootID) + number*inodeStride }

func writeImage(w io.Writer, files uint64) error {
	g := &generator{w: bufio.NewWriterSize(w, 1<<20), random: rand.New(rand.NewPCG(1, 2))}
	counts := [fileDepth + 1]uint64{0: 1, fileDepth: files}
	for depth := fileDepth - 1; depth > 0; depth-- {
		counts[depth] = (counts[depth+1] + fanOut - 1) / fanOut
	}
	for depth, n := range counts {
		g.first[depth+1] = g.first[depth] + n
	}

	g.w.WriteString(format.ImageMagic)
	g.offset = uint64(len(format.ImageMagic))
	summary := message{}.varint(1, 1).varint(2, 1<<32+format.NewestLayout)
	writeSection := func(name string, write func()) {
		start := g.offset
		write()
		entry := message{}.bytes(1, []byte(name)).varint(2, g.offset-start).varint(3, start)
		summary = summary.bytes(4, entry)
	}
	writeSection(format.SectionNameSystem, func() {
		issued := files * blockStride
		g.writeRecord(message{}.varint(1, namespaceID).varint(2, 1000).varint(3, 1000+issued).
			varint(4, 0).varint(5, 1<<30+issued).varint(6, txID))
	})
	writeSection(format.SectionInodes, g.writeInodes)
	writeSection(format.SectionDirEntries, g.writeDirEntries)
	writeSection(format.SectionStrings, g.writeStrings)
	start := g.offset
	g.writeRecord(summary)
	g.w.Write(binary.BigEndian.AppendUint32(nil, uint32(g.offset-start)))
	return g.w.Flush()
}

func (g *generator) writeRecord(m message) {
	record := protowire.AppendBytes(g.w.AvailableBuffer(), m)
	g.w.Write(record)
	g.offset += uint64(len(record))
}

// writeInodes writes the inodes as Hadoop does, in the order of a hash table whose bucket is the
// low bits of the ID.
func (g *generator) writeInodes() {
	total := g.first[fileDepth+1]
	root, last := inodeID(0), inodeID(total-1)
	g.writeRecord(message{}.varint(1, last).varint(2, total))
	buckets := uint64(1) << bits.Len64(total)
	for bucket := range buckets {
		for id := bucket; id <= last; id += buckets {
			if id >= root && (id-root)%inodeStride == 0 {
				g.writeInode((id - root) / inodeStride)
			}
		}
	}
}

func (g *generator) writeInode(number uint64) {
	depth := fileDepth
	for number < g.first[depth] {
		depth--
	}
	i := number - g.first[depth]
	user := 1 + i/fanOut%users
	owner := user<<40 | user<<16
	modTime := startTime + i*40_000
	inode, body := make(message, 0, 256), make(message, 0, 192)
	if depth < fileDepth {
		const noQuota = 1<<64 - 1
		name, nameQuota := "", uint64(1<<63-1)
		if depth > 0 {
			name = fmt.Sprintf([]string{"db_%04d", "table_%06d", "day=%08d"}[depth-1], i)
			nameQuota = noQuota
		}
		body = body.varint(1, modTime).varint(2, nameQuota).varint(3, noQuota).fixed64(4, owner|0o755)
		inode = inode.varint(1, uint64(format.Directory)).varint(2, inodeID(number))
		g.writeRecord(inode.bytes(3, []byte(name)).bytes(5, body))
		return
	}

	body = body.varint(1, 3).varint(2, modTime).varint(3, modTime+g.random.Uint64N(1e10)).
		varint(4, blockSize).fixed64(5, owner|0o644)
	blocks := uint64(1)
	if g.random.IntN(20) == 0 {
		blocks = 4
	}
	sequence := 1 + i*blockStride + g.random.Uint64N(blockStride-blocks)
	for b := range blocks {
		length := uint64(blockSize)
		if b == blocks-1 {
			length = 1 + g.random.Uint64N(blockSize)>>g.random.IntN(16)
		}
		block := make(message, 0, 32).varint(1, 1<<30+sequence+b).varint(2, 1000+sequence+b)
		body = body.bytes(6, block.varint(3, length))
	}
	name := fmt.Appendf(nil, "part-%05d-%08x.parquet", i%fanOut, g.random.Uint32())
	inode = inode.varint(1, uint64(format.File)).varint(2, inodeID(number))
	g.writeRecord(inode.bytes(3, name).bytes(4, body.varint(10, 0).varint(11, 0)))
}

func (g *generator) writeDirEntries() {
	for depth := range fileDepth {
		for parent := g.first[depth]; parent < g.first[depth+1]; parent++ {
			start, end := g.first[depth+1]+(parent-g.first[depth])*fanOut, g.first[depth+2]
			if depth > 0 {
				end = min(end, start+fanOut)
			}
			var children []byte
			for child := start; child < end; child++ {
				children = protowire.AppendVarint(children, inodeID(child))
			}
			g.writeRecord(message{}.varint(1, inodeID(parent)).bytes(2, children))
		}
	}
}

func (g *generator) writeStrings() {
	g.writeRecord(message{}.varint(1, 2*users).varint(2, 3))
	for i := uint64(1); i <= users; i++ {
		g.writeRecord(message{}.varint(1, 1<<29|i).bytes(2, fmt.Appendf(nil, "user%d", i)))
		g.writeRecord(message{}.varint(1, 2<<29|i).bytes(2, fmt.Appendf(nil, "group%d", i)))
	}
}
