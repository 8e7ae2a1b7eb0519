package protocol

import (
	"cmp"
	"slices"
	"strings"

	"redoubt/dfs"
)

// CompareACL orders entries: access before default, then by type, then by name.
func CompareACL(a, b dfs.ACLEntry) int {
	if c := cmp.Compare(a.Scope, b.Scope); c != 0 {
		return c
	}
	if c := cmp.Compare(a.Type, b.Type); c != 0 {
		return c
	}
	return strings.Compare(a.Name, b.Name)
}

// SplitACLByScope returns the access and the default entries of a sorted list.
func SplitACLByScope(acl []dfs.ACLEntry) (access, defaults []dfs.ACLEntry) {
	n := len(acl)
	if i := slices.IndexFunc(acl, func(e dfs.ACLEntry) bool { return e.Scope == dfs.ACLDefault }); i >= 0 {
		n = i
	}
	return acl[:n], acl[n:]
}

// ExpandACLWithMode returns the complete ACL of an inode with the given mode and extended entries.
// The mode's group bits become the mask if there are extended access entries, and the group entry
// otherwise.
func ExpandACLWithMode(mode dfs.Mode, extended []dfs.ACLEntry) []dfs.ACLEntry {
	access, defaults := SplitACLByScope(extended)
	group := dfs.ACLGroup
	if len(access) > 0 {
		group = dfs.ACLMask
	}

	full := make([]dfs.ACLEntry, 0, len(extended)+3)
	full = append(full, dfs.ACLEntry{Type: dfs.ACLUser, Perm: dfs.Access(mode>>6) & 7})
	full = append(full, access...)
	full = append(full, dfs.ACLEntry{Type: group, Perm: dfs.Access(mode>>3) & 7})
	full = append(full, dfs.ACLEntry{Type: dfs.ACLOther, Perm: dfs.Access(mode) & 7})
	return append(full, defaults...)
}
