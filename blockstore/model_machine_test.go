package blockstore_test

import (
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// This file simulates the machine of the model in model_test.go: two disks and a process.

// A fault is something that happens to a disk or to the process. Most last until they are repaired.
type fault string

const (
	healthy  fault = ""
	ioError  fault = "one I/O error"  // a write is cut short, and a sync drops its data
	full     fault = "a full disk"    // no file can grow
	overfull fault = "ENOSPC"         // as on a full copy-on-write disk, only removals succeed
	stalled  fault = "a stalled disk" // every operation outlasts the volume's timeout
	failed   fault = "a failed disk"  // every operation fails, and what was not synced is lost
	absent   fault = "an absent disk" // the volume is not configured
	empty    fault = "an empty disk"  // the disk is not mounted, so the volume is a new one
	crash    fault = "a crash"        // the process is killed, with or without a power failure
)

// A layout is a way to configure the store.
type layout struct {
	name     string
	hasWAL   bool
	hasArray bool // volume 0 is a RAID-5 array, whose members share the fate of one disk
	home     int  // the volume on which the block is first written

	formatted [2]*vfs.Mem
	storages  [2]string
	histories int
	checked   map[uint64]bool // the outcomes of power failures that have passed; see hashState
}

// A step is an I/O operation of a call.
type step struct {
	disk, index int
	op          faultfs.Op
}

// machine runs one history.
type machine struct {
	*layout
	expectations
	t *testing.T

	store  *blockstore.Store // nil while the process is down
	array  *array.Array
	writer *blockstore.Writer

	isConfigured [2]bool // the store has the disk as a volume, which may have failed
	mayStall     [2]bool // the volume has a stall detector, which takes most of a history's time

	mu         sync.Mutex
	disks      [2]*vfs.Mem
	faults     [2]fault
	hasCrashed bool
	onStep     func(disk int, op faultfs.Op) fault
	history    []string
}

func volumeName(i int) string { return fmt.Sprint("volume ", i) }

func (m *machine) log(event string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.history = append(m.history, event)
}

func (m *machine) hasFault(faults ...fault) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Contains(faults, m.faults[0]) || slices.Contains(faults, m.faults[1]) ||
		slices.Contains(faults, crash) && m.hasCrashed
}

func (m *machine) setFault(disk int, f fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setFaultLocked(disk, f)
}

func (m *machine) setFaultLocked(disk int, f fault) {
	switch f {
	case crash:
		m.hasCrashed = true
		return
	case full:
		usage, _ := m.disks[disk].Usage("/")
		m.disks[disk].SetCapacity(usage.Capacity - usage.Free)
	case healthy:
		m.disks[disk].SetCapacity(0)
	}
	m.faults[disk] = f
}

func (m *machine) setStepHook(onStep func(disk int, op faultfs.Op) fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onStep = onStep
}

// findFault returns the fault that an operation meets.
func (m *machine) findFault(disk int, op faultfs.Op) fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.onStep != nil && !m.hasCrashed {
		if f := m.onStep(disk, op); f != healthy {
			m.history = append(m.history, fmt.Sprintf("%s at [%s] on volume %d", f,
				faultfs.StripDirsFromTrace(op.String()), disk))
			if f == ioError {
				return f
			}
			m.setFaultLocked(disk, f)
		}
	}
	if m.hasCrashed {
		return crash
	}
	return m.faults[disk]
}

// newHook returns the hook that applies a disk's faults to its operations.
func (m *machine) newHook(disk int, clock *blockstore.StallClock) faultfs.Hook {
	var isLoading atomic.Bool
	return func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.ReadDir && path.Base(op.Name) == "rbw" && !isLoading.Swap(true) {
			<-time.After(time.Duration(disk)) // the volumes are loaded in a reproducible order
		}
		switch m.findFault(disk, op) {
		case crash:
			f.Err = vfs.ErrPowerOff
		case ioError, failed:
			f.Err = syscall.EIO
			f.ShortWrite = op.Len - int(op.Off+int64(op.Len)-1)%512 - 1 // all but the last sector
			f.DropData = true
		case overfull:
			if needsSpace(m.disks[disk], op) {
				f.Err = syscall.ENOSPC
			}
		case stalled:
			clock.PassTimeout()
			runtime.Gosched() // callers that do not wait return before the operation takes effect
		}
		if f.Err != nil {
			f.Err = &fs.PathError{Op: string(op.Kind), Path: op.Name, Err: f.Err}
		}
		return f
	}
}

