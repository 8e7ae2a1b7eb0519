package damage

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// diskImage maps paths to file contents. Directory paths end in a slash.
type diskImage map[string][]byte

// readDiskImage reads all files below the given directories.
func readDiskImage(t *testing.T, fs vfs.FS, dirs ...string) diskImage {
	t.Helper()
	all := diskImage{}
	for _, dir := range dirs {
		entries, err := fs.ReadDir(dir)
		require.NoError(t, err)
		all[dir+"/"] = nil
		for _, e := range entries {
			name := path.Join(dir, e.Name)
			if e.Dir {
				for sub, b := range readDiskImage(t, fs, name) {
					all[sub] = b
				}
				continue
			}
			b, err := vfs.ReadFile(fs, name, 1<<30)
			if errors.Is(err, vfs.ErrLink) {
				continue
			}
			require.NoError(t, err)
			all[name] = b
		}
	}
	return all
}

// toMemFS returns an in-memory file system that holds the files.
func (f diskImage) toMemFS(t *testing.T) *vfs.Mem {
	t.Helper()
	mem := vfs.NewMem()
	for name, b := range f {
		if name[len(name)-1] == '/' {
			require.NoError(t, mem.MkdirAll(name))
			continue
		}
		require.NoError(t, mem.MkdirAll(path.Dir(name)))
		writeFile(t, mem, name, b)
	}
	mem.SyncAll()
	return mem
}

