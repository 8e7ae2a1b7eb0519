package namespace

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// memImage is an in-memory fsimage, stored as a list of chunks for each section.
type memImage struct {
	names  []string
	chunks map[string][][]byte
}

func saveToMemImage(t testing.TB, n *CheckpointView) *memImage {
	m := &memImage{chunks: map[string][][]byte{}}
	for _, sec := range n.Sections() {
		m.names = append(m.names, sec.Name)
		m.chunks[sec.Name] = nil
		err := sec.Write(func(chunk []byte) error {
			m.chunks[sec.Name] = append(m.chunks[sec.Name], bytes.Clone(chunk))
			return nil
		})
		require.NoError(t, err, "section %s", sec.Name)
	}
	return m
}

func (m *memImage) Sections() []string { return m.names }

func (m *memImage) Chunks(name string, fn func([]byte) error) error {
	for _, c := range m.chunks[name] {
		if err := fn(c); err != nil {
			return err
		}
	}
	return nil
}

func (m *memImage) Parallel(name string, fn func(int, []byte) error) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var first error
	next := 0
	for range 2 {
		wg.Go(func() {
			for {
				mu.Lock()
				i := next
				next++
				stop := first != nil || i >= len(m.chunks[name])
				mu.Unlock()
				if stop {
					return
				}
				if err := fn(i, m.chunks[name][i]); err != nil {
					mu.Lock()
					first = err
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return first
}

// saveAndReloadImage saves an image of s, loads it, and checks that the result equals s.
func saveAndReloadImage(t testing.TB, s *State) *State {
	n := s.NewCheckpointView()
	r := New(Options{})
	err := r.Restore(saveToMemImage(t, n))
	s.ReleaseCheckpointView(n)
	require.NoError(t, err)
	require.Equal(t, s.Digest(), r.Digest())
	require.NoError(t, r.CheckInvariants())
	return r
}

// testNamespace applies ops to a State and keeps their edit log records, so that tests can replay
// them.
type testNamespace struct {
	t        testing.TB
	s        *State
	recs     [][]byte
	time     int64
	mirror   treeFromInotifyEvents      // the tree as rebuilt from inotify events; nil if unused
	afterOp  func()                     // called after each op, if not nil
	listings map[uint32]recordedListing // recorded listings, by directory slot
}

func newTestNamespace(t testing.TB) *testNamespace {
	return &testNamespace{t: t, s: New(Options{}), time: 1_700_000_000_000, listings: map[uint32]recordedListing{}}
}

func (tn *testNamespace) apply(o op.Op) (any, error) {
	if op.CommonHeader(o).Time == 0 {
		tn.time++
		op.CommonHeader(o).Time = tn.time
	}
	rec := op.Encode(nil, o)
	tn.recs = append(tn.recs, rec)
	pre := tn.s.Precheck(o)
	r, err := tn.s.Apply(dfs.TxID(len(tn.recs)), rec)
	if tn.mirror != nil {
		tn.mirror.applyEvents(tn.t, tn.s.AppendEvents(nil))
	}
	if tn.afterOp != nil {
		tn.afterOp()
	}
	tn.checkListingVersions()
	if op.CommonHeader(o).Call.IsZero() {
		require.Equal(tn.t, err == nil, pre == nil, "precheck says %v, apply %v", pre, err)
	}
	return r, err
}

func (tn *testNamespace) mustApply(op op.Op) any {
	tn.t.Helper()
	r, err := tn.apply(op)
	require.NoError(tn.t, err)
	return r
}

func (tn *testNamespace) inodeID(path string) dfs.InodeID {
	names, err := dfs.PathComponents(path)
	require.NoError(tn.t, err)
	var w ResolvedPath
	require.NoError(tn.t, tn.s.ResolvePath(&w, names))
	if w.Last() == nil {
		return 0
	}
	return w.Last().ID
}

func (tn *testNamespace) mkdir(path string) {
	names, _ := dfs.PathComponents(path)
	tn.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: names, Mode: 0o755, Owner: "u", CreateParent: true})
}

// createOpenFile creates a file that stays open and returns its ID.
func (tn *testNamespace) createOpenFile(path, holder string) dfs.InodeID {
	names, _ := dfs.PathComponents(path)
	r := tn.mustApply(&op.Create{Parent: dfs.RootInodeID, Names: names, Mode: 0o644, Owner: "u", Holder: holder, Machine: "host",
		Flags: protocol.CreateFlagCreate | protocol.CreateFlagOverwrite, CreateParent: true, Replication: 3, BlockSize: 1 << 20})
	return r.(*op.CreateResult).Status.ID
}

// writeFile writes and closes a file of the given size, in 1 MiB blocks.
func (tn *testNamespace) writeFile(path string, size int64) dfs.InodeID {
	id := tn.createOpenFile(path, "writer")
	var last dfs.Block
	for left := size; left > 0; left -= 1 << 20 {
		last = tn.mustApply(&op.AddBlock{File: id, Holder: "writer", Previous: last}).(*op.AddBlockResult).Block
		last.Length = min(left, 1<<20)
	}
	tn.mustApply(&op.Close{File: id, Holder: "writer", Last: last})
	return id
}

// replayAndCompareDigest replays the edits applied so far into a new namespace, asserts that its
// digest equals the original's, and returns it.
func (tn *testNamespace) replayAndCompareDigest() *State {
	s := New(Options{})
	for i, rec := range tn.recs {
		_, _ = s.Apply(dfs.TxID(i+1), rec)
	}
	require.Equal(tn.t, tn.s.Digest(), s.Digest())
	return s
}

func TestFileLifecycle(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a/b")
	id := h.writeFile("/a/b/f", 5<<20+7)
	require.NoError(t, h.s.CheckInvariants())
	n, ok := h.s.Inode(id)
	require.True(t, ok)
	require.EqualValues(t, 5<<20+7, n.Length)
	require.Equal(t, 6, n.Blocks)
	path, _ := h.s.Path(id)
	require.Equal(t, "/a/b/f", path)
	blocks := h.s.Blocks(nil, id, 2<<20, 1<<20)
	require.Len(t, blocks, 1)
	require.EqualValues(t, 2<<20, blocks[0].Offset)
	require.Len(t, h.s.Blocks(nil, id, 0, 1<<62), 6)
	r := h.mustApply(&op.Rename{SrcParent: h.inodeID("/a/b"), SrcName: "f", DstParent: h.inodeID("/a"), DstName: "g"}).(*op.RenameResult)
	require.True(t, r.OK)
	require.Equal(t, id, h.inodeID("/a/g"))
	d := h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "a", Recursive: true}).(*op.DeleteResult)
	require.Len(t, d.Blocks, 6)
	require.False(t, d.Pending)
	require.NoError(t, h.s.CheckInvariants())
	require.Zero(t, h.s.Counts().Files)
	require.NoError(t, h.replayAndCompareDigest().CheckInvariants())
	saveAndReloadImage(t, h.s)
}

