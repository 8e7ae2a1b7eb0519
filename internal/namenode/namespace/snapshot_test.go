package namespace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
)

// treeCopy is a full reference copy of a tree: one line of attributes for each path, and the blocks
// with their lengths.
type treeCopy struct {
	lines  map[string]string
	blocks map[dfs.BlockID]int64 // lengths of the non-empty blocks, by ID
	all    map[dfs.BlockID]bool
	files  map[string][]dfs.Block // each file's non-empty blocks, in order
	quotas map[string]int64       // namespace quotas
	// policies holds each path's effective storage policy. A snapshot's root inherits from its live
	// ancestors.
	policies map[string]uint8
}

// readTreeIntoCopy reads a live or snapshot tree through the accessors that the NameNode uses.
func readTreeIntoCopy(t require.TestingT, s *State, path string) treeCopy {
	c := treeCopy{map[string]string{}, map[dfs.BlockID]int64{}, map[dfs.BlockID]bool{}, map[string][]dfs.Block{}, map[string]int64{}, map[string]uint8{}}
	names, err := dfs.PathComponents(path)
	require.NoError(t, err)
	var w ResolvedPath
	require.NoError(t, s.ResolvePath(&w, names))
	require.NotNil(t, w.Last(), path)
	var visit func(path string, n Inode)
	visit = func(path string, n Inode) {
		length := int64(0)
		for _, b := range s.Blocks(nil, n.ID, 0, 1<<60) {
			require.Equal(t, length, b.Offset)
			length += b.Length
			c.all[b.ID] = true
			if b.Length > 0 {
				c.blocks[b.ID] = b.Length
				c.files[path] = append(c.files[path], b.Block)
			}
		}
		require.Equal(t, n.Length, length, path)
		st := s.Status(&n)
		children := 0
		for after, more := "", 1; more > 0 && n.IsDir(); {
			var page []dfs.FileStatus
			page, more = s.ListDir(nil, n.ID, after, 2)
			for _, e := range page {
				require.Positive(t, inode.CompareFileNames(e.Name, after)+len(e.Name)*boolToInt(after == ""))
				after = e.Name
				child, ok := s.Inode(e.ID)
				require.True(t, ok)
				require.Equal(t, s.Status(&child).Length, e.Length)
				children++
				visit(path+"/"+e.Name, child)
			}
		}
		require.Equal(t, children, n.Children, path)
		see, _ := s.history.lookupSnapshotInodeByID(n.ID)
		c.lines[path] = fmt.Sprint(
			n.ID.WithoutSnapshot(),
			n.Type,
			n.Mode,
			n.Owner,
			n.Group,
			n.ModTime,
			n.Length,
			n.Replication,
			n.EC,
			s.XAttrs(n.ID),
			s.ACL(n.ID),
		)
		c.policies[path] = st.StoragePolicy
		c.quotas[path] = s.history.quotasAtSnapshot(uint64(n.ID.WithoutSnapshot()), see.snapshot).ns
	}
	visit("", *w.Last())
	return c
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// snapshotModelTest changes a tree at random and compares each snapshot with the full copy taken at
// the same time.
type snapshotModelTest struct {
	*testNamespace
	rt       *rapid.T
	expected map[string]treeCopy // tree copy for each snapshot and restore point
	// copiedFrom maps each block made by copy-on-truncate to its source.
	copiedFrom map[dfs.BlockID]dfs.BlockID
}

// describeFileBlocks returns each file's blocks as strings, for comparing contents. A block that a
// truncate created by copying is listed as the block that it was copied from.
func (s *snapshotModelTest) describeFileBlocks(c treeCopy) map[string][]string {
	all := map[string][]string{}
	for path, blocks := range c.files {
		for _, b := range blocks {
			for s.copiedFrom[b.ID] != 0 {
				b.ID = s.copiedFrom[b.ID]
			}
			all[path] = append(all[path], fmt.Sprint(b.Length, " bytes of ", b.ID))
		}
	}
	return all
}

func (s *snapshotModelTest) pickRandomInode(label string, want func(n Inode) bool) (path string, n Inode) {
	var list []string
	var walk func(path string, dir dfs.InodeID)
	walk = func(path string, dir dfs.InodeID) {
		page, _ := s.s.ListDir(nil, dir, "", 1000)
		for _, e := range page {
			if c, _ := s.s.Inode(e.ID); want(c) {
				list = append(list, path+"/"+e.Name)
			}
			if e.Type == dfs.TypeDirectory {
				walk(path+"/"+e.Name, e.ID)
			}
		}
	}
	walk("", dfs.RootInodeID)
	if len(list) == 0 {
		s.rt.Skip("nothing there")
	}
	path = rapid.SampledFrom(list).Draw(s.rt, label)
	n, _ = s.s.Inode(s.inodeID(path))
	return path, n
}

func isDir(n Inode) bool        { return n.IsDir() }
func isClosedFile(n Inode) bool { return n.IsFile() && !n.UnderConstruction }
func matchAnyInode(Inode) bool  { return true }

// deletedOpenFiles returns the files in snapshots that were deleted while open for writing.
func (s *snapshotModelTest) deletedOpenFiles() (list []dfs.InodeID) {
	for _, f := range s.s.ListOpenFiles(0, 1000) {
		_, live := s.s.Path(f.ID)
		_, retained := s.s.LookupOpenFile(f.ID)
		if b, any := s.s.LastBlock(f.ID); !live && retained && any && b.State < protocol.BlockCommitted {
			list = append(list, f.ID)
		}
	}
	return list
}

// finishRecoveriesAndDeletes completes all block recoveries and incremental deletes.
func (s *snapshotModelTest) finishRecoveriesAndDeletes() {
	for _, f := range s.deletedOpenFiles() {
		b, ok := s.s.LastBlock(f)
		require.True(s.rt, ok)
		s.mustApply(&op.ReassignLease{File: f, OldHolder: "w", Holder: "n"})
		s.mustApply(&op.CommitSync{Block: b.Block, GenStamp: s.mustApply(&op.NextStamp{}).(dfs.GenStamp), Length: b.Length, Close: true, Remove: b.Length == 0})
	}
	for s.s.HasPendingDeletes() {
		s.mustApply(&op.Delete{Reap: uint32(rapid.IntRange(1, 5).Draw(s.rt, "slice"))})
	}
}

func (s *snapshotModelTest) randomActionsByName() map[string]func(*rapid.T) {
	name := func() string { return rapid.SampledFrom([]string{"a", "b", "c", "é"}).Draw(s.rt, "name") }
	return map[string]func(*rapid.T){
		"mkdir": func(*rapid.T) {
			if page, _ := s.s.ListDir(nil, dfs.RootInodeID, "", 1); len(page) == 0 {
				s.mkdir("/a") // the other random actions need a non-empty tree
				return
			}
			_, d := s.pickRandomInode("in", isDir)
			_, _ = s.apply(&op.Mkdirs{Parent: d.ID, Names: []string{name()}, Mode: 0o755, Owner: "u"})
		},
		"create": func(*rapid.T) {
			path, _ := s.pickRandomInode("in", isDir)
			path += "/" + name()
			if n, _ := s.s.Inode(s.inodeID(path)); !n.IsDir() && !n.UnderConstruction {
				s.writeFile(path, rapid.SampledFrom([]int64{0, 7, 1<<20 + 9, 3 << 20}).Draw(s.rt, "size"))
			}
		},
		"striped": func(*rapid.T) {
			path, _ := s.pickRandomInode("in", isDir)
			path += "/" + name()
			if s.inodeID(path) != 0 {
				return
			}
			if rapid.Bool().Draw(s.rt, "open") {
				s.mustApply(&op.AddBlock{File: s.mustApply(newStripedCreateOp(path, rs32)).(*op.CreateResult).Status.ID, Holder: "w"})
			} else {
				s.writeStripedFile(path, rs32, 12<<20, 9)
			}
		},
		"open": func(*rapid.T) {
			path, _ := s.pickRandomInode("in", isDir)
			path += "/" + name()
			if s.inodeID(path) == 0 {
				s.createOpenFile(path, "w")
			}
		},
		"write": func(*rapid.T) {
			_, f := s.pickRandomInode("open file", func(n Inode) bool {
				f, _ := s.s.LookupOpenFile(n.ID)
				return f.Holder == "w"
			})
			last := dfs.Block{}
			if b, ok := s.s.LastBlock(f.ID); ok {
				last = b.Block
				last.Length = rapid.Int64Range(max(1, b.Length), 1<<20).Draw(s.rt, "length")
			}
			switch step := rapid.IntRange(0, 3).Draw(s.rt, "step"); {
			case step == 0 && last.ID != 0:
				s.mustApply(&op.UpdateBlocks{File: f.ID, Holder: "w", Action: op.BlockLength, Block: last})
			case step == 1 && last.ID != 0:
				if b, _ := s.s.LastBlock(f.ID); b.Length > 0 {
					s.rt.Skip("a writer only gives up an empty block")
				}
				s.mustApply(&op.AbandonBlock{File: f.ID, Holder: "w", Block: last})
			case step == 2:
				s.mustApply(&op.Close{File: f.ID, Holder: "w", Last: last})
			default:
				s.mustApply(&op.AddBlock{File: f.ID, Holder: "w", Previous: last})
			}
		},
		"append": func(*rapid.T) {
			_, f := s.pickRandomInode("file", isClosedFile)
			last := dfs.Block{}
			if a := s.mustApply(&op.Append{File: f.ID, Holder: "w", Machine: "m", NewBlock: f.EC != nil}).(*op.AppendResult); a.Last != nil {
				last = a.Last.Block
				last.Length += 5
			}
			if last.ID == 0 {
				last = s.mustApply(&op.AddBlock{File: f.ID, Holder: "w"}).(*op.AddBlockResult).Block
				last.Length = 5
			}
			s.mustApply(&op.Close{File: f.ID, Holder: "w", Last: last})
		},
		"truncate": func(*rapid.T) {
			_, f := s.pickRandomInode("file", func(n Inode) bool { return isClosedFile(n) && n.EC == nil })
			r := s.mustApply(&op.Truncate{File: f.ID, Length: rapid.Int64Range(0, f.Length).Draw(s.rt, "to"), Holder: "t", Machine: "m"}).(*op.TruncateResult)
			if !r.Done {
				src, treeCopy := s.s.TruncateSourceBlock(f.ID)
				require.Equal(s.rt, r.Source.ID, src.ID)
				require.Equal(s.rt, r.Source.ID != 0, treeCopy)
				if treeCopy {
					s.copiedFrom[r.Last.ID] = r.Source.ID
				}
				s.mustApply(&op.CommitSync{Block: r.Last, GenStamp: r.GenStamp, Length: r.NewLength, Close: true})
			}
		},
		"chmod": func(*rapid.T) {
			_, n := s.pickRandomInode("of", matchAnyInode)
			s.mustApply(
				&op.SetAttr{Target: n.ID, Mask: op.AttrMode | op.AttrModTime, Mode: dfs.Mode(rapid.IntRange(0, 0o777).Draw(s.rt, "mode")), ModTime: s.time},
			)
		},
		"xattr": func(*rapid.T) {
			_, n := s.pickRandomInode("of", matchAnyInode)
			s.mustApply(&op.SetXAttr{Target: n.ID, Flags: op.XAttrCreate | op.XAttrReplace, Name: "n", Value: []byte{byte(s.time)}})
			s.mustApply(&op.SetACL{Target: n.ID, Mode: 0o750, Entries: []dfs.ACLEntry{{Type: 1, Perm: dfs.Access(s.time & 7), Name: "ann"}}})
		},
		"policy": func(*rapid.T) {
			// Do not change the storage policy above a directory with snapshots, because the
			// snapshots would inherit the new policy and differ from their copies.
			_, n := s.pickRandomInode("of", func(n Inode) bool {
				root, _ := s.s.history.snap.dirs.Get(uint64(n.ID))
				return s.s.history.snap.subtreeCounts[uint64(n.ID)].withSnapshots == root.snapshottableDirCounts().withSnapshots
			})
			s.mustApply(&op.SetAttr{Target: n.ID, Mask: op.AttrPolicy, Policy: rapid.SampledFrom([]uint8{0, 7, 10, 12}).Draw(s.rt, "id")})
		},
		// The model does not track quota usage; CheckInvariants verifies it.
		"quota": func(*rapid.T) {
			_, d := s.pickRandomInode("of", isDir)
			s.mustApply(
				newStorageTypeQuotaOp(
					d.ID,
					dfs.QuotaTypes[rapid.IntRange(0, 1).Draw(s.rt, "medium")],
					rapid.SampledFrom([]int64{-1, 1 << 40}).Draw(s.rt, "limit"),
				),
			)
			s.mustApply(newSetNamespaceQuotaOp(d.ID, rapid.SampledFrom([]int64{-1, 1 << 40, 1 << 41}).Draw(s.rt, "names")))
		},
		"delete": func(*rapid.T) {
			path, _ := s.pickRandomInode("of", matchAnyInode)
			up, name := dfs.SplitPath(path)
			_, _ = s.apply(&op.Delete{Parent: s.inodeID(up), Name: name, Recursive: true})
		},
		"rename": func(*rapid.T) {
			path, _ := s.pickRandomInode("from", matchAnyInode)
			up, old := dfs.SplitPath(path)
			_, to := s.pickRandomInode("to", isDir)
			_, _ = s.apply(&op.Rename{SrcParent: s.inodeID(up), SrcName: old, DstParent: to.ID, DstName: name(), Overwrite: true})
		},
		"snapshot": func(*rapid.T) {
			path, d := s.pickRandomInode("of", isDir)
			// Set an explicit storage policy, because a rollback does not restore an inherited one.
			s.mustApply(&op.SetAttr{Target: d.ID, Mask: op.AttrPolicy, Policy: 7})
			s.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: d.ID, Flags: op.SnapshotNested})
			name := fmt.Sprintf("s%d", len(s.recs))
			s.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: d.ID, Name: name, Flags: op.SnapshotCaptureOpenFiles})
			s.expected[fmt.Sprint(d.ID, " ", name)] = readTreeIntoCopy(s.rt, s.s, path)
		},
		"forget": func(*rapid.T) { s.deleteRandomSnapshot() },
		"reap":   func(*rapid.T) { s.finishRecoveriesAndDeletes() },
		"restart": func(*rapid.T) {
			s.s = saveAndReloadImage(s.t, s.s)
		},
	}
}

