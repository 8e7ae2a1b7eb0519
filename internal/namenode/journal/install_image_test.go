package journal

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// An incoming image is synced in pieces. A failed sync may lose data even if a later one succeeds,
// so the image is rejected without a retry.
func TestReceivedImageIsRejectedAfterFailedSync(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/x"))
	r := mustOpenReplicatedLog(t, faults, newListMachine(), "/x")
	lost, syncs := errors.New("the disk has lost it"), new(atomic.Int64)
	faults.SetHook(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.Sync && strings.Contains(op.Name, "fsimage_") && syncs.Add(1) == 1 {
			f.Err = lost
		}
		return f
	})
	in, err := r.ReceiveImage()
	require.NoError(t, err)
	piece := make([]byte, imageSyncBytes/4)
	for range 5 {
		_, err := in.Write(piece)
		require.NoError(t, err)
	}
	require.ErrorIs(t, in.Install(1, 1), lost)
	require.EqualValues(t, 1, syncs.Load())
	require.NoError(t, r.Close())
}

func TestEveryFailedSyncOfReceivedImageIsReported(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/x"))
	r := mustOpenReplicatedLog(t, faults, newListMachine(), "/x")
	before := listFiles(t, faults, "/x")
	faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Sync }))
	abandoned, err := r.ReceiveImage()
	require.NoError(t, err)
	require.NoError(t, abandoned.file.Close())
	in, err := r.ReceiveImage()
	require.NoError(t, err, "an abandoned transfer does not block the next")
	piece := make([]byte, imageSyncBytes)
	_, err = in.Write(piece)
	require.NoError(t, err)
	_, err = in.Write(piece)
	require.ErrorIs(t, err, syscall.EIO)
	require.EqualValues(t, 2*imageSyncBytes, in.Size())
	require.ErrorIs(t, in.Cancel(), syscall.EIO)
	faults.SetHook(nil)
	require.Equal(t, before, listFiles(t, faults, "/x"))
	require.NoError(t, r.Close())
}

// After an install, each directory in service holds only the new image and the new log, according
// to its role. One that could not take the image is out of service.
func TestInstallReplacesTheFilesOfEveryDir(t *testing.T) {
	image, pos, numbers := buildImageToInstall(t, 3)
	disk := vfs.NewMem()
	imageDirs, editsDirs := []string{"/a", "/images", "/broken", "/b"}, []string{"/a", "/b", "/broken", "/edits"}
	formatImageAndEditsDirs(t, disk, imageDirs, editsDirs)
	faults, m := faultfs.New(disk), newListMachine()
	r, err := OpenReplicatedLog(background, separateEditsDirOptions(faults, m, imageDirs, editsDirs))
	require.NoError(t, err)
	require.NoError(t, r.Append(newRecordsEntry(1, 1, 1)))
	_, err = r.Roll(background)
	require.NoError(t, err)
	require.NoError(t, r.Append(newRecordsEntry(2, 1, 2)))
	requireEntriesOnDisk(t, r, newRecordsEntry(2, 1, 2))
	faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, "/broken/current/.fsimage_") }))

	wrongIndex := pos
	wrongIndex.Index++
	require.ErrorContains(t, installImage(r, image, wrongIndex), "was sent as entry")
	require.NoError(t, installImage(r, image, pos))
	require.Equal(t, numbers, m.list)
	require.False(t, r.Stats().Dirs[2].Alive)
	newImage := []string{fsimage.ImageFileName(pos.TxID)}
	newLog := []string{editlog.InProgressSegmentName(pos.TxID + 1)}
	for dir, want := range map[string][2][]string{"/a": {newImage, newLog}, "/b": {newImage, newLog}, "/images": {newImage}, "/edits": {1: newLog}} {
		images, segments := listImagesAndSegments(t, disk, dir)
		require.Equal(t, want, [2][]string{images, segments}, dir)
	}
	require.Contains(t, listFiles(t, disk, "/edits"), editlog.InProgressSegmentName(2)+staleSuffix)
	_, err = r.Entry(2)
	require.Equal(t, ErrNoEntry, err)
	require.NoError(t, r.Close())
}

// A leader whose newest image is corrupt saves another, even if no edit has followed. An image that
// it merely can't read stays in place. The term of an image's entry remains known without the log.
func TestFreshImageReplacesOnlyACorruptOne(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	faults := faultfs.New(disk)
	r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a")
	for i := range uint64(3) {
		appendAndApply(t, r, newRecordsEntry(at+1+i, 2+i, i))
		mustCheckpoint(t, &r.store)
	}
	requireEntriesOnDisk(t, r, Entry{Entry: editlog.Entry{Index: at + 2, Term: 3}})
	name := fsimage.ImageFileName(3)
	faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Read }))
	require.NoError(t, r.SaveFreshImage(background))
	require.NotContains(t, listFiles(t, disk, "/a"), name+corruptSuffix)
	faults.SetHook(nil)

	for _, offset := range []int64{0, 20} { // the magic number, and a chunk
		corruptByte(t, disk, "/a/current/"+name, offset)
		require.NoError(t, r.SaveFreshImage(background))
		require.NoError(t, verifyImage(disk, "/a/current", name, cluster))
		require.NoError(t, disk.Remove("/a/current/"+name+corruptSuffix))
	}
	require.NoError(t, r.Close())
}

// The old log is discarded only once the received image is durable under its name.
func TestFailedInstallKeepsTheLog(t *testing.T) {
	image, pos, _ := buildImageToInstall(t, 3)
	for _, kind := range []faultfs.Kind{faultfs.Sync, faultfs.Close, faultfs.Rename, faultfs.SyncDir} {
		faults := faultfs.New(newFormattedFS(t, "/a"))
		r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a")
		require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1)))
		var failed atomic.Bool
		faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == kind && !failed.Swap(true) }))
		require.ErrorIs(t, installImage(r, image, pos), syscall.EIO, kind)
		require.NoError(t, r.Append(newRecordsEntry(at+2, 1, 2)), kind)
		require.NoError(t, r.Close())
	}
}
