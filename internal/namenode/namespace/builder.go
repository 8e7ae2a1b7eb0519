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
	return &Builder{s: s, lastID: uint64(dfs.RootInodeID),
		quotas: map[uint64]Quotas{}, lostBlocks: map[uint64][]dfs.Block{}}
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

// PutECPolicy adds an erasure coding policy or changes its state. If it returns an error, the policy
// is not supported and the Builder is unchanged.
func (b *Builder) PutECPolicy(r op.ECPolicyRecord) (err error) {
	row, _ := b.s.tree.ECPolicies().ByID(r.ID)
	if row.Policy == nil {
		if row.Policy, err = buildECPolicy(&r); err != nil {
			return err
		}
		if r.ID < dfs.FirstUserECPolicy || r.ID > maxECPolicyID ||
			b.s.tree.ECPolicies().ByName([]byte(row.Policy.Name)) != nil {
			return fmt.Errorf("a user-defined policy can't have this name with id %d", r.ID)
		}
	}
	if r.State < dfs.ECDisabled || r.State > dfs.ECRemoved ||
		r.State == dfs.ECRemoved && r.ID < dfs.FirstUserECPolicy {
		return fmt.Errorf("policy %d can't have state %d", r.ID, r.State)
	}
	row.State = r.State
	b.s.tree.PutECPolicy(row)
	return nil
}

// SetClusterSetting stores a cluster-wide setting; an empty value removes it.
func (b *Builder) SetClusterSetting(key, value string) { b.s.tree.SetClusterSetting(key, value) }

// AddInode adds an inode that is in no directory yet, or sets the root's attributes. If w is not
// nil, the file is open and its last block is under construction. All arguments are copied.
func (b *Builder) AddInode(id uint64, name string, a *Attrs, blocks []dfs.Block, w *Writer) error {
	if a.Type == dfs.TypeDirectory && a.Quotas != NoQuotas {
		b.quotas[id] = a.Quotas
	}
	if id == uint64(dfs.RootInodeID) && a.Type == dfs.TypeDirectory {
		root := b.s.tree.EditInode(inode.RootSlot, inode.Unversioned)
		root.SetMetadata(a.Metadata)
		b.putACLAndXAttrs(root, a)
		return nil
	}
	e, err := b.addUnplacedInode(id, name, a, w)
	if err != nil {
		return err
	}
	e.LoadName(name)
	for i, block := range blocks {
		if err := b.admitNewBlock(e.Slot(), block); err != nil {
			return err
		}
		switch {
		case w != nil && i == len(blocks)-1:
			e.AppendBlock(block, protocol.BlockUnderConstruction)
		case len(blocks) == 1:
			e.LoadOnlyBlock(block)
		default:
			e.AppendBlock(block, protocol.BlockCompleted)
		}
	}
	return nil
}

func (b *Builder) addUnplacedInode(id uint64, name string, a *Attrs, w *Writer) (e inode.Editor, err error) {
	t := &b.s.tree
	if err := checkStorableName(name); err != nil {
		return e, err
	}
	switch {
	case id == 0 || id > MaxBuiltInodeID || t.SlotByID(id) != 0:
		return e, fmt.Errorf("inode id %d is out of range or used twice", id)
	case !t.HasRoomForInodes(1) || !t.HasRoomForString(a.Owner) || !t.HasRoomForString(a.Group):
		return e, errors.New("there are too many inodes, users or groups")
	}
	if r := inode.Redundancy(a.Layout); r&inode.Striped != 0 {
		if t.ECPolicies().PolicyForRedundancy(r) == nil {
			return e, fmt.Errorf("there is no erasure coding policy %d", uint8(r))
		}
		t.MarkECPolicyUsed(uint8(r))
	}
	b.lastID = max(b.lastID, id)
	e = t.AddUnplacedInode(id, a.Type, &a.Metadata)
	if len(a.ACL) > 0 || len(a.XAttrs) > 0 {
		b.putACLAndXAttrs(e, a)
	}
	if w != nil {
		e.OpenForWriting(w.Holder, w.Machine, 0)
	}
	return e, nil
}

func checkStorableName(name string) error {
	if name == "" || len(name) > inode.MaxName || strings.Contains(name, "/") {
		return fmt.Errorf("invalid name %.100q of %d bytes", name, len(name))
	}
	return nil
}

