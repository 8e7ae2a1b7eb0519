package namespace

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

func newStorageTypeQuotaOp(dir dfs.InodeID, t dfs.StorageType, limit int64) *op.SetAttr {
	return &op.SetAttr{Target: dir, Mask: op.AttrTypeQuota, DSQuota: limit, QuotaType: uint8(t)}
}

func buildGoldenTypeQuotaState(t *testing.T) *testNamespace {
	h := newTestNamespace(t)
	h.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"hot", "fast", "deep"}, Mode: 0o755, Owner: "u", CreateParent: true})
	hot, fast := h.inodeID("/hot"), h.inodeID("/hot/fast")
	h.mustApply(&op.SetAttr{Target: hot, Mask: op.AttrPolicy, Policy: dfs.PolicyHot})
	h.mustApply(&op.SetAttr{Target: fast, Mask: op.AttrPolicy, Policy: 10})
	h.mustApply(newStorageTypeQuotaOp(hot, dfs.StorageDisk, 1<<40))
	h.writeFile("/hot/f", 3<<20)
	h.writeFile("/hot/fast/g", 2<<20+5)
	h.mustApply(newStorageTypeQuotaOp(fast, dfs.StorageSSD, 5<<20))
	h.mustApply(newStorageTypeQuotaOp(fast, dfs.StorageNVDIMM, 0))
	h.mustApply(newStorageTypeQuotaOp(h.inodeID("/hot/fast/deep"), dfs.StorageArchive, 7))
	h.mustApply(
		&op.SetAttr{Target: h.writeFile("/hot/fast/deep/cold", 10), Mask: op.AttrPolicy, Policy: 2},
	) // the policy change makes the file exceed a type quota
	h.mustApply(&op.SetAttr{Target: h.inodeID("/hot/f"), Mask: op.AttrReplication, Replication: 9})
	_, err := h.apply(&op.SetAttr{Target: h.inodeID("/hot/fast/deep/cold"), Mask: op.AttrReplication, Replication: 9})
	require.True(t, dfs.Is(err, dfs.TypeQuotaExceeded), "%v", err)
	h.recs = h.recs[:len(h.recs)-1] // the golden log must not contain failed ops
	h.mustApply(newStorageTypeQuotaOp(fast, dfs.StorageNVDIMM, -1))
	h.mustApply(&op.AddBlock{File: h.createOpenFile("/hot/fast/open", "h"), Holder: "h"})
	return h
}

func TestGoldenImageWithStorageTypeQuotas(t *testing.T) {
	h := buildGoldenTypeQuotaState(t)
	s := checkGoldenImageLoads(t, goldenTypes, h)
	q, ok := s.storageTypeQuota(h.inodeID("/hot/fast"))
	require.True(t, ok)
	require.Equal(t, inode.TypeQuota{Limit: dfs.TypeSpace{5 << 20, -1, -1, -1, -1}, Used: dfs.TypeSpace{3<<20 + 5, 2 * (3<<20 + 5), 30}}, q)
}

// An image whose quota usage does not match its files is rejected.
func TestTypeQuotaUsageInImageIsVerified(t *testing.T) {
	good := buildGoldenTypeQuotaState(t)
	fast, file := uint64(good.inodeID("/hot/fast")), uint64(good.inodeID("/hot/f"))
	for name, corrupt := range map[string]func(*inode.TypeQuotaRecord){
		"other use":        func(r *inode.TypeQuotaRecord) { r.Types[0].Used++ },
		"no use":           func(r *inode.TypeQuotaRecord) { r.Types = r.Types[:1] },
		"no limit":         func(r *inode.TypeQuotaRecord) { r.Types[0].Limit = -1 },
		"limit below none": func(r *inode.TypeQuotaRecord) { r.Types[0].Limit = -2 },
		"memory":           func(r *inode.TypeQuotaRecord) { r.Types[0].Type = uint8(dfs.StorageRAMDisk) },
		"no medium":        func(r *inode.TypeQuotaRecord) { r.Types[0].Type = 0 },
		"twice":            func(r *inode.TypeQuotaRecord) { r.Types[1].Type = r.Types[0].Type },
		"nothing of it": func(r *inode.TypeQuotaRecord) {
			r.Types = append(r.Types, inode.TypeQuotaEntry{Type: uint8(dfs.StorageNVDIMM), Limit: -1})
		},
		"a file's":           func(r *inode.TypeQuotaRecord) { r.Inode = file },
		"of nothing":         func(r *inode.TypeQuotaRecord) { r.Inode = 1 << 40 },
		"of a directory's 2": func(r *inode.TypeQuotaRecord) { r.Inode = uint64(good.inodeID("/hot")) },
	} {
		h := buildGoldenTypeQuotaState(t)
		snap := h.s.NewCheckpointView()
		img := saveToMemImage(t, snap)
		h.s.ReleaseCheckpointView(snap)
		var c op.Coder
		changed := false
		require.NoError(t, DecodeImageSection(SectionTypeQuotas, img.chunks[SectionTypeQuotas][0], func(r any) error {
			rec := r.(*inode.TypeQuotaRecord)
			if rec.Inode == fast {
				corrupt(rec)
				changed = true
			}
			rec.EncodeOrDecode(&c)
			return nil
		}))
		require.True(t, changed)
		img.chunks[SectionTypeQuotas] = [][]byte{c.Data}
		err := New(Options{}).Restore(img)
		require.True(t, dfs.Is(err, dfs.Corrupt), "%s: %v", name, err)
		require.ErrorContains(t, err, "quota by storage type of inode", name)
	}
	// An fsimage without its storage type quota section fails the digest check.
	snap := good.s.NewCheckpointView()
	img := saveToMemImage(t, snap)
	good.s.ReleaseCheckpointView(snap)
	delete(img.chunks, SectionTypeQuotas)
	require.ErrorContains(t, New(Options{}).Restore(img), "digest")
}

