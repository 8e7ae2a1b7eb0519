package blockstore

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// dataFileOf, metaFileOf and tailFileOf return the files of a replica with n bytes of sourceData.
func dataFileOf(n int) string { return string(sourceData[:n]) }
func metaFileOf(n int) string { return hadoopMetaHeader + string(chunkChecksums(sourceData[:n])) }

func tailFileOf(n int) string {
	chunk := int64(n-1) / dfs.BytesPerChecksum
	b := encodePartialChunkChecksum(chunk, chunkChecksumAt(chunkChecksums(sourceData[:n]), chunk))
	return string(b[:])
}

func withFlippedByte(s string, at int) string { return s[:at] + string([]byte{^s[at]}) + s[at+1:] }

// diskOf returns the file system that holds v. Unlike v.fs, it works after v has been closed.
func diskOf(v *volume) vfs.FS { return cmp.Or(v.config.FS, v.wal.s.cfg.FS) }

// writeBlockFiles creates files in v's block pool. "finalized/" stands for its first subdirectory.
func writeBlockFiles(t *testing.T, v *volume, files map[string]string) {
	for name, text := range files {
		name = strings.Replace(name, "finalized/", "finalized/subdir0/subdir0/", 1)
		writeFiles(t, diskOf(v), map[string]string{path.Join(v.pool, name): text})
	}
}

// listBlockFiles returns the names of v's block files, in the notation of writeBlockFiles.
func listBlockFiles(v *volume) string {
	var names []string
	for _, dir := range []string{"aside", "corrupt", "finalized/subdir0/subdir0", "rbw"} {
		entries, _ := diskOf(v).ReadDir(path.Join(v.pool, dir)) // it may not exist
		for _, e := range entries {
			names = append(names, strings.TrimSuffix(dir, "/subdir0/subdir0")+"/"+e.Name)
		}
	}
	return strings.Join(names, " ")
}

// configWithFiles returns the configuration of a closed store that has the given block files.
func configWithFiles(t *testing.T, disk vfs.FS, files map[string]string) Config {
	c := testConfig(disk, "/v")
	s := openTestStore(t, c)
	require.NoError(t, s.Close())
	writeBlockFiles(t, s.volumes()[0], files)
	return c
}

