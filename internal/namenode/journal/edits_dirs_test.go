package journal

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// separateEditsDirOptions returns test options with separate directories for images and the log.
func separateEditsDirOptions(fs vfs.FS, m Machine, imageDirs, editsDirs []string) Options {
	opt := testOptions(fs, m, imageDirs...)
	opt.EditsDirs = editsDirs
	return opt
}

func formatImageAndEditsDirs(t testing.TB, fs vfs.FS, imageDirs, editsDirs []string) {
	require.NoError(t, FormatWithCallback(fs, imageDirs, editsDirs, cluster, nil, false, func() {}))
}

// describeDirContents returns "images", "log", "images+log" or "", according to the files in dir.
func describeDirContents(t testing.TB, fs vfs.FS, dir string) string {
	var has []string
	all := strings.Join(listFiles(t, fs, dir), " ")
	if strings.Contains(all, "fsimage_") {
		has = append(has, "images")
	}
	if strings.Contains(all, "edits_") {
		has = append(has, "log")
	}
	return strings.Join(has, "+")
}

// Image directories receive only fsimages and edits directories only the log. The state is fully
// recovered, also after moving the log to separate directories and back.
func TestImagesAndLogGoToSeparateDirs(t *testing.T) {
	fs := vfs.NewMem()
	images, edits := []string{"/a", "/b"}, []string{"/b", "/c"}
	formatImageAndEditsDirs(t, fs, images, edits)
	run := func(opt Options, from, to uint64) {
		m := newListMachine()
		opt.Machine = m
		j := mustOpen(t, opt)
		require.Equal(t, numbersUpTo(from-1), m.list)
		proposeNumberedRecords(t, j, from, to)
		_, err := j.Checkpoint(background)
		require.NoError(t, err)
		proposeNumberedRecords(t, j, to+1, to+1)
		require.NoError(t, j.Close())
	}
	run(separateEditsDirOptions(fs, nil, images, edits), 1, 9)
	run(separateEditsDirOptions(fs, nil, images, edits), 11, 19)
	for dir, want := range map[string]string{"/a": "images", "/b": "images+log", "/c": "log"} {
		require.Equal(t, want, describeDirContents(t, fs, dir), dir)
	}
	// Store images and edit log together, then in separate directories, then together again.
	run(testOptions(fs, nil, "/a", "/b"), 21, 29)
	require.Equal(t, "images+log", describeDirContents(t, fs, "/a"))
	require.NoError(t, fs.MkdirAll("/d"))
	run(separateEditsDirOptions(fs, nil, []string{"/a", "/b"}, []string{"/c", "/d"}), 31, 39)
	run(separateEditsDirOptions(fs, nil, []string{"/a"}, []string{"/d"}), 41, 49)
	require.NoError(t, fs.MkdirAll("/new"))
	for _, without := range []Options{testOptions(fs, newListMachine(), "/a"),
		separateEditsDirOptions(fs, newListMachine(), []string{"/a"}, []string{"/new"}), testOptions(fs, newListMachine(), "/a", "/new")} {
		_, err := Open(background, without)
		require.ErrorContains(t, err, "none of the directories has it")
	}
	run(testOptions(fs, nil, "/a", "/d"), 51, 59)
	require.Equal(t, "images+log", describeDirContents(t, fs, "/a"))
	run(testOptions(fs, nil, "/a"), 61, 69)
	rep, err := Inspect(fs, []string{"/a", "/d"})
	require.NoError(t, err)
	require.True(t, rep.Recoverable, rep.Problem)
}

// A running journal keeps logging while one log directory remains, keeps checkpointing while one
// image directory remains, and restores both kinds.
func TestSeparateEditsDirsSurviveDirectoryLoss(t *testing.T) {
	fs := vfs.NewMem()
	images, edits := []string{"/a", "/b"}, []string{"/c", "/d"}
	formatImageAndEditsDirs(t, fs, images, edits)
	m := newListMachine()
	j := mustOpen(t, separateEditsDirOptions(fs, m, images, edits))
	proposeNumberedRecords(t, j, 1, 5)
	out := func(dir string) {
		done := make(chan struct{})
		require.True(t, j.queue.runOnCommitter(func() {
			for _, d := range j.dirs {
				if d.path == dir {
					j.dropDir(d, fmt.Errorf("%s is pulled", dir))
				}
			}
			close(done)
		}))
		<-done
	}
	alive := func() (n int) {
		for _, d := range j.Stats().Dirs {
			if d.Alive {
				n++
			}
		}
		return n
	}
	out("/a")
	out("/c")
	require.Equal(t, 2, alive())
	proposeNumberedRecords(t, j, 6, 10)
	_, err := j.Checkpoint(background)
	require.NoError(t, err)
	require.Equal(t, 4, alive(), "both are back: %+v", j.Stats().Dirs)
	proposeNumberedRecords(t, j, 11, 12)
	out("/d")
	proposeNumberedRecords(t, j, 13, 14)
	out("/c")
	_, _, err = j.Propose(background, encodeNumberRecord(15))
	require.ErrorContains(t, err, "no name directory is left")
	_ = j.Close() // Close fails because the journal has no directory left
	again := newListMachine()
	j = mustOpen(t, separateEditsDirOptions(fs, again, images, edits))
	require.Equal(t, numbersUpTo(14), again.list)
	require.NoError(t, j.Close())
}

