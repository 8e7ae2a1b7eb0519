package client

import (
	"context"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// ACLStatus returns the owner, group, mode and extended ACL entries of a path. The mode holds
// the entries of the owner and of others, and its group bits hold the mask, if there is one.
func (c *Client) ACLStatus(ctx context.Context, path string) (*dfs.ACLStatus, error) {
	req := &hdfspb.PathRequest{Src: &path}
	var resp hdfspb.GetAclStatusResponse
	if err := c.names.callClientProtocol(ctx, "getAclStatus", req, &resp); err != nil {
		return nil, err
	}

	result := resp.Result
	entries, err := hdfsconv.ACLFromProto(result.GetEntries())
	if err != nil {
		return nil, err
	}

	status := &dfs.ACLStatus{
		Owner:   result.GetOwner(),
		Group:   result.GetGroup(),
		Mode:    hdfsconv.ModeFromProto(result.GetPermission()),
		Entries: entries,
	}
	if result.GetSticky() {
		status.Mode |= dfs.Sticky
	}
	return status, nil
}

func (c *Client) changeACL(ctx context.Context, rpcMethod, path string, spec []dfs.ACLEntry) error {
	req := &hdfspb.AclSpecRequest{Src: &path, AclSpec: hdfsconv.ACLToProto(spec)}
	return c.names.callClientProtocol(ctx, rpcMethod, req, nil)
}

// ModifyACL adds the entries in spec to a path's ACL, replacing any with the same scope, type and
// name. If spec has no mask entry, the mask is recalculated.
func (c *Client) ModifyACL(ctx context.Context, path string, spec []dfs.ACLEntry) error {
	return c.changeACL(ctx, "modifyAclEntries", path, spec)
}

// RemoveACLEntries removes the entries that match spec by scope, type and name.
func (c *Client) RemoveACLEntries(ctx context.Context, path string, spec []dfs.ACLEntry) error {
	return c.changeACL(ctx, "removeAclEntries", path, spec)
}

// SetACL replaces the whole ACL. The spec must include the owner, group and other entries.
func (c *Client) SetACL(ctx context.Context, path string, spec []dfs.ACLEntry) error {
	return c.changeACL(ctx, "setAcl", path, spec)
}

// RemoveDefaultACL removes the entries that new children of a directory inherit.
func (c *Client) RemoveDefaultACL(ctx context.Context, path string) error {
	return c.names.callClientProtocol(ctx, "removeDefaultAcl", &hdfspb.PathRequest{Src: &path}, nil)
}

// RemoveACL removes all extended ACL entries, leaving only the permission bits.
func (c *Client) RemoveACL(ctx context.Context, path string) error {
	return c.names.callClientProtocol(ctx, "removeAcl", &hdfspb.PathRequest{Src: &path}, nil)
}

// XAttrs returns the extended attributes with the given full names (user.NAME), or all that the
// user may see if there are no names. A missing attribute is a dfs.NoXAttr error.
func (c *Client) XAttrs(ctx context.Context, path string, names ...string) ([]dfs.XAttr, error) {
	req := &hdfspb.GetXAttrsRequest{Src: &path}
	for _, name := range names {
		attr, err := dfs.ParseXAttrName(name)
		if err != nil {
			return nil, err
		}
		req.XAttrs = append(req.XAttrs, hdfsconv.XAttrToProto(attr))
	}

	var resp hdfspb.XAttrsResponse
	if err := c.names.callClientProtocol(ctx, "getXAttrs", req, &resp); err != nil {
		return nil, err
	}
	return hdfsconv.XAttrsFromProto(resp.XAttrs)
}

// ListXAttrs lists the names of a path's extended attributes that the user may see. It requires
// execute permission on the path's ancestors.
func (c *Client) ListXAttrs(ctx context.Context, path string) ([]dfs.XAttr, error) {
	req := &hdfspb.PathRequest{Src: &path}
	var resp hdfspb.XAttrsResponse
	if err := c.names.callClientProtocol(ctx, "listXAttrs", req, &resp); err != nil {
		return nil, err
	}
	return hdfsconv.XAttrsFromProto(resp.XAttrs)
}

// SetXAttr sets the extended attribute with the given full name; value may be nil. The flags are
// dfs.XAttrCreate, dfs.XAttrReplace, or both to set it whether or not it exists.
func (c *Client) SetXAttr(ctx context.Context, path, name string, value []byte, flags uint8) error {
	attr, err := dfs.ParseXAttrName(name)
	if err != nil {
		return err
	}
	attr.Value = value
	req := &hdfspb.SetXAttrRequest{Src: &path, XAttr: hdfsconv.XAttrToProto(attr), Flag: new(uint32(flags))}
	return c.names.callClientProtocol(ctx, "setXAttr", req, nil)
}

// RemoveXAttr removes an extended attribute. It is an error if the attribute does not exist.
func (c *Client) RemoveXAttr(ctx context.Context, path, name string) error {
	attr, err := dfs.ParseXAttrName(name)
	if err != nil {
		return err
	}
	req := &hdfspb.RemoveXAttrRequest{Src: &path, XAttr: hdfsconv.XAttrToProto(attr)}
	return c.names.callClientProtocol(ctx, "removeXAttr", req, nil)
}
