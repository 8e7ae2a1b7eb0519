package journal

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"

	"redoubt/editlog"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// This file tests package namecopy against real journals. A copy is judged by what a restore of it
// loads.

const copyPath = "/copy"

// sourceState is a frozen state of a running journal in /a, and a namecopy.Source of that state.
type sourceState struct {
	name    string
	disk    *vfs.Mem
	listing *protocol.NameManifest
	edits   []uint64
}

func (s *sourceState) ReadNameFile(_ context.Context, req *protocol.NameFileRequest) ([]byte, error) {
	return namecopy.ReadListedFile(s.disk, "/a/current", s.listing, req)
}

// sourceRun drives a journal in /a. Each edit is a new number, so that no two histories are equal.
type sourceRun struct {
	t       *testing.T
	disk    *vfs.Mem
	journal *Journal
	machine *listMachine
	next    uint64
}

func startSourceRun(t *testing.T, disk *vfs.Mem, firstNumber uint64) *sourceRun {
	r := &sourceRun{t: t, disk: disk, next: firstNumber}
	r.open()
	t.Cleanup(func() { require.NoError(t, r.journal.Close()) })
	return r
}

func (r *sourceRun) open() {
	r.machine = newListMachine()
	opt := testOptions(r.disk, r.machine, "/a")
	opt.Retain = 1
	r.journal = mustOpen(r.t, opt)
}

// runStep performs one step of sourceScript.
func (r *sourceRun) runStep(step string) {
	var err error
	switch step {
	case "edit":
		proposeNumberedRecords(r.t, r.journal, r.next, r.next)
		r.next++
	case "roll":
		_, err = r.journal.Roll(background)
	case "checkpoint":
		_, err = r.journal.Checkpoint(background)
	case "restart":
		r.disk = cloneDiskAfterKill(r.disk)
		err = r.journal.Close()
		r.open()
	}
	require.NoError(r.t, err)
}

func (r *sourceRun) freeze(name string) *sourceState {
	listing, err := r.journal.DescribeFiles()
	require.NoError(r.t, err)
	return &sourceState{name, cloneDiskAfterKill(r.disk), listing, slices.Clone(r.machine.list)}
}

// sourceScript has a restart with an open segment, one with an empty segment, and checkpoints that
// purge the log.
var sourceScript = []string{
	"edit", "edit", "roll", "edit", "checkpoint", "edit", "edit", "edit", "restart", "restart", "edit",
	"checkpoint", "edit", "checkpoint", "edit", "edit",
}

// recordSourceStates returns the state before sourceScript, and after each of its steps.
func recordSourceStates(t *testing.T) []*sourceState {
	run := startSourceRun(t, newFormattedFS(t, "/a"), 1)
	states := []*sourceState{run.freeze("formatted")}
	for i, step := range sourceScript {
		run.runStep(step)
		states = append(states, run.freeze(fmt.Sprintf("step %d (%s)", i+1, step)))
	}
	return states
}

// recordForkedStates adds the states of NameNodes that were started on older name directories.
func recordForkedStates(t *testing.T) []*sourceState {
	states := recordSourceStates(t)
	for _, origin := range []int{1, 6, 9} {
		run := startSourceRun(t, cloneDiskAfterKill(states[origin].disk), uint64(100*origin))
		for i, step := range []string{"edit", "edit", "edit", "checkpoint"} {
			run.runStep(step)
			states = append(states, run.freeze(fmt.Sprintf("step %d (%s) after %s", i+1, step, states[origin].name)))
		}
	}
	return states
}

// pullState runs one pass of a follower that has just started.
func pullState(disk vfs.FS, source *sourceState) error {
	follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
	if err == nil {
		err = follower.Pull(background, source, source.listing)
	}
	return err
}

func newDiskWithCopy(t *testing.T, source *sourceState) *vfs.Mem {
	disk := vfs.NewMem()
	require.NoError(t, pullState(disk, source))
	return disk
}

