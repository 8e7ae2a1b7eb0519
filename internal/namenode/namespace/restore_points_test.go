package namespace

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

func (tn *testNamespace) createRestorePoint(name string) string {
	tn.t.Helper()
	return tn.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: dfs.RootInodeID, Name: name, Flags: op.SnapshotPoint}).(*op.SnapshotResult).Name
}

// rollback rolls the namespace back to the named restore point. The result names a new restore
// point, which holds the state from before the rollback.
func (tn *testNamespace) rollback(name string) *op.SnapshotResult {
	tn.t.Helper()
	return tn.mustApply(&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: name, Flags: op.SnapshotPoint}).(*op.SnapshotResult)
}

// finishBlockRecoveries simulates DataNodes completing all pending block copies and recoveries.
func (s *snapshotModelTest) finishBlockRecoveries() {
	for again := true; again; {
		again = false
		for _, f := range s.s.ListOpenFiles(0, 1000) {
			b, ok := s.s.LastBlock(f.ID)
			if f.Holder != RecoveryHolder || !ok {
				continue
			}
			if src, copied := s.s.TruncateSourceBlock(f.ID); copied && src.State != protocol.BlockCompleted {
				again = true // a copy-on-truncate must wait until its source block is complete
				continue
			}
			s.mustApply(&op.CommitSync{Block: b.Block, GenStamp: s.mustApply(&op.NextStamp{}).(dfs.GenStamp), Length: b.Length, Close: true})
		}
	}
}

// The test changes a tree at random, creating a restore point and a full copy before each change.
// Reading or rolling back to any restore point must match its copy, down to the blocks.
func TestRestorePointsMatchSavedTreeCopies(t *testing.T) {
	long.ReducePropertyTestCases(t)
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	property.Check(t, func(rt *rapid.T) {
		maxInodesFreedPerOp = rapid.SampledFrom([]int{1, 3, 4096}).Draw(rt, "reapLimit")
		x := &snapshotModelTest{testNamespace: newTestNamespace(t), rt: rt, expected: map[string]treeCopy{}, copiedFrom: map[dfs.BlockID]dfs.BlockID{}}
		x.mkdir("/a/b")
		x.mkdir("/b")
		x.writeFile("/a/b/c", 1<<20+3)
		x.mustApply(&op.SetAttr{Target: dfs.RootInodeID, Mask: op.AttrPolicy, Policy: 7})
		point := func() { x.expected["/.points/"+x.createRestorePoint("")] = readTreeIntoCopy(rt, x.s, "/") }
		actions := x.randomActionsByName()
		for name, do := range actions {
			actions[name] = func(rt *rapid.T) {
				if rapid.Bool().Draw(rt, "point") {
					point()
				}
				do(rt)
			}
		}
		actions["concat"] = func(*rapid.T) {
			path, target := x.pickRandomInode("target", isClosedFile)
			up, _ := dfs.SplitPath(path)
			var sources []dfs.InodeID
			page, _ := x.s.ListDir(nil, x.inodeID(up), "", 10)
			for _, e := range page {
				if e.ID != target.ID && rapid.Bool().Draw(rt, "source") {
					sources = append(sources, e.ID)
				}
			}
			_, _ = x.apply(&op.Concat{Target: target.ID, Sources: sources})
		}
		actions["rollback"] = func(*rapid.T) { x.rollBackToRandomRestorePoint() }
		actions["quota"] = func(*rapid.T) {
			_, d := x.pickRandomInode("of", isDir)
			x.mustApply(&op.SetAttr{Target: d.ID, Mask: op.AttrNSQuota | op.AttrDSQuota | op.AttrSaveOldQuota, NSQuota: 1 << 40, DSQuota: 1 << 50})
			x.mustApply(&op.SetAttr{Target: d.ID, Mask: op.AttrTypeQuota, DSQuota: 1 << 50, QuotaType: uint8(dfs.StorageDisk)})
		}
		actions["setrep"] = func(*rapid.T) {
			_, f := x.pickRandomInode("of", func(n Inode) bool { return !n.IsDir() })
			x.mustApply(&op.SetAttr{Target: f.ID, Mask: op.AttrReplication | op.AttrPolicy, Replication: uint16(rapid.IntRange(1, 5).Draw(rt, "replication")),
				Policy: rapid.SampledFrom([]uint8{0, 2, 12}).Draw(rt, "policy")})
		}
		actions[""] = func(*rapid.T) { x.compareSnapshots() }
		rt.Repeat(actions)
		for len(x.expected) > 0 {
			x.deleteRandomSnapshot()
		}
		for _, p := range x.s.RestorePoints() {
			x.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: p.Name, Flags: op.SnapshotPoint})
		}
		x.finishBlockRecoveries()
		x.finishRecoveriesAndDeletes()
		x.compareSnapshots()
		c := x.s.Counts()
		require.EqualValues(rt, len(readTreeIntoCopy(rt, x.s, "/").lines), c.Files+c.Directories, "nothing is retained without points")
		x.replayAndCompareDigest()
	})
}

