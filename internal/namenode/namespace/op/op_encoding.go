package op

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Record versions. An op has opVersion unless it uses a newer feature, so that older software
// rejects the log instead of misreading it:
//
//   - typeQuotaVersion: SetAttr with AttrTypeQuota.
//   - quotaHistoryVersion: SetAttr with AttrSaveOldQuota.
//   - epochVersion: every BeginEpoch.
//   - pointVersion, windowVersion: DirSnapshot with SnapshotPoint or SnapshotInHistoryWindow.
//   - zoneVersion: Create with a Key, which is an extra field, or SetXAttr with XAttrZone.
//   - stripedVersion: Create with an ECPolicy, which always has the Key field, or SetXAttr with
//     XAttrStriped.
//   - digestVersion: ParityGroup with a Digest, which is an extra field.
//   - pipelineVersion: AddBlock, UpdateBlocks, Append or Truncate with a Pipeline, which is an extra
//     field.
//   - incarnationVersion: AddBlock or UpdateBlocks with a Pipeline that has an incarnation.
//   - volumesVersion: AddBlock or UpdateBlocks with a Pipeline that has volumes.
//   - recoveryVersion: CommitSync with a Recovery, which adds that field and Unproven, or
//     AcceptLength with a Recovery, which is an extra field.
//   - awaitedVersion: CommitSync with a Recovery and with Awaited, which is a further field.
//   - trashVersion: Rename with an Epoch, which is an extra field.
//   - inodeGapVersion: BeginEpoch with an Inode, which is an extra field.
const (
	opVersion           = 1
	typeQuotaVersion    = 2
	quotaHistoryVersion = 3
	epochVersion        = 2
	pointVersion        = 2
	windowVersion       = 3
	zoneVersion         = 2
	stripedVersion      = 3
	digestVersion       = 2
	pipelineVersion     = 2
	incarnationVersion  = 3
	volumesVersion      = 4
	recoveryVersion     = 2
	awaitedVersion      = 3
	trashVersion        = 2
	inodeGapVersion     = 3
)

// RecordVersion returns the format version with which op is encoded.
func RecordVersion(op Op) uint8 {
	switch o := op.(type) {
	case *SetAttr:
		if o.Mask&AttrSaveOldQuota != 0 {
			return quotaHistoryVersion
		}
		if o.Mask&AttrTypeQuota != 0 {
			return typeQuotaVersion
		}
	case *Create:
		if o.ECPolicy != 0 {
			return stripedVersion
		}
		if len(o.Key) > 0 {
			return zoneVersion
		}
	case *SetXAttr:
		if o.Flags&XAttrStriped != 0 {
			return stripedVersion
		}
		if o.Flags&XAttrZone != 0 {
			return zoneVersion
		}
	case *ParityGroup:
		if !o.Digest.IsZero() {
			return digestVersion
		}
	case *AddBlock:
		return choosePipelineVersion(o.Pipeline)
	case *UpdateBlocks:
		return choosePipelineVersion(o.Pipeline)
	case *Append:
		return min(choosePipelineVersion(o.Pipeline), pipelineVersion)
	case *Truncate:
		return min(choosePipelineVersion(o.Pipeline), pipelineVersion)
	case *CommitSync:
		if o.Recovery != 0 && len(o.Awaited) > 0 {
			return awaitedVersion
		}
		if o.Recovery != 0 {
			return recoveryVersion
		}
	case *AcceptLength:
		if o.Recovery != 0 {
			return recoveryVersion
		}
	case *Rename:
		if o.Epoch != 0 {
			return trashVersion
		}
	case *BeginEpoch:
		if o.Inode != 0 {
			return inodeGapVersion
		}
		return epochVersion
	case *DirSnapshot:
		if o.Flags&SnapshotInHistoryWindow != 0 {
			return windowVersion
		}
		if o.Flags&SnapshotPoint != 0 {
			return pointVersion
		}
	}
	return opVersion
}

