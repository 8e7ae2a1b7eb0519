package journal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"testing"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/namecopy"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// restoreAndLoad restores the copy on one disk into /a on another, and returns the resulting edits.
func restoreAndLoad(t *testing.T, copyDisk, nameDisk vfs.FS, what string) (Restored, []uint64) {
	t.Helper()
	restored, err := restoreCopy(copyDisk, nameDisk, "/a")
	require.NoError(t, err, what)
	edits, err := loadEdits(nameDisk, "/a")
	require.NoError(t, err, what)
	require.Len(t, edits, int(restored.TxID), what)
	return restored, edits
}

func TestRestoreKeepsTheCopyAndLaterEditsOfItsHistory(t *testing.T) {
	states := recordForkedStates(t)
	for _, copied := range states {
		copyDisk := newDiskWithCopy(t, copied)
		for _, old := range states {
			pair := fmt.Sprintf("copy of %s, name directory at %s", copied.name, old.name)
			disk := cloneDiskAfterKill(old.disk)
			_, edits := restoreAndLoad(t, copyDisk, disk, pair)

			if hasPrefix(old.edits, copied.edits) {
				require.Equal(t, old.edits, edits, pair)
			} else {
				require.Equal(t, copied.edits, edits, pair)
			}

			require.NoError(t, disk.MkdirAll("/b"))
			require.NoError(t, disk.Rename("/a/discarded.1", "/b/current"), pair)
			kept, err := loadEdits(disk, "/b")
			require.NoError(t, err, pair)
			require.Equal(t, old.edits, kept, "the old directory is intact; "+pair)
		}
	}
}

func TestRestoreKeepsEventAndUndoFilesOnlyOfItsOwnHistory(t *testing.T) {
	derivedDirs := []string{path.Join("/a", EventDir), path.Join("/a", UndoDir)}
	states := recordForkedStates(t)
	for _, copied := range states {
		copyDisk := newDiskWithCopy(t, copied)
		for _, old := range states {
			pair := fmt.Sprintf("copy of %s, name directory at %s", copied.name, old.name)
			disk := cloneDiskAfterKill(old.disk)
			for _, dir := range derivedDirs {
				require.NoError(t, disk.MkdirAll(dir))
				require.NoError(t, disk.Publish(path.Join(dir, "records"), func(io.Writer) error { return nil }))
			}

			restoreAndLoad(t, copyDisk, disk, pair)

			isSameHistory := hasPrefix(old.edits, copied.edits) || hasPrefix(copied.edits, old.edits)
			for _, dir := range derivedDirs {
				files, err := disk.ReadDir(dir)
				require.NoError(t, err, pair)
				require.Equal(t, isSameHistory, len(files) > 0, "%s: %s", pair, dir)
			}
		}
	}
}

func TestRestoreOfCorruptDirLosesNothingThatEitherSideHas(t *testing.T) {
	states := recordSourceStates(t)
	for i, copied := range states {
		copyDisk := newDiskWithCopy(t, copied)
		for _, old := range states[i:] {
			forEachCorruption(t, old.disk, "/a/current", old.listing, func(disk *vfs.Mem, where string) {
				pair := fmt.Sprintf("copy of %s, name directory at %s with %s", copied.name, old.name, where)
				report, err := Inspect(disk, []string{"/a"})
				require.NoError(t, err, pair)
				readable := report.LastDurable
				if !report.Recoverable {
					readable = 0
				}
				if len(report.Choices) > 0 {
					readable = report.Choices[0].plan.last
				}

				restored, edits := restoreAndLoad(t, copyDisk, disk, pair)
				require.True(t, hasPrefix(old.edits, edits), pair)
				require.GreaterOrEqual(t, restored.TxID, max(copied.listing.TxID, readable), pair)
				if restored.TxID < old.listing.TxID {
					require.Equal(t, old.listing.TxID, restored.LastDurable, "the loss is reported; "+pair)
				}
			})
		}
	}
}

// Neither side alone has the last edit: the copy lacks it, and in the name directory it follows a
// fault of the same segment.
func TestRestoreJoinsCopyAndDirWithinOneSegment(t *testing.T) {
	states := recordSourceStates(t)
	copied, old := states[7], states[8]
	segment := path.Join("/a/current", old.listing.Segments[len(old.listing.Segments)-1].Name)
	faults := map[string]func(*vfs.Mem){
		"corrupt header":      func(disk *vfs.Mem) { corruptByte(t, disk, segment, 20) },
		"corrupt first batch": func(disk *vfs.Mem) { corruptByte(t, disk, segment, 512+20) },
		"no image":            func(disk *vfs.Mem) { require.NoError(t, disk.Remove("/a/current/"+old.listing.Image.Name)) },
		"no watermark":        func(disk *vfs.Mem) { require.NoError(t, disk.Remove("/a/current/watermark")) },
		"no VERSION":          func(disk *vfs.Mem) { require.NoError(t, disk.Remove("/a/current/VERSION")) },
	}

	for name, inject := range faults {
		disk := cloneDiskAfterKill(old.disk)
		inject(disk)
		_, edits := restoreAndLoad(t, newDiskWithCopy(t, copied), disk, name)
		require.Equal(t, old.edits, edits, name)
	}
}

