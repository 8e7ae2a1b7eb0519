package blockstore

import (
	"io"
	"io/fs"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	hadoopPool       = "/d/current/BP-1-127.0.0.1-1"
	hadoopMetaHeader = "\x00\x01\x02\x00\x00\x02\x00"
)

func writeFiles(t *testing.T, disk vfs.FS, files map[string]string) {
	for name, text := range files {
		require.NoError(t, disk.MkdirAll(path.Dir(name)))
		require.NoError(t, disk.Publish(name, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		}))
	}
}

func hadoopVersionFiles(layout, date string) map[string]string {
	head := "#" + date + "\nlayoutVersion=" + layout + "\n"
	return map[string]string{
		"/d/current/VERSION":            head + "storageID=DS-1\nclusterID=CID-1\ndatanodeUuid=u\n",
		hadoopPool + "/current/VERSION": head + "namespaceID=7\nblockpoolID=" + cluster.PoolID,
	}
}

func TestHadoopVolumeIsUsedInPlace(t *testing.T) {
	const id = 1<<30 | 200<<16 | 100<<8
	for layout, subdir := range map[string]string{"-56": "subdir200/subdir100", "-57": "subdir8/subdir4"} {
		t.Run(layout, func(t *testing.T) {
			disk := vfs.NewMem()
			finalized := hadoopPool + "/current/finalized/" + subdir + "/"
			kept := hadoopVersionFiles(layout, "Mon")
			for _, name := range []string{
				finalized + dfs.BlockID(id).String(),
				hadoopPool + "/current/rbw/blk_2",
				hadoopPool + "/trash/finalized/subdir0/subdir0/blk_3",
				"/d/current/BP-other/current/rbw/blk_4",
			} {
				kept[name] = "data"
				kept[name+"_1001.meta"] = hadoopMetaHeader + string(chunkChecksums([]byte("data")))
			}
			kept[hadoopPool+"/current/rbw/.blk_2.restart"] = "1"
			removed := map[string]string{
				hadoopPool + "/current/replicas":          "",
				hadoopPool + "/current/dfsUsed":           "",
				hadoopPool + "/tmp/subdir0/subdir0/blk_5": "",
			}
			writeFiles(t, disk, kept)
			writeFiles(t, disk, removed)

			s := openTestStore(t, testConfig(disk, "/d"))
			require.Equal(t, "u", s.UUID())
			require.Len(t, s.Replicas("DS-1"), 2)
			data, err := readRange(s, testBlock(id, 1001), 0, 4)
			require.NoError(t, err)
			require.Equal(t, "data", string(data))
			open, _ := s.findReplica(2)
			require.Equal(t, dfs.ReplicaRWR, open.State)
			require.EqualValues(t, 4, open.Block.Length)
			writeReplica(t, s, id+1, 1002, []byte("new"))
			require.NoError(t, s.Close())

			kept[finalized+dfs.BlockID(id+1).String()] = "new"
			for name, want := range kept {
				got, err := vfs.ReadFile(disk, name, 1<<10)
				require.NoError(t, err)
				require.Equal(t, want, string(got), name)
			}
			for name := range removed {
				_, err := disk.Stat(name)
				require.ErrorIs(t, err, fs.ErrNotExist, name)
			}
		})
	}
}

func TestWatermarkIsForgottenAfterHadoopHasRun(t *testing.T) {
	disk := vfs.NewMem()
	swapEpoch := func(epoch uint64) uint64 {
		s := openTestStore(t, testConfig(disk, "/d"))
		old, err := s.Watermark()
		require.NoError(t, err)
		require.NoError(t, s.SetWatermark(Watermark{Epoch: epoch}))
		require.NoError(t, s.Close())
		return old.Epoch
	}
	writeFiles(t, disk, hadoopVersionFiles("-57", "Mon"))
	swapEpoch(5)
	require.EqualValues(t, 5, swapEpoch(6))
	writeFiles(t, disk, hadoopVersionFiles("-57", "Tue"))
	require.Zero(t, swapEpoch(1))
}

func TestCloseLeavesAllChecksumsInMetaFile(t *testing.T) {
	disk, data := vfs.NewMem(), patternBytes(700)
	s := openTestStore(t, testConfig(disk, "/d"))
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1001)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data[:100], 0, 512))
	require.NoError(t, w.Sync())
	require.NoError(t, writePackets(w, data, 100, 512))
	require.NoError(t, w.Close())
	require.NoError(t, s.Close())

	meta, err := vfs.ReadFile(disk, hadoopPool+"/current/rbw/blk_1_1001.meta", 1<<10)
	require.NoError(t, err)
	require.Equal(t, chunkChecksums(data), meta[metaHeaderSize:])
}

func TestReplicasWithoutChecksumsGetThem(t *testing.T) {
	const withoutChecksums = "\x00\x01\x00\x00\x00\x02\x00"
	text := strings.Repeat("commit ", 200)
	files := hadoopVersionFiles("-57", "Mon")
	finalized := hadoopPool + "/current/finalized/subdir0/subdir0/"
	for _, name := range []string{finalized + "blk_1", hadoopPool + "/current/rbw/blk_2", finalized + "blk_3"} {
		files[name], files[name+"_1001.meta"] = text, withoutChecksums
	}
	files[finalized+"blk_3_1001.meta"] = hadoopMetaHeader // it has lost its checksums
	files[finalized+"blk_4"], files[finalized+"blk_4_1001.meta"] = "", withoutChecksums
	disk := vfs.NewMem()
	writeFiles(t, disk, files)

	s := openTestStore(t, testConfig(disk, "/d"))
	require.NoError(t, s.Verify(t.Context(), 4))
	data, err := readRange(s, testBlock(1, 1001), 0, int64(len(text)))
	require.NoError(t, err)
	require.Equal(t, text, string(data))
	meta, err := vfs.ReadFile(disk, finalized+"blk_1_1001.meta", 1<<10)
	require.NoError(t, err)
	require.Equal(t, hadoopMetaHeader+string(chunkChecksums([]byte(text))), string(meta))
	open, _ := s.findReplica(2)
	require.EqualValues(t, len(text), open.Block.Length)
	truncated, _ := s.findReplica(3)
	require.True(t, truncated.Corrupt)
}
