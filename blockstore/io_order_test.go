package blockstore

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/vfs"
)

// The tests in this file run each call of the store once without a fault, and then fail each of its
// disk operations in turn: with EIO, and with ENOSPC or EMFILE where those are possible. After every
// run, checkInvariants must hold.
//
// The files in testdata/io list each call's changes to the disk, in order. A failed operation must
// fail the call and have no other consequence, unless its line names the consequences in brackets.
// Reads are listed only if they are such an exception.

// An ioScenario prepares the store, calls f.start, and returns the result of the calls under test.
// The store begins with block 1, which is finalized with 1300 bytes and generation stamp 10.
type ioScenario struct {
	name string
	run  func(f *ioFixture) error
}

func TestIOOfWrites(t *testing.T) {
	checkIO(t, "writes", []ioScenario{
		{"write, hsync and finalize", func(f *ioFixture) error {
			f.start()
			return f.runSteps(f.create(300, false), f.flush(600), f.hsync, f.flush(1100), f.hsync, f.flush(1200), f.finalize)
		}},
		{"write without room for a tail file", func(f *ioFixture) error {
			f.must(f.runSteps(f.create(2, false), f.flush(600), f.hsync, f.flush(650)))
			f.lacksRoom = isWriteTo(tailSuffix)
			f.start()
			return f.runSteps(f.flush(700), f.flush(800))
		}},
		{"write a whole replica over a stray file", func(f *ioFixture) error {
			writeFiles(f.t, f.mem, map[string]string{f.v.dataPath(2, inRBW): "stray"})
			f.start()
			return f.writeWholeReplica(f.s, 2, 10, 600)
		}},
		{"transfer an unfinalized replica", func(f *ioFixture) error {
			f.must(f.runSteps(f.create(2, true), f.write(600)))
			f.start()
			x, err := f.w.ToRBW()
			f.blocks[2].synced = x.Block.Length
			return err
		}},
		{"abandon a transfer that replaces a stale replica", func(f *ioFixture) error {
			f.blocks[1] = &blockExpectation{sent: 1300, mayBeMissing: true}
			f.start()
			w, err := f.s.Create(CreateOptions{Block: testBlock(1, 11), Temporary: true, Replace: true})
			if err != nil {
				return err
			}
			return w.Close()
		}},
		{"replace a replica with an equal generation stamp", func(f *ioFixture) error { return f.replaceBlock1(10) }},
		{"replace an older replica", func(f *ioFixture) error { return f.replaceBlock1(11) }},
		{"move to another volume", func(f *ioFixture) error {
			f.dirs = append(f.dirs, "/w")
			f.must(f.s.AddVolume(VolumeConfig{Dir: "/w", Type: dfs.StorageArchive}))
			f.start()
			_, _, err := f.s.Move(f.t.Context(), optionsForMoveToArchive(testBlock(1, 10)))
			return err
		}},
		{"shut down during a write", func(f *ioFixture) error {
			f.openBlock2()
			f.start()
			return f.s.Close()
		}},
	})
}

