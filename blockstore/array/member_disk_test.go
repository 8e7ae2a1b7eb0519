package array

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/netlimit"
	"redoubt/vfs"
)

// eventRecorder collects the events of an array.
type eventRecorder struct {
	mu   sync.Mutex
	list []Event
	ch   chan Event
}

func (e *eventRecorder) record(event Event) {
	e.mu.Lock()
	e.list = append(e.list, event)
	e.mu.Unlock()
	select {
	case e.ch <- event:
	default:
	}
}

func (e *eventRecorder) kinds() (list []EventKind) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range e.list {
		list = append(list, x.Kind)
	}
	return list
}

func (e *eventRecorder) waitForEvent(t *testing.T, kind EventKind) Event {
	t.Helper()
	for {
		select {
		case x := <-e.ch:
			if x.Kind == kind {
				return x
			}
		case <-t.Context().Done():
			t.Fatal("no event ", kind)
		}
	}
}

func withEventRecorder(c Config) (Config, *eventRecorder) {
	e := &eventRecorder{ch: make(chan Event, 1000)}
	c.OnEvent = e.record
	return c, e
}

// newFSWithArrayAndOneFile returns a file system with an n-disk array that holds the file /a.
func newFSWithArrayAndOneFile(t *testing.T, n int) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	c := configWithDisksOnOneFS(m, n)
	c.Unit = 512
	a := mustOpen(t, c)
	mustWriteFile(t, a, "/a", randomBytes(1, 10_000))
	require.NoError(t, a.Close())
	return m.CrashClone(vfs.Choice{})
}

func requireOpenFails(t *testing.T, c Config, wantInError ...string) {
	t.Helper()
	_, err := Open(c)
	require.Error(t, err)
	for _, s := range wantInError {
		require.ErrorContains(t, err, s)
	}
}

