package namespace

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

const rs32 = 2 // ID of the policy RS-3-2-1024k

func newAddECPolicyOp(codec string, dataUnits, parityUnits, cellSize int64) *op.ECPolicy {
	return &op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{Codec: codec, Data: dataUnits, Parity: parityUnits, CellSize: cellSize}}
}

func newECPolicyStateOp(id uint8, state dfs.ECState) *op.ECPolicy {
	return &op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{ID: id, State: state}}
}

func newSetECPolicyOp(dir dfs.InodeID, name string) *op.SetXAttr {
	o := &op.SetXAttr{Target: dir, Flags: op.XAttrCreate | op.XAttrReplace, Space: dfs.XAttrSystem, Name: inode.ECXAttr, Value: inode.EncodeECXAttr(name)}
	if name != dfs.ReplicationEC {
		o.Flags |= op.XAttrStriped
	}
	return o
}

func newStripedCreateOp(path string, policy uint8) *op.Create {
	names, _ := dfs.PathComponents(path)
	return &op.Create{Parent: dfs.RootInodeID, Names: names, Mode: 0o644, Owner: "u", Holder: "w", Machine: "host",
		Flags: protocol.CreateFlagCreate | protocol.CreateFlagOverwrite, CreateParent: true, Replication: 3, BlockSize: 4 << 20, ECPolicy: policy}
}

// writeStripedFile writes and closes a file with block groups of the given lengths.
func (tn *testNamespace) writeStripedFile(path string, policy uint8, lengths ...int64) dfs.InodeID {
	id := tn.mustApply(newStripedCreateOp(path, policy)).(*op.CreateResult).Status.ID
	var last dfs.Block
	for _, length := range lengths {
		last = tn.mustApply(&op.AddBlock{File: id, Holder: "w", Previous: last}).(*op.AddBlockResult).Block
		last.Length = length
	}
	tn.mustApply(&op.Close{File: id, Holder: "w", Last: last})
	return id
}

func (tn *testNamespace) fileStatus(path string) dfs.FileStatus {
	n, ok := tn.s.Inode(tn.inodeID(path))
	require.True(tn.t, ok, path)
	return tn.s.Status(&n)
}

func (tn *testNamespace) contentSummary(path string) dfs.ContentSummary {
	c, _ := tn.s.StartContentSummary(tn.inodeID(path))
	for !c.CountMoreInodes(tn.s, 100) {
	}
	return c.Sum
}

func buildGoldenStripedState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.writeFile("/plain", 5)
	h.mustApply(newAddECPolicyOp("rs", 4, 2, 64<<10))
	h.mustApply(newAddECPolicyOp("xor", 3, 1, 1<<10))
	h.mustApply(newECPolicyStateOp(64, dfs.ECEnabled))
	h.mustApply(newECPolicyStateOp(65, dfs.ECRemoved))
	h.mustApply(newECPolicyStateOp(1, dfs.ECDisabled))
	h.mkdir("/ec/copies")
	h.mustApply(newSetECPolicyOp(h.inodeID("/ec"), "XOR-2-1-1024k"))
	h.mustApply(newSetECPolicyOp(h.inodeID("/ec/copies"), dfs.ReplicationEC))
	h.mustApply(&op.SetAttr{Target: h.inodeID("/ec"), Mask: op.AttrDSQuota | op.AttrPolicy, DSQuota: 1 << 40, Policy: 12})
	h.mustApply(newStorageTypeQuotaOp(h.inodeID("/ec"), dfs.StorageSSD, 1<<40))
	h.writeStripedFile("/ec/one", rs32, 1)
	h.writeStripedFile("/ec/own", 64, 16<<20, 77)
	long := make([]int64, inode.MaxRecordBlocks+2)
	for i := range long {
		long[i] = int64(i + 1)
	}
	h.writeStripedFile("/ec/long", 4, long...)
	h.writeStripedFile("/ec/gone", rs32, 12<<20, 3)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/ec")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/ec"), Name: "s"})
	h.mustApply(&op.Delete{Parent: h.inodeID("/ec"), Name: "gone"})
	h.mustApply(&op.Concat{Target: h.inodeID("/ec/one"), Sources: []dfs.InodeID{h.writeStripedFile("/ec/part", rs32, 2)}})
	keyed := newStripedCreateOp("/ec/open", rs32)
	keyed.Key = []byte("wrapped")
	h.mustApply(&op.AddBlock{File: h.mustApply(keyed).(*op.CreateResult).Status.ID, Holder: "w"})
	return h
}

