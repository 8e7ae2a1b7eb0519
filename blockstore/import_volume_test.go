package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

func TestImportKeepsTheBetterReplicaOfEachBlock(t *testing.T) {
	disk := vfs.NewMem()
	source := openTestStore(t, configWithFiles(t, disk, map[string]string{
		"rbw/blk_1": dataFileOf(900), "rbw/blk_1_5.meta": metaFileOf(900),
	}))
	writeReplica(t, source, 2, 5, sourceData[:900])
	writeReplica(t, source, 3, 5, sourceData[:900])
	writeReplica(t, source, 4, 4, sourceData[:700])
	require.NoError(t, source.Close())
	s := openTestStore(t, testConfig(disk, "/w"))
	writeReplica(t, s, 3, 4, sourceData[:700])
	writeReplica(t, s, 4, 5, sourceData[:900])
	for _, want := range []int{3, 0} {
		copied, err := s.ImportVolume(t.Context(), VolumeConfig{Dir: "/v"})
		require.NoError(t, err)
		require.Equal(t, want, copied)
		list := s.Replicas(s.volumes()[0].storage)
		require.Len(t, list, 4)
		require.Equal(t, dfs.ReplicaRWR, list[0].State, "it must not become a witness")
		for _, x := range list {
			got, err := readRange(s, dfs.Block{ID: x.Block.ID, GenStamp: 5}, 0, 900)
			require.NoError(t, err)
			require.Equal(t, sourceData[:900], got)
		}
	}
	require.Equal(t, 4, openTestStore(t, testConfig(disk, "/v")).Volumes()[0].Replicas)
}

func TestImportReportsWhatItCannotCopy(t *testing.T) {
	disk := vfs.NewMem()
	s := openTestStore(t, testConfig(disk, "/w"))
	require.NoError(t, disk.MkdirAll("/v"))
	_, err := s.ImportVolume(t.Context(), VolumeConfig{Dir: "/v"})
	require.ErrorContains(t, err, "holds no volume")
	_, err = s.ImportVolume(t.Context(), VolumeConfig{Dir: "/w"})
	require.ErrorIs(t, err, vfs.ErrLocked)

	source := openTestStore(t, testConfig(disk, "/v"))
	source.MarkCorrupt(writeReplica(t, source, 1, 5, sourceData[:900]).Block)
	writeReplica(t, source, 2, 5, sourceData[:900])
	writeReplica(t, source, 3, 5, sourceData[:900])
	require.NoError(t, source.Close())
	flipByte(t, disk, source.volumes()[0].dataPath(2, inFinalized), 10)
	copied, err := s.ImportVolume(t.Context(), VolumeConfig{Dir: "/v"})
	require.ErrorContains(t, err, "all but 2")
	require.Equal(t, 1, copied)
	require.Equal(t, 1, s.Volumes()[0].Replicas)
}

// The operator deletes the source afterwards, and only the NameNode can tell what is still needed.
func TestImportQuarantinesOlderAndQuarantinedReplicas(t *testing.T) {
	for _, dir := range []string{"rbw", "finalized", "aside"} {
		disk := vfs.NewMem()
		configWithFiles(t, disk, map[string]string{
			dir + "/blk_1": dataFileOf(900), dir + "/blk_1_5.meta": metaFileOf(900),
		})
		s := openTestStore(t, testConfig(disk, "/w"))
		writeReplica(t, s, 1, 6, sourceData[:700])
		for range 2 {
			_, err := s.ImportVolume(t.Context(), VolumeConfig{Dir: "/v"})
			require.NoError(t, err, dir)
			require.Equal(t, 2, countQuarantinedFiles(s, 0), dir)
			requireExactReplica(t, s, 5, 900)
		}
	}
}

// A store that can read none of its formatted volumes gives an empty one a new identity.
func TestImportMergesVolumesThatHaveGotTwoIdentities(t *testing.T) {
	disk := vfs.NewMem()
	for i, dir := range []string{"/v", "/w"} {
		s := openTestStore(t, testConfig(disk, dir))
		writeReplica(t, s, uint64(i+1), 5, sourceData[:900])
		require.NoError(t, s.Close())
	}
	_, err := Open(testConfig(disk, "/v", "/w"))
	require.ErrorContains(t, err, "redoubt.datanode.import.dir")
	s := openTestStore(t, testConfig(disk, "/v"))
	_, err = s.ImportVolume(t.Context(), VolumeConfig{Dir: "/w"})
	require.NoError(t, err)
	require.Equal(t, 2, s.Volumes()[0].Replicas)
}
