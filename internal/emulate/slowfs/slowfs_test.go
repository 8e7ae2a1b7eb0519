package slowfs_test

import (
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

const mb = 1 << 20

func TestFileSystemConformance(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		return slowfs.New(vfs.NewMem(), map[string]*slowfs.Disk{"/": slowfs.NewDisk(0, 0)}), "/"
	})
}

// measureVirtualTime runs f in a synctest bubble and returns the virtual time that it takes.
func measureVirtualTime(t *testing.T, f func(t *testing.T)) (d time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		f(t)
		synctest.Wait()
		d = time.Since(begin)
	})
	return d
}

func createFile(t *testing.T, f vfs.FS, name string) vfs.File {
	file, err := f.Create(name)
	require.NoError(t, err)
	return file
}

func writeAll(t *testing.T, f vfs.File, totalBytes, bytesPerWrite int) {
	buf := make([]byte, bytesPerWrite)
	for off := 0; off < totalBytes; off += bytesPerWrite {
		_, err := f.WriteAt(buf, int64(off))
		require.NoError(t, err)
	}
}

// A disk delivers its configured rate for any write size and number of users.
func TestDiskDeliversConfiguredRate(t *testing.T) {
	for _, c := range []struct{ users, piece int }{{1, 1 << 20}, {1, 64 << 10}, {1, 512}, {5, 64 << 10}, {8, 4 << 10}} {
		var disk *slowfs.Disk
		d := measureVirtualTime(t, func(t *testing.T) {
			disk = slowfs.NewDisk(40*mb, 0)
			f := slowfs.New(vfs.NewMem(), map[string]*slowfs.Disk{"/": disk})
			var wg sync.WaitGroup
			for i := range c.users {
				file := createFile(t, f, "/"+string(rune('a'+i)))
				wg.Go(func() { writeAll(t, file, 20*mb/c.users/c.piece*c.piece, c.piece) })
			}
			wg.Wait()
		})
		n := float64(20 * mb / c.users / c.piece * c.piece * c.users)
		require.InEpsilon(t, 40*mb, n/d.Seconds(), 0.03, "%+v took %v", c, d)
		require.Equal(t, int64(n), disk.Counters().BytesWritten)
	}
}

// Two disks work in parallel, whereas one disk serializes reads and writes.
func TestDisksAreIndependent(t *testing.T) {
	var a, b *slowfs.Disk
	d := measureVirtualTime(t, func(t *testing.T) {
		a, b = slowfs.NewDisk(10*mb, 0), slowfs.NewDisk(20*mb, 0)
		f := slowfs.New(vfs.NewMem(), map[string]*slowfs.Disk{"/": a, "/b": b})
		require.NoError(t, f.MkdirAll("/b"))
		x, y := createFile(t, f, "/bx"), createFile(t, f, "/b/y")
		var wg sync.WaitGroup
		wg.Go(func() { writeAll(t, x, 10*mb, mb) })
		wg.Go(func() {
			writeAll(t, y, 10*mb, mb)
			_, err := y.ReadAt(make([]byte, 10*mb), 0)
			require.NoError(t, err)
		})
		wg.Wait()
		require.ErrorIs(t, f.Rename("/bx", "/b/x"), syscall.EXDEV)
	})
	require.InEpsilon(t, time.Second, d, 0.03)
	require.Equal(t, int64(10*mb), a.Counters().BytesWritten)
	require.Equal(t, int64(10*mb), b.Counters().BytesRead)
	require.InEpsilon(t, time.Second, b.BusyTime(), 0.01)
}

// Only non-sequential operations pay the latency.
func TestLatencyAppliesOnlyToSeeks(t *testing.T) {
	d := measureVirtualTime(t, func(t *testing.T) {
		disk := slowfs.NewDisk(0, 10*time.Millisecond)
		f := slowfs.New(vfs.NewMem(), map[string]*slowfs.Disk{"/": disk})
		file := createFile(t, f, "/f")  // creating the file is the first seek
		writeAll(t, file, mb, 64<<10)   // sequential writes need no seek
		require.NoError(t, file.Sync()) // the sync is the second seek
		buf := make([]byte, 512)
		for i := range 100 {
			_, err := file.ReadAt(buf, int64(i*4096)) // these reads add 100 seeks
			require.NoError(t, err)
		}
		_, err := file.Size()
		require.NoError(t, err)
		require.NoError(t, f.Rename("/f", "/g")) // the rename is seek number 103
		require.Equal(t, int64(103), disk.Counters().Seeks)
	})
	require.InEpsilon(t, 1030*time.Millisecond, d, 0.03)
}

func TestUnpluggedDiskFails(t *testing.T) {
	disk := slowfs.NewDisk(0, 0)
	f := slowfs.New(vfs.NewMem(), map[string]*slowfs.Disk{"/": disk})
	file := createFile(t, f, "/f")
	writeAll(t, file, mb, mb)
	disk.Unplug()
	_, err := file.ReadAt(make([]byte, 1), 0)
	require.ErrorIs(t, err, syscall.EIO)
	_, err = file.WriteAt(make([]byte, 1), 0)
	require.ErrorIs(t, err, syscall.EIO)
	require.ErrorIs(t, file.Sync(), syscall.EIO)
	_, err = f.Open("/f")
	require.ErrorIs(t, err, syscall.EIO)
	_, err = f.ReadDir("/")
	require.ErrorIs(t, err, syscall.EIO)
	require.ErrorIs(t, f.Rename("/f", "/g"), syscall.EIO)
	disk.Plug()
	size, err := file.Size()
	require.NoError(t, err)
	require.Equal(t, int64(mb), size)
}

// BenchmarkUnthrottledDiskRead measures the overhead of an unthrottled disk on a 64 KiB read from
// memory.
func BenchmarkUnthrottledDiskRead(b *testing.B) {
	for name, wrap := range map[string]func(vfs.FS) vfs.FS{
		"plain": func(f vfs.FS) vfs.FS { return f },
		"slow":  func(f vfs.FS) vfs.FS { return slowfs.New(f, map[string]*slowfs.Disk{"/": slowfs.NewDisk(0, 0)}) },
	} {
		b.Run(name, func(b *testing.B) {
			f := wrap(vfs.NewMem())
			file, err := f.Create("/f")
			require.NoError(b, err)
			buf := make([]byte, 64<<10)
			_, err = file.WriteAt(buf, 0)
			require.NoError(b, err)
			b.SetBytes(int64(len(buf)))
			for b.Loop() {
				if _, err := file.ReadAt(buf, 0); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