func TestGoldenImageWithStripedFiles(t *testing.T) {
	h := buildGoldenStripedState(t)
	checkGoldenLogReplay(t, goldenStriped, h)
	h.s = checkGoldenImageLoads(t, goldenStriped, h)
	for path, name := range map[string]string{"/plain": "", "/ec": "XOR-2-1-1024k", "/ec/copies": "", "/ec/own": "RS-4-2-64k",
		"/ec/.snapshot/s/gone": "RS-3-2-1024k"} {
		require.Equal(t, name, h.fileStatus(path).ECPolicy.String(), path)
	}
	for _, b := range h.s.Blocks(nil, h.inodeID("/ec/long"), 0, 1<<40) {
		require.True(t, b.ID.IsStriped())
	}
}

// A cluster without striped files writes only records and sections that older versions can read.
func TestFormatIsUnchangedWithoutErasureCoding(t *testing.T) {
	h := newTestNamespace(t)
	o := newSetECPolicyOp(dfs.RootInodeID, dfs.ReplicationEC) // every Hadoop job sets the EC policy "replication" on a directory
	h.mustApply(o)
	require.EqualValues(t, 1, op.RecordVersion(o))
	require.NotContains(t, saveToMemImage(t, h.s.NewCheckpointView()).names, SectionECPolicies)
	h.writeStripedFile("/f", rs32)
	require.Contains(t, saveToMemImage(t, h.s.NewCheckpointView()).names, SectionECPolicies, "an older program must refuse this image")
}

func TestBlockGroupIDAllocation(t *testing.T) {
	h := newTestNamespace(t)
	h.writeFile("/before", 1)
	groups := h.s.Blocks(nil, h.writeStripedFile("/f", rs32, 12<<20, 5), 0, 1<<40)
	after, _ := h.s.LastBlock(h.writeFile("/after", 1))
	first := groups[0].ID
	require.True(t, first.IsStriped())
	require.Zero(t, first.Index())
	require.Equal(t, []dfs.BlockID{first + 16, first.SequenceNumber() + 32}, []dfs.BlockID{groups[1].ID, after.ID})
	b, ok := h.s.Block(first)
	require.True(t, ok)
	require.Equal(t, []any{dfs.SystemECPolicy(rs32), int64(12 << 20), uint16(1)}, []any{b.EC, b.Length, b.Replication})
	for _, unknown := range []dfs.BlockID{first + 1, first.SequenceNumber(), after.ID | dfs.StripedBit} {
		_, ok := h.s.Block(unknown)
		require.False(t, ok, unknown)
	}
	_, err := h.apply(
		&op.ParityGroup{Action: op.GroupCommit, Data: 2, Parity: h.mustApply(&op.ParityGroup{Action: op.GroupAllocate}).(*protocol.GroupChange).Parity,
			Members: []protocol.ParityMember{{Block: groups[1].Block}}},
	)
	require.Error(t, err, "a block group joins no parity group")
	deleted := h.mustApply(&op.Delete{Parent: dfs.RootInodeID, Name: "f"}).(*op.DeleteResult)
	require.Equal(t, []dfs.Block{groups[0].Block, groups[1].Block}, deleted.Blocks)
}

func TestStripedFileSpaceIncludesParity(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/q")
	quota := func(bytes int64) {
		h.mustApply(&op.SetAttr{Target: h.inodeID("/q"), Mask: op.AttrDSQuota, DSQuota: bytes})
	}
	quota(5*4<<20 - 1)
	f := h.mustApply(newStripedCreateOp("/q/f", rs32)).(*op.CreateResult).Status.ID
	_, err := h.apply(&op.AddBlock{File: f, Holder: "w"})
	require.True(t, dfs.Is(err, dfs.DSQuotaExceeded), "k + m blocks must fit: %v", err)
	quota(5 * 4 << 20)
	b := h.mustApply(&op.AddBlock{File: f, Holder: "w"}).(*op.AddBlockResult).Block
	require.EqualValues(t, 5*4<<20, h.contentSummary("/q").Space)
	b.Length = 1
	h.mustApply(&op.Close{File: f, Holder: "w", Last: b})
	q, _ := h.s.Quota(h.inodeID("/q"))
	require.EqualValues(t, 3, q.DSUsed, "one byte and two of parity")

	h.writeStripedFile("/hadoop", rs32, 12<<20, 20_000_003-12<<20)
	require.EqualValues(t, 34_680_067, h.contentSummary("/hadoop").Space, "as Hadoop 3.4.3 counts this file")
}

