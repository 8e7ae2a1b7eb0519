// Package permission checks a user's access to paths, and returns the same errors as HDFS. Callers
// must hold the namespace lock.
package permission

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/audit"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

// Checker checks permissions for one user, like HDFS's FSPermissionChecker. Groups are looked up
// once per RPC, before any lock is taken, because the lookup may go over the network.
type Checker struct {
	User        string
	Groups      []string
	IsSuperuser bool
	Tree        *namespace.State // the namespace, from which ACLs are read
	// GroupsIncomplete means that the group lookup failed, so the user may be in unknown groups.
	// The "other" permissions then grant access only if no group's permissions would deny it.
	GroupsIncomplete bool
}

// HasAccess reports whether the user has the wanted access to an inode.
func (c *Checker) HasAccess(want dfs.Access, ino *namespace.Inode) bool {
	switch {
	case c.IsSuperuser:
		return true
	case ino.HasACL:
		return c.hasAccessByACL(want, ino)
	}
	return c.hasAccessByMode(want, ino)
}

// hasAccessByMode checks the owner, group or other permission bits, whichever apply to the user.
func (c *Checker) hasAccessByMode(want dfs.Access, ino *namespace.Inode) bool {
	bits := dfs.Access(ino.Mode)
	switch {
	case ino.Owner == c.User:
		bits = dfs.Access(ino.Mode >> 6)
	case slices.Contains(c.Groups, ino.Group):
		bits = dfs.Access(ino.Mode >> 3)
	case c.GroupsIncomplete:
		bits &= dfs.Access(ino.Mode >> 3)
	}
	return bits&want == want
}

// RequiredAccess describes the access that an operation needs to a path. The zero value requires
// only traversal.
//
//	/user/ann/new/f    only /user and /user/ann exist
//	ancestor           ann
//	parent             new: missing, so not checked
//	target             f: missing, so not checked
type RequiredAccess struct {
	Ancestor dfs.Access // access to the nearest existing ancestor
	Parent   dfs.Access // access to the parent directory
	Target   dfs.Access // access to the inode itself, if it exists
	Owner    bool       // the user must own the inode
	// Create makes a path through a file fail with ParentNotDirectory, not a permission error.
	Create bool
	// FileOnly skips the check of Target for a directory, which the caller is going to reject.
	FileOnly bool
	// Optional makes the permission check succeed if the path does not exist.
	Optional bool
}

// CheckPermission returns an error unless the user can traverse the path and has the required
// access.
func (c *Checker) CheckPermission(walk *namespace.ResolvedPath, required RequiredAccess) error {
	if err := c.CheckTraverse(walk, required.Create); err != nil {
		return err
	}
	if c.IsSuperuser {
		return nil
	}

	target := walk.Last()
	if required.Parent&dfs.Write != 0 && target != nil {
		if err := c.checkStickyBit(walk); err != nil {
			return err
		}
	}

	ancestor := nearestExistingAncestor(walk)
	if ancestor != nil && required.Ancestor != 0 && !c.HasAccess(required.Ancestor, ancestor) {
		return c.accessDeniedAtComponent(walk, required.Ancestor, min(len(walk.Names), len(walk.Inodes))-1)
	}
	parent := walk.Parent()
	if parent != nil && required.Parent != 0 && !c.HasAccess(required.Parent, parent) {
		return c.accessDeniedAtComponent(walk, required.Parent, len(walk.Names)-1)
	}

	if target == nil || walk.EndsInDotSnapshot() { // as in HDFS, .snapshot has no permissions of its own
		return nil
	}
	if !c.HasAccess(required.Target, target) && (target.IsFile() || !required.FileOnly) {
		return c.accessDeniedAtComponent(walk, required.Target, len(walk.Inodes)-1)
	}

	if required.Owner && target.Owner != c.User {
		path := walk.PathTo(len(walk.Inodes) - 1)
		return &dfs.Error{
			Kind: dfs.Permission,
			Path: path,
			Msg:  "Permission denied. user=" + c.User + " is not the owner of inode=" + path,
		}
	}
	return nil
}

// nearestExistingAncestor returns the path's nearest existing ancestor, or nil for the root.
func nearestExistingAncestor(walk *namespace.ResolvedPath) *namespace.Inode {
	if len(walk.Names) == 0 {
		return nil
	}
	return &walk.Inodes[min(len(walk.Names), len(walk.Inodes))-1]
}

// searchedDir returns the inode whose permissions decide whether path component i may be searched.
// In a path that enters a snapshot, the snapshot's root stands in for the .snapshot directory and
// its parent, as in HDFS.
func searchedDir(walk *namespace.ResolvedPath, i int) *namespace.Inode {
	dotSnapshot := i
	if !walk.Inodes[i].IsDotSnapshotDir() {
		dotSnapshot++
	}
	if dotSnapshot+1 < len(walk.Inodes) && walk.Inodes[dotSnapshot].IsDotSnapshotDir() {
		return &walk.Inodes[dotSnapshot+1]
	}
	return &walk.Inodes[i]
}

