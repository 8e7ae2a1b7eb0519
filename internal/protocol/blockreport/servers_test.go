package blockreport_test

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/protocol/feature"
)

// This file wraps the real Session and the real block manager for the model of model_test.go.

const (
	blockID = dfs.FirstBlockID
	// subject is the DataNode that the model is about. It and its only volume have the same name, as
	// do its peers.
	subject = "A"
)

// replica is a replica of the model's only block. The zero value means that there is none.
type replica struct {
	stamp, length uint8
	isUnfinished  bool
	isMarked      bool // the DataNode takes it for corrupt
	isCorrupt     bool
}

func genStamp(stamp uint8) dfs.GenStamp { return dfs.FirstGenStamp + dfs.GenStamp(stamp) - 1 }

func (r replica) block() dfs.Block {
	return dfs.Block{ID: blockID, GenStamp: genStamp(r.stamp), Length: int64(r.length)}
}

func (r replica) event(kind protocol.EventKind, storage string) protocol.ReplicaEvent {
	return protocol.ReplicaEvent{Kind: kind, Storage: storage, Block: r.block()}
}

// list returns a full report of a volume that holds r.
func (r replica) list() []protocol.Replica {
	if r.stamp == 0 {
		return nil
	}
	state := dfs.ReplicaFinalized
	if r.isUnfinished {
		state = dfs.ReplicaRBW
	}
	return []protocol.Replica{{Block: r.block(), State: state, Corrupt: r.isMarked}}
}

// report is the body of a call from a DataNode. A registration has the kind None.
type report struct {
	kind     blockreport.Kind
	request  uint64
	replicas []protocol.Replica
	events   []protocol.ReplicaEvent
	results  []protocol.CommandResult
}

// dataNode is the memory of the subject's process.
type dataNode struct {
	blockreport.Session
	inFlight blockreport.Report
}

// beginReport returns the next report, or nil.
func (d *dataNode) beginReport(disk replica) *report {
	d.inFlight = d.NextReport()
	r := &report{kind: d.inFlight.Kind, request: d.inFlight.Request, results: d.inFlight.Results}
	switch r.kind {
	case blockreport.None:
		return nil
	case blockreport.Full:
		r.replicas = disk.list()
	default:
		r.events = d.inFlight.BuildEvents(func(dfs.BlockID) (found blockreport.Replica) {
			for _, r := range disk.list() {
				found = blockreport.Replica{Replica: r, Storage: subject}
			}
			return found
		})
	}
	return r
}

func (d *dataNode) endReport(isAcknowledged bool, number uint64) {
	if isAcknowledged {
		d.Acknowledge(d.inFlight, number)
	}
	d.inFlight = blockreport.Report{}
}

// namespace is the state of the block in the edit log. It implements blockmanager.Source.
type namespace struct {
	replica                // what a healthy replica looks like; the zero value after a deletion
	replication      uint8 // of the file
	isOpen, unproven bool
}

func (s *namespace) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	meta := protocol.BlockMeta{
		GenStamp: genStamp(s.stamp), Length: int64(s.length), Replication: uint16(s.replication),
		Policy: dfs.PolicyHot, State: protocol.BlockCompleted,
	}
	if s.isOpen {
		meta.State = protocol.BlockUnderConstruction
	}
	return meta, id == blockID && s.stamp != 0
}

func (s *namespace) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	if id > blockID {
		return 0
	}
	return blockID
}

// IsGenStampAllocated counts the stamp for an append or a recovery as soon as the block is open.
func (s *namespace) IsGenStampAllocated(stamp dfs.GenStamp) bool {
	return s.isOpen || stamp <= genStamp(max(1, s.stamp))
}

func (*namespace) Reopening(dfs.BlockID) blockmanager.Reopening { return blockmanager.Reopening{} }

func (s *namespace) IsLongerReplica(r dfs.Block) bool {
	return s.unproven && r.GenStamp < genStamp(s.stamp) && r.Length > int64(s.length)
}

func (s *namespace) NextBlockInUse(id dfs.BlockID) dfs.BlockID { return s.NextAllocatedBlockID(id) }
func (*namespace) Group(dfs.BlockID) (protocol.ParityGroup, bool) {
	return protocol.ParityGroup{}, false
}
func (*namespace) LastBlock() dfs.BlockID               { return blockID }
func (*namespace) RetainsUnknownBlock(dfs.BlockID) bool { return false }
func (*namespace) MayBelongToLostFile(dfs.BlockID) bool { return false }

// peer is another DataNode. It never fails, and its calls take no time.
type peer struct {
	name    string
	disk    replica
	request uint64
}

