package report

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

func TestVerdictFollowsFromResults(t *testing.T) {
	for want, change := range map[string]func(*result.Run){
		"Against 3 replicas, RAID-5 + 2 replicas wins on annual risk, space, write speed and rebuild " +
			"traffic, and loses on two lost nodes and hsync.": func(*result.Run) {},
		"loses on two lost nodes, hsync and rebuild time.": func(r *result.Run) {
			r.ResultForScheme(result.RAIDReplicas).Rebuild.Seconds *= 3
		},
		"write speed, hsync and rebuild traffic, and loses on two lost nodes.": func(r *result.Run) {
			r.ResultForScheme(result.RAIDReplicas).Synced.Seconds /= 10
		},
		"The ranking by risk depends most on rack failures": func(r *result.Run) {
			r.Schemes = slices.DeleteFunc(r.Schemes, func(s result.SchemeResult) bool { return s.Scheme == result.RS104 })
		},
		noVerdict: func(r *result.Run) {
			r.ResultForScheme(result.None).ResultForFault(result.Node).PredictedBytes++
			r.Rounds = []result.Round{{Schemes: r.Schemes}}
		},
	} {
		run := sampleRun()
		change(run)
		assert.Contains(t, strings.Join(New(run).Verdict(), " "), want)
	}
}

// The summary of the default schemes must fit on a terminal of 80 by 40 characters.
func TestSummaryFitsOneScreen(t *testing.T) {
	run := sampleRun()
	run.Schemes = slices.DeleteFunc(run.Schemes, func(s result.SchemeResult) bool { return s.Scheme == result.RAIDBoth || s.Scheme == result.RS104 })
	var b bytes.Buffer
	require.NoError(t, New(run).WriteSummary(&b))
	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	assert.LessOrEqual(t, len(lines), 40, b.String())
	for _, line := range lines {
		assert.LessOrEqual(t, len(line), TextWidth, line)
	}
	words := strings.Join(strings.Fields(b.String()), " ")
	assert.Contains(t, words, "Hardware-style RAID-5 inside a node safe 8.3% 17% 17% 29% 1.25x 1.38x")
	assert.Contains(t, words, "Software 2 replicas safe safe safe 1.5% 7.9% 2.00x 2.20x")
	assert.Contains(t, words, "RS-6-3 72 1.7x no 82 70 1.2 s 6.0x")
	assert.Contains(t, words, "- Large files: RS-6-3")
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
	for _, next := range []string{"Against 3 replicas", ">Hardware-style</th>", ">Software</th>", "Durability against cost", ">Method</h2>"} {
		var found bool
		_, rest, found = strings.Cut(rest, next)
		require.True(t, found, next)
	}
	for _, s := range r.Run.Schemes {
		if r.Fleet.LookUp(s.Scheme) == nil {
			continue
		}
		assert.Contains(t, r.durabilityCostChart().wide.svg, ">"+capitalize(s.Title)+"</text>")
	}
}