func TestImageKeepsManyBlockAndOpenFiles(t *testing.T) {
	h := newTestNamespace(t)
	h.writeFile("/big", 200<<20)
	open := h.createOpenFile("/open", "c1")
	b := h.mustApply(&op.AddBlock{File: open, Holder: "c1"}).(*op.AddBlockResult).Block
	h.mustApply(&op.UpdateBlocks{File: open, Holder: "c1", Action: op.BlockLength, Block: dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: 77}})
	h.mustApply(&op.SetXAttr{Target: open, Flags: op.XAttrCreate, Name: "k", Value: []byte("v")})
	h.mustApply(&op.SetACL{Target: open, Mode: 0o640, Entries: []dfs.ACLEntry{{Type: 0, Perm: 7, Name: "bob"}, {Type: 2, Perm: 7}}})
	h.mustApply(&op.Cluster{Key: "k", Value: "v"})
	h.mustApply(
		&op.Mkdirs{Head: op.Head{Call: protocol.CallID{Client: [16]byte{1}, Call: 7}}, Parent: dfs.RootInodeID, Names: []string{"q"}, Mode: 0o755, Owner: "u"},
	)
	h.mustApply(&op.SetAttr{Target: h.inodeID("/q"), Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: 10, DSQuota: 1 << 30})
	require.NoError(t, h.s.CheckInvariants())
	s := saveAndReloadImage(t, h.s)
	require.Len(t, s.Blocks(nil, h.inodeID("/big"), 0, 1<<40), 200)
	f, ok := s.LookupOpenFile(open)
	require.True(t, ok)
	require.Equal(t, OpenFile{ID: open, Holder: "c1", Machine: "host", TruncateLength: -1}, f)
	// The original namespace and the one loaded from its fsimage must respond identically to
	// further ops.
	for _, st := range []*State{h.s, s} {
		_, err := st.applyWithRetryCache(
			&op.Close{Head: op.Head{Time: 5}, File: open, Holder: "c1", Last: dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: 100}},
		)
		require.NoError(t, err)
		_, ok = st.RetryCacheResult(protocol.CallID{Client: [16]byte{1}, Call: 7})
		require.True(t, ok)
	}
	require.Equal(t, h.s.Digest(), s.Digest())
}

