package namenode

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/inotify"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/wire/clientrpc"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	_ clientrpc.Reader     = (*NameNode)(nil)
	_ clientrpc.Writer     = (*NameNode)(nil)
	_ clientrpc.FileWriter = (*NameNode)(nil)
	_ clientrpc.Cluster    = (*NameNode)(nil)
	_ control.NameNode     = (*NameNode)(nil)
)

// testCluster is a NameNode on an in-memory file system, with fake DataNodes that only send
// reports.
type testCluster struct {
	*NameNode
	t            testing.TB
	fs           *vfs.Mem
	cfg          Config
	nodes        []*fakeDataNode
	nodeCapacity int64          // disk capacity in bytes of DataNodes added from now on
	haCluster    *haTestCluster // the HA peers; nil for a standalone NameNode
}

// fakeDataNode simulates the NameNode-facing side of a DataNode.
type fakeDataNode struct {
	incarnation uint64 // 0 makes each registration count as a restart

	cluster *testCluster
	id      dfs.DataNodeID
	disk    dfs.StorageReport
	// spares are further volumes. They have no space, so the NameNode chooses none of them.
	spares []dfs.StorageReport
	// commands holds the commands received in heartbeat responses.
	commands []protocol.Command
}

var ctx = context.Background()

// groupsForTests maps the test users to groups. alice and bob are ordinary users; carol is in the
// supergroup.
var groupsForTests = usergroups.StaticGroups{
	Table: map[string][]string{"alice": {"staff"}, "bob": {"staff", "dev"}, "carol": {"supergroup"}, "root": {"root"}, "eve": {}},
}

// newTestCluster formats and starts a NameNode with the given number of fake DataNodes.
func newTestCluster(t testing.TB, datanodes int, configure ...func(*Config)) *testCluster {
	t.Helper()
	r := &testCluster{t: t, fs: vfs.NewMem(), nodeCapacity: 1 << 40, cfg: Config{
		NameDirs: []string{"/name"}, Superuser: "root", Groups: groupsForTests,
		SafeMode: safemode.Config{Extension: -1},
		Files:    FileConfig{MinBlockSize: 512, Defaults: dfs.ServerDefaults{BlockSize: 1 << 20}},
		Durable:  DurableConfig{FillChunk: -1},
	}}
	r.cfg.FS = r.fs
	r.cfg.FetchVisibleLength = fetchLoggedLength
	for _, c := range configure {
		c(&r.cfg)
	}
	_, err := FormatAtLevel(r.cfg.FS, r.cfg.NameDirs, r.cfg.WithDefaults().MaxFeatureLevel)
	require.NoError(t, err)
	r.start()
	t.Cleanup(r.stop)
	for range datanodes {
		r.addDataNode()
	}
	return r
}

// fetchLoggedLength stands in for DataNodes that have no bytes beyond the logged length.
func fetchLoggedLength(_ context.Context, _ dfs.DataNodeID, b *dfs.LocatedBlock) (int64, error) {
	return b.Length, nil
}

// processStart is later than any virtual time, which begins in the year 2000.
var processStart = time.Now()

// start starts the NameNode, which wakes its periodic tasks. On virtual time, it waits for that run,
// which could otherwise happen at any later step of the test.
func (tc *testCluster) start() {
	n, err := Start(ctx, tc.cfg)
	require.NoError(tc.t, err)
	tc.NameNode = n
	if time.Now().Before(processStart) {
		synctest.Wait()
	}
}

func (tc *testCluster) stop() {
	if tc.haCluster != nil {
		tc.haCluster.close()
	}
	if tc.NameNode != nil {
		require.NoError(tc.t, tc.Close())
		tc.NameNode = nil
	}
}

// restart restarts the NameNode. The DataNodes register again but do not send block reports.
func (tc *testCluster) restart() {
	tc.stop()
	tc.start()
	for _, d := range tc.nodes {
		d.register()
	}
}

