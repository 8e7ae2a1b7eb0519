package op

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol/blockrecovery"
)

// BeginRecovery fences the writer of an open file by moving the lease from OldHolder to the
// NameNode, and issues a recovery ID. From then on, CommitSync accepts only the result of that
// recovery. The result is the recovery ID, a dfs.GenStamp.
type BeginRecovery struct {
	Head
	File      dfs.InodeID
	OldHolder string
}

// AcceptLength removes the record that a block's length is unproven, so that its longer replicas
// are deleted. It does nothing if there is no such record. The result is nil.
type AcceptLength struct {
	Head
	Block dfs.BlockID
	// If Recovery is set, the op applies only to the record of that recovery, and only marks it as
	// accepted. A longer replica that returns against all expectation is then still kept.
	Recovery dfs.GenStamp
}

// Kind returns KindBeginRecovery, the op's type in the edit log.
func (*BeginRecovery) Kind() Kind { return KindBeginRecovery }

// Kind returns KindAcceptLength, the op's type in the edit log.
func (*AcceptLength) Kind() Kind { return KindAcceptLength }

func (b *BeginRecovery) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &b.File)
	c.String(&b.OldHolder)
}

func (a *AcceptLength) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &a.Block)

	if c.Decoding {
		a.Recovery = 0
	}
	if a.Recovery != 0 || c.Version == recoveryVersion {
		EncodeOrDecodeUint(c, &a.Recovery)
	}

	if c.Decoding && c.Version != RecordVersion(a) {
		c.MarkInputInvalid()
	}
}

// choosePipelineVersion returns the record version that a pipeline needs.
func choosePipelineVersion(p []blockrecovery.Member) uint8 {
	switch {
	case slices.ContainsFunc(p, func(m blockrecovery.Member) bool { return m.Volumes != "" }):
		return volumesVersion
	case slices.ContainsFunc(p, func(m blockrecovery.Member) bool { return m.Incarnation != 0 }):
		return incarnationVersion
	case len(p) > 0:
		return pipelineVersion
	}
	return opVersion
}

// EncodeOrDecodePipeline encodes or decodes the members of a write pipeline.
func EncodeOrDecodePipeline(c *Coder, members *[]blockrecovery.Member) {
	n := c.EncodeOrDecodeArrayLen(len(*members))
	if c.Decoding {
		*members = slices.Grow([]blockrecovery.Member(nil), min(n, 16)) // n may be corrupt
	}

	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*members = append(*members, blockrecovery.Member{})
		}
		encodeOrDecodeMember(c, &(*members)[i])
	}
}

// encodeOrDecodeMember encodes or decodes a member as an array, which omits empty fields at its end.
func encodeOrDecodeMember(c *Coder, member *blockrecovery.Member) {
	const required, withIncarnation, withVolumes = 3, 4, 5
	fields := required
	if member.Volumes != "" {
		fields = withVolumes
	} else if member.Incarnation != 0 {
		fields = withIncarnation
	}
	if fields = c.EncodeOrDecodeArrayLen(fields); fields < required || fields > withVolumes {
		c.MarkInputInvalid()
	}

	c.String(&member.Node)
	c.String(&member.Storage)
	c.String(&member.Addr)
	if fields >= withIncarnation {
		EncodeOrDecodeUint(c, &member.Incarnation)
	}
	if fields == withVolumes {
		c.String((*string)(&member.Volumes))
	}
}

// encodeOrDecodeOptionalPipeline encodes or decodes the last field of o, a pipeline that its
// records have from the given version on.
func encodeOrDecodeOptionalPipeline(c *Coder, o Op, pipeline *[]blockrecovery.Member, since uint8) {
	if c.Decoding {
		*pipeline = nil
	}
	if len(*pipeline) > 0 || c.Version >= since {
		EncodeOrDecodePipeline(c, pipeline)
	}
	if c.Decoding && c.Version != RecordVersion(o) {
		c.MarkInputInvalid()
	}
}