// rollBackToRandomRestorePoint rolls back to a random restore point, and asserts that the tree
// equals the copy that the test saved when it created that restore point.
func (s *snapshotModelTest) rollBackToRandomRestorePoint() {
	var points []string
	for _, key := range slices.Sorted(maps.Keys(s.expected)) {
		if key[0] == '/' {
			points = append(points, key)
		}
	}
	if len(points) == 0 {
		s.rt.Skip("no point")
	}
	key := rapid.SampledFrom(points).Draw(s.rt, "point")
	now := readTreeIntoCopy(s.rt, s.s, "/")
	r, err := s.apply(&op.DirSnapshot{Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: strings.TrimPrefix(key, "/.points/"), Flags: op.SnapshotPoint})
	if err != nil {
		require.True(s.rt, dfs.Is(err, dfs.Snapshot) || dfs.Is(err, dfs.Retriable), err)
		s.rt.Skip("refused")
	}
	s.expected["/.points/"+r.(*op.SnapshotResult).Name] = now
	for _, b := range r.(*op.SnapshotResult).Rollback.Copies {
		info, _ := s.s.Block(b.ID)
		src, ok := s.s.TruncateSourceBlock(info.File)
		require.True(s.rt, ok)
		s.copiedFrom[b.ID] = src.ID
	}
	require.NoError(s.rt, s.s.CheckInvariants())
	s.requireSameTree(s.expected[key], readTreeIntoCopy(s.rt, s.s, "/"))
	for key, c := range s.expected {
		if dir, name, snapshot := strings.Cut(key, " "); snapshot {
			c.policies = readTreeIntoCopy(s.rt, s.s, "/.reserved/.inodes/"+dir+"/.snapshot/"+name).policies
			s.expected[key] = c
		}
	}
	if rapid.Bool().Draw(s.rt, "recover") {
		s.finishBlockRecoveries()
		s.requireSameTree(s.expected[key], readTreeIntoCopy(s.rt, s.s, "/"))
		require.Empty(s.rt, s.s.AppendLeasedFiles(nil, RecoveryHolder))
	}
}

// requireSameTree asserts that two tree copies have the same attributes, policies and data.
func (s *snapshotModelTest) requireSameTree(want, got treeCopy) {
	s.rt.Helper()
	require.Equal(s.rt, want.lines, got.lines)
	require.Equal(s.rt, want.policies, got.policies)
	require.Equal(s.rt, s.describeFileBlocks(want), s.describeFileBlocks(got))
}

