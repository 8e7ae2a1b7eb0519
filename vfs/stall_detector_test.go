package vfs_test

import (
	"bytes"
	"io"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/vfstest"
	"redoubt/vfs"
)

const stallTimeout = vfs.DefaultStallTimeout

// stallFixture is a watched disk with the open file /f.
type stallFixture struct {
	mem      *vfs.Mem
	faults   *faultfs.FS
	detector *vfs.StallDetector
	fs       vfs.FS
	file     vfs.File

	isNeeded           atomic.Bool // makes CanBypass return false
	stalls, recoveries atomic.Int32
}

func runStallTest(t *testing.T, test func(*testing.T, *stallFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &stallFixture{mem: vfs.NewMem()}
		f.faults = faultfs.New(f.mem)
		f.detector = vfs.NewStallDetector(vfs.StallOptions{
			Timeout:   stallTimeout,
			CanBypass: func() bool { return !f.isNeeded.Load() },
			OnStall:   func(error) { f.stalls.Add(1) },
			OnRecover: func() { f.recoveries.Add(1) },
		})
		f.fs = f.detector.Watch(f.faults)
		var err error
		f.file, err = f.fs.Create("/f")
		require.NoError(t, err)
		require.NoError(t, f.write("old"))
		test(t, f)
	})
}

func (f *stallFixture) write(text string) error {
	_, err := f.file.WriteAt([]byte(text), 0)
	return err
}

func (f *stallFixture) read() error { return vfs.ReadFull(f.file, make([]byte, 1), 0) }

// blockNext blocks the next operation of a kind until resume is called.
func (f *stallFixture) blockNext(kind faultfs.Kind) (resume func()) {
	gate := make(chan struct{})
	var used atomic.Bool
	f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == kind && !used.Swap(true) {
			return faultfs.Fault{Stall: gate}
		}
		return faultfs.Fault{}
	})
	return func() {
		close(gate)
		synctest.Wait()
	}
}

// repeatFor calls op once per second, whatever it returns.
func repeatFor(d time.Duration, op func() error) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		synctest.Wait()
		_ = op()
	}
	synctest.Wait()
}

func TestWatchedFSConforms(t *testing.T) {
	for name, interruptible := range map[string]bool{"inline": false, "interruptible": true} {
		t.Run(name, func(t *testing.T) {
			vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
				d := vfs.NewStallDetector(vfs.StallOptions{Timeout: time.Hour})
				d.SetInterruptible(interruptible)
				return d.Watch(vfs.OS()), filepath.ToSlash(t.TempDir())
			})
		})
	}
}

func TestCachedOperationsDoNotHideAStall(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Read, faultfs.Write, faultfs.Sync} {
		runStallTest(t, func(t *testing.T, f *stallFixture) {
			write := func() error { return f.write("new") }
			ops := map[faultfs.Kind][2]func() error{ // the blocked operation, and a cached one
				faultfs.Read:  {f.read, f.read},
				faultfs.Write: {write, f.read},
				faultfs.Sync:  {f.file.Sync, write},
			}[kind]
			resume := f.blockNext(kind)
			go func() { assert.NoError(t, ops[0]()) }()
			repeatFor(stallTimeout, ops[1])
			require.True(t, f.detector.IsSuspect(), kind)
			require.Zero(t, f.stalls.Load(), kind)
			repeatFor(stallTimeout/10, ops[1])
			require.EqualValues(t, 1, f.stalls.Load(), kind)
			require.ErrorIs(t, ops[1](), vfs.ErrStalled)

			f.detector.Reset()
			require.True(t, f.detector.IsBlocked())
			resume()
			require.EqualValues(t, 1, f.recoveries.Load())
			require.ErrorIs(t, ops[1](), vfs.ErrStalled)
			f.detector.Reset()
			require.NoError(t, ops[1]())
		})
	}
}