func TestUnsupportedOpsOnStripedFiles(t *testing.T) {
	h := newTestNamespace(t)
	f := h.writeStripedFile("/f", rs32, 7)
	other := h.writeStripedFile("/other", 4, 7)
	replicated := h.writeFile("/plain", 7)
	open := h.mustApply(newStripedCreateOp("/open", rs32)).(*op.CreateResult).Status.ID
	long := h.mustApply(&op.AddBlock{File: open, Holder: "w"}).(*op.AddBlockResult).Block
	unit := long
	unit.ID++
	long.Length = 12<<20 + 1
	sized := func(size int64) op.Op {
		o := newStripedCreateOp("/f", rs32)
		o.BlockSize = size
		return o
	}
	for i, c := range []struct {
		o    op.Op
		text string
	}{
		{sized(1 << 19), "Specified block size (524288) is less than the cell size (1048576) of the erasure coding policy (ErasureCodingPolicy=[Name=RS-3-2-1024k, "},
		{sized(5 << 19), "is not a multiple of the cell size"},
		{sized(1 << 39), "is too large"},
		{newStripedCreateOp("/f", 64), "no erasure coding policy 64"},
		{newSetECPolicyOp(dfs.RootInodeID, "RS-1-1-1k"), "names no erasure coding policy"},
		{&op.Append{File: f, Holder: "w"}, "Append on EC file without new block is not supported"},
		{&op.Truncate{File: f, Holder: "w"}, "Cannot truncate file with striped block /f"},
		{&op.Concat{Target: f, Sources: []dfs.InodeID{other}}, "Source file /other and target file /f have different erasure coding policy"},
		{&op.Concat{Target: f, Sources: []dfs.InodeID{replicated}}, "different erasure coding policy"},
		{&op.SetAttr{Target: replicated, Mask: op.AttrReplication, Replication: inode.Striped | rs32}, "out of range"},
		{&op.Close{File: open, Holder: "w", Last: long}, "invalid length"},
		{&op.AddBlock{File: open, Holder: "w", Previous: long}, "invalid length"},
		{&op.CommitSync{Block: long, GenStamp: long.GenStamp, Length: long.Length}, "invalid generation stamp"},
		{&op.Close{File: open, Holder: "w", Last: unit}, "mismatching"},
		{newAddECPolicyOp("lrc", 3, 2, 1024), "Codec name lrc is not supported"},
		{newAddECPolicyOp("rs", 14, 3, 1024), "Number of data and parity blocks in an EC group 17 should not exceed maximum 16"},
		{newAddECPolicyOp("rs", 3, 0, 1024), "at least one"},
		{newAddECPolicyOp("xor", 3, 2, 1024), "one parity unit"},
		{newAddECPolicyOp("rs", 3, 2, 1000), "multiple of 1024"},
		{newECPolicyStateOp(1, dfs.ECRemoved), "System erasure coding policy RS-6-3-1024k cannot be removed"},
		{newECPolicyStateOp(64, dfs.ECEnabled), "no erasure coding policy 64"},
	} {
		before := h.s.Digest()
		_, err := h.apply(c.o)
		require.ErrorContains(t, err, c.text, i)
		require.Equal(t, before, h.s.Digest(), i)
	}
	require.False(t, h.mustApply(&op.SetAttr{Target: f, Mask: op.AttrReplication, Replication: 5}).(*op.SetAttrResult).OK)
	require.NoError(t, h.s.CheckInvariants())
}

func TestAddingUserDefinedECPolicies(t *testing.T) {
	h := newTestNamespace(t)
	id := func(o op.Op) uint8 { return h.mustApply(o).(*dfs.ECPolicy).ID }
	require.EqualValues(t, 1, id(newAddECPolicyOp("rs", 6, 3, 1<<20)), "it is built in")
	for i := range int64(64) {
		require.EqualValues(t, 64+i, id(newAddECPolicyOp("rs", 2, 2, (i+1)<<10)))
	}
	h.mustApply(newECPolicyStateOp(65, dfs.ECRemoved))
	require.EqualValues(t, 65, id(newAddECPolicyOp("rs", 2, 2, 2<<10)), "a removed policy keeps its id")
	_, err := h.apply(newAddECPolicyOp("rs", 2, 1, 1<<10))
	require.ErrorContains(t, err, "already reached the threshold, which is 127")
	require.Equal(t, h.s.tree.ECPolicies(), saveAndReloadImage(t, h.s).tree.ECPolicies())
}

