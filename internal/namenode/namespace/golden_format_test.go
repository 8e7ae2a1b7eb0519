package namespace

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/golden"
)

// Directories of golden files: one for the original edit log and fsimage format, and one for each
// feature added since. Together they cover every kind of op.
const (
	goldenFirst     = "v1"
	goldenGroups    = "v1-groups"
	goldenEpochs    = "v1-epochs"
	goldenTypes     = "v1-typequotas"
	goldenPaced     = "v2-paced"
	goldenSnapshots = "v1-snapshots"
	goldenPoints    = "v2-points"
	goldenHeirs     = "v2-heirs"
	goldenQuotas    = "v3-quotas"
	goldenWindow    = "v3-window"
	goldenZones     = "v2-zones"

	goldenStriped   = "v3-striped"
	goldenDigests   = "v2-digests"
	goldenUpgrade   = "v1-upgrade"
	goldenSmall     = "v1-small-files"
	goldenRecovery  = "v2-recovery"
	goldenAccess    = "v2-access-epochs"
	goldenMembers   = "v3-members"
	goldenClosed    = "v2-closed-lengths"
	goldenSealed    = "v3-sealed-blocks"
	goldenInodeGaps = "v3-inode-gaps"
	goldenVolumes   = "v4-member-volumes"
)

func goldenDirForOp(o op.Op) string {
	versionWithMembers := map[op.Kind]uint8{
		op.KindAddBlock: 3, op.KindUpdateBlocks: 3, op.KindCommitSync: 3,
		op.KindAppend: 2, op.KindTruncate: 2, op.KindAcceptLength: 2,
	}
	switch {
	case op.RecordVersion(o) == 4:
		return goldenVolumes
	case op.RecordVersion(o) == versionWithMembers[o.Kind()]:
		return goldenMembers
	case op.RecordVersion(o) == 3 && o.Kind() == op.KindDirSnapshot:
		return goldenWindow
	case op.RecordVersion(o) == 3 && o.Kind() == op.KindEpoch:
		return goldenInodeGaps
	case op.RecordVersion(o) == 1:
	case op.RecordVersion(o) == 3 && (o.Kind() == op.KindCreate || o.Kind() == op.KindSetXAttr):
		return goldenStriped
	case o.Kind() == op.KindCreate || o.Kind() == op.KindSetXAttr:
		return goldenZones
	case o.Kind() == op.KindAddBlock || o.Kind() == op.KindUpdateBlocks || o.Kind() == op.KindCommitSync:
		return goldenRecovery
	case o.Kind() == op.KindEpoch:
		return goldenEpochs
	case o.Kind() == op.KindDirSnapshot:
		return goldenPoints
	case op.RecordVersion(o) == 3:
		return goldenQuotas
	default:
		return goldenTypes
	}
	return goldenDirForKind(o.Kind())
}

func goldenDirForKind(k op.Kind) string {
	switch k {
	case op.KindParityGroup:
		return goldenGroups
	case op.KindEpoch:
		return goldenEpochs
	case op.KindDirSnapshot:
		return goldenSnapshots
	case op.KindECPolicy:
		return goldenStriped
	case op.KindUpgrade:
		return goldenUpgrade
	case op.KindReserveBlocks, op.KindCreateClosed:
		return goldenSmall
	case op.KindBeginRecovery, op.KindAcceptLength:
		return goldenRecovery
	case op.KindRecall:
		return goldenWindow
	}
	return goldenFirst
}

// removeFeatureLevel removes the setting that holds the feature level. The golden files omit it, so
// that they hold at every level.
func removeFeatureLevel(s *State) *State {
	s.tree.SetClusterSetting(featureLevelKey, "")
	return s
}

// goldenFile builds a golden file: comment lines, followed by lines of space-separated fields.
type goldenFile struct {
	t    *testing.T
	path string
	text strings.Builder
}

const goldenHead = `# %s
#
# Do not regenerate this file: it is what version 1 wrote, and every later version has to read it and
# come to the same. A new version of the format gets a directory of its own. It was made by
# "go test -run Golden -update" from the lists in golden_test.go, which writes missing files only.
`

