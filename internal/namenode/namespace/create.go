package namespace

import (
	"strings"
	"unicode/utf8"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// createPlan says where a create or mkdirs adds inodes: the path's deepest existing directory, and
// the components that are missing below it.
type createPlan struct {
	dir   uint32
	names []string // missing path components, outermost first; empty if all exist
	last  uint32   // inode slot of the path's last component; 0 if it is missing
}

// resolveMissingComponents finds out which of the path components in names exist now. parent was
// the deepest existing directory when the caller resolved the path, but other clients may have
// created some components since:
//
//	parent/a/b/c           when resolved              now
//	parent                 authorized                 exists
//	parent/a               missing                    exists        <- d.dir
//	parent/a/b             missing                    missing       <- d.names[0]
//	parent/a/b/c           missing                    missing
//
// permHash is a hash of the permissions that the caller checked, or 0 if it needs no check. With 0,
// the op continues below parent/a. Otherwise the result is dfs.Conflict and the caller retries,
// because it has not checked the permissions of parent/a.
//
// If all components exist, d.last is the last one's inode. permHash must then cover that inode too,
// and it must be the one that the caller saw (existing).
func (s *State) resolveMissingComponents(parent dfs.InodeID, names []string, permHash uint64, existing dfs.InodeID) (d createPlan, err error) {
	d.dir = s.tree.LookupLiveInode(parent)
	if d.dir == 0 {
		return d, errConflict
	}
	if !s.tree.InodeAt(d.dir).IsDir() {
		return d, parentNotDirectoryError(s.tree.FullPath(d.dir))
	}

	authorized := d.dir // the deepest inode whose permissions the caller checked
	for d.names = names; len(d.names) > 0; d.names = d.names[1:] {
		i := s.tree.LookupChild(d.dir, d.names[0])
		if i == 0 {
			break
		}
		if len(d.names) == 1 {
			d.last, d.names = i, nil
			authorized = i
			break
		}
		if permHash != 0 {
			return d, errConflict
		}
		if !s.tree.InodeAt(i).IsDir() {
			return d, parentNotDirectoryError(s.tree.FullPath(i))
		}
		d.dir = i
	}

	if permHash != 0 {
		if d.last != 0 && dfs.InodeID(s.tree.InodeAt(d.last).ID()) != existing {
			return d, errConflict
		}
		if s.tree.PathPermissionHash(authorized) != permHash {
			return d, errConflict
		}
	}
	return d, s.validateNewInodeNames(d.dir, d.names)
}

func parentNotDirectoryError(path string) error {
	return &dfs.Error{Kind: dfs.ParentNotDirectory, Path: path, Msg: path + " (is not a directory)"}
}

// validateNewInodeNames returns an error if a name is invalid or the inode table is too full.
// Configurable limits are left to the caller, so that changing them cannot break edit log replay.
func (s *State) validateNewInodeNames(dir uint32, names []string) error {
	if !s.tree.HasRoomForInodes(len(names)) {
		return dfs.Errorf(dfs.Other, "there are too many files and directories")
	}

	for i, name := range names {
		hasValidLength := name != "" && len(name) <= inode.MaxName
		hasValidChars := !strings.ContainsAny(name, "/\x00") && utf8.ValidString(name)
		if !hasValidLength || !hasValidChars || name == "." || name == ".." {
			return dfs.Errorf(dfs.InvalidPath, "Invalid path name %s", s.tree.FullPathOfDescendant(dir, names[:i+1]...))
		}
		if err := checkReservedName(i == 0 && dir == inode.RootSlot, name); err != nil {
			return err
		}
	}
	return nil
}

// checkReservedName rejects the names that HDFS reserves, with HDFS's messages.
func checkReservedName(inRoot bool, name string) error {
	if name[0] != '.' {
		return nil
	}
	if inRoot && name == ".reserved" {
		return dfs.Errorf(dfs.IllegalArgument, "File name %q is reserved and cannot be created. If this is during upgrade "+
			"change the name of the existing file or directory to another name before upgrading to the new release.", name)
	}
	if name == ".snapshot" {
		return dfs.Errorf(dfs.IllegalArgument, "%q is a reserved name.", name)
	}
	return nil
}

// validateMkdirsOp checks a mkdirs. It succeeds if the directory exists, even if another client
// created it after the permission check, because mkdirs is idempotent.
func (s *State) validateMkdirsOp(o *op.Mkdirs) (createPlan, error) {
	d, err := s.resolveMissingComponents(o.Parent, o.Names, o.Auth, 0)
	exists := d.last != 0 && d.names == nil
	if exists {
		if !s.tree.InodeAt(d.last).IsDir() {
			path := s.tree.FullPath(d.last)
			return d, &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: "Path is not a directory: " + path}
		}
		if err == nil || dfs.Is(err, dfs.Conflict) {
			return d, nil
		}
	}
	if err != nil {
		return d, err
	}

	if len(d.names) > 1 && !o.CreateParent {
		return d, s.missingParentError(d)
	}
	if !s.tree.HasRoomForString(o.Owner) {
		return d, dfs.Errorf(dfs.Other, "too many different user names")
	}
	return d, s.tree.VerifyQuota(d.dir, inode.QuotaDelta{NS: int64(len(d.names))}, 0)
}

func (s *State) missingParentError(d createPlan) error {
	path := s.tree.FullPathOfDescendant(d.dir, d.names[:len(d.names)-1]...)
	return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Parent directory doesn't exist: " + path}
}

