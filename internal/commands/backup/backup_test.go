package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
)

// testCluster is a minicluster together with a directory for its backups.
type testCluster struct {
	*minicluster.Cluster
	c   *client.Client
	dir string
}

func newTestCluster(t *testing.T) *testCluster {
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: -1, NameNode: func(cfg *namenode.Config) {
		// Make snapshots record the current length of files that are open for writing.
		cfg.Files.Snapshots.CaptureOpenFiles = true
	}})
	return &testCluster{cluster, cluster.Client(), t.TempDir()}
}

func (c *testCluster) runBackup(t *testing.T, args ...string) (code int, out, errOut string) {
	var o, e bytes.Buffer
	env := &cli.Env{Stdout: &o, Stderr: &e, User: c.User(), Dir: "/"}
	code = Run(t.Context(), env, append([]string{"-fs", c.URI()}, args...))
	return code, o.String(), e.String()
}

func (c *testCluster) mustRunBackup(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errOut := c.runBackup(t, args...)
	require.Zero(t, code, "%s\n%s%s", args, out, errOut)
	return out
}

func (c *testCluster) writeFile(t *testing.T, name, text string) {
	f, err := c.c.Create(t.Context(), name, client.CreateOptions{Overwrite: true})
	require.NoError(t, err)
	_, err = io.WriteString(f, text)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// dumpTree returns one line per path below dir, with everything that a restore must reproduce.
// Snapshots do not record quotas, so quotas are read from quotaDir, or omitted if that is "".
func dumpTree(t *testing.T, c *client.Client, dir, quotaDir string) string {
	ctx, all := t.Context(), new(strings.Builder)
	var visit func(name string, st *dfs.FileStatus)
	visit = func(name string, st *dfs.FileStatus) {
		acl, err := c.ACLStatus(ctx, path.Join(dir, name))
		require.NoError(t, err)
		attrs, err := c.XAttrs(ctx, path.Join(dir, name))
		require.NoError(t, err)
		fmt.Fprintf(all, "%s %o %s:%s %d %v %v policy %d ", name, st.Mode, st.Owner, st.Group, st.ModTime, acl.Entries, attrs, st.StoragePolicy)
		if st.Type == dfs.TypeFile {
			f, err := c.Open(ctx, path.Join(dir, name))
			require.NoError(t, err)
			text, err := io.ReadAll(io.LimitReader(f, st.Length))
			require.NoError(t, err)
			require.NoError(t, f.Close())
			fmt.Fprintf(all, "%d %d %d %q\n", st.AccessTime, st.Replication, st.BlockSize, text)
			return
		}
		if sum, err := c.ContentSummary(ctx, path.Join(quotaDir, name)); quotaDir != "" {
			require.NoError(t, err)
			fmt.Fprint(all, "quotas ", sum.NSQuota, sum.DSQuota, sum.TypeQuota)
		}
		all.WriteString("\n")
		list, err := c.List(ctx, path.Join(dir, name))
		require.NoError(t, err)
		for i := range list {
			visit(path.Join(name, list[i].Name), &list[i])
		}
	}
	st, err := c.Stat(ctx, dir)
	require.NoError(t, err)
	visit("/", st)
	return all.String()
}

// dropRootFromTreeDump removes the root directory's line from the output of dumpTree, because
// snapshot operations change the root's mtime.
func dropRootFromTreeDump(dump string) string { return dump[strings.IndexByte(dump, '\n'):] }

// restoreAndDumpTree restores a backup into a new cluster and returns a listing of its files.
func (c *testCluster) restoreAndDumpTree(t *testing.T, quotaDir string, args ...string) string {
	to := newTestCluster(t)
	to.mustRunBackup(t, append([]string{"restore", c.dir}, args...)...)
	return dumpTree(t, to.c, "/", quotaDir)
}

// randomWriter applies random changes to the namespace.
type randomWriter struct {
	c   *client.Client
	rnd *rand.Rand
	n   int
}

func (w *randomWriter) applyRandomChange(ctx context.Context) {
	w.n++
	name := func() string { return fmt.Sprintf("/d%d/e%d/f%d", w.rnd.IntN(3), w.rnd.IntN(3), w.rnd.IntN(5)) }
	write := func(f *client.Writer, err error) {
		if err == nil {
			fmt.Fprint(f, strings.Repeat("x", w.rnd.IntN(3000)), w.n)
			_ = f.Close()
		}
	}
	switch a := name(); w.rnd.IntN(8) { // pick a random operation and ignore its errors
	case 0, 1, 2:
		write(w.c.Create(ctx, a, client.CreateOptions{Overwrite: true}))
	case 3:
		write(w.c.Append(ctx, a, client.AppendOptions{}))
	case 4:
		_, _ = w.c.Delete(ctx, a, true)
	case 5:
		_ = w.c.Rename(ctx, a, name(), client.RenameOptions{IntoDirectory: true})
	case 6:
		_ = w.c.Rename(ctx, path.Dir(a), path.Dir(name()), client.RenameOptions{IntoDirectory: true})
	case 7:
		_ = w.c.SetXAttr(ctx, a, "user.n", []byte{byte(w.n), 0, 255}, dfs.XAttrCreate|dfs.XAttrReplace)
		_ = w.c.SetPermission(ctx, path.Dir(a), dfs.Mode(0o700+w.rnd.IntN(64)))
		_, _ = w.c.Truncate(ctx, a, 1)
	}
}

var backupNameRE = regexp.MustCompile(`^\d{8}-\d{6}`)

// The test takes several backups while clients write. Restoring one must reproduce exactly the
// state that the cluster had when that backup was taken.
func TestBackupIsConsistentWhileClientsWrite(t *testing.T) {
	t.Parallel()
	r := newTestCluster(t)
	w := &randomWriter{c: r.c, rnd: rand.New(rand.NewPCG(3, 4))}
	for range 60 {
		w.applyRandomChange(t.Context())
	}
	r.createEdgeCaseFiles(t)
	var names, want []string
	for range 3 {
		require.NoError(t, r.c.Admin().AllowSnapshot(t.Context(), "/")) // so that the backup keeps what it has copied
		ctx, stop := context.WithCancel(t.Context())
		var writing sync.WaitGroup
		writing.Go(func() {
			for ctx.Err() == nil {
				w.applyRandomChange(t.Context())
			}
		})
		out := r.mustRunBackup(t, "create", r.dir)
		stop()
		writing.Wait()
		names = append(names, backupNameRE.FindString(out))
		snapshots, err := r.c.Snapshots(t.Context(), "/")
		require.NoError(t, err)
		require.Len(t, snapshots, 1, "that of the last backup")
		want = append(want, dumpTree(t, r.c, "/.snapshot/"+snapshots[0].Status.Name, ""))
	}
	require.Contains(t, r.mustRunBackup(t, "verify", r.dir), "3 backups, ")
	to := newTestCluster(t)
	for i, name := range names {
		to.mustRunBackup(t, "restore", "--to", "/at/"+name, r.dir, name)
		require.Equal(t, want[i], dumpTree(t, to.c, "/at/"+name, ""), name)
	}
	require.Eventually(t, func() bool { // a file has no checksum while it is being truncated
		open, _, err := r.c.Admin().OpenFiles(t.Context(), 0, "/", false)
		return err == nil && len(open) == 0
	}, time.Minute, 10*time.Millisecond)
	// Read all files beforehand, because a first read updates access times.
	dumpTree(t, r.c, "/", "")
	before := dropRootFromTreeDump(dumpTree(t, r.c, "/", "/"))
	r.mustRunBackup(t, "create", "--delete-snapshot", r.dir)
	require.NoError(t, r.c.Admin().DisallowSnapshot(t.Context(), "/"), "no snapshot is left")

	require.Contains(t, r.mustRunBackup(t, "create", r.dir), "; 0 files copied", "checksums show that nothing has changed")
	list, err := r.c.SnapshottableDirs(t.Context())
	require.NoError(t, err)
	require.Empty(t, list, "a backup must not keep other directories from having snapshots")
	for _, name := range names {
		r.mustRunBackup(t, "delete", r.dir, name)
	}
	r.mustRunBackup(t, "delete", r.dir, backupNameRE.FindString(r.mustRunBackup(t, "create", r.dir)))
	r.mustRunBackup(t, "create", "--delete-snapshot", r.dir)
	list, err = r.c.SnapshottableDirs(t.Context())
	require.NoError(t, err)
	require.Empty(t, list, "snapshots of deleted points don't stay")
	require.Contains(t, r.mustRunBackup(t, "verify", r.dir), "3 backups, ")
	require.Equal(t, before, dropRootFromTreeDump(r.restoreAndDumpTree(t, "/")))
}

// createEdgeCaseFiles creates paths with odd names and rarely used attributes.
func (c *testCluster) createEdgeCaseFiles(t *testing.T) {
	ctx := t.Context()
	err := c.c.Mkdirs(ctx, "/kept/cold", client.MkdirsOptions{})
	require.NoError(t, err)
	c.writeFile(t, "/kept/empty", "")
	c.writeFile(t, "/kept/tab\tand\nline", "odd name")
	acl, err := dfs.ParseACL(
		"user::rwx,user:bob:r-x,group::r--,mask::r-x,other::---,default:user::rwx,default:user:eve:rwx,default:group::r-x,default:mask::rwx,default:other::r-x",
		true,
	)
	require.NoError(t, err)
	for _, err := range []error{
		c.c.SetACL(ctx, "/kept", acl), c.c.SetStoragePolicy(ctx, "/kept/cold", "COLD"), c.c.SetStoragePolicy(ctx, "/kept/empty", "RAID5-2"),
		c.c.Admin().SetQuota(ctx, "/kept", 1000, 1<<40), c.c.Admin().SetTypeQuota(ctx, "/kept/cold", 1<<30, dfs.StorageArchive),
		c.c.SetOwner(ctx, "/kept/cold", "ada", "engines"), c.c.SetPermission(ctx, "/kept/cold", 0o1777), c.c.SetTimes(ctx, "/kept/empty", 1000, 2000),
	} {
		require.NoError(t, err)
	}
}

// Corrupt files are reported and never restored; all other files are restored.
func TestCorruptFilesAreReportedAndSkipped(t *testing.T) {
	r := newTestCluster(t)
	for _, name := range []string{"good", "flipped", "cut", "lost"} {
		r.writeFile(t, "/d/"+name, "text of "+name)
		r.writeFile(t, "/d/again-"+name, "text of "+name)
	}
	name := backupNameRE.FindString(r.mustRunBackup(t, "create", r.dir))
	files, err := filepath.Glob(r.dir + "/data/*/*")
	require.NoError(t, err)
	require.Len(t, files, 4)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		switch string(text) {
		case "text of flipped":
			text[3] ^= 1
		case "text of cut":
			text = text[:4]
		case "text of lost":
			require.NoError(t, os.Remove(file))
			continue
		}
		require.NoError(t, os.WriteFile(file, text, 0o600))
	}
	code, _, errOut := r.runBackup(t, "verify", r.dir)
	require.Equal(t, 1, code)
	to := newTestCluster(t)
	code, _, stderr := to.runBackup(t, "restore", r.dir)
	require.Equal(t, 1, code)
	for _, bad := range []string{"flipped", "cut", "lost"} {
		require.Contains(t, errOut, "/d/"+bad+" in "+name)
		require.Contains(t, errOut, "/d/again-"+bad+" in "+name)
		require.Contains(t, stderr, "/d/"+bad+" is not restored: data/")
	}
	list, err := to.c.List(t.Context(), "/d")
	require.NoError(t, err)
	require.Len(t, list, 2)

	require.Contains(t, r.mustRunBackup(t, "create", r.dir), "; 4 files copied", "two are seen to be corrupt without reading them")
	part := r.dir + "/" + name + "/list.00001"
	text, err := os.ReadFile(part)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(part, bytes.Replace(text, []byte("good"), []byte("food"), 1), 0o600))
	for _, args := range [][]string{{"verify", r.dir}, {"restore", r.dir, name}, {"list", r.dir, name}} {
		code, _, errOut = r.runBackup(t, args...)
		require.Equal(t, 1, code, args)
		require.Contains(t, errOut, name+"/list.00001 is corrupt", args)
	}
	code, _, errOut = r.runBackup(t, "delete", r.dir, backupNameRE.FindString(r.mustRunBackup(t, "create", r.dir)))
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "nothing was deleted", "the blobs that the corrupt one needs are unknown")
}