// restartAndVerifyState restarts the NameNode and checks that the namespace on disk equals the one
// that was in memory.
func (tc *testCluster) restartAndVerifyState() {
	old := tc.ns
	tc.stop() // background tasks can log edits until here
	digest := old.Digest()
	ns := namespace.New(namespace.Options{})
	reader := &NameNode{cfg: tc.cfg, log: tc.cfg.Log, ns: ns, Controller: new(ha.Controller)}
	reader.rollbackImage = newRollbackImageKeeper(&reader.cfg, ns, &reader.nsMu)
	reader.inotify.init(&tc.cfg, ns, nil)
	reader.restorePoints = newRestorePointManager(sharedState{ns: ns, log: reader.log}, reader, &reader.cfg, nil)
	j, err := journal.Open(ctx, journal.Options{FS: tc.cfg.FS, Dirs: tc.cfg.NameDirs, Machine: stateMachine{reader}, NoFinalCheckpoint: true, FillChunk: -1})
	require.NoError(tc.t, err)
	require.Equal(tc.t, digest, ns.Digest())
	require.NoError(tc.t, j.Close())
	tc.start()
	for _, d := range tc.nodes {
		d.register()
	}
}

func (tc *testCluster) addDataNode() *fakeDataNode {
	i := len(tc.nodes) + 1
	d := &fakeDataNode{
		cluster: tc,
		id:      dfs.DataNodeID{UUID: fmt.Sprintf("dn-%d", i), IP: fmt.Sprintf("10.0.0.%d", i), Host: fmt.Sprintf("host%d", i), XferPort: 9866, IPCPort: 9867},
		disk:    dfs.StorageReport{UUID: fmt.Sprintf("ds-%d", i), Type: dfs.StorageDisk, Capacity: tc.nodeCapacity, Remaining: tc.nodeCapacity},
	}
	tc.nodes = append(tc.nodes, d)
	d.register()
	d.sendBlockReport()
	return d
}

func (d *fakeDataNode) storages() []dfs.StorageReport {
	return append([]dfs.StorageReport{d.disk}, d.spares...)
}

func (d *fakeDataNode) register() {
	d.callEachNameNode(func(n *NameNode) error {
		_, err := n.Register(ctx, &control.RegisterRequest{
			MaxLevel: feature.Latest, Data: control.DataSecurity{BlockTokens: n.cfg.Attrs.BlockTokens.Enable},
			Node: d.id, Cluster: n.ClusterInfo(), Storages: d.storages(),
			Incarnation: d.incarnation})
		return err
	})
	d.sendHeartbeat()
}

func (d *fakeDataNode) sendHeartbeat() {
	d.callEachNameNode(func(n *NameNode) error {
		reply, err := n.Heartbeat(ctx, &control.HeartbeatRequest{UUID: d.id.UUID, Storages: d.storages(), SettledEpoch: alwaysSettled})
		if err == nil {
			d.commands = append(d.commands, reply.Commands...)
		}
		return err
	})
}

var reportID atomic.Uint64

// sendBlockReport sends a full block report of finalized replicas.
func (d *fakeDataNode) sendBlockReport(blocks ...dfs.Block) {
	d.sendBlockReportInState(dfs.ReplicaFinalized, blocks...)
}

// sendBlockReportInState sends a full block report in which all replicas have the given state.
func (d *fakeDataNode) sendBlockReportInState(state dfs.ReplicaState, blocks ...dfs.Block) {
	req := control.BlockReportRequest{
		UUID:     d.id.UUID,
		PoolID:   d.cluster.ClusterInfo().PoolID,
		Storage:  d.disk.UUID,
		ReportID: reportID.Add(1),
		Parts:    1,
		Count:    len(blocks),
	}
	for _, c := range d.commands {
		if c.Kind == protocol.CmdReport {
			req.Request = uint64(c.Value)
		}
	}
	var last dfs.BlockID
	for _, b := range blocks {
		req.Blocks = control.AppendReplica(req.Blocks, last, protocol.Replica{Block: b, State: state})
		last = b.ID
	}
	d.callEachNameNode(func(n *NameNode) error {
		one := req
		_, err := n.BlockReport(ctx, &one)
		return err
	})
}

func (d *fakeDataNode) sendIncrementalReport(kind protocol.EventKind, b dfs.Block) {
	d.callEachNameNode(func(n *NameNode) error {
		return n.IncrementalReport(ctx, &control.IncrementalRequest{UUID: d.id.UUID, PoolID: d.cluster.ClusterInfo().PoolID,
			Events: []protocol.ReplicaEvent{{Kind: kind, Storage: d.disk.UUID, Block: b}}})
	})
}

// reportFinalizedReplicas makes every DataNode in lb report a finalized replica of the given
// length.
func (tc *testCluster) reportFinalizedReplicas(lb *dfs.LocatedBlock, length int64) dfs.Block {
	b := lb.Block
	b.Length = length
	for _, loc := range lb.Locs {
		tc.dataNode(loc.Node.UUID).sendIncrementalReport(protocol.EventReceived, b)
	}
	return b
}

