package array

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/powercut"
	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { powercut.RunTestsWithSummary(m) }

// configWithDisksOnOneFS returns the configuration of an array of n directories on one file system.
func configWithDisksOnOneFS(f vfs.FS, n int) Config {
	c := Config{FS: f}
	for i := range n {
		c.Members = append(c.Members, Member{Dir: fmt.Sprintf("/m%d", i)})
	}
	return c
}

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
				t.Errorf("other bytes at %d", off)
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
