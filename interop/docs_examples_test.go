package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPythonDocExamplesRun runs the examples in docs/guides/python.md and docs/guides/spark.md
// verbatim. Each document gets a cluster on the ports that its examples use.
func TestPythonDocExamplesRun(t *testing.T) {
	ownNetwork := []string{"unshare", "-rn", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	if exec.Command(ownNetwork[0], append(ownNetwork[1:], "true")...).Run() != nil {
		t.Skip("skipping the pages for Python: no network namespace is available")
	}
	for page, packages := range map[string][]string{
		"guides/python.md": {"-r", "testdata/pages.txt"},
		"guides/spark.md":  {sparkPackage},
	} {
		t.Run(page, func(t *testing.T) {
			py, err := pythonInterpreter()
			if err == nil {
				err = exec.Command(py, append([]string{"-m", "pip", "install", "--quiet"}, packages...)...).Run()
			}
			if err != nil {
				t.Skipf("skipping %s: its packages can't be had here: %v", page, err)
			}
			text := writeDoctestFile(t, page)
			cmd := exec.Command(ownNetwork[0], append(ownNetwork[1:], programPath(t, "fs"), "minicluster", "--dir", t.TempDir(), "--",
				py, "-m", "doctest", "-o", "ELLIPSIS", "-o", "NORMALIZE_WHITESPACE", text)...)
			cmd.Env = append(os.Environ(), "HADOOP_USER_NAME=ada")
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}

var codeFence = regexp.MustCompile("(?m)^ *```.*$")

// writeDoctestFile copies a Markdown file for Python's doctest, and returns the copy's path. It
// blanks the code fence lines, which doctest would take for expected output.
func writeDoctestFile(t *testing.T, page string) string {
	text, err := os.ReadFile(filepath.Join("..", "docs", page))
	require.NoError(t, err)
	require.Contains(t, string(text), ">>> ", "%s has no examples", page)
	file := filepath.Join(t.TempDir(), filepath.Base(page))
	require.NoError(t, os.WriteFile(file, codeFence.ReplaceAll(text, nil), 0o644))
	return file
}

// TestHadoopDocExamplesRun runs the shell examples in docs/getting-started/clients.md, with the
// hadoop and hdfs commands on the PATH.
func TestHadoopDocExamplesRun(t *testing.T) {
	skipWithoutHadoop(t)
	script, err := filepath.Abs("hadoop")
	require.NoError(t, err)
	bin := t.TempDir()
	for _, name := range []string{"hadoop", "hdfs"} {
		require.NoError(t, os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\nexec "+script+` "$@"`+"\n"), 0o755))
	}
	cmd := exec.Command("go", "test", "-count=1", "./internal/test/pages", "-run", "^TestSessions$", "-hadoop")
	cmd.Dir = ".."
	cmd.Env = append(os.Environ(), "REDOUBT_LONG=1", "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
