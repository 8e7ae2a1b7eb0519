package datatransfer

import (
	"encoding/binary"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
)

// HeartbeatSeqno is the sequence number of an empty keep-alive packet and of its acknowledgement.
const HeartbeatSeqno int64 = -1

// OOBSeqno is the sequence number of an out-of-band ack, which a DataNode sends unprompted.
const OOBSeqno int64 = -2

// Sizes in bytes of the parts of a packet.
const (
	packetPrefixSize = 6  // size of the payload length and header length fields
	headerSize       = 25 // size of a packet header without syncBlock
	syncHeaderSize   = 27 // size of a packet header with syncBlock
	maxHeaderSize    = 1024
	checksumBytes    = 4
)

// The packet layout, for reads and writes. The prefix is big-endian. The header is a protobuf
// message of fixed-size little-endian fields, so its length is constant:
//
//	 0          4      6                     31 or 33
//	+----------+------+------------------------+---------------------+---------------------+
//	| payload  | hlen | PacketHeader           | CRCs, 4 bytes each  | data                |
//	+----------+------+------------------------+---------------------+---------------------+
//	| 4 + CRCs | 25,  | 09 offset  11 seqno    | one per chunk, none | up to dfs.MaxPacket |
//	| + data   | 27   | 18 last  25 length     | if the stream has   |                     |
//	|          |      | 28 sync (27 only)      | no checksums        |                     |
//
// payload counts itself but not hlen and the header.

// Header is a packet's header (PacketHeaderProto).
type Header struct {
	Offset int64 // offset of the first data byte in the block
	Seqno  int64
	Last   bool  // marks the block's final packet, which has no data
	Sync   bool  // the packet must be synced to disk before it is acknowledged
	Length int32 // number of data bytes in the packet
}

// Packet is a received packet. Its slices point into the Reader's buffer and are valid until the
// next read from the connection. Packets read while HasBufferedPacket is true are contiguous in
// memory, so a DataNode can forward them in one write.
type Packet struct {
	Header
	Checksums []byte // 4 bytes per chunk; empty if the stream has no checksums
	Data      []byte // the packet's data, Header.Length bytes long
	Raw       []byte // the encoded packet, for forwarding
}

// IsHeartbeat reports whether p is a keep-alive packet.
func (p *Packet) IsHeartbeat() bool { return p.Seqno == HeartbeatSeqno }

func (h *Header) encodedLen() int {
	if h.Sync {
		return syncHeaderSize
	}
	return headerSize
}

// PacketSize returns the encoded size of a packet with header h and checksumLen bytes of checksums.
func PacketSize(h *Header, checksumLen int) int {
	return packetPrefixSize + h.encodedLen() + checksumLen + int(h.Length)
}

// AppendPacket appends a packet to dst and returns the two parts that the caller must fill:
// checksums (checksumLen bytes) and data (h.Length bytes). It allocates only if dst is too small.
func AppendPacket(dst []byte, h *Header, checksumLen int) (buf, checksums, data []byte) {
	dataLen := int(h.Length)
	dst, sumsStart := appendPacketHeader(dst, h, checksumLen, checksumLen+dataLen)

	dataStart := sumsStart + checksumLen
	end := dataStart + dataLen
	dst = dst[:end]
	return dst, dst[sumsStart:dataStart:dataStart], dst[dataStart:end:end]
}

// AppendPacketWithoutData is like AppendPacket, but omits the data, which the caller sends
// separately.
func AppendPacketWithoutData(dst []byte, h *Header, checksumLen int) (buf, checksums []byte) {
	dst, at := appendPacketHeader(dst, h, checksumLen, checksumLen)
	dst = dst[:at+checksumLen]
	return dst, dst[at : at+checksumLen : at+checksumLen]
}