func TestInvalidConfigurationsAreRejected(t *testing.T) {
	m := vfs.NewMem()
	requireOpenFails(t, configWithDisksOnOneFS(m, 2), "2 disks", "3 to 17")
	requireOpenFails(t, configWithDisksOnOneFS(m, 18), "18 disks")
	requireOpenFails(t, Config{FS: m, Members: []Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/a/"}}}, "/a/ is listed twice")
	requireOpenFails(t, Config{FS: m, Members: []Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/a/c"}}}, "one of /a and /a/c is inside the other")
	requireOpenFails(t, Config{FS: m, Members: []Member{{Dir: "/a/c"}, {Dir: "/a"}, {Dir: "/b"}}}, "one of /a/c and /a is inside the other")
	requireOpenFails(t, Config{FS: m, Members: []Member{{Dir: "/a"}, {Dir: "/"}, {Dir: "/b"}}}, "one of /a and / is", "one of / and /b is")
	requireOpenFails(t, Config{FS: m, Members: []Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/c"}}, Spares: []Member{{Dir: "/b"}}}, "/b is listed twice")
	requireOpenFails(t, Config{Members: []Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: ""}}}, "has no directory", "no file system for /a")
	c := configWithDisksOnOneFS(m, 3)
	c.RebuildRate, c.Spares = -1, make([]Member, maxSpares+1)
	for _, c.Unit = range []int64{-512, 1000, maxUnit + 512} {
		requireOpenFails(t, c, "multiple of 512", "RebuildRate", "17 spares")
	}
	require.Zero(t, m.Steps(), "nothing was touched")

	require.NoError(t, m.MkdirAll("/m1/precious"))
	requireOpenFails(t, configWithDisksOnOneFS(m, 3), "/m1", "not empty (precious)")
	_, err := m.Stat("/m0")
	require.ErrorIs(t, err, errNotExist)
}

var errNotExist = func() error {
	_, err := vfs.NewMem().Stat("/none")
	return errors.Unwrap(err)
}()

func TestDiskOfAnotherArrayIsRejected(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	other := vfs.NewMem()
	b := mustOpen(t, configWithOneFSPerDisk(other, other, other))
	require.NoError(t, b.Close())
	four := vfs.NewMem()
	require.NoError(t, mustOpen(t, configWithDisksOnOneFS(four, 4)).Close())
	requireOpenFails(t, configWithOneFSPerDisk(m, other, m), "/m0 belongs to array", "/m1 to array")
	requireOpenFails(t, configWithOneFSPerDisk(four, four, four), "/m0 belongs to an array of 4 disks, but 3 are configured")
	c := configWithDisksOnOneFS(m, 3)
	c.Unit = 1024
	requireOpenFails(t, c, "unit is 512 bytes, not 1024")
	duplicate := Config{FS: m, Members: []Member{{Dir: "/m0"}, {Dir: "/m1"}, {Dir: "/m0", FS: m.CrashClone(vfs.Choice{})}}}
	m.SyncAll()
	requireOpenFails(t, duplicate, "same disk of the array")

	lock, err := m.Lock("/m1/" + lockFile)
	require.NoError(t, err)
	requireOpenFails(t, configWithDisksOnOneFS(m, 3), "/m1", vfs.ErrLocked.Error())
	require.NoError(t, lock.Close())

	locked := mustOpen(t, configWithDisksOnOneFS(m, 3))
	requireOpenFails(t, configWithDisksOnOneFS(m, 3), "/m0", vfs.ErrLocked.Error())
	require.NoError(t, locked.Close())
}

func TestDegradedArrayLocksItsRemainingDisks(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	require.NoError(t, m.Rename("/m0", "/lost"))
	mustOpen(t, configWithDisksOnOneFS(m, 3))
	for _, dir := range []string{"/m1", "/m2"} {
		_, err := m.Lock(dir + "/" + lockFile)
		require.ErrorIs(t, err, vfs.ErrLocked, dir)
	}
}

// The order of the directories does not matter, and a moved disk is recognized.
func TestSwappedDisksAreRecognized(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	c, e := withEventRecorder(configWithDisksOnOneFS(m, 3))
	c.Members[0], c.Members[2] = c.Members[2], c.Members[0]
	a := mustOpen(t, c)
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	require.Empty(t, e.kinds())
	require.NoError(t, a.Close())
	require.NoError(t, m.Rename("/m1", "/x"))
	require.NoError(t, m.Rename("/m0", "/m1"))
	require.NoError(t, m.Rename("/x", "/m0"))
	c, e = withEventRecorder(configWithDisksOnOneFS(m, 3))
	a = mustOpen(t, c)
	require.Equal(t, []EventKind{MemberMoved, MemberMoved}, e.kinds())
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	require.Equal(t, "/m0", a.Status().Members[1].Dir)
}

func TestOpenWithMissingDisks(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 4)
	require.NoError(t, m.Rename("/m1", "/x1"))
	c, e := withEventRecorder(configWithDisksOnOneFS(m, 4))
	a := mustOpen(t, c)
	st := a.Status()
	require.True(t, st.Degraded)
	require.False(t, st.Lost)
	require.Equal(t, Failed.String(), st.Members[1].State)
	require.Contains(t, st.Members[1].Err, "/m1 is missing")
	require.Equal(t, []EventKind{MemberMissing}, e.kinds())
	mustWriteFile(t, a, "/b", randomBytes(2, 5000))
	require.NoError(t, a.Close())

	// The missing disk comes back, but lacks a file that was written in its absence.
	require.NoError(t, m.Rename("/x1", "/m1"))
	require.NoError(t, m.Rename("/m2", "/x2"))
	steps := m.Steps()
	requireOpenFails(t, configWithDisksOnOneFS(m, 4), ErrLost.Error(), "/m1", "/m2 is missing or empty")
	require.Equal(t, steps, m.Steps(), "nothing was touched")
	require.NoError(t, m.Rename("/x2", "/m2"))
	c, e = withEventRecorder(configWithDisksOnOneFS(m, 4))
	a = mustOpen(t, c)
	require.Equal(t, randomBytes(2, 5000), mustReadFile(t, a, "/b"))
	require.NoError(t, a.WaitRebuild(t.Context()))
	require.Equal(t, []EventKind{MemberStale, RebuildStarted, RebuildFinished}, e.kinds())

	// The array refuses to open with only the stale disk and one up-to-date disk.
	m = newFSWithArrayAndOneFile(t, 3)
	require.NoError(t, m.Rename("/m0", "/x0"))
	a = mustOpen(t, configWithDisksOnOneFS(m, 3))
	mustWriteFile(t, a, "/b", nil)
	require.NoError(t, a.Close())
	require.NoError(t, m.Rename("/x0", "/m0"))
	require.NoError(t, m.Rename("/m1", "/x1"))
	requireOpenFails(t, configWithDisksOnOneFS(m, 3), "/m0", "/m1")
}

// Two disks each record the other as failed, and the third is missing, so there is no way to tell
// which one is stale.
func TestConflictingSuperblocksAreRejected(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	d := m.CrashClone(vfs.Choice{})
	require.NoError(t, m.Rename("/m0", "/x"))
	require.NoError(t, mustOpen(t, configWithDisksOnOneFS(m, 3)).Close())
	require.NoError(t, d.Rename("/m2", "/x"))
	require.NoError(t, mustOpen(t, configWithDisksOnOneFS(d, 3)).Close())
	_, err := Open(Config{Members: []Member{{Dir: "/m0", FS: d}, {Dir: "/gone", FS: m}, {Dir: "/m2", FS: m}}})
	require.ErrorContains(t, err, "each record the other as failed")
}

// Each superblock is written as its own disk, its event count and its table. A minus marks a failed
// disk, and a plus one that is being rebuilt. The first superblock must win, in any order.
func TestChooseAuthoritativeSuperblock(t *testing.T) {
	for name, c := range map[string]struct {
		superblocks string
		want        error
	}{
		"failed disk returns":            {"a 5 a b- c, b 4 a b c", nil},
		"change in progress":             {"a 5 a b- c, b 4 a b c, c 4 a b c", nil},
		"superseded change":              {"b 5 a- b c, a 9 a b- c, c 5 a- b c", nil},
		"only the states differ":         {"b 5 a- b c, a 5 a b- c, c 5 a- b c", nil},
		"only the IDs differ":            {"b 5 y b c, a 5 a x c, c 5 y b c", nil},
		"replaced disk returns":          {"b 7 x b c, a 5 a b- c", nil},
		"replacement was abandoned":      {"a 7 a b- c, b 5 x b c", nil},
		"only a new disk knows of it":    {"a 5 a b c, x 6 a x+ c", nil},
		"a new disk does not contradict": {"a 6 a x+ c, x 5 a x+ c, b 9 a b c", nil},
		"creation in progress":           {"a 1 a b c, b 0 a b c", nil},
		"each blames the other":          {"a 5 a b- c, b 7 a- b c", ErrLost},
		"only a new disk is left":        {"x 6 a x+ c", ErrLost},
	} {
		var all []*superblock
		for text := range strings.SplitSeq(c.superblocks, ", ") {
			word := strings.Fields(text)
			s := &superblock{self: uuid{text[0]}, events: uint64(word[1][0] - '0')}
			for _, disk := range word[2:] {
				s.table = append(s.table, diskEntry{id: uuid{disk[0]}, state: map[string]State{"": Active, "-": Failed, "+": Rebuilding}[disk[1:]]})
			}
			all = append(all, s)
		}
		for i := range all {
			best, err := chooseAuthoritativeSuperblock(slices.Concat(all[i:], all[:i]))
			require.ErrorIs(t, err, c.want, name)
			require.True(t, err != nil || haveSameMemberDisks(all[0], best) && slices.Equal(all[0].table, best.table), name)
		}
	}
}

// A missing disk may have recorded changes that no other disk knows of.
func TestDegradedStartOutranksAnInterruptedChange(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	require.NoError(t, simulateDiskLoss(disk, "/m0"))
	for range 2 {
		a := mustOpen(t, configWithSmallUnits(disk))
		require.EqualValues(t, 2+degradedStartCountIncrement, a.Status().Events)
		require.NoError(t, a.Close())
	}
}

func TestOneDiskThatMissedTheCreationDoesNotFormatTheArray(t *testing.T) {
	for _, dir := range []string{"/m0", "/m2"} {
		disk := newFSWithArrayAndOneFile(t, 3)
		changeSuperblock(t, disk, dir, func(s *superblock) { s.events = 0 })
		require.Equal(t, oldContents, mustReadFile(t, mustOpen(t, configWithSmallUnits(disk)), "/a"))
	}
}

func TestDiskThatClaimsAnotherSlotIsRejected(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	changeSuperblock(t, disk, "/m1", func(s *superblock) { s.diskIndex = 2 })
	requireOpenFails(t, configWithSmallUnits(disk), "/m1 says slot 2")
}

func changeSuperblock(t *testing.T, f vfs.FS, dir string, change func(*superblock)) {
	s := inspectDiskDir(f, Member{Dir: dir}, false).super
	change(s)
	require.NoError(t, writeSuperblock(f, dir, s))
}

func TestNothingIsWrittenToTheMountPointOfAnUnpluggedDisk(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	require.NoError(t, errors.Join(simulateDiskLoss(disk, "/m1"), disk.MkdirAll("/m1")))
	mustWriteFile(t, a, "/a", oldContents)
	require.Empty(t, listNames(t, disk, "/m1"))
	require.True(t, a.Status().Degraded)
}

// A writer closes the readers' descriptor when it reopens a file for writing.
func TestReadIsRepeatedIfItsDescriptorWasClosed(t *testing.T) {
	faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
	require.NoError(t, simulateDiskLoss(faults, "/m1"))
	a := mustOpen(t, configWithSmallUnits(faults))
	var failed atomic.Bool
	faults.SetHook(faultfs.FailOn(fs.ErrClosed, func(op faultfs.Op) bool { return op.Kind == faultfs.Read && !failed.Swap(true) }))
	require.NoError(t, vfs.ReadFull(mustOpenWrite(t, a, "/a"), make([]byte, 1024), 0))
}

func TestUnreadableDirectoryIsNotTakenForEmpty(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Open, faultfs.ReadDir} {
		faults := faultfs.New(vfs.NewMem())
		faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool { return op.Kind == kind }))
		requireOpenFails(t, configWithSmallUnits(faults), syscall.EIO.Error())
		require.Empty(t, faults.TraceText())
	}
}

