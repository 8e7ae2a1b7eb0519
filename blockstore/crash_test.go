package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"
)

// blockExpectation describes the states in which a block's replica may be found after a crash. The
// replica's data must always be a prefix of sourceData.
type blockExpectation struct {
	sent         int64        // bytes sent: the replica's maximum length after a crash
	synced       int64        // bytes synced: the replica's minimum length after a crash
	genStamp     dfs.GenStamp // the replica's minimum generation stamp after a crash
	finalized    bool         // the replica must be found finalized after a crash
	mayBeMissing bool         // the replica may be missing because its deletion has started
	truncating   bool         // the replica may have been truncated to truncateTo bytes
	truncateTo   int64
}

type crashOracle struct {
	wrapFS func(f vfs.FS) (vfs.FS, error) // optional wrapper around the store's file system
	blocks map[uint64]*blockExpectation
	dirs   []string
	phase  string // name of the store operation in progress
}

func (o *crashOracle) currentOperationName() string { return o.phase }

var sourceData = patternBytes(1 << 20)

func (o *crashOracle) getOrCreateBlockExpectation(id uint64) *blockExpectation {
	if o.blocks[id] == nil {
		o.blocks[id] = &blockExpectation{}
	}
	return o.blocks[id]
}

func (o *crashOracle) openStore(f vfs.FS) (*Store, func() []error, error) {
	var mu sync.Mutex
	var bad []error
	if o.wrapFS != nil {
		var err error
		if f, err = o.wrapFS(f); err != nil {
			return nil, nil, err
		}
	}
	c := testConfig(f, o.dirs...)
	c.OnCorrupt = func(b CorruptReplica) {
		mu.Lock()
		defer mu.Unlock()
		bad = append(bad, fmt.Errorf("reported as corrupt: %v: %w", b.Block, b.Err))
	}
	s, err := Open(c)
	return s, func() []error {
		mu.Lock()
		defer mu.Unlock()
		return bad
	}, err
}

func (o *crashOracle) reopenStore(f vfs.FS) error {
	s, _, err := o.openStore(f)
	if err != nil {
		return err
	}
	return s.Close()
}

// verifyBlocksAfterCrash opens the store and checks that every replica is in a state allowed after
// a crash. It then runs block recovery on each, reopens the store, and checks again.
func (o *crashOracle) verifyBlocksAfterCrash(f vfs.FS) error {
	s, bad, err := o.openStore(f)
	if err != nil {
		return err
	}
	defer s.Close()
	for _, v := range s.Volumes() {
		if v.Err != nil {
			return v.Err
		}
	}
	seen := 0
	for id, p := range o.blocks {
		x, ok := s.findReplica(dfs.BlockID(id))
		if ok {
			seen++
		}
		if err := p.checkReplica(s, x, ok); err != nil {
			return fmt.Errorf("block %d: %w (promise %+v)", id, err, *p)
		}
		if !ok || p.mayBeMissing {
			continue
		}
		if _, err := s.InitRecovery(x.Block, x.Block.GenStamp+1); err != nil {
			return err
		}
		to := x.Block.Length
		if to%3 == 0 {
			to = max(p.minLength(), to-100)
		}
		if _, err := s.UpdateReplica(x.Block, x.Block.GenStamp+1, to); err != nil {
			return err
		}
		y, ok := s.findReplica(dfs.BlockID(id))
		if !ok || y.Block.Length != to || y.State != dfs.ReplicaFinalized {
			return fmt.Errorf("block %d after recovery to %d: %+v", id, to, y)
		}
		if err := p.checkReplica(s, y, true); err != nil {
			return fmt.Errorf("block %d after recovery: %w", id, err)
		}
	}
	for _, v := range s.Volumes() {
		seen -= len(s.Replicas(v.Storage))
	}
	if seen != 0 {
		return fmt.Errorf("%d replicas that were never written", -seen)
	}
	if err := s.Close(); err != nil {
		return err
	}
	if err := errors.Join(bad()...); err != nil {
		return err
	}
	if s, bad, err = o.openStore(f); err != nil {
		return err
	}
	defer s.Close()
	for id, p := range o.blocks {
		x, ok := s.findReplica(dfs.BlockID(id))
		if err := p.checkReplica(s, x, ok); err != nil {
			return fmt.Errorf("block %d after one more start: %w", id, err)
		}
		if ok && !p.mayBeMissing && s.Verify(context.Background(), x.Block.ID) != nil {
			return fmt.Errorf("block %d after one more start is corrupt", id)
		}
	}
	if err := s.Close(); err != nil {
		return err
	}
	return errors.Join(bad()...)
}

