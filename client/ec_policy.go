package client

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// ECPolicy is an erasure coding policy, which defines the layout of a striped file.
type ECPolicy = dfs.ECPolicy

// ECPolicies returns the cluster's erasure coding policies.
func (c *Client) ECPolicies(ctx context.Context) (list []ECPolicy, err error) {
	var resp hdfspb.GetErasureCodingPoliciesResponse
	err = c.names.callClientProtocol(ctx, "getErasureCodingPolicies", emptyRequest, &resp)
	for _, p := range resp.EcPolicies {
		list = append(list, *hdfsconv.ECPolicyFromProto(p))
		list[len(list)-1].State = dfs.ECState(p.GetState())
	}
	return list, err
}

// ECCodecs returns the cluster's codecs, each mapped to the names of its coders.
func (c *Client) ECCodecs(ctx context.Context) (map[string]string, error) {
	var resp hdfspb.GetErasureCodingCodecsResponse
	err := c.names.callClientProtocol(ctx, "getErasureCodingCodecs", emptyRequest, &resp)
	all := map[string]string{}
	for _, codec := range resp.Codec {
		all[codec.GetCodec()] = codec.GetCoders()
	}
	return all, err
}

// ECPolicy returns the erasure coding policy of a path, or nil if it is replicated.
func (c *Client) ECPolicy(ctx context.Context, path string) (*ECPolicy, error) {
	var resp hdfspb.GetErasureCodingPolicyResponse
	err := c.names.callClientProtocol(ctx, "getErasureCodingPolicy", &hdfspb.PathRequest{Src: &path}, &resp)
	return hdfsconv.ECPolicyFromProto(resp.EcPolicy), err
}

// SetECPolicy sets the erasure coding policy of a directory; "" means the server's default policy.
func (c *Client) SetECPolicy(ctx context.Context, path, policy string) error {
	req := &hdfspb.SetErasureCodingPolicyRequest{Src: &path}
	if policy != "" {
		req.EcPolicyName = &policy
	}
	return c.names.callClientProtocol(ctx, "setErasureCodingPolicy", req, nil)
}

// UnsetECPolicy makes a directory inherit its erasure coding policy again.
func (c *Client) UnsetECPolicy(ctx context.Context, path string) error {
	return c.names.callClientProtocol(ctx, "unsetErasureCodingPolicy", &hdfspb.PathRequest{Src: &path}, nil)
}

// EnableECPolicy allows an erasure coding policy, such as "RS-3-2-1024k", to be set on paths.
func (a Admin) EnableECPolicy(ctx context.Context, policy string) error {
	req := &hdfspb.PathRequest{Src: &policy}
	return a.c.names.callClientProtocol(ctx, "enableErasureCodingPolicy", req, nil)
}

// DisableECPolicy undoes EnableECPolicy. Files that have the policy remain readable.
func (a Admin) DisableECPolicy(ctx context.Context, policy string) error {
	req := &hdfspb.PathRequest{Src: &policy}
	return a.c.names.callClientProtocol(ctx, "disableErasureCodingPolicy", req, nil)
}

// RemoveECPolicy removes a policy that AddECPolicy has added. Files that have it remain readable.
func (a Admin) RemoveECPolicy(ctx context.Context, policy string) error {
	req := &hdfspb.PathRequest{Src: &policy}
	return a.c.names.callClientProtocol(ctx, "removeErasureCodingPolicy", req, nil)
}

// CheckECTopology reports whether the cluster's topology supports the given policies, or all
// enabled policies if none are given.
func (a Admin) CheckECTopology(ctx context.Context, policies []string) (ok bool, reason string, err error) {
	req := &hdfspb.StringsRequest{Policies: policies}
	var resp hdfspb.ECTopologyResponse
	err = a.c.names.callClientProtocol(ctx, "getECTopologyResultForPolicies", req, &resp)
	return resp.GetResponse().GetIsSupported(), resp.GetResponse().GetResultMessage(), err
}

// AddECPolicy registers a new erasure coding policy, initially disabled, and returns it with its
// assigned name and ID. If the NameNode rejects the policy, the error is dfs.IllegalArgument.
func (a Admin) AddECPolicy(ctx context.Context, policy ECPolicy) (*ECPolicy, error) {
	// The ID 0xff is the byte -1, which Hadoop uses for a policy that has no ID yet.
	policy.Name = dfs.ECPolicyName(policy.Codec, policy.Data, policy.Parity, policy.CellSize)
	policy.ID = 0xff
	policy.State = 0

	req := &hdfspb.GetErasureCodingPoliciesResponse{
		EcPolicies: []*hdfspb.ErasureCodingPolicy{hdfsconv.ECPolicyToProto(&policy)},
	}
	var resp hdfspb.AddErasureCodingPoliciesResponse
	if err := a.c.names.callClientProtocol(ctx, "addErasureCodingPolicies", req, &resp); err != nil {
		return nil, err
	}

	if len(resp.Responses) != 1 {
		return nil, dfs.Errorf(dfs.Other, "the NameNode returned %d results for policy %s",
			len(resp.Responses), policy.Name)
	}
	result := resp.Responses[0]
	if !result.GetSucceed() {
		return nil, dfs.Errorf(dfs.IllegalArgument, "%s", result.GetErrorMsg())
	}
	return hdfsconv.ECPolicyFromProto(result.Policy), nil
}
