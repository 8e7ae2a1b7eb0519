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
	return fmt.Sprintf("ErasureCodingPolicy=[Name=%s, "+
		"Schema=[ECSchema=[Codec=%s, numDataUnits=%d, numParityUnits=%d]], CellSize=%d, Id=%d]",
		p.Name, p.Codec, p.Data, p.Parity, p.CellSize, p.ID)
}

// buildECPolicy validates an erasure coding policy record and returns the policy.
func buildECPolicy(record *op.ECPolicyRecord) (*dfs.ECPolicy, error) {
	switch {
	case record.Codec != dfs.CodecRS && record.Codec != dfs.CodecRSLegacy && record.Codec != dfs.CodecXOR:
		return nil, illegalArgumentError("Codec name %s is not supported", record.Codec)
	case record.Data < 1 || record.Parity < 1:
		return nil, illegalArgumentError(
			"A policy needs at least one data unit and one parity unit, and this one has %d and %d",
			record.Data, record.Parity)
	case record.Data > dfs.MaxBlocksInGroup-record.Parity:
		return nil, illegalArgumentError(
			"Number of data and parity blocks in an EC group %d should not exceed maximum %d",
			record.Data+record.Parity, dfs.MaxBlocksInGroup)
	case record.Codec == dfs.CodecXOR && record.Parity != 1:
		return nil, illegalArgumentError(
			"Codec xor computes one parity unit and not %d: use codec rs", record.Parity)
	case record.CellSize < 1 || record.CellSize > math.MaxInt32 || record.CellSize%1024 != 0:
		return nil, illegalArgumentError(
			"Cell size %d is not a positive multiple of 1024 bytes", record.CellSize)
	}

	policy := &dfs.ECPolicy{
		ID:       record.ID,
		Codec:    strings.Clone(record.Codec),
		Data:     int(record.Data),
		Parity:   int(record.Parity),
		CellSize: int(record.CellSize),
	}
	policy.Name = dfs.ECPolicyName(policy.Codec, policy.Data, policy.Parity, policy.CellSize)
	return policy, nil
}

// validateECPolicyOp checks an op that adds or changes an erasure coding policy, and returns the
// resulting policy table entry.
func validateECPolicyOp(tree *inode.Tree, edit *op.ECPolicy) (row inode.ECPolicyEntry, err error) {
	if edit.ID != 0 {
		row, _ = tree.ECPolicies().ByID(edit.ID)
		switch {
		case row.Policy == nil || edit.State < dfs.ECDisabled || edit.State > dfs.ECRemoved:
			return row, illegalArgumentError("There is no erasure coding policy %d, or no state %d",
				edit.ID, uint8(edit.State))
		case edit.State == dfs.ECRemoved && edit.ID < dfs.FirstUserECPolicy:
			return row, illegalArgumentError("System erasure coding policy %s cannot be removed",
				row.Policy.Name)
		}
		return inode.ECPolicyEntry{Policy: row.Policy, State: edit.State}, nil
	}

	// An op without an ID adds a policy, unless one with the same name exists.
	policy, err := buildECPolicy(&edit.ECPolicyRecord)
	if err != nil {
		return row, err
	}
	if old := tree.ECPolicies().ByName([]byte(policy.Name)); old != nil {
		row, _ = tree.ECPolicies().ByID(old.ID)
		return row, nil
	}

	policy.ID = dfs.FirstUserECPolicy
	if len(tree.ECPolicies()) > 0 {
		policy.ID = max(policy.ID, tree.ECPolicies()[len(tree.ECPolicies())-1].Policy.ID+1)
	}
	if policy.ID > maxECPolicyID {
		return row, illegalArgumentError("Adding erasure coding policy failed because the number of "+
			"policies stored in the system already reached the threshold, which is %d", maxECPolicyID)
	}
	return inode.ECPolicyEntry{Policy: policy, State: dfs.ECDisabled}, nil
}

// applyECPolicyOp adds an erasure coding policy or changes its state, and returns the policy.
func applyECPolicyOp(tree *inode.Tree, edit *op.ECPolicy) (any, error) {
	row, err := validateECPolicyOp(tree, edit)
	if err != nil {
		return nil, err
	}
	tree.PutECPolicy(row)
	return row.Policy, nil
}