func TestDirectoriesInheritECPolicies(t *testing.T) {
	h := newTestNamespace(t)
	h.mkdir("/a/b/c/d")
	h.writeFile("/a/b/plain", 1)
	show := func(dir string) (text string) {
		list, _ := h.s.ListDir(nil, h.inodeID(dir), "", 10)
		for _, e := range list {
			require.Equal(t, e.ECPolicy != nil, e.Flags&dfs.FlagErasureCoded != 0)
			require.Equal(t, h.fileStatus(dir+"/"+e.Name).ECPolicy, e.ECPolicy)
			text += fmt.Sprintf("%s:%s ", e.Name, e.ECPolicy)
		}
		return text
	}
	var before, after ListingPage
	h.s.ReadListingPage(&before, h.inodeID("/a/b"), "", 10)
	h.mustApply(newSetECPolicyOp(h.inodeID("/a"), "RS-3-2-1024k"))
	h.s.ReadListingPage(&after, h.inodeID("/a/b"), "", 10)
	require.NotEqual(t, before.version, after.version, "a new erasure coding policy must invalidate cached listings")
	require.Equal(t, "c:RS-3-2-1024k plain: ", show("/a/b"))

	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/a/b")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/a/b"), Name: "s"})
	h.mustApply(newSetECPolicyOp(h.inodeID("/a/b/c"), dfs.ReplicationEC))
	require.Equal(t, "c: plain: d: ", show("/a/b")+show("/a/b/c"))
	require.Equal(t, "d:RS-3-2-1024k ", show("/a/b/.snapshot/s/c"))
}

func TestStripedFilesIgnoreSomeStoragePolicies(t *testing.T) {
	h := newTestNamespace(t)
	f := h.writeStripedFile("/d/f", rs32, 10)
	b, _ := h.s.LastBlock(f)
	h.mustApply(newStorageTypeQuotaOp(h.inodeID("/d"), dfs.StorageDisk, 1<<30))
	for name, counts := range map[string]bool{"HOT": true, "COLD": true, "ALL_SSD": true, "ONE_SSD": false, "WARM": false, "RAID5": false} {
		p, _ := dfs.PolicyByName(name)
		h.mustApply(&op.SetAttr{Target: h.inodeID("/d"), Mask: op.AttrPolicy, Policy: p.ID})
		shown, effective := p.ID, p.ID
		if !counts {
			shown, effective = dfs.PolicyUnspecified, dfs.PolicyHot
		}
		info, _ := h.s.Block(b.ID)
		require.Equal(t, []uint8{shown, shown, effective}, []uint8{h.fileStatus("/d/f").StoragePolicy, info.Policy, h.s.EffectiveStoragePolicy(f)}, name)
		q, _ := h.s.storageTypeQuota(h.inodeID("/d"))
		require.EqualValues(t, 30*boolToInt(effective == dfs.PolicyHot), q.Used[inode.StorageTypeQuotaIndex(dfs.StorageDisk)], name)
	}
}

func TestInotifyEventForStripedFile(t *testing.T) {
	h := newTestNamespace(t)
	h.s.EnableEvents()
	h.mustApply(newStripedCreateOp("/f", rs32))
	list, err := DecodeEvents(h.s.AppendEvents(nil))
	require.NoError(t, err)
	require.Equal(t, []any{true, uint16(1)}, []any{list[0].ErasureCoded, list[0].Replication})
}

// DataNodes cannot copy part of a striped block group, so a rollback must never ask them to.
func TestRollbackNeverCopiesStripedBlockGroup(t *testing.T) {
	h := newTestNamespace(t)
	f := h.mustApply(newStripedCreateOp("/f", rs32)).(*op.CreateResult).Status.ID
	first := h.mustApply(&op.AddBlock{File: f, Holder: "w"}).(*op.AddBlockResult).Block
	first.Length = 12 << 20
	second := h.mustApply(&op.AddBlock{File: f, Holder: "w", Previous: first}).(*op.AddBlockResult).Block
	second.GenStamp, second.Length = h.mustApply(&op.NextStamp{}).(dfs.GenStamp), 3<<20
	h.mustApply(&op.UpdateBlocks{File: f, Holder: "w", Action: op.BlockPipeline, Block: second})
	h.createRestorePoint("half")
	second.Length = 7 << 20
	h.mustApply(&op.Close{File: f, Holder: "w", Last: second})
	back := h.rollback("half")
	require.Empty(t, back.Rollback.Copies)
	require.EqualValues(t, 12<<20, h.fileStatus("/f").Length)
	h.rollback(back.Name)
	require.EqualValues(t, 19<<20, h.fileStatus("/f").Length)
	require.NoError(t, h.s.CheckInvariants())
}

func TestSpaceOfStripedFilesInSnapshots(t *testing.T) {
	h := newTestNamespace(t)
	h.writeStripedFile("/d/f", rs32, 12<<20, 10)
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotAllow, Dir: h.inodeID("/d")})
	h.mustApply(&op.DirSnapshot{Action: op.SnapshotCreate, Dir: h.inodeID("/d"), Name: "s"})
	h.mustApply(&op.Delete{Parent: h.inodeID("/d"), Name: "f"})
	const space = 20<<20 + 30
	require.EqualValues(t, space, h.contentSummary("/d/.snapshot/s").Space)
	require.Equal(t, dfs.SnapshotUsage{Length: 12<<20 + 10, Files: 1, Space: space}, h.contentSummary("/d").Snapshot)
}
