package journal

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/test/long"

	"github.com/stretchr/testify/require"
)

// The model checks planRecovery and planRepair on every combination of up to three name
// directories. Each directory is blank, or in a state that a real journal went through (see
// recordHistory): it was dropped there, or the NameNode crashed. The model runs the plan with the
// real executor, and cuts the power after every step and within it. It also damages each file in
// turn: before the startup, by a misdirected write during it, or after the crash. In every state
// that results:
//
//   - A startup that succeeds has every acknowledged edit, and can be repeated after a crash.
//   - If an undamaged directory had all those edits, and there was at most one fault, the startup
//     succeeds, unless the fault is an unreadable file or a lost VERSION.
//   - Otherwise, the first repair that "namenode recover" offers loses none of them.
//   - A single faulty file always has a repair, and the startup after a repair succeeds.
//   - A startup renames an unreadable file only to replace it with an intact copy.
//
// After a complete plan, each undamaged directory suffices on its own.

// modelWorld is a state of all name directories, with what the model knows about their past.
type modelWorld struct {
	dirs    [3]*dirState // nil if there are fewer
	origins [3]*recordedState
	damaged [3]bool
	faults  int
	// isUndetectable is set once the faults may have removed all evidence of an acknowledged edit.
	isUndetectable bool
	needsOperator  bool // see dirDamage
	hasStarted     bool // a startup has accepted the directories since the last fault
}

// modelLimits bounds the exploration.
type modelLimits struct {
	faults   int
	restarts int // the number of interrupted startups
}

type recoveryModel struct {
	*dirStates
	seen     map[modelVisit]bool
	trace    []any // how the current state was reached
	refusals int
}

type modelVisit struct {
	world modelWorld
	left  modelLimits
}

// modelRun explores the combinations of some number of recorded states that are at most spread
// apart.
type modelRun struct {
	dirs, spread int
	limits       modelLimits
}

var fullModel = flag.Bool("model.full", false, "explore all combinations of three name directories, which takes minutes")

func listModelRuns() []modelRun {
	const all = 1000
	switch {
	case *fullModel:
		return []modelRun{{1, 0, modelLimits{2, 2}}, {2, all, modelLimits{1, 2}}, {3, all, modelLimits{1, 1}}, {3, all, modelLimits{2, 0}}}
	case long.Enabled():
		return []modelRun{
			{1, 0, modelLimits{1, 2}}, {2, all, modelLimits{1, 1}},
			{3, all, modelLimits{0, 1}}, {3, 1, modelLimits{1, 1}}, {3, 1, modelLimits{2, 0}},
		}
	}
	return []modelRun{{1, 0, modelLimits{1, 1}}, {2, 1, modelLimits{1, 1}}, {2, all, modelLimits{1, 0}}, {2, all, modelLimits{0, 1}}}
}

func TestRecoveryModel(t *testing.T) {
	for name, script := range map[string]func(*historyRecorder){"standalone": runStandaloneHistory, "raft": runRaftHistory} {
		t.Run(name, func(t *testing.T) {
			m := &recoveryModel{dirStates: newDirStates(t)}
			history := m.recordHistory(script)
			for _, run := range listModelRuns() {
				states := 0
				forEachCombination(history, run.dirs, run.spread, func(w modelWorld) {
					m.seen, m.trace = make(map[modelVisit]bool), m.trace[:0]
					m.explore(w, run.limits)
					states += len(m.seen)
				})
				t.Logf("%d of %d recorded states, %+v: %d states", run.dirs, len(history), run.limits, states)
			}
			require.Positive(t, m.refusals)
		})
	}
}