func (e *blockExpectation) minLength() int64 {
	if e.truncating {
		return min(e.synced, e.truncateTo)
	}
	return e.synced
}

func (e *blockExpectation) checkReplica(s *Store, actual Replica, found bool) error {
	if !found {
		if e.mayBeMissing || e.synced == 0 && !e.finalized {
			return nil
		}
		return errors.New("lost")
	}
	switch n := actual.Block.Length; {
	case n > e.sent:
		return fmt.Errorf("has %d bytes, only %d were sent", n, e.sent)
	case n < e.minLength() && !e.mayBeMissing:
		return fmt.Errorf("has %d bytes, %d were synced", n, e.minLength())
	case actual.Block.GenStamp < e.genStamp:
		return fmt.Errorf("has stamp %d, was acknowledged with %d", actual.Block.GenStamp, e.genStamp)
	case e.finalized && actual.State != dfs.ReplicaFinalized:
		return fmt.Errorf("is %v, but was finalized", actual.State)
	case e.finalized && !e.truncating && n != e.synced:
		return fmt.Errorf("has %d bytes, was finalized with %d", n, e.synced)
	}
	got, err := readRange(s, actual.Block, 0, actual.Block.Length)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, sourceData[:len(got)]) {
		return errors.New("other bytes than were written")
	}
	return nil
}

// writeReplicaToLength extends the replica to the given length, in packets, and updates the block's
// expected maximum length.
func (o *crashOracle) writeReplicaToLength(w *Writer, length int64) error {
	o.phase = "write"
	b := w.Block()
	o.getOrCreateBlockExpectation(uint64(b.ID)).sent = max(o.getOrCreateBlockExpectation(uint64(b.ID)).sent, length)
	return writePackets(w, sourceData[:length], int(b.Length), 700)
}

func (o *crashOracle) syncReplica(w *Writer) error {
	o.phase = "sync"
	if err := w.Sync(); err != nil {
		return err
	}
	b := w.Block()
	p := o.getOrCreateBlockExpectation(uint64(b.ID))
	p.synced, p.genStamp = b.Length, b.GenStamp
	return nil
}

func (o *crashOracle) finalizeReplica(w *Writer) error {
	o.phase = "finalize"
	return o.expectFinalizedAfterCrash(w.Finalize())
}

func (o *crashOracle) expectFinalizedAfterCrash(x Replica, err error) error {
	if err != nil {
		return err
	}
	*o.getOrCreateBlockExpectation(uint64(x.Block.ID)) = blockExpectation{
		sent:      x.Block.Length,
		synced:    x.Block.Length,
		genStamp:  x.Block.GenStamp,
		finalized: true,
	}
	return nil
}

func (o *crashOracle) createReplica(s *Store, id, genStamp uint64, temporary bool) (*Writer, error) {
	o.phase = "create"
	o.getOrCreateBlockExpectation(id)
	return s.Create(CreateOptions{Block: testBlock(id, genStamp), Temporary: temporary})
}

func (o *crashOracle) writeFinalizedBlock(s *Store, id, genStamp uint64, length int64) error {
	w, err := o.createReplica(s, id, genStamp, false)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := o.writeReplicaToLength(w, length); err != nil {
		return err
	}
	return o.finalizeReplica(w)
}

