package datatransfer

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/msgsize"
)

// ReadOp reads the next operation. It returns io.EOF if the peer closed the connection between
// operations, and ErrFrame for a wrong version or a malformed message.
func (r *Reader) ReadOp() (Request, error) {
	if err := r.fillAtLeast(3, messageBuffer); err != nil {
		return nil, err
	}
	if v := binary.BigEndian.Uint16(r.buf[r.pos:]); v != Version {
		return nil, fmt.Errorf("datatransfer: protocol version %d instead of %d: %w", v, Version, ErrFrame)
	}
	op := Op(r.buf[r.pos+2])
	r.pos += 3
	b, err := r.readDelimitedMessage()
	if err != nil {
		return nil, toUnexpectedEOF(err)
	}
	q, err := decodeRequest(op, b)
	if err != nil {
		return nil, fmt.Errorf("datatransfer: %v: %w: %w", op, ErrFrame, err)
	}
	return q, nil
}

func decodeRequest(op Op, b []byte) (Request, error) {
	switch op {
	case OpWriteBlock:
		return decodeWriteRequest(b)
	case OpReadBlock:
		return decodeReadRequest(b)
	case OpTransferBlock:
		return decodeTransferBlockRequest(b)
	case OpBlockChecksum:
		return decodeChecksumRequest(b)
	case OpBlockGroupChecksum:
		return decodeBlockGroupChecksumRequest(b)
	case OpCustom:
		return &CustomRequest{Body: append([]byte(nil), b...)}, nil
	case OpReplaceBlock:
		return decodeReplaceBlockRequest(b)
	case OpCopyBlock:
		var m hdfspb.OpCopyBlock
		if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
			return nil, err
		}
		return &CopyRequest{Block: blockRefFromProto(m.Header)}, nil
	case OpRequestFDs:
		return decodeFDsRequest(b)
	case OpReleaseFDs:
		return decodeReleaseRequest(b)
	case OpRequestShm:
		return decodeShmRequest(b)
	case OpReadMetadata:
		return &OtherRequest{Code: op}, nil
	}
	return nil, fmt.Errorf("unknown operation code %d", op)
}

func decodeWriteRequest(b []byte) (Request, error) {
	var m hdfspb.OpWriteBlock
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	q := &WriteRequest{
		Block:        blockRefFromProto(m.Header.BaseHeader),
		Client:       m.Header.GetClientName(),
		Stage:        Stage(m.GetStage()),
		PipelineSize: m.GetPipelineSize(),
		MinBytes:     int64(m.GetMinBytesRcvd()),
		MaxBytes:     int64(m.GetMaxBytesRcvd()),
		NewStamp:     dfs.GenStamp(m.GetLatestGenerationStamp()),
		Checksum:     Checksum{dfs.ChecksumType(m.RequestedChecksum.GetType()), m.RequestedChecksum.GetBytesPerChecksum()},
		StorageID:    m.GetStorageId(),
		LazyPersist:  m.GetAllowLazyPersist(),
		SmallBlock:   m.GetWhole(),
	}
	if m.StorageType != nil {
		q.StorageType = dfs.StorageType(*m.StorageType)
	}
	if m.Source != nil {
		q.Source = new(hdfsconv.DatanodeIDFromProto(m.Source.Id))
	}
	q.Targets = hdfsconv.TargetsFromProto(m.Targets, m.TargetStorageTypes, m.TargetStorageIds)
	if q.MinBytes < 0 || q.MaxBytes < 0 || q.Block.Length < 0 {
		return nil, fmt.Errorf("negative length")
	}
	if m.RequestedChecksum.GetType() < 0 || m.RequestedChecksum.GetType() > 255 {
		return nil, fmt.Errorf("checksum type %d", m.RequestedChecksum.GetType())
	}
	return q, q.Checksum.Validate()
}