func TestStartupBuildsOneReplicaFromTheFilesOfABlock(t *testing.T) {
	type files = map[string]string
	const none = dfs.ReplicaTemporary
	const finalized, unfinalized = "finalized/blk_1 finalized/blk_1_7.meta", "rbw/blk_1 rbw/blk_1_7.meta"
	data, meta := dataFileOf(900), metaFileOf(900)
	for name, c := range map[string]struct {
		files    files
		state    dfs.ReplicaState // with generation stamp 7 and 900 bytes, or none
		reported bool             // OnCorrupt is called
		after    string
	}{
		"finalize had begun": {files{"rbw/blk_1": data, "finalized/blk_1_7.meta": meta}, dfs.ReplicaRWR, false, unfinalized},
		"append had begun":   {files{"finalized/blk_1": data, "rbw/blk_1_7.meta": meta}, dfs.ReplicaRWR, false, unfinalized},
		"old names have reappeared": {
			files{"finalized/blk_1": data, "finalized/blk_1_7.meta": meta, "rbw/blk_1": data, "rbw/blk_1_7.meta": meta, "rbw/blk_1.tail": ""},
			dfs.ReplicaFinalized, false, finalized},
		"only the meta file has both names": {
			files{"finalized/blk_1_7.meta": meta, "rbw/blk_1": data, "rbw/blk_1_7.meta": meta}, dfs.ReplicaRWR, false, unfinalized},
		"two generation stamps": {
			files{"finalized/blk_1": data, "finalized/blk_1_6.meta": meta, "finalized/blk_1_7.meta": meta}, dfs.ReplicaFinalized, false, finalized},
		"an older copy is contained in the replica": {
			files{"finalized/blk_1": data, "finalized/blk_1_6.meta": meta, "rbw/blk_1": data, "rbw/blk_1_7.meta": meta},
			dfs.ReplicaRWR, false, unfinalized},
		"an older copy is empty": {
			files{"finalized/blk_1": "", "finalized/blk_1_6.meta": metaFileOf(0), "rbw/blk_1": data, "rbw/blk_1_7.meta": meta},
			dfs.ReplicaRWR, false, unfinalized},
		"an older copy is longer than the verified bytes": {
			files{"finalized/blk_1": dataFileOf(901), "finalized/blk_1_6.meta": metaFileOf(901),
				"rbw/blk_1": dataFileOf(1000), "rbw/blk_1_7.meta": meta},
			dfs.ReplicaRWR, false, "aside/blk_1 aside/blk_1_6.meta " + unfinalized},
		"too few checksums": {files{"finalized/blk_1": data, "finalized/blk_1_7.meta": metaFileOf(512)}, dfs.ReplicaFinalized, true, finalized},
		"too many checksums": {
			files{"finalized/blk_1": data, "finalized/blk_1_7.meta": metaFileOf(1025)}, dfs.ReplicaFinalized, true, finalized},
		"two data files":            {files{"finalized/blk_1": data, "finalized/blk_2": meta}, none, false, "aside/blk_1 aside/blk_2"},
		"another block's meta file": {files{"finalized/blk_1": data, "finalized/blk_2_7.meta": meta}, none, false, "aside/blk_1 aside/blk_2_7.meta"},
		"no meta file":              {files{"finalized/blk_1": data, "rbw/blk_1.tail": ""}, none, false, "aside/blk_1 aside/blk_1.tail"},
		"no data file": {files{"finalized/blk_1_6.meta": meta, "finalized/blk_1_7.meta": meta},
			none, false, "aside/blk_1_6.meta aside/blk_1_7.meta"},
		"no meta header": {files{"rbw/blk_1": data, "rbw/blk_1_7.meta": meta[:6]}, none, false, "aside/blk_1 aside/blk_1_7.meta"},
		"an earlier file is in quarantine": {
			files{"rbw/blk_1": "", "aside/blk_1": "", "aside/blk_1.1": ""}, none, false, "aside/blk_1 aside/blk_1.1 aside/blk_1.2"},
		"the wrong subdirectory": {
			files{"finalized/blk_256": data, "finalized/blk_256_7.meta": meta}, none, true, "finalized/blk_256 finalized/blk_256_7.meta"},
		"other files": {
			files{"finalized/blk_1": data, "finalized/blk_1_7.meta": meta, "finalized/blk_1.meta": "", "finalized/blk_2/x": "", "finalized/notes": "",
				"finalized/../../notes": "", "rbw/blk_3/x": "", "rbw/notes": "", "corrupt/notes": "", "corrupt/9.failed": ""},
			dfs.ReplicaFinalized, false,
			"corrupt/notes finalized/blk_1 finalized/blk_1.meta finalized/blk_1_7.meta finalized/blk_2 finalized/notes rbw/blk_3 rbw/notes"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := configWithFiles(t, vfs.NewMem(), c.files)
			reported := false
			cfg.OnCorrupt = func(CorruptReplica) { reported = true }
			s := openTestStore(t, cfg)
			v := s.volumes()[0]
			replicas := s.Replicas(v.storage)
			require.NoError(t, s.Close())
			require.Equal(t, c.reported, reported)
			require.Equal(t, c.after, listBlockFiles(v))
			if c.state == none {
				require.Empty(t, replicas)
				return
			}
			require.Len(t, replicas, 1)
			require.Equal(t, dfs.Block{ID: 1, GenStamp: 7, Length: 900}, replicas[0].Block)
			require.Equal(t, c.state, replicas[0].State)
			require.Equal(t, dataAndMetaFileSize(900), v.used.Load())
			require.Equal(t, c.reported, replicas[0].Corrupt)
		})
	}
}

