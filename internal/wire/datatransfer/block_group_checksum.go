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
	var m hdfspb.OpBlockGroupChecksum
	if err := msgsize.Unmarshal(b, &m, MaxMessage); err != nil {
		return nil, err
	}
	q := &GroupChecksumRequest{
		Group:  blockRefFromProto(m.Header),
		Policy: hdfsconv.ECPolicyFromProto(m.EcPolicy),
		Length: int64(m.GetRequestedNumBytes()),
		Kind:   ChecksumMD5CRC,
	}
	if m.BlockChecksumOptions.GetBlockChecksumType() == hdfspb.BlockChecksumType_COMPOSITE_CRC {
		q.Kind = ChecksumComposite
	}
	nodes := m.Datanodes.GetDatanodes()
	switch {
	case !q.Policy.Valid():
		return nil, fmt.Errorf("erasure coding policy %.100q", q.Policy)
	case len(nodes) != len(m.BlockIndices):
		return nil, fmt.Errorf("%d DataNodes for %d internal blocks", len(nodes), len(m.BlockIndices))
	case q.Length < 0 || q.Group.Length < 0 || q.Group.Length > maxOffset:
		return nil, fmt.Errorf("%d bytes of %d", q.Length, q.Group.Length)
	}
	for i, index := range m.BlockIndices {
		if index >= uint32(q.Policy.TotalUnits()) {
			return nil, fmt.Errorf("internal block %d of %d", index, q.Policy.TotalUnits())
		}
		u := InternalBlockLocation{Index: int(index), Node: hdfsconv.DatanodeIDFromProto(nodes[i].Id)}
		if i < len(m.BlockTokens) {
			u.Token = hdfsconv.TokenFromProto(m.BlockTokens[i])
		}
		q.Locations = append(q.Locations, u)
	}
	return q, nil
}

func blockGroupChecksumRequestToProto(q *GroupChecksumRequest) hdfspb.Message {
	kind := hdfspb.BlockChecksumType_MD5CRC
	if q.Kind == ChecksumComposite {
		kind = hdfspb.BlockChecksumType_COMPOSITE_CRC
	}
	m := &hdfspb.OpBlockGroupChecksum{
		Header: newClientOperationHeader(q.Group, "").BaseHeader, Datanodes: &hdfspb.DatanodeInfos{}, EcPolicy: hdfsconv.ECPolicyToProto(q.Policy),
		RequestedNumBytes: new(uint64(q.Length)), BlockChecksumOptions: &hdfspb.BlockChecksumOptions{BlockChecksumType: &kind},
	}
	for _, u := range q.Locations {
		m.Datanodes.Datanodes = append(m.Datanodes.Datanodes, hdfsconv.DatanodeInfoToProto(&u.Node, ""))
		m.BlockIndices = append(m.BlockIndices, uint32(u.Index))
		m.BlockTokens = append(m.BlockTokens, hdfsconv.TokenToProto(u.Token))
	}
	return m
}