// runCrashTest runs a workload with a power failure at every I/O. The store initially holds
// finalized blocks 1 (1300 bytes) and 2 (2048 bytes) with generation stamp 10.
func runCrashTest(t *testing.T, dirs []string, run func(o *crashOracle, s *Store) error) {
	n := powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: dirs}
		return powercut.Scenario{
			Setup: func(f vfs.FS) error {
				s, _, err := o.openStore(f)
				if err != nil {
					return err
				}
				return errors.Join(o.writeFinalizedBlock(s, 1, 10, 1300), o.writeFinalizedBlock(s, 2, 10, 2048), s.Close())
			},
			Phase: o.currentOperationName,
			Run: func(f vfs.FS) error {
				o.phase = "start"
				s, _, err := o.openStore(f)
				if err != nil {
					return err
				}
				defer s.Close()
				return run(o, s)
			},
			Recover: o.reopenStore,
			Check:   o.verifyBlocksAfterCrash,
		}
	})
	require.Greater(t, n, int64(20))
}

func TestCrashDuringReplicaCreation(t *testing.T) { runCrashTest(t, []string{"/v"}, runCreateWorkload) }

func runCreateWorkload(o *crashOracle, s *Store) error {
	w, err := o.createReplica(s, 3, 20, false)
	if err != nil {
		return err
	}
	defer w.Close()
	for _, n := range []int64{300, 400, 512, 1000, 1600, 1601, 3000} {
		if err := o.writeReplicaToLength(w, n); err != nil {
			return err
		}
		if n != 1000 && n != 1600 {
			if err := o.syncReplica(w); err != nil {
				return err
			}
		}
	}
	if err := o.writeReplicaToLength(w, 3500); err != nil {
		return err
	}
	if err := o.finalizeReplica(w); err != nil {
		return err
	}
	return o.writeFinalizedBlock(s, 4, 21, 100)
}

func TestCrashDuringAppend(t *testing.T) { runCrashTest(t, []string{"/v"}, runAppendWorkload) }

func runAppendWorkload(o *crashOracle, s *Store) error {
	for i, id := range []uint64{1, 2} {
		p := o.getOrCreateBlockExpectation(id)
		stamp := dfs.GenStamp(11 + i)
		p.finalized = false
		o.phase = "append"
		w, err := s.Append(dfs.Block{ID: dfs.BlockID(id), GenStamp: 10}, stamp, p.synced)
		if err != nil {
			return err
		}
		defer w.Close()
		p.genStamp = stamp
		for _, n := range []int64{2100, 2200, 2560} {
			if err := o.writeReplicaToLength(w, n); err != nil {
				return err
			}
			if n != 2200 {
				if err := o.syncReplica(w); err != nil {
					return err
				}
			}
		}
		if err := o.finalizeReplica(w); err != nil {
			return err
		}
	}
	return nil
}

func TestCrashDuringPipelineRecovery(t *testing.T) {
	runCrashTest(t, []string{"/v"}, runPipelineRecoveryWorkload)
}

func runPipelineRecoveryWorkload(o *crashOracle, s *Store) error {
	w, err := o.createReplica(s, 3, 20, false)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := o.writeReplicaToLength(w, 1100); err != nil {
		return err
	}
	if err := o.syncReplica(w); err != nil {
		return err
	}
	w.SetAcked(1100)
	if err := o.writeReplicaToLength(w, 1900); err != nil {
		return err
	}
	p := o.getOrCreateBlockExpectation(3)
	w2, err := s.RecoverWriter(testBlock(3, 20), 21, 1100, 1900)
	if err != nil {
		return err
	}
	defer w2.Close()
	p.genStamp = 21
	if err := o.writeReplicaToLength(w2, 1500); err != nil {
		return err
	}
	if err := o.syncReplica(w2); err != nil {
		return err
	}
	w2.SetAcked(1500)
	o.phase = "recovery"
	if err := o.expectFinalizedAfterCrash(s.RecoverClose(testBlock(3, 21), 22, 1500)); err != nil {
		return err
	}
	p = o.getOrCreateBlockExpectation(3)
	p.finalized = false
	w3, err := s.RecoverAppend(testBlock(3, 22), 23, 1500)
	if err != nil {
		return err
	}
	defer w3.Close()
	p.genStamp = 23
	if err := o.writeReplicaToLength(w3, 1700); err != nil {
		return err
	}
	return o.expectFinalizedAfterCrash(w3.Finalize())
}

func TestCrashDuringBlockRecovery(t *testing.T) {
	runCrashTest(t, []string{"/v"}, runBlockRecoveryWorkload)
}