func needsSpace(disk vfs.FS, op faultfs.Op) bool {
	if op.Kind == faultfs.Mkdir {
		_, err := disk.Stat(op.Name)
		return err != nil
	}
	return op.IsMutation() && op.Kind != faultfs.Remove
}

// mount returns the configuration of a volume, and opens its array if it has one.
func (m *machine) mount(i int) blockstore.VolumeConfig {
	c := blockstore.VolumeConfig{Name: volumeName(i), Dir: "/v"}
	var clock *blockstore.StallClock
	if m.mayStall[i] {
		clock = c.UseStallClock()
	}
	if m.faults[i] == empty {
		c.FS = vfs.NewMem()
		c.Capacity = 1 // the model has no third place for a replica
		return c
	}
	disk := faultfs.New(m.disks[i])
	disk.SetHook(m.newHook(i, clock))
	c.FS = disk
	if m.hasArray && i == 0 {
		m.closeArray()
		c.NoWAL = true
		m.array, c.Err = array.Open(array.Config{
			FS: disk, Unit: 512, QuarantineDir: blockstore.QuarantineDir,
			Members: []array.Member{{Dir: "/m0"}, {Dir: "/m1"}, {Dir: "/m2"}},
		})
		if c.Err == nil {
			m.array.EnableTails()
			c.FS = m.array
		}
	}
	return c
}

func (m *machine) closeArray() {
	if m.array != nil {
		if m.array.Close() != nil || m.hasFault(crash) {
			m.isGone = false // an array keeps its unsynced changes in the process
		}
		m.array = nil
	}
}

// start starts the process.
func (m *machine) start() (err error) {
	cfg := blockstore.Config{
		FS: vfs.NewMem(), FailedVolumesTolerated: -1,
		Cluster: dfs.ClusterInfo{ClusterID: "CID-1", PoolID: "BP-1"},
	}
	for i := range m.disks {
		m.isConfigured[i] = m.faults[i] != absent && m.faults[i] != empty
		if m.faults[i] != absent {
			cfg.Volumes = append(cfg.Volumes, m.mount(i))
		}
	}
	m.store, err = blockstore.Open(cfg)
	if err == nil && m.hasWAL {
		m.store.EnableWAL(0)
	}
	return err
}

// stop shuts the process down.
func (m *machine) stop() {
	if m.store != nil {
		_ = m.closeWriter() // both fail if a disk does
		_ = m.store.Close()
		m.store = nil
	}
	synctest.Wait()
	m.closeArray()
}

// kill ends the process without any further I/O. The disks keep their unsynced changes.
func (m *machine) kill() {
	m.setFault(0, crash)
	synctest.Wait()
	m.stop()
	m.hasCrashed = false
}

// cutPower leaves a disk with the chosen ones of its unsynced changes.
func (m *machine) cutPower(disk int, c vfs.Choice) {
	m.disks[disk] = m.disks[disk].CrashClone(c)
	m.forgetUnsynced()
}

// isInService reports whether the store uses a disk.
func (m *machine) isInService(disk int) bool {
	return m.store.Scrubber(m.storages[disk]) != nil // unlike Volumes, it does no I/O
}

// repairDisk ends a disk's fault. The store must not be using a failed one.
func (m *machine) repairDisk(disk int) {
	if m.faults[disk] == failed {
		m.cutPower(disk, vfs.Choice{})
	}
	m.setFault(disk, healthy)
}

// returnVolume repairs a disk, and puts its volume back into the running store.
func (m *machine) returnVolume(disk int) error {
	switch m.faults[disk] {
	case failed:
		m.store.CheckVolume(volumeName(disk))
	case empty:
		if err := m.store.RemoveVolume(volumeName(disk)); err != nil {
			return err
		}
	}
	synctest.Wait()
	m.repairDisk(disk)
	if m.isInService(disk) {
		return nil
	}
	c := m.mount(disk)
	if c.Err != nil {
		return c.Err
	}
	if err := m.store.AddVolume(c); err != nil {
		return err
	}
	m.isConfigured[disk] = true
	return nil
}
