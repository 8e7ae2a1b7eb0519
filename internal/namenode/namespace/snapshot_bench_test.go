package namespace

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// BenchmarkDirSnapshots reports the time to snapshot the whole tree, and the cost of a create
// without a snapshot, with a snapshot of another directory, and with one of its own. The three
// cases are interleaved to even out machine noise.
func BenchmarkDirSnapshots(b *testing.B) {
	s := newBenchTree(b, *benchFiles)
	must := func(op op.Op) any {
		r, err := s.applyWithRetryCache(op)
		if err != nil {
			b.Fatal(err)
		}
		return r
	}
	mkdir := func(name string) dfs.InodeID {
		must(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{name}, Mode: 0o755, Owner: "u"})
		return dfs.InodeID(s.tree.Counters().NextInode - 1)
	}
	here, other := mkdir("here"), mkdir("other")
	var made []time.Duration
	snapshot := func(action uint8, dir dfs.InodeID) {
		if dir == 0 {
			return
		}
		start := time.Now()
		must(&op.DirSnapshot{Action: action, Dir: dir, Name: "s", Flags: op.SnapshotNested})
		if action == op.SnapshotCreate && dir == dfs.RootInodeID {
			made = append(made, time.Since(start))
		}
		for s.HasPendingDeletes() {
			must(&op.Delete{Reap: 4000})
		}
	}
	for _, dir := range []dfs.InodeID{dfs.RootInodeID, other} {
		snapshot(op.SnapshotAllow, dir)
	}
	names := make([]string, 20_000)
	for i := range names {
		names[i] = fmt.Sprint("new", i)
	}
	turns := []struct {
		unit string
		of   dfs.InodeID
		took []float64
	}{{unit: "none-ns"}, {unit: "elsewhere-ns", of: other}, {unit: "inside-ns", of: dfs.RootInodeID}}
	for turn := range 15 * b.N {
		t := &turns[turn%len(turns)]
		snapshot(op.SnapshotCreate, t.of)
		since := processCPUTime()
		for i := range names {
			must(
				&op.Create{
					Parent:      here,
					Names:       names[i : i+1],
					Mode:        0o644,
					Owner:       "u",
					Holder:      "h",
					Flags:       protocol.CreateFlagCreate,
					Replication: 3,
					BlockSize:   1 << 20,
				},
			)
		}
		t.took = append(t.took, float64((processCPUTime()-since).Nanoseconds())/float64(len(names)))
		for _, name := range names {
			must(&op.Delete{Parent: here, Name: name})
		}
		snapshot(op.SnapshotDelete, t.of)
	}
	for _, t := range turns {
		slices.Sort(t.took)
		b.ReportMetric(t.took[len(t.took)/2], t.unit)
	}
	snapshot(op.SnapshotCreate, dfs.RootInodeID)
	changes := min(*benchFiles, 200_000)
	before := int64(heapInUse())
	for i := range changes {
		must(&op.SetAttr{Target: dfs.RootInodeID + dfs.InodeID(*benchFiles/benchFilesPerDir+1+i), Mask: op.AttrMode, Mode: 0o600})
	}
	b.ReportMetric(float64(int64(heapInUse())-before)/float64(changes), "B/change")
	runtime.KeepAlive(s)
	slices.Sort(made)
	b.ReportMetric(float64(made[len(made)-1].Nanoseconds())/1e3, "snapshot-max-us")
}

// BenchmarkRollback reports the time to roll back a tree with a varying number of changed inodes,
// and a fully deleted tree.
func BenchmarkRollback(b *testing.B) {
	s := newBenchTree(b, *benchFiles)
	must := func(op op.Op) any {
		s.history.txID++
		r, err := s.applyWithRetryCache(op)
		if err != nil {
			b.Fatal(err)
		}
		return r
	}
	point := func(action uint8, name string) time.Duration {
		start := time.Now()
		must(&op.DirSnapshot{Action: action, Dir: dfs.RootInodeID, Name: name, Flags: op.SnapshotPoint})
		return time.Since(start)
	}
	changes := min(*benchFiles, 200_000)
	for range b.N {
		b.ReportMetric(float64(point(op.SnapshotCreate, "p").Microseconds()), "point-us")
		for i := range changes {
			must(&op.SetAttr{Target: dfs.RootInodeID + dfs.InodeID(*benchFiles/benchFilesPerDir+1+i), Mask: op.AttrMode, Mode: 0o600})
		}
		b.ReportMetric(float64(point(op.SnapshotRollback, "p").Nanoseconds())/float64(changes), "ns/change")
		for _, e := range firstOfTwoResults(s.ListDir(nil, dfs.RootInodeID, "", 1000)) {
			must(&op.Delete{Parent: dfs.RootInodeID, Name: e.Name, Recursive: true})
		}
		b.ReportMetric(float64(point(op.SnapshotRollback, "p").Microseconds()), "deleted-tree-us")
	}
}

func firstOfTwoResults[T any](v T, _ int) T { return v }
