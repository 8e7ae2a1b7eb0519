package array

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

// unitStride is the distance on a disk between stripe units of 512 bytes.
const unitStride = unitHeader + 512

func TestMain(m *testing.M) { powercut.RunTestsWithSummary(m) }

// configWithDisksOnOneFS returns the configuration of an array of n directories on one file system.
func configWithDisksOnOneFS(f vfs.FS, n int) Config {
	c := Config{FS: f}
	for i := range n {
		c.Members = append(c.Members, Member{Dir: fmt.Sprintf("/m%d", i)})
	}
	return c
}

// configWithSmallUnits returns the configuration of three disks with stripes of 1,024 bytes.
func configWithSmallUnits(f vfs.FS) Config { return crashScenario{n: 3}.arrayConfig(f) }

// configWithOneFSPerDisk returns the configuration of an array with one disk per file system.
func configWithOneFSPerDisk(fs ...vfs.FS) Config {
	var c Config
	for i, f := range fs {
		c.Members = append(c.Members, Member{Dir: fmt.Sprintf("/m%d", i), FS: f})
	}
	return c
}

func mustOpen(t testing.TB, c Config) *Array {
	t.Helper()
	a, err := Open(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = a.Close() })
	return a
}

// randomBytes returns n pseudo-random bytes determined by seed.
func randomBytes(seed uint64, n int) []byte {
	b := make([]byte, n)
	r := rand.NewPCG(seed, 1)
	for i := 0; i < n; i += 8 {
		v := r.Uint64()
		for j := i; j < min(n, i+8); j++ {
			b[j] = byte(v >> (8 * (j - i)))
		}
	}
	return b
}

func mustWriteFile(t testing.TB, f vfs.FS, name string, data []byte) {
	t.Helper()
	file, err := f.Create(name)
	require.NoError(t, err)
	for off := 0; off < len(data); {
		n := min(len(data)-off, 50_000)
		_, err = file.WriteAt(data[off:off+n], int64(off))
		require.NoError(t, err)
		off += n
	}
	require.NoError(t, file.Sync())
	require.NoError(t, file.Close())
	require.NoError(t, f.SyncDir("/"))
}

func mustOpenWrite(t testing.TB, f vfs.FS, name string) vfs.File {
	t.Helper()
	file, err := f.OpenWrite(name)
	require.NoError(t, err)
	return file
}

func mustWriteAt(t testing.TB, f vfs.File, data []byte, off int) {
	t.Helper()
	_, err := f.WriteAt(data, int64(off))
	require.NoError(t, err)
}

// listNames returns the entries of a directory, separated by spaces.
func listNames(t testing.TB, f vfs.FS, dir string) string {
	t.Helper()
	entries, err := f.ReadDir(dir)
	require.NoError(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return strings.Join(names, " ")
}

func mustReadFile(t testing.TB, f vfs.FS, name string) []byte {
	t.Helper()
	b, err := vfs.ReadFile(f, name, 1<<40)
	require.NoError(t, err)
	return b
}

func TestVFSConformance(t *testing.T) {
	for _, c := range []struct{ n, unit int }{{3, 0}, {4, 512}, {5, 4096}, {17, 512}} {
		t.Run(fmt.Sprintf("%d members, unit %d", c.n, c.unit), func(t *testing.T) {
			vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
				cfg := configWithDisksOnOneFS(vfs.NewMem(), c.n)
				cfg.Unit = int64(c.unit)
				return mustOpen(t, cfg), "/"
			})
		})
	}
}

// A new file is buffered in another way than a reopened one, until it outgrows the buffer.
func TestNewFileCanBeRewrittenAndTruncated(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		cfg := configWithDisksOnOneFS(vfs.NewMem(), 3)
		cfg.Unit = 512
		a := mustOpen(t, cfg)
		f, err := a.Create("/f")
		require.NoError(t, err)
		want := ""
		for range 12 {
			size := []int{0, 0, 1, 512, 700, 1024, 1025}[rng.IntN(7)]
			if size <= len(want) {
				want = want[:size]
				err = f.Truncate(int64(size))
			} else {
				added := randomBytes(rng.Uint64(), size-len(want))
				_, err = f.WriteAt(added, int64(len(want)))
				want += string(added)
			}
			require.NoError(t, err)
			if rng.IntN(2) == 0 {
				require.NoError(t, f.Sync())
			}
		}
		require.NoError(t, errors.Join(f.Sync(), f.Close(), a.Close()))
		require.Equal(t, want, string(mustReadFile(t, mustOpen(t, cfg), "/f")))
	}
}