func newGoldenFile(t *testing.T, dir, name, about string) *goldenFile {
	g := &goldenFile{t: t, path: "testdata/" + dir + "/" + name}
	fmt.Fprintf(&g.text, goldenHead, about)
	return g
}

func (g *goldenFile) addLine(words ...string) {
	g.text.WriteString(strings.Join(words, " ") + "\n")
}

// requireMatchAndParse compares the generated text with the golden file and returns the file's
// lines.
func (g *goldenFile) requireMatchAndParse() [][]string {
	have := golden.ReadOrCreateFrozenFile(g.t, g.path, []byte(g.text.String()))
	now := strings.Split(g.text.String(), "\n")
	for i, line := range strings.Split(strings.TrimSuffix(string(have), "\n"), "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		require.Less(g.t, i, len(now))
		if line != now[i] {
			g.t.Fatalf("%s, line %d: other bytes than version 1 wrote", g.path, i+1)
		}
	}
	require.Equal(g.t, len(have), g.text.Len())
	return parseGoldenLines(g.t, have)
}

// parseGoldenLines splits a golden file's non-comment lines into fields.
func parseGoldenLines(t *testing.T, text []byte) (lines [][]string) {
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			lines = append(lines, strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 3))
		}
	}
	require.NotEmpty(t, lines)
	return lines
}

func mustDecodeHex(t *testing.T, text string) []byte {
	b, err := hex.DecodeString(text)
	require.NoError(t, err)
	return b
}

// Every kind of op must encode to the bytes in the golden file, and decode from those bytes.
func TestOpEncodingMatchesGolden(t *testing.T) {
	for _, dir := range []string{goldenFirst, goldenGroups, goldenEpochs, goldenTypes, goldenSnapshots, goldenPoints,
		goldenQuotas, goldenWindow, goldenZones, goldenStriped, goldenUpgrade, goldenSmall, goldenRecovery, goldenMembers,
		goldenInodeGaps, goldenVolumes} {
		t.Run(dir, func(t *testing.T) { checkOpsAgainstGolden(t, dir) })
	}
}

func checkOpsAgainstGolden(t *testing.T, dir string) {
	g := newGoldenFile(t, dir, "ops.txt", "Records of all kinds of operations: kind, bytes. Their fields stand in everyOp in codec_test.go.")
	kinds := map[string]bool{}
	for _, o := range sampleOps() {
		if goldenDirForOp(o) != dir {
			continue
		}
		if x, ok := o.(*op.SetXAttr); ok {
			x.Value = x.Value[:min(len(x.Value), 300)]
		}
		g.addLine(o.Kind().String(), hex.EncodeToString(op.Encode(nil, o)))
	}
	for _, l := range g.requireMatchAndParse() {
		rec := mustDecodeHex(t, l[1])
		o, err := op.Decode(rec)
		require.NoError(t, err)
		require.Equal(t, l[0], o.Kind().String())
		require.Equal(t, rec, op.Encode(nil, o))
		kinds[l[0]] = true
	}
	requireAllOpKindsCovered(t, dir, kinds)
}

func requireAllOpKindsCovered(t *testing.T, dir string, kinds map[string]bool) {
	for k := op.Kind(1); k < op.KindCount; k++ {
		if goldenDirForKind(k) == dir {
			require.Equal(t, op.New(k) != nil, kinds[k.String()], "kind %s", k)
		}
	}
}

