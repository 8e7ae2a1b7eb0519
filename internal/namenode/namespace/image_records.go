package namespace

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// This file defines the records of an fsimage. Each type's encodeOrDecode method defines its format
// for both encoding and decoding; see docs/contributing/formats/records.md. Records refer to each
// other by inode and block ID, and to strings by their index in SectionStrings. Indexes, child
// lists and subtree counters are not stored, because package inode recomputes them.

// Meta is the fsimage's header record: its TxID, ID counters, table sizes and namespace digest.
type Meta struct {
	Version uint8
	// TxID is the last transaction in the image. Replay starts with the next one.
	TxID      dfs.TxID
	NextInode uint64
	NextBlock uint64
	NextStamp uint64
	AuthEpoch uint64
	Inodes    uint64
	Blocks    uint64
	// Chunks is the number of inode chunks in the fsimage, which reveals a missing chunk early.
	Chunks uint64
	// Digest is the hash of the whole namespace at TxID. Loading recomputes and compares it.
	Digest []byte
}

func (m *Meta) encodeOrDecode(c *op.Coder) {
	c.EncodeOrExpectArrayLen(10)
	op.EncodeOrDecodeUint(c, &m.Version)
	op.EncodeOrDecodeUint(c, &m.TxID)
	op.EncodeOrDecodeUint(c, &m.NextInode)
	op.EncodeOrDecodeUint(c, &m.NextBlock)
	op.EncodeOrDecodeUint(c, &m.NextStamp)
	op.EncodeOrDecodeUint(c, &m.AuthEpoch)
	op.EncodeOrDecodeUint(c, &m.Inodes)
	op.EncodeOrDecodeUint(c, &m.Blocks)
	op.EncodeOrDecodeUint(c, &m.Chunks)
	c.EncodeOrDecodeBytes(&m.Digest)
}

// RetryRecord is a retry cache entry in an fsimage. ID is the inode ID in the call's result, and
// Extra its block ID or generation stamp.
type RetryRecord struct {
	Call  protocol.CallID
	Kind  op.Kind
	OK    bool
	Time  int64
	ID    uint64
	Extra uint64
}

func (r *RetryRecord) encodeOrDecode(c *op.Coder) {
	c.EncodeOrExpectArrayLen(6)
	c.EncodeOrDecodeCallID(&r.Call)
	op.EncodeOrDecodeUint(c, &r.Kind)
	c.EncodeOrDecodeBool(&r.OK)
	op.EncodeOrDecodeInt(c, &r.Time)
	op.EncodeOrDecodeUint(c, &r.ID)
	op.EncodeOrDecodeUint(c, &r.Extra)
}

// DecodeImageSection decodes one chunk of the named fsimage section and calls fn for each record. A
// record is a string or a pointer to the section's record type, and is valid only until fn returns.
// The error is either fn's or of kind dfs.Corrupt.
func DecodeImageSection(name string, chunk []byte, fn func(record any) error) error {
	coder := &op.Coder{Data: chunk, Decoding: true}
	var readRecord func() any
	switch name {
	case SectionMeta:
		readRecord = func() any {
			r := new(Meta)
			r.encodeOrDecode(coder)
			return r
		}
	case SectionStrings:
		readRecord = func() any {
			var s string
			coder.String(&s)
			return s
		}
	case SectionTree:
		coder, readRecord = inode.NewInodeRecordReader(chunk)
	case SectionBlocks:
		readRecord = func() any {
			r := new(inode.BlocksRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionWriters:
		readRecord = func() any {
			r := new(inode.WriterRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionRetry:
		readRecord = func() any {
			r := new(RetryRecord)
			r.encodeOrDecode(coder)
			return r
		}
	case SectionQuotas:
		readRecord = func() any {
			r := new(inode.QuotaRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionACLs:
		readRecord = func() any {
			r := new(inode.ACLRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionXAttrs:
		readRecord = func() any {
			r := new(inode.XAttrRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionSettings:
		readRecord = func() any {
			r := new(inode.SettingRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionTypeQuotas:
		readRecord = func() any {
			r := new(inode.TypeQuotaRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionAccessEpochs:
		readRecord = func() any {
			r := new(inode.AccessEpochRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	case SectionEpochs:
		readRecord = func() any {
			r := new(Epoch)
			r.encodeOrDecode(coder)
			return r
		}
	case SectionUnproven:
		readRecord = func() any {
			r := new(UnprovenBlock)
			r.encodeOrDecode(coder)
			return r
		}
	case SectionECPolicies:
		readRecord = func() any { return decodeECPolicyRecord(coder) }
	case SectionSnapshots:
		readRecord = func() any { return ReadSnapshotRecord(coder) }
	case SectionParityGroups:
		readRecord = func() any {
			r := new(ParityGroupRecord)
			r.EncodeOrDecode(coder)
			return r
		}
	default:
		return dfs.Errorf(dfs.Corrupt, "namespace: unknown section %q", name)
	}

	for coder.Remaining() > 0 && !coder.Failed {
		record := readRecord()
		if coder.Failed {
			break
		}
		if err := fn(record); err != nil {
			return err
		}
	}
	if coder.Failed {
		return dfs.Errorf(dfs.Corrupt, "namespace: corrupt record in section %q", name)
	}
	return nil
}
