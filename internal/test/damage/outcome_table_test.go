package damage

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
)

var exhaustive = flag.Bool("damage.long", false, "damage every byte, sector and record, not a selection of them")

var showDetails = flag.Bool("damage.show", false, "log the outcome of every case")

// The tests close thousands of NameNodes, each of which stays reachable through its sync.Pools for
// two garbage collections. With CI's higher GOGC, the heap would grow with every cycle.
func init() { debug.SetGCPercent(100) }

// outcome classifies how a program handled a corruption.
type outcome string

const (
	harmless outcome = "harmless" // the corruption lost no acknowledged data and needed no repair
	repaired outcome = "repaired" // the program repaired the corruption without loss, and logged it
	refused  outcome = "refused"  // the program refused to go on, naming the corrupt file and position
	reported outcome = "reported" // readers get an error and the NameNode is notified
	lost     outcome = "lost"     // data was lost and the loss logged; acceptable only if HDFS loses it too
	silent   outcome = "SILENT"   // acknowledged data lost or changed without any report
	vague    outcome = "VAGUE"    // the program refused to go on, but did not name the file or position
)

var outcomes = []outcome{harmless, repaired, refused, reported, lost, vague, silent}

// checkOutcome fails the test unless a case has one of the allowed outcomes.
func checkOutcome(t *testing.T, name string, o outcome, reason string, allowed ...outcome) {
	t.Helper()
	if !slices.Contains(allowed, o) {
		t.Errorf("%s: %s, want one of %v: %s", name, o, allowed, reason)
	} else if *showDetails {
		t.Logf("%s: %s: %s", name, o, reason)
	}
}

// resultTable counts test outcomes by kind of file, kind of corruption, and whether the corrupted
// data had a second copy.
type resultTable struct {
	mu     sync.Mutex
	counts map[string]map[outcome]int
	order  []string
	total  map[outcome]int
}

func newResultTable() *resultTable {
	return &resultTable{counts: map[string]map[outcome]int{}, total: map[outcome]int{}}
}

func (tb *resultTable) add(copies int, fileKind, corruptionClass string, o outcome) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	row := fmt.Sprintf("%-22s | %-16s | %d", fileKind, corruptionClass, copies)
	if tb.counts[row] == nil {
		tb.counts[row] = map[outcome]int{}
		tb.order = append(tb.order, row)
	}
	tb.counts[row][o]++
	tb.total[o]++
}

func (tb *resultTable) print(t *testing.T) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	var b strings.Builder
	head := fmt.Sprintf("| %-22s | %-16s | copies", "file", "damage")
	for _, o := range outcomes {
		head += fmt.Sprintf(" | %8s", o)
	}
	fmt.Fprintf(&b, "\n%s |\n", head)
	line := func(name string, counts map[outcome]int) {
		fmt.Fprintf(&b, "| %s     ", name)
		for _, o := range outcomes {
			fmt.Fprintf(&b, " | %8d", counts[o])
		}
		b.WriteString(" |\n")
	}
	slices.SortStableFunc(tb.order, func(a, b string) int {
		return strings.Compare(a[:22]+a[len(a)-1:]+a, b[:22]+b[len(b)-1:]+b)
	})
	byKind, kinds := map[string]map[outcome]int{}, []string(nil)
	for _, row := range tb.order {
		line(row, tb.counts[row])
		kind := row[:25] + fmt.Sprintf("%-16s | ", "all of them") + row[len(row)-1:]
		if byKind[kind] == nil {
			byKind[kind] = map[outcome]int{}
			kinds = append(kinds, kind)
		}
		for o, n := range tb.counts[row] {
			byKind[kind][o] += n
		}
	}
	for _, kind := range kinds {
		line(kind, byKind[kind])
	}
	line(fmt.Sprintf("%-22s | %-16s |  ", "all", ""), tb.total)
	t.Log(b.String())
	for _, never := range []outcome{silent, vague} {
		if tb.total[never] > 0 {
			t.Errorf("%s: %d", never, tb.total[never])
		}
	}
}