func TestInterruptedRestoreCanBeRepeated(t *testing.T) {
	states := recordSourceStates(t)
	copied, old := states[7], states[11]
	copyDisk := newDiskWithCopy(t, copied)
	oldFiles := listFiles(t, old.disk, "/a")
	restore := func(disk vfs.FS) error {
		_, err := restoreCopy(copyDisk, disk, "/a", "/b")
		return unwrapPowerOffError(err)
	}

	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		isRestored := false
		return powercut.Scenario{
			Setup: func(disk vfs.FS) error {
				for _, dir := range []string{"/a/current", "/b/current"} {
					require.NoError(t, disk.MkdirAll(dir))
					for _, name := range oldFiles {
						content, err := vfs.ReadFile(old.disk, "/a/current/"+name, 1<<20)
						require.NoError(t, err)
						writeFile(t, disk, path.Join(dir, name), content)
					}
					corruptByte(t, disk, path.Join(dir, editlog.FinalizedSegmentName(4, 6)), 0)
				}
				return nil
			},
			Run: func(disk vfs.FS) error {
				err := restore(disk)
				isRestored = err == nil
				return err
			},
			Check: func(disk vfs.FS) error {
				if !isRestored {
					if err := restore(disk); err != nil {
						return err
					}
				}
				if edits, err := loadEdits(disk, "/a", "/b"); err != nil || !slices.Equal(edits, old.edits) {
					return errors.Join(err, fmt.Errorf("the restore has %v, not %v", edits, old.edits))
				}
				return nil
			},
		}
	})
}

func TestRestoreFillsMissingAndReformattedDirs(t *testing.T) {
	states := recordSourceStates(t)
	copied := states[len(states)-1]
	copyDisk := newDiskWithCopy(t, copied)

	for _, dirs := range [][]string{{"/a"}, {"/a", "/b"}, {"/a", "/edits"}} {
		for _, isReformatted := range []bool{false, true} {
			disk := vfs.NewMem()
			if isReformatted {
				other := dfs.ClusterInfo{ClusterID: "CID-b", PoolID: "BP-b", NamespaceID: 2}
				require.NoError(t, Format(disk, dirs, other, false))
			}

			_, err := restoreCopy(copyDisk, disk, dirs...)
			require.NoError(t, err, dirs)
			for range 2 { // the second start depends on what the first has filled in
				edits, err := loadEdits(disk, dirs...)
				require.NoError(t, err, dirs)
				require.Equal(t, copied.edits, edits, dirs)
			}
			require.Equal(t, isReformatted, len(ListDiscarded(disk, dirs)) == len(dirs))
		}
	}
}

func TestRestoreExceedsFloorsAndEpochsOfAnyHistory(t *testing.T) {
	states := recordForkedStates(t)
	copied, diverged := *states[8], states[len(sourceScript)+1]
	copied.listing = new(*copied.listing)
	copied.listing.BlockIDFloor, copied.listing.GenStampFloor = 700, 10

	disk := cloneDiskAfterKill(diverged.disk)
	mark, err := readLogWatermarkFile(disk, "/a/current", cluster)
	require.NoError(t, err)
	mark.floors = Floors{BlockID: 20, GenStamp: 900}
	require.NoError(t, createLogWatermarkFile(disk, "/a/current", cluster, mark))

	_, err = restoreCopy(newDiskWithCopy(t, &copied), disk, "/a")
	require.NoError(t, err)
	mark, err = readLogWatermarkFile(disk, "/a/current", cluster)
	require.NoError(t, err)
	require.Equal(t, Floors{BlockID: 700, GenStamp: 900}, mark.floors)
	require.Greater(t, mark.lastEpoch(), diverged.listing.LastEpoch())
}

func TestFailedRestoreChangesNothing(t *testing.T) {
	states := recordSourceStates(t)
	copyDisk := newDiskWithCopy(t, states[8])
	run := startSourceRun(t, cloneDiskAfterKill(states[2].disk), 100)

	_, err := restoreCopy(copyDisk, run.disk, "/a")
	require.ErrorAs(t, err, new(*DirLockedError))

	listing, err := namecopy.Dir{FS: copyDisk, Path: copyPath}.Describe()
	require.NoError(t, err)
	forEachCorruption(t, copyDisk, copyPath, listing, func(corrupt *vfs.Mem, where string) {
		disk := cloneDiskAfterKill(states[2].disk)
		_, err := restoreCopy(corrupt, disk, "/a")
		require.ErrorAs(t, err, new(*FetchError), where)

		edits, err := loadEdits(disk, "/a")
		require.NoError(t, err, where)
		require.Equal(t, states[2].edits, edits, where)
	})
}
