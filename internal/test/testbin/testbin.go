// Package testbin provides the fs, namenode and datanode binaries to tests that run them as
// processes.
package testbin

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/process"
)

// InstallBinaries builds the named programs and puts them into the directory dir. It also makes
// their sources inputs of the running test, so that go test does not reuse the test's result after
// a program has changed.
//
// If REDOUBT_BIN names a directory with the programs, as it does in CI, they are copied from there
// instead. go test does not notice changes in that directory, so use it with -count=1.
func InstallBinaries(t testing.TB, dir string, names ...string) {
	t.Helper()
	prebuilt := os.Getenv("REDOUBT_BIN")
	if prebuilt == "" {
		require.NoError(t, trackSources())
	}
	for _, name := range names {
		target := filepath.Join(dir, name)
		// Unlike go build, go run caches the executable, so it is linked only once for all test
		// packages.
		install := exec.Command("go", "run", "-exec", "cp", "redoubt/cmd/"+name, target)
		if prebuilt != "" {
			install = exec.Command("cp", filepath.Join(prebuilt, name), target)
		}
		out, err := install.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}

// KillOnCleanup kills the servers of c when the test ends, and prints the ends of their logs if it
// has failed.
func KillOnCleanup(t testing.TB, c *process.Cluster) {
	t.Cleanup(func() {
		c.Kill()
		for _, s := range c.Servers() {
			if log, err := os.ReadFile(s.Log); t.Failed() && err == nil {
				t.Logf("the end of %s's log:\n%s", s.Name, log[max(0, len(log)-3000):])
			}
		}
	})
}

// listSources is a template for go list. It prints the go.mod file, the directory and the embedded
// files of each package in this module.
const listSources = `{{if and .Module .Module.Main}}{{.Module.GoMod}}
{{.Dir}}
{{range .EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{end}}`

// trackSources opens the sources of the programs. The test cache records the files that the test
// process opens and the variables that it reads, but not those of a child process such as go run.
// For a directory, it records the size and modification time of each entry.
var trackSources = sync.OnceValue(func() error {
	for _, name := range []string{"GOFLAGS", "CGO_ENABLED", "GOEXPERIMENT"} {
		os.Getenv(name)
	}
	// A pattern such as redoubt/cmd/... would need modules that the build has not downloaded.
	list := exec.Command("go", "list", "-deps", "-f", listSources,
		"redoubt/cmd/fs", "redoubt/cmd/namenode", "redoubt/cmd/datanode")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("testbin: go list: %w", err)
	}
	for _, path := range strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }) {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
})
