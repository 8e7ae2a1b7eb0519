package array

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

var exhaustive = flag.Bool("array.long", false, "crash tests judge every disk with every member away")

// fsState maps file names to contents. It describes one possible state of the array after a crash.
type fsState map[string]string

// crashOracle applies file operations to an array and records every state that is valid after a
// crash: the last acknowledged state, and the result of each operation started since.
type crashOracle struct {
	f               vfs.FS
	durable         fsState // current file names, with their contents as of the last sync
	live            map[string][]byte
	open            map[string]vfs.File
	states          []fsState
	acked           int
	phase           string
	anyWriteDurable bool // unsynced writes may also survive a crash
}

func newCrashOracle() *crashOracle {
	return &crashOracle{durable: fsState{}, live: map[string][]byte{}, open: map[string]vfs.File{}, states: []fsState{{}}}
}

func (o *crashOracle) recordPossiblePostCrashState(phase string) {
	o.phase = phase
	o.states = append(o.states, maps.Clone(o.durable))
}

func (o *crashOracle) markStateDurableOnSuccess(err error) error {
	if err == nil {
		o.acked = len(o.states) - 1
	}
	return err
}

func (o *crashOracle) createFile(name string) error {
	o.durable[name], o.live[name] = "", nil
	o.recordPossiblePostCrashState("create")
	f, err := o.f.Create(name)
	o.open[name] = f
	return err
}

func (o *crashOracle) writeFile(name string, off int, data []byte) error {
	b := o.live[name]
	if end := off + len(data); end > len(b) {
		b = append(b, make([]byte, end-len(b))...)
	}
	copy(b[off:], data)
	return o.modifyFile(name, b, func(f vfs.File) error {
		_, err := f.WriteAt(data, int64(off))
		return err
	})
}

func (o *crashOracle) truncateFile(name string, size int) error {
	b := slices.Clone(o.live[name][:size])
	return o.modifyFile(name, b, func(f vfs.File) error { return f.Truncate(int64(size)) })
}

func (o *crashOracle) modifyFile(name string, newContents []byte, modify func(f vfs.File) error) error {
	o.live[name] = newContents
	if o.anyWriteDurable {
		o.durable[name] = string(newContents)
		o.recordPossiblePostCrashState("write")
	}
	o.phase = "write"
	f := o.open[name]
	if f == nil {
		var err error
		if f, err = o.f.OpenWrite(name); err != nil {
			return err
		}
		o.open[name] = f
	}
	return modify(f)
}

func (o *crashOracle) syncFile(name string) error {
	o.durable[name] = string(o.live[name])
	o.recordPossiblePostCrashState("sync")
	return o.markStateDurableOnSuccess(o.open[name].Sync())
}

func (o *crashOracle) issueBarrier(name string) error {
	o.durable[name] = string(o.live[name])
	o.recordPossiblePostCrashState("barrier")
	return vfs.Barrier(o.open[name])
}

func (o *crashOracle) closeFile(name string) error {
	f := o.open[name]
	delete(o.open, name)
	return f.Close()
}

func (o *crashOracle) syncDir() error {
	o.recordPossiblePostCrashState("sync directory")
	return o.markStateDurableOnSuccess(o.f.SyncDir("/"))
}

func (o *crashOracle) removeFile(name string) error {
	delete(o.durable, name)
	delete(o.live, name)
	o.recordPossiblePostCrashState("remove")
	return o.f.Remove(name)
}

func (o *crashOracle) renameFile(old, new string) error {
	o.durable[new], o.live[new] = o.durable[old], o.live[old]
	delete(o.durable, old)
	delete(o.live, old)
	if f := o.open[old]; f != nil {
		o.open[new] = f
		delete(o.open, old)
	}
	o.recordPossiblePostCrashState("rename")
	return o.f.Rename(old, new)
}

func (o *crashOracle) replaceFileAtomically(name string, data []byte) error {
	// A crash can leave the temporary file behind; checkRecoveredState ignores it.
	o.durable[name], o.live[name] = string(data), data
	o.recordPossiblePostCrashState("publish")
	return o.markStateDurableOnSuccess(o.f.Publish(name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}))
}

