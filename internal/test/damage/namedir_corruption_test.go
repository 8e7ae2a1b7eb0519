package damage

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/security/usergroups"
	"redoubt/vfs"
)

var root = &protocol.Caller{User: "root"}

// warningLog captures log output at level WARN and above.
type warningLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *warningLog) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(b)
}

func (w *warningLog) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

func (w *warningLog) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func startNameNode(fs vfs.FS, log *slog.Logger, dirs ...string) (*namenode.NameNode, error) {
	return namenode.Start(context.Background(), namenode.Config{
		FS: fs, NameDirs: dirs, Superuser: "root", Log: log,
		Groups:   usergroups.StaticGroups{Table: map[string][]string{"root": {"root"}}},
		SafeMode: safemode.Config{Extension: -1},
		Durable:  namenode.DurableConfig{FillChunk: 16 << 10},
	})
}

// dumpNamespace lists the whole namespace with its attributes, so that the state after a restart
// can be compared with the acknowledged state.
func dumpNamespace(t *testing.T, n *namenode.NameNode) string {
	t.Helper()
	var b strings.Builder
	var walk func(dir string)
	walk = func(dir string) {
		list, err := n.Listing(root, dir, "", false)
		require.NoError(t, err)
		for _, e := range list.Entries {
			s := e.FileStatus
			fmt.Fprintf(&b, "%s %s %o %s %d\n", path.Join(dir, s.Name), s.Owner, s.Mode, s.Group, s.ModTime)
			if s.Children != 0 {
				walk(path.Join(dir, s.Name))
			}
		}
	}
	walk("/")
	return b.String()
}

// nameDirFixture holds two name directories as a killed NameNode leaves them, and copies of them
// from earlier in the run. Each directory has two fsimages, several finalized edit log segments and
// an in-progress segment.
type nameDirFixture struct {
	current diskImage
	earlier []diskImage
	acked   string
}

func newNameDirFixture(t *testing.T) *nameDirFixture {
	mem := vfs.NewMem()
	_, err := namenode.Format(mem, []string{"/n1", "/n2"}, "CID-damage", false)
	require.NoError(t, err)
	r := new(nameDirFixture)
	var n *namenode.NameNode
	next := 0
	mkdirs := func(count int) {
		for range count {
			next++
			_, err := n.Mkdirs(t.Context(), root, &protocol.MkdirsRequest{Path: fmt.Sprintf("/dir%03d/sub", next), Mode: 0o755, CreateParent: true})
			require.NoError(t, err)
		}
	}
	for range 2 {
		n, err = startNameNode(mem, nil, "/n1", "/n2")
		require.NoError(t, err)
		for range 2 {
			mkdirs(4)
			r.earlier = append(r.earlier, readDiskImage(t, mem, "/n1", "/n2"))
			_, err = n.RollEdits(t.Context(), root)
			require.NoError(t, err)
		}
		require.NoError(t, n.Close())
		r.earlier = append(r.earlier, readDiskImage(t, mem, "/n1", "/n2"))
	}
	n, err = startNameNode(mem, nil, "/n1", "/n2")
	require.NoError(t, err)
	mkdirs(4)
	_, err = n.RollEdits(t.Context(), root)
	require.NoError(t, err)
	for range 4 {
		mkdirs(2)
		r.earlier = append(r.earlier, readDiskImage(t, mem, "/n1", "/n2"))
	}
	mkdirs(2)
	r.current, r.acked = readDiskImage(t, mem, "/n1", "/n2"), dumpNamespace(t, n)
	require.NoError(t, n.Close())
	return r
}