func (b *Builder) putACLAndXAttrs(e inode.Editor, a *Attrs) {
	e.PutACL(a.ACL)
	e.PutXAttrs(b.adoptXAttrs(a.XAttrs))
	if in := b.s.tree.InodeAt(e.Slot()); b.s.tree.IsEncryptionZone(in) {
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
	t := &b.s.tree
	first, last := block.ID.SequenceNumber(), block.ID.SequenceNumber()
	if block.ID.IsStriped() {
		last += dfs.MaxBlocksInGroup - 1
	}
	if first == 0 || block.ID.Index() != 0 || block.ID.IsStriped() != t.InodeAt(file).IsStriped() {
		return fmt.Errorf("block %s does not have the layout of its file", block)
	}
	var other uint32
	if len(t.ECPolicies()) > 0 {
		other = t.LookupBlockRef((first | dfs.StripedBit).Group())
	}
	for id := first; id <= last && other == 0; id++ {
		other = t.BlockRefByInternalID(uint64(id))
	}
	if other != 0 {
		return fmt.Errorf("the id of block %s collides with that of block %s of inode %d",
			block, t.BlockAt(other).ToDFSBlock(), t.InodeAt(t.FileSlotOfBlock(other)).ID())
	}
	if !t.HasRoomForBlock() {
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
	t, in := &b.s.tree, b.inodeByID(id)
	quotas, pending := b.quotas[id]
	if !pending {
		q := b.s.history.currentQuotas(id)
		quotas = Quotas{q.ns, q.ds, q.types}
	}
	return Attrs{t.InodeMetadata(in), in.Type(), t.ACL(id), t.XAttrs(id), quotas}
}

// Path returns an inode's path, which lies in a snapshot if the inode is deleted. It returns "" if
// the inode no longer exists.
func (b *Builder) Path(id uint64) string {
	if path, live := b.s.Path(dfs.InodeID(id)); live || b.Type(id) == 0 {
		return path
	}
	h := &b.s.history
	m, ok := h.snap.snapshots.Get(h.newestSnapshotContainingInode(id, 0, math.MaxUint64))
	if !ok {
		return ""
	}
	path, _ := h.pathInSnapshot(snapshotInodeID(m.idPrefix, id), math.MaxInt)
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
func (b *Builder) AddVersion(id uint64, v *Version) error {
	r := op.VersionRecord{
		Inode: id, Until: v.Until, Since: v.Since, Parent: v.Parent, Name: v.Name,
		Mode: uint16(v.Mode), Policy: v.Policy, Owner: v.Owner, Group: v.Group,
		ModTime: v.ModTime, AccessTime: v.AccessTime, ACL: v.ACL, XAttrs: b.adoptXAttrs(v.XAttrs),
		Replication: uint16(v.Layout), BlockSize: int64(v.Layout >> 16),
	}
	if b.Type(id) == dfs.TypeDirectory {
		r.Children = uint32(v.Size)
		if err := b.s.history.loadInodeVersion(&r); err != nil {
			return err
		}
		q := v.Quotas
		return b.AddSnapshotRecord(&VersionQuotaRecord{id, v.Until, q.Names, q.Space, q.Types})
	}
	r.Length = v.Size
	left := v.Size
	for _, block := range v.Blocks {
		if left <= 0 {
			break
		}
		left -= block.Length
		r.Blocks = append(r.Blocks, uint64(block.ID.SequenceNumber()))
		b.lostBlocks[id] = append(b.lostBlocks[id], block)
	}
	return b.s.history.loadInodeVersion(&r)
}

// FinishSnapshots retains the deleted inodes and blocks that snapshots contain, and frees the rest.
// It returns the number of freed inodes.
func (b *Builder) FinishSnapshots() (freed int, err error) {
	s := b.s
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
	h, in := &b.s.history, b.s.tree.InodeAt(slot)
	versions, _ := h.snap.versions.Get(in.ID())
	newest, _ := h.snap.snapshots.Get(versions[len(versions)-1].until)
	m := b.s.tree.InodeMetadata(in)
	m.Policy = cmp.Or(m.Policy, h.storagePolicyInSnapshot(snapshotInodeID(newest.idPrefix, in.ID())))
	b.s.tree.EditInode(slot, inode.Unversioned).SetMetadata(m)
	h.chargeRetainedInodeToQuota(slot)
}

// retainLostBlocks adds to a file's shadow file the blocks of its versions that no file has.
func (b *Builder) retainLostBlocks(id uint64) error {
	t, h := &b.s.tree, &b.s.history
	file, shadow := t.SlotByID(id), uint32(0)
	longest := map[dfs.BlockID]int64{} // versions may disagree on a block's length
	for _, block := range b.lostBlocks[id] {
		longest[block.ID] = max(longest[block.ID], block.Length)
	}
	for _, block := range b.lostBlocks[id] {
		if ref := t.LookupBlockRef(block.ID); ref != 0 {
			owner := t.InodeAt(t.FileSlotOfBlock(ref)).ID()
			h.recordFilesSharingBlocks(cmp.Or(h.snap.shadowOwner[owner], owner), id)
			continue
		}
		block.Length = longest[block.ID]
		if err := b.admitNewBlock(file, block); err != nil {
			return err
		}
		if shadow == 0 {
			shadow = h.createInodeForTruncatedBlocks(file)
			h.chargeTruncatedBlocksToQuota(id, shadow)
		}
		t.EditInode(shadow, inode.Unversioned).AppendBlock(block, protocol.BlockCompleted)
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
	c := s.tree.Counters()
	s.epochs = newEpochHistoryFromList([]Epoch{
		{FirstBlock: 1, EndBlock: c.NextBlock, EndStamp: c.NextGenStamp},
		{Number: 1, Began: txid + 1, FirstBlock: c.NextBlock, FirstStamp: c.NextGenStamp},
	})
	if !s.history.snap.isInUse() {
		return s, nil
	}
	return s, (&invariantChecker{s: s}).checkSnapshots()
}
