package hadoopview

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/xml"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/imagegen"
	"redoubt/vfs"
)

const samples = "../../../hadoop/format/testdata/"

func TestDelimitedListsEveryFileOfLargeImage(t *testing.T) {
	fsys := vfs.NewMem()
	require.NoError(t, imagegen.WriteNameDir(fsys, "/n", 10_000))
	img, err := format.OpenImage(fsys, "/n/current/"+imagegen.ImageName)
	require.NoError(t, err)
	defer img.Close()
	var out strings.Builder
	w := bufio.NewWriter(&out)
	require.NoError(t, WriteDelimited(t.Context(), w, img, DelimitedOptions{Delimiter: ","}))
	require.NoError(t, w.Flush())
	require.Equal(t, 10_000, strings.Count(out.String(), ".parquet,3,"))
	require.Equal(t, 50, strings.Count(out.String(), "\n/db_0000/table_000003/day=00000199/part-"))
}

func TestInodesBelowCycleHaveNoPath(t *testing.T) {
	const a, b, inCycle, inRoot = 1, 2, 3, 1<<32 + 3
	p := &pathIndex{dirs: []directory{{id: a}, {id: b}, {id: format.RootID}}}
	var err error
	p.parents, err = buildParentTable(4, func(add func(int32, []dfs.InodeID)) error {
		add(0, []dfs.InodeID{b, inCycle})
		add(1, []dfs.InodeID{a})
		add(2, []dfs.InodeID{inRoot})
		return nil
	})
	require.NoError(t, err)
	for i := range p.dirs {
		p.linkAncestors(int32(i), map[dfs.InodeID]string{a: "a", b: "b"})
	}
	_, ok := p.appendPath(nil, &format.Inode{ID: inCycle})
	require.False(t, ok)
	path, _ := p.appendPath(nil, &format.Inode{ID: inRoot, Name: []byte("f")})
	require.Equal(t, "/f", string(path))
}

func newFSWithFile(t *testing.T, data []byte) vfs.FS {
	fsys := vfs.NewMem()
	require.NoError(t, fsys.Publish("/file", func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}))
	return fsys
}

// FuzzImage checks that every processor survives any image, and that the XML is well-formed exactly
// if the image is valid.
func FuzzImage(f *testing.F) {
	for _, pattern := range []string{"*/current/fsimage*[0-9][0-9]", "parallel*/*"} {
		paths, err := filepath.Glob(samples + pattern)
		require.NoError(f, err)
		require.NotEmpty(f, paths)
		for _, path := range paths {
			data, err := os.ReadFile(path)
			require.NoError(f, err)
			f.Add(data)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		img, err := format.OpenImage(newFSWithFile(t, data), "/file")
		if err != nil {
			require.ErrorAs(t, err, new(*format.Error))
			return
		}
		defer img.Close()
		var out bytes.Buffer
		w := bufio.NewWriter(&out)
		if err := WriteImageXML(w, img); err != nil {
			require.EqualError(t, img.Verify(), err.Error())
		} else {
			require.NoError(t, w.Flush())
			require.NoError(t, xml.Unmarshal(out.Bytes(), new(struct{})))
		}
		w.Reset(io.Discard)
		_ = WriteDelimited(t.Context(), w, img, DelimitedOptions{StoragePolicy: true, ECPolicy: true})
		_ = WriteDistribution(t.Context(), w, img, DistributionOptions{Step: 1, Format: true})
	})
}

// FuzzEdit decodes and prints one edit. It computes the checksum, which a fuzzer could not guess.
func FuzzEdit(f *testing.F) {
	data, err := os.ReadFile(samples +
		"all-3.4.3/current/edits_0000000000000000007-0000000000000000799")
	require.NoError(f, err)
	var seen [256]bool
	for data = data[8:]; len(data) > 0; {
		end := 1 + binary.BigEndian.Uint32(data[1:])
		if !seen[data[0]] {
			seen[data[0]] = true
			f.Add(int8(format.NewestLayout), data[0], data[5:end])
		}
		data = data[end+crc32.Size:]
	}
	f.Fuzz(func(t *testing.T, layout int8, code byte, body []byte) {
		file := []byte{0xff, 0xff, 0xff, byte(layout), 0, 0, 0, 0, code}
		file = append(binary.BigEndian.AppendUint32(file, uint32(4+len(body))), body...)
		file = binary.BigEndian.AppendUint32(file, crc32.ChecksumIEEE(file[8:]))
		var out bytes.Buffer
		w := bufio.NewWriter(&out)
		err := WriteEditsXML(w, int32(layout), func(visit func(*format.Edit) error) error {
			_, err := format.ReadSegment(newFSWithFile(t, file), "/file", visit)
			return err
		})
		if err != nil {
			require.ErrorAs(t, err, new(*format.Error))
		}
		require.NoError(t, w.Flush())
		require.NoError(t, xml.Unmarshal(out.Bytes(), new(struct{})))
	})
}
