package hdfsconv

import (
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// ECPolicyFromProto converts an erasure coding policy, or returns nil for nil. A built-in policy
// can be sent as just its ID. An unknown ID without a name yields an invalid policy.
func ECPolicyFromProto(p *hdfspb.ErasureCodingPolicy) *dfs.ECPolicy {
	if p == nil {
		return nil
	}

	id, schema := uint8(p.GetId()), p.GetSchema()
	if known := dfs.SystemECPolicy(id); known != nil && uint32(id) == p.GetId() && schema == nil {
		return known
	}

	policy := &dfs.ECPolicy{
		ID:       id,
		Name:     p.GetName(),
		Codec:    schema.GetCodecName(),
		Data:     int(schema.GetDataUnits()),
		Parity:   int(schema.GetParityUnits()),
		CellSize: int(p.GetCellSize()),
	}
	if policy.Name == "" {
		policy.Name = strconv.Itoa(int(p.GetId()))
	}
	if p.State != nil {
		policy.State = dfs.ECState(*p.State)
	}
	return policy
}

// ECPolicyToProto converts an erasure coding policy to a message, or returns nil for nil. For a
// built-in policy it sends only the ID, unless p.State (such as enabled) is set.
func ECPolicyToProto(p *dfs.ECPolicy) *hdfspb.ErasureCodingPolicy {
	if p == nil {
		return nil
	}

	m := &hdfspb.ErasureCodingPolicy{Id: new(uint32(p.ID))}
	if p.State != 0 {
		m.State = new(hdfspb.ErasureCodingPolicy_State(p.State))
	} else if dfs.SystemECPolicy(p.ID) != nil {
		return m
	}

	m.Name, m.CellSize = new(p.Name), new(uint32(p.CellSize))
	m.Schema = &hdfspb.ECSchema{
		CodecName:   new(p.Codec),
		DataUnits:   new(uint32(p.Data)),
		ParityUnits: new(uint32(p.Parity)),
	}
	return m
}