func TestVFSConformanceWhenDegraded(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		m := vfs.NewMem()
		c := configWithDisksOnOneFS(m, 4)
		c.Unit = 512
		a := mustOpen(t, c)
		require.NoError(t, a.MkdirAll("/d"))
		require.NoError(t, a.Close())
		require.NoError(t, m.Rename("/m2", "/gone"))
		return mustOpen(t, c), "/d"
	})
}

func TestVFSConformanceOnRealDisk(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		dir := t.TempDir()
		c := Config{FS: vfs.OS()}
		for i := range 3 {
			c.Members = append(c.Members, Member{Dir: fmt.Sprintf("%s/%d", dir, i)})
		}
		return mustOpen(t, c), "/"
	})
}

// Files read back correctly after a restart and with each disk missing. The file sizes are close to
// the boundaries of stripe units, stripes and write buffers.
func TestFileSizesAtStripeBoundariesRoundTrip(t *testing.T) {
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			m := vfs.NewMem()
			c := configWithDisksOnOneFS(m, n)
			c.Unit = 1024
			a := mustOpen(t, c)
			var sizes []int
			for _, base := range []int{0, 512, 1024, (n - 1) * 1024, (n - 1) * 1024 * 2, (n - 1) * 1024 * 8, (n - 1) * 1024 * 17, 200_000} {
				for d := -1; d <= 1; d++ {
					if base+d >= 0 {
						sizes = append(sizes, base+d)
					}
				}
			}
			for i, size := range sizes {
				mustWriteFile(t, a, fmt.Sprint("/", i), randomBytes(uint64(i), size))
			}
			check := func(a *Array) {
				for i, size := range sizes {
					require.Equal(t, randomBytes(uint64(i), size), mustReadFile(t, a, fmt.Sprint("/", i)), "size %d", size)
				}
			}
			check(a)
			rep, err := a.Verify(context.Background())
			require.NoError(t, err)
			require.Empty(t, rep.Corrupt)
			require.Zero(t, rep.Repaired)
			require.Equal(t, len(sizes), rep.Files)
			require.NoError(t, a.Close())
			check(mustOpen(t, configWithDisksOnOneFS(m.CrashClone(vfs.Choice{}), n)))
			for lost := range n {
				d := m.CrashClone(vfs.Choice{})
				require.NoError(t, d.Rename(fmt.Sprint("/m", lost), "/gone"))
				a := mustOpen(t, configWithDisksOnOneFS(d, n))
				check(a)
				require.True(t, a.Status().Degraded)
			}
		})
	}
}

func TestReplacedDiskIsRebuilt(t *testing.T) {
	for lost := range 4 {
		m := vfs.NewMem()
		c := configWithDisksOnOneFS(m, 4)
		c.Unit = 512
		a := mustOpen(t, c)
		for i := range 20 {
			mustWriteFile(t, a, fmt.Sprint("/", i), randomBytes(uint64(i), i*i*300))
		}
		require.NoError(t, a.Replace(fmt.Sprint("/m", lost), "/new"))
		for i := 20; i < 30; i++ {
			mustWriteFile(t, a, fmt.Sprint("/", i), randomBytes(uint64(i), i*300))
		}
		require.NoError(t, a.WaitRebuild(context.Background()))
		st := a.Status()
		require.False(t, st.Degraded)
		require.Equal(t, "/new", st.Members[lost].Dir)
		rep, err := a.Verify(context.Background())
		require.NoError(t, err)
		require.Zero(t, rep.Repaired)
		require.Empty(t, rep.Corrupt)
		require.NoError(t, a.Close())
		for away := range 4 {
			d := m.CrashClone(vfs.Choice{})
			dir := st.Members[away].Dir
			require.NoError(t, d.Rename(dir, "/gone"))
			a := mustOpen(t, configWithDisksOnOneFS(d, 4))
			for i := range 20 {
				require.Equal(t, randomBytes(uint64(i), i*i*300), mustReadFile(t, a, fmt.Sprint("/", i)))
			}
			require.NoError(t, a.Close())
		}
	}
}

