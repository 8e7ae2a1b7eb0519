package clientrpc

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// Erasure manages erasure coding policies, with the same contract as the NameNode interface.
type Erasure interface {
	// ECPolicies lists all erasure coding policies with their states.
	ECPolicies(c *protocol.Caller) ([]dfs.ECPolicy, error)
	// PathECPolicy returns the policy in effect for a path, or nil if the path is replicated.
	PathECPolicy(c *protocol.Caller, path string) (*dfs.ECPolicy, error)
	// SetECPolicy sets a directory's erasure coding policy. An empty name selects the default.
	SetECPolicy(ctx context.Context, c *protocol.Caller, path, name string) error
	// UnsetECPolicy fails with dfs.NoXAttr if the directory has no policy of its own.
	UnsetECPolicy(ctx context.Context, c *protocol.Caller, path string) error
	// AddECPolicy adds a user-defined policy and returns it with its name and ID. It fails with
	// dfs.IllegalArgument if the policy can't be added.
	AddECPolicy(ctx context.Context, c *protocol.Caller, p *dfs.ECPolicy) (*dfs.ECPolicy, error)
	SetECPolicyState(ctx context.Context, c *protocol.Caller, name string, state dfs.ECState) error
	// CheckTopologyForECPolicies reports whether there are enough DataNodes and racks for the given
	// policies, or for the enabled ones if none are given.
	CheckTopologyForECPolicies(c *protocol.Caller, policies []string) (ok bool, reason string, err error)
}

func (s *server) erasureCodingMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"getErasureCodingPolicy":         hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getECPolicy),
		"getErasureCodingPolicies":       hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.getECPolicies),
		"getErasureCodingCodecs":         hdfsrpc.InlineMethod(hadooprpc.AnyUser, getECCodecs),
		"getECTopologyResultForPolicies": hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getECTopologyResult),
		"setErasureCodingPolicy":         hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setECPolicy),
		"unsetErasureCodingPolicy":       hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.unsetECPolicy),
		"addErasureCodingPolicies":       hdfsrpc.WorkerMethod(hadooprpc.Superuser, s.addECPolicies),

		"removeErasureCodingPolicy": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler,
			s.newSetECPolicyStateHandler(dfs.ECRemoved)),
		"enableErasureCodingPolicy": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler,
			s.newSetECPolicyStateHandler(dfs.ECEnabled)),
		"disableErasureCodingPolicy": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler,
			s.newSetECPolicyStateHandler(dfs.ECDisabled)),
	}
}

func (s *server) getECPolicy(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	p, err := s.nn.PathECPolicy(&c.Caller, r.GetSrc())
	return &hdfspb.GetErasureCodingPolicyResponse{EcPolicy: hdfsconv.ECPolicyToProto(p)}, err
}

func (s *server) getECPolicies(c *hadooprpc.Call, _ *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	list, err := s.nn.ECPolicies(&c.Caller)
	resp := new(hdfspb.GetErasureCodingPoliciesResponse)
	for i := range list {
		resp.EcPolicies = append(resp.EcPolicies, hdfsconv.ECPolicyToProto(&list[i]))
	}
	return resp, err
}

func getECCodecs(*hadooprpc.Call, *hdfspb.Empty) (hadooprpc.Marshaler, error) {
	resp := new(hdfspb.GetErasureCodingCodecsResponse)
	for _, codec := range []string{dfs.CodecRS, dfs.CodecRSLegacy, dfs.CodecXOR} {
		resp.Codec = append(resp.Codec, &hdfspb.ErasureCodingCodec{Codec: &codec, Coders: new(dfs.ECCoder(codec))})
	}
	return resp, nil
}

func (s *server) getECTopologyResult(c *hadooprpc.Call, r *hdfspb.StringsRequest) (hadooprpc.Marshaler, error) {
	ok, reason, err := s.nn.CheckTopologyForECPolicies(&c.Caller, r.Policies)
	return &hdfspb.ECTopologyResponse{
		Response: &hdfspb.ECTopologyResult{ResultMessage: &reason, IsSupported: &ok},
	}, err
}

func (s *server) setECPolicy(c *hadooprpc.Call, r *hdfspb.SetErasureCodingPolicyRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetECPolicy(c.Context(), &c.Caller, r.GetSrc(), r.GetEcPolicyName())
}

func (s *server) unsetECPolicy(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, hdfsrpc.ToNoECPolicyException(s.nn.UnsetECPolicy(c.Context(), &c.Caller, r.GetSrc()))
}

// addECPolicies accepts or rejects each policy individually, as HDFS does.
func (s *server) addECPolicies(
	c *hadooprpc.Call, r *hdfspb.GetErasureCodingPoliciesResponse,
) (hadooprpc.Marshaler, error) {
	resp := new(hdfspb.AddErasureCodingPoliciesResponse)
	for _, requested := range r.EcPolicies {
		var added *dfs.ECPolicy
		err := illegalArgumentf("The schema has extra options, and no codec here takes any: remove them")
		if len(requested.GetSchema().GetOptions()) == 0 {
			added, err = s.nn.AddECPolicy(c.Context(), &c.Caller, hdfsconv.ECPolicyFromProto(requested))
		}

		result := &hdfspb.AddErasureCodingPolicyResponse{
			Policy:  hdfsconv.ECPolicyToProto(added),
			Succeed: new(err == nil),
		}
		if refused, ok := err.(*dfs.Error); ok && refused.Kind == dfs.IllegalArgument {
			result.Policy, result.ErrorMsg = requested, &refused.Msg
		} else if err != nil {
			return nil, err
		}
		resp.Responses = append(resp.Responses, result)
	}
	return resp, nil
}

func (s *server) newSetECPolicyStateHandler(
	state dfs.ECState,
) func(*hadooprpc.Call, *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return func(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
		return hdfsrpc.Empty, s.nn.SetECPolicyState(c.Context(), &c.Caller, r.GetSrc(), state)
	}
}

// writeECPolicy writes an ErasureCodingPolicy field. A built-in policy needs only its ID.
func (e *encoder) writeECPolicy(fieldNum uint64, policy *dfs.ECPolicy) {
	at := e.beginNestedMessage()
	e.writeUint(4, uint64(policy.ID))
	if dfs.SystemECPolicy(policy.ID) == nil {
		e.writeUint(3, uint64(policy.CellSize))
		schema := e.beginNestedMessage()
		e.writeUint(3, uint64(policy.Parity))
		e.writeUint(2, uint64(policy.Data))
		e.writeString(1, policy.Codec)
		e.endNestedMessage(2, schema)
		e.writeString(1, policy.Name)
	}
	e.endNestedMessage(fieldNum, at)
}
