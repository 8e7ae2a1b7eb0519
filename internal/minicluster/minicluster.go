// Package minicluster runs a whole cluster in one process, like HDFS's MiniDFSCluster. It backs the
// "fs minicluster" command, the project's own tests, and the public package redoubt/minicluster.
// Unlike the public package, it also exposes the servers.
package minicluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/datanode"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/emulate/slownet"
	"redoubt/internal/namenode"
	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/node"
	"redoubt/internal/protocol"
	"redoubt/internal/remedy"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/site"
	"redoubt/vfs"
)

// Config configures a cluster. The zero value is one NameNode and four DataNodes.
type Config struct {
	// Dir holds all data, which a cluster restarted in the same directory recovers. The fields that
	// describe nodes and disks then default to what the directory has. If Dir is empty, the cluster
	// uses a temporary directory that is never synced and that Close removes.
	Dir string
	// InMemory keeps the nodes' disks in memory, which CutPower requires. Dir must be empty. Each
	// disk holds 1 GiB, unless Capacity sets another size for those of the DataNodes.
	InMemory bool
	// KeepNameCopies makes namenode.NameCopiesKey default as it does for "namenode run". Otherwise,
	// its default is 0, because most clusters do not outlive a test.
	KeepNameCopies bool
	// Bind is the host that the nodes listen on, by default 127.0.0.1. Advertise is the host that
	// clients connect to. It defaults to Bind, or to this machine's address if Bind is 0.0.0.0.
	Bind, Advertise string
	RPCPort         int // RPC port of the first NameNode; 0 picks a free port
	HTTPPort        int // HTTP port; 0 picks a free port, negative disables HTTP
	// OtherRPCPorts and OtherHTTPPorts are the ports of the second and later NameNodes. A missing
	// entry or 0 picks a free port.
	OtherRPCPorts, OtherHTTPPorts []int
	// DataPort is the first port for the DataNodes, each of which takes the next two consecutive
	// ports. If it is 0, free ports are picked.
	DataPort int
	// External opens an external port on each NameNode; see package external. ExternalPort, which
	// implies External, is the first of these consecutive ports. If it is 0, free ports are picked.
	External     bool
	ExternalPort int

	NameNodes int // number of NameNodes: 1, or at least 3 for an HA cluster
	Datanodes int // number of DataNodes; default 4, negative means none
	Racks     int // number of racks, assigned round-robin; 0 means /default-rack
	// RackNames lists the rack of each DataNode, such as /east. Racks applies to those without one.
	RackNames []string
	// StorageTypes lists the storage type of each of a DataNode's volumes; by default there is one
	// volume. Capacity, if not zero, limits the volumes' size in bytes.
	StorageTypes []dfs.StorageType
	Capacity     int64
	Array        bool   // combine each DataNode's disks, at least three, into a RAID-5 array
	Replication  int    // default replication; 0 means 3, or the DataNode count if lower
	Policy       string // storage policy of the root, such as "RAID5"; optional

	// Secure starts a KDC and enables Kerberos authentication for clients and servers.
	Secure   bool
	KMS      bool     // run a key server for encryption zones
	ConfDirs []string // directories with Hadoop configuration files
	Settings []string // KEY=VALUE settings that override the files
	// DeadAfter is the time without heartbeats until a DataNode is declared dead; default 20 s.
	DeadAfter time.Duration

	Log   *slog.Logger // nil discards logs; Start still prints warnings if the test fails
	Audit io.Writer    // destination of the audit log; nil disables it
	// Profiles is an optional handler for /debug/pprof/, such as http.DefaultServeMux.
	Profiles http.Handler
	// Listen and Dial, if set, replace TCP for the nodes and the cluster's own clients.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	// NameNode and DataNode, if set, adjust a node's configuration before it starts.
	NameNode func(*namenode.Config)
	DataNode func(i int, cfg *dataserver.Config)
	// Server, if set, adjusts a NameNode's server configuration, such as access control.
	Server func(*nameserver.Config)

	conf   *config.Conf           // loaded by ApplyHadoopConf; may be nil
	stored *storedNodes           // loaded by ApplyStoredNodes; may be nil
	limits waitLimits             // zero selects defaultWaitLimits
	groups usergroups.GroupSource // the NameNodes' group mapping; nil selects the default
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("minicluster: "+format, args...))
		}
	}

	need(!hasPort(c.Bind), "bind address %q: want a host or an address without a port", c.Bind)
	need(!hasPort(c.Advertise),
		"advertised host %q: want a host or an address without a port", c.Advertise)
	need(c.RPCPort >= 0 && c.RPCPort < 1<<16, "RPC port %d is not between 0 and 65535", c.RPCPort)
	need(c.HTTPPort < 1<<16, "HTTP port %d is above 65535", c.HTTPPort)
	need(c.NameNodes >= 0 && c.NameNodes <= 9, "%d NameNodes: want 1 to 9", c.NameNodes)
	need(c.Datanodes <= 1000, "%d DataNodes: want at most 1000", c.Datanodes)
	need(c.DataPort >= 0 && c.DataPort+2*c.Datanodes <= 1<<16,
		"data port %d does not leave two ports for each DataNode below 65536", c.DataPort)

	need(c.Capacity >= 0, "a capacity of %d bytes", c.Capacity)
	need(!c.Array || len(c.StorageTypes) >= array.MinMembers,
		"an array of %d disks: want at least %d", len(c.StorageTypes), array.MinMembers)
	need(!c.Array || c.Capacity == 0 || c.InMemory,
		"an array uses its whole disks: a capacity cannot be set")
	need(!c.InMemory || c.Dir == "", "InMemory and Dir are mutually exclusive")

	need(c.Racks >= 0 && c.Racks <= 1000, "%d racks: want 0 to 1000", c.Racks)
	need(c.Replication >= 0 && c.Replication <= dfs.MaxReplication,
		"replication %d is not between 1 and %d", c.Replication, dfs.MaxReplication)
	for _, name := range c.RackNames {
		need(isValidRackName(name), "rack %q: want a path such as /rack1", name)
	}

	return errors.Join(errs...)
}

