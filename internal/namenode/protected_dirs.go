package namenode

import (
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

// checkProtectedDirsLocked returns an error if deleting or renaming the resolved path would remove
// a non-empty protected directory.
func (r *request) checkProtectedDirsLocked(walk *namespace.ResolvedPath) error {
	protected, protectsBelow := *r.n.protectedDirs.Load(), r.n.cfg.Files.Guards.ProtectBelow
	if ino := walk.Last(); len(protected) == 0 || ino == nil || !ino.IsDir() || ino.Children == 0 {
		return nil
	}

	path := dfs.JoinPath(walk.Names...)
	refuse := func(what, which string) error {
		return &dfs.Error{Kind: dfs.Permission, Path: path, Msg: "Cannot delete/rename " + what + " " + which}
	}

	if slices.Contains(protected, path) {
		return refuse("non-empty protected directory", path)
	}
	for _, dir := range protected {
		if strings.HasPrefix(dir, strings.TrimSuffix(path, "/")+"/") && r.isNonEmptyDirLocked(dir) {
			return refuse("non-empty protected subdirectory", dir)
		}
	}
	for i := len(walk.Names) - 1; protectsBelow && i > 0; i-- {
		if above := dfs.JoinPath(walk.Names[:i]...); slices.Contains(protected, above) {
			return refuse("subdirectory under protected subdirectory", above)
		}
	}
	return nil
}

// isNonEmptyDirLocked reports whether path is a directory with at least one child.
func (r *request) isNonEmptyDirLocked(path string) bool {
	names, err := dfs.PathComponents(path)
	if err != nil {
		return false
	}

	var walk namespace.ResolvedPath
	if r.n.ns.ResolvePath(&walk, names) != nil {
		return false
	}
	last := walk.Last()
	return last != nil && last.IsDir() && last.Children > 0
}

// checkStoragePolicyAccess returns an error if storage policies are disabled, or are restricted to
// superusers and the caller is not one.
func (n *NameNode) checkStoragePolicyAccess(c *protocol.Caller, rpcName, action string) error {
	guards := &n.cfg.Files.Guards
	if guards.PoliciesOff {
		return &dfs.Error{
			Kind: dfs.Other,
			Msg:  "Failed to " + action + " since dfs.storage.policy.enabled is set to false.",
		}
	}
	if guards.PoliciesBySuperuser {
		return n.CheckSuperuser(c, rpcName)
	}
	return nil
}