// buildNamespaceWithAllSections builds a state with content in every image section.
func buildNamespaceWithAllSections(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	call := func(n int32) op.Head {
		return op.Head{Time: h.time, Call: protocol.CallID{Client: [16]byte{0xc1, 1, 2, 15: 9}, Call: n}}
	}
	h.mustApply(&op.Mkdirs{Head: call(1), Parent: dfs.RootInodeID, Names: []string{"user", "alice", "däta"}, Mode: 0o1777, Owner: "alice", CreateParent: true})
	alice := h.inodeID("/user/alice")
	h.writeFile("/user/alice/empty", 0)
	h.writeFile("/user/alice/small", 77)
	h.writeFile("/user/alice/two", 1<<20+1)
	h.writeFile("/user/alice/long", 130<<20) // the file has more blocks than fit into an fsimage inode record
	h.mustApply(&op.SetAttr{Target: alice, Mask: op.AttrNSQuota | op.AttrDSQuota, NSQuota: 100, DSQuota: 1 << 40})
	h.mustApply(&op.SetAttr{Target: h.inodeID("/user"), Mask: op.AttrDSQuota, DSQuota: 1 << 50})
	h.mustApply(
		&op.SetAttr{
			Target:     alice,
			Mask:       op.AttrOwner | op.AttrGroup | op.AttrMode | op.AttrModTime | op.AttrAccessTime | op.AttrPolicy,
			Owner:      "alice",
			Group:      "staff",
			Mode:       0o2750 & dfs.ModeMask,
			ModTime:    1234,
			AccessTime: 1 << 47,
			Policy:     7,
		},
	)
	h.mustApply(&op.SetAttr{Target: h.inodeID("/user/alice/two"), Mask: op.AttrReplication, Replication: 5})
	h.mustApply(
		&op.SetACL{
			Target:  h.inodeID("/user/alice/däta"),
			Mode:    0o770,
			Entries: []dfs.ACLEntry{{Perm: 7, Name: "bob"}, {Type: 2, Perm: 5}, {Scope: 1, Perm: 7}, {Type: 1, Scope: 1, Perm: 5, Name: "staff"}},
		},
	)
	for i, space := range []dfs.XAttrNamespace{0, 1, 4} {
		h.mustApply(
			&op.SetXAttr{
				Target: h.inodeID("/user/alice/small"),
				Flags:  op.XAttrCreate,
				Space:  space,
				Name:   fmt.Sprintf("name%d", i),
				Value:  bytes.Repeat([]byte{0xff, 0}, i*150),
			},
		)
	}
	h.mustApply(
		&op.Create{
			Head:        call(2),
			Parent:      alice,
			Names:       []string{"däta", "open"},
			Mode:        0o640,
			Unmasked:    0o666,
			HasUnmasked: true,
			Owner:       "bob",
			Holder:      "DFSClient_1",
			Machine:     "10.0.0.7",
			Flags:       protocol.CreateFlagCreate,
			Replication: 2,
			BlockSize:   1 << 20,
			Policy:      12,
		},
	)
	open := h.inodeID("/user/alice/däta/open")
	b := h.mustApply(&op.AddBlock{File: open, Holder: "DFSClient_1"}).(*op.AddBlockResult).Block
	for i := range int64(3) {
		b.Length = 1<<20 - i
		b = h.mustApply(&op.AddBlock{File: open, Holder: "DFSClient_1", Previous: b}).(*op.AddBlockResult).Block
	}
	h.mustApply(&op.UpdateBlocks{File: open, Holder: "DFSClient_1", Action: op.BlockLength, Block: dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: 99}})
	h.mustApply(&op.UpdateBlocks{File: open, Holder: "DFSClient_1", Action: op.BlockPipeline, Old: b.GenStamp,
		Block: dfs.Block{ID: b.ID, GenStamp: h.mustApply(&op.NextStamp{Head: call(3)}).(dfs.GenStamp), Length: 100}})
	h.mustApply(&op.Append{Head: call(4), File: h.inodeID("/user/alice/small"), Holder: "DFSClient_2", Machine: "10.0.0.8"})
	h.mustApply(&op.Truncate{Head: call(5), File: h.writeFile("/cut", 3<<20), Length: 1<<20 + 5, Holder: "DFSClient_1", Machine: "10.0.0.7"})
	h.mustApply(&op.ReassignLease{File: h.createOpenFile("/lost", "gone"), OldHolder: "gone", Holder: "NN_Recovery"})
	h.mustApply(&op.Rename{Head: call(6), SrcParent: alice, SrcName: "empty", DstParent: dfs.RootInodeID, DstName: strings.Repeat("long", 60)})
	h.writeFile("/part", 5)
	h.mustApply(&op.Concat{Head: call(7), Target: h.writeFile("/whole", 1<<20), Sources: []dfs.InodeID{h.inodeID("/part")}})
	h.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: strings.Split(strings.Repeat("x", 4200), ""), Mode: 0o700, Owner: "carol", CreateParent: true})
	h.mustApply(&op.Delete{Head: call(8), Parent: dfs.RootInodeID, Name: "x", Target: h.inodeID("/x"), Recursive: true})
	h.mustApply(&op.Delete{Reap: 8390})
	for _, owner := range []string{"dave", "erin"} { // the second chown leaves an unused entry in the string table
		h.mustApply(&op.SetAttr{Target: h.inodeID("/whole"), Mask: op.AttrOwner, Owner: owner})
		h.mustApply(&op.SetAttr{Target: h.inodeID("/whole"), Mask: op.AttrGroup, Group: owner + "s"})
	}
	h.mustApply(&op.SetAttr{Target: h.inodeID("/whole"), Mask: op.AttrGroup, Group: "staff"})
	late := h.createOpenFile("/late", "DFSClient_3")
	b = h.mustApply(&op.AddBlock{File: late, Holder: "DFSClient_3"}).(*op.AddBlockResult).Block
	h.mustApply(&op.AbandonBlock{File: late, Holder: "DFSClient_3", Block: b})
	b = h.mustApply(&op.AddBlock{File: late, Holder: "DFSClient_3"}).(*op.AddBlockResult).Block
	h.mustApply(&op.CommitSync{Block: b, GenStamp: h.mustApply(&op.NextStamp{}).(dfs.GenStamp), Length: 44, Close: true})
	h.mustApply(&op.SetXAttr{Target: late, Flags: op.XAttrCreate, Name: "short"})
	h.mustApply(&op.SetXAttr{Target: late, Flags: op.XAttrRemove, Name: "short"})
	h.mustApply(&op.Cluster{Key: "setting", Value: "value"})
	h.writeFile("/gone", 1)
	h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "gone"})
	return h
}