// restoreCopy restores the copy on one disk into name directories on another.
func restoreCopy(copyDisk, nameDisk vfs.FS, dirs ...string) (Restored, error) {
	dir := namecopy.Dir{FS: copyDisk, Path: copyPath}
	listing, err := dir.Describe()
	if err != nil {
		return Restored{}, err
	}
	opt := testOptions(nameDisk, nil, dirs...)
	return Repairer{FS: nameDisk, Names: opt.Dirs, Edits: opt.EditsDirs}.Restore(background, dir, listing)
}

// loadEdits starts a journal, and returns the edits that it has recovered.
func loadEdits(disk vfs.FS, dirs ...string) ([]uint64, error) {
	machine := newListMachine()
	j, err := Open(background, testOptions(disk, machine, dirs...))
	if err != nil {
		return nil, err
	}
	return machine.list, j.Close()
}

// loadCopy returns the edits of a NameNode that was restored from the copy on disk alone.
func loadCopy(disk vfs.FS) ([]uint64, error) {
	nameDisk := vfs.NewMem()
	if _, err := restoreCopy(disk, nameDisk, "/a"); err != nil {
		return nil, err
	}
	return loadEdits(nameDisk, "/a")
}

func mustLoadCopy(t *testing.T, disk vfs.FS, msgAndArgs ...any) []uint64 {
	t.Helper()
	edits, err := loadCopy(disk)
	require.NoError(t, err, msgAndArgs...)
	return edits
}

func TestCopyFollowsRunningJournal(t *testing.T) {
	run := startSourceRun(t, newFormattedFS(t, "/a"), 1)
	disk := vfs.NewMem()
	follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
	require.NoError(t, err)

	for i, step := range sourceScript {
		run.runStep(step)
		listing, err := run.journal.DescribeFiles()
		require.NoError(t, err)
		require.NoError(t, follower.Pull(background, run.journal, listing))
		require.NoError(t, follower.PullNewerImage(background, run.journal, listing))
		require.NoError(t, follower.Pull(background, run.journal, listing))

		require.Equal(t, run.machine.list, mustLoadCopy(t, disk), "step %d", i)
		require.NoError(t, follower.Verify(background))

		steps := disk.Steps()
		require.NoError(t, follower.Pull(background, run.journal, listing))
		require.Equal(t, steps, disk.Steps(), "an idle follower writes nothing")
	}

	entries, err := disk.ReadDir(copyPath)
	require.NoError(t, err)
	require.Len(t, entries, 3, "only the manifest, the newest image and the open segment remain")
}

func TestCopyTakesImageAndLogFromSeparateDirs(t *testing.T) {
	nameDisk := vfs.NewMem()
	require.NoError(t, FormatWithCallback(nameDisk, []string{"/a"}, []string{"/edits"}, cluster, nil, false, func() {}))
	j := mustOpen(t, testOptions(nameDisk, newListMachine(), "/a", "/edits"))
	defer j.Close()
	proposeNumberedRecords(t, j, 1, 2)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	proposeNumberedRecords(t, j, 3, 4)

	disk := vfs.NewMem()
	follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
	require.NoError(t, err)
	listing, err := j.DescribeFiles()
	require.NoError(t, err)
	require.NoError(t, follower.Pull(background, j, listing))

	require.Equal(t, numbersUpTo(4), mustLoadCopy(t, disk))
}

// A follower may meet any state of any history, after any time without a pass.
func TestCopyNeverLosesEditsToAnotherSource(t *testing.T) {
	states := recordForkedStates(t)
	for _, copied := range states {
		original := newDiskWithCopy(t, copied)
		for _, source := range states {
			pair := fmt.Sprintf("copy of %s, source at %s", copied.name, source.name)
			disk := cloneDiskAfterKill(original)
			err := pullState(disk, source)

			if hasPrefix(source.edits, copied.edits) {
				require.NoError(t, err, pair)
				require.Equal(t, source.edits, mustLoadCopy(t, disk, pair), pair)
			} else {
				require.ErrorIs(t, err, namecopy.ErrOtherHistory, pair)
				require.Equal(t, copied.edits, mustLoadCopy(t, disk, pair), pair)
			}
		}
	}
}

