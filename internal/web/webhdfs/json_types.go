package webhdfs

import (
	"net"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/security/token"
)

// fileStatus is the JSON form of a file's status. As in HDFS, the fields of the types in this file
// are in alphabetical order.
type fileStatus struct {
	AccessTime    int64         `json:"accessTime"`
	ACL           bool          `json:"aclBit,omitempty"`
	BlockSize     int64         `json:"blockSize"`
	Children      int           `json:"childrenNum"`
	ErasureCoded  bool          `json:"ecBit,omitempty"`
	ECPolicy      string        `json:"ecPolicy,omitempty"`
	ECPolicyObj   *ecPolicyJSON `json:"ecPolicyObj,omitempty"`
	Encrypted     bool          `json:"encBit,omitempty"`
	ID            uint64        `json:"fileId"`
	Group         string        `json:"group"`
	Length        int64         `json:"length"`
	ModTime       int64         `json:"modificationTime"`
	Owner         string        `json:"owner"`
	Path          string        `json:"pathSuffix"`
	Mode          string        `json:"permission"`
	Replication   uint16        `json:"replication"`
	Snapshots     bool          `json:"snapshotEnabled,omitempty"`
	StoragePolicy uint8         `json:"storagePolicy"`
	Symlink       string        `json:"symlink,omitempty"`
	Type          string        `json:"type"`
}

var fileTypes = map[dfs.FileType]string{
	dfs.TypeDirectory: "DIRECTORY",
	dfs.TypeFile:      "FILE",
	dfs.TypeSymlink:   "SYMLINK",
}

func formatOctalMode(m dfs.Mode) string { return strconv.FormatUint(uint64(m&dfs.ModeMask), 8) }

func toFileStatusJSON(status *dfs.FileStatus) fileStatus {
	return fileStatus{
		AccessTime:    status.AccessTime,
		ACL:           status.Flags&dfs.FlagACL != 0,
		BlockSize:     status.BlockSize,
		Children:      max(0, status.Children),
		ErasureCoded:  status.Flags&dfs.FlagErasureCoded != 0,
		ECPolicy:      status.ECPolicy.String(),
		ECPolicyObj:   toECPolicyJSON(status.ECPolicy),
		Encrypted:     status.Flags&dfs.FlagEncrypted != 0,
		ID:            uint64(status.ID),
		Group:         status.Group,
		Length:        status.Length,
		ModTime:       status.ModTime,
		Owner:         status.Owner,
		Path:          status.Name,
		Mode:          formatOctalMode(status.Mode),
		Replication:   status.Replication,
		Snapshots:     status.Flags&dfs.FlagSnapshotEnabled != 0,
		StoragePolicy: status.StoragePolicy,
		Symlink:       status.Symlink,
		Type:          fileTypes[status.Type],
	}
}

type contentSummary struct {
	Directories         int64                `json:"directoryCount"`
	Policy              string               `json:"ecPolicy"`
	Files               int64                `json:"fileCount"`
	Length              int64                `json:"length"`
	Quota               int64                `json:"quota"`
	SnapshotDirectories int64                `json:"snapshotDirectoryCount"`
	SnapshotFiles       int64                `json:"snapshotFileCount"`
	SnapshotLength      int64                `json:"snapshotLength"`
	SnapshotSpace       int64                `json:"snapshotSpaceConsumed"`
	Space               int64                `json:"spaceConsumed"`
	SpaceQuota          int64                `json:"spaceQuota"`
	TypeQuota           map[string]typeQuota `json:"typeQuota"`
}

type quotaUsage struct {
	Count      int64                `json:"fileAndDirectoryCount"`
	Quota      int64                `json:"quota"`
	Space      int64                `json:"spaceConsumed"`
	SpaceQuota int64                `json:"spaceQuota"`
	TypeQuota  map[string]typeQuota `json:"typeQuota"`
}

type typeQuota struct {
	Used  int64 `json:"consumed"`
	Quota int64 `json:"quota"`
}

// toTypeQuotasJSON returns the quota and usage of each storage type that has a quota.
func toTypeQuotasJSON(quota, used *dfs.TypeSpace) map[string]typeQuota {
	byType := map[string]typeQuota{}
	for i, storageType := range dfs.QuotaTypes {
		if quota[i] >= 0 {
			byType[storageType.String()] = typeQuota{used[i], quota[i]}
		}
	}
	return byType
}

