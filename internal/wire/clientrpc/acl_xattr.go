package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) aclAndXAttrMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"getAclStatus":     hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getACLStatus),
		"setAcl":           hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setACL),
		"modifyAclEntries": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.modifyACL),
		"removeAclEntries": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.removeACLEntries),
		"removeAcl":        hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.removeACL),
		"removeDefaultAcl": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.removeDefaultACL),

		"getXAttrs":   hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getXAttrs),
		"listXAttrs":  hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.listXAttrs),
		"setXAttr":    hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setXAttr),
		"removeXAttr": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.removeXAttr),
	}
}

func (s *server) getACLStatus(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	status, err := s.nn.ACLStatus(&c.Caller, r.GetSrc())
	if err != nil {
		return nil, err
	}

	sticky := status.Mode&dfs.Sticky != 0
	result := &hdfspb.AclStatus{
		Owner:   &status.Owner,
		Group:   &status.Group,
		Sticky:  &sticky,
		Entries: hdfsconv.ACLToProto(status.Entries),
	}
	if status.Owner != "" { // .snapshot has no owner and no mode
		result.Permission = hdfsconv.ModeToProto(status.Mode)
	}
	return &hdfspb.GetAclStatusResponse{Result: result}, nil
}

func (s *server) setACL(c *hadooprpc.Call, r *hdfspb.AclSpecRequest) (hadooprpc.Marshaler, error) {
	spec, err := hdfsconv.ACLFromProto(r.AclSpec)
	if err == nil {
		err = s.nn.SetACL(c.Context(), &c.Caller, r.GetSrc(), spec)
	}
	return hdfsrpc.Empty, err
}

func (s *server) modifyACL(c *hadooprpc.Call, r *hdfspb.AclSpecRequest) (hadooprpc.Marshaler, error) {
	spec, err := hdfsconv.ACLFromProto(r.AclSpec)
	if err == nil {
		err = s.nn.ModifyACL(c.Context(), &c.Caller, r.GetSrc(), spec)
	}
	return hdfsrpc.Empty, err
}

func (s *server) removeACLEntries(c *hadooprpc.Call, r *hdfspb.AclSpecRequest) (hadooprpc.Marshaler, error) {
	spec, err := hdfsconv.ACLFromProto(r.AclSpec)
	if err == nil {
		err = s.nn.RemoveACLEntries(c.Context(), &c.Caller, r.GetSrc(), spec)
	}
	return hdfsrpc.Empty, err
}

func (s *server) removeACL(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RemoveACL(c.Context(), &c.Caller, r.GetSrc())
}

func (s *server) removeDefaultACL(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.RemoveDefaultACL(c.Context(), &c.Caller, r.GetSrc())
}

func newXAttrsResponse(list []dfs.XAttr) *hdfspb.XAttrsResponse {
	resp := &hdfspb.XAttrsResponse{XAttrs: make([]*hdfspb.XAttr, len(list))}
	for i, x := range list {
		resp.XAttrs[i] = hdfsconv.XAttrToProto(x)
	}
	return resp
}

func (s *server) getXAttrs(c *hadooprpc.Call, r *hdfspb.GetXAttrsRequest) (hadooprpc.Marshaler, error) {
	names, err := hdfsconv.XAttrsFromProto(r.XAttrs)
	if err != nil {
		return nil, err
	}
	list, err := s.nn.XAttrs(&c.Caller, r.GetSrc(), names)
	return newXAttrsResponse(list), err
}

func (s *server) listXAttrs(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	list, err := s.nn.ListXAttrs(&c.Caller, r.GetSrc())
	return newXAttrsResponse(list), err
}

func (s *server) setXAttr(c *hadooprpc.Call, r *hdfspb.SetXAttrRequest) (hadooprpc.Marshaler, error) {
	xattr, err := hdfsconv.XAttrFromProto(r.XAttr)
	if err == nil {
		err = s.nn.SetXAttr(c.Context(), &c.Caller, r.GetSrc(), xattr, uint8(r.GetFlag()))
	}
	return hdfsrpc.Empty, err
}

func (s *server) removeXAttr(c *hadooprpc.Call, r *hdfspb.RemoveXAttrRequest) (hadooprpc.Marshaler, error) {
	xattr, err := hdfsconv.XAttrFromProto(r.XAttr)
	if err == nil {
		err = s.nn.RemoveXAttr(c.Context(), &c.Caller, r.GetSrc(), xattr)
	}
	return hdfsrpc.Empty, err
}
