package blockstore

import (
	"errors"
	"io"
	"io/fs"
	"math"

	"redoubt/dfs"
	"redoubt/vfs"
)

// verifyBufferSize is the read size for checking an unfinalized replica at startup. It is a
// multiple of all common chunk sizes.
const verifyBufferSize = 256 << 10

// recoverLengthFromChecksums determines how many bytes of an unfinalized replica match their
// checksums. It sets the replica's length and the checksum state of its last chunk accordingly,
// without modifying the files.
//
//	data         |--- chunk 0 ---|--- chunk 1 ---|--- ch              after a power failure
//	checksums    | matches       | matches       | matches a prefix   -> ends with that prefix
//	                                             | matches nothing    -> ends with chunk 1
//
// A chunk that does not match may hold newer bytes whose checksum was lost, so the replica ends
// with the chunk's longest matching prefix. If the meta file has no valid header, the error is not
// an *fs.PathError.
func (r *replica) recoverLengthFromChecksums() error {
	return (&validLengthFinder{r: r}).readFiles(r.filePaths())
}

// measuredReplica is the replica that some files form, without being in service. It may have corrupt
// chunks, because the bytes after one may exist nowhere else.
type measuredReplica struct {
	*replica
	files  replicaFiles
	intact []dfs.ByteRange // the bytes that match their checksums, in order
}

// countIntactBytes returns how many bytes of a range match their checksums.
func (m measuredReplica) countIntactBytes(within dfs.ByteRange) (count int64) {
	for _, r := range m.intact {
		count += max(0, min(r.End, within.End)-max(r.Start, within.Start))
	}
	return count
}

// wholeReplica is a range that contains every replica.
var wholeReplica = dfs.ByteRange{End: math.MaxInt64}

// measureReplicaFiles is like recoverLengthFromChecksums, but starts at the wanted range, and goes on
// past corrupt chunks until it has reached the range's end. Only an I/O error makes it fail.
func (v *volume) measureReplicaFiles(b dfs.Block, files replicaFiles, wanted dfs.ByteRange) (measuredReplica, error) {
	r := &replica{id: b.ID, vol: v, status: status{genStamp: b.GenStamp, state: dfs.ReplicaRWR}}
	finder := validLengthFinder{r: r, wanted: wanted}
	if err := finder.readFiles(files); errors.As(err, new(*fs.PathError)) {
		return measuredReplica{}, err
	}
	return measuredReplica{r, files, finder.intact}, nil
}

// mayHideIntactChunksLocked reports whether the files of a replica that ends at a corrupt chunk have
// intact bytes after that chunk, or cannot be read.
func (r *replica) mayHideIntactChunksLocked() bool {
	if !r.mayHaveExcess {
		return false
	}
	rest := dfs.ByteRange{Start: r.written, End: wholeReplica.End}
	measured, err := r.vol.measureReplicaFiles(r.info().Block, r.filePaths(), rest)
	return err != nil || measured.written > r.written
}

// validLengthFinder finds how many bytes of an unfinalized replica match their checksums.
type validLengthFinder struct {
	r          *replica
	wanted     dfs.ByteRange // corrupt chunks are skipped until the replica reaches its end
	intact     []dfs.ByteRange
	data, meta vfs.File
	hasTail    bool
	tailChunk  int64
	tailCRC    uint32
}

func (v *validLengthFinder) readFiles(files replicaFiles) error {
	r := v.r
	data, err := r.vol.fs.Open(files.data)
	if err != nil {
		return err
	}
	defer data.Close()
	meta, err := r.vol.fs.Open(files.meta)
	if err != nil {
		return err
	}
	defer meta.Close()
	var h [metaHeaderSize]byte
	n, err := meta.ReadAt(h[:], 0)
	if err != nil && err != io.EOF {
		return err
	}
	if r.sum, err = parseMetaHeader(h[:n]); err != nil {
		return err
	}
	tailChunk, tailCRC, hasTail, err := r.vol.readPartialChunkChecksumFile(files.tail)
	if err != nil {
		return err
	}
	// Assume that the partial chunk's checksum file (.tail) exists, so that it is deleted later.
	// Deleting a missing file is harmless.
	r.tail.exists = true
	v.data, v.meta = data, meta
	if hasTail {
		v.tailChunk = tailChunk
		v.tailCRC = tailCRC
		v.hasTail = true
	}
	if err := v.verifyChunks(); err != nil {
		return err
	}
	r.received, r.acked = r.written, r.written
	return nil
}