// readAllFiles returns the names and contents of all files.
func readAllFiles(f vfs.FS) (fsState, error) {
	entries, err := f.ReadDir("/")
	if err != nil {
		return nil, err
	}
	s := fsState{}
	for _, e := range entries {
		if e.Name[0] == '.' {
			continue
		}
		b, err := vfs.ReadFile(f, "/"+e.Name, 1<<30)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Name, err)
		}
		s["/"+e.Name] = string(b)
	}
	return s, nil
}

func (o *crashOracle) checkRecoveredState(s fsState) error {
	for i := o.acked; i < len(o.states); i++ {
		if maps.Equal(s, o.states[i]) {
			return nil
		}
	}
	text := ""
	for name, b := range s {
		want, there := o.states[o.acked][name]
		text += fmt.Sprintf("; %s has %d bytes, was acknowledged %v with %d, same %v", name, len(b), there, len(want), b == want)
	}
	for name := range o.states[o.acked] {
		if _, ok := s[name]; !ok {
			text += "; " + name + " is gone"
		}
	}
	return errors.New("a state that never was" + text)
}

// simulateDiskLoss simulates the loss of a disk by renaming its directory.
func simulateDiskLoss(f vfs.FS, dir string) error {
	if err := f.Rename(dir, "/away"); err != nil {
		return err
	}
	return f.SyncDir("/")
}

// crashScenario is a workload to interrupt with power failures. After each failure the array is
// checked with all its disks, and again with one disk missing.
type crashScenario struct {
	n               int
	lose            []int
	setup           func(p *crashOracle, a *Array, f vfs.FS) error
	wrap            func(f vfs.FS) vfs.FS
	spare           bool
	run             func(p *crashOracle, a *Array) error
	anyWriteDurable bool
	short           bool // run this scenario even under go test -short
	nested          bool // also crash during crash recovery, even without the -array.long flag
	// secondLoss lists the disks whose removal would be the array's second lost disk. Reads may
	// then fail, but must not return wrong data.
	secondLoss []int
	diskFails  bool // a disk fails while the workload runs
	// tails enables tails for the workload, and gives them the room that a small reserve would deny.
	tails bool
}

func (c crashScenario) arrayConfig(f vfs.FS) Config {
	cfg := configWithDisksOnOneFS(f, c.n)
	cfg.Unit, cfg.reservedSpace = 512, 700
	if c.tails {
		cfg.reservedSpace = 8 << 10
	}
	if c.spare {
		cfg.Spares = []Member{{Dir: "/spare"}}
	}
	return cfg
}

func (c crashScenario) runCrashTest(t *testing.T) {
	if testing.Short() && !c.short {
		t.Skip("long")
	}
	if *exhaustive && !c.tails {
		withTails := c
		withTails.tails = true
		t.Run("with tails", withTails.runCrashTest)
	}

	turn := 0
	newScenario := func() powercut.Scenario {
		p := newCrashOracle()
		p.anyWriteDurable = c.anyWriteDurable
		checked := 0
		return powercut.Scenario{
			Setup: func(f vfs.FS) error {
				a, err := Open(c.arrayConfig(f))
				if err != nil {
					return err
				}
				p.f = a
				err = c.setup(p, a, f)
				p.acked = len(p.states) - 1
				return errors.Join(err, a.Close())
			},
			Phase: func() string { return p.phase },
			Run: func(f vfs.FS) error {
				p.phase = "open"
				disk := f.(*vfs.Mem)
				if c.wrap != nil {
					f = c.wrap(f)
				}
				clear(p.open)
				a, err := Open(c.arrayConfig(f))
				if err != nil {
					return err
				}
				defer a.Close()
				if c.tails {
					a.EnableTails()
				}
				p.f = a
				err = c.run(p, a)
				if err != nil && disk.Stopped() {
					err = vfs.ErrPowerOff // the array may have wrapped the power-off error
				}
				return err
			},
			Recover: func(f vfs.FS) error {
				if !c.nested && !*exhaustive {
					return nil
				}
				turn++
				if i := turn % (len(c.lose) + 1); i < len(c.lose) {
					if err := simulateDiskLoss(f, fmt.Sprint("/m", c.lose[i])); err != nil {
						return err
					}
				}
				a, err := Open(c.arrayConfig(f))
				if err != nil {
					return err
				}
				return a.Close()
			},
			Check: func(f vfs.FS) error {
				checked++
				return c.checkAfterCrash(p, f.(*vfs.Mem), checked)
			},
		}
	}
	const minStates int64 = 50
	count := powercut.ForEachCrashPoint(t, newScenario)
	if c.diskFails && count <= minStates {
		// The time of the failure varies, and a short run ends a series early. The next has other times.
		count += powercut.ForEachCrashPoint(t, newScenario)
	}
	require.Greater(t, count, minStates)
}

