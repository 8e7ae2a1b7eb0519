package simulate

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"

	"redoubt/internal/test/deterministic"
)

// TestPlansReplayExactly repeats about one in a hundred of the seeds of TestRandomPlans, and at
// least one for each number of NameNodes. Each must give the same trace twice in this process, and
// again as the first run of a new process.
func TestPlansReplayExactly(t *testing.T) {
	deterministic.SkipUnlessEnabled(t)
	for _, nameNodes := range []int{1, 3, 5} {
		for _, plan := range selectPlans(nameNodes, max(1, int(*seedCount/300))) {
			t.Run(fmt.Sprintf("namenodes=%d,seed=%d", nameNodes, plan.Seed), func(t *testing.T) {
				first := runPlan(t, plan)
				second := runPlan(t, plan)
				assert.Equal(t, first.Trace, second.Trace,
					describeDivergence(first.Log, second.Log))
				assert.Contains(t, runSeedInNewProcess(t, plan.Seed),
					fmt.Sprintf("trace %016x", first.Trace), "a new process gives another trace")
			})
		}
	}
}

// selectPlans returns the first n plans from -plan.seed on that have the given number of NameNodes.
func selectPlans(nameNodes, n int) []*Plan {
	var plans []*Plan
	for seed := *firstSeed; len(plans) < n; seed++ {
		if plan := GeneratePlan(seed); plan.Shape.NameNodes == nameNodes {
			plans = append(plans, plan)
		}
	}
	return plans
}

// runSeedInNewProcess runs TestRandomPlans for one seed in a new process, and returns its output.
func runSeedInNewProcess(t *testing.T, seed uint64) string {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRandomPlans$",
		"-test.timeout=10m", fmt.Sprint("-plan.seed=", seed), "-plan.seeds=1", "-plan.shrink=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Log("new process:", err) // a plan that fails must replay too
	}
	return string(out)
}

// describeDivergence returns the first lines at which two logs differ.
func describeDivergence(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("the logs first differ at line %d:\n%s%s", i+1, a[i], b[i])
		}
	}
	return fmt.Sprintf("the logs have %d and %d lines, and agree until one ends", len(a), len(b))
}
