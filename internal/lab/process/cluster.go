package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/node"
)

// NameService is the ID of a Cluster with several NameNodes.
const NameService = "lab"

const (
	pollInterval = 50 * time.Millisecond
	// startTimeout limits each wait of Cluster.Start. A wait takes seconds on an idle machine.
	startTimeout = 3 * time.Minute
)

// ClusterConfig describes a cluster of child processes.
type ClusterConfig struct {
	// Dir receives a directory and a log for each server. It must exist.
	Dir string
	// NameNodes are named nn1, nn2, ..., and DataNodes dn1, dn2, ... Several NameNodes form a Raft
	// group.
	NameNodes, DataNodes int
	// Settings are KEY=VALUE pairs for all servers.
	Settings []string
	// Programs is the directory of the programs namenode and datanode. If it is empty, the running
	// executable must be fs, which then runs the servers with RunServer.
	Programs string
	// Proxy, if set, relays the servers' connections. Programs must then be empty.
	Proxy *Proxy
	// Hosts places servers on other hosts than the loopback interface, by name.
	Hosts map[string]Host
	// Security has the superuser's credentials, if Settings enable Kerberos.
	Security client.SecurityConfig
}

// Host is a network interface or a network namespace of this machine.
type Host struct {
	IP   string   // the address to listen on
	Exec []string // the command prefix that runs a program there, if it needs one
}

// Cluster is a set of NameNodes and DataNodes that run as child processes. It is not safe for
// concurrent use.
type Cluster struct {
	NameNodes, DataNodes []*Server

	cfg     ClusterConfig
	servers []*Server
}

// Server is a process of a Cluster. It keeps its addresses when it restarts. Changes to Programs
// and Settings take effect at the next start.
type Server struct {
	Process
	Programs     string   // initially ClusterConfig.Programs
	Settings     []string // KEY=VALUE pairs that override those of the cluster
	Dir          string   // the name directory or the volume, unless Settings names others
	RPCAddr      string
	HTTPAddr     string // of a NameNode
	TransferAddr string // of a DataNode

	cluster *Cluster
	program string
	host    Host
	started time.Time
}

// NewCluster chooses the addresses, directories and settings of the servers, but starts none.
func NewCluster(cfg ClusterConfig) (*Cluster, error) {
	c := &Cluster{cfg: cfg}
	var shared, ids []string
	for i := range cfg.NameNodes {
		nn := c.AddServer(fmt.Sprint("nn", i+1), "namenode")
		var raftAddr string
		if err := nn.chooseAddrs(&nn.RPCAddr, &nn.HTTPAddr, &raftAddr); err != nil {
			return nil, err
		}
		nn.Settings = []string{"dfs.namenode.name.dir=" + nn.Dir}

		// In an HA cluster, the address keys end in the name service and the NameNode's ID.
		suffix := ""
		if cfg.NameNodes > 1 {
			suffix = "." + NameService + "." + nn.Name
			nn.Settings = append(nn.Settings, "dfs.ha.namenode.id="+nn.Name)
			shared = append(shared, "redoubt.ha.address"+suffix+"="+raftAddr)
		}
		shared = append(shared,
			"dfs.namenode.rpc-address"+suffix+"="+nn.RPCAddr,
			"dfs.namenode.http-address"+suffix+"="+nn.HTTPAddr)

		ids = append(ids, nn.Name)
		c.NameNodes = append(c.NameNodes, nn)
	}

	if cfg.NameNodes > 1 {
		shared = append(shared,
			"fs.defaultFS=hdfs://"+NameService,
			"dfs.nameservices="+NameService,
			"dfs.ha.namenodes."+NameService+"="+strings.Join(ids, ","))
	} else {
		shared = append(shared, "fs.defaultFS=hdfs://"+c.NameNodes[0].RPCAddr)
	}
	c.cfg.Settings = append(shared, cfg.Settings...)

	for i := range cfg.DataNodes {
		dn := c.AddServer(fmt.Sprint("dn", i+1), "datanode")
		dn.Settings = []string{
			"dfs.datanode.data.dir=" + dn.Dir,
			"dfs.datanode.hostname=" + dn.host.IP,
			"dfs.datanode.http.address=" + net.JoinHostPort(dn.host.IP, "0"),
		}
		if err := dn.ChangePorts(); err != nil {
			return nil, err
		}
		c.DataNodes = append(c.DataNodes, dn)
	}
	return c, nil
}

// AddServer adds a server that gets only the cluster's settings, such as a JournalNode. program is
// "namenode" or "datanode". The caller must start it.
func (c *Cluster) AddServer(name, program string) *Server {
	s := &Server{
		Process:  Process{Name: name, Log: filepath.Join(c.cfg.Dir, name+".log")},
		Programs: c.cfg.Programs,
		Dir:      filepath.Join(c.cfg.Dir, name),
		cluster:  c,
		program:  program,
		host:     c.cfg.Hosts[name],
	}
	s.host.IP = cmp.Or(s.host.IP, "127.0.0.1")
	c.servers = append(c.servers, s)
	return s
}

// Servers returns all servers, the NameNodes first.
func (c *Cluster) Servers() []*Server { return slices.Clone(c.servers) }

// NameNodeAddrs returns the RPC addresses of the NameNodes.
func (c *Cluster) NameNodeAddrs() (addrs []string) {
	for _, s := range c.NameNodes {
		addrs = append(addrs, s.RPCAddr)
	}
	return addrs
}