// opFieldCounts holds the number of fields of each op kind, excluding the header. A record with a
// different count is rejected, so older software never misreads a newer, longer record.
var opFieldCounts = [KindCount]int{
	KindMkdirs:        7,
	KindCreate:        15,
	KindAddBlock:      3,
	KindAbandonBlock:  3,
	KindUpdateBlocks:  5,
	KindClose:         3,
	KindAppend:        4,
	KindDelete:        6,
	KindRename:        9,
	KindConcat:        2,
	KindTruncate:      4,
	KindSetAttr:       12,
	KindSetACL:        3,
	KindSetXAttr:      5,
	KindNextStamp:     0,
	KindReassignLease: 3,
	KindCommitSync:    5,
	KindDirSnapshot:   5,
	KindParityGroup:   6,
	KindEpoch:         3,
	KindCluster:       2,
	KindRecall:        6,
	KindECPolicy:      ECPolicyFieldCount,
	KindUpgrade:       3,
	KindReserveBlocks: 1,
	KindCreateClosed:  17,
	KindBeginRecovery: 2,
	KindAcceptLength:  1,
}

// recordFieldCount returns the number of fields after the header for a kind and version.
func recordFieldCount(kind Kind, version uint8) int {
	switch {
	case kind == KindCreate && version >= zoneVersion,
		kind == KindParityGroup && version == digestVersion,
		(kind == KindAddBlock || kind == KindUpdateBlocks || kind == KindAppend || kind == KindTruncate) &&
			version >= pipelineVersion,
		kind == KindRename && version == trashVersion,
		kind == KindEpoch && version == inodeGapVersion,
		kind == KindAcceptLength && version == recoveryVersion:
		return opFieldCounts[kind] + 1
	case kind == KindCommitSync && version == recoveryVersion:
		return opFieldCounts[kind] + 2
	case kind == KindCommitSync && version == awaitedVersion:
		return opFieldCounts[kind] + 3
	}
	return opFieldCounts[kind]
}

// CommonHeader returns the fields that op shares with all ops.
func CommonHeader(op Op) *Head { return op.commonFields() }

// headFieldCount is the number of fields that start every op record.
const headFieldCount = 5

// Encode appends op's edit log record to dst: a msgpack array of the header and the op's fields.
func Encode(dst []byte, op Op) []byte {
	c := Coder{Data: dst}
	kind, version := op.Kind(), RecordVersion(op)
	c.EncodeOrDecodeArrayLen(headFieldCount + recordFieldCount(kind, version))
	EncodeOrDecodeUint(&c, &kind)
	EncodeOrDecodeUint(&c, &version)
	encodeOrDecodeCommonFields(&c, op.commonFields())
	op.encodeOrDecodeFields(&c)
	return c.Data
}

// Decode decodes a record into an op that does not alias it. Errors are of kind dfs.Corrupt.
func Decode(rec []byte) (Op, error) {
	c := Coder{Data: append([]byte(nil), rec...), Decoding: true}
	kind, err := decodeKindAndVersion(&c)
	if err != nil {
		return nil, err
	}

	op := New(kind)
	if err := decodeOpFields(&c, op); err != nil {
		return nil, err
	}
	return op, nil
}