func (s *snapshotModelTest) deleteRandomSnapshot() {
	if len(s.expected) == 0 {
		s.rt.Skip("no snapshot")
	}
	key := rapid.SampledFrom(slices.Sorted(maps.Keys(s.expected))).Draw(s.rt, "snapshot")
	delete(s.expected, key)
	if name, point := strings.CutPrefix(key, "/.points/"); point {
		s.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dfs.RootInodeID, Name: name, Flags: op.SnapshotPoint})
		return
	}
	var dir dfs.InodeID
	var name string
	_, err := fmt.Sscan(key, &dir, &name)
	require.NoError(s.rt, err)
	s.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: dir, Name: name})
}

// expectedSnapshotDiff returns the changes from c to another copy: + created, - deleted, R renamed.
func (c treeCopy) expectedSnapshotDiff(to treeCopy) (list []string) {
	ids := func(c treeCopy) (byID, byPath map[string]string) {
		byID, byPath = map[string]string{}, map[string]string{}
		for path, line := range c.lines {
			id, _, _ := strings.Cut(line, " ")
			byID[id], byPath[path] = path, id
		}
		return byID, byPath
	}
	up := func(path string) string { return path[:max(strings.LastIndexByte(path, '/'), 0)] }
	before, was := ids(c)
	after, is := ids(to)
	for path, id := range was {
		there, ok := after[id]
		if _, parentExists := after[was[up(path)]]; path == "" || !parentExists {
			continue
		}
		if !ok {
			list = append(list, "-"+path[1:])
		} else if is[up(there)] != was[up(path)] || there[len(up(there)):] != path[len(up(path)):] {
			list = append(list, "R"+path[1:]+" "+there[1:])
		}
	}
	for path, id := range is {
		from, ok := before[id]
		dir, parentExists := before[is[up(path)]]
		if path == "" || !parentExists {
			continue
		}
		if _, oldParentExists := after[was[up(from)]]; !ok || !oldParentExists {
			list = append(list, "+"+(dir + path[len(up(path)):])[1:])
		}
	}
	slices.Sort(list)
	return list
}

