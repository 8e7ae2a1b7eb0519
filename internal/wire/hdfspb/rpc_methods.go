package hdfspb

import "google.golang.org/protobuf/proto"

// The protocol names used in RequestHeader.declaringClassProtocolName. All are at version 1.
const (
	ClientProtocol                     = "org.apache.hadoop.hdfs.protocol.ClientProtocol"
	ClientDatanodeProtocol             = "org.apache.hadoop.hdfs.protocol.ClientDatanodeProtocol"
	NamenodeProtocol                   = "org.apache.hadoop.hdfs.server.protocol.NamenodeProtocol"
	DatanodeProtocol                   = "org.apache.hadoop.hdfs.server.protocol.DatanodeProtocol"
	DatanodeLifelineProtocol           = "org.apache.hadoop.hdfs.server.protocol.DatanodeLifelineProtocol"
	InterDatanodeProtocol              = "org.apache.hadoop.hdfs.server.protocol.InterDatanodeProtocol"
	GetUserMappingsProtocol            = "org.apache.hadoop.tools.GetUserMappingsProtocol"
	HAServiceProtocol                  = "org.apache.hadoop.ha.HAServiceProtocol"
	RefreshUserMappingsProtocol        = "org.apache.hadoop.security.RefreshUserMappingsProtocol"
	RefreshAuthorizationPolicyProtocol = "org.apache.hadoop.security.authorize.RefreshAuthorizationPolicyProtocol"
	RefreshCallQueueProtocol           = "org.apache.hadoop.ipc.RefreshCallQueueProtocol"
	GenericRefreshProtocol             = "org.apache.hadoop.ipc.GenericRefreshProtocol"
	ReconfigurationProtocol            = "org.apache.hadoop.hdfs.protocol.ReconfigurationProtocol"
)

// Message is the interface that every generated message implements.
type Message interface {
	proto.Message
	MarshalVT() ([]byte, error)
	MarshalToSizedBufferVT([]byte) (int, error)
	SizeVT() int
	UnmarshalVT([]byte) error
}

// Method describes one RPC method, with constructors for its request and response messages.
// Unsupported methods use the message type Empty, which accepts any bytes.
type Method struct {
	Name     string
	Request  func() Message
	Response func() Message
}

// ClientMethods returns all methods of Hadoop 3.4's ClientProtocol.
func ClientMethods() []Method {
	return clientMethods
}

