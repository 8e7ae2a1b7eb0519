package format

import (
	"bytes"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/security/token"
)

// StorageTypes lists the storage types in the order in which the edit log numbers them.
var StorageTypes = []dfs.StorageType{
	dfs.StorageRAMDisk, dfs.StorageSSD, dfs.StorageDisk, dfs.StorageArchive, dfs.StorageProvided,
	dfs.StorageNVDIMM,
}

// editDecoder decodes the bodies of edits, whose format Hadoop's FSEditLogOp defines.
type editDecoder struct {
	writableReader
	layout int32
}

// decode sets the fields of e that belong to e.Code. They do not refer to body.
func (d *editDecoder) decode(e *Edit, body []byte) error {
	d.writableReader = writableReader{rest: body}
	switch e.Code {
	case OpAdd:
		d.readFile(e)
		e.ACL = d.readACL()
		_, e.XAttrs = d.readXAttrs()
		e.ClientName = d.readString()
		e.ClientMachine = d.readString()
		e.Overwrite = d.readByte() != 0
		e.StoragePolicy = d.readByte()
		if d.layout <= layoutErasureCoding {
			e.ECPolicyID = d.readByte()
		}
		d.readCall(e)
	case OpClose:
		d.readFile(e)
	case OpAppend:
		e.Path = d.readString()
		e.ClientName = d.readString()
		e.ClientMachine = d.readString()
		e.NewBlock = d.readByte() != 0
		d.readCall(e)
	case OpAddBlock:
		e.Path = d.readString()
		e.Blocks = d.readBlockDeltas()
		d.readCall(e)
		if len(e.Blocks) != 1 && len(e.Blocks) != 2 {
			d.failf("%d blocks instead of 1 or 2", len(e.Blocks))
		}
	case OpUpdateBlocks:
		e.Path = d.readString()
		e.Blocks = d.readBlockDeltas()
		d.readCall(e)
	case OpTruncate:
		e.Path = d.readString()
		e.ClientName = d.readString()
		e.ClientMachine = d.readString()
		e.Length = d.readLong()
		e.Time = d.readLong()
		e.Blocks = d.readBlockDeltas()
	case OpReassignLease:
		e.ClientName = d.readString()
		e.Path = d.readString()
		e.NewName = d.readString()
	case OpAllocateBlockID:
		e.BlockID = dfs.BlockID(d.readLong())
	case OpSetGenStampV1, OpSetGenStampV2:
		e.GenStamp = dfs.GenStamp(d.readLong())
	case OpMkdir:
		e.Inode = dfs.InodeID(d.readLong())
		e.Path = d.readString()
		e.Time = d.readLong()
		d.readLong() // an access time, which directories do not have
		d.readPermission(e)
		e.ACL = d.readACL()
		_, e.XAttrs = d.readXAttrs()
	case OpSymlink:
		e.Inode = dfs.InodeID(d.readLong())
		e.Path = d.readString()
		e.Dst = d.readString()
		e.Time = d.readLong()
		e.AccessTime = d.readLong()
		d.readPermission(e)
		d.readCall(e)
	case OpDelete:
		e.Path = d.readString()
		e.Time = d.readLong()
		d.readCall(e)
	case OpRenameOld:
		e.Path = d.readString()
		e.Dst = d.readString()
		e.Time = d.readLong()
		d.readCall(e)
	case OpRename:
		e.Path = d.readString()
		e.Dst = d.readString()
		e.Time = d.readLong()
		e.RenameOptions = bytes.Clone(d.readBytes(d.readInt()))
		e.Overwrite = slices.Contains(e.RenameOptions, 1)
		if len(e.RenameOptions) > 0 && slices.Max(e.RenameOptions) > 2 {
			d.failf("unknown rename option %d", slices.Max(e.RenameOptions))
		}
		d.readCall(e)
	case OpConcat:
		e.Path = d.readString()
		for range d.repeat(d.readInt()) {
			e.Sources = append(e.Sources, d.readString())
		}
		e.Time = d.readLong()
		d.readCall(e)
	case OpSetReplication:
		e.Path = d.readString()
		e.Replication = d.readShort()
	case OpSetPermissions:
		e.Path = d.readString()
		e.Mode = d.readMode()
	case OpSetOwner:
		e.Path = d.readString()
		e.Owner = d.readString()
		e.Group = d.readString()
	case OpTimes:
		e.Path = d.readString()
		e.Time = d.readLong()
		e.AccessTime = d.readLong()
	case OpSetStoragePolicy:
		e.Path = d.readString()
		e.StoragePolicy = d.readByte()
	case OpSetNSQuota:
		e.Path = d.readString()
		e.NameQuota = d.readLong()
	case OpSetQuota:
		e.Path = d.readString()
		e.NameQuota = d.readLong()
		e.SpaceQuota = d.readLong()
	case OpSetTypeQuota:
		e.Path = d.readString()
		e.StorageType = d.readStorageType()
		e.SpaceQuota = d.readLong()
	case OpSetACL:
		e.Path, e.ACL = d.readACLMessage()
	case OpSetXAttr, OpRemoveXAttr:
		e.Path, e.XAttrs = d.readXAttrs()
		d.readCall(e)
	case OpClearNSQuota, OpAllowSnapshot, OpDisallowSnapshot:
		e.Path = d.readString()
	case OpCreateSnapshot, OpDeleteSnapshot, OpRenameSnapshot:
		e.Path = d.readString()
		e.Name = d.readString()
		if e.Code == OpRenameSnapshot {
			e.NewName = d.readString()
		}
		if d.layout <= layoutSnapshotTimes {
			e.Time = d.readLong()
		}
		d.readCall(e)
	case OpGetDelegationToken, OpRenewDelegationToken:
		e.Token.Delegation = d.readTokenIdentifier()
		e.Token.Expiry = d.readLong()
	case OpCancelDelegationToken:
		e.Token.Delegation = d.readTokenIdentifier()
	case OpUpdateMasterKey:
		e.Key.ID = int32(d.readVLong())
		e.Key.Expiry = d.readVLong()
		if n := d.readVLong(); n != -1 {
			e.Key.Secret = bytes.Clone(d.readBytes(n))
		}
	case OpAddCacheDirective, OpModifyCacheDirective:
		e.Directive = d.readCacheDirective()
		d.readCall(e)
	case OpRemoveCacheDirective:
		e.Directive.ID = d.readLong()
		d.readCall(e)
	case OpAddCachePool, OpModifyCachePool:
		e.Pool = d.readCachePool()
		d.readCall(e)
	case OpRemoveCachePool:
		e.Pool.Name = d.readString()
		d.readCall(e)
	case OpAddECPolicy:
		e.ECPolicy = d.readECPolicy()
		d.readCall(e)
	case OpEnableECPolicy, OpDisableECPolicy, OpRemoveECPolicy:
		e.Name = d.readString()
		d.readCall(e)
	case OpRollingUpgradeStart, OpRollingUpgradeFinalize:
		e.Time = d.readLong()
	case OpStartSegment, OpEndSegment:
	default:
		d.failf("unknown operation")
	}

	if len(d.rest) > 0 {
		d.failf("%d bytes follow the last field of layout version %d", len(d.rest), d.layout)
	}
	return d.err
}

