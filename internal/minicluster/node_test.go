package minicluster_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
)

func readFileWithTimeout(t *testing.T, c *minicluster.Cluster, path string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return fs.ReadFile(c.Client().FS(ctx, "/"), path)
}

// readFileWithoutRetry reads a file with a client that does not wait for a replica to become
// available.
func readFileWithoutRetry(t *testing.T, c *minicluster.Cluster, path string) ([]byte, error) {
	cl, err := client.Open(client.Config{NameNodes: c.RPCAddrs(), User: c.User(), Read: client.ReadConfig{Attempts: 1}})
	require.NoError(t, err)
	defer cl.Close()
	return fs.ReadFile(cl.FS(t.Context(), "/"), path)
}

// TestDataSurvivesDataNodeFaults injects a different fault into each DataNode in turn. The data
// stays readable and is fully re-replicated after each fault.
func TestDataSurvivesDataNodeFaults(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 4, Replication: 2, StorageTypes: make([]dfs.StorageType, 2), DeadAfter: 3 * time.Second})
	data := map[string][]byte{}
	for i := range 8 {
		name := fmt.Sprint("f", i)
		data[name] = randomBytes(1000 + i)
		writeFile(t, c.Client(), "/"+name, data[name])
	}
	check := func(what string) {
		t.Helper()
		for name, want := range data {
			got, err := readFileWithTimeout(t, c, name, 20*time.Second)
			require.NoError(t, err, "%s: %s", what, name)
			require.True(t, bytes.Equal(want, got), "%s: %s", what, name)
		}
	}
	for i, f := range []struct {
		what           string
		inject, repair func(*minicluster.Node) error
	}{
		{"killed", func(n *minicluster.Node) error {
			n.Kill()
			return nil
		}, func(n *minicluster.Node) error { return n.Start(t.Context()) }},
		{"stopped", (*minicluster.Node).Stop, func(n *minicluster.Node) error { return n.Start(t.Context()) }},
		{"cut off", func(n *minicluster.Node) error {
			n.Link().Disconnect()
			return nil
		}, func(n *minicluster.Node) error {
			n.Link().Reconnect()
			return nil
		}},
		{"without a disk", func(n *minicluster.Node) error {
			n.Disk(0).Unplug()
			return nil
		}, func(n *minicluster.Node) error {
			n.Disk(0).Plug()
			return n.Restart(t.Context())
		}},
	} {
		n := c.DataNodeHandle(i)
		require.NoError(t, f.inject(n), f.what)
		check(f.what)
		require.NoError(t, f.repair(n), f.what)
		require.NoError(t, c.WaitForRedundancy(t.Context()), f.what)
	}
	check("mended")
}

// Every DataNode holds a part of every file, so a failed disk's blocks can be restored only to the
// same DataNode's other disk. No client is active, so the NameNode must learn of the failure from a
// heartbeat.
func TestFailedDiskBlocksAreRestoredOnSameNode(t *testing.T) {
	for _, policy := range []string{"replication", "XOR-2-1-1024k"} {
		for disk := range 2 {
			t.Run(fmt.Sprint(policy, ", disk ", disk), func(t *testing.T) {
				t.Parallel()
				c := minicluster.Start(t, minicluster.Config{Datanodes: 3, StorageTypes: make([]dfs.StorageType, 2), DeadAfter: 5 * time.Second})
				if policy != "replication" {
					require.NoError(t, c.Client().Admin().EnableECPolicy(t.Context(), policy))
					require.NoError(t, c.Client().SetECPolicy(t.Context(), "/", policy))
				}
				replicas := func(disk int) int { return c.DataNode(0).DataNode().Volumes()[disk].Replicas }
				for i := 0; replicas(disk) == 0; i++ {
					writeFile(t, c.Client(), fmt.Sprint("/f", i), make([]byte, 1<<20+1))
				}
				all := replicas(0) + replicas(1)
				c.DataNodeHandle(0).Disk(disk).Unplug()
				require.Eventually(t, func() bool { return replicas(1-disk) == all }, time.Minute, 5*time.Millisecond)
				require.NoError(t, c.WaitForRedundancy(t.Context()))
			})
		}
	}
}

