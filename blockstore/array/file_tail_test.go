package array

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// configWithTails returns the configuration of three disks with stripes of 1,024 bytes, and thus
// tails of up to 512. The budget is so large that only the test starts drains.
func configWithTails(f vfs.FS) Config { return crashScenario{n: 3, tails: true}.arrayConfig(f) }

func mustOpenWithTails(t testing.TB, c Config) *Array {
	t.Helper()
	a := mustOpen(t, c)
	a.EnableTails()
	return a
}

func lookupLoggedTail(t testing.TB, a *Array, name string) string {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	e, err := a.tree.lookup(name)
	require.NoError(t, err)
	return e.file.loggedTail
}

func checkpointLog(a *Array) error {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	return a.checkpointMetadataLogLocked()
}

// runTailWorkload takes files through every transition between tails and stripes.
func runTailWorkload(p *crashOracle, a *Array) error {
	seed := uint64(60)
	writeAndSync := func(name string, off, size int) func() error {
		return func() error {
			seed++
			return runSteps(
				func() error { return p.writeFile(name, off, randomBytes(seed, size)) },
				func() error { return p.syncFile(name) })
		}
	}
	truncateAndSync := func(name string, size int) func() error {
		return func() error {
			return runSteps(
				func() error { return p.truncateFile(name, size) },
				func() error { return p.syncFile(name) })
		}
	}
	drain := func() error {
		p.phase = "drain"
		return a.drainTails()
	}
	checkpoint := func() error {
		p.phase = "checkpoint"
		return checkpointLog(a)
	}

	return runSteps(
		func() error { return p.createFile("/a") },
		writeAndSync("/a", 0, 200),
		writeAndSync("/a", 196, 104),    // rewrite the last four bytes, as in a meta file
		writeAndSync("/old", 2796, 300), // the same, but those bytes are in a stripe
		checkpoint,
		drain, // /old's tail continues in a new stripe
		writeAndSync("/a", 300, 400),
		writeAndSync("/a", 700, 400),  // the tail is too long, so it spills
		writeAndSync("/a", 1000, 200), // the tail takes over the end of one stripe, and all of the next
		truncateAndSync("/a", 1150),   // inside the tail
		drain,
		writeAndSync("/a", 1150, 200),
		truncateAndSync("/a", 900), // below the tail
		writeAndSync("/small", 100, 100),
		func() error { return p.createFile("/b") },
		writeAndSync("/b", 0, 1100),
		func() error { return p.writeFile("/b", 1000, randomBytes(59, 200)) },
		func() error { return p.issueBarrier("/b") },
		drain, // it must skip /b, whose second stripe is in use until the queued commit is durable
		func() error { return p.closeFile("/a") },
		func() error { return p.removeFile("/a") },
		p.syncDir)
}

func TestCrashWithTails(t *testing.T) {
	crashScenario{n: 3, lose: []int{0, 1, 2}, tails: true, short: true, nested: true, setup: writeInitialFiles, run: runTailWorkload}.runCrashTest(t)
}

func TestCrashWithTailsAfterMemberDiskFails(t *testing.T) {
	crashScenario{
		n:          3,
		lose:       []int{1},
		secondLoss: []int{0, 2},
		tails:      true,
		diskFails:  true,
		setup:      writeInitialFiles,
		run:        runTailWorkload,
		wrap:       withFailingDisk(3),
	}.runCrashTest(t)
}

func TestCrashWithTailsDuringRebuild(t *testing.T) {
	long.SkipIfSampling(t)
	runAndAwaitRebuild := func(p *crashOracle, a *Array) error {
		err := runTailWorkload(p, a)
		p.phase = "rebuild"
		return errors.Join(err, a.WaitRebuild(context.Background()))
	}
	scenario := crashScenario{
		n:               3,
		lose:            []int{1},
		secondLoss:      []int{0, 2},
		tails:           true,
		anyWriteDurable: true,
		diskFails:       true,
		setup:           writeInitialFiles,
	}

	t.Run("onto a spare", func(t *testing.T) {
		c := scenario
		c.spare, c.wrap, c.run = true, withFailingDisk(7), runAndAwaitRebuild
		c.runCrashTest(t)
	})
	t.Run("onto a replacement", func(t *testing.T) {
		c := scenario
		c.run = func(p *crashOracle, a *Array) error {
			if err := a.Replace("/m1", "/new"); err != nil {
				return err
			}
			return runAndAwaitRebuild(p, a)
		}
		c.runCrashTest(t)
	})
}