type blockLocation struct {
	Cached       []string `json:"cachedHosts"`
	Corrupt      bool     `json:"corrupt"`
	Hosts        []string `json:"hosts"`
	Length       int64    `json:"length"`
	Names        []string `json:"names"`
	Offset       int64    `json:"offset"`
	StorageTypes []string `json:"storageTypes"`
	Topology     []string `json:"topologyPaths"`
}

func toBlockLocationsJSON(located *dfs.LocatedBlocks) []blockLocation {
	list := make([]blockLocation, len(located.Blocks))
	for i := range located.Blocks {
		block := &located.Blocks[i]
		loc := blockLocation{
			Cached:       []string{},
			Corrupt:      block.Corrupt,
			Hosts:        []string{},
			Length:       block.Length,
			Names:        []string{},
			Offset:       block.Offset,
			StorageTypes: []string{},
			Topology:     []string{},
		}

		for _, replica := range block.Locs {
			loc.Hosts = append(loc.Hosts, replica.Node.Host)
			loc.Names = append(loc.Names, replica.Node.TransferAddr())
			loc.StorageTypes = append(loc.StorageTypes, replica.Type.String())
			loc.Topology = append(loc.Topology, replica.Node.Location+"/"+replica.Node.TransferAddr())
		}
		list[i] = loc
	}
	return list
}

type locatedBlocks struct {
	Length       int64          `json:"fileLength"`
	LastComplete bool           `json:"isLastBlockComplete"`
	Open         bool           `json:"isUnderConstruction"`
	Last         *locatedBlock  `json:"lastLocatedBlock"`
	Blocks       []locatedBlock `json:"locatedBlocks"`
}

type locatedBlock struct {
	Block        blockJSON         `json:"block"`
	Token        map[string]string `json:"blockToken"`
	Cached       []dataNodeJSON    `json:"cachedLocations"`
	Corrupt      bool              `json:"isCorrupt"`
	Nodes        []dataNodeJSON    `json:"locations"`
	Offset       int64             `json:"startOffset"`
	StorageTypes []string          `json:"storageTypes"`
}

type blockJSON struct {
	ID       int64  `json:"blockId"` // signed, as in Java: block groups have negative IDs
	Pool     string `json:"blockPoolId"`
	GenStamp uint64 `json:"generationStamp"`
	Length   int64  `json:"numBytes"`
}

type dataNodeJSON struct {
	Admin          string `json:"adminState"`
	PoolUsed       int64  `json:"blockPoolUsed"`
	CacheCapacity  int64  `json:"cacheCapacity"`
	CacheUsed      int64  `json:"cacheUsed"`
	Capacity       int64  `json:"capacity"`
	Used           int64  `json:"dfsUsed"`
	Host           string `json:"hostName"`
	InfoPort       uint16 `json:"infoPort"`
	SecurePort     uint16 `json:"infoSecurePort"`
	IP             string `json:"ipAddr"`
	IPCPort        uint16 `json:"ipcPort"`
	LastReport     int64  `json:"lastBlockReportTime"`
	LastReportMono int64  `json:"lastBlockReportMonotonic"`
	LastUpdate     int64  `json:"lastUpdate"`
	LastUpdateMono int64  `json:"lastUpdateMonotonic"`
	Name           string `json:"name"`
	Location       string `json:"networkLocation"`
	Remaining      int64  `json:"remaining"`
	UUID           string `json:"storageID"`
	Xceivers       uint32 `json:"xceiverCount"`
	XferPort       uint16 `json:"xferPort"`
}

var adminStates = map[dfs.AdminState]string{
	dfs.AdminNormal:              "NORMAL",
	dfs.AdminDecommissioning:     "DECOMMISSION_INPROGRESS",
	dfs.AdminDecommissioned:      "DECOMMISSIONED",
	dfs.AdminEnteringMaintenance: "ENTERING_MAINTENANCE",
	dfs.AdminInMaintenance:       "IN_MAINTENANCE",
}