func runBlockRecoveryWorkload(o *crashOracle, s *Store) error {
	w, err := o.createReplica(s, 3, 20, false)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := o.writeReplicaToLength(w, 1900); err != nil {
		return err
	}
	if err := o.syncReplica(w); err != nil {
		return err
	}
	for _, c := range []struct {
		id uint64
		to int64
	}{{3, 1234}, {1, 1300}, {2, 1900}, {2, 1024}} {
		x, _ := s.findReplica(dfs.BlockID(c.id))
		if x, err = s.InitRecovery(x.Block, x.Block.GenStamp+5); err != nil {
			return err
		}
		p := o.getOrCreateBlockExpectation(c.id)
		p.finalized = p.finalized && c.to == x.Block.Length
		p.truncating, p.truncateTo = true, c.to
		o.phase = "recovery"
		if err := o.expectFinalizedAfterCrash(s.UpdateReplica(x.Block, x.Block.GenStamp+5, c.to)); err != nil {
			return err
		}
	}
	return nil
}

func TestCrashDuringReplicaTransferAndDeletion(t *testing.T) {
	runCrashTest(t, []string{"/v", "/w"}, func(o *crashOracle, s *Store) error {
		for id := uint64(3); id < 6; id++ {
			w, err := o.createReplica(s, id, 20, true)
			if err != nil {
				return err
			}
			defer w.Close()
			if err := o.writeReplicaToLength(w, 1000); err != nil {
				return err
			}
			switch id {
			case 3:
				x, err := w.ToRBW()
				if err != nil {
					return err
				}
				o.getOrCreateBlockExpectation(id).synced, o.getOrCreateBlockExpectation(id).genStamp = x.Block.Length, x.Block.GenStamp
			case 4:
				if err := o.finalizeReplica(w); err != nil {
					return err
				}
			case 5:
				o.getOrCreateBlockExpectation(id).mayBeMissing = true
				if err := w.Close(); err != nil {
					return err
				}
			}
		}
		for id := uint64(1); id < 4; id++ {
			o.getOrCreateBlockExpectation(id).mayBeMissing = true
			o.getOrCreateBlockExpectation(id).genStamp, o.getOrCreateBlockExpectation(id).finalized = 0, false
			if err := s.Invalidate(testBlock(id, 20)).Err; err != nil {
				return err
			}
		}
		return o.writeFinalizedBlock(s, 1, 30, 700)
	})
}

// A crash while the first startup formats the volumes must not prevent the next startup.
func TestCrashDuringFormatAndStartup(t *testing.T) {
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/d/v", "/d/w"}}
		uuid := ""
		return powercut.Scenario{
			Phase: o.currentOperationName,
			Run: func(f vfs.FS) error {
				o.phase = "start"
				s, _, err := o.openStore(f)
				if err != nil {
					return err
				}
				if s.CheckUsable() == nil && s.Volumes()[0].Err == nil && s.Volumes()[1].Err == nil {
					uuid = s.UUID()
				}
				return errors.Join(o.writeFinalizedBlock(s, 1, 10, 600), s.Close())
			},
			Recover: o.reopenStore,
			Check: func(f vfs.FS) error {
				s, _, err := o.openStore(f)
				if err != nil {
					return err
				}
				if got := s.UUID(); uuid != "" && got != uuid {
					return errors.Join(fmt.Errorf("datanode id changed from %s to %s", uuid, got), s.Close())
				}
				if err := s.Close(); err != nil {
					return err
				}
				return o.verifyBlocksAfterCrash(f)
			},
		}
	})
}

