package namespace

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// A Builder constructs a State from the metadata of another file system. Unlike ops, its methods
// take all IDs from the caller, and enforce neither quotas nor leases: they record what has already
// happened. Call them in this order:
//
//  1. AddInode, then AddChildren, then FinishTree
//  2. AddSnapshotRecord and AddVersion, then FinishSnapshots
//  3. the methods that change the tree, such as Create and Move
//  4. Finish
//
// Inode IDs passed to a method that returns no error must exist. After an error, the Builder must
// be discarded. It is not safe for concurrent use.
type Builder struct {
	s *State
	// quotas holds the limits of directories until FinishSnapshots, when their usage is known.
	quotas map[uint64]Quotas
	// lostBlocks holds, by file, the blocks that only its versions have, until FinishSnapshots.
	lostBlocks map[uint64][]dfs.Block
	// lastID is the highest inode ID from the caller. The namespace's own hidden inodes have IDs
	// above all that the caller will ever use.
	lastID uint64
}

// Quotas holds a directory's limits, with -1 where there is none.
type Quotas struct {
	Names, Space int64
	Types        dfs.TypeSpace
}

// NoQuotas limits nothing.
var NoQuotas = Quotas{-1, -1, inode.NoTypeLimits}

// Attrs holds the attributes of a file or directory.
type Attrs struct {
	inode.Metadata
	Type   dfs.FileType
	ACL    []dfs.ACLEntry // the extended entries, as in op.SetACL
	XAttrs []dfs.XAttr    // in any order
	Quotas Quotas         // ignored for a file
}

// Writer identifies the client that has a file open.
type Writer struct{ Holder, Machine string }

// Limits of what a Builder accepts. They leave the namespace room for IDs of its own.
const (
	MaxBuiltInodeID  = inode.MaxID / 4 * 3
	MaxBuiltBlockID  = inode.MaxBlockID / 16 * 15
	MaxBuiltGenStamp = inode.MaxGenStamp / 16 * 15
)

// NewBuilder returns a Builder whose tree has only a root.
func NewBuilder() *Builder {
	s := New(Options{})
	return &Builder{
		s:          s,
		lastID:     uint64(dfs.RootInodeID),
		quotas:     map[uint64]Quotas{},
		lostBlocks: map[uint64][]dfs.Block{},
	}
}

// State returns the namespace under construction, for queries.
func (b *Builder) State() *State { return b.s }

// ReserveIDs records that all IDs up to the given ones have been issued. All inode IDs for Create
// must be reserved before FinishSnapshots.
func (b *Builder) ReserveIDs(lastInode uint64, lastBlock dfs.BlockID, lastStamp dfs.GenStamp) error {
	if lastBlock.IsStriped() {
		lastBlock = lastBlock.SequenceNumber() + dfs.MaxBlocksInGroup - 1
	}
	if lastInode > MaxBuiltInodeID || lastBlock > MaxBuiltBlockID || lastStamp > MaxBuiltGenStamp {
		return fmt.Errorf("inode id %d, block id %d or generation stamp %d is too high",
			lastInode, uint64(lastBlock), lastStamp)
	}

	b.s.tree.ReserveInodeIDs(lastInode + 1)
	b.s.tree.AdvanceIDCounters(lastBlock+1, lastStamp+1)
	return nil
}

// PutECPolicy adds an erasure coding policy or changes its state. If it returns an error, the
// policy is not supported and the Builder is unchanged.
func (b *Builder) PutECPolicy(record op.ECPolicyRecord) (err error) {
	row, _ := b.s.tree.ECPolicies().ByID(record.ID)
	if row.Policy == nil {
		if row.Policy, err = buildECPolicy(&record); err != nil {
			return err
		}
		if record.ID < dfs.FirstUserECPolicy || record.ID > maxECPolicyID ||
			b.s.tree.ECPolicies().ByName([]byte(row.Policy.Name)) != nil {
			return fmt.Errorf("a user-defined policy can't have this name with id %d", record.ID)
		}
	}

	isKnownState := dfs.ECDisabled <= record.State && record.State <= dfs.ECRemoved
	removesSystemPolicy := record.State == dfs.ECRemoved && record.ID < dfs.FirstUserECPolicy
	if !isKnownState || removesSystemPolicy {
		return fmt.Errorf("policy %d can't have state %d", record.ID, record.State)
	}

	row.State = record.State
	b.s.tree.PutECPolicy(row)
	return nil
}

