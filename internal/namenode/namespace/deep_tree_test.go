package namespace

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// newDeepNamespace returns a namespace with a chain of directories below the snapshottable /s, and
// their IDs from /s down. Its ops bypass the checks of testNamespace, which visit the whole tree.
func newDeepNamespace(t *testing.T, depth int, name string) (h *testNamespace, chain []dfs.InodeID, apply func(op.Op) any) {
	h = newTestNamespace(t)
	h.mkdir("/s")
	chain = append(chain, h.inodeID("/s"))
	apply = func(o op.Op) any {
		r, err := h.s.Apply(h.s.LastAppliedTxID()+1, op.Encode(nil, o))
		require.NoError(t, err)
		return r
	}
	apply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: chain[0]})
	for range depth {
		next := h.s.Counts().NextInode
		apply(&op.Mkdirs{Parent: chain[len(chain)-1], Names: []string{name}, Mode: 0o755, Owner: "u"})
		chain = append(chain, next)
	}
	return h, chain, apply
}

// The model must also hold if every query uses the caches that only deep trees need.
func TestSnapshotModelHoldsWithCachedAncestry(t *testing.T) {
	long.SkipUnlessEnabled(t)
	defer batchsize.Shrink(1)()
	TestSnapshotsMatchSavedTreeCopies(t)
}

func TestSnapshotSearchSkipsUnchangedAncestors(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 200, "d")
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	newest, examined := h.s.history.searchSnapshots(uint64(chain[200]), 0, math.MaxUint64)
	require.Equal(t, []int{1, 1}, []int{int(newest), examined})
	for _, dir := range chain {
		apply(&op.SetAttr{Target: dir, Mask: op.AttrMode, Mode: 0o700})
	}
	newest, examined = h.s.history.searchSnapshots(uint64(chain[200]), 0, math.MaxUint64)
	require.Equal(t, []int{1, 1}, []int{int(newest), examined}, "no other snapshot is left to find")
}

// A rollback searches once for each changed inode, all in one op.
func TestCachedSnapshotSearchesAreLinearAndExact(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 200, "d")
	history := &h.s.history
	for _, name := range []string{"s", "t"} {
		apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: name})
		for _, dir := range chain[1:] {
			apply(&op.SetAttr{Target: dir, Mask: op.AttrMode, Mode: 0o700})
		}
		if name == "s" {
			apply(&op.Delete{Parent: chain[150], Name: "d", Recursive: true})
			chain = chain[:151]
		}
	}
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "u"})
	searchAll := func() (results []uint64, examined int) {
		for id := uint64(chain[0]) + 200; id >= uint64(chain[0]); id-- {
			for _, bounds := range [][2]uint64{{0, 2}, {1, 3}, {0, math.MaxUint64}, {2, math.MaxUint64}} {
				newest, n := history.searchSnapshots(id, bounds[0], bounds[1])
				results, examined = append(results, newest), examined+n
			}
		}
		return results, examined
	}
	want, _ := searchAll()
	history.cacheSnapshotSearches(func() {
		got, examined := searchAll()
		require.Equal(t, want, got)
		require.Less(t, examined, 5*len(got))
	})
	require.Nil(t, history.searches)
}

func TestDeepInodesInheritFromTheirOwnSnapshot(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 100, "d")
	policies := map[string]uint8{"cold": 2, "warm": 5}
	for name, policy := range policies {
		apply(&op.SetAttr{Target: chain[10], Mask: op.AttrPolicy, Policy: policy})
		apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: name})
	}
	for name, policy := range policies {
		for k, dir := range slices.Backward(chain) {
			want := policy
			if k < 10 {
				want = dfs.PolicyHot
			}
			require.Equal(t, want, h.s.EffectiveStoragePolicy(h.s.InodeIDInSnapshot(dir, name)), k)
		}
		require.Len(t, h.s.history.snap.inherited.byID, len(chain))
		h.s.history.snap.inherited.byID[uint64(chain[99])] = inheritance{policy: 12}
		require.EqualValues(t, 12, h.s.EffectiveStoragePolicy(h.s.InodeIDInSnapshot(chain[99], name)), "the cache is used")
	}
}

