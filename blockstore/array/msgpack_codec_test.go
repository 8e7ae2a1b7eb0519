package array

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// encodeWithLibrary returns the library's encoding of the fields that decodeRecord expects.
func encodeWithLibrary(record logRecord) []byte {
	// The copies are never nil, which has an encoding of its own.
	record.moves = append([]int64{}, record.moves...)
	record.data = append([]byte{}, record.data...)

	record.addToSlots(-homeSlot)
	return appendArray(nil, record.fields()...)
}

func TestRecordsAreEncodedAsByTheLibrary(t *testing.T) {
	// The values lie on both sides of each limit of a msgpack format.
	numbers := []int64{0, 127, 128, 255, 256, 65535, 65536, math.MaxUint32, math.MaxUint32 + 1, 1 << 62}
	lengths := []int{0, 7, 8, 31, 32, 255, 256, 32767, 32768, 65535, 65536}

	for kind := recMkdir; (&logRecord{kind: kind}).fields() != nil; kind++ {
		empty := logRecord{kind: kind}
		require.Equal(t, encodeWithLibrary(empty), empty.appendTo(nil), "kind %d", kind)

		// Each field has another value, so that their order matters.
		for i := range lengths {
			number := func(field int) int64 { return numbers[(i+field)%len(numbers)] }
			length := func(field int) int { return lengths[(i+field)%len(lengths)] }
			record := logRecord{
				kind:   kind,
				path:   strings.Repeat("p", length(0)),
				to:     strings.Repeat("t", length(1)),
				id:     uint64(number(0)),
				size:   number(1),
				time:   number(2),
				offset: number(3),
				moves:  slices.Repeat([]int64{number(4), number(5) + homeSlot}, length(2)),
				data:   make([]byte, length(3)),
			}
			isEqual := bytes.Equal(encodeWithLibrary(record), record.appendTo(nil))
			require.True(t, isEqual, "kind %d, case %d", kind, i)
		}
	}
}
