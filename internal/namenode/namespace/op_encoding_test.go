package namespace

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// sampleOps returns ops of every kind, with distinctive field values.
func sampleOps() []op.Op {
	h := op.Head{Time: 1_700_000_000_123, Call: protocol.CallID{Client: [16]byte{1, 2, 3}, Call: -5}, Auth: 1 << 63}
	b := dfs.Block{ID: 1 << 31, GenStamp: 70_000, Length: 1 << 40}
	long := string(bytes.Repeat([]byte("n"), 300))
	return []op.Op{
		&op.BeginEpoch{Head: h, Number: 7<<32 | 5, Block: 1 << 31, GenStamp: 70_000},
		&op.BeginEpoch{Head: h, Number: 8<<32 | 5, Block: 1 << 31, GenStamp: 70_000, Inode: 1<<28 + 9},
		&op.Mkdirs{Head: h, Parent: 16385, Names: []string{"a", "é", long}, Mode: 0o1777, Unmasked: 0o777, HasUnmasked: true, Owner: "u", CreateParent: true},
		&op.Create{
			Head:        op.Head{Time: -1},
			Parent:      200,
			Names:       []string{"f"},
			Mode:        0o644,
			Owner:       "u",
			Holder:      "DFSClient_NONMAPREDUCE_1234567_1",
			Machine:     "127.0.0.1",
			Flags:       3,
			Replication: 300,
			BlockSize:   128 << 20,
			Policy:      7,
			Existing:    70_000,
		},
		&op.AddBlock{Head: h, File: 5, Holder: "h", Previous: b},
		&op.Create{Head: h, Parent: 200, Names: []string{"f"}, Owner: "u", Holder: "h", Flags: 1, Replication: 3, BlockSize: 1 << 20, Key: []byte("wrapped")},
		&op.SetXAttr{
			Head:   h,
			Target: 200,
			Flags:  op.XAttrCreate | op.XAttrZone | op.XAttrRequireEmptyDir,
			Space:  dfs.XAttrRaw,
			Name:   protocol.ZoneXAttr,
			Value:  []byte("zone"),
		},
		&op.AddBlock{},
		&op.AbandonBlock{Head: h, File: 5, Holder: "h", Block: b},
		&op.UpdateBlocks{Head: h, File: 5, Holder: "h", Action: op.BlockPipeline, Old: 3, Block: b},
		&op.Close{Head: h, File: 5, Holder: "h", Last: b},
		&op.Append{Head: h, File: 5, Holder: "h", Machine: "m", NewBlock: true},
		&op.Delete{Head: h, Parent: 1, Name: "x", Target: 2, Recursive: true, Epoch: 9, Reap: 1000},
		&op.Rename{Head: h, SrcParent: 1, SrcName: "a", Source: 2, DstParent: 3, DstName: "b", DstAuth: 4, Legacy: true, Overwrite: true, ToTrash: true},
		&op.Concat{Head: h, Target: 1, Sources: []dfs.InodeID{2, 3, 1 << 40}},
		&op.Truncate{Head: h, File: 1, Length: 5, Holder: "h", Machine: "m"},
		&op.SetAttr{
			Head:        h,
			Target:      1,
			Mask:        511,
			Mode:        0o700,
			Owner:       "o",
			Group:       "g",
			ModTime:     5,
			AccessTime:  -1,
			Replication: 2,
			Policy:      3,
			NSQuota:     -1,
			DSQuota:     -1 << 40,
			QuotaType:   1,
		},
		&op.SetAttr{Head: h, Target: 1, Mask: op.AttrTypeQuota, DSQuota: 1 << 40, QuotaType: uint8(dfs.StorageArchive)},
		&op.SetAttr{Head: h, Target: 1, Mask: op.AttrDSQuota | op.AttrSaveOldQuota, DSQuota: 1 << 40},
		&op.SetACL{Head: h, Target: 1, Mode: 0o750, Entries: []dfs.ACLEntry{{Type: 1, Scope: 1, Perm: 7, Name: "staff"}}},
		&op.SetXAttr{Head: h, Target: 1, Flags: 1, Space: 2, Name: "n", Value: bytes.Repeat([]byte{7}, 70_000)},
		&op.SetXAttr{Head: h, Target: 1, Flags: 128, Name: "n"},
		&op.NextStamp{Head: h},
		&op.ReassignLease{Head: h, File: 1, OldHolder: "a", Holder: "b"},
		&op.CommitSync{Head: h, Block: b, GenStamp: 5, Length: -1 << 20, Close: true, Remove: true},
		&op.ParityGroup{
			Head:     h,
			Action:   op.GroupCommit,
			Parity:   dfs.Block{ID: 9, GenStamp: 8, Length: 1 << 40},
			CRC:      0xfedcba98,
			Data:     16,
			Replaces: 1 << 39,
			Members: []protocol.ParityMember{
				{Block: b, CRC: 1 << 31, Checksum: dfs.ChecksumCRC32C, BytesPer: 512},
				{Block: dfs.Block{ID: 1}, BytesPer: 1 << 24, Departed: true},
			},
		},
		&op.ParityGroup{Action: op.GroupAllocate},
		&op.DirSnapshot{
			Head:    h,
			Action:  op.SnapshotRename,
			Dir:     16385,
			Name:    "s20261218-180000.000",
			NewName: "é",
			Flags:   op.SnapshotNested | op.SnapshotCaptureOpenFiles,
		},
		&op.DirSnapshot{Head: h, Action: op.SnapshotRollback, Dir: dfs.RootInodeID, Name: "é", NewName: "undo", Flags: op.SnapshotPoint},
		&op.ECPolicy{Head: h, ECPolicyRecord: op.ECPolicyRecord{Codec: "rs", Data: 4, Parity: 2, CellSize: 1 << 16}},
		&op.ECPolicy{Head: h, ECPolicyRecord: op.ECPolicyRecord{ID: 64, State: dfs.ECRemoved}},
		&op.Create{Head: h, Parent: 200, Names: []string{"f"}, Owner: "u", Holder: "h", Flags: 1, BlockSize: 1 << 20, ECPolicy: 64, Key: []byte("wrapped")},
		newSetECPolicyOp(200, "RS-6-3-1024k"),
		&op.Upgrade{Action: op.UpgradeFinalize, Level: 2, Undo: "undo"},
		&op.ReserveBlocks{Head: h, Count: 4096},
		&op.CreateClosed{Block: dfs.Block{ID: 1 << 30, GenStamp: 1001, Length: 5}, Create: op.Create{
			Head: h, Parent: 200, Names: []string{"f"}, Owner: "u", Holder: "h", BlockSize: 1 << 20}},
		&op.AddBlock{Head: h, File: 5, Holder: "h", Previous: b, Pipeline: testPipeline},
		&op.UpdateBlocks{Head: h, File: 5, Holder: "h", Action: op.BlockPipeline, Old: 3, Block: b, Pipeline: testPipeline[1:]},
		&op.BeginRecovery{Head: h, File: 5, OldHolder: "h"},
		&op.CommitSync{Head: h, Block: b, GenStamp: 5, Length: 7, Close: true, Recovery: 5, Unproven: true},
		&op.AcceptLength{Head: h, Block: b.ID},
		&op.AddBlock{Head: h, File: 5, Holder: "h", Previous: b, Pipeline: testVolumes},
		&op.UpdateBlocks{Head: h, File: 5, Holder: "h", Action: op.BlockPipeline, Old: 3, Block: b, Pipeline: testVolumes},
		&op.AddBlock{Head: h, File: 5, Holder: "h", Previous: b, Pipeline: testIncarnations},
		&op.UpdateBlocks{Head: h, File: 5, Holder: "h", Action: op.BlockPipeline, Old: 3, Block: b, Pipeline: testIncarnations},
		&op.Append{Head: h, File: 5, Holder: "h", Machine: "m", Pipeline: testPipeline},
		&op.Truncate{Head: h, File: 1, Length: 5, Holder: "h", Machine: "m", Pipeline: testPipeline},
		&op.CommitSync{Head: h, Block: b, GenStamp: 5, Length: 7, Close: true, Recovery: 5, Unproven: true, Awaited: testIncarnations},
		&op.AcceptLength{Head: h, Block: b.ID, Recovery: 5},
		&op.Cluster{Head: h, Key: "k", Value: "v"},
		&op.DirSnapshot{Head: h, Action: op.SnapshotCreate, Dir: dfs.RootInodeID, Flags: op.SnapshotPoint | op.SnapshotInHistoryWindow},
		&op.Recall{
			Head:   h,
			TxID:   77,
			When:   1_700_000_000_000,
			Next:   16400,
			Until:  99,
			Quotas: []op.PreviousQuotas{{Inode: 16385, Limits: [7]int64{5, -1, 1 << 40, -1, -1, -1, -1}}},
			Versions: []op.VersionRecord{
				{Inode: 16399, Parent: 16385, Name: "é", Mode: 0o640, Owner: "u", Group: "g", Replication: 3, BlockSize: 1 << 20, Length: 5,
					ACL: []dfs.ACLEntry{{Type: 1, Perm: 5, Name: "ann"}}, XAttrs: []dfs.XAttr{{Name: "n", Value: []byte("v")}}, Blocks: []uint64{1 << 30}},
			},
		},
	}
}

