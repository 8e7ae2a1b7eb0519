package array

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// dirTree is the array's directory tree, which the metadata log makes durable. Every change is a
// logRecord and goes through applyRecord, both live and during replay.
//
// A million files take about 200 MB. Unlike the NameNode's tree, it uses plain Go strings and maps,
// because a DataNode has only two files per block and rarely lists directories.
type dirTree struct {
	root   *dirent
	files  map[uint64]*inode
	nextID uint64

	// These describe the logged tails; see setLoggedTail.
	tailBytes int64           // their total size
	tailCost  int64           // the part of the budget that they take
	drainable map[uint64]bool // the IDs of the files whose tails have a cost
}

// dirent is a node of the directory tree: a directory, or a hard link to a file.
type dirent struct {
	file     *inode
	children map[string]*dirent // a directory's entries; allocated lazily
	mod      int64              // a directory's modification time in Unix nanoseconds
}

func (d *dirent) isDir() bool { return d.file == nil }

// inode is a file. It exists as long as it has a link or is open.
type inode struct {
	id uint64
	// size and mod are the file's length in bytes and its modification time in Unix nanoseconds.
	// Every write updates them.
	size atomic.Int64
	mod  atomic.Int64
	// loggedSize, loggedTail and slotMap describe the file as of its last commit: the length of its
	// striped part, the bytes that follow it, and where its rewritten stripes are stored. Writing
	// them requires both Array.mu and fileState.io; reading requires either.
	loggedSize int64
	loggedTail string
	slotMap    map[int64]int64 // locations of the stripes rewritten by copy-on-write; immutable
	links      int32           // number of hard links to the file
	// refs counts open handles and other users of the file (a rebuild, Verify, Close). The file's
	// data is not deleted from disk while refs is positive.
	refs  int32
	state *fileState // write state; nil unless the file is open or has unsynced changes
	// isQuarantined reports whether the file is in Config.QuarantineDir. It is guarded by Array.mu.
	isQuarantined bool
}

type recordKind uint64

const (
	recMkdir    recordKind = 1 // create a directory; fields: path, time
	recCreate   recordKind = 2 // create a file; fields: path, ID, time
	recRemove   recordKind = 3 // remove an entry; fields: path, time
	recRename   recordKind = 4 // rename an entry; fields: old path, new path, time
	recLink     recordKind = 5 // add a hard link; fields: old path, new path, time
	recFileSync recordKind = 6 // file sync; fields: ID, size, time, locations of moved stripes
	recNextID   recordKind = 7 // set the next file ID to allocate; ends a checkpoint of the tree
	recTail     recordKind = 8 // commit of a tail; fields: ID, striped size, time, offset, data
)

// logRecord is one change to the directory tree, as stored in the metadata log.
type logRecord struct {
	kind  recordKind
	path  string
	to    string
	id    uint64
	size  int64
	time  int64
	moves []int64 // pairs of stripe number and new location, for rewritten stripes

	offset int64  // where data begins in the file
	data   []byte // the new end of the file
}

// homeSlot is a special slot number. It means that a stripe is stored at its normal offset, rather
// than in a slot of the file's copy-on-write area.
const homeSlot = -1

func newDirTree() *dirTree {
	return &dirTree{root: &dirent{}, files: map[uint64]*inode{}, nextID: 1, drainable: map[uint64]bool{}}
}

// fields returns pointers to the fields that the record's kind stores, or nil for an unknown kind.
func (r *logRecord) fields() []any {
	switch r.kind {
	case recMkdir, recRemove:
		return []any{&r.kind, &r.path, &r.time}
	case recCreate:
		return []any{&r.kind, &r.path, &r.id, &r.time}
	case recRename, recLink:
		return []any{&r.kind, &r.path, &r.to, &r.time}
	case recFileSync:
		return []any{&r.kind, &r.id, &r.size, &r.time, &r.moves}
	case recNextID:
		return []any{&r.kind, &r.id}
	case recTail:
		return []any{&r.kind, &r.id, &r.size, &r.time, &r.offset, &r.data}
	}
	return nil
}