func TestIOOfRecoveries(t *testing.T) {
	appendToBlock1 := func(f *ioFixture) (err error) {
		f.blocks[1].finalized = false
		f.start()
		if f.w, err = f.s.Append(testBlock(1, 10), 11, 1300); err == nil {
			f.blocks[1].genStamp = 11
		}
		return err
	}
	checkIO(t, "recoveries", []ioScenario{
		{"append", appendToBlock1},
		{"append during a short-circuit read", func(f *ioFixture) error {
			f.s.cfg.LocalReaders = new(readersOfAllBlocks)
			return appendToBlock1(f)
		}},
		{"recover a pipeline whose bytes are all acknowledged", func(f *ioFixture) error {
			f.must(f.runSteps(f.create(2, false), f.flush(600)))
			return f.recoverPipeline(600)
		}},
		{"recover a pipeline with unacknowledged bytes", func(f *ioFixture) error {
			f.openBlock2()
			f.must(f.write(2000)())
			return f.recoverPipeline(1100)
		}},
		{"recover the close of a finalized replica", func(f *ioFixture) error {
			f.start()
			return f.expectFinalizedAfterCrash(f.s.RecoverClose(testBlock(1, 10), 11, 1300))
		}},
		{"recover a finalized replica at its length", func(f *ioFixture) error {
			f.start()
			return f.recoverBlock(1, 11, 1300)
		}},
		{"truncate a finalized replica", func(f *ioFixture) error {
			f.blocks[1] = &blockExpectation{sent: 1300, synced: 700}
			f.start()
			return f.recoverBlock(1, 11, 700)
		}},
		{"reload a replica whose sync has failed", func(f *ioFixture) error {
			f.openBlock2()
			f.failDuring(isOp(faultfs.Sync, "blk_2"), f.hsync)
			f.start()
			return f.closeAndReload()
		}},
		{"reload a replica whose finalization has failed", func(f *ioFixture) error {
			f.openBlock2()
			f.failDuring(isOp(faultfs.SyncDir, "subdir0"), f.finalize)
			f.start()
			return f.closeAndReload()
		}},
	})
}

func TestIOOfDeletions(t *testing.T) {
	checkIO(t, "deletions", []ioScenario{
		{"delete a finalized replica", func(f *ioFixture) error { return f.deleteBlock(1) }},
		{"delete a replica that is being written", func(f *ioFixture) error {
			f.openBlock2()
			return f.deleteBlock(2)
		}},
		{"delete a replica whose finalization has failed", func(f *ioFixture) error {
			f.openBlock2()
			f.failDuring(isOp(faultfs.Rename, "blk_2"), f.finalize)
			return f.deleteBlock(2)
		}},
		{"mark a replica as corrupt", func(f *ioFixture) error {
			f.blocks[1].mayBeMissing = true
			f.start()
			f.s.MarkCorrupt(testBlock(1, 10))
			return nil
		}},
		{"delete a corrupt replica", func(f *ioFixture) error {
			f.s.MarkCorrupt(testBlock(1, 10))
			return f.deleteBlock(1)
		}},
		{"delete during an upgrade", func(f *ioFixture) error {
			f.s.KeepForRollback(7, 2)
			return f.deleteBlock(1)
		}},
		{"roll back the upgrade", func(f *ioFixture) error {
			f.s.KeepForRollback(7, 2)
			f.must(f.s.Invalidate(testBlock(1, 10)).Err)
			f.blocks[1].mayBeMissing = true
			f.mem.SyncAll()
			f.start()
			_, err := f.s.EmptyUpgradeTrash(0, 7)
			if err != nil {
				_, again := f.s.EmptyUpgradeTrash(0, 7)
				f.must(again)
			}
			f.blocks[1].mayBeMissing = false
			return err
		}},
		{"delete an unused block pool", func(f *ioFixture) error {
			writeFiles(f.t, f.mem, map[string]string{"/v/current/BP-2/current/rbw/junk": ""})
			f.start()
			return f.s.DeleteUnusedPool("BP-2", false)
		}},
	})
}

func TestIOOfReadsAndSmallFiles(t *testing.T) {
	checkIO(t, "reads", []ioScenario{
		{"read", func(f *ioFixture) error {
			f.start()
			return f.s.Verify(f.t.Context(), 1)
		}},
		{"compute a block checksum", func(f *ioFixture) error {
			f.start()
			_, err := f.s.MD5(f.t.Context(), testBlock(1, 10), 1024)
			return err
		}},
		{"save and load the watermark", func(f *ioFixture) error {
			f.start()
			saveErr := f.s.SetWatermark(Watermark{Epoch: 1})
			_, err := f.s.Watermark()
			return errors.Join(saveErr, err)
		}},
		{"save and load the scrub's cursor", func(f *ioFixture) error {
			scrubber := f.s.Scrubber(f.v.storage)
			f.start()
			saveErr := scrubber.SaveCursor(ScrubCursor{Done: 1})
			_, err := scrubber.LoadCursor()
			return errors.Join(saveErr, err)
		}},
	})
}