// compareSnapshotDiffs checks each snapshot diff against the difference between the saved tree
// copies.
func (s *snapshotModelTest) compareSnapshotDiffs() {
	for key, was := range s.expected {
		if key[0] == '/' {
			continue
		}
		var dir dfs.InodeID
		var name string
		_, err := fmt.Sscan(key, &dir, &name)
		require.NoError(s.rt, err)
		path, _ := s.s.Path(dir)
		others := map[string]treeCopy{"": readTreeIntoCopy(s.rt, s.s, path)}
		for other, c := range s.expected {
			if to, same := strings.CutPrefix(other, fmt.Sprint(dir, " ")); same {
				others[to] = c
			}
		}
		for to, c := range others {
			d, err := s.s.SnapshotDiff(dir, name, to, nil)
			require.NoError(s.rt, err)
			restore := batchsize.Shrink(2)
			inBatches, err := s.s.SnapshotDiff(dir, name, to, nil)
			restore()
			require.NoError(s.rt, err)
			require.Equal(s.rt, d, inBatches)
			var got []string
			for _, e := range d.Report() {
				switch line := string(rune(e.Kind)) + e.Path; e.Kind {
				case dfs.SnapshotRenamed:
					got = append(got, line+" "+e.Target)
				case dfs.SnapshotCreated, dfs.SnapshotDeleted:
					got = append(got, line)
				}
			}
			slices.Sort(got)
			// A diff from a later to an earlier snapshot is reported in the forward direction.
			if d.Reversed {
				require.Len(s.rt, got, len(c.expectedSnapshotDiff(was)))
				continue
			}
			require.Equal(s.rt, was.expectedSnapshotDiff(c), got, "%s to %s", key, to)
		}
	}
}

