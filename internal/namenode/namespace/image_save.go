package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/ordered"
)

// Names of the fsimage sections. Some are reserved for future use; an fsimage with one is rejected.
const (
	SectionMeta     = "meta"     // ID counters and table sizes
	SectionStrings  = "strings"  // interned user, group and host names
	SectionTree     = "tree"     // files and directories with their first blocks
	SectionBlocks   = "blocks"   // blocks that do not fit into their file's inode record
	SectionWriters  = "writers"  // files that are open for writing
	SectionRetry    = "retry"    // the retry cache, oldest first
	SectionQuotas   = "quotas"   // namespace and space quotas, by directory
	SectionACLs     = "acls"     // ACLs, by inode
	SectionXAttrs   = "xattrs"   // extended attributes, by inode
	SectionSettings = "settings" // cluster-wide settings

	SectionParityGroups = "paritygroups" // parity groups; omitted if there are none
	// Ranges of issued block IDs and generation stamps; may be omitted.
	SectionEpochs     = "epochs"
	SectionTypeQuotas = "typequotas" // storage type quotas; omitted if there are none
	// Snapshots, restore points and truncates that copy; omitted if unused.
	SectionSnapshots  = "snapshots"
	SectionUnproven   = "unproven"   // blocks whose length is unproven; omitted if there are none
	SectionECPolicies = "ecpolicies" // erasure coding policies; omitted until one is used or changed
	// Each subtree's latest change of permissions; omitted if there are none.
	SectionAccessEpochs = "accessepochs"

	SectionSymlinks = "symlinks" // section name reserved for symbolic links
	SectionCache    = "cache"    // section name reserved for a later version
	SectionSecrets  = "secrets"  // section name reserved for secrets
)

var reservedSections = []string{SectionSymlinks, SectionCache, SectionSecrets}

// imageVersion is the only fsimage format version that is written and loaded.
const imageVersion = 4

// CheckpointView is an immutable view of the state from which an fsimage is saved, like HDFS's
// FSImageFormatProtobuf.Saver. It is safe for use by any goroutine while the state changes: pages
// are shared and copied on write, so no operation waits for a checkpoint.
//
// Any number of views may exist. While they do, each modified page (64 KiB for inodes) is copied
// once.
type CheckpointView struct {
	tree   *inode.TreeView
	retry  inode.PagedArray[retryEntry]
	groups parityGroups
	// firstRetry is the slot of the oldest entry in retry.
	firstRetry      uint32
	ec              inode.ECPolicyTable
	hasParityGroups bool
	snapshots       snapshotTables
	epochs          epochHistory
	unproven        ordered.Map[dfs.BlockID, UnprovenBlock]
	meta            Meta
	generation      uint64 // of the State
}

// NewCheckpointView returns a copy-on-write view of the namespace, which can be read without a
// lock. The call needs the write lock and takes about 50 µs. Call ReleaseCheckpointView after use.
func (s *State) NewCheckpointView() *CheckpointView {
	view := &CheckpointView{
		tree:            s.tree.CopyOnWriteView(),
		retry:           s.retry.entries.CopyOnWriteView(),
		groups:          s.groups.copyOnWriteView(),
		firstRetry:      s.retry.all.first,
		ec:              s.tree.ECPolicies(),
		hasParityGroups: s.groups.hasParityGroups(),
		snapshots:       s.history.snap.copyOnWriteView(),
		epochs:          s.epochs,
		unproven:        s.unproven.byID.Clone(),
		generation:      s.generation,
	}

	digest := s.Digest()
	counters := s.tree.Counters()
	view.meta = Meta{
		Version:   imageVersion,
		TxID:      s.history.txID,
		NextInode: counters.NextInode,
		NextBlock: counters.NextBlock,
		NextStamp: counters.NextGenStamp,
		AuthEpoch: counters.AccessEpoch,
		Inodes:    uint64(s.tree.NumInodes()),
		Blocks:    uint64(s.tree.NumBlocks()),
		Chunks:    view.tree.NumInodeChunks(),
		Digest:    digest[:],
	}
	return view
}