// SetClusterSetting stores a cluster-wide setting; an empty value removes it.
func (b *Builder) SetClusterSetting(key, value string) { b.s.tree.SetClusterSetting(key, value) }

// AddInode adds an inode that is in no directory yet, or sets the root's attributes. If writer is
// not nil, the file is open and its last block is under construction. All arguments are copied.
func (b *Builder) AddInode(id uint64, name string, attrs *Attrs, blocks []dfs.Block, writer *Writer) error {
	if attrs.Type == dfs.TypeDirectory && attrs.Quotas != NoQuotas {
		b.quotas[id] = attrs.Quotas
	}
	if id == uint64(dfs.RootInodeID) && attrs.Type == dfs.TypeDirectory {
		root := b.s.tree.EditInode(inode.RootSlot, inode.Unversioned)
		root.SetMetadata(attrs.Metadata)
		b.putACLAndXAttrs(root, attrs)
		return nil
	}

	editor, err := b.addUnplacedInode(id, name, attrs, writer)
	if err != nil {
		return err
	}
	editor.LoadName(name)

	for i, block := range blocks {
		if err := b.admitNewBlock(editor.Slot(), block); err != nil {
			return err
		}
		switch {
		case writer != nil && i == len(blocks)-1:
			editor.AppendBlock(block, protocol.BlockUnderConstruction)
		case len(blocks) == 1:
			editor.LoadOnlyBlock(block)
		default:
			editor.AppendBlock(block, protocol.BlockCompleted)
		}
	}
	return nil
}

func (b *Builder) addUnplacedInode(
	id uint64, name string, attrs *Attrs, writer *Writer,
) (editor inode.Editor, err error) {
	tree := &b.s.tree
	if err := checkStorableName(name); err != nil {
		return editor, err
	}
	switch {
	case id == 0 || id > MaxBuiltInodeID || tree.SlotByID(id) != 0:
		return editor, fmt.Errorf("inode id %d is out of range or used twice", id)
	case !tree.HasRoomForInodes(1), !tree.HasRoomForString(attrs.Owner), !tree.HasRoomForString(attrs.Group):
		return editor, errors.New("there are too many inodes, users or groups")
	}

	if redundancy := inode.Redundancy(attrs.Layout); redundancy&inode.Striped != 0 {
		if tree.ECPolicies().PolicyForRedundancy(redundancy) == nil {
			return editor, fmt.Errorf("there is no erasure coding policy %d", uint8(redundancy))
		}
		tree.MarkECPolicyUsed(uint8(redundancy))
	}

	b.lastID = max(b.lastID, id)
	editor = tree.AddUnplacedInode(id, attrs.Type, &attrs.Metadata)
	if len(attrs.ACL) > 0 || len(attrs.XAttrs) > 0 {
		b.putACLAndXAttrs(editor, attrs)
	}
	if writer != nil {
		editor.OpenForWriting(writer.Holder, writer.Machine, 0)
	}
	return editor, nil
}

func checkStorableName(name string) error {
	if name == "" || len(name) > inode.MaxName || strings.Contains(name, "/") {
		return fmt.Errorf("invalid name %.100q of %d bytes", name, len(name))
	}
	return nil
}

func (b *Builder) putACLAndXAttrs(editor inode.Editor, attrs *Attrs) {
	editor.PutACL(attrs.ACL)
	editor.PutXAttrs(b.adoptXAttrs(attrs.XAttrs))
	if in := b.s.tree.InodeAt(editor.Slot()); b.s.tree.IsEncryptionZone(in) {
		b.s.tree.RegisterEncryptionZone(in.ID())
	}
}

// adoptXAttrs returns a sorted copy of list, and marks the erasure coding policy in it as used.
func (b *Builder) adoptXAttrs(list []dfs.XAttr) []dfs.XAttr {
	if p := b.s.tree.ECPolicies().ByName(inode.ECPolicyNameInXAttrs(list)); p != nil {
		b.s.tree.MarkECPolicyUsed(p.ID)
	}
	list = inode.CloneXAttrs(list)
	slices.SortFunc(list, func(x, y dfs.XAttr) int {
		return cmp.Or(cmp.Compare(x.Space, y.Space), cmp.Compare(x.Name, y.Name))
	})
	return list
}