// Freeing an inode updates all its ancestors, so an op frees fewer inodes if they lie deep.
func TestCleanupOpsFreeFewerInodesInDeepTree(t *testing.T) {
	for _, inSnapshot := range []bool{false, true} {
		h, chain, apply := newDeepNamespace(t, 1100, "d")
		snapshot := &op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"}
		if !inSnapshot {
			apply(snapshot)
		}
		first := h.s.Counts().NextInode
		for i := range 100 {
			apply(&op.Create{Parent: chain[1100], Names: []string{fmt.Sprint(i)}, Owner: "u", Holder: "w", Flags: protocol.CreateFlagCreate,
				Replication: 1, BlockSize: 512})
		}
		restore := batchsize.Shrink(1) // leave all work to the later ops
		if inSnapshot {
			apply(snapshot)
			for i := range dfs.InodeID(100) {
				apply(&op.SetAttr{Target: first + i, Mask: op.AttrMode, Mode: 0o600})
			}
			snapshot.Action = op.SnapshotDelete
			apply(snapshot)
		} else {
			apply(&op.Delete{Parent: chain[0], Name: "d", Recursive: true})
		}
		restore()
		left := func() int {
			if inSnapshot {
				return h.s.history.snap.versions.Len()
			}
			return int(h.s.Counts().Files)
		}
		most := 0
		for h.s.HasPendingDeletes() {
			before := left()
			apply(&op.Delete{Reap: 20})
			most = max(most, before-left())
		}
		require.Equal(t, 10, most, "in snapshot: %v", inSnapshot)
		require.Zero(t, left())
		require.NoError(t, h.s.CheckInvariants())
	}
}

func TestSnapshotDiffLimitsItsLongPaths(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 800, strings.Repeat("n", 255))
	other := h.s.Counts().NextInode
	apply(&op.Mkdirs{Parent: chain[0], Names: []string{"other"}, Mode: 0o755, Owner: "u"})
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	apply(&op.SetAttr{Target: chain[800], Mask: op.AttrMode, Mode: 0o700})
	d, err := h.s.SnapshotDiff(chain[0], "s", "", nil)
	require.NoError(t, err)
	require.Len(t, d.Changes[0].Path, 800*256-1)

	for _, dir := range chain[1:] {
		apply(&op.SetAttr{Target: dir, Mask: op.AttrMode, Mode: 0o700})
	}
	_, err = h.s.SnapshotDiff(chain[0], "s", "", nil)
	require.ErrorContains(t, err, "too many very long paths")

	pauses := 0
	d, err = h.s.SnapshotDiff(other, "s", "", func(func()) error { pauses++; return nil })
	require.NoError(t, err, "the changes are in another directory")
	require.Empty(t, d.Changes)
	require.Less(t, pauses, 8, "skipping changes outside the directory must take little work")

	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "t"})
	for i := range 400 {
		apply(&op.Mkdirs{Parent: chain[800], Names: []string{fmt.Sprint(i)}, Mode: 0o755, Owner: "u"})
	}
	_, err = h.s.SnapshotDiff(chain[0], "t", "", nil)
	require.ErrorContains(t, err, "too many very long paths", "the children of one directory count too")
}

func TestSnapshotDiffLimitsTheCopiesOfALegalPath(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 30, strings.Repeat("n", 255))
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	for i := range 5100 {
		apply(&op.Mkdirs{Parent: chain[30], Names: []string{fmt.Sprint(i)}, Mode: 0o755, Owner: "u"})
	}
	_, err := h.s.SnapshotDiff(chain[0], "s", "", nil)
	require.ErrorContains(t, err, "too many very long paths")
}