func TestCopySurvivesPowerFailureAtAnyStep(t *testing.T) {
	states := recordSourceStates(t)
	final := states[len(states)-1]

	// A follower that makes few passes finds the log purged, and starts again from an image.
	for _, stride := range []int{1, 3, 8} {
		powercut.ForEachCrashPoint(t, func() powercut.Scenario {
			var completed *sourceState
			follow := func(disk vfs.FS) error {
				follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
				for i := 0; i < len(states) && err == nil; i += stride {
					if err = follower.Pull(background, states[i], states[i].listing); err == nil {
						completed = states[i]
						err = follower.PullNewerImage(background, states[i], states[i].listing)
					}
				}
				return unwrapPowerOffError(err)
			}

			check := func(disk vfs.FS) error {
				if completed != nil {
					if edits, err := loadCopy(disk); err != nil || !hasPrefix(edits, completed.edits) {
						return errors.Join(err, fmt.Errorf("the copy has %v after a pass to %v", edits, completed.edits))
					}
				}

				if err := pullState(disk, final); err != nil {
					return err
				}
				if edits, err := loadCopy(disk); err != nil || !slices.Equal(edits, final.edits) {
					return errors.Join(err, fmt.Errorf("the copy has %v after the next pass", edits))
				}
				return nil
			}
			return powercut.Scenario{Run: follow, Check: check}
		})
	}
}

// forEachCorruption calls visit with copies of a disk, in each of which one byte of a listed file
// in dir is changed.
func forEachCorruption(
	t *testing.T, disk *vfs.Mem, dir string, listing *protocol.NameManifest, visit func(corrupt *vfs.Mem, where string),
) {
	for _, file := range append([]protocol.NameFile{listing.Image}, listing.Segments...) {
		// These offsets are in the header, in the first batch and in the last one.
		offsets := []int64{20, file.Size - 1}
		if _, isSegment := editlog.ParseSegmentName(file.Name); isSegment && file.Size > 512 {
			offsets = append(offsets, 512+20)
		}

		for _, offset := range offsets {
			corrupt := cloneDiskAfterKill(disk)
			corruptByte(t, corrupt, path.Join(dir, file.Name), offset)
			visit(corrupt, fmt.Sprintf("%s corrupt at %d", file.Name, offset))
		}
	}
}

func TestCorruptSourceNeverHarmsCopy(t *testing.T) {
	states := recordSourceStates(t)
	refused := 0
	for i, copied := range states {
		original := newDiskWithCopy(t, copied)
		for _, source := range states[i:] {
			forEachCorruption(t, source.disk, "/a/current", source.listing, func(corrupt *vfs.Mem, where string) {
				pair := fmt.Sprintf("copy of %s, source at %s with %s", copied.name, source.name, where)
				corruptSource := &sourceState{disk: corrupt, listing: source.listing}
				disk := cloneDiskAfterKill(original)
				follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
				require.NoError(t, err)

				pullErr := follower.Pull(background, corruptSource, source.listing)
				_ = follower.PullNewerImage(background, corruptSource, source.listing) // it may refuse the image
				_ = follower.Pull(background, corruptSource, source.listing)           // this one adopts it

				edits := mustLoadCopy(t, disk, pair)
				require.True(t, hasPrefix(edits, copied.edits) && hasPrefix(source.edits, edits), pair)
				if pullErr != nil {
					refused++
				} else {
					require.Equal(t, source.edits, edits, pair)
				}
			})
		}
	}
	require.NotZero(t, refused)
}

func TestCorruptCopyIsFetchedAgain(t *testing.T) {
	states := recordSourceStates(t)
	for _, source := range states {
		original := newDiskWithCopy(t, source)
		listing, err := namecopy.Dir{FS: original, Path: copyPath}.Describe()
		require.NoError(t, err)

		forEachCorruption(t, original, copyPath, listing, func(disk *vfs.Mem, where string) {
			follower, err := namecopy.Open(namecopy.Dir{FS: disk, Path: copyPath}, nil)
			require.NoError(t, err)
			require.Error(t, follower.Verify(background), where)

			require.NoError(t, follower.Pull(background, source, source.listing), where)
			require.NoError(t, follower.Verify(background), where)
			require.Equal(t, source.edits, mustLoadCopy(t, disk, where), where)
		})
	}
}

