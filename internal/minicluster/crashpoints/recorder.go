package crashpoints

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
)

// recorder lists a job's operations, and creates a restore point of each new state. It lets one
// operation through at a time, and records it before its client gets a response. Whatever a client
// does after an operation therefore comes later in the history. It is safe for concurrent use.
type recorder struct {
	powerFailure bool

	mu       sync.Mutex
	nameNode *namenode.NameNode // nil unless the job is running
	history  []Operation
	state    fingerprint
	points   map[uint64]int // the number of each crash point, by its fingerprint

	// streamed has the lengths of the blocks whose latest packet was full. A point for each such
	// packet would be too many, but a flush may have ended with it. So these lengths are logged
	// before the next operation, which could rely on that flush.
	streamed map[dfs.BlockID]int64
	// received has the latest packet of each block, whether synced or not.
	received map[dfs.BlockID]packet

	irreversible string // the first change since the setup that a rollback cannot undo
	err          error  // the first failure to record
}

type packet struct {
	end  int64 // offset in the block
	kind datanode.PacketKind
}

func newRecorder(powerFailure bool) *recorder {
	return &recorder{
		powerFailure: powerFailure,
		state:        fingerprint{modTimes: map[dfs.InodeID]int64{}},
		points:       map[uint64]int{},
		streamed:     map[dfs.BlockID]int64{},
		received:     map[dfs.BlockID]packet{},
	}
}

func (r *recorder) start(n *namenode.NameNode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nameNode = n
	r.irreversible = ""
	r.addOperationLocked(Operation{Name: "start"})
}

func (r *recorder) stop() ([]Operation, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordStreamedLocked()
	r.nameNode = nil
	return r.history, r.err
}

func (r *recorder) irreversibleChange() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.irreversible
}

type bypassKey struct{}

// withoutInterception returns a context whose edits the recorder ignores.
func withoutInterception(ctx context.Context) context.Context {
	return context.WithValue(ctx, bypassKey{}, true)
}

// interceptEdit is a namenode.EditInterceptor.
func (r *recorder) interceptEdit(
	ctx context.Context, edit op.Op, commit namenode.CommitFunc,
) (result any, err error) {
	if ctx.Value(bypassKey{}) != nil || isBookkeeping(edit) {
		return commit(ctx, edit)
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.nameNode != nil {
		result, err = r.recordEditLocked(ctx, edit, commit)
	} else {
		result, err = commit(ctx, edit)
	}
	if err == nil {
		r.irreversible = cmp.Or(r.irreversible, describeIrreversibleEdit(edit))
	}
	return result, err
}

func (r *recorder) recordEditLocked(
	ctx context.Context, edit op.Op, commit namenode.CommitFunc,
) (any, error) {
	if u, ok := edit.(*op.UpdateBlocks); ok && u.Action == op.BlockLength && r.powerFailure {
		// Clients also call fsync after an hflush. Only the DataNodes know what is synced.
		return &op.BlockChange{File: u.File, Block: u.Block}, nil
	}
	r.recordStreamedLocked()

	before := r.state.sum
	operation, result, err := r.commitLocked(ctx, edit, commit)

	// Opening and closing a file change no state, but help to read the report.
	kind := edit.Kind()
	isLandmark := kind == op.KindCreate || kind == op.KindAppend || kind == op.KindClose
	if err == nil && len(operation.Paths) > 0 && (r.state.sum != before || isLandmark) {
		r.addOperationLocked(operation)
	}
	return result, err
}

// commitLocked commits an edit, and updates the fingerprint.
func (r *recorder) commitLocked(
	ctx context.Context, edit op.Op, commit namenode.CommitFunc,
) (Operation, any, error) {
	var operation Operation
	r.nameNode.ReadNamespace(func(ns *namespace.State) {
		operation = describeEdit(ns, edit)
		r.state.sum -= r.state.hashPaths(ns, operation.Paths)
	})

	result, err := commit(ctx, edit)
	if set, ok := edit.(*op.SetAttr); ok && err == nil && set.Mask&op.AttrModTime != 0 {
		r.state.modTimes[set.Target] = set.ModTime
	}

	r.nameNode.ReadNamespace(func(ns *namespace.State) {
		r.state.sum += r.state.hashPaths(ns, operation.Paths)
		if file, ok := ns.Inode(operation.file); ok {
			operation.Detail = formatBytes(file.Length)
		}
	})
	return operation, result, err
}

// recordPacket is called before a writer gets the acknowledgement of the packet with which b ends.
func (r *recorder) recordPacket(b dfs.Block, kind datanode.PacketKind) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nameNode == nil || b.ID.IsStriped() { // a block group cannot be flushed
		return
	}

	p := packet{end: b.Length, kind: kind}
	if r.received[b.ID] == p {
		return // on close, Hadoop's client sends a flushed chunk again
	}
	r.received[b.ID] = p

	if kind == datanode.PacketFull {
		if !r.powerFailure {
			r.streamed[b.ID] = b.Length
		}
		return
	}

	if len(r.streamed) == 1 {
		delete(r.streamed, b.ID) // a writer does not interrupt its own stream
	}
	r.recordStreamedLocked()

	survives := !r.powerFailure || kind != datanode.PacketFlushed
	operation, hasGrown := r.growBlockLocked(b, survives)
	switch {
	case !hasGrown:
		return
	case !survives:
		operation.Detail += ", not synced"
	case kind == datanode.PacketSynced:
		operation.Name = "hsync"
	case r.powerFailure:
		operation.Name = "finish block"
	}
	r.addOperationLocked(operation)
}

