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
	importSeeds  = flag.Int("import.seeds", 8, "number of random namespaces to import")
	importCorpus = flag.String("import.corpus", "", "directory that keeps them for later runs")
)

// TestImportMatchesHadoopOnRandomNamespaces builds namespaces on Hadoop's NameNode and imports them.
// Hadoop's client must see the same entries and blocks on both NameNodes, also in all snapshots.
func TestImportMatchesHadoopOnRandomNamespaces(t *testing.T) {
	skipWithoutHadoop(t)
	const seedsPerJVM = 40 // Hadoop's stopped NameNodes leak memory
	corpus := cmp.Or(*importCorpus, t.TempDir())
	unloadable := 0
	for first := 1; first <= *importSeeds; first += seedsPerJVM {
		last := min(first+seedsPerJVM-1, *importSeeds)
		t.Run(fmt.Sprint(first, "-", last), func(t *testing.T) {
			tool := &namespaceTool{jvm: startJavaProgram(t, "", "java/RandomNamespace.java")}
			for i := first; i <= last; i++ {
				seed := strconv.Itoa(i)
				t.Run(seed, func(t *testing.T) {
					dir := filepath.Join(corpus, seed)
					if _, err := os.Stat(dir); err != nil {
						require.Equal(t, "ok", tool.call(t, "build", seed, dir))
					}
					if reason, err := os.ReadFile(filepath.Join(dir, "unloadable.txt")); err == nil {
						unloadable++
						t.Logf("nothing to compare: Hadoop has corrupted its namespace: %.200s", reason)
						return
					}
					importAndCompare(t, tool, dir)
				})
			}
		})
	}
	t.Logf("Hadoop corrupted %d of its namespaces", unloadable)
	require.LessOrEqual(t, unloadable, *importSeeds/2)
}

// namespaceTool is a running RandomNamespace.java.
type namespaceTool struct{ jvm *loadGenerator }

func (n *namespaceTool) call(t *testing.T, words ...string) (response string) {
	_, err := fmt.Fprintln(n.jvm.in, strings.Join(words, "\t"))
	require.NoError(t, err)
	return n.jvm.readLine(t)
}

func importAndCompare(t *testing.T, tool *namespaceTool, dir string) {
	p := &processCluster{settings: []string{
		"-D", "dfs.namenode.name.dir=" + t.TempDir(),
		"-D", "dfs.namenode.rpc-address=127.0.0.1:0",
		"-D", "dfs.namenode.http-address=127.0.0.1:0",
		"-D", "dfs.namenode.safemode.threshold-pct=0",
		"-D", "dfs.namenode.safemode.extension=0",
		"-D", "dfs.namenode.accesstime.precision=0",
		"-D", "dfs.namenode.lease-hard-limit-sec=86400",
	}}
	if _, err := os.Stat(filepath.Join(dir, "capture-open-files")); err == nil {
		p.settings = append(p.settings, "-D", "dfs.namenode.snapshot.capture.openfiles=true")
	}
	args := slices.Concat([]string{"import"}, p.settings, []string{filepath.Join(dir, "name")})
	runToSuccess(t, exec.Command(programPath(t, "namenode"), args...))
	_, serving := p.startServer(t, `msg=serving rpc=(\S+)`, "namenode")

	require.Equal(t, "ok", tool.call(t, "dump", "hdfs://"+serving[1], filepath.Join(dir, "redoubt.txt")))

	want, got := readDump(t, dir, "hadoop.txt"), readDump(t, dir, "redoubt.txt")
	for _, line := range slices.Clone(want) {
		if path, ok := strings.CutSuffix(line, " has a block that does not exist"); ok {
			t.Logf("blocks not compared: on Hadoop, %s", line)
			isBlock := func(l string) bool { return l == line || strings.HasPrefix(l, path+" block at ") }
			want, got = slices.DeleteFunc(want, isBlock), slices.DeleteFunc(got, isBlock)
		}
	}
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
}

// policyInSnapshot matches a field that is not compared: in a snapshot, Hadoop shows the current
// storage policy. See docs/reference/differences.md.
var policyInSnapshot = regexp.MustCompile(`(/\.snapshot/.*)\tpolicy=\d+`)

func readDump(t *testing.T, dir, name string) []string {
	data, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	// Hadoop has two ways to say that there is no name quota.
	text := strings.ReplaceAll(string(data), "quota=9223372036854775807,", "quota=-1,")
	return strings.Split(policyInSnapshot.ReplaceAllString(text, "$1"), "\n")
}
