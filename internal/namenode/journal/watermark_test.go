package journal

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// The watermark file uses format version 2 only if it has Raft fields, so that older releases can
// still read a standalone NameNode's file.
func TestWatermarkOfRaftPeerUsesVersion2(t *testing.T) {
	w := watermark{durable: 70, segment: 61, starts: []epochStart{{epoch: 1 << 32, first: 1}, {epoch: 2 << 32, first: 50}}}
	require.EqualValues(t, 1, w.minFormatVersion())
	cut, applied := w, w
	cut.starts = []epochStart{w.starts[0], {epoch: 2 << 32, first: 50, truncation: true}}
	applied.applied = 69
	for _, want := range []watermark{cut, applied} {
		require.EqualValues(t, 2, want.minFormatVersion())
		got, _, err := decodeWatermarkSlot(want.appendEncodedSlot(nil, 3, 4), 4)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestWatermarkSurvivesTornWrite(t *testing.T) {
	mem := vfs.NewMem()
	require.NoError(t, mem.MkdirAll("/a"))
	want := watermark{
		durable: 70,
		segment: 61,
		end:     4000,
		floors:  Floors{5, 6},
		starts:  []epochStart{{epoch: 1 << 32, first: 1}, {epoch: 2<<32 | 7, first: 50}},
	}
	m, err := newWatermarkWriter(mem, "/a", cluster, &want)
	require.NoError(t, err)
	read := func(fs vfs.FS) watermark {
		t.Helper()
		w, err := readLogWatermarkFile(fs, "/a", cluster)
		require.NoError(t, err)
		return *w
	}
	require.Equal(t, want, read(mem))
	durable := want
	for i := range 7 {
		want.durable++
		require.NoError(t, m.write(&want))
		require.Equal(t, want, read(mem), "the process may stop here")
		for _, c := range mem.Choices(20, uint64(i)) { // simulate power failures
			require.GreaterOrEqual(t, read(mem.CrashClone(c)).durable, durable.durable)
		}
		if i%3 == 2 {
			require.NoError(t, m.sync())
			durable = want
		}
	}
	require.NoError(t, m.close())

	b, err := vfs.ReadFile(mem, "/a/watermark", 1<<20)
	require.NoError(t, err)
	for i := range b { // one corrupt byte leaves one of the two watermark copies intact
		b[i] ^= 0x10
		w, err := decodeWatermarkFile(b, clusterFingerprint(cluster))
		require.NoError(t, err)
		require.Contains(t, []dfs.TxID{want.durable, want.durable - 1}, w.durable, "byte %d", i)
		b[i] ^= 0x10
	}
	foreign := cluster
	foreign.ClusterID = "CID-b"
	_, err = decodeWatermarkFile(b, clusterFingerprint(foreign))
	require.ErrorContains(t, err, "another cluster")
	_, err = decodeWatermarkFile(b[:5000], clusterFingerprint(cluster))
	require.ErrorContains(t, err, "5000 bytes")
}

func TestWatermarkKeepsNewestEpochs(t *testing.T) {
	var w watermark
	for i := range uint64(maxStarts + 9) {
		w.starts = append(w.starts, epochStart{epoch: i << 32, first: dfs.TxID(i)})
	}
	b := w.appendEncodedSlot(nil, 1, clusterFingerprint(cluster))
	require.LessOrEqual(t, len(b), watermarkSlotSize)
	got, _, err := decodeWatermarkSlot(append(b, make([]byte, watermarkSlotSize-len(b))...), clusterFingerprint(cluster))
	require.NoError(t, err)
	require.Equal(t, w.starts[9:], got.starts)
	require.EqualValues(t, (maxStarts+8)<<32, got.lastEpoch())
}

// Whichever segments a name directory loses, missing acknowledged transactions are detected, and
// the error says where they should be.
func TestStartupFailsIfNewestSegmentsAreMissing(t *testing.T) {
	const open11, done6 = "edits_inprogress_0000000000000000011", "edits_0000000000000000006-0000000000000000010"
	for what, remove := range map[string][]string{
		"segment in progress": {open11},
		"all of the log":      {open11, done6},
		"image and log":       {open11, done6, image10},
	} {
		mem, want := newDiskWithCheckpoints(t, "/a", "/b")
		for _, name := range remove {
			require.NoError(t, mem.Remove("/a/current/"+name))
		}
		before := readAllFiles(t, mem, "/a")
		_, err := Open(background, testOptions(mem, newListMachine(), "/a"))
		require.True(t, dfs.Is(err, dfs.Corrupt), what)
		require.ErrorContains(t, err, "to 13 are in no name directory", what)
		require.ErrorContains(t, err, "/a/current/watermark records that transaction 13 was durable", what)
		require.ErrorContains(t, err, "there is no /a/current/"+open11, what)
		require.Equal(t, before, readAllFiles(t, mem, "/a"), what)

		rep, err := Inspect(mem, []string{"/a"})
		require.NoError(t, err)
		require.False(t, rep.Recoverable)
		require.EqualValues(t, 13, rep.LastDurable)
		require.Len(t, rep.Choices, 1)

		m := newListMachine()
		require.NoError(t, openAndCloseJournalWithMachine(t, mem, m, "/a", "/b"))
		require.Equal(t, want, m, "%s: the other directory has it", what)
	}
}

func openAndCloseJournalWithMachine(t *testing.T, fs vfs.FS, m Machine, dirs ...string) error {
	t.Helper()
	j, err := Open(background, testOptions(fs, m, dirs...))
	if err != nil {
		return err
	}
	return j.Close()
}

// After a kill, a log that is truncated or zeroed at any batch boundary is detected as missing
// acknowledged transactions.
func TestStartupDetectsLogCutAtBatchBoundary(t *testing.T) {
	const name = "/a/current/edits_inprogress_0000000000000000001"
	mem := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	ends := []int64{j.dirs[0].log.Size()}
	for n := uint64(1); n <= 8; n++ {
		proposeNumberedRecords(t, j, n, n)
		ends = append(ends, j.dirs[0].log.Size())
	}
	for acked := 1; acked < len(ends); acked++ {
		for cut := range ends {
			for _, zeroed := range []bool{false, true} {
				disk := cloneDiskAfterKill(mem)
				f, err := disk.OpenWrite(name)
				require.NoError(t, err)
				size, err := f.Size()
				require.NoError(t, err)
				require.NoError(t, f.Truncate(ends[cut]))
				if zeroed {
					require.NoError(t, f.Truncate(size))
				}
				require.NoError(t, f.Close())
				err = openAndCloseJournalWithMachine(t, disk, newListMachine(), "/a")
				if cut == len(ends)-1 && zeroed {
					require.NoError(t, err)
					continue
				}
				if cut == len(ends)-1 {
					continue // only preallocated zeroes were removed
				}
				require.True(t, dfs.Is(err, dfs.Corrupt), "cut at %d", ends[cut])
				require.ErrorContains(t, err, name)
			}
		}
	}
	require.NoError(t, j.Close())
}

// Startup detects a shortened log even if a power failure lost the record of how far the log
// reached. The segment file is then smaller than its preallocated size.
func TestStartupDetectsLogCutAfterPowerFailure(t *testing.T) {
	const name = "/a/current/edits_inprogress_0000000000000000001"
	mem := newFormattedFS(t, "/a")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	var ends []int64
	for n := uint64(1); n <= 6; n++ {
		proposeNumberedRecords(t, j, n, n)
		ends = append(ends, j.dirs[0].log.Size())
	}
	for _, end := range ends[1:] { // skip the first batch, whose preallocation may not have been synced
		disk := mem.CrashClone(vfs.Choice{})
		w, err := readLogWatermarkFile(disk, "/a/current", cluster)
		require.NoError(t, err)
		require.Zero(t, w.durable, "the watermark was never synced")
		f, err := disk.OpenWrite(name)
		require.NoError(t, err)
		require.NoError(t, f.Truncate(end))
		require.NoError(t, f.Close())
		err = openAndCloseJournalWithMachine(t, disk, newListMachine(), "/a")
		require.True(t, dfs.Is(err, dfs.Corrupt), "cut at %d", end)
		require.ErrorContains(t, err, fmt.Sprintf("%s: corrupt at offset %d", name, end))
		require.ErrorContains(t, err, "the file is truncated")
	}
	require.NoError(t, j.Close())
}

// corruptWatermark makes both slots of the watermark in /a invalid.
func corruptWatermark(t *testing.T, fs vfs.FS) {
	corruptByte(t, fs, "/a/current/watermark", 3)
	corruptByte(t, fs, "/a/current/watermark", watermarkSlotSize+3)
}

// Without a watermark, nothing shows whether the log is complete. Startup then needs an intact
// directory or a repair.
func TestStartupFailsWithoutWatermark(t *testing.T) {
	const mark, open11 = "/a/current/watermark", "/a/current/edits_inprogress_0000000000000000011"
	for _, c := range []struct {
		name    string
		corrupt bool
		remove  []string
		last    uint64
	}{
		{"missing", false, []string{mark}, 13},
		{"missing with the last segment", false, []string{mark, open11}, 10},
		{"corrupt, and the last segment missing", true, []string{open11}, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem, want := newDiskWithCheckpoints(t, "/a", "/b")
			if c.corrupt {
				corruptWatermark(t, mem)
			}
			for _, name := range c.remove {
				require.NoError(t, mem.Remove(name))
			}
			before := readAllFiles(t, mem, "/a")
			err := openAndCloseJournalWithMachine(t, mem, newListMachine(), "/a")
			require.True(t, dfs.Is(err, dfs.Corrupt), "%v", err)
			require.ErrorContains(t, err, "no usable watermark in /a/current")
			require.Equal(t, before, readAllFiles(t, mem, "/a"))

			m, both := newListMachine(), cloneDiskAfterKill(mem)
			require.NoError(t, openAndCloseJournalWithMachine(t, both, m, "/a", "/b"))
			require.Equal(t, want, m)
			require.NoError(t, openAndCloseJournalWithMachine(t, both, newListMachine(), "/a"))

			require.NoError(t, applyRepair(mem, []string{"/a"}, fmt.Sprint("keep-", c.last)))
			m = newListMachine()
			require.NoError(t, openAndCloseJournalWithMachine(t, mem, m, "/a"))
			require.Equal(t, numbersUpTo(c.last), m.list)
		})
	}
}

// A directory that was dropped earlier does not show where the log of another one ends.
func TestWatermarkOfOutdatedDirectoryIsNotEnough(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a", "/b")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	proposeNumberedRecords(t, j, 14, 16)
	require.NoError(t, j.Close())
	require.NoError(t, mem.Remove("/a/current/watermark"))
	err := openAndCloseJournalWithMachine(t, mem, newListMachine(), "/a", "/b")
	require.ErrorContains(t, err, "no usable watermark in /a/current,")
}

func TestCorruptWatermarkIsQuarantined(t *testing.T) {
	for what, corrupt := range map[string]func(mem *vfs.Mem){
		"both slots": func(mem *vfs.Mem) { corruptWatermark(t, mem) },
		"directory": func(mem *vfs.Mem) {
			require.NoError(t, mem.Remove("/a/current/watermark"))
			require.NoError(t, mem.MkdirAll("/a/current/watermark"))
		},
	} {
		mem, want := newDiskWithCheckpoints(t, "/a")
		corrupt(mem)
		m := newListMachine()
		opt := testOptions(mem, m, "/a")
		var log memoryLog
		opt.Logger = log.logger()
		j := mustOpen(t, opt)
		require.Equal(t, want, m, what)
		require.Contains(t, log.String(), "corrupt watermark quarantined and recreated", what)
		require.Contains(t, listFiles(t, mem, "/a"), "watermark.corrupt", what)
		require.NoError(t, j.Close())
	}
}

// A startup that is interrupted while it replaces a corrupt watermark can be repeated.
func TestCrashWhileReplacingCorruptWatermark(t *testing.T) {
	mem, want := newDiskWithCheckpoints(t, "/a")
	corruptWatermark(t, mem)
	var mu sync.Mutex
	var crashes []*vfs.Mem
	fs := faultfs.New(mem)
	fs.SetHook(func(faultfs.Op) faultfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		crashes = append(crashes, cloneDiskAfterKill(mem))
		return faultfs.Fault{}
	})
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
	require.NoError(t, j.Close())
	for _, disk := range crashes {
		m := newListMachine()
		require.NoError(t, openAndCloseJournalWithMachine(t, disk, m, "/a"))
		require.Equal(t, want, m)
	}
}

