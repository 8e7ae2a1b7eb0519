// Package blockreport implements the protocol by which a DataNode keeps a NameNode informed of its
// replicas. It does no I/O and reads no clock, so that its tests can explore every order of events.
//
// Reports describe state, not history. A Session records only which blocks have changed, and each
// report shows their replicas as they are when it is built. Reports are numbered, and the NameNode
// rejects one that a later one has overtaken; see Order.
//
// # Invariants
//
//  1. A report is no older than any report that the NameNode has applied before it, and tells all
//     that the DataNode knows of each replica in it. So the NameNode never counts a replica on the
//     strength of a report that was built after the replica was lost or found to be corrupt.
//  2. A change stays pending until the NameNode has acknowledged a report that was built after it.
//     If changes are forgotten, the DataNode registers again, which calls for a full report.
//  3. The result of a command arrives with or after the changes that the command has caused.
//  4. A replica is deleted only on a command that was decided after its latest change, and after
//     the latest report that has listed it.
package blockreport

import (
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/batchsize"
	"redoubt/internal/protocol"
)

const (
	// maxPending limits each queue of a Session, for the case that its NameNode is unreachable.
	maxPending = 1 << 16
	// These limits keep a report well below the size limit of a message.
	maxChangesPerReport  = 1024
	maxOutcomesPerReport = 256
)

// Session is a DataNode's side of the protocol with one NameNode. The zero value is not registered.
// It is not safe for concurrent use.
//
// The caller sends one report at a time: it calls NextReport, sends the result, and calls
// Acknowledge if the NameNode has applied it. After a failure it just starts over.
type Session struct {
	isRegistered bool
	fullReports  int    // the calls for a full report that none has answered yet
	request      uint64 // the number of the NameNode's latest request for one

	changes map[dfs.BlockID]*change // the pending changes
	queue   []dfs.BlockID           // their blocks, in the order of sending
	// reportedIn holds the number of the last acknowledged report of each recently changed block.
	// For all other blocks, that number is at most forgottenUpTo.
	reportedIn    map[dfs.BlockID]uint64
	forgottenUpTo uint64

	failedCopies  []protocol.ReplicaEvent
	results       []protocol.CommandResult
	suspects      []Suspect
	parityResults []*protocol.ReconstructionResult
}

// Suspect is a replica, usually on another DataNode, that has supplied corrupt data. That is only a
// hint, because the replica may have been replaced since.
type Suspect struct {
	protocol.BadBlock
	Found time.Time
}

// Register records that the NameNode has accepted a registration, and so awaits a full report.
func (s *Session) Register() {
	s.isRegistered, s.request = true, 0
	s.RequestFullReport()
}

// Unregister records that the DataNode must register again.
func (s *Session) Unregister() { s.isRegistered = false }

// IsRegistered reports whether the registration is valid. The NameNode ignores reports otherwise.
func (s *Session) IsRegistered() bool { return s.isRegistered }

// RequestFullReport calls for a full report that is begun after this call.
func (s *Session) RequestFullReport() { s.fullReports++ }

// AcceptRequest is RequestFullReport for the NameNode's request with the given number.
func (s *Session) AcceptRequest(number uint64) {
	s.request = number
	s.RequestFullReport()
}

// AddEvent records what has happened to a replica. Call it after the replica has changed.
func (s *Session) AddEvent(e protocol.ReplicaEvent) {
	if e.Kind == protocol.EventNotCopied {
		s.failedCopies = appendUnlessFull(s.failedCopies, e)
		return
	}

	// If the queue overflows, forget the changes. The new registration calls for a full report.
	if len(s.queue) == maxPending {
		s.changes, s.queue = nil, nil
		s.Unregister()
	}
	if s.changes == nil {
		s.changes = map[dfs.BlockID]*change{}
	}

	// A stored change is immutable, so update a copy.
	c := change{id: e.Block.ID}
	if earlier := s.changes[c.id]; earlier != nil {
		c = *earlier
	} else {
		s.queue = append(s.queue, c.id)
	}
	c.addEvent(e)
	s.changes[c.id] = &c
}

// AddResult queues the result of a command. Call it after AddEvent for the command's effects.
func (s *Session) AddResult(r protocol.CommandResult) { s.results = appendUnlessFull(s.results, r) }

