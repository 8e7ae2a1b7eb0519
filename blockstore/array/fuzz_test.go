package array

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol"
	"redoubt/vfs"
)

func sampleSuperblock() *superblock {
	s := &superblock{diskIndex: 1, unit: 512, events: 7}
	s.array[3], s.self[0] = 9, 2
	for i := range 3 {
		s.table = append(s.table, diskEntry{dir: fmt.Sprint("/m", i), state: Active, firstNewID: uint64(i) << 40, rebuiltID: 3})
		s.table[i].id[0] = byte(i + 1)
	}
	return s
}

func FuzzDecodeSuperblock(f *testing.F) {
	good := sampleSuperblock().encode()
	f.Add(good)
	f.Add(good[:20])
	f.Add([]byte(superblockMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeSuperblock(b)
		if err != nil {
			return
		}
		again, err := decodeSuperblock(s.encode())
		require.NoError(t, err)
		require.Equal(t, s, again)
		_, _ = chooseAuthoritativeSuperblock([]*superblock{s, sampleSuperblock(), again})
	})
}

func sampleTree(t testing.TB) *dirTree {
	tr := newDirTree()
	for _, r := range []logRecord{
		{kind: recMkdir, path: "/d", time: 1}, {kind: recCreate, path: "/d/a", id: 1, time: 2}, {kind: recLink, path: "/d/a", to: "/b", time: 3},
		{kind: recFileSync, id: 1, size: 5000, time: 4, moves: []int64{3, 1, 4, 0}}, {kind: recCreate, path: "/c", id: 2, time: 5},
		{kind: recRename, path: "/c", to: "/d/c", time: 6}, {kind: recFileSync, id: 2, size: 1 << 40, time: 7},
		{kind: recCreate, path: "/x", id: 9, time: 8}, {kind: recRemove, path: "/x", time: 9},
		{kind: recTail, id: 1, size: 4996, time: 10, offset: 4996, data: []byte("the tail")},
	} {
		_, err := tr.applyRecord(&r)
		require.NoError(t, err)
	}
	return tr
}

// encodeSampleTailRecords returns records that leave a file with 996 striped bytes and the tail "abXY".
func encodeSampleTailRecords() (b []byte) {
	for _, r := range []logRecord{
		{kind: recCreate, path: "/a", id: 1, time: 1},
		{kind: recTail, id: 1, time: 2, data: []byte(strings.Repeat("x", 300))},
		{kind: recFileSync, id: 1, size: 1000, time: 3},
		{kind: recTail, id: 1, size: 996, time: 4, offset: 996, data: []byte("abcdef")},
		{kind: recTail, id: 1, size: 996, time: 5, offset: 999},
		{kind: recTail, id: 1, size: 996, time: 6, offset: 998, data: []byte("XY")},
	} {
		b = r.appendTo(b)
	}
	return b
}

func FuzzLog(f *testing.F) {
	var id uuid
	f.Add(sampleTree(f).newCheckpointView().encode(id, 5, 3)[batchHeaderSize:])
	f.Add([]byte{0x93, 1, 0xa2, '/', 'd', 5})
	f.Add(encodeSampleTailRecords())
	f.Fuzz(func(t *testing.T, records []byte) {
		b := append(make([]byte, batchHeaderSize), records...)
		writeLogBatchHeader(b, id, 5, 3, batchCheckpointEnd)
		h, err := parseMetadataLog(b, id, 3)
		require.NoError(t, err)
		tr, err := h.replay()
		if err != nil {
			return
		}
		// Writing a checkpoint of the replayed tree and parsing it again yields the same tree.
		first := tr.newCheckpointView().encode(id, 5, 3)
		h, err = parseMetadataLog(first, id, 3)
		require.NoError(t, err)
		again, err := h.replay()
		require.NoError(t, err)
		require.Equal(t, dumpTree(tr), dumpTree(again))
		require.Equal(t, tr.drainable, again.drainable)
		_, _ = parseMetadataLog(records, id, 3)
	})
}

// dumpTree returns a comparable description of every entry in t.
func dumpTree(t *dirTree) map[string]string {
	m := map[string]string{"next": fmt.Sprint(t.nextID), "tails": fmt.Sprint(t.tailBytes, t.tailCost)}
	t.walk(t.root, "", func(name string, e *dirent) {
		if e.isDir() {
			m[name] = "dir"
		} else {
			m[name] = fmt.Sprint(e.file.id, e.file.loggedSize, e.file.slotMap, e.file.links, e.file.loggedTail)
		}
	})
	return m
}

