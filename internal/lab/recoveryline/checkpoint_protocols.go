package recoveryline

import "slices"

// Cost is the overhead of a checkpointing protocol: its checkpoints, extra messages and log size.
type Cost struct {
	Checkpoints int   // total checkpoints taken
	Forced      int   // extra checkpoints that the checkpointing protocol forced
	Messages    int   // extra control messages
	Piggyback   int64 // bytes added to application messages
	Logged      int   // number of messages saved in the message log
	LogBytes    int64 // total size of the logged messages
}

// Protocol is the result of simulating a checkpointing protocol on a trace.
type Protocol struct {
	Name   string
	About  string
	Cost   Cost
	Trace  *Trace // the input trace with the checkpoints that this protocol takes
	Logged bool   // messages are logged, so only the failed process rolls back
}

// RecoveryLine returns the recovery line under this protocol after the given process fails.
func (p *Protocol) RecoveryLine(failedProcess int) *Line {
	if p.Logged {
		return p.Trace.recoveryLineWithMessageLogging(failedProcess)
	}
	return p.Trace.RecoveryLine(failedProcess)
}

// SimulateCheckpointProtocols simulates independent checkpointing, message logging, coordinated
// checkpointing and communication-induced checkpointing on t, and returns them in that order.
func (t *Trace) SimulateCheckpointProtocols() []*Protocol {
	numCheckpoints := -len(t.Processes) // don't count each process's initial state as a checkpoint
	for _, saved := range t.checkpoints {
		numCheckpoints += len(saved)
	}

	return []*Protocol{
		{
			Name:  "independent",
			About: "each process takes checkpoints independently",
			Trace: t,
			Cost:  Cost{Checkpoints: numCheckpoints},
		},
		t.simulateMessageLogging(numCheckpoints),
		t.simulateCoordinatedCheckpoints(),
		t.simulateCommunicationInducedCheckpoints(),
	}
}

// simulateMessageLogging simulates sender-based message logging (D. Johnson and W. Zwaenepoel,
// 1987). The sender keeps each message in memory with its receive sequence number. The receiver
// reports that number and sends nothing until it is acknowledged. A failed process can thus restart
// from its last checkpoint and replay the same messages in the same order.
func (t *Trace) simulateMessageLogging(numCheckpoints int) *Protocol {
	protocol := &Protocol{
		Name:   "message logging",
		Trace:  t,
		Logged: true,
		Cost:   Cost{Checkpoints: numCheckpoints},
		About:  "the sender logs each message and its receive order: two small extra messages for each one",
	}

	for _, m := range t.Messages {
		if m.Received >= 0 {
			protocol.Cost.Messages += 2
		}
		protocol.Cost.Logged++
		protocol.Cost.LogBytes += m.Bytes
	}
	return protocol
}

// recoveryLineWithMessageLogging returns the state after recovery with a message log, which is
// every process's current state. The failed process replays its work since its last checkpoint, so
// nothing is lost.
func (t *Trace) recoveryLineWithMessageLogging(failedProcess int) *Line {
	return &Line{
		Cut:   t.CurrentCut(),
		Steps: []Rollback{{failedProcess, len(t.checkpoints[failedProcess]) - 1, -1}},
	}
}

// simulateCommunicationInducedCheckpoints simulates communication-induced checkpointing (D.
// Briatico, A. Ciuffoletti and L. Simoncini, 1984). Each message carries its sender's checkpoint
// index. A receiver with a lower index first takes a checkpoint and adopts that index. Checkpoints
// with the same index therefore form a consistent cut.
func (t *Trace) simulateCommunicationInducedCheckpoints() *Protocol {
	simulated := t.cloneWithoutEvents()
	counts := make([]int, len(t.Processes)) // the checkpoint index of each process
	carried := make([]int, len(t.Messages)) // the checkpoint index that each message carries
	protocol := &Protocol{
		Name:  "checkpoints forced by messages",
		Trace: simulated,
		About: "each message carries its sender's count of checkpoints, " +
			"and a receiver that is behind takes a checkpoint first",
	}

	for _, event := range t.Events {
		switch event.Kind {
		case Checkpoint:
			counts[event.Process]++
			protocol.Cost.Checkpoints++
		case Send:
			carried[event.Message] = counts[event.Process]
			protocol.Cost.Piggyback += 8
		case Receive:
			if senderCount := carried[event.Message]; senderCount > counts[event.Process] {
				counts[event.Process] = senderCount
				simulated.addEvent(Event{Checkpoint, event.Process, 0})
				protocol.Cost.Checkpoints++
				protocol.Cost.Forced++
			}
		}
		simulated.copyEvent(event)
	}
	return protocol
}

// cloneWithoutEvents returns a trace with the same processes and messages, but no events.
func (t *Trace) cloneWithoutEvents() *Trace {
	clone := &Trace{
		Processes: t.Processes,
		Messages:  slices.Clone(t.Messages),
		local:     make([][]Event, len(t.Processes)),
	}
	for range t.Processes {
		clone.checkpoints = append(clone.checkpoints, []int{0})
	}
	return clone
}

// copyEvent appends an event from another trace. Message indexes are preserved.
func (t *Trace) copyEvent(e Event) {
	at := len(t.local[e.Process])
	switch e.Kind {
	case Send:
		t.Messages[e.Message].Sent = at
	case Receive:
		t.Messages[e.Message].Received = at
	}
	t.addEvent(e)
}
