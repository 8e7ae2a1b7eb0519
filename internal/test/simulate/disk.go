package simulate

import (
	"strconv"
	"sync"
	"sync/atomic"

	"redoubt/vfs"
)

// Disk is a simulated disk. It holds a name directory, a volume, or one member of a RAID-5 array.
// Its contents outlive the node's process, and unsynced changes stay unsynced until the power
// fails.
type Disk struct {
	Node *Node
	Dir  string // mount point, which prefixes every path on the disk

	// hadFault is set once the disk has been damaged, has stalled or has returned an error.
	hadFault atomic.Bool
	// isLeftOut is set while a DataNode's configuration lacks the volume.
	isLeftOut atomic.Bool
	// lastDelay is when a fault last slowed down or stalled an operation, or nil.
	lastDelay atomic.Pointer[period]

	mu     sync.Mutex // also held during each I/O operation on the disk
	mem    *vfs.Mem
	lost   bool
	serial int      // number of times that the disk was replaced by an empty one
	backup *vfs.Mem // the contents at the last call of Cluster.ReplaceLost, or nil
	// unreplayed lists the segments of the volume's write-ahead log when mem was last replaced, as
	// by a power failure. While they exist, the replicas' files may lack their records.
	unreplayed  []string
	lostRecords []lostRecord
}

// newDisks returns a node's empty disks, for the directories base, base2, base3 and so on.
func newDisks(n *Node, base string, count int) []*Disk {
	disks := make([]*Disk, count)
	for i := range disks {
		dir := base
		if i > 0 {
			dir += strconv.Itoa(i + 1)
		}
		disks[i] = &Disk{Node: n, Dir: dir, mem: newMemWithDir(dir)}
	}
	return disks
}

func newMemWithDir(dir string) *vfs.Mem {
	mem := vfs.NewMem()
	_ = mem.MkdirAll(dir) // an empty file system in memory has no reason to fail
	return mem
}

// String returns the names of the disk's node and directory, such as "data3:/data2".
func (d *Disk) String() string { return d.Node.Name + ":" + d.Dir }

// Current returns the disk's live file system, including unsynced changes. Using it bypasses
// observers, latency and injected faults. It becomes stale after a power failure or a disk
// replacement.
func (d *Disk) Current() *vfs.Mem {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mem
}

// CloneDurable returns a copy of the disk without its unsynced changes.
func (d *Disk) CloneDurable() *vfs.Mem { return d.Current().CrashClone(vfs.Choice{}) }

// CloneCurrent returns a copy of the disk with its unsynced changes, except those that a failed
// sync has dropped.
func (d *Disk) CloneCurrent() *vfs.Mem {
	mem := d.Current()
	choices := mem.Choices(2, 0) // the last of these crash states keeps all unsynced changes
	return mem.CrashClone(choices[len(choices)-1])
}

// IsLost reports whether the disk has failed permanently. A lost disk is empty.
func (d *Disk) IsLost() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lost
}

// setContents replaces the disk's file system with mem. I/O on files that are already open then
// fails.
func (d *Disk) setContents(mem *vfs.Mem) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mem = mem
	d.unreplayed = listWALSegments(mem, d.Dir)
}

// losePower simulates a power failure of the disk. If choice is a multiple of 16, all unsynced
// changes are lost. Other values keep, tear and reorder them in different ways.
func (d *Disk) losePower(choice uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	choices := d.mem.Choices(16, choice)
	d.mem = d.mem.CrashClone(choices[choice%uint64(len(choices))])
	d.unreplayed = listWALSegments(d.mem, d.Dir)
}

// erase empties the disk. If lost is true, the disk has failed permanently; otherwise it works.
func (d *Disk) erase(markLost bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mem = newMemWithDir(d.Dir)
	d.lost = markLost
	d.serial++
	d.backup = nil
}

// saveBackup saves a copy of the disk, which the revertDisk fault may later restore.
func (d *Disk) saveBackup() {
	backup := d.CloneCurrent()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.backup = backup
}

// history returns how often the disk was erased, and the copy from saveBackup, if any.
func (d *Disk) history() (eraseCount int, backup *vfs.Mem) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.serial, d.backup
}

// isEmpty reports whether the disk's directory has no entries.
func (d *Disk) isEmpty() bool {
	entries, _ := d.Current().ReadDir(d.Dir) // a missing directory counts as empty
	return len(entries) == 0
}

// listFiles returns the names of the files that match and are not empty, in a fixed order.
func (d *Disk) listFiles(match func(name string) bool) []string {
	mem := d.Current()
	var names []string
	for dirs := []string{d.Dir}; len(dirs) > 0; dirs = dirs[1:] {
		entries, _ := mem.ReadDir(dirs[0]) // a directory that has just been removed has no files
		for _, e := range entries {
			name := dirs[0] + "/" + e.Name
			if e.Dir {
				dirs = append(dirs, name)
			} else if e.Size > 0 && match(name) {
				names = append(names, name)
			}
		}
	}
	return names
}