func TestIOOfWAL(t *testing.T) {
	checkIO(t, "wal", []ioScenario{
		{"create the log, hsync and finalize", func(f *ioFixture) error {
			f.s.EnableWAL(0)
			f.must(f.runSteps(f.create(2, false), f.flush(600)))
			f.start()
			return f.runSteps(f.hsync, f.flush(1100), f.hsync, f.finalize)
		}},
		{"write a whole replica", func(f *ioFixture) error {
			f.fillWAL()
			f.start()
			return f.writeWholeReplica(f.s, 300, 10, 600)
		}},
		{"write without room for a tail file", func(f *ioFixture) error {
			f.fillWAL()
			f.must(f.hsync())
			f.lacksRoom = isWriteTo(tailSuffix)
			f.start()
			err := f.flush(1200)()
			f.faults.SetHook(nil)
			return errors.Join(err, f.checkpoint())
		}},
		{"checkpoint", func(f *ioFixture) error {
			f.fillWAL()
			f.start()
			return f.checkpoint()
		}},
		{"checkpoint after a failed finalization", func(f *ioFixture) error {
			f.fillWAL()
			f.failDuring(isOp(faultfs.Rename, "blk_2"), f.finalize)
			f.start()
			return f.checkpoint()
		}},
		{"checkpoint after a failed sync", func(f *ioFixture) error {
			f.fillWAL()
			f.w.r.awaitsCheckpoint = true
			f.failDuring(isOp(faultfs.Sync, "blk_2"), f.hsync)
			f.start()
			return f.checkpoint()
		}},
		{"shut down", func(f *ioFixture) error {
			f.s.EnableWAL(0)
			f.must(f.writeFinalizedBlock(f.s, 3, 10, 900))
			f.start()
			return f.s.Close()
		}},
	})
}

func TestIOOfReplay(t *testing.T) {
	checkIO(t, "replay", []ioScenario{
		{"replay after a kill", func(f *ioFixture) error {
			f.fillWAL()
			f.kill()
			f.start()
			return f.open()
		}},
		{"resume a deferred replay after a power failure", func(f *ioFixture) error {
			f.fillWAL()
			f.kill()
			f.useDisk(f.mem.CrashClone(vfs.Choice{}))
			f.flushed, f.lacksRoom = nil, isWriteTo("blk_2")
			f.must(f.open())
			f.lacksRoom = nil
			f.start()
			f.s.LoadDeferredReplicas()
			return nil
		}},
	})
}