func TestUnfinalizedReplicaEndsWithItsLastVerifiedByte(t *testing.T) {
	const long = verifyBufferSize + 700
	for name, c := range map[string]struct {
		data, meta, tail string
		length           int
		cut              bool
	}{
		"empty":                               {"", metaFileOf(0), "", 0, false},
		"whole chunks":                        {dataFileOf(1024), metaFileOf(1024), "", 1024, false},
		"a partial chunk":                     {dataFileOf(700), metaFileOf(700), "", 700, false},
		"several buffers":                     {dataFileOf(long), metaFileOf(long), "", long, false},
		"a byte without a checksum":           {dataFileOf(1025), metaFileOf(1024), "", 1024, true},
		"a checksum without bytes":            {dataFileOf(1024), metaFileOf(1025), "", 1024, true},
		"an older checksum":                   {dataFileOf(1024), metaFileOf(700), "", 700, true},
		"a newer checksum":                    {dataFileOf(700), metaFileOf(800), "", 512, true},
		"a corrupt chunk":                     {withFlippedByte(dataFileOf(2000), 600), metaFileOf(2000), "", 512, true},
		"the tail file covers all bytes":      {dataFileOf(800), metaFileOf(700), tailFileOf(800), 800, false},
		"the tail file completes a chunk":     {dataFileOf(1100), metaFileOf(700) + metaFileOf(1100)[15:], tailFileOf(1024), 1100, false},
		"the tail file covers some bytes":     {dataFileOf(900), metaFileOf(700), tailFileOf(800), 800, true},
		"the tail file's bytes are lost":      {dataFileOf(750), metaFileOf(700), tailFileOf(800), 700, true},
		"the tail file is older":              {dataFileOf(900), metaFileOf(800), tailFileOf(700), 800, true},
		"the tail file is of an older chunk":  {dataFileOf(900), metaFileOf(800), tailFileOf(100), 800, true},
		"the tail file has the only checksum": {dataFileOf(800), metaFileOf(512), tailFileOf(800), 800, false},
		"the tail file is corrupt":            {dataFileOf(800), metaFileOf(700), withFlippedByte(tailFileOf(800), 15), 700, true},
	} {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{"rbw/blk_1": c.data, "rbw/blk_1_7.meta": c.meta}
			if c.tail != "" {
				files["rbw/blk_1.tail"] = c.tail
			}
			cfg := configWithFiles(t, vfs.NewMem(), files)
			var truncated []dfs.Block
			cfg.OnTruncated = func(r CorruptReplica) { truncated = append(truncated, r.Block) }
			s := openTestStore(t, cfg)
			v, b := s.volumes()[0], dfs.Block{ID: 1, GenStamp: 7, Length: int64(c.length)}
			x, _ := s.findReplica(1)
			require.Equal(t, Replica{Block: b, State: dfs.ReplicaRWR, Storage: v.storage, Visible: b.Length, Cut: c.cut}, x)
			require.NoError(t, s.Verify(t.Context(), 1))
			_, err := readRange(s, b, 0, b.Length)
			require.NoError(t, err)

			// A new writer continues there, and none of the unverified bytes remain.
			w, err := s.RecoverWriter(b, 8, b.Length, b.Length)
			require.NoError(t, err)
			x, _ = s.findReplica(1)
			require.Equal(t, dfs.ReplicaRBW, x.State)
			require.NoError(t, writePackets(w, sourceData[:c.length+1], c.length, 512))
			_, err = w.Finalize()
			require.NoError(t, errors.Join(err, s.Close()))
			require.Equal(t, "finalized/blk_1 finalized/blk_1_8.meta", listBlockFiles(v))
			for name, want := range map[string]string{
				v.dataPath(1, inFinalized): dataFileOf(c.length + 1), v.metaPath(1, 8, inFinalized): metaFileOf(c.length + 1),
			} {
				got, err := vfs.ReadFile(diskOf(v), name, 1<<20)
				require.NoError(t, err)
				require.True(t, want == string(got), name)
			}
			require.Equal(t, c.cut, slices.Equal(truncated, []dfs.Block{b}))
		})
	}
}

