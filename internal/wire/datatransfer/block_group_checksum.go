package datatransfer

import (
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/msgsize"
)

// GroupChecksumRequest asks a DataNode for the checksum of the first Length bytes of a block group.
// The DataNode collects the checksums of the data blocks, and reconstructs any that is missing.
type GroupChecksumRequest struct {
	Group     BlockRef // the block group, with the total length of its data blocks
	Policy    *dfs.ECPolicy
	Locations []InternalBlockLocation
	Length    int64
	Kind      ChecksumKind // checksum algorithm; 0 means ChecksumMD5CRC
}

// InternalBlockLocation is a DataNode that stores an internal block of a block group.
type InternalBlockLocation struct {
	Index int
	Node  dfs.DataNodeID
	Token *dfs.Token // read token; nil without block tokens
}

// Op returns OpBlockGroupChecksum.
func (*GroupChecksumRequest) Op() Op { return OpBlockGroupChecksum }

func decodeBlockGroupChecksumRequest(b []byte) (Request, error) {
	var msg hdfspb.OpBlockGroupChecksum
	if err := msgsize.Unmarshal(b, &msg, MaxMessage); err != nil {
		return nil, err
	}

	req := &GroupChecksumRequest{
		Group:  blockRefFromProto(msg.Header),
		Policy: hdfsconv.ECPolicyFromProto(msg.EcPolicy),
		Length: int64(msg.GetRequestedNumBytes()),
		Kind:   ChecksumMD5CRC,
	}
	if msg.BlockChecksumOptions.GetBlockChecksumType() == hdfspb.BlockChecksumType_COMPOSITE_CRC {
		req.Kind = ChecksumComposite
	}

	nodes := msg.Datanodes.GetDatanodes()
	switch {
	case !req.Policy.Valid():
		return nil, fmt.Errorf("erasure coding policy %.100q", req.Policy)
	case len(nodes) != len(msg.BlockIndices):
		return nil, fmt.Errorf("%d DataNodes for %d internal blocks", len(nodes), len(msg.BlockIndices))
	case req.Length < 0 || req.Group.Length < 0 || req.Group.Length > maxOffset:
		return nil, fmt.Errorf("%d bytes of %d", req.Length, req.Group.Length)
	}

	for i, index := range msg.BlockIndices {
		if index >= uint32(req.Policy.TotalUnits()) {
			return nil, fmt.Errorf("internal block %d of %d", index, req.Policy.TotalUnits())
		}
		location := InternalBlockLocation{Index: int(index), Node: hdfsconv.DatanodeIDFromProto(nodes[i].Id)}
		if i < len(msg.BlockTokens) {
			location.Token = hdfsconv.TokenFromProto(msg.BlockTokens[i])
		}
		req.Locations = append(req.Locations, location)
	}
	return req, nil
}

func blockGroupChecksumRequestToProto(req *GroupChecksumRequest) hdfspb.Message {
	kind := hdfspb.BlockChecksumType_MD5CRC
	if req.Kind == ChecksumComposite {
		kind = hdfspb.BlockChecksumType_COMPOSITE_CRC
	}

	msg := &hdfspb.OpBlockGroupChecksum{
		Header:               newClientOperationHeader(req.Group, "").BaseHeader,
		Datanodes:            &hdfspb.DatanodeInfos{},
		EcPolicy:             hdfsconv.ECPolicyToProto(req.Policy),
		RequestedNumBytes:    new(uint64(req.Length)),
		BlockChecksumOptions: &hdfspb.BlockChecksumOptions{BlockChecksumType: &kind},
	}
	for _, location := range req.Locations {
		msg.Datanodes.Datanodes = append(msg.Datanodes.Datanodes, hdfsconv.DatanodeInfoToProto(&location.Node, ""))
		msg.BlockIndices = append(msg.BlockIndices, uint32(location.Index))
		msg.BlockTokens = append(msg.BlockTokens, hdfsconv.TokenToProto(location.Token))
	}
	return msg
}