func TestListingsAbbreviateVeryLongPaths(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 130, strings.Repeat("n", 255))
	last := h.s.Counts().NextInode
	apply(&op.Mkdirs{Parent: chain[1], Names: []string{"z"}, Mode: 0o755, Owner: "u"})
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	for _, root := range []string{"/s", "/s/.snapshot/s"} {
		var ids []dfs.InodeID
		l := StartSubtreeListing(h.inodeID(root), root)
		for done := false; !done; {
			var found []ListedInode
			found, done = l.ListMoreInodes(h.s, 3)
			for _, e := range found {
				id := e.Inode.ID
				want, _ := h.s.Path(id)
				if len(want) > 32000 {
					want = fmt.Sprint("/.reserved/.inodes/", uint64(id.WithoutSnapshot()))
				}
				require.Equal(t, want, e.Path)
				if !id.InSnapshot() || id.WithoutSnapshot() != chain[125] { // the limit applies below the snapshot
					require.Equal(t, want, h.s.ShortPath(id))
				}
				ids = append(ids, id.WithoutSnapshot())
			}
		}
		require.Equal(t, append(slices.Clone(chain), last), ids)
	}
}

func TestIsWithinComparesPaths(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 2, "d")
	apply(&op.Mkdirs{Parent: chain[0], Names: []string{"dd"}, Mode: 0o755, Owner: "u"})
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	paths := []string{"/", "/s", "/s/d", "/s/dd", "/s/d/d", "/s/.snapshot", "/s/.snapshot/s/d", "/s/.snapshot/s/dd", "/s/.snapshot/s/d/d"}
	for _, dir := range paths {
		for _, path := range paths {
			want := dir == "/" || strings.HasPrefix(path+"/", dir+"/")
			require.Equal(t, want, h.s.IsWithin(h.inodeID(path), h.inodeID(dir)), "%s in %s", path, dir)
		}
		require.False(t, h.s.IsWithin(h.inodeID(dir), 0))
		require.False(t, h.s.IsWithin(0, h.inodeID(dir)))
	}
}

func TestPausedListingKeepsLittle(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 100, strings.Repeat("n", 255))
	for i := range 500 {
		apply(&op.Mkdirs{Parent: chain[0], Names: []string{fmt.Sprint("z", i)}, Mode: 0o755, Owner: "u"})
	}
	l, listed := StartSubtreeListing(chain[0], "/s"), 0
	for done := false; !done; {
		var found []ListedInode
		found, done = l.ListMoreInodes(h.s, 200)
		bytes := 0
		for _, e := range found {
			bytes += len(e.Path)
		}
		require.Less(t, bytes, 100<<10)
		require.Less(t, len(l.stack), 2*listingRangeSize)
		listed += len(found)
	}
	require.Equal(t, 601, listed)
}

// Re-encryption relies on this to skip the files of nested and deleted zones.
func TestFindEncryptionZoneReturnsInnermostZone(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 100, "d")
	for _, dir := range []dfs.InodeID{chain[5], chain[50]} {
		apply(&op.SetXAttr{Target: dir, Space: dfs.XAttrRaw, Name: protocol.ZoneXAttr, Flags: dfs.XAttrCreate})
	}
	for level, want := range map[int]dfs.InodeID{4: 0, 49: chain[5], 50: chain[50], 100: chain[50]} {
		require.Equal(t, want, h.s.FindEncryptionZone(chain[level]), level)
	}
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	apply(&op.Delete{Parent: chain[0], Name: "d", Recursive: true})
	require.Zero(t, h.s.FindEncryptionZone(chain[100]))
}

type countingLock struct{ locks, unlocks int }

func (l *countingLock) Lock()   { l.locks++ }
func (l *countingLock) Unlock() { l.unlocks++ }

func TestQueriesHoldCacheLockAfterRestore(t *testing.T) {
	h, chain, apply := newDeepNamespace(t, 100, "d")
	apply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: chain[0], Name: "s"})
	lock := new(countingLock)
	s := New(Options{CacheLock: lock})
	require.NoError(t, s.Restore(saveToMemImage(t, h.s.NewCheckpointView())))
	inSnapshot := s.InodeIDInSnapshot(chain[100], "s")
	for want, query := range []func(){
		func() { s.Inode(chain[5]) },
		func() { s.Inode(chain[100]) },
		func() { s.IsWithin(chain[100], chain[0]) },
		func() { s.EffectiveECPolicyName(inSnapshot); s.IsWithin(chain[100], chain[0]) },
	} {
		*lock = countingLock{}
		query()
		require.Equal(t, &countingLock{want, want}, lock)
	}
}
