package damage

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// These tests damage each file of a stopped DataNode, one at a time. The DataNode must start, or
// name a remedy. They follow that remedy, and compare the blocks with what was written.

// volumeBlockLengths lists the blocks that the sweeps write. Block 3 is too large for the
// write-ahead log, and volumeOpenBlock stays open.
var volumeBlockLengths = map[dfs.BlockID]int{1: 3000, 2: 700, 3: 300_000, volumeOpenBlock: 1900}

const (
	volumeOpenBlock  = 4
	volumeSectorSize = 4096
)

var (
	volumeWatermark = blockstore.Watermark{Epoch: 3, TxIDEpoch: 3, TxID: 9}
	volumeDamages   = []string{"missing", "empty", "half", "zeros", "junk", "unreadable"}
	volumeAdvice    = regexp.MustCompile(`move (\S+) to (\S+) and restart the DataNode`)
)

// volumeTrial is one way to damage one file of a stopped DataNode.
type volumeTrial struct {
	image              diskImage
	stop, file, damage string
}

// openVolumes opens a block store that, as by default, needs only one of its volumes.
func openVolumes(disk vfs.FS, dirs ...string) (*blockstore.Store, error) {
	cfg := blockstore.Config{FS: disk, Cluster: pool, FailedVolumesTolerated: -1}
	for _, dir := range dirs {
		cfg.Volumes = append(cfg.Volumes, blockstore.VolumeConfig{Dir: dir})
	}
	return blockstore.Open(cfg)
}

// populateVolumes writes the blocks, and the other files that a running DataNode keeps.
func populateVolumes(t *testing.T, s *blockstore.Store) {
	require.NoError(t, s.SetWatermark(volumeWatermark))
	storage := s.Volumes()[0].Storage
	require.NoError(t, s.Scrubber(storage).SaveCursor(blockstore.ScrubCursor{Done: 1, End: 3}))

	for _, id := range slices.Sorted(maps.Keys(volumeBlockLengths)) {
		w, err := s.Create(blockstore.CreateOptions{Block: dfs.Block{ID: id, GenStamp: 10}, Storage: storage})
		require.NoError(t, err)
		writeChecksummedChunks(t, w, blockContents(id, volumeBlockLengths[id]), 0)
		if id == volumeOpenBlock {
			require.NoError(t, w.Sync())
			continue
		}
		_, err = w.Finalize()
		require.NoError(t, err)
		require.NoError(t, w.Close())
	}
}

// recordVolumeImages returns the files of dirs after each way to stop a DataNode. start runs it, and
// returns the function that stops it cleanly.
func recordVolumeImages(t *testing.T, dirs []string, start func(*testing.T, vfs.FS) (stop func())) map[string]diskImage {
	images := map[string]diskImage{}
	synctest.Test(t, func(t *testing.T) { // time stands still, so no checkpoint empties the log
		mem := vfs.NewMem()
		stop := start(t, mem)
		synctest.Wait()
		images["power failure"] = readDiskImage(t, mem.CrashClone(vfs.Choice{}), dirs...)
		images["kill"] = readDiskImage(t, mem, dirs...)
		stop()
		images["clean stop"] = readDiskImage(t, mem, dirs...)
	})
	return images
}

// runVolumeTrials calls check for each damage of each file below dir. The short form takes every
// seventh trial, which is a different damage for each file.
func runVolumeTrials(t *testing.T, images map[string]diskImage, dir string, check func(*testing.T, volumeTrial)) {
	var trials []volumeTrial
	for _, stop := range slices.Sorted(maps.Keys(images)) {
		for _, file := range slices.Sorted(maps.Keys(images[stop])) {
			if !strings.HasPrefix(file, dir+"/") || strings.HasSuffix(file, "/") {
				continue
			}
			for _, damage := range volumeDamages {
				trials = append(trials, volumeTrial{images[stop], stop, file, damage})
			}
		}
	}

	require.NotEmpty(t, trials)
	for i := 0; i < len(trials); i += long.CaseCount(7, 1) {
		trial := trials[i]
		t.Run(fmt.Sprint(trial.stop, ",", trial.file, ",", trial.damage), func(t *testing.T) { check(t, trial) })
	}
}

