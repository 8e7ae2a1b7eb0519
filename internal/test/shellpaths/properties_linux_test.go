package shellpaths

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/backup"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/shell"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/test/long"
	"redoubt/internal/test/shelltest"
)

var (
	firstSeed = flag.Uint64("paths.seed", 1, "seed of the first command line")
	lineCount = flag.Int("paths.lines", long.CaseCount(40, 1000), "number of command lines, each with the next seed")
)

const (
	shellClass  = "org.apache.hadoop.fs.FsShell"
	distcpClass = "org.apache.hadoop.tools.DistCp"
)

func TestEveryCommandIsGeneratedOrReadOnly(t *testing.T) {
	for _, name := range shell.CommandNames() {
		assert.True(t, commands[name] != nil || slices.Contains(readOnlyCommands, name), name)
	}
}

// checkCommandLines must only be called in the jail.
func checkCommandLines(t *testing.T, hadoop *shelltest.HadoopRunner) {
	ts := &trees{t: t, clusters: map[treeName]*minicluster.Cluster{}, contents: map[string]string{}}
	for _, name := range []treeName{"A", "B"} {
		ts.clusters[name] = minicluster.Start(t, minicluster.Config{
			Datanodes: 1,
			InMemory:  true,
			Settings:  []string{"dfs.blocksize=1m"},
			NameNode:  func(cfg *namenode.Config) { cfg.Superuser = superuser },
		})
	}

	// Everything is created twice, so that the backup gets the same attributes as after a reset.
	ts.reset(ts.read(), newFixture())
	code, output := runRedoubt(t.Context(), ts.clusters["A"].URI(), []string{"backup", "create", "--path", dataDir, "--delete-snapshot", backupDir})
	require.Zero(t, code, output)
	pristine := ts.reset(ts.read(), withoutAttributes(ts.read()))

	// The commands that copy trees have the most ways to go wrong.
	names := slices.Concat(slices.Sorted(maps.Keys(commands)), slices.Repeat([]string{"distcp", "distcp", "distcp", "cp", "rm"}, 4))
	state, succeeded, interrupted, compared := pristine, 0, 0, 0
	for seed := *firstSeed; seed < *firstSeed+uint64(*lineCount); seed++ {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), trees: ts, before: state}
		g.defaultTree = choose(g, "A", "A", "A", local)
		name := choose(g, names...)
		l := commands[name](g, name)
		defaultFS := g.spellDefaultFS(&l)

		ctx, cancel := context.WithCancel(t.Context())
		if slices.Contains(walkingCommands, name) && g.oneIn(4) {
			ctx = &interruptingContext{Context: ctx, interrupt: cancel, at: 1 + g.Int64N(16)}
		}
		code, output := runRedoubt(ctx, defaultFS, l.args)
		cancel()
		after := ts.read()
		description := fmt.Sprintf("seed %d: fs -fs %s %s\nexit code %d\n%s", seed, defaultFS, strings.Join(l.args, " "), code, output)
		assert.NoError(t, g.checkOutcome(l, code, after), description)
		if code == cli.ExitInterrupted {
			interrupted++
		}
		if code == 0 {
			succeeded++
		}
		state = ts.reset(after, pristine)

		// Where Redoubt has destroyed nothing, no answer of Hadoop's could fail the test.
		if hadoop != nil && !g.differsFromHadoop && hasDestroyedFile(g.before, after) {
			result := runHadoop(t, hadoop, defaultFS, l.args)
			after = ts.read()
			reason, _, _ := strings.Cut(result.Err, "Usage:")
			assert.True(t, result.Code == 0 || hasDestroyedFile(g.before, after), "%sHadoop refuses:\n%.1000s", description, reason)
			state, compared = ts.reset(after, pristine), compared+1
		}
	}

	t.Logf("%d lines, %d succeeded, %d interrupted, %d compared with Hadoop", *lineCount, succeeded, interrupted, compared)
	require.GreaterOrEqual(t, succeeded, *lineCount/4, "too many lines are refused to test anything")
}

// walkingCommands wait for their calls when they are interrupted, so the trees are then at rest.
var walkingCommands = strings.Fields("mv rm rmr rmdir mkdir touch touchz chmod chown chgrp setfacl setfattr setrep")

// interruptingContext is canceled when the command has checked it a given number of times, which spreads the
// interrupts over the command's steps without a clock.
type interruptingContext struct {
	context.Context
	interrupt context.CancelFunc
	at        int64
	checks    atomic.Int64
}

func (c *interruptingContext) Err() error {
	if c.checks.Add(1) == c.at {
		c.interrupt()
	}
	return c.Context.Err()
}

func withoutAttributes(w world) world {
	for p, n := range w {
		w[p] = node{kind: n.kind, data: n.data}
	}
	return w
}

// spellDefaultFS returns the value of -fs. Some users expect a path in it to confine the command.
func (g *generator) spellDefaultFS(l *line) string {
	uri := "file://"
	if g.defaultTree != local {
		uri = g.trees.clusters[g.defaultTree].URI()
	}
	if g.oneIn(40) {
		g.hasMistake, l.named = true, nil
		return uri + topDir + "/sandbox"
	}
	return uri + "/"
}