func TestStrangerAtThePathOfAReplacementIsNotAdopted(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithSmallUnits(disk))
	require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context()), a.Close()))
	require.NoError(t, errors.Join(simulateDiskLoss(disk, "/new"), disk.Rename("/m1", "/new")))
	require.True(t, mustOpen(t, configWithSmallUnits(disk)).Status().Degraded)
}

// The end of one disk's log is lost. Startup uses another log, and a scrub reports the disk and
// writes new logs.
func TestAcknowledgedChangeSurvivesTheLossOfOneLogTail(t *testing.T) {
	for _, dir := range []string{"/m0", "/m1", "/m2"} {
		disk := vfs.NewMem()
		config, events := withEventRecorder(configWithSmallUnits(disk))
		a := mustOpen(t, config)
		mustWriteFile(t, a, "/a", oldContents)
		name := metadataLogPath(dir, 1)
		corruptByte(t, disk, name, a.memberDisks()[0].logEnd-1)
		disk.SyncAll()
		require.Equal(t, oldContents, mustReadFile(t, mustOpen(t, configWithSmallUnits(disk.CrashClone(vfs.Choice{}))), "/a"))
		for range 2 {
			require.NoError(t, a.VerifyMetadata())
			require.Equal(t, "ballast log.2", listNames(t, disk, dir+"/meta"))
		}
		require.Equal(t, []EventKind{MetadataCorrupt}, events.kinds())
		require.Equal(t, dir, events.waitForEvent(t, MetadataCorrupt).Dir)
	}
}

// The removal of the old log is not synced, so a disk whose new log is corrupt offers the old one.
func TestCheckpointOutranksThePreviousLog(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	a.needCheckpoint = true
	require.NoError(t, a.MkdirAll("/d"))
	after := disk.CrashClone(vfs.Choice{})
	corruptByte(t, after, metadataLogPath("/m0", 2), 0)
	require.Equal(t, "d", listNames(t, mustOpen(t, configWithSmallUnits(after)), "/"))
}

func TestVerifySkipsDataThatIsStillInMemory(t *testing.T) {
	a := mustOpen(t, configWithSmallUnits(vfs.NewMem()))
	for _, size := range []int{100, 2000} {
		f, err := a.Create(fmt.Sprint("/", size))
		require.NoError(t, err)
		mustWriteAt(t, f, oldContents[:size], 0)
	}
	requireVerifyRepairs(t, a, 0)
}

func TestDiskWithoutALogCountsAsLost(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	for i, dir := range []string{"/m0", "/m1", "/m2"} {
		require.NoError(t, errors.Join(disk.Remove(metadataLogPath(dir, 1)), disk.SyncDir(dir+"/meta")))
		after := disk.CrashClone(vfs.Choice{})
		if i == 0 {
			require.Equal(t, Failed.String(), mustOpen(t, configWithSmallUnits(after)).Status().Members[0].State)
			continue
		}
		for range 2 { // the first attempt must release its locks
			requireOpenFails(t, configWithSmallUnits(after), ErrLost.Error(), "no log in /m0/meta")
		}
	}
}

func TestMetadataLogDoesNotGrowForever(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	a.checkpointAfter = 1000
	for range 50 {
		require.NoError(t, errors.Join(a.MkdirAll("/d"), a.Remove("/d")))
	}
	require.Equal(t, "ballast log.3", listNames(t, disk, "/m0/meta"))
}

func TestReadErrorFailsADiskOnlyIfItsSuperblockIsGoneToo(t *testing.T) {
	for dir, want := range map[string]State{"/m1/o": Active, "/m1": Failed} {
		synctest.Test(t, func(t *testing.T) {
			faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
			a := mustOpen(t, configWithSmallUnits(faults))
			f := mustOpenWrite(t, a, "/a")
			require.NoError(t, vfs.ReadFull(f, make([]byte, 10_000), 0))
			faults.SetHook(faultfs.FailOn(syscall.EIO, faultfs.MatchOpsUnderDir(dir)))
			require.Equal(t, oldContents, mustReadFile(t, a, "/a"))
			require.Equal(t, want.String(), a.Status().Members[1].State)
			synctest.Wait()
			require.Equal(t, want == Failed, countOpenFiles(faults, "/m1") == 0, "a failed disk can be unmounted")
		})
	}
}

func TestVerifyNoticesThatADiskWasExchanged(t *testing.T) {
	disk := vfs.NewMem()
	a := mustOpen(t, configWithSmallUnits(disk))
	changeSuperblock(t, disk, "/m1", func(s *superblock) { s.self[0]++ })
	_, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.Contains(t, a.Status().Members[1].Err, "holds a different disk")
	changeSuperblock(t, disk, "/m1", func(s *superblock) { s.self[0]-- })
	c, events := withEventRecorder(configWithSmallUnits(disk.CrashClone(vfs.Choice{})))
	mustOpen(t, c)
	require.Contains(t, events.kinds(), MemberStale, "the failure is durable")
}

func TestArraySurvivesCorruptSuperblockOrLog(t *testing.T) {
	for _, file := range []string{superblockFile, "meta/log.1"} {
		m := newFSWithArrayAndOneFile(t, 3)
		name := "/m2/" + file
		b, err := vfs.ReadFile(m, name, 1<<20)
		require.NoError(t, err)
		for _, at := range []int{0, 7, 20, len(b) - 1} {
			d := m.CrashClone(vfs.Choice{})
			f, err := d.OpenWrite(name)
			require.NoError(t, err)
			_, err = f.WriteAt([]byte{b[at] ^ 0x10}, int64(at))
			require.NoError(t, err)
			require.NoError(t, f.Close())
			a := mustOpen(t, configWithDisksOnOneFS(d, 3))
			require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"), "%s with byte %d changed", file, at)
			require.False(t, a.Status().Degraded)
		}
	}
}

// A disk vanishes between two writes. The array keeps working, with or without a spare.
func TestArraySurvivesVanishedDisk(t *testing.T) {
	for _, spare := range []bool{false, true} {
		m := newFSWithArrayAndOneFile(t, 4)
		c, e := withEventRecorder(configWithDisksOnOneFS(m, 4))
		if spare {
			c.Spares = []Member{{Dir: "/spare"}}
		}
		a := mustOpen(t, c)
		mustWriteFile(t, a, "/b", randomBytes(2, 3000))
		require.NoError(t, m.Rename("/m3", "/pulled"))
		mustWriteFile(t, a, "/c", randomBytes(3, 3000))
		e.waitForEvent(t, MemberFailed)
		_, err := m.Stat("/m3")
		require.ErrorIs(t, err, errNotExist, "not restarted in place")
		if spare {
			require.Equal(t, "/spare", e.waitForEvent(t, RebuildFinished).Dir)
			require.False(t, a.Status().Degraded)
			require.Empty(t, a.Status().Spares)
		}
		for range 2 {
			for i, size := range []int{10_000, 3000, 3000} {
				require.Equal(t, randomBytes(uint64(i+1), size), mustReadFile(t, a, "/"+string(rune('a'+i))))
			}
			require.NoError(t, a.Close())
			a = mustOpen(t, c)
		}
		if spare {
			require.NoError(t, a.Close())
			require.NoError(t, m.Rename("/m0", "/gone"))
			a = mustOpen(t, c)
			require.Equal(t, randomBytes(3, 3000), mustReadFile(t, a, "/c"))
		}
	}
}

