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
	var msg hdfspb.BlockOpResponse
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, fmt.Errorf("datatransfer: response: %w: %w", ErrFrame, err)
	}

	resp := &Response{
		Status:        Status(msg.GetStatus()),
		FirstBadLink:  msg.GetFirstBadLink(),
		Message:       msg.GetMessage(),
		KeepAlive:     msg.GetKept(),
		ReplicaFormat: msg.GetShortCircuitAccessVersion(),
	}

	if readInfo := msg.ReadOpChecksumInfo; readInfo != nil {
		sum := Checksum{dfs.ChecksumType(readInfo.Checksum.GetType()), readInfo.Checksum.GetBytesPerChecksum()}
		typeOutOfRange := readInfo.Checksum.GetType() < 0 || readInfo.Checksum.GetType() > 255
		if typeOutOfRange || sum.Validate() != nil || readInfo.GetChunkOffset() > maxOffset {
			return nil, fmt.Errorf("datatransfer: response with checksum %v at %d: %w",
				sum, readInfo.GetChunkOffset(), ErrFrame)
		}
		resp.Read = &ReadInfo{Checksum: sum, ChunkOffset: int64(readInfo.GetChunkOffset())}
	}

	if result := msg.ChecksumResponse; result != nil {
		resp.Checksum = &ChecksumResult{
			BytesPerCRC: result.GetBytesPerCrc(),
			CRCPerBlock: result.GetCrcPerBlock(),
			Sum:         result.BlockChecksum,
			Type:        dfs.ChecksumType(result.GetCrcType()),
			Kind:        ChecksumMD5CRC,
		}
		if options := result.BlockChecksumOptions; options != nil {
			resp.Checksum.Kind = ChecksumKind(options.GetBlockChecksumType())
			resp.Checksum.StripeLength = int64(options.GetStripeLength())
		}
	}
	return resp, nil
}

// AppendResponse appends an encoded response to dst. It writes at least five bytes, because one
// known client reads that many before it checks the length. To reach that size, it always includes
// firstBadLink, and fills an empty error message with the name of the status.
func AppendResponse(dst []byte, resp *Response) ([]byte, error) {
	status := hdfspb.Status(resp.Status)
	msg := &hdfspb.BlockOpResponse{Status: &status, FirstBadLink: &resp.FirstBadLink}
	if resp.Message != "" {
		msg.Message = &resp.Message
	} else if resp.Status != StatusSuccess {
		msg.Message = new(resp.Status.String())
	}
	if resp.ReplicaFormat != 0 {
		msg.ShortCircuitAccessVersion = &resp.ReplicaFormat
	}
	if resp.KeepAlive {
		msg.Kept = new(true)
	}

	if readInfo := resp.Read; readInfo != nil {
		typ := hdfspb.ChecksumType(readInfo.Checksum.Type)
		msg.ReadOpChecksumInfo = &hdfspb.ReadOpChecksumInfo{
			Checksum:    &hdfspb.Checksum{Type: &typ, BytesPerChecksum: &readInfo.Checksum.BytesPer},
			ChunkOffset: new(uint64(readInfo.ChunkOffset)),
		}
	}

	if result := resp.Checksum; result != nil {
		typ, kind := hdfspb.ChecksumType(result.Type), hdfspb.BlockChecksumType(result.Kind)
		sum := result.Sum
		if sum == nil {
			sum = []byte{}
		}
		msg.ChecksumResponse = &hdfspb.OpBlockChecksumResponse{
			BytesPerCrc:   &result.BytesPerCRC,
			CrcPerBlock:   &result.CRCPerBlock,
			BlockChecksum: sum,
			CrcType:       &typ,
			BlockChecksumOptions: &hdfspb.BlockChecksumOptions{
				BlockChecksumType: &kind,
				StripeLength:      new(uint64(result.StripeLength)),
			},
		}
	}
	return appendDelimitedProto(dst, msg)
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