// checkAfterCrash checks the recovered array with all disks present, and then without one of the
// disks listed in c.lose. With the -array.long flag, it tries each of those disks in turn.
func (c crashScenario) checkAfterCrash(p *crashOracle, disk *vfs.Mem, crashIndex int) error {
	lostDir := ""
	if _, err := disk.Stat("/away"); err == nil {
		lostDir = "/away" // an earlier check already removed a disk, so do not remove another
	}
	for i, lost := range append([]int{-1}, c.lose...) {
		if lostDir != "" && i > 0 || !*exhaustive && i > 0 && i-1 != crashIndex%max(1, len(c.lose)) {
			continue
		}
		d := disk.CrashClone(vfs.Choice{})
		if lost >= 0 {
			if err := simulateDiskLoss(d, fmt.Sprint("/m", lost)); err != nil {
				return err
			}
		}
		a, err := Open(c.arrayConfig(d))
		if err != nil {
			return fmt.Errorf("with member %d away: %w", lost, err)
		}
		err = c.verifyRecoveredArray(p, a, lost < 0 && lostDir == "" && !c.diskFails)
		if err := errors.Join(err, a.Close()); err != nil {
			return fmt.Errorf("with member %d away: %w", lost, err)
		}
	}
	for _, lost := range c.secondLoss {
		if lostDir != "" {
			break
		}
		d := disk.CrashClone(vfs.Choice{})
		if err := simulateDiskLoss(d, fmt.Sprint("/m", lost)); err != nil {
			return err
		}
		a, err := Open(c.arrayConfig(d))
		if errors.Is(err, ErrLost) {
			continue
		}
		if err == nil {
			err = c.verifyRecoveredArray(p, a, false)
			err = errors.Join(err, a.Close())
		}
		if err != nil {
			return fmt.Errorf("with member %d away as the second: %w", lost, err)
		}
	}
	return nil
}

func (c crashScenario) verifyRecoveredArray(p *crashOracle, a *Array, wantHealthy bool) error {
	s, err := readAllFiles(a)
	if err == nil {
		err = p.checkRecoveredState(s)
	}
	if err != nil || !wantHealthy {
		return err
	}
	if err := a.WaitRebuild(context.Background()); err != nil {
		return err
	}
	if rep, err := a.Verify(context.Background()); err != nil || len(rep.Corrupt) > 0 || rep.Repaired > 0 {
		return fmt.Errorf("verify: %+v, %w", rep, err)
	}
	if s, err = readAllFiles(a); err != nil {
		return err
	}
	return p.checkRecoveredState(s)
}

// runFileWorkload writes files, syncs them in mid-stripe, extends, overwrites, truncates, renames
// and deletes them.
func runFileWorkload(p *crashOracle, _ *Array) error {
	return errors.Join(nil, runSteps(
		func() error { return p.createFile("/a") },
		func() error { return p.writeFile("/a", 0, randomBytes(1, 700)) },
		func() error { return p.syncFile("/a") },
		func() error { return p.writeFile("/a", 700, randomBytes(2, 1500)) }, // write past the end of a stripe
		func() error { return p.syncFile("/a") },
		func() error { return p.writeFile("/a", 2200, randomBytes(3, 100)) },
		func() error { return p.syncFile("/a") },
		func() error { return p.writeFile("/a", 600, randomBytes(4, 50)) }, // overwrite inside a full stripe
		func() error { return p.syncFile("/a") },
		p.syncDir,
		func() error { return p.truncateFile("/a", 1100) },
		func() error { return p.syncFile("/a") },
		func() error { return p.writeFile("/a", 1100, randomBytes(5, 1300)) },
		func() error { return p.syncFile("/a") },
		func() error { return p.closeFile("/a") },
		func() error { return p.renameFile("/a", "/b") },
		p.syncDir,
		func() error { return p.createFile("/c") },
		func() error { return p.writeFile("/c", 0, randomBytes(6, 3000)) },
		func() error { return p.syncFile("/c") },
		func() error { return p.closeFile("/c") },
		func() error { return p.renameFile("/c", "/old") },
		func() error { return p.removeFile("/b") },
		p.syncDir,
		func() error { return p.replaceFileAtomically("/p", randomBytes(7, 40)) },
		func() error { return p.replaceFileAtomically("/p", randomBytes(8, 1400)) },
	))
}