func writeFile(t *testing.T, mem *vfs.Mem, name string, b []byte) {
	t.Helper()
	file, err := mem.Create(name)
	require.NoError(t, err)
	_, err = file.WriteAt(b, 0)
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

// targetFile is a file to corrupt, with the details that the corruptions need.
type targetFile struct {
	kind          string
	name          string
	recordOffsets []int    // offset of each record in the file, then the end of the last
	siblings      []string // other files of the same kind, used to overwrite this one
	olderVersions [][]byte // earlier contents of the file
	duplicateName string   // file name for a stray copy of the file; "" skips that corruption
}

// corruption is one way to corrupt a file.
type corruption struct {
	class       string // kind of corruption, such as "bit"; results are counted by kind
	description string // describes the corruption in test messages
	apply       func(t *testing.T, mem *vfs.Mem)
}

// newOverwriteCorruption returns a corruption that replaces the file's contents with b.
func (v targetFile) newOverwriteCorruption(class, what string, b []byte) corruption {
	return corruption{class, what, func(t *testing.T, mem *vfs.Mem) {
		require.NoError(t, mem.Remove(v.name))
		writeFile(t, mem, v.name, b)
	}}
}

// allCorruptions returns the corruptions to try on the file, whose contents are in f.
func (v targetFile) allCorruptions(f diskImage) (list []corruption) {
	b := f[v.name]
	add := func(d ...corruption) { list = append(list, d...) }
	for _, at := range v.bitFlipOffsets(b) {
		c := bytes.Clone(b)
		c[at] ^= 1 << (at % 8)
		add(v.newOverwriteCorruption("bit", fmt.Sprintf("bit at %d", at), c))
		c = bytes.Clone(b)
		c[at] = ^c[at]
		add(v.newOverwriteCorruption("byte", fmt.Sprintf("byte at %d", at), c))
	}
	for _, at := range v.nonZeroSectors(b) {
		c := bytes.Clone(b)
		clear(c[at:min(len(c), at+512)])
		add(v.newOverwriteCorruption("sector zeroed", fmt.Sprintf("sector at %d", at), c))
	}
	for _, at := range v.truncationOffsets(b) {
		add(v.newOverwriteCorruption("cut", fmt.Sprintf("cut at %d", at), b[:at]))
		if at < len(b) && !isAllZero(b[at:]) {
			c := bytes.Clone(b)
			clear(c[at:])
			add(v.newOverwriteCorruption("tail zeroed", fmt.Sprintf("zeroes from %d", at), c))
		}
	}
	for i := 0; i+1 < len(v.recordOffsets); i++ {
		from, to := v.recordOffsets[i], v.recordOffsets[i+1]
		add(v.newOverwriteCorruption("record doubled", fmt.Sprintf("%d to %d doubled", from, to), slices.Concat(b[:to], b[from:to], b[to:])))
		if to < len(b) {
			add(v.newOverwriteCorruption("record missing", fmt.Sprintf("%d to %d missing", from, to), slices.Concat(b[:from], b[to:])))
		}
	}
	for i, old := range v.olderVersions {
		if !bytes.Equal(old, b) {
			add(v.newOverwriteCorruption("older version", fmt.Sprintf("version %d", i), old))
		}
	}
	for _, other := range v.siblings {
		if !bytes.Equal(f[other], b) {
			add(corruption{"swapped", "with " + other, func(t *testing.T, mem *vfs.Mem) {
				require.NoError(t, mem.Rename(v.name, v.name+"~"))
				require.NoError(t, mem.Rename(other, v.name))
				require.NoError(t, mem.Rename(v.name+"~", other))
			}})
		}
	}
	if v.duplicateName != "" {
		add(corruption{"file doubled", "as " + v.duplicateName, func(t *testing.T, mem *vfs.Mem) { writeFile(t, mem, v.duplicateName, b) }})
	}
	return append(sampleCorruptions(list), v.wholeFileCorruptions(b)...)
}

// sampleCorruptions returns every third corruption of each kind, or all of them with
// REDOUBT_LONG=1.
func sampleCorruptions(list []corruption) []corruption {
	step, seen := long.CaseCount(3, 1), map[string]int{}
	return slices.DeleteFunc(list, func(d corruption) bool {
		seen[d.class]++
		return !*exhaustive && (seen[d.class]-1)%step != 0
	})
}

// wholeFileCorruptions returns the corruptions that remove the file or replace it as a whole.
func (v targetFile) wholeFileCorruptions(b []byte) []corruption {
	remove := func(t *testing.T, mem *vfs.Mem) { require.NoError(t, mem.Remove(v.name)) }
	return []corruption{
		{"removed", "removed", remove},
		v.newOverwriteCorruption("empty", "empty", nil),
		{"directory", "a directory in its place", func(t *testing.T, mem *vfs.Mem) {
			remove(t, mem)
			require.NoError(t, mem.MkdirAll(v.name))
		}},
		{"link", "a link to a copy in its place", func(t *testing.T, mem *vfs.Mem) {
			remove(t, mem)
			require.NoError(t, mem.MkdirAll("/elsewhere"))
			writeFile(t, mem, "/elsewhere/copy", b)
			require.NoError(t, mem.Symlink("/elsewhere/copy", v.name))
		}},
		{"link", "a link to nothing in its place", func(t *testing.T, mem *vfs.Mem) {
			remove(t, mem)
			require.NoError(t, mem.Symlink("/elsewhere/nothing", v.name))
		}},
	}
}

// bitFlipOffsets returns the offsets of the bytes to corrupt: a few in each record, or all with
// -damage.long.
func (v targetFile) bitFlipOffsets(b []byte) (at []int) {
	if *exhaustive {
		end := len(b)
		for end > 0 && end > len(b)-64 && b[end-1] == 0 {
			end--
		}
		for i := range len(b) {
			if b[i] != 0 || i < 1024 || i%512 == 0 {
				at = append(at, i)
			}
		}
		return at
	}
	edges := v.recordOffsets
	if len(edges) == 0 {
		edges = []int{0, len(b)}
	}
	for i := 0; i+1 < len(edges); i++ {
		from, to := edges[i], edges[i+1]
		at = append(at, from, from+(to-from)/3, (from+to)/2, to-1)
	}
	at = append(at, len(b)-1)
	return sortedUniqueOffsetsInRange(at, len(b)-1)
}

func (v targetFile) nonZeroSectors(b []byte) (at []int) {
	for i := 0; i < len(b); i += 512 {
		if !isAllZero(b[i:min(len(b), i+512)]) {
			at = append(at, i)
		}
	}
	return at
}

// truncationOffsets returns the lengths to truncate the file to: record boundaries and offsets
// within records.
func (v targetFile) truncationOffsets(b []byte) (at []int) {
	at = append(at, v.recordOffsets...)
	for i := 0; i+1 < len(v.recordOffsets); i++ {
		at = append(at, v.recordOffsets[i]+1, (v.recordOffsets[i]+v.recordOffsets[i+1])/2, v.recordOffsets[i+1]-1)
	}
	if len(v.recordOffsets) == 0 || *exhaustive {
		for i := range 16 {
			at = append(at, len(b)*i/16)
		}
		at = append(at, len(b)-1)
	}
	return sortedUniqueOffsetsInRange(at, len(b)-1)
}

// sortedUniqueOffsetsInRange sorts the offsets and drops duplicates and those outside [0, last].
func sortedUniqueOffsetsInRange(at []int, last int) []int {
	slices.Sort(at)
	at = slices.Compact(at)
	return slices.DeleteFunc(at, func(i int) bool { return i < 0 || i > last })
}

func isAllZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }
