package blockstore

import (
	"math"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// A volume that is new, or was unplugged for a while, does not lower the watermark.
func TestWatermarkIsTheHighestOfAllVolumes(t *testing.T) {
	dirs := []string{"/a", "/b", "/c"}
	newest := Watermark{Epoch: 8, TxIDEpoch: 7, TxID: 200}
	for _, dir := range dirs {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		s := openTestStore(t, testConfig(faults, dirs...))
		require.NoError(t, s.SetWatermark(Watermark{Epoch: 6, TxIDEpoch: 5, TxID: 100}))
		isElsewhere := func(op faultfs.Op) bool { return !faultfs.MatchOpsUnderDir(dir)(op) }
		faults.SetHook(faultfs.FailOn(syscall.EIO, isElsewhere))
		require.NoError(t, s.SetWatermark(newest), "one volume is enough")

		s = openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/a", "/b", "/c", "/new"))
		got, err := s.Watermark()
		require.NoError(t, err)
		require.Equal(t, newest, got, dir)
	}
}

// The first process fails between the rename and the sync of the directory.
func TestWatermarkThatWasReadSurvivesPowerFailure(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	s := openTestStore(t, testConfig(faults, "/a"))
	want := Watermark{Epoch: 8}
	faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		return op.Kind == faultfs.SyncDir
	}))
	require.Error(t, s.SetWatermark(want))
	_ = s.Close() // its syncs fail too

	for range 2 {
		got, err := openTestStore(t, testConfig(disk, "/a")).Watermark()
		require.NoError(t, err)
		require.Equal(t, want, got)
		disk = disk.CrashClone(vfs.Choice{})
	}
}

// failCreates makes a disk refuse new files, as a full one does. It passes other operations to next.
func failCreates(next func(faultfs.Op) faultfs.Fault) func(faultfs.Op) faultfs.Fault {
	return func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.Create {
			return faultfs.Fault{Err: syscall.ENOSPC}
		}
		return next(op)
	}
}

func TestWatermarkIsSavedOnFullDisk(t *testing.T) {
	want := Watermark{Epoch: math.MaxUint64, TxIDEpoch: 1 << 40, TxID: 1000}
	for _, syncFails := range []bool{false, true} {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		s := openTestStore(t, testConfig(faults, "/a"))
		require.NoError(t, s.SetWatermark(Watermark{Epoch: 1}))
		faults.SetHook(failCreates(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return syncFails && op.Kind == faultfs.Sync
		})))

		if err := s.SetWatermark(want); syncFails { // like a kill before the sync
			require.ErrorIs(t, err, syscall.EIO)
			_ = s.Close() // its syncs fail too
			got, err := openTestStore(t, testConfig(disk, "/a")).Watermark()
			require.NoError(t, err)
			require.Equal(t, want, got)
		} else {
			require.NoError(t, err)
		}

		got, err := openTestStore(t, testConfig(disk.CrashClone(vfs.Choice{}), "/a")).Watermark()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestEpochIsSavedOnFullArray(t *testing.T) {
	open := func(disk vfs.FS) *Store {
		a, err := array.Open(threeDiskRAID5Config(disk))
		require.NoError(t, err)
		t.Cleanup(func() { _ = a.Close() }) // the disks may be full
		return openTestStore(t, testConfig(a, "/v"))
	}
	disk := vfs.NewMem()
	s := open(disk)
	require.NoError(t, s.SetWatermark(Watermark{Epoch: 1}))

	for epoch := uint64(2); epoch <= 4; epoch++ {
		u, err := disk.Usage("/")
		require.NoError(t, err)
		disk.SetCapacity(u.Capacity - u.Free)
		require.ErrorIs(t, s.SetWatermark(Watermark{Epoch: epoch - 1, TxID: 7}), syscall.ENOSPC,
			"the reserve is for epochs only")

		want := Watermark{Epoch: epoch, TxIDEpoch: epoch - 1, TxID: 7}
		require.NoError(t, s.SetWatermark(want))
		restarted := disk.CrashClone(vfs.Choice{})
		restarted.SetCapacity(0)
		got, err := open(restarted).Watermark()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// A power failure could keep the new bytes with the old size.
func TestWatermarkOfAnotherSizeIsNotOverwritten(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/a"))
	v := s.volumes()[0]
	unpadded := javaProperties{"layoutVersion": layoutVersion, "epoch": "5", "toldEpoch": "5", "txid": "9"}
	unpadded["checksum"] = unpadded.computeCRC32C()
	require.NoError(t, v.writeProperties(v.epochAndTxIDFilePath(), unpadded))

	faults.SetHook(failCreates(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{} }))
	require.ErrorIs(t, s.SetWatermark(Watermark{Epoch: 6}), syscall.ENOSPC)
	got, err := s.Watermark()
	require.NoError(t, err)
	require.Equal(t, Watermark{Epoch: 5, TxIDEpoch: 5, TxID: 9}, got)
}

func TestCorruptWatermarkIsReportedAndIgnored(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/a", "/b"))
	want := Watermark{Epoch: 8, TxIDEpoch: 7, TxID: 200}
	for _, v := range s.volumes() {
		require.NoError(t, s.SetWatermark(want))
		corrupt := want.toJavaProperties(s.cfg.Cluster.PoolID)
		corrupt["epoch"] = "9"
		require.NoError(t, v.writeProperties(v.epochAndTxIDFilePath(), corrupt))
		got, err := s.Watermark()
		require.ErrorContains(t, err, "checksum mismatch")
		require.Equal(t, want, got)
	}
}

func TestSetWatermarkFailsUnlessAVolumeStoresIt(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	s := openTestStore(t, testConfig(faults, "/a", "/b"))
	faults.SetHook(faultfs.FailOn(syscall.EIO, func(faultfs.Op) bool { return true }))
	require.ErrorIs(t, s.SetWatermark(Watermark{Epoch: 1}), syscall.EIO)
	for _, v := range s.volumes() {
		s.failVolume(v, syscall.EIO)
	}
	require.ErrorIs(t, s.SetWatermark(Watermark{Epoch: 1}), syscall.EIO)
}