// Cluster is a running in-process cluster.
type Cluster struct {
	failed    chan error // channel returned by Failed; capacity 1
	cfg       Config
	log       *slog.Logger
	addrs     addresses
	net       slownet.Net
	user      string // the superuser, who started the cluster
	temporary bool   // whether Close removes the cluster's directory
	fresh     bool
	realm     realm // Kerberos realm; set only in a secure cluster
	nameNodes []*nameNode
	https     httpsState
	keys      keyServer
	timing    atomic.Pointer[nameNodeTiming] // of the NameNode that started last
	// shortCircuit is zero unless the DataNodes have domain sockets.
	shortCircuit client.ShortCircuitConfig

	// configMu is held while a NameNode is configured, so that Config.NameNode and Config.Server
	// need not be safe for concurrent use.
	configMu sync.Mutex

	addMu    sync.Mutex // held while a DataNode is added; acquired before mu
	isClosed bool

	mu        sync.Mutex
	dataNodes []*Node           // only grows
	racks     map[string]string // rack of each DataNode, keyed by data transfer port
	names     map[string]string // DataNode names, such as dn1, by data transfer port
	clients   map[string]*client.Client
}

// New starts a cluster and waits for every DataNode's block report. The caller must close it.
func New(ctx context.Context, cfg Config) (*Cluster, error) {
	if err := cfg.ApplyStoredNodes(); err != nil {
		return nil, err
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	cfg.limits = cmp.Or(cfg.limits, defaultWaitLimits)
	cfg.Datanodes = cmp.Or(cfg.Datanodes, 4)
	cfg.Datanodes = max(0, cfg.Datanodes)
	cfg.Replication = cmp.Or(cfg.Replication, max(1, min(dfs.DefaultReplication, cfg.Datanodes)))
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}

	if !cfg.Secure { // a secure cluster applies its settings once the KDC has started
		if err := cfg.ApplyHadoopConf(cfg.ConfDirs, cfg.Settings); err != nil {
			return nil, fmt.Errorf("minicluster: %w", err)
		}
	}

	c := &Cluster{
		cfg:     cfg,
		log:     cfg.Log,
		user:    site.User(os.LookupEnv),
		racks:   map[string]string{},
		names:   map[string]string{},
		clients: map[string]*client.Client{},
	}
	var err error
	if c.addrs, err = resolveAddresses(cfg.Bind, cfg.Advertise); err != nil {
		return nil, err
	}
	c.net.Under, c.net.ListenUnder = cfg.Dial, cfg.Listen
	if cfg.Dial == nil {
		c.net.Under = c.addrs.dial
	}

	if cfg.Dir == "" {
		if c.cfg.Dir, err = vfs.MkdirTemp("", "redoubt-minicluster-"); err != nil {
			return nil, fmt.Errorf("minicluster: %w", err)
		}
		c.temporary = true
	}

	if err = c.enableSecurity(); err == nil {
		err = c.initNameNodes()
	}
	if err == nil {
		err = c.assignExternalPorts()
	}
	if err == nil {
		err = c.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) error {
	c.warnAboutOmittedNodes()
	if err := c.chooseDomainSocket(); err != nil {
		return err
	}

	if c.cfg.KMS {
		if err := c.startKeyServer(ctx); err != nil {
			return err
		}
	}
	if err := c.StartNameNodes(ctx); err != nil {
		return err
	}
	for range c.cfg.Datanodes {
		if err := c.launchNextDataNode(ctx, ""); err != nil {
			return err
		}
	}

	if err := c.WaitReady(ctx); err != nil {
		return err
	}
	if err := c.storeNodes(); err != nil {
		return err
	}

	if c.cfg.Policy != "" {
		ctx, cancel := c.withStallLimit(ctx)
		defer cancel()
		if err := c.NameNode().SetStoragePolicy(ctx, c.superuser(), "/", c.cfg.Policy); err != nil {
			return fmt.Errorf("minicluster: storage policy %s: %w", c.cfg.Policy, err)
		}
	}

	return c.WriteConf(c.ConfDir())
}

// superuser returns a caller with superuser rights: the user of the NameNode's principal under
// Kerberos, and otherwise the user who started the cluster.
func (c *Cluster) superuser() *protocol.Caller {
	m := c.nameNodes[0]
	m.mu.Lock()
	defer m.mu.Unlock()
	return &protocol.Caller{User: cmp.Or(m.superuser, c.user)}
}

// resolveRack returns a DataNode's rack, which is keyed by its data transfer port.
func (c *Cluster) resolveRack(d dfs.DataNodeID) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.racks[strconv.Itoa(int(d.XferPort))], nil
}

