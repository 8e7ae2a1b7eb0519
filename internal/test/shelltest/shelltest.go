// Package shelltest runs tables of command lines through Redoubt's commands and Hadoop's, and
// compares the results. A table and its expected output live in testdata/compat of the package
// under test.
//
// A table consists of groups. A group starts with "== name" on an empty file system and an empty
// local directory. Its lines are:
//
//	%file NAME TEXT      creates a local file in $L; Go string escapes are allowed
//	%dir NAME            creates a local directory
//	%policy NAME PATH    creates a directory with a storage policy
//	%web                 uses webhdfs:// on the same cluster
//	%ours                marks a deliberate difference from HDFS; runs only on Redoubt
//	@USER -command ...   runs a line as USER; without @ as the superuser
//	dfsadmin -report     runs dfsadmin, and likewise for the other tools
//
// $L is the local directory and $FS the file system's URI. $ADDR and $WEB are the NameNode's RPC
// and HTTP addresses, and $DN is the RPC address of a DataNode. Words are split as in a shell, with
// single and double quotes. A trailing "#! out", "#! err" or "#! code" allows that part of the
// result to differ, and "#! numbers" allows only numbers to differ. "#! local" means that the
// result depends on who runs the test. "#! own" means that Redoubt's command differs from Hadoop's
// on purpose, so only the expected output checks it.
package shelltest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/test/golden"
)

// Commands maps a tool's name, such as "dfsadmin", to Redoubt's implementation of it. The key "" is
// the file system shell, which runs the command lines that name no other tool.
type Commands map[string]func(ctx context.Context, e *cli.Env, args []string) int

// Superuser is the superuser's name in the test command lines and their expected output.
const Superuser = "root"

// The expected output shows times in UTC. The time zone is set at init, because changing it later
// would race with other goroutines.
func init() { time.Local = time.UTC }

// RunCommandTables runs the command lines in testdata/compat against an in-process cluster and
// checks their output. The expected output has been verified against Hadoop. After rewriting it
// with -update, verify it again with TestShell in package interop.
func RunCommandTables(t *testing.T, redoubtCommands Commands) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 3, NameNode: func(cfg *namenode.Config) {
		cfg.Superuser, cfg.Files.MinBlockSize = Superuser, 1
		cfg.Groups = usergroups.StaticGroups{Table: map[string][]string{Superuser: {"root"}}}
	}, DataNode: func(_ int, cfg *dataserver.Config) {
		cfg.DataNode.Superuser = Superuser
	}})
	s := &testTarget{
		runCommand:   redoubtCommands.run,
		rpcAddr:      c.RPCAddr(),
		httpAddr:     c.HTTPAddr(),
		dataNodeAddr: c.DataNode(0).RPCAddr().String(),
		superuser:    Superuser,
		localDir:     t.TempDir(),
	}
	for _, file := range commandTableFiles(t) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			var at, outputs []string
			for _, g := range parseCommandTable(t, file) {
				at, outputs = append(at, g.name), append(outputs, "== "+g.name+"\n")
				for i, r := range s.runCaseGroup(t, g) {
					at, outputs = append(at, g.lines[i].position), append(outputs, g.lines[i].formatResultForGoldenFile(r))
				}
			}
			want := string(golden.ReadOrUpdateFile(t, strings.TrimSuffix(file, ".txt")+".golden", []byte(strings.Join(outputs, ""))))
			for i, got := range outputs {
				rest, same := strings.CutPrefix(want, got)
				if !same {
					t.Fatalf("%s:\n%s\nwant\n%s", at[i], got, want[:min(len(want), len(got)+200)])
				}
				want = rest
			}
			require.Empty(t, want, "expected of lines that the table does not have")
		})
	}
}

