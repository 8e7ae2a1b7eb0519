package shortcircuit

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// The layout of a segment is that of ShortCircuitShm in HDFS. Each slot starts with a 64-bit word
// in the machine's byte order. Its other bits are for centralized caching, and stay zero.
const (
	slotSize    = 64
	slotCount   = 128
	segmentSize = slotSize * slotCount
	validBit    = uint64(1) << 63
)

// segmentName identifies segments in tools such as lsof.
const segmentName = "redoubt-shm"

// Registry tracks which slots refer to which replicas, like ShortCircuitRegistry in HDFS. It is
// safe for concurrent use. Its errors about slots have Hadoop's texts.
type Registry struct {
	createFile func() (*os.File, error) // returns a nameless file for a segment

	// mu guards the maps, and the fields and memory of all segments.
	mu       sync.Mutex
	segments map[datatransfer.ShmID]*Segment
	byBlock  map[dfs.BlockID]map[slot]struct{}
}

// Segment is memory that the DataNode shares with one client.
type Segment struct {
	ID datatransfer.ShmID

	conn      *net.UnixConn
	onUse     func(slots int)
	memory    []byte
	faulted   bool                  // the client has truncated the file behind memory
	blocks    map[int32]dfs.BlockID // by the index of the registered slot
	abandoned [slotCount]bool       // see Registry.Abandon
}

type slot struct {
	segment *Segment
	index   int32
}

// NewRegistry returns a registry whose segments are sealed memory files. If the system has none, it
// creates segments in the first usable directory of dirs.
func NewRegistry(dirs []string) (*Registry, error) {
	if r, err := tryNewRegistry(createSealedFile); err == nil {
		return r, nil
	}
	return newRegistryInDirs(dirs)
}

func newRegistryInDirs(dirs []string) (*Registry, error) {
	errs := []error{errors.New("no directory can hold shared memory")}
	for _, dir := range dirs {
		r, err := tryNewRegistry(func() (*os.File, error) { return createUnlinkedFile(dir) })
		if err == nil {
			return r, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// tryNewRegistry fails unless it can create a segment with createFile.
func tryNewRegistry(createFile func() (*os.File, error)) (*Registry, error) {
	r := &Registry{
		createFile: createFile,
		segments:   map[datatransfer.ShmID]*Segment{},
		byBlock:    map[dfs.BlockID]map[slot]struct{}{},
	}

	segment, file, err := r.CreateSegment(nil, func(int) {})
	if err != nil {
		return nil, err
	}
	r.RemoveSegment(segment)
	return r, file.Close()
}

func createUnlinkedFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, segmentName)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// CreateSegment returns a new segment for the client on conn, and its unlinked file. The caller
// must close the file, and call RemoveSegment when conn has closed.
//
// onUse is called with the number of registered slots whenever it changes. It runs under the
// registry's lock, so it must not block.
func (r *Registry) CreateSegment(conn *net.UnixConn, onUse func(int)) (*Segment, *os.File, error) {
	file, err := r.createFile()
	if err != nil {
		return nil, nil, err
	}

	segment := &Segment{conn: conn, onUse: onUse, blocks: map[int32]dfs.BlockID{}}
	// In a sparse file, a full file system would cause SIGBUS in the client.
	_, err = file.WriteAt(make([]byte, segmentSize), 0)
	if err == nil {
		segment.memory, err = mapSegment(file)
	}
	if err == nil {
		err = binary.Read(rand.Reader, binary.BigEndian, &segment.ID)
	}
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.segments[segment.ID] = segment
	return segment, file, nil
}

// RemoveSegment releases a segment's slots and unmaps it.
func (r *Registry) RemoveSegment(s *Segment) {
	r.mu.Lock()
	delete(r.segments, s.ID)
	for index := range s.blocks {
		r.releaseLocked(slot{s, index})
	}
	r.mu.Unlock()

	_ = unmapSegment(s.memory) // fails only for memory that is not mapped
}

// Register makes a free slot, which the client has marked as valid, refer to a block's replica.
func (r *Registry) Register(id datatransfer.SlotID, block dfs.BlockID) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	s, err := r.findSlotLocked(id)
	if err != nil {
		return err
	}
	if s.isRegistered() {
		return fmt.Errorf("RegisteredShm(%v): slot %d is already in use.", id.Shm, id.Index)
	}
	if s.clearBits(0)&validBit == 0 {
		return fmt.Errorf("RegisteredShm(%v): slot %d is not marked as valid.", id.Shm, id.Index)
	}

	s.segment.blocks[s.index] = block
	s.segment.onUse(len(s.segment.blocks))
	s.segment.abandoned[s.index] = false
	if r.byBlock[block] == nil {
		r.byBlock[block] = map[slot]struct{}{}
	}
	r.byBlock[block][s] = struct{}{}
	return nil
}

// Release invalidates and frees a registered slot.
func (r *Registry) Release(id datatransfer.SlotID) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	s, err := r.findSlotLocked(id)
	if err != nil {
		return err
	}
	if !s.isRegistered() {
		return fmt.Errorf("RegisteredShm(%v): slot %d does not exist.", id.Shm, id.Index)
	}

	r.releaseLocked(s)
	return nil
}