func TestIOOfStartup(t *testing.T) {
	checkIO(t, "startup", []ioScenario{
		{"format a volume", func(f *ioFixture) error {
			f.dirs = append(f.dirs, "/w")
			writeFiles(f.t, f.mem, map[string]string{"/w/current/.VERSION1": "", blockPoolDir("/w", cluster.PoolID) + "/.VERSION1": ""})
			f.start()
			return f.s.AddVolume(VolumeConfig{Dir: "/w"})
		}},
		{"create a second block pool", func(f *ioFixture) error {
			f.must(f.s.Close())
			f.cfg.Cluster.PoolID = "BP-2"
			f.start()
			return errors.Join(f.open(), f.s.Close())
		}},
		{"take over from Hadoop", func(f *ioFixture) error {
			f.must(f.s.Close())
			version, err := vfs.ReadFile(f.mem, "/v/current/VERSION", 1<<10)
			f.must(err)
			writeFiles(f.t, f.mem, map[string]string{
				"/v/current/VERSION": "#date\n" + string(version), "/v/current/adopted": "#earlier date",
				"/v/current/.served1": "", f.v.pool + "/.scrub1": "",
				f.v.tmp + "/subdir0/blk_9": "", f.v.metaPath(1, 10, inFinalized): "\x00\x01\x00\x00\x00\x02\x00",
			})
			f.start()
			return f.open()
		}},
		{"load what crashes have left", func(f *ioFixture) error {
			f.s.EnableWAL(0)
			f.must(errors.Join(f.writeFinalizedBlock(f.s, 5, 10, 100), f.s.Close()))
			f.blocks[2] = &blockExpectation{sent: 600, synced: 600}
			f.blocks[3] = &blockExpectation{sent: 600, synced: 600}
			f.blocks[4] = &blockExpectation{mayBeMissing: true}
			writeBlockFiles(f.t, f.v, map[string]string{
				"rbw/blk_1": dataFileOf(1400), "rbw/blk_1_9.meta": metaFileOf(1400), "rbw/blk_1.tail": "",
				"finalized/blk_2": dataFileOf(600), "rbw/blk_2_10.meta": metaFileOf(600), "finalized/blk_2_9.meta": metaFileOf(600),
				"rbw/blk_3": dataFileOf(600), "finalized/blk_3_10.meta": metaFileOf(600),
				"rbw/blk_4": dataFileOf(600), "rbw/blk_4_10.meta": "", "rbw/blk_4.tail": "",
				"corrupt/9.failed": "",
			})
			f.start()
			return f.open()
		}},
	})
}

// checkIO runs the scenarios with each fault, and compares the results with a golden file.
func checkIO(t *testing.T, name string, scenarios []ioScenario) {
	var text strings.Builder
	for _, sc := range scenarios {
		fmt.Fprintf(&text, "# %s\n", sc.name)
		ops, outcome := runIOScenario(t, sc, -1, nil)
		require.Equal(t, "succeeds", outcome, sc.name)
		for i, op := range ops {
			_, outcome := runIOScenario(t, sc, i, syscall.EIO)
			if shortage, ok := shortageOf[op.Kind]; ok {
				if _, other := runIOScenario(t, sc, i, shortage); other != outcome {
					outcome = "EIO: " + outcome + "; shortage: " + other
				}
			}
			if outcome != "fails" {
				fmt.Fprintf(&text, "%-64s [%s]\n", abbreviate(op), outcome)
			} else if op.IsMutation() {
				fmt.Fprintln(&text, abbreviate(op))
			}
		}
		text.WriteString("\n")
	}
	want := golden.ReadOrUpdateFile(t, "testdata/io/"+name+".txt", []byte(text.String()))
	require.Equal(t, string(want), text.String())
}

// shortageOf gives the error with which a kind of operation can fail on a healthy disk.
var shortageOf = map[faultfs.Kind]error{
	faultfs.Open: syscall.EMFILE, faultfs.ReadDir: syscall.EMFILE, faultfs.Create: syscall.ENOSPC,
	faultfs.Mkdir: syscall.ENOSPC, faultfs.Rename: syscall.ENOSPC, faultfs.Write: syscall.ENOSPC,
	faultfs.Sync: syscall.ENOSPC, faultfs.SyncDir: syscall.ENOSPC,
}

// variableParts matches the parts of paths that are random or say little.
var variableParts = regexp.MustCompile(`/v/current/BP-1[^/ ]*/(current/)?|-127.0.0.1-1|/subdir0/subdir0|_[0-9a-f]{16}\b`)

func abbreviate(op faultfs.Op) string {
	text := op.String()
	if op.Kind == faultfs.Read { // the segments of a log are read in random order
		text = "read " + op.Name
	}
	return variableParts.ReplaceAllString(text, "")
}