// admitBlock checks the length of a block, and reserves its ID and generation stamp.
func (b *Builder) admitBlock(block dfs.Block) error {
	if block.Length < 0 || block.Length > inode.MaxBlockLength {
		return fmt.Errorf("block %s has the invalid length %d", block, block.Length)
	}
	return b.ReserveIDs(0, block.ID, block.GenStamp)
}

// admitNewBlock is like admitBlock, and also checks that the block can be added to a file.
func (b *Builder) admitNewBlock(file uint32, block dfs.Block) error {
	tree := &b.s.tree
	first, last := block.ID.SequenceNumber(), block.ID.SequenceNumber()
	if block.ID.IsStriped() {
		last += dfs.MaxBlocksInGroup - 1
	}
	if first == 0 || block.ID.Index() != 0 || block.ID.IsStriped() != tree.InodeAt(file).IsStriped() {
		return fmt.Errorf("block %s does not have the layout of its file", block)
	}

	// Blocks and block groups take their sequence numbers from one range.
	var other uint32
	if len(tree.ECPolicies()) > 0 {
		other = tree.LookupBlockRef((first | dfs.StripedBit).Group())
	}
	for id := first; id <= last && other == 0; id++ {
		other = tree.BlockRefByInternalID(uint64(id))
	}
	if other != 0 {
		return fmt.Errorf("the id of block %s collides with that of block %s of inode %d",
			block, tree.BlockAt(other).ToDFSBlock(), tree.InodeAt(tree.FileSlotOfBlock(other)).ID())
	}

	if !tree.HasRoomForBlock() {
		return errors.New("there are too many blocks")
	}
	return b.admitBlock(block)
}

// AddChildren puts inodes into a directory. Those that are never put into one are deleted: they are
// kept only if a snapshot contains them.
func (b *Builder) AddChildren(dir uint64, children []uint64) error {
	if b.Type(dir) != dfs.TypeDirectory {
		return fmt.Errorf("inode %d has children but is not a directory", dir)
	}
	if err := b.s.tree.LoadChildren(b.s.tree.SlotByID(dir), children); err != nil {
		return fmt.Errorf("directory %d: %w", dir, err)
	}
	return nil
}

// FinishTree ends the calls of AddInode and AddChildren.
func (b *Builder) FinishTree() error { return b.s.tree.FinishBulkLoad() }

func (b *Builder) inodeByID(id uint64) *inode.Inode { return b.s.tree.InodeAt(b.s.tree.SlotByID(id)) }

// Type returns the type of a live or deleted inode, or 0 if there is none.
func (b *Builder) Type(id uint64) dfs.FileType { return b.inodeByID(id).Type() }

// Location returns an inode's parent, or 0 if it has none, and its name.
func (b *Builder) Location(id uint64) (parent uint64, name string) {
	in := b.inodeByID(id)
	return b.s.tree.InodeAt(in.Parent()).ID(), string(b.s.tree.NameBytes(in))
}

// Size returns the length of a file, or the number of a directory's children.
func (b *Builder) Size(id uint64) int64 {
	in := b.inodeByID(id)
	if in.IsDir() {
		return int64(in.BlockOrChildCount())
	}
	return in.Size()
}

// Child returns the ID of the named child of a directory, or 0.
func (b *Builder) Child(dir uint64, name string) uint64 {
	return b.s.tree.InodeAt(b.s.tree.LookupChild(b.s.tree.SlotByID(dir), name)).ID()
}

// ForEachChild calls fn for each child of a directory, in any order.
func (b *Builder) ForEachChild(dir uint64, fn func(child uint64)) {
	b.s.tree.ForEachChild(b.s.tree.SlotByID(dir), func(slot uint32) bool {
		fn(b.s.tree.InodeAt(slot).ID())
		return true
	})
}