// New returns an empty op of the given kind, or nil if the kind is unknown or reserved.
func New(kind Kind) Op {
	switch kind {
	case KindMkdirs:
		return new(Mkdirs)
	case KindCreate:
		return new(Create)
	case KindAddBlock:
		return new(AddBlock)
	case KindAbandonBlock:
		return new(AbandonBlock)
	case KindUpdateBlocks:
		return new(UpdateBlocks)
	case KindClose:
		return new(Close)
	case KindAppend:
		return new(Append)
	case KindDelete:
		return new(Delete)
	case KindRename:
		return new(Rename)
	case KindConcat:
		return new(Concat)
	case KindTruncate:
		return new(Truncate)
	case KindSetAttr:
		return new(SetAttr)
	case KindSetACL:
		return new(SetACL)
	case KindSetXAttr:
		return new(SetXAttr)
	case KindNextStamp:
		return new(NextStamp)
	case KindReassignLease:
		return new(ReassignLease)
	case KindCommitSync:
		return new(CommitSync)
	case KindDirSnapshot:
		return new(DirSnapshot)
	case KindParityGroup:
		return new(ParityGroup)
	case KindEpoch:
		return new(BeginEpoch)
	case KindCluster:
		return new(Cluster)
	case KindRecall:
		return new(Recall)
	case KindECPolicy:
		return new(ECPolicy)
	case KindUpgrade:
		return new(Upgrade)
	case KindReserveBlocks:
		return new(ReserveBlocks)
	case KindCreateClosed:
		return new(CreateClosed)
	case KindBeginRecovery:
		return new(BeginRecovery)
	case KindAcceptLength:
		return new(AcceptLength)
	}
	return nil
}

// decodeKindAndVersion decodes the start of an edit log record, and fails if its op kind or version
// is unknown. Replay must then stop, because skipping the record would apply all later edits to the
// wrong state.
func decodeKindAndVersion(c *Coder) (Kind, error) {
	fieldCount := c.EncodeOrDecodeArrayLen(0)
	var kind Kind
	EncodeOrDecodeUint(c, &kind)
	EncodeOrDecodeUint(c, &c.Version)

	switch {
	case c.Failed:
		return 0, dfs.Errorf(dfs.Corrupt, "namespace: record has no valid op header")
	case kind == 0 || kind >= KindCount || kindNames[kind] == "":
		return 0, dfs.Errorf(dfs.Corrupt, "namespace: unknown op kind %d", kind)
	case kind == KindSymlink || kind == KindCache:
		return 0, dfs.Errorf(dfs.Corrupt, "namespace: op %s is not supported by this version", kind)
	case RecordLevel(kind, c.Version) == 0:
		return 0, dfs.Errorf(dfs.Corrupt, "namespace: unsupported version %d of op %s", c.Version, kind)
	case fieldCount != headFieldCount+recordFieldCount(kind, c.Version):
		return 0, dfs.Errorf(dfs.Corrupt, "namespace: op %s has %d fields, want %d",
			kind, fieldCount, headFieldCount+recordFieldCount(kind, c.Version))
	}
	return kind, nil
}

// decodeOpFields decodes what follows an edit record's kind and version into op. Trailing bytes
// count as corruption.
func decodeOpFields(c *Coder, op Op) error {
	encodeOrDecodeCommonFields(c, op.commonFields())
	op.encodeOrDecodeFields(c)
	if c.Failed || c.Remaining() != 0 {
		return dfs.Errorf(dfs.Corrupt, "namespace: corrupt record of op %s", op.Kind())
	}
	return nil
}

// encodeOrDecodeCommonFields encodes or decodes an op's time, call ID and permission hash. The hash
// is logged so that replay rejects exactly the ops that were rejected originally.
func encodeOrDecodeCommonFields(c *Coder, h *Head) {
	EncodeOrDecodeInt(c, &h.Time)
	c.EncodeOrDecodeCallID(&h.Call)
	EncodeOrDecodeUint(c, &h.Auth)
}

// encodeOrDecodeFields encodes or decodes the op's fields in record order, as for all ops below.
// These lists define the log format: a new field needs a new record version and an entry in
// docs/contributing/formats/records.md.
func (m *Mkdirs) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &m.Parent)
	c.EncodeOrDecodeStrings(&m.Names)
	EncodeOrDecodeUint(c, &m.Mode)
	EncodeOrDecodeUint(c, &m.Unmasked)
	c.EncodeOrDecodeBool(&m.HasUnmasked)
	c.String(&m.Owner)
	c.EncodeOrDecodeBool(&m.CreateParent)
}