// buildParityGroupWithDigests builds a parity group whose blocks have content digests, except for
// one data block, as in a group that release 0.1.0 formed.
func buildParityGroupWithDigests(t *testing.T) *testNamespace {
	h := parityFixture{newTestNamespace(t)}
	for _, name := range []string{"/a", "/b", "/c"} {
		h.writeFile(name, 100)
	}
	blocks := h.fileBlocks("/a", "/b", "/c")
	old := h.createParityGroup(4, 0, blocks[:2]...)
	commit := h.newCommitParityGroupOp(4, old.Parity.ID, blocks...)
	commit.Digest = protocol.BlockDigest{1, 31: 2}
	commit.Members[2].Digest = protocol.BlockDigest{3, 31: 4}
	group := h.mustApply(commit).(*protocol.GroupChange).Group
	require.Equal(t, commit.Digest, group.Digest)
	require.Equal(t, commit.Members, group.Members)
	return h.testNamespace
}

func TestGoldenImageWithBlockDigests(t *testing.T) {
	h := buildParityGroupWithDigests(t)
	checkGoldenImageLoads(t, goldenDigests, h)
}

func TestGoldenImageWithClosedLength(t *testing.T) {
	h := newTestNamespace(t)
	h.s.tree.SetClusterSetting(featureLevelKey, fmt.Sprint(feature.ClosedLengths))
	file := h.writeFile("/f", 10)
	h.mustApply(&op.Append{File: file, Holder: "w", Pipeline: testPipeline})
	last, _ := h.s.LastBlock(file)
	last.Length = 20
	h.mustApply(&op.UpdateBlocks{File: file, Holder: "w", Action: op.BlockLength, Block: last.Block})
	open, _ := checkGoldenImageLoads(t, goldenClosed, h).LookupOpenFile(file)
	require.EqualValues(t, 10, open.BindingLength)

	h.mustApply(&op.AddBlock{File: file, Holder: "w", Previous: last.Block, Pipeline: testPipeline})
	open, _ = h.s.LookupOpenFile(file)
	require.Zero(t, open.BindingLength)
}

func TestGoldenImageWithMemberVolumes(t *testing.T) {
	h := newTestNamespace(t)
	file := h.createOpenFile("/f", "w")
	h.mustApply(&op.AddBlock{File: file, Holder: "w", Pipeline: testVolumes})
	open, _ := checkGoldenImageLoads(t, goldenVolumes, h).LookupOpenFile(file)
	require.EqualValues(t, testVolumes, open.Pipeline)
}

