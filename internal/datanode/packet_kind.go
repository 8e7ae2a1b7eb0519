package datanode

import "redoubt/internal/wire/datatransfer"

// PacketKind says why a writer has sent a packet. See Config.BeforeAck.
type PacketKind uint8

const (
	PacketFull    PacketKind = iota + 1 // it had no more room; an hflush may also have ended there
	PacketFlushed                       // it had room, so the writer has called hflush or close
	PacketSynced                        // the writer has called hsync
	PacketLast                          // the block is finished, and therefore synced
)

// minFullPacketBytes is the least data in a full packet. By default, all known clients send 64 KiB,
// from which some subtract the header and the checksums.
const minFullPacketBytes = 63 << 10

// classifyPacket infers a packet's kind from its size, because the protocol does not mark an
// hflush.
func classifyPacket(p *datatransfer.Packet, chunkSize int64) PacketKind {
	startsInChunk := p.Offset%chunkSize != 0 // as after an append; it cannot go beyond that chunk
	endsWithChunk := (p.Offset+int64(len(p.Data)))%chunkSize == 0

	switch {
	case p.Last:
		return PacketLast
	case p.Sync:
		return PacketSynced
	case endsWithChunk && (startsInChunk || len(p.Data) >= minFullPacketBytes):
		return PacketFull
	}
	return PacketFlushed
}
