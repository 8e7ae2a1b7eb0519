package recoveryline

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/golden"
)

// restartCheckpointsAfterFailure returns the checkpoint from which each process resumes after a
// failure: 0 for its initial state, -1 for its current state.
func restartCheckpointsAfterFailure(t *testing.T, trace, failed string) (line []int) {
	a, err := Analyze(mustParseTrace(t, trace), failed)
	require.NoError(t, err)
	for _, p := range a.Failures[0].Line {
		line = append(line, p.Checkpoint)
	}
	return line
}

// TestDominoEffectMatchesRandellPaper checks the three results in B. Randell's description of the
// domino effect (System Structure for Software Fault Tolerance, 1975), where each process has four
// recovery points. Interactions are bidirectional and placed as his text requires.
func TestDominoEffectMatchesRandellPaper(t *testing.T) {
	var trace strings.Builder
	trace.WriteString("processes P1 P2 P3\n")
	n := 0
	meet := func(a, b string) {
		n++
		fmt.Fprintf(&trace, "%[1]s sends to%[3]d to %[2]s\n%[2]s receives to%[3]d\n%[2]s sends back%[3]d to %[1]s\n%[1]s receives back%[3]d\n", a, b, n)
	}
	save := func(p string) { fmt.Fprintf(&trace, "%s checkpoint\n", p) }
	for range 4 {
		meet("P2", "P3")
		save("P3")
		meet("P2", "P3")
		save("P2")
		meet("P1", "P2")
		save("P1")
	}
	require.Equal(t, []int{4, -1, -1}, restartCheckpointsAfterFailure(t, trace.String(), "P1"), "the others are not affected")
	require.Equal(
		t,
		[]int{3, 4, -1},
		restartCheckpointsAfterFailure(t, trace.String(), "P2"),
		"past an interaction with the first one, which goes back to its third point",
	)
	require.Equal(t, []int{0, 0, 0}, restartCheckpointsAfterFailure(t, trace.String(), "P3"), "all go back to their starting points")
}

// TestRecoveryLinesMatchPublishedDataflowCases runs the test cases of TU Delft's stream processor
// FERDiS (github.com/delftdata/FERDiS, RecoveryLineCalculatorCycleTests and LineGraphTests).
// Records flow continuously along a graph, so between two checkpoints a process receives from every
// upstream process, except, for a forced checkpoint, the one named after "!".
func TestRecoveryLinesMatchPublishedDataflowCases(t *testing.T) {
	line, cycle := []string{"12", "23"}, []string{"12", "23", "34", "32"}
	for _, c := range []struct {
		graph       []string
		checkpoints string
		failed      string
		want        []int
	}{
		{line, "2 3", "1", []int{0, 0, 0}},
		{line, "2 3", "2", []int{-1, 1, 0}},
		{line, "2 3", "3", []int{-1, -1, 1}},
		{cycle, "", "1", []int{0, 0, 0, 0}},
		{cycle, "1 1 1", "1", []int{3, 0, 0, 0}},
		{cycle, "1 2 1 2 1", "1", []int{3, 0, 0, 0}}, // processes 2 and 3 form a cycle and suffer the domino effect
		{cycle, "", "2", []int{-1, 0, 0, 0}},
		{cycle, "1 2 3 4 1 2 3 4", "2", []int{-1, 0, 0, 0}},
		{cycle, "2 3!2 4", "3", []int{-1, 1, 1, 0}},
		{cycle, "2 3!2 4!3", "3", []int{-1, 1, 1, 1}},
		{cycle, "4 3 2 1 4 3 2!3 1", "1", []int{2, 2, 2, 2}},
		{cycle, "4 3 2 1 4 3 2!3 1", "2", []int{-1, 2, 2, 2}},
	} {
		var trace strings.Builder
		fmt.Fprintf(&trace, "processes %s\n", strings.Join([]string{"1", "2", "3", "4"}[:len(c.want)], " "))
		n := 0
		flow := func(edge string) {
			n++
			fmt.Fprintf(&trace, "%c sends m%d to %c\n%c receives m%d\n", edge[0], n, edge[1], edge[1], n)
		}
		for _, p := range strings.Fields(c.checkpoints) {
			for _, edge := range c.graph {
				if edge[1] == p[0] && !strings.HasSuffix(p, "!"+edge[:1]) {
					flow(edge)
				}
			}
			fmt.Fprintf(&trace, "%c checkpoint\n", p[0])
		}
		for _, edge := range slices.Concat(c.graph, c.graph) { // two passes, so that messages cross every dataflow edge
			flow(edge)
		}
		require.Equal(t, c.want, restartCheckpointsAfterFailure(t, trace.String(), c.failed), "%s, %s fails", c.checkpoints, c.failed)
	}
}

// TestDiagramLabelsRollbackSteps checks that the diagram labels each rollback step with the same
// number, message and checkpoint as the text report.
func TestDiagramLabelsRollbackSteps(t *testing.T) {
	for _, example := range []string{"line", "domino"} {
		text, err := examples.ReadFile("examples/" + example + ".trace")
		require.NoError(t, err)
		a, err := Analyze(mustParseTrace(t, string(text)), "")
		require.NoError(t, err)
		for _, line := range a.lines {
			var b strings.Builder
			a.trace.drawDiagram(&b, line, example)
			for i, s := range line.Steps {
				require.Contains(t, b.String(), fmt.Sprintf(`">%d</text>`, i+1))
				if s.Checkpoint > 0 {
					require.Regexp(t, fmt.Sprintf(`<text class="number"[^>]*>%d</text>`, s.Checkpoint), b.String())
				}
				if s.Message >= 0 {
					require.Regexp(t, fmt.Sprintf(`<text class="name"[^>]*>%s</text>`, a.trace.Messages[s.Message].Name), b.String())
				}
			}
			require.Equal(t, len(line.Steps)-1, strings.Count(b.String(), `class="domino"`), "a line for each step before the last")
		}
	}
}

func TestReportExplainsZeroForcedCheckpoints(t *testing.T) {
	for example, want := range map[string]bool{"line": true, "domino": false, "cluster": false} {
		_, out, _ := runCommand(t, "", "--example", example)
		require.Equal(t, want, strings.Contains(out, "Here no message forces a checkpoint"), example)
	}
}

// TestDocDiagramsAreUpToDate checks that the diagrams in docs/concepts/lab.md match the
// HTML report. The -update flag regenerates them.
func TestDocDiagramsAreUpToDate(t *testing.T) {
	for example, failed := range map[string]string{"line": "P2", "domino": "P1"} {
		text, err := examples.ReadFile("examples/" + example + ".trace")
		require.NoError(t, err)
		a, err := Analyze(mustParseTrace(t, string(text)), failed)
		require.NoError(t, err)
		var b strings.Builder
		a.trace.drawDiagram(&b, a.lines[0], "What the failure of "+failed+" undoes")
		head, rest, _ := strings.Cut(b.String(), ">")
		got := []byte(strings.Replace(head, "<svg", `<svg xmlns="http://www.w3.org/2000/svg"`, 1) + "><style>" + css +
			`</style><rect width="100%" height="100%" style="fill: var(--paper)"/>` + rest + "\n")
		require.Equal(t, string(golden.ReadOrUpdateFile(t, "../../../docs/img/recoveryline-"+example+".svg", got)), string(got))
	}
}