// nameNode is a block manager with its namespace and the subject's peers.
type nameNode struct {
	m         *blockmanager.Manager
	namespace namespace
	peers     []peer
	fullest   string // the DataNode that is the first to lose an excess replica
	now       time.Time
	reportIDs map[string]uint64
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// start replaces the block manager, as a restart does. The peers report at once.
func (n *nameNode) start() {
	var err error
	n.m, err = blockmanager.New(blockmanager.Config{
		Liveness: blockmanager.Liveness{Heartbeat: time.Millisecond, Recheck: 24 * time.Hour, MaxPause: 24 * time.Hour},
		Repair:   blockmanager.RepairConfig{SweepInterval: -1},
	}, &n.namespace)
	must(err)
	n.reportIDs = map[string]uint64{}
	n.m.Tick(n.now)
	for _, p := range n.peers {
		n.applyReport(p.name, &report{})
		n.applyReport(p.name, &report{kind: blockreport.Full, replicas: p.disk.list()})
	}
	n.m.SetStartupMode(n.now, false)
}

func (n *nameNode) storages(name string) []dfs.StorageReport {
	s := dfs.StorageReport{UUID: name, Type: dfs.StorageDisk, Capacity: 1 << 40, Remaining: 1 << 39}
	if name == n.fullest {
		s.Remaining /= 2
	}
	return []dfs.StorageReport{s}
}

// applyReport applies a registration or a report, and reports whether the DataNode is registered.
func (n *nameNode) applyReport(name string, r *report) bool {
	switch r.kind {
	case blockreport.None:
		// The registration is backdated, so that safety does not rest on the wait that follows it.
		n.m.RegisterDataNode(n.now.Add(-2*time.Millisecond), &blockmanager.Registration{
			Node:     dfs.DataNodeID{UUID: name, IP: fmt.Sprint("10.0.0.", name[0]), XferPort: 1},
			Storages: n.storages(name), MaxLevel: feature.Latest,
		})
	case blockreport.Full:
		n.reportIDs[name] = n.reportIDs[name]%2 + 1
		part := blockmanager.ReportPart{Node: name, Storage: name, ID: n.reportIDs[name], Parts: 1, Request: r.request}
		if n.m.BeginFullReportPart(part) != nil {
			return false
		}
		must(n.m.ProcessFullReportBatch(n.now, part, r.replicas))
		_, err := n.m.EndFullReportPart(n.now, part)
		must(err)
	default:
		if n.m.ProcessIncrementalReport(n.now, name, r.events) != nil {
			return false
		}
		n.m.ProcessCommandResults(n.now, name, r.results)
	}
	return true
}

// applyEdit changes the namespace, and notifies the block manager as the NameNode does.
func (n *nameNode) applyEdit(next namespace) {
	old := n.namespace
	switch n.namespace = next; {
	case next.stamp == 0:
		n.m.BlocksDeleted(n.now, []dfs.Block{old.block()})
	case next.isOpen && !old.isOpen:
		n.m.BlockReopened(n.now, next.block())
	case next.isOpen:
		n.m.PipelineChanged(n.now, next.block())
	default:
		if next.unproven {
			n.m.BlockLengthUnproven(n.now, blockID, genStamp(next.stamp), false, []blockrecovery.Member{{Node: subject}})
		}
		n.m.BlockCompleted(n.now, next.block())
	}
}

// response is the response to a heartbeat.
type response struct{ commands []protocol.Command }

func (n *nameNode) answerHeartbeat(name string, isSettled, isStandby bool) *response {
	commands, err := n.m.Heartbeat(n.now, &blockmanager.Heartbeat{
		UUID: name, Storages: n.storages(name), Settled: isSettled, Lifeline: isStandby,
	})
	if err != nil {
		return &response{[]protocol.Command{{Kind: protocol.CmdRegister}}}
	}
	if isStandby {
		commands = n.m.TakeStandbyCommands(name)
	}
	return &response{commands}
}

func (n *nameNode) reportPeer(p *peer, kind protocol.EventKind) {
	n.applyReport(p.name, &report{kind: blockreport.Incremental, events: []protocol.ReplicaEvent{p.disk.event(kind, p.name)}})
}

func (n *nameNode) storeOnPeer(name string, r replica) {
	p := &n.peers[slices.IndexFunc(n.peers, func(p peer) bool { return p.name == name })]
	p.disk = r
	n.reportPeer(p, protocol.EventReceived)
}

// peerEffects is what the commands for a peer have done.
type peerEffects struct {
	deleted, copiedToSubject replica
}

// runPeerHeartbeat sends a peer's heartbeat, and executes the commands.
func (n *nameNode) runPeerHeartbeat(p *peer, isStandby bool) (effects peerEffects) {
	for _, c := range n.answerHeartbeat(p.name, true, isStandby).commands {
		switch c.Kind {
		case protocol.CmdInvalidate:
			n.reportPeer(p, protocol.EventDeleted)
			effects.deleted, p.disk = p.disk, replica{}
		case protocol.CmdVerify:
			n.reportPeer(p, protocol.EventVerified)
		case protocol.CmdTransfer:
			effects.copiedToSubject = p.disk
		case protocol.CmdReport:
			p.request = uint64(c.Value)
			n.applyReport(p.name, &report{kind: blockreport.Full, request: p.request, replicas: p.disk.list()})
		default:
			panic(c)
		}
		n.m.ProcessCommandResults(n.now, p.name, []protocol.CommandResult{{ID: c.ID}})
	}
	return effects
}

// wait lets every timeout expire, except that no DataNode becomes stale.
func (n *nameNode) wait() {
	n.now = n.now.Add(6 * time.Minute)
	for _, node := range n.m.Nodes(dfs.ReportLive) {
		_, err := n.m.Heartbeat(n.now, &blockmanager.Heartbeat{UUID: node.UUID, Storages: n.storages(node.UUID), Lifeline: true})
		must(err)
	}
}

// view is what the model needs to know of a nameNode.
type view struct {
	peerDisks                             [2]replica
	isLocated, isLonger, awaitsFullReport bool // these concern the subject
}

func (n *nameNode) view() (v view) {
	for i, p := range n.peers {
		v.peerDisks[i] = p.disk
	}
	locations, areCorrupt := n.m.LocateReplicas(nil, blockID, netip.Addr{})
	v.isLocated = !areCorrupt && slices.ContainsFunc(locations, func(l dfs.ReplicaLoc) bool { return l.Storage == subject })
	v.isLonger = len(n.m.LocateLongerReplicas(blockID)) > 0
	v.awaitsFullReport = len(n.m.ListUnreportedMembers(nil, func(dfs.DataNodeID) bool { return false })) > 0
	return v
}
