package raidgroup_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/protocol"
	"redoubt/raid"
)

// groupedNamespace is a fake namespace of n blocks in parity groups of four. Block i is in group
// i/4, and the parity IDs follow all data block IDs.
type groupedNamespace struct {
	retainsNothing
	n int
}

const (
	benchDataBlocks = 4
	benchNodes      = 10
)

func (n groupedNamespace) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	i := int(id - dfs.FirstBlockID)
	f := protocol.BlockMeta{
		GenStamp:    dfs.FirstGenStamp,
		Length:      testBlockSize,
		Replication: 3,
		Policy:      raid5Policy(benchDataBlocks),
		State:       protocol.BlockCompleted,
	}
	switch {
	case i < 0 || i >= n.n+n.n/benchDataBlocks:
		return protocol.BlockMeta{}, false
	case i < n.n:
		f.Group = n.parityBlockID(i / benchDataBlocks)
	default:
		f.Group = id
		f.Kind = protocol.BlockOfParity
		f.Policy = 0
	}
	return f, true
}

func (n groupedNamespace) parityBlockID(group int) dfs.BlockID {
	return dfs.FirstBlockID + dfs.BlockID(n.n+group)
}

func (n groupedNamespace) Group(id dfs.BlockID) (protocol.ParityGroup, bool) {
	group := int(id-dfs.FirstBlockID) - n.n
	if group < 0 || group >= n.n/benchDataBlocks {
		return protocol.ParityGroup{}, false
	}
	block := func(id dfs.BlockID) dfs.Block {
		return dfs.Block{ID: id, GenStamp: dfs.FirstGenStamp, Length: testBlockSize}
	}
	g := protocol.ParityGroup{Parity: block(id), Data: benchDataBlocks, Members: make([]protocol.ParityMember, benchDataBlocks)}
	for i := range g.Members {
		g.Members[i].Block = block(dfs.FirstBlockID + dfs.BlockID(group*benchDataBlocks+i))
	}
	return g, true
}

func (n groupedNamespace) LastBlock() dfs.BlockID                  { return n.parityBlockID(n.n/benchDataBlocks - 1) }
func (n groupedNamespace) IsGenStampAllocated(s dfs.GenStamp) bool { return s == dfs.FirstGenStamp }
func (n groupedNamespace) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	return max(id, dfs.FirstBlockID)
}

func (n groupedNamespace) NextBlockInUse(id dfs.BlockID) dfs.BlockID {
	return n.NextAllocatedBlockID(id)
}

// newBlockManagerWithParityGroups returns a running block manager with ten DataNodes and n blocks
// in parity groups.
func newBlockManagerWithParityGroups(tb testing.TB, n int) (*blockmanager.Manager, [][]protocol.Replica, time.Time) {
	now := time.Unix(1e9, 0)
	src := groupedNamespace{n: n}
	m, err := blockmanager.New(blockmanager.Config{Seed: 1, Liveness: blockmanager.Liveness{MaxPause: time.Hour}}, src)
	require.NoError(tb, err)
	reports := make([][]protocol.Replica, benchNodes)
	add := func(id dfs.BlockID, node int) {
		reports[node%benchNodes] = append(
			reports[node%benchNodes],
			protocol.Replica{Block: dfs.Block{ID: id, GenStamp: dfs.FirstGenStamp, Length: testBlockSize}},
		)
	}
	for i := range n {
		add(dfs.FirstBlockID+dfs.BlockID(i), i/benchDataBlocks+i%benchDataBlocks)
	}
	for g := range n / benchDataBlocks {
		add(src.parityBlockID(g), g+benchDataBlocks)
	}
	for d := range reports {
		m.RegisterDataNode(now, &blockmanager.Registration{Node: dfs.DataNodeID{UUID: fmt.Sprint(d), IP: fmt.Sprintf("10.0.0.%d", d+1), XferPort: 1},
			Storages: []dfs.StorageReport{{UUID: "s", Type: dfs.StorageDisk, Capacity: 1 << 50, Remaining: 1 << 49}}})
	}
	sendFullReports(tb, m, now, reports, 1, nil)
	for m.Tick(now) {
	}
	m.SetStartupMode(now, false)
	for m.Tick(now) {
	}
	return m, reports, now
}

// sendFullReports sends a full block report from every DataNode in chunks of 1000 replicas. It
// calls onChunk with the time for which each chunk held the block manager's lock.
func sendFullReports(tb testing.TB, m *blockmanager.Manager, now time.Time, reports [][]protocol.Replica, reportID uint64, onChunk func(time.Duration)) {
	for d, list := range reports {
		p := blockmanager.ReportPart{Node: fmt.Sprint(d), Storage: "s", ID: reportID, Parts: 1}
		require.NoError(tb, m.BeginFullReportPart(p))
		for some := range slices.Chunk(list, 1000) {
			begun := time.Now()
			require.NoError(tb, m.ProcessFullReportBatch(now, p, some))
			if onChunk != nil {
				onChunk(time.Since(begun))
			}
		}
		_, err := m.EndFullReportPart(now, p)
		require.NoError(tb, err)
	}
}