// tailModel applies operations to a file of an array, and to a slice.
type tailModel struct {
	t            *testing.T
	a            *Array
	file         vfs.File
	live, synced []byte
}

func (m *tailModel) writeAtEnd(overlap, size int) {
	off := max(0, len(m.live)-overlap)
	data := randomBytes(uint64(off+size), size)
	mustWriteAt(m.t, m.file, data, off)
	m.live = slices.Concat(m.live[:off], data, m.live[min(len(m.live), off+size):])
}

func (m *tailModel) cut(count int) {
	m.live = m.live[:max(0, len(m.live)-count)]
	require.NoError(m.t, m.file.Truncate(int64(len(m.live))))
}

func (m *tailModel) sync() {
	require.NoError(m.t, m.file.Sync())
	m.synced = slices.Clone(m.live)
}

var tailModelOps = []struct {
	name  string
	apply func(*tailModel)
}{
	{"append", func(m *tailModel) { m.writeAtEnd(0, 200) }},
	{"append too much", func(m *tailModel) { m.writeAtEnd(0, 600) }},
	{"rewrite the end", func(m *tailModel) { m.writeAtEnd(250, 260) }},
	{"rewrite the middle", func(m *tailModel) { m.writeAtEnd(240, 60) }},
	{"cut a little", func(m *tailModel) { m.cut(50) }},
	{"cut more", func(m *tailModel) { m.cut(300) }},
	{"sync", (*tailModel).sync},
	{"drain", func(m *tailModel) { require.NoError(m.t, m.a.drainTails()) }},
	{"checkpoint", func(m *tailModel) { require.NoError(m.t, checkpointLog(m.a)) }},
	{"reopen", func(m *tailModel) {
		require.NoError(m.t, m.file.Close())
		m.file = mustOpenWrite(m.t, m.a, "/a")
	}},
}

// Every short sequence of operations is applied to a file whose tail crosses the end of a stripe. A
// reader must see the result, and a power failure must leave the last synced state, whichever disk is
// lost with it.
func TestTailsMatchModel(t *testing.T) {
	initial := vfs.NewMem()
	a := mustOpenWithTails(t, configWithTails(initial))
	contents := randomBytes(1, 1100)
	mustWriteFile(t, a, "/a", contents[:900])
	f := mustOpenWrite(t, a, "/a")
	mustWriteAt(t, f, contents[900:], 900)
	require.NoError(t, errors.Join(f.Sync(), f.Close(), a.Close()))
	require.Len(t, lookupLoggedTail(t, a, "/a"), 200)

	depth, sequences := long.CaseCount(3, 4), 1
	for range depth {
		sequences *= len(tailModelOps)
	}
	for sequence := range sequences {
		disk := initial.CrashClone(vfs.Choice{})
		a, err := Open(configWithTails(disk))
		require.NoError(t, err)
		m := &tailModel{t: t, a: a, file: mustOpenWrite(t, a, "/a"), live: slices.Clone(contents), synced: contents}

		var history []string
		for digits := sequence; len(history) < depth; digits /= len(tailModelOps) {
			op := tailModelOps[digits%len(tailModelOps)]
			history = append(history, op.name)
			op.apply(m)
			require.Equal(t, m.live, mustReadFile(t, a, "/a"), history)
		}

		for lost := range 2 {
			crashed := disk.CrashClone(vfs.Choice{})
			require.NoError(t, simulateDiskLoss(crashed, fmt.Sprint("/m", (sequence+lost)%3)))
			recovered, err := Open(configWithTails(crashed))
			require.NoError(t, err, history)
			require.Equal(t, m.synced, mustReadFile(t, recovered, "/a"), history)
			require.NoError(t, recovered.Close())
			m.sync() // the second round checks the last operations too
		}
		require.NoError(t, a.Close())
	}
}

