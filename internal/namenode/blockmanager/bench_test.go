package blockmanager

import (
	"fmt"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// uniformSource is a Source with n complete blocks of replication 3.
type uniformSource struct {
	retainsNothing
	n int
}

func (u uniformSource) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	return protocol.BlockMeta{GenStamp: dfs.FirstGenStamp, Length: testBlock, Replication: 3, Policy: dfs.PolicyHot, State: protocol.BlockCompleted},
		id >= dfs.FirstBlockID && id < dfs.FirstBlockID+dfs.BlockID(u.n)
}
func (u uniformSource) LastBlock() dfs.BlockID { return dfs.FirstBlockID + dfs.BlockID(u.n) - 1 }
func (u uniformSource) Group(dfs.BlockID) (protocol.ParityGroup, bool) {
	return protocol.ParityGroup{}, false
}
func (u uniformSource) IsGenStampAllocated(s dfs.GenStamp) bool { return s == dfs.FirstGenStamp }
func (u uniformSource) NextAllocatedBlockID(id dfs.BlockID) dfs.BlockID {
	return max(id, dfs.FirstBlockID)
}

func (u uniformSource) NextBlockInUse(id dfs.BlockID) dfs.BlockID {
	return u.NextAllocatedBlockID(id)
}

const benchNodes = 10

// newManagerAndBlockReports returns a Manager for n blocks and the block reports of its ten
// DataNodes. Block i has replicas on DataNodes i, i+3 and i+6.
func newManagerAndBlockReports(tb testing.TB, n int) (*Manager, [][]protocol.Replica, time.Time) {
	now := time.Unix(1e9, 0)
	m, err := New(testConfig, uniformSource{n: n})
	require.NoError(tb, err)
	reports := make([][]protocol.Replica, benchNodes)
	for i := range n {
		r := protocol.Replica{Block: dfs.Block{ID: dfs.FirstBlockID + dfs.BlockID(i), GenStamp: dfs.FirstGenStamp, Length: testBlock}}
		for k := range 3 {
			d := (i + 3*k) % benchNodes
			reports[d] = append(reports[d], r)
		}
	}
	for d := range reports {
		m.RegisterDataNode(now, &Registration{Node: dfs.DataNodeID{UUID: fmt.Sprint(d), IP: fmt.Sprintf("10.0.0.%d", d+1), XferPort: 1},
			Location: fmt.Sprintf("/r%d", d%3), Storages: []dfs.StorageReport{{UUID: "s", Type: dfs.StorageDisk, Capacity: 1 << 50, Remaining: 1 << 49}}})
	}
	return m, reports, now
}

func sendFullBlockReport(tb testing.TB, m *Manager, now time.Time, d int, id uint64, list []protocol.Replica) {
	p := ReportPart{Node: fmt.Sprint(d), Storage: "s", ID: id, Parts: 1}
	require.NoError(tb, m.BeginFullReportPart(p))
	for i := 0; i < len(list); i += 1000 {
		require.NoError(tb, m.ProcessFullReportBatch(now, p, list[i:min(len(list), i+1000)]))
	}
	_, err := m.EndFullReportPart(now, p)
	require.NoError(tb, err)
}