func newMsgpackHandle() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{WriteExt: true}
	h.PositiveIntUnsigned = true
	return h
}

// reencodeWithMsgpackLibrary decodes and re-encodes a record with go-msgpack.
func reencodeWithMsgpackLibrary(t testing.TB, rec []byte) []byte {
	var v []any
	d := codec.NewDecoderBytes(rec, newMsgpackHandle())
	require.NoError(t, d.Decode(&v))
	require.Equal(t, len(rec), d.NumBytesRead())
	var out []byte
	require.NoError(t, codec.NewEncoderBytes(&out, newMsgpackHandle()).Encode(v))
	return out
}

func TestEveryOpRoundTripsAsMsgpack(t *testing.T) {
	seen := map[op.Kind]bool{}
	for _, o := range sampleOps() {
		seen[o.Kind()] = true
		rec := op.Encode(nil, o)
		back, err := op.Decode(rec)
		require.NoError(t, err, o.Kind())
		require.Equal(t, rec, op.Encode(nil, back))
		require.Equal(t, rec, reencodeWithMsgpackLibrary(t, rec), "%s: go-msgpack writes other bytes", o.Kind())
		if o.Kind() != op.KindConcat && o.Kind() != op.KindSetXAttr {
			require.Equal(t, o, back)
		}
		require.Equal(t, o.Kind(), back.Kind())
		_, err = json.Marshal(back)
		require.NoError(t, err)
		_, err = xml.Marshal(back)
		require.NoError(t, err)
	}
	for k := op.Kind(1); k < op.KindCount; k++ {
		require.Equal(t, seen[k], op.New(k) != nil, "kind %s", k)
		require.NotContains(t, k.String(), "(")
	}
}

