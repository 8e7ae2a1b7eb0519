// Package minicluster runs a complete HDFS cluster inside a Go test, like MiniDFSCluster in Hadoop.
// Its NameNodes and DataNodes listen on loopback and start in a tenth of a second.
//
//	func TestUpload(t *testing.T) {
//		cluster := minicluster.Start(t, minicluster.Config{})
//		err := Upload(cluster.URI(), "report.csv") // the code under test, with any HDFS client
//		...
//		text, err := fs.ReadFile(cluster.FS(), "user/alice/report.csv")
//	}
//
// When the test ends, the cluster is stopped and its data is removed. Its log is shown if the test
// failed. Other programs use New and Close. Several clusters can run concurrently, each on free
// ports.
//
// # Faults
//
// DataNode and NameNode return the nodes, so that a test can inject faults:
//
//	cluster.DataNode(0).Kill()                       // or Stop, Pause, Resume, Start, Restart
//	cluster.DataNode(1).Disk(0).Unplug()             // every access fails, until Plug
//	cluster.DataNode(2).Link().Disconnect()          // until Reconnect; SetLimits makes it slow
//	cluster.CorruptReplicas(ctx, "/data/part-0", 0)  // changes a byte in the file's first block
//	cluster.CutPower()                               // loses unsynced data; undo with StartAll
//	cluster.WaitForRedundancy(ctx)                   // waits until all blocks are repaired
//
// Nodes and disks are emulated, so this works on every system and without privileges.
//
// No method of a Cluster or Node waits forever. If what it waits for is impossible, such as a
// repair without a spare DataNode, it returns the reason. It also gives up after a minute without
// progress, unless its context has a deadline.
//
// # Crash points
//
// CheckCrashPoints tests the application itself. It runs a check on the states in which a crash
// of a job can leave the file system, once the job's leases have been recovered.
//
// # Redundancy
//
// Files have three replicas, or one per DataNode if there are fewer. With Config.Policy "RAID5",
// blocks are protected by parity instead. With Config.Array, the disks of each DataNode form a
// RAID-5 array.
//
// # Other languages
//
// The command fs minicluster runs the same cluster as a process. See docs/guides/testing.md for
// using it from tests in Python, Java and Rust.
package minicluster

import (
	"context"
	"io/fs"
	"log/slog"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
)

// Config configures a cluster. The zero value means one NameNode, 4 DataNodes and temporary data.
type Config struct {
	// Dir is the data directory; a cluster restarted on the same Dir keeps its files, and the
	// fields from NameNodes to Array, and KMS, default to what the directory has. If Dir is empty,
	// the cluster uses a temporary directory that is never synced and that Close removes.
	Dir string
	// InMemory keeps the nodes' disks in memory, which CutPower requires. Each disk holds 1 GiB,
	// unless Capacity sets another size for those of the DataNodes. An open file reserves a whole
	// block of that space. InMemory cannot be combined with Dir or with short-circuit reads.
	InMemory bool
	// Bind is the host or address that the nodes listen on (default 127.0.0.1). Advertise is the
	// address given to clients (default Bind, or this machine's address if Bind is 0.0.0.0).
	Bind, Advertise string
	RPCPort         int // the first NameNode's RPC port; 0 picks a free port
	HTTPPort        int // NameNode HTTP port; 0 picks a free one, negative disables HTTP
	// DataPort is the first of the consecutive ports on which the DataNodes serve clients. Each
	// DataNode takes two. If it is 0, free ports are picked.
	DataPort int

	NameNodes int // number of NameNodes: 1 (the default), or 3 or more for HA
	DataNodes int // number of DataNodes; default 4, negative means none
	Racks     int // number of racks, assigned round-robin; 0 means /default-rack
	// StorageTypes has one entry per disk of each DataNode; nil means one disk. Capacity is the
	// number of bytes that each disk may use; 0 means all of it.
	StorageTypes []dfs.StorageType
	Capacity     int64
	Array        bool   // each DataNode's disks (three or more) form a RAID-5 array
	Replication  int    // default replication; 0 means 3, or the number of DataNodes if less
	Policy       string // storage policy of all files, such as "RAID5"; "" means replication

	// Secure starts a KDC for the realm EXAMPLE.COM and requires Kerberos of clients and servers.
	Secure bool
	KMS    bool // also run a KMS, without access control, for encryption zones

	// Settings holds further configuration by its hdfs-site.xml keys. See
	// docs/reference/configuration.md.
	Settings map[string]string
	// DeadAfter is how long a DataNode may miss heartbeats until it is dead; 0 means 20 seconds.
	DeadAfter time.Duration
	Log       *slog.Logger // log of all nodes; if nil, warnings are shown only on test failure
}

func (c Config) toInternalConfig() minicluster.Config {
	inner := minicluster.Config{
		Dir:          c.Dir,
		InMemory:     c.InMemory,
		Bind:         c.Bind,
		Advertise:    c.Advertise,
		RPCPort:      c.RPCPort,
		HTTPPort:     c.HTTPPort,
		DataPort:     c.DataPort,
		NameNodes:    c.NameNodes,
		Datanodes:    c.DataNodes,
		Racks:        c.Racks,
		StorageTypes: c.StorageTypes,
		Capacity:     c.Capacity,
		Array:        c.Array,
		Replication:  c.Replication,
		Policy:       c.Policy,
		Secure:       c.Secure,
		KMS:          c.KMS,
		DeadAfter:    c.DeadAfter,
		Log:          c.Log,
	}

	for key, value := range c.Settings {
		inner.Settings = append(inner.Settings, key+"="+value)
	}
	return inner
}