func runSteps(steps ...func() error) error {
	for i, s := range steps {
		if err := s(); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
	}
	return nil
}

// writeInitialFiles creates the files that exist before the workload.
func writeInitialFiles(p *crashOracle, _ *Array, _ vfs.FS) error {
	return runSteps(
		func() error { return p.createFile("/old") },
		func() error { return p.writeFile("/old", 0, randomBytes(10, 2500)) },
		func() error { return p.syncFile("/old") },
		func() error { return p.writeFile("/old", 2000, randomBytes(11, 800)) },
		func() error { return p.syncFile("/old") },
		func() error { return p.closeFile("/old") },
		func() error { return p.createFile("/small") },
		func() error { return p.writeFile("/small", 0, randomBytes(12, 100)) },
		func() error { return p.syncFile("/small") },
		func() error { return p.closeFile("/small") },
		p.syncDir)
}

func TestCrashDuringFileOperations(t *testing.T) {
	crashScenario{n: 3, lose: []int{0, 1, 2}, short: true, nested: true, setup: writeInitialFiles, run: runFileWorkload}.runCrashTest(t)
}

// runBarrierWorkload commits several changes in one batch, and rewrites files whose commits are
// still queued, with and without reopening them.
func runBarrierWorkload(p *crashOracle, _ *Array) error {
	seed := uint64(40)
	write := func(name string, size int) func() error {
		return func() error {
			seed++
			if err := p.writeFile(name, 0, randomBytes(seed, size)); err != nil {
				return err
			}
			return p.issueBarrier(name)
		}
	}
	return runSteps(
		func() error { return p.createFile("/a") },
		write("/old", 1024),
		write("/a", 100),
		func() error { return p.renameFile("/a", "/b") },
		p.syncDir,
		write("/old", 1024),
		write("/old", 1024),
		write("/b", 200),
		func() error { return p.closeFile("/b") },
		write("/b", 1024),
		func() error { return p.syncFile("/old") })
}

func TestCrashDuringBatchedCommits(t *testing.T) {
	crashScenario{n: 3, lose: []int{0, 1, 2}, short: true, setup: writeInitialFiles, run: runBarrierWorkload}.runCrashTest(t)
}

// A disk is rebuilt while a commit is queued. Once it is active, another disk may be lost.
func TestCrashDuringRebuildWithQueuedCommit(t *testing.T) {
	run := func(p *crashOracle, a *Array) error {
		return runSteps(
			func() error { return p.writeFile("/old", 0, randomBytes(39, 1500)) },
			func() error { return p.issueBarrier("/old") },
			func() error { return a.Replace("/m1", "/new") },
			func() error { return a.WaitRebuild(context.Background()) },
			func() error { return runBarrierWorkload(p, a) })
	}
	crashScenario{n: 3, lose: []int{1}, secondLoss: []int{0, 2}, diskFails: true, setup: writeInitialFiles, run: run}.runCrashTest(t)
}

