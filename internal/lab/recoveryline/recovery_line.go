package recoveryline

import "slices"

// Cut is a global state: for each process, the number of its events that have happened.
type Cut []int

// CurrentCut returns the cut at the end of the trace.
func (t *Trace) CurrentCut() Cut {
	c := make(Cut, len(t.Processes))
	for p := range c {
		c[p] = len(t.local[p])
	}
	return c
}

// OrphanMessages returns the messages whose receive event is in the cut but whose send is not.
func (t *Trace) OrphanMessages(c Cut) (all []int) {
	for i, m := range t.Messages {
		if m.Received >= 0 && m.Received < c[m.To] && m.Sent >= c[m.From] {
			all = append(all, i)
		}
	}
	return all
}

// InTransitMessages returns the indexes of the messages that are sent but not received in c. They
// must be resent after a rollback to c.
func (t *Trace) InTransitMessages(c Cut) (all []int) {
	for i, m := range t.Messages {
		if m.Sent < c[m.From] && (m.Received < 0 || m.Received >= c[m.To]) {
			all = append(all, i)
		}
	}
	return all
}

// Rollback is one step of rollback propagation.
type Rollback struct {
	Process    int
	Checkpoint int // the checkpoint restored; 0 is the initial state
	Message    int // the orphan message that forced this rollback; -1 if none
}

// Line is a recovery line: the latest consistent cut after a failure, with the rollbacks to it.
type Line struct {
	Cut                Cut
	Steps              []Rollback
	EventsLost         int  // number of lost events, excluding checkpoints
	OthersRolledBack   int  // processes that did not fail but must roll back
	UselessCheckpoints int  // checkpoints discarded by rolling back to the recovery line
	DominoEffect       bool // whether some process rolls back past all its checkpoints
}

// RecoveryLine computes the recovery line after the given process fails. That process must restart
// from a checkpoint, while the others may keep their current state. Each message is examined once.
func (t *Trace) RecoveryLine(failedProcess int) *Line {
	saved := slices.Clone(t.checkpoints)
	line := &Line{Cut: t.CurrentCut()}

	// rollBack restores the latest checkpoint of process that includes at most the given number
	// of events. cause is the orphan message that forces the rollback, or -1.
	rollBack := func(process, before, cause int) {
		i, ok := slices.BinarySearch(saved[process], before)
		if !ok {
			i--
		}
		line.UselessCheckpoints += len(saved[process]) - 1 - i
		saved[process] = saved[process][:i+1]
		line.Cut[process] = saved[process][i]
		line.Steps = append(line.Steps, Rollback{process, i, cause})
	}

	// seen[p] is the earliest undone event of process p that has been checked for orphan messages:
	// messages whose send is rolled back but whose receive is not.
	seen := t.CurrentCut()
	rollBack(failedProcess, line.Cut[failedProcess], -1)
	for next := 0; next < len(line.Steps); next++ {
		process := line.Steps[next].Process
		from, to := line.Cut[process], seen[process]
		seen[process] = from
		for _, event := range t.local[process][from:to] {
			if event.Kind != Checkpoint {
				line.EventsLost++
			}
			if event.Kind != Send {
				continue
			}
			msg := t.Messages[event.Message]
			if msg.Received >= 0 && msg.Received < line.Cut[msg.To] {
				rollBack(msg.To, msg.Received, event.Message)
			}
		}
	}

	for process, at := range line.Cut {
		if at == len(t.local[process]) {
			continue
		}
		if process != failedProcess {
			line.OthersRolledBack++
		}
		if at == 0 && len(t.checkpoints[process]) > 1 {
			line.DominoEffect = true
		}
	}
	return line
}
