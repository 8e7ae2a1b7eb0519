package raid

import (
	"hash/crc32"
	"sync"
)

// A CRC is affine over XOR. For strings a and b of the same length n,
//
//	crc(a ^ b) = crc(a) ^ crc(b) ^ crc(0^n)
//
// Appending a zero byte multiplies the CRC (without its initial and final inversions) by x^8 modulo
// the polynomial, so appending n bytes is one multiplication by x^(8n). The CRC of a parity or a
// concatenation therefore follows from the CRCs and lengths of its parts, with a few dozen
// multiplications for any n.

// Polynomial is the generator polynomial of a 32-bit CRC, bit-reversed as in hash/crc32.
type Polynomial uint32

// The polynomials of the supported replica checksums.
const (
	CRC32  Polynomial = crc32.IEEE
	CRC32C Polynomial = crc32.Castagnoli
)

const polyOne = 1 << 31 // the constant polynomial 1 (x^0), bit-reversed

func (p Polynomial) multiplyModulo(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		if a&polyOne != 0 {
			product ^= b
		}
		b = b>>1 ^ uint32(p)&-(b&1)
	}
	return product
}

// zeroPaddingTable holds x^(8*2^i) modulo a polynomial in entry i. To append 2^i zero bytes, a CRC
// is multiplied by entry i. To append n zero bytes, it is multiplied by the entry of each set bit
// of n.
type zeroPaddingTable [63]uint32

func (p Polynomial) newZeroPaddingTable() *zeroPaddingTable {
	power := uint32(polyOne >> 1) // start with the polynomial x
	for range 3 {                 // square x three times to get x^8
		power = p.multiplyModulo(power, power)
	}

	table := new(zeroPaddingTable)
	for i := range table {
		table[i] = power
		power = p.multiplyModulo(power, power)
	}
	return table
}

var (
	powersOfCRC32  = sync.OnceValue(CRC32.newZeroPaddingTable)
	powersOfCRC32C = sync.OnceValue(CRC32C.newZeroPaddingTable)
)

func (p Polynomial) cachedZeroPaddingTable() *zeroPaddingTable {
	switch p {
	case CRC32:
		return powersOfCRC32()
	case CRC32C:
		return powersOfCRC32C()
	}
	return p.newZeroPaddingTable()
}

// zeroPaddingMultiplier returns x^(8n) mod p, the factor that extends a CRC by n zero bytes.
func (p Polynomial) zeroPaddingMultiplier(n int64) uint32 {
	powers, f := p.cachedZeroPaddingTable(), uint32(polyOne)
	for i := 0; n != 0; i, n = i+1, n>>1 {
		if n&1 != 0 {
			f = p.multiplyModulo(powers[i], f)
		}
	}
	return f
}

// Extend returns the CRC of some data followed by n zero bytes, given the CRC of the data.
func (p Polynomial) Extend(crc uint32, n int64) uint32 {
	return ^p.multiplyModulo(p.zeroPaddingMultiplier(n), ^crc)
}

// Join returns the CRC of two concatenated strings, given their CRCs and the second's length.
func (p Polynomial) Join(firstCRC, secondCRC uint32, secondLen int64) uint32 {
	return p.multiplyModulo(p.zeroPaddingMultiplier(secondLen), firstCRC) ^ secondCRC
}

// Joiner is a lookup table that quickly computes the CRC of two concatenated parts from their CRCs.
// The second part has a fixed length, such as the 512 bytes of a checksum chunk.
type Joiner [4][256]uint32

// NewJoiner returns a lookup table for combining a CRC with the CRC of the next partLen bytes.
func (p Polynomial) NewJoiner(partLen int64) *Joiner {
	multiplier, table := p.zeroPaddingMultiplier(partLen), new(Joiner)
	for i := range table {
		for b := 1; b < 256; b++ {
			if low := b & -b; low == b {
				table[i][b] = p.multiplyModulo(uint32(b)<<(8*i), multiplier)
			} else {
				// Multiplication is linear over XOR, so a table entry is the XOR of two earlier
				// entries.
				table[i][b] = table[i][b-low] ^ table[i][low]
			}
		}
	}
	return table
}

// Join returns the CRC of two concatenated parts, given their CRCs. The second part must have the
// length that was passed to NewJoiner.
func (jo *Joiner) Join(firstCRC, secondCRC uint32) uint32 {
	return jo[0][firstCRC&255] ^ jo[1][firstCRC>>8&255] ^ jo[2][firstCRC>>16&255] ^ jo[3][firstCRC>>24] ^ secondCRC
}

// ExtendCRC returns the CRC32C of some data followed by n zero bytes, given the data's CRC32C.
func ExtendCRC(crc uint32, n int64) uint32 { return CRC32C.Extend(crc, n) }

// CombineCRC returns the CRC32C of a concatenation, given both CRCs and the second part's length.
func CombineCRC(firstCRC, secondCRC uint32, secondLen int64) uint32 {
	return CRC32C.Join(firstCRC, secondCRC, secondLen)
}

// Sum is the CRC32C and the length in bytes of a data block, or of a chunk of one.
type Sum struct {
	CRC    uint32
	Length int64
}

// ParityCRC computes the CRC32C and the length of a parity block from those of its data blocks. A
// parity block can thus be verified without reading the data blocks.
func ParityCRC(dataBlocks ...Sum) Sum {
	var length int64
	for _, block := range dataBlocks {
		length = max(length, block.Length)
	}

	zeroes := ExtendCRC(0, length) // the CRC of n zero bytes
	crc := zeroes
	for _, block := range dataBlocks {
		// Zero-pad each data block to the parity's length.
		crc ^= ExtendCRC(block.CRC, length-block.Length) ^ zeroes
	}
	return Sum{CRC: crc, Length: length}
}