func TestLargeDeleteIsFreedIncrementally(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d/e")
	for i := range 3 * maxInodesFreedPerOp {
		h.createOpenFile(fmt.Sprintf("/d/e/f%d", i), "w")
	}
	keep := h.inodeID("/d/e/f17")
	d := h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "d", Recursive: true}).(*op.DeleteResult)
	require.True(t, d.OK && d.Pending)
	_, ok := h.s.Inode(keep)
	require.False(t, ok, "a file of a detached subtree is gone for all readers")
	require.Empty(t, h.s.ListOpenFiles(0, 10))
	require.NoError(t, h.s.CheckInvariants())
	reloaded := saveAndReloadImage(t, h.s)
	for h.s.Counts().Detached > 0 {
		r, err := reloaded.applyWithRetryCache(&op.Delete{Head: op.Head{Time: 9}, Reap: 1000})
		require.NoError(t, err)
		d := h.mustApply(&op.Delete{Head: op.Head{Time: 9}, Reap: 1000}).(*op.DeleteResult)
		require.Equal(t, len(r.(*op.DeleteResult).Files), len(d.Files))
		require.Equal(t, h.s.Digest(), reloaded.Digest(), "a state from an image frees the same inodes")
	}
	require.NoError(t, h.s.CheckInvariants())
	require.NoError(t, reloaded.CheckInvariants())
	require.Equal(t, Counts{Directories: 1}.Files, h.s.Counts().Files)
	require.EqualValues(t, 1, h.s.Counts().Directories)
	require.Zero(t, h.s.Counts().Leases)
}

// An image that is saved while ops continue must match the state at its start, with no data race.
func TestCheckpointIsConsistentDuringEdits(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d")
	for i := range 3000 {
		h.writeFile(fmt.Sprintf("/d/f%d", i), 1)
	}
	snap := h.s.NewCheckpointView()
	done := make(chan *memImage)
	go func() { done <- saveToMemImage(t, snap) }()
	h.mustApply(&op.SetAttr{Target: h.inodeID("/d"), Mask: op.AttrNSQuota, NSQuota: 10_000})
	for i := range 3000 {
		name := fmt.Sprintf("f%d", i)
		h.mustApply(&op.SetXAttr{Target: h.inodeID("/d/" + name), Flags: op.XAttrCreate, Name: "k"})
		h.mustApply(&op.Rename{SrcParent: h.inodeID("/d"), SrcName: name, DstParent: h.inodeID("/d"), DstName: "g" + name})
		h.createOpenFile("/d/new"+name, "late")
		h.mustApply(&op.Delete{Parent: h.inodeID("/d"), Name: "g" + name})
	}
	img := <-done
	h.s.ReleaseCheckpointView(snap)
	r := New(Options{})
	require.NoError(t, r.Restore(img))
	require.Equal(t, snap.Digest(), r.Digest())
	require.NoError(t, r.CheckInvariants())
	require.NoError(t, h.s.CheckInvariants())
	require.EqualValues(t, 3000, r.Counts().Files)
}

