package datatransfer

import (
	"encoding/binary"
	"fmt"
	"sync"
)

// A small block is written in a single round trip:
//
//	-->  WRITE_BLOCK with the flag "whole", one packet with all data, the last packet
//	<--  the response and the acks of both packets
//
// These are the messages of an ordinary write, only without waiting in between. A DataNode that
// does not know the flag simply finds the packets in its buffer. One that does sets KeepAlive in
// its response and leaves the connection open.

// MaxSmallBlock is the maximum size in bytes of a block that is written in a single round trip.
const MaxSmallBlock = 128 << 10

var framePool = sync.Pool{New: func() any { return new([]byte) }}

// SendSmallBlock sends a write request and the block's packets in one network write.
func (c *Conn) SendSmallBlock(req *WriteRequest, appendPackets func(dst []byte) []byte) error {
	frame := framePool.Get().(*[]byte)
	defer framePool.Put(frame)

	b, err := AppendRequest((*frame)[:0], req)
	if err != nil {
		return err
	}
	*frame = appendPackets(b)
	_, err = c.Net.Write(*frame)
	return err
}

// AppendSmallBlock appends the packets of a block that is written in a single round trip: one with
// all the data, and the empty last packet.
func (c Checksum) AppendSmallBlock(dst, data []byte) []byte {
	dst = c.AppendDataPacket(dst, &Header{}, data)
	dst, _, _ = AppendPacket(dst, &Header{Offset: int64(len(data)), Seqno: 1, Last: true}, 0)
	return dst
}

// ReadSmallBlock reads the two packets of a block that is written in a single round trip: the data
// packet and the empty last packet. They are contiguous in memory.
func (r *Reader) ReadSmallBlock(data, last *Packet) error {
	if err := r.fillAtLeast(packetPrefixSize, initialPacketBuffer); err != nil {
		return toUnexpectedEOF(err)
	}

	// The payload length includes its own four bytes.
	payloadLen := int64(binary.BigEndian.Uint32(r.buf[r.pos:]))
	headerLen := int64(binary.BigEndian.Uint16(r.buf[r.pos+4:]))
	packetSize := packetPrefixSize + payloadLen - 4 + headerLen
	// Allow twice the maximum data size, to leave space for the checksums even if chunks are tiny.
	if packetSize > 2*MaxSmallBlock {
		return fmt.Errorf("datatransfer: single-message block in a packet of %d bytes: %w", packetSize, ErrFrame)
	}

	// Buffer both packets first, so that reading the last packet does not move the data packet.
	if err := r.fillAtLeast(max(0, int(packetSize))+packetPrefixSize+headerSize, packetBuffer); err != nil {
		return toUnexpectedEOF(err)
	}
	if err := r.ReadPacket(data); err != nil {
		return err
	}
	if err := r.ReadPacket(last); err != nil {
		return err
	}

	if data.Offset != 0 || len(data.Data) == 0 || !last.Last {
		return fmt.Errorf("datatransfer: single-message block in packets of %d and %d bytes: %w",
			len(data.Data), len(last.Data), ErrFrame)
	}
	return nil
}

// ReadSmallBlockResponse reads the pipeline's response to a block written in a single round trip.
// Unless the write was rejected, it also reads the acks, and stores in ack the first one that
// reports a failure, or else the last one.
func (r *Reader) ReadSmallBlockResponse(ack *Ack) (*Response, error) {
	resp, err := r.ReadResponse()
	if err != nil || resp.Status != StatusSuccess {
		return resp, toUnexpectedEOF(err)
	}

	for seqno := int64(0); seqno < 2; {
		if err := r.ReadAck(ack); err != nil {
			return nil, toUnexpectedEOF(err)
		}
		switch {
		case ack.Seqno == HeartbeatSeqno || ack.Seqno == OOBSeqno:
			continue
		case ack.Seqno != seqno:
			return nil, fmt.Errorf("datatransfer: acknowledgement of packet %d instead of %d: %w",
				ack.Seqno, seqno, ErrFrame)
		case ack.FirstFailedNode() >= 0:
			return resp, nil
		}
		seqno++
	}
	return resp, nil
}

// SendSmallBlockResponse acknowledges a block written in a single round trip. It sends the response
// to the write request, and the acks of the block's two packets.
func (c *Conn) SendSmallBlockResponse(replies []Status) error {
	b, err := AppendResponse(c.out[:0], &Response{KeepAlive: true})
	if err != nil {
		return err
	}
	for seqno := range int64(2) {
		b = AppendAck(b, &Ack{Seqno: seqno, Replies: replies})
	}

	c.out = b
	_, err = c.Net.Write(b)
	return err
}
