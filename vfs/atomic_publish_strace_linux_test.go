package vfs

import (
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// recordingFS records the file system operations of an atomic file replacement (Publish).
type recordingFS struct {
	FS
	steps []string
}

type recordedFile struct {
	File
	r *recordingFS
}

func (r *recordingFS) recordOperation(step string) { r.steps = append(r.steps, step) }

func (r *recordingFS) Create(name string) (File, error) {
	r.recordOperation("create temporary file beside the target")
	f, err := r.FS.Create(name)
	return recordedFile{f, r}, err
}

func (r *recordingFS) Rename(oldName, newName string) error {
	r.recordOperation("rename to the target")
	return r.FS.Rename(oldName, newName)
}

func (r *recordingFS) SyncDir(dir string) error {
	r.recordOperation("sync the directory")
	return r.FS.SyncDir(dir)
}

func (f recordedFile) WriteAt(b []byte, off int64) (int, error) {
	f.r.recordOperation("write")
	return f.File.WriteAt(b, off)
}

func (f recordedFile) Sync() error {
	f.r.recordOperation("sync the file")
	return f.File.Sync()
}

func (f recordedFile) Close() error {
	f.r.recordOperation("close the file")
	return f.File.Close()
}

func writeSampleTextInTwoParts(w io.Writer) error {
	for _, part := range []string{"one", "two"} {
		if _, err := io.WriteString(w, part); err != nil {
			return err
		}
	}
	return nil
}

const tracedDirEnv = "REDOUBT_TRACED_DIR"

// traceSyscalls repeats the test in a child process under strace, where it calls run with an empty
// directory. It returns the trace. In the options and in the trace, DIR stands for the directory.
func traceSyscalls(t *testing.T, options string, run func(dir string)) string {
	t.Helper()
	if dir := os.Getenv(tracedDirEnv); dir != "" {
		run(dir)
		t.SkipNow() // the parent does the rest
	}
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("strace is not there to watch the system calls")
	}
	dir, out := t.TempDir(), filepath.Join(t.TempDir(), "trace")
	args := []string{"-f", "-y", "-o", out}
	for option := range strings.FieldsSeq(options) {
		args = append(args, strings.ReplaceAll(option, "DIR", dir))
	}
	cmd := exec.Command(strace, append(args, os.Args[0], "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), tracedDirEnv+"="+dir)
	if text, err := cmd.CombinedOutput(); err != nil {
		if strings.Contains(string(text), "ptrace") {
			t.Skipf("this machine does not allow tracing system calls: %s", text)
		}
		t.Fatalf("%v: %s", err, text)
	}
	trace, err := os.ReadFile(out)
	require.NoError(t, err)
	return strings.ReplaceAll(string(trace), dir, "DIR")
}

// The crash tests cover PublishWith, but a real disk uses another implementation of atomic file
// replacement. This test checks with strace that both perform the same operations.
func TestPublishSyscallsMatchCrashTestedSteps(t *testing.T) {
	trace := traceSyscalls(t, "-e trace=openat,openat2,write,pwrite64,fsync,fdatasync,close,rename,renameat,renameat2", func(dir string) {
		require.NoError(t, OS().Publish(path.Join(dir, "target"), writeSampleTextInTwoParts))
	})
	mem := NewMem()
	require.NoError(t, mem.MkdirAll("/d"))
	r := &recordingFS{FS: mem}
	require.NoError(t, PublishWith(r, "/d/target", TempFileName("/d/target", 1), writeSampleTextInTwoParts))
	require.Equal(t, r.steps, parseOperationsFromStrace(trace, "DIR"))
}

// No crash test can see whether a sync reaches the kernel.
func TestSyncsReachTheKernel(t *testing.T) {
	all := []string{"fsync DIR", "fsync DIR/a", "fsync DIR/a/vol", "fsync DIR/a/vol/b", "sync_file_range DIR/f", "fdatasync DIR/f", "fsync DIR/a/vol/b/c"}
	for name, c := range map[string]struct {
		disk FS
		want []string
	}{
		"plain":    {OS(), all},
		"watched":  {NewStallDetector(StallOptions{Timeout: time.Hour}).Watch(OS()), all},
		"volatile": {NoSync(), nil},
	} {
		t.Run(name, func(t *testing.T) {
			trace := traceSyscalls(t, "-e trace=/sync", func(dir string) {
				require.NoError(t, c.disk.MkdirAll(dir+"/a/vol"))
				root, err := c.disk.OpenRoot(dir + "/a/vol")
				require.NoError(t, err)
				require.NoError(t, root.MkdirAll(dir+"/a/vol/b/c"))
				require.NoError(t, SyncFiles(createFileWithText(t, c.disk, dir+"/f", "text")))
				require.NoError(t, root.SyncDir(dir+"/a/vol/b/c"))
			})
			var got []string
			for _, call := range regexp.MustCompile(`(\w+)\(\d+<(DIR[^>]*)>`).FindAllStringSubmatch(trace, -1) {
				got = append(got, call[1]+" "+call[2])
			}
			require.Equal(t, c.want, got)
		})
	}
}

func TestFailedSyncsAreReported(t *testing.T) {
	t.Run("file", func(t *testing.T) {
		traceSyscalls(t, "-e inject=fsync,fdatasync:error=EIO", func(dir string) {
			require.ErrorIs(t, createFileWithText(t, OS(), dir+"/f", "old").Sync(), syscall.EIO)
			require.ErrorIs(t, OS().Publish(dir+"/f", writeSampleTextInTwoParts), syscall.EIO)
			require.Equal(t, "f", listDirNames(t, OS(), dir))
			b, err := ReadFile(OS(), dir+"/f", 10)
			require.NoError(t, err)
			require.Equal(t, "old", string(b))
		})
	})
	t.Run("directory", func(t *testing.T) {
		traceSyscalls(t, "-P DIR -e inject=fsync:error=EIO", func(dir string) {
			require.ErrorIs(t, OS().SyncDir(dir), syscall.EIO)
			require.ErrorIs(t, OS().Publish(dir+"/f", writeSampleTextInTwoParts), syscall.EIO)
			require.ErrorIs(t, OS().MkdirAll(dir+"/a"), syscall.EIO)
			root, err := OS().OpenRoot(dir)
			require.NoError(t, err)
			require.ErrorIs(t, root.MkdirAll(dir+"/b"), syscall.EIO)
		})
	})
}

func TestDataDirWhoseModeCannotBeChangedMustBePrivate(t *testing.T) {
	traceSyscalls(t, "-e inject=fchmod:error=EPERM", func(dir string) {
		secure := func(mode os.FileMode) error {
			require.NoError(t, os.Chmod(dir, mode))
			_, err := OSPerm(0o750).OpenRoot(dir)
			return err
		}
		require.NoError(t, secure(0o700))
		require.ErrorContains(t, secure(0o751), "has mode 0751 but must have 0750")
		t.Setenv("REDOUBT_TRUST_LOCAL_USERS", "1")
		require.NoError(t, secure(0o751))
	})
}

// parseOperationsFromStrace extracts the file operations in dir from the output of strace.
func parseOperationsFromStrace(trace, dir string) (steps []string) {
	d := regexp.QuoteMeta(dir)
	kinds := []struct {
		step string
		line *regexp.Regexp
	}{
		{"create temporary file beside the target", regexp.MustCompile(`openat2?\(.*/\.target\d+".*O_CREAT.*O_EXCL.*<` + d + `/\.target\d+>`)},
		{"write", regexp.MustCompile(`p?write(64)?\(\d+<` + d + `/\.target\d+>`)},
		{"sync the file", regexp.MustCompile(`f(data)?sync\(\d+<` + d + `/\.target\d+>`)},
		{"close the file", regexp.MustCompile(`close\(\d+<` + d + `/\.target\d+>`)},
		{"rename to the target", regexp.MustCompile(`rename(at2?)?\(.*/\.target\d+".*/target"`)},
		{"sync the directory", regexp.MustCompile(`f(data)?sync\(\d+<` + d + `>`)},
	}
	for line := range strings.Lines(trace) {
		for _, k := range kinds {
			if k.line.MatchString(line) && !strings.Contains(line, "resumed") {
				steps = append(steps, k.step)
			}
		}
	}
	return steps
}
