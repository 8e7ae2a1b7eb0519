package op

import (
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// EncodeOrDecodeACL encodes or decodes an ACL as an array of (type, scope, permission, name).
func EncodeOrDecodeACL(c *Coder, acl *[]dfs.ACLEntry) {
	n := c.EncodeOrDecodeArrayLen(len(*acl))
	if c.Decoding {
		*acl = (*acl)[:0]
	}

	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*acl = append(*acl, dfs.ACLEntry{})
		}
		entry := &(*acl)[i]
		c.EncodeOrExpectArrayLen(4)
		EncodeOrDecodeUint(c, &entry.Type)
		EncodeOrDecodeUint(c, &entry.Scope)
		EncodeOrDecodeUint(c, &entry.Perm)
		c.String(&entry.Name)
	}
}

// EncodeOrDecodeDataBlocks encodes or decodes a parity group's data blocks as an array of (block,
// CRC, checksum type, bytes per checksum, deleted flag, optional content hash).
func EncodeOrDecodeDataBlocks(c *Coder, members *[]protocol.ParityMember) {
	n := c.EncodeOrDecodeArrayLen(len(*members))
	if c.Decoding {
		*members = (*members)[:0]
	}

	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*members = append(*members, protocol.ParityMember{})
		}

		member := &(*members)[i]
		hasDigest := c.EncodeOrDecodeLenWithOptional(5, !member.Digest.IsZero())
		c.EncodeOrDecodeBlock(&member.Block)
		EncodeOrDecodeUint(c, &member.CRC)
		EncodeOrDecodeUint(c, &member.Checksum)
		bytesPerChecksum := int64(member.BytesPer)
		EncodeOrDecodeInt(c, &bytesPerChecksum)
		member.BytesPer = int(bytesPerChecksum)
		c.EncodeOrDecodeBool(&member.Departed)
		if hasDigest {
			c.EncodeOrDecodeBlockDigest(&member.Digest)
		}
	}
}

// EncodeOrDecodeLenWithOptional encodes or decodes the length of an array with n required elements
// and one optional one, and reports whether the array has the optional one. The present argument is
// used only when encoding.
func (c *Coder) EncodeOrDecodeLenWithOptional(n int, present bool) bool {
	length := n
	if present {
		length++
	}
	length = c.EncodeOrDecodeArrayLen(length)
	if length != n && length != n+1 {
		c.MarkInputInvalid()
	}
	return length == n+1
}

// EncodeOrDecodeBlockDigest encodes or decodes the hash of a block's contents, which must not be
// zero.
func (c *Coder) EncodeOrDecodeBlockDigest(p *protocol.BlockDigest) {
	raw := p[:]
	c.EncodeOrDecodeBytes(&raw)
	if !c.Decoding {
		return
	}
	copy(p[:], raw)
	if len(raw) != len(p) || p.IsZero() {
		c.MarkInputInvalid()
	}
}

// EncodeOrDecodeXAttrs encodes or decodes extended attributes as an array of (namespace, name,
// value).
func EncodeOrDecodeXAttrs(c *Coder, attrs *[]dfs.XAttr) {
	n := c.EncodeOrDecodeArrayLen(len(*attrs))
	if c.Decoding {
		*attrs = nil
	}

	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*attrs = append(*attrs, dfs.XAttr{})
		}
		attr := &(*attrs)[i]
		c.EncodeOrExpectArrayLen(3)
		EncodeOrDecodeUint(c, &attr.Space)
		c.String(&attr.Name)
		c.EncodeOrDecodeBytes(&attr.Value)
	}
}

// EncodeOrDecodeUints encodes or decodes an array of unsigned integers.
func (c *Coder) EncodeOrDecodeUints(p *[]uint64) {
	n := c.EncodeOrDecodeArrayLen(len(*p))
	if c.Decoding {
		*p = make([]uint64, n)
	}
	for i := range *p {
		EncodeOrDecodeUint(c, &(*p)[i])
	}
}

// EncodeOrDecodeInodeIDs encodes or decodes an array of inode IDs.
func (c *Coder) EncodeOrDecodeInodeIDs(p *[]dfs.InodeID) {
	n := c.EncodeOrDecodeArrayLen(len(*p))
	if c.Decoding {
		*p = (*p)[:0]
	}
	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*p = append(*p, 0)
		}
		EncodeOrDecodeUint(c, &(*p)[i])
	}
}

// EncodeOrDecodeBlock encodes or decodes a block as (ID, generation stamp, length), or as nil if
// its ID is 0.
func (c *Coder) EncodeOrDecodeBlock(p *dfs.Block) {
	if c.encodeOrDecodeNil(p.ID == 0) {
		if c.Decoding {
			*p = dfs.Block{}
		}
		return
	}

	c.EncodeOrExpectArrayLen(3)
	EncodeOrDecodeUint(c, &p.ID)
	EncodeOrDecodeUint(c, &p.GenStamp)
	EncodeOrDecodeInt(c, &p.Length)
}

// EncodeOrDecodeCallID encodes or decodes a call ID as (client ID, call number), or as nil if it is
// zero.
func (c *Coder) EncodeOrDecodeCallID(p *protocol.CallID) {
	if c.encodeOrDecodeNil(p.IsZero()) {
		if c.Decoding {
			*p = protocol.CallID{}
		}
		return
	}

	c.EncodeOrExpectArrayLen(2)
	client := p.Client[:]
	c.EncodeOrDecodeBytes(&client)
	if c.Decoding {
		if len(client) != len(p.Client) {
			c.MarkInputInvalid()
			return
		}
		copy(p.Client[:], client)
	}
	EncodeOrDecodeInt(c, &p.Call)
}