// compareSnapshots asserts that each snapshot equals the copy of the tree saved when it was taken,
// and that the namespace has exactly the blocks that current files and snapshots need.
func (s *snapshotModelTest) compareSnapshots() {
	need := s.compareSnapshotContents()
	if s.s.HasPendingDeletes() || len(s.deletedOpenFiles()) > 0 || len(s.s.AppendLeasedFiles(nil, RecoveryHolder)) > 0 {
		return
	}
	have := 0
	s.s.ForEachBlock(func(b op.BlockInfo) bool {
		have++
		_, ok := need[b.ID]
		require.True(s.rt, ok, "no file needs block %d", b.ID)
		return true
	})
	require.Len(s.rt, need, have)
}

// compareSnapshotContents compares each snapshot with its copy, and returns the blocks in use.
func (s *snapshotModelTest) compareSnapshotContents() map[dfs.BlockID]bool {
	require.NoError(s.rt, s.s.CheckInvariants())
	need := readTreeIntoCopy(s.rt, s.s, "/").all
	for key, was := range s.expected {
		path := key // s.expected is keyed by path for restore points
		if dir, name, snapshot := strings.Cut(key, " "); snapshot {
			path = "/.reserved/.inodes/" + dir + "/.snapshot/" + name
		}
		now := readTreeIntoCopy(s.rt, s.s, path)
		if path != key {
			require.Equal(s.rt, was.quotas, now.quotas, key)
		}
		require.Equal(s.rt, was.lines, now.lines, key)
		require.Equal(s.rt, was.policies, now.policies, key)
		require.Equal(s.rt, s.describeFileBlocks(was), s.describeFileBlocks(now), key)
		for b := range now.blocks {
			need[b] = true
		}
	}
	s.compareSnapshotDiffs()
	return need
}