func TestIdleFollowerReplacesRemovedFiles(t *testing.T) {
	source := recordSourceStates(t)[8]
	disk := newDiskWithCopy(t, source)
	dir := namecopy.Dir{FS: disk, Path: copyPath}
	follower, err := namecopy.Open(dir, nil)
	require.NoError(t, err)
	entries, err := disk.ReadDir(copyPath)
	require.NoError(t, err)

	for _, entry := range entries {
		require.NoError(t, disk.Remove(path.Join(copyPath, entry.Name)))
		require.NoError(t, follower.Pull(background, source, source.listing))
		require.Equal(t, source.edits, mustLoadCopy(t, disk, entry.Name))
	}

	require.NoError(t, dir.Remove())
	require.NoError(t, follower.Pull(background, source, source.listing))
	require.Equal(t, source.edits, mustLoadCopy(t, disk))
}

func TestFrozenFollowerDelaysNothingAndCostsNoSync(t *testing.T) {
	runWorkload := func(j *Journal) {
		for n := uint64(10); n < 40; n += 10 {
			proposeNumberedRecords(t, j, n, n+5)
			_, err := j.Checkpoint(background)
			require.NoError(t, err)
		}
	}

	aloneDisk := newFormattedFS(t, "/a")
	alone := mustOpen(t, testOptions(aloneDisk, newListMachine(), "/a"))
	defer alone.Close()
	proposeNumberedRecords(t, alone, 1, 3)
	runWorkload(alone)

	// The follower freezes inside its read of the open segment.
	disk := newFormattedFS(t, "/a")
	fs := faultfs.New(disk)
	j := mustOpen(t, testOptions(fs, newListMachine(), "/a"))
	defer j.Close()
	proposeNumberedRecords(t, j, 1, 3)
	listing, err := j.DescribeFiles()
	require.NoError(t, err)

	frozen, thaw, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	fs.SetHook(func(op faultfs.Op) faultfs.Fault {
		if op.Kind != faultfs.Read {
			return faultfs.Fault{}
		}
		close(frozen)
		return faultfs.Fault{Stall: thaw}
	})
	go func() {
		defer close(done)
		request := &protocol.NameFileRequest{Epoch: listing.LastEpoch(), Name: listing.Segments[0].Name, Length: 10}
		_, _ = j.ReadNameFile(background, request) // the file is purged meanwhile
	}()
	<-frozen
	fs.SetHook(nil)

	runWorkload(j)
	close(thaw)
	<-done
	require.Equal(t, aloneDisk.Steps(), disk.Steps(), "writes and syncs")
}

func TestSourceServesOnlyItsImagesAndSegments(t *testing.T) {
	run := startSourceRun(t, newFormattedFS(t, "/a"), 1)
	run.runStep("edit")
	listing := run.freeze("").listing
	read := func(epoch uint64, name string, offset int64) ([]byte, error) {
		request := &protocol.NameFileRequest{Epoch: epoch, Name: name, Offset: offset, Length: 1 << 20}
		return run.journal.ReadNameFile(background, request)
	}

	open := listing.Segments[0]
	data, err := read(listing.LastEpoch(), open.Name, 0)
	require.NoError(t, err)
	require.Len(t, data, int(open.Size), "the open segment ends with its last durable batch")

	for _, name := range []string{"", versionFile, watermarkFile, "../" + lockFile, "../current/" + open.Name} {
		_, err = read(listing.LastEpoch(), name, 0)
		require.Error(t, err, name)
	}
	_, err = read(listing.LastEpoch(), open.Name, -1)
	require.Error(t, err)
	_, err = read(listing.LastEpoch()+1, open.Name, 0)
	require.Error(t, err, "another start may have reused the name")
}
