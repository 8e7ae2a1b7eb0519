package minicluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
	"redoubt/vfs"
)

// nodesFile is the file in a cluster's directory that holds its storedNodes.
const nodesFile = "nodes.json"

// storedNodes describes the nodes that a cluster's directory has.
type storedNodes struct {
	NameNodes    int      `json:"namenodes"` // 0 if the directory has no cluster yet
	DataNodes    int      `json:"datanodes"`
	Racks        int      `json:"racks,omitempty"`
	RackNames    []string `json:"rack_names,omitempty"`
	StorageTypes []string `json:"storage_types,omitempty"` // one for each disk of a DataNode
	Capacity     int64    `json:"capacity,omitempty"`
	Array        bool     `json:"array,omitempty"`

	kms bool
}

// nodeDirName matches the names that nameDir and newDataNode choose.
var nodeDirName = regexp.MustCompile(`^(?:name([2-9])|data([1-9]\d{0,2}|1000)(?:-([1-9]\d?))?)$`)

// readStoredNodes returns the nodes of the latest start in dir, and any others whose directories
// exist. Those were left out of that start, or belong to a release that wrote no nodesFile.
func readStoredNodes(dir string) (stored storedNodes, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return stored, nil // the NameNode creates the directory, or reports why it cannot
	}
	if err != nil {
		return stored, err
	}

	file := filepath.Join(dir, nodesFile)
	if text, err := os.ReadFile(file); err == nil {
		if err := json.Unmarshal(text, &stored); err != nil {
			return stored, fmt.Errorf("%s is corrupt; remove it and specify the racks and disks again: %w",
				file, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return stored, err
	}

	for _, entry := range entries {
		stored.kms = stored.kms || entry.Name() == kmsDir
		match := nodeDirName.FindStringSubmatch(entry.Name())
		if match == nil || entry.Type().IsRegular() {
			continue
		}

		number := func(group int) int {
			n, _ := strconv.Atoi(match[group]) // 0 if the name lacks this part
			return n
		}
		stored.NameNodes = max(1, stored.NameNodes, number(1))
		stored.DataNodes = max(stored.DataNodes, number(2))
		for len(stored.StorageTypes) < number(3) {
			stored.StorageTypes = append(stored.StorageTypes, dfs.StorageDisk.String())
		}
	}
	return stored, nil
}

// ApplyStoredNodes sets the fields that describe nodes and disks, where they are zero, to what Dir
// already has. New calls it unless the caller has.
func (c *Config) ApplyStoredNodes() error {
	if c.Dir == "" || c.stored != nil {
		return nil
	}

	stored, err := readStoredNodes(c.Dir)
	if err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	c.stored = &stored
	if stored.NameNodes == 0 {
		return nil
	}

	c.NameNodes = cmp.Or(c.NameNodes, stored.NameNodes)
	if c.NameNodes < stored.NameNodes {
		return fmt.Errorf("minicluster: %s has %d NameNodes and cannot start with %d: "+
			"omit the number, or use another directory",
			c.Dir, stored.NameNodes, c.NameNodes)
	}

	c.Datanodes = cmp.Or(c.Datanodes, stored.DataNodes, -1)
	if c.Racks == 0 && len(c.RackNames) == 0 {
		c.RackNames = stored.RackNames
	}
	c.Racks = cmp.Or(c.Racks, stored.Racks)
	c.Capacity = cmp.Or(c.Capacity, stored.Capacity)
	c.Array = c.Array || stored.Array
	c.KMS = c.KMS || stored.kms

	if len(c.StorageTypes) > 0 {
		return nil
	}
	for _, name := range stored.StorageTypes {
		storageType, ok := dfs.ParseStorageType(name)
		if !ok {
			return fmt.Errorf("minicluster: %s: unknown storage type %q",
				filepath.Join(c.Dir, nodesFile), name)
		}
		c.StorageTypes = append(c.StorageTypes, storageType)
	}
	return nil
}

// warnAboutOmittedNodes logs a warning if the cluster leaves out data that its directory has.
func (c *Cluster) warnAboutOmittedNodes() {
	stored := c.cfg.stored
	if stored == nil {
		return
	}

	const consequence = ": blocks may be missing, which keeps the NameNode in safe mode"
	if c.cfg.Datanodes < stored.DataNodes {
		c.log.Warn("not all DataNodes of the directory are started"+consequence,
			"started", c.cfg.Datanodes, "of", stored.DataNodes)
	}
	if disks := max(1, len(c.cfg.StorageTypes)); disks < len(stored.StorageTypes) {
		c.log.Warn("not all disks of the DataNodes are used"+consequence,
			"used", disks, "of", len(stored.StorageTypes))
	}
}

// storeNodes records the cluster's nodes for the next start. The NameNodes must be running, because
// their locks keep other clusters out of the directory.
func (c *Cluster) storeNodes() error {
	if c.temporary {
		return nil
	}

	stored := storedNodes{
		NameNodes: len(c.nameNodes),
		DataNodes: c.DataNodeCount(),
		Racks:     c.cfg.Racks,
		Capacity:  c.cfg.Capacity,
		Array:     c.cfg.Array,
		RackNames: c.listRackNames(),
	}
	for _, t := range c.cfg.StorageTypes {
		stored.StorageTypes = append(stored.StorageTypes, cmp.Or(t, dfs.StorageDisk).String())
	}

	file := filepath.ToSlash(filepath.Join(c.cfg.Dir, nodesFile))
	encode := func(w io.Writer) error { return plainjson.NewEncoder(w).Encode(stored) }
	if err := vfs.OS().Publish(file, encode); err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	return nil
}