// A sequential reader with small reads gets correct data, both alone and with a concurrent writer.
func TestReadAhead(t *testing.T) {
	m := vfs.NewMem()
	c := configWithDisksOnOneFS(m, 4)
	c.Unit = 4096
	a := mustOpen(t, c)
	data := randomBytes(1, 5<<20)
	mustWriteFile(t, a, "/a", data)
	f, err := a.OpenWrite("/a")
	require.NoError(t, err)
	read := func(f vfs.File, data []byte) {
		buf := make([]byte, 10_000)
		for off := 0; off < len(data); {
			n, err := f.ReadAt(buf, int64(off))
			if off+n < len(data) && err != nil {
				t.Errorf("at %d: %v", off, err)
				return
			}
			if string(buf[:n]) != string(data[off:off+n]) {
				t.Errorf("the read at %d returned wrong bytes", off)
				return
			}
			off += n
		}
	}
	read(f, data)
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			r, err := a.Open("/a")
			if err != nil {
				t.Error(err)
				return
			}
			for range 3 {
				read(r, data)
			}
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Go(func() {
		for i := range 50 { // each rewrite keeps the contents but moves the stripes on disk
			off := (i * 100_003) % (4 << 20)
			if _, err := f.WriteAt(data[off:off+30_000], int64(off)); err != nil {
				t.Error(err)
			}
			if err := f.Sync(); err != nil {
				t.Error(err)
			}
		}
	})
	wg.Wait()
	require.NoError(t, f.Close())
	require.Equal(t, data, mustReadFile(t, a, "/a"))
}

// A disk is replaced while a file is being overwritten. When the rebuild finishes, the new disk
// must hold the version of the file, old or new, that would survive a crash.
func TestDiskReplacementDuringOverwrite(t *testing.T) {
	for i := range 6 {
		m := vfs.NewMem()
		c := configWithDisksOnOneFS(m, 3)
		c.Unit = 512
		a := mustOpen(t, c)
		was := randomBytes(1, 40_000)
		is := randomBytes(2, 40_000)
		lost := i / 2
		mustWriteFile(t, a, "/a", was)
		f, err := a.OpenWrite("/a")
		require.NoError(t, err)
		if i%2 == 0 {
			_, err = f.WriteAt(is, 0)
		} else { // write less than a stripe, which stays buffered
			is = append([]byte(nil), was...)
			copy(is[600:], "not written to any member")
			_, err = f.WriteAt(is[600:700], 600)
		}
		require.NoError(t, err)
		require.NoError(t, a.Replace("/m1", "/new"))
		require.NoError(t, a.WaitRebuild(context.Background()))
		require.False(t, a.Status().Degraded)
		d := m.CrashClone(vfs.Choice{})
		require.NoError(t, d.Rename(a.Status().Members[lost].Dir, "/gone"))
		b := mustOpen(t, configWithDisksOnOneFS(d, 3))
		if got := mustReadFile(t, b, "/a"); string(got) != string(was) {
			require.Equal(t, is, got)
		}
		require.NoError(t, b.Close())
		require.NoError(t, f.Close())
		require.Equal(t, is, mustReadFile(t, a, "/a"))
		rep, err := a.Verify(context.Background())
		require.NoError(t, err)
		require.Zero(t, rep.Repaired)
		require.Empty(t, rep.Corrupt)
	}
}

// One open file returns correct data for reads of many lengths and offsets, while access alternates
// between sequential and random.
func TestMixedSequentialAndRandomReads(t *testing.T) {
	c := configWithDisksOnOneFS(vfs.NewMem(), 3)
	c.Unit = 512
	a := mustOpen(t, c)
	data := randomBytes(1, 300_000)
	mustWriteFile(t, a, "/a", data)
	f, err := a.Open("/a")
	require.NoError(t, err)
	defer f.Close()
	r := rand.New(rand.NewPCG(3, 4))
	at := 0
	for i := range 4000 {
		if i == 3000 {
			// Pretend that other readers hold nearly all read-ahead buffers.
			a.prefetched.Add(maxTotalReadAheadGroups - 2)
		}
		if r.IntN(5) == 0 {
			at = r.IntN(len(data))
		}
		p := make([]byte, 1+r.IntN([]int{300, 3000, 30_000, 100_000}[r.IntN(4)]))
		n, err := f.ReadAt(p, int64(at))
		if at+len(p) <= len(data) {
			require.NoError(t, err)
		}
		require.Equal(t, min(len(p), len(data)-at), n)
		require.True(t, string(data[at:at+n]) == string(p[:n]), "%d bytes at %d", n, at)
		at += n
		if at == len(data) {
			at = 0
		}
	}
}

