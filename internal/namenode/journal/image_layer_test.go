package journal

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namecopy"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

// These tests run on directories from a container image, which cannot be renamed.

const layerCopyPath = "/pool/" + namecopy.DirName

func newImageLayer(disk vfs.FS) vfs.FS {
	return faultfs.NewOverlay(disk, "/a/current", "/b/current", layerCopyPath)
}

// dirContents holds the contents of a directory's files by their names.
type dirContents map[string]string

func readDirContents(t *testing.T, disk vfs.FS, dir string) dirContents {
	contents := dirContents{}
	entries, _ := disk.ReadDir(dir) // a missing directory has no files
	for _, entry := range entries {
		content, err := vfs.ReadFile(disk, path.Join(dir, entry.Name), 1<<24)
		require.NoError(t, err)
		contents[entry.Name] = string(content)
	}
	return contents
}

func (c dirContents) writeTo(t *testing.T, disk vfs.FS, dir string) {
	require.NoError(t, disk.MkdirAll(dir))
	for _, name := range slices.Sorted(maps.Keys(c)) {
		writeFile(t, disk, path.Join(dir, name), []byte(c[name]))
	}
}

// checkNotSplit returns an error unless the old files are all in the name directory's "current", or
// all in each discarded directory. In the second case, no part of them may count as a namespace.
func (c dirContents) checkNotSplit(t *testing.T, disk vfs.FS, dir string) error {
	discarded := ListDiscarded(disk, []string{dir})
	for _, aside := range discarded {
		if !maps.Equal(readDirContents(t, disk, aside), c) {
			return fmt.Errorf("%s is incomplete", aside)
		}
	}

	d := newNameDir(dir, roleImagesAndLog)
	if maps.Equal(readDirContents(t, disk, d.cur), c) {
		return nil
	}
	if len(discarded) == 0 {
		return fmt.Errorf("the old files of %s are lost", dir)
	}

	isUnformatted, err := NeedsFormat(disk, []string{dir}, nil)
	if isUnformatted || err != nil {
		return err
	}
	_, err = loadEdits(cloneDiskAfterKill(disk.(*vfs.Mem)), dir) // only the new namespace is left
	return err
}

func TestInterruptedRestoreInImageLayerLosesNothing(t *testing.T) {
	states := recordSourceStates(t)
	copied, old := states[7], states[11]
	copyDisk := newDiskWithCopy(t, copied)
	dirs := []string{"/a", "/b"}
	restore := func(disk vfs.FS) error {
		_, err := restoreCopy(copyDisk, newImageLayer(disk), dirs...)
		return unwrapPowerOffError(err)
	}

	// This is what a container does when it starts again.
	formatIfEmpty := func(disk vfs.FS) error {
		if isEmpty, err := NeedsFormat(disk, dirs, nil); !isEmpty {
			return err
		}
		return Format(newImageLayer(disk), dirs, dfs.ClusterInfo{ClusterID: "CID-new"}, false)
	}

	for name, c := range map[string]struct {
		lostFile  string
		meanwhile func(vfs.FS) error
	}{
		"repeated":           {"", func(vfs.FS) error { return nil }},
		"without VERSION":    {versionFile, func(vfs.FS) error { return nil }},
		"formatted if empty": {"", formatIfEmpty},
	} {
		files := readDirContents(t, old.disk, "/a/current")
		delete(files, c.lostFile)
		scenario := powercut.Scenario{
			Setup: func(disk vfs.FS) error {
				files.writeTo(t, disk, "/a/current")
				files.writeTo(t, disk, "/b/current")
				return nil
			},
			Run: restore,
			Check: func(disk vfs.FS) error {
				// Publishing the marker in place of a lost VERSION may leave a temporary file.
				for _, dir := range dirs {
					_ = vfs.RemoveStaleTempFiles(disk, path.Join(dir, currentDir), copyingFile)
					if err := files.checkNotSplit(t, disk, dir); err != nil {
						return err
					}
				}

				if err := errors.Join(c.meanwhile(disk), restore(disk)); err != nil {
					return err
				}
				if edits, err := loadEdits(disk, dirs...); err != nil || !slices.Equal(edits, old.edits) {
					return errors.Join(err, fmt.Errorf("the restore has %v, not %v", edits, old.edits))
				}
				return nil
			},
		}
		t.Run(name, func(t *testing.T) {
			powercut.ForEachCrashPoint(t, func() powercut.Scenario { return scenario })
		})
	}
}

func TestInterruptedFormatInImageLayerKeepsTheOldNamespaceWhole(t *testing.T) {
	files := readDirContents(t, recordSourceStates(t)[11].disk, "/a/current")
	format := func(disk vfs.FS) error {
		return unwrapPowerOffError(Format(newImageLayer(disk), []string{"/a"}, cluster, true))
	}

	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		return powercut.Scenario{
			Setup: func(disk vfs.FS) error {
				files.writeTo(t, disk, "/a/current")
				return nil
			},
			Run: format,
			Check: func(disk vfs.FS) error {
				err := errors.Join(files.checkNotSplit(t, disk, "/a"), format(disk), files.checkNotSplit(t, disk, "/a"))
				if err != nil {
					return err
				}
				if edits, err := loadEdits(disk, "/a"); err != nil || len(edits) > 0 {
					return errors.Join(err, fmt.Errorf("the new namespace has the edits %v", edits))
				}
				return nil
			},
		}
	})
}

func TestInterruptedSetAsideInImageLayerKeepsTheCopyWhole(t *testing.T) {
	copyDisk := newDiskWithCopy(t, recordSourceStates(t)[11])
	files := readDirContents(t, copyDisk, copyPath)
	setAside := func(disk vfs.FS) error {
		_, err := namecopy.Dir{FS: newImageLayer(disk), Path: layerCopyPath}.SetAside(time.UnixMilli(1))
		return err
	}

	// Only the old directory may be unfinished, and only after another has all files.
	checkCopies := func(disk vfs.FS) error {
		dirs, err := namecopy.ListDirs(disk, path.Dir(layerCopyPath))
		for _, dir := range dirs {
			contents := readDirContents(t, disk, dir.Path)
			isRetired := dir.Path == layerCopyPath && len(dirs) > 1 && contents[namecopy.ManifestName] == ""
			if !isRetired && !maps.Equal(contents, files) {
				return fmt.Errorf("%s is incomplete", dir.Path)
			}
		}
		if len(dirs) == 0 {
			return errors.New("the copy is lost")
		}
		return err
	}

	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		isDone := false
		return powercut.Scenario{
			Setup: func(disk vfs.FS) error {
				files.writeTo(t, disk, layerCopyPath)
				return nil
			},
			Run: func(disk vfs.FS) error {
				err := setAside(disk)
				isDone = err == nil
				return err
			},
			Check: func(disk vfs.FS) error {
				if readDirContents(t, disk, layerCopyPath)[namecopy.ManifestName] == "" {
					return checkCopies(disk)
				}
				if isDone {
					return errors.New("the copy is still in place")
				}
				return errors.Join(checkCopies(disk), setAside(disk), checkCopies(disk))
			},
		}
	})
}