// Attrs returns an inode's attributes. The caller must not modify the elements of its lists.
func (b *Builder) Attrs(id uint64) Attrs {
	tree, in := &b.s.tree, b.inodeByID(id)
	quotas, pending := b.quotas[id]
	if !pending {
		q := b.s.history.currentQuotas(id)
		quotas = Quotas{q.ns, q.ds, q.types}
	}

	return Attrs{
		Metadata: tree.InodeMetadata(in),
		Type:     in.Type(),
		ACL:      tree.ACL(id),
		XAttrs:   tree.XAttrs(id),
		Quotas:   quotas,
	}
}

// Path returns an inode's path, which lies in a snapshot if the inode is deleted. It returns "" if
// the inode no longer exists.
func (b *Builder) Path(id uint64) string {
	if path, live := b.s.Path(dfs.InodeID(id)); live || b.Type(id) == 0 {
		return path
	}

	history := &b.s.history
	snapshot, ok := history.snap.snapshots.Get(history.newestSnapshotContainingInode(id, 0, math.MaxUint64))
	if !ok {
		return ""
	}
	path, _ := history.pathInSnapshot(snapshotInodeID(snapshot.idPrefix, id), math.MaxInt)
	return path
}

// AddSnapshotRecord adds a *SnapshotCounters, *SnapshotDirRecord, *SnapshotRecord or
// *SnapshotMoveRecord. They must come in this order, and snapshots in the order of their numbers.
func (b *Builder) AddSnapshotRecord(r Record) error { return b.s.history.LoadSnapshotRecord(r) }

// Version is an earlier state of an inode.
type Version struct {
	Attrs
	// Until is the newest snapshot that contains the inode in this state. Since is the last one
	// before the inode got this parent and name, or 0.
	Since, Until uint64
	Parent       uint64
	Name         string
	Size         int64       // as returned by Builder.Size
	Blocks       []dfs.Block // nil if the file still has them all
}

// AddVersion adds an earlier state of an inode, oldest first, after the snapshots.
func (b *Builder) AddVersion(id uint64, version *Version) error {
	record := op.VersionRecord{
		Inode:       id,
		Until:       version.Until,
		Since:       version.Since,
		Parent:      version.Parent,
		Name:        version.Name,
		Mode:        uint16(version.Mode),
		Policy:      version.Policy,
		Owner:       version.Owner,
		Group:       version.Group,
		ModTime:     version.ModTime,
		AccessTime:  version.AccessTime,
		ACL:         version.ACL,
		XAttrs:      b.adoptXAttrs(version.XAttrs),
		Replication: uint16(version.Layout),
		BlockSize:   int64(version.Layout >> 16),
	}

	if b.Type(id) == dfs.TypeDirectory {
		record.Children = uint32(version.Size)
		if err := b.s.history.loadInodeVersion(&record); err != nil {
			return err
		}
		quotas := version.Quotas
		quotaRecord := &VersionQuotaRecord{id, version.Until, quotas.Names, quotas.Space, quotas.Types}
		return b.AddSnapshotRecord(quotaRecord)
	}

	record.Length = version.Size
	remaining := version.Size
	for _, block := range version.Blocks {
		if remaining <= 0 {
			break
		}
		remaining -= block.Length
		record.Blocks = append(record.Blocks, uint64(block.ID.SequenceNumber()))
		b.lostBlocks[id] = append(b.lostBlocks[id], block)
	}
	return b.s.history.loadInodeVersion(&record)
}

