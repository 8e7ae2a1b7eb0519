package array

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/emulate/slowfs"
	"redoubt/vfs"
)

const (
	diskRate    = 100 << 20 // bytes per second of an emulated disk
	diskLatency = time.Millisecond
	benchFile   = 128 << 20
)

func newArrayOnEmulatedDisks(b *testing.B, numDisks int) (*Array, []*slowfs.Disk) {
	dir := b.TempDir()
	on := map[string]*slowfs.Disk{}
	var list []*slowfs.Disk
	c := Config{}
	for i := range numDisks {
		d := slowfs.NewDisk(diskRate, diskLatency)
		list = append(list, d)
		name := fmt.Sprintf("%s/%d", dir, i)
		on[name] = d
		c.Members = append(c.Members, Member{Dir: name})
	}
	c.FS = slowfs.New(vfs.NoSync(), on)
	return mustOpen(b, c), list
}

// reportDiskUtilization reports the fraction of the disks' total bandwidth that was used, both for
// user data alone and including parity and headers.
func reportDiskUtilization(b *testing.B, disks []*slowfs.Disk, before slowfs.Counters) {
	var c slowfs.Counters
	for _, d := range disks {
		c = c.Add(d.Counters())
	}
	c = c.Sub(before)
	sum := b.Elapsed().Seconds() * diskRate * float64(len(disks))
	b.ReportMetric(100*float64(b.N)*benchFile/sum, "%user")
	b.ReportMetric(100*float64(c.BytesRead+c.BytesWritten)/sum, "%raw")
	b.ReportMetric(float64(c.Seeks)/float64(b.N), "seeks/op")
}

func sumDiskCounters(disks []*slowfs.Disk) (c slowfs.Counters) {
	for _, d := range disks {
		c = c.Add(d.Counters())
	}
	return c
}

func writeFile(b *testing.B, f vfs.FS, name string, writeSize int) {
	file, err := f.Create(name)
	require.NoError(b, err)
	data := randomBytes(1, writeSize)
	for off := int64(0); off < benchFile; off += int64(writeSize) {
		if _, err := file.WriteAt(data, off); err != nil {
			b.Fatal(err)
		}
	}
	require.NoError(b, file.Sync())
	require.NoError(b, file.Close())
}

func readFile(b *testing.B, f vfs.FS, name string, readSize int) {
	file, err := f.Open(name)
	require.NoError(b, err)
	data := make([]byte, readSize)
	for off := int64(0); off < benchFile; off += int64(readSize) {
		if _, err := file.ReadAt(data, off); err != nil {
			b.Fatal(err)
		}
	}
	require.NoError(b, file.Close())
}

// BenchmarkEmulatedWrite writes a large file in packets of 64 KiB and syncs it.
func BenchmarkEmulatedWrite(b *testing.B) {
	for _, n := range []int{4, 5} {
		b.Run(fmt.Sprintf("disks=%d", n), func(b *testing.B) {
			a, list := newArrayOnEmulatedDisks(b, n)
			before := sumDiskCounters(list)
			b.SetBytes(benchFile)
			b.ReportAllocs()
			for b.Loop() {
				writeFile(b, a, "/a", 64<<10)
				require.NoError(b, a.Remove("/a"))
			}
			reportDiskUtilization(b, list, before)
		})
	}
}

// BenchmarkEmulatedSyncs writes 8 MiB and syncs after every 64 KiB packet, which is the worst case
// for a copy-on-write array.
func BenchmarkEmulatedSyncs(b *testing.B) {
	a, _ := newArrayOnEmulatedDisks(b, 4)
	data := randomBytes(1, 64<<10)
	b.SetBytes(8 << 20)
	for b.Loop() {
		f, err := a.Create("/a")
		require.NoError(b, err)
		for off := int64(0); off < 8<<20; off += 64 << 10 {
			_, err = f.WriteAt(data, off)
			require.NoError(b, err)
			require.NoError(b, f.Sync())
		}
		require.NoError(b, f.Close())
		require.NoError(b, a.Remove("/a"))
	}
}

// BenchmarkEmulatedRead reads a large file sequentially, with small and large reads, both healthy
// and degraded.
func BenchmarkEmulatedRead(b *testing.B) {
	for _, n := range []int{4, 5} {
		for _, piece := range []int{64 << 10, 256 << 10, 8 << 20} {
			for _, degraded := range []bool{false, true} {
				b.Run(fmt.Sprintf("disks=%d/piece=%dK/degraded=%v", n, piece>>10, degraded), func(b *testing.B) {
					a, list := newArrayOnEmulatedDisks(b, n)
					for _, d := range list {
						d.SetLimits(0, 0)
					}
					writeFile(b, a, "/a", 1<<20)
					if degraded {
						list[1].Unplug()
						_, _ = a.Usage("/")
						require.True(b, a.Status().Degraded)
					}
					for _, d := range list {
						d.SetLimits(diskRate, diskLatency)
					}
					before := sumDiskCounters(list)
					b.SetBytes(benchFile)
					b.ReportAllocs()
					b.ResetTimer()
					for b.Loop() {
						readFile(b, a, "/a", piece)
					}
					reportDiskUtilization(b, list, before)
				})
			}
		}
	}
}

