package datatransfer

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// readPacketBatches reads packets in batches as a DataNode does: one packet, then all that are
// already buffered.
func readPacketBatches(t *testing.T, r *Reader, onBatch func([]Packet)) {
	for {
		var batch []Packet
		for len(batch) == 0 || r.HasBufferedPacket() {
			var p Packet
			err := r.ReadPacket(&p)
			if err == io.EOF {
				return
			}
			require.NoError(t, err)
			batch = append(batch, p)
		}
		onBatch(batch)
	}
}

// A typical HDFS packet just fits into the Reader's initial buffer, which must grow only if packets
// arrive faster than they are read.
func TestBufferedPacketsAreReadInBatches(t *testing.T) {
	const size = 126 * 512
	var singly []io.Reader
	var all []byte
	for i := range int64(20) {
		packet := DefaultChecksum.AppendDataPacket(nil, &Header{Offset: i * size, Seqno: i}, make([]byte, size))
		singly, all = append(singly, bytes.NewReader(packet)), append(all, packet...)
	}
	most := 0
	readPacketBatches(t, NewReader(bytes.NewReader(all)), func(batch []Packet) { most = max(most, len(batch)) })
	require.Equal(t, packetBuffer/(len(all)/20), most)

	slow := NewReader(io.MultiReader(singly...))
	readPacketBatches(t, slow, func([]Packet) { require.Len(t, slow.buf, initialPacketBuffer) })
}

func TestAdjacentPacketsAreMerged(t *testing.T) {
	type part struct{ offset, length int }
	const heartbeat = -1
	block := make([]byte, 4096)
	_, _ = rand.NewChaCha8([32]byte{}).Read(block)
	for name, c := range map[string]struct{ sent, want []part }{
		"whole chunks":          {[]part{{0, 512}, {512, 1024}, {1536, 512}}, []part{{0, 2048}}},
		"a short end":           {[]part{{0, 512}, {512, 100}}, []part{{0, 612}}},
		"a chunk again":         {[]part{{0, 600}, {512, 512}, {1024, 1}}, []part{{0, 600}, {512, 513}}},
		"the rest of a chunk":   {[]part{{0, 600}, {600, 424}, {1024, 512}}, []part{{0, 600}, {600, 424}, {1024, 512}}},
		"a gap":                 {[]part{{0, 512}, {1024, 512}}, []part{{0, 512}, {1024, 512}}},
		"empty packets":         {[]part{{0, 0}, {0, 512}, {512, 0}, {512, 512}}, []part{{0, 1024}}},
		"a heartbeat with data": {[]part{{heartbeat, 512}, {512, 512}}, []part{{0, 512}, {512, 512}}},
	} {
		var wire []byte
		for _, p := range c.sent {
			at := max(p.offset, 0)
			wire = DefaultChecksum.AppendDataPacket(wire, &Header{Offset: int64(at), Seqno: int64(p.offset)}, block[at:at+p.length])
		}
		var got []part
		readPacketBatches(t, NewReader(bytes.NewReader(wire)), func(batch []Packet) {
			for len(batch) > 0 {
				p, n := DefaultChecksum.MergePackets(batch, nil)
				require.Equal(t, block[p.Offset:][:p.Length], p.Data, name)
				require.Equal(t, -1, DefaultChecksum.Verify(p.Checksums, p.Data), name)
				got, batch = append(got, part{int(p.Offset), len(p.Data)}), batch[n:]
			}
		})
		require.Equal(t, c.want, got, name)
	}
}
