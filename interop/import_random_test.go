package interop

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	importSeeds  = flag.Int("import.seeds", 6, "number of random namespaces to import")
	importCorpus = flag.String("import.corpus", "", "directory that keeps them for later runs")
)

// TestImportMatchesHadoopOnRandomNamespaces builds namespaces on Hadoop's NameNode and imports them.
// Hadoop's client must see the same entries and blocks on both NameNodes, also in all snapshots.
func TestImportMatchesHadoopOnRandomNamespaces(t *testing.T) {
	skipWithoutHadoop(t)
	corpus := cmp.Or(*importCorpus, t.TempDir())
	jvm := startJavaProgram(t, "", "RandomNamespace.java")
	call := func(t *testing.T, words ...string) {
		_, err := fmt.Fprintln(jvm.in, strings.Join(words, "\t"))
		require.NoError(t, err)
		require.Equal(t, "ok", jvm.readLine(t))
	}
	unloadable := 0
	for i := range *importSeeds {
		seed := strconv.Itoa(i + 1)
		t.Run(seed, func(t *testing.T) {
			dir := filepath.Join(corpus, seed)
			if _, err := os.Stat(dir); err != nil {
				call(t, "build", seed, dir)
			}
			if reason, err := os.ReadFile(filepath.Join(dir, "unloadable.txt")); err == nil {
				unloadable++
				t.Logf("nothing to compare: Hadoop cannot load its own files: %s", reason)
				return
			}
			p := &processCluster{settings: []string{
				"-D", "dfs.namenode.name.dir=" + t.TempDir(),
				"-D", "dfs.namenode.rpc-address=127.0.0.1:0",
				"-D", "dfs.namenode.http-address=127.0.0.1:0",
				"-D", "dfs.namenode.safemode.threshold-pct=0",
				"-D", "dfs.namenode.safemode.extension=0",
				"-D", "dfs.namenode.accesstime.precision=0",
			}}
			args := slices.Concat([]string{"import"}, p.settings, []string{filepath.Join(dir, "name")})
			runToSuccess(t, exec.Command(programPath(t, "namenode"), args...))
			_, serving := p.startServer(t, `msg=serving rpc=(\S+)`, "namenode")
			call(t, "dump", "hdfs://"+serving[1], filepath.Join(dir, "redoubt.txt"))

			want, got := readDump(t, dir, "hadoop.txt"), readDump(t, dir, "redoubt.txt")
			for _, line := range want {
				if !slices.Contains(got, line) {
					t.Errorf("Hadoop:  %s", line)
				}
			}
			for _, line := range got {
				if !slices.Contains(want, line) {
					t.Errorf("Redoubt: %s", line)
				}
			}
			require.True(t, t.Failed() || slices.Equal(want, got), "the order differs")
		})
	}
	require.LessOrEqual(t, unloadable, *importSeeds/2)
}

// knownDifferences match the fields that are not compared; the two groups are kept. They are listed
// in docs/guides/migration.md.
var knownDifferences = []*regexp.Regexp{
	// In a snapshot, Hadoop shows current storage policies, and lets directories inherit the current
	// erasure coding policy.
	regexp.MustCompile(`(/\.snapshot/.*)\tpolicy=\d+(\t)`),
	regexp.MustCompile(`(/\.snapshot/.*)\tec=[^\t]*(\t.*\]\n)`),
	// Hadoop lists a striped file with a storage policy that does not apply to it.
	regexp.MustCompile(`(\t)policy=(?:0|5|10)(\tec=\w.*\tlength=)`),
	// The modification times of some files in snapshots differ.
	regexp.MustCompile(`(/\.snapshot/.*)\tmtime=\d+(.*\tlength=)`),
}

func readDump(t *testing.T, dir, name string) []string {
	data, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	// Hadoop has two ways to say that there is no name quota.
	text := strings.ReplaceAll(string(data), "quota=9223372036854775807,", "quota=-1,")
	for _, field := range knownDifferences {
		text = field.ReplaceAllString(text, "$1$2")
	}
	return strings.Split(text, "\n")
}
