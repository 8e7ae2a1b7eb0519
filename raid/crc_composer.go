package raid

import "encoding/binary"

// CRCComposer combines the CRCs of consecutive chunks into the CRC of all the data, like
// CrcComposer in Hadoop. It can instead produce one CRC per fixed-length range, called a stripe. A
// block's CRC can thus be computed from its meta file, without reading the data.
type CRCComposer struct {
	poly          Polynomial
	chunkJoiner   *Joiner // joins the CRCs of full chunks
	chunk, stripe int64
	crc           uint32
	// stripeBytes counts the bytes that the unfinished CRC covers, and totalBytes all bytes added.
	stripeBytes, totalBytes int64
	out                     []byte
}

// NewCRCComposer returns an empty composer for chunks of chunkSize bytes. If stripeSize is 0, the
// composer produces a single CRC. Otherwise it produces one for every stripeSize bytes, which must
// be a multiple of chunkSize.
func (p Polynomial) NewCRCComposer(chunkSize, stripeSize int64) *CRCComposer {
	return &CRCComposer{poly: p, chunkJoiner: p.NewJoiner(chunkSize), chunk: chunkSize, stripe: stripeSize}
}

// Add adds the big-endian chunk CRCs of the next n bytes. Only the final chunk can be partial.
func (s *CRCComposer) Add(sums []byte, n int64) {
	for ; n > 0; sums, n = sums[4:], n-s.chunk {
		next, m := binary.BigEndian.Uint32(sums), min(n, s.chunk)
		if m == s.chunk {
			s.crc = s.chunkJoiner.Join(s.crc, next)
		} else {
			s.crc = s.poly.Join(s.crc, next, m)
		}
		s.stripeBytes, s.totalBytes = s.stripeBytes+m, s.totalBytes+m
		if s.stripe > 0 && s.stripeBytes == s.stripe {
			s.out = binary.BigEndian.AppendUint32(s.out, s.crc)
			s.crc, s.stripeBytes = 0, 0
		}
	}
}

// Reset discards all added CRCs.
func (s *CRCComposer) Reset() {
	s.crc = 0
	s.stripeBytes = 0
	s.totalBytes = 0
	s.out = s.out[:0]
}

// CRC returns the CRC of all data added so far. If the composer produces one CRC per stripe, the
// result covers only the current, incomplete stripe.
func (s *CRCComposer) CRC() uint32 { return s.crc }

// Sum returns the big-endian CRCs, one per full or partial stripe. Empty input yields one CRC.
func (s *CRCComposer) Sum() []byte {
	if s.stripeBytes > 0 || s.stripe <= 0 || s.totalBytes == 0 {
		return binary.BigEndian.AppendUint32(s.out[:len(s.out):len(s.out)], s.crc)
	}
	return s.out
}
