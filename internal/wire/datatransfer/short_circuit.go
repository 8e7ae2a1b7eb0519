package datatransfer

import (
	"fmt"

	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/msgsize"
)

// ReplicaFormat is the version of the data and meta files that short-circuit readers receive.
const ReplicaFormat = 1

// ShmID identifies a shared memory segment. It is random, so other clients can't guess it.
type ShmID struct{ Hi, Lo int64 }

func (id ShmID) String() string { return fmt.Sprintf("%016x%016x", uint64(id.Hi), uint64(id.Lo)) }

// SlotID identifies a slot of a shared memory segment.
type SlotID struct {
	Shm   ShmID
	Index int32
}

// FDsRequest asks for descriptors of a replica's data and meta files.
type FDsRequest struct {
	Block     BlockRef
	MaxFormat uint32  // highest ReplicaFormat that the client can read
	Slot      *SlotID // slot to invalidate when the replica changes; may be nil
	Receipt   bool    // the client confirms the descriptors with one byte
}

// ReleaseRequest frees the slot of an earlier FDsRequest.
type ReleaseRequest struct{ Slot SlotID }

// ShmRequest asks for a shared memory segment, which exists until the connection closes.
type ShmRequest struct{ Client string }

// Op returns OpRequestFDs.
func (*FDsRequest) Op() Op { return OpRequestFDs }

// Op returns OpReleaseFDs.
func (*ReleaseRequest) Op() Op { return OpReleaseFDs }

// Op returns OpRequestShm.
func (*ShmRequest) Op() Op { return OpRequestShm }

// ShmResponse is the response to a ShmRequest or a ReleaseRequest.
type ShmResponse struct {
	Status  Status
	Message string
	ID      *ShmID // set only if a segment was created
}

// SendShmResponse sends the response to a ShmRequest or a ReleaseRequest.
func (c *Conn) SendShmResponse(resp *ShmResponse) error {
	m := &hdfspb.ShmResponse{Status: new(hdfspb.Status(resp.Status))}
	if resp.Message != "" {
		m.Error = &resp.Message
	}
	if resp.ID != nil {
		m.Id = resp.ID.toProto()
	}

	b, err := appendDelimitedProto(nil, m)
	if err != nil {
		return err
	}
	_, err = c.Net.Write(b)
	return err
}

// ReadShmResponse reads the response to a ShmRequest or a ReleaseRequest.
func (r *Reader) ReadShmResponse() (*ShmResponse, error) {
	b, err := r.readDelimitedMessage()
	if err != nil {
		return nil, err
	}
	var m hdfspb.ShmResponse
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, fmt.Errorf("datatransfer: response: %w: %w", ErrFrame, err)
	}

	resp := &ShmResponse{Status: Status(m.GetStatus()), Message: m.GetError()}
	if m.Id != nil {
		resp.ID = &ShmID{m.Id.GetHi(), m.Id.GetLo()}
	}
	return resp, nil
}

// ReadByte reads one byte, such as the one that carries descriptors or confirms their receipt.
func (r *Reader) ReadByte() (byte, error) {
	if err := r.fillAtLeast(1, messageBuffer); err != nil {
		return 0, err
	}
	r.pos++
	return r.buf[r.pos-1], nil
}

func decodeFDsRequest(b []byte) (Request, error) {
	var m hdfspb.OpRequestFds
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}

	req := &FDsRequest{
		Block:     blockRefFromProto(m.Header),
		MaxFormat: m.GetMaxVersion(),
		Receipt:   m.GetSupportsReceiptVerification(),
	}
	if m.SlotId != nil {
		req.Slot = new(slotIDFromProto(m.SlotId))
	}
	return req, nil
}

func decodeReleaseRequest(b []byte) (Request, error) {
	var m hdfspb.OpReleaseFds
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	return &ReleaseRequest{Slot: slotIDFromProto(m.SlotId)}, nil
}

func decodeShmRequest(b []byte) (Request, error) {
	var m hdfspb.OpRequestShm
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	return &ShmRequest{Client: m.GetClientName()}, nil
}

func slotIDFromProto(m *hdfspb.ShmSlot) SlotID {
	return SlotID{ShmID{m.ShmId.GetHi(), m.ShmId.GetLo()}, m.GetSlotIdx()}
}

func (q *FDsRequest) toProto() hdfspb.Message {
	m := &hdfspb.OpRequestFds{
		Header:                      newClientOperationHeader(q.Block, "").BaseHeader,
		MaxVersion:                  &q.MaxFormat,
		SupportsReceiptVerification: &q.Receipt,
	}
	if q.Slot != nil {
		m.SlotId = q.Slot.toProto()
	}
	return m
}

func (id ShmID) toProto() *hdfspb.ShmId { return &hdfspb.ShmId{Hi: &id.Hi, Lo: &id.Lo} }

func (id SlotID) toProto() *hdfspb.ShmSlot {
	return &hdfspb.ShmSlot{ShmId: id.Shm.toProto(), SlotIdx: &id.Index}
}