// The minimum block ID and generation stamp are durable when SetFloors returns. They never
// decrease, and survive the loss of the log and of all directories but one.
func TestIDFloorsAreDurableAndMonotonic(t *testing.T) {
	mem := newFormattedFS(t, "/a", "/b")
	j := mustOpen(t, testOptions(mem, newListMachine(), "/a", "/b"))
	require.NoError(t, j.SetFloors(background, Floors{BlockID: 100, GenStamp: 7}))
	require.NoError(t, j.SetFloors(background, Floors{BlockID: 50, GenStamp: 9}))
	require.Equal(t, Floors{100, 9}, j.Floors())
	proposeNumberedRecords(t, j, 1, 3)
	require.EqualValues(t, 3, j.DurableTxID())
	lost := mem.CrashClone(vfs.Choice{}) // simulate a power failure that drops all unsynced data
	epoch := j.Epoch()
	require.NoError(t, j.Close())
	for _, dirs := range [][]string{{"/a"}, {"/b"}, {"/a", "/b"}} {
		again := lost.CrashClone(vfs.Choice{})
		j = mustOpen(t, testOptions(again, newListMachine(), dirs...))
		require.Equal(t, Floors{100, 9}, j.Floors())
		require.Greater(t, j.Epoch(), epoch)
		require.NoError(t, j.Close())
	}
	require.Error(t, j.SetFloors(background, Floors{1, 1}))

	mem, _ = newDiskWithCheckpoints(t, "/a")
	j = mustOpen(t, testOptions(mem, newListMachine(), "/a"))
	require.NoError(t, j.SetFloors(background, Floors{BlockID: 1, GenStamp: 2}))
	proposeNumberedRecords(t, j, 14, 15)
	epoch = j.Epoch()
	mem = cloneDiskAfterKill(mem)
	require.NoError(t, j.Close())
	for _, name := range listFiles(t, mem, "/a") {
		if strings.HasPrefix(name, "edits_") {
			require.NoError(t, mem.Remove("/a/current/"+name))
		}
	}
	rep, err := Inspect(mem, []string{"/a"})
	require.NoError(t, err)
	require.NoError(t, applyRepair(mem, []string{"/a"}, rep.Choices[0].ID))
	m := newListMachine()
	j = mustOpen(t, testOptions(mem, m, "/a"))
	require.Equal(t, numbersUpTo(10), m.list)
	require.Equal(t, Floors{1, 2}, j.Floors())
	require.Greater(t, j.Epoch(), epoch+1<<32, "Recover begins an epoch of its own")
	require.NoError(t, j.Close())
}

