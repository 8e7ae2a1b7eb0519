package op

import (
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
}

// Kind returns KindBeginRecovery, the op's type in the edit log.
func (*BeginRecovery) Kind() Kind { return KindBeginRecovery }

// Kind returns KindAcceptLength, the op's type in the edit log.
func (*AcceptLength) Kind() Kind { return KindAcceptLength }

func (b *BeginRecovery) encodeOrDecodeFields(c *Coder) {
	EncodeOrDecodeUint(c, &b.File)
	c.String(&b.OldHolder)
}

func (a *AcceptLength) encodeOrDecodeFields(c *Coder) { EncodeOrDecodeUint(c, &a.Block) }

// EncodeOrDecodePipeline encodes or decodes the members of a write pipeline.
func EncodeOrDecodePipeline(c *Coder, p *[]blockrecovery.Member) {
	n := c.EncodeOrDecodeArrayLen(len(*p))
	if c.Decoding {
		*p = nil
	}
	for i := 0; i < n && !c.Failed; i++ {
		if c.Decoding {
			*p = append(*p, blockrecovery.Member{})
		}
		m := &(*p)[i]
		c.EncodeOrExpectArrayLen(3)
		c.String(&m.Node)
		c.String(&m.Storage)
		c.String(&m.Addr)
	}
}

// encodeOrDecodeOptionalPipeline encodes or decodes the field that pipelineVersion adds to an op.
func encodeOrDecodeOptionalPipeline(c *Coder, p *[]blockrecovery.Member) {
	if len(*p) == 0 && c.Version != pipelineVersion {
		return
	}
	EncodeOrDecodePipeline(c, p)
	if len(*p) == 0 {
		c.MarkInputInvalid()
	}
}
