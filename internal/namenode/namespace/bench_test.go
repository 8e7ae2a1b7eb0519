package namespace

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// benchFiles is the number of files in the benchmarks' tree. Published figures use -files 5000000.
var benchFiles = flag.Int("files", 200_000, "files in the benchmarks' tree")

const benchFilesPerDir = 1000

func benchFileName(buf []byte, i int) []byte {
	x := uint64(i+1) * 0x9e3779b97f4a7c15
	return fmt.Appendf(buf[:0], "f%016x", x)
}

// generateFileWriteOps calls apply with the Create, AddBlock and Close ops for numFiles one-block
// files.
func generateFileWriteOps(s *State, numFiles int, apply func(op op.Op) any) {
	time := int64(1_700_000_000_000)
	dirs := make([]dfs.InodeID, max(numFiles/benchFilesPerDir, 1))
	for i := range dirs {
		apply(&op.Mkdirs{Head: op.Head{Time: time}, Parent: dfs.RootInodeID, Names: []string{fmt.Sprintf("dir%06d", i)}, Mode: 0o755, Owner: "u"})
		dirs[i] = dfs.InodeID(s.tree.Counters().NextInode - 1)
	}
	var name []byte
	for i := range numFiles {
		time++
		name = benchFileName(name, i)
		// Spread consecutive files over 64 directories at a time.
		d := dirs[(i/(64*benchFilesPerDir)*64+i%64)%len(dirs)]
		apply(&op.Create{Head: op.Head{Time: time}, Parent: d, Names: []string{string(name)}, Mode: 0o644, Owner: "u", Holder: "holder", Machine: "m",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20})
		id := dfs.InodeID(s.tree.Counters().NextInode - 1)
		b := apply(&op.AddBlock{Head: op.Head{Time: time}, File: id, Holder: "holder"}).(*op.AddBlockResult).Block
		b.Length = 1000
		apply(&op.Close{Head: op.Head{Time: time}, File: id, Holder: "holder", Last: b})
	}
}

func newBenchTree(tb testing.TB, n int) *State {
	s := New(Options{})
	var buf []byte
	tx := dfs.TxID(0)
	generateFileWriteOps(s, n, func(o op.Op) any {
		buf = op.Encode(buf[:0], o)
		tx++
		r, err := s.Apply(tx, buf)
		if err != nil {
			tb.Fatal(err)
		}
		return r
	})
	return s
}

// processCPUTime returns the CPU time used so far, which other load on the machine does not
// distort.
func processCPUTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func heapInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse
}

// BenchmarkReplay measures the replay of an edit log of Create, AddBlock and Close ops.
func BenchmarkReplay(b *testing.B) {
	n := *benchFiles
	var recs []byte
	var ends []int
	s := New(Options{})
	generateFileWriteOps(s, n, func(o op.Op) any {
		recs = op.Encode(recs, o)
		ends = append(ends, len(recs))
		r, err := s.applyWithRetryCache(o)
		if err != nil {
			b.Fatal(err)
		}
		return r
	})
	want := s.Digest()
	s = nil
	runtime.GC()
	b.ResetTimer()
	used := processCPUTime()
	for range b.N {
		r := New(Options{})
		at := 0
		for i, end := range ends {
			_, _ = r.Apply(dfs.TxID(i), recs[at:end])
			at = end
		}
		if r.Digest() != want {
			b.Fatal("replay differs")
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(ends)), "ns/record")
	b.ReportMetric(float64((processCPUTime()-used).Nanoseconds())/float64(b.N*len(ends)), "cpu-ns/record")
}

