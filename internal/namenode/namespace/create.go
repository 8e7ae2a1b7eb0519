package namespace

import (
	"cmp"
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
//	parent/a               missing                    exists        <- plan.dir
//	parent/a/b             missing                    missing       <- plan.names[0]
//	parent/a/b/c           missing                    missing
//
// permHash is a hash of the permissions that the caller checked, or 0 if it needs no check. With 0,
// the op continues below parent/a. Otherwise the result is dfs.Conflict and the caller retries,
// because it has not checked the permissions of parent/a.
//
// If all components exist, plan.last is the last one's inode. permHash must then cover that inode
// too, and that inode must be the one that the caller saw (existing).
func (s *State) resolveMissingComponents(
	parent dfs.InodeID, names []string, permHash uint64, existing dfs.InodeID,
) (plan createPlan, err error) {
	plan.dir = s.tree.LookupLiveInode(parent)
	if plan.dir == 0 {
		return plan, errConflict
	}
	if !s.tree.InodeAt(plan.dir).IsDir() {
		return plan, parentNotDirectoryError(s.tree.FullPath(plan.dir))
	}

	authorized := plan.dir // the deepest inode whose permissions the caller checked
	for plan.names = names; len(plan.names) > 0; plan.names = plan.names[1:] {
		child := s.tree.LookupChild(plan.dir, plan.names[0])
		if child == 0 {
			break
		}
		if len(plan.names) == 1 {
			plan.last, plan.names = child, nil
			authorized = child
			break
		}
		if permHash != 0 {
			return plan, errConflict
		}
		if !s.tree.InodeAt(child).IsDir() {
			return plan, parentNotDirectoryError(s.tree.FullPath(child))
		}
		plan.dir = child
	}

	if permHash != 0 {
		if plan.last != 0 && dfs.InodeID(s.tree.InodeAt(plan.last).ID()) != existing {
			return plan, errConflict
		}
		if s.tree.PathPermissionHash(authorized) != permHash {
			return plan, errConflict
		}
	}
	return plan, s.validateNewInodeNames(plan.dir, plan.names)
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
			return dfs.Errorf(dfs.InvalidPath, "Invalid path name %s",
				s.tree.FullPathOfDescendant(dir, names[:i+1]...))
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
		return dfs.Errorf(dfs.IllegalArgument, "File name %q is reserved and cannot be created. "+
			"If this is during upgrade change the name of the existing file or directory "+
			"to another name before upgrading to the new release.", name)
	}
	if name == ".snapshot" {
		return dfs.Errorf(dfs.IllegalArgument, "%q is a reserved name.", name)
	}
	return nil
}

// validateMkdirsOp checks a mkdirs. It succeeds if the directory exists, even if another client
// created it after the permission check, because mkdirs is idempotent.
func (s *State) validateMkdirsOp(edit *op.Mkdirs) (createPlan, error) {
	plan, err := s.resolveMissingComponents(edit.Parent, edit.Names, edit.Auth, 0)
	exists := plan.last != 0 && plan.names == nil
	if exists {
		if !s.tree.InodeAt(plan.last).IsDir() {
			path := s.tree.FullPath(plan.last)
			return plan, &dfs.Error{
				Kind: dfs.AlreadyExists,
				Path: path,
				Msg:  "Path is not a directory: " + path,
			}
		}
		if err == nil || dfs.Is(err, dfs.Conflict) {
			return plan, nil
		}
	}
	if err != nil {
		return plan, err
	}

	if len(plan.names) > 1 && !edit.CreateParent {
		return plan, s.missingParentError(plan)
	}
	if !s.tree.HasRoomForString(edit.Owner) {
		return plan, dfs.Errorf(dfs.Other, "too many different user names")
	}
	return plan, s.tree.VerifyQuota(plan.dir, inode.QuotaDelta{NS: int64(len(plan.names))}, 0)
}

func (s *State) missingParentError(plan createPlan) error {
	path := s.tree.FullPathOfDescendant(plan.dir, plan.names[:len(plan.names)-1]...)
	return &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Parent directory doesn't exist: " + path}
}

func (s *State) mkdirs(edit *op.Mkdirs) (any, error) {
	plan, err := s.validateMkdirsOp(edit)
	if err != nil {
		return nil, err
	}
	if len(plan.names) > 0 {
		s.createNestedDirs(plan.dir, plan.names, edit.Owner,
			edit.Mode&0o777|0o300, edit.Mode, edit.Unmasked, edit.HasUnmasked, edit.Time)
	}
	return true, nil
}