func TestLosingTwoDisksNeverReturnsWrongData(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 4)
	x := faultfs.New(m)
	a := mustOpen(t, configWithDisksOnOneFS(x, 4))
	mustWriteFile(t, a, "/b", randomBytes(2, 30_000))
	x.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
		return faultfs.MatchOpsUnderDir("/m1")(op) || faultfs.MatchOpsUnderDir("/m2")(op)
	}))
	f, err := a.Create("/c")
	require.NoError(t, err)
	_, err = f.WriteAt(randomBytes(3, 3000), 0)
	require.NoError(t, err, "a buffered write must not touch the disks")
	require.ErrorIs(t, f.Sync(), ErrLost)
	_, err = f.WriteAt(randomBytes(3, 3000), 0)
	require.ErrorIs(t, err, ErrLost)
	require.Error(t, f.Close())
	require.ErrorIs(t, a.SyncDir("/"), ErrLost)
	require.True(t, a.Status().Lost)

	// Surviving data is readable. Reading lost data returns an error, never wrong bytes.
	f, err = a.Open("/b")
	require.NoError(t, err)
	want := randomBytes(2, 30_000)
	good, bad := 0, 0
	for off := 0; off < len(want); off += 500 {
		b := make([]byte, min(500, len(want)-off))
		if _, err := f.ReadAt(b, int64(off)); err != nil {
			require.ErrorIs(t, err, syscall.EIO)
			bad++
		} else {
			require.Equal(t, want[off:off+len(b)], b)
			good++
		}
	}
	require.NotZero(t, good)
	require.NotZero(t, bad)
	require.NoError(t, f.Close())
	require.ErrorIs(t, a.Close(), ErrLost)
	x.SetHook(nil)
	requireOpenFails(t, configWithDisksOnOneFS(m.CrashClone(vfs.Choice{}), 3), "4 disks")
}

func TestUnsuitableReplacementDiskIsRefused(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	small := vfs.NewMem()
	small.SetCapacity(100)
	require.NoError(t, m.MkdirAll("/full/of"))
	a := mustOpen(t, configWithDisksOnOneFS(m, 3))
	require.ErrorContains(t, a.Replace("/m7", "/new"), "/m7 is not a disk")
	require.ErrorContains(t, a.Replace("/m1", ""), "is not a directory")
	require.ErrorContains(t, a.Replace("/m1", "/m2"), "/m2")
	require.ErrorContains(t, a.Replace("/m1", "/m2/x"), "is inside the other")
	require.ErrorContains(t, a.Replace("/m1", "/m1/x"), "is inside the other")
	require.ErrorContains(t, a.Replace("/m1", "/full"), "not empty")
	require.ErrorContains(t, a.ReplaceWithMember("/m1", Member{Dir: "/small", FS: small}), "too small")
	require.ErrorContains(t, a.Replace("/m1", "/m1"), "already")
	other := mustOpen(t, Config{FS: m, Members: []Member{{Dir: "/o0"}, {Dir: "/o1"}, {Dir: "/o2"}}})
	require.ErrorContains(t, a.Replace("/m1", "/o1"), "belongs to array "+other.Status().ID)
	require.False(t, a.Status().Degraded)
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	require.NoError(t, a.Replace("/m1", "/new"))
	require.NoError(t, a.WaitRebuild(context.Background()))
}

// A new disk is mounted at the same path as the lost one.
func TestReplaceDiskAtSamePath(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	require.NoError(t, m.Rename("/m1", "/x1"))
	require.NoError(t, m.MkdirAll("/m1"))
	a := mustOpen(t, configWithDisksOnOneFS(m, 3))
	require.True(t, a.Status().Degraded)
	require.Equal(t, Failed.String(), a.Status().Members[1].State)
	require.ErrorContains(t, a.Replace("/m0", "/new"), "while /m1 is failed")
	require.NoError(t, errors.Join(m.MkdirAll("/m1/lost+found"), m.MkdirAll("/m1/meta")))
	mustWriteFile(t, m, metadataLogPath("/m1", a.gen+1), []byte("left by an interrupted attempt"))
	require.NoError(t, a.Replace("/m1", "/m1"))
	require.NoError(t, a.WaitRebuild(context.Background()))
	require.False(t, a.Status().Degraded)
	require.NoError(t, a.Close())
	require.NoError(t, m.Rename("/m0", "/x0"))
	a = mustOpen(t, configWithDisksOnOneFS(m, 3))
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
	require.NoError(t, a.Close())
}

// An interrupted rebuild resumes at the next startup, even though the configuration does not list
// the new directory.
func TestRebuildResumesAfterRestart(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	c, e := withEventRecorder(configWithDisksOnOneFS(m, 3))
	c.RebuildRate = 1 // at one byte per second, the rebuild stalls after its first write
	a := mustOpen(t, c)
	mustWriteFile(t, a, "/b", randomBytes(2, 100_000))
	require.NoError(t, a.Replace("/m0", "/new"))
	mustWriteFile(t, a, "/c", randomBytes(3, 20_000))
	e.waitForEvent(t, RebuildStarted)
	require.NoError(t, a.Close())
	c.RebuildRate = 0
	a = mustOpen(t, c)
	require.NoError(t, a.WaitRebuild(context.Background()))
	require.False(t, a.Status().Degraded)
	require.NoError(t, a.Close())
	require.NoError(t, m.Rename("/m2", "/gone"))
	a = mustOpen(t, c)
	for i, size := range []int{10_000, 100_000, 20_000} {
		require.Equal(t, randomBytes(uint64(i+1), size), mustReadFile(t, a, "/"+string(rune('a'+i))))
	}
}

// A spare replaces a disk that is missing at startup. Spares that are too small or not empty are
// skipped.
func TestSpareIsActivatedAtStartup(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	small := vfs.NewMem()
	small.SetCapacity(500)
	require.NoError(t, m.MkdirAll("/full/of"))
	require.NoError(t, m.Rename("/m0", "/x"))
	c, e := withEventRecorder(configWithDisksOnOneFS(m, 3))
	c.Spares = []Member{{Dir: "/small", FS: small}, {Dir: "/full"}, {Dir: "/good"}}
	a := mustOpen(t, c)
	require.Equal(t, "/full", e.waitForEvent(t, SpareRefused).Dir)
	require.Equal(t, "/small", e.waitForEvent(t, SpareRefused).Dir)
	require.Equal(t, "/good", e.waitForEvent(t, RebuildFinished).Dir)
	require.False(t, a.Status().Degraded)
	require.Equal(t, []string{"/small", "/full", "/m0"}, a.Status().MissingSpares)
	require.NoError(t, a.Close())
	require.NoError(t, m.Rename("/m1", "/y"))
	c.Spares = c.Spares[2:]
	require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, mustOpen(t, c), "/a"))
}

