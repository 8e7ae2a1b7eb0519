package simulate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/workload"
)

// firstFaultWithDamage returns a kind of fault that applies to the cluster of smallPlanHeader.
func firstFaultWithDamage(t *testing.T, damage Damage) FaultKind {
	plan, err := ParsePlan(smallPlanHeader)
	require.NoError(t, err)
	kinds := FaultKinds()
	i := slices.IndexFunc(kinds, func(f FaultInfo) bool {
		return f.Damage == damage && f.AppliesTo(plan.Shape.config())
	})
	require.NotEqual(t, -1, i)
	return kinds[i].Kind
}

const smallPlanHeader = `plan seed=7
cluster namenodes=3 datanodes=5 clients=2 lease=10s schemes=replicas-2,rs-3-2
`

func TestGeneratedPlansAreValidAndSurviveTheirText(t *testing.T) {
	const seeds = 300
	faults := 0
	for seed := range uint64(seeds) {
		plan := GeneratePlan(seed)
		require.Equal(t, plan, GeneratePlan(seed))
		parsed, err := ParsePlan(plan.String())
		require.NoError(t, err, "%v", plan)
		require.Equal(t, plan, parsed)
		for _, step := range slices.Concat(plan.Rounds...) {
			if step.isFault() {
				faults++
			}
		}
	}
	assert.GreaterOrEqual(t, faults, 10*seeds*2/3, "a third of the plans have few faults")
}

func TestATenthOfThePlansHaveFewerDataNodesThanReplicas(t *testing.T) {
	const seeds = 5000
	type variant struct {
		dataNodes                 int
		defaultTimers, arrays     bool
		hadoop, native, colinmarc bool
	}
	undersized := 0
	variants := map[variant]bool{}
	for seed := range uint64(seeds) {
		if s := GeneratePlan(seed).Shape; s.DataNodes < 3 && slices.Contains(s.Schemes, "replicas-3") {
			undersized++
			hadoop := s.HadoopCalls && !s.ColinmarcCalls
			variants[variant{s.DataNodes, s.DefaultTimers, s.ArrayDisks > 0, hadoop, s.NativeCalls, s.ColinmarcCalls}] = true
		}
	}
	assert.GreaterOrEqual(t, undersized, seeds/10)
	assert.Len(t, variants, 2*2*2*4, "each size, with both kinds of timers and of volumes, and with four clients")
}

func TestParsePlanReadsSteps(t *testing.T) {
	kind := firstFaultWithDamage(t, NoDamage)
	plan, err := ParsePlan(smallPlanHeader + fmt.Sprintf(`round # a comment
  op create client=1 pick=81
  fault %s event=12 duration=2s pick=5 pause=20ms`, kind))
	require.NoError(t, err)
	assert.Equal(t, []Round{{
		{Op: workload.Op{Kind: "create", Client: 1, Pick: 81}},
		{Fault: Fault{Kind: kind, Pick: 5, Duration: 2 * time.Second}, Event: 12, Pause: 20 * time.Millisecond},
	}}, plan.Rounds)
}

func TestParsePlanRejectsInvalidPlans(t *testing.T) {
	passing := fmt.Sprintln("fault", firstFaultWithDamage(t, NoDamage))
	replica := fmt.Sprintln("fault", firstFaultWithDamage(t, ReplicaDamage))
	namespace := fmt.Sprintln("fault", firstFaultWithDamage(t, NamespaceDamage))
	for _, c := range []struct{ text, err string }{
		{"rund", `line 3: unknown keyword "rund"`},
		{"op create", "must be in a round"},
		{"round\nop", "must have a kind"},
		{"round\nop dance", `unknown operation "dance"`},
		{"round\nfault flood", `unknown fault "flood"`},
		{"round\nop create event=3", `unknown field "event"`},
		{"round\nop create pause=3", "pause: "},
		{"round\nop create client=2", "no client 2"},
		{"round\nupgrade finalize", "must be one of"},
		{"round\nupgrade prepare\nupgrade rollback\nop create", "only faults may follow"},
		{"round\nupgrade prepare\nupgrade rollback\n" + replica, "step 3: "},
		{"cluster datanodes=4", "needs 5 DataNodes"},
		{"cluster schemes=array", "needs arrays"},
		{"cluster copies=3", "needs a single NameNode"},
		{"cluster namenodes=1 lose-name-dirs=true", "needs copies"},
		{"cluster lose-datanodes=5", "a DataNode that it does not lose"},
		{"cluster schemes=replicas-1\nround\n" + replica, "step 1: "},
		{"round\n" + replica + replica, "step 2: "},
		{"round\n" + passing + replica, "step 2: "},
		{"round\n" + namespace + namespace, "step 2: "},
	} {
		_, err := ParsePlan(smallPlanHeader + c.text)
		assert.ErrorContains(t, err, c.err, c.text)
	}
	_, err := ParsePlan(smallPlanHeader + "round\n" + replica + namespace + "round\n" + replica)
	assert.NoError(t, err, "each round has its own budget")
}

