package blockstore_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// The models of block reports and block recovery replace the store with atomic steps. These tests
// check what they assume, on the real store, with one block on two volumes. Each history brings the
// replica into a state, makes a call under a fault, and ends the fault. The invariants are:
//
//  1. "Absent" is true: no configured volume has an acknowledged replica. The store says "unknown"
//     only while a volume is out of service.
//  2. "Deleted" is true: only a power failure brings the replica back.
//  3. Acknowledged bytes, generation stamps and epochs disappear only on a command.
//  4. A replica with the generation stamp of a block recovery has that recovery's length.
//  5. Block reports agree with lookups.
//  6. With full disks, the store opens, saves the epoch and deletes.
//  7. Once the faults have ended, the volumes return, and the block can be recovered and deleted.
//  8. A deleted block leaves no file behind, and no used space.
//  9. A displaced replica stays reported and readable until the NameNode gives it up, or a verified
//     replica has its bytes. Then it is deleted.
//
// The long form runs every history, and the default form a fixed sample.

var layouts = []*layout{
	{name: "plain"},
	{name: "log", hasWAL: true, home: 1},
	{name: "array", hasArray: true},
}

// A call is one event of a history.
type call struct {
	name string
	run  func(*machine) error
}

var (
	create        = call{"create", (*machine).create}
	writeWhole    = call{"write a whole replica", (*machine).writeWhole}
	write         = call{"write", (*machine).write}
	hflush        = call{"hflush", (*machine).hflush}
	hsync         = call{"hsync", (*machine).hsync}
	finalize      = call{"finalize", (*machine).finalize}
	closeWriter   = call{"close the writer", (*machine).closeWriter}
	appendBlock   = call{"append", (*machine).append}
	recoverAppend = call{"recover an append", (*machine).recoverAppend}
	recoverWriter = call{"recover the pipeline", (*machine).recoverWriter}
	recoverClose  = call{"recover a close", (*machine).recoverClose}
	initRecovery  = call{"begin a recovery", (*machine).initRecovery}
	recoverBlock  = call{"recover the block", func(m *machine) error { return m.recoverBlock(0) }}
	truncate      = call{"truncate", func(m *machine) error { return m.recoverBlock(cutSize) }}
	copySame      = call{"copy", func(m *machine) error { return m.copyBlock(1-m.home, 0) }}
	copyShorter   = call{"copy a shorter replica", func(m *machine) error { return m.copyBlock(1-m.home, -cutSize) }}
	copyLonger    = call{"copy a longer replica", func(m *machine) error { return m.copyBlock(m.home, cutSize) }}
	transfer      = call{"transfer", (*machine).transfer}
	move          = call{"move", (*machine).move}
	markCorrupt   = call{"mark as corrupt", (*machine).markCorrupt}
	deleteBlock   = call{"delete", (*machine).delete}
	sweepReplaced = call{"sweep what is replaced", func(m *machine) error { return m.sweep(dfs.NeedReplaced) }}
	sweepDeleted  = call{"sweep what is deleted", func(m *machine) error { return m.sweep(dfs.NeedDeleted) }}
	rot           = call{"the copy rots", (*machine).rot}
	saveEpoch     = call{"save the epoch", (*machine).saveEpoch}
	idle          = call{"idle", (*machine).idle}
	restart       = call{"restart", (*machine).restart}
	kill          = call{"kill and restart", (*machine).killAndRestart}
	powerCycle    = call{"cut the power and restart", (*machine).powerCycle}

	returnVolumes    = call{"the volumes return", (*machine).returnVolumes}
	repairAndRestart = call{"kill, repair the disks and restart", (*machine).repairAndRestart}
)

var calls = []call{
	create, writeWhole, hsync, finalize, closeWriter, appendBlock, recoverAppend, recoverWriter,
	recoverClose, recoverBlock, truncate, copySame, copyShorter, copyLonger, transfer, move,
	markCorrupt, deleteBlock, saveEpoch, idle, restart, kill, powerCycle, returnVolumes,
}

// A state is a state of the replica, and the calls that lead to it.
type state struct {
	name  string
	calls []call
}

var states = []state{
	{"none", nil},
	{"empty", []call{create}},
	{"flushed", []call{create, hflush}},
	{"synced", []call{create, hsync, hflush, write}},
	{"finalized", []call{writeWhole}},
	{"appended", []call{writeWhole, appendBlock, hflush}},
	{"waiting for recovery", []call{create, hsync, hflush, kill}},
	{"under recovery", []call{create, hsync, initRecovery}},
	{"broken", []call{create, hsync, strike(overfull), try(finalize), returnVolumes}},
	{"corrupt", []call{writeWhole, markCorrupt}},
	{"deleted", []call{writeWhole, deleteBlock}},
}

