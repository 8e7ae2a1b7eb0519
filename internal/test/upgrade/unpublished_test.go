//go:build unix

package upgrade

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/fsimage"
	"redoubt/internal/lab/process"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/test/testbin"
	"redoubt/vfs"
)

const (
	// unsupportedRelease is release 0.3.0, whose clusters are at feature.OldestReadable.
	unsupportedRelease = "3d973ef8a6c8e3d297f48eeb3b7027f7d5fb1046"
	// upgradingRelease is release 0.6.0, which feature.TooOldError names.
	upgradingRelease = "5ab69a2e876572b7518603838ef69a60b9f2b5c4"
)

// writeSampleFiles writes empty, small and multi-block files under each redundancy scheme.
func (c *cluster) writeSampleFiles(root string) {
	ctx := c.t.Context()
	for _, dir := range []string{"/replicated", "/raid", "/striped"} {
		err := c.admin.Mkdirs(ctx, root+dir, client.MkdirsOptions{})
		require.NoError(c.t, err)
	}
	require.NoError(c.t, c.admin.SetStoragePolicy(ctx, root+"/raid", "RAID5-2"))
	require.NoError(c.t, c.admin.Admin().EnableECPolicy(ctx, "XOR-2-1-1024k"))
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

func (c *cluster) terminateAll() {
	for _, s := range slices.Concat(c.DataNodes, c.NameNodes) {
		if s.IsRunning() {
			require.NoError(c.t, s.Terminate())
		}
	}
}

func (c *cluster) startAll(bin string) {
	for _, s := range c.Servers() {
		c.start(s, bin, "run")
	}
	c.waitUntilReady()
}

// waitForStandbys waits until every NameNode has applied the edits that were acknowledged so far.
func (c *cluster) waitForStandbys() {
	var last int64
	c.waitUntil("a NameNode is active", func() bool {
		_, metrics, err := c.FindActiveNameNode(c.t.Context())
		last = metrics["last_txid"]
		return err == nil && last > 0
	})
	for _, nn := range c.NameNodes {
		c.waitUntil(nn.Name+" has applied all edits", func() bool {
			metrics, err := nn.FetchMetrics(c.t.Context())
			return err == nil && metrics["last_txid"] >= last
		})
	}
}

// readFiles returns the checksums of the files below dir. It omits lock files, which name their last
// holder.
func readFiles(t *testing.T, dir string) map[string][sha256.Size]byte {
	files := map[string][sha256.Size]byte{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == "in_use.lock" {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = sha256.Sum256(data)
		return err
	}))
	return files
}

// requireRefusal checks that a server in bin exits with the given reason, and changes nothing.
func (c *cluster) requireRefusal(reason string, s *process.Server, bin string, args ...string) {
	before := readFiles(c.t, s.Dir)
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()
	s.Programs = bin
	require.ErrorContains(c.t, s.Run(ctx, args...), reason)
	require.NoError(c.t, ctx.Err(), "the server must exit by itself")
	require.Equal(c.t, before, readFiles(c.t, s.Dir))
}

// The test follows the steps of feature.TooOldError, and expects a refusal at each earlier stage.
func TestUpgradeFromUnsupportedRelease(t *testing.T) {
	skipUnlessAll(t)
	const tooOld = "release 0.6.0 first"
	current := t.TempDir()
	testbin.InstallBinaries(t, current, "namenode", "datanode")
	old, upgrading := buildRevision(t, unsupportedRelease), buildRevision(t, upgradingRelease)
	for name, nameNodes := range map[string]int{"standalone": 1, "HA": 3} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, old, nameNodes)
			c.writeSampleFiles("/old")
			before := c.describeTree("/")
			require.NoError(t, c.DataNodes[0].Terminate())
			c.requireRefusal(tooOld, c.DataNodes[0], current, "run")
			c.terminateAll()
			c.requireRefusal(tooOld, c.NameNodes[0], current, "run")

			c.startAll(upgrading)
			c.runStep(client.RollingPrepare)
			c.terminateAll()
			c.requireRefusal(tooOld, c.NameNodes[0], current, "run")
			c.requireRefusal(tooOld, c.NameNodes[0], current, "-rollingUpgrade", "rollback")

			c.startAll(upgrading)
			c.runStep(client.RollingFinalize)
			c.waitForStandbys()
			c.terminateAll()
			for _, nn := range c.NameNodes {
				requireImagesLoad(t, filepath.Join(nn.Dir, "current"))
			}

			c.startAll(current)
			require.Equal(t, before, c.describeTree("/"))
			c.runStep(client.RollingPrepare)
			c.runStep(client.RollingFinalize)
			c.writeSampleFiles("/new")
		})
	}
}

// requireImagesLoad checks that startup can fall back to any fsimage in dir.
func requireImagesLoad(t *testing.T, dir string) {
	images, err := fsimage.ListImages(vfs.OS(), dir)
	require.NoError(t, err)
	require.NotEmpty(t, images)
	for _, image := range images {
		file, err := fsimage.Open(vfs.OS(), dir, image.Name, nil)
		require.NoError(t, err)
		require.NoError(t, namespace.New(namespace.Options{}).Restore(file), image.Name)
		require.NoError(t, file.Close())
	}
}
