package minicluster

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/site"
	"redoubt/internal/test/long"
)

var (
	olderRuns = flag.Int("minicluster.older", -1, "combinations of older copies to try; 0: all; -1: 3, or 6 in the long form")
	olderSeed = flag.Uint64("minicluster.seed", 1, "which ones")
)

// backupSet holds successive backups of a cluster with one NameNode and three DataNodes.
type backupSet struct {
	t         *testing.T
	backupDir string // backups are stored as DIR/VERSION/{name,data1,data2,data3}
	// written maps each backup version and path to the file's acknowledged content.
	written []map[string][]byte
}

const (
	olderVersions   = 3
	backupDataNodes = 3
	filesPerBackup  = 6 // two files each with replication 1, 2 and 3
)

// uniqueContent returns file content derived from its arguments, so that no two files or backup
// versions have the same content.
func uniqueContent(parts ...any) []byte {
	return bytes.Repeat([]byte(fmt.Sprint(parts...)+"\n"), 300)
}

func newBackupSet(t *testing.T) *backupSet {
	h := &backupSet{t: t, backupDir: t.TempDir()}
	dir := t.TempDir()
	known := map[string][]byte{}
	for v := range olderVersions {
		c := h.startCluster(dir)
		require.NoError(t, c.WaitReady(t.Context()))
		h.writeFiles(c, known, fmt.Sprintf("/v%d", v))
		if v > 0 {
			// Append to one older file and delete another, so that earlier backups are outdated.
			h.appendToFile(c, known, fmt.Sprintf("/v%d-2", v-1))
			h.removeFile(c, known, fmt.Sprintf("/v%d-5", v-1))
		}
		require.NoError(t, c.Close())
		at := map[string][]byte{}
		for p, b := range known {
			at[p] = b
		}
		h.written = append(h.written, at)
		require.NoError(t, os.CopyFS(filepath.Join(h.backupDir, fmt.Sprint(v)), os.DirFS(dir)))
	}
	return h
}

// startCluster starts a NameNode and its DataNodes without waiting for them to register.
func (s *backupSet) startCluster(dir string) *Cluster {
	c, err := New(s.t.Context(), WithoutChildProcesses(Config{Dir: dir, Datanodes: -1, HTTPPort: -1}))
	require.NoError(s.t, err)
	for range backupDataNodes {
		require.NoError(s.t, c.launchNextDataNode(s.t.Context(), ""))
	}
	return c
}

func (s *backupSet) openClient(c *Cluster) *client.Client {
	cl, err := client.Open(client.Config{NameNodes: []string{c.RPCAddr()}, User: site.User(os.LookupEnv), Read: client.ReadConfig{Attempts: 1}})
	require.NoError(s.t, err)
	return cl
}

func (s *backupSet) writeFiles(c *Cluster, contents map[string][]byte, pathPrefix string) {
	cl := s.openClient(c)
	defer cl.Close()
	for i := range filesPerBackup {
		p := fmt.Sprintf("%s-%d", pathPrefix, i)
		data := uniqueContent(p, rand.Uint64())
		w, err := cl.Create(s.t.Context(), p, client.CreateOptions{Replication: uint16(i/2 + 1)})
		require.NoError(s.t, err)
		_, err = w.Write(data)
		require.NoError(s.t, err)
		require.NoError(s.t, w.Close())
		contents[p] = data
	}
}

func (s *backupSet) appendToFile(c *Cluster, contents map[string][]byte, p string) {
	cl := s.openClient(c)
	defer cl.Close()
	w, err := cl.Append(s.t.Context(), p, client.AppendOptions{})
	require.NoError(s.t, err)
	more := uniqueContent("more", p)
	_, err = w.Write(more)
	require.NoError(s.t, err)
	require.NoError(s.t, w.Close())
	contents[p] = append(bytes.Clone(contents[p]), more...)
}

func (s *backupSet) removeFile(c *Cluster, contents map[string][]byte, p string) {
	cl := s.openClient(c)
	defer cl.Close()
	ok, err := cl.Delete(s.t.Context(), p, false)
	require.NoError(s.t, err)
	require.True(s.t, ok)
	delete(contents, p)
}

// TestRestoreFromMismatchedBackups starts clusters from name directories and DataNode volumes of
// different ages, as after a restore from backup. A read must never return bytes that were not
// written to that path. An outdated NameNode must not delete replicas that it does not know; it
// reports the problem and waits for the operator.
func TestRestoreFromMismatchedBackups(t *testing.T) {
	t.Parallel()
	h := newBackupSet(t)
	var all [][backupDataNodes + 1]int
	for n := range 81 {
		all = append(all, [...]int{n / 27, n / 9 % 3, n / 3 % 3, n % 3})
	}
	runs := *olderRuns
	if runs < 0 {
		runs = long.CaseCountForConcurrencyTests(1, 6)
	}
	if runs > 0 {
		rng := rand.New(rand.NewPCG(*olderSeed, 0))
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		// Always include the worst case: an old name directory with new volumes.
		all = append([][backupDataNodes + 1]int{{0, 2, 2, 2}, {1, 2, 1, 0}, {2, 0, 0, 0}}, all...)[:runs]
	}
	reads := 0
	wrong := 0
	held := 0
	for _, pick := range all {
		t.Run(fmt.Sprint(pick), func(t *testing.T) {
			r := h.restoreClusterAndVerifyFiles(t, pick)
			reads, wrong = reads+r.reads, wrong+r.wrong
			if r.heldInSafeMode {
				held++
			}
		})
	}
	t.Logf("%d combinations, %d reads, %d wrong; %d outdated NameNodes waited for the operator", len(all), reads, wrong, held)
	require.Zero(t, wrong)
}