// appendPacketHeader appends a packet's lengths and header to dst, with capacity for reserve more
// bytes. It returns the buffer and the offset at which the header ends.
func appendPacketHeader(dst []byte, h *Header, checksumLen, reserve int) (buf []byte, headerEnd int) {
	dst = binary.BigEndian.AppendUint32(dst, uint32(4+checksumLen)+uint32(h.Length))
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.encodedLen()))

	// The constants are the protobuf tags of the header's fields; see the layout above.
	dst = append(dst, 0x09)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(h.Offset))
	dst = append(dst, 0x11)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(h.Seqno))
	dst = append(dst, 0x18, boolToByte(h.Last), 0x25)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.Length))
	if h.Sync {
		dst = append(dst, 0x28, 1)
	}

	headerEnd = len(dst)
	if cap(dst)-headerEnd < reserve {
		grown := make([]byte, headerEnd, headerEnd+reserve)
		copy(grown, dst)
		dst = grown
	}
	return dst, headerEnd
}

func boolToByte(b bool) byte {
	if b {
		return 1
	}
	return 0
}

// decodePacketHeader decodes a PacketHeaderProto. It has a fast path for the two layouts that all
// known writers produce, and decodes other valid messages field by field.
func decodePacketHeader(b []byte, h *Header) error {
	knownLength := len(b) == headerSize || len(b) == syncHeaderSize && b[25] == 0x28 && b[26] <= 1
	if knownLength && b[0] == 0x09 && b[9] == 0x11 && b[18] == 0x18 && b[19] <= 1 && b[20] == 0x25 {
		h.Offset = int64(binary.LittleEndian.Uint64(b[1:]))
		h.Seqno = int64(binary.LittleEndian.Uint64(b[10:]))
		h.Last = b[19] == 1
		h.Length = int32(binary.LittleEndian.Uint32(b[21:]))
		h.Sync = len(b) == syncHeaderSize && b[26] == 1
		return nil
	}

	*h = Header{}
	seen := 0
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("datatransfer: packet header: %w", protowire.ParseError(n))
		}
		b = b[n:]
		n = consumeHeaderField(b, num, typ, h, &seen)
		if n < 0 {
			return fmt.Errorf("datatransfer: packet header field %d: %w", num, protowire.ParseError(n))
		}
		b = b[n:]
	}

	if seen != 0b11110 { // fields 1 to 4 are required
		return fmt.Errorf("datatransfer: packet header is missing required fields (has %05b)", seen)
	}
	return nil
}

// consumeHeaderField decodes one field's value into h, and sets bit num of seenFieldMask if the
// field is required. It returns the value's length, or a negative protowire error code.
func consumeHeaderField(b []byte, num protowire.Number, typ protowire.Type, h *Header, seenFieldMask *int) int {
	switch {
	case num == 1 && typ == protowire.Fixed64Type, num == 2 && typ == protowire.Fixed64Type:
		v, n := protowire.ConsumeFixed64(b)
		if num == 1 {
			h.Offset = int64(v)
		} else {
			h.Seqno = int64(v)
		}
		*seenFieldMask |= 1 << num
		return n
	case num == 3 && typ == protowire.VarintType, num == 5 && typ == protowire.VarintType:
		v, n := protowire.ConsumeVarint(b)
		if num == 3 {
			h.Last = v != 0
			*seenFieldMask |= 1 << 3
		} else {
			h.Sync = v != 0
		}
		return n
	case num == 4 && typ == protowire.Fixed32Type:
		v, n := protowire.ConsumeFixed32(b)
		h.Length = int32(v)
		*seenFieldMask |= 1 << 4
		return n
	}
	return protowire.ConsumeFieldValue(num, typ, b)
}

// ReadPacket reads the next packet and checks its lengths against each other and dfs.MaxPacket. It
// does not verify checksums; see Checksum.Verify. It returns io.EOF at the end of the stream, and
// io.ErrUnexpectedEOF inside a packet.
func (r *Reader) ReadPacket(p *Packet) error {
	if err := r.PeekPacket(p); err != nil {
		return err
	}
	r.pos += len(p.Raw)
	return nil
}

