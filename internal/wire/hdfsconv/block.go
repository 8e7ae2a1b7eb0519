package hdfsconv

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// BlockFromProto converts a Block message, which has no block pool.
func BlockFromProto(p *hdfspb.Block) dfs.Block {
	return dfs.Block{
		ID:       dfs.BlockID(p.GetBlockId()),
		GenStamp: dfs.GenStamp(p.GetGenStamp()),
		Length:   int64(p.GetNumBytes()),
	}
}

// BlockToProto converts b to a Block message, which has no block pool.
func BlockToProto(b dfs.Block) *hdfspb.Block {
	return &hdfspb.Block{
		BlockId:  new(uint64(b.ID)),
		GenStamp: new(uint64(b.GenStamp)),
		NumBytes: new(uint64(b.Length)),
	}
}

// ExtendedBlockFromProto converts an ExtendedBlock message. The caller must check its block pool.
func ExtendedBlockFromProto(p *hdfspb.ExtendedBlock) dfs.Block {
	return dfs.Block{
		ID:       dfs.BlockID(p.GetBlockId()),
		GenStamp: dfs.GenStamp(p.GetGenerationStamp()),
		Length:   int64(p.GetNumBytes()),
	}
}

// ExtendedBlockToProto converts b and its pool to a message. It always sets the optional length,
// because some clients fail without it.
func ExtendedBlockToProto(pool string, b dfs.Block) *hdfspb.ExtendedBlock {
	return &hdfspb.ExtendedBlock{
		PoolId:          &pool,
		BlockId:         new(uint64(b.ID)),
		GenerationStamp: new(uint64(b.GenStamp)),
		NumBytes:        new(uint64(b.Length)),
	}
}

// LocatedBlockFromProto converts a block and its locations. Old servers send no storage IDs.
func LocatedBlockFromProto(p *hdfspb.LocatedBlock) dfs.LocatedBlock {
	block := dfs.LocatedBlock{
		Block:        ExtendedBlockFromProto(p.GetB()),
		PoolID:       p.GetB().GetPoolId(),
		Offset:       int64(p.GetOffset()),
		Corrupt:      p.GetCorrupt(),
		Token:        TokenFromProto(p.GetBlockToken()),
		Indices:      p.BlockIndices,
		MissingNodes: p.GetMissingNodes(),
	}
	if block.Token != nil {
		for _, t := range p.BlockTokens {
			block.Tokens = append(block.Tokens, TokenFromProto(t))
		}
	}

	block.Locs = make([]dfs.ReplicaLoc, len(p.GetLocs()))
	for i, node := range p.GetLocs() {
		block.Locs[i].Node = new(DatanodeInfoFromProto(node))
		if i < len(p.StorageIDs) {
			block.Locs[i].Storage = p.StorageIDs[i]
		}
		if i < len(p.StorageTypes) {
			block.Locs[i].Type = dfs.StorageType(p.StorageTypes[i])
		}
		block.Locs[i].Suspect = slices.Contains(p.SuspectLocs, uint32(i))
	}
	return block
}

// LocatedBlockToProto converts a block and its locations to a message.
func LocatedBlockToProto(block *dfs.LocatedBlock) *hdfspb.LocatedBlock {
	p := &hdfspb.LocatedBlock{
		B:          ExtendedBlockToProto(block.PoolID, block.Block),
		Offset:     new(uint64(block.Offset)),
		Corrupt:    new(block.Corrupt),
		BlockToken: TokenToProto(block.Token),
	}

	for i, loc := range block.Locs {
		if loc.Suspect {
			p.SuspectLocs = append(p.SuspectLocs, uint32(i))
		}
		p.Locs = append(p.Locs, DatanodeInfoToProto(&loc.Node.DataNodeID, loc.Node.Location))
		p.StorageIDs = append(p.StorageIDs, loc.Storage)
		p.StorageTypes = append(p.StorageTypes, storageTypeToProto(loc.Type))
	}

	// Hadoop's client needs a token for each internal block, even if the token is empty.
	p.BlockIndices = block.Indices
	for i := range block.Indices {
		var t *dfs.Token
		if i < len(block.Tokens) {
			t = block.Tokens[i]
		}
		p.BlockTokens = append(p.BlockTokens, TokenToProto(t))
	}
	return p
}

// LocatedBlocksFromProto converts a file's list of blocks.
func LocatedBlocksFromProto(p *hdfspb.LocatedBlocks) *dfs.LocatedBlocks {
	located := &dfs.LocatedBlocks{
		FileLength:        int64(p.GetFileLength()),
		UnderConstruction: p.GetUnderConstruction(),
		LastComplete:      p.GetIsLastBlockComplete(),
		Blocks:            make([]dfs.LocatedBlock, len(p.GetBlocks())),
		ECPolicy:          ECPolicyFromProto(p.EcPolicy),
		Encryption:        FileEncryptionFromProto(p.FileEncryptionInfo),
	}

	for i, b := range p.GetBlocks() {
		located.Blocks[i] = LocatedBlockFromProto(b)
	}
	if p.LastBlock != nil {
		located.Last = new(LocatedBlockFromProto(p.LastBlock))
	}
	return located
}

// EmptyTokenProto returns the placeholder token that is sent when block tokens are disabled.
func EmptyTokenProto() *hdfspb.Token {
	return &hdfspb.Token{Identifier: []byte{}, Password: []byte{}, Kind: new(""), Service: new("")}
}

// CountLocations returns the number of block locations that l adds to a response. A block without
// a replica counts as one. l may be nil.
func CountLocations(l *dfs.LocatedBlocks) (n int) {
	if l != nil {
		for i := range l.Blocks {
			n += max(1, len(l.Blocks[i].Locs))
		}
	}
	return n
}