// duplicates are the states in which the other volume has received a copy while the first was away.
var duplicates = []state{
	{"equal", []call{writeWhole, removeVolume, copySame}},
	{"corrupt duplicate", []call{writeWhole, removeVolume, copySame, rot}},
	{"shorter", []call{create, hsync, hflush, removeVolume, copyShorter}},
	{"longer", []call{writeWhole, removeVolume, copyLonger}},
}

// outages are the ways in which the volume with the replica can be in trouble before a call.
var outages = []state{
	{"full", []call{strike(full)}},
	{"full at startup", []call{strike(full), powerCycle}},
	{"ENOSPC", []call{strike(overfull)}},
	{"ENOSPC at startup", []call{strike(overfull), kill}},
	{"stalled", []call{strike(stalled), probe}},
	{"stalled at startup", []call{strike(stalled), kill}},
	{"failed unnoticed", []call{strike(failed)}},
	{"failed", []call{strike(failed), probe}},
	{"failed at startup", []call{strike(failed), kill}},
	{"removed", []call{removeVolume}},
	{"absent", []call{strike(absent), powerCycle}},
	{"empty", []call{strike(empty), powerCycle}},
}

// strike returns the event that a fault hits the disk on which the block was first written.
func strike(f fault) call {
	return call{string(f), func(m *machine) error {
		m.setFault(m.home, f)
		return nil
	}}
}

// try returns a call that may fail.
func try(c call) call {
	return call{"try to " + c.name, func(m *machine) error {
		_ = c.run(m)
		return nil
	}}
}

var probe = call{"probe the volume", func(m *machine) error {
	m.store.CheckVolume(volumeName(m.home))
	return nil
}}

var removeVolume = call{"remove the volume", func(m *machine) error {
	m.setFault(m.home, absent)
	m.isConfigured[m.home] = false
	return m.store.RemoveVolume(volumeName(m.home))
}}

func TestModelWithAFaultAtEveryStep(t *testing.T) {
	forEachState(t, states, func(t *testing.T, l *layout, s state) {
		l.injectAtEveryStep(t, s.calls, calls...)
	})
}

func TestModelWithDisplacedReplicas(t *testing.T) {
	forEachState(t, duplicates, func(t *testing.T, l *layout, s state) {
		l.injectAtEveryStep(t, s.calls, returnVolumes, repairAndRestart)
		displaced := append(slices.Clone(s.calls), returnVolumes)
		l.injectAtEveryStep(t, displaced, idle, sweepReplaced, deleteBlock)
		l.runHistory(t, displaced, injection{}, func(m *machine) {
			m.mustRun(9, idle, idle)
			kept, _ := m.store.QuarantinedBytes()
			isDuplicate := s.name == "equal" || s.name == "corrupt duplicate"
			m.require(isDuplicate == (kept == 0), 9, "the quarantine has %d bytes", kept)
			m.mustRun(9, sweepReplaced)
			kept, _ = m.store.QuarantinedBytes()
			m.require(kept == 0, 9, "the quarantine has %d bytes", kept)
		})
	})
}

func TestModelWithAVolumeInTrouble(t *testing.T) {
	forEachState(t, states, func(t *testing.T, l *layout, s state) {
		for _, outage := range outages {
			t.Run(outage.name, func(t *testing.T) {
				for _, c := range calls {
					if isInSample(t, 53, c.name) {
						l.runCall(t, slices.Concat(s.calls, outage.calls), c, injection{})
					}
				}
			})
		}
	})
}

func TestModelWithFullDisks(t *testing.T) {
	forEachState(t, states, func(t *testing.T, l *layout, s state) {
		l.runHistory(t, s.calls, injection{}, (*machine).checkFullDisks)
	})
}

// maxPowerFailures limits the outcomes of a power failure that are tried after each crash.
const maxPowerFailures = 6

// An injection is a fault that begins at a step. The zero value has no effect.
type injection struct {
	step
	fault fault
}

// injectAtEveryStep runs each call without a fault, and then with each fault at each of its steps.
// It skips a call whose steps are the same as those of an earlier one.
func (l *layout) injectAtEveryStep(t *testing.T, first []call, calls ...call) {
	seen := map[string]bool{}
	for _, c := range calls {
		if !isInSample(t, 7, c.name) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			steps := l.runCall(t, first, c, injection{})
			trace := ""
			for _, s := range steps {
				trace += fmt.Sprint(s.disk, s.op.Kind, s.op.Off, s.op.Len)
			}
			if seen[trace] {
				return
			}
			seen[trace] = true
			for _, s := range steps {
				for _, f := range l.listFaults(s, c.name == repairAndRestart.name) {
					if isInSample(t, 23, s.disk, s.index, f) {
						l.runCall(t, first, c, injection{s, f})
					}
				}
			}
		})
	}
}