// createDamagedDisk returns a disk with the trial's files, one of which is damaged.
func (trial volumeTrial) createDamagedDisk(t *testing.T) vfs.FS {
	image := maps.Clone(trial.image)
	contents := bytes.Clone(image[trial.file])
	used := len(bytes.TrimRight(contents, "\x00")) // damage to padding would show nothing
	middle := contents[used/2 : min(used, used/2+32)]
	image[trial.file] = contents

	switch trial.damage {
	case "missing":
		delete(image, trial.file)
	case "empty":
		image[trial.file] = nil
	case "half":
		image[trial.file] = contents[:used/2]
	case "zeros":
		clear(middle)
	case "junk":
		copy(middle, blockContents(99, len(middle)))
	case "unreadable":
		if len(contents) > 0 {
			return spoilVolumeSector(image.toMemFS(t), trial.file)
		}
	}
	return image.toMemFS(t)
}

// spoilVolumeSector makes the first sector of a file bad. As on a real disk, it can be neither read
// nor partly written, until it is overwritten as a whole or the file leaves its name.
func spoilVolumeSector(disk vfs.FS, file string) vfs.FS {
	var isGone atomic.Bool
	faults := faultfs.New(disk)
	faults.SetHook(func(op faultfs.Op) faultfs.Fault {
		if isGone.Load() || (op.Name != file && op.To != file) {
			return faultfs.Fault{}
		}

		isOverwritten := op.Kind == faultfs.Write && op.Off == 0 && op.Len >= volumeSectorSize
		isEmptied := op.Kind == faultfs.Truncate && op.Off == 0
		switch {
		case op.Kind == faultfs.Rename, op.Kind == faultfs.Remove, isOverwritten, isEmptied:
			isGone.Store(true)
		case (op.Kind == faultfs.Read || op.Kind == faultfs.Write) && op.Off < volumeSectorSize:
			return faultfs.Fault{Err: &fs.PathError{Op: string(op.Kind), Path: file, Err: syscall.EIO}}
		}
		return faultfs.Fault{}
	})
	return faults
}

// openVolumesFollowingAdvice opens the volumes. If one fails, it does what the error says, once.
func openVolumesFollowingAdvice(t *testing.T, disk vfs.FS, damagedFile string, dirs ...string) *blockstore.Store {
	s, err := openVolumes(disk, dirs...)
	if err == nil {
		if err = s.Volumes()[0].Err; err == nil {
			return s
		}
		require.NoError(t, s.Close())
	}

	require.Regexp(t, `^[ -~]+$`, err.Error(), "the error must be one line of text")
	advice := volumeAdvice.FindStringSubmatch(err.Error())
	require.NotNil(t, advice, "no remedy in: %v", err)
	require.Equal(t, damagedFile, advice[1])
	require.NoError(t, disk.Rename(advice[1], advice[2]))

	s, err = openVolumes(disk, dirs...)
	require.NoError(t, err)
	require.NoError(t, s.Volumes()[0].Err)
	_, err = disk.Stat(advice[2])
	require.NoError(t, err, "the damaged file must be kept")
	return s
}

// requireVolumeBlocks checks that every block is intact, or unreadable if mayBeLost allows that.
func requireVolumeBlocks(t *testing.T, s *blockstore.Store, mayBeLost func(dfs.BlockID) bool) {
	for id, length := range volumeBlockLengths {
		got, err := readBlock(s, dfs.Block{ID: id, GenStamp: 10, Length: int64(length)})
		if err != nil && mayBeLost(id) {
			continue
		}
		require.NoError(t, err, "%v", id)
		require.True(t, bytes.Equal(blockContents(id, length), got), "%v has wrong bytes", id)
	}
}

// isOnlyCopyOf reports whether the damaged file alone may have held a part of the block.
func (trial volumeTrial) isOnlyCopyOf(id dfs.BlockID) bool {
	base := path.Base(trial.file)
	if strings.HasPrefix(base, "wal_") {
		isLogged := bytes.Contains(trial.image[trial.file], blockContents(id, volumeBlockLengths[id]))
		return isLogged && trial.stop == "power failure"
	}
	return strings.HasPrefix(base, id.String())
}

