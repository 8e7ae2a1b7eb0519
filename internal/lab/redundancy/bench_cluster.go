package redundancy

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/datanode/server"
	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/emulate/slownet"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// benchCluster is an in-process cluster on emulated machines, used to benchmark one redundancy
// scheme.
type benchCluster struct {
	cfg        *Config
	scheme     result.Scheme
	layout     result.Layout
	tuning     clusterTuning
	round      int // which repetition of the benchmark this is, from 0
	dir        string
	cluster    *minicluster.Cluster
	net        slownet.Net
	nodes      []*machine
	clients    []*clientMachine
	reportStep func(format string, args ...any) // reports the current benchmark step to the progress display
	lagMonitor *lagMonitor

	user string // name of the superuser

	// missing and lost are the NameNode's counts of missing and lost blocks before the current
	// fault. They can be nonzero, because a replica stays marked corrupt even after its RAID array
	// repairs it.
	missing, lost int64

	peakCPU float64 // highest CPU utilization so far
}

// clusterTuning holds the settings that must match the scale of a cluster's files.
type clusterTuning struct {
	arrayUnit int64 // stripe unit in bytes; 0 selects the default
	// logsSmallWrites turns on the write-ahead logs of plain volumes and the tails of arrays. Both
	// would take scaled-down files that bypass them at full size, and storedBytes counts neither.
	logsSmallWrites bool
}

// machine is an emulated node with its disks.
type machine struct {
	index int
	rack  int
	link  *slownet.Node
	fs    *slowfs.FS
	disks []*diskSlot
	spare []*diskSlot // unused replacement disks
	scrub bool        // whether the DataNode scrubs all blocks at its next start
}

// diskSlot is an emulated disk and the directory at which it is mounted.
type diskSlot struct {
	dir  string
	disk *slowfs.Disk
}

// clientMachine is an emulated client host that reads or writes one file at a time.
type clientMachine struct {
	link   *slownet.Node
	client *client.Client
	hedged *client.Client // a second client that uses hedged reads
}

// usesRAIDArrays reports whether the scheme combines each node's disks into a RAID-5 array.
func usesRAIDArrays(s result.Scheme) bool { return s.Layout(dfs.DefaultParityData).ArrayData > 0 }

// replicationFactor returns the replication factor for the scheme's files: 1 if they are striped,
// and otherwise one more than the number of node failures that the scheme tolerates.
func (bc *benchCluster) replicationFactor() uint16 {
	if bc.layout.Striped {
		return 1
	}
	return uint16(1 + bc.layout.Spare)
}

const dataDir = "/data"

// newBenchCluster starts a cluster that uses the given redundancy scheme, with its disks below
// cfg.Dir.
func newBenchCluster(
	ctx context.Context,
	cfg *Config,
	scheme result.Scheme,
	round int,
	tuning clusterTuning,
	reportStep func(string, ...any),
) (*benchCluster, error) {
	l := &benchCluster{
		cfg:        cfg,
		tuning:     tuning,
		scheme:     scheme,
		layout:     scheme.Layout(cfg.Setup.Parity),
		round:      round,
		dir:        path.Join(cfg.Dir, string(scheme)),
		reportStep: reportStep,
	}
	for i := range cfg.Setup.Datanodes {
		m, err := l.newMachine(i)
		if err != nil {
			return nil, err
		}
		l.nodes = append(l.nodes, m)
	}
	quiet := slowfs.New(cfg.FS, nil) // unthrottled: the NameNode's disk is not measured
	var err error
	l.cluster, err = minicluster.New(ctx, minicluster.Config{
		Dir: l.dir, HTTPPort: -1, Datanodes: cfg.Setup.Datanodes, Racks: cfg.Setup.Racks, Replication: int(l.replicationFactor()), Log: cfg.Log,
		NameNode: func(c *namenode.Config) {
			c.FS = quiet
			l.configureNameNode(c)
		},
		DataNode: func(i int, c *server.Config) { l.nodes[i].configureDataNode(l, c) },
	})
	if err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}
	l.lagMonitor = newLagMonitor()
	if err := l.openClients(ctx); err != nil {
		return nil, errors.Join(err, l.close())
	}
	return l, nil
}

