//go:build unix

package upgrade

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/lab/workload"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/site"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/testbin"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
)

const (
	repository  = "../../.."
	stepTimeout = 3 * time.Minute // for any one step, on an overloaded machine
)

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// queryGit returns the output of a Git command, or "" if it fails.
func queryGit(args ...string) string {
	out, _ := exec.Command("git", append([]string{"-C", repository}, args...)...).Output()
	return strings.TrimSpace(string(out))
}

func skipUnlessLong(t *testing.T) {
	if !long.Enabled() || testing.Short() {
		t.Skip("builds other releases: set REDOUBT_LONG=1")
	}
}

var runAll = flag.Bool("upgrade.all", false, "also run the cases that compile further versions of the servers")

func skipUnlessAll(t *testing.T) {
	if !*runAll {
		t.Skip("compiles further versions of the servers: use -upgrade.all")
	}
}

// buildServers returns a directory with the servers that the module in source builds.
func buildServers(t *testing.T, source string, flags ...string) string {
	bin := t.TempDir()
	// With -trimpath, as in CI, packages that have not changed come from the build cache.
	args := []string{"build", "-C", source, "-trimpath", "-buildvcs=false", "-o", bin}
	run(t, "go", slices.Concat(args, flags, []string{"./cmd/namenode", "./cmd/datanode"})...)
	return bin
}

// buildRevision returns a directory with the servers of a Git revision.
func buildRevision(t *testing.T, revision string) string {
	if revision != os.Getenv("REDOUBT_PREVIOUS_RELEASE") && queryGit("cat-file", "-t", revision) == "" {
		t.Skip("the Git history does not have", revision)
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	run(t, "git", "-C", repository, "archive", "-o", archive, revision)
	run(t, "tar", "-C", source, "-xf", archive)
	return buildServers(t, source)
}

// buildAtLevel returns a directory with the current servers, limited to a lower feature level.
func buildAtLevel(t *testing.T, level feature.Level) string {
	original, err := filepath.Abs(filepath.Join(repository, "internal/protocol/feature/feature.go"))
	require.NoError(t, err)
	text, err := os.ReadFile(original)
	require.NoError(t, err)
	const declaration = "Latest Level = %d\n"
	latest := fmt.Appendf(nil, declaration, feature.Latest)
	require.Equal(t, 1, bytes.Count(text, latest))
	text = bytes.Replace(text, latest, fmt.Appendf(nil, declaration, level), 1)

	dir := t.TempDir()
	edited, overlay := filepath.Join(dir, "feature.go"), filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(edited, text, 0o644))
	replacements, err := json.Marshal(map[string]map[string]string{"Replace": {original: edited}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, replacements, 0o644))
	return buildServers(t, repository, "-overlay", overlay)
}

// buildPreviousRelease returns a directory with the servers of the previous release, which is the
// last commit before HEAD that changed the VERSION file.
func buildPreviousRelease(t *testing.T) string {
	const versionFile = "internal/version/VERSION"
	revision := os.Getenv("REDOUBT_PREVIOUS_RELEASE")
	if revision == "" {
		revision = queryGit("log", "-1", "--format=%H", "HEAD^", "--", versionFile)
		if revision == "" || queryGit("rev-parse", "--is-shallow-repository") != "false" {
			t.Skip("there is no Git history in which to find the previous release")
		}
	}
	t.Log("the previous release is", revision)
	return buildRevision(t, revision)
}

type cluster struct {
	*process.Cluster
	t         *testing.T
	config    client.Config
	admin     *client.Client
	direct    map[*process.Server]*client.Client // each talks to only one NameNode
	succeeded atomic.Int64                       // operations of the load

	// hasCopies is set if the DataNodes keep copies of the namespace. High availability needs none,
	// and with Kerberos they depend on the feature level.
	hasCopies bool
}

// startCluster starts the given number of NameNodes and four DataNodes from the programs in bin.
func startCluster(t *testing.T, bin string, nameNodes int) *cluster {
	c := newCluster(t, bin, nameNodes)
	require.NoError(t, c.Start(t.Context()))
	c.waitUntilReady()
	return c
}