// If two volumes have a replica of the same block, the newer one is used and the other is
// quarantined.
func TestDuplicateReplicasOnTwoVolumes(t *testing.T) {
	m := vfs.NewMem()
	a := openTestStore(t, testConfig(m, "/a"))
	writeReplica(t, a, 1, 5, sourceData[:1000])
	writeReplica(t, a, 2, 5, sourceData[:1000])
	uuid := a.UUID()
	require.NoError(t, a.Close())
	b := openTestStore(t, testConfig(m, "/b"))
	writeReplica(t, b, 1, 6, sourceData[:900])
	writeReplica(t, b, 2, 4, sourceData[:2000])
	require.NoError(t, b.Close())
	p, err := readPropertiesFile(m, "/b/current/VERSION")
	require.NoError(t, err)
	p["datanodeUuid"] = uuid
	require.NoError(t, (&volume{fs: m}).writeProperties("/b/current/VERSION", p))
	s := openTestStore(t, testConfig(m, "/a", "/b"))
	x, _ := s.findReplica(1)
	require.EqualValues(t, 6, x.Block.GenStamp)
	x, _ = s.findReplica(2)
	require.EqualValues(t, 5, x.Block.GenStamp)
	for _, id := range []dfs.BlockID{1, 2} {
		require.NoError(t, s.Verify(context.Background(), id))
	}
	require.Equal(t, 2, countQuarantinedFiles(s, 0))
	require.Equal(t, 2, countQuarantinedFiles(s, 1))
	_, err = m.Stat("/a/current/" + cluster.PoolID + "/current/aside/blk_1")
	require.NoError(t, err)
}

// hdfs-native and colinmarc/hdfs append under the old generation stamp. The finalized replica on
// the other volume may be a copy that was made while this one's volume was away.
func TestAppendedReplicaWinsOverFinalizedDuplicate(t *testing.T) {
	for appended, other := range map[string]string{"/a": "/b", "/b": "/a"} {
		m := vfs.NewMem()
		require.NoError(t, openTestStore(t, testConfig(m, "/a", "/b")).Close())

		s := openTestStore(t, testConfig(m, appended))
		closed := writeReplica(t, s, 1, 5, sourceData[:1024])
		w, err := s.Append(closed.Block, 5, 1024)
		require.NoError(t, err)
		require.NoError(t, writePackets(w, sourceData[:1500], 1024, 512))
		require.NoError(t, w.Close())
		require.NoError(t, s.Close())

		s = openTestStore(t, testConfig(m, other))
		writeReplica(t, s, 1, 5, sourceData[:1024])
		require.NoError(t, s.Close())

		kept, _ := openTestStore(t, testConfig(m, "/a", "/b")).findReplica(1)
		require.EqualValues(t, 1500, kept.Block.Length)
	}
}

// A disk comes back online with a replica that has since been re-created on another disk, possibly
// because it was corrupt. The store keeps the copy that was written later.
func TestLaterWrittenDuplicateReplicaWins(t *testing.T) {
	for older := range 2 {
		dirs := []string{filepath.ToSlash(t.TempDir()), filepath.ToSlash(t.TempDir())}
		s := openTestStore(t, testConfig(vfs.OS(), dirs...))
		first := s.findHealthyVolumeOfReplica(writeReplica(t, s, 1, 5, sourceData[:1000]))
		duplicateVolumes := []*volume{first, s.volumes()[1-first.index]}
		require.NoError(t, s.Close())
		require.NoError(t, os.CopyFS(duplicateVolumes[1].pool+"/finalized", os.DirFS(duplicateVolumes[0].pool+"/finalized")))
		corruptPath := duplicateVolumes[older].dataPath(1, inFinalized)
		corruptByte(t, vfs.OS(), corruptPath, 10)
		require.NoError(t, os.Chtimes(corruptPath, time.Time{}, time.Now().Add(-time.Hour)))
		s = openTestStore(t, testConfig(vfs.OS(), dirs...))
		require.NoError(t, s.Verify(t.Context(), 1))
		require.Equal(t, 2, countQuarantinedFiles(s, int(duplicateVolumes[older].index)))
	}
}

// delayedDirSyncFS delays each directory sync until another block's file has been renamed, or a
// short timeout passes, so that one sync covers several blocks.
type delayedDirSyncFS struct {
	vfs.FS
	syncs, renames *atomic.Int64
}

func (f delayedDirSyncFS) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(f.FS, dir, func(root vfs.FS) vfs.FS { return delayedDirSyncFS{root, f.syncs, f.renames} })
}

func (f delayedDirSyncFS) Rename(from, to string) error {
	err := f.FS.Rename(from, to)
	if err == nil && strings.Contains(to, "/finalized/") && !strings.HasSuffix(to, ".meta") {
		f.renames.Add(1)
	}
	return err
}

