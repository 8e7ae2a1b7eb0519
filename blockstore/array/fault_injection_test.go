package array

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/internal/test/property"
	"redoubt/vfs"
)

// The test injects an error into each disk operation in turn, as a one-time or a permanent fault.
// The array must hide the error from its callers.
func TestSingleDiskErrorsAreMasked(t *testing.T) {
	checked, step := 0, long.CaseCount(11, 1)
	if testing.Short() {
		step = 7
	}
	for _, sticky := range []bool{false, true} {
		for k := 0; ; k += step {
			m := vfs.NewMem()
			p := newCrashOracle()
			cfg := crashScenario{n: 3}.arrayConfig(m)
			a, err := Open(cfg)
			require.NoError(t, err)
			p.f = a
			require.NoError(t, writeInitialFiles(p, a, m))
			require.NoError(t, a.Close())
			x := faultfs.New(m)
			var mu sync.Mutex
			fired := ""
			x.SetHook(func(op faultfs.Op) faultfs.Fault {
				mu.Lock()
				defer mu.Unlock()
				switch {
				case fired != "" && sticky && faultfs.MatchOpsUnderDir(fired)(op), fired == "" && op.Index == k:
					if fired == "" {
						fired = "/" + op.Name[1:3] // extract the failing disk's directory
					}
					return faultfs.FailAt(op.Index, false)(op)
				}
				return faultfs.Fault{}
			})
			cfg = crashScenario{n: 3}.arrayConfig(x)
			clear(p.open)
			a, err = Open(cfg)
			if err == nil {
				p.f = a
				require.NoError(t, runFileWorkload(p, a), "operation %d", k)
				s, err := readAllFiles(a)
				require.NoError(t, err, "operation %d", k)
				require.NoError(t, p.checkRecoveredState(s), "operation %d", k)
				require.NoError(t, a.Close(), "operation %d", k)
			} else {
				require.NotErrorIs(t, err, ErrLost)
			}
			mu.Lock()
			done := fired == ""
			mu.Unlock()
			checked++
			// After a restart the data must be correct both with and without the failed disk,
			// whether or not the superblocks recorded its failure.
			for _, lost := range []string{"", fired} {
				d := m.CrashClone(vfs.Choice{})
				if lost != "" {
					require.NoError(t, simulateDiskLoss(d, lost))
				}
				b, err := Open(crashScenario{n: 3}.arrayConfig(d))
				require.NoError(t, err, "operation %d, %q away", k, lost)
				s, err := readAllFiles(b)
				require.NoError(t, err, "operation %d, %q away", k, lost)
				require.NoError(t, p.checkRecoveredState(s), "operation %d, %q away", k, lost)
				require.NoError(t, b.Close())
			}
			if done {
				break
			}
		}
	}
	t.Logf("%d failing operations judged", checked)
}

