package hdfsconv

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// BlockFromProto converts a Block message, which has no block pool.
func BlockFromProto(p *hdfspb.Block) dfs.Block {
	return dfs.Block{ID: dfs.BlockID(p.GetBlockId()), GenStamp: dfs.GenStamp(p.GetGenStamp()), Length: int64(p.GetNumBytes())}
}

// BlockToProto converts b to a Block message, which has no block pool.
func BlockToProto(b dfs.Block) *hdfspb.Block {
	return &hdfspb.Block{BlockId: new(uint64(b.ID)), GenStamp: new(uint64(b.GenStamp)), NumBytes: new(uint64(b.Length))}
}

// ExtendedBlockFromProto converts an ExtendedBlock message. The caller must check its block pool.
func ExtendedBlockFromProto(p *hdfspb.ExtendedBlock) dfs.Block {
	return dfs.Block{ID: dfs.BlockID(p.GetBlockId()), GenStamp: dfs.GenStamp(p.GetGenerationStamp()), Length: int64(p.GetNumBytes())}
}

// ExtendedBlockToProto converts b and its pool to a message. It always sets the optional length,
// because some clients fail without it.
func ExtendedBlockToProto(pool string, b dfs.Block) *hdfspb.ExtendedBlock {
	return &hdfspb.ExtendedBlock{
		PoolId: &pool, BlockId: new(uint64(b.ID)), GenerationStamp: new(uint64(b.GenStamp)), NumBytes: new(uint64(b.Length)),
	}
}

// LocatedBlockFromProto converts a block and its locations. Old servers send no storage IDs.
func LocatedBlockFromProto(p *hdfspb.LocatedBlock) dfs.LocatedBlock {
	b := dfs.LocatedBlock{Block: ExtendedBlockFromProto(p.GetB()), PoolID: p.GetB().GetPoolId(), Offset: int64(p.GetOffset()), Corrupt: p.GetCorrupt()}
	b.Token = TokenFromProto(p.GetBlockToken())
	b.Indices = p.BlockIndices
	b.MissingNodes = p.GetMissingNodes()
	if b.Token != nil {
		for _, t := range p.BlockTokens {
			b.Tokens = append(b.Tokens, TokenFromProto(t))
		}
	}
	b.Locs = make([]dfs.ReplicaLoc, len(p.GetLocs()))
	for i, l := range p.GetLocs() {
		b.Locs[i].Node = new(DatanodeInfoFromProto(l))
		if i < len(p.StorageIDs) {
			b.Locs[i].Storage = p.StorageIDs[i]
		}
		if i < len(p.StorageTypes) {
			b.Locs[i].Type = dfs.StorageType(p.StorageTypes[i])
		}
		b.Locs[i].Suspect = slices.Contains(p.SuspectLocs, uint32(i))
	}
	return b
}

// LocatedBlockToProto converts a block and its locations to a message.
func LocatedBlockToProto(b *dfs.LocatedBlock) *hdfspb.LocatedBlock {
	p := &hdfspb.LocatedBlock{
		B: ExtendedBlockToProto(b.PoolID, b.Block), Offset: new(uint64(b.Offset)), Corrupt: new(b.Corrupt), BlockToken: TokenToProto(b.Token),
	}
	for i, l := range b.Locs {
		if l.Suspect {
			p.SuspectLocs = append(p.SuspectLocs, uint32(i))
		}
		p.Locs = append(p.Locs, DatanodeInfoToProto(&l.Node.DataNodeID, l.Node.Location))
		p.StorageIDs = append(p.StorageIDs, l.Storage)
		p.StorageTypes = append(p.StorageTypes, storageTypeToProto(l.Type))
	}
	p.BlockIndices = b.Indices
	for i := range b.Indices { // Hadoop's client needs a token for each internal block, even an empty one
		var t *dfs.Token
		if i < len(b.Tokens) {
			t = b.Tokens[i]
		}
		p.BlockTokens = append(p.BlockTokens, TokenToProto(t))
	}
	return p
}

// LocatedBlocksFromProto converts a file's list of blocks.
func LocatedBlocksFromProto(p *hdfspb.LocatedBlocks) *dfs.LocatedBlocks {
	l := &dfs.LocatedBlocks{
		FileLength:        int64(p.GetFileLength()),
		UnderConstruction: p.GetUnderConstruction(),
		LastComplete:      p.GetIsLastBlockComplete(),
		Blocks: make(
			[]dfs.LocatedBlock,
			len(p.GetBlocks()),
		),
		ECPolicy:   ECPolicyFromProto(p.EcPolicy),
		Encryption: FileEncryptionFromProto(p.FileEncryptionInfo),
	}
	for i, b := range p.GetBlocks() {
		l.Blocks[i] = LocatedBlockFromProto(b)
	}
	if p.LastBlock != nil {
		l.Last = new(LocatedBlockFromProto(p.LastBlock))
	}
	return l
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
