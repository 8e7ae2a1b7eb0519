package inode

import (
	"cmp"
	"encoding/binary"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// A striped file stores its erasure coding policy in place of the replication factor, so no extra
// field is needed anywhere. Each block group is one Block, whose length counts only data.

// Redundancy encodes a file's replication factor, or the Striped bit plus its EC policy ID.
type Redundancy = uint16

// Striped is the bit of a Redundancy that marks a striped file. No replication factor is so high.
const Striped Redundancy = 1 << 15

// ECXAttr is the name of the system xattr that holds a directory's erasure coding policy.
const ECXAttr = "hdfs.erasurecoding.policy"

// EncodeECXAttr encodes an EC policy name as an xattr value: a four-byte length, then the name.
func EncodeECXAttr(name string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(name))), name...)
}

// ECPolicyNameInXAttrs returns the erasure coding policy name stored in a directory's xattrs, or
// nil. The result shares memory with the xattr's value.
func ECPolicyNameInXAttrs(list []dfs.XAttr) []byte {
	for i := range list {
		if x := &list[i]; x.Space == dfs.XAttrSystem && x.Name == ECXAttr && len(x.Value) > 4 {
			return x.Value[4:]
		}
	}
	return nil
}

// ECPolicyEntry is an erasure coding policy that the cluster has used, added, enabled or disabled.
type ECPolicyEntry struct {
	Policy *dfs.ECPolicy
	State  dfs.ECState // 0 for a built-in policy that was never enabled or disabled
}

// hash returns the erasure coding policy's contribution to the namespace digest.
func (e ECPolicyEntry) hash() SetHash {
	p := e.Policy
	return HashRecordForDigest(tagECPolicy, uint64(p.ID), HashString(p.Codec),
		uint64(p.Data), uint64(p.Parity), uint64(p.CellSize), uint64(e.State))
}

// ECPolicyTable lists policies, sorted by ID. Entries are never removed, and the slice is replaced
// rather than modified because checkpoint views share it. It includes every policy in use, so an
// empty table means that nothing is striped.
type ECPolicyTable []ECPolicyEntry

// ByID returns the erasure coding policy with the given ID. If the table lacks it, the entry holds
// the built-in policy with that ID, or a nil Policy.
func (t ECPolicyTable) ByID(id uint8) (row ECPolicyEntry, found bool) {
	for _, row := range t {
		if row.Policy.ID == id {
			return row, true
		}
	}
	return ECPolicyEntry{Policy: dfs.SystemECPolicy(id)}, false
}

// ByName returns the named erasure coding policy, from the table or the built-in ones, or nil.
func (t ECPolicyTable) ByName(name []byte) *dfs.ECPolicy {
	for _, row := range t {
		if row.Policy.Name == string(name) {
			return row.Policy
		}
	}
	for i := range dfs.SystemECPolicies {
		if p := &dfs.SystemECPolicies[i]; p.Name == string(name) {
			return p
		}
	}
	return nil
}

// PolicyForRedundancy returns a file's erasure coding policy, or nil if the file is replicated.
func (t ECPolicyTable) PolicyForRedundancy(r Redundancy) *dfs.ECPolicy {
	if r&Striped == 0 {
		return nil
	}
	row, _ := t.ByID(uint8(r))
	return row.Policy
}

// isValidRedundancy reports whether r is a replication factor or a known erasure coding policy.
func (t ECPolicyTable) isValidRedundancy(r Redundancy) bool {
	if r&Striped == 0 {
		return true
	}
	_, found := t.ByID(uint8(r))
	return found && r == Striped|Redundancy(uint8(r))
}

// PutECPolicy adds an erasure coding policy to the table, or replaces its entry.
func (tr *Tree) PutECPolicy(row ECPolicyEntry) {
	list := slices.Clone(tr.ec)
	at := 0
	for at < len(list) && list[at].Policy.ID < row.Policy.ID {
		at++
	}

	if at < len(list) && list[at].Policy.ID == row.Policy.ID {
		tr.sum.Sub(list[at].hash())
	} else {
		list = append(list, row)
		copy(list[at+1:], list[at:])
	}

	list[at] = row
	tr.ec = list
	tr.sum.Add(row.hash())
}

// MarkECPolicyUsed adds a built-in erasure coding policy to the table if it is not yet there.
func (tr *Tree) MarkECPolicyUsed(id uint8) {
	if row, found := tr.ec.ByID(id); !found {
		tr.PutECPolicy(row)
	}
}

// InheritedECPolicyName returns the EC policy name set on dir or its nearest ancestor, or nil.
func (tr *Tree) InheritedECPolicyName(dir uint32) []byte {
	dir = tr.findNearest(dir, markECPolicy)
	if dir == 0 {
		return nil
	}
	return ECPolicyNameInXAttrs(tr.XAttrs(tr.inodes.At(dir).id))
}

// EffectiveECPolicy returns the policy that new files in dir get, or nil if they are replicated.
func (tr *Tree) EffectiveECPolicy(dir uint32) *dfs.ECPolicy {
	if len(tr.ec) == 0 {
		return nil
	}
	return tr.ec.ByName(tr.InheritedECPolicyName(dir))
}

