package op

import "redoubt/dfs"

// ReserveBlocks issues Count consecutive block IDs and as many generation stamps, for CreateClosed
// ops of the same epoch. It is harmless if they are never used. The result is a BlockRange.
type ReserveBlocks struct {
	Head
	Count uint16
}

// BlockRange is a run of blocks whose IDs and generation stamps both ascend by one.
type BlockRange struct {
	First dfs.Block
	Count uint16
}

// CreateClosed has the effect of Create, AddBlock and Close, for a file whose only block is already
// written. The file can be neither encrypted nor striped. The result is a *CreateResult.
//
// The op fails with dfs.Conflict if Block is in use or was not issued in the current epoch.
type CreateClosed struct {
	Create
	Block dfs.Block
}

// Kind returns KindReserveBlocks, the op's type in the edit log.
func (*ReserveBlocks) Kind() Kind { return KindReserveBlocks }

// Kind returns KindCreateClosed, the op's type in the edit log.
func (*CreateClosed) Kind() Kind { return KindCreateClosed }

func (r *ReserveBlocks) encodeOrDecodeFields(c *Coder) { EncodeOrDecodeUint(c, &r.Count) }

func (cr *CreateClosed) encodeOrDecodeFields(c *Coder) {
	cr.encodeOrDecodeVersion1Fields(c)
	c.EncodeOrDecodeBytes(&cr.Key)
	c.EncodeOrDecodeBlock(&cr.Block)
}
