package client

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// StoragePolicies returns the NameNode's storage policies.
func (c *Client) StoragePolicies(ctx context.Context) ([]dfs.Policy, error) {
	var resp hdfspb.GetStoragePoliciesResponse
	if err := c.names.callClientProtocol(ctx, "getStoragePolicies", new(hdfspb.Empty), &resp); err != nil {
		return nil, err
	}

	policies := make([]dfs.Policy, len(resp.Policies))
	for i, policy := range resp.Policies {
		policies[i] = hdfsconv.StoragePolicyFromProto(policy)
	}
	return policies, nil
}

// StoragePolicy returns the effective storage policy of a path, which may be inherited.
func (c *Client) StoragePolicy(ctx context.Context, path string) (dfs.Policy, error) {
	req := &hdfspb.PathRequest{Src: &path}
	var resp hdfspb.GetStoragePolicyResponse
	if err := c.names.callClientProtocol(ctx, "getStoragePolicy", req, &resp); err != nil {
		return dfs.Policy{}, err
	}
	return hdfsconv.StoragePolicyFromProto(resp.StoragePolicy), nil
}

// UnsetStoragePolicy makes a file or directory inherit its storage policy again.
func (c *Client) UnsetStoragePolicy(ctx context.Context, path string) error {
	return c.names.callClientProtocol(ctx, "unsetStoragePolicy", &hdfspb.PathRequest{Src: &path}, nil)
}

// SatisfyStoragePolicy schedules the blocks at and under path to be moved as their storage policy
// requires. It does not wait for the moves.
func (c *Client) SatisfyStoragePolicy(ctx context.Context, path string) error {
	return c.names.callClientProtocol(ctx, "satisfyStoragePolicy", &hdfspb.PathRequest{Src: &path}, nil)
}

// Groups returns a user's groups as resolved by the NameNode.
func (c *Client) Groups(ctx context.Context, user string) ([]string, error) {
	req := &hdfspb.GetGroupsForUserRequest{User: &user}
	var resp hdfspb.GetGroupsForUserResponse
	err := c.names.callWithFailover(ctx, hdfspb.GetUserMappingsProtocol, "getGroupsForUser", req, &resp)
	return resp.Groups, err
}