// PeekPacket is like ReadPacket, but does not consume the packet.
func (r *Reader) PeekPacket(p *Packet) error {
	if err := r.fillAtLeast(packetPrefixSize, packetBuffer); err != nil {
		return err
	}
	payloadLen := int64(binary.BigEndian.Uint32(r.buf[r.pos:]))
	headerLen := int(binary.BigEndian.Uint16(r.buf[r.pos+4:]))
	if payloadLen < 4 || payloadLen > dfs.MaxPacket || headerLen > maxHeaderSize {
		return fmt.Errorf("datatransfer: packet of %d bytes with a header of %d bytes: %w",
			payloadLen, headerLen, ErrFrame)
	}

	bodyLen := int(payloadLen) - 4
	total := packetPrefixSize + headerLen + bodyLen
	if err := r.fillAtLeast(total, packetBuffer); err != nil {
		return toUnexpectedEOF(err)
	}

	raw := r.buf[r.pos : r.pos+total]
	if err := decodePacketHeader(raw[packetPrefixSize:packetPrefixSize+headerLen], &p.Header); err != nil {
		return fmt.Errorf("%w: %w", ErrFrame, err)
	}
	if p.Length < 0 || int(p.Length) > bodyLen || p.Offset < 0 || p.Offset > maxOffset {
		return fmt.Errorf("datatransfer: packet with %d data bytes at %d in a body of %d: %w",
			p.Length, p.Offset, bodyLen, ErrFrame)
	}
	if p.Last && p.Length != 0 {
		return fmt.Errorf("datatransfer: last packet with %d data bytes: %w", p.Length, ErrFrame)
	}
	sumsLen := bodyLen - int(p.Length)
	if sumsLen%checksumBytes != 0 {
		return fmt.Errorf("datatransfer: packet with %d checksum bytes: %w", sumsLen, ErrFrame)
	}

	sumsStart := packetPrefixSize + headerLen
	p.Checksums = raw[sumsStart : sumsStart+sumsLen : sumsStart+sumsLen]
	p.Data = raw[sumsStart+sumsLen : total : total]
	p.Raw = raw
	return nil
}

// HasBufferedPacket reports whether the next ReadPacket can return without reading from the
// connection, which lets a receiver batch its work.
func (r *Reader) HasBufferedPacket() bool {
	have := r.end - r.pos
	if have < packetPrefixSize {
		return false
	}
	payloadLen := int64(binary.BigEndian.Uint32(r.buf[r.pos:]))
	headerLen := int64(binary.BigEndian.Uint16(r.buf[r.pos+4:]))
	return int64(have) >= packetPrefixSize+headerLen+payloadLen-4
}

// MergePackets merges the first packets of batch into one, as long as their data is consecutive and
// chunk-aligned. It returns the merged packet and the number of packets in it. The packets must be
// contiguous in memory, because their data is moved in place. The merged checksums are stored in
// sums.
func (c Checksum) MergePackets(batch []Packet, sums []byte) (joined Packet, n int) {
	joined = Packet{
		Header:    batch[0].Header,
		Checksums: append(sums[:0], batch[0].Checksums...),
		Data:      batch[0].Data,
	}
	chunkSize := int64(c.BytesPer)
	dataStart := len(batch[0].Raw) - len(joined.Data)

	for n = 1; n < len(batch); n++ {
		next, size := &batch[n], int64(len(joined.Data))
		consecutive := next.Offset == joined.Offset+size
		if !consecutive || joined.Offset%chunkSize != 0 || size%chunkSize != 0 {
			break
		}
		sumsMatchData := len(joined.Checksums) == c.Size(int(size)) && len(next.Checksums) == c.Size(len(next.Data))
		if !sumsMatchData || next.IsHeartbeat() || joined.IsHeartbeat() {
			break
		}

		joined.Checksums = append(joined.Checksums, next.Checksums...)
		joined.Data = append(batch[0].Raw[dataStart:dataStart+int(size)], next.Data...)
	}

	joined.Length = int32(len(joined.Data))
	return joined, n
}

// maxOffset limits a packet's offset in its block, so that adding lengths can't overflow.
const maxOffset = 1 << 60

func toUnexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