// If a metadata log is truncated or has any byte changed, parsing it returns either a prefix of the
// original records or an error.
func TestCorruptLogParsesAsValidPrefix(t *testing.T) {
	var id uuid
	b := sampleTree(t).newCheckpointView().encode(id, 5, 3)
	head := len(b)
	for i := range 3 {
		x := (&logRecord{kind: recMkdir, path: fmt.Sprint("/more", i), time: 1}).appendTo(make([]byte, batchHeaderSize))
		writeLogBatchHeader(x, id, 6+uint64(i), 3, batchFlush)
		b = append(b, x...)
	}
	for n := range len(b) {
		h, err := parseMetadataLog(b[:n], id, 3)
		require.Equal(t, n >= head, err == nil)
		if err == nil {
			require.LessOrEqual(t, h.seq, uint64(8))
			_, err = h.replay()
			require.NoError(t, err)
		}
		c := append([]byte(nil), b...)
		c[n] ^= 0x40
		h, err = parseMetadataLog(c, id, 3)
		require.Equal(t, n >= head, err == nil)
		if err == nil {
			require.Less(t, h.seq, uint64(8))
		}
	}
	_, err := parseMetadataLog(b, id, 4)
	require.Error(t, err, "a log of another generation must be rejected")
	id[0] = 1
	_, err = parseMetadataLog(b, id, 3)
	require.Error(t, err, "a log of another array must be rejected")
}

// A superblock with any byte changed is rejected.
func TestCorruptSuperblockIsRejected(t *testing.T) {
	b := sampleSuperblock().encode()
	for i := range b {
		c := append([]byte(nil), b...)
		c[i] ^= 0x04
		_, err := decodeSuperblock(c)
		require.Error(t, err)
		_, err = decodeSuperblock(b[:i])
		require.Error(t, err)
	}
	b[len(superblockMagic)] = 3
	_, err := decodeSuperblock(b)
	require.ErrorContains(t, err, "version 3")
}

func TestMalformedSuperblockIsRejectedDespiteItsChecksum(t *testing.T) {
	id := strings.Repeat("i", 16)
	disks := func(n int, id string) [][]any { return slices.Repeat([][]any{{id, "/d", 1, 0, 0}}, n) }
	isAccepted := func(trailer string, fields ...any) bool {
		b := append(appendArray(append([]byte(superblockMagic), superblockVersion), fields...), trailer...)
		_, err := decodeSuperblock(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli)))
		return err == nil
	}
	require.True(t, isAccepted("", id, id, 0, 512, 1, disks(MinMembers, id)))
	require.True(t, isAccepted("", id, id, MaxMembers-1, maxUnit, 1, disks(MaxMembers, id)))
	require.False(t, isAccepted("x", id, id, 0, 512, 1, disks(3, id)))
	for i, fields := range [][]any{
		{id[1:], id, 0, 512, 1, disks(3, id)},
		{id, id[1:], 0, 512, 1, disks(3, id)},
		{id, id, -1, 512, 1, disks(3, id)},
		{id, id, 3, 512, 1, disks(3, id)},
		{id, id, 0, 0, 1, disks(3, id)},
		{id, id, 0, 513, 1, disks(3, id)},
		{id, id, 0, maxUnit + 512, 1, disks(3, id)},
		{id, id, 0, 512, "one", disks(3, id)},
		{id, id, 0, 512, 1, disks(MinMembers-1, id)},
		{id, id, 0, 512, 1, disks(MaxMembers+1, id)},
		{id, id, 0, 512, 1, disks(3, id[1:])},
		{id, id, 0, 512, 1, append(disks(2, id), []any{id, "/d", "active", 0, 0})},
		{id, id, 0, 512, 1, disks(3, id), "a field of a later release"},
	} {
		require.False(t, isAccepted("", fields...), i)
	}
}

