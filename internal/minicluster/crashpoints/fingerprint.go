package crashpoints

import (
	"fmt"
	"math"
	"path"
	"strings"

	"github.com/cespare/xxhash/v2"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
)

// fingerprint identifies a state by its paths, attributes and contents. It omits what differs from
// one run of a job to the next: inode IDs, and times that the job has not set. It also omits
// leases, because they are recovered.
type fingerprint struct {
	// sum is the sum of the hashes of all inodes, minus that at the start of the job. An edit
	// subtracts the old hashes of the inodes that it can change, and adds the new ones.
	sum uint64
	// modTimes has the modification times that the job has set.
	modTimes map[dfs.InodeID]int64
}

// hashPaths returns the sum of the hashes of the inodes on and below the paths, which need not exist.
func (f *fingerprint) hashPaths(ns *namespace.State, paths []string) (sum uint64) {
	inodes := map[dfs.InodeID]string{}
	for _, p := range paths {
		var resolved namespace.ResolvedPath
		names := strings.FieldsFunc(p, func(c rune) bool { return c == '/' })
		_ = ns.ResolvePath(&resolved, names) // fails only for a reserved path
		for i, in := range resolved.Inodes {
			inodes[in.ID] = resolved.PathTo(i)
		}
		if last := resolved.Last(); last != nil && last.IsDir() {
			addDescendants(ns, last.ID, inodes)
		}
	}

	for id, p := range inodes {
		sum += f.hashInode(ns, id, p)
	}
	return sum
}

func addDescendants(ns *namespace.State, dir dfs.InodeID, paths map[dfs.InodeID]string) {
	in, _ := ns.Inode(dir)
	children, _ := ns.ListDir(nil, dir, "", in.Children)
	for _, child := range children {
		paths[child.ID] = path.Join(paths[dir], child.Name)
		if child.Children > 0 {
			addDescendants(ns, child.ID, paths)
		}
	}
}

func (f *fingerprint) hashInode(ns *namespace.State, id dfs.InodeID, path string) uint64 {
	inode, _ := ns.Inode(id)
	quota, _ := ns.Quota(id)
	hash := xxhash.New()
	fmt.Fprintln(hash, path, inode.Type, inode.Mode, inode.Owner, inode.Group,
		inode.Replication, inode.EC, inode.BlockSize, inode.Policy)
	fmt.Fprintf(hash, "%#v %#v\n", ns.ACL(id), ns.XAttrs(id))
	fmt.Fprintln(hash, quota.NSLimit, quota.DSLimit, f.modTimes[id])

	// A block's ID and length stand for its bytes. Those never change, because a truncate copies a
	// block that a restore point has.
	for _, b := range ns.Blocks(nil, id, 0, math.MaxInt64) {
		if b.Length > 0 {
			fmt.Fprintln(hash, b.ID, b.Length)
		}
	}
	return hash.Sum64()
}