// newArrayOnTempDirs returns an array on temporary directories of the local file system.
func newArrayOnTempDirs(b *testing.B, numDisks int) *Array {
	c := Config{FS: vfs.OS()}
	dir := b.TempDir()
	for i := range numDisks {
		c.Members = append(c.Members, Member{Dir: fmt.Sprintf("%s/%d", dir, i)})
	}
	return mustOpen(b, c)
}

func BenchmarkWrite(b *testing.B) {
	a := newArrayOnTempDirs(b, 4)
	b.SetBytes(benchFile)
	b.ReportAllocs()
	for b.Loop() {
		writeFile(b, a, "/a", 64<<10)
		require.NoError(b, a.Remove("/a"))
		require.NoError(b, a.SyncDir("/"))
	}
}

func BenchmarkRead(b *testing.B) {
	for _, degraded := range []bool{false, true} {
		b.Run(fmt.Sprintf("degraded=%v", degraded), func(b *testing.B) {
			a := newArrayOnTempDirs(b, 4)
			writeFile(b, a, "/a", 1<<20)
			if degraded {
				require.NoError(b, a.markDiskFailed(a.memberDisks()[1], errDecode))
			}
			b.SetBytes(benchFile)
			b.ReportAllocs()
			for b.Loop() {
				readFile(b, a, "/a", 64<<10)
			}
		})
	}
}

// BenchmarkEmulatedRebuild rebuilds one disk of an array that holds two large files.
func BenchmarkEmulatedRebuild(b *testing.B) {
	for _, n := range []int{4, 5} {
		b.Run(fmt.Sprintf("disks=%d", n), func(b *testing.B) {
			a, list := newArrayOnEmulatedDisks(b, n)
			for _, d := range list {
				d.SetLimits(0, 0)
			}
			writeFile(b, a, "/a", 1<<20)
			writeFile(b, a, "/b", 1<<20)
			next := slowfs.NewDisk(diskRate, diskLatency)
			dir := b.TempDir()
			for _, d := range list {
				d.SetLimits(diskRate, diskLatency)
			}
			b.SetBytes(2 * benchFile / int64(n-1))
			b.ResetTimer()
			for i := range b.N {
				f := slowfs.New(vfs.NoSync(), map[string]*slowfs.Disk{dir: next})
				require.NoError(b, a.ReplaceWithMember(a.Status().Members[1].Dir, Member{Dir: fmt.Sprint(dir, "/", i), FS: f}))
				require.NoError(b, a.WaitRebuild(b.Context()))
			}
			b.ReportMetric(100*float64(b.N)*2*benchFile/float64(n-1)/b.Elapsed().Seconds()/diskRate, "%ofdisk")
		})
	}
}

// BenchmarkCheckpoint measures the CPU's part of a checkpoint of 100,000 replicas. Readers wait for
// the copy, and writers for both steps.
func BenchmarkCheckpoint(b *testing.B) {
	tree := newTreeOfReplicas(b, 100_000)
	b.Run("copy", func(b *testing.B) {
		for b.Loop() {
			tree.newCheckpointView()
		}
	})
	b.Run("encode", func(b *testing.B) {
		view := tree.newCheckpointView()
		for b.Loop() {
			view.encode(uuid{}, 5, 3)
		}
	})
}

// newTreeOfReplicas returns a tree like that of a DataNode with small replicas.
func newTreeOfReplicas(tb testing.TB, replicas uint64) *dirTree {
	const finalized = "/current/BP-1234567890-10.0.0.1-1800000000000/current/finalized"
	tree := newDirTree()
	apply := func(record logRecord) {
		record.time = nowNanos()
		if _, err := tree.applyRecord(&record); !errors.Is(err, fs.ErrExist) {
			require.NoError(tb, err)
		}
	}

	for i := range replicas {
		dir := fmt.Sprintf("%s/subdir%d/subdir%d", finalized, i>>16&31, i>>8&31)
		if i%256 == 0 {
			parent := ""
			for _, name := range splitPath(dir) {
				parent += "/" + name
				apply(logRecord{kind: recMkdir, path: parent})
			}
		}

		block, blockID, metaID := fmt.Sprintf("%s/blk_%d", dir, 1<<30+i), 2*i+1, 2*i+2
		apply(logRecord{kind: recCreate, path: block, id: blockID})
		apply(logRecord{kind: recFileSync, id: blockID, size: 4096})
		apply(logRecord{kind: recCreate, path: block + "_1001.meta", id: metaID})
		apply(logRecord{kind: recTail, id: metaID, data: make([]byte, 39)})
	}
	return tree
}