// appendTo appends the record as a msgpack array of its fields. It does without the library's
// reflection, because writers wait while a checkpoint encodes two records for each file.
func (r *logRecord) appendTo(b []byte) []byte {
	begin := func(fields int) []byte {
		return appendUint(appendArrayHeader(b, 1+fields), uint64(r.kind))
	}

	switch r.kind {
	case recMkdir, recRemove:
		b = appendString(begin(2), r.path)
		b = appendUint(b, uint64(r.time))
	case recCreate:
		b = appendString(begin(3), r.path)
		b = appendUint(b, r.id)
		b = appendUint(b, uint64(r.time))
	case recRename, recLink:
		b = appendString(begin(3), r.path)
		b = appendString(b, r.to)
		b = appendUint(b, uint64(r.time))
	case recFileSync:
		b = appendUint(begin(4), r.id)
		b = appendUint(b, uint64(r.size))
		b = appendUint(b, uint64(r.time))
		b = appendArrayHeader(b, len(r.moves))
		for i := 0; i < len(r.moves); i += 2 {
			b = appendUint(b, uint64(r.moves[i]))
			b = appendUint(b, uint64(r.moves[i+1]-homeSlot)) // see addToSlots
		}
	case recNextID:
		b = appendUint(begin(1), r.id)
	case recTail:
		b = appendUint(begin(5), r.id)
		b = appendUint(b, uint64(r.size))
		b = appendUint(b, uint64(r.time))
		b = appendUint(b, uint64(r.offset))
		b = appendBytes(b, r.data)
	}
	return b
}

// addToSlots converts the slots in moves to or from the log's numbering, in which homeSlot is 0.
func (r *logRecord) addToSlots(n int64) {
	for i := 1; i < len(r.moves); i += 2 {
		r.moves[i] += n
	}
}

// decodeRecord decodes the record at the start of b, and returns the rest of b.
func decodeRecord(b []byte) (record logRecord, rest []byte, err error) {
	elements, rest, err := splitArray(b)
	if err != nil || len(elements) == 0 {
		return record, nil, errDecode
	}

	// The kind comes first, and determines the other fields.
	if decodeElements(elements[:1], &record.kind) != nil ||
		decodeElements(elements, record.fields()...) != nil {
		return record, nil, errDecode
	}

	isInvalid := func(n int64) bool { return n < 0 || n > 1<<62 }
	hasInvalidMoves := len(record.moves)%2 != 0 || slices.ContainsFunc(record.moves, isInvalid)
	if isInvalid(record.size) || isInvalid(record.time) || isInvalid(record.offset) || hasInvalidMoves {
		return record, nil, errDecode
	}

	record.addToSlots(homeSlot)
	return record, rest, nil
}

// applyRecord applies a log record atomically. It returns the file that was unlinked, if any.
func (t *dirTree) applyRecord(r *logRecord) (unlinked *inode, err error) {
	switch r.kind {
	case recMkdir:
		return nil, t.applyMkdir(r)
	case recCreate:
		return nil, t.applyCreate(r)
	case recRemove:
		return t.applyRemove(r)
	case recRename:
		return t.applyRename(r)
	case recLink:
		return nil, t.applyLink(r)
	case recFileSync:
		return nil, t.applyFileSyncRecord(r)
	case recTail:
		return nil, t.applyTailRecord(r)
	case recNextID:
		t.nextID = max(t.nextID, r.id)
		return nil, nil
	}
	return nil, syscall.EINVAL
}

func splitPath(name string) []string {
	name = strings.Trim(path.Clean("/"+name), "/")
	if name == "" {
		return nil
	}
	return strings.Split(name, "/")
}

func (t *dirTree) lookup(name string) (*dirent, error) {
	entry := t.root
	for _, part := range splitPath(name) {
		if !entry.isDir() {
			return nil, syscall.ENOTDIR
		}
		entry = entry.children[part]
		if entry == nil {
			return nil, fs.ErrNotExist
		}
	}
	return entry, nil
}

// lookupParent returns the parent directory and the last component of name.
func (t *dirTree) lookupParent(name string) (*dirent, string, error) {
	parts := splitPath(name)
	if len(parts) == 0 {
		return nil, "", syscall.EBUSY
	}

	dir, err := t.lookup(strings.Join(parts[:len(parts)-1], "/"))
	if err != nil {
		return nil, "", err
	}
	if !dir.isDir() {
		return nil, "", syscall.ENOTDIR
	}
	return dir, parts[len(parts)-1], nil
}

func (d *dirent) setChild(name string, child *dirent, now int64) {
	if d.children == nil {
		d.children = map[string]*dirent{}
	}
	d.children[strings.Clone(name)] = child // name would keep its whole path in memory
	d.mod = now
}

func (t *dirTree) applyMkdir(r *logRecord) error {
	dir, name, err := t.lookupParent(r.path)
	if err != nil {
		return err
	}
	if dir.children[name] != nil {
		return fs.ErrExist
	}
	dir.setChild(name, &dirent{mod: r.time}, r.time)
	return nil
}

func (t *dirTree) applyCreate(r *logRecord) error {
	dir, name, err := t.lookupParent(r.path)
	if err != nil {
		return err
	}
	if dir.children[name] != nil || t.files[r.id] != nil || r.id == 0 {
		return fs.ErrExist
	}

	file := &inode{id: r.id, links: 1}
	file.mod.Store(r.time)
	t.files[r.id] = file
	t.nextID = max(t.nextID, r.id+1)
	dir.setChild(name, &dirent{file: file}, r.time)
	return nil
}

