package raid

import (
	"fmt"
	"slices"

	"github.com/klauspost/reedsolomon"
)

// MaxUnits is the maximum number of data and parity units in an erasure code. HDFS stores the index
// of an internal block in four bits.
const MaxUnits = 16

// Code is an erasure code over GF(256) with the polynomial 0x11d, byte-compatible with Hadoop's
// RawErasureEncoder. Units 0 to k-1 hold data and the rest hold parity; any k units determine all
// others. A Code is immutable and safe for concurrent use.
//
// It uses only the reedsolomon library's slice multiplication, because the full encoder would add
// 1.3 MB to each program.
type Code struct {
	data int
	// rows is the generator matrix: rows[i][j] is the coefficient of data unit j in unit i. The
	// first k rows are the identity.
	rows [][MaxUnits]byte
}

// NewCode returns the erasure code of an HDFS codec: "rs", "rs-legacy" or "xor".
func NewCode(codec string, dataUnits, parityUnits int) (*Code, error) {
	if dataUnits < 1 || parityUnits < 1 || dataUnits > MaxUnits || parityUnits > MaxUnits-dataUnits {
		return nil, fmt.Errorf("raid: %d data units and %d parity units: "+
			"a code needs one of each, and has at most %d in all", dataUnits, parityUnits, MaxUnits)
	}

	c := &Code{data: dataUnits, rows: make([][MaxUnits]byte, dataUnits+parityUnits)}
	for j := range dataUnits {
		c.rows[j][j] = 1
	}

	switch codec {
	case "rs": // Reed-Solomon with a Cauchy matrix, as in ISA-L
		for i := dataUnits; i < len(c.rows); i++ {
			for j := range dataUnits {
				c.rows[i][j] = reedsolomon.Inv(byte(i ^ j))
			}
		}
	case "rs-legacy":
		fillRSLegacyMatrix(c.rows[dataUnits:], dataUnits)
	case "xor":
		if parityUnits != 1 {
			return nil, fmt.Errorf("raid: the codec xor has one parity unit, not %d", parityUnits)
		}
		for j := range dataUnits {
			c.rows[dataUnits][j] = 1
		}
	default:
		return nil, fmt.Errorf("raid: the codec %q is unknown: use rs, rs-legacy or xor", codec)
	}
	return c, nil
}

// fillRSLegacyMatrix fills the m parity rows of the generator matrix for Hadoop's rs-legacy codec.
// Column j holds the coefficients of x^(m+j) modulo the generator polynomial (x+1)(x+2)(x+4)...
func fillRSLegacyMatrix(rows [][MaxUnits]byte, dataUnits int) {
	m := len(rows)
	generator := [MaxUnits]byte{1} // generator polynomial, lowest power first
	for n, root := 0, byte(1); n < m; n, root = n+1, gfMul(root, 2) {
		for i := n + 1; i > 0; i-- {
			generator[i] = generator[i-1] ^ gfMul(generator[i], root)
		}
		generator[0] = gfMul(generator[0], root)
	}

	remainder := generator // x^m modulo the generator is the generator without its leading term
	for j := range dataUnits {
		top := remainder[m-1]
		for i := m - 1; i >= 0; i-- {
			rows[i][j] = remainder[i]
			remainder[i] = gfMul(top, generator[i])
			if i > 0 {
				remainder[i] ^= remainder[i-1]
			}
		}
	}
}

// gfMul returns the product of a and b in GF(256).
func gfMul(a, b byte) (p byte) {
	for ; b != 0; b >>= 1 {
		p ^= a * (b & 1)
		a = a<<1 ^ 0x1d*(a>>7)
	}
	return p
}

// Data returns k, the number of data units.
func (c *Code) Data() int { return c.data }

// Units returns the total number of data and parity units.
func (c *Code) Units() int { return len(c.rows) }

// Encode computes the parity units from the data units; units holds both in index order. Short or
// nil data units count as zero-padded. Parity units must be as long as the longest data unit.
func (c *Code) Encode(units [][]byte) error {
	if len(units) != len(c.rows) {
		return fmt.Errorf("raid: %d units for a code of %d", len(units), len(c.rows))
	}

	longest := 0
	for _, u := range units[:c.data] {
		longest = max(longest, len(u))
	}
	for _, u := range units[c.data:] {
		if len(u) != longest {
			return fmt.Errorf("raid: a parity unit of %d bytes for data units of at most %d", len(u), longest)
		}
	}

	computeLinearCombinations(units[c.data:], c.rows[c.data:], units[:c.data])
	return nil
}

// Reconstruct computes the missing units of an erasure-coded stripe. units has an entry for every
// data and parity unit. want lists the indices to compute, and have the available ones, of which
// the first k are used. Short or nil sources count as zero-padded. Each output is filled to its
// current length and must not overlap another unit.
func (c *Code) Reconstruct(units [][]byte, have, want []int) error {
	if len(units) != len(c.rows) || len(want) > len(c.rows) {
		return fmt.Errorf("raid: %d units, %d of them wanted, for a code of %d",
			len(units), len(want), len(c.rows))
	}

	have = have[:min(len(have), c.data)]
	var factors [MaxUnits][MaxUnits]byte
	if err := c.solveDecodingCoefficients(factors[:len(want)], have, want); err != nil {
		return err
	}

	var in, out [MaxUnits][]byte
	for i, u := range have {
		in[i] = units[u]
	}
	for i, u := range want {
		if slices.Contains(have, u) {
			return fmt.Errorf("raid: unit %d is both a source and a target", u)
		}
		out[i] = units[u]
	}

	computeLinearCombinations(out[:len(want)], factors[:len(want)], in[:len(have)])
	return nil
}

