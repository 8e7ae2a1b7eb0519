package vfs

import (
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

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

const publishDirEnv = "REDOUBT_PUBLISH_HERE"

// The crash tests cover PublishWith, but a real disk uses another implementation of atomic file
// replacement. This test checks with strace that both perform the same operations.
func TestPublishSyscallsMatchCrashTestedSteps(t *testing.T) {
	if dir := os.Getenv(publishDirEnv); dir != "" {
		fs := OS()
		_, err := fs.SecureDataDir(dir)
		require.NoError(t, err)
		require.NoError(t, fs.Publish(path.Join(dir, "target"), writeSampleTextInTwoParts))
		return
	}
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("strace is not there to watch the system calls")
	}
	mem := NewMem()
	require.NoError(t, mem.MkdirAll("/d"))
	r := &recordingFS{FS: mem}
	require.NoError(t, PublishWith(r, "/d/target", TempFileName("/d/target", 1), writeSampleTextInTwoParts))

	dir, out := t.TempDir(), filepath.Join(t.TempDir(), "trace")
	cmd := exec.Command(strace, "-f", "-y", "-o", out, "-e", "trace=openat,openat2,write,pwrite64,fsync,fdatasync,close,rename,renameat,renameat2",
		os.Args[0], "-test.run=^TestPublishSyscallsMatchCrashTestedSteps$")
	cmd.Env = append(os.Environ(), publishDirEnv+"="+dir)
	if text, err := cmd.CombinedOutput(); err != nil {
		if strings.Contains(string(text), "ptrace") {
			t.Skipf("this machine does not allow tracing system calls: %s", text)
		}
		t.Fatalf("%v: %s", err, text)
	}
	trace, err := os.ReadFile(out)
	require.NoError(t, err)
	require.Equal(t, r.steps, parseOperationsFromStrace(string(trace), dir))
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
