//go:build unix

package upgrade

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/test/testbin"
)

// unpublished lists the revisions before release 0.3.0 whose clusters must still start after a clean
// shutdown.
var unpublished = []struct{ name, revision string }{
	{"0.2.0", "d8aeaded7d3a5cccb31e1193c7f05f5467f85a23"},
	{"0.2.0 with feature level 3", "b9ad46cc2323fe26c69d741d849aad97b94652a1"},
}

// writeSampleFiles writes empty, small and multi-block files under each redundancy scheme.
func (c *cluster) writeSampleFiles(root string) {
	ctx := c.t.Context()
	for _, dir := range []string{"/replicated", "/raid", "/striped"} {
		err := c.admin.Mkdirs(ctx, root+dir, client.MkdirsOptions{})
		require.NoError(c.t, err)
	}
	require.NoError(c.t, c.admin.SetStoragePolicy(ctx, root+"/raid", "RAID5-2"))
	require.NoError(c.t, c.admin.Admin().ChangeECPolicy(ctx, "enableErasureCodingPolicy", "XOR-2-1-1024k"))
	require.NoError(c.t, c.admin.SetECPolicy(ctx, root+"/striped", "XOR-2-1-1024k"))
	for _, dir := range []string{"/replicated", "/raid", "/striped"} {
		for _, size := range []int{0, 100, 5 << 19} {
			data := make([]byte, size)
			_, _ = rand.Read(data) // never fails
			w, err := c.admin.Create(ctx, fmt.Sprint(root, dir, "/", size), client.CreateOptions{BlockSize: 1 << 20})
			require.NoError(c.t, err)
			_, err = w.Write(data)
			require.NoError(c.t, err)
			require.NoError(c.t, w.Close())
		}
	}
}

// restartAndVerify shuts down all servers, starts them from the programs in bin, and checks that
// they have all files and accept new ones.
func (c *cluster) restartAndVerify(bin string) {
	before := c.describeTree()
	for _, s := range slices.Concat(c.DataNodes, c.NameNodes) {
		require.NoError(c.t, s.Terminate())
	}
	for _, s := range c.Servers() {
		c.start(s, bin, "run")
	}
	c.waitUntilReady()
	require.Equal(c.t, before, c.describeTree())
	c.runStep(client.RollingPrepare)
	c.runStep(client.RollingFinalize)
	c.writeSampleFiles("/new")
}

func readFiles(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// requireRefusal checks that the NameNode in bin exits with instructions, and changes nothing.
func (c *cluster) requireRefusal(nn *process.Server, bin string) {
	dir := filepath.Join(nn.Dir, "current")
	before := readFiles(c.t, dir)
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()
	nn.Programs = bin
	require.ErrorContains(c.t, nn.Run(ctx, "run"), "To upgrade, start the NameNode with the older release")
	require.Equal(c.t, before, readFiles(c.t, dir))
}

func TestUpgradeFromUnpublishedRelease(t *testing.T) {
	skipUnlessLong(t)
	current := t.TempDir()
	testbin.InstallBinaries(t, current, "namenode", "datanode")
	for _, release := range unpublished {
		t.Run(release.name, func(t *testing.T) {
			if queryGit("cat-file", "-t", release.revision) != "commit" {
				t.Skip("the Git history does not have this release")
			}
			old := buildRevision(t, release.revision)
			t.Run("standalone", func(t *testing.T) {
				c := startCluster(t, old, 1)
				c.writeSampleFiles("/old")
				nn := c.NameNodes[0]
				nn.Kill()
				c.requireRefusal(nn, current)
				c.start(nn, old, "run") // as the instructions say
				c.waitUntil("the old release serves again", func() bool {
					on, err := c.direct[nn].Admin().SetSafeMode(t.Context(), dfs.SafeModeGet)
					return err == nil && !on
				})
				c.restartAndVerify(current)
			})
			t.Run("HA", func(t *testing.T) {
				c := startCluster(t, old, 3)
				c.writeSampleFiles("/old")
				c.restartAndVerify(current)
			})
		})
	}
}