// Each write or sync of one disk in turn is the first to fail, and failed syncs lose their data.
// The power fails after the next acknowledgement or error, and again after a later write.
func TestNoDiskErrorBreaksAnAcknowledgement(t *testing.T) {
	for name, c := range map[string]struct {
		errs map[string]error // by disk
		once bool
		want error // what callers may see
	}{
		"one error":          {map[string]error{"/m1": syscall.EIO}, true, nil},
		"briefly full":       {map[string]error{"/m1": syscall.ENOSPC}, true, syscall.ENOSPC},
		"full":               {map[string]error{"/m1": syscall.ENOSPC}, false, syscall.ENOSPC},
		"one dead, one full": {map[string]error{"/m1": syscall.EIO, "/m0": syscall.ENOSPC}, false, syscall.ENOSPC},
		"two dead":           {map[string]error{"/m1": syscall.EIO, "/m2": syscall.EIO}, false, ErrLost},
	} {
		for first := int64(1); ; first++ {
			disk, p := vfs.NewMem(), newCrashOracle()
			faults := faultfs.New(disk)
			var count atomic.Int64
			faults.SetHook(func(op faultfs.Op) faultfs.Fault {
				if !op.IsMutation() || op.Name[:3] == "/m1" && count.Add(1) < first || count.Load() < first || c.once && count.Load() > first {
					return faultfs.Fault{}
				}
				return faultfs.Fault{Err: c.errs[op.Name[:3]], DropData: true}
			})
			var a *Array
			open := func() (err error) {
				if a, err = Open(configWithSmallUnits(faults)); err == nil {
					p.f, a.checkpointAfter = a, 0
				}
				return err
			}
			overwrite := func(off int) func() error {
				return func() error {
					return runSteps(
						func() error { return p.writeFile("/a", off, randomBytes(uint64(off), 400)) },
						func() error { return p.syncFile("/a") },
						func() error { return p.closeFile("/a") })
				}
			}
			for i, step := range []func() error{
				open,
				func() error { return errors.Join(p.createFile("/b"), p.createFile("/a"), overwrite(0)()) },
				overwrite(900),
				func() error { return errors.Join(p.closeFile("/b"), a.Close()) },
				open,
				overwrite(800),
				overwrite(700),
				overwrite(600),
				func() error { return errors.Join(p.removeFile("/b"), p.syncDir()) },
			} {
				err := step()
				if err != nil && (i > 0 || !errors.Is(err, syscall.EIO)) { // an array is created only on healthy disks
					require.ErrorIs(t, err, c.want, "%s from operation %d", name, first)
				}
				if err != nil || count.Load() >= first {
					break
				}
			}
			faults.SetHook(nil)
			requireAcknowledgedState := func(later string) {
				for _, lost := range []string{"/none", "/m0", "/m1", "/m2"} {
					after := disk.CrashClone(vfs.Choice{})
					_ = simulateDiskLoss(after, lost) // it may not have been created
					b, err := Open(configWithSmallUnits(after))
					if errors.Is(err, ErrLost) && c.errs["/m1"] == syscall.EIO && (lost == "/m0" || lost == "/m2") {
						continue
					}
					require.NoError(t, err, "%s from operation %d, without %s", name, first, lost)
					require.NoError(t, crashScenario{}.verifyRecoveredArray(p, b, false), "%s from operation %d, without %s", name, first, lost)
					text, _ := vfs.ReadFile(b, "/.later", 100)
					require.Equal(t, later, string(text), "%s from operation %d, without %s", name, first, lost)
					require.NoError(t, b.Close())
				}
			}
			requireAcknowledgedState("")
			if a == nil || a.closed {
				require.NoError(t, open())
			}
			if !a.Status().Lost {
				mustWriteFile(t, a, "/.later", []byte("later"))
				requireAcknowledgedState("later")
			}
			_ = a.Close()
			if count.Load() < first {
				break
			}
		}
	}
}

// A full disk is not a failure: the writer gets an error, the array stays healthy, and existing
// data is intact.
func TestFullDiskIsNotAFailure(t *testing.T) {
	for free := int64(0); free < 60_000; free += 1700 {
		m := newFSWithArrayAndOneFile(t, 3)
		x := newFSWithArrayAndOneFile(t, 3) // an identical array, used only to measure the space it takes
		u, err := x.Usage("/")
		require.NoError(t, err)
		used := u.Capacity - u.Free
		m.SetCapacity(used + 20_000 + free)
		a, err := Open(configWithDisksOnOneFS(m, 3))
		if err != nil {
			require.True(t, isOutOfResources(err), "%v", err)
			continue
		}
		f, err := a.Create("/b")
		require.NoError(t, err)
		for off := int64(0); off < 60_000 && err == nil; off += 5000 {
			if _, err = f.WriteAt(randomBytes(uint64(off), 5000), off); err == nil {
				err = f.Sync()
			}
		}
		if err != nil {
			require.True(t, isOutOfResources(err), "%v", err)
		}
		_ = f.Close()
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
		require.False(t, a.Status().Degraded, "room %d", free)
		m.SetCapacity(0)
		require.NoError(t, a.Remove("/b"))
		mustWriteFile(t, a, "/c", randomBytes(3, 9000))
		require.NoError(t, a.Close())
		a = mustOpen(t, configWithDisksOnOneFS(m, 3))
		require.Equal(t, randomBytes(3, 9000), mustReadFile(t, a, "/c"))
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	}
}

