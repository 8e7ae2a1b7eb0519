package simulate

import (
	"encoding/binary"
	"fmt"
	"hash"
	"hash/fnv"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// trace hashes a simulation's events and their virtual times, so that two runs can be compared. It
// is safe for concurrent use.
type trace struct {
	mu   sync.Mutex
	hash hash.Hash64
	buf  []byte
}

func newTrace() *trace { return &trace{hash: fnv.New64a()} }

// record hashes one event: the current time, two strings that identify it, and a size or offset.
func (t *trace) record(actor, action string, sizeOrOffset int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := binary.AppendVarint(t.buf[:0], time.Now().UnixNano())
	b = binary.AppendVarint(b, sizeOrOffset)
	t.buf = append(append(b, actor...), action...)
	t.hash.Write(t.buf)
}

func (t *trace) sum() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hash.Sum64()
}

// logCapacity is the number of lines that a ringLog keeps.
const logCapacity = 20000

// ringLog keeps the latest lines of a log in memory. Every simulation logs to one, because a
// failure may not be reproducible unless [deterministic.Enabled]. It is safe for concurrent use.
type ringLog struct {
	mu     sync.Mutex
	lines  []string
	oldest int // index of the oldest line
}

// newLogger returns a logger that writes to l. Its timestamps are seconds since this call.
func (l *ringLog) newLogger() *slog.Logger {
	start := time.Now()
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
				return slog.String("t", fmt.Sprintf("%.4f", a.Value.Time().Sub(start).Seconds()))
			}
			return a
		},
	}))
}

// Write adds one line, and drops the oldest if the ring is full.
func (l *ringLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) < logCapacity {
		l.lines = append(l.lines, string(line))
	} else {
		l.lines[l.oldest] = string(line)
		l.oldest = (l.oldest + 1) % logCapacity
	}
	return len(line), nil
}

// snapshot returns the lines, oldest first.
func (l *ringLog) snapshot() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.lines[l.oldest:], l.lines[:l.oldest])
}