// runIOScenario fails the operation with the given index, if any. It returns the operations of the
// calls under test, and a description of the outcome.
func runIOScenario(t *testing.T, sc ioScenario, index int, cause error) (ops []faultfs.Op, outcome string) {
	synctest.Test(t, func(t *testing.T) {
		f := newIOFixture(t)
		f.failAt, f.cause = index, cause
		t.Cleanup(func() {
			if _ = f.s.Close(); t.Failed() {
				t.Logf("%s, with %v at operation %d of %v", sc.name, cause, index, f.ops)
			}
		})
		err := sc.run(f)
		waitForBackgroundIO()
		f.faults.SetHook(nil)
		ops, outcome = f.ops, f.describeOutcome(err)
		f.checkInvariants()
	})
	return ops, outcome
}

type ioFixture struct {
	*walFixture
	cfg       Config
	w         *Writer               // the latest writer
	flushed   map[uint64]int64      // the lengths that must survive unless the power fails
	lacksRoom func(faultfs.Op) bool // if not nil, selects operations that always fail with ENOSPC
	failAt    int
	cause     error

	openFiles                  atomic.Int64
	reportedCorrupt, loggedWAL atomic.Bool

	mu      sync.Mutex
	started bool
	ops     []faultfs.Op
}

func newIOFixture(t *testing.T) *ioFixture {
	f := &ioFixture{walFixture: &walFixture{t: t}, cfg: testConfig(nil, "/v"), flushed: map[uint64]int64{}}
	f.crashOracle = &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
	f.cfg.OnCorrupt = func(CorruptReplica) { f.reportedCorrupt.Store(true) }
	f.cfg.OnWALError = func(error) { f.loggedWAL.Store(true) }
	f.useDisk(vfs.NewMem())
	f.must(f.open())
	f.must(f.writeFinalizedBlock(f.s, 1, 10, 1300))
	return f
}

func (f *ioFixture) useDisk(disk *vfs.Mem) {
	f.mem, f.faults = disk, faultfs.New(disk)
	f.faults.SetHook(f.chooseFault)
	f.cfg.FS = fileCounter{f.faults, &f.openFiles}
}

