package recoveryline

import (
	"fmt"
	"slices"
	"strings"
)

// maxCuts is the most checkpoint combinations (cuts) that an Analysis lists individually.
const maxCuts = 64

// Analysis holds the recovery lines, cuts and protocol comparison for a trace.
type Analysis struct {
	Processes []string         `json:"processes"`
	Events    int              `json:"events"` // number of events, excluding checkpoints
	Messages  int              `json:"messages"`
	Failures  []Failure        `json:"failures"`
	Cuts      []CutResult      `json:"cuts,omitempty"` // every checkpoint combination; nil if more than maxCuts
	CutCount  float64          `json:"cutCount"`
	Protocols []ProtocolResult `json:"protocols"`
	trace     *Trace
	lines     []*Line
}

// Failure describes the rollback after one process fails, under independent checkpointing.
type Failure struct {
	Process            string         `json:"process"`
	Line               []RestartPoint `json:"line"`
	Explanations       []string       `json:"explanations"`
	EventsLost         int            `json:"eventsLost"`
	OthersRolledBack   int            `json:"othersRolledBack"`
	UselessCheckpoints int            `json:"uselessCheckpoints"`
	DominoEffect       bool           `json:"dominoEffect"`
	MessagesToResend   int            `json:"messagesToResend"`
}

// RestartPoint is the state from which a process resumes.
type RestartPoint struct {
	Process    string `json:"process"`
	Checkpoint int    `json:"checkpoint"` // checkpoint number; 0 is the initial state, -1 the current one
}

// CutResult records whether a combination of checkpoints is consistent.
type CutResult struct {
	Checkpoints []int  `json:"checkpoints"` // one checkpoint per process
	Consistent  bool   `json:"consistent"`
	Why         string `json:"reason,omitempty"`
}

// ProtocolResult summarizes a checkpointing protocol's cost, and the work lost in failures.
type ProtocolResult struct {
	Name          string  `json:"name"`
	About         string  `json:"about"`
	Cost          Cost    `json:"cost"`
	MeanLost      float64 `json:"meanEventsLost"` // events lost per failure, averaged over processes
	MaxLost       int     `json:"maxEventsLost"`
	MaxRolledBack int     `json:"maxOthersRolledBack"`
}

// Analyze computes how far all processes must roll back when the named process fails. If the name
// is empty, it analyzes the failure of each process in turn.
func Analyze(t *Trace, failed string) (*Analysis, error) {
	protocols := t.SimulateCheckpointProtocols()
	a := &Analysis{Processes: t.Processes, Events: len(t.Events) - protocols[0].Cost.Checkpoints, Messages: len(t.Messages), trace: t}
	if failed != "" && !slices.Contains(t.Processes, failed) {
		return nil, fmt.Errorf("no process %s in the trace: it has %s", failed, strings.Join(t.Processes, ", "))
	}
	for p, name := range t.Processes {
		if failed == "" || failed == name {
			a.analyzeFailure(p)
		}
	}
	a.checkCutsForConsistency()
	for _, p := range protocols {
		v := ProtocolResult{Name: p.Name, About: p.About, Cost: p.Cost}
		for f := range t.Processes {
			line := p.RecoveryLine(f)
			v.MeanLost += float64(line.EventsLost) / float64(len(t.Processes))
			v.MaxLost, v.MaxRolledBack = max(v.MaxLost, line.EventsLost), max(v.MaxRolledBack, line.OthersRolledBack)
		}
		a.Protocols = append(a.Protocols, v)
	}
	return a, nil
}

func (a *Analysis) analyzeFailure(failedProcess int) {
	t, line := a.trace, a.trace.RecoveryLine(failedProcess)
	f := Failure{
		Process:            t.Processes[failedProcess],
		EventsLost:         line.EventsLost,
		OthersRolledBack:   line.OthersRolledBack,
		UselessCheckpoints: line.UselessCheckpoints,
		DominoEffect:       line.DominoEffect,
		MessagesToResend:   len(t.InTransitMessages(line.Cut)),
	}
	for q, at := range line.Cut {
		place := RestartPoint{t.Processes[q], -1}
		if at < len(t.local[q]) || q == failedProcess {
			place.Checkpoint, _ = slices.BinarySearch(t.checkpoints[q], at)
		}
		f.Line = append(f.Line, place)
	}
	for _, s := range line.Steps {
		f.Explanations = append(f.Explanations, t.describeRollback(s))
	}
	a.Failures = append(a.Failures, f)
	a.lines = append(a.lines, line)
}

func (t *Trace) describeRollback(s Rollback) string {
	where := fmt.Sprintf("rolls back to its checkpoint %d", s.Checkpoint)
	if s.Checkpoint == 0 {
		where = "rolls back to its initial state"
	}
	if s.Message < 0 {
		return fmt.Sprintf("%s fails and %s.", t.Processes[s.Process], where)
	}
	m, name := t.Messages[s.Message], t.Processes[s.Process]
	return fmt.Sprintf("%s has received %s, but %s has undone sending it, so %s %s.", name, m.Name, t.Processes[m.From], name, where)
}

// checkCutsForConsistency checks each combination of checkpoints for consistency, if there are at
// most maxCuts.
func (a *Analysis) checkCutsForConsistency() {
	saved := a.trace.checkpoints
	a.CutCount = 1
	for _, s := range saved {
		a.CutCount *= float64(len(s))
	}
	if a.CutCount > maxCuts {
		return
	}
	for n := range int(a.CutCount) {
		v, cut := CutResult{Checkpoints: make([]int, len(saved))}, make(Cut, len(saved))
		for p := len(saved) - 1; p >= 0; p-- {
			v.Checkpoints[p] = n % len(saved[p])
			cut[p] = saved[p][v.Checkpoints[p]]
			n /= len(saved[p])
		}
		orphans := a.trace.OrphanMessages(cut)
		v.Consistent = len(orphans) == 0
		if !v.Consistent {
			v.Why = a.trace.describeOrphanMessages(orphans)
		}
		a.Cuts = append(a.Cuts, v)
	}
}

func (t *Trace) describeOrphanMessages(messages []int) string {
	m := t.Messages[messages[0]]
	text := fmt.Sprintf("%s has received %s, which %s has not sent", t.Processes[m.To], m.Name, t.Processes[m.From])
	if more := len(messages) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}
