package array

import (
	"errors"
	"fmt"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// closedArray is the disks of a stopped array of three, which holds the files /0 to /5.
type closedArray struct {
	disk *vfs.Mem
	// logEnds holds the log's size after its checkpoint, and then after each file.
	logEnds []int64
}

const closedArrayFiles = 6

func newClosedArray(t *testing.T) closedArray {
	c := closedArray{disk: vfs.NewMem()}
	a := mustOpen(t, configWithSmallUnits(c.disk))
	c.logEnds = append(c.logEnds, a.memberDisks()[0].logEnd)

	for i := range closedArrayFiles {
		mustWriteFile(t, a, fmt.Sprint("/", i), oldContents)
		c.logEnds = append(c.logEnds, a.memberDisks()[0].logEnd)
	}
	require.NoError(t, a.Close())
	return c
}

// corruptLog flips a bit in the batch that ends at logEnds[batch].
func (c closedArray) corruptLog(t *testing.T, dir string, batch int) {
	corruptByte(t, c.disk, metadataLogPath(dir, 1), c.logEnds[batch]-1)
}

func requireClosedArrayFiles(t *testing.T, a *Array) {
	for i := range closedArrayFiles {
		require.Equal(t, oldContents, mustReadFile(t, a, fmt.Sprint("/", i)))
	}
}

// readDiskFiles returns the contents of all files below dir, by path.
func readDiskFiles(t *testing.T, disk vfs.FS, dir string, contents map[string]string) map[string]string {
	entries, err := disk.ReadDir(dir)
	require.NoError(t, err)

	for _, entry := range entries {
		name := path.Join(dir, entry.Name)
		if entry.Dir {
			readDiskFiles(t, disk, name, contents)
		} else {
			contents[name] = string(mustReadFile(t, disk, name))
		}
	}
	return contents
}

func TestStartNamesADiskWhoseLogIsCorrupt(t *testing.T) {
	for batch := range closedArrayFiles + 1 {
		c := newClosedArray(t)
		c.corruptLog(t, "/m1", batch)

		config, events := withEventRecorder(configWithSmallUnits(c.disk))
		a := mustOpen(t, config)
		require.Equal(t, []EventKind{MetadataCorrupt}, events.kinds(), batch)
		require.Equal(t, "/m1", events.waitForEvent(t, MetadataCorrupt).Dir)
		require.False(t, a.Status().Degraded)
		requireClosedArrayFiles(t, a)
	}
}

func TestStartRefusesAnArrayWhoseLogsAreAllCorrupt(t *testing.T) {
	for name, corruptSecondLog := range map[string]func(closedArray){
		"in the same batch": func(c closedArray) { c.corruptLog(t, "/m1", 2) },
		"in a later batch":  func(c closedArray) { c.corruptLog(t, "/m1", 4) },
		"in the checkpoint": func(c closedArray) { c.corruptLog(t, "/m1", 0) },
		// This log is the longest, and only the other shows that batches are missing.
		"truncated": func(c closedArray) {
			log := mustOpenWrite(t, c.disk, metadataLogPath("/m1", 1))
			require.NoError(t, errors.Join(log.Truncate(c.logEnds[4]), log.Close()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClosedArray(t)
			require.NoError(t, simulateDiskLoss(c.disk, "/m2"))
			c.corruptLog(t, "/m0", 2)
			corruptSecondLog(c)

			before := readDiskFiles(t, c.disk, "/", map[string]string{})
			_, err := Open(configWithSmallUnits(c.disk))
			require.ErrorContains(t, err, "/m0/meta/log.1 is corrupt at offset")
			require.ErrorContains(t, err, "reconnect it")
			require.False(t, IsConfigError(err), "the DataNode's other volumes must stay in service")
			require.Equal(t, before, readDiskFiles(t, c.disk, "/", map[string]string{}))

			// The advice works.
			require.NoError(t, c.disk.Rename("/away", "/m2"))
			requireClosedArrayFiles(t, mustOpen(t, configWithSmallUnits(c.disk)))
		})
	}
}

// The removal of an old log is not synced, so a power failure can bring it back.
func TestOlderLogDoesNotReplaceACorruptCheckpoint(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	require.NoError(t, checkpointLog(a))
	mustWriteFile(t, a, "/a", oldContents)

	crashed := disk.CrashClone(vfs.Choice{})
	for _, dir := range []string{"/m0", "/m1", "/m2"} {
		require.Contains(t, listNames(t, crashed, dir+"/meta"), "log.1 log.2")
		corruptByte(t, crashed, metadataLogPath(dir, 2), batchHeaderSize)
	}
	requireOpenFails(t, configWithSmallUnits(crashed), "/m0/meta/log.2: its checkpoint is corrupt")
}