func TestWaitForRedundancyIgnoresReservedBlocks(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, NameNode: func(cfg *namenode.Config) {
		cfg.Leases.Soft, cfg.Leases.Hard = time.Hour, time.Hour
	}})
	file := protocol.CreateRequest{
		Path: "/f", Holder: "gone", Flags: protocol.CreateFlagCreate, Replication: 1, BlockSize: 1 << 20,
	}
	_, err := c.NameNode().ReserveSmallFile(t.Context(), &protocol.Caller{User: c.User()},
		&protocol.SmallFileRequest{CreateRequest: file, Length: 1})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, c.WaitForRedundancy(ctx))
	require.EqualValues(t, 1, c.NameNode().BlockStats().Blocks.Reserved)
}

// Calls to a paused node wait until the node resumes.
func TestCallsToPausedNodeWait(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	writeFile(t, c.Client(), "/f", []byte("x"))
	c.DataNodeHandle(0).Pause()
	_, err := readFileWithTimeout(t, c, "f", 100*time.Millisecond)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	c.DataNodeHandle(0).Resume()
	text, err := readFileWithTimeout(t, c, "f", time.Minute)
	require.NoError(t, err)
	require.Equal(t, "x", string(text))

	c.NameNodeHandle(0).Pause()
	_, err = readFileWithTimeout(t, c, "f", 100*time.Millisecond)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	// A paused node can still be stopped.
	require.NoError(t, c.NameNodeHandle(0).Restart(t.Context()))
	_, err = readFileWithTimeout(t, c, "f", time.Minute)
	require.NoError(t, err)
}

// A reader detects a corrupt replica. If all replicas are corrupt, the file is unreadable.
func TestReaderDetectsCorruptReplicas(t *testing.T) {
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2})
	writeFile(t, c.Client(), "/one", randomBytes(5000))
	writeFile(t, c.Client(), "/all", randomBytes(5000))
	require.NoError(t, c.CorruptBlock(t.Context(), "/one", 0, 1))
	text, err := fs.ReadFile(c.FS(), "one")
	require.NoError(t, err)
	require.Equal(t, randomBytes(len(text)), text)
	require.NoError(t, c.CorruptBlock(t.Context(), "/all", 0))
	_, err = readFileWithoutRetry(t, c, "all")
	require.Error(t, err)
	require.ErrorContains(t, c.CorruptBlock(t.Context(), "/one", 1), "/one has no block 1")
	require.ErrorContains(t, c.CorruptBlock(t.Context(), "/none", 0), "/none")
	require.ErrorContains(t, c.CorruptBlock(t.Context(), "/one", 0, 7), "1 replicas of block 0 of /one: it has 0")
}

// A DataNode whose disks form a RAID-5 array keeps serving after one of them fails.
func TestDataNodeSurvivesArrayDiskFailure(t *testing.T) {
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, Array: true, StorageTypes: make([]dfs.StorageType, 3)})
	data := randomBytes(300_000)
	writeFile(t, c.Client(), "/f", data)
	require.ErrorContains(t, c.CorruptBlock(t.Context(), "/f", 0), "on a RAID-5 array")
	c.DataNodeHandle(0).Disk(1).Unplug()
	got, err := readFileWithTimeout(t, c, "f", time.Minute)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
}

// A cluster without a configured directory uses a temporary one and leaves nothing behind. Two such
// clusters can run side by side.
func TestTemporaryClusterLeavesNoFiles(t *testing.T) {
	one, err := minicluster.New(t.Context(), minicluster.Config{Datanodes: 1})
	require.NoError(t, err)
	two := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	require.NotEqual(t, one.URI(), two.URI())
	conf, err := os.ReadFile(one.ConfDir() + "/core-site.xml")
	require.NoError(t, err)
	require.Contains(t, string(conf), "<value>"+one.URI()+"</value>")
	require.NoError(t, one.Close())
	require.NoDirExists(t, one.Dir())
	st, err := two.Client().Stat(t.Context(), "/user/"+two.User())
	require.NoError(t, err)
	require.Equal(t, two.User(), st.Owner)
}