// A disk can be replaced while it is being rebuilt.
func TestDiskCanBeReplacedDuringItsRebuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFSWithArrayAndOneFile(t, 3)
		c, e := withEventRecorder(configWithDisksOnOneFS(m, 3))
		c.RebuildRate = 1000
		a := mustOpen(t, c)
		mustWriteFile(t, a, "/b", randomBytes(2, 100_000))
		require.NoError(t, a.Replace("/m2", "/new"))
		synctest.Wait() // the rebuild is throttled after its first write
		require.NoError(t, a.Replace("/new", "/newer"))
		require.Equal(t, "/newer", e.waitForEvent(t, RebuildFinished).Dir)
		require.Equal(t, "/newer", a.Status().Members[2].Dir)
		require.NoError(t, a.Close())
		require.NoError(t, m.Rename("/m0", "/gone"))
		a = mustOpen(t, c)
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"))
		require.Equal(t, randomBytes(2, 100_000), mustReadFile(t, a, "/b"))
	})
}

// corruptByte changes one byte of a file on a member disk.
func corruptByte(t *testing.T, f vfs.FS, name string, off int64) {
	t.Helper()
	file, err := f.OpenWrite(name)
	require.NoError(t, err)
	b := make([]byte, 1)
	_, err = file.ReadAt(b, off)
	require.NoError(t, err)
	b[0] ^= 1
	_, err = file.WriteAt(b, off)
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

func TestVerifyRepairsCorruptUnits(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 4)
	stride := stripeUnitSizeWithHeader(512)
	for member := range 4 {
		for _, off := range []int64{0, 5, 10, 20, 28, 32, 40, 500, stride + 3, 3*stride + 100} {
			d := m.CrashClone(vfs.Choice{})
			c, e := withEventRecorder(configWithDisksOnOneFS(d, 4))
			corruptByte(t, d, fmt.Sprintf("/m%d/o/0/1", member), off)
			a := mustOpen(t, c)
			require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, a, "/a"),
				"the read must reconstruct a corrupt unit")
			rep, err := a.Verify(context.Background())
			require.NoError(t, err)
			require.EqualValues(t, 1, rep.Repaired, "%d %d", member, off)
			require.Empty(t, rep.Corrupt)
			require.Contains(t, e.kinds(), UnitRepaired)
			rep, err = a.Verify(context.Background())
			require.NoError(t, err)
			require.Zero(t, rep.Repaired)
			require.NoError(t, a.Close())
		}
	}
}

// A corrupt stripe unit is reconstructed from the others, however small the read.
func TestReadReconstructsCorruptUnit(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 4)
	want := randomBytes(1, 10_000)
	for member := range 4 {
		d := m.CrashClone(vfs.Choice{})
		corruptByte(t, d, fmt.Sprintf("/m%d/o/0/1", member), unitHeader+100)
		a := mustOpen(t, configWithDisksOnOneFS(d, 4))
		f, err := a.Open("/a")
		require.NoError(t, err)
		for _, length := range []int{1, 7, 100, 511} {
			for off := 0; off+length <= len(want); off += length {
				b := make([]byte, length)
				_, err := f.ReadAt(b, int64(off))
				require.NoError(t, err)
				require.Equal(t, want[off:off+length], b, "%d bytes at %d", length, off)
			}
		}
		require.NoError(t, f.Close())
		require.NoError(t, a.Close())
	}
}

func TestVerifyLeavesUnrepairableStripes(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 4)
	corruptByte(t, m, "/m0/o/0/1", 50)
	corruptByte(t, m, "/m1/o/0/1", 50)
	a := mustOpen(t, configWithDisksOnOneFS(m, 4))
	before := make([]string, 4)
	for i := range before {
		before[i] = string(mustReadFile(t, m, fmt.Sprintf("/m%d/o/0/1", i)))
	}
	rep, err := a.Verify(context.Background())
	require.NoError(t, err)
	require.Zero(t, rep.Repaired)
	require.Len(t, rep.Corrupt, 1)
	require.Equal(t, "/a", rep.Corrupt[0].File)
	require.Zero(t, rep.Corrupt[0].Stripe)
	for i := range before {
		require.Equal(t, before[i], string(mustReadFile(t, m, fmt.Sprintf("/m%d/o/0/1", i))), "nothing was changed")
	}
	_, err = vfs.ReadFile(a, "/a", 1<<20)
	require.ErrorIs(t, err, syscall.EIO)
	f, err := a.Open("/a")
	require.NoError(t, err)
	b := make([]byte, 3000)
	_, err = f.ReadAt(b, 6000)
	require.NoError(t, err)
	require.Equal(t, randomBytes(1, 10_000)[6000:9000], b, "the rest can be read")
	require.NoError(t, f.Close())
}

// If a disk silently drops a write, its old stripe unit still has a valid checksum. The array
// detects this from the unit's outdated write sequence number.
func TestLostWriteIsDetected(t *testing.T) {
	m := vfs.NewMem()
	c := configWithDisksOnOneFS(m, 3)
	c.Unit = 512
	a := mustOpen(t, c)
	mustWriteFile(t, a, "/a", randomBytes(1, 1024))
	name := stripeUnitPath("/m0", 1, 0)
	old := mustReadFile(t, m, name)
	f, err := a.OpenWrite("/a")
	require.NoError(t, err)
	for i := range uint64(2) { // rewrite twice, so that the stripe returns to its original location
		_, err = f.WriteAt(randomBytes(2+i, 1024), 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
	}
	require.NoError(t, f.Close())
	w, err := m.OpenWrite(name)
	require.NoError(t, err)
	_, err = w.WriteAt(old, 0)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.Equal(t, randomBytes(3, 1024), mustReadFile(t, a, "/a"))
	f, err = a.Open("/a")
	require.NoError(t, err)
	for _, off := range []int64{600, 100} { // each of these reads needs only one unit
		got := make([]byte, 10)
		_, err = f.ReadAt(got, off)
		require.NoError(t, err)
		require.Equal(t, randomBytes(3, 1024)[off:off+10], got)
	}
	require.NoError(t, f.Close())
	rep, err := a.Verify(context.Background())
	require.NoError(t, err)
	require.EqualValues(t, 1, rep.Repaired)
}

func TestVerifyRepairsCorruptMetadataLog(t *testing.T) {
	m := newFSWithArrayAndOneFile(t, 3)
	a := mustOpen(t, configWithDisksOnOneFS(m, 3))
	corruptByte(t, m, metadataLogPath("/m1", a.gen), 40)
	m.SyncAll()
	_, err := a.Verify(t.Context())
	require.NoError(t, err)
	c, events := withEventRecorder(configWithDisksOnOneFS(m.CrashClone(vfs.Choice{}), 3))
	require.False(t, mustOpen(t, c).Status().Degraded)
	require.Empty(t, events.kinds())
}

func TestRebuildSucceedsOnlyIfTheNewDiskHasEverything(t *testing.T) {
	for step := int64(1); ; step++ {
		disk := newFSWithArrayAndOneFile(t, 3)
		faults := faultfs.New(disk)
		a := mustOpen(t, configWithDisksOnOneFS(faults, 3))
		var count atomic.Int64
		faults.SetHook(faultfs.FailOn(syscall.EIO, func(op faultfs.Op) bool {
			return op.IsMutation() && faultfs.MatchOpsUnderDir("/new")(op) && count.Add(1) == step
		}))
		rebuilt := a.Replace("/m0", "/new") == nil && a.rebuild.wait(t.Context()) == nil
		after := disk.CrashClone(vfs.Choice{})
		c := configWithDisksOnOneFS(after, 3)
		if !a.Status().Degraded {
			require.NoError(t, simulateDiskLoss(after, "/m1"))
		}
		require.Equal(t, randomBytes(1, 10_000), mustReadFile(t, mustOpen(t, c), "/a"), step)
		if count.Load() < step {
			require.True(t, rebuilt)
			return
		}
	}
}

func TestPartialWriteDoesNotHideUnreadableStripe(t *testing.T) {
	faults := faultfs.New(newFSWithArrayAndOneFile(t, 3))
	f, err := mustOpen(t, configWithDisksOnOneFS(faults, 3)).OpenWrite("/a")
	require.NoError(t, err)
	faults.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Flip: unitHeader + 1} })
	_, err = f.WriteAt([]byte{1}, 5)
	require.Error(t, err)
}