func commandTableFiles(t *testing.T) []string {
	files, err := filepath.Glob("testdata/compat/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	return files
}

// CompareWithHadoop runs the tables with Hadoop's commands and with Redoubt's, and compares the
// standard output, standard error and exit code of each line. A cluster is specified as three
// space-separated addresses: NameNode RPC, NameNode HTTP and DataNode RPC.
//
//	PARITY_ORACLE  the command that serves Hadoop's commands (".../hadoop serve"); required
//	PARITY_HADOOP  the cluster for Hadoop's commands; required
//	PARITY_OURS    a second cluster, on which both sets of commands must match the first
//	PARITY_USER    the superuser's name; defaults to the process's user
//
// The test is skipped without the required variables. It deletes everything on the clusters.
func CompareWithHadoop(t *testing.T, redoubtCommands Commands) {
	oracle := os.Getenv("PARITY_ORACLE")
	theirs := os.Getenv("PARITY_HADOOP")
	other := os.Getenv("PARITY_OURS")
	if oracle == "" || theirs == "" {
		t.Skip("PARITY_ORACLE and PARITY_HADOOP name Hadoop's commands and a cluster to compare with")
	}
	local, hadoop := t.TempDir(), StartHadoop(t, oracle)
	on := func(shell commandRunner, cluster string) *testTarget {
		addrs := append(strings.Fields(cluster), "", "")
		return &testTarget{
			runCommand:   shell,
			rpcAddr:      addrs[0],
			httpAddr:     addrs[1],
			dataNodeAddr: addrs[2],
			superuser:    cmp.Or(os.Getenv("PARITY_USER"), cli.EffectiveUser()),
			localDir:     local,
		}
	}
	sides := []*testTarget{on(hadoop.run, theirs)}
	if other != "" {
		sides = append(sides, on(hadoop.run, other))
	}
	sides = append(sides, on(redoubtCommands.run, cmp.Or(other, theirs)))
	lines := 0
	for _, file := range commandTableFiles(t) {
		for _, g := range parseCommandTable(t, file) {
			on := sides
			if g.redoubtOnly {
				on = sides[1:]
			}
			if len(on) < 2 {
				continue
			}
			lines += len(g.lines)
			t.Run(strings.TrimSuffix(filepath.Base(file), ".txt")+"/"+g.name, func(t *testing.T) {
				want := on[0].runCaseGroup(t, g)
				for n, s := range on[1:] {
					got := s.runCaseGroup(t, g)
					for i := range g.lines {
						g.lines[i].assertMatchesHadoopResult(t, n+2 == len(on), want[i], got[i])
					}
					want = got
				}
			})
		}
	}
	t.Logf("%d lines compared", lines)
}

// assertMatchesHadoopResult fails the test if a command's result differs from that on Hadoop.
func (l *commandLine) assertMatchesHadoopResult(t *testing.T, fromRedoubt bool, want, got Result) {
	want, got = l.maskAllowedDifferences(want), l.maskAllowedDifferences(got)
	if want != got && !strings.Contains(l.mayDiffer, "own") {
		who := "Hadoop's command on the other cluster"
		if fromRedoubt {
			who = "our command"
		}
		t.Errorf("%s: %s\nwant %d\n%s%s\n%s gave %d\n%s%s", l.position, l.text, want.Code, prefixLines("  ", want.Out), prefixLines("  ! ", want.Err),
			who, got.Code, prefixLines("  ", got.Out), prefixLines("  ! ", got.Err))
	}
}

var (
	// localLine matches the long listing of a local path, whose owner and directory size depend on
	// the machine.
	localLine = regexp.MustCompile(`(?m)^([d-])\S+ .* MINUTES (file:)`)
	// unprintable matches bytes that would make git treat the golden file as binary.
	unprintable = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f]`)
)

// formatResultForGoldenFile returns the command line followed by its exit code (if not 0), its
// standard output, and its standard error with each line prefixed by "!".
func (l *commandLine) formatResultForGoldenFile(r Result) string {
	text := l.text
	if l.mayDiffer != "" {
		text += " #! " + l.mayDiffer
	}
	if strings.Contains(l.mayDiffer, "local") {
		return text + "\n"
	}
	r = l.maskAllowedDifferences(r)
	if r.Code != 0 {
		text += fmt.Sprintf("  => %d", r.Code)
	}
	text += "\n" + prefixLines("  ", localLine.ReplaceAllString(r.Out, "$1 LOCAL $2")) + prefixLines("  ! ", r.Err)
	return unprintable.ReplaceAllStringFunc(text, func(c string) string { return fmt.Sprintf(`\x%02x`, c) })
}

func prefixLines(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n"+prefix) + "\n"
}
