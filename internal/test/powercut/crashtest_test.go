package powercut

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// newFileReplacementScenario returns a scenario that repeatedly calls set to replace a file's
// contents.
func newFileReplacementScenario(set func(fs vfs.FS, value string) error) func() Scenario {
	return func() Scenario {
		sent, acked := 0, 0
		return Scenario{
			Setup: func(fs vfs.FS) error { return set(fs, "v0") },
			Run: func(fs vfs.FS) error {
				for i := 1; i <= 3; i++ {
					sent = i
					if err := set(fs, fmt.Sprintf("v%d", i)); err != nil {
						return err
					}
					acked = i
				}
				return nil
			},
			Recover: func(fs vfs.FS) error { return vfs.RemoveStaleTempFiles(fs, "/", "r") },
			Check: func(fs vfs.FS) error {
				b, err := vfs.ReadFile(fs, "/r", 100)
				if err != nil {
					return err
				}
				for i := acked; i <= sent; i++ {
					if string(b) == fmt.Sprintf("v%d", i) {
						return nil
					}
				}
				return fmt.Errorf("found %q, sent %d, acknowledged %d", b, sent, acked)
			},
		}
	}
}

func TestAtomicReplaceSurvivesCrashes(t *testing.T) {
	disableRaceBuildSampling(t)
	n := ForEachCrashPoint(t, newFileReplacementScenario(func(fs vfs.FS, v string) error {
		return fs.Publish("/r", func(w io.Writer) error {
			_, err := io.WriteString(w, v)
			return err
		})
	}))
	require.Greater(t, n, int64(30))
	require.GreaterOrEqual(t, CheckedCrashStateCount(), n)
}

// disableRaceBuildSampling makes the test check the usual number of crash states, even under the
// race detector.
func disableRaceBuildSampling(t *testing.T) {
	before := [3]int{*states, *nested, *inner}
	*states = 8
	*nested = 1
	*inner = 3
	t.Cleanup(func() {
		*states = before[0]
		*nested = before[1]
		*inner = before[2]
	})
}

// failureRecorder is a testing.TB that records failures instead of reporting them.
type failureRecorder struct {
	testing.TB
	errors []string
}

func (r *failureRecorder) Helper()             {}
func (r *failureRecorder) Name() string        { return "recorder" }
func (r *failureRecorder) Logf(string, ...any) {}
func (r *failureRecorder) Failed() bool        { return len(r.errors) > 0 }
func (r *failureRecorder) Errorf(f string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(f, args...))
}
func (r *failureRecorder) Fatalf(f string, args ...any) {
	r.Errorf(f, args...)
	panic(r)
}
func (r *failureRecorder) runCrashTest(newScenario func() Scenario) {
	defer func() {
		if p := recover(); p != nil && p != any(r) {
			panic(p)
		}
	}()
	ForEachCrashPoint(r, newScenario)
}

// Every incorrect way of replacing a file must be detected.
func TestUnsafeFileReplacementIsDetected(t *testing.T) {
	disableRaceBuildSampling(t)
	for name, set := range map[string]func(fs vfs.FS, v string) error{
		"in place": func(fs vfs.FS, v string) error {
			if err := fs.Remove("/r"); err != nil && !strings.Contains(err.Error(), "not exist") {
				return err
			}
			return writeFile(fs, "/r", v, true, true)
		},
		"no sync of the file":      func(fs vfs.FS, v string) error { return replaceFile(fs, v, false, true) },
		"no sync of the directory": func(fs vfs.FS, v string) error { return replaceFile(fs, v, true, false) },
	} {
		r := &failureRecorder{}
		r.runCrashTest(newFileReplacementScenario(set))
		require.NotEmpty(t, r.errors, name)
	}
	r := &failureRecorder{}
	r.runCrashTest(newFileReplacementScenario(func(fs vfs.FS, v string) error { return replaceFile(fs, v, true, true) }))
	require.Empty(t, r.errors)
}

func replaceFile(fs vfs.FS, v string, syncFile, syncDir bool) error {
	if err := vfs.RemoveStaleTempFiles(fs, "/", "r"); err != nil {
		return err
	}
	if err := writeFile(fs, "/.r1", v, syncFile, false); err != nil {
		return err
	}
	if err := fs.Rename("/.r1", "/r"); err != nil {
		return err
	}
	if syncDir {
		return fs.SyncDir("/")
	}
	return nil
}

func writeFile(fs vfs.FS, name, v string, syncFile, syncDir bool) error {
	f, err := fs.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte(v), 0); err != nil {
		return err
	}
	if syncFile {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	if syncDir {
		return fs.SyncDir("/")
	}
	return nil
}
