package namenode

import (
	"cmp"
	"context"
	"path"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
)

// FsckTree calls fn with the health of every file and directory at and below path.
func (n *NameNode) FsckTree(
	ctx context.Context, c *protocol.Caller, path string, fn func(*protocol.FileHealth) error,
) error {
	var who permission.Checker
	var root namespace.Inode
	err := n.runAuditedRead(c, "fsck", path, func(r *request) error {
		if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{}); err != nil {
			return err
		}
		ino := r.walk.Last() // unlike most calls, fsck accepts .snapshot
		if ino == nil {
			return fileNotFoundError(path)
		}
		who, root = r.who, *ino
		return nil
	})
	if err != nil {
		return err
	}

	return n.health.visitTreeHealth(ctx, &who, cleanAbsolutePath(path), &root, fn)
}

func cleanAbsolutePath(p string) string { return path.Clean("/" + p) }

// lookupSubtreeLocked returns the inode to which a listing is restricted, or 0 if the path does not
// exist. An empty path means the root.
func (n *NameNode) lookupSubtreeLocked(path string) dfs.InodeID {
	var walk namespace.ResolvedPath
	names, err := dfs.PathComponents(cmp.Or(path, "/"))
	if err != nil || n.ns.ResolvePath(&walk, names) != nil || walk.Last() == nil {
		return 0
	}
	return walk.Last().ID
}

// FsckBlock returns the health of a block and the path of its file. It requires superuser
// privilege, and returns dfs.NotFound if no file owns the block.
func (n *NameNode) FsckBlock(c *protocol.Caller, id dfs.BlockID) (protocol.BlockHealth, string, error) {
	r, err := n.beginSuperuserRequest(c, "fsck")
	if err != nil {
		return protocol.BlockHealth{}, "", err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	b, ok := n.ns.Block(id.Group())
	if !ok {
		return protocol.BlockHealth{}, "", dfs.Errorf(dfs.NotFound, "Block %s does not exist", id)
	}

	filePath, hasPath := n.health.blockPathLocked(&b)
	// A parity group also depends on a block that no path leads to, but that is not freed yet.
	if b.Kind != protocol.BlockOfFile || (!hasPath && b.Group != 0) {
		health := protocol.BlockHealth{
			Block:    b.Block,
			Complete: true,
			Replicas: n.blocks.AppendReplicaHealth(nil, id),
		}
		n.health.fillParityGroupHealthLocked(&health, b.Group)
		return health, "", nil
	}

	ino, known := n.ns.Inode(b.File)
	if !hasPath || !known {
		return protocol.BlockHealth{}, "", dfs.Errorf(dfs.NotFound, "Block %s does not exist", id)
	}
	return n.health.blockHealthLocked(&b, &ino), filePath, nil
}

// LostBlocks returns up to limit blocks of the files at and below path that have no healthy replica
// and cannot be reconstructed. It lists them in ID order, starting after the given ID.
func (n *NameNode) LostBlocks(
	c *protocol.Caller, path string, after dfs.BlockID, limit int,
) ([]protocol.LostBlock, error) {
	r, err := n.beginSuperuserRequest(c, "listCorruptFileBlocks")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	if err := r.resolveAndCheckAccessLocked(path, permission.RequiredAccess{}); err != nil {
		return nil, err
	}
	if r.walk.Last() == nil {
		return nil, fileNotFoundError(path)
	}

	var list []protocol.LostBlock
	n.health.forEachLostBlockLocked(after, func(b *op.BlockInfo) bool {
		if n.ns.IsWithin(b.File, r.walk.Last().ID) {
			list = append(list, protocol.LostBlock{
				ID:          b.ID,
				Replication: int(b.Replication),
				Path:        n.ns.ShortPath(b.File),
			})
		}
		return len(list) < limit
	})
	return list, nil
}

// ClusterHealth returns the cluster-wide figures of an fsck report.
func (n *NameNode) ClusterHealth() protocol.ClusterHealth {
	stats := n.BlockStats()
	return protocol.ClusterHealth{
		PoolID:         n.cluster.PoolID,
		Datanodes:      stats.Nodes.Live,
		Racks:          n.blocks.RackCount(),
		Replication:    int(n.cfg.Files.Defaults.Replication),
		MinReplication: int(n.cfg.Files.MinReplication),
		Queued:         stats.Blocks.PendingRepair,
		Waiting:        stats.Parity.Waiting,
		WaitReason:     stats.Parity.WaitReason,
	}
}