func BenchmarkOps(b *testing.B) {
	n := *benchFiles
	s := newBenchTree(b, n)
	dir := func(i int) string {
		return fmt.Sprintf("dir%06d", (i/(64*benchFilesPerDir)*64+i%64)%max(n/benchFilesPerDir, 1))
	}
	paths := make([][]string, 1<<16)
	for i := range paths {
		k := i * 7919 % n
		paths[i] = []string{dir(k), string(benchFileName(nil, k))}
	}
	var w ResolvedPath
	b.Run("lookup", func(b *testing.B) {
		defer reportCPUPerOp(b, "cpu-ns/op", processCPUTime())
		for i := range b.N {
			_ = s.ResolvePath(&w, paths[i&(1<<16-1)])
			if w.Last() == nil {
				b.Fatal("not found")
			}
		}
	})
	b.Run("stat", func(b *testing.B) {
		defer reportCPUPerOp(b, "cpu-ns/op", processCPUTime())
		b.ReportAllocs()
		for i := range b.N {
			_ = s.ResolvePath(&w, paths[i&(1<<16-1)])
			st := s.Status(w.Last())
			if st.Length != 1000 {
				b.Fatal("wrong")
			}
		}
	})
	b.Run("life", func(b *testing.B) { measureFileLifecycleOps(b, s) })
	b.Run("rename", func(b *testing.B) {
		defer reportCPUPerOp(b, "cpu-ns/op", processCPUTime())
		for i := range b.N {
			p := paths[i&(1<<16-1)]
			d := s.tree.LookupChild(inode.RootSlot, p[0])
			o := op.Rename{SrcParent: dfs.InodeID(s.tree.InodeAt(d).ID()), SrcName: p[1], DstParent: dfs.InodeID(s.tree.InodeAt(d).ID()), DstName: p[1] + "x"}
			if _, err := s.applyWithRetryCache(&o); err != nil {
				b.Fatal(err)
			}
			o.SrcName, o.DstName = o.DstName, o.SrcName
			if _, err := s.applyWithRetryCache(&o); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("list1000", func(b *testing.B) {
		defer reportCPUPerOp(b, "cpu-ns/op", processCPUTime())
		var page []dfs.FileStatus
		for i := range b.N {
			d := s.tree.LookupChild(inode.RootSlot, paths[i&(1<<16-1)][0])
			page, _ = s.ListDir(page[:0], dfs.InodeID(s.tree.InodeAt(d).ID()), "", 1000)
			if len(page) < 100 {
				b.Fatal("short")
			}
		}
	})
}

func reportCPUPerOp(b *testing.B, unit string, startCPUTime time.Duration) {
	b.ReportMetric(float64((processCPUTime()-startCPUTime).Nanoseconds())/float64(b.N), unit)
}

// measureFileLifecycleOps takes b.N files through their lifecycle and reports the cost of each
// step.
func measureFileLifecycleOps(b *testing.B, s *State) {
	names := make([]string, b.N)
	ids := make([]dfs.InodeID, b.N)
	blocks := make([]dfs.Block, b.N)
	for i := range names {
		names[i] = string(benchFileName(nil, -i-2))
	}
	parent := func(i int) dfs.InodeID {
		return dfs.RootInodeID + 1 + dfs.InodeID(i/benchFilesPerDir%max(*benchFiles/benchFilesPerDir, 1))
	}
	step := func(unit string, op func(i int) op.Op, done func(i int, r any)) {
		since := processCPUTime()
		for i := range b.N {
			r, err := s.applyWithRetryCache(op(i))
			if err != nil {
				b.Fatal(err)
			}
			done(i, r)
		}
		reportCPUPerOp(b, unit, since)
	}
	none := func(int, any) {}
	step("create-ns", func(i int) op.Op {
		return &op.Create{Parent: parent(i), Names: names[i : i+1], Mode: 0o644, Owner: "u", Holder: "holder", Machine: "m",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20}
	}, func(i int, r any) { ids[i] = r.(*op.CreateResult).Status.ID })
	step("addblock-ns", func(i int) op.Op { return &op.AddBlock{File: ids[i], Holder: "holder"} },
		func(i int, r any) { blocks[i] = r.(*op.AddBlockResult).Block })
	step("close-ns", func(i int) op.Op { return &op.Close{File: ids[i], Holder: "holder", Last: blocks[i]} }, none)
	step("delete-ns", func(i int) op.Op { return &op.Delete{Parent: parent(i), Name: names[i]} }, none)
}

// BenchmarkOpsDuringCheckpoint reports the slowest op while a checkpoint forces copy-on-write.
func BenchmarkOpsDuringCheckpoint(b *testing.B) {
	s := newBenchTree(b, *benchFiles)
	snap := s.NewCheckpointView()
	var took []time.Duration
	for i := range min(*benchFiles, 200_000) {
		d := s.tree.LookupChild(inode.RootSlot, fmt.Sprintf("dir%06d", i%max(*benchFiles/benchFilesPerDir, 1)))
		o := op.Create{Parent: dfs.InodeID(s.tree.InodeAt(d).ID()), Names: []string{fmt.Sprintf("new%d", i)}, Mode: 0o644, Owner: "u", Holder: "h",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 1 << 20}
		start := time.Now()
		if _, err := s.applyWithRetryCache(&o); err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(start))
	}
	s.ReleaseCheckpointView(snap)
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Nanoseconds()), "p50-ns")
	b.ReportMetric(float64(took[len(took)*999/1000].Microseconds()), "p99.9-us")
	b.ReportMetric(float64(took[len(took)-1].Microseconds()), "max-us")
}