// newMachine creates a node's emulated network link and disks, including spares to replace failed
// disks.
func (bc *benchCluster) newMachine(nodeIndex int) (*machine, error) {
	s := &bc.cfg.Setup
	m := &machine{index: nodeIndex, rack: nodeIndex % s.Racks}
	m.link = bc.net.AddNode("node"+strconv.Itoa(nodeIndex+1), int64(s.LinkRate), secondsToDuration(s.LinkLatency)/2)
	disks := map[string]*slowfs.Disk{}
	newSlot := func(name string) (*diskSlot, error) {
		b := &diskSlot{
			dir:  path.Join(bc.dir, "node"+strconv.Itoa(nodeIndex+1), name),
			disk: slowfs.NewDisk(int64(s.DiskRate), secondsToDuration(s.DiskLatency)),
		}
		disks[b.dir] = b.disk
		return b, bc.cfg.FS.MkdirAll(b.dir)
	}
	for d := range s.DisksPerNode {
		b, err := newSlot("disk" + strconv.Itoa(d+1))
		if err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		m.disks = append(m.disks, b)
	}
	for d := range 4 {
		b, err := newSlot("new" + strconv.Itoa(d+1))
		if err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		m.spare = append(m.spare, b)
	}
	m.fs = slowfs.New(bc.cfg.FS, disks)
	return m, nil
}

// configureNameNode tunes the NameNode to detect failures quickly and to schedule as much repair
// work as the links can carry.
func (bc *benchCluster) configureNameNode(c *namenode.Config) {
	s := &bc.cfg.Setup
	c.Files.MinBlockSize = 1 << 16
	c.Files.Defaults.BlockSize = s.BlockBytes
	c.Files.Defaults.Replication = bc.replicationFactor()
	heartbeat := bc.cfg.DeadAfter / 40
	c.Blocks.Seed = s.Seed + uint64(bc.round)<<32 // seed by round, so that each round places blocks differently
	c.Blocks.Liveness = blockmanager.Liveness{Heartbeat: heartbeat, Recheck: (bc.cfg.DeadAfter - 10*heartbeat) / 2, Stale: bc.cfg.DeadAfter}
	if !s.Full { // without --full, failed nodes restart and their blocks are not repaired
		c.Blocks.Liveness.Recheck = time.Hour
		c.Blocks.Liveness.Stale = time.Hour
	}
	c.Blocks.Repair = blockmanager.RepairConfig{
		Interval:       50 * time.Millisecond,
		WorkMultiplier: 4,
		MaxStreams:     4,
		MaxStreamsHard: 8,
		PendingTimeout: 20 * time.Second,
	}
	c.Blocks.Parity = raidgroup.Config{Idle: bc.cfg.parityGroupFillTimeout(), Streams: 2, Retry: 2 * bc.cfg.parityGroupFillTimeout()}
}

// configureDataNode makes a DataNode use m's emulated disks and link.
func (m *machine) configureDataNode(l *benchCluster, s *server.Config) {
	s.Listen, s.HTTP = m.link.Listen, "-"
	c := &s.DataNode
	c.FS, c.Dial = m.fs, m.link.Dial
	c.Limits.ScrubBandwidth = -1
	if m.scrub {
		c.Limits.ScrubBandwidth = 1 << 40 // only the disks limit the scrub rate
	}
	c.FailedVolumesTolerated = -1
	c.Volumes, c.Arrays = nil, nil
	if usesRAIDArrays(l.scheme) {
		a := datanode.ArrayConfig{Unit: l.tuning.arrayUnit, NoTails: !l.tuning.logsSmallWrites}
		for _, b := range m.disks {
			a.Members = append(a.Members, array.Member{Dir: b.dir})
		}
		c.Arrays = []datanode.ArrayConfig{a}
		return
	}
	for _, b := range m.disks {
		c.Volumes = append(c.Volumes, blockstore.VolumeConfig{Dir: b.dir, NoWAL: !l.tuning.logsSmallWrites})
	}
}