// TestBackupToAnotherCluster stores backups in another cluster and restores a subtree next to
// existing files.
func TestBackupToAnotherCluster(t *testing.T) {
	r, other := newTestCluster(t), newTestCluster(t)
	r.writeFile(t, "/a/b/c", "one")
	r.writeFile(t, "/a/x", "two")
	r.dir = other.URI() + "/backups/r"
	r.mustRunBackup(t, "create", r.dir)
	err := r.c.Rename(t.Context(), "/a/b", "/a/moved", client.RenameOptions{IntoDirectory: true})
	require.NoError(t, err)
	r.writeFile(t, "/a/new", "three")
	require.Contains(t, r.mustRunBackup(t, "create", r.dir), "; 1 files copied, 5 B")
	require.Contains(t, r.mustRunBackup(t, "verify", r.dir), "2 backups, 3 files, 11 B read; 0 corrupt")
	require.Equal(t, dropRootFromTreeDump(dumpTree(t, r.c, "/", "/")), dropRootFromTreeDump(r.restoreAndDumpTree(t, "/")))
	_, err = r.c.Delete(t.Context(), "/a/moved", true)
	require.NoError(t, err)
	r.writeFile(t, "/a/x", "changed since")
	r.mustRunBackup(t, "restore", "--path", "/a/moved", r.dir)
	r.mustRunBackup(t, "restore", "--path", "/a", "--to", "/old", r.dir)
	code, _, errOut := r.runBackup(t, "restore", "--path", "/a", r.dir)
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "/a/x is not restored: the target exists and differs")
	require.Contains(t, r.mustRunBackup(t, "restore", "--overwrite", r.dir), "1 files restored, 3 B")
	require.Equal(t, dumpTree(t, r.c, "/a", ""), dumpTree(t, r.c, "/old", ""))
	code, _, errOut = r.runBackup(t, "create", r.URI()+"/here")
	require.Equal(t, 255, code)
	require.Contains(t, errOut, "lost together with the cluster")
}