func TestDisksWithoutSuperblocksAreNotFormatted(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	c := configWithDisksOnOneFS(disk, 3)
	for _, m := range c.Members {
		require.NoError(t, disk.Remove(m.Dir+"/"+superblockFile))
	}
	requireOpenFails(t, c, "not empty")
}

func TestMetadataLogEndsAtABatchOutOfSequence(t *testing.T) {
	for next, want := range map[[2]uint64]int{{5, batchFlush}: 1, {6, batchFlush}: 2, {7, batchFlush}: 1, {6, batchCheckpointEnd}: 1} {
		batch := make([]byte, batchHeaderSize)
		writeLogBatchHeader(batch, uuid{}, next[0], 1, uint32(next[1]))
		checkpoint := newDirTree().newCheckpointView().encode(uuid{}, 5, 1)
		log, err := parseMetadataLog(append(checkpoint, batch...), uuid{}, 1)
		require.NoError(t, err)
		require.EqualValues(t, len(checkpoint)+(want-1)*len(batch), log.size)
		_, err = parseMetadataLog(append(batch, checkpoint...), uuid{}, 1)
		require.Equal(t, next[1] == batchFlush, err != nil, "a log starts with a checkpoint")
	}
}

func TestSavedRebuildProgressSurvivesPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		a := mustOpen(t, configWithDisksOnOneFS(faults, 3))
		const files = rebuildSaveFiles + 3
		contents := func(i int) []byte { return randomBytes(uint64(i), max(0, i+7-files)*1000) }
		for i := range files {
			mustWriteFile(t, a, fmt.Sprint("/", i), contents(i))
		}
		var after *vfs.Mem
		var crash sync.Once
		faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
			if op.Kind == faultfs.Create && faultfs.MatchOpsUnderDir("/new/o")(op) && a.rebuild.progress().Files == rebuildSaveFiles {
				crash.Do(func() { after = disk.CrashClone(vfs.Choice{}) })
			}
			return none
		})
		require.NoError(t, a.Replace("/m0", "/new"))
		require.NoError(t, a.WaitRebuild(t.Context()))

		c := configWithDisksOnOneFS(after, 3)
		resumed := mustOpen(t, c)
		require.GreaterOrEqual(t, resumed.memberDisks()[0].rebuiltID.Load(), uint64(rebuildSaveFiles))
		require.NoError(t, resumed.WaitRebuild(t.Context()))
		require.NoError(t, resumed.Close())
		require.NoError(t, simulateDiskLoss(after, "/m1"))
		degraded := mustOpen(t, c)
		for i := files - 6; i < files; i++ {
			require.Equal(t, contents(i), mustReadFile(t, degraded, fmt.Sprint("/", i)))
		}
	})
}

func TestVerifyRepairsNothingWhenARebuildOvertakesIt(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, _ *eventRecorder) {
		f.faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
			if op.Kind == faultfs.Read && op.Name == "/m0/o/0/1" {
				time.Sleep(time.Hour)
			}
			return none
		})
		requireVerifyRepairs(t, f.Array, 0)
		require.False(t, f.Status().Degraded)
	})
}

func TestReadUsesADiskThatWasRebuiltMeanwhile(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, _ *eventRecorder) {
		f.faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if op.Kind == faultfs.Read && op.Name == "/m0/o/0/1" {
				time.Sleep(time.Hour) // virtual time, in which the rebuild ends
				fault.Err = syscall.EIO
			}
			return fault
		})
		report, err := f.Verify(t.Context())
		require.NoError(t, err)
		require.Empty(t, report.Corrupt)
	})
}

func TestRebuildSyncsFilesTogether(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	a := mustOpen(t, configWithSmallUnits(faults))
	for i := range 20 {
		mustWriteFile(t, a, fmt.Sprint("/", i), oldContents)
	}
	require.NoError(t, disk.Rename("/m1", "/pulled"))
	require.True(t, a.Status().Degraded)
	faults.ResetTrace()
	faults.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
		if op.IsMutation() && strings.HasPrefix(op.Name, "/m1/o/") && a.memberDisks()[1].rebuiltID.Load() > 0 {
			t.Errorf("files count as rebuilt before %v", op)
		}
		return none
	})
	require.NoError(t, errors.Join(a.Replace("/m1", "/m1"), a.WaitRebuild(t.Context())))
	trace := faults.TraceText()
	require.Less(t, strings.LastIndex(trace, "write /m1/o/"), strings.Index(trace, "sync /m1/o/"))
	require.Equal(t, 1, strings.Count(trace, "syncdir /m1/o/"))
	for i := range 20 {
		requireDurableFile(t, disk, fmt.Sprint("/", i), oldContents)
	}
}

func TestRebuildLeavesDescriptorsForClients(t *testing.T) {
	disk := vfs.NewMem()
	faults := faultfs.New(disk)
	a := mustOpen(t, configWithSmallUnits(faults))
	for i := range netlimit.Reserved {
		mustWriteFile(t, a, fmt.Sprint("/", i), oldContents)
	}
	require.NoError(t, disk.Rename("/m1", "/pulled"))
	require.True(t, a.Status().Degraded)
	faults.ResetTrace()
	require.NoError(t, errors.Join(a.Replace("/m1", "/m1"), a.WaitRebuild(t.Context())))
	open, peak := 0, 0
	for _, op := range faults.Trace() {
		switch {
		case !strings.HasPrefix(op.Name, "/m1/o/"):
		case op.Kind == faultfs.Sync: // files that are synced together are all open
			open++
		case op.Kind == faultfs.Close:
			open = 0
		}
		peak = max(peak, open)
	}
	require.Positive(t, peak)
	require.LessOrEqual(t, peak, netlimit.Reserved/2)
}

