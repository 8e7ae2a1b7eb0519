package simulate

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"redoubt/internal/lab/workload"
)

// Coverage counts the faults, operations and checks that simulation runs have exercised. It can be
// stored as JSON.
type Coverage struct {
	Runs          int
	VirtualTime   time.Duration
	LongestSettle time.Duration // longest time to restore redundancy after faults ended

	Faults   map[string]int // faults that took effect, by kind
	Ops      map[string]int // operations that the cluster acknowledged or refused, by kind
	Checks   map[string]int // times that each Inspector check ran, by name
	Upgrades map[string]int // completed steps of rolling upgrades, by action
	Restores map[string]int // restores of lost name directories, by outcome
	// Cells holds the fault counts that Table prints, keyed by row and column. A fault counts once
	// for each type of redundancy, such as erasure coding, that held acknowledged data at the time.
	Cells map[string]int
	// Tails holds the counts that TailTable prints, keyed by row and column.
	Tails map[string]int
}

// Add adds the counts of other to c.
func (c *Coverage) Add(other Coverage) {
	c.Runs += other.Runs
	c.VirtualTime += other.VirtualTime
	c.LongestSettle = max(c.LongestSettle, other.LongestSettle)
	c.Faults = addCounts(c.Faults, other.Faults)
	c.Ops = addCounts(c.Ops, other.Ops)
	c.Checks = addCounts(c.Checks, other.Checks)
	c.Upgrades = addCounts(c.Upgrades, other.Upgrades)
	c.Restores = addCounts(c.Restores, other.Restores)
	c.Cells = addCounts(c.Cells, other.Cells)
	c.Tails = addCounts(c.Tails, other.Tails)
}

func addCounts(total, counts map[string]int) map[string]int {
	if total == nil {
		total = map[string]int{}
	}
	for key, n := range counts {
		total[key] += n
	}
	return total
}

func sumCounts(counts map[string]int) int {
	sum := 0
	for _, n := range counts {
		sum += n
	}
	return sum
}

// Summary returns a sentence with the total runs, operations, faults and virtual time.
func (c *Coverage) Summary() string {
	return fmt.Sprintf("%d plans ran %d operations and %d faults in %.1f hours of virtual time.",
		c.Runs, sumCounts(c.Ops), sumCounts(c.Faults), c.VirtualTime.Hours())
}

// UpgradeSummary returns a sentence with the number of rolling upgrades.
func (c *Coverage) UpgradeSummary() string {
	count := func(action UpgradeAction) int { return c.Upgrades[string(action)] }
	return fmt.Sprintf("Of %d rolling upgrades, %d were downgraded and %d were rolled back.",
		count(upgradePrepare), count(upgradeDowngrade), count(upgradeRollback))
}

// The outcomes of a restore of lost name directories.
const (
	restoreComplete = "complete" // the copy had every edit
	restoreUnforced = "unforced" // it lacked edits, but the NameNode left safe mode by itself
	restoreForced   = "forced"   // it lacked edits, and forceExit was needed
)

// RestoreSummary returns a sentence with the number of restores of lost name directories.
func (c *Coverage) RestoreSummary() string {
	total := sumCounts(c.Restores)
	return fmt.Sprintf("Of %d restores of lost name directories, %d lost edits and %d needed `forceExit`.",
		total, total-c.Restores[restoreComplete], c.Restores[restoreForced])
}

// Gaps lists what the simulation never exercised: cells of [Coverage.Table] and
// [Coverage.TailTable], fault kinds, operation kinds, upgrade actions, restores and checks.
func (c *Coverage) Gaps() []string {
	var gaps []string
	for class := 1; class <= NumFaultClasses; class++ {
		for _, col := range coverageColumns() {
			if key := col.cellKey(class); c.Cells[key] == 0 && col.allowsFaultClass(class) {
				gaps = append(gaps, key)
			}
		}
	}
	for _, event := range tailEvents {
		for _, condition := range arrayConditions {
			isRequired := event == tailLogged || condition == arrayHealthy // the others are rare
			if key := tailCellKey(event, condition); isRequired && c.Tails[key] == 0 {
				gaps = append(gaps, key)
			}
		}
	}
	for _, info := range FaultKinds() {
		if c.Faults[string(info.Kind)] == 0 {
			gaps = append(gaps, "fault "+string(info.Kind))
		}
	}
	for _, kind := range workload.Kinds() {
		if c.Ops[string(kind)] == 0 {
			gaps = append(gaps, "operation "+string(kind))
		}
	}
	for _, action := range upgradeActions {
		if c.Upgrades[string(action)] == 0 {
			gaps = append(gaps, "upgrade "+string(action))
		}
	}
	for _, outcome := range []string{restoreComplete, restoreForced} {
		if c.Restores[outcome] == 0 {
			gaps = append(gaps, outcome+" restore")
		}
	}
	for _, check := range countedChecks {
		if c.Checks[check] == 0 {
			gaps = append(gaps, "check "+check)
		}
	}
	return gaps
}

