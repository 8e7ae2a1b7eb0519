package permission

import (
	"slices"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// This file changes access control lists: it merges, removes or replaces entries of an inode's
// list. The rules and error texts are HDFS's.

// aclBuilder builds an ACL from an inode's entries and a caller's spec, like HDFS's
// AclTransformation. Masks are kept apart until the end, because they may have to be computed.
type aclBuilder struct {
	list  []dfs.ACLEntry
	scope [2]struct {
		// The access or default mask, from the caller's entries or the old ACL.
		mask      *dfs.ACLEntry
		dirty     bool // the caller's ACL spec changed this scope (access or default)
		maskDirty bool // the caller's ACL spec set or removed the mask entry
	}
}

// add adds an ACL entry. fromSpec is set if the caller supplied it, rather than the existing ACL.
func (b *aclBuilder) add(e dfs.ACLEntry, fromSpec bool) {
	scope := &b.scope[e.Scope]
	scope.dirty = scope.dirty || fromSpec
	if e.Type != dfs.ACLMask {
		b.list = append(b.list, e)
		return
	}
	scope.mask = &e
	scope.maskDirty = scope.maskDirty || fromSpec
}

// sameACLKeyPredicate returns a predicate for entries with the same scope, type and name as a.
func sameACLKeyPredicate(a dfs.ACLEntry) func(dfs.ACLEntry) bool {
	return func(b dfs.ACLEntry) bool { return protocol.CompareACL(a, b) == 0 }
}

// MergeACL adds spec's entries to an ACL, replacing those of equal scope, type and name.
func MergeACL(existing, spec []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
	spec, err := sortAndCheckACLSpec(spec)
	if err != nil {
		return nil, err
	}

	var b aclBuilder
	for _, entry := range existing {
		at, found := binarySearchACLEntry(spec, entry)
		if !found {
			b.add(entry, false)
			continue
		}
		// If spec has duplicate entries, pick the same one as HDFS's binary search would.
		b.add(spec[at], true)
		spec = slices.DeleteFunc(spec, sameACLKeyPredicate(entry))
	}

	for _, entry := range spec {
		b.add(entry, true)
	}
	return b.buildACL()
}

// binarySearchACLEntry finds e in a sorted ACL. If several entries match, it picks the same one as
// Java's binary search, so that results match those of HDFS.
func binarySearchACLEntry(sorted []dfs.ACLEntry, e dfs.ACLEntry) (at int, found bool) {
	for low, high := 0, len(sorted)-1; low <= high; {
		at = (low + high) / 2
		switch c := protocol.CompareACL(sorted[at], e); {
		case c < 0:
			low = at + 1
		case c > 0:
			high = at - 1
		default:
			return at, true
		}
	}
	return 0, false
}

// RemoveACLEntries returns an ACL without the entries that spec names.
func RemoveACLEntries(existing, spec []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
	spec, err := sortAndCheckACLSpec(spec)
	if err != nil {
		return nil, err
	}

	var b aclBuilder
	for _, entry := range existing {
		if !slices.ContainsFunc(spec, sameACLKeyPredicate(entry)) {
			b.add(entry, false)
			continue
		}
		b.scope[entry.Scope].dirty = true
		b.scope[entry.Scope].maskDirty = b.scope[entry.Scope].maskDirty || entry.Type == dfs.ACLMask
	}
	return b.buildACL()
}

// ReplaceACL replaces an ACL's entries with spec's, in each scope (access, default) that spec
// mentions.
func ReplaceACL(existing, spec []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
	spec, err := sortAndCheckACLSpec(spec)
	if err != nil {
		return nil, err
	}

	var b aclBuilder
	for _, entry := range spec {
		b.add(entry, true)
	}
	for _, entry := range existing {
		if !b.scope[entry.Scope].dirty {
			b.add(entry, false)
		}
	}
	return b.buildACL()
}

func sortAndCheckACLSpec(spec []dfs.ACLEntry) ([]dfs.ACLEntry, error) {
	spec = slices.Clone(spec)
	slices.SortStableFunc(spec, protocol.CompareACL)
	return spec, checkACLSize(spec)
}

func checkACLSize(acl []dfs.ACLEntry) error {
	access, defaults := protocol.SplitACLByScope(acl)
	if len(access) > dfs.MaxACLEntries {
		return tooManyEntriesError("access", len(access))
	}
	if len(defaults) > dfs.MaxACLEntries {
		return tooManyEntriesError("default", len(defaults))
	}
	return nil
}

func tooManyEntriesError(scope string, count int) error {
	return InvalidACLError("ACL has " + strconv.Itoa(count) + " " + scope + " entries, " +
		"which exceeds maximum of " + strconv.Itoa(dfs.MaxACLEntries) + ".")
}

// InvalidACLError returns HDFS's error for an invalid ACL.
func InvalidACLError(reason string) error {
	return &dfs.Error{Kind: dfs.ACL, Msg: "Invalid ACL: " + reason}
}

// buildACL adds the missing default entries and masks, and returns the sorted, validated ACL.
func (b *aclBuilder) buildACL() ([]dfs.ACLEntry, error) {
	b.addMissingDefaultEntries()
	if err := b.addMasks(); err != nil {
		return nil, err
	}

	slices.SortStableFunc(b.list, protocol.CompareACL)
	numBaseEntries := 0
	for i, entry := range b.list {
		if i > 0 && protocol.CompareACL(b.list[i-1], entry) == 0 {
			return nil, InvalidACLError("multiple entries with same scope, type and name.")
		}
		if entry.Name != "" && (entry.Type == dfs.ACLMask || entry.Type == dfs.ACLOther) {
			return nil, InvalidACLError("this entry type must not have a name: " + entry.String() + ".")
		}
		if entry.Scope == dfs.ACLAccess && entry.Name == "" && entry.Type != dfs.ACLMask {
			numBaseEntries++
		}
	}

	if numBaseEntries != 3 {
		return nil, InvalidACLError("the user, group and other entries are required.")
	}
	return b.list, checkACLSize(b.list)
}

// addMissingDefaultEntries copies the base entries that the default ACL lacks from the access ACL.
func (b *aclBuilder) addMissingDefaultEntries() {
	if !slices.ContainsFunc(b.list, func(e dfs.ACLEntry) bool { return e.Scope == dfs.ACLDefault }) {
		return
	}

	for _, typ := range []dfs.ACLType{dfs.ACLUser, dfs.ACLGroup, dfs.ACLOther} {
		if slices.ContainsFunc(b.list, sameACLKeyPredicate(dfs.ACLEntry{Type: typ, Scope: dfs.ACLDefault})) {
			continue
		}
		if i := slices.IndexFunc(b.list, sameACLKeyPredicate(dfs.ACLEntry{Type: typ})); i >= 0 {
			e := b.list[i]
			e.Scope = dfs.ACLDefault
			b.list = append(b.list, e)
		}
	}
}

// addMasks adds the mask entries of the access ACL and the default ACL. It uses the caller's mask
// if there is one, or the old mask if that ACL is unchanged. Otherwise the mask is the union of the
// permissions that it limits. An ACL with named users or groups requires a mask.
func (b *aclBuilder) addMasks() error {
	for i := range b.scope {
		scope := &b.scope[i]
		var union dfs.Access
		hasNamed, hasEntries := false, false
		for _, entry := range b.list {
			if int(entry.Scope) != i {
				continue
			}
			hasEntries = true
			hasNamed = hasNamed || entry.Name != ""
			if entry.Type == dfs.ACLGroup || entry.Name != "" {
				union |= entry.Perm
			}
		}

		switch {
		case !hasEntries: // an empty scope gets no mask
		case scope.mask == nil && hasNamed && scope.maskDirty:
			return InvalidACLError("mask is required and cannot be deleted.")
		case scope.mask != nil && (!scope.dirty || scope.maskDirty):
			b.list = append(b.list, *scope.mask)
		case scope.mask != nil || hasNamed:
			b.list = append(b.list, dfs.ACLEntry{Type: dfs.ACLMask, Scope: dfs.ACLScope(i), Perm: union})
		}
	}
	return nil
}

// SplitModeFromACL is the inverse of protocol.ExpandACLWithMode: it returns the mode and the extended
// entries that represent a complete ACL. The sticky bit of mode is preserved.
func SplitModeFromACL(mode dfs.Mode, full []dfs.ACLEntry) (dfs.Mode, []dfs.ACLEntry) {
	access, extended := protocol.SplitACLByScope(full)
	mode &^= 0o777
	n := len(access) // the access entries are sorted: owner, ..., group or mask, other
	mode |= dfs.Mode(access[0].Perm)<<6 | dfs.Mode(access[n-2].Perm)<<3 | dfs.Mode(access[n-1].Perm)
	if n > 3 {
		extended = slices.Concat(access[1:n-2], extended)
	}
	return mode, extended
}
