//go:build unix

package upgrade

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/process"
	"redoubt/internal/node"
	"redoubt/internal/test/long"
	"redoubt/internal/test/testbin"
)

// This file follows the guides' procedures that return to an earlier state.

// procedureCluster has one DataNode, and either one NameNode or two and a JournalNode.
type procedureCluster struct {
	*cluster
	bin         string
	journalNode *process.Server
}

func startProcedureCluster(t *testing.T, isHA bool) *procedureCluster {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	c := &procedureCluster{bin: t.TempDir()}
	testbin.InstallBinaries(t, c.bin, "namenode", "datanode", "fs")
	cfg := process.ClusterConfig{Dir: t.TempDir(), NameNodes: 1, DataNodes: 1, Programs: c.bin,
		Settings: []string{"dfs.heartbeat.interval=300ms", "dfs.namenode.safemode.extension=0", "dfs.replication=1"}}
	if isHA {
		addr, err := node.FreeAddr()
		require.NoError(t, err)
		addr = "127.0.0.2" + addr[strings.LastIndexByte(addr, ':'):] // a JournalNode needs its own host
		probe, err := net.Listen("tcp", addr)
		if err != nil {
			t.Skip("there is no second loopback address:", err)
		}
		require.NoError(t, probe.Close())
		cfg.NameNodes = 2
		cfg.Settings = append(cfg.Settings, "dfs.namenode.shared.edits.dir=qjournal://"+addr+"/"+process.NameService,
			"dfs.journalnode.rpc-address="+addr, "dfs.journalnode.http-address=127.0.0.1:0")
	}
	servers, err := process.NewCluster(cfg)
	require.NoError(t, err)
	testbin.KillOnCleanup(t, servers)
	c.cluster = &cluster{Cluster: servers, t: t, config: client.Config{RetryTimeout: stepTimeout}}
	c.admin = c.openClient(c.NameNodeAddrs()...)
	if isHA {
		c.journalNode = c.AddServer("jn", "namenode")
		c.journalNode.Settings = []string{"dfs.journalnode.edits.dir=" + c.journalNode.Dir}
		c.start(c.journalNode, c.bin, "journalnode")
	}
	require.NoError(t, c.Start(t.Context()))
	c.waitForVoters()
	c.put("/before")
	return c
}

// waitForVoters waits until every NameNode and JournalNode is running and has joined.
func (c *procedureCluster) waitForVoters() {
	c.t.Helper()
	if c.journalNode == nil {
		return
	}
	require.NoError(c.t, c.WaitUntil(c.t.Context(), stepTimeout, func(ctx context.Context) error {
		out, err := c.runFS(ctx, "haadmin", "-members")
		if err != nil || strings.Count(out, "yes\n") != 3 || strings.Contains(out, "unreachable") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	}))
}

// runFS runs fs with the cluster's settings.
func (c *procedureCluster) runFS(ctx context.Context, command string, args ...string) (string, error) {
	settings := c.DataNodes[0].CommandLine()[1:]
	out, err := exec.CommandContext(ctx, filepath.Join(c.bin, "fs"), slices.Concat([]string{command}, settings, args)...).CombinedOutput()
	return string(out), err
}

func (c *procedureCluster) put(name string) {
	c.t.Helper()
	c.waitUntil(name+" is written", func() bool {
		return c.admin.WriteFile(c.t.Context(), name, []byte(name), client.CreateOptions{Replication: 1, Overwrite: true}) == nil
	})
}

// requireFiles checks that the cluster has exactly the given files, and can read them.
func (c *procedureCluster) requireFiles(names ...string) {
	c.t.Helper()
	tree := c.admin.FS(c.t.Context(), "/")
	found, err := fs.Glob(tree, "*")
	require.NoError(c.t, err)
	require.ElementsMatch(c.t, names, found)
	for _, name := range names {
		c.waitUntil(name+" is readable", func() bool {
			data, _ := fs.ReadFile(tree, name)
			return string(data) == "/"+name
		})
	}
}

// restartAll kills all servers, and starts them again with the given arguments for the NameNodes.
func (c *procedureCluster) restartAll(args ...string) {
	c.Kill()
	c.start(c.journalNode, c.bin, "journalnode")
	for _, s := range c.NameNodes {
		c.start(s, c.bin, args...)
	}
	c.start(c.DataNodes[0], c.bin, "run")
	c.waitForVoters()
}