// Table returns a Markdown table of fault counts, by fault class and type of redundancy.
func (c *Coverage) Table() string {
	var b strings.Builder
	columns := coverageColumns()
	b.WriteString("| Fault class |")
	for _, col := range columns {
		fmt.Fprintf(&b, " %v |", col)
	}
	fmt.Fprintf(&b, "\n| --- |%s\n", strings.Repeat(" ---: |", len(columns)))
	for class := 1; class <= NumFaultClasses; class++ {
		fmt.Fprintf(&b, "| %d. %s |", class, FaultClassName(class))
		for _, col := range columns {
			if col.allowsFaultClass(class) {
				fmt.Fprintf(&b, " %d |", c.Cells[col.cellKey(class)])
			} else {
				b.WriteString(" - |")
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TailTable returns a Markdown table of what the arrays did with tails, and in which condition.
func (c *Coverage) TailTable() string {
	var b strings.Builder
	b.WriteString("| In an array's log |")
	for _, condition := range arrayConditions {
		fmt.Fprintf(&b, " %s |", condition)
	}
	fmt.Fprintf(&b, "\n| --- |%s\n", strings.Repeat(" ---: |", len(arrayConditions)))

	for _, event := range tailEvents {
		fmt.Fprintf(&b, "| %s |", event)
		for _, condition := range arrayConditions {
			fmt.Fprintf(&b, " %d |", c.Tails[tailCellKey(event, condition)])
		}
		b.WriteString("\n")
	}
	return b.String()
}

func tailCellKey(event tailEvent, condition arrayCondition) string {
	return fmt.Sprintf("%s, %s", event, condition)
}

// coverageColumn is a column of [Coverage.Table]: one type of redundancy, with or without HA.
type coverageColumn struct {
	family string
	ha     bool // whether the cluster has several NameNodes
}

func coverageColumns() []coverageColumn {
	var columns []coverageColumn
	for _, ha := range []bool{false, true} {
		for _, family := range []string{familyReplicas, familyArray, familyRAID5, familyEC} {
			columns = append(columns, coverageColumn{family: family, ha: ha})
		}
	}
	return columns
}

func (col coverageColumn) String() string {
	if col.ha {
		return "HA " + col.family
	}
	return col.family
}

// allowsFaultClass reports whether a class of faults can occur in this column's kind of cluster.
func (col coverageColumn) allowsFaultClass(faultClass int) bool {
	const clockJump, writeHole = 19, 24
	switch faultClass {
	case clockJump:
		return col.ha // clock jumps are injected only into HA NameNodes
	case writeHole:
		return col.family != familyReplicas
	default:
		return true
	}
}

func (col coverageColumn) cellKey(faultClass int) string {
	return fmt.Sprintf("class %d, %v", faultClass, col)
}

// coverageCounter collects the Coverage of one simulation run. It is safe for concurrent use.
type coverageCounter struct {
	shape Shape

	mu       sync.Mutex
	coverage Coverage
	families map[string]bool // types of redundancy that hold acknowledged data
}

func newCoverageCounter(shape Shape) *coverageCounter {
	return &coverageCounter{
		shape:    shape,
		coverage: Coverage{Runs: 1, Faults: map[string]int{}, Ops: map[string]int{}, Cells: map[string]int{}},
		families: map[string]bool{},
	}
}

// markSchemeUsed records that a write with the given redundancy scheme was acknowledged. If the
// DataNodes have RAID-5 arrays, the write also counts as a use of arrays.
func (c *coverageCounter) markSchemeUsed(name Scheme) {
	c.mu.Lock()
	defer c.mu.Unlock()
	scheme, _ := lookUpScheme(name)
	c.families[scheme.family] = true
	if c.shape.ArrayDisks > 0 {
		c.families[familyArray] = true
	}
}

// countFault counts a fault that has taken effect.
func (c *coverageCounter) countFault(kind FaultKind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coverage.Faults[string(kind)]++
	info, _ := findFaultInfo(kind)
	for family := range c.families {
		col := coverageColumn{family: family, ha: c.shape.NameNodes > 1}
		for _, class := range info.Classes {
			c.coverage.Cells[col.cellKey(class)]++
		}
	}
}

func (c *coverageCounter) countOp(kind workload.Kind, outcome workload.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if outcome == workload.OK || outcome == workload.Refused {
		c.coverage.Ops[string(kind)]++
	}
}

func (c *coverageCounter) countUpgradeAction(action UpgradeAction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coverage.Upgrades = addCounts(c.coverage.Upgrades, map[string]int{string(action): 1})
}

func (c *coverageCounter) countRestore(hasLostEdits, wasForced bool) {
	outcome := restoreComplete
	if wasForced {
		outcome = restoreForced
	} else if hasLostEdits {
		outcome = restoreUnforced
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.coverage.Restores = addCounts(c.coverage.Restores, map[string]int{outcome: 1})
}

func (c *coverageCounter) countTailEvent(event tailEvent, condition arrayCondition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := map[string]int{tailCellKey(event, condition): 1}
	if c.shape.OldRelease {
		counts[tailCellKey(event, arrayUpgraded)] = 1
	}
	c.coverage.Tails = addCounts(c.coverage.Tails, counts)
}

func (c *coverageCounter) countChecks(counts map[string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coverage.Checks = addCounts(c.coverage.Checks, counts)
}

func (c *coverageCounter) recordSettleTime(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coverage.LongestSettle = max(c.coverage.LongestSettle, d)
}

// finish returns the Coverage collected so far, with elapsed as its virtual time.
func (c *coverageCounter) finish(elapsed time.Duration) Coverage {
	c.mu.Lock()
	defer c.mu.Unlock()
	result := Coverage{VirtualTime: elapsed}
	result.Add(c.coverage)
	return result
}