// newCluster is like startCluster, but starts no server.
func newCluster(t *testing.T, bin string, nameNodes int) *cluster {
	return newClusterFromConfig(t, process.ClusterConfig{
		Dir: t.TempDir(), NameNodes: nameNodes, DataNodes: 4, Programs: bin,
		Settings: []string{"dfs.heartbeat.interval=300ms", "dfs.namenode.safemode.extension=0",
			"dfs.namenode.fs-limits.min-block-size=1k", "dfs.namenode.checkpoint.txns=500",
			"redoubt.raid.encode.delay=1s"},
	})
}

func newClusterFromConfig(t *testing.T, cfg process.ClusterConfig) *cluster {
	servers, err := process.NewCluster(cfg)
	require.NoError(t, err)
	testbin.KillOnCleanup(t, servers)
	c := &cluster{Cluster: servers, t: t, direct: map[*process.Server]*client.Client{}}
	c.config = client.Config{NameNodes: c.NameNodeAddrs(), RetryTimeout: stepTimeout, Security: cfg.Security}
	c.hasCopies = cfg.NameNodes == 1 && cfg.Security.Login == nil
	c.config.Write.BestEffort = true // a small cluster may have no spare DataNode
	c.admin = c.openClient(c.config.NameNodes...)
	for _, nn := range c.NameNodes {
		c.direct[nn] = c.openClient(nn.RPCAddr)
	}
	return c
}

func (c *cluster) openClient(nameNodes ...string) *client.Client {
	cfg := c.config
	cfg.NameNodes = nameNodes
	cl, err := client.Open(cfg)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// start starts s with the programs in bin.
func (c *cluster) start(s *process.Server, bin string, args ...string) {
	s.Programs = bin
	require.NoError(c.t, s.Start(args...))
}

func (c *cluster) waitUntil(what string, done func() bool) {
	c.t.Helper()
	require.Eventually(c.t, done, stepTimeout, 50*time.Millisecond, what)
}

// waitUntilReady waits until any NameNode could take over, and any DataNode could stop.
func (c *cluster) waitUntilReady() {
	ctx := c.t.Context()
	for _, nn := range c.NameNodes {
		c.waitUntil(nn.Name+" has all block reports and is not in safe mode", func() bool {
			if process.CheckBlockReports(ctx, c.direct[nn], c.DataNodes...) != nil {
				return false
			}
			on, err := c.direct[nn].Admin().SetSafeMode(ctx, dfs.SafeModeGet)
			return err == nil && !on
		})
	}
}

// runStep repeats dfsadmin -rollingUpgrade until it succeeds, and returns the upgrade's state.
func (c *cluster) runStep(action client.RollingAction) (state client.RollingState) {
	c.waitUntil(fmt.Sprint("rollingUpgrade action ", action, " succeeds"), func() bool {
		info, err := c.admin.Admin().RollingUpgrade(c.t.Context(), action)
		state = info.State
		return err == nil
	})
	return state
}

// install restarts servers one at a time with the programs in bin. The load must be running.
func (c *cluster) install(bin string, servers ...*process.Server) {
	for _, s := range servers {
		if slices.Contains(c.NameNodes, s) {
			require.NoError(c.t, s.Terminate())
			c.start(s, bin, "-rollingUpgrade", "started")
		} else {
			c.waitUntil(s.Name+" accepts the shutdown", func() bool {
				return !s.IsRunning() || c.admin.Admin().Node(s.RPCAddr).Shutdown(c.t.Context(), true) == nil
			})
			c.waitUntil(s.Name+" exits", func() bool { return !s.IsRunning() })
			c.start(s, bin, "run")
		}
		c.waitUntilReady()
		target := c.succeeded.Load() + 10
		c.waitUntil("the load makes progress", func() bool { return c.succeeded.Load() >= target })
	}
}

// newLoad returns a workload in a new directory.
func (c *cluster) newLoad(dir string) *workload.Workload {
	err := c.admin.Mkdirs(c.t.Context(), dir, client.MkdirsOptions{NoParents: true})
	require.NoError(c.t, err)
	w := workload.New(workload.Config{Dirs: []workload.Dir{{Path: dir}}, BlockSize: 16 << 10,
		Timeout: stepTimeout, ClientConfig: func(int) client.Config { return c.config }})
	c.t.Cleanup(w.Close)
	require.NoError(c.t, w.Setup(c.t.Context()))
	return w
}

// runUnderLoad calls steps while each workload runs operations, none of which may fail. It then
// verifies all their files.
func (c *cluster) runUnderLoad(loads []*workload.Workload, steps func()) {
	// The other kinds provoke conflicts, so they also fail in a healthy cluster.
	kinds := []workload.Kind{workload.Create, workload.Create, workload.Append, workload.Read,
		workload.ReadAt, workload.Rename, workload.Delete, workload.Snapshot, workload.DeleteSnapshot}
	running, stop := context.WithCancel(c.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, w := range loads {
		clients.Go(func() {
			for pace := time.Tick(40 * time.Millisecond); running.Err() == nil; <-pace {
				op := workload.Op{Kind: kinds[rand.N(len(kinds))], Pick: rand.Uint64()}
				switch result := w.Do(c.t.Context(), op); result.Outcome {
				case workload.OK:
					c.succeeded.Add(1)
				case workload.Refused, workload.Unavailable:
					c.t.Errorf("%s %s: %v", op.Kind, result.Path, result.Err)
				}
			}
		})
	}
	steps()
	stop()
	clients.Wait()
	for _, w := range loads {
		require.Empty(c.t, w.Verify(c.t.Context()))
	}
}

// describeTree returns the attributes and a hash of the contents of every path below root.
func (c *cluster) describeTree(root string) (lines []string) {
	tree := c.admin.FS(c.t.Context(), root)
	require.NoError(c.t, fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		require.NoError(c.t, err)
		info, err := entry.Info()
		require.NoError(c.t, err)
		var data []byte
		if !entry.IsDir() {
			c.waitUntil(path+" is closed", func() bool {
				closed, _ := c.admin.IsFileClosed(c.t.Context(), filepath.Join(root, path))
				return closed
			})
			data, err = fs.ReadFile(tree, path)
		}
		lines = append(lines, fmt.Sprintf("%s %v %v %x", path, info.Mode(), info.ModTime(), sha256.Sum256(data)))
		return err
	}))
	return lines
}