func runRedoubt(ctx context.Context, defaultFS string, args []string) (code int, output string) {
	run := shell.Run
	switch args[0] {
	case "distcp":
		run, args = shell.DistCp, args[1:]
	case "backup":
		run, args = backup.Run, args[1:]
	}

	var out, errOut strings.Builder
	env := &cli.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errOut, User: superuser, Dir: workDir}
	code = run(ctx, env, append([]string{"-fs", defaultFS, "-Ddfs.blocksize=1m"}, args...))
	errors, _, _ := strings.Cut(errOut.String(), "Usage:")
	return code, out.String() + errors
}

func runHadoop(t *testing.T, hadoop *shelltest.HadoopRunner, defaultFS string, args []string) shelltest.Result {
	// The commands share a JVM. A cached FileSystem would resolve hdfs:///PATH with an earlier -fs.
	class, options := shellClass, []string{
		"-fs", defaultFS, "-Dfs.hdfs.impl.disable.cache=true", "-Ddfs.replication=1", "-Ddfs.blocksize=1m",
	}
	if args[0] == "distcp" {
		scratch := os.Getenv(jailEnv) + ".scratch"
		class, args = distcpClass, args[1:]
		options = append(options, "-Dhadoop.tmp.dir="+scratch, "-Dmapreduce.jobtracker.staging.root.dir="+scratch,
			"-Dmapreduce.client.completion.pollinterval=20", "-Dmapreduce.client.progressmonitor.pollinterval=20")
	}
	return hadoop.RunTool(t, superuser, class, append(options, args...))
}

// hasDestroyedFile reports whether a file is gone from its path, or has other bytes.
func hasDestroyedFile(before, after world) bool {
	for p, n := range before {
		if n.kind == file && after[p].data != n.data {
			return true
		}
	}
	return false
}

// checkOutcome returns the first property that a command has violated.
func (g *generator) checkOutcome(l line, code int, after world) error {
	all := maps.Clone(g.before)
	maps.Copy(all, after)
	for _, p := range all.places() {
		if err := g.checkPlace(l, p, after); err != nil {
			return err
		}
	}

	switch {
	case code != 0:
		return nil
	case g.hasMistake:
		return fmt.Errorf("a mistyped path was accepted")
	case l.checkResult != nil:
		return l.checkResult(after)
	}
	return nil
}

// checkPlace returns an error if the command was not allowed to do what it has done to p.
func (g *generator) checkPlace(l line, p place, after world) error {
	was, existed := g.before[p]
	now := after[p]
	if was == now {
		return nil
	}
	isIn := func(subtrees []place) bool {
		return slices.ContainsFunc(subtrees, func(root place) bool {
			return root.contains(dataFileOf(p)) || g.before.follow(root).contains(dataFileOf(p))
		})
	}

	isNewAncestor := !existed && now.kind == dir && slices.ContainsFunc(l.named, p.contains)
	// A file is the same as before if it is replaced with its own complete copy.
	isDamaged := was.kind == file && (now.data != was.data || l.isInPlace && now.id != was.id)
	isKeptElsewhere := slices.ContainsFunc(slices.Collect(maps.Values(after)), func(n node) bool { return n.data == was.data })
	switch {
	case !isIn(l.named) && !isNewAncestor:
		return fmt.Errorf("%s was not named, but has changed from %v to %v", p, was, now)
	case isIn(l.sources) && isDamaged && len(l.sources) == 1:
		return fmt.Errorf("the source %s has changed from %v to %v", p, was, now)
	case isIn(l.moved) && was.kind == file && !isKeptElsewhere && len(l.moved) == 1:
		return fmt.Errorf("the move has lost %s", p)
	}
	return nil
}

// copyCheck compares sources, as they were before a command, with their targets after it.
type copyCheck struct {
	before, after world
	keepsExisting bool // a file that the target had already is not replaced
	keepsLinks    bool // a link arrives as a link, and not as a copy of what it leads to
}

func (c copyCheck) check(src, target place) error {
	if c.keepsLinks && c.before[src].kind == link {
		return expectKind(c.after, target, link)
	}

	src, target = c.before.follow(src), c.after.follow(target)
	switch n := c.before[src]; {
	case n.kind == file && c.keepsExisting && c.before[target].kind == file:
		return expectData(c.after, target, c.before[target].data)
	case n.kind == file:
		return expectData(c.after, target, n.data)
	case n.kind != dir:
		return fmt.Errorf("%s cannot have been read", src)
	}

	for _, name := range c.before.children(src) {
		if err := c.check(src.child(name), target.child(name)); err != nil {
			return err
		}
	}
	return expectKind(c.after, target, dir)
}

// expectKind returns an error unless p is of the given kind. The empty kind means that it is missing.
func expectKind(w world, p place, want nodeKind) error {
	if w[p].kind != want {
		return fmt.Errorf("%s is %q instead of %q", p, w[p].kind, want)
	}
	return nil
}

func expectData(w world, p place, want string) error {
	if w[p].data != want {
		return fmt.Errorf("%s has %q instead of %q", p, w[p].data, want)
	}
	return expectKind(w, p, file)
}