func (d *editDecoder) readFile(e *Edit) {
	e.Inode = dfs.InodeID(d.readLong())
	e.Path = d.readString()
	e.Replication = d.readShort()
	e.Time = d.readLong()
	e.AccessTime = d.readLong()
	e.BlockSize = d.readLong()
	for range d.repeat(d.readInt()) {
		var block dfs.Block
		block.ID = dfs.BlockID(d.readLong())
		block.Length = d.readLong()
		block.GenStamp = dfs.GenStamp(d.readLong())
		e.Blocks = append(e.Blocks, block)
	}
	d.readPermission(e)
}

// readBlockDeltas reads blocks whose length and generation stamp are relative to the previous one.
func (d *editDecoder) readBlockDeltas() (blocks []dfs.Block) {
	var block dfs.Block
	for range d.repeat(d.readVLong()) {
		block.ID = dfs.BlockID(d.readLong())
		block.Length += d.readVLong()
		block.GenStamp += dfs.GenStamp(d.readVLong())
		blocks = append(blocks, block)
	}
	return blocks
}

func (d *editDecoder) readCall(e *Edit) {
	e.HasCall = true
	copy(e.Call.Client[:], d.readBytes(int64(d.readShort())))
	e.Call.Call = int32(d.readInt())
}

func (d *editDecoder) readMode() dfs.Mode { return dfs.Mode(d.readShort()) & modeMask }