// An RBW replica is a witness of the block's length, which one that may have lost bytes is not.
func TestReplicaIsRBWOnlyIfUnchangedSinceCleanShutdown(t *testing.T) {
	for name, change := range map[string]func(v *volume, list string){
		"unchanged": func(*volume, string) {},
		"shorter":   func(v *volume, _ string) { corruptByte(t, diskOf(v), v.dataPath(1, inRBW), 999) },
		"newer": func(v *volume, _ string) {
			require.NoError(t, diskOf(v).Rename(v.metaPath(1, 1, inRBW), v.metaPath(1, 2, inRBW)))
		},
		"corrupt list": func(v *volume, list string) { corruptByte(t, diskOf(v), list, 31) },
		"empty list":   func(v *volume, list string) { publishBytes(t, diskOf(v), list, nil) },
	} {
		for _, isAddedLater := range []bool{false, true} {
			disk := vfs.NewMem()
			s, _ := openStoreWithRBW(t, disk)
			require.NoError(t, errors.Join(s.AddVolume(VolumeConfig{Dir: "/w"}), s.Close()))
			change(s.volumes()[0], s.volumes()[0].stoppedFilePath())
			if isAddedLater {
				s = openTestStore(t, testConfig(disk, "/w"))
				require.NoError(t, s.AddVolume(VolumeConfig{Dir: "/v"}))
			} else {
				s = openTestStore(t, testConfig(disk, "/v"))
			}
			want := []any{dfs.ReplicaRBW, int64(700)}
			x, _ := s.findReplica(1)
			if name != "unchanged" {
				want = []any{dfs.ReplicaRWR, x.Block.Length}
			}
			require.Equal(t, want, []any{x.State, x.Visible}, name)
		}
	}
}

func TestReplicaThatIsNotRBWAtShutdownDoesNotBecomeRBW(t *testing.T) {
	cfg := configWithFiles(t, vfs.NewMem(), map[string]string{"rbw/blk_1": dataFileOf(700), "rbw/blk_1_7.meta": metaFileOf(700)})
	require.NoError(t, openTestStore(t, cfg).Close())
	x, _ := openTestStore(t, cfg).findReplica(1)
	require.Equal(t, dfs.ReplicaRWR, x.State)
}

func TestDeferredReplicaIsListedAndKeepsItsCorruptionMarker(t *testing.T) {
	faults := faultfs.New(vfs.NewMem())
	cfg := configWithFiles(t, faults, map[string]string{
		"finalized/blk_1": dataFileOf(900), "finalized/blk_1_7.meta": metaFileOf(512), "corrupt/1.refuted": "",
		"rbw/blk_2": dataFileOf(700), "rbw/blk_2_8.meta": metaFileOf(600), "corrupt/2.failed": "",
	})
	faults.SetHook(faultfs.FailOn(syscall.EMFILE, isOp(faultfs.Open, metaSuffix)))
	s := openTestStore(t, cfg)
	v := s.volumes()[0]
	want := []Replica{
		{Block: dfs.Block{ID: 1, GenStamp: 7, Length: 900}, State: dfs.ReplicaRWR, Storage: v.storage, Visible: 900},
		{Block: dfs.Block{ID: 2, GenStamp: 8, Length: 700}, State: dfs.ReplicaRWR, Storage: v.storage, Visible: 700},
	}
	require.Equal(t, want, s.Replicas(v.storage))
	_, err := s.Create(CreateOptions{Block: testBlock(3, 1)})
	require.Equal(t, dfs.NoSpace, dfs.ErrorKind(err))
	require.NoError(t, s.Close())
	faults.ResetTrace()
	require.Empty(t, s.LoadDeferredReplicas())
	require.Empty(t, faults.Trace(), "the store is closed")

	s = openTestStore(t, cfg)
	s.failVolume(s.volumes()[0], syscall.EIO)
	require.ErrorIs(t, s.checkAbsenceIsKnown(2), syscall.EIO)
	require.Empty(t, s.Replicas(v.storage))
	require.NoError(t, s.Close())

	s = openTestStore(t, cfg)
	faults.SetHook(nil)
	want[0].State, want[0].Corrupt = dfs.ReplicaFinalized, true
	want[1].Block.Length, want[1].Visible, want[1].Cut, want[1].Corrupt = 600, 600, true, true
	require.Equal(t, want, s.LoadDeferredReplicas())
	require.Equal(t, want, s.Replicas(v.storage))
}