func TestUnknownRecordsAreCorrupt(t *testing.T) {
	rec := op.Encode(nil, &op.NextStamp{})
	for name, bad := range map[string][]byte{
		"empty": {}, "no array": {1}, "unknown kind": {0x95, 77, 1, 0, 0xc0, 0}, "reserved kind": {0x95, byte(op.KindSymlink), 1, 0, 0xc0, 0},
		"newer version": {0x95, byte(op.KindNextStamp), 2, 0, 0xc0, 0}, "short": rec[:len(rec)-1], "long": append(bytes.Clone(rec), 0),
		"too many fields": {0x96, byte(op.KindNextStamp), 1, 0, 0xc0, 0, 0}, "huge array": {0xdd, 0xff, 0xff, 0xff, 0xff, 1, 1},
	} {
		s := New(Options{})
		before := s.Digest()
		_, err := s.Apply(1, bad)
		require.True(t, dfs.Is(err, dfs.Corrupt), "%s: %v", name, err)
		_, err = op.Decode(bad)
		require.True(t, dfs.Is(err, dfs.Corrupt), name)
		require.Equal(t, before, s.Digest())
	}
}

// FuzzApply applies arbitrary edit log records to a small namespace. No record may cause a panic or
// break an invariant, and a record that is accepted must be valid MessagePack.
func FuzzApply(f *testing.F) {
	for _, o := range sampleOps() {
		f.Add(op.Encode(nil, o))
	}
	f.Add(op.Encode(nil, &op.Create{Parent: 16386, Names: []string{"x", "y"}, Flags: 3, CreateParent: true, BlockSize: 1, Holder: "h"}))
	f.Add(op.Encode(nil, &op.Delete{Parent: 16385, Name: "a", Recursive: true}))
	f.Add(op.Encode(nil, &op.Rename{SrcParent: 16385, SrcName: "a", DstParent: 16387, DstName: "b", Legacy: true}))
	g := newTestNamespace(f)
	g.mkdir("/a/b")
	g.writeFile("/a/f", 3<<20)
	g.createOpenFile("/a/open", "h")
	addSampleParityGroup(g)
	for _, rec := range g.recs[len(g.recs)-4:] {
		f.Add(rec)
	}
	member := parityFixture{g}.fileBlocks("/g/f")[0].ID
	f.Add(op.Encode(nil, parityFixture{g}.newCommitParityGroupOp(4, g.s.ParityBlockID(member), parityFixture{g}.fileBlocks("/a/f")...)))
	f.Add(op.Encode(nil, &op.ParityGroup{Action: op.GroupDissolve, Parity: dfs.Block{ID: g.s.ParityBlockID(member)}}))
	f.Fuzz(func(t *testing.T, rec []byte) {
		h := newTestNamespace(t)
		h.mkdir("/a/b")
		h.writeFile("/a/f", 3<<20)
		h.createOpenFile("/a/open", "h")
		addSampleParityGroup(h)
		addSampleSnapshots(h)
		o, err := op.Decode(rec)
		_, aerr := h.s.Apply(99, rec)
		require.Equal(t, dfs.Is(err, dfs.Corrupt), err != nil)
		require.NoError(t, h.s.CheckInvariants())
		if err != nil {
			require.Error(t, aerr)
			return
		}
		again := op.Encode(nil, o)
		require.Equal(t, again, reencodeWithMsgpackLibrary(t, again))
	})
}