func TestSnapshotsMatchSavedTreeCopies(t *testing.T) {
	long.ReducePropertyTestCases(t)
	defer func(n int) { maxInodesFreedPerOp = n }(maxInodesFreedPerOp)
	property.Check(t, func(rt *rapid.T) {
		maxInodesFreedPerOp = rapid.SampledFrom([]int{1, 3, 4096}).Draw(rt, "reapLimit") // vary how many inodes one delete op frees
		x := &snapshotModelTest{testNamespace: newTestNamespace(t), rt: rt, expected: map[string]treeCopy{}, copiedFrom: map[dfs.BlockID]dfs.BlockID{}}
		x.mkdir("/a/b")
		x.mkdir("/b")
		x.writeFile("/a/b/c", 1<<20+3)
		actions := x.randomActionsByName()
		actions[""] = func(*rapid.T) { x.compareSnapshots() }
		rt.Repeat(actions)
		for len(x.expected) > 0 {
			x.deleteRandomSnapshot()
		}
		x.finishRecoveriesAndDeletes()
		x.compareSnapshots()
		c := x.s.Counts()
		require.EqualValues(rt, len(readTreeIntoCopy(rt, x.s, "/").lines), c.Files+c.Directories, "nothing is retained without snapshots")
		x.replayAndCompareDigest()
	})
}

