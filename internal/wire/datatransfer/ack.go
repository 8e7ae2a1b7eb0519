package datatransfer

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Status is the result of an operation or a packet. Its values are HDFS's wire numbers.
type Status int32

// The data transfer status codes that this package uses.
const (
	StatusSuccess       Status = 0
	StatusError         Status = 1
	StatusErrorChecksum Status = 2
	StatusErrorInvalid  Status = 3
	StatusErrorExists   Status = 4
	StatusErrorToken    Status = 5
	StatusChecksumOK    Status = 6
	StatusUnsupported   Status = 7
	StatusRestart       Status = 8
	StatusInProgress    Status = 12
	StatusPinned        Status = 13
)

func (s Status) String() string {
	switch s {
	case StatusSuccess:
		return "SUCCESS"
	case StatusError:
		return "ERROR"
	case StatusErrorChecksum:
		return "ERROR_CHECKSUM"
	case StatusErrorInvalid:
		return "ERROR_INVALID"
	case StatusErrorExists:
		return "ERROR_EXISTS"
	case StatusErrorToken:
		return "ERROR_ACCESS_TOKEN"
	case StatusChecksumOK:
		return "CHECKSUM_OK"
	case StatusUnsupported:
		return "ERROR_UNSUPPORTED"
	case StatusRestart:
		return "OOB_RESTART"
	case StatusInProgress:
		return "IN_PROGRESS"
	case StatusPinned:
		return "ERROR_BLOCK_PINNED"
	}
	return fmt.Sprintf("Status(%d)", int32(s))
}

// maxRepliesPerAck limits the number of replies in one acknowledgement.
const maxRepliesPerAck = 1024

// Ack acknowledges one packet. Acks travel upstream from the last DataNode to the writer in packet
// order, and each DataNode prepends its own status:
//
//	writer <- [ok ok ok] - node 0 <- [ok ok] - node 1 <- [ok] - node 2
//
// The first status that is not SUCCESS thus identifies the failed node.
type Ack struct {
	Seqno     int64
	Replies   []Status
	Downtimes uint64 // downstream latency in nanoseconds
}

// AllSuccess reports whether every DataNode in the pipeline acknowledged the packet.
func (a *Ack) AllSuccess() bool {
	return len(a.Replies) > 0 && a.FirstFailedNode() < 0
}

// FirstFailedNode returns the index of the first DataNode whose status is not SUCCESS, or -1.
func (a *Ack) FirstFailedNode() int {
	return slices.IndexFunc(a.Replies, func(s Status) bool { return s != StatusSuccess })
}

// AppendAck appends a length-prefixed PipelineAckProto.
func AppendAck(dst []byte, ack *Ack) []byte {
	size := 1 + protowire.SizeVarint(protowire.EncodeZigZag(ack.Seqno))
	for _, status := range ack.Replies {
		size += 1 + protowire.SizeVarint(uint64(uint32(status)))
	}
	if ack.Downtimes != 0 {
		size += 1 + protowire.SizeVarint(ack.Downtimes)
	}

	dst = protowire.AppendVarint(dst, uint64(size))
	dst = append(dst, 0x08) // field 1, seqno
	dst = protowire.AppendVarint(dst, protowire.EncodeZigZag(ack.Seqno))
	for _, status := range ack.Replies {
		dst = append(dst, 0x10) // field 2, reply
		dst = protowire.AppendVarint(dst, uint64(uint32(status)))
	}
	if ack.Downtimes != 0 {
		dst = append(dst, 0x18) // field 3, downstreamAckTimeNanos
		dst = protowire.AppendVarint(dst, ack.Downtimes)
	}
	return dst
}

// ReadAck reads the next acknowledgement into ack, reusing ack.Replies.
func (r *Reader) ReadAck(ack *Ack) error {
	b, err := r.readDelimitedMessage()
	if err != nil {
		return err
	}

	ack.Seqno = 0
	ack.Replies = ack.Replies[:0]
	ack.Downtimes = 0
	hasSeqno := false
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("datatransfer: acknowledgement: %w", ErrFrame)
		}
		b = b[n:]

		if typ == protowire.VarintType && num <= 3 {
			var value uint64
			value, n = protowire.ConsumeVarint(b)
			switch num {
			case 1:
				ack.Seqno, hasSeqno = protowire.DecodeZigZag(value), true
			case 2:
				ack.Replies = append(ack.Replies, Status(value))
			case 3:
				ack.Downtimes = value
			}
		} else {
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 || len(ack.Replies) > maxRepliesPerAck {
			return fmt.Errorf("datatransfer: acknowledgement field %d: %w", num, ErrFrame)
		}
		b = b[n:]
	}

	if !hasSeqno {
		return fmt.Errorf("datatransfer: acknowledgement without a sequence number: %w", ErrFrame)
	}
	return nil
}
