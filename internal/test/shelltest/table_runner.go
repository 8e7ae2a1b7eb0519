package shelltest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

type caseGroup struct {
	name        string
	useWebHDFS  bool // whether the command lines run over WebHDFS
	redoubtOnly bool // whether the command lines are skipped on a Hadoop cluster
	setup       [][]string
	lines       []commandLine
}

type commandLine struct {
	position, text, user string
	args                 []string
	mayDiffer            string // annotation naming the parts of the result that may differ
}

// Result is the exit code and output of a command.
type Result struct {
	Code     int
	Out, Err string
}

// maskAllowedDifferences blanks the parts of a result that the line's "#!" annotation lets differ.
func (l *commandLine) maskAllowedDifferences(r Result) Result {
	if strings.Contains(l.mayDiffer, "out") {
		r.Out = ""
	}
	if strings.Contains(l.mayDiffer, "err") {
		r.Err = ""
	}
	if strings.Contains(l.mayDiffer, "code") {
		r.Code = 0
	}
	if strings.Contains(l.mayDiffer, "numbers") {
		r.Out, r.Err = numbers.ReplaceAllString(r.Out, "N"), numbers.ReplaceAllString(r.Err, "N")
	}
	return r
}

func parseCommandTable(t *testing.T, file string) []caseGroup {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	var groups []caseGroup
	for n, text := range strings.Split(string(data), "\n") {
		text = strings.TrimSpace(text)
		switch {
		case text == "" || strings.HasPrefix(text, "# "):
			continue
		case strings.HasPrefix(text, "== "):
			groups = append(groups, caseGroup{name: text[3:]})
			continue
		}
		g := &groups[len(groups)-1]
		text, loose, _ := strings.Cut(text, " #! ")
		words := splitShellWords(text)
		switch {
		case words[0] == "%web":
			g.useWebHDFS = true
			continue
		case words[0] == "%ours":
			g.redoubtOnly = true
			continue
		case strings.HasPrefix(words[0], "%"):
			g.setup = append(g.setup, words)
			continue
		}
		l := commandLine{position: fmt.Sprintf("%s:%d", file, n+1), text: text, args: words, mayDiffer: loose}
		if strings.HasPrefix(words[0], "@") {
			l.user, l.args = words[0][1:], words[1:]
		}
		g.lines = append(g.lines, l)
	}
	return groups
}

// splitShellWords splits s at unquoted spaces.
func splitShellWords(s string) []string {
	var words []string
	var w strings.Builder
	in, quote := false, byte(0)
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '\'' || c == '"'):
			quote, in = c, true
		case quote == 0 && c == ' ':
			if in {
				words = append(words, w.String())
				w.Reset()
				in = false
			}
		default:
			w.WriteByte(c)
			in = true
		}
	}
	if in {
		words = append(words, w.String())
	}
	return words
}

// commandRunner runs a command as user against the file system at uri.
type commandRunner func(t *testing.T, user, uri string, args []string) Result

// testTarget is a cluster together with the shell, Hadoop's or Redoubt's, that is run against it.
type testTarget struct {
	runCommand          commandRunner
	rpcAddr, httpAddr   string // addresses of the NameNode
	dataNodeAddr        string // RPC address of a DataNode
	superuser, localDir string
}

func (tt *testTarget) runCaseGroup(t *testing.T, g caseGroup) []Result {
	tt.deleteAllFiles(t)
	for _, words := range g.setup {
		p := filepath.Join(tt.localDir, words[1])
		if words[0] == "%dir" {
			require.NoError(t, os.MkdirAll(p, 0o755))
			continue
		}
		if words[0] == "%policy" {
			tt.mkdirWithStoragePolicy(t, words[1], words[2])
			continue
		}
		text, err := strconv.Unquote(`"` + strings.ReplaceAll(strings.Join(words[2:], " "), `"`, `\"`) + `"`)
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Dir(p), 0o755))
		require.NoError(t, os.WriteFile(p, []byte(text), 0o644))
	}
	uri := "hdfs://" + tt.rpcAddr
	if g.useWebHDFS {
		uri = "webhdfs://" + tt.httpAddr
	}
	results := make([]Result, len(g.lines))
	for i, l := range g.lines {
		args := make([]string, len(l.args))
		for k, a := range l.args {
			args[k] = strings.NewReplacer("$L", tt.localDir, "$FS", uri, "$ADDR", tt.rpcAddr, "$WEB", tt.httpAddr, "$DN", tt.dataNodeAddr).Replace(a)
		}
		on := uri
		if !strings.HasPrefix(args[0], "-") { // tools other than the shell use RPC, even in WebHDFS cases
			on = "hdfs://" + tt.rpcAddr
		}
		results[i] = tt.runCommand(t, cmp.Or(l.user, tt.superuser), on, args)
		results[i].Out, results[i].Err = tt.normalizeOutput(results[i].Out), tt.normalizeOutput(results[i].Err)
	}
	return results
}

