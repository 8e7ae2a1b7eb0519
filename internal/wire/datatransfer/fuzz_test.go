package datatransfer

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// FuzzReader feeds arbitrary bytes to every decoder. None may panic, buffer more than twice the
// input, or accept a packet with inconsistent lengths.
func FuzzReader(f *testing.F) {
	q, _ := AppendRequest(nil, &WriteRequest{Targets: []protocol.Target{{}}, Checksum: DefaultChecksum})
	f.Add(q)
	q, _ = AppendRequest(nil, &ReadRequest{Length: 5})
	f.Add(q)
	q, _ = AppendRequest(nil, &ChecksumRequest{})
	f.Add(q)
	q, _ = AppendRequest(nil, &CustomRequest{Body: []byte{1, 2}})
	f.Add(q)
	q, _ = AppendRequest(nil, &FDsRequest{Slot: &SlotID{}})
	f.Add(q)
	q, _ = AppendRequest(nil, &ReleaseRequest{})
	f.Add(q)
	q, _ = AppendResponse(nil, &Response{Read: &ReadInfo{Checksum: DefaultChecksum}})
	f.Add(q)
	f.Add(AppendAck(nil, &Ack{Replies: []Status{0, 1}}))
	f.Add(AppendClientReadStatus(nil, StatusChecksumOK))
	f.Add(DefaultChecksum.AppendDataPacket(nil, &Header{Seqno: 1}, []byte("data")))
	f.Fuzz(func(t *testing.T, in []byte) {
		for _, read := range []func(*Reader) error{
			func(r *Reader) error {
				_, err := r.ReadOp()
				return err
			},
			func(r *Reader) error {
				_, err := r.ReadResponse()
				return err
			},
			func(r *Reader) error {
				_, err := r.ReadClientReadStatus()
				return err
			},
			func(r *Reader) error { return r.ReadAck(&Ack{}) },
			func(r *Reader) error {
				var p Packet
				err := r.ReadPacket(&p)
				if err == nil {
					require.Len(t, p.Data, int(p.Length))
					require.LessOrEqual(t, len(p.Raw), len(in))
					DefaultChecksum.Verify(p.Checksums, p.Data)
				}
				return err
			},
		} {
			r := NewReader(bytes.NewReader(in))
			for read(r) == nil {
			}
			require.LessOrEqual(t, len(r.buf), max(2*len(in), packetBuffer))
			r.ReleaseBuffer()
		}
	})
}

// FuzzPacketHeader compares the header decoder's fast path with its field-by-field path.
func FuzzPacketHeader(f *testing.F) {
	b, _, _ := AppendPacket(nil, &Header{Offset: 5, Seqno: 6, Sync: true}, 0)
	f.Add(b[packetPrefixSize:])
	b, _, _ = AppendPacket(nil, &Header{Offset: 5, Seqno: 6, Last: true}, 0)
	f.Add(b[packetPrefixSize:])
	f.Fuzz(func(t *testing.T, in []byte) {
		var quick, slow Header
		err := decodePacketHeader(in, &quick)
		// A leading unknown field forces the header to be decoded field by field.
		slowErr := decodePacketHeader(append([]byte{0x78, 0}, in...), &slow)
		require.Equal(t, err == nil, slowErr == nil, "%v %v", err, slowErr)
		if err == nil {
			require.Equal(t, slow, quick)
		}
	})
}

func encodeBenchPackets(n int) []byte {
	var stream []byte
	data := make([]byte, dfs.DefaultWritePacket)
	for i := range n {
		stream = DefaultChecksum.AppendDataPacket(stream, &Header{Offset: int64(i * len(data)), Seqno: int64(i)}, data)
	}
	return stream
}

func BenchmarkReadVerify(b *testing.B) {
	stream := encodeBenchPackets(64)
	src := bytes.NewReader(stream)
	r := NewReader(src)
	b.SetBytes(int64(len(stream)))
	b.ReportAllocs()
	for b.Loop() {
		src.Reset(stream)
		var p Packet
		for {
			err := r.ReadPacket(&p)
			if err == io.EOF {
				break
			}
			if err != nil || DefaultChecksum.Verify(p.Checksums, p.Data) >= 0 {
				b.Fatal(err)
			}
		}
	}
}

func BenchmarkAppendData(b *testing.B) {
	data := make([]byte, dfs.DefaultWritePacket)
	buf := make([]byte, 0, 2*len(data))
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	for b.Loop() {
		buf = DefaultChecksum.AppendDataPacket(buf[:0], &Header{}, data)
	}
}