// forEachCombination calls visit for the combinations of n recorded states that are at most spread
// apart, not counting history[0], which is blank. Two directories come in both orders, and three in
// one of their rotations.
func forEachCombination(history []*recordedState, n, spread int, visit func(modelWorld)) {
	var choose func(chosen []*recordedState)
	choose = func(chosen []*recordedState) {
		if len(chosen) < n {
			for _, next := range history {
				if len(chosen) == 0 || n == 2 || next.time >= chosen[len(chosen)-1].time {
					choose(append(chosen, next))
				}
			}
			return
		}
		var w modelWorld
		first, last, sum := len(history), 0, 0
		for _, origin := range chosen {
			if sum += origin.time; origin.time > 0 {
				first, last = min(first, origin.time), max(last, origin.time)
			}
		}
		for i := range chosen {
			w.origins[i] = chosen[(i+sum)%n]
			w.dirs[i] = w.origins[i].dirState
		}
		if last > 0 && last-first <= spread {
			visit(w)
		}
	}
	choose(nil)
}

// explore checks a state in which the NameNode is down, and all that can follow from it.
func (m *recoveryModel) explore(w modelWorld, left modelLimits) {
	if m.seen[modelVisit{w, left}] {
		return
	}
	m.seen[modelVisit{w, left}] = true
	defer func(depth int) { m.trace = m.trace[:depth] }(len(m.trace))
	depth := len(m.trace)
	for i := 0; i < len(w.dirs) && w.dirs[i] != nil && left.faults > 0; i++ {
		for _, d := range m.listDamage(w.dirs[i]) {
			m.trace = append(m.trace[:depth], i, d.name)
			m.explore(w.withDamage(i, d), modelLimits{left.faults - 1, left.restarts})
		}
	}
	m.trace = m.trace[:depth]
	p, err := planRecovery(w.describe(), 0)
	if err != nil {
		m.checkRefusal(w, err)
		return
	}
	m.checkEdits(w, p)
	m.checkUnreadableFilesAreKept(w, p)
	if left.restarts > 0 {
		w.hasStarted = true
		m.runPlan(w, p, p.steps, modelLimits{left.faults, left.restarts - 1})
	}
}

// runPlan runs the steps, and explores a crash at every point.
func (m *recoveryModel) runPlan(w modelWorld, p *recoveryPlan, steps []recoveryStep, left modelLimits) {
	defer func(depth int) { m.trace = m.trace[:depth] }(len(m.trace))
	for n := range steps {
		step, i := steps[n], slices.Index(modelDirs[:], steps[n].dir)
		m.trace = append(m.trace, i, &steps[n])
		result := m.runStep(w.dirs, p, step, true)
		if result.err != nil {
			m.failf(w, "the step failed: %v", result.err)
		}
		for _, w.dirs[i] = range result.cuts {
			m.explore(w.afterPowerFailure(), left)
		}
		w.dirs[i] = result.done
		m.explore(w, left)
		m.explore(w.afterPowerFailure(), left)
		if left.faults > 0 && step.action != stepRemoveLeftovers {
			m.misdirectWrite(w, i, p, steps[n+1:], left)
		}
	}
	isRepair := func(step recoveryStep) bool {
		return step.action != stepRemoveLeftovers && step.name != editlog.InProgressSegmentName(p.last+1) // the new epoch replaces that
	}
	for i, dir := range w.afterPowerFailure().dirs {
		if dir == nil {
			break
		}
		if alone, err := planRecovery([]*dirScan{dir.scans[i]}, 0); err != nil || alone.last != p.last || slices.ContainsFunc(alone.steps, isRepair) {
			m.failf(w, "directory %d is not a finished copy up to transaction %d: %v", i, p.last, err)
		}
	}
}

// misdirectWrite damages each file of the directory that a step has just written to. The remaining
// steps then run unaware of it.
func (m *recoveryModel) misdirectWrite(before modelWorld, dir int, p *recoveryPlan, steps []recoveryStep, left modelLimits) {
	depth := len(m.trace)
	for _, d := range m.listDamage(before.dirs[dir]) {
		if d.removes || d.needsOperator {
			continue
		}
		m.trace = append(m.trace[:depth], dir, d.name, "and the remaining steps")
		w := before.withDamage(dir, d)
		var failed [3]bool
		for _, step := range steps {
			if i := slices.Index(modelDirs[:], step.dir); !failed[i] {
				result := m.runStep(w.dirs, p, step, false)
				w.dirs[i], failed[i] = result.done, result.err != nil
			}
		}
		m.explore(w, modelLimits{left.faults - 1, left.restarts})
	}
	m.trace = m.trace[:depth]
}