// The periodic sync of the watermark runs beside a batch's own, and must not hide its failure.
func TestFailedBatchIsRefusedDuringWatermarkSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(newFormattedFS(t, "/a"))
		opt := testOptions(fs, newListMachine(), "/a")
		opt.SyncMarkerDelay = time.Second
		j := mustOpen(t, opt)
		time.Sleep(time.Minute) // the next batch syncs the watermark
		fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
			return op.Kind == faultfs.Sync && strings.Contains(op.Name, "edits_")
		}))
		_, _, err := j.Propose(background, encodeNumberRecord(1))
		require.Error(t, err)
		_ = j.Close() // the journal has already failed
	})
}

// A busy journal syncs the watermarks periodically, and an idle one promptly.
func TestWatermarkIsSyncedWhenBusyOrIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := newFormattedFS(t, "/a", "/b")
		opt := testOptions(mem, newListMachine(), "/a", "/b")
		opt.SyncMarkerDelay = 100 * time.Millisecond
		j := mustOpen(t, opt)
		durable := func() dfs.TxID {
			w, err := readLogWatermarkFile(mem.CrashClone(vfs.Choice{}), "/b/current", cluster)
			require.NoError(t, err)
			return w.durable
		}
		for n := uint64(1); n <= 100; n++ {
			proposeNumberedRecords(t, j, n, n)
			if n > 20 {
				require.GreaterOrEqual(t, durable(), dfs.TxID(n-12), "the synced watermark lags the log by more than its sync interval allows")
			}
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		require.EqualValues(t, 100, durable())
		require.NoError(t, j.Close())
	})
}