func decodeReadRequest(b []byte) (Request, error) {
	var m hdfspb.OpReadBlock
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	q := &ReadRequest{
		Block:       blockRefFromProto(m.Header.BaseHeader),
		Client:      m.Header.GetClientName(),
		Offset:      int64(m.GetOffset()),
		Length:      int64(m.GetLen()),
		NoChecksums: !m.GetSendChecksums(),
	}
	if cs := m.CachingStrategy; cs != nil {
		q.DropBehind = cs.GetDropBehind()
		q.ReadAhead = cs.GetReadahead()
		q.HasReadAhead = cs.Readahead != nil
	}
	return q, nil
}

func decodeTransferBlockRequest(b []byte) (Request, error) {
	var m hdfspb.OpTransferBlock
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	t := hdfsconv.TargetsFromProto(m.Targets, m.TargetStorageTypes, m.TargetStorageIds)
	return &TransferRequest{Block: blockRefFromProto(m.Header.BaseHeader), Client: m.Header.GetClientName(), Targets: t}, nil
}

func decodeReplaceBlockRequest(b []byte) (Request, error) {
	var m hdfspb.OpReplaceBlock
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	return &ReplaceRequest{Block: blockRefFromProto(m.Header), DeleteHint: m.GetDelHint(), Source: hdfsconv.DatanodeIDFromProto(m.Source.Id),
		Type: dfs.StorageType(m.GetStorageType()), StorageID: m.GetStorageId()}, nil
}

func decodeChecksumRequest(b []byte) (Request, error) {
	var m hdfspb.OpBlockChecksum
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	q := &ChecksumRequest{Block: blockRefFromProto(m.Header), Kind: ChecksumMD5CRC}
	if o := m.BlockChecksumOptions; o != nil {
		switch o.GetBlockChecksumType() {
		case hdfspb.BlockChecksumType_COMPOSITE_CRC:
			q.Kind = ChecksumComposite
		case hdfspb.BlockChecksumType(ChecksumSHA256):
			q.Kind = ChecksumSHA256
		}
		if o.GetStripeLength() > maxOffset {
			return nil, fmt.Errorf("stripe length %d", o.GetStripeLength())
		}
		q.StripeLength = int64(o.GetStripeLength())
	}
	return q, nil
}

func blockRefFromProto(h *hdfspb.BaseHeader) BlockRef {
	return BlockRef{PoolID: h.Block.GetPoolId(), Block: hdfsconv.ExtendedBlockFromProto(h.Block), Token: hdfsconv.TokenFromProto(h.Token)}
}

// AppendRequest appends an encoded request. Every Request type except *OtherRequest is supported.
//
//	+---------+----+--------+------------------+
//	| 00 1c   | op | length | OpReadBlock, ... |
//	+---------+----+--------+------------------+
//	  version        varint   protobuf
func AppendRequest(dst []byte, q Request) ([]byte, error) {
	var m hdfspb.Message
	switch q := q.(type) {
	case *WriteRequest:
		m = writeBlockRequestToProto(q)
	case *ReadRequest:
		m = &hdfspb.OpReadBlock{
			Header: newClientOperationHeader(q.Block, q.Client), Offset: new(uint64(q.Offset)), Len: new(uint64(q.Length)),
			SendChecksums: new(!q.NoChecksums), CachingStrategy: &hdfspb.CachingStrategy{},
		}
	case *TransferRequest:
		nodes, types, ids := hdfsconv.TargetsToProto(q.Targets)
		m = &hdfspb.OpTransferBlock{Header: newClientOperationHeader(q.Block, q.Client), Targets: nodes, TargetStorageTypes: types, TargetStorageIds: ids}
	case *ChecksumRequest:
		m = checksumRequestToProto(q)
	case *GroupChecksumRequest:
		m = blockGroupChecksumRequestToProto(q)
	case *ReplaceRequest:
		m = replaceBlockRequestToProto(q)
	case *CopyRequest:
		m = &hdfspb.OpCopyBlock{Header: newClientOperationHeader(q.Block, "").BaseHeader}
	case *FDsRequest:
		m = q.toProto()
	case *ReleaseRequest:
		m = &hdfspb.OpReleaseFds{SlotId: q.Slot.toProto()}
	case *ShmRequest:
		m = &hdfspb.OpRequestShm{ClientName: &q.Client}
	case *CustomRequest:
		dst = binary.BigEndian.AppendUint16(dst, Version)
		dst = append(dst, byte(OpCustom))
		return protowire.AppendBytes(dst, q.Body), nil
	default:
		return nil, fmt.Errorf("datatransfer: %v can't be sent", q.Op())
	}
	dst = binary.BigEndian.AppendUint16(dst, Version)
	dst = append(dst, byte(q.Op()))
	return appendDelimitedProto(dst, m)
}