// BenchmarkGroupedReport measures a periodic full block report of a million blocks in parity
// groups.
func BenchmarkGroupedReport(b *testing.B) {
	const n = 1_000_000
	m, reports, now := newBlockManagerWithParityGroups(b, n)
	var times []time.Duration
	for id := uint64(2); b.Loop(); id++ {
		sendFullReports(b, m, now, reports, id, func(d time.Duration) { times = append(times, d) })
	}
	slices.Sort(times)
	b.ReportMetric(float64(b.N)*(n+n/benchDataBlocks)/b.Elapsed().Seconds()/1e6, "M/s")
	b.ReportMetric(float64(times[len(times)/2].Microseconds()), "median-lock-us")
	b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), "p99-lock-us")
	b.ReportMetric(float64(times[len(times)-1].Microseconds()), "longest-lock-us")
}

// BenchmarkParityTick measures the block manager's periodic work after the death of a DataNode that
// held blocks of many parity groups.
func BenchmarkParityTick(b *testing.B) {
	var longest, sum time.Duration
	slices := 0
	for b.Loop() {
		b.StopTimer()
		m, _, now := newBlockManagerWithParityGroups(b, 200_000)
		now = now.Add(30 * time.Minute)
		for d := range benchNodes {
			if d != 3 {
				sendBenchHeartbeat(b, m, now, fmt.Sprint(d))
			}
		}
		b.StartTimer()
		for more := true; more; {
			start := time.Now()
			more = m.Tick(now)
			took := time.Since(start)
			longest, sum = max(longest, took), sum+took
			slices++
		}
		require.Equal(b, int64(25_000), m.Stats(now).Parity.Degraded, "a block of every second group")
	}
	b.ReportMetric(float64(sum.Microseconds())/float64(slices), "us/slice")
	b.ReportMetric(float64(longest.Microseconds()), "longest-us")
}

func sendBenchHeartbeat(tb testing.TB, m *blockmanager.Manager, now time.Time, uuid string) {
	_, err := m.Heartbeat(
		now,
		&blockmanager.Heartbeat{UUID: uuid, Storages: []dfs.StorageReport{{UUID: "s", Type: dfs.StorageDisk, Capacity: 1 << 50, Remaining: 1 << 49}}},
	)
	require.NoError(tb, err)
}

// BenchmarkFormGroups measures the NameNode's work, per block, to place new blocks and form parity
// groups of four from them.
func BenchmarkFormGroups(b *testing.B) {
	w := newParityCluster(b, 10, "/a", "/b")
	var plans, groups int
	for b.Loop() {
		w.lastBlockID++
		w.lastGenStamp++
		blk := dfs.Block{ID: w.lastBlockID, GenStamp: w.lastGenStamp, Length: testBlockSize}
		f := protocol.BlockMeta{GenStamp: blk.GenStamp, Replication: 3, Policy: raid5Policy(4)}
		w.facts[blk.ID] = f
		targets := w.m.ChooseTargets(&blockmanager.PlaceRequest{Count: 2, Size: 1, Policy: f.Policy})
		w.m.BlockAllocated(w.now, blk, targets)
		for _, t := range targets {
			require.NoError(
				b,
				w.m.ProcessIncrementalReport(w.now, t.Node.UUID, []protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: t.Storage, Block: blk}}),
			)
		}
		f.State, f.Length = protocol.BlockCompleted, blk.Length
		w.facts[blk.ID] = f
		w.m.BlockCompleted(w.now, blk)
		plans++
		if plans%16 == 0 {
			groups += w.encodeAllPlannedGroups(b)
		}
	}
	b.ReportMetric(float64(4*groups)/float64(plans), "folded")
}

// encodeAllPlannedGroups creates all planned parity groups, as if DataNodes computed parity
// instantly.
func (pc *parityCluster) encodeAllPlannedGroups(b *testing.B) (groups int) {
	for _, p := range pc.m.PlanParityGroupChanges(pc.now, 100) {
		pc.lastBlockID++
		pc.lastGenStamp++
		id := dfs.Block{ID: pc.lastBlockID, GenStamp: pc.lastGenStamp}
		require.True(b, pc.m.ScheduleParityEncode(pc.now, p, id))
		var c protocol.Command
		for c.Block.ID != id.ID {
			list := pc.sendHeartbeat(pc.nodeByUUID(p.Host))
			c = list[slices.IndexFunc(list, func(c protocol.Command) bool { return c.Kind == protocol.CmdReconstruct })]
		}
		r := &protocol.ReconstructionResult{UUID: p.Host, Block: c.Block, Storage: c.Targets[0].Storage}
		var sums []raid.Sum
		for _, s := range c.Sources {
			r.Members = append(r.Members, protocol.ParityMember{Block: s.Block})
			sums = append(sums, raid.Sum{Length: s.Block.Length})
		}
		r.CRC = raid.ParityCRC(sums...).CRC
		formed, err := pc.m.ProcessEncodeResult(pc.now, r)
		require.NoError(b, err)
		pc.commitGroup(pc.m, formed)
		for len(pc.steps) > 0 {
			s := pc.steps[0]
			pc.steps = pc.steps[1:]
			s.run()
		}
		groups++
	}
	pc.trace = nil
	return groups
}