func (tc *testCluster) dataNode(uuid string) *fakeDataNode {
	for _, d := range tc.nodes {
		if d.id.UUID == uuid {
			return d
		}
	}
	tc.t.Fatalf("no datanode %s", uuid)
	return nil
}

func asUser(user string) *protocol.Caller {
	return &protocol.Caller{User: user, Addr: netip.MustParseAddr("10.0.0.1"), Protocol: "rpc"}
}

// asUserWithCallID returns a caller with a call ID, so that the retry cache recognizes a repeated
// call.
func asUserWithCallID(user string, callID int32) *protocol.Caller {
	c := asUser(user)
	c.ID = protocol.CallID{Client: [16]byte{1, 2, 3}, Call: callID}
	return c
}

func newCreateRequest(p, holder string) *protocol.CreateRequest {
	return &protocol.CreateRequest{
		Path:         p,
		Mode:         0o644,
		Holder:       holder,
		Flags:        protocol.CreateFlagCreate,
		CreateParent: true,
		Replication:  3,
		BlockSize:    1 << 20,
	}
}

func (tc *testCluster) createFile(user, p, holder string) *dfs.FileStatus {
	tc.t.Helper()
	st, err := tc.Create(ctx, asUser(user), newCreateRequest(p, holder))
	require.NoError(tc.t, err)
	return st
}

func (tc *testCluster) addBlock(p, holder string, previous *dfs.Block) *dfs.LocatedBlock {
	tc.t.Helper()
	lb, err := tc.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: p, Holder: holder, Previous: previous})
	require.NoError(tc.t, err)
	return lb
}

// writeFile creates and closes a file with blocks of the given lengths.
func (tc *testCluster) writeFile(p string, lengths ...int64) []dfs.Block {
	tc.t.Helper()
	tc.createFile("root", p, "writer")
	var blocks []dfs.Block
	var previous *dfs.Block
	for _, l := range lengths {
		b := tc.reportFinalizedReplicas(tc.addBlock(p, "writer", previous), l)
		blocks, previous = append(blocks, b), &b
	}
	done, err := tc.Complete(ctx, asUser("root"), p, "writer", previous, 0)
	require.NoError(tc.t, err)
	require.True(tc.t, done)
	return blocks
}

func (tc *testCluster) mkdir(user, p string, mode dfs.Mode) {
	tc.t.Helper()
	ok, err := tc.Mkdirs(ctx, asUser(user), p, mode, true)
	require.NoError(tc.t, err)
	require.True(tc.t, ok)
}

func (tc *testCluster) stat(p string) *dfs.FileStatus {
	tc.t.Helper()
	st, err := tc.FileInfo(asUser("root"), p, true)
	require.NoError(tc.t, err)
	return st
}

// readNamespace calls read with the namespace's read lock, which excludes the background tasks.
func (tc *testCluster) readNamespace(read func(*namespace.State)) {
	tc.nsMu.RLock()
	defer tc.nsMu.RUnlock()
	read(tc.ns)
}

func (tc *testCluster) exists(p string) bool {
	tc.t.Helper()
	return tc.stat(path.Clean(p)) != nil
}

// newStateMachineWithoutServices returns a state machine that applies edits to ns without a running
// NameNode.
func newStateMachineWithoutServices(ns *namespace.State) stateMachine {
	n := &NameNode{ns: ns, Controller: new(ha.Controller)}
	n.rollbackImage = newRollbackImageKeeper(&n.cfg, ns, &n.nsMu)
	n.inotify.Log = inotify.New(inotify.Options{})
	n.restorePoints = &restorePointManager{sharedState: sharedState{ns: ns}, undoLog: inotify.New(inotify.Options{})}
	return stateMachine{n}
}

// runClusterTest runs a test on virtual time, with a NameNode and three DataNodes.
func runClusterTest(t *testing.T, test func(*testing.T, *testCluster), configure ...func(*Config)) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, configure...)
		defer r.stop()
		test(t, r)
	})
}

// countCommands returns how many commands of the given kind the DataNodes have received.
func (tc *testCluster) countCommands(kind protocol.CommandKind) (count int) {
	for _, d := range tc.nodes {
		for _, c := range d.commands {
			if c.Kind == kind {
				count++
			}
		}
	}
	return count
}