func (s *State) mkdirs(o *op.Mkdirs) (any, error) {
	d, err := s.validateMkdirsOp(o)
	if err != nil {
		return nil, err
	}
	if len(d.names) > 0 {
		s.createNestedDirs(d.dir, d.names, o.Owner, o.Mode&0o777|0o300, o.Mode, o.Unmasked, o.HasUnmasked, o.Time)
	}
	return true, nil
}

// createNestedDirs creates the path components in names below dir and returns the last one's inode
// slot. The last directory's permissions are mode; the others' are parentMode, which includes u+wx.
func (s *State) createNestedDirs(dir uint32, names []string, owner string, parentMode, mode, unmasked dfs.Mode, hasUnmasked bool, timeMillis int64) uint32 {
	for i, name := range names {
		m := parentMode
		if i == len(names)-1 {
			m = mode
		}
		u := m
		if hasUnmasked {
			u = unmasked
			if i < len(names)-1 {
				u = unmasked&0o777 | 0o300
			}
		}

		t := inode.Template{Type: dfs.TypeDirectory, Mode: m, Unmasked: u, Owner: owner, Time: timeMillis}
		child := s.tree.CreateInode(dir, name, &t).Slot()
		s.events.recordCreateEvent(child, false)
		dir = child
	}
	return dir
}

// validateCreateOp validates a create. Its messages for an existing directory, an existing file and
// a missing parent match HDFS, because clients compare them.
func (s *State) validateCreateOp(o *op.Create) (createPlan, error) {
	d, err := s.resolveMissingComponents(o.Parent, o.Names, o.Auth, o.Existing)
	if err != nil {
		return d, err
	}

	exists := d.last != 0
	if len(o.Names) == 0 || (exists && s.tree.InodeAt(d.last).IsDir()) {
		path := s.tree.FullPathOfDescendant(d.dir, o.Names...)
		if len(o.Names) == 0 {
			path = s.tree.FullPath(d.dir)
		}
		return d, &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: path + " already exists as a directory"}
	}

	switch {
	case exists && o.Flags&protocol.CreateFlagOverwrite == 0:
		path := s.tree.FullPath(d.last)
		return d, &dfs.Error{Kind: dfs.AlreadyExists, Path: path, Msg: path + " for client " + o.Machine + " already exists"}
	case !exists && len(d.names) > 1 && !o.CreateParent:
		return d, s.missingParentError(d)
	case !exists && o.Flags&protocol.CreateFlagCreate == 0:
		path := s.tree.FullPathOfDescendant(d.dir, d.names...)
		return d, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Can't overwrite non-existent " + path}
	case o.BlockSize <= 0 || o.BlockSize > inode.MaxBlockLength:
		return d, dfs.Errorf(dfs.IllegalArgument, "block size %d is out of range", o.BlockSize)
	case !s.tree.HasRoomForString(o.Owner) || !s.tree.HasRoomForString(o.Machine):
		return d, dfs.Errorf(dfs.Other, "too many different user and host names")
	}

	if err := validateNewFileRedundancy(&s.tree, o); err != nil {
		return d, err
	}
	return d, s.tree.VerifyQuota(d.dir, inode.QuotaDelta{NS: int64(len(d.names))}, 0)
}

// create creates or overwrites a file and opens it for writing. An overwritten file is removed
// first, and the new file gets a new inode.
func (s *State) create(o *op.Create) (any, error) {
	d, err := s.validateCreateOp(o)
	if err != nil {
		return nil, err
	}

	r := &op.CreateResult{}
	name := o.Names[len(o.Names)-1]
	if d.last != 0 {
		r.Replaced = dfs.InodeID(s.tree.InodeAt(d.last).ID())
		var deleted op.DeleteResult
		s.removeTree(d.last, &deleted)
		deleted.DedupParityGroups()
		r.Removed, r.Groups = deleted.Blocks, deleted.Groups
		d.names = o.Names[len(o.Names)-1:]
	}

	numCreated := int64(len(d.names))
	dir := d.dir
	if numCreated > 1 {
		// As in HDFS, implicitly created parents inherit the mode of the existing ancestor.
		implicit := s.tree.InodeAt(dir).Perm()&0o777 | 0o300
		dir = s.createNestedDirs(dir, d.names[:numCreated-1], o.Owner, implicit, implicit, implicit, o.HasUnmasked, o.Time)
	}

	unmasked := o.Mode
	if o.HasUnmasked {
		unmasked = o.Unmasked
	}
	file := s.tree.CreateInode(dir, name, &inode.Template{
		Type:     dfs.TypeFile,
		Mode:     o.Mode,
		Unmasked: unmasked,
		Owner:    o.Owner,
		Time:     o.Time,
		Layout:   uint64(o.BlockSize)<<16 | uint64(assignNewFileRedundancy(&s.tree, o)),
		Policy:   o.Policy,
	})
	i := file.Slot()
	if len(o.Key) > 0 {
		file.PutXAttrs([]dfs.XAttr{{Space: dfs.XAttrRaw, Name: protocol.FileKeyXAttr, Value: append([]byte(nil), o.Key...)}})
	}
	file.OpenForWriting(o.Holder, o.Machine, 0)

	s.events.recordCreateEvent(i, o.Flags&protocol.CreateFlagOverwrite != 0)
	r.Status = s.fileStatus(i)
	return r, nil
}