func (tt *testTarget) mkdirWithStoragePolicy(t *testing.T, name, path string) {
	c, err := client.Open(client.Config{NameNodes: []string{tt.rpcAddr}, User: tt.superuser})
	require.NoError(t, err)
	defer c.Close()
	err = c.Mkdirs(context.Background(), path, client.MkdirsOptions{})
	require.NoError(t, err)
	require.NoError(t, c.SetStoragePolicy(context.Background(), path, name))
}

// deleteAllFiles empties the cluster and the local directory.
func (tt *testTarget) deleteAllFiles(t *testing.T) {
	c, err := client.Open(client.Config{NameNodes: []string{tt.rpcAddr}, User: tt.superuser})
	require.NoError(t, err)
	defer c.Close()
	ctx := context.Background()
	dirs, err := c.SnapshottableDirs(ctx)
	require.NoError(t, err)
	for _, d := range dirs {
		dir := d.Path()
		list, err := c.Snapshots(ctx, dir)
		require.NoError(t, err)
		for _, s := range list {
			require.NoError(t, c.DeleteSnapshot(ctx, dir, s.Status.Name))
		}
		require.NoError(t, c.Admin().DisallowSnapshot(ctx, dir))
	}
	entries, err := c.List(ctx, "/")
	require.NoError(t, err)
	for _, e := range entries {
		_, err := c.Delete(ctx, "/"+e.Name, true)
		require.NoError(t, err)
	}
	require.NoError(t, c.SetPermission(ctx, "/", 0o755))
	require.NoError(t, c.SetOwner(ctx, "/", tt.superuser, "root")) // new files inherit the root directory's group
	local, err := os.ReadDir(tt.localDir)
	require.NoError(t, err)
	for _, e := range local {
		require.NoError(t, os.RemoveAll(filepath.Join(tt.localDir, e.Name())))
	}
	for _, user := range []string{"alice", "bob", tt.superuser} {
		err := c.Mkdirs(ctx, "/user/"+user, client.MkdirsOptions{})
		require.NoError(t, err)
		require.NoError(t, c.SetOwner(ctx, "/user/"+user, user, ""))
	}
	err = c.Mkdirs(ctx, "/tmp", client.MkdirsOptions{Mode: new(dfs.Mode(0o1777))})
	require.NoError(t, err)
	require.NoError(t, c.SetPermission(ctx, "/tmp", 0o1777))
}

var (
	logLines = regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d+ (WARN|INFO|ERROR) .*\n((\tat |Caused by|\t\.\.\.|java\.|org\.apache).*\n)*`)
	stack    = regexp.MustCompile(`(?m)^\tat .*\n|^\n`)
	usage    = regexp.MustCompile(`(?ms)^Usage: .*`)
	millis   = regexp.MustCompile(`\b(1[5-9]|2\d)\d{11}\b`)
	seconds  = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`)
	numbers  = regexp.MustCompile(`\d+(\.\d+)?( [KMGTP]?B)?`)
	minutes  = regexp.MustCompile(`20(2[6-9]|[3-9]\d)-\d\d-\d\d \d\d:\d\d`)

	// progressDots matches the end of the line on which "setrep -w" prints one dot per poll. The
	// number of polls depends on how fast the DataNodes copy the block.
	progressDots = regexp.MustCompile(`(?m)^(Waiting for .* \.\.\.)\.+ done$`)
)

func (tt *testTarget) normalizeOutput(text string) string {
	text = logLines.ReplaceAllString(text, "")
	text = stack.ReplaceAllString(text, "")
	text = usage.ReplaceAllString(text, "Usage")
	text = seconds.ReplaceAllString(text, "SECONDS")
	text = minutes.ReplaceAllString(text, "MINUTES")
	text = millis.ReplaceAllString(text, "MILLIS")
	text = progressDots.ReplaceAllString(text, "$1 done")
	known := []string{tt.rpcAddr, "$ADDR", tt.localDir, "$L"}
	for name, addr := range map[string]string{"$WEB": tt.httpAddr, "$DN": tt.dataNodeAddr} {
		if addr != "" {
			known = append(known, addr, name)
		}
	}
	return strings.NewReplacer(known...).Replace(text)
}

// run executes one command line with Redoubt's implementation of the command.
func (ours Commands) run(t *testing.T, user, uri string, args []string) Result {
	var out, errOut bytes.Buffer
	e := &cli.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errOut, User: user, Dir: "/"}
	// Drop the option that disables Hadoop's FileSystem cache. The tables need it because all
	// Hadoop commands share one JVM, but Redoubt has no such cache.
	if len(args) > 2 && args[0] == "-D" && args[1] == "fs.hdfs.impl.disable.cache=true" {
		args = args[2:]
	}
	command := ours[""]
	if tool := ours[args[0]]; tool != nil {
		command, args = tool, args[1:]
	}
	code := command(t.Context(), e, append([]string{"-fs", uri}, args...))
	return Result{code, out.String(), errOut.String()}
}