// FuzzSections decodes and loads fsimage sections that contain arbitrary bytes.
func FuzzSections(f *testing.F) {
	h := newTestNamespace(f)
	h.mkdir("/a/b")
	h.writeFile("/a/f", 70<<20)
	h.createOpenFile("/a/open", "h")
	h.mustApply(&op.SetXAttr{Target: h.inodeID("/a"), Flags: op.XAttrCreate, Name: "k", Value: []byte("v")})
	addSampleParityGroup(h)
	addSampleSnapshots(h)
	n := h.s.NewCheckpointView()
	img := saveToMemImage(f, n)
	for name, chunks := range img.chunks {
		for _, c := range chunks {
			f.Add(name, c)
		}
	}
	f.Fuzz(func(t *testing.T, name string, chunk []byte) {
		_ = DecodeImageSection(name, chunk, func(any) error { return nil })
		if img.chunks[name] == nil {
			return
		}
		corrupt := &memImage{names: img.names, chunks: map[string][][]byte{}}
		for k, v := range img.chunks {
			corrupt.chunks[k] = v
		}
		corrupt.chunks[name] = [][]byte{chunk}
		s := New(Options{})
		if err := s.Restore(corrupt); err != nil {
			require.True(t, dfs.Is(err, dfs.Corrupt), err)
			return
		}
		require.NoError(t, s.CheckInvariants())
	})
}

// Flipping any byte of any chunk must make the image fail to load.
func TestCorruptImagesAreRefused(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a/b")
	h.writeFile("/a/f", 3<<20)
	h.createOpenFile("/a/open", "h")
	addSampleParityGroup(h)
	addSampleSnapshots(h)
	n := h.s.NewCheckpointView()
	img := saveToMemImage(t, n)
	tried := 0
	for name, chunks := range img.chunks {
		for i, c := range chunks {
			for at := range c {
				bad := bytes.Clone(c)
				bad[at] ^= 1 << (at % 8)
				img.chunks[name][i] = bad
				s := New(Options{})
				err := s.Restore(img)
				tried++
				if err != nil {
					require.True(t, dfs.Is(err, dfs.Corrupt), err)
					continue
				}
				// Only corruption of the TxID or of unused strings may go undetected here; the
				// fsimage file's checksums catch it.
				require.Equal(t, h.s.Digest(), s.Digest(), "section %s, byte %d: damage was not seen", name, at)
				require.NoError(t, s.CheckInvariants())
			}
			img.chunks[name][i] = c
		}
	}
	t.Logf("%d corrupt images", tried)
	require.NoError(t, New(Options{}).Restore(img))
}