func TestSmallReadSeesOverwriteOfCachedUnit(t *testing.T) {
	f, err := mustOpen(t, configWithDisksOnOneFS(newFSWithArrayAndOneFile(t, 3), 3)).OpenWrite("/a")
	require.NoError(t, err)
	for seed := range uint64(2) {
		data, got := randomBytes(seed, 10_000), make([]byte, 8)
		_, err = f.WriteAt(data, 0)
		require.NoError(t, errors.Join(err, f.Sync(), vfs.ReadFull(f, got, 0)))
		require.Equal(t, data[:8], got)
	}
}

func TestReadAheadNeverReturnsStaleOrCorruptData(t *testing.T) {
	const group = 8 * 1024
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	want := randomBytes(1, readAheadThreshold+8*group)
	mustWriteFile(t, a, "/a", want)
	for _, dir := range []string{"/m0", "/m1", "/m2"} { // destroy the last stripe
		corruptByte(t, disk, stripeUnitPath(dir, 1, 0), int64(len(want)/1024-1)*unitStride)
	}
	f, got := mustOpenWrite(t, a, "/a"), make([]byte, 1024)
	for off := 0; off < len(want)-1024; off += 1024 {
		switch off - readAheadThreshold {
		case group:
			require.Greater(t, a.prefetched.Load(), int64(1))
			copy(want[off+group:], randomBytes(2, group))
			mustWriteAt(t, f, want[off+group:][:group], off+group)
			require.NoError(t, f.Sync())
		case 4 * group: // this write stays buffered
			want[off+1024]++
			mustWriteAt(t, f, want[off+1024:][:1], off+1024)
		case 5 * group:
			require.NoError(t, f.Sync())
		}
		require.NoError(t, vfs.ReadFull(f, got, int64(off)))
		require.Equal(t, want[off:off+1024], got, off)
	}
	require.ErrorIs(t, vfs.ReadFull(f, got, int64(len(want)-1024)), syscall.EIO)
	require.NoError(t, f.Close())
	require.Zero(t, a.prefetched.Load())

	a.prefetched.Store(maxTotalReadAheadGroups) // other readers hold all buffers
	got = make([]byte, 2*group)
	require.NoError(t, vfs.ReadFull(mustOpenWrite(t, a, "/a"), got, 0))
	require.Equal(t, want[:2*group], got)
	require.EqualValues(t, maxTotalReadAheadGroups, a.prefetched.Load())
}

// There is no write hole: whatever reaches the disks before a sync, a crash restores the last one.
func TestUnsyncedWritesNeverOverwriteSyncedStripes(t *testing.T) {
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 0))
		disk := vfs.NewMem()
		a := mustOpen(t, configWithSmallUnits(disk))
		mustWriteFile(t, a, "/a", nil)
		var live, synced []byte
		f := mustOpenWrite(t, a, "/a")
		for range 25 {
			off := min(len(live), max(0, 512*rng.IntN(10)+rng.IntN(3)-1))
			if rng.IntN(5) == 0 {
				live = live[:off]
				require.NoError(t, f.Truncate(int64(off)))
			} else {
				data := randomBytes(rng.Uint64(), []int{1, 1024, 3000}[rng.IntN(3)])
				live = slices.Concat(live[:off], data, live[min(len(live), off+len(data)):])
				mustWriteAt(t, f, data, off)
			}
			if rng.IntN(3) == 0 {
				require.NoError(t, f.Sync())
				synced = live
			}
			for off := 0; off < len(live); off += 700 {
				got := make([]byte, min(100, len(live)-off))
				require.NoError(t, vfs.ReadFull(f, got, int64(off)))
				require.Equal(t, live[off:][:len(got)], got)
			}
			if rng.IntN(2) == 0 {
				require.NoError(t, f.Close()) // writes all buffered stripes
				f = mustOpenWrite(t, a, "/a")
			}
			require.Equal(t, string(live), string(mustReadFile(t, a, "/a")))
			disk.SyncAll()
			after := mustOpen(t, configWithSmallUnits(disk.CrashClone(vfs.Choice{})))
			require.Equal(t, string(synced), string(mustReadFile(t, after, "/a")))
			requireVerifyRepairs(t, after, 0)
		}
	}
}