// buildGoldenRollbackState builds the state just after a rollback, with block recoveries still
// pending.
func buildGoldenRollbackState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.mkdir("/a/b")
	grown := h.writeFile("/a/grown", 1<<20+5)
	open := h.createOpenFile("/a/open", "w")
	b := h.mustApply(&op.AddBlock{File: open, Holder: "w"}).(*op.AddBlockResult).Block
	b.Length = 7
	h.mustApply(&op.UpdateBlocks{File: open, Holder: "w", Action: op.BlockLength, Block: b})
	h.createRestorePoint("first")
	last := h.mustApply(&op.Append{File: grown, Holder: "w", Machine: "m"}).(*op.AppendResult).Last.Block
	last.Length = 99
	h.mustApply(&op.Close{File: grown, Holder: "w", Last: last})
	b.Length = 70
	h.mustApply(&op.UpdateBlocks{File: open, Holder: "w", Action: op.BlockLength, Block: b})
	h.mustApply(&op.Delete{Parent: h.inodeID("/a"), Name: "b"})
	h.mustApply(&op.SetAttr{Target: grown, Mask: op.AttrMode | op.AttrOwner, Mode: 0o600, Owner: "carol"})
	h.createRestorePoint("")
	require.Len(t, h.rollback("first").Rollback.Copies, 2)
	h.createRestorePoint("gone")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: "gone", Flags: op.SnapshotPoint})
	return h
}

func TestGoldenImageWithRestorePoints(t *testing.T) {
	s := checkGoldenImageLoads(t, goldenPoints, buildGoldenRollbackState(t))
	require.Len(t, s.RestorePoints(), 3)
}

// A content summary counts deleted files that are in a snapshot, but not those that are only in a
// restore point.
func TestContentSummaryIgnoresRestorePoints(t *testing.T) {
	h := newTestNamespace(t)
	h.writeFile("/a/s/f", 10)
	h.writeFile("/a/g", 7)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/a/s")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/a/s"), Name: "s"})
	h.createRestorePoint("p")
	h.mustApply(&op.Delete{Parent: h.inodeID("/a/s"), Name: "f"})
	h.mustApply(&op.Delete{Parent: h.inodeID("/a"), Name: "g"})
	sum, ok := h.s.StartContentSummary(h.inodeID("/a"))
	require.True(t, ok)
	require.True(t, sum.CountMoreInodes(h.s, 100))
	require.EqualValues(t, 10, sum.Sum.Length)
	require.EqualValues(t, 10, sum.Sum.Snapshot.Length)
	inodes, bytes := h.s.RestorePointUsage()
	require.EqualValues(t, 2, inodes)
	require.EqualValues(t, 3*17, bytes)
	require.Error(t, func() error {
		_, err := h.apply(&op.DirSnapshot{Action: op.SnapshotDisallow, Dir: h.inodeID("/a/s")})
		return err
	}())
}

// A file grows after a restore point and after a snapshot that does not capture open files. Only
// the restore point must keep the file's old length.
func TestRestorePointCapturesOpenFiles(t *testing.T) {
	h := newTestNamespace(t)
	f := h.createOpenFile("/a/f", "w")
	b := h.mustApply(&op.AddBlock{File: f, Holder: "w"}).(*op.AddBlockResult).Block
	write := func(length int64) {
		b.Length = length
		h.mustApply(&op.UpdateBlocks{File: f, Holder: "w", Action: op.BlockLength, Block: b})
	}
	write(5)
	h.createRestorePoint("p")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/a")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/a"), Name: "s"})
	write(7)
	length := func(path string) int64 {
		n, ok := h.s.Inode(h.inodeID(path))
		require.True(t, ok, path)
		return n.Length
	}
	require.EqualValues(t, 5, length("/.points/p/a/f"))
	require.EqualValues(t, 7, length("/a/.snapshot/s/f"))
	require.NoError(t, h.s.CheckInvariants())
}

// buildGoldenSharedBlockState builds a namespace in which a concat has moved a block to another
// file, while a restore point still shows the block in its original file.
func buildGoldenSharedBlockState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	target, source := h.writeFile("/a/t", 1<<20), h.writeFile("/a/s", 7)
	h.createRestorePoint("p")
	h.mustApply(&op.Concat{Target: target, Sources: []dfs.InodeID{source}})
	return h
}

func TestGoldenImageWithSharedBlocks(t *testing.T) {
	s := checkGoldenImageLoads(t, goldenHeirs, buildGoldenSharedBlockState(t))
	require.Equal(t, 1, s.history.snap.claimants.Len())
}
