package hdfsconv

import (
	"cmp"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hdfspb"
)

// maxIDFieldLength is the length of the longest host name, and exceeds that of any UUID or address.
const maxIDFieldLength = 255

// clipIDField bounds a field of a DataNode ID, which a client may have made up, and which servers
// log and report. A value that is too long names no DataNode, whether it is clipped or not.
func clipIDField(s string) string {
	if len(s) <= maxIDFieldLength {
		return s
	}
	return s[:maxIDFieldLength] + "..."
}

// DatanodeIDFromProto converts a DataNode's identity and addresses.
func DatanodeIDFromProto(p *hdfspb.DatanodeID) dfs.DataNodeID {
	return dfs.DataNodeID{
		UUID:       clipIDField(p.GetDatanodeUuid()),
		IP:         clipIDField(p.GetIpAddr()),
		Host:       clipIDField(p.GetHostName()),
		XferPort:   uint16(p.GetXferPort()),
		InfoPort:   uint16(p.GetInfoPort()),
		SecurePort: uint16(p.GetInfoSecurePort()),
		IPCPort:    uint16(p.GetIpcPort()),
	}
}

// DatanodeIDToProto converts a DataNode's identity and addresses to a message.
func DatanodeIDToProto(d *dfs.DataNodeID) *hdfspb.DatanodeID {
	return &hdfspb.DatanodeID{
		DatanodeUuid:   new(d.UUID),
		IpAddr:         new(d.IP),
		HostName:       new(d.Host),
		XferPort:       new(uint32(d.XferPort)),
		InfoPort:       new(uint32(d.InfoPort)),
		InfoSecurePort: new(uint32(d.SecurePort)),
		IpcPort:        new(uint32(d.IPCPort)),
	}
}

// DatanodeIDsFromProto returns the identities of a list of DataNodes.
func DatanodeIDsFromProto(list []*hdfspb.DatanodeInfo) []dfs.DataNodeID {
	var ids []dfs.DataNodeID
	for _, p := range list {
		ids = append(ids, DatanodeIDFromProto(p.GetId()))
	}
	return ids
}

// DatanodeInfoFromProto converts a DataNode's description from a report or a located block.
func DatanodeInfoFromProto(p *hdfspb.DatanodeInfo) dfs.DataNodeInfo {
	return dfs.DataNodeInfo{
		DataNodeID:     DatanodeIDFromProto(p.GetId()),
		Capacity:       int64(p.GetCapacity()),
		Used:           int64(p.GetDfsUsed()),
		NonDFSUsed:     nonDFSUsed(p),
		Remaining:      int64(p.GetRemaining()),
		PoolUsed:       int64(p.GetBlockPoolUsed()),
		LastUpdate:     int64(p.GetLastUpdate()),
		LastUpdateMono: int64(p.GetLastUpdateMonotonic()),
		LastReport:     int64(p.GetLastBlockReportTime()),
		LastReportMono: int64(p.GetLastBlockReportMonotonic()),
		Xceivers:       p.GetXceiverCount(),
		Location:       p.GetLocation(),
		Admin:          dfs.AdminState(p.GetAdminState()),
		Blocks:         p.GetNumBlocks(),
		CacheCapacity:  int64(p.GetCacheCapacity()),
		CacheUsed:      int64(p.GetCacheUsed()),
	}
}

// nonDFSUsed returns a DataNode's non-DFS disk usage, computing it if an old server omits it.
func nonDFSUsed(p *hdfspb.DatanodeInfo) int64 {
	if p.NonDfsUsed != nil {
		return int64(p.GetNonDfsUsed())
	}
	return max(0, int64(p.GetCapacity())-int64(p.GetDfsUsed())-int64(p.GetRemaining()))
}

// DatanodeInfoToProto returns a DatanodeInfo with only an identity and a rack. An empty rack
// becomes the default rack, because Hadoop's NameNode fails without this optional field.
func DatanodeInfoToProto(d *dfs.DataNodeID, rack string) *hdfspb.DatanodeInfo {
	rack = cmp.Or(rack, "/default-rack")
	return &hdfspb.DatanodeInfo{Id: DatanodeIDToProto(d), Location: &rack}
}

// DatanodeInfosToProto applies DatanodeInfoToProto to a list of DataNodes.
func DatanodeInfosToProto(list []*dfs.DataNodeInfo) []*hdfspb.DatanodeInfo {
	out := make([]*hdfspb.DatanodeInfo, len(list))
	for i, d := range list {
		out[i] = DatanodeInfoToProto(&d.DataNodeID, d.Location)
	}
	return out
}

// TargetsFromProto merges parallel lists of DataNodes, storage types and storage IDs. The types and
// IDs may be missing, because old peers do not send them.
func TargetsFromProto(
	nodes []*hdfspb.DatanodeInfo, types []hdfspb.StorageType, storageIDs []string,
) []protocol.Target {
	var targets []protocol.Target
	for i, node := range nodes {
		target := protocol.Target{Node: DatanodeIDFromProto(node.GetId())}
		if i < len(types) {
			target.Type = dfs.StorageType(types[i])
		}
		if i < len(storageIDs) {
			target.Storage = storageIDs[i]
		}
		targets = append(targets, target)
	}
	return targets
}

// TargetsToProto splits targets into parallel lists of DataNodes, storage types and storage IDs.
func TargetsToProto(
	targets []protocol.Target,
) (nodes []*hdfspb.DatanodeInfo, types []hdfspb.StorageType, storageIDs []string) {
	for i := range targets {
		t := &targets[i]
		nodes = append(nodes, DatanodeInfoToProto(&t.Node, ""))
		types = append(types, storageTypeToProto(t.Type))
		storageIDs = append(storageIDs, t.Storage)
	}
	return nodes, types, storageIDs
}

// storageTypeToProto converts a storage type. Unspecified (0) has no wire value and becomes DISK.
func storageTypeToProto(t dfs.StorageType) hdfspb.StorageType {
	return hdfspb.StorageType(max(t, dfs.StorageDisk))
}

// StorageReportFromProto converts a volume's usage report. If an old DataNode omits the Storage
// field, the volume's UUID is taken from StorageUuid.
func StorageReportFromProto(p *hdfspb.StorageReport) dfs.StorageReport {
	uuid := p.GetStorageUuid()
	if p.Storage != nil {
		uuid = p.Storage.GetStorageUuid()
	}

	return dfs.StorageReport{
		UUID:      uuid,
		Type:      dfs.StorageType(p.GetStorage().GetStorageType()),
		Failed:    p.GetFailed(),
		Capacity:  int64(p.GetCapacity()),
		Used:      int64(p.GetDfsUsed()),
		Remaining: int64(p.GetRemaining()),
		PoolUsed:  int64(p.GetBlockPoolUsed()),
		NonDFS:    int64(p.GetNonDfsUsed()),
	}
}
