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
func readStoredNodes(dir string) (s storedNodes, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return s, nil // the NameNode creates the directory, or reports why it cannot
	} else if err != nil {
		return s, err
	}
	file := filepath.Join(dir, nodesFile)
	if text, err := os.ReadFile(file); err == nil {
		if err := json.Unmarshal(text, &s); err != nil {
			return s, fmt.Errorf("%s is corrupt; remove it and specify the racks and disks again: %w", file, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	for _, e := range entries {
		s.kms = s.kms || e.Name() == kmsDir
		m := nodeDirName.FindStringSubmatch(e.Name())
		if m == nil || e.Type().IsRegular() {
			continue
		}
		number := func(group int) int {
			n, _ := strconv.Atoi(m[group]) // 0 if the name lacks this part
			return n
		}
		s.NameNodes, s.DataNodes = max(1, s.NameNodes, number(1)), max(s.DataNodes, number(2))
		for len(s.StorageTypes) < number(3) {
			s.StorageTypes = append(s.StorageTypes, dfs.StorageDisk.String())
		}
	}
	return s, nil
}

// ApplyStoredNodes sets the fields that describe nodes and disks, where they are zero, to what Dir
// already has. New calls it unless the caller has.
func (c *Config) ApplyStoredNodes() error {
	if c.Dir == "" || c.stored != nil {
		return nil
	}
	s, err := readStoredNodes(c.Dir)
	if err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	c.stored = &s
	if s.NameNodes == 0 {
		return nil
	}
	c.NameNodes = cmp.Or(c.NameNodes, s.NameNodes)
	if c.NameNodes < s.NameNodes {
		return fmt.Errorf("minicluster: %s has %d NameNodes and cannot start with %d: omit the number, or use another directory",
			c.Dir, s.NameNodes, c.NameNodes)
	}
	c.Datanodes = cmp.Or(c.Datanodes, s.DataNodes, -1)
	if c.Racks == 0 && len(c.RackNames) == 0 {
		c.RackNames = s.RackNames
	}
	c.Racks, c.Capacity = cmp.Or(c.Racks, s.Racks), cmp.Or(c.Capacity, s.Capacity)
	c.Array, c.KMS = c.Array || s.Array, c.KMS || s.kms
	if len(c.StorageTypes) > 0 {
		return nil
	}
	for _, name := range s.StorageTypes {
		t, ok := dfs.ParseStorageType(name)
		if !ok {
			return fmt.Errorf("minicluster: %s: unknown storage type %q", filepath.Join(c.Dir, nodesFile), name)
		}
		c.StorageTypes = append(c.StorageTypes, t)
	}
	return nil
}

// warnAboutOmittedNodes logs a warning if the cluster leaves out data that its directory has.
func (c *Cluster) warnAboutOmittedNodes() {
	s := c.cfg.stored
	if s == nil {
		return
	}
	const consequence = ": blocks may be missing, which keeps the NameNode in safe mode"
	if c.cfg.Datanodes < s.DataNodes {
		c.log.Warn("not all DataNodes of the directory are started"+consequence, "started", c.cfg.Datanodes, "of", s.DataNodes)
	}
	if disks := max(1, len(c.cfg.StorageTypes)); disks < len(s.StorageTypes) {
		c.log.Warn("not all disks of the DataNodes are used"+consequence, "used", disks, "of", len(s.StorageTypes))
	}
}

// storeNodes records the cluster's nodes for the next start. The NameNodes must be running, because
// their locks keep other clusters out of the directory.
func (c *Cluster) storeNodes() error {
	if c.temporary {
		return nil
	}
	s := storedNodes{
		NameNodes: len(c.nameNodes), DataNodes: c.DataNodeCount(), Racks: c.cfg.Racks, Capacity: c.cfg.Capacity, Array: c.cfg.Array,
		RackNames: c.listRackNames(),
	}
	for _, t := range c.cfg.StorageTypes {
		s.StorageTypes = append(s.StorageTypes, cmp.Or(t, dfs.StorageDisk).String())
	}
	file := filepath.ToSlash(filepath.Join(c.cfg.Dir, nodesFile))
	if err := vfs.OS().Publish(file, func(w io.Writer) error { return plainjson.NewEncoder(w).Encode(s) }); err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	return nil
}