func TestUpgradeDowngradeAndRollback(t *testing.T) {
	skipUnlessLong(t)
	t.Run("previous release", func(t *testing.T) {
		testUpgrade(t, startCluster(t, buildPreviousRelease(t), 3))
	})
	t.Run("lower feature level", func(t *testing.T) {
		skipUnlessAll(t)
		testUpgrade(t, startCluster(t, buildAtLevel(t, feature.Latest-1), 3))
	})
	t.Run("three machines", func(t *testing.T) {
		skipUnlessAll(t)
		old := buildPreviousRelease(t)
		c := startThreeMachines(t, old, 3)
		testUpgrade(t, c)
		testLateDowngrade(t, c, old)
	})
	t.Run("three machines with one NameNode", func(t *testing.T) {
		skipUnlessAll(t)
		c := startThreeMachines(t, buildPreviousRelease(t), 1)
		testUpgrade(t, c)
		testLostNameDir(t, c, c.NameNodes[0].Programs, "/old", "/c")
	})
}

// firstReleaseWithCopies is release 0.8.0.
const firstReleaseWithCopies = "2351113576383db539b04875b26210fae181c643"

// Release 0.8.0 can restore a newer release's copy only while the cluster is at its feature level.
func TestReleasesRestoreEachOthersCopies(t *testing.T) {
	skipUnlessLong(t)
	skipUnlessAll(t)
	old, current := buildRevision(t, firstReleaseWithCopies), t.TempDir()
	testbin.InstallBinaries(t, current, "namenode", "datanode")

	t.Run("copy of 0.8.0", func(t *testing.T) {
		testLostNameDir(t, startThreeMachines(t, old, 1), current, "/old")
	})
	t.Run("copy of this release", func(t *testing.T) {
		testLostNameDir(t, startThreeMachines(t, buildAtLevel(t, feature.ArrayTails), 1), old, "/old")
	})
}

