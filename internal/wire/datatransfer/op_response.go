package datatransfer

import (
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/msgsize"
)

// ReadResponse reads an operation's response.
func (r *Reader) ReadResponse() (*Response, error) {
	b, err := r.readDelimitedMessage()
	if err != nil {
		return nil, err
	}
	var m hdfspb.BlockOpResponse
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, fmt.Errorf("datatransfer: response: %w: %w", ErrFrame, err)
	}
	resp := &Response{Status: Status(m.GetStatus()), FirstBadLink: m.GetFirstBadLink(), Message: m.GetMessage(), KeepAlive: m.GetKept()}
	resp.ReplicaFormat = m.GetShortCircuitAccessVersion()
	if ri := m.ReadOpChecksumInfo; ri != nil {
		sum := Checksum{dfs.ChecksumType(ri.Checksum.GetType()), ri.Checksum.GetBytesPerChecksum()}
		if ri.Checksum.GetType() < 0 || ri.Checksum.GetType() > 255 || sum.Validate() != nil || ri.GetChunkOffset() > maxOffset {
			return nil, fmt.Errorf("datatransfer: response with checksum %v at %d: %w", sum, ri.GetChunkOffset(), ErrFrame)
		}
		resp.Read = &ReadInfo{Checksum: sum, ChunkOffset: int64(ri.GetChunkOffset())}
	}
	if c := m.ChecksumResponse; c != nil {
		resp.Checksum = &ChecksumResult{
			BytesPerCRC: c.GetBytesPerCrc(), CRCPerBlock: c.GetCrcPerBlock(), Sum: c.BlockChecksum,
			Type: dfs.ChecksumType(c.GetCrcType()), Kind: ChecksumMD5CRC,
		}
		if o := c.BlockChecksumOptions; o != nil {
			resp.Checksum.Kind = ChecksumKind(o.GetBlockChecksumType())
			resp.Checksum.StripeLength = int64(o.GetStripeLength())
		}
	}
	return resp, nil
}

// AppendResponse appends an encoded response to dst. It writes at least five bytes, because one
// known client reads that many before it checks the length. To reach that size, it always includes
// firstBadLink, and fills an empty error message with the name of the status.
func AppendResponse(dst []byte, resp *Response) ([]byte, error) {
	st := hdfspb.Status(resp.Status)
	m := &hdfspb.BlockOpResponse{Status: &st, FirstBadLink: &resp.FirstBadLink}
	if resp.Message != "" {
		m.Message = &resp.Message
	} else if resp.Status != StatusSuccess {
		m.Message = new(resp.Status.String())
	}
	if resp.ReplicaFormat != 0 {
		m.ShortCircuitAccessVersion = &resp.ReplicaFormat
	}
	if resp.KeepAlive {
		m.Kept = new(true)
	}
	if ri := resp.Read; ri != nil {
		typ := hdfspb.ChecksumType(ri.Checksum.Type)
		m.ReadOpChecksumInfo = &hdfspb.ReadOpChecksumInfo{
			Checksum: &hdfspb.Checksum{Type: &typ, BytesPerChecksum: &ri.Checksum.BytesPer}, ChunkOffset: new(uint64(ri.ChunkOffset)),
		}
	}
	if c := resp.Checksum; c != nil {
		typ, kind := hdfspb.ChecksumType(c.Type), hdfspb.BlockChecksumType(c.Kind)
		sum := c.Sum
		if sum == nil {
			sum = []byte{}
		}
		m.ChecksumResponse = &hdfspb.OpBlockChecksumResponse{
			BytesPerCrc: &c.BytesPerCRC, CrcPerBlock: &c.CRCPerBlock, BlockChecksum: sum, CrcType: &typ,
			BlockChecksumOptions: &hdfspb.BlockChecksumOptions{BlockChecksumType: &kind, StripeLength: new(uint64(c.StripeLength))},
		}
	}
	return appendDelimitedProto(dst, m)
}

// copyBlockTerminator terminates the response to COPY_BLOCK. It is the letter d as a Java char.
var copyBlockTerminator = []byte{0, 'd'}

// AppendCopyBlockTerminator ends a COPY_BLOCK response, marking the connection as reusable.
func AppendCopyBlockTerminator(dst []byte) []byte { return append(dst, copyBlockTerminator...) }

// ReadCopyBlockTerminator reads the marker that ends a COPY_BLOCK response.
func (r *Reader) ReadCopyBlockTerminator() error {
	if err := r.fillAtLeast(len(copyBlockTerminator), messageBuffer); err != nil {
		return toUnexpectedEOF(err)
	}
	r.pos += len(copyBlockTerminator)
	return nil
}

// ReadClientReadStatus reads the status that a client sends after reading a block.
func (r *Reader) ReadClientReadStatus() (Status, error) {
	b, err := r.readDelimitedMessage()
	if err != nil {
		return 0, err
	}
	var m hdfspb.ClientReadStatus
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return 0, fmt.Errorf("datatransfer: read status: %w: %w", ErrFrame, err)
	}
	return Status(m.GetStatus()), nil
}

// AppendClientReadStatus appends the status that a client sends after reading a block.
func AppendClientReadStatus(dst []byte, s Status) []byte {
	return append(dst, 2, 0x08, byte(s))
}