// ReleaseCheckpointView releases a view returned by NewCheckpointView. Copy-on-write stops once all
// views are released. The caller must hold the write lock.
func (s *State) ReleaseCheckpointView(view *CheckpointView) {
	// Restore has replaced the tables that counted this view. If the new ones missed a view in their
	// count, they would not copy their pages during the next checkpoint.
	if view.generation != s.generation {
		return
	}

	s.tree.ReleaseView()
	s.retry.entries.ReleaseView()
	s.groups.releaseView()
}

// Digest returns the hash of the namespace at the time when v was created.
func (v *CheckpointView) Digest() dfs.Digest { return dfs.Digest(v.meta.Digest) }

// TxID returns the last transaction that the checkpoint view includes.
func (v *CheckpointView) TxID() dfs.TxID { return v.meta.TxID }

// Sections returns the sections of the image. They must be written in order, because later ones use
// results of earlier ones.
//
// Empty optional sections are omitted, so that older versions can read the images of a cluster that
// uses no newer features.
func (v *CheckpointView) Sections() []dfs.Section {
	var longFiles []*inode.Inode // files whose blocks do not all fit into their inode record
	list := []dfs.Section{
		{Name: SectionMeta, Write: v.writeMetaSection},
		{Name: SectionStrings, Write: v.tree.WriteStringTable},
		{Name: SectionTree, Write: func(emit op.ChunkEmitter) (err error) {
			longFiles, err = v.tree.WriteInodes(emit)
			return err
		}},
		{Name: SectionBlocks, Write: func(emit op.ChunkEmitter) error {
			return v.tree.WriteOverflowBlocks(emit, longFiles)
		}},
		{Name: SectionWriters, Write: v.tree.WriteOpenFiles},
		{Name: SectionRetry, Write: v.writeRetryCache},
		{Name: SectionQuotas, Write: v.tree.WriteQuotas},
		{Name: SectionACLs, Write: v.tree.WriteACLs},
		{Name: SectionXAttrs, Write: v.tree.WriteXAttrs},
		{Name: SectionSettings, Write: v.tree.WriteSettings},
	}

	if v.hasParityGroups {
		list = append(list, dfs.Section{Name: SectionParityGroups, Write: v.groups.writeImageSection})
	}
	if v.epochs.current.Number > 0 {
		list = append(list, dfs.Section{Name: SectionEpochs, Write: v.writeEpochs})
	}
	if v.tree.HasTypeQuotas() {
		list = append(list, dfs.Section{Name: SectionTypeQuotas, Write: v.tree.WriteTypeQuotas})
	}
	if v.tree.HasAccessEpochs() {
		list = append(list, dfs.Section{Name: SectionAccessEpochs, Write: v.tree.WriteAccessEpochs})
	}
	if len(v.ec) > 0 {
		write := func(emit op.ChunkEmitter) error { return writeECPolicies(v.ec, emit) }
		list = append(list, dfs.Section{Name: SectionECPolicies, Write: write})
	}
	if v.unproven.Len() > 0 {
		list = append(list, dfs.Section{Name: SectionUnproven, Write: v.writeUnprovenBlocks})
	}
	if v.snapshots.isInUse() {
		list = append(list, dfs.Section{Name: SectionSnapshots, Write: v.snapshots.writeImageSection})
	}
	return list
}

func (v *CheckpointView) writeMetaSection(emit op.ChunkEmitter) error {
	c := op.Coder{}
	v.meta.encodeOrDecode(&c)
	return emit(c.Data)
}

func (v *CheckpointView) writeRetryCache(emit op.ChunkEmitter) error {
	chunks := op.ChunkWriter{Emit: emit}
	for slot := v.firstRetry; slot != 0; slot = v.retry.At(slot).links[listAll].next {
		entry := v.retry.At(slot)
		record := RetryRecord{
			Call:  entry.callID(),
			Kind:  entry.kind,
			OK:    entry.ok,
			Time:  entry.time,
			ID:    entry.id,
			Extra: entry.extra,
		}
		record.encodeOrDecode(&chunks.Coder)
		chunks.EndRecord()
	}
	chunks.Flush()
	return chunks.Err
}