// waitForCopies waits until every DataNode has a copy of the namespace with all edits so far. The
// load must be running. It does nothing in a cluster without copies.
func (c *cluster) waitForCopies() {
	if !c.hasCopies {
		return
	}

	var auth *hadooprpc.Credentials
	if login := c.config.Security.Login; login != nil {
		auth = &hadooprpc.Credentials{Login: (*kerberos.Login)(login)}
	}

	now := time.Now().UnixMilli()
	isCurrent := func(found protocol.NameManifest) bool { return found.SetAsideAt == 0 && found.EditedAt > now }
	for _, dn := range c.DataNodes {
		holder := control.NewNameCopyClient(control.ClientConfig{Addr: dn.RPCAddr, User: site.CurrentUser(), Auth: auth})
		c.waitUntil(dn.Name+" has a current copy of the namespace", func() bool {
			reply, err := holder.ListNameCopies(c.t.Context())
			return err == nil && slices.ContainsFunc(reply.Copies, isCurrent)
		})
		require.NoError(c.t, holder.Close())
	}
}

// testLostNameDir deletes the name directory of a cluster of startThreeMachines, and restores it
// from the array with the programs in bin. The directories in kept must not change. The offer must
// not prefer a copy that a rollback has left behind.
func testLostNameDir(t *testing.T, c *cluster, bin string, kept ...string) {
	nn, arrayNode := c.NameNodes[0], c.DataNodes[2]
	describeKept := func() (lines []string) {
		for _, dir := range kept {
			lines = append(lines, c.describeTree(dir)...)
		}
		return lines
	}

	load := c.newLoad(fmt.Sprint("/load-", rand.Uint64()))
	c.runUnderLoad([]*workload.Workload{load}, c.waitForCopies)
	before := describeKept()
	nn.Kill()
	require.NoError(t, os.RemoveAll(nn.Dir))

	nn.Programs = bin
	// The command asks if a copy has been set aside, and that of an older release always does.
	if offer := nn.Run(t.Context(), "recover", "--from", arrayNode.RPCAddr); offer != nil {
		firstChoice := regexp.MustCompile(`--choice (\S+)`).FindStringSubmatch(offer.Error())
		require.NotNil(t, firstChoice, offer)
		require.NoError(t, nn.Run(t.Context(), "recover", "--from", arrayNode.RPCAddr, "--choice", firstChoice[1]))
	}

	c.start(nn, bin, "run")
	c.waitUntil("the DataNodes have reported", func() bool {
		return process.CheckBlockReports(t.Context(), c.admin, c.DataNodes...) == nil
	})
	require.Equal(t, before, describeKept())
}

// testLateDowngrade starts the programs in old on a cluster of startThreeMachines that has been
// finalized at a higher level. They must refuse what they cannot read, and do no harm.
func testLateDowngrade(t *testing.T, c *cluster, old string) {
	current, arrayNode := c.NameNodes[0].Programs, c.DataNodes[2]
	before := c.describeTree("/old")
	open, err := c.admin.Create(t.Context(), "/tail", client.CreateOptions{})
	require.NoError(t, err)
	c.waitUntil("the array has learned the feature level", func() bool {
		writeAndSync(t, open, "x")
		spools, _ := filepath.Glob(filepath.Join(arrayNode.Dir, "*", "meta", "spool.*"))
		return len(spools) > 0
	})
	writeAndSync(t, open, "tail")
	c.waitForStandbys()

	// A DataNode opens its volumes only after it has reached a NameNode. The level of a volume is
	// inside the array, so the old release replays the array's log before it refuses.
	arrayNode.Kill()
	arrayNode.Programs = old
	require.ErrorContains(t, arrayNode.Run(t.Context(), "run"), "the cluster is at feature level")
	c.Kill()
	for _, nn := range c.NameNodes {
		c.requireRefusal("the cluster is at feature level", nn, old, "run")
		c.requireRefusal("the cluster is at feature level", nn, old, "-rollingUpgrade", "rollback")
	}

	c.startAll(current)
	require.Equal(t, before, c.describeTree("/old"))
	c.waitUntil("the lease is recovered", func() bool {
		closed, _ := c.admin.RecoverLease(t.Context(), "/tail")
		return closed
	})

	// Only the array can serve this read.
	c.DataNodes[0].Kill()
	c.DataNodes[1].Kill()
	data, err := fs.ReadFile(c.admin.FS(t.Context(), "/"), "tail")
	require.NoError(t, err)
	require.Regexp(t, "^x+tail$", string(data))
}