var clientMethods = []Method{
	{"abandonBlock", newMessage[AbandonBlockRequest], newMessage[Empty]},
	{"addBlock", newMessage[AddBlockRequest], newMessage[BlockResponse]},
	{"addCacheDirective", newMessage[Empty], newMessage[Empty]},
	{"addCachePool", newMessage[Empty], newMessage[Empty]},
	{
		"addErasureCodingPolicies",
		newMessage[GetErasureCodingPoliciesResponse],
		newMessage[AddErasureCodingPoliciesResponse],
	},
	{"allowSnapshot", newMessage[PathRequest], newMessage[Empty]},
	{"append", newMessage[AppendRequest], newMessage[AppendResponse]},
	{"cancelDelegationToken", newMessage[DelegationTokenRequest], newMessage[Empty]},
	{"checkAccess", newMessage[CheckAccessRequest], newMessage[Empty]},
	{"complete", newMessage[CompleteRequest], newMessage[BoolResponse]},
	{"concat", newMessage[ConcatRequest], newMessage[Empty]},
	{"create", newMessage[CreateRequest], newMessage[FileStatusResponse]},
	{"createEncryptionZone", newMessage[CreateEncryptionZoneRequest], newMessage[Empty]},
	{"createSnapshot", newMessage[CreateSnapshotRequest], newMessage[CreateSnapshotResponse]},
	{"createSymlink", newMessage[CreateSymlinkRequest], newMessage[Empty]},
	{"delete", newMessage[DeleteRequest], newMessage[BoolResponse]},
	{"deleteSnapshot", newMessage[DeleteSnapshotRequest], newMessage[Empty]},
	{"disableErasureCodingPolicy", newMessage[PathRequest], newMessage[Empty]},
	{"disallowSnapshot", newMessage[PathRequest], newMessage[Empty]},
	{"enableErasureCodingPolicy", newMessage[PathRequest], newMessage[Empty]},
	{"finalizeUpgrade", newMessage[Empty], newMessage[Empty]},
	{"fsync", newMessage[FsyncRequest], newMessage[Empty]},
	{"getAclStatus", newMessage[PathRequest], newMessage[GetAclStatusResponse]},
	{"getAdditionalDatanode", newMessage[GetAdditionalDatanodeRequest], newMessage[BlockResponse]},
	{"getBatchedListing", newMessage[GetBatchedListingRequest], newMessage[GetBatchedListingResponse]},
	{"getBlockLocations", newMessage[GetBlockLocationsRequest], newMessage[GetBlockLocationsResponse]},
	{"getContentSummary", newMessage[PathRequest], newMessage[GetContentSummaryResponse]},
	{"getCurrentEditLogTxid", newMessage[Empty], newMessage[Uint64Response]},
	{"getDataEncryptionKey", newMessage[Empty], newMessage[GetDataEncryptionKeyResponse]},
	{"getDatanodeReport", newMessage[DatanodeReportRequest], newMessage[DatanodeInfos]},
	{"getDatanodeStorageReport", newMessage[DatanodeReportRequest], newMessage[GetDatanodeStorageReportResponse]},
	{"getDelegationToken", newMessage[PathRequest], newMessage[GetDelegationTokenResponse]},
	{"getECTopologyResultForPolicies", newMessage[StringsRequest], newMessage[ECTopologyResponse]},
	{"getEZForPath", newMessage[PathRequest], newMessage[GetEZForPathResponse]},
	{"getEditsFromTxid", newMessage[Int64Request], newMessage[GetEditsFromTxidResponse]},
	{"getEnclosingRoot", newMessage[PathRequest], newMessage[GetEnclosingRootResponse]},
	{"getErasureCodingCodecs", newMessage[Empty], newMessage[GetErasureCodingCodecsResponse]},
	{"getErasureCodingPolicies", newMessage[Empty], newMessage[GetErasureCodingPoliciesResponse]},
	{"getErasureCodingPolicy", newMessage[PathRequest], newMessage[GetErasureCodingPolicyResponse]},
	{"getFileInfo", newMessage[PathRequest], newMessage[FileStatusResponse]},
	{"getFileLinkInfo", newMessage[PathRequest], newMessage[FileStatusResponse]},
	{"getFsECBlockGroupStats", newMessage[Empty], newMessage[GetFsECBlockGroupStatsResponse]},
	{"getFsReplicatedBlockStats", newMessage[Empty], newMessage[GetFsReplicatedBlockStatsResponse]},
	{"getFsStats", newMessage[Empty], newMessage[GetFsStatsResponse]},
	{"getHAServiceState", newMessage[Empty], newMessage[HAServiceStateResponse]},
	{"getLinkTarget", newMessage[PathRequest], newMessage[GetLinkTargetResponse]},
	{"getListing", newMessage[GetListingRequest], newMessage[GetListingResponse]},
	{"getLocatedFileInfo", newMessage[GetLocatedFileInfoRequest], newMessage[FileStatusResponse]},
	{"getPreferredBlockSize", newMessage[PathRequest], newMessage[Uint64Response]},
	{"getQuotaUsage", newMessage[PathRequest], newMessage[GetQuotaUsageResponse]},
	{"getServerDefaults", newMessage[Empty], newMessage[GetServerDefaultsResponse]},
	{"getSlowDatanodeReport", newMessage[Empty], newMessage[DatanodeInfos]},
	{"getSnapshotDiffReport", newMessage[SnapshotDiffRequest], newMessage[GetSnapshotDiffReportResponse]},
	{"getSnapshotDiffReportListing", newMessage[SnapshotDiffRequest], newMessage[GetSnapshotDiffReportListingResponse]},
	{"getSnapshotListing", newMessage[PathRequest], newMessage[GetSnapshotListingResponse]},
	{"getSnapshottableDirListing", newMessage[Empty], newMessage[GetSnapshottableDirListingResponse]},
	{"getStoragePolicies", newMessage[Empty], newMessage[GetStoragePoliciesResponse]},
	{"getStoragePolicy", newMessage[PathRequest], newMessage[GetStoragePolicyResponse]},
	{"getXAttrs", newMessage[GetXAttrsRequest], newMessage[XAttrsResponse]},
	{"isFileClosed", newMessage[PathRequest], newMessage[BoolResponse]},
	{"listCacheDirectives", newMessage[Empty], newMessage[EmptyPageResponse]},
	{"listCachePools", newMessage[PathRequest], newMessage[EmptyPageResponse]},
	{"listCorruptFileBlocks", newMessage[ListCorruptFileBlocksRequest], newMessage[ListCorruptFileBlocksResponse]},
	{"listEncryptionZones", newMessage[Int64Request], newMessage[ListEncryptionZonesResponse]},
	{"listOpenFiles", newMessage[ListOpenFilesRequest], newMessage[ListOpenFilesResponse]},
	{"listReencryptionStatus", newMessage[Int64Request], newMessage[ListReencryptionStatusResponse]},
	{"listXAttrs", newMessage[PathRequest], newMessage[XAttrsResponse]},
	{"metaSave", newMessage[PathRequest], newMessage[Empty]},
	{"mkdirs", newMessage[MkdirsRequest], newMessage[BoolResponse]},
	{"modifyAclEntries", newMessage[AclSpecRequest], newMessage[Empty]},
	{"modifyCacheDirective", newMessage[Empty], newMessage[Empty]},
	{"modifyCachePool", newMessage[Empty], newMessage[Empty]},
	{"msync", newMessage[Empty], newMessage[Empty]},
	{"recoverLease", newMessage[RecoverLeaseRequest], newMessage[BoolResponse]},
	{"reencryptEncryptionZone", newMessage[ReencryptEncryptionZoneRequest], newMessage[Empty]},
	{"refreshNodes", newMessage[Empty], newMessage[Empty]},
	{"removeAcl", newMessage[PathRequest], newMessage[Empty]},
	{"removeAclEntries", newMessage[AclSpecRequest], newMessage[Empty]},
	{"removeCacheDirective", newMessage[Int64Request], newMessage[Empty]},
	{"removeCachePool", newMessage[PathRequest], newMessage[Empty]},
	{"removeDefaultAcl", newMessage[PathRequest], newMessage[Empty]},
	{"removeErasureCodingPolicy", newMessage[PathRequest], newMessage[Empty]},
	{"removeXAttr", newMessage[RemoveXAttrRequest], newMessage[Empty]},
	{"rename", newMessage[RenameRequest], newMessage[BoolResponse]},
	{"rename2", newMessage[Rename2Request], newMessage[Empty]},
	{"renameSnapshot", newMessage[RenameSnapshotRequest], newMessage[Empty]},
	{"renewDelegationToken", newMessage[DelegationTokenRequest], newMessage[Uint64Response]},
	{"renewLease", newMessage[RenewLeaseRequest], newMessage[Empty]},
	{"reportBadBlocks", newMessage[ReportBadBlocksRequest], newMessage[Empty]},
	{"restoreFailedStorage", newMessage[PathRequest], newMessage[BoolResponse]},
	{"rollEdits", newMessage[Empty], newMessage[Uint64Response]},
	{"rollingUpgrade", newMessage[RollingUpgradeRequest], newMessage[RollingUpgradeResponse]},
	{"satisfyStoragePolicy", newMessage[PathRequest], newMessage[Empty]},
	{"saveNamespace", newMessage[SaveNamespaceRequest], newMessage[SaveNamespaceResponse]},
	{"setAcl", newMessage[AclSpecRequest], newMessage[Empty]},
	{"setBalancerBandwidth", newMessage[SetBalancerBandwidthRequest], newMessage[Empty]},
	{"setErasureCodingPolicy", newMessage[SetErasureCodingPolicyRequest], newMessage[Empty]},
	{"setOwner", newMessage[SetOwnerRequest], newMessage[Empty]},
	{"setPermission", newMessage[SetPermissionRequest], newMessage[Empty]},
	{"setQuota", newMessage[SetQuotaRequest], newMessage[Empty]},
	{"setReplication", newMessage[SetReplicationRequest], newMessage[BoolResponse]},
	{"setSafeMode", newMessage[SetSafeModeRequest], newMessage[BoolResponse]},
	{"setStoragePolicy", newMessage[SetStoragePolicyRequest], newMessage[Empty]},
	{"setTimes", newMessage[SetTimesRequest], newMessage[Empty]},
	{"setXAttr", newMessage[SetXAttrRequest], newMessage[Empty]},
	{"truncate", newMessage[TruncateRequest], newMessage[BoolResponse]},
	{"unsetErasureCodingPolicy", newMessage[PathRequest], newMessage[Empty]},
	{"unsetStoragePolicy", newMessage[PathRequest], newMessage[Empty]},
	{"updateBlockForPipeline", newMessage[UpdateBlockForPipelineRequest], newMessage[BlockResponse]},
	{"updatePipeline", newMessage[UpdatePipelineRequest], newMessage[Empty]},
	{"upgradeStatus", newMessage[Empty], newMessage[BoolResponse]},
}

func newMessage[T any, P interface {
	*T
	Message
}]() Message {
	return P(new(T))
}