func TestUndersizedClusterToleratesOnlyWhatItsDataNodesAllow(t *testing.T) {
	for dataNodes, tolerance := range map[int]int{1: 0, 2: 1, 3: 2, 4: 2} {
		text := fmt.Sprintf("cluster namenodes=1 datanodes=%d clients=1 schemes=replicas-3\nround\n", dataNodes)
		const loss = "fault lose-datanode\n"
		text += strings.Repeat(loss, tolerance)
		_, err := ParsePlan(text)
		assert.NoError(t, err, text)
		_, err = ParsePlan(text + loss)
		assert.ErrorContains(t, err, "could destroy more", text)
	}
}

func TestShrinkKeepsOnlyWhatTheFailureNeeds(t *testing.T) {
	plan := GeneratePlan(1)
	plan.Shape.NameNodes = 5
	last := plan.Rounds[len(plan.Rounds)-1]
	ops := slices.DeleteFunc(slices.Clone(last), Step.isFault)
	needed := Round{ops[1], ops[len(ops)-1]}
	original := plan.String()

	small := plan.Shrink(func(p *Plan) bool {
		require.NoError(t, p.Validate())
		steps := slices.Concat(p.Rounds...)
		return p.Shape.NameNodes > 1 && slices.Contains(steps, needed[0]) && slices.Contains(steps, needed[1])
	})

	assert.Equal(t, []Round{needed}, small.Rounds)
	assert.Equal(t, 3, small.Shape.NameNodes)
	assert.Len(t, small.Shape.Schemes, 1)
	assert.Equal(t, original, plan.String())
}

func TestCoverageCountsOnlySchemesThatHoldData(t *testing.T) {
	kinds := FaultKinds()
	fault := kinds[slices.IndexFunc(kinds, func(f FaultInfo) bool { return len(f.Classes) > 0 })]
	cell := func(column string) string { return fmt.Sprintf("class %d, %s", fault.Classes[0], column) }
	counter := newCoverageCounter(Shape{NameNodes: 3, Schemes: []Scheme{"replicas-2", "rs-3-2"}})
	counter.countFault(fault.Kind)
	counter.markSchemeUsed("rs-3-2")
	counter.countFault(fault.Kind)
	counter.countOp("create", workload.Skipped)

	var total Coverage
	total.Add(counter.finish(time.Hour))
	total.Add(counter.finish(time.Hour))

	assert.Equal(t, "2 plans ran 0 operations and 4 faults in 2.0 hours of virtual time.", total.Summary())
	assert.Equal(t, 2, total.Cells[cell("HA EC")])
	gaps := total.Gaps()
	assert.Subset(t, gaps, []string{cell("EC"), cell("HA replicas"), "operation create"})
	assert.Contains(t, gaps, "check "+checkDeletion)
	assert.NotContains(t, gaps, cell("HA EC"))
	assert.NotContains(t, gaps, "fault "+string(fault.Kind))
}

func TestRingLogKeepsTheLatestLines(t *testing.T) {
	var ring ringLog
	for i := range logCapacity + 2 {
		fmt.Fprint(&ring, i)
	}
	lines := ring.snapshot()
	require.Len(t, lines, logCapacity)
	assert.Equal(t, "2", lines[0])
	assert.Equal(t, fmt.Sprint(logCapacity+1), lines[logCapacity-1])
}

func TestSymptomIgnoresNamesAndNumbers(t *testing.T) {
	symptom := func(detail string) string {
		return (&Result{Violations: []error{Violation{Check: "liveness", Detail: detail}}}).Symptom()
	}
	assert.Equal(t, "liveness: has the orphan", symptom("data4 has the orphan /rbw/blk_7; /a is open"))
	assert.Equal(t, "liveness: is on instead of DataNodes", symptom("/a: blk_7 is on [] instead of 2 DataNodes"))
}
