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

// Zones manages encryption zones. Its methods follow the conventions of the NameNode interface.
type Zones interface {
	CreateZone(ctx context.Context, c *protocol.Caller, path, key string) error
	// ZoneForPath returns the zone that contains a path, or nil. cmd names the RPC in the audit
	// log.
	ZoneForPath(c *protocol.Caller, cmd, path string) (*dfs.EncryptionZone, error)
	// ListZones and ListReencryptionStatus return one page of zones, starting after the given ID.
	ListZones(c *protocol.Caller, after dfs.InodeID) (list []dfs.EncryptionZone, more bool, err error)
	ListReencryptionStatus(c *protocol.Caller, after dfs.InodeID) (list []dfs.Reencryption, more bool, err error)
	Reencrypt(ctx context.Context, c *protocol.Caller, path string, cancel bool) error
}

func (s *server) encryptionZoneMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"createEncryptionZone":    hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.createZone),
		"reencryptEncryptionZone": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.reencryptZone),
		"getEZForPath":            hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getZoneForPath),
		"getEnclosingRoot":        hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.getEnclosingRoot),
		"listEncryptionZones":     hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.listZones),
		"listReencryptionStatus":  hdfsrpc.InlineMethod(hadooprpc.CheckedByHandler, s.listReencryptionStatus),
	}
}

func (s *server) createZone(c *hadooprpc.Call, r *hdfspb.CreateEncryptionZoneRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.CreateZone(c.Context(), &c.Caller, r.GetSrc(), r.GetKeyName())
}

func (s *server) reencryptZone(
	c *hadooprpc.Call, r *hdfspb.ReencryptEncryptionZoneRequest,
) (hadooprpc.Marshaler, error) {
	action := r.GetAction()
	if action != hdfsconv.ReencryptStart && action != hdfsconv.ReencryptCancel {
		return nil, illegalArgumentf("unknown re-encryption action %d", action)
	}
	return hdfsrpc.Empty, s.nn.Reencrypt(c.Context(), &c.Caller, r.GetZone(), action == hdfsconv.ReencryptCancel)
}

func (s *server) getZoneForPath(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	zone, err := s.nn.ZoneForPath(&c.Caller, c.Method, r.GetSrc())
	if zone == nil {
		return hdfsrpc.Empty, err
	}
	return &hdfspb.GetEZForPathResponse{Zone: hdfsconv.EncryptionZoneToProto(*zone)}, err
}

// getEnclosingRoot returns the root of a path's encryption zone, or "/" outside any zone.
func (s *server) getEnclosingRoot(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	root := "/"
	zone, err := s.nn.ZoneForPath(&c.Caller, c.Method, r.GetSrc())
	if zone != nil {
		root = zone.Path
	}
	return &hdfspb.GetEnclosingRootResponse{EnclosingRootPath: &root}, err
}

func (s *server) listZones(c *hadooprpc.Call, r *hdfspb.Int64Request) (hadooprpc.Marshaler, error) {
	list, more, err := s.nn.ListZones(&c.Caller, dfs.InodeID(max(r.GetId(), 0)))
	resp := &hdfspb.ListEncryptionZonesResponse{HasMore: &more}
	for _, zone := range list {
		resp.Zones = append(resp.Zones, hdfsconv.EncryptionZoneToProto(zone))
	}
	return resp, err
}

func (s *server) listReencryptionStatus(c *hadooprpc.Call, r *hdfspb.Int64Request) (hadooprpc.Marshaler, error) {
	list, more, err := s.nn.ListReencryptionStatus(&c.Caller, dfs.InodeID(max(r.GetId(), 0)))
	resp := &hdfspb.ListReencryptionStatusResponse{HasMore: &more}
	for _, status := range list {
		resp.Statuses = append(resp.Statuses, hdfsconv.ReencryptionStatusToProto(status))
	}
	return resp, err
}

func (e *encoder) writeEncryptionInfo(fieldNum uint64, info *dfs.FileEncryption) {
	at := e.beginNestedMessage()
	e.writeString(6, info.KeyVersion)
	e.writeString(5, info.Key)
	e.writeString(4, string(info.IV))
	e.writeString(3, string(info.Wrapped))
	e.writeUint(2, uint64(info.Protocol))
	e.writeUint(1, uint64(info.Suite))
	e.endNestedMessage(fieldNum, at)
}
