package console

import (
	"bytes"
	"log/slog"
	"net/http"
	"strings"
	"sync"
)

// LogTail keeps a log's last lines in memory. The zero value is ready for concurrent use.
type LogTail struct {
	mu        sync.Mutex
	buf       []byte
	truncated bool // whether the first buffered line is incomplete
}

// tailBytes is the size to which a LogTail trims its buffer once that has grown twice as large.
const tailBytes = 128 << 10

// Write appends p to the buffer. It never fails.
func (t *LogTail) Write(p []byte) (int, error) {
	n := len(p)
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(t.buf)+len(p) > 2*tailBytes {
		p = p[max(0, len(p)-tailBytes):]
		keep := min(len(t.buf), tailBytes-len(p))
		t.buf = t.buf[:copy(t.buf, t.buf[len(t.buf)-keep:])]
		t.truncated = true
	}
	t.buf = append(t.buf, p...)
	return n, nil
}

// Lines returns the complete lines in the buffer, oldest first.
func (t *LogTail) Lines() []string {
	t.mu.Lock()
	data, truncated := bytes.Clone(t.buf), t.truncated
	t.mu.Unlock()

	lines := strings.Split(strings.ToValidUTF8(string(data), "\uFFFD"), "\n")
	if truncated {
		lines = lines[1:]
	}
	return lines[:max(0, len(lines)-1)] // drop the empty string after the last newline
}

// Tee returns a logger that writes to log and also appends JSON lines to the LogTail.
func (t *LogTail) Tee(log *slog.Logger) *slog.Logger {
	formatDuration := func(_ []string, a slog.Attr) slog.Attr {
		if a.Value.Kind() == slog.KindDuration {
			a.Value = slog.StringValue(a.Value.Duration().String())
		}
		return a
	}
	tail := slog.NewJSONHandler(t, &slog.HandlerOptions{ReplaceAttr: formatDuration})
	return slog.New(slog.NewMultiHandler(log.Handler(), tail))
}

// View returns the log lines for the console.
func (t *LogTail) View(*http.Request) (any, error) {
	return struct{ Lines []string }{t.Lines()}, nil
}
