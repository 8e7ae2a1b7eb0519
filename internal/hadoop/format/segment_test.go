package format

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

const (
	sampleSegment = "edits_0000000000000000800-0000000000000000811"
	testFrameSize = minFrameSize + 8
)

func appendFrame(b []byte, code OpCode, tx dfs.TxID) []byte {
	frame := binary.BigEndian.AppendUint32([]byte{byte(code)}, testFrameSize-5)
	frame = append(binary.BigEndian.AppendUint64(frame, uint64(tx)), "any long"...)
	return binary.BigEndian.AppendUint32(append(b, frame...), crc32.ChecksumIEEE(frame))
}

func encodeSegment(first, last dfs.TxID) []byte {
	b := []byte{0xff, 0xff, 0xff, 256 + NewestLayout, 0, 0, 0, 0}
	for tx := first; tx <= last; tx++ {
		b = appendFrame(b, OpSetGenStampV2, tx)
	}
	return b
}

func flipBit(b []byte, offset int) []byte {
	b = bytes.Clone(b)
	b[offset] ^= 0x10
	return b
}

func scanSegment(t *testing.T, name string, data []byte) (SegmentEnd, error) {
	return ReadSegment(files{name: data}.newFS(t), "/"+name, ignore)
}

func TestInterruptedWriteIsTornTailOnlyInProgress(t *testing.T) {
	data := encodeSegment(1, 3)
	for n := segmentHeaderSize; n < len(data); n++ {
		for _, padding := range [][]byte{nil, make([]byte, 600), bytes.Repeat([]byte{0xff}, 600)} {
			cut := slices.Concat(data[:n], padding)
			end, err := scanSegment(t, "edits_inprogress_1", cut)
			require.NoError(t, err, n)
			require.EqualValues(t, (n-segmentHeaderSize)/testFrameSize, end.Last, n)
			require.Equal(t, (n-segmentHeaderSize)%testFrameSize != 0, end.Torn, n)

			_, err = scanSegment(t, "edits_1-3", cut)
			require.ErrorContains(t, err, "truncated", n)
		}
	}
}

func TestCorruptionIsNotMistakenForTornTail(t *testing.T) {
	data := readSample(t, sampleSegment)
	for offset := range data {
		damaged := append(flipBit(data, offset), bytes.Repeat([]byte{0xff}, 100)...)
		_, err := scanSegment(t, "edits_inprogress_800", damaged)
		if fromEnd := len(data) - offset; crc32.Size < fromEnd && fromEnd < minFrameSize {
			continue // without its length and ID, nothing shows that the last record was complete
		}
		require.ErrorAs(t, err, new(*Error), offset)
	}
}

func TestInvalidSegments(t *testing.T) {
	for want, data := range map[string][]byte{
		"offset 33: gap in the edit log": appendFrame(encodeSegment(1, 1), OpSetGenStampV2, 3),
		"(opcode 53): unknown operation": appendFrame(encodeSegment(1, 1), NumOpCodes, 2),
		"8 bytes follow the last field":  appendFrame(encodeSegment(1, 1), OpEndSegment, 2),
		"exceeds the record":             appendFrame(encodeSegment(1, 1), OpDelete, 2),
		"beyond the range":               encodeSegment(1, 3),
		"layout version -83 is newer":    flipBit(encodeSegment(1, 2), 3),
	} {
		_, err := scanSegment(t, "edits_1-2", data)
		require.ErrorContains(t, err, want)
	}
}

func TestSearchForValidFrameIsBounded(t *testing.T) {
	header := []byte{0, 0, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 5}
	data := append(encodeSegment(1, 1), bytes.Repeat(header, 2000)...)
	_, err := scanSegment(t, "edits_inprogress_1", data)
	require.ErrorContains(t, err, "transaction 2 and many after it are corrupt")
}

func TestJavaStringsBecomeUTF8(t *testing.T) {
	for java, want := range map[string]string{
		"é\xed\xa0\xbd\xed\xb8\x80!": "é😀!", "a\xc0\x80": "a\x00", "\xed\xa0\xbdabc": "?abc",
	} {
		r := writableReader{rest: append([]byte{0, byte(len(java))}, java...)}
		require.Equal(t, want, r.readString())
		require.NoError(t, r.err)
	}
}

// FuzzSegment checks that reading and skipping damage always make progress.
func FuzzSegment(f *testing.F) {
	f.Add(readSample(f, sampleSegment))
	f.Add(flipBit(encodeSegment(800, 803), 40))
	f.Fuzz(func(t *testing.T, data []byte) {
		const path = "/edits_inprogress_800"
		r, err := OpenSegment(files{path: data}.newFS(t), path)
		for offset := int64(-1); err == nil; {
			require.Greater(t, r.End().Offset, offset)
			offset = r.End().Offset
			if _, err = r.Next(); err != nil && err != io.EOF {
				err = r.SkipDamage()
			}
		}
		if err != io.EOF {
			require.ErrorAs(t, err, new(*Error))
		}
	})
}
