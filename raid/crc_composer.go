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
	// stripeBytes counts the data bytes since the last CRC was output. totalBytes counts all of
	// them.
	stripeBytes, totalBytes int64
	out                     []byte
}

// NewCRCComposer returns an empty composer for chunks of chunkSize bytes. If stripeSize is 0, the
// composer produces a single CRC. Otherwise it produces one for every stripeSize bytes, which must
// be a multiple of chunkSize.
func (p Polynomial) NewCRCComposer(chunkSize, stripeSize int64) *CRCComposer {
	return &CRCComposer{poly: p, chunkJoiner: p.NewJoiner(chunkSize), chunk: chunkSize, stripe: stripeSize}
}

// Add extends the composed CRC by n bytes of data. sums holds one big-endian CRC for each chunk of
// that data. Only the final chunk can be partial.
func (c *CRCComposer) Add(sums []byte, n int64) {
	for ; n > 0; sums, n = sums[4:], n-c.chunk {
		next, length := binary.BigEndian.Uint32(sums), min(n, c.chunk)
		if length == c.chunk {
			c.crc = c.chunkJoiner.Join(c.crc, next)
		} else {
			c.crc = c.poly.Join(c.crc, next, length)
		}

		c.stripeBytes, c.totalBytes = c.stripeBytes+length, c.totalBytes+length
		if c.stripe > 0 && c.stripeBytes == c.stripe {
			c.out = binary.BigEndian.AppendUint32(c.out, c.crc)
			c.crc, c.stripeBytes = 0, 0
		}
	}
}

// Reset discards all added CRCs.
func (c *CRCComposer) Reset() {
	c.crc = 0
	c.stripeBytes = 0
	c.totalBytes = 0
	c.out = c.out[:0]
}

// CRC returns the CRC of all data added so far. If the composer produces one CRC per stripe, the
// result covers only the current, incomplete stripe.
func (c *CRCComposer) CRC() uint32 { return c.crc }

// Sum returns the composed CRCs in big-endian form: one for every stripeSize bytes of data (see
// NewCRCComposer), and one for any remainder. Empty input yields one CRC.
func (c *CRCComposer) Sum() []byte {
	if c.stripeBytes > 0 || c.stripe <= 0 || c.totalBytes == 0 {
		return binary.BigEndian.AppendUint32(c.out[:len(c.out):len(c.out)], c.crc)
	}
	return c.out
}