// recordStreamedLocked logs the lengths in r.streamed. They make one operation, since a state with
// only some of them may never have existed.
func (r *recorder) recordStreamedLocked() {
	all := Operation{Name: "write"}
	for _, id := range slices.Sorted(maps.Keys(r.streamed)) {
		if one, hasGrown := r.growBlockLocked(dfs.Block{ID: id, Length: r.streamed[id]}, true); hasGrown {
			all.Paths = append(all.Paths, one.Paths...)
			all.Detail = one.Detail
		}
	}
	clear(r.streamed)

	if len(all.Paths) > 1 {
		all.Detail = ""
	}
	if len(all.Paths) > 0 {
		r.addOperationLocked(all)
	}
}

// growBlockLocked returns the write that has given b its length, if that is news and the file is
// still open. If the bytes would survive the crash, it logs the length as if by fsync.
func (r *recorder) growBlockLocked(b dfs.Block, survives bool) (operation Operation, hasGrown bool) {
	var last op.BlockInfo
	r.nameNode.ReadNamespace(func(ns *namespace.State) {
		block, _ := ns.Block(b.ID)
		last, _ = ns.LastBlock(block.File)
		operation = Operation{
			Name:   "write",
			Paths:  listPaths(ns, block.File),
			Detail: formatBytes(last.Offset + b.Length),
		}
	})

	isOpen := len(operation.Paths) > 0 && last.ID == b.ID && last.State == protocol.BlockUnderConstruction
	if !isOpen || b.Length <= last.Length {
		return operation, false
	}

	if survives {
		b.GenStamp = last.GenStamp
		r.proposeLocked(&op.UpdateBlocks{File: last.File, Action: op.BlockLength, Block: b})
	}
	return operation, true
}

// addOperationLocked adds the operation that has led to the current state.
func (r *recorder) addOperationLocked(operation Operation) {
	point, isKnown := r.points[r.state.sum]
	if !isKnown {
		point = len(r.points)
		r.points[r.state.sum] = point
		r.proposeLocked(&op.DirSnapshot{
			Action: op.SnapshotCreate,
			Flags:  op.SnapshotPoint,
			Dir:    dfs.RootInodeID,
			Name:   formatPointName(point),
		})
	}

	operation.Point = point
	operation.openFiles = r.listOpenFilesLocked()
	r.history = append(r.history, operation)
}

// maxOpenFiles limits the open files that the report shows for a window.
const maxOpenFiles = 10

func (r *recorder) listOpenFilesLocked() (list []OpenFile) {
	r.nameNode.ReadNamespace(func(ns *namespace.State) {
		for _, f := range ns.ListOpenFiles(0, maxOpenFiles) {
			if path, exists := ns.Path(f.ID); exists {
				last, _ := ns.LastBlock(f.ID)
				unsynced := max(r.received[last.ID].end-last.Length, 0)
				list = append(list, OpenFile{
					Path:     path,
					Length:   last.Offset + last.Length,
					Unsynced: unsynced,
				})
			}
		}
	})
	return list
}

// proposeLocked commits an edit of the recorder's own. If that fails, the job continues, and stop
// returns the error.
func (r *recorder) proposeLocked(o op.Op) {
	op.CommonHeader(o).Time = r.nameNode.NowMillis()
	_, _, err := r.commitLocked(withoutInterception(context.Background()), o, r.nameNode.Propose)
	if err != nil && r.err == nil {
		r.err = fmt.Errorf("cannot record operation %d of the job: %w", len(r.history), err)
	}
}

// formatPointName returns the name of a crash point's restore point.
func formatPointName(point int) string { return "crash-point-" + strconv.Itoa(point) }
