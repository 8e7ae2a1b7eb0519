package namespace

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
)

// This file validates erasure coding policies and striped files, and reads and writes the fsimage
// section that lists the policies. No check depends on the configuration, because a replay under
// other settings must have the same result.

// maxECPolicyID is the highest erasure coding policy ID; HDFS stores IDs in a signed Java byte.
const maxECPolicyID = 127

func illegalArgumentError(format string, args ...any) error {
	return dfs.Errorf(dfs.IllegalArgument, format, args...)
}

// describeECPolicy formats an erasure coding policy as HDFS does.
func describeECPolicy(p *dfs.ECPolicy) string {
	return fmt.Sprintf("ErasureCodingPolicy=[Name=%s, Schema=[ECSchema=[Codec=%s, numDataUnits=%d, numParityUnits=%d]], CellSize=%d, Id=%d]",
		p.Name, p.Codec, p.Data, p.Parity, p.CellSize, p.ID)
}

// buildECPolicy validates an erasure coding policy record and returns the policy.
func buildECPolicy(r *op.ECPolicyRecord) (*dfs.ECPolicy, error) {
	switch {
	case r.Codec != dfs.CodecRS && r.Codec != dfs.CodecRSLegacy && r.Codec != dfs.CodecXOR:
		return nil, illegalArgumentError("Codec name %s is not supported", r.Codec)
	case r.Data < 1 || r.Parity < 1:
		return nil, illegalArgumentError("A policy needs at least one data unit and one parity unit, and this one has %d and %d", r.Data, r.Parity)
	case r.Data > dfs.MaxBlocksInGroup-r.Parity:
		return nil, illegalArgumentError(
			"Number of data and parity blocks in an EC group %d should not exceed maximum %d",
			r.Data+r.Parity,
			dfs.MaxBlocksInGroup,
		)
	case r.Codec == dfs.CodecXOR && r.Parity != 1:
		return nil, illegalArgumentError("Codec xor computes one parity unit and not %d: use codec rs", r.Parity)
	case r.CellSize < 1 || r.CellSize > math.MaxInt32 || r.CellSize%1024 != 0:
		return nil, illegalArgumentError("Cell size %d is not a positive multiple of 1024 bytes", r.CellSize)
	}
	p := &dfs.ECPolicy{ID: r.ID, Codec: strings.Clone(r.Codec), Data: int(r.Data), Parity: int(r.Parity), CellSize: int(r.CellSize)}
	p.Name = dfs.ECPolicyName(p.Codec, p.Data, p.Parity, p.CellSize)
	return p, nil
}

// validateECPolicyOp checks an op that adds or changes an erasure coding policy, and returns the
// resulting policy table entry.
func validateECPolicyOp(t *inode.Tree, o *op.ECPolicy) (row inode.ECPolicyEntry, err error) {
	if o.ID != 0 {
		row, _ = t.ECPolicies().ByID(o.ID)
		switch {
		case row.Policy == nil || o.State < dfs.ECDisabled || o.State > dfs.ECRemoved:
			return row, illegalArgumentError("There is no erasure coding policy %d, or no state %d", o.ID, uint8(o.State))
		case o.State == dfs.ECRemoved && o.ID < dfs.FirstUserECPolicy:
			return row, illegalArgumentError("System erasure coding policy %s cannot be removed", row.Policy.Name)
		}
		return inode.ECPolicyEntry{Policy: row.Policy, State: o.State}, nil
	}
	p, err := buildECPolicy(&o.ECPolicyRecord)
	if err != nil {
		return row, err
	}
	if old := t.ECPolicies().ByName([]byte(p.Name)); old != nil {
		row, _ = t.ECPolicies().ByID(old.ID)
		return row, nil
	}
	p.ID = dfs.FirstUserECPolicy
	if len(t.ECPolicies()) > 0 {
		p.ID = max(p.ID, t.ECPolicies()[len(t.ECPolicies())-1].Policy.ID+1)
	}
	if p.ID > maxECPolicyID {
		return row, illegalArgumentError(
			"Adding erasure coding policy failed because the number of policies stored in the system already reached the threshold, which is %d",
			maxECPolicyID,
		)
	}
	return inode.ECPolicyEntry{Policy: p, State: dfs.ECDisabled}, nil
}

// applyECPolicyOp adds an erasure coding policy or changes its state, and returns the policy.
func applyECPolicyOp(t *inode.Tree, o *op.ECPolicy) (any, error) {
	row, err := validateECPolicyOp(t, o)
	if err != nil {
		return nil, err
	}
	t.PutECPolicy(row)
	return row.Policy, nil
}

// validateNewFileRedundancy rejects a create whose replication is out of range or whose block size
// does not fit its erasure coding policy.
//
// HDFS accepts a block size that is not a multiple of the cell size, and its client then hangs at
// the end of the first block group.
func validateNewFileRedundancy(t *inode.Tree, o *op.Create) error {
	if o.ECPolicy == 0 {
		return validateReplicationFactor(o.Replication)
	}
	row, _ := t.ECPolicies().ByID(o.ECPolicy)
	p := row.Policy
	if p == nil {
		return illegalArgumentError("There is no erasure coding policy %d", o.ECPolicy)
	}
	switch cell := int64(p.CellSize); {
	case o.BlockSize < cell:
		return dfs.Errorf(
			dfs.Other,
			"Specified block size (%d) is less than the cell size (%d) of the erasure coding policy (%s).",
			o.BlockSize,
			cell,
			describeECPolicy(p),
		)
	case o.BlockSize%cell != 0:
		return dfs.Errorf(
			dfs.Other,
			"Specified block size (%d) is not a multiple of the cell size (%d) of the erasure coding policy (%s). Set dfs.blocksize to a multiple, such as %d.",
			o.BlockSize,
			cell,
			describeECPolicy(p),
			o.BlockSize/cell*cell,
		)
	case o.BlockSize*int64(p.Data) > inode.MaxBlockLength:
		return illegalArgumentError("block size %d is too large for %s: a block group holds less than 1 TiB of data", o.BlockSize, p.Name)
	}
	return nil
}