// buildGoldenSnapshotState builds a state with every kind of record in SectionSnapshots.
func buildGoldenSnapshotState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.mkdir("/a/b")
	h.mkdir("/other")
	cut, moved := h.writeFile("/a/b/cut", 3<<20), h.writeFile("/other/moved", 5)
	h.writeFile("/a/gone", 1<<20+1)
	a := h.inodeID("/a")
	h.mustApply(&op.Mkdirs{Parent: a, Names: strings.Split(strings.Repeat("x", 4200), ""), Mode: 0o700, Owner: "carol", CreateParent: true})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: a})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/other")})
	h.mustApply(&op.SetXAttr{Target: cut, Flags: op.XAttrCreate, Name: "n", Value: []byte("v")})
	h.mustApply(&op.SetACL{Target: a, Mode: 0o750, Entries: []dfs.ACLEntry{{Type: 1, Perm: 5, Name: "ann"}}})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "first", Flags: op.SnapshotCaptureOpenFiles})
	h.mustApply(&op.Truncate{File: cut, Length: 1<<20 + 5, Holder: "w", Machine: "m"})
	h.mustApply(&op.SetXAttr{Target: cut, Flags: op.XAttrRemove, Name: "n"})
	h.mustApply(&op.SetACL{Target: a, Mode: 0o700})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "second"})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "third"})
	h.mustApply(&op.Rename{SrcParent: h.inodeID("/other"), SrcName: "moved", DstParent: a, DstName: "here"})
	require.Equal(t, moved, h.inodeID("/a/here"))
	h.mustApply(&op.Delete{Parent: a, Name: "gone"})
	h.mustApply(&op.Delete{Parent: a, Name: "x", Recursive: true})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotRename, Dir: a, Name: "first", NewName: "erster"})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: a, Name: "second"})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDisallow, Dir: h.inodeID("/other")})
	return h
}

func TestGoldenImageWithSnapshots(t *testing.T) {
	s := checkGoldenImageLoads(t, goldenSnapshots, buildGoldenSnapshotState(t))
	kinds := map[string]int{}
	snap := s.NewCheckpointView()
	for _, chunk := range saveToMemImage(t, snap).chunks[SectionSnapshots] {
		require.NoError(t, DecodeImageSection(SectionSnapshots, chunk, func(r any) error {
			kinds[fmt.Sprintf("%T", r)]++
			return nil
		}))
	}
	s.ReleaseCheckpointView(snap)
	require.Len(t, kinds, 8, "a kind of record is missing: %v", kinds)
}

