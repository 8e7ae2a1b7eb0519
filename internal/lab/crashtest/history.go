package crashtest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/internal/lab/workload"
)

// history records the faults, client operations and results of a crash test. Times are measured
// from the start of the workload, and are zero for events that have not happened.
type history struct {
	begun   time.Time
	servers []string
	rounds  []*round

	// These fields are set when the crash test ends.
	length     time.Duration
	counts     workload.Counts
	violations []workload.Violation
	failure    string // error message if a server crashed or the cluster did not recover

	mu      sync.Mutex
	seconds []opCounts // client operations that ended in each second of the test
	errors  []*opError // distinct client errors, in order of first occurrence
}

type opCounts struct{ acked, failed int }

// opError counts the client operations that failed with the same error message. Numbers in the
// messages are ignored.
type opError struct {
	pattern string
	example string
	first   time.Duration
	count   int
}

// round is a set of overlapping faults and the recovery from them.
type round struct {
	restarted                []*server // the NameNodes that were killed
	replayed                 int64     // transactions that they have replayed from their edit logs
	faults                   []*faultRecord
	begun, faultsEnded       time.Duration
	recovered                time.Duration // when full redundancy was restored
	verifyBegan, verifyEnded time.Duration
}

// faultRecord is a fault that was injected.
type faultRecord struct {
	kind        faultKind
	server      string
	active      bool // whether the server was the active NameNode of an HA cluster
	description string
	begin, end  time.Duration
}

func newHistory(servers []string) *history { return &history{begun: time.Now(), servers: servers} }

func (h *history) now() time.Duration { return time.Since(h.begun) }

func (h *history) beginRound() *round {
	r := &round{begun: h.now()}
	h.rounds = append(h.rounds, r)
	return r
}

var numberPattern = regexp.MustCompile(`[\w-]*\d[\w-]*`)

// recordOp counts an operation that has just ended. It is safe for concurrent use.
func (h *history) recordOp(_ workload.Op, result workload.Result) {
	h.mu.Lock()
	defer h.mu.Unlock()

	now := h.now()
	second := int(now.Seconds())
	for len(h.seconds) <= second {
		h.seconds = append(h.seconds, opCounts{})
	}

	switch result.Outcome {
	case workload.OK:
		h.seconds[second].acked++
	case workload.Unavailable:
		h.seconds[second].failed++

		text := fmt.Sprint(result.Err)
		pattern := numberPattern.ReplaceAllString(text, "#")
		i := slices.IndexFunc(h.errors, func(e *opError) bool { return e.pattern == pattern })
		if i < 0 {
			i = len(h.errors)
			h.errors = append(h.errors, &opError{pattern: pattern, example: text, first: now})
		}
		h.errors[i].count++
	}
}

// countOps returns how many client operations have succeeded and failed so far. It is safe for
// concurrent use.
func (h *history) countOps() (total opCounts) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.seconds {
		total.acked += s.acked
		total.failed += s.failed
	}
	return total
}

// passed reports whether the crash test found no violated guarantee, server crash or failed
// recovery.
func (h *history) passed() bool { return len(h.violations) == 0 && h.failure == "" }

func (f *faultRecord) String() string {
	if f.active {
		return f.server + " (active) " + f.description
	}
	return f.server + " " + f.description
}

func (r *round) describeFaults() string {
	return r.describeMatchingFaults(func(*faultRecord) bool { return true })
}

func (r *round) describeOngoingFaults() string {
	return r.describeMatchingFaults(func(f *faultRecord) bool { return f.end == 0 })
}

func (r *round) describeMatchingFaults(include func(*faultRecord) bool) string {
	var texts []string
	for _, f := range r.faults {
		if include(f) {
			texts = append(texts, f.String())
		}
	}
	return strings.Join(texts, ", ")
}

func (r *round) describeRecovery() string {
	if r.recovered == 0 {
		return "not recovered"
	}
	return "recovered in " + formatSeconds(r.recovered-r.faultsEnded)
}
