package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// TestAckedDataSurvivesEachDiskError injects errors into each disk operation in turn, and checks
// that acknowledged data survives a subsequent power failure.
func TestAckedDataSurvivesEachDiskError(t *testing.T) {
	ways := map[string]func(op faultfs.Op) faultfs.Fault{
		"EIO":  func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.EIO, DropData: true} },
		"half": func(op faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.EIO, ShortWrite: op.Len / 2} },
		"full": func(op faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.ENOSPC, ShortWrite: 1} },
	}
	tried := 0
	for name, way := range ways {
		for i := 0; ; i += long.CaseCountForConcurrencyTests(5, 1) {
			m := vfs.NewMem()
			f := faultfs.New(m)
			o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/v"}}
			s, _, err := o.openStore(f)
			require.NoError(t, err)
			first := f.OpCount()
			f.SetHook(func(op faultfs.Op) faultfs.Fault {
				if op.Index == first+i {
					return way(op)
				}
				return faultfs.Fault{}
			})
			err = writeBlocksDespiteErrors(o, s)
			over := f.OpCount() <= first+i
			f.SetHook(nil)
			if over {
				require.NoError(t, err)
			}
			for _, c := range []vfs.Choice{{}, m.Choices(2, 1)[len(m.Choices(2, 1))-1]} {
				require.NoError(t, o.verifyBlocksAfterCrash(m.CrashClone(c)), "%s at operation %d", name, i)
				tried++
			}
			require.NoError(t, s.Close())
			if over {
				break
			}
		}
	}
	t.Logf("%d disks judged after a failed operation", tried)
}

// writeBlocksDespiteErrors writes several blocks and continues after errors, as a DataNode does.
func writeBlocksDespiteErrors(o *crashOracle, s *Store) error {
	var errs []error
	for id := uint64(1); id < 4; id++ {
		errs = append(errs, func() error {
			w, err := o.createReplica(s, id, 10, false)
			if err != nil {
				return err
			}
			defer w.Close()
			for _, n := range []int64{700, 900, 1500} {
				// Keep writing after an error, to check that later writes do not falsely report
				// success.
				if err := o.writeReplicaToLength(w, n); err != nil {
					errs = append(errs, err)
				}
				if err := o.syncReplica(w); err != nil {
					errs = append(errs, err)
				}
			}
			if err := o.expectFinalizedAfterCrash(w.Finalize()); err != nil {
				return err
			}
			o.getOrCreateBlockExpectation(id).finalized = false
			a, err := s.Append(testBlock(id, 10), 11, 1500)
			if err != nil {
				return err
			}
			defer a.Close()
			o.getOrCreateBlockExpectation(id).genStamp = 11
			return errors.Join(o.writeReplicaToLength(a, 1700), o.expectFinalizedAfterCrash(a.Finalize()))
		}())
	}
	return errors.Join(errs...)
}

// Each byte of a block's files is corrupted in turn. A read returns either correct data or an
// error.
func TestCorruptionIsDetected(t *testing.T) {
	m := vfs.NewMem()
	s := openTestStore(t, testConfig(m, "/v"))
	writeReplica(t, s, 1, 5, sourceData[:1200])
	v := s.volumes()[0]
	data, meta := v.dataPath(1, inFinalized), v.metaPath(1, 5, inFinalized)
	require.NoError(t, s.Close())
	m.SyncAll()
	sizes := map[string]int64{data: 1200, meta: 7 + 12}
	for name, size := range sizes {
		for at := int64(0); at < size; at++ {
			d := m.CrashClone(vfs.Choice{})
			corruptByte(t, d, name, at)
			var mu sync.Mutex
			var bad []CorruptReplica
			c := testConfig(d, "/v")
			c.OnCorrupt = func(b CorruptReplica) {
				mu.Lock()
				defer mu.Unlock()
				bad = append(bad, b)
			}
			s, err := Open(c)
			require.NoError(t, err)
			err = s.Verify(context.Background(), 1)
			require.Error(t, err, "%s at %d", name, at)
			_, err = s.Append(testBlock(1, 5), 6, 1200)
			if at >= 1024 && name == data {
				require.True(t, dfs.Is(err, dfs.Corrupt), "the last chunk is checked before it grows")
			}
			if err == nil {
				require.NoError(t, s.Close())
				continue
			}
			require.NoError(t, s.Invalidate(testBlock(1, 5)).Err)
			require.Zero(t, s.Volumes()[0].Quarantined)
			require.NoError(t, s.Close())
			require.NotEmpty(t, bad)
			require.Equal(t, dfs.BlockID(1), bad[0].Block.ID)
		}
	}
}