// dataNodeName returns the name by which fault injection commands refer to a DataNode.
func (c *Cluster) dataNodeName(d dfs.DataNodeID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.names[strconv.Itoa(int(d.XferPort))]
}

// newDataNode returns DataNode i, not yet started, with one volume directory per storage type.
func (c *Cluster) newDataNode(i int) *Node {
	dirs := []string{filepath.Join(c.cfg.Dir, "data"+strconv.Itoa(i+1))}
	for disk := 2; disk <= len(c.cfg.StorageTypes); disk++ {
		dirs = append(dirs, dirs[0]+"-"+strconv.Itoa(disk))
	}

	n := c.newNode("DataNode "+strconv.Itoa(i+1), c.cfg.Capacity, dirs...)
	n.launch = func(ctx context.Context) (server, error) { return c.startDataNode(ctx, i, n) }
	n.ready = func(ctx context.Context) error { return c.waitForDataNode(ctx, i) }
	return n
}

// dataNodeConfig returns the configuration of DataNode i, before Config.DataNode adjusts it.
func (c *Cluster) dataNodeConfig(i int, n *Node) dataserver.Config {
	port := func(offset int) string {
		if c.cfg.DataPort > 0 {
			return strconv.Itoa(c.cfg.DataPort + offset)
		}
		return "0"
	}
	bindAddr := func(port string) string { return net.JoinHostPort(c.addrs.bind, port) }

	cfg := dataserver.Config{
		Transfer: bindAddr(port(2 * i)),
		RPC:      bindAddr(port(2*i + 1)),
		HTTP:     bindAddr("0"),
		Hosts:    []string{c.addrs.advertised},
		Consoles: c.HTTPAddrs(),
		Profiles: c.cfg.Profiles,
		Listen:   n.link.Listen,
		DataNode: datanode.Config{
			FS:                     c.nodeFS(n),
			Dial:                   n.currentProcess().dial,
			NameNodes:              c.RPCAddrs(),
			Log:                    n.newLogger(c.log).With("datanode", i+1),
			FailedVolumesTolerated: -1,
			Address:                dfs.DataNodeID{IP: c.addrs.ip, Host: c.addrs.dataNodeHostname()},
			Superuser:              c.user,
		},
	}

	if c.cfg.Array {
		arrayCfg := datanode.ArrayConfig{Type: c.cfg.StorageTypes[0]}
		for _, dir := range n.dirs {
			arrayCfg.Members = append(arrayCfg.Members, array.Member{Dir: dir})
		}
		cfg.DataNode.Arrays = []datanode.ArrayConfig{arrayCfg}
		return cfg
	}

	for disk, dir := range n.dirs {
		volume := blockstore.VolumeConfig{Dir: dir, Capacity: c.cfg.Capacity}
		if disk < len(c.cfg.StorageTypes) {
			volume.Type = c.cfg.StorageTypes[disk]
		}
		cfg.DataNode.Volumes = append(cfg.DataNode.Volumes, volume)
	}
	return cfg
}