// runCall runs a history whose last call is c, and returns the steps of that call.
func (l *layout) runCall(t *testing.T, first []call, c call, inject injection) (steps []step) {
	l.runHistory(t, first, inject, func(m *machine) {
		var counts [2]int
		m.setStepHook(func(disk int, op faultfs.Op) fault {
			// The members of an array work in parallel, so one of them sets the pace.
			if l.hasArray && disk == 0 && !strings.HasPrefix(op.Name, "/m1") {
				return healthy
			}
			counts[disk]++
			steps = append(steps, step{disk, counts[disk], op})
			if disk == inject.disk && counts[disk] == inject.index {
				return inject.fault
			}
			return healthy
		})
		if err := m.run(c); errors.Is(err, errNotApplicable) {
			return
		}
		if inject.fault == crash {
			m.checkPowerFailures(maxPowerFailures)
		} else {
			m.checkPowerFailures(1)
		}
		m.checkRecovery()
	})
	return steps
}

// startupStep matches the operations with which every startup begins, whatever the replica's state.
var startupStep = regexp.MustCompile(`^(lock|protect) |VERSION` +
	`|^mkdir .*/(v|m1|o|meta|finalized|rbw|tmp|aside)$` +
	`|^readdir .*/(current|tmp|m1)$|/m1/array`)

// listFaults returns the faults to inject at an operation. It omits lasting faults that would leave
// the same disk as at a later operation.
func (l *layout) listFaults(s step, includeStartup bool) []fault {
	switch op := s.op; {
	case l.hasArray && (s.disk == 1 || !op.IsMutation()):
		return nil // the other layouts cover a plain volume, and an array hides a read error
	case op.Kind == faultfs.Close, !includeStartup && startupStep.MatchString(op.String()):
		return nil
	case !op.IsMutation():
		return []fault{ioError}
	}
	faults := []fault{ioError, overfull, crash}
	if s.op.Kind == faultfs.Write {
		faults = append(faults, full)
	}
	// On an array, the steps up to the sync of its log are one operation of the store.
	if !l.hasArray || s.op.Kind == faultfs.Sync && strings.Contains(s.op.Name, "/meta/log") {
		faults = append(faults, failed, stalled)
	}
	return faults
}

// isInSample reports whether to run the case that the test's name and key identify. The default
// form runs one in n.
func isInSample(t *testing.T, n uint32, key ...any) bool {
	return long.Enabled() || crc32.ChecksumIEEE(fmt.Append([]byte(t.Name()), key...))%n == 0
}

func forEachState(t *testing.T, states []state, test func(*testing.T, *layout, state)) {
	// The histories consist of goroutine switches and short-lived stores, which runHistory collects.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, l := range layouts {
		l.format(t)
		for _, s := range states {
			t.Run(l.name+"/"+s.name, func(t *testing.T) { test(t, l, s) })
		}
		t.Logf("%s: %d histories", l.name, l.histories)
	}
}

// format prepares the disks with which each history begins.
func (l *layout) format(t *testing.T) {
	l.formatted = [2]*vfs.Mem{vfs.NewMem(), vfs.NewMem()}
	l.histories = 0
	l.checked = map[uint64]bool{}
	synctest.Test(t, func(t *testing.T) {
		m := &machine{layout: l, t: t, disks: l.formatted}
		require.NoError(t, m.start())
		require.NoError(t, m.saveEpoch())
		for i, v := range m.store.Volumes() {
			l.storages[i] = v.Storage
		}
		m.stop()
	})
	for _, disk := range l.formatted {
		disk.SyncAll()
	}
}

// runHistory starts a store, makes the given calls, which must succeed, and continues with rest.
func (l *layout) runHistory(t *testing.T, first []call, inject injection, rest func(*machine)) {
	l.histories++
	if l.histories%16 == 0 {
		runtime.GC()
	}
	synctest.Test(t, func(t *testing.T) {
		m := &machine{layout: l, t: t}
		for i, disk := range l.formatted {
			m.disks[i] = disk.CrashClone(vfs.Choice{})
		}
		m.mayStall[inject.disk] = inject.fault == stalled
		if slices.ContainsFunc(first, func(c call) bool { return c.name == string(stalled) }) {
			m.mayStall[l.home] = true
		}
		m.epoch = 1
		m.seen.Block = dfs.Block{ID: blockID, GenStamp: m.newGenStamp(), Length: packetSize}
		defer m.kill()
		require.NoError(t, m.start())
		m.mustRun(7, first...)
		rest(m)
	})
}

// run makes a call, waits for the work that it leaves to the background, and checks the invariants.
func (m *machine) run(c call) error {
	m.log(c.name)
	err := c.run(m)
	synctest.Wait()
	m.setStepHook(nil)
	if err != nil {
		m.log("it fails")
	}
	m.checkSafety()
	return err
}

// mustRun makes calls whose success an invariant requires.
func (m *machine) mustRun(invariant int, calls ...call) {
	for _, c := range calls {
		err := m.run(c)
		m.require(err == nil, invariant, "%s: %s", c.name,
			strings.ReplaceAll(fmt.Sprint(err), "\n", "; "))
	}
}
