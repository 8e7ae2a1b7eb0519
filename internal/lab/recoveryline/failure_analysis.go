package recoveryline

import (
	"fmt"
	"math"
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
	Cuts      []CutResult      `json:"cuts,omitempty"` // all combinations; nil if more than maxCuts
	CutCount  float64          `json:"cutCount"`       // at most math.MaxFloat64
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
	analysis := &Analysis{
		Processes: t.Processes,
		Events:    len(t.Events) - protocols[0].Cost.Checkpoints,
		Messages:  len(t.Messages),
		trace:     t,
	}
	if failed != "" && !slices.Contains(t.Processes, failed) {
		return nil, fmt.Errorf("no process %s in the trace: it has %s",
			failed, strings.Join(t.Processes, ", "))
	}

	for p, name := range t.Processes {
		if failed == "" || failed == name {
			analysis.analyzeFailure(p)
		}
	}
	analysis.checkCutsForConsistency()

	// A protocol is compared over the failures of all processes, even if only one was named.
	for _, protocol := range protocols {
		summary := ProtocolResult{Name: protocol.Name, About: protocol.About, Cost: protocol.Cost}
		for failedProcess := range t.Processes {
			line := protocol.RecoveryLine(failedProcess)
			summary.MeanLost += float64(line.EventsLost) / float64(len(t.Processes))
			summary.MaxLost = max(summary.MaxLost, line.EventsLost)
			summary.MaxRolledBack = max(summary.MaxRolledBack, line.OthersRolledBack)
		}
		analysis.Protocols = append(analysis.Protocols, summary)
	}
	return analysis, nil
}

func (a *Analysis) analyzeFailure(failedProcess int) {
	t, line := a.trace, a.trace.RecoveryLine(failedProcess)
	failure := Failure{
		Process:            t.Processes[failedProcess],
		EventsLost:         line.EventsLost,
		OthersRolledBack:   line.OthersRolledBack,
		UselessCheckpoints: line.UselessCheckpoints,
		DominoEffect:       line.DominoEffect,
		MessagesToResend:   len(t.InTransitMessages(line.Cut)),
	}

	for process, at := range line.Cut {
		restart := RestartPoint{t.Processes[process], -1}
		if at < len(t.local[process]) || process == failedProcess {
			restart.Checkpoint, _ = slices.BinarySearch(t.checkpoints[process], at)
		}
		failure.Line = append(failure.Line, restart)
	}
	for _, step := range line.Steps {
		failure.Explanations = append(failure.Explanations, t.describeRollback(step))
	}

	a.Failures = append(a.Failures, failure)
	a.lines = append(a.lines, line)
}

func (t *Trace) describeRollback(step Rollback) string {
	where := fmt.Sprintf("rolls back to its checkpoint %d", step.Checkpoint)
	if step.Checkpoint == 0 {
		where = "rolls back to its initial state"
	}
	if step.Message < 0 {
		return fmt.Sprintf("%s fails and %s.", t.Processes[step.Process], where)
	}

	msg, name := t.Messages[step.Message], t.Processes[step.Process]
	return fmt.Sprintf("%s has received %s, but %s has undone sending it, so %s %s.",
		name, msg.Name, t.Processes[msg.From], name, where)
}

// checkCutsForConsistency checks each combination of checkpoints for consistency, if there are at
// most maxCuts.
func (a *Analysis) checkCutsForConsistency() {
	saved := a.trace.checkpoints
	a.CutCount = 1
	for _, s := range saved {
		a.CutCount = min(a.CutCount*float64(len(s)), math.MaxFloat64) // JSON has no infinity
	}
	if a.CutCount > maxCuts {
		return
	}

	// A combination is a mixed-radix number, with one digit for the checkpoint of each process.
	for combination := range int(a.CutCount) {
		checked := CutResult{Checkpoints: make([]int, len(saved))}
		cut := make(Cut, len(saved))
		for p := len(saved) - 1; p >= 0; p-- {
			checked.Checkpoints[p] = combination % len(saved[p])
			cut[p] = saved[p][checked.Checkpoints[p]]
			combination /= len(saved[p])
		}

		orphans := a.trace.OrphanMessages(cut)
		checked.Consistent = len(orphans) == 0
		if !checked.Consistent {
			checked.Why = a.trace.describeOrphanMessages(orphans)
		}
		a.Cuts = append(a.Cuts, checked)
	}
}

func (t *Trace) describeOrphanMessages(messages []int) string {
	m := t.Messages[messages[0]]
	text := fmt.Sprintf("%s has received %s, which %s has not sent",
		t.Processes[m.To], m.Name, t.Processes[m.From])
	if more := len(messages) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}
