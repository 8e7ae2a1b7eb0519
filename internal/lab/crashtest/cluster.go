package crashtest

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/lab/process"
)

// clientHost is the host name of the test's clients in the proxy that simulates network partitions.
const clientHost = "clients"

// server is a NameNode or a DataNode.
type server struct {
	*process.Server
	disks []string // directories of a DataNode's disks
	// corrupt lists the replicas that the last corruption fault overwrote.
	corrupt []corruptRange
}

// cluster is the set of NameNode and DataNode processes under test. They communicate through a
// proxy that can simulate network partitions.
type cluster struct {
	*process.Cluster
	user      string
	scheme    scheme
	proxy     *process.Proxy
	nameNodes []*server
	dataNodes []*server
	admin     *client.Client // bypasses the proxy, so that network partitions don't affect it
}

// newCluster configures a cluster in dir, but starts no server. The caller must close it.
func newCluster(dir, user string, opts *options) (_ *cluster, err error) {
	c := &cluster{user: user, scheme: opts.scheme}
	if c.proxy, err = process.StartProxy(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.proxy.Close()
		}
	}()

	c.Cluster, err = process.NewCluster(process.ClusterConfig{
		Dir:       dir,
		NameNodes: opts.nameNodes,
		DataNodes: opts.dataNodes,
		Proxy:     c.proxy,
		Settings: append(process.FastTimingSettings(),
			"dfs.block.scanner.volume.bytes.per.second=1g",
			"dfs.datanode.scan.period.hours=3s",
			"dfs.client.socket-timeout=3s",
			"dfs.namenode.checkpoint.txns=2000",
			"redoubt.namenode.uncommitted.retention=1s", // no repair covers a corrupt orphan
			"dfs.namenode.fs-limits.min-block-size=1k",
			"dfs.namenode.reconstruction.pending.timeout-sec=5",
			"dfs.namenode.lease-hard-limit-sec=60", // bounds the wait of lease recovery for a lost disk
			"redoubt.raid.encode.retry.interval=1s"),
	})
	if err != nil {
		return nil, err
	}

	for _, s := range c.NameNodes {
		c.nameNodes = append(c.nameNodes, &server{Server: s})
	}
	for _, s := range c.DataNodes {
		dn := &server{Server: s}
		s.Settings = append(s.Settings, "dfs.datanode.data.dir="+c.assignDisks(dn))
		c.dataNodes = append(c.dataNodes, dn)
	}

	c.admin, err = client.Open(client.Config{
		NameNodes:    c.NameNodeAddrs(),
		User:         user,
		RetryTimeout: recoveryTimeout,
	})
	return c, err
}

// assignDisks configures a DataNode with two plain disks or a RAID-5 array of three, and returns
// its value of dfs.datanode.data.dir.
func (c *cluster) assignDisks(dn *server) string {
	disk := func(name string) string { return filepath.Join(dn.Dir, name) }
	dn.disks = []string{disk("disk1"), disk("disk2")}
	if !c.scheme.usesRAIDArrays() {
		return dnconfig.FormatDataDirValue(dn.disks)
	}
	dn.disks = append(dn.disks, disk("disk3"))
	return dnconfig.FormatDataDirValue([]string{"raid5:" + strings.Join(dn.disks, ",")})
}

// start starts all servers and waits until the cluster is healthy.
func (c *cluster) start(ctx context.Context) error {
	if err := c.Start(ctx); err != nil {
		return err
	}
	return c.waitUntil(ctx, c.checkRedundancy)
}

// clientConfig returns the configuration of the i-th client that generates load. A negative i
// selects the client that verifies the files.
func (c *cluster) clientConfig(i int) client.Config {
	cfg := client.Config{NameNodes: c.NameNodeAddrs(), User: c.user, RetryTimeout: recoveryTimeout}
	if i < 0 {
		// The code that verifies files does its own retries. Its client keeps the default timeouts,
		// so that a slow machine is not mistaken for lost data.
		cfg.Read.Attempts = 1
		return cfg
	}

	// Use short timeouts, so that a long-lasting fault makes clients fail over.
	cfg.Dial = c.proxy.Dialer(clientHost)
	cfg.DialTimeout = 2 * time.Second
	cfg.Read.Timeout = 2 * time.Second
	cfg.Write.Timeout = 4 * time.Second
	cfg.Write.Heartbeat = time.Second
	cfg.Write.Replace = client.ReplaceAlways
	return cfg
}

// close kills all servers.
func (c *cluster) close() {
	_ = c.admin.Close() // the admin client has no open files, so errors don't matter
	c.Kill()
	c.proxy.Close()
}
