package raid_test

import (
	"fmt"
	"hash/crc32"

	"redoubt/raid"
)

// A lost block is reconstructed from the parity and the other data blocks. The parity's CRC is
// computed from the CRCs of the data blocks.
func Example() {
	members := [][]byte{[]byte("first"), []byte("the second"), []byte("third")}
	parity := make([]byte, len("the second")) // the parity is as long as the longest block
	if err := raid.Encode(parity, members...); err != nil {
		panic(err)
	}

	again := make([]byte, len(parity))
	if err := raid.Encode(again, parity, members[0], members[2]); err != nil {
		panic(err)
	}
	fmt.Printf("%s\n", again)

	table := crc32.MakeTable(crc32.Castagnoli)
	var sums []raid.Sum
	for _, m := range members {
		sums = append(sums, raid.Sum{CRC: crc32.Checksum(m, table), Length: int64(len(m))})
	}
	fmt.Println(raid.ParityCRC(sums...).CRC == crc32.Checksum(parity, table))
	// Output:
	// the second
	// true
}