// An earlier release can read everything until EnableTails, and nothing from the first tail on.
func TestSuperblocksAreUpgradedBeforeFirstTail(t *testing.T) {
	disk := faultfs.New(vfs.NewMem())
	versionOf := func(dir string) byte { return mustReadFile(t, disk, dir+"/"+superblockFile)[len(superblockMagic)] }
	a := mustOpen(t, configWithTails(disk))
	mustWriteFile(t, a, "/before", randomBytes(1, 200))
	require.Empty(t, lookupLoggedTail(t, a, "/before"))
	require.EqualValues(t, superblockVersion, versionOf("/m0"))

	a.EnableTails()
	disk.ResetTrace()
	mustWriteFile(t, a, "/after", randomBytes(2, 200))
	require.NotEmpty(t, lookupLoggedTail(t, a, "/after"))
	beforeLog, _, _ := strings.Cut(disk.TraceText(), "/meta/log.")
	for _, dir := range []string{"/m0", "/m1", "/m2"} {
		require.Contains(t, beforeLog, "syncdir "+dir+"\n")
		require.EqualValues(t, superblockVersionTails, versionOf(dir))
	}

	require.NoError(t, a.Close())
	a = mustOpen(t, configWithTails(disk))
	require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context())))
	require.EqualValues(t, superblockVersionTails, versionOf("/m0"), "the version must never fall")
	require.EqualValues(t, superblockVersionTails, versionOf("/new"))
}

// A disk that was away, or is new, gets the tails with its log, and is then as good as the others.
func TestJoiningDiskGetsTails(t *testing.T) {
	for _, joining := range []string{"/m1", "/new"} {
		disk := vfs.NewMem()
		a := mustOpenWithTails(t, configWithTails(disk))
		require.NoError(t, a.markDiskFailed(a.memberDisks()[1], syscall.EIO))
		want := randomBytes(1, 300)
		mustWriteFile(t, a, "/a", want)
		require.NoError(t, errors.Join(a.Replace("/m1", joining), a.WaitRebuild(t.Context())))

		log, _, err := findNewestMetadataLog(disk.CrashClone(vfs.Choice{}), joining, a.id)
		require.NoError(t, err)
		tree, err := log.replay()
		require.NoError(t, err)
		require.Equal(t, string(want), tree.files[1].loggedTail)
	}
}

func TestScrubRepairsCorruptTail(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpenWithTails(t, configWithTails(disk))
	want := randomBytes(1, 300)
	mustWriteFile(t, a, "/a", want)

	// Only the scrub can save the file from the loss of the third disk.
	for _, dir := range []string{"/m0", "/m1"} {
		name := metadataLogPath(dir, a.gen)
		log := mustOpenWrite(t, disk, name)
		mustWriteAt(t, log, []byte{^want[0]}, strings.Index(string(mustReadFile(t, disk, name)), string(want)))
		require.NoError(t, errors.Join(log.Sync(), log.Close()))
	}
	_, err := a.Verify(t.Context())
	require.NoError(t, err)
	requireDurableFile(t, disk, "/a", want)
}

func TestSpentBudgetSendsSyncsToStripes(t *testing.T) {
	disk := vfs.NewMem()
	c := configWithTails(disk)
	c.LogBudget = 2 * minTailCost
	a := mustOpenWithTails(t, c)
	a.isDraining = true // as if a drain were slow

	for i, isLogged := range []bool{true, true, false} {
		name := fmt.Sprint("/", i)
		mustWriteFile(t, a, name, randomBytes(1, 200))
		require.Equal(t, isLogged, lookupLoggedTail(t, a, name) != "")
		requireDurableFile(t, disk, name, randomBytes(1, 200))
	}

	mustWriteFile(t, a, "/tiny", randomBytes(1, maxPermanentTailSize))
	require.NoError(t, errors.Join(a.Remove("/0"), a.drainTails()))
	require.Zero(t, a.tree.tailCost)
	require.EqualValues(t, maxPermanentTailSize, a.tree.tailBytes)
}

