package hdfsconv

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// StoragePolicyFromProto converts a storage policy message.
func StoragePolicyFromProto(p *hdfspb.BlockStoragePolicy) dfs.Policy {
	storageTypes := func(list *hdfspb.StorageTypes) (out []dfs.StorageType) {
		for _, t := range list.GetStorageTypes() {
			out = append(out, dfs.StorageType(t))
		}
		return out
	}

	return dfs.Policy{
		ID:                  uint8(p.GetPolicyId()),
		Name:                p.GetName(),
		Creation:            storageTypes(p.CreationPolicy),
		CreationFallback:    storageTypes(p.CreationFallbackPolicy),
		ReplicationFallback: storageTypes(p.ReplicationFallbackPolicy),
	}
}

// StoragePolicyToProto converts a storage policy to a message. Empty fallback lists are omitted.
func StoragePolicyToProto(p *dfs.Policy) *hdfspb.BlockStoragePolicy {
	storageTypes := func(list []dfs.StorageType) *hdfspb.StorageTypes {
		out := new(hdfspb.StorageTypes)
		for _, t := range list {
			out.StorageTypes = append(out.StorageTypes, hdfspb.StorageType(t))
		}
		return out
	}

	out := &hdfspb.BlockStoragePolicy{
		PolicyId:       new(uint32(p.ID)),
		Name:           new(p.Name),
		CreationPolicy: storageTypes(p.Creation),
	}
	if len(p.CreationFallback) > 0 {
		out.CreationFallbackPolicy = storageTypes(p.CreationFallback)
	}
	if len(p.ReplicationFallback) > 0 {
		out.ReplicationFallbackPolicy = storageTypes(p.ReplicationFallback)
	}
	return out
}

const (
	// layoutVersion is HDFS 3.4's layout version, -67, as an unsigned wire value.
	layoutVersion = uint32(1<<32 - 67)
	// capabilities is the NamespaceInfo capability mask. It enables varint-encoded block reports.
	capabilities = 1
)

// NamespaceInfoToProto returns the cluster description that versionRequest sends.
func NamespaceInfoToProto(
	cluster dfs.ClusterInfo, softwareVersion string, haState dfs.HAState,
) *hdfspb.NamespaceInfo {
	state := hdfspb.NamespaceInfo_ACTIVE
	switch haState {
	case dfs.HAStandby:
		state = hdfspb.NamespaceInfo_STANDBY
	case dfs.HAObserver:
		state = hdfspb.NamespaceInfo_OBSERVER
	}

	return &hdfspb.NamespaceInfo{
		BuildVersion: &softwareVersion,
		Unused:       new(uint32(0)),
		BlockPoolID:  &cluster.PoolID,
		StorageInfo: &hdfspb.StorageInfo{
			LayoutVersion: new(layoutVersion),
			NamespceID:    &cluster.NamespaceID,
			ClusterID:     &cluster.ClusterID,
			CTime:         new(uint64(cluster.CTime)),
		},
		SoftwareVersion: &softwareVersion,
		Capabilities:    new(uint64(capabilities)),
		State:           &state,
	}
}