type restoreResult struct {
	reads, wrong   int
	heldInSafeMode bool
}

// restoreClusterAndVerifyFiles restores the NameNode from backup versions[0] and the DataNodes from
// the other versions. It then checks old and newly written files, and the replicas left on disk.
func (s *backupSet) restoreClusterAndVerifyFiles(t *testing.T, versions [backupDataNodes + 1]int) (out restoreResult) {
	dir := t.TempDir()
	nameNodeIsOlder := false
	for i, part := range []string{"name", "data1", "data2", "data3"} {
		require.NoError(t, os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(s.backupDir, fmt.Sprint(versions[i]), part))))
		nameNodeIsOlder = nameNodeIsOlder || versions[i] > versions[0]
	}
	before := listReplicas(t, dir)
	s = &backupSet{t: t, backupDir: s.backupDir, written: s.written}
	c := s.startCluster(dir)
	defer func() { require.NoError(t, c.Close()) }()
	out.heldInSafeMode = leaveSafeMode(t, c)
	require.Equal(t, nameNodeIsOlder, out.heldInSafeMode, "only an outdated NameNode waits for the operator")
	known := s.written[versions[0]]
	ours := map[string][]byte{}
	for round := range 2 {
		s.writeFiles(c, ours, fmt.Sprintf("/new%d", round))
		if round > 0 { // after a restart, verify again, including all accepted writes
			require.NoError(t, c.StopNameNodes())
			require.NoError(t, c.StartNameNodes(t.Context()))
			require.NoError(t, c.WaitReady(t.Context()))
			require.False(t, leaveSafeMode(t, c), "what was accepted holds up no later start")
		}
		s.verifyRestoredFiles(c, known, ours, &out)
	}
	if nameNodeIsOlder {
		require.Subset(t, listReplicas(t, dir), s.replicasNewerThanNameNode(t, versions, before), "what only newer histories know was removed")
	}
	return out
}

// leaveSafeMode waits for the DataNodes and leaves safe mode, forcing the exit if necessary.
func leaveSafeMode(t *testing.T, c *Cluster) (neededForceExit bool) {
	nn := c.NameNode()
	super := &protocol.Caller{User: site.User(os.LookupEnv)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for tick := time.NewTicker(5 * time.Millisecond); ; <-tick.C {
		require.NoError(t, ctx.Err(), nn.Warnings())
		nodes := nn.BlockStats().Nodes
		ready := nodes.Live == backupDataNodes && nodes.ReportsPending == 0
		for i := range backupDataNodes {
			select {
			case <-c.DataNode(i).Ready():
			default:
				ready = false
			}
		}
		if strings.Contains(nn.SafeModeText(), "forceExit") {
			on, err := nn.SetSafeMode(ctx, super, dfs.SafeModeLeave)
			require.NoError(t, err)
			require.True(t, on, "a plain leave is not enough")
			_, err = nn.SetSafeMode(ctx, super, dfs.SafeModeForceExit)
			require.NoError(t, err)
			neededForceExit = true
		}
		if ready {
			break
		}
	}
	_, err := nn.SetSafeMode(ctx, super, dfs.SafeModeForceExit) // blocks may be permanently missing
	require.NoError(t, err)
	return neededForceExit
}

// verifyRestoredFiles reads each file twice and checks that no read returns wrong bytes. Files from
// before the restore may be unreadable, but newFiles must be readable.
func (s *backupSet) verifyRestoredFiles(c *Cluster, oldFiles, newFiles map[string][]byte, out *restoreResult) {
	cl := s.openClient(c)
	defer cl.Close()
	for _, files := range []map[string][]byte{oldFiles, newFiles} {
		for p, want := range files {
			for range 2 {
				got, err := readFile(s.t.Context(), cl, p)
				if err != nil {
					continue
				}
				out.reads++
				if !bytes.Equal(want, got) {
					out.wrong++
					s.t.Errorf("%s: other bytes: %q", p, got[:min(len(got), 40)])
				}
			}
		}
	}
	for p := range newFiles {
		got, err := readFile(s.t.Context(), cl, p)
		require.NoError(s.t, err, "what was just written")
		require.Equal(s.t, newFiles[p], got)
	}
}

func readFile(ctx context.Context, cl *client.Client, p string) ([]byte, error) {
	f, err := cl.Open(ctx, p)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// listReplicas returns the finalized replicas on all volumes, as volume/block_genstamp.
func listReplicas(t *testing.T, dir string) (list []string) {
	require.NoError(t, filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(p, ".meta") && strings.Contains(p, "finalized") {
			rel, _ := filepath.Rel(dir, p)
			list = append(list, strings.SplitN(rel, string(filepath.Separator), 2)[0]+"/"+filepath.Base(p))
		}
		return err
	}))
	return list
}

// replicasNewerThanNameNode returns the replicas that were written after the NameNode's backup was
// taken.
func (s *backupSet) replicasNewerThanNameNode(t *testing.T, versions [backupDataNodes + 1]int, replicas []string) (list []string) {
	issued := map[string]bool{}
	for v := range versions[0] + 1 {
		for _, r := range listReplicas(t, filepath.Join(s.backupDir, fmt.Sprint(v))) {
			issued[filepath.Base(r)] = true
		}
	}
	for _, r := range replicas {
		if !issued[filepath.Base(r)] {
			list = append(list, r)
		}
	}
	return list
}
