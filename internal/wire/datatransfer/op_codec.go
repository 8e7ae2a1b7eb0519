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
	req, err := decodeRequest(op, b)
	if err != nil {
		return nil, fmt.Errorf("datatransfer: %v: %w: %w", op, ErrFrame, err)
	}
	return req, nil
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
		var msg hdfspb.OpCopyBlock
		if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
			return nil, err
		}
		return &CopyRequest{Block: blockRefFromProto(msg.Header)}, nil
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
	var msg hdfspb.OpWriteBlock
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	req := &WriteRequest{
		Block:        blockRefFromProto(msg.Header.BaseHeader),
		Client:       msg.Header.GetClientName(),
		Stage:        Stage(msg.GetStage()),
		PipelineSize: msg.GetPipelineSize(),
		MinBytes:     int64(msg.GetMinBytesRcvd()),
		MaxBytes:     int64(msg.GetMaxBytesRcvd()),
		NewStamp:     dfs.GenStamp(msg.GetLatestGenerationStamp()),
		Checksum: Checksum{
			Type:     dfs.ChecksumType(msg.RequestedChecksum.GetType()),
			BytesPer: msg.RequestedChecksum.GetBytesPerChecksum(),
		},
		StorageID:   msg.GetStorageId(),
		LazyPersist: msg.GetAllowLazyPersist(),
		SmallBlock:  msg.GetWhole(),
	}
	if msg.StorageType != nil {
		req.StorageType = dfs.StorageType(*msg.StorageType)
	}
	if msg.Source != nil {
		req.Source = new(hdfsconv.DatanodeIDFromProto(msg.Source.Id))
	}
	req.Targets = hdfsconv.TargetsFromProto(msg.Targets, msg.TargetStorageTypes, msg.TargetStorageIds)

	if req.MinBytes < 0 || req.MaxBytes < 0 || req.Block.Length < 0 {
		return nil, fmt.Errorf("negative length")
	}
	if msg.RequestedChecksum.GetType() < 0 || msg.RequestedChecksum.GetType() > 255 {
		return nil, fmt.Errorf("checksum type %d", msg.RequestedChecksum.GetType())
	}
	return req, req.Checksum.Validate()
}

func decodeReadRequest(b []byte) (Request, error) {
	var msg hdfspb.OpReadBlock
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	req := &ReadRequest{
		Block:       blockRefFromProto(msg.Header.BaseHeader),
		Client:      msg.Header.GetClientName(),
		Offset:      int64(msg.GetOffset()),
		Length:      int64(msg.GetLen()),
		NoChecksums: !msg.GetSendChecksums(),
	}
	if caching := msg.CachingStrategy; caching != nil {
		req.DropBehind = caching.GetDropBehind()
		req.ReadAhead = caching.GetReadahead()
		req.HasReadAhead = caching.Readahead != nil
	}
	return req, nil
}

func decodeTransferBlockRequest(b []byte) (Request, error) {
	var msg hdfspb.OpTransferBlock
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	targets := hdfsconv.TargetsFromProto(msg.Targets, msg.TargetStorageTypes, msg.TargetStorageIds)
	return &TransferRequest{
		Block:   blockRefFromProto(msg.Header.BaseHeader),
		Client:  msg.Header.GetClientName(),
		Targets: targets,
	}, nil
}

func decodeReplaceBlockRequest(b []byte) (Request, error) {
	var msg hdfspb.OpReplaceBlock
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	return &ReplaceRequest{
		Block:      blockRefFromProto(msg.Header),
		DeleteHint: msg.GetDelHint(),
		Source:     hdfsconv.DatanodeIDFromProto(msg.Source.Id),
		Type:       dfs.StorageType(msg.GetStorageType()),
		StorageID:  msg.GetStorageId(),
	}, nil
}

func decodeChecksumRequest(b []byte) (Request, error) {
	var msg hdfspb.OpBlockChecksum
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	req := &ChecksumRequest{Block: blockRefFromProto(msg.Header), Kind: ChecksumMD5CRC}
	if options := msg.BlockChecksumOptions; options != nil {
		switch options.GetBlockChecksumType() {
		case hdfspb.BlockChecksumType_COMPOSITE_CRC:
			req.Kind = ChecksumComposite
		case hdfspb.BlockChecksumType(ChecksumSHA256):
			req.Kind = ChecksumSHA256
		}
		if options.GetStripeLength() > maxOffset {
			return nil, fmt.Errorf("stripe length %d", options.GetStripeLength())
		}
		req.StripeLength = int64(options.GetStripeLength())
	}
	return req, nil
}

func blockRefFromProto(header *hdfspb.BaseHeader) BlockRef {
	return BlockRef{
		PoolID: header.Block.GetPoolId(),
		Block:  hdfsconv.ExtendedBlockFromProto(header.Block),
		Token:  hdfsconv.TokenFromProto(header.Token),
	}
}