// checkEdits checks the edits and the hard state that a plan loads.
func (m *recoveryModel) checkEdits(w modelWorld, p *recoveryPlan) {
	newest, isIntact := w.findNewestOrigin()
	want := newest.acked
	switch {
	case isIntact:
		want = newest.edits // after a power failure, the watermark may not show all acknowledged ones
		if newest.vote != nil && (p.hardState == nil || p.hardState.sequence < newest.vote.sequence) {
			m.failf(w, "the hard state is %v, not %v", p.hardState, newest.vote)
		}
	case w.isUndetectable && !w.hasGoodDir():
		return
	}
	if got := readPlannedEdits(w.dirs, p); !hasPrefix(got, want) {
		m.failf(w, "the edits are %v, but %v were acknowledged", got, want)
	}
}

// checkUnreadableFilesAreKept checks that a startup discards nothing because of an I/O error.
func (m *recoveryModel) checkUnreadableFilesAreKept(w modelWorld, p *recoveryPlan) {
	for _, step := range p.steps {
		content, exists := w.dirs[slices.Index(modelDirs[:], step.dir)].files[step.name]
		if !exists || !strings.HasSuffix(content.Value(), badSectorMark) || step.action != stepQuarantine || step.suffix == staleSuffix {
			continue
		}
		segment, isSegment := editlog.ParseSegmentName(step.name)
		isReplayedFromCopy := isSegment && p.image.TxID < segment.Last && segment.Last <= p.last
		if step.name != p.image.Name && !isReplayedFromCopy {
			m.failf(w, "%v discards a file that may be intact", &step)
		}
	}
}

// checkRefusal checks that a refusal is justified, and that "namenode recover" resolves it.
func (m *recoveryModel) checkRefusal(w modelWorld, refusal error) {
	m.refusals++
	if w.hasStarted {
		m.failf(w, "an interrupted startup cannot be repeated: %v", refusal)
	}
	if w.mustStart() {
		m.failf(w, "startup is refused despite a good directory: %v", refusal)
	}
	repairs := listRepairs(slices.DeleteFunc(w.describe(), func(s *dirScan) bool { return s.blank }), 0)
	if len(repairs) == 0 {
		if w.hasGoodDir() || (w.faults == 1 && !w.isUndetectable && len(w.origins[0].edits) > 0 && w.origins[0].vote == nil) {
			m.failf(w, "there is no repair for: %v", refusal)
		}
		return
	}
	repair := repairs[0].plan
	promised := readPlannedEdits(w.dirs, repair)
	if newest, _ := w.findNewestOrigin(); w.hasGoodDir() && !hasPrefix(promised, newest.acked) {
		m.failf(w, "%s keeps %v, but %v were acknowledged", repairs[0].ID, promised, newest.acked)
	}
	for _, step := range repair.steps {
		result := m.runStep(w.dirs, repair, step, false)
		if w.dirs[slices.Index(modelDirs[:], step.dir)] = result.done; result.err != nil {
			m.failf(w, "%s: %v failed: %v", repairs[0].ID, &step, result.err)
		}
	}
	if p, err := planRecovery(w.describe(), 0); err != nil || !slices.Equal(readPlannedEdits(w.dirs, p), promised) {
		m.failf(w, "%s does not lead to %v: %v", repairs[0].ID, promised, err)
	}
}

func (m *recoveryModel) failf(w modelWorld, format string, args ...any) {
	var text strings.Builder
	for i, origin := range w.origins {
		if origin != nil {
			fmt.Fprintf(&text, "directory %d was %v\n   and is now %v\n", i, origin.dirState, w.dirs[i])
		}
	}
	m.t.Fatalf("%s\n%safter %v", fmt.Sprintf(format, args...), &text, m.trace)
}

