package crashtest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/internal/commands/namenodecmd"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/lab/process"
	"redoubt/internal/node"
)

// clientHost is the host name of the test's clients in the proxy that simulates network partitions.
const clientHost = "clients"

// server is a NameNode or a DataNode. Its addresses stay the same when it restarts.
type server struct {
	process.Process
	rpcAddr  string
	httpAddr string    // empty for a DataNode
	disks    []string  // directories of a DataNode's disks
	started  time.Time // when the process was last started
	// corrupt lists the replicas that the last corruption fault overwrote.
	corrupt []corruptRange
}

func (s *server) start() error {
	s.started = time.Now()
	return s.Start()
}

// cluster is the set of NameNode and DataNode processes under test. They communicate through a
// proxy that can simulate network partitions.
type cluster struct {
	dir       string
	user      string
	scheme    scheme
	proxy     *process.Proxy
	nameNodes []*server
	dataNodes []*server
	admin     *client.Client // bypasses the proxy, so that network partitions don't affect it
}

// newCluster configures a cluster in dir, but starts no server. The caller must close it.
func newCluster(dir, user string, o *options) (*cluster, error) {
	proxy, err := process.StartProxy()
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir, user: user, scheme: o.scheme, proxy: proxy}
	if err := c.configureServers(o); err != nil {
		proxy.Close()
		return nil, err
	}
	cfg := client.Config{NameNodes: c.nameNodeAddrs(), User: user, RetryTimeout: recoveryTimeout}
	if c.admin, err = client.Open(cfg); err != nil {
		proxy.Close()
		return nil, err
	}
	return c, nil
}

// addServer returns a new server and numAddrs free addresses for it.
func (c *cluster) addServer(name string, numAddrs int) (*server, []string, error) {
	addrs := make([]string, numAddrs)
	for i := range addrs {
		var err error
		if addrs[i], err = node.FreeAddr(); err != nil {
			return nil, nil, err
		}
	}
	c.proxy.AddHost(name, addrs...)
	s := &server{rpcAddr: addrs[0]}
	s.Name = name
	s.Log = filepath.Join(c.dir, name+".log")
	s.Args = append([]string{process.ServerCommand}, c.proxy.ServerFlags(name)...)
	return s, addrs, nil
}

// configureServers chooses the addresses, directories and settings of all servers.
func (c *cluster) configureServers(o *options) error {
	settings := append(process.FastTimingSettings(),
		"dfs.block.scanner.volume.bytes.per.second=1g",
		"dfs.datanode.scan.period.hours=3s",
		"dfs.client.socket-timeout=3s",
		"dfs.namenode.checkpoint.txns=2000",
		"redoubt.namenode.uncommitted.retention=1s", // no repair covers a corrupt orphan
		"dfs.namenode.fs-limits.min-block-size=1k",
		"dfs.namenode.reconstruction.pending.timeout-sec=5",
		"dfs.namenode.lease-hard-limit-sec=60", // bounds the wait of lease recovery for a lost disk
		"redoubt.raid.encode.retry.interval=1s",
		"redoubt.raid.exclusion.period=5s",
	)
	var ids []string
	for i := range o.nameNodes {
		s, addrs, err := c.addServer(fmt.Sprint("nn", i+1), 3)
		if err != nil {
			return err
		}
		s.httpAddr = addrs[1]
		s.Args = append(s.Args, "--namenode",
			"-D", "dfs.namenode.name.dir="+filepath.Join(c.dir, s.Name))
		suffix := ""
		if o.nameNodes > 1 {
			suffix = ".crashtest." + s.Name
			s.Args = append(s.Args, "-D", "dfs.ha.namenode.id="+s.Name)
			settings = append(settings, "redoubt.ha.address"+suffix+"="+addrs[2])
		}
		settings = append(settings,
			"dfs.namenode.rpc-address"+suffix+"="+s.rpcAddr,
			"dfs.namenode.http-address"+suffix+"="+s.httpAddr)
		ids = append(ids, s.Name)
		c.nameNodes = append(c.nameNodes, s)
	}
	if o.nameNodes > 1 {
		settings = append(settings, "fs.defaultFS=hdfs://crashtest", "dfs.nameservices=crashtest",
			"dfs.ha.namenodes.crashtest="+strings.Join(ids, ","))
	} else {
		settings = append(settings, "fs.defaultFS=hdfs://"+c.nameNodes[0].rpcAddr)
	}
	for i := range o.dataNodes {
		s, addrs, err := c.addServer(fmt.Sprint("dn", i+1), 2)
		if err != nil {
			return err
		}
		s.Args = append(s.Args, process.SettingsToFlags(
			"dfs.datanode.ipc.address="+s.rpcAddr,
			"dfs.datanode.address="+addrs[1],
			"dfs.datanode.http.address=127.0.0.1:0",
			"dfs.datanode.hostname=localhost",
			"dfs.datanode.data.dir="+c.assignDisks(s))...)
		c.dataNodes = append(c.dataNodes, s)
	}
	for _, s := range c.servers() {
		s.Args = append(s.Args, process.SettingsToFlags(settings...)...)
	}
	return nil
}

