// Package audit writes the audit log in the format of HDFS's NameNode: one line for each operation,
// with user, command and path. Calls never wait long for the log, even if its disk or pipe hangs.
package audit

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"

	"redoubt/dfs"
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
)

// New returns a Log that writes to w. It returns nil if w is nil.
func New(w io.Writer, log *slog.Logger) *Log {
	if w == nil {
		return nil
	}
	a := &Log{w: w, log: log, nonEmpty: make(chan struct{}, 1), full: make(chan struct{}, 1), closing: make(chan struct{})}
	a.changed.L = &a.mu
	go a.run()
	return a
}

// Add buffers one line, which is written shortly afterwards.
func (a *Log) Add(now time.Time, c *dfs.Caller, e Entry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.buf) >= maxBuffer && !a.stalled && !a.closed {
		a.changed.Wait()
	}
	if a.closed {
		return
	}
	before := len(a.buf)
	if before >= maxBuffer {
		a.lost++
		a.unreported++
		return
	}
	a.buf = a.text.appendLine(a.buf, now, c, e)
	if before == 0 {
		signalWithoutBlocking(a.nonEmpty)
	}
	if before < batchBytes && len(a.buf) >= batchBytes {
		signalWithoutBlocking(a.full)
	}
}

// signalWithoutBlocking sends on c unless its buffer is full.
func signalWithoutBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run writes the buffer once it holds a full batch, or flushDelay after its first line.
func (a *Log) run() {
	wait := time.NewTimer(flushDelay)
	defer wait.Stop()
	for open := true; open; {
		select {
		case <-a.nonEmpty:
			wait.Reset(flushDelay)
			select {
			case <-wait.C:
			case <-a.full:
			case <-a.closing:
				open = false
			}
		case <-a.closing:
			open = false
		}
		if lines, reported := a.takeBufferedLines(); len(lines) > 0 {
			a.writeBatch(lines, reported)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.drained = true
	a.changed.Broadcast()
}

// takeBufferedLines returns the buffered lines, valid until the next call. If lines were dropped,
// it appends a notice and also returns the number of dropped lines.
func (a *Log) takeBufferedLines() (lines []byte, droppedCount int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	droppedCount = a.unreported
	if droppedCount > 0 {
		a.buf, a.unreported = a.text.appendDroppedLinesNotice(a.buf, time.Now(), droppedCount), 0
	}
	lines = a.buf
	a.buf = a.spare[:0]
	a.spare = lines
	a.writing = len(lines) > 0
	a.changed.Broadcast()
	return lines, droppedCount
}

func (a *Log) writeBatch(lines []byte, droppedCount int64) {
	late := time.AfterFunc(writeTimeout, func() { a.setOutputError("is blocked", true) })
	n, err := a.w.Write(lines)
	late.Stop()
	if err == nil {
		a.setOutputError("", false)
		return
	}
	a.setOutputError("fails: "+err.Error(), false)
	a.mu.Lock()
	defer a.mu.Unlock()
	lost := int64(bytes.Count(lines[n:], []byte("\n")))
	if droppedCount > 0 {
		lost-- // the notice about dropped lines is not itself an audit line
	}
	a.lost, a.unreported = a.lost+lost, a.unreported+droppedCount+lost
}

// setOutputError records why audit lines cannot be written; "" means that writes succeed.
func (a *Log) setOutputError(problem string, stalled bool) {
	a.mu.Lock()
	if stalled && !a.writing {
		a.mu.Unlock()
		return // the write finished just before its timeout, so it is not stalled
	}
	before, lost := a.problem, a.lost
	a.problem = problem
	a.writing = stalled
	a.stalled = stalled
	a.changed.Broadcast()
	a.mu.Unlock()
	switch {
	case problem != "" && before == "":
		a.log.Error("dropping audit log lines until the target recovers", "target", problem)
	case problem == "" && before != "":
		a.log.Info("the audit log target has recovered", "lost", lost)
	}
}

// DroppedLinesAndError returns the number of audit lines dropped so far, and the current write
// error, if any.
func (a *Log) DroppedLinesAndError() (dropped int64, writeErr string) {
	if a == nil {
		return 0, ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lost, a.problem
}

// Close flushes the buffered lines. It does not wait for a stalled destination.
func (a *Log) Close() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	a.changed.Broadcast()
	close(a.closing)
	for !a.drained && !a.stalled {
		a.changed.Wait()
	}
}
