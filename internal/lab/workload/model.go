package workload

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// verb is the type of a recorded client call, such as create or append.
type verb string

const (
	verbCreate    verb = "create"
	verbOverwrite verb = "overwrite"
	verbAppend    verb = "append"
	verbSync      verb = "write and sync"
	verbClose     verb = "write and close"
	verbAbandon   verb = "abandon" // a writer tries to close the file after a failed write
	verbTruncate  verb = "truncate"
	verbRename    verb = "rename away" // onto the other of the two paths, overwriting it
	verbDelete    verb = "delete"
	verbStat      verb = "stat"
	verbIsClosed  verb = "ask if closed"
	verbRead      verb = "read"
)

// answer classifies the cluster's response to a client call, for the linearizability check.
type answer string

const (
	answerOK       answer = "ok"
	answerNotFound answer = "not found"
	answerExists   answer = "exists"
	answerOpen     answer = "open"
	answerTooShort answer = "too short"
	answerUnknown  answer = "unknown"
)

// call is a client call and its result, as recorded for the linearizability check.
type call struct {
	client int
	verb   verb
	name   int // which of the two shared paths: 0 or 1
	lease  int // number of the lease that the call acquires or uses, from 1
	// data holds all bytes that a new writer will send, or the bytes that a read returned.
	data string
	// length is the requested length for a truncate, the returned file length for a stat or append,
	// and the resulting file length for a sync.
	length int

	answer answer
	// revocable says that a lease may have been revoked or expired by the time the call returned.
	revocable bool
	// isWaived says that lease recovery may have left out the bytes of this sync.
	isWaived bool
	// begin and end are logical times. The checker ignores end if the call's outcome is unknown.
	begin, end int64
}

// recoveryLease is the lease that the NameNode holds while DataNodes truncate a block.
const recoveryLease = -1

// modelFile is the modeled state of one path. The file's content is a prefix of the data field, at
// least minLength bytes long.
type modelFile struct {
	exists    bool
	lease     int // 0 if the file is closed
	data      string
	minLength int
}

// sequentialModel is a sequential file system with two paths, against which linearizability is
// checked.
type sequentialModel struct {
	files [2]modelFile
	// unlinked is a bit set of the leases whose files were deleted. Their writers may still get
	// acknowledgements, because DataNodes learn of a deletion later.
	unlinked uint64
}

// canBeClosed reports whether the file may be closed when call c runs, possibly by a lease
// recovery. Recovery completes at an unknown time, so it is not modeled as a call.
func (f *modelFile) canBeClosed(c *call) bool { return f.lease <= 0 || c.revocable }

// closeAtLength closes the modeled file, or returns false if it cannot have the given length.
func (f *modelFile) closeAtLength(length int) bool {
	if length < f.minLength || length > len(f.data) {
		return false
	}
	*f = modelFile{exists: true, data: f.data[:length], minLength: length}
	return true
}

func (m *sequentialModel) unlink(f *modelFile) {
	if f.lease > 0 {
		m.unlinked |= 1 << f.lease
	}
	*f = modelFile{}
}

// apply updates the model with call c and reports whether c's recorded response is possible. A call
// with an unknown outcome counts as successful; ordering it last covers the case that it failed.
func (m *sequentialModel) apply(c *call) bool {
	f := &m.files[c.name]

	// A refused call changes nothing. The state must only explain the refusal.
	switch c.answer {
	case answerNotFound:
		return !f.exists
	case answerExists:
		return f.exists
	case answerOpen:
		return f.lease != 0
	case answerTooShort:
		return f.exists && f.minLength < c.length
	}

	switch c.verb {
	case verbCreate, verbOverwrite:
		if f.exists && c.verb == verbCreate {
			return false
		}
		m.unlink(f)
		*f = modelFile{exists: true, lease: c.lease, data: c.data}
		return true
	case verbSync, verbClose, verbAbandon:
		return m.applyWrite(c)
	}

	// All other calls need an existing file.
	if !f.exists {
		return false
	}
	switch c.verb {
	case verbRename:
		other := &m.files[1-c.name]
		m.unlink(other)
		*other = *f
		*f = modelFile{}
		return true
	case verbDelete:
		m.unlink(f)
		return true
	case verbStat:
		if f.lease != 0 {
			return true // the NameNode does not know the length of an open file
		}
		return f.closeAtLength(c.length)
	}
	return f.canBeClosed(c) && f.applyToClosedFile(c)
}

// applyToClosedFile applies a call that succeeds only if the file is closed.
func (f *modelFile) applyToClosedFile(c *call) bool {
	f.lease = 0
	switch c.verb {
	case verbAppend:
		if c.answer == answerOK {
			if !f.closeAtLength(c.length) {
				return false
			}
			f.data += c.data
		}
		f.lease = c.lease
	case verbTruncate:
		if c.length > len(f.data) {
			return false
		}
		f.lease = recoveryLease
		f.data = f.data[:c.length]
		f.minLength = c.length
	case verbRead:
		return strings.HasPrefix(f.data, c.data) && f.closeAtLength(len(c.data))
	}
	return true
}

// applyWrite applies a call that needs the writer's lease.
func (m *sequentialModel) applyWrite(c *call) bool {
	for i := range m.files {
		f := &m.files[i]
		if f.lease != c.lease {
			continue
		}

		switch c.verb {
		case verbClose:
			return f.closeAtLength(len(f.data))
		case verbAbandon:
			f.lease = 0 // as after a lease recovery, the next call that sees the length fixes it
		default:
			if !c.isWaived {
				f.minLength = c.length
			}
		}
		return true
	}

	// No file has the lease. A sync may still succeed if its file was deleted.
	return c.verb == verbSync && m.unlinked&(1<<c.lease) != 0
}

var contestModel = porcupine.Model{
	Init: func() any { return sequentialModel{} },
	Step: func(state, input, _ any) (bool, any) {
		c := input.(*call)
		next := state.(sequentialModel)
		if next.apply(c) {
			return true, next
		}
		return c.answer == answerUnknown, state
	},
}

// checkHistory returns a violation unless the given calls are linearizable. There are few calls, so
// the search needs no time limit.
func checkHistory(path string, calls []call) *Violation {
	var history []porcupine.Operation
	for i := range calls {
		c := &calls[i]
		op := porcupine.Operation{ClientId: c.client, Input: c, Call: c.begin, Return: c.end}
		if c.answer == answerUnknown {
			op.Return = math.MaxInt64
		}
		history = append(history, op)
	}
	if porcupine.CheckOperations(contestModel, history) {
		return nil
	}

	var text strings.Builder
	byBegin := func(a, b call) int { return cmp.Compare(a.begin, b.begin) }
	for _, c := range slices.SortedFunc(slices.Values(calls), byBegin) {
		fmt.Fprintf(&text, "\n\t%3d to %3d: client %d: %s %c (lease %d, length %d, %d bytes): %s",
			c.begin, c.end, c.client, c.verb, 'a'+c.name, c.lease, c.length, len(c.data), c.answer)
	}
	return newViolation(NotLinearizable, path, "no order explains these calls:%s", &text)
}
