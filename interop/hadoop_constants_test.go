package interop

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	classInSource = regexp.MustCompile(`"((?:org\.apache\.hadoop|java)\.[A-Za-z0-9.$]*\.[A-Z][A-Za-z0-9$]*)"`)
	keyInTable    = regexp.MustCompile(`\{\s*Name: +"([^"]+)"`)
)

// TestConstantsFileMatchesHadoop checks testdata/constants.txt against the enum values, names and
// defaults in Hadoop's jars. Other packages compare Redoubt's constants with that file, so they
// need no JVM. REDOUBT_UPDATE=1 rewrites the file.
func TestConstantsFileMatchesHadoop(t *testing.T) {
	skipWithoutHadoop(t)
	args := append([]string{"java", "java/PrintConstants.java"}, referencedJavaClasses(t)...)
	tables, err := filepath.Glob("../internal/config/keys_*.go")
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	for _, file := range tables {
		table, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range keyInTable.FindAllSubmatch(table, -1) {
			if key := string(m[1]); !strings.HasPrefix(key, "redoubt.") {
				args = append(args, "conf:"+key)
			}
		}
	}
	out, err := exec.Command("./hadoop", args...).Output()
	require.NoError(t, err)
	const file = "testdata/constants.txt"
	if os.Getenv("REDOUBT_UPDATE") != "" {
		require.NoError(t, os.WriteFile(file, out, 0o644))
	}
	golden, err := os.ReadFile(file)
	require.NoError(t, err)
	now := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		now[line] = true
	}
	// Every line of the golden file must still be printed. Additional lines are allowed.
	for line := range strings.Lines(string(golden)) {
		require.True(t, now[line], "Hadoop no longer prints %q; REDOUBT_UPDATE=1 rewrites the file", line)
	}
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, "class ") {
			require.NotContains(t, line, "(none)", "our sources name a class that Hadoop does not have")
		}
	}
}

// referencedJavaClasses lists the Java classes that Redoubt's sources name.
func referencedJavaClasses(t *testing.T) (names []string) {
	err := filepath.WalkDir("..", func(p string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(p, ".go") || strings.HasSuffix(p, ".pb.go") {
			return err
		}
		if dir := filepath.ToSlash(p); strings.HasPrefix(dir, "../interop/") || strings.HasSuffix(dir, "_test.go") && !strings.Contains(dir, "/clientrpc/") {
			return nil
		}
		text, err := os.ReadFile(p)
		for _, m := range classInSource.FindAllSubmatch(text, -1) {
			names = append(names, string(m[1]))
		}
		return err
	})
	require.NoError(t, err)
	slices.Sort(names)
	return slices.Compact(names)
}