func replaceBlockRequestToProto(q *ReplaceRequest) hdfspb.Message {
	m := &hdfspb.OpReplaceBlock{
		Header:  newClientOperationHeader(q.Block, "").BaseHeader,
		DelHint: &q.DeleteHint,
		Source:  hdfsconv.DatanodeInfoToProto(&q.Source, ""),
	}
	if q.Type != 0 {
		m.StorageType = new(hdfspb.StorageType(q.Type))
	}
	if q.StorageID != "" {
		m.StorageId = &q.StorageID
	}
	return m
}

func checksumRequestToProto(q *ChecksumRequest) hdfspb.Message {
	kind := hdfspb.BlockChecksumType_MD5CRC
	if q.Kind == ChecksumComposite || q.Kind == ChecksumSHA256 {
		kind = hdfspb.BlockChecksumType(q.Kind)
	}
	return &hdfspb.OpBlockChecksum{
		Header:               newClientOperationHeader(q.Block, "").BaseHeader,
		BlockChecksumOptions: &hdfspb.BlockChecksumOptions{BlockChecksumType: &kind, StripeLength: new(uint64(q.StripeLength))},
	}
}

func writeBlockRequestToProto(q *WriteRequest) hdfspb.Message {
	nodes, types, ids := hdfsconv.TargetsToProto(q.Targets)
	stage, sum := hdfspb.OpWriteBlock_Stage(q.Stage), hdfspb.ChecksumType(q.Checksum.Type)
	m := &hdfspb.OpWriteBlock{
		Header: newClientOperationHeader(q.Block, q.Client), Targets: nodes, Stage: &stage, PipelineSize: &q.PipelineSize,
		MinBytesRcvd: new(uint64(q.MinBytes)), MaxBytesRcvd: new(uint64(q.MaxBytes)),
		LatestGenerationStamp: new(uint64(q.NewStamp)),
		RequestedChecksum:     &hdfspb.Checksum{Type: &sum, BytesPerChecksum: &q.Checksum.BytesPer},
		CachingStrategy:       &hdfspb.CachingStrategy{},
		TargetStorageTypes:    types, TargetStorageIds: ids,
	}
	if q.LazyPersist {
		m.AllowLazyPersist = new(true)
	}
	if q.SmallBlock {
		m.Whole = new(true)
	}
	if q.StorageType != 0 {
		m.StorageType = new(hdfspb.StorageType(q.StorageType))
	}
	if q.StorageID != "" {
		m.StorageId = &q.StorageID
	}
	if q.Source != nil {
		m.Source = hdfsconv.DatanodeInfoToProto(q.Source, "")
	}
	return m
}

func newClientOperationHeader(b BlockRef, client string) *hdfspb.ClientOperationHeader {
	return &hdfspb.ClientOperationHeader{
		ClientName: &client,
		BaseHeader: &hdfspb.BaseHeader{
			Block: hdfsconv.ExtendedBlockToProto(b.PoolID, b.Block),
			Token: hdfsconv.TokenToProto(b.Token),
		},
	}
}

func appendDelimitedProto(dst []byte, m hdfspb.Message) ([]byte, error) {
	n := m.SizeVT()
	dst = protowire.AppendVarint(dst, uint64(n))
	at := len(dst)
	dst = append(dst, make([]byte, n)...)
	if _, err := m.MarshalToSizedBufferVT(dst[at:]); err != nil {
		return nil, fmt.Errorf("datatransfer: encode: %w", err)
	}
	return dst, nil
}
