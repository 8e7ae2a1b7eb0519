package inode

import (
	"cmp"
	"encoding/binary"
)

// signBits is an XOR mask that makes eight packed bytes compare as signed values.
const signBits = 0x8080808080808080

// compareNames returns a negative number, 0 or a positive number as a sorts before, with or after
// b. Like HDFS, it compares bytes as signed numbers, so non-ASCII characters sort first.
func compareNames(a, b []byte) int {
	for len(a) >= 8 && len(b) >= 8 {
		x, y := binary.BigEndian.Uint64(a), binary.BigEndian.Uint64(b)
		if x != y {
			return cmp.Compare(x^signBits, y^signBits)
		}
		a, b = a[8:], b[8:]
	}

	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return cmp.Compare(int8(a[i]), int8(b[i]))
		}
	}
	return cmp.Compare(len(a), len(b))
}

// sortKeyForNamePrefix returns a sort key for a name's first eight bytes. Names that differ only
// later, or only in length, can share a key.
func sortKeyForNamePrefix(name []byte) uint64 {
	var b [8]byte
	n := copy(b[:], name)
	for ; n < len(b); n++ {
		b[n] = 0x80 // pad with the smallest signed byte, so a shorter name sorts first
	}
	return binary.BigEndian.Uint64(b[:]) ^ signBits
}

// CompareFileNames compares two file names in the order of HDFS directory listings.
func CompareFileNames(a, b string) int { return compareNames([]byte(a), []byte(b)) }