func (cr *Create) encodeOrDecodeVersion1Fields(c *Coder) {
	EncodeOrDecodeUint(c, &cr.Parent)
	c.EncodeOrDecodeStrings(&cr.Names)
	EncodeOrDecodeUint(c, &cr.Mode)
	EncodeOrDecodeUint(c, &cr.Unmasked)
	c.EncodeOrDecodeBool(&cr.HasUnmasked)
	c.String(&cr.Owner)
	c.String(&cr.Holder)
	c.String(&cr.Machine)
	EncodeOrDecodeUint(c, &cr.Flags)
	c.EncodeOrDecodeBool(&cr.CreateParent)
	EncodeOrDecodeUint(c, &cr.Replication)
	EncodeOrDecodeInt(c, &cr.BlockSize)
	EncodeOrDecodeUint(c, &cr.Policy)
	EncodeOrDecodeUint(c, &cr.ECPolicy)
	EncodeOrDecodeUint(c, &cr.Existing)
}

func (cr *Create) encodeOrDecodeFields(c *Coder) {
	cr.encodeOrDecodeVersion1Fields(c)
	if len(cr.Key) > 0 || cr.ECPolicy != 0 || c.Decoding && c.Version >= zoneVersion {
		c.EncodeOrDecodeBytes(&cr.Key)
	}
	if c.Decoding && c.Version != RecordVersion(cr) {
		c.MarkInputInvalid()
	}
}

func (b *AddBlock) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &b.File)
	c.String(&b.Holder)
	c.EncodeOrDecodeBlock(&b.Previous)
	encodeOrDecodeOptionalPipeline(c, b, &b.Pipeline, pipelineVersion)
}

func (b *AbandonBlock) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &b.File)
	c.String(&b.Holder)
	c.EncodeOrDecodeBlock(&b.Block)
}

func (b *UpdateBlocks) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &b.File)
	c.String(&b.Holder)
	EncodeOrDecodeUint(c, &b.Action)
	EncodeOrDecodeUint(c, &b.Old)
	c.EncodeOrDecodeBlock(&b.Block)
	encodeOrDecodeOptionalPipeline(c, b, &b.Pipeline, pipelineVersion)
}

func (cl *Close) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &cl.File)
	c.String(&cl.Holder)
	c.EncodeOrDecodeBlock(&cl.Last)
}

func (a *Append) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &a.File)
	c.String(&a.Holder)
	c.String(&a.Machine)
	c.EncodeOrDecodeBool(&a.NewBlock)
	encodeOrDecodeOptionalPipeline(c, a, &a.Pipeline, pipelineVersion)
}

func (d *Delete) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &d.Parent)
	c.String(&d.Name)
	EncodeOrDecodeUint(c, &d.Target)
	c.EncodeOrDecodeBool(&d.Recursive)
	EncodeOrDecodeUint(c, &d.Epoch)
	EncodeOrDecodeUint(c, &d.Reap)
}

func (r *Rename) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &r.SrcParent)
	c.String(&r.SrcName)
	EncodeOrDecodeUint(c, &r.Source)
	EncodeOrDecodeUint(c, &r.DstParent)
	c.String(&r.DstName)
	EncodeOrDecodeUint(c, &r.DstAuth)
	c.EncodeOrDecodeBool(&r.Legacy)
	c.EncodeOrDecodeBool(&r.Overwrite)
	c.EncodeOrDecodeBool(&r.ToTrash)

	if c.Decoding {
		r.Epoch = 0
	}
	if r.Epoch != 0 || c.Decoding && c.Version == trashVersion {
		EncodeOrDecodeUint(c, &r.Epoch)
		if r.Epoch == 0 {
			c.MarkInputInvalid()
		}
	}
}

func (co *Concat) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &co.Target)
	c.EncodeOrDecodeInodeIDs(&co.Sources)
}