// Start formats the NameNodes, starts them and the DataNodes, and waits until the active NameNode
// has all block reports. The caller must call Kill, even after an error.
func (c *Cluster) Start(ctx context.Context) error {
	return c.StartWith(ctx, func(s *Server) error { return s.Start("run") })
}

// StartWith is like Start, but calls start to start each server.
func (c *Cluster) StartWith(ctx context.Context, start func(*Server) error) error {
	// The first NameNode is formatted. The others bootstrap from it, so it must be active first.
	initCommand := "format"
	for _, s := range c.NameNodes {
		if err := s.Run(ctx, initCommand); err != nil {
			return err
		}
		if err := start(s); err != nil {
			return err
		}
		err := c.WaitUntil(ctx, startTimeout, func(ctx context.Context) error {
			_, _, err := c.FindActiveNameNode(ctx)
			return err
		})
		if err != nil {
			return err
		}
		initCommand = "bootstrapStandby"
	}

	for _, s := range c.DataNodes {
		if err := start(s); err != nil {
			return err
		}
	}

	admin, err := client.Open(client.Config{NameNodes: c.NameNodeAddrs(), Security: c.cfg.Security})
	if err != nil {
		return err
	}
	defer admin.Close()
	return c.WaitUntil(ctx, startTimeout, func(ctx context.Context) error {
		return CheckBlockReports(ctx, admin, c.DataNodes...)
	})
}

// Kill kills all servers.
func (c *Cluster) Kill() {
	for _, s := range c.servers {
		s.Kill()
	}
}

// Err returns an error if a server has exited without being killed or terminated.
func (c *Cluster) Err() error {
	for _, s := range c.servers {
		if err := s.Err(); err != nil {
			return err
		}
	}
	return nil
}

// WaitUntil polls check until it returns nil. WaitUntil fails immediately if a server exits, and
// with the last error of check after timeout.
func (c *Cluster) WaitUntil(
	ctx context.Context,
	timeout time.Duration,
	check func(context.Context) error,
) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var lastErr error
	for {
		if err := c.Err(); err != nil {
			return err
		}
		err := check(limited)
		if err == nil {
			return nil
		}
		if lastErr == nil || limited.Err() == nil {
			lastErr = err // a check that the timeout has cut short says nothing about the cluster
		}

		if backoff.Sleep(limited, pollInterval) != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("after %v: %w", timeout, lastErr))
		}
	}
}

// FindActiveNameNode returns the index and the metrics of the active NameNode. It blocks while a
// NameNode is paused.
func (c *Cluster) FindActiveNameNode(ctx context.Context) (int, map[string]int64, error) {
	for i, s := range c.NameNodes {
		metrics, err := s.FetchMetrics(ctx)
		if err == nil && metrics["active"] == 1 {
			return i, metrics, nil
		}
	}
	return 0, nil, errors.New("no NameNode is active")
}

// CheckBlockReports returns an error unless each of the DataNodes is live, and has sent a block
// report since it last started. It asks the NameNode that admin is connected to.
func CheckBlockReports(ctx context.Context, admin *client.Client, dataNodes ...*Server) error {
	live, err := admin.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return err
	}

	for _, dn := range dataNodes {
		hasReported := func(info dfs.DataNodeInfo) bool {
			return info.TransferAddr() == dn.TransferAddr && info.LastReport >= dn.started.UnixMilli()
		}
		if !slices.ContainsFunc(live, hasReported) {
			return fmt.Errorf("%s has not reported to the NameNode", dn.Name)
		}
	}
	return nil
}

// chooseAddrs sets each of addrs to a free address on the server's host.
func (s *Server) chooseAddrs(addrs ...*string) error {
	for _, addr := range addrs {
		free, err := node.FreeAddr()
		if err != nil {
			return err
		}
		*addr = s.host.IP + free[strings.LastIndexByte(free, ':'):]
		if proxy := s.cluster.cfg.Proxy; proxy != nil {
			proxy.AddHost(s.Name, *addr)
		}
	}
	return nil
}

// ChangePorts makes a DataNode listen on other ports from its next start on.
func (s *Server) ChangePorts() error { return s.chooseAddrs(&s.RPCAddr, &s.TransferAddr) }

// CommandLine returns the command that runs the server's program with args and all its settings.
func (s *Server) CommandLine(args ...string) []string {
	command := []string{filepath.Join(s.Programs, s.program)}
	if s.Programs == "" {
		command = []string{executable(), ServerCommand, s.program}
	}
	command = slices.Concat(s.host.Exec, command, args)
	if proxy := s.cluster.cfg.Proxy; proxy != nil && slices.Contains(args, "run") {
		command = append(command, "--proxy", proxy.listener.Addr().String(), "--name", s.Name)
	}

	var addrs []string
	if s.TransferAddr != "" {
		addrs = []string{"dfs.datanode.address=" + s.TransferAddr, "dfs.datanode.ipc.address=" + s.RPCAddr}
	}
	for _, setting := range slices.Concat(s.cluster.cfg.Settings, addrs, s.Settings) {
		command = append(command, "-D", setting)
	}
	return command
}

// Start starts the server's program with args, usually "run". It does not wait until the server is
// ready.
func (s *Server) Start(args ...string) error {
	s.Command = s.CommandLine(args...)
	s.started = time.Now()
	return s.Process.Start()
}

// Run runs the server's program with args, such as "format", until it exits. An error includes the
// program's output.
func (s *Server) Run(ctx context.Context, args ...string) error {
	command := s.CommandLine(args...)
	out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %s: %w: %s",
			s.Name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