// AppendRequest appends an encoded request. Every Request type except *OtherRequest is supported.
//
//	+---------+----+--------+------------------+
//	| 00 1c   | op | length | OpReadBlock, ... |
//	+---------+----+--------+------------------+
//	  version        varint   protobuf
func AppendRequest(dst []byte, req Request) ([]byte, error) {
	var msg hdfspb.Message
	switch req := req.(type) {
	case *WriteRequest:
		msg = writeBlockRequestToProto(req)
	case *ReadRequest:
		msg = &hdfspb.OpReadBlock{
			Header:          newClientOperationHeader(req.Block, req.Client),
			Offset:          new(uint64(req.Offset)),
			Len:             new(uint64(req.Length)),
			SendChecksums:   new(!req.NoChecksums),
			CachingStrategy: &hdfspb.CachingStrategy{},
		}
	case *TransferRequest:
		nodes, types, ids := hdfsconv.TargetsToProto(req.Targets)
		msg = &hdfspb.OpTransferBlock{
			Header:             newClientOperationHeader(req.Block, req.Client),
			Targets:            nodes,
			TargetStorageTypes: types,
			TargetStorageIds:   ids,
		}
	case *ChecksumRequest:
		msg = checksumRequestToProto(req)
	case *GroupChecksumRequest:
		msg = blockGroupChecksumRequestToProto(req)
	case *ReplaceRequest:
		msg = replaceBlockRequestToProto(req)
	case *CopyRequest:
		msg = &hdfspb.OpCopyBlock{Header: newClientOperationHeader(req.Block, "").BaseHeader}
	case *FDsRequest:
		msg = req.toProto()
	case *ReleaseRequest:
		msg = &hdfspb.OpReleaseFds{SlotId: req.Slot.toProto()}
	case *ShmRequest:
		msg = &hdfspb.OpRequestShm{ClientName: &req.Client}
	case *CustomRequest:
		dst = binary.BigEndian.AppendUint16(dst, Version)
		dst = append(dst, byte(OpCustom))
		return protowire.AppendBytes(dst, req.Body), nil
	default:
		return nil, fmt.Errorf("datatransfer: %v can't be sent", req.Op())
	}

	dst = binary.BigEndian.AppendUint16(dst, Version)
	dst = append(dst, byte(req.Op()))
	return appendDelimitedProto(dst, msg)
}

func replaceBlockRequestToProto(req *ReplaceRequest) hdfspb.Message {
	msg := &hdfspb.OpReplaceBlock{
		Header:  newClientOperationHeader(req.Block, "").BaseHeader,
		DelHint: &req.DeleteHint,
		Source:  hdfsconv.DatanodeInfoToProto(&req.Source, ""),
	}
	if req.Type != 0 {
		msg.StorageType = new(hdfspb.StorageType(req.Type))
	}
	if req.StorageID != "" {
		msg.StorageId = &req.StorageID
	}
	return msg
}

func checksumRequestToProto(req *ChecksumRequest) hdfspb.Message {
	kind := hdfspb.BlockChecksumType_MD5CRC
	if req.Kind == ChecksumComposite || req.Kind == ChecksumSHA256 {
		kind = hdfspb.BlockChecksumType(req.Kind)
	}
	return &hdfspb.OpBlockChecksum{
		Header: newClientOperationHeader(req.Block, "").BaseHeader,
		BlockChecksumOptions: &hdfspb.BlockChecksumOptions{
			BlockChecksumType: &kind,
			StripeLength:      new(uint64(req.StripeLength)),
		},
	}
}

func writeBlockRequestToProto(req *WriteRequest) hdfspb.Message {
	nodes, types, ids := hdfsconv.TargetsToProto(req.Targets)
	stage, checksumType := hdfspb.OpWriteBlock_Stage(req.Stage), hdfspb.ChecksumType(req.Checksum.Type)
	msg := &hdfspb.OpWriteBlock{
		Header:                newClientOperationHeader(req.Block, req.Client),
		Targets:               nodes,
		Stage:                 &stage,
		PipelineSize:          &req.PipelineSize,
		MinBytesRcvd:          new(uint64(req.MinBytes)),
		MaxBytesRcvd:          new(uint64(req.MaxBytes)),
		LatestGenerationStamp: new(uint64(req.NewStamp)),
		RequestedChecksum:     &hdfspb.Checksum{Type: &checksumType, BytesPerChecksum: &req.Checksum.BytesPer},
		CachingStrategy:       &hdfspb.CachingStrategy{},
		TargetStorageTypes:    types,
		TargetStorageIds:      ids,
	}

	if req.LazyPersist {
		msg.AllowLazyPersist = new(true)
	}
	if req.SmallBlock {
		msg.Whole = new(true)
	}
	if req.StorageType != 0 {
		msg.StorageType = new(hdfspb.StorageType(req.StorageType))
	}
	if req.StorageID != "" {
		msg.StorageId = &req.StorageID
	}
	if req.Source != nil {
		msg.Source = hdfsconv.DatanodeInfoToProto(req.Source, "")
	}
	return msg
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

func appendDelimitedProto(dst []byte, msg hdfspb.Message) ([]byte, error) {
	size := msg.SizeVT()
	dst = protowire.AppendVarint(dst, uint64(size))
	start := len(dst)
	dst = append(dst, make([]byte, size)...)
	if _, err := msg.MarshalToSizedBufferVT(dst[start:]); err != nil {
		return nil, fmt.Errorf("datatransfer: encode: %w", err)
	}
	return dst, nil
}
