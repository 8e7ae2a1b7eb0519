package vfs

import (
	"io/fs"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

var devices sync.Map // maps a device number to its *deviceSyncer

// deviceSyncerForFD returns the deviceSyncer of the device that holds an open file.
func deviceSyncerForFD(fd int) *deviceSyncer {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return &deviceSyncer{}
	}
	if d, ok := devices.Load(st.Dev); ok {
		return d.(*deviceSyncer)
	}
	d := &deviceSyncer{}
	var kind unix.Statfs_t
	// Use syncfs only on ext4, XFS and Btrfs, where it is known to make everything durable.
	if unix.Fstatfs(fd, &kind) == nil && (kind.Type == unix.EXT4_SUPER_MAGIC || kind.Type == unix.XFS_SUPER_MAGIC || kind.Type == unix.BTRFS_SUPER_MAGIC) {
		d.threshold = deviceSyncThreshold
	}
	known, _ := devices.LoadOrStore(st.Dev, d)
	return known.(*deviceSyncer)
}

// BeginSync returns a function that makes f durable. If many files are waiting for a sync, they
// share one syncfs call.
func (f osFile) BeginSync() func() error {
	var d *deviceSyncer
	if err := f.withFD(func(fd int) error {
		d = deviceSyncerForFD(fd)
		return nil
	}); err != nil {
		return f.Sync // fall back to a plain Sync, which reports the error
	}
	return d.beginSync(f.Sync, func() error { return f.syncDevice(d) }, func() error {
		// After syncfs, check for write-back errors, which the kernel reports per file.
		return f.withFD(func(fd int) error { return unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE) })
	})
}

func (f osFile) syncDevice(d *deviceSyncer) error {
	if err := d.syncAndBackOffIfSlow(func() error { return f.withFD(unix.Syncfs) }); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// syncOpenDir makes a directory's entries durable, sharing a syncfs if many syncs are waiting.
func syncOpenDir(d *os.File) error {
	f := osFile{d}
	var on *deviceSyncer
	if err := f.withFD(func(fd int) error {
		on = deviceSyncerForFD(fd)
		return nil
	}); err != nil {
		return err
	}
	return on.beginSync(d.Sync, func() error { return f.syncDevice(on) }, nil)()
}
