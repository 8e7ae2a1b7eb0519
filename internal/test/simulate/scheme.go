package simulate

import (
	"context"
	"fmt"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/workload"
)

// Scheme names a redundancy scheme, such as "replicas-3". A plan has one directory for each of its
// schemes.
type Scheme string

// The types of redundancy by which coverage reports group the schemes.
const (
	familyReplicas = "replicas"
	familyArray    = "array"
	familyRAID5    = "RAID-5"
	familyEC       = "EC"
)

// schemeInfo holds the settings and fault tolerance of a redundancy scheme.
type schemeInfo struct {
	name      Scheme
	family    string
	width     int // number of DataNodes that full redundancy needs
	tolerance int // number of DataNodes that can be lost without losing data

	replication   int
	storagePolicy string
	ecPolicy      *client.ECPolicy
}

// schemes lists all redundancy schemes. The scheme "array" stores a single replica on a DataNode's
// RAID-5 disk array.
var schemes = []schemeInfo{
	{name: "array", family: familyArray, width: 1, tolerance: 0, replication: 1},
	{name: "replicas-1", family: familyReplicas, width: 1, tolerance: 0, replication: 1},
	{name: "replicas-2", family: familyReplicas, width: 2, tolerance: 1, replication: 2},
	{name: "replicas-3", family: familyReplicas, width: 3, tolerance: 2, replication: 3},
	{name: "raid5-2", family: familyRAID5, width: 3, tolerance: 1, storagePolicy: "RAID5-2"},
	{name: "raid5-3", family: familyRAID5, width: 4, tolerance: 1, storagePolicy: "RAID5-3"},
	{name: "xor-2-1", family: familyEC, width: 3, tolerance: 1,
		ecPolicy: &client.ECPolicy{Codec: dfs.CodecXOR, Data: 2, Parity: 1, CellSize: CellSize}},
	{name: "rs-3-2", family: familyEC, width: 5, tolerance: 2,
		ecPolicy: &client.ECPolicy{Codec: dfs.CodecRS, Data: 3, Parity: 2, CellSize: CellSize}},
}

// lookUpScheme returns the redundancy scheme with the given name, and whether it exists.
func lookUpScheme(name Scheme) (schemeInfo, bool) {
	for _, s := range schemes {
		if s.name == name {
			return s, true
		}
	}
	return schemeInfo{}, false
}

// createDir creates the HDFS directory for files that use this redundancy scheme. The number of
// DataNodes caps the replication factor to which an operation may raise them.
func (s schemeInfo) createDir(ctx context.Context, cl *client.Client, dataNodes int) (workload.Dir, error) {
	dir := workload.Dir{
		Path:           "/" + string(s.name),
		Scheme:         string(s.name),
		Striped:        s.ecPolicy != nil,
		Replication:    s.replication,
		MaxReplication: min(s.replication+1, dataNodes),
	}
	if err := cl.Mkdirs(ctx, dir.Path, client.MkdirsOptions{}); err != nil {
		return dir, err
	}
	if s.storagePolicy != "" {
		dir.Replication = 2
		dir.MaxReplication = 3
		return dir, cl.SetStoragePolicy(ctx, dir.Path, s.storagePolicy)
	}
	if s.ecPolicy == nil {
		return dir, nil
	}
	policy, err := cl.Admin().AddECPolicy(ctx, *s.ecPolicy)
	if err != nil {
		return dir, fmt.Errorf("add policy for %s: %w", s.name, err)
	}
	if err := cl.Admin().EnableECPolicy(ctx, policy.Name); err != nil {
		return dir, fmt.Errorf("enable %s: %w", policy.Name, err)
	}
	return dir, cl.SetECPolicy(ctx, dir.Path, policy.Name)
}