// BenchmarkHugeTree fills one directory with files (see the -files flag), lists part of it, then
// deletes it and frees its inodes. It reports the slowest step of each phase.
func BenchmarkHugeTree(b *testing.B) {
	s := New(Options{})
	if _, err := s.applyWithRetryCache(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"d"}, Mode: 0o755, Owner: "u"}); err != nil {
		b.Fatal(err)
	}
	dir := dfs.InodeID(s.tree.Counters().NextInode - 1)
	start := time.Now()
	var worst time.Duration
	for i := range *benchFiles {
		one := time.Now()
		_, err := s.applyWithRetryCache(&op.Create{Parent: dir, Names: []string{string(benchFileName(nil, i))}, Mode: 0o644, Owner: "u", Holder: "h",
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: 1 << 20})
		if err != nil {
			b.Fatal(err)
		}
		worst = max(worst, time.Since(one))
	}
	b.ReportMetric(float64(time.Since(start).Nanoseconds())/float64(*benchFiles), "create-ns")
	b.ReportMetric(float64(worst.Microseconds()), "create-max-us")
	start = time.Now()
	page, rest := s.ListDir(nil, dir, "f8", 1000)
	b.ReportMetric(float64(time.Since(start).Microseconds()), "page-us")
	require.NotZero(b, len(page)+rest)
	start = time.Now()
	sum, _ := s.StartContentSummary(dfs.RootInodeID)
	for !sum.CountMoreInodes(s, 10_000) {
	}
	b.ReportMetric(float64(time.Since(start).Milliseconds()), "summary-ms")
	start = time.Now()
	if _, err := s.applyWithRetryCache(&op.Delete{Parent: dfs.RootInodeID, Name: "d", Recursive: true}); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(start).Microseconds()), "delete-us")
	worst = 0
	for s.tree.NumDeletedSubtrees() > 0 {
		one := time.Now()
		if _, err := s.applyWithRetryCache(&op.Delete{Reap: 4000}); err != nil {
			b.Fatal(err)
		}
		worst = max(worst, time.Since(one))
	}
	b.ReportMetric(float64(worst.Microseconds()), "reap4000-max-us")
	require.EqualValues(b, 0, s.tree.Counters().Files)
}

// BenchmarkFullRetryCache measures the lookup and the insertion of a call that evicts another.
func BenchmarkFullRetryCache(b *testing.B) {
	s := New(Options{})
	head := op.Head{Time: 1, Call: protocol.CallID{Client: [16]byte{1}}}
	add := func() {
		head.Call.Call++
		if s.retry.find(&head.Call) != nil || s.CheckCallNotEvicted(head.Call, true) != nil {
			b.Fatal("a new call is taken for a retry")
		}
		s.retry.add(newRetryEntry(&head, op.KindMkdirs, true))
	}
	for range DefaultRetryCacheLimits().Capacity {
		add()
	}
	for b.Loop() {
		add()
	}
}