// Each of these units has valid checksums, but is not the one that belongs there.
func TestMisdirectedOrTruncatedUnitIsDetected(t *testing.T) {
	newDisk := func(seed uint64) *vfs.Mem {
		disk := vfs.NewMem()
		a := mustOpen(t, configWithSmallUnits(disk))
		mustWriteFile(t, a, "/a", randomBytes(seed, 10_000))
		mustWriteFile(t, a, "/b", newContents)
		return disk
	}
	const victim = "/m2/o/0/1" // starts with the first unit of /a
	disk := newDisk(1)
	for name, unit := range map[string][]byte{
		"of another stripe": mustReadFile(t, disk, victim)[unitStride:],
		"of another file":   mustReadFile(t, disk, "/m2/o/0/2"),
		"of another disk":   mustReadFile(t, disk, "/m0/o/0/1"),
		"of another array":  mustReadFile(t, newDisk(3), victim),
	} {
		damaged := disk.CrashClone(vfs.Choice{})
		mustWriteAt(t, mustOpenWrite(t, damaged, victim), unit[:unitStride], 0)
		a, got := mustOpen(t, configWithSmallUnits(damaged)), make([]byte, 512)
		require.NoError(t, vfs.ReadFull(mustOpenWrite(t, a, "/a"), got, 0), name)
		require.Equal(t, oldContents[:512], got, name)
		requireVerifyRepairs(t, a, 1)
		require.Equal(t, mustReadFile(t, disk, victim), mustReadFile(t, damaged.CrashClone(vfs.Choice{}), victim), name)
	}
	// A reused buffer may still hold the bytes that are missing.
	for _, size := range []int64{unitHeader - 1, unitStride - 1} {
		a := mustOpen(t, configWithSmallUnits(vfs.NewMem()))
		mustWriteFile(t, a, "/a", oldContents[:1024])
		require.NoError(t, mustOpenWrite(t, a.cfg.FS, victim).Truncate(size))
		requireVerifyRepairs(t, a, 1)
	}
}

func requireVerifyRepairs(t *testing.T, a *Array, want int64) {
	t.Helper()
	report, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.Empty(t, report.Corrupt)
	require.Equal(t, want, report.Repaired)
	require.Equal(t, want, a.Status().Repaired)
}

// rewriteAndLoseWrites syncs data at the start of /a. The given files then lose that write.
func rewriteAndLoseWrites(t *testing.T, a *Array, data []byte, files ...string) {
	for _, name := range files {
		defer mustWriteAt(t, mustOpenWrite(t, a.cfg.FS, name), mustReadFile(t, a.cfg.FS, name), 0)
	}
	f := mustOpenWrite(t, a, "/a")
	mustWriteAt(t, f, data, 0)
	require.NoError(t, errors.Join(f.Sync(), f.Close()))
}

func TestLostWriteToASlotIsDetectedAfterARestart(t *testing.T) {
	a := mustOpen(t, configWithSmallUnits(newFSWithArrayAndOneFile(t, 3)))
	mustOpenWrite(t, a, "/a") // the last close would trim the outdated units

	for range 4 { // to the slot and back home, twice
		rewriteAndLoseWrites(t, a, oldContents[:1024])
	}
	require.NoError(t, a.Close())
	a = mustOpen(t, a.cfg)
	rewriteAndLoseWrites(t, a, newContents[:1024], "/m2/o/0/1.s")
	got := make([]byte, 10)
	require.NoError(t, vfs.ReadFull(mustOpenWrite(t, a, "/a"), got, 0))
	require.Equal(t, newContents[:10], got)
}

func TestStripeThatIsShorterThanItsFileIsNotServed(t *testing.T) {
	a := mustOpen(t, configWithSmallUnits(vfs.NewMem()))
	mustWriteFile(t, a, "/a", oldContents[:1023])
	mustOpenWrite(t, a, "/a") // the last close would trim the outdated units
	rewriteAndLoseWrites(t, a, oldContents[:1023])
	rewriteAndLoseWrites(t, a, newContents[:1024], "/m0/o/0/1", "/m1/o/0/1", "/m2/o/0/1")
	_, err := vfs.ReadFile(a, "/a", 1024)
	require.ErrorIs(t, err, syscall.EIO)
	require.EqualValues(t, 1, a.Status().CorruptStripes)
}

func TestVerifyReportsWrongParityWithAValidChecksum(t *testing.T) {
	disk := newFSWithArrayAndOneFile(t, 3)
	c, events := withEventRecorder(configWithSmallUnits(disk))
	a := mustOpen(t, c)
	unit := mustReadFile(t, disk, "/m0/o/0/1")[unitStride : 2*unitStride] // the parity of stripe 1
	header := a.decodeStripeUnitHeader(unit, unitStride, 0, 1, 1)
	unit[unitHeader]++
	a.encodeStripeUnitHeader(unit, 0, crc32.Checksum(unit[unitHeader:], protocol.Castagnoli), header.fill, header.writeSeq, 1, 1)
	mustWriteAt(t, mustOpenWrite(t, disk, "/m0/o/0/1"), unit, unitStride)
	report, err := a.Verify(t.Context())
	require.NoError(t, err)
	const size = 10_000 + 10*512 + 30*unitHeader // data, parity and headers
	require.Equal(t, Report{Files: 1, Stripes: 10, Bytes: size, Corrupt: []CorruptStripe{{"/a", 1, 1024, errParityMismatch}}}, report)
	require.Equal(t, []EventKind{StripeCorrupt}, events.kinds())

	throttled := 0
	require.NoError(t, a.VerifyFile(t.Context(), "/a", func(_ context.Context, n int) error {
		throttled += n
		return nil
	}))
	require.Equal(t, size, throttled)
	require.ErrorIs(t, a.VerifyFile(t.Context(), "/a", func(context.Context, int) error { return errClosed }), errClosed)
	require.EqualValues(t, 3, a.Status().CorruptStripes)
}

// newArrayWithCorruptStripe returns an array in which the first stripe of /a is unreadable.
func newArrayWithCorruptStripe(t *testing.T) *Array {
	disk := newFSWithArrayAndOneFile(t, 3)
	corruptByte(t, disk, "/m0/o/0/1", 50)
	corruptByte(t, disk, "/m2/o/0/1", 50)
	c := configWithSmallUnits(disk)
	c.QuarantineDir = "aside"
	a := mustOpen(t, c)
	require.NoError(t, a.MkdirAll("/aside"))
	return a
}

func TestStatusCountsCorruptStripesUntilTheyAreGone(t *testing.T) {
	for name, remedy := range map[string]func(*Array) error{
		"removed":     func(a *Array) error { return a.Remove("/b") },
		"quarantined": func(a *Array) error { return a.Rename("/b", "/aside/b") },
		"transient": func(a *Array) error {
			corruptByte(t, a.cfg.FS, "/m0/o/0/1", 50) // restores the byte
			return a.VerifyFile(t.Context(), "/b", nil)
		},
	} {
		a := newArrayWithCorruptStripe(t)
		require.NoError(t, errors.Join(a.VerifyFile(t.Context(), "/a", nil), a.Rename("/a", "/b")))
		require.EqualValues(t, 1, a.Status().CorruptStripes)
		require.NoError(t, remedy(a))
		require.Zero(t, a.Status().CorruptStripes, name)
	}
}

