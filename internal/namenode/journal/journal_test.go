package journal

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) { powercut.RunTestsWithSummary(m) }

var (
	background = context.Background()
	cluster    = dfs.ClusterInfo{ClusterID: "CID-a", PoolID: "BP-a", NamespaceID: 1}
)

// listMachine is a state machine that holds a list of numbers. Each record is a number; a duplicate
// fails, and a record such as "bad" is undecodable. The digest is the XOR of the hashes of
// (position, number).
type listMachine struct {
	list   []uint64
	seen   map[uint64]bool
	digest dfs.Digest
}

func encodeNumberRecord(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func newListMachine() *listMachine { return &listMachine{seen: make(map[uint64]bool)} }

var errDuplicate = dfs.Errorf(dfs.AlreadyExists, "number is there already")

func (m *listMachine) Apply(txid dfs.TxID, rec []byte) (any, error) {
	if len(rec) != 8 {
		return nil, dfs.Errorf(dfs.Corrupt, "record of %d bytes", len(rec))
	}
	n := binary.BigEndian.Uint64(rec)
	if m.seen[n] {
		return nil, errDuplicate
	}
	m.add(n)
	return len(m.list), nil
}

func (m *listMachine) add(n uint64) {
	m.seen[n] = true
	m.list = append(m.list, n)
	h := fnv.New128a()
	h.Write(encodeNumberRecord(uint64(len(m.list))))
	h.Write(encodeNumberRecord(n))
	for i, b := range h.Sum(nil) {
		m.digest[i] ^= b
	}
}

func (m *listMachine) Digest() dfs.Digest { return m.digest }

func (m *listMachine) Snapshot() Snapshot {
	return &listMachineSnapshot{list: slices.Clone(m.list), digest: m.digest}
}

func (m *listMachine) Restore(src dfs.SectionSource) error {
	*m = *newListMachine()
	return src.Chunks("numbers", func(b []byte) error {
		if len(b)%8 != 0 {
			return dfs.Errorf(dfs.Corrupt, "chunk of %d bytes", len(b))
		}
		for ; len(b) > 0; b = b[8:] {
			m.add(binary.BigEndian.Uint64(b))
		}
		return nil
	})
}

type listMachineSnapshot struct {
	list     []uint64
	digest   dfs.Digest
	released bool
}

func (s *listMachineSnapshot) Digest() dfs.Digest { return s.digest }
func (s *listMachineSnapshot) Release()           { s.released = true }
func (s *listMachineSnapshot) Sections() []dfs.Section {
	return []dfs.Section{{Name: "numbers", Write: func(emit func([]byte) error) error {
		for part := range slices.Chunk(s.list, 16) {
			var b []byte
			for _, n := range part {
				b = append(b, encodeNumberRecord(n)...)
			}
			if err := emit(b); err != nil {
				return err
			}
		}
		return nil
	}}}
}

// testOptions returns journal options with timers disabled and little log preallocation, so that
// the order of I/O is deterministic.
func testOptions(fs vfs.FS, m Machine, dirs ...string) Options {
	var editsDirs []string
	if i := slices.Index(dirs, "/edits"); i >= 0 { // it and the following ones hold only the log
		dirs, editsDirs = dirs[:i:i], dirs[i:]
	}
	return Options{
		FS: fs, Dirs: dirs, EditsDirs: editsDirs, Machine: m, FillChunk: 512, DigestEvery: 3,
		CheckpointTxns: -1, CheckpointInterval: -1, SyncMarkerDelay: -1, NoFinalCheckpoint: true,
	}
}

func newFormattedFS(t testing.TB, dirs ...string) *vfs.Mem {
	t.Helper()
	fs := vfs.NewMem()
	require.NoError(t, Format(fs, dirs, cluster, false))
	return fs
}

func mustOpen(t testing.TB, opt Options) *Journal {
	t.Helper()
	j, err := Open(background, opt)
	require.NoError(t, err)
	return j
}

func proposeNumberedRecords(t testing.TB, j *Journal, from, to uint64) {
	t.Helper()
	for n := from; n <= to; n++ {
		_, _, err := j.Propose(background, encodeNumberRecord(n))
		require.NoError(t, err)
	}
}

func numbersUpTo(n uint64) (list []uint64) {
	for i := uint64(1); i <= n; i++ {
		list = append(list, i)
	}
	return list
}

// cloneDiskAfterKill returns the disk as a killed process leaves it, with all written data intact.
func cloneDiskAfterKill(fs *vfs.Mem) *vfs.Mem {
	fs.SyncAll()
	return fs.CrashClone(vfs.Choice{})
}

// listFiles lists the files in dir/current, including hidden ones.
func listFiles(t testing.TB, fs vfs.FS, dir string) (names []string) {
	t.Helper()
	entries, err := fs.ReadDir(dir + "/current")
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// memoryLog collects log lines.
type memoryLog struct {
	mu    sync.Mutex
	lines strings.Builder
}

func (l *memoryLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.Write(b)
}

func (l *memoryLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.String()
}

func (l *memoryLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func TestProposedRecordsSurviveReopen(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	m := newListMachine()
	j := mustOpen(t, testOptions(fs, m, "/a"))
	require.Equal(t, cluster, j.Cluster())
	for n := uint64(1); n <= 20; n++ {
		result, txid, err := j.Propose(background, encodeNumberRecord(n))
		require.NoError(t, err)
		require.Equal(t, int(n), result)
		require.EqualValues(t, n, txid)
	}
	_, txid, err := j.Propose(background, encodeNumberRecord(7))
	require.ErrorIs(t, err, errDuplicate)
	require.EqualValues(t, 21, txid, "a failing operation is logged too")
	stats := j.Stats()
	require.EqualValues(t, 21, stats.LastTx)
	require.EqualValues(t, 21, stats.Txns)
	require.NoError(t, j.Close())
	require.NoError(t, j.Close())
	_, _, err = j.Propose(background, encodeNumberRecord(1))
	require.True(t, dfs.Is(err, dfs.Unavailable))
	_, err = j.Checkpoint(background)
	require.True(t, dfs.Is(err, dfs.Unavailable))
	_, err = j.Roll(background)
	require.True(t, dfs.Is(err, dfs.Unavailable))

	again := newListMachine()
	j = mustOpen(t, testOptions(fs, again, "/a"))
	require.Equal(t, m, again)
	require.EqualValues(t, 21, j.Stats().Replayed)
	require.NoError(t, j.Close())
}

func TestCheckpointRetentionAndPurge(t *testing.T) {
	fs := newFormattedFS(t, "/a", "/b")
	m := newListMachine()
	j := mustOpen(t, testOptions(fs, m, "/a", "/b"))
	for i := uint64(0); i < 5; i++ {
		proposeNumberedRecords(t, j, i*10+1, i*10+10)
		txid, err := j.Checkpoint(background)
		require.NoError(t, err)
		require.EqualValues(t, i*10+10, txid)
	}
	txid, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.EqualValues(t, 50, txid, "no second image of the same state")
	first, err := j.Roll(background)
	require.NoError(t, err)
	require.EqualValues(t, 51, first, "an empty segment is not rolled")
	proposeNumberedRecords(t, j, 51, 55)
	first, err = j.Roll(background)
	require.NoError(t, err)
	require.EqualValues(t, 56, first)
	stats := j.Stats()
	require.EqualValues(t, 5, stats.Checkpoints)
	require.EqualValues(t, 50, stats.Checkpoint.TxID)
	for _, dir := range []string{"/a", "/b"} {
		require.Equal(t, []string{
			"VERSION",
			"edits_0000000000000000041-0000000000000000050", "edits_0000000000000000051-0000000000000000055",
			"edits_inprogress_0000000000000000056",
			"fsimage_0000000000000000040", "fsimage_0000000000000000050", "watermark",
		}, listFiles(t, fs, dir))
	}
	disk := cloneDiskAfterKill(fs)
	require.NoError(t, j.Close())
	again := newListMachine()
	j = mustOpen(t, testOptions(disk, again, "/b", "/a"))
	require.Equal(t, m, again)
	require.EqualValues(t, 5, j.Stats().Replayed)
	require.NoError(t, j.Close())
}

func TestCheckpointByCountTimeAndOnClose(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	opt := testOptions(fs, newListMachine(), "/a")
	opt.NoFinalCheckpoint = false
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 5)
	require.NoError(t, j.Close())
	require.Contains(t, listFiles(t, fs, "/a"), "fsimage_0000000000000000005")
	require.Contains(t, listFiles(t, fs, "/a"), "edits_0000000000000000001-0000000000000000005", "the log is sealed")
}

func TestReformatRequiresForce(t *testing.T) {
	fs := newFormattedFS(t, "/a", "/b")
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a", "/b"))
	proposeNumberedRecords(t, j, 1, 5)
	err := Format(fs, []string{"/a"}, cluster, true)
	var locked *DirLockedError
	require.ErrorAs(t, err, &locked)
	require.ErrorContains(t, err, "/a")
	_, err = Open(background, testOptions(fs, newListMachine(), "/b"))
	require.ErrorAs(t, err, &locked)
	require.ErrorContains(t, err, "name directory /b is in use")
	require.NoError(t, j.Close())

	before := listFiles(t, fs, "/a")
	err = Format(fs, []string{"/new", "/a"}, cluster, false)
	require.True(t, dfs.Is(err, dfs.AlreadyExists))
	require.Equal(t, before, listFiles(t, fs, "/a"))
	require.Empty(t, listFiles(t, fs, "/new"), "nothing is written before all were looked at")
	other := cluster
	other.ClusterID = "CID-b"
	require.NoError(t, Format(fs, []string{"/a"}, other, true))
	require.Equal(t, []string{"VERSION", "fsimage_0000000000000000000", "watermark"}, listFiles(t, fs, "/a"))
	got, err := ReadClusterInfo(fs, []string{"/none", "/a"})
	require.NoError(t, err)
	require.Equal(t, other, got)

	_, err = Open(background, testOptions(fs, newListMachine(), "/a", "/b"))
	var foreign *ClusterMismatchError
	require.ErrorAs(t, err, &foreign)
	require.ErrorContains(t, err, "CID-a")
	require.ErrorContains(t, err, "CID-b")
	opt := testOptions(fs, newListMachine(), "/a")
	opt.Cluster = cluster
	_, err = Open(background, opt)
	require.ErrorAs(t, err, &foreign)

	require.Error(t, Format(fs, nil, cluster, false))
	require.Error(t, Format(fs, []string{"/c", "/c"}, cluster, false))
	require.Error(t, Format(fs, []string{"/c"}, dfs.ClusterInfo{}, false))
}

func TestOpenRejectsUnformattedDirs(t *testing.T) {
	fs := vfs.NewMem()
	require.NoError(t, fs.MkdirAll("/a"))
	_, err := Open(background, testOptions(fs, newListMachine(), "/a"))
	require.True(t, dfs.Is(err, dfs.IllegalState))
	_, err = ReadClusterInfo(fs, []string{"/a"})
	require.ErrorContains(t, err, "not exist")
	_, err = Open(background, testOptions(fs, newListMachine(), "/missing"))
	require.ErrorContains(t, err, "/missing")
	_, err = Open(background, Options{})
	require.ErrorContains(t, err, "FS is missing")
	require.ErrorContains(t, err, "no name directory")
}

func TestVersionFileRoundTrip(t *testing.T) {
	got, err := decodeVersionFile(encodeVersionFile(cluster))
	require.NoError(t, err)
	require.Equal(t, cluster, got)
	whole := encodeVersionFile(cluster)
	for i := range whole {
		b := slices.Clone(whole)
		b[i] ^= 4
		_, err := decodeVersionFile(b)
		require.True(t, dfs.Is(err, dfs.Corrupt), "byte %d: %v", i, err)
	}
	_, err = decodeVersionFile([]byte("layoutVersion=2\n"))
	require.ErrorContains(t, err, "unsupported layout version 2")
	for _, c := range []struct{ from, to, want string }{
		{"layoutVersion=1", "layoutVersion=2", "unsupported layout version 2"},
		{"layoutVersion=1", "layoutVersion=-66", "written by a Hadoop NameNode"},
		{"NAME_NODE\nblockpoolID=BP-a\nlayoutVersion=1", "DATA_NODE\nlayoutVersion=-57", "belongs to a DataNode"},
		{"NAME_NODE", "DATA_NODE", "does not belong to a name directory"},
		{"CID-a", "", "does not belong to a name directory"},
		{"cTime=0", "cTime=", "does not belong to a name directory"},
		{"namespaceID=1", "namespaceID=-1", "does not belong to a name directory"},
	} {
		body, _, _ := strings.Cut(strings.Replace(string(whole), c.from, c.to, 1), "checksum=")
		_, err = decodeVersionFile(fmt.Appendf([]byte(body), "checksum=%08x\n", crc32.Checksum([]byte(body), protocol.Castagnoli)))
		require.ErrorContains(t, err, c.want)
	}
}

func TestConcurrentProposalsAreAllApplied(t *testing.T) {
	fs := newFormattedFS(t, "/a", "/b")
	m := newListMachine()
	j := mustOpen(t, testOptions(fs, m, "/a", "/b"))
	var callers sync.WaitGroup
	for c := range uint64(32) {
		callers.Go(func() {
			for i := range uint64(50) {
				if i%2 == 0 {
					require.NoError(t, j.Post(encodeNumberRecord(1000*c+i)))
					continue
				}
				result, txid, err := j.Propose(background, encodeNumberRecord(1000*c+i))
				require.NoError(t, err)
				require.Equal(t, int(txid), result, "records are applied in the order of the log")
			}
		})
	}
	for range 3 {
		_, err := j.Checkpoint(background)
		require.NoError(t, err)
	}
	callers.Wait()
	require.NoError(t, j.Close())
	require.Len(t, m.list, 1600)
	require.Error(t, j.Post(encodeNumberRecord(1)))
	again := newListMachine()
	j = mustOpen(t, testOptions(fs, again, "/a"))
	require.Equal(t, m.list, again.list)
	require.NoError(t, j.Close())
}

// A proposer whose context ends gets an "outcome unknown" error.
func TestCanceledProposalHasUnknownOutcome(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	var lock sync.Mutex
	m := newListMachine()
	opt := testOptions(fs, m, "/a")
	opt.Lock = &lock
	j := mustOpen(t, opt)
	lock.Lock() // block the applier
	ctx, cancel := context.WithCancel(background)
	result := make(chan error)
	go func() {
		_, _, err := j.Propose(ctx, encodeNumberRecord(1))
		result <- err
	}()
	for j.Stats().Txns == 0 { // wait until the record is durable
		select {
		case err := <-result:
			t.Fatal(err)
		default:
		}
	}
	cancel()
	err := <-result
	require.True(t, dfs.Is(err, dfs.Canceled))
	require.ErrorContains(t, err, "outcome unknown")
	require.ErrorIs(t, err, context.Canceled)
	_, _, err = j.Propose(ctx, encodeNumberRecord(2))
	require.ErrorContains(t, err, "not proposed")
	require.False(t, dfs.Is(err, dfs.Canceled))
	lock.Unlock()
	proposeNumberedRecords(t, j, 3, 3)
	require.Equal(t, []uint64{1, 3}, m.list)
	_, _, err = j.Propose(background, make([]byte, dfs.MaxRecord+1))
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
	require.NoError(t, j.Close())
}

// An undecodable record stops both a running journal and replay.
func TestUndecodableRecordStopsJournal(t *testing.T) {
	fs := newFormattedFS(t, "/a")
	fatal := make(chan error, 1)
	opt := testOptions(fs, newListMachine(), "/a")
	opt.OnFatal = func(err error) { fatal <- err }
	j := mustOpen(t, opt)
	proposeNumberedRecords(t, j, 1, 3)
	_, _, err := j.Propose(background, []byte("what?"))
	require.True(t, dfs.Is(err, dfs.Corrupt))
	require.ErrorContains(t, <-fatal, "transaction 4")
	_, _, err = j.Propose(background, encodeNumberRecord(9))
	require.ErrorContains(t, err, "stopped permanently")
	require.ErrorContains(t, j.Close(), "stopped permanently")
	_, err = Open(background, testOptions(fs, newListMachine(), "/a"))
	require.ErrorContains(t, err, "transaction 4")
	require.ErrorContains(t, err, "edits_inprogress_0000000000000000001")
	require.True(t, dfs.Is(err, dfs.Corrupt))
}

// Open replaces the state machine's contents with the initial state that formatting saved.
func TestFormatSavesInitialState(t *testing.T) {
	fs := vfs.NewMem()
	first := newListMachine()
	first.add(77)
	snap := first.Snapshot()
	require.NoError(t, FormatWithInitialState(fs, []string{"/a"}, cluster, snap, false))
	require.True(t, snap.(*listMachineSnapshot).released)
	for range 2 {
		m := newListMachine()
		m.add(uint64(1000 + len(m.list)))
		j := mustOpen(t, testOptions(fs, m, "/a"))
		require.EqualValues(t, 77, m.list[0])
		require.NoError(t, j.Close())
	}
}