func (d *editDecoder) readPermission(e *Edit) {
	e.Owner = d.readText()
	e.Group = d.readText()
	e.Mode = d.readMode()
}

func (d *editDecoder) readStorageType() dfs.StorageType {
	i := d.readInt()
	if i < 0 || i >= int64(len(StorageTypes)) {
		d.failf("unknown storage type %d", i)
		return 0
	}
	return StorageTypes[i]
}

func (d *editDecoder) readACL() (acl []dfs.ACLEntry) {
	const hasName = 1 << 6
	for range d.repeat(d.readInt()) {
		bits := d.readByte()
		entry := decodeACLBits(bits)
		if bits&hasName != 0 {
			entry.Name = d.readString()
		}
		acl = append(acl, entry)
	}
	return acl
}

func (d *editDecoder) readACLMessage() (path string, acl []dfs.ACLEntry) {
	m := d.readMessage()
	for m.next() {
		switch m.num {
		case 1:
			path = string(m.data)
		case 2:
			f := collectFields(m.nested())
			if f.value[1] > uint64(dfs.ACLOther) || f.value[2] > 1 || f.value[3] > 7 {
				d.failf("invalid ACL entry")
			}
			acl = append(acl, dfs.ACLEntry{
				Type:  dfs.ACLType(f.value[1]),
				Scope: dfs.ACLScope(f.value[2]),
				Perm:  dfs.Access(f.value[3]),
				Name:  f.text(4),
			})
		}
	}
	return path, acl
}

func (d *editDecoder) readXAttrs() (path string, attrs []dfs.XAttr) {
	m := d.readMessage()
	for m.next() {
		switch m.num {
		case 1:
			path = string(m.data)
		case 2:
			f := collectFields(m.nested())
			if f.value[1] > uint64(dfs.XAttrRaw) {
				d.failf("unknown namespace %d of an extended attribute", f.value[1])
			}
			attrs = append(attrs, dfs.XAttr{
				Space: dfs.XAttrNamespace(f.value[1]),
				Name:  f.text(2),
				Value: bytes.Clone(f.data[3]),
			})
		}
	}
	return path, attrs
}

func (d *editDecoder) readTokenIdentifier() (id token.Delegation) {
	if version := d.readByte(); version != 0 {
		d.failf("unknown delegation token version %d", version)
	}
	id.Owner = d.readText()
	id.Renewer = d.readText()
	id.RealUser = d.readText()
	id.Issued = d.readVLong()
	id.MaxDate = d.readVLong()
	id.Sequence = int32(d.readVLong())
	id.KeyID = int32(d.readVLong())
	return id
}

func (d *editDecoder) readECPolicy() (policy ECPolicy) {
	policy.Codec = d.readString()
	policy.Data = int(d.readInt())
	policy.Parity = int(d.readInt())
	policy.CellSize = int(d.readInt())
	for range d.repeat(d.readInt()) {
		policy.Options = append(policy.Options, ECOption{Key: d.readString(), Value: d.readString()})
	}
	policy.Name = dfs.ECPolicyName(policy.Codec, policy.Data, policy.Parity, policy.CellSize)
	return policy
}

func (d *editDecoder) readCacheDirective() (directive CacheDirective) {
	directive.ID = d.readLong()

	// Each bit of flags says whether one of the optional fields follows.
	flags := d.readInt()
	if flags&1 != 0 {
		directive.Path = new(d.readString())
	}
	if flags&2 != 0 {
		directive.Replication = new(int64(d.readShort()))
	}
	if flags&4 != 0 {
		directive.Pool = new(d.readString())
	}
	if flags&8 != 0 {
		directive.Expiry = new(d.readLong())
	}
	return directive
}

func (d *editDecoder) readCachePool() (pool CachePool) {
	pool.Name = d.readString()

	// Each bit of flags says whether one of the optional fields follows.
	flags := d.readInt()
	if flags&1 != 0 {
		pool.Owner = new(d.readString())
	}
	if flags&2 != 0 {
		pool.Group = new(d.readString())
	}
	if flags&4 != 0 {
		pool.Mode = new(int64(d.readMode()))
	}
	if flags&8 != 0 {
		pool.Limit = new(d.readLong())
	}
	if flags&16 != 0 {
		pool.MaxRelativeExpiry = new(d.readLong())
	}
	if flags&32 != 0 {
		pool.Replication = new(int64(d.readShort()))
	}
	return pool
}