func TestMalformedOrImpossibleRecordStopsTheReplay(t *testing.T) {
	replay := func(record []byte) error {
		log, err := parseMetadataLog(appendFlushBatch(sampleTree(t).newCheckpointView().encode(uuid{}, 5, 3), 6, record), uuid{}, 3)
		require.NoError(t, err)
		_, err = log.replay()
		return err
	}
	require.NoError(t, replay(appendArray(nil, recFileSync, 9, 1, 1, []int{})), "a sync may follow the removal of its file")
	require.Error(t, replay([]byte{0x93, 1}))
	for _, fields := range [][]any{
		{}, {"mkdir", "/n", 1}, {8, "/n", 1}, {recMkdir, "/n"}, {recMkdir, "/n", 1, 1}, {recMkdir, "/n", "now"}, {recMkdir, "/n", -1},
		{recFileSync, 1, -1, 1, []int{}}, {recFileSync, 1, int64(1<<62 + 1), 1, []int{}},
		{recFileSync, 1, 1, 1, []int{0}}, {recFileSync, 1, 1, 1, []int{0, -1}},
		{recMkdir, "/d", 1}, {recRemove, "/", 1}, {recCreate, "/n", 0, 1}, {recCreate, "/n", 1, 1},
		{recLink, "/d", "/n", 1}, {recLink, "/b", "/d/c", 1},
		{9, "/n", 1}, {recTail, 1, 4996, 1, -1, []byte{}},
		// The sample's file has 4,996 striped bytes, and a tail of 8.
		{recTail, 1, 4997, 1, 4997, []byte{}}, {recTail, 1, 4996, 1, 4995, []byte{}},
		{recTail, 1, 4996, 1, 5005, []byte{}}, {recTail, 1, 4000, 1, 4001, []byte{}},
	} {
		require.Error(t, replay(appendArray(nil, fields...)), fields)
	}
}

// A view is encoded without the lock, while the tree goes on changing.
func TestCheckpointViewIgnoresLaterChanges(t *testing.T) {
	tree := sampleTree(t)
	view := tree.newCheckpointView()
	for _, record := range []logRecord{
		{kind: recTail, id: 1, size: 4996, time: 11, offset: 4998, data: []byte("rewritten")},
		{kind: recFileSync, id: 1, size: 6000, time: 12, moves: []int64{3, homeSlot, 4, 2}},
		{kind: recRename, path: "/d", to: "/e", time: 13},
		{kind: recRemove, path: "/e/c", time: 14},
		{kind: recCreate, path: "/new", id: 20, time: 15},
	} {
		_, err := tree.applyRecord(&record)
		require.NoError(t, err)
	}

	log, err := parseMetadataLog(view.encode(uuid{}, 5, 3), uuid{}, 3)
	require.NoError(t, err)
	replayed, err := log.replay()
	require.NoError(t, err)
	require.Equal(t, dumpTree(sampleTree(t)), dumpTree(replayed))
}

func TestCheckpointOfSeveralBatchesCountsOnlyIfComplete(t *testing.T) {
	tree := sampleTree(t)
	for i := range 3 {
		_, err := tree.applyRecord(&logRecord{kind: recMkdir, path: fmt.Sprint("/", i, strings.Repeat("x", checkpointBatchSize/2))})
		require.NoError(t, err)
	}
	b := tree.newCheckpointView().encode(uuid{}, 5, 3)
	log, err := parseMetadataLog(b, uuid{}, 3)
	require.NoError(t, err)
	require.Equal(t, 2, strings.Count(string(b), batchMagic))
	require.EqualValues(t, len(b), log.size)
	replayed, err := log.replay()
	require.NoError(t, err)
	require.True(t, maps.Equal(dumpTree(tree), dumpTree(replayed)))
	_, err = parseMetadataLog(b[:len(b)-1], uuid{}, 3)
	require.Error(t, err)
}

// FuzzCorruptStripeUnit overwrites stripe units on one disk with arbitrary bytes and checks that
// reads stay correct.
func FuzzCorruptStripeUnit(f *testing.F) {
	f.Add(int64(0), []byte{1, 2, 3}, uint8(0))
	f.Add(int64(540), []byte{0, 0, 0, 0, 255, 255, 255, 255}, uint8(1))
	f.Fuzz(func(t *testing.T, off int64, junk []byte, member uint8) {
		m := vfs.NewMem()
		c := configWithDisksOnOneFS(m, 3)
		c.Unit = 512
		a := mustOpen(t, c)
		want := randomBytes(1, 9000)
		mustWriteFile(t, a, "/a", want)
		name := stripeUnitPath(fmt.Sprint("/m", member%3), 1, 0)
		file, err := m.OpenWrite(name)
		require.NoError(t, err)
		_, err = file.WriteAt(junk[:min(len(junk), 1000)], max(0, off%9000))
		require.NoError(t, err)
		require.Equal(t, want, mustReadFile(t, a, "/a"))
		require.NoError(t, a.Close())
	})
}