// verifyChunks extends the replica by the chunks that match their checksums. It stops at the first
// mismatch from the end of the wanted range on. If a crash lost the meta file's last checksum, it uses the one
// saved in the separate blk_<id>.tail file.
func (v *validLengthFinder) verifyChunks() error {
	size, err := v.data.Size()
	if err != nil {
		return err
	}
	metaSize, err := v.meta.Size()
	if err != nil {
		return err
	}
	sum := v.r.sum
	per := max(1, min(verifyBufferSize/sum.chunk, sum.chunkCount(size)))
	buf, sums := make([]byte, per*sum.chunk), make([]byte, per*checksumSize)
	chunks := min(sum.chunkCount(size), max((metaSize-metaHeaderSize)/checksumSize, v.countChunksThroughPartialChunk()))
	for first := max(0, v.wanted.Start/sum.chunk-1); first < chunks; first += per {
		n := min(per, chunks-first)
		got, err := v.data.ReadAt(buf[:n*sum.chunk], first*sum.chunk)
		if err != nil && err != io.EOF {
			return err
		}
		clear(sums)
		if _, err := v.meta.ReadAt(sums[:n*checksumSize], metaHeaderSize+first*checksumSize); err != nil && err != io.EOF {
			return err
		}
		for i := range n {
			chunk := buf[i*sum.chunk : min(int64(got), (i+1)*sum.chunk)]
			offset := (first + i) * sum.chunk
			// Searching every corrupt chunk for a matching prefix would find false matches.
			mayBePartial := offset <= max(v.r.written, v.wanted.Start) || first+i == chunks-1 || first+i == v.wanted.End/sum.chunk
			length := int64(v.verifyChunk(chunk, first+i, chunkChecksumAt(sums, i), mayBePartial))
			if length > 0 {
				if len(v.intact) == 0 || offset > v.r.written {
					v.intact = append(v.intact, dfs.ByteRange{Start: offset})
				}
				v.r.written = offset + length
				v.intact[len(v.intact)-1].End = v.r.written
			}
			if length < sum.chunk && v.r.written >= v.wanted.End {
				return nil
			}
		}
	}
	return nil
}

// countChunksThroughPartialChunk returns the number of chunks up to and including the chunk whose
// checksum is in the replica's .tail file, or 0 if there is no such file.
func (v *validLengthFinder) countChunksThroughPartialChunk() int64 {
	if v.hasTail {
		return v.tailChunk + 1
	}
	return 0
}

// verifyChunk returns the length of the verified part of a chunk, which is all or nothing unless
// mayBePartial is set. A chunk that has grown since the last sync may match either of two checksums:
// the synced one in the meta file, or the newer one in the replica's .tail file.
//
// The .tail file has no generation stamp, so in the quarantine it may belong to another replica. It
// counts only if the chunk before is intact, which must therefore have been read.
func (v *validLengthFinder) verifyChunk(chunk []byte, index int64, metaFileCRC uint32, mayBePartial bool) int {
	r := v.r
	crc := r.sum.computeCRC(chunk)
	if crc == metaFileCRC {
		return len(chunk)
	}
	candidates := []uint32{metaFileCRC}
	if v.hasTail && index == v.tailChunk && r.written == index*r.sum.chunk {
		candidates = append(candidates, v.tailCRC)
		r.tail.dirty = true
		r.tail.chunk = index
		r.tail.crc = v.tailCRC
		if crc == v.tailCRC {
			return len(chunk)
		}
	}
	if !mayBePartial {
		return 0
	}
	n, which := longestPrefixMatchingChecksum(r.sum, chunk, candidates)
	if index == v.tailChunk {
		r.tail.dirty = r.tail.dirty && which == 1 && n > 0
	}
	return n
}

// longestPrefixMatchingChecksum returns the length of the longest prefix of chunk that matches a
// candidate checksum, and that candidate's index. It tries every length, but runs only where
// intact chunks end.
//
// A chunk is at most 1 MiB and usually 512 bytes. With 512 lengths, the chance of a false match is
// one in 8 million.
func longestPrefixMatchingChecksum(sum chunkChecksummer, chunk []byte, candidates []uint32) (prefixLen, matchIndex int) {
	crc := uint32(0)
	for i := range chunk {
		crc = sum.extendCRC(crc, chunk[i:i+1])
		for c, want := range candidates {
			if crc == want {
				prefixLen, matchIndex = i+1, c
			}
		}
	}
	return prefixLen, matchIndex
}
