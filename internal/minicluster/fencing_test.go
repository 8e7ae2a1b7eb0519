package minicluster

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/node"
	"redoubt/internal/protocol"
	"redoubt/internal/site"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// logBuffer is a log destination that a test can read concurrently.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// copyDirInUse copies a directory that a running server is writing to, skipping its lock file.
func copyDirInUse(t *testing.T, from, to string) {
	require.NoError(t, filepath.WalkDir(from, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, p)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o700)
		}
		if d.Name() == "in_use.lock" {
			return nil
		}
		b, err := os.ReadFile(p)
		if os.IsNotExist(err) {
			return nil // a temporary file, such as that of a disk probe
		}
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), b, 0o600)
	}))
}

// eventually polls until ok returns true, and fails the test after a minute.
func eventually(t *testing.T, ok func() bool, what string) {
	t.Helper()
	require.Eventually(t, ok, time.Minute, 5*time.Millisecond, what)
}

// A second NameNode starts on a copy of the first one's directory, and the DataNodes are configured
// with both. Once it leaves safe mode, they obey it, so the older one can no longer change or delete
// anything, and both sides log why. Blocks known only to the older NameNode are kept.
func TestNameNodeOnCopiedDirFencesOriginal(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	dir := t.TempDir()
	log1 := new(logBuffer)
	log2 := new(logBuffer)
	logD := new(logBuffer)
	second, err := node.FreeAddr() // the second NameNode's address
	require.NoError(t, err)
	c, err := New(t.Context(), Config{Dir: dir, Datanodes: 2, HTTPPort: -1,
		NameNode: func(cfg *namenode.Config) { cfg.Log = log1.logger() },
		DataNode: func(_ int, cfg *dataserver.Config) {
			cfg.DataNode.NameNodes = append(cfg.DataNode.NameNodes, second)
			cfg.DataNode.Log = logD.logger()
		}})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	h := &backupSet{t: t}
	common, mine := map[string][]byte{}, map[string][]byte{}
	h.writeFiles(c, common, "/common")
	copyDirInUse(t, filepath.Join(dir, "name"), filepath.Join(dir, "copy"))
	h.writeFiles(c, mine, "/mine")
	before := listReplicas(t, dir)

	nn2, err := nameserver.Start(t.Context(), nameserver.Config{RPC: second, HTTP: "-", NameNode: namenode.Config{
		FS: vfs.OS(), NameDirs: []string{filepath.Join(dir, "copy")}, Superuser: site.User(os.LookupEnv), Log: log2.logger(),
		SafeMode: safemode.Config{Extension: -1}}})
	require.NoError(t, err)
	defer func() { require.NoError(t, nn2.Close()) }()
	eventually(t, func() bool {
		nodes := nn2.NameNode().BlockStats().Nodes
		return nodes.Live == 2 && nodes.ReportsPending == 0
	}, "the newer one gets the datanodes")

	// The newer NameNode lacks the blocks written after its directory was copied. It must report
	// those blocks and not delete them.
	eventually(t, func() bool { return nn2.NameNode().BlockStats().Blocks.Future > 0 }, "it meets what only the other one knows")
	eventually(t, func() bool {
		return strings.Contains(nn2.NameNode().SafeModeText(), "older copy of the name directory")
	}, "it explains why it stays in safe mode")
	super := &protocol.Caller{User: site.User(os.LookupEnv)}
	_, err = nn2.NameNode().SetSafeMode(t.Context(), super, dfs.SafeModeForceExit)
	require.NoError(t, err)
	eventually(t, func() bool { return strings.Contains(c.NameNode().SafeModeText(), "newer start epoch") }, "the older one learns of it")

	require.True(t, dfs.Is(c.NameNode().CheckNotSuperseded(), dfs.Fenced), "and is not healthy any more")
	require.NoError(t, nn2.NameNode().CheckNotSuperseded())
	_, err = c.NameNode().Delete(t.Context(), super, "/common-0", false)
	require.True(t, dfs.Is(err, dfs.SafeMode), "the older one changes nothing any more: %v", err)
	eventually(t, func() bool {
		return strings.Contains(log1.String(), "another NameNode of this cluster has taken over")
	}, "the older one logs why")
	eventually(t, func() bool { return strings.Contains(logD.String(), "has served a newer epoch of the same cluster") }, "the datanodes say whom they refuse")

	match := regexp.MustCompile(`newer=(\S+)`).FindStringSubmatch(log1.String())
	require.Contains(t, logD.String(), "a newer epoch of the same cluster, "+match[1], "both sides name the epoch alike")

	cl, err := client.Open(client.Config{NameNodes: []string{second}, User: super.User})
	require.NoError(t, err)
	defer cl.Close()
	for p, want := range common {
		got, err := readFile(t.Context(), cl, p)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	ok, err := cl.Delete(t.Context(), "/common-4", false)
	require.NoError(t, err)
	require.True(t, ok)
	eventually(t, func() bool { return len(listReplicas(t, dir)) < len(before) }, "what the newer one removes goes")
	left := listReplicas(t, dir)
	require.GreaterOrEqual(t, len(left), len(before)-2, "but only that")
	_, err = c.NameNode().SetSafeMode(t.Context(), super, dfs.SafeModeLeave)
	require.NoError(t, err)
	require.NotEmpty(t, c.NameNode().SafeModeText(), "without force the older one stays where it is")
	require.Equal(t, 1, strings.Count(log1.String(), "another NameNode of this cluster has taken over"), "not at every heartbeat of every datanode")
}

// A DataNode started on a copy of another DataNode's volume is rejected while the original is
// alive, and is accepted once the original is dead.
func TestDuplicateDataNodeUUIDIsRejected(t *testing.T) {
	dir, log := t.TempDir(), new(logBuffer)
	clone := filepath.Join(dir, "clone")
	c, err := New(t.Context(), Config{Dir: dir, Datanodes: 2, HTTPPort: -1, Log: log.logger(),
		DataNode: func(i int, cfg *dataserver.Config) {
			if i == 1 {
				cfg.DataNode.Volumes[0].Dir = clone
			}
			cfg.DataNode.Timeouts.Heartbeat = 20 * time.Millisecond
		}})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	require.NoError(t, c.DataNodeHandle(1).Stop())
	h := &backupSet{t: t}
	files := map[string][]byte{}
	cl := h.openClient(c)
	defer cl.Close()
	require.NoError(t, os.RemoveAll(clone))
	copyDirInUse(t, filepath.Join(dir, "data1"), clone)

	require.NoError(t, c.DataNodeHandle(1).startAsync(t.Context()))
	second := c.DataNode(1)
	select {
	case <-second.Done():
	case <-time.After(time.Minute):
		t.Fatal("the second process is not refused")
	}
	require.ErrorContains(t, second.Err(), "two processes have the same UUID")
	require.ErrorContains(t, second.Err(), "keep the old ones")
	require.Contains(t, strings.Join(c.NameNode().Warnings(), "\n"), "two DataNode processes have the same UUID")
	require.Contains(t, log.String(), "refusing the second one")
	require.NoError(t, c.DataNodeHandle(1).Stop())
	w, err := cl.Create(t.Context(), "/one", client.CreateOptions{Replication: 1})
	require.NoError(t, err, "the first one serves on")
	files["/one"] = uniqueContent("one")
	_, err = w.Write(files["/one"])
	require.NoError(t, err)
	require.NoError(t, w.Close())

	require.NoError(t, c.DataNodeHandle(0).Stop())
	require.NoError(t, c.DataNodeHandle(1).Start(t.Context()), "with the first one gone, the copy is the datanode")
}