// createNestedDirs creates the path components in names below dir and returns the last one's inode
// slot. The last directory's permissions are mode; the others' are parentMode, which includes u+wx.
func (s *State) createNestedDirs(
	dir uint32, names []string, owner string,
	parentMode, mode, unmasked dfs.Mode, hasUnmasked bool, timeMillis int64,
) uint32 {
	for i, name := range names {
		dirMode := parentMode
		if i == len(names)-1 {
			dirMode = mode
		}
		dirUnmasked := dirMode
		if hasUnmasked {
			dirUnmasked = unmasked
			if i < len(names)-1 {
				dirUnmasked = unmasked&0o777 | 0o300
			}
		}

		template := inode.Template{
			Type:     dfs.TypeDirectory,
			Mode:     dirMode,
			Unmasked: dirUnmasked,
			Owner:    owner,
			Time:     timeMillis,
		}
		child := s.tree.CreateInode(dir, name, &template).Slot()
		s.events.recordCreateEvent(child, false)
		dir = child
	}
	return dir
}

// validateCreateOp validates a create. Its messages for an existing directory, an existing file and
// a missing parent match HDFS, because clients compare them.
func (s *State) validateCreateOp(edit *op.Create) (createPlan, error) {
	plan, err := s.resolveMissingComponents(edit.Parent, edit.Names, edit.Auth, edit.Existing)
	if err != nil {
		return plan, err
	}

	exists := plan.last != 0
	if len(edit.Names) == 0 || (exists && s.tree.InodeAt(plan.last).IsDir()) {
		path := s.tree.FullPath(cmp.Or(plan.last, plan.dir))
		return plan, &dfs.Error{
			Kind: dfs.AlreadyExists,
			Path: path,
			Msg:  path + " already exists as a directory",
		}
	}

	switch {
	case exists && edit.Flags&protocol.CreateFlagOverwrite == 0:
		path := s.tree.FullPath(plan.last)
		return plan, &dfs.Error{
			Kind: dfs.AlreadyExists,
			Path: path,
			Msg:  path + " for client " + edit.Machine + " already exists",
		}
	case !exists && len(plan.names) > 1 && !edit.CreateParent:
		return plan, s.missingParentError(plan)
	case !exists && edit.Flags&protocol.CreateFlagCreate == 0:
		path := s.tree.FullPathOfDescendant(plan.dir, plan.names...)
		return plan, &dfs.Error{Kind: dfs.NotFound, Path: path, Msg: "Can't overwrite non-existent " + path}
	case edit.BlockSize <= 0 || edit.BlockSize > inode.MaxBlockLength:
		return plan, dfs.Errorf(dfs.IllegalArgument, "block size %d is out of range", edit.BlockSize)
	case !s.tree.HasRoomForString(edit.Owner) || !s.tree.HasRoomForString(edit.Machine):
		return plan, dfs.Errorf(dfs.Other, "too many different user and host names")
	}

	if err := validateNewFileRedundancy(&s.tree, edit); err != nil {
		return plan, err
	}
	return plan, s.tree.VerifyQuota(plan.dir, inode.QuotaDelta{NS: int64(len(plan.names))}, 0)
}

// create creates or overwrites a file and opens it for writing. An overwritten file is removed
// first, and the new file gets a new inode.
func (s *State) create(edit *op.Create) (any, error) {
	plan, err := s.validateCreateOp(edit)
	if err != nil {
		return nil, err
	}

	result := &op.CreateResult{}
	name := edit.Names[len(edit.Names)-1]
	if plan.last != 0 {
		result.Replaced = dfs.InodeID(s.tree.InodeAt(plan.last).ID())
		var deleted op.DeleteResult
		s.removeTree(plan.last, &deleted)
		deleted.DedupParityGroups()
		result.Removed, result.Groups = deleted.Blocks, deleted.Groups
		plan.names = edit.Names[len(edit.Names)-1:]
	}

	numCreated := int64(len(plan.names))
	dir := plan.dir
	if numCreated > 1 {
		// As in HDFS, implicitly created parents inherit the mode of the existing ancestor.
		implicit := s.tree.InodeAt(dir).Perm()&0o777 | 0o300
		dir = s.createNestedDirs(dir, plan.names[:numCreated-1], edit.Owner,
			implicit, implicit, implicit, edit.HasUnmasked, edit.Time)
	}

	unmasked := edit.Mode
	if edit.HasUnmasked {
		unmasked = edit.Unmasked
	}
	file := s.tree.CreateInode(dir, name, &inode.Template{
		Type:     dfs.TypeFile,
		Mode:     edit.Mode,
		Unmasked: unmasked,
		Owner:    edit.Owner,
		Time:     edit.Time,
		Layout:   uint64(edit.BlockSize)<<16 | uint64(assignNewFileRedundancy(&s.tree, edit)),
		Policy:   edit.Policy,
	})
	slot := file.Slot()
	if len(edit.Key) > 0 {
		file.PutXAttrs([]dfs.XAttr{{
			Space: dfs.XAttrRaw,
			Name:  protocol.FileKeyXAttr,
			Value: append([]byte(nil), edit.Key...),
		}})
	}
	file.OpenForWriting(edit.Holder, edit.Machine, 0)

	s.events.recordCreateEvent(slot, edit.Flags&protocol.CreateFlagOverwrite != 0)
	result.Status = s.fileStatus(slot)
	return result, nil
}