// Abandon releases the slot, if any, of a request that failed. Hadoop's client never reuses the
// slot of a refused request, and would accumulate segments. Abandon therefore ends the connection
// of a segment that has only abandoned slots.
func (r *Registry) Abandon(id *datatransfer.SlotID) {
	if id == nil {
		return
	}

	r.mu.Lock()
	s, err := r.findSlotLocked(*id)
	isUsedUp := false
	if err == nil && s.isRegistered() {
		r.releaseLocked(s)
		s.segment.abandoned[s.index] = true
		isUsedUp = !slices.Contains(s.segment.abandoned[:], false)
	}
	r.mu.Unlock()

	if isUsedUp {
		_ = s.segment.conn.CloseRead() // wakes the owner, unless it has closed the connection
	}
}

// Revoke invalidates a block's slots, so that clients start no further reads with the descriptors
// that they have. The slots stay registered until the reads in progress have ended.
func (r *Registry) Revoke(block dfs.BlockID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.byBlock[block] {
		s.clearBits(validBit)
	}
}

// HasReaders reports whether a slot, valid or not, is registered for the block.
func (r *Registry) HasReaders(block dfs.BlockID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.byBlock[block]) > 0
}

func (r *Registry) findSlotLocked(id datatransfer.SlotID) (slot, error) {
	s := slot{r.segments[id.Shm], id.Index}
	if s.segment == nil {
		return s, fmt.Errorf("there is no shared memory segment registered with shmId %v", id.Shm)
	}
	if s.index < 0 || s.index >= slotCount {
		return s, fmt.Errorf("RegisteredShm(%v): invalid slot index %d", id.Shm, id.Index)
	}
	return s, nil
}

func (r *Registry) releaseLocked(s slot) {
	s.clearBits(validBit)

	block := s.segment.blocks[s.index]
	delete(s.segment.blocks, s.index)
	s.segment.onUse(len(s.segment.blocks))

	delete(r.byBlock[block], s)
	if len(r.byBlock[block]) == 0 {
		delete(r.byBlock, block)
	}
}

func (s slot) isRegistered() bool {
	_, ok := s.segment.blocks[s.index]
	return ok
}

// clearBits atomically clears bits of the slot's word, and returns its previous value.
//
// It is the only access to shared memory. If a client truncates an unsealed segment, it raises
// SIGBUS; all slots of the segment then read as zero. Using pwrite instead would let a client block
// the DataNode, by holding the file's inode lock.
func (s slot) clearBits(bits uint64) (old uint64) {
	if s.segment.faulted {
		return 0
	}

	word := (*atomic.Uint64)(unsafe.Pointer(&s.segment.memory[s.index*slotSize]))
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { s.segment.faulted = recover() != nil }()
	return word.And(^bits)
}