// No remedy would end the warning about a file that is already in quarantine.
func TestCorruptStripesOfAQuarantinedFileAreNeverCounted(t *testing.T) {
	a := newArrayWithCorruptStripe(t)
	f := mustOpenWrite(t, a, "/a")
	require.NoError(t, a.Rename("/a", "/aside/a"))
	require.ErrorIs(t, vfs.ReadFull(f, make([]byte, 1024), 0), syscall.EIO)
	require.Zero(t, a.Status().CorruptStripes, "a read overlaps with the quarantine")
	report, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.Zero(t, report)

	require.NoError(t, a.Close())
	a = mustOpen(t, a.cfg)
	require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context())))
	require.Zero(t, a.Status().CorruptStripes, "a rebuild follows a restart")
}

func TestRebuildReportsCorruptStripesAndRebuildsTheRest(t *testing.T) {
	disk := vfs.NewMem()
	c, events := withEventRecorder(configWithSmallUnits(disk))
	a := mustOpen(t, c)
	want := randomBytes(1, 100_000)
	mustWriteFile(t, a, "/a", want)
	mustWriteFile(t, a, "/0", nil)
	corruptByte(t, disk, "/m0/o/0/1", 50)
	require.NoError(t, errors.Join(a.Replace("/m1", "/new"), a.WaitRebuild(t.Context())))
	require.Equal(t, []EventKind{RebuildStarted, StripeCorrupt, RebuildFinished}, events.kinds())
	require.Equal(t, "/a", events.waitForEvent(t, StripeCorrupt).File)
	require.EqualValues(t, 1, a.Status().CorruptStripes)
	require.NoError(t, a.markDiskFailed(a.memberDisks()[2], syscall.EIO))
	f, got := mustOpenWrite(t, a, "/a"), make([]byte, len(want)-1024)
	require.NoError(t, vfs.ReadFull(f, got, 1024))
	require.Equal(t, want[1024:], got)
	require.ErrorIs(t, vfs.ReadFull(f, got[:1024], 0), syscall.EIO, "no wrong unit was made valid")
}

// runSlowRebuildTest calls test while /new, which replaces /m1, has received the file /a and the
// first 64 stripes of /b, but nothing of /c. The rebuild continues after a minute.
func runSlowRebuildTest(t *testing.T, test func(*testing.T, stallFixture, *eventRecorder)) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		faults := faultfs.New(disk)
		c, events := withEventRecorder(configWithSmallUnits(faults))
		c.RebuildRate, c.Spares = 65*unitStride/60, []Member{{Dir: "/spare"}}
		a := mustOpen(t, c)
		mustWriteFile(t, a, "/a", oldContents[:1024])
		mustWriteFile(t, a, "/b", make([]byte, 65*1024))
		mustWriteFile(t, a, "/c", oldContents[:100])
		require.NoError(t, a.Replace("/m1", "/new"))
		synctest.Wait()
		test(t, stallFixture{a, disk, faults}, events)
	})
}

func TestRebuildKeepsItsRateAndShowsItsProgress(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, _ *eventRecorder) {
		began := time.Now()
		require.Equal(t, dfs.ArrayRebuild{
			Dir: "/new", Place: 1, Files: 1, TotalFiles: 3, Bytes: 65 * unitStride, TotalBytes: 66 * unitStride, StartedMS: began.UnixMilli(),
		}, f.Status().Rebuild)
		require.Empty(t, f.Status().MissingSpares)
		require.NoError(t, errors.Join(f.Remove("/c"), f.WaitRebuild(t.Context())))
		require.Equal(t, time.Minute, time.Since(began).Round(time.Second))
		require.Zero(t, f.Status().Rebuild)
		require.Zero(t, countOpenFiles(f.faults, "/new/o"))
		require.False(t, mustOpen(t, configWithSmallUnits(f.disk.CrashClone(vfs.Choice{}))).Status().Degraded,
			"the completed rebuild must survive a crash")
	})
}

func TestSecondFailureStopsTheRebuildButRebuiltFilesSurvive(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, events *eventRecorder) {
		mustWriteFile(t, f, "/d", newContents)
		require.NoError(t, f.markDiskFailed(f.memberDisks()[2], syscall.EIO))
		require.ErrorIs(t, f.WaitRebuild(t.Context()), ErrLost)
		require.Equal(t, []EventKind{RebuildStarted, MemberFailed, RebuildStopped}, events.kinds())
		status := f.Status()
		require.Equal(t, Rebuilding.String(), status.Members[1].State)
		require.Contains(t, status.Rebuild.Err, ErrLost.Error())
		require.Zero(t, status.CorruptStripes)
		require.Equal(t, []string{"/spare"}, status.Spares)
		require.Equal(t, oldContents[:1024], mustReadFile(t, f, "/a"))
		require.Equal(t, newContents, mustReadFile(t, f, "/d"))
	})
}

func TestReplacedDiskIsNeitherRebuiltNorReplacedAgain(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, _ *eventRecorder) {
		replaced := f.memberDisks()[1]
		require.NoError(t, f.Replace("/new", "/newer"))
		require.ErrorIs(t, f.replaceMemberDisk(replaced, Member{Dir: "/late"}, f.faults), errSlotFilled)
		f.faults.ResetTrace()
		time.Sleep(time.Hour)
		require.NotContains(t, f.faults.TraceText(), "/new/")
		f.requireRedundant(t, map[string][]byte{"/b": make([]byte, 65*1024)})
	})
}

func TestFailureOfTheNewDiskActivatesASpare(t *testing.T) {
	runSlowRebuildTest(t, func(t *testing.T, f stallFixture, _ *eventRecorder) {
		f.faults.SetHook(faultfs.FailOn(syscall.EIO, faultfs.MatchOpsUnderDir("/new")))
		time.Sleep(time.Hour)
		require.Equal(t, "/spare", f.Status().Members[1].Dir)
		f.requireRedundant(t, map[string][]byte{"/a": oldContents[:1024], "/b": make([]byte, 65*1024)})
	})
}

// A rebuild syncs the new disk's units of a file whose writer may just have started a write.
func TestSyncOfOneDiskDoesNotForgetARunningWrite(t *testing.T) {
	runStallTest(t, nil, func(t *testing.T, f stallFixture) {
		file := mustOpenWrite(t, f, "/old").(*fileHandle)
		gate := make(chan struct{})
		f.faults.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if op.Kind == faultfs.Write {
				fault.Stall = gate
			}
			return fault
		})
		mustWriteAt(t, file, newContents[:8192], 0)
		synctest.Wait()
		go func() {
			file.state.io.Lock()
			defer file.state.io.Unlock()
			assert.NoError(t, f.memberDisks()[1].syncStripeUnitsLocked(heldFile{file.inode, file.state}))
		}()
		synctest.Wait()
		close(gate)
		synctest.Wait()
		require.NoError(t, file.Sync())
		requireDurableFile(t, f.disk, "/old", slices.Concat(newContents[:8192], oldContents[8192:]))
	})
}