// validateReplicationFactor rejects a replication factor that is too large to store in an inode.
func validateReplicationFactor(replication uint16) error {
	if replication&inode.Striped != 0 {
		return illegalArgumentError("replication %d is out of range", replication)
	}
	return nil
}

// assignNewFileRedundancy returns the replication factor or erasure coding policy to store in a new
// file's inode. If it is a policy, the policy is marked as used.
func assignNewFileRedundancy(t *inode.Tree, o *op.Create) inode.Redundancy {
	if o.ECPolicy == 0 {
		return o.Replication
	}
	t.MarkECPolicyUsed(o.ECPolicy)
	return inode.Striped | inode.Redundancy(o.ECPolicy)
}

// ecPolicyFromSetXAttrOp returns the erasure coding policy that an xattr op sets, or nil if
// unknown.
func ecPolicyFromSetXAttrOp(t *inode.Tree, o *op.SetXAttr) *dfs.ECPolicy {
	return t.ECPolicies().ByName(inode.ECPolicyNameInXAttrs([]dfs.XAttr{{Space: o.Space, Name: o.Name, Value: o.Value}}))
}

// ErrStripedAppend returns the error for an attempt to append to a striped file's last block group.
func ErrStripedAppend() error {
	return dfs.Errorf(dfs.Unsupported, "Append on EC file without new block is not supported. Use NEW_BLOCK create flag while appending file.")
}

// EffectiveECPolicyName returns the name of the erasure coding policy for new files in a directory,
// possibly dfs.ReplicationEC, or nil if none is set. The directory may be in a snapshot.
func (s *State) EffectiveECPolicyName(dir dfs.InodeID) []byte {
	if !dir.InSnapshot() {
		return s.tree.InheritedECPolicyName(s.tree.SlotByID(uint64(dir)))
	}
	x, ok := s.history.lookupSnapshotInodeByID(dir)
	if !ok || x.snapshot == nil {
		return nil
	}
	h := s.history.inheritInSnapshot(x)
	if h.ecPolicy != nil {
		return h.ecPolicy
	}
	return s.tree.InheritedECPolicyName(s.tree.InodeAt(s.tree.SlotByID(h.top)).Parent())
}

// writeECPolicies writes the erasure coding policies as an fsimage section.
func writeECPolicies(rows inode.ECPolicyTable, emit op.ChunkEmitter) error {
	k := op.ChunkWriter{Emit: emit}
	for _, row := range rows {
		p := row.Policy
		r := op.ECPolicyRecord{ID: p.ID, State: row.State}
		if p.ID >= dfs.FirstUserECPolicy {
			r.Codec = p.Codec
			r.Data = int64(p.Data)
			r.Parity = int64(p.Parity)
			r.CellSize = int64(p.CellSize)
		}
		k.Coder.EncodeOrExpectArrayLen(op.ECPolicyFieldCount)
		r.EncodeOrDecode(&k.Coder)
		k.EndRecord()
	}
	k.Flush()
	return k.Err
}

// decodeECPolicyRecord decodes one erasure coding policy from an fsimage.
func decodeECPolicyRecord(c *op.Coder) *op.ECPolicyRecord {
	r := new(op.ECPolicyRecord)
	c.EncodeOrExpectArrayLen(op.ECPolicyFieldCount)
	r.EncodeOrDecode(c)
	return r
}

// loadECPolicyFromImage validates an fsimage's erasure coding policy and adds it to the tree.
func loadECPolicyFromImage(t *inode.Tree, r *op.ECPolicyRecord) error {
	p, highest := dfs.SystemECPolicy(r.ID), dfs.ECEnabled
	if r.ID >= dfs.FirstUserECPolicy && r.ID <= maxECPolicyID && r.State != 0 {
		p, _ = buildECPolicy(r)
		if p != nil && t.ECPolicies().ByName([]byte(p.Name)) != nil {
			p = nil
		}
		highest = dfs.ECRemoved
	}
	if p == nil || r.State > highest || len(t.ECPolicies()) > 0 && t.ECPolicies()[len(t.ECPolicies())-1].Policy.ID >= r.ID {
		return inode.CorruptImageError("erasure coding policy %d is invalid, or out of order", r.ID)
	}
	t.PutECPolicy(inode.ECPolicyEntry{Policy: p, State: r.State})
	return nil
}

// ECPolicyState returns an erasure coding policy's state, such as enabled. Until its state is first
// set, a policy is enabled only if its name is defaultName.
func (s *State) ECPolicyState(p *dfs.ECPolicy, defaultName string) dfs.ECState {
	row, _ := s.tree.ECPolicies().ByID(p.ID)
	if p.Name == defaultName {
		return cmp.Or(row.State, dfs.ECEnabled)
	}
	return cmp.Or(row.State, dfs.ECDisabled)
}

// ECPolicies returns the erasure coding policies that were used or changed. The list is read-only.
func (s *State) ECPolicies() inode.ECPolicyTable { return s.tree.ECPolicies() }