func corruptByte(t *testing.T, d vfs.FS, name string, offset int64) {
	t.Helper()
	f, err := d.OpenWrite(name)
	require.NoError(t, err)
	defer f.Close()
	b := make([]byte, 1)
	_, err = f.ReadAt(b, offset)
	require.NoError(t, err)
	b[0] ^= 0x40
	_, err = f.WriteAt(b, offset)
	require.NoError(t, err)
}

// Mismatched data and meta file sizes are detected at startup without reading the data.
func TestTruncatedFileIsReportedAtStart(t *testing.T) {
	m := vfs.NewMem()
	s := openTestStore(t, testConfig(m, "/v"))
	writeReplica(t, s, 1, 5, sourceData[:1200])
	writeReplica(t, s, 2, 5, sourceData[:1200])
	name := s.volumes()[0].dataPath(1, inFinalized)
	require.NoError(t, s.Close())
	f, err := m.OpenWrite(name)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(400))
	require.NoError(t, f.Close())
	bad := make(chan CorruptReplica, 4)
	c := testConfig(m, "/v")
	c.OnCorrupt = func(b CorruptReplica) { bad <- b }
	s = openTestStore(t, c)
	require.Equal(t, dfs.BlockID(1), (<-bad).Block.ID)
	st, err := s.Scrub(context.Background(), nil)
	require.NoError(t, err)
	require.EqualValues(t, 2, st.Replicas)
	require.EqualValues(t, 1, st.Corrupt)
	waited := 0
	_, err = s.Scrub(context.Background(), func(_ context.Context, n int) error {
		waited += n
		return nil
	})
	require.NoError(t, err)
	require.GreaterOrEqual(t, waited, 1200)
	_, err = s.Scrub(context.Background(), func(context.Context, int) error { return context.Canceled })
	require.ErrorIs(t, err, context.Canceled)
}

