package blockreport

import (
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Kind is the type of a Report.
type Kind uint8

// The kinds of reports, most urgent first.
const (
	None        Kind = iota
	Full             // all replicas
	Incremental      // the replicas that have changed, and the results of commands
	BadBlocks        // suspects
	Parity           // the result of an encoding, a reconstruction or the check of a digest
)

// Report says what a DataNode must send next. It shares no mutable memory with its Session.
type Report struct {
	Kind Kind
	// Request is the number of the NameNode's request that a full report answers, or 0.
	Request      uint64
	Results      []protocol.CommandResult
	Suspects     []Suspect
	ParityResult *protocol.ReconstructionResult

	fullReports  int
	changes      []*change
	failedCopies []protocol.ReplicaEvent
}

// Replica is the present state of a replica. The zero value means that there is none.
type Replica struct {
	protocol.Replica
	Storage string
}

// BuildEvents returns the entries of an incremental report. Call it after drawing the report's
// number, so that a higher number never has an older state.
func (r *Report) BuildEvents(lookup func(dfs.BlockID) Replica) (events []protocol.ReplicaEvent) {
	for _, c := range r.changes {
		events = c.appendEvents(events, lookup(c.id))
	}
	return append(events, r.failedCopies...)
}

// change holds what the present state of a replica cannot show. It is immutable once a Session has
// stored it, so its address tells whether the replica has changed again.
type change struct {
	id dfs.BlockID
	// begun is the start of a write. If the replica is gone, its DataNode must not pass for a
	// member of the pipeline that has never received a byte.
	begun protocol.ReplicaEvent
	// deleted has the last deletion on each volume. It ends the NameNode's record of the old
	// replica, which may be marked as corrupt.
	deleted []protocol.ReplicaEvent
	// received and verified vouch for the contents of a replica, unless it has changed since.
	received, verified protocol.ReplicaEvent
}

func (c *change) addEvent(e protocol.ReplicaEvent) {
	switch e.Kind {
	case protocol.EventReceiving:
		c.begun = e
	case protocol.EventReceived:
		c.received = e
	case protocol.EventVerified:
		c.verified = e
	case protocol.EventDeleted:
		isSuperseded := func(old protocol.ReplicaEvent) bool { return old.Storage == e.Storage }
		c.deleted = append(slices.DeleteFunc(slices.Clone(c.deleted), isSuperseded), e)
	}
}

// appendEvents appends the events that take the NameNode from any earlier state of the replica to
// the given one. The NameNode applies them atomically.
func (c *change) appendEvents(dst []protocol.ReplicaEvent, replica Replica) []protocol.ReplicaEvent {
	if replica.Storage == "" {
		if c.begun.Kind != 0 {
			dst = append(dst, c.begun)
		}
		absent := protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: dfs.Block{ID: c.id}}
		return append(append(dst, c.deleted...), absent)
	}

	// Deletions from other volumes come last, so that the block never lacks a replica.
	var moved []protocol.ReplicaEvent
	for _, e := range c.deleted {
		if e.Storage == replica.Storage || e.Storage == "" {
			dst = append(dst, e)
		} else {
			moved = append(moved, e)
		}
	}

	describe := func(kind protocol.EventKind) protocol.ReplicaEvent {
		return protocol.ReplicaEvent{Kind: kind, Storage: replica.Storage, Block: replica.Block}
	}
	stillHolds := func(e protocol.ReplicaEvent) bool {
		return e.Storage == replica.Storage && e.Block == replica.Block &&
			replica.State == dfs.ReplicaFinalized && !replica.Corrupt
	}

	switch {
	case replica.State != dfs.ReplicaFinalized:
		dst = append(dst, describe(protocol.EventReceiving))
	case stillHolds(c.received):
		dst = append(dst, c.received)
	default:
		dst = append(dst, describe(protocol.EventFinalized))
	}
	if stillHolds(c.verified) {
		dst = append(dst, c.verified)
	}
	if replica.Corrupt {
		dst = append(dst, describe(protocol.EventCorrupt))
	}
	return append(dst, moved...)
}