func (t *Truncate) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &t.File)
	EncodeOrDecodeInt(c, &t.Length)
	c.String(&t.Holder)
	c.String(&t.Machine)
	encodeOrDecodeOptionalPipeline(c, t, &t.Pipeline, pipelineVersion)
}

func (a *SetAttr) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &a.Target)
	EncodeOrDecodeUint(c, &a.Mask)
	EncodeOrDecodeUint(c, &a.Mode)
	c.String(&a.Owner)
	c.String(&a.Group)
	EncodeOrDecodeInt(c, &a.ModTime)
	EncodeOrDecodeInt(c, &a.AccessTime)
	EncodeOrDecodeUint(c, &a.Replication)
	EncodeOrDecodeUint(c, &a.Policy)
	EncodeOrDecodeInt(c, &a.NSQuota)
	EncodeOrDecodeInt(c, &a.DSQuota)
	EncodeOrDecodeUint(c, &a.QuotaType)

	// The record version must be the one that Encode chooses for this attribute mask. Otherwise one
	// op would have two encodings, or older software could silently ignore a quota.
	if c.Decoding && c.Version != RecordVersion(a) {
		c.MarkInputInvalid()
	}
}

func (a *SetACL) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &a.Target)
	EncodeOrDecodeUint(c, &a.Mode)
	EncodeOrDecodeACL(c, &a.Entries)
}

func (a *SetXAttr) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &a.Target)
	EncodeOrDecodeUint(c, &a.Flags)
	EncodeOrDecodeUint(c, &a.Space)
	c.String(&a.Name)
	c.EncodeOrDecodeBytes(&a.Value)
	if c.Decoding && c.Version != RecordVersion(a) {
		c.MarkInputInvalid()
	}
}

func (s *NextStamp) encodeOrDecodeFields(*Coder) {}

func (l *ReassignLease) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &l.File)
	c.String(&l.OldHolder)
	c.String(&l.Holder)
}

func (s *CommitSync) encodeOrDecodeFields(c *Coder) {
	c.EncodeOrDecodeBlock(&s.Block)
	EncodeOrDecodeUint(c, &s.GenStamp)
	EncodeOrDecodeInt(c, &s.Length)
	c.EncodeOrDecodeBool(&s.Close)
	c.EncodeOrDecodeBool(&s.Remove)

	if c.Decoding {
		s.Recovery = 0
		s.Unproven = false
		s.Awaited = nil
	}
	if s.Recovery == 0 && c.Version < recoveryVersion {
		return
	}

	EncodeOrDecodeUint(c, &s.Recovery)
	c.EncodeOrDecodeBool(&s.Unproven)
	encodeOrDecodeOptionalPipeline(c, s, &s.Awaited, awaitedVersion)
}

func (g *ParityGroup) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &g.Action)
	c.EncodeOrDecodeBlock(&g.Parity)
	EncodeOrDecodeUint(c, &g.CRC)
	EncodeOrDecodeUint(c, &g.Data)
	EncodeOrDecodeUint(c, &g.Replaces)
	EncodeOrDecodeDataBlocks(c, &g.Members)

	if c.Decoding {
		g.Digest = protocol.BlockDigest{}
	}
	if c.Version == digestVersion || !g.Digest.IsZero() {
		c.EncodeOrDecodeBlockDigest(&g.Digest)
	}
}

func (e *BeginEpoch) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &e.Number)
	EncodeOrDecodeUint(c, &e.Block)
	EncodeOrDecodeUint(c, &e.GenStamp)
	if c.Version == inodeGapVersion || e.Inode != 0 {
		EncodeOrDecodeUint(c, &e.Inode)
		if e.Inode == 0 {
			c.MarkInputInvalid()
		}
	}
}

func (cl *Cluster) encodeOrDecodeFields(c *Coder) {
	c.String(&cl.Key)
	c.String(&cl.Value)
}