// Coefficients returns the factors with which Combine reconstructs a lost unit of an erasure-coded
// stripe. The lost unit's index is in want, and the indices of the available units are in have.
func (c *Code) Coefficients(have []int, want int) ([]byte, error) {
	var factors [1][MaxUnits]byte
	if err := c.solveDecodingCoefficients(factors[:], have, []int{want}); err != nil {
		return nil, err
	}
	return factors[0][:c.data], nil
}

// solveDecodingCoefficients computes how to reconstruct lost units of an erasure-coded stripe. It
// sets factors[i][j] to the coefficient of the available unit have[j] in the lost unit want[i].
func (c *Code) solveDecodingCoefficients(factors [][MaxUnits]byte, have, want []int) error {
	if len(have) != c.data {
		return fmt.Errorf("raid: %d units are available, but the code needs %d", len(have), c.data)
	}

	// Build a linear system with one equation per data unit: its coefficients in the k available
	// units on the left, and in each wanted unit on the right.
	var equations [MaxUnits][2 * MaxUnits]byte
	for col := range len(have) + len(want) {
		unit := 0
		if col < len(have) {
			unit = have[col]
		} else {
			unit = want[col-len(have)]
		}
		if unit < 0 || unit >= len(c.rows) {
			return fmt.Errorf("raid: a code of %d units has no unit %d", len(c.rows), unit)
		}
		for j := range c.data {
			equations[j][col] = c.rows[unit][j]
		}
	}

	if !gaussJordanEliminate(equations[:c.data]) {
		return fmt.Errorf("raid: cannot decode from the units %v: one is listed twice", slices.Clone(have))
	}

	for w := range want {
		for i := range have {
			factors[w][i] = equations[i][len(have)+w]
		}
	}
	return nil
}

// gaussJordanEliminate reduces the left square of the augmented matrix eq to the identity. It
// returns false if the matrix is singular.
func gaussJordanEliminate(eq [][2 * MaxUnits]byte) bool {
	for col := range eq {
		pivot := col
		for eq[pivot][col] == 0 {
			pivot++
			if pivot == len(eq) {
				return false
			}
		}

		row := eq[pivot]
		eq[pivot] = eq[col]
		reedsolomon.LowLevel{}.GalMulSlice(reedsolomon.Inv(row[col]), row[:], eq[col][:])

		for j := range eq {
			if j != col {
				MulAdd(eq[j][:], eq[j][col], eq[col][:])
			}
		}
	}
	return true
}

// MulAdd computes dst[i] ^= factor*src[i] in GF(256), up to the end of the shorter slice.
func MulAdd(dst []byte, factor byte, src []byte) {
	if n := min(len(dst), len(src)); n > 0 && factor != 0 {
		reedsolomon.LowLevel{}.GalMulSliceXor(factor, src[:n], dst)
	}
}

// Combine sets dst to the sum of factors[i]*parts[i] in GF(256). Parts shorter than dst count as
// zero-padded, and longer ones are truncated. The slice dst must not overlap any part.
func Combine(dst, factors []byte, parts [][]byte) {
	for at := 0; at < len(dst); at += xorChunkSize {
		combineByteRange(dst, at, xorChunkSize, factors, parts)
	}
}

// combineChunkSize is the chunk size in bytes for computing linear combinations. It is small enough
// that one chunk of every source fits in the L1 cache.
const combineChunkSize = 2 << 10

// computeLinearCombinations sets each results[i] to the sum over j of factors[i][j]*parts[j] in
// GF(256). It works in cache-sized chunks, so that each part is read from memory only once.
func computeLinearCombinations(results [][]byte, factors [][MaxUnits]byte, parts [][]byte) {
	longest := 0
	for _, dst := range results {
		longest = max(longest, len(dst))
	}
	for at := 0; at < longest; at += combineChunkSize {
		for i, dst := range results {
			if at < len(dst) {
				combineByteRange(dst, at, combineChunkSize, factors[i][:], parts)
			}
		}
	}
}

// combineByteRange sets dst to the sum of factors[i]*parts[i] in GF(256), but only for up to n
// bytes starting at offset.
func combineByteRange(dst []byte, offset, n int, factors []byte, parts [][]byte) {
	dst = dst[offset:min(len(dst), offset+n)]
	begun := false
	for i, p := range parts {
		switch {
		case len(p) <= offset: // only zero padding is left, which adds nothing
		case begun:
			MulAdd(dst, factors[i], p[offset:])
		default: // the first term overwrites dst, which saves clearing it
			p = p[offset:min(len(p), offset+len(dst))]
			reedsolomon.LowLevel{}.GalMulSlice(factors[i], p, dst)
			clear(dst[len(p):])
			begun = true
		}
	}
	if !begun {
		clear(dst)
	}
}
