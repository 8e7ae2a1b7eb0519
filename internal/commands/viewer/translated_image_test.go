package viewer

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/hadoop/importer"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/vfs"
)

var xattrList = regexp.MustCompile(`(?s)<xattrs>.*?</xattrs>`)

// sortXAttrs hides that Hadoop keeps extended attributes in the order of their creation.
func sortXAttrs(list string) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(strings.TrimSuffix(list, "</xattrs>"), "<xattr>")), "<xattr>")
}

// An imported image must print like the image that Hadoop saved.
func TestBothKindsOfImagePrintAlike(t *testing.T) {
	for sample, name := range map[string]string{"all-3.4.3": "fsimage_0000000000000000799", "random-3.4.3": "fsimage_0000000000000000738"} {
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(dir+"/current", 0o700))
		for _, file := range []string{"VERSION", name, name + ".md5"} {
			data, err := os.ReadFile(filepath.Join("../../hadoop/format/testdata", sample, "current", file))
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(dir, "current", file), data, 0o600))
		}
		imported, err := importer.Convert(t.Context(), importer.Options{FS: vfs.OS(), NameDirs: []string{dir}})
		require.NoError(t, err)
		ns := imported.State
		_, err = fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: 1, Digest: ns.Digest()}, ns.NewCheckpointView().Sections(), fsimage.WriteOptions{})
		require.NoError(t, err)

		printBoth := func(pattern string, args ...string) (both [2][]string) {
			for i, image := range []string{filepath.Join(dir, "current", name), filepath.Join(dir, fsimage.ImageFileName(1))} {
				code, out, errOut := runViewerCommand(t, RunImageViewer, append(args, "-i", image)...)
				require.Zero(t, code, errOut)
				both[i] = regexp.MustCompile(pattern).FindAllString(xattrList.ReplaceAllStringFunc(out, sortXAttrs), -1)
				slices.Sort(both[i])
			}
			return both
		}
		rows := printBoth(`.+`, "-p", "Delimited", "-sp", "-ec")
		isSymlink := func(row string) bool {
			return strings.Contains(row, "\t-rwxrwxrwx\t") && !slices.Contains(rows[1], row)
		}
		assert.Equal(t, slices.DeleteFunc(rows[0], isSymlink), rows[1])

		inodes := printBoth(`(?s)<inode><id>\d+</id><type>.*?</inode>`, "-p", "XML")
		require.Len(t, inodes[1], len(rows[1])-1)
		for _, inode := range inodes[1] {
			if !slices.Contains(inodes[0], inode) {
				id, _, _ := strings.Cut(inode, "<type>")
				i, _ := slices.BinarySearch(inodes[0], id)
				assert.Equal(t, inodes[0][i], inode)
			}
		}
		assert.NotEmpty(t, printBoth(`totalFiles = [1-9]`, "-p", "FileDistribution")[1])
	}
}

// No processor builds a path for each level of a deep tree, unless it prints them.
func TestViewersNeedLinearMemoryForDeepTree(t *testing.T) {
	measure := func(depth int, args ...string) uint64 {
		dir, ns := t.TempDir(), namespace.New(namespace.Options{Time: 1000})
		for i := range depth {
			o := &op.Mkdirs{Parent: ns.Counts().NextInode - 1, Names: []string{strings.Repeat("n", 255)}, Mode: 0o755, Owner: "me"}
			_, err := ns.Apply(dfs.TxID(i+1), op.Encode(nil, o))
			require.NoError(t, err)
		}
		_, err := fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: 1, Digest: ns.Digest()}, ns.NewCheckpointView().Sections(), fsimage.WriteOptions{})
		require.NoError(t, err)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		args = append(args, "-i", filepath.Join(dir, fsimage.ImageFileName(1)), "-o", filepath.Join(dir, "out"))
		code, _, errOut := runViewerCommand(t, RunImageViewer, args...)
		runtime.ReadMemStats(&after)
		require.Zero(t, code, errOut)
		return after.TotalAlloc - before.TotalAlloc
	}
	for _, processor := range []string{"XML", "FileDistribution", "Delimited"} {
		assert.Less(t, measure(400, "-p", processor), 5*measure(100, "-p", processor)+4<<20, processor)
	}
}
