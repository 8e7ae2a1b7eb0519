package blockrecovery

import (
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"strings"
)

// VolumeSet stands for the volumes of a DataNode. Each new block logs one per member, so it holds
// only the CRC-32 of each storage ID, in hexadecimal.
type VolumeSet string

// volumeDigits is the length of one volume in a VolumeSet.
const volumeDigits = 2 * crc32.Size

// With returns s and the volumes with the given storage IDs.
func (s VolumeSet) With(storages ...string) VolumeSet {
	var sums []byte
	for _, storage := range storages {
		sums = binary.BigEndian.AppendUint32(sums, crc32.ChecksumIEEE([]byte(storage)))
	}
	return s + VolumeSet(hex.EncodeToString(sums))
}

// Includes reports whether s has every volume of other.
func (s VolumeSet) Includes(other VolumeSet) bool {
	for ; len(other) >= volumeDigits; other = other[volumeDigits:] {
		if !strings.Contains(string(s), string(other[:volumeDigits])) {
			return false
		}
	}
	return true
}
