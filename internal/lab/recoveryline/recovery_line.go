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
	rollBack := func(p, before, cause int) {
		i, ok := slices.BinarySearch(saved[p], before)
		if !ok {
			i--
		}
		line.UselessCheckpoints += len(saved[p]) - 1 - i
		saved[p] = saved[p][:i+1]
		line.Cut[p] = saved[p][i]
		line.Steps = append(line.Steps, Rollback{p, i, cause})
	}
	// seen[p] is the earliest undone event of process p that has been checked for orphan messages:
	// messages whose send is rolled back but whose receive is not.
	seen := t.CurrentCut()
	rollBack(failedProcess, line.Cut[failedProcess], -1)
	for next := 0; next < len(line.Steps); next++ {
		p := line.Steps[next].Process
		from, to := line.Cut[p], seen[p]
		seen[p] = from
		for _, e := range t.local[p][from:to] {
			if e.Kind != Checkpoint {
				line.EventsLost++
			}
			if e.Kind != Send {
				continue
			}
			if m := t.Messages[e.Message]; m.Received >= 0 && m.Received < line.Cut[m.To] {
				rollBack(m.To, m.Received, e.Message)
			}
		}
	}
	for p, at := range line.Cut {
		if at == len(t.local[p]) {
			continue
		}
		if p != failedProcess {
			line.OthersRolledBack++
		}
		line.DominoEffect = line.DominoEffect || at == 0 && len(t.checkpoints[p]) > 1
	}
	return line
}