// AddECPolicyToFileStatus sets the erasure coding policy in the status of the given inode.
// inherited is the policy of the inode's parent, which applies to a directory that has none of its
// own.
func (tr *Tree) AddECPolicyToFileStatus(status *dfs.FileStatus, slot uint32, inherited *dfs.ECPolicy) {
	switch in := tr.inodes.At(slot); {
	case in.IsFile():
		SetFileStatusECPolicy(status, tr.ec.PolicyForRedundancy(in.Redundancy()))
	case in.HasFlag(FlagXAttr):
		SetFileStatusECPolicy(status, tr.EffectiveECPolicy(slot))
	default:
		SetFileStatusECPolicy(status, inherited)
	}
}

// SetFileStatusECPolicy marks status as erasure coded with policy, unless that is nil.
// status.StoragePolicy must already be set, because it is replaced if a striped file cannot use it.
func SetFileStatusECPolicy(status *dfs.FileStatus, policy *dfs.ECPolicy) {
	if policy == nil {
		return
	}
	status.ECPolicy = policy
	status.Flags |= dfs.FlagErasureCoded
	if status.Type == dfs.TypeFile {
		status.StoragePolicy = ApplicableStoragePolicy(status.StoragePolicy, Striped)
	}
}

// Storage policies that, like dfs.PolicyHot, put all replicas on one storage type.
const (
	policyCold   = 2
	policyAllSSD = 12
)

// ApplicableStoragePolicy returns the storage policy that applies to a file. As in HDFS, a striped
// file ignores all but HOT, COLD and ALL_SSD, which also keeps its internal blocks out of RAID-5
// parity groups.
func ApplicableStoragePolicy(policy uint8, r Redundancy) uint8 {
	if r&Striped != 0 && policy != dfs.PolicyHot && policy != policyCold && policy != policyAllSSD {
		return dfs.PolicyUnspecified
	}
	return policy
}

// policyAndReplicationForQuota returns the storage policy and number of copies by which a file
// counts toward storage type quotas.
func policyAndReplicationForQuota(policy uint8, r Redundancy) (uint8, uint16) {
	if r&Striped == 0 || policy == dfs.PolicyUnspecified {
		return policy, r
	}
	return cmp.Or(ApplicableStoragePolicy(policy, r), dfs.PolicyHot), 1
}

// BlockBytesIncludingParity returns the disk space for one copy of a block with length bytes of
// data. That is length itself for a replicated file, and length plus the parity for a striped one.
func (tr *Tree) BlockBytesIncludingParity(in *Inode, length int64) int64 {
	if in.IsStriped() {
		return tr.ec.PolicyForRedundancy(in.Redundancy()).SpaceConsumed(length)
	}
	return length
}

// UnderConstructionBlockQuotaBytes returns the space charged for a block under construction: its
// full size, because the writer may fill it without another RPC.
func (tr *Tree) UnderConstructionBlockQuotaBytes(in *Inode) int64 {
	if in.IsStriped() {
		return in.BlockSize() * int64(tr.ec.PolicyForRedundancy(in.Redundancy()).TotalUnits())
	}
	return in.BlockSize()
}

// IsValidBlockLength reports whether a block of the file can have the given length.
func (tr *Tree) IsValidBlockLength(in *Inode, length int64) bool {
	if in.IsStriped() {
		return length >= 0 && length <= in.BlockSize()*int64(tr.ec.PolicyForRedundancy(in.Redundancy()).Data)
	}
	return length >= 0 && length <= MaxBlockLength
}

// stripedFileQuotaBytes returns a striped file's quota usage, including parity. It visits every
// block group, because the parity size depends on each group's length.
func (tr *Tree) stripedFileQuotaBytes(fileSlot uint32) (bytes int64) {
	in := tr.inodes.At(fileSlot)
	policy := tr.ec.PolicyForRedundancy(in.Redundancy())
	tr.WalkBlocks(fileSlot, func(ref uint32) bool {
		if b := tr.BlockAt(ref); b.State() < protocol.BlockCommitted {
			bytes += tr.UnderConstructionBlockQuotaBytes(in)
		} else {
			bytes += policy.SpaceConsumed(b.Size())
		}
		return true
	})
	return bytes
}

// AllocBlockID allocates the ID of a file's next block. For a striped file, it also reserves the
// following IDs for the block group's internal blocks.
func (tr *Tree) AllocBlockID(in *Inode) dfs.BlockID {
	if !in.IsStriped() {
		return tr.NewContiguousBlockID()
	}
	first := (tr.counters.NextBlock + dfs.MaxBlocksInGroup - 1) &^ (dfs.MaxBlocksInGroup - 1)
	tr.counters.NextBlock = first + dfs.MaxBlocksInGroup
	return dfs.StripedBit | dfs.BlockID(first)
}

// LookupBlockRef returns a reference to the block with the given ID, or 0. A striped block group is
// found only by the ID of its first internal block.
func (tr *Tree) LookupBlockRef(id dfs.BlockID) uint32 {
	if ref := tr.byBlock.Get(uint64(id.SequenceNumber())); ref != 0 && tr.BlockAt(ref).PublicID() == id {
		return ref
	}
	return 0
}

// ECPolicies returns the erasure coding policies that the cluster has ever used, added, enabled or
// disabled. The caller must not modify the list.
func (tr *Tree) ECPolicies() ECPolicyTable { return tr.ec }
