package simulate

import (
	"encoding/binary"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"redoubt/blockstore/array"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// An array chooses by itself whether a write goes to its metadata log or to stripes, and no client
// can tell. To show that the plans reach both, the runner decodes what the arrays write to their
// logs; see docs/contributing/formats/array.md.

// tailEvent is something that an array does with the tails of files.
type tailEvent string

const (
	tailLogged       tailEvent = "tail logged"
	tailDrained      tailEvent = "tail drained"
	tailRefused      tailEvent = "no room for a tail"
	tailCheckpointed tailEvent = "checkpoint with tails"
	tailReloaded     tailEvent = "start with tails"
	tailRecovered    tailEvent = "start with tails after a crash"
)

var tailEvents = []tailEvent{
	tailLogged, tailDrained, tailRefused, tailCheckpointed, tailReloaded, tailRecovered,
}

// arrayCondition is the situation of an array during a tailEvent.
type arrayCondition string

const (
	arrayHealthy    arrayCondition = "healthy"
	arrayDegraded   arrayCondition = "failed disk"
	arrayRebuilding arrayCondition = "rebuilding"
	arrayUpgraded   arrayCondition = "upgraded" // it was created at a feature level without tails
)

var arrayConditions = []arrayCondition{arrayHealthy, arrayDegraded, arrayRebuilding, arrayUpgraded}

// These describe the format of the log.
const (
	arrayBatchHeader = 32

	arrayRecordCreate = 2
	arrayRecordCommit = 6
	arrayRecordTail   = 8
)

// arrayLogWatcher finds the tailEvents in the writes to the disks. It is safe for concurrent use.
type arrayLogWatcher struct {
	onEvent func(*Disk, tailEvent)

	mu   sync.Mutex
	logs map[*Node]*arrayLog
}

// arrayLog is what an arrayLogWatcher remembers of one array.
type arrayLog struct {
	lastHeader string // of the latest batch, which every disk gets
	hasCrashed bool   // the process has crashed since the latest batch
	isStarting bool   // the process has started since the latest batch
	hasTails   bool   // the array has logged a tail, so its feature level allows them

	tailTimes map[uint64]uint64 // by file ID, the modification time in the latest tail record
	isNewFile map[uint64]bool   // the files that have never been committed to stripes
}

func newArrayLogWatcher(onEvent func(*Disk, tailEvent)) *arrayLogWatcher {
	return &arrayLogWatcher{onEvent: onEvent, logs: map[*Node]*arrayLog{}}
}

// lookUpLogLocked returns the state of n's array, which it creates if necessary.
func (w *arrayLogWatcher) lookUpLogLocked(n *Node) *arrayLog {
	if w.logs[n] == nil {
		w.logs[n] = &arrayLog{tailTimes: map[uint64]uint64{}, isNewFile: map[uint64]bool{}}
	}
	return w.logs[n]
}

func (w *arrayLogWatcher) recordCrash(n *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lookUpLogLocked(n).hasCrashed = true
}

func (w *arrayLogWatcher) recordStart(n *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lookUpLogLocked(n).isStarting = true
}

// inspectWrite reports the events in a disk operation that has written a new batch to a log.
func (w *arrayLogWatcher) inspectWrite(d *Disk, op faultfs.Op, err error) {
	isLogWrite := op.Kind == faultfs.Write && strings.Contains(op.Name, "/meta/log.")
	if !isLogWrite || err != nil {
		return
	}
	if batch := readArrayBatch(d, op); batch != nil {
		for _, event := range w.findEvents(d.Node, batch, op.Off == 0) {
			w.onEvent(d, event)
		}
	}
}

// readArrayBatch returns the batch that op has written, or nil if it has written padding or a fault
// has diverted it.
func readArrayBatch(d *Disk, op faultfs.Op) []byte {
	f, err := d.Current().Open(op.Name)
	if err != nil {
		return nil
	}
	defer f.Close()

	batch := make([]byte, op.Len)
	if _, err := f.ReadAt(batch, op.Off); err != nil || len(batch) < arrayBatchHeader {
		return nil
	}
	hasLength := int(binary.BigEndian.Uint32(batch[4:])) == len(batch)-arrayBatchHeader
	if string(batch[:4]) != "RLOG" || !hasLength {
		return nil
	}
	return batch
}

func (w *arrayLogWatcher) findEvents(n *Node, batch []byte, isCheckpoint bool) []tailEvent {
	w.mu.Lock()
	defer w.mu.Unlock()
	log := w.lookUpLogLocked(n)
	header := string(batch[:arrayBatchHeader])
	if header == log.lastHeader {
		return nil
	}
	isStarting, hasCrashed := log.isStarting, log.hasCrashed
	log.lastHeader, log.isStarting, log.hasCrashed = header, false, false

	records := decodeArrayRecords(batch[arrayBatchHeader:])
	isTail := func(r []uint64) bool { return r[0] == arrayRecordTail }
	switch {
	case !isCheckpoint:
		return log.findFlushEvents(records)
	case !slices.ContainsFunc(records, isTail):
		return nil
	case !isStarting:
		return []tailEvent{tailCheckpointed}
	case hasCrashed: // every start writes a checkpoint of what it has replayed
		return []tailEvent{tailRecovered}
	}
	return []tailEvent{tailReloaded}
}

func (l *arrayLog) findFlushEvents(records [][]uint64) (events []tailEvent) {
	for _, r := range records {
		switch r[0] {
		case arrayRecordCreate:
			l.isNewFile[r[2]] = true
		case arrayRecordTail:
			id, modTime := r[1], r[3]
			l.tailTimes[id], l.hasTails = modTime, true
			events = append(events, tailLogged)
		case arrayRecordCommit:
			id, size, modTime := r[1], r[2], r[3]
			fitsInTail := l.hasTails && l.isNewFile[id] && size <= ArrayUnit
			switch {
			case l.tailTimes[id] == modTime: // a write would have changed the time
				events = append(events, tailDrained)
			case fitsInTail:
				events = append(events, tailRefused)
			}
			delete(l.isNewFile, id)
		}
	}
	return events
}

// decodeArrayRecords returns the fields of each record, with 0 for those that are not numbers.
func decodeArrayRecords(b []byte) (records [][]uint64) {
	decoder := codec.NewDecoderBytes(b, &codec.MsgpackHandle{})
	for {
		var fields []any
		if decoder.Decode(&fields) != nil {
			return records
		}

		numbers := make([]uint64, len(fields))
		for i, field := range fields {
			numbers[i] = toUnsigned(field)
		}
		records = append(records, numbers)
	}
}

// toUnsigned returns the value of a decoded msgpack integer, or 0 for any other type.
func toUnsigned(field any) uint64 {
	switch number := field.(type) {
	case int64:
		return uint64(number)
	case uint64:
		return number
	}
	return 0
}

// readArrayCondition returns the condition of an array according to the superblock on d.
func readArrayCondition(d *Disk) arrayCondition {
	const magicAndVersion, stateField = 8, 2
	var superblock struct { // the codec fills the fields from an array, in order
		ArrayID, DiskID         string
		DiskIndex, Unit, Events uint64
		Disks                   [][]any
	}
	b, err := vfs.ReadFile(d.Current(), path.Join(d.Dir, "array"), 1<<20)
	if err != nil || len(b) < magicAndVersion ||
		codec.NewDecoderBytes(b[magicAndVersion:], &codec.MsgpackHandle{}).Decode(&superblock) != nil {
		return arrayRebuilding // a disk that joins gets its log before its superblock
	}

	for _, entry := range superblock.Disks {
		switch array.State(toUnsigned(entry[stateField])) {
		case array.Failed:
			return arrayDegraded
		case array.Rebuilding:
			return arrayRebuilding
		}
	}
	return arrayHealthy
}