func (f *ioFixture) chooseFault(op faultfs.Op) faultfs.Fault {
	if op.Kind == faultfs.Close {
		return faultfs.Fault{}
	}
	// Delay the work that the store does in the background, so that the order is deterministic.
	isMarkerUpdate := strings.Contains(op.Name, "/corrupt/") || isOp(faultfs.Stat, "/current")(op)
	if isMarkerUpdate || op.Kind == faultfs.Remove && strings.Contains(op.Name, "/wal_") {
		time.Sleep(time.Microsecond)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lacksRoom != nil && f.lacksRoom(op) {
		return faultfs.Fault{Err: syscall.ENOSPC}
	}
	if f.started {
		if f.ops = append(f.ops, op); len(f.ops)-1 == f.failAt {
			return faultfs.Fault{Err: &fs.PathError{Op: string(op.Kind), Path: op.Name, Err: f.cause}, DropData: true}
		}
	}
	return faultfs.Fault{}
}

func waitForBackgroundIO() {
	time.Sleep(time.Millisecond)
	synctest.Wait() // unlike virtual time, this orders the memory accesses
}

// start ends the scenario's preparation.
func (f *ioFixture) start() {
	waitForBackgroundIO()
	f.loggedWAL.Store(false)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.started = true
}

func (f *ioFixture) describeOutcome(err error) string {
	words := []string{"succeeds"}
	if err != nil {
		words[0] = "fails"
	}
	for word, happened := range map[string]bool{
		"logs an error":   f.loggedWAL.Load() && f.v.deferred.Load() == nil,
		"defers the load": f.v.deferred.Load() != nil,
		"reports corrupt": f.reportedCorrupt.Load(),
		"volume fails":    f.v.failureCause() != nil,
		"retries later":   len(f.v.undeleted)+len(f.v.outdatedMarkers) > 0,
	} {
		if happened {
			words = append(words, word)
		}
	}
	slices.Sort(words[1:])
	return strings.Join(words, ", ")
}

// checkInvariants checks the store after the fault has ended.
func (f *ioFixture) checkInvariants() {
	if isOutOfResources(f.cause) {
		require.False(f.t, f.reportedCorrupt.Load(), "a shortage is not corruption")
		require.NoError(f.t, f.v.failureCause(), "a shortage is not a disk failure")
	}
	require.NoError(f.t, f.verifyBlocksAfterCrash(f.mem.CrashClone(vfs.Choice{})), "after a power failure")
	if f.w != nil {
		if f.hsync() == nil && f.w.r.dir != inTmp {
			f.requireSyncedBytesSurvive()
		}
		f.must(f.w.Close())
	}
	if !f.s.closed.Load() && f.v.failureCause() == nil {
		f.requireBlocksCanBeRecovered()
	}
	_ = f.s.Close() // fails if the volume has failed
	require.Zero(f.t, f.openFiles.Load(), "files are still open")
}

// requireBlocksCanBeRecovered checks that block recovery works without a restart, finds all flushed
// bytes, and makes them durable.
func (f *ioFixture) requireBlocksCanBeRecovered() {
	f.s.RetryDeletions()
	f.s.LoadDeferredReplicas()
	for id, e := range f.blocks {
		x, err := f.s.InitRecovery(testBlock(id, 0), 99)
		least := max(e.synced, f.flushed[id])
		if e.mayBeMissing || least == 0 && dfs.Is(err, dfs.ReplicaNotFound) {
			continue
		}
		f.must(err)
		require.GreaterOrEqual(f.t, x.Block.Length, least)
		f.must(f.expectFinalizedAfterCrash(f.s.UpdateReplica(x.Block, 99, x.Block.Length)))
	}
	f.requireSyncedBytesSurvive()
	for _, v := range f.s.configuredVolumes() {
		replicas := f.s.Replicas(v.storage)
		var used int64
		for _, r := range replicas {
			used += dataAndMetaFileSize(r.Block.Length)
		}
		require.Equal(f.t, []int64{int64(len(replicas)), used, 0}, []int64{v.replicas.Load(), v.used.Load(), v.reservedForWrites.Load()})
	}
}

// requireSyncedBytesSurvive is a cheaper form of requireSurvivesPowerFailure.
func (f *ioFixture) requireSyncedBytesSurvive() {
	s, _, err := f.openStore(f.mem.CrashClone(vfs.Choice{}))
	f.must(err)
	defer s.Close()
	for id, e := range f.blocks {
		x, ok := s.findReplica(dfs.BlockID(id))
		require.NoError(f.t, e.checkReplica(s, x, ok), "block %d", id)
	}
}

func (f *ioFixture) must(err error) {
	f.t.Helper()
	require.NoError(f.t, err)
}

func (f *ioFixture) open() error {
	s, err := Open(f.cfg)
	if err == nil {
		f.s, f.v = s, s.volumes()[0]
	}
	return err
}

// kill ends the store without another change to the disk.
func (f *ioFixture) kill() {
	f.faults.SetHook(faultfs.FailOn(syscall.ENOSPC, faultfs.Op.IsMutation))
	_ = f.s.Close() // its checkpoint fails
	f.faults.SetHook(f.chooseFault)
}

// failDuring makes a call fail at the matching operations.
func (f *ioFixture) failDuring(match func(faultfs.Op) bool, call func() error) {
	f.faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
		if match(op) {
			fault.Err, fault.DropData = syscall.EIO, true
		}
		return fault
	})
	require.ErrorIs(f.t, call(), syscall.EIO)
	f.faults.SetHook(f.chooseFault)
}