func TestSmallReadsTouchAsFewDisksAsPossible(t *testing.T) {
	faults := faultfs.New(newFSWithArrayAndOneFile(t, 4))
	f := mustOpenWrite(t, mustOpen(t, configWithDisksOnOneFS(faults, 4)), "/a")
	for _, read := range []struct{ off, length, wantReads int }{
		{512, 10, 1},
		{600, 10, 0}, // the unit is cached
		{512, 512, 1},
		{511, 2, 2},
		{9300, 10, 2}, // the parity exposes a lost write in the last stripe
		{9300, 700, 2},
	} {
		faults.ResetTrace()
		require.NoError(t, vfs.ReadFull(f, make([]byte, read.length), int64(read.off)))
		require.Equal(t, read.wantReads, strings.Count(fmt.Sprint(faults.Trace()), "read "), read)
	}
}

func TestRewritesReuseTheirSlots(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	mustWriteFile(t, a, "/a", randomBytes(1, 1000))
	require.Equal(t, "1", listNames(t, disk, "/m0/o/0"),
		"a file that is written once needs no slots")
	f := mustOpenWrite(t, a, "/a")
	for i := range 10 {
		mustWriteAt(t, f, []byte{1}, i)
		require.NoError(t, f.Sync())
	}
	require.Greater(t, 2*unitStride, len(mustReadFile(t, disk, "/m0/o/0/1.s")))
}

func TestScatteredWritesAreFlushedBeforeTheirBuffersAreReused(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	a := mustOpen(t, configWithSmallUnits(faults))
	want := randomBytes(1, (maxBufferedGroups+1)*maxRows*1024)
	mustWriteFile(t, a, "/a", want)
	f := mustOpenWrite(t, a, "/a")
	faults.ResetTrace()
	for off := 0; off < len(want); off += maxRows * 1024 {
		require.Empty(t, faults.TraceText())
		want[off]++
		mustWriteAt(t, f, want[off:off+1], off)
	}
	require.NotEmpty(t, faults.TraceText())
	require.Equal(t, want, mustReadFile(t, a, "/a"))
}

func TestStripesAreNotChangedWhileTheyAreWritten(t *testing.T) {
	runStallTest(t, nil, func(t *testing.T, f stallFixture) {
		f.memberDisks()[1].stalls.SetInterruptible(false) // or the disk would get a copy of the buffer
		file, want := mustOpenWrite(t, f, "/old"), slices.Clone(newContents)
		for off, change := range map[int]func() error{
			0: func() error {
				want[0]++
				_, err := file.WriteAt(want[:1], 0)
				return err
			},
			8192: func() error { return file.Truncate(10_000) },
		} {
			resume := f.stall("/m1/o")
			mustWriteAt(t, file, want[off:off+8192], off)
			done := make(chan error, 1)
			go func() { done <- change() }()
			synctest.Wait()
			require.Empty(t, done)
			resume()
			require.NoError(t, <-done)
		}
		require.NoError(t, file.Sync())
		f.requireRedundant(t, map[string][]byte{"/old": want[:10_000]})
	})
}

