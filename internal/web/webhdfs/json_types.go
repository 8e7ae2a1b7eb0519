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

var fileTypes = map[dfs.FileType]string{dfs.TypeDirectory: "DIRECTORY", dfs.TypeFile: "FILE", dfs.TypeSymlink: "SYMLINK"}

func formatOctalMode(m dfs.Mode) string { return strconv.FormatUint(uint64(m&dfs.ModeMask), 8) }

func toFileStatusJSON(st *dfs.FileStatus) fileStatus {
	return fileStatus{
		AccessTime: st.AccessTime, ACL: st.Flags&dfs.FlagACL != 0, BlockSize: st.BlockSize, Children: max(0, st.Children),
		ErasureCoded: st.Flags&dfs.FlagErasureCoded != 0, ECPolicy: st.ECPolicy.String(), ECPolicyObj: toECPolicyJSON(st.ECPolicy),
		Encrypted: st.Flags&dfs.FlagEncrypted != 0, ID: uint64(st.ID),
		Group: st.Group, Length: st.Length, ModTime: st.ModTime, Owner: st.Owner, Path: st.Name, Mode: formatOctalMode(st.Mode), Replication: st.Replication,
		Snapshots: st.Flags&dfs.FlagSnapshotEnabled != 0, StoragePolicy: st.StoragePolicy, Symlink: st.Symlink, Type: fileTypes[st.Type],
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
	m := map[string]typeQuota{}
	for k, t := range dfs.QuotaTypes {
		if quota[k] >= 0 {
			m[t.String()] = typeQuota{used[k], quota[k]}
		}
	}
	return m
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

func toBlockLocationsJSON(l *dfs.LocatedBlocks) []blockLocation {
	list := make([]blockLocation, len(l.Blocks))
	for i := range l.Blocks {
		b := &l.Blocks[i]
		loc := blockLocation{Cached: []string{}, Corrupt: b.Corrupt, Hosts: []string{}, Length: b.Length, Names: []string{}, Offset: b.Offset,
			StorageTypes: []string{}, Topology: []string{}}
		for _, r := range b.Locs {
			loc.Hosts = append(loc.Hosts, r.Node.Host)
			loc.Names = append(loc.Names, r.Node.TransferAddr())
			loc.StorageTypes = append(loc.StorageTypes, r.Type.String())
			loc.Topology = append(loc.Topology, r.Node.Location+"/"+r.Node.TransferAddr())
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

var adminStates = map[dfs.AdminState]string{dfs.AdminNormal: "NORMAL", dfs.AdminDecommissioning: "DECOMMISSION_INPROGRESS",
	dfs.AdminDecommissioned: "DECOMMISSIONED", dfs.AdminEnteringMaintenance: "ENTERING_MAINTENANCE", dfs.AdminInMaintenance: "IN_MAINTENANCE"}

func toDataNodeJSON(d *dfs.DataNodeInfo) dataNodeJSON {
	return dataNodeJSON{Admin: adminStates[d.Admin], PoolUsed: d.PoolUsed, CacheCapacity: d.CacheCapacity, CacheUsed: d.CacheUsed, Capacity: d.Capacity,
		Used: d.Used, Host: d.Host, InfoPort: d.InfoPort, SecurePort: d.SecurePort, IP: d.IP, IPCPort: d.IPCPort,
		LastReport: d.LastReport, LastReportMono: d.LastReportMono, LastUpdate: d.LastUpdate, LastUpdateMono: d.LastUpdateMono,
		Name: net.JoinHostPort(d.IP, strconv.Itoa(int(d.XferPort))), Location: d.Location, Remaining: d.Remaining, UUID: d.UUID,
		Xceivers: d.Xceivers, XferPort: d.XferPort}
}

func toLocatedBlockJSON(b *dfs.LocatedBlock) locatedBlock {
	out := locatedBlock{Block: blockJSON{int64(b.ID), b.PoolID, uint64(b.GenStamp), b.Length}, Token: map[string]string{"urlString": "AAAAAA"},
		Cached: []dataNodeJSON{}, Corrupt: b.Corrupt, Nodes: []dataNodeJSON{}, Offset: b.Offset, StorageTypes: []string{}}
	if b.Token != nil {
		out.Token["urlString"] = token.EncodeURLString(b.Token)
	}
	for _, r := range b.Locs {
		out.Nodes = append(out.Nodes, toDataNodeJSON(r.Node))
		out.StorageTypes = append(out.StorageTypes, r.Type.String())
	}
	return out
}

func toLocatedBlocksJSON(l *dfs.LocatedBlocks) locatedBlocks {
	out := locatedBlocks{Length: l.FileLength, LastComplete: l.LastComplete, Open: l.UnderConstruction, Blocks: make([]locatedBlock, len(l.Blocks))}
	for i := range l.Blocks {
		out.Blocks[i] = toLocatedBlockJSON(&l.Blocks[i])
	}
	if l.Last != nil {
		last := toLocatedBlockJSON(l.Last)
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

func toStoragePolicyJSON(p *dfs.Policy) storagePolicyJSON {
	names := func(types []dfs.StorageType) []string {
		list := []string{}
		for _, t := range types {
			list = append(list, t.String())
		}
		return list
	}
	return storagePolicyJSON{p.OnCreate, names(p.CreationFallback), p.ID, p.Name, names(p.ReplicationFallback), names(p.Creation)}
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

func toServerDefaultsJSON(d *dfs.ServerDefaults) serverDefaults {
	return serverDefaults{BlockSize: d.BlockSize, BytesPerChecksum: d.BytesPerChecksum, ChecksumType: uint8(d.ChecksumType), StoragePolicy: dfs.PolicyHot,
		BufferSize: d.FileBufferSize, Replication: d.Replication, TrashInterval: d.TrashInterval,
		PacketSize: d.WritePacketSize, Encrypted: d.EncryptTransfer}
}