// openClients connects the clients and creates the data directory.
func (bc *benchCluster) openClients(ctx context.Context) error {
	s := &bc.cfg.Setup
	st, err := bc.cluster.NameNode().FileInfo(&protocol.Caller{User: "redundancy"}, "/", true)
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	bc.user = st.Owner
	for i := range s.Clients {
		at := &clientMachine{link: bc.net.AddNode("client"+strconv.Itoa(i+1), int64(s.LinkRate), secondsToDuration(s.LinkLatency)/2)}
		cfg := client.Config{
			NameNodes: []string{bc.cluster.RPCAddr()}, User: bc.user, Dial: at.link.Dial,
			Read:  client.ReadConfig{Attempts: 1, Timeout: 20 * time.Second},
			Write: client.WriteConfig{Window: 16, BestEffort: true},
		}
		if at.client, err = client.Open(cfg); err == nil {
			cfg.Read.Hedge = bc.cfg.Hedge
			at.hedged, err = client.Open(cfg)
		}
		if err != nil {
			return fmt.Errorf("redundancy: %w", err)
		}
		bc.clients = append(bc.clients, at)
	}
	if err := bc.createDataDir(ctx, bc.clients[0].client); err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	return nil
}

// createDataDir creates the data directory with the scheme's storage or erasure coding policy.
func (bc *benchCluster) createDataDir(ctx context.Context, c *client.Client) error {
	if err := c.Mkdirs(ctx, dataDir, client.MkdirsOptions{}); err != nil || bc.layout.Data == 1 {
		return err
	}
	if !bc.layout.Striped {
		p, _ := dfs.ParityPolicy(bc.layout.Data) // the parity group size has already been validated
		return c.SetStoragePolicy(ctx, dataDir, p.Name)
	}
	p, err := c.Admin().AddECPolicy(ctx, client.ECPolicy{Codec: dfs.CodecRS, Data: bc.layout.Data, Parity: bc.layout.Spare, CellSize: result.CellBytes})
	if err != nil {
		return err
	}
	if err := c.Admin().EnableECPolicy(ctx, p.Name); err != nil {
		return err
	}
	return c.SetECPolicy(ctx, dataDir, p.Name)
}

func (bc *benchCluster) close() error {
	var errs []error
	for _, c := range bc.clients {
		errs = append(errs, c.client.Close(), c.hedged.Close())
	}
	bc.lagMonitor.close()
	return errors.Join(append(errs, bc.cluster.Close())...)
}

// newRAIDAdminClient returns a client for the array administration RPCs of DataNode i.
func (bc *benchCluster) newRAIDAdminClient(i int) *control.ArrayClient {
	return control.NewArrayClient(control.ClientConfig{Addr: bc.cluster.DataNode(i).RPCAddr().String(), User: bc.user})
}

// nonSpareDisks returns the disks of all nodes, excluding spares.
func (bc *benchCluster) nonSpareDisks() (all []*slowfs.Disk) {
	for _, b := range collectDisks(bc.nodes) {
		all = append(all, b.disk)
	}
	return all
}

// storedBytes returns the total size of the data and parity files on a disk. For a disk of a RAID
// array, it counts the stripe files with their checksums, but not the log and reserved space.
func (bc *benchCluster) storedBytes(disk *diskSlot) (sum int64, err error) {
	err = walkFiles(bc.cfg.FS, disk.dir, func(name string, size int64) {
		if bc.isDataOrParityFile(name) {
			sum += size
		}
	})
	return sum, err
}

// isDataOrParityFile reports whether a file on a disk holds user data or parity.
func (bc *benchCluster) isDataOrParityFile(name string) bool {
	if usesRAIDArrays(bc.scheme) {
		return strings.Contains(name, "/o/")
	}
	base := path.Base(name)
	return strings.HasPrefix(base, "blk_") && !strings.HasSuffix(base, ".meta")
}

// storedBytesOnDisks returns the sum of storedBytes over several disks.
func (bc *benchCluster) storedBytesOnDisks(disks []*diskSlot) (sum int64, err error) {
	for _, b := range disks {
		n, err := bc.storedBytes(b)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

func (bc *benchCluster) storedBytesOnNodes(nodes []*machine) (int64, error) {
	return bc.storedBytesOnDisks(collectDisks(nodes))
}

func collectDisks(nodes []*machine) (all []*diskSlot) {
	for _, m := range nodes {
		all = append(all, m.disks...)
	}
	return all
}

// walkFiles calls visit for every file below dir. It skips directories removed meanwhile.
func walkFiles(fs vfs.FS, dir string, visit func(name string, size int64)) error {
	entries, err := fs.ReadDir(dir)
	if err != nil {
		if isNotExist(err) {
			return nil
		}
		return fmt.Errorf("redundancy: %w", err)
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if !e.Dir {
			visit(name, e.Size)
		} else if err := walkFiles(fs, name, visit); err != nil {
			return err
		}
	}
	return nil
}