func TestOneBadFileOfAVolumeLeavesAWayOut(t *testing.T) {
	for _, dirs := range [][]string{{"/v"}, {"/v", "/w"}} {
		var uuid string
		images := recordVolumeImages(t, dirs, func(t *testing.T, disk vfs.FS) func() {
			s, err := openVolumes(disk, dirs...)
			require.NoError(t, err)
			s.EnableWAL(64 << 10)
			populateVolumes(t, s)
			uuid = s.UUID()
			return func() { require.NoError(t, s.Close()) }
		})

		t.Run(fmt.Sprint(len(dirs), " volumes"), func(t *testing.T) {
			runVolumeTrials(t, images, "/v", func(t *testing.T, trial volumeTrial) {
				disk := trial.createDamagedDisk(t)
				s := openVolumesFollowingAdvice(t, disk, trial.file, dirs...)
				requireVolumeBlocks(t, s, trial.isOnlyCopyOf)
				if len(dirs) > 1 || trial.file != "/v/current/VERSION" {
					require.Equal(t, uuid, s.UUID())
				}
				if len(dirs) > 1 || trial.file != "/v/current/served" {
					mark, _ := s.Watermark() // the error names a damaged copy
					require.Equal(t, volumeWatermark, mark)
				}
				require.NoError(t, s.Close())

				// The repair lasts.
				again, err := openVolumes(disk, dirs...)
				require.NoError(t, err)
				require.Equal(t, s.UUID(), again.UUID())
				requireVolumeBlocks(t, again, trial.isOnlyCopyOf)
				require.NoError(t, again.Close())
			})
		})
	}
}

// checkArrayBlocks opens the array, restores its redundancy if repair is set, and reads every block.
func checkArrayBlocks(t *testing.T, disk vfs.FS, repair bool) {
	a, err := openRAID5Array(disk, new(eventRecorder))
	require.NoError(t, err)
	s, err := openVolumes(a, "/v")
	require.NoError(t, err)
	requireVolumeBlocks(t, s, func(dfs.BlockID) bool { return false })
	require.NoError(t, s.Close())

	if repair {
		require.NoError(t, a.WaitRebuild(t.Context()))
		if a.Status().Degraded { // fs status then advises -raidReplace with the same directory
			require.NoError(t, a.Replace("/m0", "/m0"))
			require.NoError(t, a.WaitRebuild(t.Context()))
		}
		report, err := a.Verify(t.Context())
		require.NoError(t, err)
		require.Empty(t, report.Corrupt)
		require.False(t, a.Status().Degraded, "%+v", a.Status().Members)
	}
	require.NoError(t, a.Close())
}

// An array loses nothing, and afterwards survives the loss of another disk.
func TestOneBadFileOfAnArrayDiskLosesNothing(t *testing.T) {
	images := recordVolumeImages(t, diskDirs, func(t *testing.T, disk vfs.FS) func() {
		a, err := openRAID5Array(disk, new(eventRecorder))
		require.NoError(t, err)
		s, err := openVolumes(a, "/v")
		require.NoError(t, err)
		populateVolumes(t, s)
		return func() {
			require.NoError(t, s.Close())
			require.NoError(t, a.Close())
		}
	})

	runVolumeTrials(t, images, "/m0", func(t *testing.T, trial volumeTrial) {
		disk := trial.createDamagedDisk(t)
		checkArrayBlocks(t, disk, true)
		require.NoError(t, disk.Rename("/m1", "/unplugged"))
		checkArrayBlocks(t, disk, false)
	})
}

func TestArrayDisksAreNotFormattedAsVolumes(t *testing.T) {
	disk := vfs.NewMem()
	a, err := openRAID5Array(disk, new(eventRecorder))
	require.NoError(t, err)
	require.NoError(t, a.Close())
	before := readDiskImage(t, disk, diskDirs...)

	_, err = openVolumes(disk, diskDirs...)
	require.ErrorContains(t, err, "/m0 is a disk of a RAID-5 array")
	require.ErrorContains(t, err, "raid5:")
	require.Equal(t, before, readDiskImage(t, disk, diskDirs...))
}
