package array

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/vfs"
)

// requireGolden compares got with a golden file that must never change.
func requireGolden(t *testing.T, name string, got []byte) {
	t.Helper()
	require.Equal(t, golden.ReadOrCreateFrozenFile(t, filepath.Join("testdata", "v1", name), got), got, name)
}

// Version 1 of every on-disk format matches its golden file byte for byte.
func TestGoldenFormats(t *testing.T) {
	requireGolden(t, "superblock", sampleSuperblock().encode())
	var id uuid
	id[7] = 5
	// Put only one entry in each directory, because a checkpoint encodes a directory's entries in
	// no fixed order.
	tr := newDirTree()
	for _, r := range []logRecord{
		{kind: recMkdir, path: "/d", time: 1}, {kind: recCreate, path: "/d/a", id: 1, time: 2},
		{kind: recFileSync, id: 1, size: 5000, time: 4, moves: []int64{3, 1, 4, 0}},
	} {
		_, err := tr.applyRecord(&r)
		require.NoError(t, err)
	}
	b := tr.newCheckpointView().encode(id, 5, 3)
	x := make([]byte, batchHeaderSize)
	for _, r := range []logRecord{
		{kind: recLink, path: "/d/a", to: "/b", time: 3}, {kind: recRename, path: "/b", to: "/c", time: 1 << 60}, {kind: recRemove, path: "/c", time: 9},
		{kind: recFileSync, id: 1, size: 1 << 33, time: 300, moves: []int64{3, homeSlot}},
	} {
		x = r.appendTo(x)
	}
	writeLogBatchHeader(x, id, 6, 3, batchFlush)
	requireGolden(t, "log.3", append(b, x...))
	a := &Array{}
	a.id = id
	a.setStripeGeometry(3, 512)
	g := a.newStripeGroup(2)
	g.fill[0] = 700
	a.copyIntoStripe(g, 9, 0, 0, randomBytes(1, 700))
	require.NoError(t, a.encodeStripe(g, 9, 0))
	var units []byte
	for p := range 3 {
		units = append(units, a.stripeUnitBuffer(g, 0, p)[:a.stripeUnitSizeOnDisk(g, 9, 0, p)]...)
	}
	requireGolden(t, "units", units)
}

// Version 2 adds the records of tails.
func TestGoldenTails(t *testing.T) {
	super := sampleSuperblock()
	super.logsTails = true
	log := append(make([]byte, batchHeaderSize), encodeSampleTailRecords()...)
	writeLogBatchHeader(log, uuid{}, 5, 3, batchCheckpointEnd)
	for name, got := range map[string][]byte{"superblock": super.encode(), "log.3": log} {
		require.Equal(t, golden.ReadOrCreateFrozenFile(t, filepath.Join("testdata", "v2", name), got), got, name)
	}

	decoded, err := decodeSuperblock(super.encode())
	require.NoError(t, err)
	require.Equal(t, super, decoded)
	parsed, err := parseMetadataLog(log, uuid{}, 3)
	require.NoError(t, err)
	tree, err := parsed.replay()
	require.NoError(t, err)
	require.Equal(t, "abXY", tree.files[1].loggedTail)
	require.EqualValues(t, 1000, tree.files[1].size.Load())
}

// TestDiskIOOrderMatchesFormatDoc pins the order of one disk's I/O, as specified in
// docs/contributing/formats/array.md, for a file that is created, synced in mid-stripe, extended
// and deleted.
func TestDiskIOOrderMatchesFormatDoc(t *testing.T) {
	x := faultfs.New(vfs.NewMem())
	c := configWithDisksOnOneFS(x, 3)
	c.Unit = 512
	a := mustOpen(t, c)
	x.ResetTrace()
	f, err := a.Create("/a")
	require.NoError(t, err)
	// Extend and sync one stripe three times. It is written at its normal offset, then in the
	// copy-on-write area, and then at its normal offset again.
	for i, n := range []int{700, 200, 400} {
		_, err = f.WriteAt(randomBytes(uint64(i), n), []int64{0, 700, 900}[i])
		require.NoError(t, err)
		require.NoError(t, f.Sync())
	}
	require.NoError(t, f.Close())
	require.NoError(t, a.Rename("/a", "/b"))
	require.NoError(t, a.SyncDir("/"))
	require.NoError(t, a.Remove("/b"))
	require.NoError(t, a.SyncDir("/"))
	var lines []string
	for line := range strings.Lines(x.TraceText()) {
		if strings.Contains(line, "/m1/") {
			lines = append(lines, line)
		}
	}
	got := strings.Join(lines, "")
	require.NoError(t, faultfs.CompareTrace(got, golden.ReadOrUpdateFile(t, "testdata/file.trace", []byte(got))))
}

// TestMembershipIOOrder pins one disk's I/O while an array is created, restarted and has that disk
// replaced. A restart syncs what a killed process may have left unsynced, which no power failure of
// the crash tests can show.
func TestMembershipIOOrder(t *testing.T) {
	x := faultfs.New(vfs.NewMem())
	var got strings.Builder
	record := func(step, dir string, do func()) {
		x.ResetTrace()
		do()
		got.WriteString("# " + step + "\n")
		for _, op := range x.Trace() {
			if op.IsMutation() && faultfs.MatchOpsUnderDir(dir)(op) {
				got.WriteString(strings.Join(strings.Fields(op.String())[:2], " ") + "\n")
			}
		}
	}
	var a *Array
	open := func() { a = mustOpen(t, configWithSmallUnits(x)) }
	record("create", "/m1", open)
	mustWriteFile(t, a, "/a", randomBytes(1, 1024))
	require.NoError(t, errors.Join(a.Close(), x.MkdirAll("/m1/o/1"), x.Remove("/m1/"+reservedSpaceFile)))
	for _, leftover := range []string{".array7", "o/0/2", "o/0/2.s", "o/0/notes", "o/1/1000"} {
		mustWriteFile(t, x, "/m1/"+leftover, nil)
	}
	record("restart after a crash", "/m1", open)
	record("replace", "/new", func() { require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context()))) })
	require.NoError(t, faultfs.CompareTrace(got.String(), golden.ReadOrUpdateFile(t, "testdata/membership.trace", []byte(got.String()))))
}
