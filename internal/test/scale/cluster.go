package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/lab/process"
	"redoubt/internal/namenode"
	"redoubt/internal/node"
)

// cluster holds the NameNode processes and the simulated DataNodes of one measurement.
type cluster struct {
	options
	workDir   string
	superuser string
	identity  dfs.ClusterInfo
	replicas  int // the number that was generated

	rpcAddrs, httpAddrs, raftAddrs []string
	servers                        []*process.Process // the first is the active NameNode
	dataNodes                      []*dataNode
	byUUID                         map[string]*dataNode
	tasks                          sync.WaitGroup

	// Clients of the superuser, of the owner of the data, and of the bystander.
	admin, alice, bob *client.Client

	heartbeats                           latencies
	reportedVolumes, repaired, recovered atomic.Int64
	written                              atomic.Int64 // numbers the files that the steps create
	figures                              map[string]float64
}

// rackCount returns the number of racks, which have up to 40 DataNodes. DataNode i is in rack i
// modulo that number.
func (c *cluster) rackCount() int {
	if c.nodes%400 == 0 {
		return c.nodes / 40
	}
	return max(10, c.nodes/20)
}

// measureCluster builds a cluster, and runs the restart and the other steps on it.
func measureCluster(ctx context.Context, o options) (_ *result, err error) {
	self, err := user.Current()
	if err != nil {
		return nil, err
	}
	c := &cluster{options: o, superuser: self.Username, identity: namenode.NewClusterIdentity("", time.Now()),
		byUUID: map[string]*dataNode{}, figures: map[string]float64{}}
	if c.workDir, err = os.MkdirTemp(o.dir, "scale"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		err = errors.Join(err, c.close())
	}()
	fmt.Printf("%d DataNodes, %d files, %d open files, %d NameNodes\n", o.nodes, o.files, o.openFiles, o.nameNodes)
	if err := c.prepare(); err != nil {
		return nil, err
	}
	if err := c.runSteps(ctx); err != nil {
		return nil, err
	}
	return &result{o.nodes, o.files, o.openFiles, o.nameNodes, c.figures}, nil
}

func (c *cluster) path(name ...any) string { return filepath.Join(c.workDir, fmt.Sprint(name...)) }

// prepare creates the DataNodes, the clients, and the files that the NameNodes start from.
func (c *cluster) prepare() (err error) {
	for range c.nameNodes {
		for _, list := range []*[]string{&c.rpcAddrs, &c.httpAddrs, &c.raftAddrs} {
			addr, err := node.FreeAddr()
			if err != nil {
				return err
			}
			*list = append(*list, addr)
		}
	}
	var racks []byte
	for i := range c.nodes {
		n := c.newDataNode(i)
		c.dataNodes, c.byUUID[n.id.UUID] = append(c.dataNodes, n), n
		racks = fmt.Appendf(racks, "%s /rack%d\n", n.id.IP, i%c.rackCount())
	}
	for user, to := range map[string]**client.Client{c.superuser: &c.admin, owner: &c.alice, bystander: &c.bob} {
		if *to, err = client.Open(client.Config{NameNodes: c.rpcAddrs, User: user}); err != nil {
			return err
		}
	}
	defer debug.FreeOSMemory()
	return errors.Join(os.WriteFile(c.path("racks"), racks, 0o600), os.WriteFile(c.path("exclude"), nil, 0o600), c.formatNameDir(c.path("name", 0)))
}

// listSettings returns the flags of NameNode i. Apart from the addresses, they only shorten waits:
// a DataNode is dead after about 40 seconds.
func (c *cluster) listSettings(i int) []string {
	settings := []string{"dfs.namenode.name.dir=" + c.path("name", i), "dfs.hosts.exclude=" + c.path("exclude"),
		"net.topology.table.file.name=" + c.path("racks"), "dfs.namenode.safemode.extension=0", "dfs.namenode.safemode.threshold-pct=1",
		"dfs.namenode.heartbeat.recheck-interval=5000", "dfs.namenode.decommission.interval=3"}
	if c.nameNodes == 1 {
		return process.SettingsToFlags(append(settings, "fs.defaultFS=hdfs://"+c.rpcAddrs[0], "dfs.namenode.http-address="+c.httpAddrs[0])...)
	}
	settings = append(settings, "fs.defaultFS=hdfs://ns", "dfs.nameservices=ns", "dfs.ha.namenodes.ns=nn0,nn1,nn2", fmt.Sprint("dfs.ha.namenode.id=nn", i))
	for k := range c.nameNodes {
		settings = append(settings, fmt.Sprintf("dfs.namenode.rpc-address.ns.nn%d=%s", k, c.rpcAddrs[k]),
			fmt.Sprintf("dfs.namenode.http-address.ns.nn%d=%s", k, c.httpAddrs[k]), fmt.Sprintf("redoubt.ha.address.ns.nn%d=%s", k, c.raftAddrs[k]))
	}
	return process.SettingsToFlags(settings...)
}

// startNameNode starts the next NameNode, and waits until it has loaded the namespace.
func (c *cluster) startNameNode(ctx context.Context) error {
	i := len(c.servers)
	if i > 0 {
		if out, err := exec.CommandContext(ctx, c.program, append([]string{"bootstrapStandby"}, c.listSettings(i)...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("bootstrapStandby: %w: %s", err, out)
		}
	}
	p := &process.Process{Name: fmt.Sprint("NameNode ", i), Path: c.program, Log: c.path("log", i),
		Args: append([]string{"run", "--pprof", "--audit-log=none"}, c.listSettings(i)...)}
	if err := p.Start(); err != nil {
		return err
	}
	c.servers = append(c.servers, p)
	return c.waitUntil(ctx, "the NameNode has loaded its namespace", func() bool {
		_, err := c.admin.Admin().SetSafeMode(ctx, dfs.SafeModeGet)
		return err == nil && c.fetchMetrics(ctx, i)["last_txid"] > 0
	})
}

// fetchMetrics returns the metrics of NameNode i, or nil.
func (c *cluster) fetchMetrics(ctx context.Context, i int) map[string]int64 {
	metrics, _ := process.FetchMetrics(ctx, "http://"+c.httpAddrs[i])
	return metrics
}

// waitUntil polls isDone, less often in a large cluster because that costs the NameNode time.
func (c *cluster) waitUntil(ctx context.Context, what string, isDone func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for !isDone() {
		for _, p := range c.servers {
			if err := p.Err(); err != nil {
				return err
			}
		}
		if err := backoff.Sleep(ctx, 100*time.Millisecond+time.Duration(c.nodes)*100*time.Microsecond); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
	}
	return nil
}

func (c *cluster) close() (err error) {
	for _, cl := range []*client.Client{c.admin, c.alice, c.bob} {
		if cl != nil {
			err = errors.Join(err, cl.Close())
		}
	}
	for _, p := range c.servers {
		p.Kill()
	}
	c.tasks.Wait()
	for _, n := range c.dataNodes {
		for _, s := range n.sessions {
			_ = s.Close() // its NameNode is gone
		}
	}
	return errors.Join(err, os.RemoveAll(c.workDir))
}
