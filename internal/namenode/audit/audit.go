// Package audit writes the audit log in the format of HDFS's NameNode: one line for each operation,
// with user, command and path. Calls never wait long for the log, even if its disk or pipe hangs.
package audit

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"

	"redoubt/internal/protocol"
)

// Log writes one line per operation in the format of HDFS's FSNamesystem.audit logger. It is safe
// for concurrent use. A goroutine writes the lines in batches, because a write per line would cost
// as much as the operation.
//
// When a megabyte is buffered, Add blocks, so that a slow disk leaves no gaps in the log. If a
// write blocks for longer than writeTimeout, the destination counts as failed: lines are dropped
// and counted until it recovers.
type Log struct {
	w   io.Writer
	log *slog.Logger

	// These channels wake the writer goroutine when the line buffer becomes non-empty or full.
	nonEmpty, full chan struct{}
	closing        chan struct{}

	mu         sync.Mutex
	changed    sync.Cond // signalled when buffers are swapped, a write stalls or the log closes
	text       lineFormatter
	buf        []byte
	spare      []byte
	problem    string // why audit lines cannot be written; "" while writes succeed
	writing    bool   // whether a write is in progress
	stalled    bool   // whether the current write has exceeded writeTimeout
	lost       int64  // lines dropped since startup
	unreported int64  // dropped audit lines that no notice in the audit log has mentioned yet
	closed     bool   // once set, no more lines are accepted
	drained    bool   // whether all buffered audit lines have been written
}

const (
	maxBuffer    = 1 << 20
	batchBytes   = 64 << 10 // buffered bytes that trigger an immediate write
	flushDelay   = 100 * time.Millisecond
	writeTimeout = 5 * time.Second
	retryDelay   = time.Second // after a failed write, the time until the notice of it is written
)

// New returns a Log that writes to w. It returns nil if w is nil.
func New(w io.Writer, log *slog.Logger) *Log {
	if w == nil {
		return nil
	}

	l := &Log{
		w:        w,
		log:      log,
		nonEmpty: make(chan struct{}, 1),
		full:     make(chan struct{}, 1),
		closing:  make(chan struct{}),
	}
	l.changed.L = &l.mu
	go l.run()
	return l
}

// Add buffers an audit line for caller c's operation. A background goroutine writes it shortly.
func (l *Log) Add(now time.Time, c *protocol.Caller, e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for len(l.buf) >= maxBuffer && !l.stalled && !l.closed {
		l.changed.Wait()
	}
	if l.closed {
		return
	}

	before := len(l.buf)
	if before >= maxBuffer {
		l.lost++
		l.unreported++
		return
	}

	l.buf = l.text.appendLine(l.buf, now, c, e)
	if before == 0 {
		signalWithoutBlocking(l.nonEmpty)
	}
	if before < batchBytes && len(l.buf) >= batchBytes {
		signalWithoutBlocking(l.full)
	}
}

// signalWithoutBlocking sends on c unless its buffer is full.
func signalWithoutBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run writes buffered audit lines until the Log is closed. It writes when a batch is full, or
// flushDelay after the batch's first line was added.
func (l *Log) run() {
	flushTimer := time.NewTimer(flushDelay)
	defer flushTimer.Stop()
	var retry <-chan time.Time // lets an idle log notice that its destination has recovered

	for open := true; open; {
		select {
		case <-retry:
		case <-l.nonEmpty:
			flushTimer.Reset(flushDelay)
			select {
			case <-flushTimer.C:
			case <-l.full:
			case <-l.closing:
				open = false
			}
		case <-l.closing:
			open = false
		}

		retry = nil
		lines, droppedCount := l.takeBufferedLines()
		if len(lines) > 0 && !l.writeBatch(lines, droppedCount) {
			retry = time.After(retryDelay)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.drained = true
	l.changed.Broadcast()
}

// takeBufferedLines returns the buffered lines, valid until the next call. If lines were dropped,
// it appends a notice and also returns the number of dropped lines.
func (l *Log) takeBufferedLines() (lines []byte, droppedCount int64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	droppedCount = l.unreported
	if droppedCount > 0 {
		l.buf = l.text.appendDroppedLinesNotice(l.buf, time.Now(), droppedCount)
		l.unreported = 0
	}

	lines = l.buf
	l.buf = l.spare[:0]
	l.spare = lines
	l.writing = len(lines) > 0
	l.changed.Broadcast()
	return lines, droppedCount
}

// writeBatch writes lines, and reports whether it has succeeded.
func (l *Log) writeBatch(lines []byte, droppedCount int64) bool {
	stallTimer := time.AfterFunc(writeTimeout, func() { l.setOutputError("is blocked", true) })
	written, err := l.w.Write(lines)
	stallTimer.Stop()

	if err == nil {
		l.setOutputError("", false)
		return true
	}

	l.setOutputError("fails: "+err.Error(), false)
	l.mu.Lock()
	defer l.mu.Unlock()
	lost := int64(bytes.Count(lines[written:], []byte("\n")))
	if droppedCount > 0 && lost > 0 {
		lost-- // the notice about dropped lines is not itself an audit line
	}
	l.lost += lost
	l.unreported += droppedCount + lost
	return false
}

// setOutputError records why audit lines cannot be written; "" means that writes succeed.
func (l *Log) setOutputError(problem string, stalled bool) {
	l.mu.Lock()
	if stalled && !l.writing {
		l.mu.Unlock()
		return // the write finished just before its timeout, so it is not stalled
	}

	oldProblem, lost := l.problem, l.lost
	l.problem = problem
	l.writing = stalled
	l.stalled = stalled
	l.changed.Broadcast()
	l.mu.Unlock()

	switch {
	case problem != "" && oldProblem == "":
		l.log.Error("dropping audit log lines until the target recovers", "target", problem)
	case problem == "" && oldProblem != "":
		l.log.Info("the audit log target has recovered", "lost", lost)
	}
}

// DroppedLinesAndError returns the number of audit lines dropped so far, and the current write
// error, if any.
func (l *Log) DroppedLinesAndError() (dropped int64, writeErr string) {
	if l == nil {
		return 0, ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost, l.problem
}

// Close flushes the buffered lines. It does not wait for a stalled destination.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.changed.Broadcast()
	close(l.closing)

	for !l.drained && !l.stalled {
		l.changed.Wait()
	}
}
