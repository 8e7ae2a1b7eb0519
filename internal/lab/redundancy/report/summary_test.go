package report

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

func TestChartMovesLabelsButNotPoints(t *testing.T) {
	points := []point{{x: 1, y: 1, label: "first"}, {x: 1, y: 1, label: "second"}}
	svg := newScatterChart("", "", "", "", "", nil, points).wide.svg
	markers := regexp.MustCompile(`<circle cx="\S+" cy="\S+"`).FindAllString(svg, -1)
	require.Len(t, markers, 2)
	assert.Equal(t, markers[0], markers[1])
	assert.Contains(t, svg, ">first<")
	assert.Contains(t, svg, ">second<")
}

func TestUnexpectedLossWithholdsVerdict(t *testing.T) {
	run := sampleRun()
	run.ResultForScheme(result.None).ResultForFault(result.Node).PredictedBytes++
	run.Rounds = []result.Round{{Schemes: run.Schemes}}
	r := New(run)
	assert.Equal(t, noVerdict, r.Verdict())
	assert.Empty(t, r.listRecommendations())
}

func TestPartialRunGivesNoAdvice(t *testing.T) {
	for name, change := range map[string]func(*result.Run){
		"interrupted":    func(r *result.Run) { r.Interrupted = "interrupted in round 2 of 3, RS-3-2" },
		"chosen schemes": func(r *result.Run) { r.Schemes = r.Schemes[:4] },
		"failed scheme":  func(r *result.Run) { r.ResultForScheme(result.Three).Err = "disk full" },
	} {
		run := sampleRun()
		change(run)
		r := New(run)

		var b bytes.Buffer
		require.NoError(t, errors.Join(r.WriteSummary(&b), r.WriteText(&b), r.WriteHTML(&b)))
		assert.Contains(t, b.String(), partialVerdict, name)
		assert.NotRegexp(t, `(- |<li>)Use |is as cheap|[wW]inner`, b.String(), name)
	}
}

// The summary of the default schemes must fit on a terminal of 80 by 42 characters.
func TestSummaryFitsOneScreen(t *testing.T) {
	run := sampleRun()
	run.Schemes = slices.DeleteFunc(run.Schemes, func(s result.SchemeResult) bool { return s.Scheme == result.RAIDBoth || s.Scheme == result.RS104 })
	var b bytes.Buffer
	require.NoError(t, New(run).WriteSummary(&b))
	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	assert.LessOrEqual(t, len(lines), 42, b.String())
	for _, line := range lines {
		assert.LessOrEqual(t, len(line), TextWidth, line)
	}
	words := strings.Join(strings.Fields(b.String()), " ")
	assert.Contains(t, words, "Hardware-style RAID-5 inside a node safe 8.3% 17% 17% 29% 12.2 TB 1.25x 1.38x")
	assert.Contains(t, words, "Software 2 replicas safe safe safe 1.5% 7.9% 7.54 GB 2.00x 2.20x")
	assert.Contains(t, words, "RS-6-3 72 1.7x 82 70 1.2 s 6.0x")
	assert.Regexp(t, "^On 12 machines in 6 racks, use software .* - Use RS-6-3 for large files.* Scheme ", words)
	assert.Contains(t, words, "mostly single unreadable sectors")
}

func TestOnlyZeroLossIsSafe(t *testing.T) {
	for share, want := range map[float64]string{0: "safe", 1e-12: "<0.1%", 0.0151: "1.5%", 0.0999: "10%", 1: "100%"} {
		assert.Equal(t, want, formatLoss(share))
	}
}

func TestPageBeginsWithVerdictTableAndChart(t *testing.T) {
	r := New(sampleRun())
	var b bytes.Buffer
	require.NoError(t, r.WriteHTML(&b))
	rest := b.String()
	for _, next := range []string{
		"use software redundancy", "<li>Use RS-6-3", ">Expected loss/PB<",
		">Hardware-style</th>", ">Software</th>", "Durability against cost", ">Method</h2>",
	} {
		var found bool
		_, rest, found = strings.Cut(rest, next)
		require.True(t, found, next)
	}
	chart := r.durabilityCostChart()
	for _, e := range r.listEstimates() {
		assert.Equal(t, 2, strings.Count(chart.wide.svg, ">"+capitalize(e.Scheme.Title())+"</text>"), "each panel labels %s", e.Scheme)
	}
}
