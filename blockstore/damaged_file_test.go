package blockstore

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// Package damage has the sweep over all files of a volume.

const versionPath = "/a/current/VERSION"

// newDiskWithOneReplica returns a disk with the closed volume /a, and the text of its VERSION file.
func newDiskWithOneReplica(t *testing.T) (*vfs.Mem, string) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/a"))
	writeReplica(t, s, 1, 1, patternBytes(10))
	require.NoError(t, s.Close())
	version, err := vfs.ReadFile(disk, versionPath, 1<<10)
	require.NoError(t, err)
	return disk, string(version)
}

func TestCorruptVersionFileHasARemedy(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"storageID=DS", "storageID=\x00\x00", "is corrupt: line 5 is not key=value"},
		{"datanodeUuid=", "datanodeUuid=\xff", "is corrupt: line 3 is not key=value"},
		{"storageID", "xxx", "is corrupt: it has no storageID"},
		{"datanodeUuid", "xxx", "is corrupt: it has no datanodeUuid"},
		{"clusterID", "xxx", "is corrupt: it has no clusterID"},
		{"=-57", "=xxx", "is corrupt: it has no valid layoutVersion"},
		{"cTime=0", "featureLevel=x", "is corrupt: its featureLevel is not a number"},
		{"clusterID=", "clusterID=x", "but it holds the NameNode's block pool"},
	} {
		disk, version := newDiskWithOneReplica(t)
		writeFiles(t, disk, map[string]string{
			versionPath:              strings.Replace(version, c.old, c.new, 1),
			versionPath + ".corrupt": "from an earlier repair",
		})
		_, err := Open(testConfig(disk, "/a"))
		require.ErrorContains(t, err, c.want)
		require.ErrorContains(t, err, "move /a/current/VERSION to /a/current/VERSION.corrupt2 and restart")
	}
}

func TestVersionFileOfANewerReleaseIsNotCalledCorrupt(t *testing.T) {
	for text, isNewer := range map[string]bool{
		"layoutVersion=-99\nanother syntax\n":   true,
		"layoutVersion=-57\nfeatureLevel=999\n": true,
		"layoutVersion=-5":                      false, // truncated
	} {
		disk, _ := newDiskWithOneReplica(t)
		writeFiles(t, disk, map[string]string{versionPath: text})
		_, err := Open(testConfig(disk, "/a"))
		require.Error(t, err)
		require.Equal(t, !isNewer, strings.Contains(err.Error(), "corrupt"), "%v", err)
	}
}

func TestVersionFileMayHaveWindowsLineEndings(t *testing.T) {
	disk, version := newDiskWithOneReplica(t)
	writeFiles(t, disk, map[string]string{versionPath: strings.ReplaceAll(version, "\n", "\r\n")})
	require.Contains(t, version, "datanodeUuid="+openTestStore(t, testConfig(disk, "/a")).UUID()+"\n")
}

func TestPassingReadErrorChangesNothing(t *testing.T) {
	disk, version := newDiskWithOneReplica(t)
	faults := faultfs.New(disk)
	readErr := &fs.PathError{Op: "read", Path: versionPath, Err: syscall.EIO}
	faults.SetHook(faultfs.FailOn(readErr, isOp(faultfs.Read, versionPath)))
	_, err := Open(testConfig(faults, "/a"))
	require.ErrorContains(t, err, "If the error persists, move "+versionPath)
	err = openTestStore(t, testConfig(faults, "/b")).AddVolume(VolumeConfig{Dir: "/a"})
	require.ErrorContains(t, err, "If the error persists, move "+versionPath)

	require.Contains(t, version, "datanodeUuid="+openTestStore(t, testConfig(disk, "/a")).UUID()+"\n")
}

func TestRecreatedVersionFileKeepsTheWideLayout(t *testing.T) {
	const id = 200<<16 | 100<<8
	block := hadoopPool + "/current/finalized/subdir200/subdir100/" + dfs.BlockID(id).String()
	for lost := range hadoopVersionFiles(wideLayoutVersion, "Mon") {
		files := hadoopVersionFiles(wideLayoutVersion, "Mon")
		files[block] = "data"
		files[block+"_1001.meta"] = hadoopMetaHeader + string(chunkChecksums([]byte("data")))
		delete(files, lost)
		disk := vfs.NewMem()
		writeFiles(t, disk, files)

		var recreated []string
		cfg := testConfig(disk, "/d")
		cfg.OnVersionRecreated = func(_, file string) { recreated = append(recreated, file) }
		for range 2 {
			s := openTestStore(t, cfg)
			_, err := s.Lookup(id)
			require.NoError(t, err)
			require.NoError(t, s.Close())
		}
		require.Equal(t, []string{lost}, recreated)
	}
}
