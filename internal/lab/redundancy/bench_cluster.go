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
	reportStep func(format string, args ...any) // shows the current step on the progress display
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
	bc := &benchCluster{
		cfg:        cfg,
		tuning:     tuning,
		scheme:     scheme,
		layout:     scheme.Layout(cfg.Setup.Parity),
		round:      round,
		dir:        path.Join(cfg.Dir, string(scheme)),
		net:        slownet.Net{Under: cfg.Dial, ListenUnder: cfg.Listen},
		reportStep: reportStep,
	}
	for i := range cfg.Setup.Datanodes {
		m, err := bc.newMachine(i)
		if err != nil {
			return nil, err
		}
		bc.nodes = append(bc.nodes, m)
	}

	nameNodeFS := slowfs.New(cfg.FS, nil) // unthrottled: the NameNode's disk is not measured
	var err error
	bc.cluster, err = minicluster.New(ctx, minicluster.Config{
		Dir:         bc.dir,
		HTTPPort:    -1,
		Datanodes:   cfg.Setup.Datanodes,
		Racks:       cfg.Setup.Racks,
		Replication: int(bc.replicationFactor()),
		Log:         cfg.Log,
		Listen:      cfg.Listen,
		Dial:        cfg.Dial,
		NameNode: func(c *namenode.Config) {
			c.FS = nameNodeFS
			bc.configureNameNode(c)
		},
		DataNode: func(i int, c *server.Config) { bc.nodes[i].configureDataNode(bc, c) },
	})
	if err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}

	bc.lagMonitor = newLagMonitor()
	if err := bc.openClients(ctx); err != nil {
		return nil, errors.Join(err, bc.close())
	}
	return bc, nil
}

// newMachine creates a node's emulated network link and disks, including spares to replace failed
// disks.
func (bc *benchCluster) newMachine(nodeIndex int) (*machine, error) {
	setup := &bc.cfg.Setup
	node := &machine{index: nodeIndex, rack: nodeIndex % setup.Racks}
	node.link = bc.net.AddNode("node"+strconv.Itoa(nodeIndex+1),
		int64(setup.LinkRate), secondsToDuration(setup.LinkLatency)/2)

	disks := map[string]*slowfs.Disk{}
	newSlot := func(name string) (*diskSlot, error) {
		slot := &diskSlot{
			dir:  path.Join(bc.dir, "node"+strconv.Itoa(nodeIndex+1), name),
			disk: slowfs.NewDisk(int64(setup.DiskRate), secondsToDuration(setup.DiskLatency)),
		}
		disks[slot.dir] = slot.disk
		return slot, bc.cfg.FS.MkdirAll(slot.dir)
	}

	for i := range setup.DisksPerNode {
		slot, err := newSlot("disk" + strconv.Itoa(i+1))
		if err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		node.disks = append(node.disks, slot)
	}
	for i := range 4 {
		slot, err := newSlot("new" + strconv.Itoa(i+1))
		if err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		node.spare = append(node.spare, slot)
	}

	node.fs = slowfs.New(bc.cfg.FS, disks)
	return node, nil
}

// configureNameNode tunes the NameNode to detect failures quickly and to schedule as much repair
// work as the links can carry.
func (bc *benchCluster) configureNameNode(cfg *namenode.Config) {
	setup := &bc.cfg.Setup
	cfg.Files.MinBlockSize = 1 << 16
	cfg.Files.Defaults.BlockSize = setup.BlockBytes
	cfg.Files.Defaults.Replication = bc.replicationFactor()

	// Seed by round, so that each round places blocks differently.
	cfg.Blocks.Seed = setup.Seed + uint64(bc.round)<<32

	// No heartbeat expires by itself; see declareDead.
	cfg.Blocks.Liveness = blockmanager.Liveness{
		Heartbeat: bc.cfg.DeadAfter / 40,
		Recheck:   time.Hour,
		Stale:     bc.cfg.DeadAfter,
	}
	if !setup.Full { // without --full, failed nodes restart and their blocks are not repaired
		cfg.Blocks.Liveness.Stale = time.Hour
	}

	cfg.Blocks.Repair = blockmanager.RepairConfig{
		Interval:       50 * time.Millisecond,
		WorkMultiplier: 4,
		MaxStreams:     4,
		MaxStreamsHard: 8,
		PendingTimeout: 20 * time.Second,
	}
	cfg.Blocks.Parity = raidgroup.Config{
		Idle:    bc.cfg.parityGroupFillTimeout(),
		Streams: 2,
		Retry:   2 * bc.cfg.parityGroupFillTimeout(),
	}
}

