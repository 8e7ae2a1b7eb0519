package namespace

import (
	"cmp"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/protocol/feature"
)

// A RAID5 policy selects a redundancy scheme, and the block manager converts every block that does
// not follow its policy. A rename must convert nothing, or files would grow in the trash, and lose
// replicas in an archive. So if the destination has another scheme, the renamed inode retains the
// policy that it has inherited so far. That takes constant time, however large its subtree is.
//
// A retained policy ends when the inode moves to a directory with the same scheme, when a policy is
// set on it or unset, or when satisfyStoragePolicy reaches it.

// RetainedPolicyXAttr is the system xattr that marks an inode's storage policy as retained by a
// rename. Removing the xattr unsets the policy.
const RetainedPolicyXAttr = "redoubt.policy.retained"

// HasRetainedPolicy reports whether an inode's own storage policy was retained by a rename.
func (s *State) HasRetainedPolicy(id dfs.InodeID) bool {
	_, found := findXAttr(s.XAttrs(id), dfs.XAttrSystem, RetainedPolicyXAttr)
	return found
}

// choosePolicyAfterRename returns the policy that the source of a rename will have as its own.
func (s *State) choosePolicyAfterRename(plan renamePlan) uint8 {
	in := s.tree.InodeAt(plan.src)
	own := in.StoragePolicy()
	isSetByUser := own != dfs.PolicyUnspecified && !s.HasRetainedPolicy(dfs.InodeID(in.ID()))
	if isSetByUser || in.Parent() == plan.dir || s.FeatureLevel() < feature.RetainedPolicies {
		return own
	}

	oldPolicy := s.tree.InheritedStoragePolicy(plan.src)
	newPolicy := s.tree.InheritedStoragePolicy(plan.dir)
	hasLayout := (in.IsDir() || in.IsFile() && !in.IsStriped()) && in.BlockOrChildCount() > 0
	if !hasLayout || dfs.ParityGroupSize(oldPolicy) == dfs.ParityGroupSize(newPolicy) {
		return dfs.PolicyUnspecified
	}
	return cmp.Or(oldPolicy, dfs.PolicyHot)
}

// setRetainedPolicy replaces an inode's retained policy, or ends it with dfs.PolicyUnspecified.
func (s *State) setRetainedPolicy(editor inode.Editor, policy uint8) {
	metadata := s.tree.InodeMetadata(s.tree.InodeAt(editor.Slot()))
	metadata.Policy = policy
	editor.SetMetadata(metadata)
	s.markPolicyRetained(editor, policy != dfs.PolicyUnspecified)
}

// markPolicyRetained adds or removes RetainedPolicyXAttr.
func (s *State) markPolicyRetained(editor inode.Editor, isRetained bool) {
	xattrs := slices.Clone(s.tree.XAttrs(s.tree.InodeAt(editor.Slot()).ID()))
	switch at, found := findXAttr(xattrs, dfs.XAttrSystem, RetainedPolicyXAttr); {
	case isRetained && !found:
		marker := dfs.XAttr{Space: dfs.XAttrSystem, Name: RetainedPolicyXAttr, Value: []byte{}}
		editor.PutXAttrs(slices.Insert(xattrs, at, marker))
	case !isRetained && found:
		editor.PutXAttrs(slices.Delete(xattrs, at, at+1))
	}
}