// AddParityResult is AddResult for an encoding, a reconstruction or the check of a digest.
func (s *Session) AddParityResult(r *protocol.ReconstructionResult) {
	s.parityResults = appendUnlessFull(s.parityResults, r)
}

// AddSuspect queues a report of a bad block.
func (s *Session) AddSuspect(b Suspect) { s.suspects = appendUnlessFull(s.suspects, b) }

// appendUnlessFull is for the items that may be lost. A command without a result times out.
func appendUnlessFull[T any](queue []T, item T) []T {
	if len(queue) == maxPending {
		return queue
	}
	return append(queue, item)
}

func firstOf[T any](queue []T, limit int) []T {
	return slices.Clone(queue[:min(len(queue), batchsize.Limit(limit))])
}

// NextReport returns the most urgent report, which has the kind None if there is nothing to send.
// It does not change s.
func (s *Session) NextReport() Report {
	switch {
	case !s.isRegistered:
	case s.fullReports > 0:
		return Report{Kind: Full, Request: s.request, fullReports: s.fullReports}
	case len(s.queue)+len(s.failedCopies)+len(s.results) > 0:
		report := Report{Kind: Incremental}
		for _, id := range firstOf(s.queue, maxChangesPerReport) {
			report.changes = append(report.changes, s.changes[id])
		}
		// Results must not overtake the changes that their commands have caused (invariant 3).
		if len(report.changes) == len(s.queue) {
			report.failedCopies = firstOf(s.failedCopies, maxOutcomesPerReport)
			report.Results = firstOf(s.results, maxOutcomesPerReport)
		}
		return report
	case len(s.suspects) > 0:
		return Report{Kind: BadBlocks, Suspects: firstOf(s.suspects, maxOutcomesPerReport)}
	case len(s.parityResults) > 0:
		return Report{Kind: Parity, ParityResult: s.parityResults[0]}
	}
	return Report{}
}

// Acknowledge records that the NameNode has applied r, the last result of NextReport, which was
// sent with the given number.
func (s *Session) Acknowledge(r Report, number uint64) {
	if r.Kind == Full {
		s.fullReports -= r.fullReports
		s.reportedIn, s.forgottenUpTo = nil, number
	}

	s.failedCopies = s.failedCopies[len(r.failedCopies):]
	s.results = s.results[len(r.Results):]
	s.suspects = s.suspects[len(r.Suspects):]
	if r.Kind == Parity {
		s.parityResults = s.parityResults[1:]
	}

	for _, c := range r.changes {
		if len(s.queue) == 0 || s.queue[0] != c.id {
			return // the queue has overflowed meanwhile
		}
		s.queue = s.queue[1:]
		if s.changes[c.id] != c {
			s.queue = append(s.queue, c.id) // the replica has changed again
			continue
		}

		delete(s.changes, c.id)
		if len(s.reportedIn) == maxPending {
			s.reportedIn, s.forgottenUpTo = nil, number
		}
		if s.reportedIn == nil {
			s.reportedIn = map[dfs.BlockID]uint64{}
		}
		s.reportedIn[c.id] = number
	}
}

// IsUpToDate reports whether the NameNode has acknowledged the present state of all replicas.
func (s *Session) IsUpToDate() bool {
	return s.isRegistered && s.fullReports == 0 && len(s.queue) == 0
}

// HasBacklog reports whether the NameNode lacks more than one incremental report.
func (s *Session) HasBacklog() bool { return s.fullReports > 0 || len(s.queue) > maxChangesPerReport }

// RefusesDeletion reports whether a replica must survive a command to delete it. lastReport is the
// number of the last report that the NameNode had applied when it decided. If the replica has
// changed or has been reported since, the NameNode may now rely on it. It is then reported again,
// so that the NameNode decides again. Call RefusesDeletion just before the deletion.
//
//	DataNode   reports the start of an append, finishes it, and is cut off
//	NameNode   takes the unfinished replica for stale, and answers a heartbeat with a deletion
//	DataNode   refuses
func (s *Session) RefusesDeletion(id dfs.BlockID, lastReport uint64) bool {
	isKnown := s.isRegistered && s.fullReports == 0 && s.changes[id] == nil
	if isKnown && max(s.reportedIn[id], s.forgottenUpTo) <= lastReport {
		return false
	}
	s.AddEvent(protocol.ReplicaEvent{Kind: protocol.EventFinalized, Block: dfs.Block{ID: id}})
	return true
}