func toDataNodeJSON(node *dfs.DataNodeInfo) dataNodeJSON {
	return dataNodeJSON{
		Admin:          adminStates[node.Admin],
		PoolUsed:       node.PoolUsed,
		CacheCapacity:  node.CacheCapacity,
		CacheUsed:      node.CacheUsed,
		Capacity:       node.Capacity,
		Used:           node.Used,
		Host:           node.Host,
		InfoPort:       node.InfoPort,
		SecurePort:     node.SecurePort,
		IP:             node.IP,
		IPCPort:        node.IPCPort,
		LastReport:     node.LastReport,
		LastReportMono: node.LastReportMono,
		LastUpdate:     node.LastUpdate,
		LastUpdateMono: node.LastUpdateMono,
		Name:           net.JoinHostPort(node.IP, strconv.Itoa(int(node.XferPort))),
		Location:       node.Location,
		Remaining:      node.Remaining,
		UUID:           node.UUID,
		Xceivers:       node.Xceivers,
		XferPort:       node.XferPort,
	}
}

func toLocatedBlockJSON(block *dfs.LocatedBlock) locatedBlock {
	out := locatedBlock{
		Block:        blockJSON{int64(block.ID), block.PoolID, uint64(block.GenStamp), block.Length},
		Token:        map[string]string{"urlString": "AAAAAA"},
		Cached:       []dataNodeJSON{},
		Corrupt:      block.Corrupt,
		Nodes:        []dataNodeJSON{},
		Offset:       block.Offset,
		StorageTypes: []string{},
	}

	if block.Token != nil {
		out.Token["urlString"] = token.EncodeURLString(block.Token)
	}
	for _, replica := range block.Locs {
		out.Nodes = append(out.Nodes, toDataNodeJSON(replica.Node))
		out.StorageTypes = append(out.StorageTypes, replica.Type.String())
	}
	return out
}

func toLocatedBlocksJSON(located *dfs.LocatedBlocks) locatedBlocks {
	out := locatedBlocks{
		Length:       located.FileLength,
		LastComplete: located.LastComplete,
		Open:         located.UnderConstruction,
		Blocks:       make([]locatedBlock, len(located.Blocks)),
	}

	for i := range located.Blocks {
		out.Blocks[i] = toLocatedBlockJSON(&located.Blocks[i])
	}
	if located.Last != nil {
		last := toLocatedBlockJSON(located.Last)
		out.Last = &last
	}
	return out
}

type storagePolicyJSON struct {
	CopyOnCreate         bool     `json:"copyOnCreateFile"`
	CreationFallbacks    []string `json:"creationFallbacks"`
	ID                   uint8    `json:"id"`
	Name                 string   `json:"name"`
	ReplicationFallbacks []string `json:"replicationFallbacks"`
	StorageTypes         []string `json:"storageTypes"`
}

func toStoragePolicyJSON(policy *dfs.Policy) storagePolicyJSON {
	names := func(types []dfs.StorageType) []string {
		list := []string{}
		for _, t := range types {
			list = append(list, t.String())
		}
		return list
	}

	return storagePolicyJSON{
		CopyOnCreate:         policy.OnCreate,
		CreationFallbacks:    names(policy.CreationFallback),
		ID:                   policy.ID,
		Name:                 policy.Name,
		ReplicationFallbacks: names(policy.ReplicationFallback),
		StorageTypes:         names(policy.Creation),
	}
}

type serverDefaults struct {
	BlockSize        int64  `json:"blockSize"`
	BytesPerChecksum uint32 `json:"bytesPerChecksum"`
	ChecksumType     uint8  `json:"checksumType"`
	StoragePolicy    uint8  `json:"defaultStoragePolicyId"`
	Encrypted        bool   `json:"encryptDataTransfer"`
	BufferSize       uint32 `json:"fileBufferSize"`
	KeyProvider      string `json:"keyProviderUri"`
	Replication      uint16 `json:"replication"`
	TrashInterval    int64  `json:"trashInterval"`
	PacketSize       uint32 `json:"writePacketSize"`
}

func toServerDefaultsJSON(defaults *dfs.ServerDefaults) serverDefaults {
	return serverDefaults{
		BlockSize:        defaults.BlockSize,
		BytesPerChecksum: defaults.BytesPerChecksum,
		ChecksumType:     uint8(defaults.ChecksumType),
		StoragePolicy:    dfs.PolicyHot,
		Encrypted:        defaults.EncryptTransfer,
		BufferSize:       defaults.FileBufferSize,
		KeyProvider:      defaults.KeyProvider,
		Replication:      defaults.Replication,
		TrashInterval:    defaults.TrashInterval,
		PacketSize:       defaults.WritePacketSize,
	}
}