// filesToCorrupt returns the files of the first name directory.
func (df *nameDirFixture) filesToCorrupt(t *testing.T) (list []targetFile) {
	var images, done []string
	var open string
	for name := range df.current {
		base := path.Base(name)
		if !strings.HasPrefix(name, "/n1/current/") || strings.HasSuffix(name, "/") {
			continue
		}
		if _, ok := fsimage.ParseImageFileName(base); ok {
			images = append(images, name)
		} else if seg, ok := editlog.ParseSegmentName(base); ok && seg.InProgress {
			open = name
		} else if ok {
			done = append(done, name)
		}
	}
	slices.Sort(images)
	slices.Sort(done)
	require.Len(t, images, 2)
	require.GreaterOrEqual(t, len(done), 3)
	segment := func(kind, name, other string) targetFile {
		return targetFile{
			kind:          kind,
			name:          name,
			recordOffsets: editLogBatchOffsets(df.current[name]),
			siblings:      []string{other},
			olderVersions: df.olderFileVersions(name),
			duplicateName: "/n1/current/" + editlog.FinalizedSegmentName(9001, 9009),
		}
	}
	list = []targetFile{
		{kind: "VERSION", name: "/n1/current/VERSION", recordOffsets: lineStartOffsets(df.current["/n1/current/VERSION"])},
		{
			kind:          "watermark",
			name:          "/n1/current/watermark",
			recordOffsets: []int{0, 80, 4096, 4176, 8192},
			olderVersions: df.olderFileVersions("/n1/current/watermark"),
		},
		{
			kind:          "image, newest",
			name:          images[1],
			siblings:      images[:1],
			recordOffsets: imageSectionOffsets(df.current[images[1]]),
			duplicateName: "/n1/current/" + fsimage.ImageFileName(9000),
		},
		{
			kind:          "image, older",
			name:          images[0],
			siblings:      images[1:],
			recordOffsets: imageSectionOffsets(df.current[images[0]]),
			duplicateName: "/n1/current/" + fsimage.ImageFileName(3),
		},
		segment("segment behind image", done[len(done)-1], done[0]),
		segment("segment before image", done[0], done[len(done)-1]),
		segment("segment in progress", open, done[0]),
		{kind: "in_use.lock", name: "/n1/in_use.lock"},
	}
	foreign := vfs.NewMem()
	_, err := namenode.Format(foreign, []string{"/n1"}, "CID-foreign", false)
	require.NoError(t, err)
	list[0].olderVersions = [][]byte{readDiskImage(t, foreign, "/n1")["/n1/current/VERSION"]}
	list[1].olderVersions = append(list[1].olderVersions, readDiskImage(t, foreign, "/n1")["/n1/current/watermark"])
	return list
}

func (df *nameDirFixture) olderFileVersions(name string) (all [][]byte) {
	for _, f := range df.earlier {
		if b, ok := f[name]; ok {
			all = append(all, b)
		}
	}
	return all
}

// editLogBatchOffsets returns the start of each batch in a segment, and the end of the last.
func editLogBatchOffsets(b []byte) []int {
	at := []int{0, 512}
	for p := 512; p+48 <= len(b) && string(b[p:p+4]) == "BTCH"; {
		p += (48 + int(binary.LittleEndian.Uint32(b[p+4:])) + 7) &^ 7
		at = append(at, p)
	}
	return at
}

// imageSectionOffsets returns the offsets of an fsimage's header, chunks, index and footer.
func imageSectionOffsets(b []byte) []int {
	index := int(binary.LittleEndian.Uint64(b[len(b)-32:]))
	return []int{0, 16, (16 + index) / 2, index, len(b) - 32, len(b)}
}

func lineStartOffsets(b []byte) []int {
	at := []int{0}
	for i, c := range b {
		if c == '\n' {
			at = append(at, i+1)
		}
	}
	return at
}

// corruptFileThenStartNameNode corrupts one file, starts a NameNode and classifies the outcome.
func (df *nameDirFixture) corruptFileThenStartNameNode(t *testing.T, target targetFile, d corruption, dirs ...string) (outcome, string) {
	own := diskImage{}
	for name, b := range df.current {
		if slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(name, dir+"/") }) {
			own[name] = b
		}
	}
	mem := own.toMemFS(t)
	d.apply(t, mem)
	mem.SyncAll()
	log := new(warningLog)
	n, err := startNameNode(mem, log.logger(), dirs...)
	if err != nil {
		if !strings.Contains(err.Error(), path.Base(target.name)) && !strings.Contains(err.Error(), "/n1") {
			return vague, err.Error()
		}
		return refused, err.Error()
	}
	found, logText := dumpNamespace(t, n), log.String()
	_, err = n.Mkdirs(t.Context(), root, &protocol.MkdirsRequest{Path: "/after", Mode: 0o755, CreateParent: true})
	require.NoError(t, err)
	after := dumpNamespace(t, n)
	require.NoError(t, n.Close())
	switch {
	case found != df.acked && logText == "":
		return silent, "missing or different"
	case found != df.acked:
		return lost, logText
	}
	for _, dir := range dirs { // after the repair, the NameNode must start from either directory alone
		disk := readDiskImage(t, mem, dir).toMemFS(t)
		again, err := startNameNode(disk, nil, dir)
		if err != nil {
			return silent, fmt.Sprintf("%s is not whole after the start: %v", dir, err)
		}
		if dumpNamespace(t, again) != after {
			return silent, dir + " differs after the start"
		}
		require.NoError(t, again.Close())
	}
	if logText == "" {
		return harmless, ""
	}
	return repaired, logText
}