// prepareAndChange starts an upgrade, and then writes a file.
func (c *procedureCluster) prepareAndChange(name string) {
	c.waitUntil("safe mode is off", func() bool {
		on, err := c.admin.Admin().SetSafeMode(c.t.Context(), dfs.SafeModeGet)
		return err == nil && !on
	})
	c.runStep(client.RollingPrepare)
	c.put(name)
}

func TestRollbackProcedures(t *testing.T) {
	c := startProcedureCluster(t, true)
	nn1, nn2, dn := c.NameNodes[0], c.NameNodes[1], c.DataNodes[0]
	option := []string{"-rollingUpgrade", "rollback"}

	t.Log("every NameNode has the option, and the JournalNode starts as usual")
	c.prepareAndChange("/discarded")
	c.restartAll(option...)
	c.requireFiles("before")

	t.Log("the option is forgotten until the next upgrade")
	c.prepareAndChange("/kept")
	c.restartAll(option...)
	c.requireFiles("before", "kept")

	t.Log("as in HDFS, one NameNode has the option, and the other runs bootstrapStandby")
	c.restartAll("run")
	c.Kill()
	c.start(nn2, c.bin, option...)
	c.waitUntil("nn1 joins", func() bool { return nn1.Run(t.Context(), "bootstrapStandby", "--force") == nil })
	c.start(nn1, c.bin, "run")
	c.start(c.journalNode, c.bin, "journalnode")
	c.start(dn, c.bin, "run")
	c.waitForVoters()
	c.requireFiles("before")

	t.Log("one NameNode is down, so the JournalNode has the option")
	c.restartAll("run")
	c.prepareAndChange("/discarded")
	c.Kill()
	c.start(c.journalNode, c.bin, append([]string{"journalnode"}, option...)...)
	c.start(nn2, c.bin, option...)
	c.start(dn, c.bin, "run")
	c.requireFiles("before")
	c.start(nn1, c.bin, "run")
	c.waitForVoters()

	t.Log("only one NameNode is left")
	c.prepareAndChange("/discarded")
	c.Kill()
	require.NoError(t, nn1.Run(t.Context(), "recover", "--choice", "rollback-alone"))
	c.start(nn1, c.bin, "run")
	c.start(dn, c.bin, "run")
	c.put("/after")
	c.requireFiles("before", "after")
}

func TestRestoreFromFetchedImage(t *testing.T) {
	for name, isHA := range map[string]bool{"standalone": false, "HA": true} {
		t.Run(name, func(t *testing.T) {
			c := startProcedureCluster(t, isHA)
			ctx, nn1, backup := t.Context(), c.NameNodes[0], t.TempDir()
			run(t, "cp", filepath.Join(nn1.Dir, "current", "VERSION"), backup)
			for _, args := range [][]string{{"-safemode", "enter"}, {"-saveNamespace"}, {"-safemode", "leave"}, {"-fetchImage", backup}} {
				out, err := c.runFS(ctx, "dfsadmin", args...)
				require.NoError(t, err, out)
			}
			c.put("/lost")
			c.Kill()
			for _, s := range c.Servers() {
				if s != c.DataNodes[0] {
					require.NoError(t, os.RemoveAll(s.Dir))
				}
			}

			require.NoError(t, os.CopyFS(filepath.Join(nn1.Dir, "current"), os.DirFS(backup)))
			offer := regexp.MustCompile(`--choice (keep-\d+)`).FindStringSubmatch(fmt.Sprint(nn1.Run(ctx, "recover")))
			require.NotNil(t, offer)
			require.NoError(t, nn1.Run(ctx, "recover", "--choice", offer[1]))
			if isHA {
				require.NoError(t, nn1.Run(ctx, "recover", "--choice", "leave-group"))
			}
			c.start(nn1, c.bin, "run")
			c.start(c.DataNodes[0], c.bin, "run")
			if isHA {
				c.waitUntil("nn2 joins", func() bool {
					return c.NameNodes[1].Run(ctx, "bootstrapStandby", "--force") == nil
				})
				c.start(c.NameNodes[1], c.bin, "run")
				c.start(c.journalNode, c.bin, "journalnode")
				c.waitForVoters()
			}
			c.waitUntil("the loss is accepted", func() bool {
				_, _ = c.runFS(ctx, "dfsadmin", "-safemode", "forceExit") // the write shows its effect
				return c.admin.WriteFile(ctx, "/after", []byte("/after"), client.CreateOptions{Replication: 1, Overwrite: true}) == nil
			})
			c.requireFiles("before", "after")
		})
	}
}
