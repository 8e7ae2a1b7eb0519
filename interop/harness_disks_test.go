package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	fusefs "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/require"
)

// virtualDisk is an ext4 file system on a loop device. It needs root and a private mount namespace.
type virtualDisk struct {
	t          *testing.T
	dir, image string
	writeRate  atomic.Int64 // in bytes per second; 0 means no limit
}

// mountVirtualDisk creates a disk that stays mounted until the test ends. Its writeRate has an
// effect only if it is throttled, which costs CPU time.
func mountVirtualDisk(t *testing.T, throttled bool) *virtualDisk {
	imageDir := t.TempDir()
	d := &virtualDisk{t: t, dir: t.TempDir(), image: filepath.Join(imageDir, "image")}
	// The image is sparse. It is large because a DataNode reserves a whole block for each writer.
	runToSuccess(t, exec.Command("mkfs.ext4", "-q", "-m", "0", "-N", "20000", "-J", "size=32",
		"-O", "^resize_inode", "-E", "lazy_itable_init,lazy_journal_init", d.image, "32G"))
	if throttled {
		d.image = filepath.Join(mountThrottledView(t, imageDir, &d.writeRate), "image")
	}
	d.mount()
	// Nothing can kill a process that waits for a frozen disk, so the disk must be thawed even if
	// the test is killed.
	unmount := exec.Command("sh", "-c", `read -r _; fsfreeze --unfreeze "$0"; umount --lazy "$0"`, d.dir)
	unmount.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := unmount.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, unmount.Start())
	t.Cleanup(func() {
		d.writeRate.Store(0)
		input.Close()
		require.NoError(t, unmount.Wait())
	})
	return d
}

func (d *virtualDisk) mount() {
	runToSuccess(d.t, exec.Command("mount", "-o", "loop,noinit_itable", d.image, d.dir))
}

// freeze blocks all writes, as for a snapshot of the disk. Reads still succeed.
func (d *virtualDisk) freeze() (thaw func()) {
	runToSuccess(d.t, exec.Command("fsfreeze", "--freeze", d.dir))
	return func() { runToSuccess(d.t, exec.Command("fsfreeze", "--unfreeze", d.dir)) }
}

// fill takes all free space.
func (d *virtualDisk) fill() (free func()) {
	filler, err := os.Create(filepath.Join(d.dir, "filler"))
	require.NoError(d.t, err)
	defer filler.Close()
	var size int64
	for step := int64(1 << 30); step >= 4096; step /= 8 {
		for err = nil; err == nil; size += step {
			err = syscall.Fallocate(int(filler.Fd()), 0, size, step)
		}
		require.ErrorIs(d.t, err, syscall.ENOSPC)
		size -= step
	}
	return func() { require.NoError(d.t, os.Remove(filler.Name())) }
}

// keepBusy acts as another program on a slow disk. It leaves 100 seconds' worth of data in the page
// cache, and then writes without a pause. The disk must be throttled.
func (d *virtualDisk) keepBusy() (stop func()) {
	runToSuccess(d.t, exec.Command("dd", "if=/dev/zero", "of="+d.dir+"/cached", "bs=1M", "count=500"))
	// The disk is slowed down to save memory. Its requests shrink in proportion, so that a full
	// queue takes under two seconds, as on a disk that writes 100 MB/s.
	d.writeRate.Store(5 << 20)
	device := strings.TrimSpace(runToSuccess(d.t, exec.Command("findmnt", "--noheadings", "--output", "SOURCE", d.dir)))
	requestSize := "/sys/block/" + filepath.Base(device) + "/queue/max_sectors_kb"
	original, err := os.ReadFile(requestSize)
	require.NoError(d.t, err)
	require.NoError(d.t, os.WriteFile(requestSize, []byte("64"), 0))
	writer := exec.Command("dd", "if=/dev/zero", "of="+d.dir+"/direct", "bs=256K", "count=4000", "oflag=direct")
	require.NoError(d.t, writer.Start())
	return func() {
		require.NoError(d.t, writer.Process.Kill())
		require.ErrorContains(d.t, writer.Wait(), "killed", "the disk was not busy until the end")
		d.writeRate.Store(0)
		require.NoError(d.t, os.WriteFile(requestSize, original, 0))
	}
}

// cutPower discards everything that has not reached the device, and mounts the disk again. No file
// may be open.
func (d *virtualDisk) cutPower() {
	const shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(d.dir)
	require.NoError(d.t, err)
	flags := uint32(withoutFlush)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutdown, uintptr(unsafe.Pointer(&flags)))
	root.Close()
	require.Zero(d.t, errno)
	runToSuccess(d.t, exec.Command("umount", d.dir))
	d.mount()
}

// throttledFS delays writes. A loop device issues one at a time, so that limits their rate.
type throttledFS struct {
	fuse.RawFileSystem
	rate *atomic.Int64
}

func (f throttledFS) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	if rate := f.rate.Load(); rate > 0 {
		<-time.After(time.Duration(in.Size) * time.Second / time.Duration(rate))
	}
	return f.RawFileSystem.Writev(cancel, in, data)
}

// mountThrottledView returns a directory that has the files of dir, and a limited write rate.
func mountThrottledView(t *testing.T, dir string, rate *atomic.Int64) string {
	root, err := fusefs.NewLoopbackRoot(dir)
	require.NoError(t, err)
	view := t.TempDir()
	server, err := fuse.NewServer(throttledFS{fusefs.NewNodeFS(root, &fusefs.Options{}), rate}, view,
		&fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH})
	require.NoError(t, err)
	go server.Serve()
	require.NoError(t, server.WaitMount())
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(view, syscall.MNT_DETACH)) })
	return view
}
