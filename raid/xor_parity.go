package raid

import (
	"crypto/subtle"
	"fmt"
)

// Encode sets parity to the XOR of dataBlocks, treating short ones as zero-padded. The slice parity
// must be as long as the longest block and must not overlap any.
func Encode(parity []byte, dataBlocks ...[]byte) error {
	longest := 0
	for _, block := range dataBlocks {
		longest = max(longest, len(block))
	}
	if len(dataBlocks) == 0 || len(parity) != longest {
		return fmt.Errorf("raid: parity of %d bytes for %d data units of at most %d",
			len(parity), len(dataBlocks), longest)
	}

	xorWithZeroPadding(parity, dataBlocks)
	return nil
}

// xorWithZeroPadding sets dst to the XOR of parts, treating short parts as zero-padded. No part can
// be longer than dst.
func xorWithZeroPadding(dst []byte, parts [][]byte) {
	common := len(dst)
	for _, p := range parts {
		common = min(common, len(p))
	}
	xorFirstNBytes(dst[:common], parts, common)
	if common == len(dst) {
		return
	}

	rest := dst[common:]
	clear(rest)
	for _, p := range parts {
		subtle.XORBytes(rest, rest, p[common:]) // XORBytes stops at the end of the shorter slice
	}
}

// xorChunkSize is the chunk size in bytes for XOR. It is small enough that a chunk of the result
// stays in the L1 cache while all inputs are XORed into it.
const xorChunkSize = 8 << 10

// xorFirstNBytes sets dst[:n] to the XOR of the first n bytes of all parts.
func xorFirstNBytes(dst []byte, parts [][]byte, n int) {
	if len(parts) == 1 {
		copy(dst, parts[0][:n])
		return
	}
	for at := 0; at < n; at += xorChunkSize {
		end := min(at+xorChunkSize, n)
		out := dst[at:end]
		subtle.XORBytes(out, parts[0][at:end], parts[1][at:end])
		for _, p := range parts[2:] {
			subtle.XORBytes(out, out, p[at:end])
		}
	}
}