// The log and its checkpoints live off the reserve until a file is deleted.
func TestCrashOnFullDisks(t *testing.T) {
	run := func(p *crashOracle, a *Array) error {
		disk := a.cfg.FS.(*vfs.Mem)
		u, err := disk.Usage("/")
		if err != nil {
			return err
		}
		disk.SetCapacity(u.Capacity - u.Free)
		defer disk.SetCapacity(0)
		for name := "/small"; len(name) < 18; name += "x" {
			if err := errors.Join(p.renameFile(name, name+"x"), p.syncDir()); err != nil {
				return err
			}
		}
		return errors.Join(p.removeFile("/old"), p.syncDir())
	}
	crashScenario{n: 3, lose: []int{0, 1, 2}, setup: writeInitialFiles, run: run}.runCrashTest(t)
}

func TestCrashDuringFileOperationsOnFourDisks(t *testing.T) {
	if !*exhaustive {
		t.Skip("with -array.long")
	}
	crashScenario{n: 4, lose: []int{0, 1, 2, 3}, setup: writeInitialFiles, run: runFileWorkload}.runCrashTest(t)
}

// An array that is already degraded must still survive a crash.
func TestDegradedArraySurvivesCrash(t *testing.T) {
	crashScenario{n: 3, diskFails: true, nested: true, run: runFileWorkload, setup: func(p *crashOracle, a *Array, f vfs.FS) error {
		if err := writeInitialFiles(p, a, f); err != nil {
			return err
		}
		return f.Rename("/m1", "/pulled")
	}}.runCrashTest(t)
}

// A disk fails during the workload, at a different point in each run. If that disk comes back after
// the crash, its stale data must not be used.
func TestCrashAfterMemberDiskFails(t *testing.T) {
	crashScenario{
		n:          3,
		lose:       []int{1},
		secondLoss: []int{0, 2},
		diskFails:  true,
		setup:      writeInitialFiles,
		run:        runFileWorkload,
		wrap:       withFailingDisk(3),
	}.runCrashTest(
		t,
	)
}

// withFailingDisk returns a function that wraps a file system so that disk /m1 fails after 40 to
// 189 operations. Each call of that function delays the failure by opsPerStep more operations,
// wrapping around within that range.
func withFailingDisk(opsPerStep int) func(f vfs.FS) vfs.FS {
	k := 0
	return func(f vfs.FS) vfs.FS {
		x := faultfs.New(f)
		k += opsPerStep
		after := 40 + k%150
		x.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Index > after && faultfs.MatchOpsUnderDir("/m1")(op) {
				return faultfs.Fault{Err: syscall.EIO}
			}
			return faultfs.Fault{}
		})
		return x
	}
}

// A disk fails during the workload, and a spare is rebuilt while files change.
func TestCrashDuringSpareRebuild(t *testing.T) {
	crashScenario{n: 3, lose: []int{1}, secondLoss: []int{0, 2}, spare: true, anyWriteDurable: true, diskFails: true, setup: writeInitialFiles,
		run: func(p *crashOracle, a *Array) error {
			if err := runFileWorkload(p, a); err != nil {
				return err
			}
			p.phase = "rebuild"
			return a.WaitRebuild(context.Background())
		}, wrap: withFailingDisk(7)}.runCrashTest(t)
}

// A disk is replaced, and files change during the rebuild.
func TestCrashDuringDiskReplacement(t *testing.T) {
	for _, pulled := range []bool{false, true} {
		t.Run(fmt.Sprintf("pulled %v", pulled), func(t *testing.T) {
			lose := []int{1}
			if pulled {
				lose = nil
			}
			crashScenario{n: 3, lose: lose, anyWriteDurable: true, diskFails: true, nested: true, setup: func(p *crashOracle, a *Array, f vfs.FS) error {
				err := writeInitialFiles(p, a, f)
				if pulled && err == nil {
					err = f.Rename("/m1", "/pulled")
				}
				return err
			}, run: func(p *crashOracle, a *Array) error {
				p.phase = "replace"
				if err := a.Replace("/m1", "/new"); err != nil {
					return err
				}
				err := runSteps(
					func() error { return p.writeFile("/old", 300, randomBytes(20, 600)) },
					func() error { return p.syncFile("/old") },
					func() error { return p.createFile("/a") },
					func() error { return p.writeFile("/a", 0, randomBytes(21, 1700)) },
					func() error { return p.syncFile("/a") },
					func() error { return p.writeFile("/old", 2700, randomBytes(22, 600)) },
					func() error { return p.syncFile("/old") },
					p.syncDir)
				p.phase = "rebuild"
				if werr := a.WaitRebuild(context.Background()); err == nil {
					err = werr
				}
				return err
			}}.runCrashTest(t)
		})
	}
}