// FinishSnapshots retains the deleted inodes and blocks that snapshots contain, and frees the rest.
// It returns the number of freed inodes.
func (b *Builder) FinishSnapshots() (freed int, err error) {
	s := b.s

	// An inode in no directory is deleted. A snapshot contains it if it has versions.
	var retained, garbage []uint32
	for slot := range s.tree.AllInodeSlots() {
		if slot == inode.RootSlot || s.tree.InodeAt(slot).Parent() != 0 {
			continue
		}
		s.tree.EditInode(slot, inode.Unversioned).LoadName("")
		if _, ok := s.history.snap.versions.Get(s.tree.InodeAt(slot).ID()); ok {
			retained = append(retained, slot)
		} else {
			garbage = append(garbage, slot)
		}
	}

	for _, slot := range retained {
		b.retainDeletedInode(slot)
	}
	for _, id := range slices.Sorted(maps.Keys(b.lostBlocks)) {
		if err := b.retainLostBlocks(id); err != nil {
			return 0, fmt.Errorf("inode %d: %w", id, err)
		}
	}

	typeLimits := map[uint64]dfs.TypeSpace{}
	for id, q := range b.quotas {
		s.tree.EditInode(s.tree.SlotByID(id), inode.Unversioned).SetQuota(q.Names, q.Space)
		if q.Types != inode.NoTypeLimits {
			typeLimits[id] = q.Types
		}
	}
	b.quotas, b.lostBlocks = nil, nil

	before := s.tree.NumInodes()
	for _, slot := range retained {
		s.trimInodeKeptForSnapshots(slot, new(op.DeleteResult))
	}
	for _, slot := range garbage {
		if s.tree.InodeAt(slot).IsDir() {
			s.tree.QueueSubtreeForDeletion(slot)
		} else {
			s.freeFileBlocksAndLease(slot, new(op.DeleteResult))
			s.freeInode(slot)
		}
	}
	b.finishDeletes()
	s.tree.ResumeStorageTypeQuotas(typeLimits)
	return before - s.tree.NumInodes(), nil
}

// retainDeletedInode keeps an inode that is in no directory, with the storage policy that it
// inherited in its newest snapshot.
func (b *Builder) retainDeletedInode(slot uint32) {
	history, in := &b.s.history, b.s.tree.InodeAt(slot)
	versions, _ := history.snap.versions.Get(in.ID())
	newest, _ := history.snap.snapshots.Get(versions[len(versions)-1].until)

	metadata := b.s.tree.InodeMetadata(in)
	inherited := history.storagePolicyInSnapshot(snapshotInodeID(newest.idPrefix, in.ID()))
	metadata.Policy = cmp.Or(metadata.Policy, inherited)
	b.s.tree.EditInode(slot, inode.Unversioned).SetMetadata(metadata)
	history.chargeRetainedInodeToQuota(slot)
}

// retainLostBlocks adds to a file's shadow file the blocks of its versions that no file has.
func (b *Builder) retainLostBlocks(id uint64) error {
	tree, history := &b.s.tree, &b.s.history
	file, shadow := tree.SlotByID(id), uint32(0)
	longest := map[dfs.BlockID]int64{} // versions may disagree on a block's length
	for _, block := range b.lostBlocks[id] {
		longest[block.ID] = max(longest[block.ID], block.Length)
	}

	for _, block := range b.lostBlocks[id] {
		if ref := tree.LookupBlockRef(block.ID); ref != 0 {
			owner := tree.InodeAt(tree.FileSlotOfBlock(ref)).ID()
			history.recordFilesSharingBlocks(cmp.Or(history.snap.shadowOwner[owner], owner), id)
			continue
		}

		block.Length = longest[block.ID]
		if err := b.admitNewBlock(file, block); err != nil {
			return err
		}
		if shadow == 0 {
			shadow = history.createInodeForTruncatedBlocks(file)
			history.chargeTruncatedBlocksToQuota(id, shadow)
		}
		tree.EditInode(shadow, inode.Unversioned).AppendBlock(block, protocol.BlockCompleted)
	}
	return nil
}

// finishDeletes does all the work that a NameNode would spread over later ops.
func (b *Builder) finishDeletes() {
	for b.s.HasPendingDeletes() {
		b.s.freeDeletedInodes(maxInodesFreedPerOp, new(op.DeleteResult))
	}
	b.s.toRecheck = nil
}

// Finish returns the namespace as of the given transaction. All block IDs and generation stamps up
// to the highest ones count as issued, so that no replica of a deleted block is foreign.
func (b *Builder) Finish(txid dfs.TxID) (*State, error) {
	s := b.s
	s.history.txID = txid
	counters := s.tree.Counters()
	s.epochs = newEpochHistoryFromList([]Epoch{
		{FirstBlock: 1, EndBlock: counters.NextBlock, EndStamp: counters.NextGenStamp},
		{Number: 1, Began: txid + 1, FirstBlock: counters.NextBlock, FirstStamp: counters.NextGenStamp},
	})

	if !s.history.snap.isInUse() {
		return s, nil
	}
	return s, (&invariantChecker{s: s}).checkSnapshots()
}