// A cluster that listens on all interfaces advertises the configured host name. The cluster's
// built-in clients connect even if that name resolves to another machine.
func TestBindToWildcardAddress(t *testing.T) {
	base := findFreePortRange(t, 5)
	c := minicluster.Start(
		t,
		minicluster.Config{Datanodes: 2, Bind: "0.0.0.0", Advertise: "192.0.2.1", RPCPort: base, DataPort: base + 1},
	) // advertise an address that no host has
	require.Equal(t, fmt.Sprintf("hdfs://192.0.2.1:%d", base), c.URI())
	writeFile(t, c.Client(), "/f", []byte("x"))
	blocks, err := c.Client().BlockLocations(t.Context(), "/f", 0, 1)
	require.NoError(t, err)
	for _, loc := range blocks.Blocks[0].Locs {
		require.Equal(t, "192.0.2.1", loc.Node.IP)
		require.Contains(t, []int{base + 1, base + 3}, int(loc.Node.XferPort))
		require.Equal(t, loc.Node.XferPort+1, loc.Node.IPCPort)
	}

	own := minicluster.Start(t, minicluster.Config{Datanodes: 1, Bind: "0.0.0.0"})
	cl, err := client.Open(client.Config{NameNodes: []string{own.RPCAddr()}, User: own.User()})
	require.NoError(t, err)
	defer cl.Close()
	writeFile(t, cl, "/f", []byte("x"))
}

// findFreePortRange returns the first of n consecutive unused ports. It stays between the ranges of
// node.FreeAddr and of the interoperability tests, which may run at the same time.
func findFreePortRange(t *testing.T, n int) int {
search:
	for base := 20000 + os.Getpid()%50*10; base < 21000; base += n {
		for p := range n {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", base+p))
			if err != nil {
				continue search
			}
			require.NoError(t, l.Close())
		}
		return base
	}
	t.Fatal("no free ports")
	return 0
}

// fakeT imitates a failed test and captures what is logged to it.
type fakeT struct {
	*testing.T
	cleanup []func()
	logged  strings.Builder
}

func (f *fakeT) Cleanup(do func())               { f.cleanup = append(f.cleanup, do) }
func (f *fakeT) Failed() bool                    { return true }
func (f *fakeT) Logf(format string, args ...any) { fmt.Fprintf(&f.logged, format, args...) }

func TestFailedTestLogsNodeWarnings(t *testing.T) {
	f := &fakeT{T: t}
	c := minicluster.Start(f, minicluster.Config{Datanodes: 1, StorageTypes: make([]dfs.StorageType, 2)})
	writeFile(t, c.Client(), "/f", []byte("x"))
	require.NoError(t, c.CorruptBlock(t.Context(), "/f", 0))
	_, err := readFileWithoutRetry(t, c, "f")
	require.Error(t, err)
	for _, do := range f.cleanup {
		do()
	}
	require.Contains(t, f.logged.String(), "cluster log:\n")
	require.Contains(t, f.logged.String(), "level=WARN")
}

// lockedLogBuffer is a log destination that is safe for concurrent writes.
type lockedLogBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLogBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// A killed node does not log errors about its closed ports.
func TestKilledNodeLogsNothing(t *testing.T) {
	var log lockedLogBuffer
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, Log: slog.New(slog.NewTextHandler(&log, nil))})
	for _, n := range []*minicluster.Node{c.DataNodeHandle(0), c.NameNodeHandle(0)} {
		n.Kill()
		require.NoError(t, n.Stop())
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	require.Contains(t, log.text.String(), "level=INFO")
	require.NotContains(t, log.text.String(), "level=ERROR")
}