func TestBusyDiskIsNotStalled(t *testing.T) {
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		defer f.blockNext(faultfs.Sync)()
		go func() { assert.NoError(t, f.file.Sync()) }()
		repeatFor(9*stallTimeout, f.file.Sync)
		require.Zero(t, f.stalls.Load())
		repeatFor(2*stallTimeout, f.file.Sync)
		require.EqualValues(t, 1, f.stalls.Load(), "no operation may be starved forever")
	})
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		f.faults.SetHook(func(op faultfs.Op) faultfs.Fault {
			time.Sleep(map[faultfs.Kind]time.Duration{faultfs.Read: 5 * stallTimeout, faultfs.Write: stallTimeout / 2}[op.Kind])
			return faultfs.Fault{}
		})
		go func() { assert.NoError(t, f.read()) }()
		repeatFor(6*stallTimeout, func() error { return f.write("slow") })
		require.Zero(t, f.stalls.Load())
	})
}

func TestDiskThatCannotBeBypassedIsAwaited(t *testing.T) {
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		f.isNeeded.Store(true)
		f.detector.SetInterruptible(true)
		time.AfterFunc(time.Hour, f.blockNext(faultfs.Sync))
		require.NoError(t, f.file.Sync())
		require.Zero(t, f.stalls.Load())
		time.Sleep(time.Second)
	})
}

func TestDiskMayRecoverAMomentAfterTheOthers(t *testing.T) {
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		const tick = stallTimeout / 20
		f.isNeeded.Store(true)
		time.AfterFunc(time.Hour-tick/2, func() { f.isNeeded.Store(false) })
		time.AfterFunc(time.Hour+tick/2, f.blockNext(faultfs.Sync))
		require.NoError(t, f.file.Sync())
		require.Zero(t, f.stalls.Load())
		time.Sleep(time.Second)
	})
}

func TestInterruptedOperationsLeaveTheCallersBufferAlone(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Read, faultfs.Write} {
		runStallTest(t, func(t *testing.T, f *stallFixture) {
			f.detector.SetInterruptible(true)
			resume := f.blockNext(kind)
			op, want := f.file.ReadAt, "old"
			if kind == faultfs.Write {
				op, want = f.file.WriteAt, "new"
			}
			buf := []byte("new")
			_, err := op(buf, 0)
			require.ErrorIs(t, err, vfs.ErrStalled)
			copy(buf, "xxx")
			resume()
			require.Equal(t, "xxx", string(buf))
			got, err := vfs.ReadFile(f.mem, "/f", 10)
			require.NoError(t, err)
			require.Equal(t, want, string(got))
		})
	}
}

func TestLockOutlastsBlockedOperations(t *testing.T) {
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		lock, err := f.fs.Lock("/lock")
		require.NoError(t, err)
		resume := f.blockNext(faultfs.Write)
		_, err = vfs.Await(f.detector, func() (int, error) { return 0, f.write("new") })
		require.ErrorIs(t, err, vfs.ErrStalled)
		require.NoError(t, lock.Close())
		_, err = f.mem.Lock("/lock")
		require.ErrorIs(t, err, vfs.ErrLocked)
		resume()
		_, err = f.mem.Lock("/lock")
		require.NoError(t, err)
	})
}

func TestSlowPublisherIsNotAStall(t *testing.T) {
	runStallTest(t, func(t *testing.T, f *stallFixture) {
		require.NoError(t, f.fs.Publish("/g", func(w io.Writer) error {
			time.Sleep(time.Hour)
			_, err := io.Copy(w, bytes.NewReader([]byte("late")))
			return err
		}))
	})
}

func TestUsageCacheDoesNotWaitForABlockedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache vfs.UsageCache
		gate := make(chan struct{})
		get := func(free int64, blocks bool) int64 {
			u, err := cache.Get(func() (vfs.Usage, error) {
				if blocks {
					<-gate
				}
				return vfs.Usage{Free: free}, nil
			})
			require.NoError(t, err)
			return u.Free
		}
		require.EqualValues(t, 1, get(1, false))
		require.EqualValues(t, 1, get(2, true))
		require.EqualValues(t, 1, get(3, false), "queries must not pile up")
		close(gate)
		synctest.Wait()
		require.EqualValues(t, 4, get(4, false))
	})
}