// Older releases must reject storage type quota ops, so these use a new record version. A record
// whose version does not match its attribute mask is rejected too.
func TestTypeQuotaOpsUseNewRecordVersion(t *testing.T) {
	for _, o := range []*op.SetAttr{newStorageTypeQuotaOp(dfs.RootInodeID, dfs.StorageSSD, 5), {Target: dfs.RootInodeID, Mask: op.AttrDSQuota, DSQuota: 5}} {
		rec := op.Encode(nil, o)
		at := 4 // offset of the record version, after the array header and op kind
		require.Equal(t, byte(op.KindSetAttr), rec[at-1])
		require.Equal(t, op.RecordVersion(o), rec[at])
		for version := range byte(5) {
			rec[at] = version
			_, err := op.Decode(rec)
			require.Equal(t, version != op.RecordVersion(o), dfs.Is(err, dfs.Corrupt), "version %d: %v", version, err)
		}
	}
	other := op.Encode(nil, &op.NextStamp{})
	other[2] = 2
	_, err := op.Decode(other)
	require.ErrorContains(t, err, "unsupported version 2 of op NextStamp")
}

// When a tree is deleted incrementally, its quotas are removed immediately and its ancestors stop
// counting it.
func TestDeleteRemovesTypeQuotasImmediately(t *testing.T) {
	h := newTestNamespace(t)
	h.mustApply(&op.Mkdirs{Parent: dfs.RootInodeID, Names: []string{"top", "big", "in"}, Mode: 0o755, Owner: "u", CreateParent: true})
	top, big := h.inodeID("/top"), h.inodeID("/top/big")
	h.mustApply(&op.SetAttr{Target: top, Mask: op.AttrPolicy, Policy: 12})
	for _, dir := range []dfs.InodeID{top, big, h.inodeID("/top/big/in")} {
		h.mustApply(newStorageTypeQuotaOp(dir, dfs.StorageSSD, 1<<40))
	}
	h.writeFile("/top/big/in/f", 5)
	for i := range maxInodesFreedPerOp + 1 {
		h.createOpenFile(fmt.Sprintf("/top/big/%d", i), "h")
	}
	q, _ := h.s.storageTypeQuota(top)
	require.EqualValues(t, 15, q.Used[0])
	require.True(t, h.mustApply(&op.Delete{Parent: top, Name: "big", Recursive: true}).(*op.DeleteResult).Pending)
	require.NoError(t, h.s.CheckInvariants())
	q, _ = h.s.storageTypeQuota(top)
	require.Zero(t, q.Used)
	typed := 0
	for i := range h.s.tree.AllInodeSlots() {
		if _, ok := h.s.tree.StorageTypeQuota(h.s.tree.InodeAt(i).ID()); ok {
			typed++
		}
	}
	require.Equal(t, 1, typed)
	saveAndReloadImage(t, h.s)
	for h.mustApply(&op.Delete{Reap: 1000}).(*op.DeleteResult).Pending {
		require.NoError(t, h.s.CheckInvariants())
	}
	h.replayAndCompareDigest()
}

// Replicas are assigned to a policy's storage types by HDFS's rule.
func TestStorageTypeUsageFollowsReplication(t *testing.T) {
	for _, c := range []struct {
		policy uint8
		copies uint16
		want   dfs.TypeSpace // usage of SSD, DISK, ARCHIVE, PROVIDED and NVDIMM
	}{
		{0, 3, dfs.TypeSpace{}}, {99, 3, dfs.TypeSpace{}}, {7, 0, dfs.TypeSpace{}},
		{7, 3, dfs.TypeSpace{1: 30}}, {36, 3, dfs.TypeSpace{1: 30}},
		{10, 1, dfs.TypeSpace{0: 10}}, {10, 4, dfs.TypeSpace{10, 30}},
		{5, 1, dfs.TypeSpace{1: 10}}, {5, 3, dfs.TypeSpace{0, 10, 20}},
		{1, 2, dfs.TypeSpace{1: 10, 3: 10}}, {2, 2, dfs.TypeSpace{2: 20}}, {12, 32767, dfs.TypeSpace{327670}},
		{14, 2, dfs.TypeSpace{4: 20}}, {15, 1, dfs.TypeSpace{1: 10}}, {15, 3, dfs.TypeSpace{1: 30}},
	} {
		var got dfs.TypeSpace
		inode.AddFileStorageTypeUsage(&got, c.policy, 10, c.copies)
		require.Equal(t, c.want, got, "policy %d, %d replicas", c.policy, c.copies)
	}
}