// Open follows the plan although it finds most faults only while it loads the files. It changes
// nothing if it refuses, and writes no image.
func TestOpenAgreesWithRecoveryModel(t *testing.T) {
	m := &recoveryModel{dirStates: newDirStates(t)}
	count := 0
	forEachCombination(m.recordHistory(runStandaloneHistory), 2, 1<<10, func(intact modelWorld) {
		for _, d := range append(m.listDamage(intact.dirs[0]), dirDamage{result: intact.dirs[0]}) {
			if count++; count%long.CaseCount(23, 5) != 0 {
				continue
			}
			w := intact.withDamage(0, d)
			disk := m.newDisk(map[string]*dirState{"/a": w.dirs[0], "/b": w.dirs[1]})
			before, machine := readAllFiles(t, disk, "/a", "/b"), newListMachine()
			p, refusal := planRecovery(w.describe(), 0)
			j, err := Open(background, testOptions(newFaultyFS(disk, nil), machine, "/a", "/b"))
			if (err == nil) != (refusal == nil) {
				m.failf(w, "Open returned %v, and the plan %v", err, refusal)
			}
			if err != nil {
				require.True(t, maps.Equal(before, readAllFiles(t, disk, "/a", "/b")), "%v", err)
				continue
			}
			require.True(t, slices.Equal(readPlannedEdits(w.dirs, p), machine.list), "%v: %v", w.dirs, machine.list)
			require.Equal(t, p.image.TxID, dfs.TxID(j.checkpoints.lastImageTxID.Load()))
			require.NoError(t, errors.Join(j.dirs[0].err, j.dirs[1].err, j.Close()), "%v", w.dirs)
		}
	})
}

func (w modelWorld) describe() (scans []*dirScan) {
	for i, dir := range w.dirs {
		if dir != nil {
			scans = append(scans, dir.scans[i])
		}
	}
	return scans
}

func (w modelWorld) withDamage(dir int, d dirDamage) modelWorld {
	w.isUndetectable = w.faults > 0 || d.result.scans[0].blank
	w.dirs[dir], w.damaged[dir] = d.result, true
	w.faults++
	w.needsOperator = w.needsOperator || d.needsOperator
	w.hasStarted = false
	return w
}

func (w modelWorld) afterPowerFailure() modelWorld {
	for i, dir := range w.dirs {
		if dir != nil {
			w.dirs[i] = dir.durable
		}
	}
	return w
}

// findNewestOrigin returns the latest recorded state among the directories, and whether an
// undamaged directory was in that state.
func (w modelWorld) findNewestOrigin() (newest *recordedState, isIntact bool) {
	newest = w.origins[0]
	for i, origin := range w.origins {
		switch {
		case origin == newest:
			isIntact = isIntact || !w.damaged[i]
		case origin != nil && origin.time > newest.time:
			newest, isIntact = origin, !w.damaged[i]
		}
	}
	return newest, isIntact
}

// isGoodDir reports whether a directory is undamaged, and began with every acknowledged edit.
func (w modelWorld) isGoodDir(i int) bool {
	newest, _ := w.findNewestOrigin()
	return w.origins[i] != nil && w.origins[i].time > 0 && !w.damaged[i] && hasPrefix(w.origins[i].edits, newest.acked)
}

func (w modelWorld) hasGoodDir() bool { return w.isGoodDir(0) || w.isGoodDir(1) || w.isGoodDir(2) }

// mustStart reports whether there is a good directory, and at most one fault. If a batch was being
// written, a directory that was dropped before its segment began counts as a second fault: it
// cannot show that the batch was never acknowledged.
func (w modelWorld) mustStart() bool {
	newest, isIntact := w.findNewestOrigin()
	mark, hasWitness := newest.scans[0].mark, false
	hasOpenBatch := newest.scans[0].lastDurableTxID() > mark.durable
	for i, origin := range w.origins {
		if w.isGoodDir(i) {
			own := origin.scans[0].mark
			hasWitness = hasWitness || isIntact || !hasOpenBatch || own.lastEpoch() == mark.lastEpoch() && own.segment == mark.segment && own.end > 0
		}
	}
	return hasWitness && w.faults <= 1 && !w.needsOperator
}

func hasPrefix(edits, prefix []uint64) bool {
	return len(edits) >= len(prefix) && slices.Equal(edits[:len(prefix)], prefix)
}