// startThreeMachines starts the NameNodes and three DataNodes with default timeouts, so no
// pipeline has a spare. The last DataNode has only an array, whose disks are its subdirectories a, b
// and c. The directory /b uses RAID-5 across nodes.
func startThreeMachines(t *testing.T, bin string, nameNodes int) *cluster {
	return startThreeMachinesFromConfig(t, process.ClusterConfig{NameNodes: nameNodes, Programs: bin})
}

func startThreeMachinesFromConfig(t *testing.T, cfg process.ClusterConfig) *cluster {
	cfg.Dir, cfg.DataNodes = t.TempDir(), 3
	cfg.Settings = append(cfg.Settings, "dfs.namenode.fs-limits.min-block-size=1k", "redoubt.raid.encode.delay=1s")
	c := newClusterFromConfig(t, cfg)
	c.config.Write.BestEffort = false

	dn := c.DataNodes[2]
	var disks []string
	for _, name := range []string{"a", "b", "c"} {
		disk := filepath.Join(dn.Dir, name)
		require.NoError(t, os.MkdirAll(disk, 0o700))
		disks = append(disks, disk)
	}
	dn.Settings = append(dn.Settings, "dfs.datanode.data.dir=raid5:"+strings.Join(disks, ","))

	require.NoError(t, c.Start(t.Context()))
	c.waitUntilReady()
	c.writeSampleFiles("/old")
	require.NoError(t, c.admin.Mkdirs(t.Context(), "/b", client.MkdirsOptions{}))
	require.NoError(t, c.admin.SetStoragePolicy(t.Context(), "/b", "RAID5-2"))
	return c
}

// testUpgrade upgrades, downgrades and rolls back a running cluster.
func testUpgrade(t *testing.T, c *cluster) {
	previous, current := c.NameNodes[0].Programs, t.TempDir()
	testbin.InstallBinaries(t, current, "namenode", "datanode")
	loads := []*workload.Workload{c.newLoad("/a"), c.newLoad("/b")}

	t.Log("upgrade and downgrade")
	c.runUnderLoad(loads, func() {
		require.Equal(t, client.RollingReady, c.runStep(client.RollingPrepare))
		c.install(current, c.Servers()...)
		c.waitForCopies()
		c.install(previous, slices.Concat(c.DataNodes, c.NameNodes)...)
		c.runStep(client.RollingFinalize)
	})

	t.Log("upgrade and rollback")
	c.runStep(client.RollingPrepare)
	prepared := c.describeTree("/")
	c.runUnderLoad(loads, func() {
		c.install(current, c.Servers()...)
		c.waitForCopies()
	})
	require.NotEqual(t, prepared, c.describeTree("/"))
	for _, s := range c.Servers() {
		s.Kill()
	}
	for _, s := range c.NameNodes {
		c.start(s, previous, "-rollingUpgrade", "rollback")
	}
	for _, s := range c.DataNodes {
		c.start(s, previous, "-rollback")
	}
	c.waitUntil("the rollback ends", func() bool { return c.runStep(client.RollingQuery) == client.RollingNone })
	c.waitUntilReady()
	require.Equal(t, prepared, c.describeTree("/"))

	t.Log("upgrade and finalize")
	writer := c.openClient(c.config.NameNodes...)
	open, err := writer.Create(t.Context(), "/open", client.CreateOptions{})
	require.NoError(t, err)
	writeAndSync(t, open, "old")
	c.runUnderLoad([]*workload.Workload{c.newLoad("/c")}, func() {
		c.runStep(client.RollingPrepare)
		c.install(current, c.Servers()...)
		c.waitForCopies()
		require.Equal(t, client.RollingReady, c.runStep(client.RollingQuery), "no second rollback")
		c.runStep(client.RollingFinalize)
		require.Equal(t, client.RollingNone, c.runStep(client.RollingQuery))
	})
	writeAndSync(t, open, ", new")
	require.NoError(t, open.Close())
	data, err := fs.ReadFile(c.admin.FS(t.Context(), "/"), "open")
	require.NoError(t, err)
	require.Equal(t, "old, new", string(data))
	t.Log(c.succeeded.Load(), "operations succeeded")
}