// CheckTraverse checks that every existing ancestor is a directory that the user may search. With
// forCreate, a file among them yields ParentNotDirectory instead of a permission error.
func (c *Checker) CheckTraverse(walk *namespace.ResolvedPath, forCreate bool) error {
	for i := range min(len(walk.Names), len(walk.Inodes)) {
		if walk.Inodes[i].Type != dfs.TypeDirectory {
			kind := dfs.Permission
			if forCreate {
				kind = dfs.ParentNotDirectory
			}
			path := walk.PathTo(i)
			return &dfs.Error{Kind: kind, Path: path, Msg: path + " (is not a directory)"}
		}
		if dir := searchedDir(walk, i); !c.HasAccess(dfs.Execute, dir) {
			return c.PermissionDeniedError(dfs.Execute, walk.PathTo(i), dir)
		}
	}
	return nil
}

// checkStickyBit lets only the owner of a sticky directory, or of the child, remove the child.
func (c *Checker) checkStickyBit(walk *namespace.ResolvedPath) error {
	parent, last := walk.Parent(), walk.Last()
	if parent == nil || last == nil || parent.Mode&dfs.Sticky == 0 {
		return nil
	}
	if parent.Owner == c.User || last.Owner == c.User {
		return nil
	}
	return c.stickyBitError(walk.PathTo(len(walk.Inodes)-1), last, walk.PathTo(len(walk.Inodes)-2), parent)
}

func (c *Checker) stickyBitError(path string, ino *namespace.Inode, dir string, parent *namespace.Inode) error {
	b := append([]byte("Permission denied by sticky bit: user="), c.User...)
	b = appendInodeDescription(append(b, ", path="...), path, ino)
	b = appendInodeDescription(append(b, ", parent="...), dir, parent)
	return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: string(b)}
}

func (c *Checker) accessDeniedAtComponent(walk *namespace.ResolvedPath, want dfs.Access, i int) error {
	return c.PermissionDeniedError(want, walk.PathTo(i), &walk.Inodes[i])
}

// PermissionDeniedError returns a permission error with HDFS's exact wording, because some clients
// parse it.
func (c *Checker) PermissionDeniedError(want dfs.Access, path string, ino *namespace.Inode) error {
	b := append([]byte("Permission denied: user="), c.User...)
	b = append(append(b, ", access="...), accessNames[want&7]...)
	b = appendInodeDescription(append(b, ", inode="...), path, ino)
	return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: string(b)}
}

var accessNames = [8]string{
	"NONE", "EXECUTE", "WRITE", "WRITE_EXECUTE", "READ", "READ_EXECUTE", "READ_WRITE", "ALL",
}

// appendInodeDescription formats an inode as "path":owner:group:drwxr-xr-x and appends it to b.
func appendInodeDescription(b []byte, path string, ino *namespace.Inode) []byte {
	b = append(append(append(b, '"'), path...), '"', ':')
	b = append(append(b, ino.Owner...), ':')
	b = append(append(b, ino.Group...), ':')

	letter := byte('-')
	if ino.Type == dfs.TypeDirectory {
		letter = 'd'
	}
	return audit.AppendPermissionString(b, ino.Mode, letter)
}

// hasAccessByACL is HasAccess for an inode with an ACL. It checks the owner's bits, then a named
// user entry, then the group entries. Entries are limited by the mask, which is in the mode's group
// bits. The others' bits apply only if no entry matches.
func (c *Checker) hasAccessByACL(want dfs.Access, ino *namespace.Inode) bool {
	if ino.Owner == c.User {
		return dfs.Access(ino.Mode>>6)&want == want
	}
	access, _ := protocol.SplitACLByScope(c.Tree.ACL(ino.ID))
	if len(access) == 0 { // the inode has only a default ACL
		return c.hasAccessByMode(want, ino)
	}

	mask := dfs.Access(ino.Mode >> 3)
	isDeniedByGroup := false
	for i := range access {
		entry := &access[i]
		switch entry.Type {
		case dfs.ACLUser:
			if entry.Name == c.User {
				return entry.Perm&mask&want == want
			}
		case dfs.ACLGroup:
			group := entry.Name
			if group == "" {
				group = ino.Group
			}

			if !slices.Contains(c.Groups, group) {
				// If the lookup failed, the user may be in this group, so its denial counts.
				isDeniedByGroup = isDeniedByGroup || c.GroupsIncomplete && entry.Perm&mask&want != want
				continue
			}
			if entry.Perm&mask&want == want {
				return true
			}
			isDeniedByGroup = true
		}
	}
	return !isDeniedByGroup && dfs.Access(ino.Mode)&want == want
}

// DirCheck returns a function that checks the user's access to each directory of a subtree.
func (c *Checker) DirCheck(want dfs.Access) func(dir *namespace.Inode) error {
	return func(dir *namespace.Inode) error {
		if c.HasAccess(want, dir) {
			return nil
		}
		path, _ := c.Tree.Path(dir.ID)
		return c.PermissionDeniedError(want, path, dir)
	}
}

// DeleteRules returns what the user needs in order to delete a subtree.
func (c *Checker) DeleteRules() namespace.SubtreeRules {
	return namespace.SubtreeRules{
		CheckDir: c.DirCheck(dfs.Read | dfs.Write | dfs.Execute),
		CheckStickyChild: func(dir, child *namespace.Inode) error {
			if dir.Owner == c.User || child.Owner == c.User {
				return nil
			}
			dirPath, _ := c.Tree.Path(dir.ID)
			path, _ := c.Tree.Path(child.ID)
			return c.stickyBitError(path, child, dirPath, dir)
		},
	}
}
