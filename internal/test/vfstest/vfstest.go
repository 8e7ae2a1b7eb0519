// Package vfstest is a conformance suite for implementations of vfs.FS. All implementations run the
// same tests, so code that works on one works on all.
package vfstest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// Run runs the conformance suite for a vfs.FS. Each subtest calls newFS to get a file system and an
// empty directory in it.
func Run(t *testing.T, newFS func(t *testing.T) (fsys vfs.FS, dir string)) {
	for _, c := range []struct {
		name string
		test func(t *testing.T, f vfs.FS, dir string)
	}{
		{"Files", testWriteAndReadFile}, {"Offsets", testIOAtOffsets}, {"Truncate", testTruncate}, {"Errors", testErrorKinds},
		{"Directories", testDirectories}, {"Rename", testRename}, {"Publish", testAtomicFileReplace},
		{"PublishFails", testFailedPublishKeepsOldFile}, {"Sweep", testRemoveStaleTempFiles}, {"Lock", testFileLock}, {"Usage", testDiskUsage},
		{"OpenFilesOutliveNames", testReplacedFileStaysReadable}, {"Concurrent", testConcurrentIO}, {"Protect", testOpenRoot},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, dir := newFS(t)
			c.test(t, f, strings.TrimSuffix(dir, "/"))
		})
	}
}

func writeFile(t *testing.T, f vfs.FS, name, text string) {
	t.Helper()
	file, err := f.Create(name)
	require.NoError(t, err)
	n, err := file.WriteAt([]byte(text), 0)
	require.NoError(t, err)
	require.Equal(t, len(text), n)
	require.NoError(t, file.Sync())
	require.NoError(t, file.Close())
}

func readFile(t *testing.T, f vfs.FS, name string) string {
	t.Helper()
	b, err := vfs.ReadFile(f, name, 1<<20)
	require.NoError(t, err)
	return string(b)
}

func listDir(t *testing.T, f vfs.FS, dir string) string {
	t.Helper()
	entries, err := f.ReadDir(dir)
	require.NoError(t, err)
	var names []string
	for _, e := range entries {
		s := e.Name
		if e.Dir {
			s += "/"
		}
		names = append(names, s)
	}
	return strings.Join(names, " ")
}

func testWriteAndReadFile(t *testing.T, f vfs.FS, dir string) {
	writeFile(t, f, dir+"/a", "hello")
	require.Equal(t, "hello", readFile(t, f, dir+"/a"))
	file, err := f.OpenWrite(dir + "/a")
	require.NoError(t, err)
	_, err = file.WriteAt([]byte("J"), 0)
	require.NoError(t, err)
	b := make([]byte, 5)
	_, err = file.ReadAt(b, 0)
	require.NoError(t, err)
	require.Equal(t, "Jello", string(b))
	size, err := file.Size()
	require.NoError(t, err)
	require.EqualValues(t, 5, size)
	require.NoError(t, file.Close())
	_, err = file.ReadAt(b, 0)
	require.ErrorIs(t, err, fs.ErrClosed)
	_, err = file.Size()
	require.Error(t, err)
	require.Error(t, file.Close())
	st, err := f.Stat(dir + "/a")
	require.NoError(t, err)
	require.Equal(t, "a", st.Name)
	require.EqualValues(t, 5, st.Size)
	require.False(t, st.Dir)

	file, err = f.Open(dir + "/a")
	require.NoError(t, err)
	_, err = file.WriteAt([]byte("x"), 0)
	require.Error(t, err, "opened for reading")
	require.Error(t, file.Truncate(0))
	require.Error(t, vfs.ZeroFill(file, 0, 1))
	require.NoError(t, file.Close())
	require.NoError(t, f.Remove(dir+"/a"))
	require.Equal(t, "", listDir(t, f, dir))
}

func testIOAtOffsets(t *testing.T, f vfs.FS, dir string) {
	file, err := f.Create(dir + "/a")
	require.NoError(t, err)
	defer file.Close()
	_, err = file.WriteAt([]byte("end"), 10000)
	require.NoError(t, err)
	b := make([]byte, 10003)
	_, err = file.ReadAt(b, 0)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("\x00", 10000)+"end", string(b), "a hole reads as zeroes")
	n, err := file.ReadAt(b[:10], 9998)
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, 5, n)
	n, err = file.ReadAt(b[:10], 10003)
	require.ErrorIs(t, err, io.EOF)
	require.Zero(t, n)
	require.ErrorIs(t, vfs.ReadFull(file, b[:10], 9998), io.ErrUnexpectedEOF)
	_, err = file.ReadAt(b, -1)
	require.Error(t, err)
	_, err = file.WriteAt(b, -1)
	require.Error(t, err)
	_, err = file.WriteAt(nil, 0)
	require.NoError(t, err)
	require.NoError(t, vfs.ZeroFill(file, 10001, 300000))
	size, err := file.Size()
	require.NoError(t, err)
	require.EqualValues(t, 310001, size)
	require.NoError(t, vfs.FlushHint(file, 0, size))
}