// Files can be deleted from completely full disks, and their space is reclaimed.
func TestFilesCanBeDeletedFromFullDisks(t *testing.T) {
	m := vfs.NewMem()
	a := mustOpen(t, configWithDisksOnOneFS(m, 3))
	for i := range 100 {
		mustWriteFile(t, a, fmt.Sprint("/", i), randomBytes(uint64(i), 40_000))
	}
	u, err := m.Usage("/")
	require.NoError(t, err)
	m.SetCapacity(u.Capacity - u.Free)
	for i := range 90 {
		require.NoError(t, a.Remove(fmt.Sprint("/", i)))
		if i%40 == 9 {
			require.NoError(t, a.SyncDir("/"))
		}
	}
	require.NoError(t, a.SyncDir("/"))
	require.False(t, a.Status().Degraded)
	mustWriteFile(t, a, "/new", randomBytes(7, 300_000))
	require.NoError(t, a.Close())
	a = mustOpen(t, configWithDisksOnOneFS(m, 3))
	require.Equal(t, randomBytes(7, 300_000), mustReadFile(t, a, "/new"))
	require.Equal(t, randomBytes(95, 40_000), mustReadFile(t, a, "/95"))
	_, err = a.Stat("/5")
	require.ErrorIs(t, err, errNotExist)
}

// arrayModel compares an array with an in-memory file system while disks fail, are replaced, and
// the array is reopened at random.
type arrayModel struct {
	disk      *vfs.Mem
	x         *faultfs.FS
	cfg       Config
	a         *Array
	reference *vfs.Mem
	open      map[string][2]vfs.File
	next      int
	failedDir string
}

func (am *arrayModel) applyToArrayAndReference(t *rapid.T, do func(f vfs.FS) error) {
	a, b := do(am.a), do(am.reference)
	require.Equal(t, b == nil, a == nil, "array: %v, memory: %v", a, b)
}

func (am *arrayModel) closeFiles(t *rapid.T) {
	for _, name := range slices.Sorted(maps.Keys(am.open)) {
		require.NoError(t, am.open[name][0].Close())
		require.NoError(t, am.open[name][1].Close())
		delete(am.open, name)
	}
}

func (am *arrayModel) openInArrayAndReference(t *rapid.T, name string) (vfs.File, vfs.File, bool) {
	if f, ok := am.open[name]; ok {
		return f[0], f[1], true
	}
	b, err := am.reference.OpenWrite(name)
	a, aerr := am.a.OpenWrite(name)
	require.Equal(t, err == nil, aerr == nil, "array: %v, memory: %v", aerr, err)
	if err != nil {
		return nil, nil, false
	}
	am.open[name] = [2]vfs.File{a, b}
	return a, b, true
}

var modelName = rapid.SampledFrom([]string{"/a", "/b", "/c", "/d/x", "/d/y"})