// A directory so large that it keeps a sorted index of its children lists their names in order.
func TestHugeDirectoryListsInOrder(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/d")
	n := 3*inode.SortedDirThreshold + 5
	for i := range n {
		h.createOpenFile(fmt.Sprintf("/d/f%x", uint32(i*2654435761)), "w")
	}
	for i := 0; i < n; i += 3 {
		h.mustApply(&op.Delete{Parent: h.inodeID("/d"), Name: fmt.Sprintf("f%x", uint32(i*2654435761))})
	}
	require.NoError(t, h.s.CheckInvariants())
	s := saveAndReloadImage(t, h.s)
	var page []dfs.FileStatus
	afterOp, seen := "", 0
	for {
		var rest int
		page, rest = s.ListDir(page[:0], h.inodeID("/d"), afterOp, 1000)
		for i := range page {
			require.Less(t, afterOp, page[i].Name)
			afterOp = page[i].Name
		}
		seen += len(page)
		if rest == 0 {
			break
		}
	}
	require.Equal(t, s.Counts().Files, int64(seen))
	sum, ok := s.StartContentSummary(dfs.RootInodeID)
	require.True(t, ok)
	steps := 1
	for !sum.CountMoreInodes(s, 500) {
		steps++
	}
	require.Greater(t, steps, 10)
	require.EqualValues(t, seen, sum.Sum.Files)
}

// An op that was authorized for one path must not be applied at another after an ancestor is
// renamed.
func TestOpConflictsAfterAncestorRename(t *testing.T) {
	h := newTestNamespace(t)
	h.mustApply(&op.BeginEpoch{Number: 1})
	h.mkdir("/a/b")
	var w ResolvedPath
	require.NoError(t, h.s.ResolvePath(&w, []string{"a", "b", "new"}))
	create := &op.Create{
		Head:        op.Head{Auth: h.s.PathPermissionHash(&w.Inodes[2])},
		Parent:      h.inodeID("/a/b"),
		Names:       []string{"new"},
		Holder:      "me",
		Flags:       protocol.CreateFlagCreate,
		Replication: 1,
		BlockSize:   1 << 20,
	}
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/a"), SrcName: "b", DstParent: h.inodeID("/a"), DstName: "c"})
	_, err := h.apply(create)
	require.True(t, dfs.Is(err, dfs.Conflict), "%v", err)
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/a"), SrcName: "c", DstParent: h.inodeID("/a"), DstName: "b"})
	h.mustApply(create)
}

// stringTableSize returns the number of entries, used or not, in the string table of an fsimage of
// s.
func stringTableSize(t *testing.T, s *State) (n int) {
	snap := s.NewCheckpointView()
	defer s.ReleaseCheckpointView(snap)
	for _, chunk := range saveToMemImage(t, snap).chunks[SectionStrings] {
		require.NoError(t, DecodeImageSection(SectionStrings, chunk, func(any) error {
			n++
			return nil
		}))
	}
	return n
}

// A running Raft peer installs images, and its readers must not meet half a tree.
func TestFailedRestoreLeavesValidNamespace(t *testing.T) {
	s := New(Options{})
	require.Error(t, s.Restore(&memImage{}))
	_, ok := s.Inode(dfs.RootInodeID)
	require.True(t, ok)
	require.NoError(t, s.CheckInvariants())
}

// A Raft peer may receive an image while it writes a checkpoint, and release that view afterwards.
func TestViewFromBeforeRestoreDoesNotAffectLaterViews(t *testing.T) {
	tn := newTestNamespace(t)
	tn.writeFile("/f", 1)
	earlier := tn.s.NewCheckpointView()
	require.NoError(t, tn.s.Restore(saveToMemImage(t, earlier)))
	tn.s.ReleaseCheckpointView(earlier)

	view := tn.s.NewCheckpointView()
	defer tn.s.ReleaseCheckpointView(view)
	tn.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "f"})

	loaded := New(Options{})
	require.NoError(t, loaded.Restore(saveToMemImage(t, view)))
	require.Equal(t, view.Digest(), loaded.Digest())
}
