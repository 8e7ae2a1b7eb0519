package blockstore

import (
	"context"
	"crypto/md5"

	"redoubt/dfs"
	"redoubt/raid"
)

// checksumBatchSize is the number of checksums read at a time to compute a block checksum.
const checksumBatchSize = 16 << 10

// BlockChecksum is the checksum of a replica or of a prefix of it.
type BlockChecksum struct {
	Type              dfs.ChecksumType
	BytesPerChecksum  int
	ChecksumsPerBlock int64
	// Sum is the MD5 of the chunk checksums, or one or more big-endian CRCs of the data.
	Sum []byte
}

// MD5 returns the MD5 of the chunk checksums of the first length bytes, or of the whole replica if
// length is negative. It reads only the meta file, about 1 MiB for a 128 MiB block.
//
// HDFS clients combine these digests into file checksums (hadoop fs -checksum), which distcp uses
// to skip identical files.
func (s *Store) MD5(ctx context.Context, b dfs.Block, length int64) (BlockChecksum, error) {
	hash := md5.New()
	result, err := s.forEachChecksumBatch(ctx, b, length, func(_ *Reader, sums []byte) { hash.Write(sums) })
	result.Sum = hash.Sum(nil)
	return result, err
}

// CompositeCRC combines the chunk checksums of the first length bytes into the CRC of the data. If
// stripeLength is positive, it must be a multiple of the chunk size, and the result has one CRC per
// stripeLength bytes. Unlike MD5 checksums, composite CRCs are comparable across block and chunk
// sizes.
func (s *Store) CompositeCRC(
	ctx context.Context, b dfs.Block, length, stripeLength int64,
) (BlockChecksum, error) {
	var stripes *raid.CRCComposer
	var offset int64
	isMisaligned := false
	result, err := s.forEachChecksumBatch(ctx, b, length, func(r *Reader, sums []byte) {
		if stripes == nil {
			stripes = r.sum.crcPolynomial().NewCRCComposer(r.sum.chunk, stripeLength)
			isMisaligned = stripeLength > 0 && stripeLength%r.sum.chunk != 0
		}
		if !isMisaligned {
			n := min(int64(len(sums))/checksumSize*r.sum.chunk, r.end-offset)
			stripes.Add(sums, n)
			offset += n
		}
	})
	if err == nil && isMisaligned {
		err = dfs.Errorf(dfs.IllegalArgument, "stripe length %d is not a multiple of %d bytes per checksum",
			stripeLength, result.BytesPerChecksum)
	}

	if stripes == nil { // no checksums were read, so the result is an empty list of CRCs
		stripes = raid.CRC32C.NewCRCComposer(dfs.BytesPerChecksum, stripeLength)
	}
	result.Sum = stripes.Sum()
	return result, err
}

// forEachChecksumBatch calls add with the chunk checksums of the first length bytes, in order.
func (s *Store) forEachChecksumBatch(
	ctx context.Context, b dfs.Block, length int64, add func(r *Reader, sums []byte),
) (BlockChecksum, error) {
	if length < 0 {
		info, ok := s.findReplica(b.ID)
		if !ok {
			return BlockChecksum{}, replicaNotFoundError(b)
		}
		length = info.Visible
	}

	r, err := s.openReader(ctx, ReadOptions{Block: b, Length: length, bypassCache: true}, true)
	if err != nil {
		return BlockChecksum{}, err
	}
	defer r.Close()

	chunks := r.sum.chunkCount(length)
	result := BlockChecksum{Type: r.sum.kind, BytesPerChecksum: int(r.sum.chunk), ChecksumsPerBlock: chunks}
	buf := make([]byte, min(chunks, checksumBatchSize)*checksumSize)
	for firstChunk := int64(0); firstChunk < chunks; {
		if err := ctx.Err(); err != nil {
			return result, &dfs.Error{Kind: dfs.Canceled, Op: "checksum", Err: err}
		}

		part := buf[:min(chunks-firstChunk, checksumBatchSize)*checksumSize]
		if err := r.readChecksums(part, firstChunk); err != nil {
			return result, err
		}
		add(r, part)
		firstChunk += int64(len(part)) / checksumSize
	}

	return result, nil
}