// Cluster is a running cluster.
type Cluster struct{ in *minicluster.Cluster }

// New starts a cluster and waits until every DataNode has registered and sent its block report. The
// caller must close the cluster.
func New(ctx context.Context, cfg Config) (*Cluster, error) {
	c, err := minicluster.New(ctx, cfg.toInternalConfig())
	if err != nil {
		return nil, err
	}
	return &Cluster{c}, nil
}

// T is the part of testing.TB that Start needs. It keeps this package from importing testing.
type T interface {
	Helper()
	Context() context.Context
	Cleanup(f func())
	Failed() bool
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Start starts a cluster that is closed when the test ends, and creates a home directory for the
// current user. If the test fails, it logs the nodes' warnings.
func Start(t T, cfg Config) *Cluster {
	t.Helper()
	return &Cluster{minicluster.Start(t, cfg.toInternalConfig())}
}

// Close stops the DataNodes, then checkpoints and stops the NameNode, and removes temporary data.
func (c *Cluster) Close() error { return c.in.Close() }

// Failed returns a channel that receives an error when so many NameNodes have crashed that the rest
// cannot form a quorum. NameNodes that the test stops or kills do not count as crashed.
func (c *Cluster) Failed() <-chan error { return c.in.Failed() }

// URI returns the cluster's file system URI.
func (c *Cluster) URI() string { return c.in.URI() }

// RPCAddr returns the host:port of the first NameNode.
func (c *Cluster) RPCAddr() string { return c.in.RPCAddr() }

// RPCAddrs returns the host:port of every NameNode.
func (c *Cluster) RPCAddrs() []string { return c.in.RPCAddrs() }

// HTTPAddrs returns the host:port of every NameNode's server for WebHDFS, metrics and the console.
func (c *Cluster) HTTPAddrs() []string { return c.in.HTTPAddrs() }

// ConfDir returns a HADOOP_CONF_DIR with the cluster's core-site.xml and hdfs-site.xml.
func (c *Cluster) ConfDir() string { return c.in.ConfDir() }

// Dir returns the directory that holds the cluster's data.
func (c *Cluster) Dir() string { return c.in.Dir() }

// User returns the user who started the cluster, who is its superuser.
func (c *Cluster) User() string { return c.in.User() }

// Client returns a client that acts as the superuser. It is closed with the cluster.
func (c *Cluster) Client() *client.Client { return c.in.Client() }

// ClientAs returns a client that acts as the given user. It is closed with the cluster.
func (c *Cluster) ClientAs(user string) (*client.Client, error) { return c.in.ClientAs(user) }

// Keytab returns the path of a keytab for a principal of a secure cluster, such as "carol" or
// "hive/localhost". It creates the principal if necessary.
func (c *Cluster) Keytab(principal string) (file string, err error) { return c.in.Keytab(principal) }

// Environ returns the environment variables, as NAME=VALUE, that point a client process to a secure
// cluster's krb5.conf and to the superuser's Kerberos ticket.
func (c *Cluster) Environ() []string { return c.in.Environ() }

// FS returns the cluster's contents as a read-only io/fs.FS.
func (c *Cluster) FS() fs.FS { return c.in.FS() }

// Leader returns the index of the active NameNode, or -1 if there is none.
func (c *Cluster) Leader() int { return c.in.Leader() }

// WaitForRedundancy waits until the NameNode has noticed any stopped or unreachable DataNodes and
// every recoverable block has its expected replicas and parity. If that is impossible, for example
// in safe mode or with too few DataNodes, it returns the reason.
func (c *Cluster) WaitForRedundancy(ctx context.Context) error { return c.in.WaitForRedundancy(ctx) }

// CutPower is like Node.CutPower for all nodes at the same instant.
func (c *Cluster) CutPower() error { return c.in.CutPower() }

// StartAll starts every node that is not running, and waits until those nodes are serving. If one
// cannot serve, StartAll returns the reason and leaves the others running.
func (c *Cluster) StartAll(ctx context.Context) error { return c.in.StartAll(ctx) }

// CorruptReplicas silently changes a byte in the middle of a file's block (indexed from 0) on the
// given DataNodes. If none are given, it corrupts every replica, or every internal block of an
// erasure-coded group. The block is then lost, unless the policy "RAID5" can restore it. With
// Config.Array, CorruptReplicas returns an error.
func (c *Cluster) CorruptReplicas(ctx context.Context, path string, blockIndex int, datanodes ...int) error {
	return c.in.CorruptBlock(ctx, path, blockIndex, datanodes...)
}

// NameNode returns NameNode i, indexed from 0, for fault injection.
func (c *Cluster) NameNode(i int) *Node { return &Node{c.in.NameNodeHandle(i)} }

// DataNode returns DataNode i, indexed from 0, for fault injection.
func (c *Cluster) DataNode(i int) *Node { return &Node{c.in.DataNodeHandle(i)} }