func testTruncate(t *testing.T, f vfs.FS, dir string) {
	writeFile(t, f, dir+"/a", strings.Repeat("x", 9000))
	file, err := f.OpenWrite(dir + "/a")
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, file.Truncate(5000))
	require.NoError(t, file.Truncate(9000))
	require.Equal(t, strings.Repeat("x", 5000)+strings.Repeat("\x00", 4000), readFile(t, f, dir+"/a"))
	require.NoError(t, file.Truncate(0))
	require.Equal(t, "", readFile(t, f, dir+"/a"))
	require.Error(t, file.Truncate(-1))
}

func testErrorKinds(t *testing.T, f vfs.FS, dir string) {
	writeFile(t, f, dir+"/a", "")
	_, err := f.Open(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	var pe *fs.PathError
	require.ErrorAs(t, err, &pe)
	_, err = f.OpenWrite(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = f.OpenWrite(dir + "/")
	require.Error(t, err)
	_, err = f.Create(dir + "/a")
	require.ErrorIs(t, err, fs.ErrExist)
	_, err = f.Create(dir + "/none/a")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = f.Create(dir + "/a/b")
	require.ErrorIs(t, err, syscall.ENOTDIR)
	_, err = f.Stat(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = f.ReadDir(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = f.ReadDir(dir + "/a")
	require.Error(t, err)
	require.ErrorIs(t, f.Remove(dir+"/none"), fs.ErrNotExist)
	require.ErrorIs(t, f.Rename(dir+"/none", dir+"/b"), fs.ErrNotExist)
	require.ErrorIs(t, f.SyncDir(dir+"/none"), fs.ErrNotExist)
	require.ErrorIs(t, f.MkdirAll(dir+"/a"), syscall.ENOTDIR)
	require.ErrorIs(t, f.MkdirAll(dir+"/a/b"), syscall.ENOTDIR)
	_, err = f.Usage(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = vfs.ReadFile(f, dir+"/a", -1)
	require.ErrorContains(t, err, "over the limit of")
}

func testDirectories(t *testing.T, f vfs.FS, dir string) {
	require.NoError(t, f.MkdirAll(dir+"/x/y/z"))
	require.NoError(t, f.MkdirAll(dir+"/x/y/z"))
	writeFile(t, f, dir+"/x/b", "12")
	writeFile(t, f, dir+"/x/a", "")
	writeFile(t, f, dir+"/x/.c", "")
	require.Equal(t, ".c a b y/", listDir(t, f, dir+"/x"), "every entry by its name, in order, directories too")
	entries, err := f.ReadDir(dir + "/x")
	require.NoError(t, err)
	require.EqualValues(t, 2, entries[2].Size)
	st, err := f.Stat(dir + "/x/y")
	require.NoError(t, err)
	require.True(t, st.Dir)
	require.Equal(t, "y", st.Name)
	require.NoError(t, f.SyncDir(dir+"/x"))
	require.ErrorIs(t, f.Remove(dir+"/x"), syscall.ENOTEMPTY)
	require.NoError(t, f.Remove(dir+"/x/y/z"))
	require.NoError(t, f.Remove(dir+"/x/y"))
}

func testRename(t *testing.T, f vfs.FS, dir string) {
	require.NoError(t, f.MkdirAll(dir+"/d"))
	require.NoError(t, f.MkdirAll(dir+"/e/full"))
	writeFile(t, f, dir+"/a", "a")
	writeFile(t, f, dir+"/b", "b")
	require.NoError(t, f.Rename(dir+"/a", dir+"/b"))
	require.Equal(t, "a", readFile(t, f, dir+"/b"))
	require.NoError(t, f.Rename(dir+"/b", dir+"/d/c"))
	require.Equal(t, "c", listDir(t, f, dir+"/d"))
	require.NoError(t, f.Rename(dir+"/d/c", dir+"/d/c"))
	require.Equal(t, "c", listDir(t, f, dir+"/d"))
	require.Error(t, f.Rename(dir+"/d/c", dir+"/e"), "a file over a directory")
	require.Error(t, f.Rename(dir+"/d", dir+"/d/inside"))
	require.Error(t, f.Rename(dir+"/d", dir+"/e"), "over a directory that is not empty")
	require.NoError(t, f.Rename(dir+"/d", dir+"/moved"))
	require.Equal(t, "a", readFile(t, f, dir+"/moved/c"))
	if runtime.GOOS != "windows" {
		require.Error(t, f.Rename(dir+"/moved/c", dir+"/e/full"), "a file over an empty directory")
		require.ErrorIs(t, f.Rename(dir+"/e", dir+"/moved/c"), syscall.ENOTDIR)
		require.NoError(t, f.Rename(dir+"/moved", dir+"/e/full"))
		require.NoError(t, f.Rename(dir+"/e", dir+"/e"))
		require.Equal(t, "a", readFile(t, f, dir+"/e/full/c"))
		_, err := f.Stat(dir + "/e/full/c/below")
		require.ErrorIs(t, err, syscall.ENOTDIR)
	}
}

func testAtomicFileReplace(t *testing.T, f vfs.FS, dir string) {
	for _, text := range []string{"one", "two, longer", "3"} {
		require.NoError(t, f.Publish(dir+"/p", func(w io.Writer) error {
			for _, r := range text {
				if _, err := fmt.Fprintf(w, "%c", r); err != nil {
					return err
				}
			}
			return nil
		}))
		require.Equal(t, text, readFile(t, f, dir+"/p"))
		require.Equal(t, "p", listDir(t, f, dir), "no temporary file stays")
	}
}

// testFailedPublishKeepsOldFile checks that a failed Publish keeps the old file and leaves no
// temporary file.
func testFailedPublishKeepsOldFile(t *testing.T, f vfs.FS, dir string) {
	mine := errors.New("mine")
	fail := func(w io.Writer) error {
		_, _ = io.WriteString(w, "half")
		return mine
	}
	require.ErrorIs(t, f.Publish(dir+"/p", fail), mine)
	require.Equal(t, "", listDir(t, f, dir))
	writeFile(t, f, dir+"/p", "old")
	require.ErrorIs(t, f.Publish(dir+"/p", fail), mine)
	require.Equal(t, "old", readFile(t, f, dir+"/p"))
	require.Equal(t, "p", listDir(t, f, dir))
	require.ErrorIs(t, f.Publish(dir+"/none/p", fail), fs.ErrNotExist)
}

func testRemoveStaleTempFiles(t *testing.T, f vfs.FS, dir string) {
	for _, name := range []string{".p123", ".p12x", ".p", "p123", ".q1", ".pq1"} {
		writeFile(t, f, dir+"/"+name, "")
	}
	require.NoError(t, f.MkdirAll(dir+"/.p9"))
	require.NoError(t, vfs.RemoveStaleTempFiles(f, dir, "p"))
	require.Equal(t, ".p .p12x .p9/ .pq1 .q1 p123", listDir(t, f, dir))
	require.ErrorIs(t, vfs.RemoveStaleTempFiles(f, dir+"/none", "p"), fs.ErrNotExist)
}

func testFileLock(t *testing.T, f vfs.FS, dir string) {
	l, err := f.Lock(dir + "/in_use.lock")
	require.NoError(t, err)
	_, err = f.Lock(dir + "/in_use.lock")
	require.ErrorIs(t, err, vfs.ErrLocked)
	require.ErrorContains(t, err, dir+"/in_use.lock")
	other, err := f.Lock(dir + "/other.lock")
	require.NoError(t, err)
	require.NoError(t, other.Close())
	require.NoError(t, l.Close())
	l, err = f.Lock(dir + "/in_use.lock")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	_, err = f.Lock(dir + "/none/lock")
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func testDiskUsage(t *testing.T, f vfs.FS, dir string) {
	u, err := f.Usage(dir)
	require.NoError(t, err)
	require.Positive(t, u.Capacity)
	require.LessOrEqual(t, u.Free, u.Capacity)
}

// testReplacedFileStaysReadable checks that an open file stays readable after another file replaces
// it. Block readers rely on this while a block is rewritten.
func testReplacedFileStaysReadable(t *testing.T, f vfs.FS, dir string) {
	writeFile(t, f, dir+"/a", "a")
	writeFile(t, f, dir+"/b", "b")
	a, err := f.Open(dir + "/a")
	require.NoError(t, err)
	defer a.Close()
	require.NoError(t, f.Rename(dir+"/b", dir+"/a"))
	got := make([]byte, 1)
	_, err = a.ReadAt(got, 0)
	require.NoError(t, err)
	require.Equal(t, "a", string(got))
}

func testConcurrentIO(t *testing.T, f vfs.FS, dir string) {
	file, err := f.Create(dir + "/a")
	require.NoError(t, err)
	defer file.Close()
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			part := []byte(strings.Repeat(string(rune('a'+g)), 1000))
			for i := range 20 {
				off := int64(i*8+g) * 1000
				if _, err := file.WriteAt(part, off); err != nil {
					t.Error(err)
				}
				got := make([]byte, 1000)
				if _, err := file.ReadAt(got, off); err != nil || string(got) != string(part) {
					t.Errorf("at %d: %v", off, err)
				}
			}
			if err := file.Sync(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// testOpenRoot checks that OpenRoot needs an existing directory, and leaves it usable.
func testOpenRoot(t *testing.T, f vfs.FS, dir string) {
	_, err := f.OpenRoot(dir + "/none")
	require.ErrorIs(t, err, fs.ErrNotExist)
	writeFile(t, f, dir+"/plain", "")
	_, err = f.OpenRoot(dir + "/plain")
	require.Error(t, err)
	require.NoError(t, f.MkdirAll(dir+"/vol"))
	require.NoError(t, openRoot(t, f, dir+"/vol").Close())
	f = openRoot(t, f, dir+"/vol") // and again at the next start
	require.NoError(t, f.MkdirAll(dir+"/vol/current/sub"))
	writeFile(t, f, dir+"/vol/current/sub/a", "a")
	require.Equal(t, "a", readFile(t, f, dir+"/vol/current/sub/a"))
	require.NoError(t, f.Publish(dir+"/vol/current/p", func(w io.Writer) error {
		_, err := io.WriteString(w, "p")
		return err
	}))
	require.Equal(t, "p", readFile(t, f, dir+"/vol/current/p"))
	require.ErrorIs(t, f.MkdirAll(dir+"/vol/current/p"), syscall.ENOTDIR)
	require.Equal(t, "p sub/", listDir(t, f, dir+"/vol/current"))
	require.NoError(t, f.SyncDir(dir+"/vol/current"))
	l, err := f.Lock(dir + "/vol/in_use.lock")
	require.NoError(t, err)
	require.NoError(t, l.Close())
}

func openRoot(t *testing.T, f vfs.FS, dir string) vfs.Root {
	root, err := f.OpenRoot(dir)
	require.NoError(t, err)
	t.Cleanup(func() { _ = root.Close() }) // the test may have closed it
	return root
}

// Linker creates a symbolic link on the file system under test.
type Linker func(target, name string) error

// RunSymlinkTests checks the symbolic link handling of an implementation that supports links.
func RunSymlinkTests(t *testing.T, newFS func(t *testing.T) (fsys vfs.FS, dir string, link Linker)) {
	for _, c := range []struct {
		name string
		test func(t *testing.T, f vfs.FS, dir string, link Linker)
	}{{"LinkedFiles", testSymlinkedFiles}, {"LinkedDirectories", testSymlinkedDirs}, {"LinkedVolume", testDataDirCanBeSymlink}} {
		t.Run(c.name, func(t *testing.T) {
			f, dir, link := newFS(t)
			c.test(t, f, strings.TrimSuffix(dir, "/"), link)
		})
	}
}

// testSymlinkedFiles checks that the target of a link is never opened, created or locked, with or
// without OpenRoot.
func testSymlinkedFiles(t *testing.T, f vfs.FS, dir string, link Linker) {
	for _, in := range []string{dir + "/open", dir + "/protected"} {
		require.NoError(t, f.MkdirAll(in))
		if in == dir+"/protected" {
			f = vfs.RouteToRoots(f)
			openRoot(t, f, in)
		}
		require.NoError(t, f.MkdirAll(dir+"/victims"))
		victim := dir + "/victims/" + strings.TrimPrefix(in, dir+"/")
		writeFile(t, f, victim, "precious")
		require.NoError(t, link(victim, in+"/link"))
		require.NoError(t, link(victim+".new", in+"/dangling"))
		for _, name := range []string{in + "/link", in + "/dangling"} {
			_, err := f.Open(name)
			require.ErrorIs(t, err, syscall.ELOOP, name)
			require.ErrorContains(t, err, "symbolic link")
			_, err = f.OpenWrite(name)
			require.ErrorIs(t, err, syscall.ELOOP, name)
			_, err = f.Create(name)
			require.ErrorIs(t, err, fs.ErrExist, name)
			_, err = f.Lock(name)
			require.ErrorIs(t, err, syscall.ELOOP, name)
		}
		require.Equal(t, "dangling link", listDir(t, f, in), "no link counts as a directory")
		// Publish and Remove act on the link, not on its target.
		require.NoError(t, f.Publish(in+"/link", func(w io.Writer) error {
			_, err := io.WriteString(w, "new")
			return err
		}))
		require.Equal(t, "new", readFile(t, f, in+"/link"))
		require.Equal(t, "precious", readFile(t, f, victim))
		require.NoError(t, f.Remove(in+"/dangling"))
		_, err := f.Stat(victim + ".new")
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
}

// testSymlinkedDirs checks that no link is followed below a secured data directory.
func testSymlinkedDirs(t *testing.T, f vfs.FS, dir string, link Linker) {
	require.NoError(t, f.MkdirAll(dir+"/elsewhere/deep"))
	writeFile(t, f, dir+"/elsewhere/deep/a", "precious")
	require.NoError(t, f.MkdirAll(dir+"/vol"))
	require.NoError(t, link(dir+"/elsewhere", dir+"/vol/meta"))
	f = vfs.RouteToRoots(f)
	openRoot(t, f, dir+"/vol")
	for what, do := range map[string]func() error{
		"mkdir":      func() error { return f.MkdirAll(dir + "/vol/meta") },
		"mkdir deep": func() error { return f.MkdirAll(dir + "/vol/meta/deep") },
		"mkdir new":  func() error { return f.MkdirAll(dir + "/vol/meta/new") },
		"open": func() error {
			_, err := f.Open(dir + "/vol/meta/deep/a")
			return err
		},
		"write": func() error {
			_, err := f.OpenWrite(dir + "/vol/meta/deep/a")
			return err
		},
		"create": func() error {
			_, err := f.Create(dir + "/vol/meta/deep/b")
			return err
		},
		"lock": func() error {
			_, err := f.Lock(dir + "/vol/meta/deep/l")
			return err
		},
		"list": func() error {
			_, err := f.ReadDir(dir + "/vol/meta")
			return err
		},
		"list deep": func() error {
			_, err := f.ReadDir(dir + "/vol/meta/deep")
			return err
		},
		"sync": func() error { return f.SyncDir(dir + "/vol/meta") },
		"stat": func() error {
			_, err := f.Stat(dir + "/vol/meta")
			return err
		},
		"publish": func() error {
			return f.Publish(dir+"/vol/meta/deep/p", func(io.Writer) error { return nil })
		},
	} {
		require.ErrorIs(t, do(), syscall.ELOOP, what)
	}
	require.NoError(t, f.MkdirAll(dir+"/vol/sub"))
	require.NoError(t, link(dir+"/elsewhere", dir+"/vol/sub/link"))
	_, err := f.Open(dir + "/vol/sub/link/deep/a")
	require.ErrorIs(t, err, vfs.ErrLink)
	require.Equal(t, "a", listDir(t, f, dir+"/elsewhere/deep"))
	require.Equal(t, "deep/", listDir(t, f, dir+"/elsewhere"))
}

// testDataDirCanBeSymlink checks that the secured data directory itself may be a link.
func testDataDirCanBeSymlink(t *testing.T, f vfs.FS, dir string, link Linker) {
	require.NoError(t, f.MkdirAll(dir+"/disk"))
	require.NoError(t, link(dir+"/disk", dir+"/vol"))
	require.NoError(t, f.MkdirAll(dir+"/vol"))
	require.NoError(t, f.MkdirAll(dir+"/other"))
	require.NoError(t, link(dir+"/other", dir+"/alias"))
	writeFile(t, f, dir+"/other/plain", "text")
	require.Equal(t, "text", readFile(t, f, dir+"/alias/plain"), "links are followed outside of secured directories")
	f = vfs.RouteToRoots(f)
	openRoot(t, f, dir+"/vol")
	checkSecuredDirIsUsable(t, f, dir+"/vol")
	require.Equal(t, "a", readFile(t, f, dir+"/disk/current/a"))
}

func checkSecuredDirIsUsable(t *testing.T, f vfs.FS, dataDir string) {
	require.NoError(t, f.MkdirAll(dataDir+"/current"))
	writeFile(t, f, dataDir+"/current/a", "a")
	st, err := f.Stat(dataDir)
	require.NoError(t, err)
	require.True(t, st.Dir)
	require.Equal(t, "current/", listDir(t, f, dataDir))
	require.NoError(t, f.SyncDir(dataDir))
	require.NoError(t, f.Rename(dataDir+"/current/a", dataDir+"/b"))
	require.NoError(t, f.Rename(dataDir+"/b", dataDir+"/current/a"))
	require.Equal(t, "a", readFile(t, f, dataDir+"/current/a"))
	l, err := f.Lock(dataDir + "/in_use.lock")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.NoError(t, f.Remove(dataDir+"/in_use.lock"))
}
