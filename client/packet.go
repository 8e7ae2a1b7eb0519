package client

import (
	"sync"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// packet is one data transfer packet, like DFSPacket in HDFS. It keeps its encoded frame until it
// is acknowledged, so that pipeline recovery can resend it.
type packet struct {
	// frame is the encoded packet: lengths, header, checksums and data. Data is written directly
	// into it, so it is copied only once between the caller and the socket.
	frame  []byte
	data   []byte // the data section of the packet's frame
	header datatransfer.Header
	// filled is the number of data bytes written so far.
	filled int
}

// packetPool recycles packets and their frames.
var packetPool = sync.Pool{New: func() any { return &packet{} }}

// newPacket returns a packet for up to maxDataLen data bytes at the given block offset.
func newPacket(sum datatransfer.Checksum, seqno, offset int64, maxDataLen int) *packet {
	p := packetPool.Get().(*packet)
	p.header = datatransfer.Header{Offset: offset, Seqno: seqno, Length: int32(maxDataLen)}

	size := datatransfer.PacketSize(&p.header, sum.Size(maxDataLen))
	if cap(p.frame) < size {
		// Leave 2 spare bytes, since setting the sync flag enlarges the header.
		p.frame = make([]byte, 0, size+2)
	}
	p.frame, _, p.data = datatransfer.AppendPacket(p.frame[:0], &p.header, sum.Size(maxDataLen))
	p.filled = 0
	return p
}

// appendData copies as much of b as fits and returns the number of bytes copied.
func (p *packet) appendData(b []byte) int {
	n := copy(p.data[p.filled:], b)
	p.filled += n
	return n
}

func (p *packet) isFull() bool { return p.filled == len(p.data) }

// encodeFrame computes the checksums and makes the packet ready to send. If the packet is not full
// or has a flag set, its header and checksums change size, so the data is moved within the frame.
func (p *packet) encodeFrame(sum datatransfer.Checksum, syncBlock, lastInBlock bool) {
	if p.filled < len(p.data) || syncBlock || lastInBlock {
		data := append([]byte(nil), p.data[:p.filled]...)
		p.header.Length = int32(p.filled)
		p.header.Sync = syncBlock
		p.header.Last = lastInBlock
		p.frame, _, p.data = datatransfer.AppendPacket(p.frame[:0], &p.header, sum.Size(p.filled))
		copy(p.data, data)
	}

	sumsSize := sum.Size(p.filled)
	sumsOffset := len(p.frame) - p.filled - sumsSize
	sum.ComputeSums(p.frame[sumsOffset:sumsOffset+sumsSize], p.data)
}

func (p *packet) endOffset() int64 { return p.header.Offset + int64(p.filled) }

// returnToPool recycles the packet, which must not be used afterwards.
func (p *packet) returnToPool() {
	p.data = nil
	packetPool.Put(p)
}

// dataBytesPerPacket returns the number of data bytes in a packet of the given total size: a whole
// number of chunks, and at least one.
func dataBytesPerPacket(packetSize int, sum datatransfer.Checksum) int {
	const header = 33 // bytes in a packet's length fields plus its largest possible header
	chunk := int(sum.BytesPer) + 4
	chunks := max((packetSize-header)/chunk, 1)
	return min(chunks*int(sum.BytesPer), dfs.MaxPacket/2)
}