func (am *arrayModel) propertyTestActions() map[string]func(*rapid.T) {
	onFile := func(do func(t *rapid.T, name string, a, b vfs.File)) func(*rapid.T) {
		return func(t *rapid.T) {
			name := modelName.Draw(t, "name")
			if a, b, ok := am.openInArrayAndReference(t, name); ok {
				do(t, name, a, b)
			}
		}
	}
	write := onFile(func(t *rapid.T, _ string, a, b vfs.File) {
		off := rapid.Int64Range(0, 30_000).Draw(t, "off")
		data := randomBytes(rapid.Uint64().Draw(t, "seed"), rapid.IntRange(0, 9000).Draw(t, "length"))
		_, err := a.WriteAt(data, off)
		require.NoError(t, err)
		_, err = b.WriteAt(data, off)
		require.NoError(t, err)
	})
	return map[string]func(*rapid.T){
		"create": func(t *rapid.T) {
			name := modelName.Draw(t, "name")
			am.applyToArrayAndReference(t, func(f vfs.FS) error {
				file, err := f.Create(name)
				if err == nil {
					err = file.Close()
				}
				return err
			})
		},
		"write": write, "write more": write,
		"truncate": onFile(func(t *rapid.T, _ string, a, b vfs.File) {
			size := rapid.Int64Range(0, 40_000).Draw(t, "size")
			require.NoError(t, a.Truncate(size))
			require.NoError(t, b.Truncate(size))
		}),
		"sync": onFile(func(t *rapid.T, _ string, a, b vfs.File) {
			require.NoError(t, a.Sync())
			require.NoError(t, b.Sync())
		}),
		"read": onFile(func(t *rapid.T, name string, a, b vfs.File) {
			off := rapid.Int64Range(0, 40_000).Draw(t, "off")
			p := make([]byte, rapid.IntRange(0, 9000).Draw(t, "length"))
			q := make([]byte, len(p))
			n, err := a.ReadAt(p, off)
			k, kerr := b.ReadAt(q, off)
			require.Equal(t, kerr == nil, err == nil, "array: %v, memory: %v", err, kerr)
			require.Equal(t, q[:k], p[:n], name)
		}),
		"close": func(t *rapid.T) { am.closeFiles(t) },
		"remove": func(t *rapid.T) {
			name := modelName.Draw(t, "name")
			am.applyToArrayAndReference(t, func(f vfs.FS) error { return f.Remove(name) })
			if f, ok := am.open[name]; ok {
				require.NoError(t, errors.Join(f[0].Close(), f[1].Close()))
				delete(am.open, name)
			}
		},
		"rename": func(t *rapid.T) {
			old, new := modelName.Draw(t, "old"), modelName.Draw(t, "new")
			am.closeFiles(t)
			am.applyToArrayAndReference(t, func(f vfs.FS) error { return f.Rename(old, new) })
		},
		"fail":    am.failDisk,
		"replace": am.replaceFailedDisk,
		"verify": func(t *rapid.T) {
			rep, err := am.a.Verify(context.Background())
			require.NoError(t, err)
			require.Empty(t, rep.Corrupt)
			require.Zero(t, rep.Repaired)
		},
		"reopen": func(t *rapid.T) {
			am.closeFiles(t)
			require.NoError(t, am.a.Close())
			am.openArray(t)
		},
		"": am.checkMatchesReference,
	}
}

func (am *arrayModel) openArray(t *rapid.T) {
	a, err := Open(am.cfg)
	require.NoError(t, err)
	a.checkpointAfter = 2000
	am.a = a
}

// failDisk makes a random disk fail permanently, unless the array is already degraded.
func (am *arrayModel) failDisk(t *rapid.T) {
	require.NoError(t, am.a.WaitRebuild(context.Background()))
	if am.failedDir != "" || am.a.Status().Degraded {
		return
	}
	am.failedDir = am.a.Status().Members[rapid.IntRange(0, len(am.cfg.Members)-1).Draw(t, "member")].Dir
	sick := am.failedDir
	am.x.SetHook(faultfs.FailOn(errors.New("broken"), func(op faultfs.Op) bool { return faultfs.MatchOpsUnderDir(sick)(op) }))
}

// replaceFailedDisk replaces the failed disk, if any, with a new directory.
func (am *arrayModel) replaceFailedDisk(t *rapid.T) {
	if am.failedDir == "" {
		return
	}
	am.next++
	require.NoError(t, am.a.Replace(am.failedDir, fmt.Sprint("/new", am.next)))
	for i, m := range am.cfg.Members {
		if m.Dir == am.failedDir {
			am.cfg.Members[i].Dir = fmt.Sprint("/new", am.next)
		}
	}
	am.failedDir = ""
}

