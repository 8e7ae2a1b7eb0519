package array

import (
	"maps"
	"slices"
)

// checkpointView is a flat copy of the directory tree. Making it takes a fraction of the time of
// encoding it, so readers, which need Array.mu to open a file, wait only for the copy. It shares
// the tree's names, tails and slot maps, all of which are immutable.
type checkpointView struct {
	entries []checkpointEntry // a directory precedes its contents
	nextID  uint64
}

// checkpointEntry is a directory, or a hard link to a file as of the file's last commit.
type checkpointEntry struct {
	dir, name string
	mod       int64

	fileID        uint64 // 0 for a directory
	hasOtherLinks bool
	stripedSize   int64
	tail          string
	slotMap       map[int64]int64
}

// newCheckpointView copies the tree. The view stays valid when the tree changes.
func (t *dirTree) newCheckpointView() *checkpointView {
	const roomForDirs = 2048 // a DataNode has about 1,060
	view := &checkpointView{
		entries: make([]checkpointEntry, 0, len(t.files)+min(len(t.files), roomForDirs)),
		nextID:  t.nextID,
	}
	view.addContents(t.root, "")
	return view
}

// addContents adds everything below a directory. Unlike dirTree.walk, it builds no paths of files.
func (v *checkpointView) addContents(dir *dirent, dirPath string) {
	for name, child := range dir.children {
		if child.isDir() {
			v.entries = append(v.entries, checkpointEntry{dir: dirPath, name: name, mod: child.mod})
			v.addContents(child, dirPath+"/"+name)
			continue
		}

		file := child.file
		v.entries = append(v.entries, checkpointEntry{
			dir:           dirPath,
			name:          name,
			mod:           file.mod.Load(),
			fileID:        file.id,
			hasOtherLinks: file.links > 1,
			stripedSize:   file.loggedSize,
			tail:          file.loggedTail,
			slotMap:       file.slotMap,
		})
	}
}

// encode returns the batches that re-create the tree. Every metadata log file starts with such a
// checkpoint.
func (v *checkpointView) encode(arrayID uuid, seq, gen uint64) []byte {
	out := make([]byte, batchHeaderSize, v.estimateEncodedSize())
	batchStart := 0
	v.emitRecords(func(record logRecord) {
		out = record.appendTo(out)
		if len(out)-batchStart > checkpointBatchSize {
			writeLogBatchHeader(out[batchStart:], arrayID, seq, gen, batchCheckpointPart)
			batchStart = len(out)
			out = append(out, make([]byte, batchHeaderSize)...)
		}
	})
	writeLogBatchHeader(out[batchStart:], arrayID, seq, gen, batchCheckpointEnd)
	return out
}

// estimateEncodedSize returns a size in bytes that the checkpoint rarely exceeds.
func (v *checkpointView) estimateEncodedSize() int {
	const numbersPerEntry = 64 // the bytes of the IDs, sizes and times in a file's records
	size := batchHeaderSize + numbersPerEntry
	for i := range v.entries {
		entry := &v.entries[i]
		size += len(entry.dir) + len(entry.name) + len(entry.tail) + numbersPerEntry
	}
	return size
}

// emitRecords emits the checkpoint's records, in an order in which they can be applied.
func (v *checkpointView) emitRecords(emit func(logRecord)) {
	// The first path of each file creates it, and later paths become hard links.
	firstPaths := map[uint64]string{}
	for i := range v.entries {
		entry := &v.entries[i]
		name := entry.dir + "/" + entry.name

		switch firstPath := firstPaths[entry.fileID]; {
		case entry.fileID == 0:
			emit(logRecord{kind: recMkdir, path: name, time: entry.mod})
		case firstPath != "":
			emit(logRecord{kind: recLink, path: firstPath, to: name, time: entry.mod})
		default:
			if entry.hasOtherLinks {
				firstPaths[entry.fileID] = name
			}
			emit(logRecord{kind: recCreate, path: name, id: entry.fileID, time: entry.mod})
			entry.emitContents(emit)
		}
	}

	emit(logRecord{kind: recNextID, id: v.nextID})
}

// emitContents emits the records of a file's striped part and tail, where it has them.
func (e *checkpointEntry) emitContents(emit func(logRecord)) {
	if e.stripedSize > 0 || len(e.slotMap) > 0 {
		record := logRecord{kind: recFileSync, id: e.fileID, size: e.stripedSize, time: e.mod}
		if len(e.slotMap) > 0 { // sorting allocates even for an empty map
			for _, stripe := range slices.Sorted(maps.Keys(e.slotMap)) {
				record.moves = append(record.moves, stripe, e.slotMap[stripe])
			}
		}
		emit(record)
	}

	if e.tail != "" {
		emit(logRecord{
			kind:   recTail,
			id:     e.fileID,
			size:   e.stripedSize,
			time:   e.mod,
			offset: e.stripedSize,
			data:   []byte(e.tail),
		})
	}
}