func TestGoldenImageWithInodeGap(t *testing.T) {
	h := newTestNamespace(t)
	h.writeFile("/before", 10)
	h.mustApply(&op.BeginEpoch{Number: 2 << 32, Inode: 1<<40 + 9})
	require.EqualValues(t, 1<<40+9, h.writeFile("/after", 10))
	require.EqualValues(t, 1<<40+10, checkGoldenImageLoads(t, goldenInodeGaps, h).Counts().NextInode)
}

func TestGoldenImageWithSealedBlock(t *testing.T) {
	h := newHistoryWindowTest(t, nil)
	h.afterOp = nil
	h.enableSealedBlocks()
	h.createAutoRestorePoint()
	file := h.writeFile("/f", 100)
	h.mustApply(&op.Concat{Target: file, Sources: []dfs.InodeID{h.writeFile("/g", 100)}})
	h.mustApply(&op.Truncate{File: file, Length: 100})
	s := checkGoldenImageLoads(t, goldenSealed, h.testNamespace)
	require.True(t, s.SnapshotRequiresAppendToNewBlock(file))
}

// Replaying the checked-in edit log must yield the namespace digests that were recorded with it.
func TestGoldenLogReplaysToSameDigests(t *testing.T) {
	t.Run(goldenFirst, func(t *testing.T) { checkGoldenLogReplay(t, goldenFirst, buildNamespaceWithAllSections(t)) })
	t.Run(goldenGroups, func(t *testing.T) { checkGoldenLogReplay(t, goldenGroups, buildGoldenParityState(t)) })
	t.Run(goldenDigests, func(t *testing.T) { checkGoldenLogReplay(t, goldenDigests, buildParityGroupWithDigests(t)) })
	t.Run(goldenEpochs, func(t *testing.T) { checkGoldenLogReplay(t, goldenEpochs, buildGoldenEpochState(t)) })
	t.Run(goldenTypes, func(t *testing.T) { checkGoldenLogReplay(t, goldenTypes, buildGoldenTypeQuotaState(t)) })
	t.Run(goldenSnapshots, func(t *testing.T) { checkGoldenLogReplay(t, goldenSnapshots, buildGoldenSnapshotState(t)) })
	t.Run(goldenPoints, func(t *testing.T) { checkGoldenLogReplay(t, goldenPoints, buildGoldenRollbackState(t)) })
	t.Run(goldenHeirs, func(t *testing.T) { checkGoldenLogReplay(t, goldenHeirs, buildGoldenSharedBlockState(t)) })
	t.Run(goldenQuotas, func(t *testing.T) { checkGoldenLogReplay(t, goldenQuotas, buildQuotaSnapshotState(t)) })
	t.Run(goldenWindow, func(t *testing.T) { checkGoldenLogReplay(t, goldenWindow, buildGoldenHistoryWindowState(t)) })
}

func checkGoldenLogReplay(t *testing.T, dir string, h *testNamespace) {
	g := newGoldenFile(t, dir, "log.txt", "Records of a log: the digest after each, kind, bytes. The first state is that of New(Options{}).")
	s := removeFeatureLevel(New(Options{}))
	for i, rec := range h.recs {
		o, result, err := s.ApplyOp(dfs.TxID(i+1), rec)
		require.NoError(t, err, result)
		d := s.Digest()
		g.addLine(hex.EncodeToString(d[:]), o.Kind().String(), hex.EncodeToString(rec))
	}
	s = removeFeatureLevel(New(Options{Seed: 77}))
	kinds := map[string]bool{}
	for i, l := range g.requireMatchAndParse() {
		kinds[l[1]] = true
		_, err := s.Apply(dfs.TxID(i+1), mustDecodeHex(t, l[2]))
		require.NoError(t, err)
		d := s.Digest()
		require.Equal(t, l[0], hex.EncodeToString(d[:]), "after record %d", i+1)
	}
	require.NoError(t, s.CheckInvariants())
	requireAllOpKindsCovered(t, dir, kinds)
}

