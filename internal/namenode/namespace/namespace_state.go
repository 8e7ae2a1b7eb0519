package namespace

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/feature"
)

// Records refer to each other by slot, never by pointer. Anything that outlives the process
// (images, logs, the digest) uses inode and block IDs instead, because loading assigns new slots:
//
//	path component  (directory's slot, name) --names--> inodes
//	inode ID                                  --ByID--> inodes
//	block ID                               --ByBlock--> an inode, or blocks
//
//	an inode has    parent --> inodes     name --> arena     owner, group --> strings
//	                and, depending on its type:
//	                directory: children --> dirs
//	                closed file: one inline block, or several --> blocks, in a circular list
//	                open file: --> writers --> blocks and leases

// State is the hard state of a nameservice: what HDFS's FSNamesystem saves in an fsimage. Use New
// to create one.
//
// Each of its tables maintains its own indexes, counters and part of the digest. CheckInvariants
// recomputes all of them.
type State struct {
	tree    inode.Tree
	history versionedTree
	groups  parityGroups
	retry   retryCache
	epochs  epochHistory
	events  eventLog
	// unproven holds the blocks that lease recovery has closed without proof of their length.
	unproven unprovenBlocks
	// toRecheck is the result of BlocksToRecheck.
	toRecheck []dfs.Block
	// decoder holds the op structs that each Apply reuses. A decoded op's strings point into the
	// caller's edit record, so they must be copied before being stored.
	decoder *op.Decoder
	// generation counts the calls of reset, each of which replaces all tables.
	generation uint64
}

// Options configures a new namespace; the zero value is usable. Except for Seed and CacheLock, the
// fields matter only at format time and are stored in the image.
type Options struct {
	Owner string   // the root's owner; default "hdfs"
	Group string   // the root's group; default "supergroup"
	Mode  dfs.Mode // the root's mode; default 0755
	Time  int64    // the root's modification time, in Unix ms
	// FeatureLevel is the cluster's feature level; default feature.OldestReadable.
	FeatureLevel feature.Level
	// Seed randomizes the in-memory hash tables against deliberate name collisions. It affects no
	// result or digest, and survives Restore.
	Seed uint64
	// CacheLock must be set if queries run concurrently, because they fill caches in a deep tree.
	// It affects no result or digest, and survives Restore.
	CacheLock inode.CacheLock
}

// New returns a namespace that contains only the root directory.
func New(opt Options) *State {
	s := new(State)
	s.tree = inode.NewTree(opt.Seed, s.history.saveInodeBeforeChange)
	if opt.CacheLock != nil {
		s.tree.SetCacheLock(opt.CacheLock)
	}
	s.retry.seed = opt.Seed
	s.reset()

	opt.Owner = cmp.Or(opt.Owner, "hdfs")
	opt.Group = cmp.Or(opt.Group, "supergroup")
	opt.Mode = cmp.Or(opt.Mode, 0o755)
	s.tree.Format(opt.Owner, opt.Group, opt.Mode, inode.ClampTimestamp(opt.Time))
	s.raiseFeatureLevel(cmp.Or(opt.FeatureLevel, feature.OldestReadable))
	return s
}

// reset removes everything from the namespace, even the root directory.
func (s *State) reset() {
	*s = State{
		tree:    s.tree.NewEmptyTreeWithSameSeed(),
		history: versionedTree{tree: &s.tree, snap: newSnapshotTables()},
		groups:  parityGroups{tree: &s.tree},
		retry: retryCache{
			index:  inode.NewNameTable(),
			seed:   s.retry.seed,
			limits: DefaultRetryCacheLimits(),
		},
		epochs:   newEpochHistory(),
		events:   eventLog{tree: &s.tree, enabled: s.events.enabled},
		decoder:  new(op.Decoder),
		unproven: newUnprovenBlocks(),

		generation: s.generation + 1,
	}
}

// Digest returns a hash of the whole namespace. It is kept up to date, so it takes constant time.
func (s *State) Digest() dfs.Digest {
	sum := s.tree.IncrementalDigest()
	sum.Add(s.history.sum)
	sum.Add(s.groups.sum)
	sum.Add(s.retry.sum)
	sum.Add(s.epochs.sum)
	sum.Add(s.unproven.sum)
	return sum.ToDigest()
}

// PathPermissionHash returns a hash of the path to an inode and the permissions along it. The
// caller stores it in an op, under the same read lock as its permission check, and Apply rejects
// the op if the hash has changed. Read-only operations do not need it.
func (s *State) PathPermissionHash(n *Inode) uint64 { return s.tree.PathPermissionHash(n.slot) }

// resolveIfStillAuthorized returns the slot of an op's inode, or errConflict if the inode's path or
// permissions changed after the caller's permission check. A permHash of 0 skips the comparison.
func (s *State) resolveIfStillAuthorized(id dfs.InodeID, permHash uint64) (uint32, error) {
	slot := s.tree.LookupLiveInode(id)
	if slot == 0 {
		return 0, errConflict
	}
	if permHash != 0 && s.tree.PathPermissionHash(slot) != permHash {
		return 0, errConflict
	}
	return slot, nil
}

// LastAppliedTxID returns the TxID of the last applied record, or of the loaded image.
func (s *State) LastAppliedTxID() dfs.TxID { return s.history.txID }

// NextAccessEpoch returns the access epoch that the next change of a subtree's permissions will
// start. A Delete op carries it because PathPermissionHash covers only the path to the subtree,
// while the delete needs permissions on every directory in it.
func (s *State) NextAccessEpoch() uint64 { return s.tree.Counters().AccessEpoch + 1 }

// HasAccessChanged reports whether the permission to delete a directory's subtree may have changed
// since NextAccessEpoch returned epoch. Changes outside the subtree do not count.
func (s *State) HasAccessChanged(dir dfs.InodeID, epoch uint64) bool {
	return s.tree.HasAccessChanged(dir, epoch)
}
