package recoveryline

import (
	"fmt"
	"sync"
)

// Recorder builds a trace of running processes. It is safe for concurrent use.
type Recorder struct {
	mu    sync.Mutex
	b     *traceBuilder
	ended bool
}

// NewRecorder returns a Recorder for the named processes.
func NewRecorder(processes ...string) (*Recorder, error) {
	b := newTraceBuilder()
	return &Recorder{b: b}, b.declareProcesses(processes)
}

// RecordSend records that a message was sent and returns its index. It returns -1 if either process
// is unknown, if both are the same, or if recording has ended.
func (r *Recorder) RecordSend(from, to string, bytes int) int {
	r.mu.Lock()
	defer r.mu.Unlock()

	sender, senderKnown := r.b.processes[from]
	receiver, receiverKnown := r.b.processes[to]
	if !senderKnown || !receiverKnown || sender == receiver || r.ended {
		return -1
	}

	return r.b.t.addSend(Message{
		Name:  fmt.Sprintf("m%d", len(r.b.t.Messages)+1),
		From:  sender,
		To:    receiver,
		Bytes: int64(bytes),
	})
}

// RecordReceive records the arrival of a message. msgIndex is the result of RecordSend; a negative
// one is ignored.
func (r *Recorder) RecordReceive(msgIndex int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if msgIndex >= 0 && !r.ended {
		r.b.t.addReceive(msgIndex)
	}
}

// RecordCheckpoint records that process took a checkpoint.
func (r *Recorder) RecordCheckpoint(process string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p, ok := r.b.processes[process]; ok && !r.ended {
		r.b.t.addEvent(Event{Checkpoint, p, 0})
	}
}

// Trace stops recording and returns the trace.
func (r *Recorder) Trace() *Trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	return r.b.t
}