// TestMemoryPerBlockIsWithinLimit checks the memory use of a block with three replicas against its
// limit.
func TestMemoryPerBlockIsWithinLimit(t *testing.T) {
	const n = 500_000
	m, reports, now := newManagerAndBlockReports(t, n)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for d, list := range reports {
		sendFullBlockReport(t, m, now, d, 1, list)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	per := float64(after.HeapAlloc-before.HeapAlloc) / n
	t.Logf("%.1f bytes a block of three replicas", per)
	require.Less(t, per, 45.0)
	safe, _ := m.SafeModeCounts()
	require.Equal(t, int64(n), safe)
	runtime.KeepAlive(reports)
}

// BenchmarkFullBlockReport measures full block reports of 1.5 M replicas, both the first and a
// repeated one. One op is one replica.
func BenchmarkFullBlockReport(b *testing.B) {
	const n = 500_000
	for _, kind := range []string{"first", "again"} {
		b.Run(kind, func(b *testing.B) {
			var m *Manager
			var reports [][]protocol.Replica
			var now time.Time
			done := 0
			for id := uint64(1); done < b.N; id++ {
				b.StopTimer()
				if m == nil || kind == "first" {
					m, reports, now = newManagerAndBlockReports(b, n)
					if kind == "again" {
						m.SetStartupMode(now, false)
						for d, list := range reports {
							sendFullBlockReport(b, m, now, d, 1, list)
						}
						for m.Tick(now) {
						}
					}
				}
				b.StartTimer()
				for d, list := range reports {
					list = list[:min(len(list), b.N-done)]
					sendFullBlockReport(b, m, now, d, id+1, list)
					done += len(list)
					if done >= b.N {
						break
					}
				}
			}
		})
	}
}

// BenchmarkCreate measures placement, allocation, three replica reports and completion of one
// block.
func BenchmarkCreate(b *testing.B) {
	w := newCluster(b, 10, "/a", "/b")
	w.ignoreCommands = true
	b.ReportAllocs()
	for b.Loop() {
		w.last++
		w.genStamp++
		blk := dfs.Block{ID: w.last, GenStamp: w.genStamp, Length: testBlock}
		f := protocol.BlockMeta{GenStamp: blk.GenStamp, Replication: 3, Policy: dfs.PolicyHot}
		w.facts[blk.ID] = f
		targets := w.m.ChooseTargets(&PlaceRequest{Count: 3, Size: 1, Policy: dfs.PolicyHot})
		w.m.BlockAllocated(w.now, blk, targets)
		for _, t := range targets {
			events := []protocol.ReplicaEvent{{Kind: protocol.EventReceived, Storage: t.Storage, Block: blk}}
			if err := w.m.ProcessIncrementalReport(w.now, t.Node.UUID, events); err != nil {
				b.Fatal(err)
			}
		}
		f.State, f.Length = protocol.BlockCompleted, blk.Length
		w.facts[blk.ID] = f
		w.m.BlockCompleted(w.now, blk)
	}
}

func BenchmarkChooseTargets(b *testing.B) {
	for _, n := range []int{4, 100, 2000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := newEmptyCluster(b, testConfig)
			for i := range n {
				w.addNode(fmt.Sprintf("/r%d", i%20), 1)
			}
			r := &PlaceRequest{Count: 3, Size: testBlock, Policy: dfs.PolicyHot}
			b.ReportAllocs()
			for b.Loop() {
				w.m.ChooseTargets(r)
			}
		})
	}
}

func BenchmarkLocateReplicas(b *testing.B) {
	m, reports, now := newManagerAndBlockReports(b, 100_000)
	for d, list := range reports {
		sendFullBlockReport(b, m, now, d, 1, list)
	}
	var dst []dfs.ReplicaLoc
	addr := netip.MustParseAddr("10.0.0.4")
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		dst, _ = m.LocateReplicas(dst[:0], dfs.FirstBlockID+dfs.BlockID(i%100_000), addr)
	}
}

// BenchmarkTick measures the mean and the longest duration of a Tick call while a dead DataNode's
// replicas are removed and their blocks repaired. Other processes can inflate the longest duration.
func BenchmarkTick(b *testing.B) {
	var longest, sum time.Duration
	slices := 0
	for b.Loop() {
		b.StopTimer()
		m, reports, now := newManagerAndBlockReports(b, 500_000)
		for d, list := range reports {
			sendFullBlockReport(b, m, now, d, 1, list)
		}
		m.SetStartupMode(now, false)
		for m.Tick(now) {
		}
		m.mu.Lock()
		m.markDataNodeDead(m.registry.nodes["3"])
		m.mu.Unlock()
		b.StartTimer()
		for more := true; more; {
			start := time.Now()
			more = m.Tick(now)
			took := time.Since(start)
			longest, sum = max(longest, took), sum+took
			slices++
		}
	}
	b.ReportMetric(float64(sum.Microseconds())/float64(slices), "us/slice")
	b.ReportMetric(float64(longest.Microseconds()), "longest-us")
}

// BenchmarkReturningDataNode measures the block report of a DataNode whose 150,000 blocks are all
// under-replicated, so that each is planned again.
func BenchmarkReturningDataNode(b *testing.B) {
	m, reports, now := newManagerAndBlockReports(b, 500_000)
	for d, list := range reports {
		sendFullBlockReport(b, m, now, d, 1, list)
	}
	m.SetStartupMode(now, false)
	for id := uint64(2); b.Loop(); id += 2 {
		b.StopTimer()
		sendFullBlockReport(b, m, now, 0, id, nil)
		for m.Tick(now) {
		}
		b.StartTimer()
		sendFullBlockReport(b, m, now, 0, id+1, reports[0])
	}
}