// The power fails at every I/O operation of a journal with separate edits directories.
func TestSeparateEditsDirsSurviveCrash(t *testing.T) {
	images, edits := []string{"/a"}, []string{"/c", "/d"}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		openIt := func(fs vfs.FS, m Machine) (*Journal, error) {
			return Open(background, separateEditsDirOptions(fs, m, images, edits))
		}
		return powercut.Scenario{
			Phase: o.currentPhase,
			Setup: func(fs vfs.FS) error { return FormatWithCallback(fs, images, edits, cluster, nil, false, func() {}) },
			Run: func(fs vfs.FS) error {
				j, err := openIt(fs, newListMachine())
				if err != nil {
					return unwrapPowerOffError(err)
				}
				for range 3 {
					if err = o.proposeNumberedRecords(j, 3); err != nil {
						break
					}
					o.phase = "checkpoint"
					if _, err = j.Checkpoint(background); err != nil {
						break
					}
				}
				if err != nil {
					_ = j.Close() // Close fails after the simulated power loss, but stops the goroutines
					return unwrapPowerOffError(err)
				}
				return unwrapPowerOffError(j.Close())
			},
			Check: func(fs vfs.FS) error {
				m := newListMachine()
				j, err := openIt(fs, m)
				if err != nil {
					return err
				}
				if n := uint64(len(m.list)); n < o.acked || n > o.sent {
					return fmt.Errorf("state has %d numbers, acknowledged %d, sent %d", n, o.acked, o.sent)
				}
				return j.Close()
			},
		}
	})
}

// A format that a power failure interrupts at any I/O operation can be repeated without forcing it.
func TestCrashedFormatWithEditsDirsIsRepeatable(t *testing.T) {
	images, edits := []string{"/a"}, []string{"/c"}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		format := func(fs vfs.FS) error {
			return unwrapPowerOffError(FormatWithCallback(fs, images, edits, cluster, nil, false, func() {}))
		}
		done := false
		return powercut.Scenario{
			Run: func(fs vfs.FS) error {
				return unwrapPowerOffError(FormatWithCallback(fs, images, edits, cluster, nil, false, func() { done = true }))
			},
			Check: func(fs vfs.FS) error {
				if !done {
					if err := format(fs); err != nil {
						return fmt.Errorf("format again: %w", err)
					}
				}
				j, err := Open(background, separateEditsDirOptions(fs, newListMachine(), images, edits))
				if err != nil {
					return err
				}
				return j.Close()
			},
		}
	})
}

func TestCrashDuringTruncateWithSeparateEditsDir(t *testing.T) {
	dirs := []string{"/a", "/edits"}
	powercut.ForEachCrashPoint(t, newRaftCrashScenario(dirs, runTruncationWorkload))
}

// The image directory is the only witness once the edits directory that was truncated is lost.
func TestEditsDirThatMissedTruncationIsNotUsedAlone(t *testing.T) {
	fs := vfs.NewMem()
	formatImageAndEditsDirs(t, fs, []string{"/a"}, []string{"/edits", "/c"})
	faults := faultfs.New(fs)
	r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/edits", "/c")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2)))
	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/edits")))
	require.NoError(t, r.TruncateFrom(at+2))
	opt := testOptions(fs.CrashClone(vfs.Choice{}), newListMachine(), "/a", "/edits")
	_, err := OpenReplicatedLog(background, opt)
	require.ErrorContains(t, err, "none of the directories has it")

	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/c")))
	require.Error(t, r.SaveHardState("term=2\n"), "a vote needs an edits directory")
	require.Error(t, r.Close())
}

func TestStartIsRepeatableAfterEditsDirFails(t *testing.T) {
	fs := vfs.NewMem()
	formatImageAndEditsDirs(t, fs, []string{"/a"}, []string{"/edits"})
	faults := faultfs.New(fs)
	for i := range uint64(2) {
		faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
			return op.Kind == faultfs.Create && strings.Contains(op.Name, "edits_")
		}))
		_, err := Open(background, testOptions(faults, newListMachine(), "/a", "/edits"))
		require.Error(t, err)
		m := newListMachine()
		j := mustOpen(t, testOptions(fs, m, "/a", "/edits"))
		require.Equal(t, numbersUpTo(i), m.list)
		proposeNumberedRecords(t, j, i+1, i+1)
		require.NoError(t, j.Close())
	}
}