// addSampleSnapshots adds a directory with two snapshots, and files that were since truncated,
// deleted, renamed and modified.
func addSampleSnapshots(h *testNamespace) {
	h.mkdir("/s/d")
	cut := h.writeFile("/s/d/cut", 2<<20)
	h.writeFile("/s/gone", 5)
	h.writeFile("/in", 0)
	s := h.inodeID("/s")
	h.mustApply(&op.SetXAttr{Target: cut, Flags: op.XAttrCreate, Name: "n", Value: []byte("v")})
	h.mustApply(&op.SetACL{Target: s, Mode: 0o750, Entries: []dfs.ACLEntry{{Type: 1, Perm: 5, Name: "ann"}}})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: s})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: s, Name: "one", Flags: op.SnapshotCaptureOpenFiles})
	h.mustApply(&op.Truncate{File: cut, Length: 1<<20 + 5, Holder: "w", Machine: "m"})
	h.mustApply(&op.Delete{Parent: s, Name: "gone"})
	h.mustApply(&op.SetACL{Target: s, Mode: 0o700})
	h.mustApply(&op.Rename{SrcParent: dfs.RootInodeID, SrcName: "in", DstParent: s, DstName: "in"})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: s, Name: "two"})
	h.mustApply(&op.Rename{SrcParent: s, SrcName: "d", DstParent: dfs.RootInodeID, DstName: "d"})
}

// A deleted file's blocks count as deleted in their parity group only once the last snapshot of the
// file is deleted.
func TestSnapshotKeepsParityGroupBlocks(t *testing.T) {
	h := parityFixture{newTestNamespace(t)}
	h.writeFile("/a/f", 2<<20)
	h.writeFile("/b", 7)
	b := h.fileBlocks("/a/f", "/b")
	h.createParityGroup(4, 0, b...)
	a := h.inodeID("/a")
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: a})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "s"})
	r := h.mustApply(&op.Delete{Parent: a, Name: "f"}).(*op.DeleteResult)
	require.Empty(t, r.Blocks)
	require.Empty(t, r.Groups)
	require.Zero(t, h.s.Counts().DeletedDataBlocks)
	require.Equal(t, b[:2], h.fileBlocks("/a/.snapshot/s/f"))
	// If a block is in both a snapshot and a parity group, a truncate inside it copies the block
	// and leaves the parity group unchanged.
	h.writeFile("/a/g", 2<<20)
	g := h.fileBlocks("/a/g")
	h.createParityGroup(4, 0, g...)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "t"})
	cut := h.mustApply(&op.Truncate{File: h.inodeID("/a/g"), Length: 5, Holder: "w", Machine: "m"}).(*op.TruncateResult)
	require.Equal(t, g[0], cut.Source)
	require.Zero(t, h.s.Counts().DeletedDataBlocks)
	require.Equal(t, g, h.fileBlocks("/a/.snapshot/t/g"))
	saveAndReloadImage(t, h.s)

	deleted := h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: a, Name: "s"}).(*op.SnapshotResult)
	require.Len(t, deleted.Groups, 1)
	require.EqualValues(t, 2, h.s.Counts().DeletedDataBlocks)
}

// An abandoned block is removed from snapshots too, even if its writer reported a length, because
// no DataNode has its data.
func TestSnapshotLosesAnAbandonedBlock(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a")
	f := h.createOpenFile("/a/f", "w")
	first := h.mustApply(&op.AddBlock{File: f, Holder: "w"}).(*op.AddBlockResult).Block
	first.Length = 1 << 20
	b := h.mustApply(&op.AddBlock{File: f, Holder: "w", Previous: first}).(*op.AddBlockResult).Block
	b.Length = 7
	h.mustApply(&op.UpdateBlocks{File: f, Holder: "w", Action: op.BlockLength, Block: b})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/a")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/a"), Name: "s", Flags: op.SnapshotCaptureOpenFiles})
	h.mustApply(&op.AbandonBlock{File: f, Holder: "w", Block: b})
	require.NoError(t, h.s.CheckInvariants())
	n, ok := h.s.Inode(h.inodeID("/a/.snapshot/s/f"))
	require.True(t, ok)
	require.EqualValues(t, 1<<20, n.Length)
	saveAndReloadImage(t, h.s)
}