func TestAppendAndRecoveryPreconditions(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	writeReplica(t, s, 1, 10, sourceData[:1000])
	for _, c := range []struct {
		name string
		kind dfs.Kind
		call func() error
	}{
		{"append to nothing", dfs.ReplicaNotFound, func() error {
			_, err := s.Append(testBlock(9, 1), 2, 0)
			return err
		}},
		{"append with another length", dfs.IllegalState, func() error {
			_, err := s.Append(testBlock(1, 10), 11, 999)
			return err
		}},
		{"append to an older replica", dfs.ReplicaNotFound, func() error {
			_, err := s.Append(testBlock(1, 11), 12, 1000)
			return err
		}},
		{"append with an older stamp", dfs.IllegalState, func() error {
			_, err := s.Append(testBlock(1, 9), 9, 1000)
			return err
		}},
		{"close of another length", dfs.IllegalState, func() error {
			_, err := s.RecoverClose(testBlock(1, 10), 11, 999)
			return err
		}},
		{"recovery beyond what is there", dfs.IllegalState, func() error {
			_, err := s.RecoverWriter(testBlock(1, 10), 11, 1001, 2000)
			return err
		}},
		{"recovery of more than was sent", dfs.IllegalState, func() error {
			_, err := s.RecoverWriter(testBlock(1, 10), 11, 0, 999)
			return err
		}},
		{"create again", dfs.AlreadyExists, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(1, 20)})
			return err
		}},
		{"create without id", dfs.IllegalArgument, func() error {
			_, err := s.Create(CreateOptions{})
			return err
		}},
		{"create with the id of a replacement", dfs.IllegalArgument, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(3|replacementIDBit, 1)})
			return err
		}},
		{"negative chunk size", dfs.IllegalArgument, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(3, 1), BytesPerChecksum: -1})
			return err
		}},
		{"checksum type", dfs.Unsupported, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(3, 1), Checksum: 9})
			return err
		}},
		{"chunk size", dfs.IllegalArgument, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(3, 1), BytesPerChecksum: 1 << 30})
			return err
		}},
		{"medium", dfs.NoSpace, func() error {
			_, err := s.Create(CreateOptions{Block: testBlock(3, 1), Type: dfs.StorageSSD})
			return err
		}},
		{"removal of a newer one", dfs.IllegalState, func() error { return s.Invalidate(testBlock(1, 9)).Err }},
		{"recovery of nothing", dfs.ReplicaNotFound, func() error {
			_, err := s.InitRecovery(testBlock(9, 1), 2)
			return err
		}},
		{"recovery id too low", dfs.RecoveryInProgress, func() error {
			_, err := s.InitRecovery(testBlock(1, 10), 10)
			return err
		}},
		{"update without recovery", dfs.IllegalState, func() error {
			_, err := s.UpdateReplica(testBlock(1, 10), 12, 10)
			return err
		}},
	} {
		require.Equal(t, c.kind, dfs.ErrorKind(c.call()), c.name)
	}
	require.NoError(t, s.Invalidate(testBlock(9, 1)).Err)
	x, err := s.InitRecovery(testBlock(1, 10), 20)
	require.NoError(t, err)
	require.Equal(t, dfs.ReplicaFinalized, x.State)
	_, err = s.InitRecovery(testBlock(1, 10), 20)
	require.True(t, dfs.Is(err, dfs.RecoveryInProgress))
	_, err = s.Append(testBlock(1, 10), 21, 1000)
	require.True(t, dfs.Is(err, dfs.RecoveryInProgress))
	_, err = s.InitRecovery(testBlock(1, 10), 21)
	require.NoError(t, err, "a newer recovery takes over")
	_, err = s.UpdateReplica(x.Block, 20, 1000)
	require.True(t, dfs.Is(err, dfs.RecoveryInProgress))
	_, err = s.UpdateReplica(x.Block, 21, 1001)
	require.True(t, dfs.Is(err, dfs.IllegalState))
	for range 2 { // call twice, to simulate a retry after a lost response
		x, err = s.UpdateReplica(dfs.Block{ID: 1, GenStamp: 10, Length: 1000}, 21, 900)
		require.NoError(t, err)
		require.EqualValues(t, 900, x.Block.Length)
	}
	got, err := readRange(s, testBlock(1, 21), 0, 900)
	require.NoError(t, err)
	require.True(t, bytes.Equal(sourceData[:900], got))
}

func TestNonDefaultChecksumTypeAndChunkSize(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/v"))
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1), Checksum: dfs.ChecksumCRC32, BytesPerChecksum: 100})
	require.NoError(t, err)
	c, err := newChunkChecksummer(dfs.ChecksumCRC32, 100)
	require.NoError(t, err)
	var sums []byte
	for i := 0; i < 250; i += 100 {
		sums = append(sums, 0, 0, 0, 0)
		putChunkChecksum(sums, int64(i/100), c.computeCRC(sourceData[i:min(250, i+100)]))
	}
	require.NoError(t, w.Write(0, sourceData[:250], sums, false))
	_, err = w.Finalize()
	require.NoError(t, err)
	require.NoError(t, s.Verify(context.Background(), 1))
	require.NoError(t, s.Close())
	s = openTestStore(t, Config{FS: s.cfg.FS, Volumes: s.cfg.Volumes, Cluster: cluster, OnCorrupt: func(b CorruptReplica) { t.Error(b) }})
	x, ok := s.findReplica(1)
	require.True(t, ok)
	require.EqualValues(t, 250, x.Block.Length)
	sum, err := s.CompositeCRC(context.Background(), testBlock(1, 1), 230, 0)
	require.NoError(t, err)
	require.Equal(t, c.computeCRC(sourceData[:230]), chunkChecksumAt(sum.Sum, 0))
}

