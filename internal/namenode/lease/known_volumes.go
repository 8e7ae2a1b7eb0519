package lease

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"redoubt/dfs"
	"redoubt/vfs"
)

const (
	volumesFile    = "datanode_volumes"
	maxVolumesFile = 64 << 20

	// unknownVolumes is a placeholder in the list of known volumes. It stands for any volumes that
	// were in use before the NameNode began to keep the list. No DataNode ever reports it.
	unknownVolumes = "unknown"
)

// KnownVolumes is a durable list of the DataNode volumes that may hold a block under construction.
//
// The edit log does not record pipelines. After a restart, the NameNode therefore knows that a
// replica does not exist only once every known volume has sent its block report. The list is a
// hint: if its file is missing or corrupt, lease recovery waits longer. It is safe for concurrent
// use.
type KnownVolumes struct {
	fs   vfs.FS
	name string

	mu      sync.Mutex
	ids     map[string]string // the address of each volume's DataNode, or "" if it is unknown
	awaited map[string]string // the volumes that were loaded and have not been added again
}

// LoadKnownVolumes reads the list of known DataNode volumes from the name directory dir.
func LoadKnownVolumes(fs vfs.FS, dir string) *KnownVolumes {
	v := &KnownVolumes{fs: fs, name: path.Join(dir, volumesFile), ids: map[string]string{}}
	text, err := vfs.ReadFile(fs, v.name, maxVolumesFile)
	var id string
	for line := range strings.Lines(string(text)) {
		switch key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "="); key {
		case "volume":
			id = value
			v.ids[id] = ""
		case "datanode":
			v.ids[id] = value
		}
	}
	if err != nil || string(text) != v.encodeLocked() {
		v.ids = map[string]string{unknownVolumes: ""}
	}
	v.awaited = maps.Clone(v.ids)
	delete(v.awaited, unknownVolumes)
	return v
}

// HaveAllReturned reports whether Add has been called for every volume that was loaded.
func (v *KnownVolumes) HaveAllReturned() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.awaited) == 0
}

// Add records the storage ID of a volume and its DataNode's address. If noOpenFiles is set, no
// unlisted volume can hold a block under construction, so Add also marks the list as complete by
// removing unknownVolumes.
func (v *KnownVolumes) Add(storageID, addr string, noOpenFiles bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.awaited, storageID)
	_, incomplete := v.ids[unknownVolumes]
	if old, ok := v.ids[storageID]; ok && old == addr && !(noOpenFiles && incomplete) {
		return nil
	}
	v.ids[storageID] = addr
	if noOpenFiles {
		delete(v.ids, unknownVolumes)
	}
	return v.saveLocked()
}

// IsSubsetOf reports whether every known volume is in the given set of storage IDs.
func (v *KnownVolumes) IsSubsetOf(storageIDs map[string]bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.ids {
		if !storageIDs[id] {
			return false
		}
	}
	return true
}

// CountDataNodes returns how many known DataNodes have a volume in the given set of storage IDs,
// and how many have none.
func (v *KnownVolumes) CountDataNodes(storageIDs map[string]bool) (present, absent int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	isPresent := map[string]bool{}
	for id, addr := range v.ids {
		if addr != "" && !isPresent[addr] {
			isPresent[addr] = storageIDs[id]
			if storageIDs[id] {
				present++
			}
		}
	}
	return present, len(isPresent) - present
}

// RemoveUnreported keeps only the DataNode volumes whose storage IDs the callback returns. The
// callback runs under v's lock, so that a concurrent Add is not undone.
func (v *KnownVolumes) RemoveUnreported(reported func() map[string]bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	set := reported()
	before := len(v.ids)
	maps.DeleteFunc(v.ids, func(id, _ string) bool { return !set[id] })
	if len(v.ids) == before {
		return nil
	}
	return v.saveLocked()
}

func (v *KnownVolumes) encodeLocked() string {
	var b []byte
	for _, id := range slices.Sorted(maps.Keys(v.ids)) {
		b = fmt.Appendf(b, "volume=%s\n", id)
		if addr := v.ids[id]; addr != "" {
			b = fmt.Appendf(b, "datanode=%s\n", addr)
		}
	}
	return fmt.Sprintf("%schecksum=%08x\n", b, crc32.Checksum(b, dfs.Castagnoli))
}

func (v *KnownVolumes) saveLocked() error {
	err := v.fs.Publish(v.name, func(w io.Writer) error {
		_, err := io.WriteString(w, v.encodeLocked())
		return err
	})
	if err != nil {
		// An incomplete volume list is worse than none, so remove the file.
		return errors.Join(err, v.fs.Remove(v.name), v.fs.SyncDir(path.Dir(v.name)))
	}
	return nil
}
