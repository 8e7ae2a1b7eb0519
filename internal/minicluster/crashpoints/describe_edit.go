package crashpoints

import (
	"fmt"
	"path"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
)

// isBookkeeping reports whether an edit changes nothing that an application relies on.
func isBookkeeping(o op.Op) bool {
	switch o := o.(type) {
	case *op.Cluster, *op.BeginEpoch, *op.NextStamp, *op.ReserveBlocks, *op.ParityGroup:
		return true
	case *op.Delete:
		return o.Name == "" // it frees inodes that were deleted earlier
	}
	return false
}

// describeIrreversibleEdit says what an edit has done, or returns "" if a rollback undoes it.
func describeIrreversibleEdit(o op.Op) string {
	switch o.(type) {
	case *op.DirSnapshot:
		return "changed snapshots or restore points"
	case *op.ECPolicy:
		return "changed the cluster's erasure coding policies"
	case *op.Upgrade:
		return "began or ended a rolling upgrade"
	}
	return ""
}

// describeEdit returns the operation of an edit that is about to be applied. The edit changes only
// inodes on and below the operation's paths.
func describeEdit(ns *namespace.State, o op.Op) Operation {
	below := func(dir dfs.InodeID, names ...string) []string {
		parent, _ := ns.Path(dir)
		return []string{path.Join(parent, path.Join(names...))}
	}
	onFile := func(name string, file dfs.InodeID) Operation {
		return Operation{Name: name, Paths: listPaths(ns, file), file: file}
	}

	switch o := o.(type) {
	case *op.Mkdirs:
		return Operation{Name: "mkdir", Paths: below(o.Parent, o.Names...)}
	case *op.Create:
		if o.Existing != 0 {
			return Operation{Name: "overwrite", Paths: below(o.Parent, o.Names...), Detail: formatBytes(0)}
		}
		return Operation{Name: "create", Paths: below(o.Parent, o.Names...)}
	case *op.CreateClosed:
		operation := describeEdit(ns, &o.Create)
		operation.Detail = formatBytes(o.Block.Length) + ", atomically"
		return operation
	case *op.Delete:
		return Operation{Name: "delete", Paths: below(o.Parent, o.Name)}
	case *op.Rename:
		paths := append(below(o.SrcParent, o.SrcName), below(o.DstParent, o.DstName)...)
		return Operation{Name: "rename", Paths: paths}
	case *op.Concat:
		paths := append(listPaths(ns, o.Sources...), listPaths(ns, o.Target)...)
		return Operation{Name: "concat", Paths: paths, file: o.Target}

	case *op.Append:
		return onFile("append", o.File)
	case *op.AddBlock:
		return onFile("write", o.File)
	case *op.UpdateBlocks:
		return onFile("write", o.File)
	case *op.AbandonBlock:
		return onFile("abandon block", o.File)
	case *op.Close:
		return onFile("close", o.File)
	case *op.Truncate:
		return onFile("truncate", o.File)
	case *op.CommitSync:
		block, _ := ns.Block(o.Block.ID)
		return onFile("recover lease", block.File)

	case *op.SetAttr:
		name, detail := describeAttributes(o)
		return Operation{Name: name, Paths: listPaths(ns, o.Target), Detail: detail}
	case *op.SetACL:
		return Operation{Name: "setfacl", Paths: listPaths(ns, o.Target)}
	case *op.SetXAttr:
		attr := dfs.XAttr{Space: o.Space, Name: o.Name}
		return Operation{Name: "setfattr", Paths: listPaths(ns, o.Target), Detail: attr.FullName()}
	}
	return Operation{}
}

func describeAttributes(o *op.SetAttr) (name, detail string) {
	switch {
	case o.Mask&op.AttrMode != 0:
		return "chmod", fmt.Sprintf("%03o", uint16(o.Mode))
	case o.Mask&(op.AttrOwner|op.AttrGroup) != 0:
		return "chown", strings.TrimSuffix(o.Owner+":"+o.Group, ":")
	case o.Mask&op.AttrReplication != 0:
		return "setrep", fmt.Sprint(o.Replication)
	case o.Mask&(op.AttrModTime|op.AttrAccessTime) != 0:
		return "set times", ""
	case o.Mask&op.AttrPolicy != 0:
		return "set storage policy", ""
	}
	return "set quota", ""
}

// listPaths returns the paths of those inodes that are not deleted.
func listPaths(ns *namespace.State, inodes ...dfs.InodeID) (paths []string) {
	for _, id := range inodes {
		if p, exists := ns.Path(id); exists {
			paths = append(paths, p)
		}
	}
	return paths
}
