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
func AppendAck(dst []byte, a *Ack) []byte {
	n := 1 + protowire.SizeVarint(protowire.EncodeZigZag(a.Seqno))
	for _, s := range a.Replies {
		n += 1 + protowire.SizeVarint(uint64(uint32(s)))
	}
	if a.Downtimes != 0 {
		n += 1 + protowire.SizeVarint(a.Downtimes)
	}
	dst = protowire.AppendVarint(dst, uint64(n))
	dst = append(dst, 0x08)
	dst = protowire.AppendVarint(dst, protowire.EncodeZigZag(a.Seqno))
	for _, s := range a.Replies {
		dst = append(dst, 0x10)
		dst = protowire.AppendVarint(dst, uint64(uint32(s)))
	}
	if a.Downtimes != 0 {
		dst = append(dst, 0x18)
		dst = protowire.AppendVarint(dst, a.Downtimes)
	}
	return dst
}

// ReadAck reads the next acknowledgement into a, reusing a.Replies.
func (r *Reader) ReadAck(a *Ack) error {
	b, err := r.readDelimitedMessage()
	if err != nil {
		return err
	}
	a.Seqno = 0
	a.Replies = a.Replies[:0]
	a.Downtimes = 0
	seen := false
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("datatransfer: acknowledgement: %w", ErrFrame)
		}
		b = b[n:]
		if typ == protowire.VarintType && num <= 3 {
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			switch num {
			case 1:
				a.Seqno, seen = protowire.DecodeZigZag(v), true
			case 2:
				a.Replies = append(a.Replies, Status(v))
			case 3:
				a.Downtimes = v
			}
		} else {
			n = protowire.ConsumeFieldValue(num, typ, b)
		}
		if n < 0 || len(a.Replies) > maxRepliesPerAck {
			return fmt.Errorf("datatransfer: acknowledgement field %d: %w", num, ErrFrame)
		}
		b = b[n:]
	}
	if !seen {
		return fmt.Errorf("datatransfer: acknowledgement without a sequence number: %w", ErrFrame)
	}
	return nil
}