// Startup fails if a used name directory has only its fsimages left, and Recover can then continue
// from the image. Even the first image needs a watermark, as it may have had a log after it.
func TestStartupFailsWithImagesButNoLog(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	opt := testOptions(fs, newListMachine(), "/a")
	opt.NoFinalCheckpoint = false
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 5)
	require.NoError(t, j.Close())
	for _, name := range listFiles(t, fs, "/a") {
		if strings.HasPrefix(name, "edits_") || name == watermarkFile {
			require.NoError(t, fs.Remove("/a/current/"+name))
		}
	}
	before := listFiles(t, fs, "/a")
	_, err := Open(background, testOptions(fs, newListMachine(), "/a"))
	require.ErrorContains(t, err, "no usable watermark")
	require.Equal(t, before, listFiles(t, fs, "/a"))
	rep, err := Inspect(fs, []string{"/a"})
	require.NoError(t, err)
	require.False(t, rep.Recoverable)
	require.Len(t, rep.Choices, 1)
	require.NoError(t, applyRepair(fs, []string{"/a"}, rep.Choices[0].ID))
	m := newListMachine()
	j = mustOpen(t, testOptions(fs, m, "/a"))
	require.Equal(t, numbersUpTo(5), m.list)
	require.NoError(t, j.Close())

	fresh := newFormattedFS(t, "/a")
	require.NoError(t, fresh.Remove("/a/current/"+watermarkFile))
	_, err = Open(background, testOptions(fresh, newListMachine(), "/a"))
	require.ErrorContains(t, err, "no usable watermark")
}

// DurableTxID returns the last transaction on disk, which may not be applied yet.
func (s *store) DurableTxID() dfs.TxID { return dfs.TxID(s.durable.txid.Load()) }