func TestStripeUnitsAreDeletedOnceTheFileIsClosedAndItsRemovalIsDurable(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	faults := faultfs.New(disk)
	a := mustOpen(t, configWithSmallUnits(faults))
	mustWriteFile(t, a, "/b", randomBytes(2, 3000))
	f := mustOpenWrite(t, a, "/b")
	mustWriteAt(t, f, []byte{1}, 0)
	mustWriteFile(t, a, "/c", nil)
	require.NoError(t, errors.Join(a.VerifyFile(t.Context(), "/a", nil), a.Rename("/c", "/b"), f.Sync()))
	require.Equal(t, "1 2 2.s", listNames(t, disk, "/m0/o/0"))
	require.NoError(t, f.Close())

	var once sync.Once
	faults.SetHook(func(faultfs.Op) (none faultfs.Fault) {
		once.Do(func() { assert.NoError(t, a.Remove("/a")) }) // too late for the running flush
		return none
	})
	require.NoError(t, a.MkdirAll("/d"))
	require.Equal(t, "1", listNames(t, disk, "/m0/o/0"))
	requireDurableFile(t, disk, "/a", randomBytes(1, 10_000))
	_, err := a.Usage("/")
	require.NoError(t, err)
	require.Empty(t, listNames(t, disk, "/m0/o/0"), "deleted files count as free space")
	require.Zero(t, countOpenFiles(faults, "/m0/o"), "an open file would keep its space")

	for i := range reclaimThreshold {
		mustWriteFile(t, a, fmt.Sprint("/", i), randomBytes(1, 1024))
	}
	for i := range reclaimThreshold {
		require.Len(t, strings.Fields(listNames(t, disk, "/m0/o/0")), reclaimThreshold)
		require.NoError(t, a.Remove(fmt.Sprint("/", i)))
	}
	require.Empty(t, listNames(t, disk, "/m0/o/0"), "they do not pile up without a sync")
}

func TestSyncOfAnUnchangedFileMakesItsNameDurable(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithSmallUnits(disk))
	require.NoError(t, errors.Join(a.Rename("/a", "/b"), mustOpenWrite(t, a, "/b").Sync()))
	requireDurableFile(t, disk, "/b", randomBytes(1, 10_000))
}

func TestCloseLosesNothingAndAcknowledgesNothingLater(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	faults := faultfs.New(disk)
	a := mustOpen(t, configWithSmallUnits(faults))
	f := mustOpenWrite(t, a, "/a")
	mustWriteAt(t, f, newContents, 0)
	require.NoError(t, errors.Join(f.Close(), a.Close()))
	require.Error(t, f.Sync())
	requireDurableFile(t, disk, "/a", newContents)
	require.Zero(t, countOpenFiles(faults, "/"))

	_, err := a.Open("/a")
	for _, err := range []error{err, a.Remove("/a"), a.MkdirAll("/d"), a.VerifyMetadata()} {
		require.ErrorIs(t, err, errClosed)
	}
}

// countOpenFiles returns how many files below dir were read or written, and not closed since.
func countOpenFiles(faults *faultfs.FS, dir string) int {
	isOpen := map[string]bool{}
	for _, op := range faults.Trace() {
		switch {
		case !faultfs.MatchOpsUnderDir(dir)(op):
		case op.Kind == faultfs.Close:
			delete(isOpen, op.Name)
		case op.Kind == faultfs.Read || op.Kind == faultfs.Write:
			isOpen[op.Name] = true
		}
	}
	return len(isOpen)
}

func TestModificationTimesSurviveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := configWithSmallUnits(vfs.NewMem())
		a, want := mustOpen(t, c), map[string]time.Time{}
		for _, name := range []string{"/created", "/written", "/truncated"} {
			mustWriteFile(t, a, name, nil)
			time.Sleep(time.Second)
			want[name] = time.Now()
			switch f := mustOpenWrite(t, a, name); name {
			case "/created":
				want[name] = want[name].Add(-time.Second)
			case "/written":
				mustWriteAt(t, f, []byte{1}, 0)
				require.NoError(t, f.Sync())
			case "/truncated":
				require.NoError(t, errors.Join(f.Truncate(0), f.Sync()))
			}
		}
		require.NoError(t, a.Close())
		a = mustOpen(t, c)
		for name, want := range want {
			entry, err := a.Stat(name)
			require.NoError(t, err)
			require.Equal(t, want.UnixNano(), entry.ModTime.UnixNano(), name)
		}
	})
}

// A stripe that is rewritten again before the next sync keeps its new location, so that the
// copy-on-write area does not grow with each write.
func TestUnsyncedCopyOfStripeIsOverwritten(t *testing.T) {
	a := mustOpen(t, configWithSmallUnits(vfs.NewMem()))
	n := &inode{loggedSize: a.geo.StripeBytes()}
	state := newFileState(a, n)
	slot := state.chooseStripeLocationLocked(a, n, 0, false)
	require.NotEqual(t, int64(homeSlot), slot, "the synced stripe must stay intact")
	state.slotMap = map[int64]int64{0: slot}
	require.Equal(t, slot, state.chooseStripeLocationLocked(a, n, 0, false))
}