// configureDataNode makes a DataNode use m's emulated disks and link.
func (m *machine) configureDataNode(bc *benchCluster, serverCfg *server.Config) {
	serverCfg.Listen, serverCfg.HTTP = m.link.Listen, "-"
	cfg := &serverCfg.DataNode
	cfg.FS, cfg.Dial = m.fs, m.link.Dial
	cfg.Limits.ScrubBandwidth = -1
	if m.scrub {
		cfg.Limits.ScrubBandwidth = 1 << 40 // only the disks limit the scrub rate
	}
	cfg.FailedVolumesTolerated = -1

	// The write-ahead logs of plain volumes and the tails of arrays are off. Both would take
	// scaled-down files that bypass them at full size, and storedBytes counts neither.
	cfg.Volumes, cfg.Arrays = nil, nil
	if usesRAIDArrays(bc.scheme) {
		arrayCfg := datanode.ArrayConfig{Unit: bc.tuning.arrayUnit, NoTails: true}
		for _, slot := range m.disks {
			arrayCfg.Members = append(arrayCfg.Members, array.Member{Dir: slot.dir})
		}
		cfg.Arrays = []datanode.ArrayConfig{arrayCfg}
		return
	}
	for _, slot := range m.disks {
		volume := blockstore.VolumeConfig{Dir: slot.dir, NoWAL: true}
		cfg.Volumes = append(cfg.Volumes, volume)
	}
}

// openClients connects the clients and creates the data directory.
func (bc *benchCluster) openClients(ctx context.Context) error {
	setup := &bc.cfg.Setup
	root, err := bc.cluster.NameNode().FileInfo(&protocol.Caller{User: "redundancy"}, "/", true)
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	bc.user = root.Owner

	for i := range setup.Clients {
		name := "client" + strconv.Itoa(i+1)
		host := &clientMachine{
			link: bc.net.AddNode(name, int64(setup.LinkRate), secondsToDuration(setup.LinkLatency)/2),
		}
		cfg := client.Config{
			NameNodes: []string{bc.cluster.RPCAddr()},
			User:      bc.user,
			Dial:      host.link.Dial,
			Read:      client.ReadConfig{Attempts: 1, Timeout: 20 * time.Second},
			Write:     client.WriteConfig{Window: 16, BestEffort: true},
		}
		host.client, err = client.Open(cfg)
		if err == nil {
			cfg.Read.Hedge = bc.cfg.Hedge
			host.hedged, err = client.Open(cfg)
		}
		if err != nil {
			return fmt.Errorf("redundancy: %w", err)
		}
		bc.clients = append(bc.clients, host)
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
		policy, _ := dfs.ParityPolicy(bc.layout.Data) // the parity group size has already been validated
		return c.SetStoragePolicy(ctx, dataDir, policy.Name)
	}

	policy, err := c.Admin().AddECPolicy(ctx, client.ECPolicy{
		Codec:    dfs.CodecRS,
		Data:     bc.layout.Data,
		Parity:   bc.layout.Spare,
		CellSize: result.CellBytes,
	})
	if err != nil {
		return err
	}
	if err := c.Admin().EnableECPolicy(ctx, policy.Name); err != nil {
		return err
	}
	return c.SetECPolicy(ctx, dataDir, policy.Name)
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
	return control.NewArrayClient(control.ClientConfig{
		Addr: bc.cluster.DataNode(i).RPCAddr().String(),
		User: bc.user,
		Dial: bc.cfg.Dial,
	})
}

// nonSpareDisks returns the disks of all nodes, excluding spares.
func (bc *benchCluster) nonSpareDisks() (all []*slowfs.Disk) {
	for _, slot := range collectDisks(bc.nodes) {
		all = append(all, slot.disk)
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
	for _, slot := range disks {
		n, err := bc.storedBytes(slot)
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

	for _, entry := range entries {
		name := path.Join(dir, entry.Name)
		if !entry.Dir {
			visit(name, entry.Size)
		} else if err := walkFiles(fs, name, visit); err != nil {
			return err
		}
	}
	return nil
}