// TestNameDirCorruptionIsNeverSilent corrupts each file of a name directory, with and without a
// second directory.
func TestNameDirCorruptionIsNeverSilent(t *testing.T) {
	r := newNameDirFixture(t)
	tb := newResultTable()
	for _, v := range r.filesToCorrupt(t) {
		for _, d := range v.allCorruptions(r.current) {
			for _, dirs := range [][]string{{"/n1"}, {"/n1", "/n2"}} {
				o, reason := r.corruptFileThenStartNameNode(t, v, d, dirs...)
				tb.add(len(dirs), v.kind, d.class, o)
				name := fmt.Sprintf("%s, %s, in %v", v.name, d.description, dirs)
				checkOutcome(t, name, o, reason, harmless, repaired, refused)
			}
		}
	}
	for _, d := range r.multiFileCorruptions() {
		for _, dirs := range [][]string{{"/n1"}, {"/n1", "/n2"}} {
			if d.class == olderCopy && len(dirs) == 1 {
				continue // a NameNode cannot tell that its only name directory is outdated
			}
			o, reason := r.corruptFileThenStartNameNode(t, targetFile{name: "/n1"}, d, dirs...)
			tb.add(len(dirs), "whole directory", d.class, o)
			name := fmt.Sprintf("%s, in %v", d.description, dirs)
			checkOutcome(t, name, o, reason, harmless, repaired, refused)
		}
	}
	tb.print(t)
}

const olderCopy = "older copy"

// multiFileCorruptions returns corruptions that affect several files of the first directory.
func (df *nameDirFixture) multiFileCorruptions() (list []corruption) {
	without := func(class string, shouldRemove func(base string) bool) {
		list = append(list, corruption{class, class, func(t *testing.T, mem *vfs.Mem) {
			for name := range df.current {
				if strings.HasPrefix(name, "/n1/current/") && !strings.HasSuffix(name, "/") && shouldRemove(path.Base(name)) {
					require.NoError(t, mem.Remove(name))
				}
			}
		}})
	}
	newest := func(base string) bool { return base == path.Base(df.newestImage()) }
	log := func(base string) bool { return strings.HasPrefix(base, "edits_") }
	without("no log", log)
	without("log, image gone", func(base string) bool { return log(base) || newest(base) })
	without("no images", func(base string) bool { return strings.HasPrefix(base, "fsimage_") })
	without("all gone", func(base string) bool { return true })
	without("all but VERSION", func(base string) bool { return base != "VERSION" })
	for i, old := range df.earlier {
		list = append(list, corruption{olderCopy, fmt.Sprint(olderCopy, i), func(t *testing.T, mem *vfs.Mem) {
			for name := range df.current {
				if strings.HasPrefix(name, "/n1/current/") && !strings.HasSuffix(name, "/") {
					require.NoError(t, mem.Remove(name))
				}
			}
			for name, b := range old {
				if strings.HasPrefix(name, "/n1/current/") && !strings.HasSuffix(name, "/") {
					writeFile(t, mem, name, b)
				}
			}
		}})
	}
	return list
}

func (df *nameDirFixture) newestImage() (newest string) {
	for name := range df.current {
		if strings.HasPrefix(name, "/n1/current/fsimage_") {
			newest = max(newest, name)
		}
	}
	return newest
}
