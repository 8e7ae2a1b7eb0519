package blockstore

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestDirectoryScanFindsVanishedFilesAndACopyReplacesThem(t *testing.T) {
	dir := blockPoolDir("/d", cluster.PoolID) + "/finalized/subdir0/subdir0"
	for name, c := range map[string]struct{ removed, truncated []string }{
		"no data file":    {removed: []string{"blk_1"}},
		"no meta file":    {removed: []string{"blk_1_5.meta"}},
		"no directory":    {removed: []string{"blk_1", "blk_1_5.meta", "."}},
		"short data file": {truncated: []string{"blk_1"}},
		"short meta file": {truncated: []string{"blk_1_5.meta"}},
	} {
		t.Run(name, func(t *testing.T) {
			disk := faultfs.New(vfs.NewMem())
			s := openTestStore(t, testConfig(disk, "/d"))
			data := patternBytes(2000)
			r := writeReplica(t, s, 1, 5, data)
			_, err := s.WriteReplica(CreateOptions{Block: testBlock(300, 5), BytesPerChecksum: 64}, data, nil)
			require.NoError(t, err)
			for _, file := range c.removed {
				require.NoError(t, disk.Remove(path.Join(dir, file)))
			}
			for _, file := range c.truncated {
				truncateFile(t, disk, path.Join(dir, file), 11)
			}

			disk.ResetTrace()
			s.Scrubber(r.Storage).ScanDirectories(t.Context())
			require.Equal(t, []dfs.Block{r.Block}, s.CorruptReplicas())
			for _, op := range disk.Trace() {
				require.NotEqual(t, "blk_300", path.Base(op.Name), "an intact replica is not read")
			}

			_, err = s.WriteReplica(CreateOptions{Block: r.Block, Shadow: true}, data, nil)
			require.NoError(t, err)
			require.NoError(t, s.Verify(t.Context(), 1))
		})
	}
}

func TestDirectoryScanFindsVanishedStripeUnits(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	a, err := array.Open(threeDiskRAID5Config(disk))
	require.NoError(t, err)
	t.Cleanup(func() { a.Close() })
	s := openTestStore(t, testConfig(a, "/d"))
	data := patternBytes(2500)
	r := writeReplica(t, s, 1, 5, data[:1100])
	w, err := s.Append(r.Block, 6, 1100) // the last stripe moves to the copy-on-write file
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 1100, 512))
	_, err = w.Finalize()
	require.NoError(t, err)
	scanWithout := func(members ...string) {
		for _, member := range members {
			entries, err := disk.ReadDir(member + "/o/0")
			require.NoError(t, err)
			for _, e := range entries {
				require.NoError(t, disk.Remove(member+"/o/0/"+e.Name))
			}
		}
		s.Scrubber(r.Storage).ScanDirectories(t.Context())
	}

	disk.ResetTrace()
	scanWithout()
	for _, op := range disk.Trace() {
		require.Equal(t, faultfs.Stat, op.Kind, "an intact replica is not read")
	}
	for _, member := range []string{"/m0", "/m1", "/m2"} {
		scanWithout(member)
		require.Empty(t, s.CorruptReplicas(), "each loss is repaired before the next")
	}
	scanWithout("/m0", "/m1")
	require.Len(t, s.CorruptReplicas(), 1)
}