// A drain that cannot write or sync its stripes leaves its files as they were.
func TestFailedDrainIsInvisible(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Create, faultfs.Write, faultfs.Sync} {
		mem := vfs.NewMem()
		disk := faultfs.New(mem)
		a := mustOpenWithTails(t, configWithTails(disk))
		want := randomBytes(1, 400)
		mustWriteFile(t, a, "/a", want[:300])

		disk.SetHook(func(op faultfs.Op) faultfs.Fault {
			if op.Kind == kind && strings.Contains(op.Name, "/"+objectDir+"/") {
				return faultfs.Fault{Err: syscall.ENOSPC, DropData: true}
			}
			return faultfs.Fault{}
		})
		require.ErrorIs(t, a.drainTails(), syscall.ENOSPC)
		f := mustOpenWrite(t, a, "/a")
		mustWriteAt(t, f, want[300:], 300)
		require.NoError(t, errors.Join(f.Sync(), f.Close()))
		requireDurableFile(t, mem, "/a", want)

		disk.SetHook(nil)
		require.NoError(t, a.drainTails())
		require.Empty(t, lookupLoggedTail(t, a, "/a"))
		requireDurableFile(t, mem, "/a", want)
	}
}

// Small files fill the disks through the log. After a power failure they can all be read and deleted,
// and the space returns.
func TestArrayFullOfTailsStillDeletes(t *testing.T) {
	capacities := []int64{2 << 20, 3 << 20, 6 << 20, 14 << 20}
	for _, capacity := range capacities[:long.CaseCount(2, 4)] {
		disks := []*vfs.Mem{vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}
		open := func() *Array {
			for _, d := range disks {
				d.SetCapacity(capacity)
			}
			return mustOpenWithTails(t, configWithOneFSPerDisk(disks[0], disks[1], disks[2]))
		}
		fill := func(a *Array) (count int) {
			for ; ; count++ {
				_, err := a.Usage("/") // as a DataNode does for each replica
				require.NoError(t, err)
				f, err := a.Create(fmt.Sprint("/", count))
				require.NoError(t, err)
				_, err = f.WriteAt(randomBytes(uint64(count), 8000), 0)
				if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
					require.ErrorIs(t, err, syscall.ENOSPC)
					return count
				}
			}
		}

		first := open()
		count := fill(first)
		require.Greater(t, int64(count)*8000, (capacity-ballastSize)/2)
		for i, d := range disks {
			disks[i] = d.CrashClone(vfs.Choice{})
		}

		a := open()
		for i := range count {
			require.Equal(t, randomBytes(uint64(i), 8000), mustReadFile(t, a, fmt.Sprint("/", i)))
		}
		for name := range strings.FieldsSeq(listNames(t, a, "/")) {
			require.NoError(t, errors.Join(a.Remove("/"+name), a.SyncDir("/")))
		}
		require.Greater(t, fill(a), count*3/4, "capacity %d", capacity)
	}
}

// Another program fills a disk whose capacity had allowed a long history.
func TestFullDiskKeepsTailsOutOfReserve(t *testing.T) {
	full := vfs.NewMem()
	a := mustOpenWithTails(t, configWithOneFSPerDisk(full, vfs.NewMem(), vfs.NewMem()))
	mustWriteFile(t, a, "/kept", randomBytes(1, 1000))
	fillDisk(t, full)

	var names []string
	for err := error(nil); err == nil; {
		names = append(names, fmt.Sprint("/", len(names)))
		f, createErr := a.Create(names[len(names)-1])
		require.NoError(t, createErr)
		mustWriteAt(t, f, randomBytes(1, maxUnloggedTailSize), 0)
		err = errors.Join(f.Sync(), f.Close())
	}
	require.Less(t, len(names)*maxUnloggedTailSize, ballastSize/2)

	kept := mustOpenWrite(t, a, "/kept")
	require.NoError(t, errors.Join(kept.Truncate(500), kept.Sync(), kept.Close()), "a truncation needs no space")
	for _, name := range names {
		require.NoError(t, errors.Join(a.Remove(name), a.SyncDir("/")))
	}
	require.Equal(t, randomBytes(1, 1000)[:500], mustReadFile(t, a, "/kept"))
}