// After a completed rebuild the array is fully redundant, so any disk may be lost.
func TestCrashAfterDiskReplacement(t *testing.T) {
	c := crashScenario{n: 3, lose: []int{0, 2}, anyWriteDurable: true, setup: func(p *crashOracle, a *Array, f vfs.FS) error {
		if err := writeInitialFiles(p, a, f); err != nil {
			return err
		}
		return runSteps(
			func() error { return p.writeFile("/old", 100, randomBytes(30, 20_000)) }, // this write stays unsynced
			func() error { return a.Replace("/m1", "/new") },
			func() error { return a.WaitRebuild(context.Background()) },
			func() error { return p.writeFile("/old", 200, randomBytes(31, 20)) },
			func() error { return p.syncFile("/old") },
			func() error { return p.closeFile("/old") })
	}, run: runFileWorkload}
	c.runCrashTest(t)
}

// A crash while an array is being created does not prevent the next attempt.
func TestCrashDuringArrayCreation(t *testing.T) {
	c := crashScenario{n: 3}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		p := newCrashOracle()
		return powercut.Scenario{
			Phase: func() string { return p.phase },
			Run: func(f vfs.FS) error {
				p.phase = "format"
				a, err := Open(c.arrayConfig(f))
				if err != nil {
					return err
				}
				defer a.Close()
				p.f = a
				return runSteps(func() error { return p.createFile("/a") }, func() error { return p.writeFile("/a", 0, randomBytes(1, 50)) },
					func() error { return p.syncFile("/a") })
			},
			Recover: func(f vfs.FS) error {
				a, err := Open(c.arrayConfig(f))
				if err != nil {
					return err
				}
				return a.Close()
			},
			Check: func(f vfs.FS) error {
				for lost := -1; lost < 3; lost++ {
					d := f.(*vfs.Mem).CrashClone(vfs.Choice{})
					if lost >= 0 && d.Rename(fmt.Sprint("/m", lost), "/away") != nil {
						continue
					}
					a, err := Open(c.arrayConfig(d))
					if err != nil {
						return fmt.Errorf("with %d away: %w", lost, err)
					}
					s, err := readAllFiles(a)
					if err == nil {
						err = p.checkRecoveredState(s)
					}
					if err := errors.Join(err, a.Close()); err != nil {
						return fmt.Errorf("with %d away: %w", lost, err)
					}
				}
				return nil
			},
		}
	})
}

// The power fails while only some superblocks record that the array exists, that a disk has failed
// or that it is rebuilt. What is acknowledged after the restart must not depend on those disks.
func TestRestartCompletesAnInterruptedMembershipChange(t *testing.T) {
	for step := 0; ; step++ {
		disk := vfs.NewMem()
		disk.StopAfter(step)
		if a, err := Open(configWithSmallUnits(disk)); err == nil { // any call may fail for lack of power
			_ = a.markDiskFailed(a.memberDisks()[1], syscall.EIO)
			_ = errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context()), a.Close())
		}
		restarted := disk.CrashClone(vfs.Choice{})
		a := mustOpen(t, configWithSmallUnits(restarted))
		require.NoError(t, a.WaitRebuild(t.Context()))
		mustWriteFile(t, a, "/a", oldContents[:2000])
		status := a.Status()
		for _, lost := range status.Members {
			after := restarted.CrashClone(vfs.Choice{})
			require.NoError(t, simulateDiskLoss(after, lost.Dir))
			if status.Degraded && lost.State == Active.String() {
				requireOpenFails(t, configWithSmallUnits(after), ErrLost.Error())
				continue
			}
			b, err := Open(configWithSmallUnits(after))
			require.NoError(t, err, "step %d, without %s", step, lost.Dir)
			require.Equal(t, oldContents[:2000], mustReadFile(t, b, "/a"), "step %d, without %s", step, lost.Dir)
			require.NoError(t, b.Close())
		}
		if !disk.Stopped() {
			return
		}
	}
}