func (f delayedDirSyncFS) SyncDir(dir string) error {
	for named, turns := f.renames.Load(), 0; f.renames.Load() == named && turns < 20_000; turns++ {
		runtime.Gosched()
	}
	if strings.Contains(dir, "/finalized/") {
		f.syncs.Add(1)
	}
	return f.FS.SyncDir(dir)
}

// Several blocks are finalized concurrently and share directory syncs. To survive a crash, each
// block must wait for a sync that starts after its files were renamed.
func TestCrashDuringSharedDirectorySync(t *testing.T) {
	const writers, each = 4, 2
	var syncs, named atomic.Int64
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
		return powercut.Scenario{
			Run: func(f vfs.FS) error {
				s, _, err := o.openStore(delayedDirSyncFS{f, &syncs, &named})
				if err != nil {
					return err
				}
				defer s.Close()
				return o.runConcurrentWriters(writers, func(own *crashOracle, i int) error {
					for k := range each {
						if err := own.writeFinalizedBlock(s, uint64(1+i*each+k), 10, int64(100*i+k)); err != nil {
							return err
						}
					}
					return nil
				})
			},
			Check: o.verifyBlocksAfterCrash,
		}
	})
	require.Less(t, syncs.Load(), named.Load(), "no sync was shared")
}

// slowRenameFS delays renames into finalized/, each for longer than the one before.
type slowRenameFS struct {
	vfs.FS
	renames *atomic.Int64
}

func (s slowRenameFS) OpenRoot(dir string) (vfs.Root, error) {
	return vfs.WrapRoot(s.FS, dir, func(root vfs.FS) vfs.FS { return slowRenameFS{root, s.renames} })
}

func (s slowRenameFS) Rename(from, to string) error {
	if strings.Contains(to, "/finalized/") && !strings.HasSuffix(to, ".meta") {
		time.Sleep(time.Duration(s.renames.Add(1)) * time.Millisecond)
	}
	return s.FS.Rename(from, to)
}

// Many blocks are finalized concurrently and share the syncs of their directory. The test simulates
// a power failure as each block is finalized, and checks that the block survives.
func TestCrashDuringConcurrentFinalization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { powercut.ForEachCrashPoint(t, newConcurrentFinalizeScenario) })
}

func newConcurrentFinalizeScenario() powercut.Scenario {
	const writers = 4
	o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
	return powercut.Scenario{
		Run: func(f vfs.FS) error {
			disk := f.(*vfs.Mem)
			s, _, err := o.openStore(slowRenameFS{f, new(atomic.Int64)})
			if err != nil {
				return err
			}
			defer s.Close()
			return o.runConcurrentWriters(writers, func(own *crashOracle, i int) error {
				if err := own.writeFinalizedBlock(s, uint64(1+i), 10, int64(100*i)); err != nil {
					return err
				}
				return checkReplicaIsFinalized(disk.CrashClone(vfs.Choice{}), dfs.BlockID(1+i))
			})
		},
		Check: o.verifyBlocksAfterCrash,
	}
}

// checkReplicaIsFinalized returns an error unless disk holds a finalized replica of the block.
func checkReplicaIsFinalized(disk vfs.FS, id dfs.BlockID) error {
	s, err := Open(testConfig(disk, "/v"))
	if err != nil {
		return err
	}
	defer s.Close()
	if x, ok := s.findReplica(id); !ok || x.State != dfs.ReplicaFinalized {
		return fmt.Errorf("after a power cut, block %d, which was finalized, is %+v", id, x)
	}
	return s.Verify(context.Background(), id)
}

// runConcurrentWriters runs several writers concurrently. Each tracks its expected post-crash state
// in its own crashOracle.
func (o *crashOracle) runConcurrentWriters(writers int, write func(own *crashOracle, i int) error) error {
	var all sync.WaitGroup
	own, errs := make([]*crashOracle, writers), make([]error, writers)
	for i := range own {
		own[i] = &crashOracle{blocks: map[uint64]*blockExpectation{}}
		all.Go(func() { errs[i] = write(own[i], i) })
	}
	all.Wait()
	for _, w := range own {
		maps.Copy(o.blocks, w.blocks)
	}
	return errors.Join(errs...)
}