// Writes, recoveries, reads and deletions run concurrently on a few blocks. Every read must return
// a prefix of the data written. Run this test with the race detector.
func TestConcurrentOperationsReadCorrectData(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NewMem(), "/a", "/b"))
	var wg sync.WaitGroup
	var stamps atomic.Uint64
	for g := range 4 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(g), 1))
			for range 150 {
				applyRandomOperation(s, uint64(1+rng.IntN(3)), &stamps, rng, t)
			}
		})
	}
	for range 3 {
		wg.Go(func() {
			for i := range 400 {
				x, ok := s.findReplica(dfs.BlockID(1 + i%3))
				if !ok || x.State == dfs.ReplicaTemporary {
					continue
				}
				got, err := readRange(s, dfs.Block{ID: x.Block.ID}, 0, x.Visible)
				if dfs.Is(err, dfs.Corrupt) || err == nil && !bytes.Equal(got, sourceData[:len(got)]) {
					t.Errorf("%+v: %v", x, err)
				}
			}
		})
	}
	wg.Wait()
	for _, v := range s.Volumes() {
		require.NoError(t, v.Err)
		for _, x := range s.Replicas(v.Storage) {
			require.NoError(t, s.Invalidate(dfs.Block{ID: x.Block.ID, GenStamp: 1 << 60}).Err)
		}
	}
	for _, v := range s.Volumes() {
		require.Zero(t, v.Used, "space is counted right")
		require.Zero(t, v.Replicas)
	}
	for _, v := range s.volumes() {
		require.Zero(t, v.reservedForWrites.Load())
	}
}

// applyRandomOperation applies a random operation to a block in any state. Errors are expected.
func applyRandomOperation(s *Store, id uint64, stamps *atomic.Uint64, rng *rand.Rand, t *testing.T) {
	var w *Writer
	var err error
	x, ok := s.findReplica(dfs.BlockID(id))
	next := dfs.GenStamp(stamps.Add(1)) // a NameNode never reuses a generation stamp
	switch n := rng.IntN(7); {
	case !ok || n == 0:
		w, err = s.Create(CreateOptions{Block: testBlock(id, uint64(next)), Temporary: n == 1, Expected: 3000})
	case n == 1:
		w, err = s.Append(x.Block, next, x.Block.Length)
	case n == 2:
		w, err = s.RecoverWriter(x.Block, next, 0, 1<<20)
	case n == 3:
		_, err = s.RecoverClose(x.Block, next, x.Block.Length)
	case n == 4:
		var y Replica
		if y, err = s.InitRecovery(x.Block, next); err == nil {
			_, err = s.UpdateReplica(y.Block, next, y.Block.Length/2)
		}
	case n == 5:
		err = s.Invalidate(x.Block).Err
	default:
		_, err = s.MD5(context.Background(), dfs.Block{ID: x.Block.ID}, -1)
	}
	if dfs.Is(err, dfs.Corrupt) || dfs.Is(err, dfs.Other) && err != nil && dfs.ErrorKind(err) != dfs.Canceled {
		t.Errorf("block %d (%+v): %v", id, x, err)
	}
	if w == nil {
		return
	}
	have := int(w.Block().Length)
	if err := writePackets(w, sourceData[:min(len(sourceData), have+rng.IntN(2000))], have, 600); dfs.Is(err, dfs.Corrupt) {
		t.Error(err)
	}
	w.SetAcked(int64(have + rng.IntN(2000)))
	if rng.IntN(2) == 0 {
		_, err = w.Finalize()
	} else if rng.IntN(2) == 0 {
		err = w.Sync()
	}
	if err != nil && !dfs.Is(err, dfs.IllegalState) {
		t.Error(err)
	}
	if err := w.Close(); err != nil {
		t.Error(fmt.Errorf("close: %w", err))
	}
}