// checkMatchesReference checks that the array has the same file names and sizes as the in-memory
// reference file system. It also compares the contents of files that are not open.
func (am *arrayModel) checkMatchesReference(t *rapid.T) {
	for _, dir := range []string{"/", "/d"} {
		a, err := am.a.ReadDir(dir)
		require.NoError(t, err)
		b, err := am.reference.ReadDir(dir)
		require.NoError(t, err)
		require.Equal(t, len(b), len(a))
		for i := range a {
			require.Equal(t, b[i].Name, a[i].Name)
			require.Equal(t, b[i].Size, a[i].Size, a[i].Name)
			if b[i].Dir {
				continue
			}
			name := dir + "/" + b[i].Name
			p, err := vfs.ReadFile(am.a, name, 1<<20)
			require.NoError(t, err)
			q, err := vfs.ReadFile(am.reference, name, 1<<20)
			require.NoError(t, err)
			require.Equal(t, string(q), string(p), name)
		}
	}
}

func TestArrayMatchesInMemoryModel(t *testing.T) {
	long.ReducePropertyTestCases(t)
	property.Check(t, func(t *rapid.T) {
		s := &arrayModel{disk: vfs.NewMem(), reference: vfs.NewMem(), open: map[string][2]vfs.File{}}
		s.x = faultfs.New(s.disk)
		s.cfg = configWithDisksOnOneFS(s.x, rapid.IntRange(3, 6).Draw(t, "members"))
		s.cfg.Unit = rapid.SampledFrom([]int64{512, 1024, 4096}).Draw(t, "unit")
		s.openArray(t)
		for _, f := range []vfs.FS{s.a, s.reference} {
			require.NoError(t, f.MkdirAll("/d"))
		}
		t.Repeat(s.propertyTestActions())
		s.closeFiles(t)
		require.NoError(t, s.a.Close())
	})
}

func TestLackOfDescriptorsOrQuotaIsNotAFailure(t *testing.T) {
	for _, shortage := range []error{syscall.EMFILE, syscall.ENFILE, syscall.EDQUOT} {
		faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
		a := mustOpen(t, configWithDisksOnOneFS(faults, 3))
		f, err := a.Create("/b")
		require.NoError(t, err)
		faults.SetHook(faultfs.FailOn(shortage, func(op faultfs.Op) bool { return op.Kind == faultfs.Create }))
		if _, err = f.WriteAt(randomBytes(2, 5000), 0); err == nil {
			err = f.Sync()
		}
		require.ErrorIs(t, err, shortage)
		faults.SetHook(nil)
		_ = f.Close()
		require.False(t, a.Status().Degraded)
		mustWriteFile(t, a, "/c", randomBytes(3, 9000))
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	}
}

// A rebuild keeps many files open, so it may be the one that takes the last descriptor.
func TestRebuildSkipsNothingForLackOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		a := mustOpen(t, configWithSmallUnits(faults))
		mustWriteFile(t, a, "/a", oldContents)
		require.NoError(t, disk.Rename("/m1", "/pulled"))
		require.True(t, a.Status().Degraded)
		faults.SetHook(faultfs.FailOn(syscall.EMFILE, func(op faultfs.Op) bool {
			return op.Kind == faultfs.Open && faultfs.MatchOpsUnderDir("/m2/o")(op)
		}))
		require.NoError(t, a.Replace("/m1", "/m1"))
		synctest.Wait()
		faults.SetHook(nil)
		require.NoError(t, a.WaitRebuild(t.Context()))
		requireDurableFile(t, disk, "/a", oldContents)
		require.Zero(t, a.Status().CorruptStripes)
	})
}

func TestLackOfDescriptorsIsNotCorruption(t *testing.T) {
	faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
	a := mustOpen(t, configWithDisksOnOneFS(faults, 3))
	faults.SetHook(faultfs.FailOn(syscall.EMFILE, func(op faultfs.Op) bool { return op.Kind == faultfs.Open }))
	_, err := vfs.ReadFile(a, "/a", 1<<20)
	require.ErrorIs(t, err, syscall.EMFILE)
	require.ErrorIs(t, a.VerifyFile(t.Context(), "/a", nil), syscall.EMFILE)
	require.Zero(t, a.Status().CorruptStripes)
}