// runSteps stops at the first error.
func (f *ioFixture) runSteps(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (f *ioFixture) create(id uint64, temporary bool) func() error {
	return func() (err error) {
		f.w, err = f.createReplica(f.s, id, 10, temporary)
		return err
	}
}

func (f *ioFixture) write(length int64) func() error {
	return func() error {
		b := f.w.Block()
		f.blocks[uint64(b.ID)].sent = length
		return writePackets(f.w, sourceData[:length], int(b.Length), 1<<20)
	}
}

func (f *ioFixture) flush(length int64) func() error {
	return func() error {
		err := f.write(length)()
		if err == nil {
			f.w.SetAcked(length)
			f.flushed[uint64(f.w.Block().ID)] = length
		}
		return err
	}
}

func (f *ioFixture) hsync() error      { return f.syncReplica(f.w) }
func (f *ioFixture) finalize() error   { return f.finalizeReplica(f.w) }
func (f *ioFixture) checkpoint() error { return f.v.wal.checkpointBlock(2) }

// openBlock2 leaves block 2 open with 1100 acknowledged bytes, of which 600 are synced.
func (f *ioFixture) openBlock2() {
	f.must(f.runSteps(f.create(2, false), f.flush(600), f.hsync, f.flush(1100)))
}

// fillWAL logs the hsync of openBlock2, and the finalized block 3.
func (f *ioFixture) fillWAL() {
	f.s.EnableWAL(0)
	f.must(f.writeFinalizedBlock(f.s, 3, 10, 900))
	f.openBlock2()
}

func (f *ioFixture) replaceBlock1(genStamp uint64) error {
	w, err := createReplacementReplica(f.s, 1, genStamp, true)
	f.must(err)
	defer w.Close()
	f.must(f.writeReplicaToLength(w, 1300))
	f.blocks[1].mayBeMissing = true
	f.start()
	return f.finalizeReplica(w)
}

func (f *ioFixture) recoverPipeline(acked int64) error {
	f.start()
	w, err := f.s.RecoverWriter(testBlock(2, 10), 11, acked, 2000)
	if err == nil {
		f.must(f.w.Close())
		f.w = w
		f.blocks[2] = &blockExpectation{sent: acked, synced: acked, genStamp: 11}
	}
	return err
}

func (f *ioFixture) recoverBlock(id uint64, recoveryID dfs.GenStamp, length int64) error {
	x, err := f.s.InitRecovery(testBlock(id, 10), recoveryID)
	if err != nil {
		return err
	}
	return f.expectFinalizedAfterCrash(f.s.UpdateReplica(x.Block, recoveryID, length))
}

// closeAndReload closes a writer that has failed. It returns an error if the replica stays unusable.
func (f *ioFixture) closeAndReload() error {
	f.must(f.w.Close())
	return f.w.r.broken
}

func (f *ioFixture) deleteBlock(id uint64) error {
	f.blocks[id] = &blockExpectation{sent: f.blocks[id].sent, mayBeMissing: true}
	f.start()
	return f.s.Invalidate(testBlock(id, 10)).Err
}

// isOp returns a predicate for the operations of a kind on the files whose names end in suffix.
func isOp(kind faultfs.Kind, suffix string) func(faultfs.Op) bool {
	return func(op faultfs.Op) bool { return op.Kind == kind && strings.HasSuffix(op.Name, suffix) }
}

func isWriteTo(suffix string) func(faultfs.Op) bool { return isOp(faultfs.Write, suffix) }

// fileCounter is a file system that counts its open files.
type fileCounter struct {
	vfs.FS
	count *atomic.Int64
}

func (c fileCounter) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(c.FS, dir, func(root vfs.FS) vfs.FS { return fileCounter{root, c.count} })
}

func (c fileCounter) Open(name string) (vfs.File, error)      { return c.add(c.FS.Open(name)) }
func (c fileCounter) OpenWrite(name string) (vfs.File, error) { return c.add(c.FS.OpenWrite(name)) }
func (c fileCounter) Create(name string) (vfs.File, error)    { return c.add(c.FS.Create(name)) }

func (c fileCounter) add(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	c.count.Add(1)
	return countedFile{f, c.count}, nil
}

type countedFile struct {
	vfs.File
	count *atomic.Int64
}

func (f countedFile) Close() error {
	err := f.File.Close()
	if err == nil {
		f.count.Add(-1)
	}
	return err
}