func (t *dirTree) applyRemove(r *logRecord) (*inode, error) {
	dir, name, err := t.lookupParent(r.path)
	if err != nil {
		return nil, err
	}

	entry := dir.children[name]
	switch {
	case entry == nil:
		return nil, fs.ErrNotExist
	case entry.isDir() && len(entry.children) > 0:
		return nil, syscall.ENOTEMPTY
	}

	delete(dir.children, name)
	dir.mod = r.time
	return t.unlink(entry), nil
}

// unlink drops one link to a file and removes the file from the tree if it was the last.
func (t *dirTree) unlink(entry *dirent) *inode {
	if entry.isDir() {
		return nil
	}
	entry.file.links--
	if entry.file.links == 0 {
		delete(t.files, entry.file.id)
		t.forgetLoggedTail(entry.file)
	}
	return entry.file
}

// applyRename applies a rename, with the errors of rename(2). It returns the overwritten file, if
// any, whose stripe units may be deleted only once the rename is durable.
func (t *dirTree) applyRename(r *logRecord) (unlinked *inode, err error) {
	fromDir, fromName, err := t.lookupParent(r.path)
	if err != nil {
		return nil, err
	}
	toDir, toName, err := t.lookupParent(r.to)
	if err != nil {
		return nil, err
	}

	source, target := fromDir.children[fromName], toDir.children[toName]
	switch {
	case source == nil:
		return nil, fs.ErrNotExist
	case source == target || (target != nil && !source.isDir() && source.file == target.file):
		return nil, nil
	case target != nil && target.isDir() && !source.isDir():
		return nil, syscall.EISDIR
	case target != nil && !target.isDir() && source.isDir():
		return nil, syscall.ENOTDIR
	case target != nil && target.isDir() && len(target.children) > 0:
		return nil, syscall.ENOTEMPTY
	case source.isDir() && strings.HasPrefix(path.Clean("/"+r.to)+"/", path.Clean("/"+r.path)+"/"):
		return nil, syscall.EINVAL
	}

	if target != nil {
		unlinked = t.unlink(target)
	}
	delete(fromDir.children, fromName)
	fromDir.mod = r.time
	toDir.setChild(toName, source, r.time)
	return unlinked, nil
}

func (t *dirTree) applyLink(r *logRecord) error {
	source, err := t.lookup(r.path)
	if err != nil {
		return err
	}
	if source.isDir() {
		return syscall.EPERM
	}

	dir, name, err := t.lookupParent(r.to)
	if err != nil {
		return err
	}
	if dir.children[name] != nil {
		return fs.ErrExist
	}

	source.file.links++
	dir.setChild(name, &dirent{file: source.file}, r.time)
	return nil
}

// applyFileSyncRecord records a file's durable size and stripe locations. It ignores a file that is
// no longer in the tree, because a file can be deleted while its last sync is still running.
func (t *dirTree) applyFileSyncRecord(r *logRecord) error {
	file := t.files[r.id]
	if file == nil {
		return nil
	}

	file.loggedSize = r.size
	t.setLoggedTail(file, "")
	if len(r.moves) > 0 {
		file.slotMap = applyStripeRelocations(file.slotMap, r.moves)
	}

	file.mod.Store(r.time)
	if file.state == nil {
		file.size.Store(r.size)
	}
	return nil
}

// applyStripeRelocations returns a copy of slotMap updated with moves, a flat list of pairs: stripe
// number, new slot. A slot is a position in the file's copy-on-write area. Copying the map is
// cheap, because most stripes are never rewritten.
func applyStripeRelocations(slotMap map[int64]int64, moves []int64) map[int64]int64 {
	updated := maps.Clone(slotMap)
	if updated == nil {
		updated = map[int64]int64{}
	}

	for i := 0; i < len(moves); i += 2 {
		if moves[i+1] == homeSlot {
			delete(updated, moves[i])
		} else {
			updated[moves[i]] = moves[i+1]
		}
	}

	if len(updated) == 0 {
		return nil
	}
	return updated
}

func (t *dirTree) walk(dir *dirent, prefix string, visit func(name string, e *dirent)) {
	for name, e := range dir.children {
		full := prefix + "/" + name
		visit(full, e)
		if e.isDir() {
			t.walk(e, full, visit)
		}
	}
}

// advanceModTime records a change of the file. Each change gets another time, even if the clock is
// coarse, because isOldUnitCurrent tells versions apart by it. The caller must hold fileState.io.
func (n *inode) advanceModTime() { n.mod.Store(max(nowNanos(), n.mod.Load()+1)) }

func nowNanos() int64 { return time.Now().UnixNano() }