// A golden image with content in every section loads and saves again unchanged.
func TestGoldenImageRoundTrips(t *testing.T) {
	h := buildNamespaceWithAllSections(t)
	s := checkGoldenImageLoads(t, goldenFirst, h)
	snap := s.NewCheckpointView()
	for name, chunks := range saveToMemImage(t, snap).chunks {
		require.NotEmpty(t, chunks, "section %s is empty", name)
	}
	s.ReleaseCheckpointView(snap)
	c := s.Counts()
	require.EqualValues(t, 9, c.Files)
	require.Greater(t, stringTableSize(t, s), s.tree.NumInternedStrings(), "the string table must have an unused slot")
	require.EqualValues(t, 1, c.Detached)
	require.EqualValues(t, 8, c.Retries)
	require.EqualValues(t, 4, c.OpenFiles)
	require.Zero(t, c.Groups)
	r, ok := s.RetryCacheResult(protocol.CallID{Client: [16]byte{0xc1, 1, 2, 15: 9}, Call: 2})
	require.True(t, ok)
	require.EqualValues(t, h.inodeID("/user/alice/däta/open"), r.(*op.CreateResult).Status.ID)
	require.Len(t, s.Blocks(nil, h.inodeID("/user/alice/long"), 0, 1<<40), 130)
	require.Len(t, s.XAttrs(h.inodeID("/user/alice/small")), 3)
}

// checkGoldenImageLoads compares the fsimage of h with the golden one, and returns the state loaded
// from it.
func checkGoldenImageLoads(t *testing.T, dir string, h *testNamespace) *State {
	g := newGoldenFile(t, dir, "image.txt", "The chunks of an image: section, bytes. It is of the state that log.txt leads to.")
	return loadGoldenImage(t, compareGoldenImage(t, g, h), h)
}

func TestImageBelowOldestReadableLevelIsNotCalledCorrupt(t *testing.T) {
	oldFormat := New(Options{}).NewCheckpointView()
	oldFormat.meta.Version = imageVersion - 1
	for _, view := range []*CheckpointView{
		oldFormat,
		New(Options{FeatureLevel: feature.OldestReadable - 1}).NewCheckpointView(),
		removeFeatureLevel(New(Options{})).NewCheckpointView(),
	} {
		err := New(Options{}).Restore(saveToMemImage(t, view))
		require.True(t, dfs.Is(err, dfs.IncorrectVersion), "%v", err)
		require.ErrorContains(t, err, "release 0.6.0 first")
	}
}

// compareGoldenImage compares a state's image with a golden file and returns the file's lines.
func compareGoldenImage(t *testing.T, g *goldenFile, h *testNamespace) [][]string {
	snap := removeFeatureLevel(h.s).NewCheckpointView()
	img := saveToMemImage(t, snap)
	h.s.ReleaseCheckpointView(snap)
	for _, name := range img.names {
		if name == SectionAccessEpochs && !strings.Contains(g.path, goldenAccess) {
			continue // the other images are older than this section
		}
		for _, c := range img.chunks[name] {
			g.addLine(name, hex.EncodeToString(c))
		}
	}
	return g.requireMatchAndParse()
}

// loadGoldenImage loads the fsimage in a golden file's lines and returns its state. It checks that
// the state equals h's, and that saving it reproduces the fsimage.
func loadGoldenImage(t *testing.T, lines [][]string, h *testNamespace) *State {
	frozen := &memImage{chunks: map[string][][]byte{}}
	for _, l := range lines {
		if frozen.chunks[l[0]] == nil {
			frozen.names = append(frozen.names, l[0])
		}
		frozen.chunks[l[0]] = append(frozen.chunks[l[0]], mustDecodeHex(t, l[1]))
	}
	s := New(Options{Seed: 5})
	require.NoError(t, s.loadImage(frozen))
	require.NoError(t, s.CheckInvariants())
	require.Equal(t, h.s.Digest(), s.Digest())
	again := s.NewCheckpointView()
	img := saveToMemImage(t, again)
	written := slices.DeleteFunc(slices.Clone(img.names), func(name string) bool { return len(img.chunks[name]) == 0 })
	require.Equal(t, written, frozen.names)
	for name, chunks := range img.chunks {
		// The tree and meta sections may differ from the golden image, because saving drops unused
		// inode slots.
		if name != SectionTree && name != SectionMeta {
			require.Equal(t, frozen.chunks[name], chunks, "section %s is not written as it was read", name)
		}
	}
	s.ReleaseCheckpointView(again)
	return s
}