// validateNewFileRedundancy rejects a create whose replication is out of range or whose block size
// does not fit its erasure coding policy.
//
// HDFS accepts a block size that is not a multiple of the cell size, and its client then hangs at
// the end of the first block group.
func validateNewFileRedundancy(tree *inode.Tree, edit *op.Create) error {
	if edit.ECPolicy == 0 {
		return validateReplicationFactor(edit.Replication)
	}

	row, _ := tree.ECPolicies().ByID(edit.ECPolicy)
	policy := row.Policy
	if policy == nil {
		return illegalArgumentError("There is no erasure coding policy %d", edit.ECPolicy)
	}

	switch cell := int64(policy.CellSize); {
	case edit.BlockSize < cell:
		return dfs.Errorf(dfs.Other,
			"Specified block size (%d) is less than the cell size (%d) of the erasure coding policy (%s).",
			edit.BlockSize, cell, describeECPolicy(policy))
	case edit.BlockSize%cell != 0:
		return dfs.Errorf(dfs.Other,
			"Specified block size (%d) is not a multiple of the cell size (%d) "+
				"of the erasure coding policy (%s). Set dfs.blocksize to a multiple, such as %d.",
			edit.BlockSize, cell, describeECPolicy(policy), edit.BlockSize/cell*cell)
	case edit.BlockSize*int64(policy.Data) > inode.MaxBlockLength:
		return illegalArgumentError(
			"block size %d is too large for %s: a block group holds less than 1 TiB of data",
			edit.BlockSize, policy.Name)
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
func assignNewFileRedundancy(tree *inode.Tree, edit *op.Create) inode.Redundancy {
	if edit.ECPolicy == 0 {
		return edit.Replication
	}
	tree.MarkECPolicyUsed(edit.ECPolicy)
	return inode.Striped | inode.Redundancy(edit.ECPolicy)
}

// ecPolicyFromSetXAttrOp returns the erasure coding policy that an xattr op sets, or nil if
// unknown.
func ecPolicyFromSetXAttrOp(tree *inode.Tree, edit *op.SetXAttr) *dfs.ECPolicy {
	xattrs := []dfs.XAttr{{Space: edit.Space, Name: edit.Name, Value: edit.Value}}
	return tree.ECPolicies().ByName(inode.ECPolicyNameInXAttrs(xattrs))
}

// ErrStripedAppend returns the error for an attempt to append to a striped file's last block group.
func ErrStripedAppend() error {
	return dfs.Errorf(dfs.Unsupported, "Append on EC file without new block is not supported. "+
		"Use NEW_BLOCK create flag while appending file.")
}

// EffectiveECPolicyName returns the name of the erasure coding policy for new files in a directory,
// possibly dfs.ReplicationEC, or nil if none is set. The directory may be in a snapshot.
func (s *State) EffectiveECPolicyName(dir dfs.InodeID) []byte {
	if !dir.InSnapshot() {
		return s.tree.InheritedECPolicyName(s.tree.SlotByID(uint64(dir)))
	}

	ino, ok := s.history.lookupSnapshotInodeByID(dir)
	if !ok || ino.snapshot == nil {
		return nil
	}
	inherited := s.history.inheritInSnapshot(ino)
	if inherited.ecPolicy != nil {
		return inherited.ecPolicy
	}
	return s.tree.InheritedECPolicyName(s.tree.InodeAt(s.tree.SlotByID(inherited.top)).Parent())
}

// writeECPolicies writes the erasure coding policies as an fsimage section.
func writeECPolicies(rows inode.ECPolicyTable, emit op.ChunkEmitter) error {
	chunks := op.ChunkWriter{Emit: emit}
	for _, row := range rows {
		policy := row.Policy
		record := op.ECPolicyRecord{ID: policy.ID, State: row.State}
		if policy.ID >= dfs.FirstUserECPolicy {
			record.Codec = policy.Codec
			record.Data = int64(policy.Data)
			record.Parity = int64(policy.Parity)
			record.CellSize = int64(policy.CellSize)
		}
		chunks.Coder.EncodeOrExpectArrayLen(op.ECPolicyFieldCount)
		record.EncodeOrDecode(&chunks.Coder)
		chunks.EndRecord()
	}

	chunks.Flush()
	return chunks.Err
}

// decodeECPolicyRecord decodes one erasure coding policy from an fsimage.
func decodeECPolicyRecord(c *op.Coder) *op.ECPolicyRecord {
	record := new(op.ECPolicyRecord)
	c.EncodeOrExpectArrayLen(op.ECPolicyFieldCount)
	record.EncodeOrDecode(c)
	return record
}

// loadECPolicyFromImage validates an fsimage's erasure coding policy and adds it to the tree.
func loadECPolicyFromImage(tree *inode.Tree, record *op.ECPolicyRecord) error {
	policy, highestState := dfs.SystemECPolicy(record.ID), dfs.ECEnabled
	if record.ID >= dfs.FirstUserECPolicy && record.ID <= maxECPolicyID && record.State != 0 {
		policy, _ = buildECPolicy(record)
		if policy != nil && tree.ECPolicies().ByName([]byte(policy.Name)) != nil {
			policy = nil
		}
		highestState = dfs.ECRemoved
	}

	loaded := tree.ECPolicies()
	isOutOfOrder := len(loaded) > 0 && loaded[len(loaded)-1].Policy.ID >= record.ID
	if policy == nil || record.State > highestState || isOutOfOrder {
		return inode.CorruptImageError("erasure coding policy %d is invalid, or out of order", record.ID)
	}
	tree.PutECPolicy(inode.ECPolicyEntry{Policy: policy, State: record.State})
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