// Writers, readers, background drains, a scrub and two rebuilds run concurrently, followed by a power
// failure and the loss of one more disk.
func TestConcurrentTailsSurviveDiskFailures(t *testing.T) {
	const writers, files, appends, appendSize = 6, 6, 12, 170
	mem := vfs.NewMem()
	disk := faultfs.New(mem)
	c := configWithDisksOnOneFS(disk, 4)
	c.Unit, c.LogBudget = 1024, 8*minTailCost
	a := mustOpenWithTails(t, c)
	nameOf := func(i int) string { return fmt.Sprint("/", i) }
	contentsOf := func(i int) []byte { return randomBytes(uint64(i), appends*appendSize) }

	var finished atomic.Int64
	var wg sync.WaitGroup
	for writer := range writers {
		wg.Go(func() {
			defer finished.Add(1)
			for i := writer * files; i < (writer+1)*files; i++ {
				f, err := a.Create(nameOf(i))
				for end := appendSize; err == nil && end <= appends*appendSize; end += appendSize {
					off := max(0, end-appendSize-4)
					_, err = f.WriteAt(contentsOf(i)[off:end], int64(off))
					got, readErr := vfs.ReadFile(a, nameOf(i), 1<<20)
					assert.Equal(t, contentsOf(i)[:end], got)
					err = errors.Join(err, readErr, f.Sync())
				}
				assert.NoError(t, errors.Join(err, f.Close()))
			}
		})
	}
	wg.Go(func() {
		for finished.Load() < writers {
			report, err := a.Verify(t.Context())
			assert.NoError(t, err)
			assert.Empty(t, report.Corrupt)
		}
	})
	wg.Go(func() {
		disk.SetHook(faultfs.FailOn(syscall.EIO, faultfs.MatchOpsUnderDir("/m2")))
		for i, old := range []string{"/m2", "/m0"} {
			assert.NoError(t, errors.Join(a.Replace(old, fmt.Sprint("/new", i)), a.WaitRebuild(t.Context())))
		}
	})
	wg.Wait()

	for _, lost := range a.Status().Members {
		crashed := mem.CrashClone(vfs.Choice{})
		require.NoError(t, simulateDiskLoss(crashed, lost.Dir))
		recovered := mustOpen(t, configWithDisksOnOneFS(crashed, 4))
		for i := range writers * files {
			require.Equal(t, contentsOf(i), mustReadFile(t, recovered, nameOf(i)))
		}
	}
}

// A disk fails after a flush has recorded the failures, and a commit without that disk joins the
// flush's batch. The commit must not reach any log before the superblocks record the failure.
func TestFailureIsRecordedBeforeCommitThatLacksTheDisk(t *testing.T) {
	for _, isCheckpoint := range []bool{false, true} {
		disk := faultfs.New(vfs.NewMem())
		a := mustOpen(t, configWithSmallUnits(disk))
		mustWriteFile(t, a, "/a", oldContents[:2000])
		require.NoError(t, a.Rename("/a", "/b"))
		a.needCheckpoint = isCheckpoint

		// The flush needs Array.mu right after its first look at the disks.
		a.mu.Lock()
		flushed := make(chan error)
		go func() { flushed <- a.flushMetadataLogUpTo(a.recorded) }()
		waitUntilBlockedIn("flushMetadataLogUpTo")
		a.superblocksStale.Store(true)
		a.memberDisks()[1].state.Store(uint32(Failed))
		disk.ResetTrace()
		a.mu.Unlock()

		require.NoError(t, <-flushed)
		beforeLog, _, _ := strings.Cut(disk.TraceText(), "/meta/log.")
		require.Contains(t, beforeLog, "syncdir /m2\n")
	}
}

// waitUntilBlockedIn returns once a goroutine waits for a mutex within the named function.
func waitUntilBlockedIn(function string) {
	for stacks := make([]byte, 1<<20); ; runtime.Gosched() {
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, function) {
				return
			}
		}
	}
}