func (c *Cluster) startDataNode(ctx context.Context, index int, n *Node) (server, error) {
	cfg := c.dataNodeConfig(index, n)
	if c.cfg.conf != nil {
		if err := dnconfig.ApplySettings(c.cfg.conf, &cfg); err != nil {
			return nil, err
		}
		cfg.DataNode.ShortCircuit.SocketPath = c.shortCircuit.SocketPath
	}
	if c.cfg.DataNode != nil {
		c.cfg.DataNode(index, &cfg)
	}

	if err := c.configureHTTPS(&cfg.Web, "0"); err != nil {
		return nil, err
	}
	c.trustKMSCertificate(&cfg.WebHDFS.KeyServerTLS)
	cfg.Inside.Settings = c.dataNodeSettings(cfg, n)

	newLiveSettings := cfg.Live
	cfg.Live = func(s *dataserver.Server) *node.LiveSettings {
		live := &node.LiveSettings{Reload: func() []node.SettingChange { return nil }}
		if newLiveSettings != nil {
			live = newLiveSettings(s)
		}
		reload := live.Reload
		live.Reload = func() []node.SettingChange {
			return append(reload(), retryFailedVolumes(s, cfg.DataNode.Volumes)...)
		}
		return live
	}

	// The name and the rack must be known before the DataNode can register.
	listen := cfg.Listen
	cfg.Listen = func(ctx context.Context, addr string) (net.Listener, error) {
		listener, err := listen(ctx, addr)
		if err != nil {
			return nil, err
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		c.names[addrPort(listener.Addr())] = "dn" + strconv.Itoa(index+1)
		c.racks[addrPort(listener.Addr())] = c.chooseRack(index, n)
		return listener, nil
	}

	return n.startDataServer(context.WithoutCancel(ctx), cfg)
}

// retryFailedVolumes is a step of dfsadmin -reconfig. The directories cannot change, but failed
// volumes return to service, as fs status says.
func retryFailedVolumes(s *dataserver.Server, volumes []blockstore.VolumeConfig) []node.SettingChange {
	failed := s.DataNode().FailedVolumeDirs()
	if len(failed) == 0 {
		return nil
	}
	err := s.DataNode().SetVolumes(volumes)
	return []node.SettingChange{{Name: "dfs.datanode.data.dir", New: strings.Join(failed, ","), Err: err}}
}

// waitForDataNode waits until DataNode i, if running, has registered and sent its block report.
func (c *Cluster) waitForDataNode(ctx context.Context, i int) error {
	dn := c.DataNode(i)
	if dn == nil {
		return nil
	}

	n := c.listDataNodes()[i]
	var stopped error
	err := c.waitUntilClear(ctx, func() *obstacle {
		select {
		case <-dn.Ready():
			return nil
		case <-dn.Done():
			cause := errors.Join(errors.New("it has stopped"), dn.Err())
			stopped = fmt.Errorf("minicluster: %s: %w", n.name, cause)
			return nil
		default:
		}

		if nn := c.NameNode(); nn != nil {
			if err := dn.DataNode().CheckNotRefusedBy(nn.ClusterInfo()); err != nil {
				// The NameNode names the command too, but it will not run for long enough.
				stopped = fmt.Errorf("minicluster: %s: %w\n%s", n.name, err, remedy.Format(c.adviseRestore(0)...))
				return nil
			}
		}
		if !n.link.IsReachable() {
			return c.newOutage(n.name + " is running, but cannot register while it is paused or disconnected")
		}
		if c.countReachableNameNodes() == 0 {
			return c.newOutage(n.name + " is running, but cannot register until a NameNode is reachable")
		}
		return &obstacle{
			reason: n.name + " is running, but no NameNode has accepted its block report",
			detail: "see the log",
		}
	})
	return cmp.Or(stopped, err)
}

// maxReportWait limits how long the start of a NameNode waits for DataNodes, which it may refuse.
const maxReportWait = 15 * time.Second

// waitForNameNode waits until a NameNode is active, and the DataNodes that can reach NameNode i
// have sent it their block reports.
func (c *Cluster) waitForNameNode(ctx context.Context, i int) error {
	err := c.waitUntilClear(ctx, func() *obstacle {
		_, o := c.findActiveNameNode()
		if o != nil {
			o.reason = c.nameNodes[i].name + " is running, but " + o.reason
		}
		return o
	})
	if err != nil {
		return err
	}

	deadline := time.Now().Add(maxReportWait)
	return c.waitUntil(ctx, "the DataNodes have not reported", func() bool {
		reachable := 0
		for _, n := range c.listDataNodes() {
			if n.isReachable() {
				reachable++
			}
		}

		nn := c.NameNodeAt(i)
		if nn == nil || time.Now().After(deadline) {
			return true
		}
		nodes := nn.BlockStats().Nodes
		return nodes.Live >= reachable && nodes.ReportsPending == 0 && !nn.IsFinishingStartup()
	})
}

// WaitReady waits until every running DataNode has registered and sent its block report. In an HA
// cluster, it also waits until every running NameNode is a voter.
func (c *Cluster) WaitReady(ctx context.Context) error {
	for i := range c.listDataNodes() {
		if err := c.waitForDataNode(ctx, i); err != nil {
			return err
		}
	}

	if len(c.nameNodes) > 1 {
		areAllVoters := func() bool { return c.areAllNameNodesVoters(ctx) }
		if err := c.waitUntil(ctx, "not every NameNode is a voter", areAllVoters); err != nil {
			return err
		}
		err := c.waitUntil(ctx, "not every NameNode knows every DataNode", c.hasAllBlockReports)
		if err != nil {
			return err
		}
	}

	return c.waitUntil(ctx, "the NameNode has not finished its startup", func() bool {
		n, _ := c.findActiveNameNode()
		return n == nil || !n.IsFinishingStartup()
	})
}

func (c *Cluster) runningDataNodeCount() (n int) {
	for i := range c.listDataNodes() {
		if c.DataNode(i) != nil {
			n++
		}
	}
	return n
}

// hasAllBlockReports reports whether every running DataNode has sent its full block reports to
// every running NameNode.
func (c *Cluster) hasAllBlockReports() bool {
	for i := range c.nameNodes {
		if n := c.NameNodeAt(i); n != nil {
			if s := n.BlockStats().Nodes; s.Live < c.runningDataNodeCount() || s.ReportsPending > 0 {
				return false
			}
		}
	}
	return true
}

// Close stops the DataNodes, checkpoints and stops the NameNodes, and removes temporary data.
func (c *Cluster) Close() error {
	c.refuseNewDataNodes()

	errs := make([]error, c.DataNodeCount())
	var wg sync.WaitGroup
	for i, n := range c.listDataNodes() {
		wg.Go(func() { errs[i] = n.Stop() })
	}
	wg.Wait()

	errs = append(errs, c.StopNameNodes(), c.closeClients(), c.keys.Close(), c.realm.kdc.Close())
	if c.temporary {
		errs = append(errs, os.RemoveAll(c.cfg.Dir))
	}
	return errors.Join(errs...)
}

// DataNodeHandle returns a handle to stop, start or inject faults into DataNode i (zero-based).
func (c *Cluster) DataNodeHandle(i int) *Node { return c.listDataNodes()[i] }

// NameNodeHandle returns a handle to stop, start or inject faults into NameNode i (zero-based).
func (c *Cluster) NameNodeHandle(i int) *Node { return c.nameNodes[i].Node }

// DataNode returns the server of DataNode i, or nil while it is stopped.
func (c *Cluster) DataNode(i int) *dataserver.Server {
	s, _ := c.listDataNodes()[i].runningServer().(*dataserver.Server)
	return s
}

// Failed returns a channel that receives the error when a NameNode fails and no majority of
// NameNodes remains. Stopping or killing a NameNode does not count as a failure.
func (c *Cluster) Failed() <-chan error { return c.failed }

// RPCAddr returns the first NameNode's RPC host:port.
func (c *Cluster) RPCAddr() string { return c.RPCAddrs()[0] }

// URI returns the cluster's hdfs:// URI.
func (c *Cluster) URI() string { return "hdfs://" + c.RPCAddr() }

// HTTPAddr returns the first NameNode's HTTP host:port, or "-" if it has none.
func (c *Cluster) HTTPAddr() string { return c.httpAddr(c.nameNodes[0]) }

// HTTPAddrs returns the HTTP host:port of every NameNode that has one.
func (c *Cluster) HTTPAddrs() (list []string) {
	for _, m := range c.nameNodes {
		if a := c.httpAddr(m); a != "-" {
			list = append(list, a)
		}
	}
	return list
}

// DataTransferAddrs returns the data transfer host:port of every running DataNode.
func (c *Cluster) DataTransferAddrs() (list []string) {
	for i := range c.listDataNodes() {
		if dn := c.DataNode(i); dn != nil {
			list = append(list, c.addrs.advertisedAddr(addrPort(dn.TransferAddr())))
		}
	}
	return list
}

// Dir returns the directory that holds the cluster's data.
func (c *Cluster) Dir() string { return c.cfg.Dir }

// IsNewlyFormatted reports whether the cluster was formatted at startup rather than reopened.
func (c *Cluster) IsNewlyFormatted() bool { return c.fresh }
