package minicluster

import (
	"bytes"
	"context"
	"log/slog"
	"sync"

	"redoubt/internal/security/usergroups"
)

// T is the subset of testing.TB that Start needs, so that this package need not import testing.
type T interface {
	Helper()
	Context() context.Context
	Cleanup(f func())
	Failed() bool
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Start starts a cluster that is closed when the test ends, and creates a home directory for the
// current user. If the test fails, the nodes' warnings are written to the test log.
func Start(t T, cfg Config) *Cluster {
	t.Helper()

	nodeLog := new(boundedLog)
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.NewTextHandler(nodeLog, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	// Look up user groups without running the id command. Until exec, a forked child holds this
	// process's ports and file locks, so a parallel test could fail to restart a node.
	cfg.groups = usergroups.LocalFileGroups{}

	c, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, nodeLog)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("cluster shutdown: %v", err)
		}
		if text := nodeLog.String(); t.Failed() && text != "" {
			t.Logf("cluster log:\n%s", text)
		}
	})

	if err := c.MakeHome(t.Context()); err != nil {
		t.Fatalf("minicluster: %v", err)
	}
	return c
}

// maxLogBytes is the capacity of a boundedLog.
const maxLogBytes = 64 << 10

// boundedLog keeps the beginning of a log, which contains the first failure.
type boundedLog struct {
	mu        sync.Mutex
	text      bytes.Buffer
	truncated bool // whether log lines were dropped
}

// Write appends a log line, or drops it if the buffer is full.
func (l *boundedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.text.Len()+len(line) > maxLogBytes {
		l.truncated = true
		return len(line), nil
	}
	return l.text.Write(line)
}

func (l *boundedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := l.text.String()
	if l.truncated {
		text += "... and more\n"
	}
	return text
}