// Deleted files in a snapshot count toward storage type quotas, by their old directory's storage
// policy, until the snapshot is deleted.
func TestTypeQuotasCountFilesInSnapshots(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a/fast/in")
	a, fast := h.inodeID("/a"), h.inodeID("/a/fast")
	h.mustApply(&op.SetAttr{Target: a, Mask: op.AttrPolicy, Policy: dfs.PolicyHot})
	h.mustApply(&op.SetAttr{Target: fast, Mask: op.AttrPolicy, Policy: 12}) // storage policy ALL_SSD
	h.mustApply(newStorageTypeQuotaOp(a, dfs.StorageSSD, 1<<40))
	cut := h.writeFile("/a/slow", 1<<20+5)
	h.writeFile("/a/fast/f", 10)
	h.writeFile("/a/fast/in/g", 20)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: a})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: a, Name: "s"})
	use := func() dfs.TypeSpace {
		require.NoError(t, h.s.CheckInvariants())
		q, _ := h.s.storageTypeQuota(a)
		return q.Used
	}
	before := dfs.TypeSpace{90, 3 * (1<<20 + 5)}
	require.Equal(t, before, use())
	h.mustApply(&op.Delete{Parent: fast, Name: "f"})
	require.Equal(t, before, use())
	h.mustApply(&op.SetAttr{Target: fast, Mask: op.AttrPolicy, Policy: dfs.PolicyHot})
	require.Equal(t, dfs.TypeSpace{30, 3 * (1<<20 + 25)}, use(), "no storage policy applies to f any more")
	h.mustApply(&op.Delete{Parent: a, Name: "fast", Recursive: true})
	h.mustApply(&op.Truncate{File: cut, Length: 1 << 20, Holder: "w", Machine: "m"})
	require.Equal(t, dfs.TypeSpace{30, 3 * (1<<20 + 25)}, use())
	saveAndReloadImage(t, h.s)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotDelete, Dir: a, Name: "s"})
	require.Equal(t, dfs.TypeSpace{0, 3 << 20}, use())
	h.replayAndCompareDigest()
}

// A thousand directories have snapshots. Changes outside them must not save inode states or
// allocate extra memory. BenchmarkDirSnapshots measures the time.
func TestSnapshotsDoNotSlowOtherDirs(t *testing.T) {
	costs := map[int]float64{}
	for _, snapshots := range []int{0, 1000} {
		h := newTestNamespace(t)
		h.mkdir("/free/d")
		for i := range snapshots {
			dir := fmt.Sprintf("/held/%d", i)
			h.mkdir(dir)
			h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID(dir)})
			h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID(dir), Name: "s"})
		}
		free, d := h.inodeID("/free"), h.inodeID("/free/d")
		var ops [][]byte
		for _, o := range []op.Op{
			&op.Mkdirs{Parent: d, Names: []string{"x"}, Mode: 0o755, Owner: "u"},
			&op.Create{Parent: d, Names: []string{"f"}, Mode: 0o644, Owner: "u", Holder: "w", Flags: protocol.CreateFlagCreate, Replication: 1, BlockSize: 1 << 20},
			&op.SetAttr{Target: d, Mask: op.AttrMode, Mode: 0o700},
			&op.Rename{SrcParent: free, SrcName: "d", DstParent: free, DstName: "e"},
			&op.Rename{SrcParent: free, SrcName: "e", DstParent: free, DstName: "d"},
			&op.Delete{Parent: d, Name: "x", Recursive: true},
			&op.Delete{Parent: d, Name: "f"},
		} {
			ops = append(ops, op.Encode(nil, o))
		}
		txid := dfs.TxID(len(h.recs))
		costs[snapshots] = testing.AllocsPerRun(1000, func() {
			for _, op := range ops {
				txid++
				_, err := h.s.Apply(txid, op)
				require.NoError(t, err)
			}
		})
		require.Zero(t, h.s.history.snap.versions.Len()+h.s.history.snap.moved.Len())
		require.NoError(t, h.s.CheckInvariants())
	}
	require.Equal(t, costs[0], costs[1000])
}
