package dfs

import (
	"strconv"
	"strings"
)

// Policy is a block storage policy, like BlockStoragePolicy in HDFS. It selects the storage types
// of a block's replicas. Redoubt adds RAID5 policies, which protect blocks with parity instead of
// replication.
type Policy struct {
	ID       uint8
	Name     string
	Creation []StorageType // storage type for each replica; the last repeats for further replicas
	// The storage types to use when the preferred type is full: for new blocks and for
	// re-replication, respectively.
	CreationFallback    []StorageType
	ReplicationFallback []StorageType
	// Group is the number of data blocks per RAID-5 parity group; 0 means replication.
	Group int
	// OnCreate marks a policy that is assigned only at file creation, from a flag or from the
	// parent directory. It cannot be set or changed later.
	OnCreate bool
}

// String formats the policy as in HDFS messages.
func (p Policy) String() string {
	return "BlockStoragePolicy{" + p.Name + ":" + strconv.Itoa(int(p.ID)) +
		", storageTypes=" + formatStorageTypes(p.Creation) +
		", creationFallbacks=" + formatStorageTypes(p.CreationFallback) +
		", replicationFallbacks=" + formatStorageTypes(p.ReplicationFallback) + "}"
}

func formatStorageTypes(types []StorageType) string {
	names := make([]string, len(types))
	for i, t := range types {
		names[i] = t.String()
	}
	return "[" + strings.Join(names, ", ") + "]"
}

// Well-known storage policy IDs. A path with PolicyUnspecified inherits its parent's policy; the
// root defaults to HOT.
const (
	PolicyUnspecified uint8 = 0
	PolicyHot         uint8 = 7
	PolicyLazyPersist uint8 = 15
)

// ReplicationEC is the name of the erasure coding policy that disables erasure coding: files in the
// directory are replicated regardless of its ancestors' policy. HDFS ignores the case of the name.
const ReplicationEC = "replication"

// IsReplicationEC reports whether an erasure coding policy name is "replication", the special
// policy that turns erasure coding off. It ignores case.
func IsReplicationEC(name string) bool { return strings.EqualFold(name, ReplicationEC) }

// MinParityData and MaxParityData bound the number of data blocks that share one RAID-5 parity
// block. DefaultParityData is that number for the storage policy named RAID5.
const (
	MinParityData     = 2
	MaxParityData     = 16
	DefaultParityData = 4
)

// raid5PolicyIDBase is the start of the ID range of RAID5 storage policies, 32 to 63. The policy
// with k data blocks per parity block has the ID raid5PolicyIDBase+k.
const raid5PolicyIDBase = 32

// Policies lists the HDFS and RAID5 policies in ID order, as getStoragePolicies returns them.
var Policies = append([]Policy{
	{
		ID:                  1,
		Name:                "PROVIDED",
		Creation:            []StorageType{StorageProvided, StorageDisk},
		CreationFallback:    []StorageType{StorageProvided, StorageDisk},
		ReplicationFallback: []StorageType{StorageProvided, StorageDisk},
	},
	{ID: 2, Name: "COLD", Creation: []StorageType{StorageArchive}},
	{
		ID:                  5,
		Name:                "WARM",
		Creation:            []StorageType{StorageDisk, StorageArchive},
		CreationFallback:    []StorageType{StorageDisk, StorageArchive},
		ReplicationFallback: []StorageType{StorageDisk, StorageArchive},
	},
	{
		ID:                  7,
		Name:                "HOT",
		Creation:            []StorageType{StorageDisk},
		ReplicationFallback: []StorageType{StorageArchive},
	},
	{
		ID:                  10,
		Name:                "ONE_SSD",
		Creation:            []StorageType{StorageSSD, StorageDisk},
		CreationFallback:    []StorageType{StorageSSD, StorageDisk},
		ReplicationFallback: []StorageType{StorageSSD, StorageDisk},
	},
	{
		ID:                  12,
		Name:                "ALL_SSD",
		Creation:            []StorageType{StorageSSD},
		CreationFallback:    []StorageType{StorageDisk},
		ReplicationFallback: []StorageType{StorageDisk},
	},
	{
		ID:                  14,
		Name:                "ALL_NVDIMM",
		Creation:            []StorageType{StorageNVDIMM},
		CreationFallback:    []StorageType{StorageDisk},
		ReplicationFallback: []StorageType{StorageDisk},
	},
	{
		ID:                  15,
		Name:                "LAZY_PERSIST",
		Creation:            []StorageType{StorageRAMDisk, StorageDisk},
		CreationFallback:    []StorageType{StorageDisk},
		ReplicationFallback: []StorageType{StorageDisk},
		OnCreate:            true,
	},
}, allRAID5StoragePolicies()...)

// allRAID5StoragePolicies returns one RAID5 storage policy for each allowed parity group size. They
// all use the same storage types as HOT.
func allRAID5StoragePolicies() []Policy {
	var list []Policy
	for dataBlocks := MinParityData; dataBlocks <= MaxParityData; dataBlocks++ {
		name := "RAID5-" + strconv.Itoa(dataBlocks)
		if dataBlocks == DefaultParityData {
			name = "RAID5"
		}
		list = append(list, Policy{
			ID:                  uint8(raid5PolicyIDBase + dataBlocks),
			Name:                name,
			Group:               dataBlocks,
			Creation:            []StorageType{StorageDisk},
			ReplicationFallback: []StorageType{StorageArchive},
		})
	}
	return list
}

// ParityGroupSize returns how many data blocks share one RAID-5 parity block, or 0 if the policy
// uses replication.
func (p Policy) ParityGroupSize() int { return p.Group }

// ParityGroupSize returns how many data blocks share one parity block under the given storage
// policy, or 0 if it is not a RAID5 policy.
func ParityGroupSize(policyID uint8) int {
	if policyID < raid5PolicyIDBase+MinParityData || policyID > raid5PolicyIDBase+MaxParityData {
		return 0
	}
	return int(policyID - raid5PolicyIDBase)
}

// ParityPolicy returns the RAID5 storage policy with the given number of data blocks per parity
// block, if there is one.
func ParityPolicy(dataBlocks int) (Policy, bool) {
	if dataBlocks < MinParityData || dataBlocks > MaxParityData {
		return Policy{}, false
	}
	return PolicyByID(uint8(raid5PolicyIDBase + dataBlocks))
}

// PolicyByName looks up a storage policy by name, ignoring case. RAID5-4 and RAID-5 stand for
// RAID5.
func PolicyByName(name string) (Policy, bool) {
	name = strings.Replace(strings.ToUpper(name), "RAID-5", "RAID5", 1)
	if strings.EqualFold(name, "RAID5-"+strconv.Itoa(DefaultParityData)) {
		name = "RAID5"
	}

	for _, p := range Policies {
		if strings.EqualFold(p.Name, name) {
			return p, true
		}
	}
	return Policy{}, false
}

// PolicyByID looks up a storage policy by ID.
func PolicyByID(id uint8) (Policy, bool) {
	for i := range Policies {
		if Policies[i].ID == id {
			return Policies[i], true
		}
	}
	return Policy{}, false
}
