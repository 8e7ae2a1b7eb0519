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

// CheckPermission returns an error unless the user can traverse the path and has the access in p.
func (c *Checker) CheckPermission(w *namespace.ResolvedPath, p RequiredAccess) error {
	if err := c.CheckTraverse(w, p.Create); err != nil {
		return err
	}
	if c.IsSuperuser {
		return nil
	}
	last := w.Last()
	if p.Parent&dfs.Write != 0 && last != nil {
		if err := c.checkStickyBit(w); err != nil {
			return err
		}
	}
	if a := nearestExistingAncestor(w); a != nil && p.Ancestor != 0 && !c.HasAccess(p.Ancestor, a) {
		return c.accessDeniedAtComponent(w, p.Ancestor, min(len(w.Names), len(w.Inodes))-1)
	}
	if d := w.Parent(); d != nil && p.Parent != 0 && !c.HasAccess(p.Parent, d) {
		return c.accessDeniedAtComponent(w, p.Parent, len(w.Names)-1)
	}
	if last == nil || w.EndsInDotSnapshot() { // as in HDFS, .snapshot has no permissions of its own
		return nil
	}
	if !c.HasAccess(p.Target, last) && (last.IsFile() || !p.FileOnly) {
		return c.accessDeniedAtComponent(w, p.Target, len(w.Inodes)-1)
	}
	if p.Owner && last.Owner != c.User {
		path := w.PathTo(len(w.Inodes) - 1)
		return &dfs.Error{Kind: dfs.Permission, Path: path,
			Msg: "Permission denied. user=" + c.User + " is not the owner of inode=" + path}
	}
	return nil
}

// nearestExistingAncestor returns the path's nearest existing ancestor, or nil for the root.
func nearestExistingAncestor(w *namespace.ResolvedPath) *namespace.Inode {
	if len(w.Names) == 0 {
		return nil
	}
	return &w.Inodes[min(len(w.Names), len(w.Inodes))-1]
}

// searchedDir returns the inode whose permissions decide whether path component i may be searched.
// In a path that enters a snapshot, the snapshot's root stands in for the .snapshot directory and
// its parent, as in HDFS.
func searchedDir(w *namespace.ResolvedPath, i int) *namespace.Inode {
	list := i
	if !w.Inodes[i].IsDotSnapshotDir() {
		list++
	}
	if list+1 < len(w.Inodes) && w.Inodes[list].IsDotSnapshotDir() {
		return &w.Inodes[list+1]
	}
	return &w.Inodes[i]
}

// CheckTraverse checks that every existing ancestor is a directory that the user may search. With
// forCreate, a file among them yields ParentNotDirectory instead of a permission error.
func (c *Checker) CheckTraverse(w *namespace.ResolvedPath, forCreate bool) error {
	for i := range min(len(w.Names), len(w.Inodes)) {
		s := &w.Inodes[i]
		if s.Type != dfs.TypeDirectory {
			kind := dfs.Permission
			if forCreate {
				kind = dfs.ParentNotDirectory
			}
			path := w.PathTo(i)
			return &dfs.Error{Kind: kind, Path: path, Msg: path + " (is not a directory)"}
		}
		if dir := searchedDir(w, i); !c.HasAccess(dfs.Execute, dir) {
			return c.PermissionDeniedError(dfs.Execute, w.PathTo(i), dir)
		}
	}
	return nil
}

// checkStickyBit lets only the owner of a sticky directory, or of the child, remove the child.
func (c *Checker) checkStickyBit(w *namespace.ResolvedPath) error {
	parent, last := w.Parent(), w.Last()
	if parent == nil || last == nil || parent.Mode&dfs.Sticky == 0 || parent.Owner == c.User || last.Owner == c.User {
		return nil
	}
	return c.stickyBitError(w.PathTo(len(w.Inodes)-1), last, w.PathTo(len(w.Inodes)-2), parent)
}

func (c *Checker) stickyBitError(path string, ino *namespace.Inode, dir string, parent *namespace.Inode) error {
	b := append([]byte("Permission denied by sticky bit: user="), c.User...)
	b = appendInodeDescription(append(b, ", path="...), path, ino)
	b = appendInodeDescription(append(b, ", parent="...), dir, parent)
	return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: string(b)}
}

func (c *Checker) accessDeniedAtComponent(w *namespace.ResolvedPath, want dfs.Access, i int) error {
	return c.PermissionDeniedError(want, w.PathTo(i), &w.Inodes[i])
}

// PermissionDeniedError returns a permission error with HDFS's exact wording, because some clients
// parse it.
func (c *Checker) PermissionDeniedError(want dfs.Access, path string, ino *namespace.Inode) error {
	b := append([]byte("Permission denied: user="), c.User...)
	b = append(append(b, ", access="...), accessNames[want&7]...)
	b = appendInodeDescription(append(b, ", inode="...), path, ino)
	return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: string(b)}
}

var accessNames = [8]string{"NONE", "EXECUTE", "WRITE", "WRITE_EXECUTE", "READ", "READ_EXECUTE", "READ_WRITE", "ALL"}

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
	named := false
	for i := range access {
		e := &access[i]
		switch e.Type {
		case dfs.ACLUser:
			if e.Name == c.User {
				return e.Perm&mask&want == want
			}
		case dfs.ACLGroup:
			group := e.Name
			if group == "" {
				group = ino.Group
			}
			if !slices.Contains(c.Groups, group) {
				named = named || c.GroupsIncomplete && e.Perm&mask&want != want
				continue
			}
			if e.Perm&mask&want == want {
				return true
			}
			named = true
		}
	}
	return !named && dfs.Access(ino.Mode)&want == want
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