// assignDisks configures a DataNode with two plain disks or a RAID-5 array of three, and returns
// its value of dfs.datanode.data.dir.
func (c *cluster) assignDisks(s *server) string {
	disk := func(name string) string { return filepath.Join(c.dir, s.Name, name) }
	s.disks = []string{disk("disk1"), disk("disk2")}
	if !c.scheme.usesRAIDArrays() {
		return dnconfig.FormatDataDirValue(s.disks)
	}
	s.disks = append(s.disks, disk("disk3"))
	return dnconfig.FormatDataDirValue([]string{"raid5:" + strings.Join(s.disks, ",")})
}

func (c *cluster) servers() []*server { return slices.Concat(c.nameNodes, c.dataNodes) }

func (c *cluster) nameNodeAddrs() (addrs []string) {
	for _, s := range c.nameNodes {
		addrs = append(addrs, s.rpcAddr)
	}
	return addrs
}

// start formats the NameNodes, starts all servers and waits until the cluster is healthy.
func (c *cluster) start(ctx context.Context) error {
	command := "format"
	for _, s := range c.nameNodes {
		if err := formatNameNode(ctx, s, command); err != nil {
			return err
		}
		if err := s.start(); err != nil {
			return err
		}
		err := c.waitUntil(ctx, func(ctx context.Context) error {
			_, _, err := c.findActiveNameNode(ctx)
			return err
		})
		if err != nil {
			return err
		}
		command = "bootstrapStandby"
	}
	for _, s := range c.dataNodes {
		if err := s.start(); err != nil {
			return err
		}
	}
	return c.waitUntil(ctx, c.checkRedundancy)
}

// formatNameNode initializes the storage of the NameNode s. command is "format" or
// "bootstrapStandby".
func formatNameNode(ctx context.Context, s *server, command string) error {
	var output strings.Builder
	app := namenodecmd.New(nil)
	app.Stdin = strings.NewReader("")
	app.Stdout = &output
	app.Stderr = &output
	app.LookupEnv = func(string) (string, bool) { return "", false }
	settings := s.Args[slices.Index(s.Args, "-D"):]
	if app.Run(ctx, append([]string{command}, settings...)) != 0 {
		return errors.New(strings.TrimSpace(output.String()))
	}
	return nil
}

// clientConfig returns the configuration of the i-th client that generates load. A negative i
// selects the client that verifies the files.
func (c *cluster) clientConfig(i int) client.Config {
	cfg := client.Config{NameNodes: c.nameNodeAddrs(), User: c.user, RetryTimeout: recoveryTimeout}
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
	for _, s := range c.servers() {
		s.Kill()
	}
	c.proxy.Close()
}