func FuzzDecoders(f *testing.F) {
	sum, _ := newChunkChecksummer(dfs.ChecksumCRC32C, 512)
	partialSum := encodePartialChunkChecksum(3, 4)
	for _, seed := range []string{"blk_1", "blk_1_2.meta", "blk_1.tail", "blk_", "blk_+1", "blk__1.meta", "blk_1_+2.meta",
		string(sum.encodeMetaHeader()), string(partialSum[:]), "layoutVersion=-57\nclusterID=CID\\:1\n#x\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := parseMetaHeader(b); err == nil {
			require.Equal(t, c.encodeMetaHeader(), b[:metaHeaderSize])
		}
		if chunk, crc, ok := decodePartialChunkChecksum(b); ok {
			again := encodePartialChunkChecksum(chunk, crc)
			require.Equal(t, again[:], b)
		}
		if p := parseBlockFileName(string(b)); p.kind != otherFile {
			name := map[fileKind]string{dataFile: p.id.String(), metaFile: metaFileName(p.id, p.genStamp), tailFile: p.id.String() + tailSuffix}[p.kind]
			require.Equal(t, p, parseBlockFileName(name))
		}
		m := vfs.NewMem()
		file, err := m.Create("/VERSION")
		require.NoError(t, err)
		_, err = file.WriteAt(b, 0)
		require.NoError(t, err)
		if p, err := readPropertiesFile(m, "/VERSION"); err == nil {
			require.Contains(t, []string{layoutVersion, wideLayoutVersion}, p["layoutVersion"])
		}
	})
}

// One of two volumes is unplugged, at a different disk operation in each test run. The other volume
// keeps working, and all acknowledged data is present once the disk returns.
func TestAckedDataSurvivesVolumeUnplug(t *testing.T) {
	tried := 0
	for i := 0; ; i++ {
		m := vfs.NewMem()
		f := faultfs.New(m)
		o := &crashOracle{blocks: map[uint64]*blockExpectation{}, dirs: []string{"/a", "/b"}}
		s, _, err := o.openStore(f)
		require.NoError(t, err)
		require.NoError(t, o.writeFinalizedBlock(s, 8, 10, 900))
		require.NoError(t, o.writeFinalizedBlock(s, 9, 10, 900))
		under, seen := faultfs.MatchOpsUnderDir("/a"), 0
		f.SetHook(func(op faultfs.Op) faultfs.Fault {
			if !under(op) {
				return faultfs.Fault{}
			}
			seen++
			if seen <= i {
				return faultfs.Fault{}
			}
			return faultfs.Fault{Err: syscall.EIO, DropData: true}
		})
		_ = writeBlocksDespiteErrors(o, s) // writes to the unplugged volume may fail
		pulled := seen > i
		f.SetHook(func(op faultfs.Op) faultfs.Fault {
			if pulled && under(op) {
				return faultfs.Fault{Err: syscall.EIO}
			}
			return faultfs.Fault{}
		})
		vols := s.Volumes()
		require.NoError(t, vols[1].Err)
		require.NoError(t, o.writeFinalizedBlock(s, 20, 10, 1000),
			"writes must continue on the healthy volume")
		require.NoError(t, s.CheckUsable())
		for _, x := range s.Replicas(vols[1].Storage) {
			require.NoError(t, o.blocks[uint64(x.Block.ID)].checkReplica(s, x, true), "pulled at %d", i)
		}
		require.NoError(t, s.Close())
		require.NoError(t, o.verifyBlocksAfterCrash(m.CrashClone(vfs.Choice{})), "pulled at %d", i)
		tried++
		if !pulled {
			break
		}
	}
	t.Logf("pulled at %d operations", tried-1)
}

func TestReplicaFoundAfterKillSurvivesPowerFailure(t *testing.T) {
	m := vfs.NewMem()
	f := faultfs.New(m)
	s := openTestStore(t, testConfig(f, "/v"))
	data := patternBytes(1000)
	w, err := s.Create(CreateOptions{Block: testBlock(1, 1)})
	require.NoError(t, err)
	require.NoError(t, writePackets(w, data, 0, 1024))
	killed := false
	f.SetHook(faultfs.FailOn(vfs.ErrPowerOff, func(op faultfs.Op) bool {
		killed = killed || op.Kind == faultfs.SyncDir
		return killed && op.IsMutation()
	}))
	_, err = w.Finalize()
	require.Error(t, err)
	require.NoError(t, s.Close())

	found, _ := openTestStore(t, testConfig(m, "/v")).findReplica(1)
	require.Equal(t, dfs.ReplicaFinalized, found.State)
	s = openTestStore(t, testConfig(m.CrashClone(vfs.Choice{}), "/v"))
	got, err := readRange(s, testBlock(1, 1), 0, 1000)
	require.NoError(t, err)
	require.Equal(t, data, got)
}
