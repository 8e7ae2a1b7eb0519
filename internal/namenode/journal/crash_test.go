package journal

import (
	"errors"
	"fmt"
	"testing"

	"redoubt/dfs"
	"redoubt/internal/test/powercut"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// durabilityOracle tracks the numbered records that a test has sent and had acknowledged. They are
// sent in order, one at a time, so the recovered state must be 1..n with acked <= n <= sent.
type durabilityOracle struct {
	sent, acked uint64
	phase       string // the current operation, for failure messages
}

func (o *durabilityOracle) currentPhase() string { return o.phase }

func (o *durabilityOracle) proposeNumberedRecords(j *Journal, n int) error {
	o.phase = "append"
	for range n {
		o.sent++
		if _, _, err := j.Propose(background, encodeNumberRecord(o.sent)); err != nil {
			return err
		}
		o.acked = o.sent
	}
	return nil
}

// verifyRecovery reopens the journal and checks that it has every acknowledged record. It then
// checks that the journal accepts a new record and can be reopened once more.
func (o *durabilityOracle) verifyRecovery(fs vfs.FS, dirs ...string) error {
	m := newListMachine()
	j, err := Open(background, testOptions(fs, m, dirs...))
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	n := uint64(len(m.list))
	for i, got := range m.list {
		if got != uint64(i+1) {
			return fmt.Errorf("state is %v", m.list)
		}
	}
	if n < o.acked || n > o.sent {
		return fmt.Errorf("state has %d numbers, acknowledged %d, sent %d", n, o.acked, o.sent)
	}
	for _, d := range j.Stats().Dirs {
		if !d.Alive {
			return fmt.Errorf("directory %s is out: %s", d.Dir, d.Err)
		}
	}
	if _, _, err := j.Propose(background, encodeNumberRecord(n+1)); err != nil {
		return err
	}
	if err := j.Close(); err != nil {
		return err
	}
	for _, d := range dirs { // each name directory must be able to start the journal alone
		again := newListMachine()
		j, err := Open(background, testOptions(fs, again, d))
		if err != nil {
			return fmt.Errorf("open %s alone: %w", d, err)
		}
		if uint64(len(again.list)) != n+1 || again.digest != m.digest {
			return fmt.Errorf("%s alone has %d numbers, not %d", d, len(again.list), n+1)
		}
		if err := j.Close(); err != nil {
			return err
		}
	}
	return nil
}

func openAndCloseJournal(fs vfs.FS, dirs ...string) error {
	j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
	if err != nil {
		return err
	}
	return j.Close()
}

// newCrashScenario returns a factory for a crash test that opens a journal in dirs and calls work.
func newCrashScenario(dirs []string, work func(o *durabilityOracle, j *Journal) error) func() powercut.Scenario {
	return func() powercut.Scenario {
		o := &durabilityOracle{phase: "start"}
		return powercut.Scenario{
			Phase: o.currentPhase,
			Setup: func(fs vfs.FS) error { return Format(fs, dirs, cluster, false) },
			Run: func(fs vfs.FS) error {
				j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
				if err != nil {
					return err
				}
				if err := work(o, j); err != nil {
					_ = j.Close() // Close fails after the simulated power loss, but stops the goroutines
					return unwrapPowerOffError(err)
				}
				o.phase = "stop"
				return unwrapPowerOffError(j.Close())
			},
			Recover: func(fs vfs.FS) error { return openAndCloseJournal(fs, dirs...) },
			Check:   func(fs vfs.FS) error { return o.verifyRecovery(fs, dirs...) },
		}
	}
}

// unwrapPowerOffError returns vfs.ErrPowerOff if err wraps it, and otherwise err.
func unwrapPowerOffError(err error) error {
	if errors.Is(err, vfs.ErrPowerOff) {
		return vfs.ErrPowerOff
	}
	return err
}

func TestCrashAtAnyStepLosesNoEdits(t *testing.T) {
	powercut.ForEachCrashPoint(t, newCrashScenario([]string{"/a"}, func(o *durabilityOracle, j *Journal) error {
		for _, checkpoint := range []string{"checkpoint", "checkpoint", "checkpoint with purge"} {
			if err := o.proposeNumberedRecords(j, 4); err != nil {
				return err
			}
			o.phase = "roll"
			if _, err := j.Roll(background); err != nil {
				return err
			}
			if err := o.proposeNumberedRecords(j, 1); err != nil {
				return err
			}
			o.phase = checkpoint
			if _, err := j.Checkpoint(background); err != nil {
				return err
			}
		}
		return o.proposeNumberedRecords(j, 2)
	}))
}

func TestCrashWithTwoDirsLosesNoEdits(t *testing.T) {
	powercut.ForEachCrashPoint(t, newCrashScenario([]string{"/a", "/b"}, func(o *durabilityOracle, j *Journal) error {
		if err := o.proposeNumberedRecords(j, 4); err != nil {
			return err
		}
		o.phase = "checkpoint"
		if _, err := j.Checkpoint(background); err != nil {
			return err
		}
		return o.proposeNumberedRecords(j, 3)
	}))
}

// A format that is interrupted at any step can be repeated without force. Once a format has
// reported success, repeating it without force is refused.
func TestCrashedFormatCanBeRepeated(t *testing.T) {
	for _, forced := range []bool{false, true} {
		dirs := []string{"/a", "/b"}
		if forced {
			dirs = dirs[:1]
		}
		n := powercut.ForEachCrashPoint(t, func() powercut.Scenario {
			done := false
			before := cluster
			before.ClusterID = "CID-before"
			again := func(fs vfs.FS) error {
				err := Format(fs, dirs, cluster, forced)
				if dfs.Is(err, dfs.AlreadyExists) { // the format had completed but not yet reported success
					return nil
				}
				if err == nil && done && !forced {
					return errors.New("formatted again over a namespace that was done")
				}
				return err
			}
			return powercut.Scenario{
				Setup: func(fs vfs.FS) error {
					if !forced {
						return nil
					}
					if err := Format(fs, dirs, before, false); err != nil {
						return err
					}
					j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
					if err != nil {
						return err
					}
					return errors.Join(new(durabilityOracle).proposeNumberedRecords(j, 3), j.Close())
				},
				Run: func(fs vfs.FS) error {
					if err := Format(fs, dirs, cluster, forced); err != nil {
						return err
					}
					done = true
					return nil
				},
				Recover: again,
				Check: func(fs vfs.FS) error {
					if err := again(fs); err != nil {
						return err
					}
					if got, err := ReadClusterInfo(fs, dirs); err != nil || got != cluster {
						return fmt.Errorf("cluster %s: %w", got.ClusterID, err)
					}
					return new(durabilityOracle).verifyRecovery(fs, dirs...)
				},
			}
		})
		require.Positive(t, n)
	}
}

// A directory left by an interrupted format does not open, and the error says what to do.
func TestInterruptedFormatIsReported(t *testing.T) {
	mem, _ := newDiskWithCheckpoints(t, "/a")
	require.NoError(t, Format(mem, []string{"/b"}, cluster, false))
	require.NoError(t, mem.Rename("/b/current/VERSION", "/b/current/formatting"))
	for _, dirs := range [][]string{{"/b"}, {"/a", "/b"}} {
		_, err := Open(background, testOptions(mem, newListMachine(), dirs...))
		require.True(t, dfs.Is(err, dfs.IllegalState))
		require.ErrorContains(t, err, "name directory /b is not formatted: a format of it was interrupted")
		rep, err := Inspect(mem, dirs)
		require.NoError(t, err)
		require.False(t, rep.Recoverable)
		require.Contains(t, rep.Dirs[len(dirs)-1].Problem, "a format of it was interrupted")
	}
	err := Format(mem, []string{"/a", "/b"}, cluster, false)
	require.ErrorContains(t, err, "name directory /a already holds a namespace", "an interrupted format beside it is no leave")
	require.NoError(t, Format(mem, []string{"/b"}, cluster, false))
	require.NotContains(t, listFiles(t, mem, "/b"), "formatting")
}

// No edit is lost if power fails at any step of a restart, or of the restart after that. The
// restart replays the log, truncates a torn tail, finalizes segments and copies files.
func TestCrashDuringRestartLosesNoEdits(t *testing.T) {
	dirs := []string{"/a", "/b"}
	powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		o := new(durabilityOracle)
		return powercut.Scenario{
			Setup: func(fs vfs.FS) error {
				if err := Format(fs, dirs, cluster, false); err != nil {
					return err
				}
				j, err := Open(background, testOptions(fs, newListMachine(), dirs...))
				if err != nil {
					return err
				}
				err = o.proposeNumberedRecords(j, 3)
				if _, cerr := j.Checkpoint(background); err == nil {
					err = cerr
				}
				if err == nil {
					err = o.proposeNumberedRecords(j, 5)
				}
				// Kill the process and leave a torn last batch in name directory /b.
				mem := fs.(*vfs.Mem)
				file, err2 := mem.OpenWrite("/b/current/edits_inprogress_0000000000000000004")
				if err2 != nil {
					return err2
				}
				log := j.dirs[1].log
				if _, err := file.WriteAt(make([]byte, 16), log.Size()-16); err != nil {
					return err
				}
				return errors.Join(err, file.Close())
			},
			Run:     func(fs vfs.FS) error { return unwrapPowerOffError(openAndCloseJournal(fs, dirs...)) },
			Recover: func(fs vfs.FS) error { return unwrapPowerOffError(openAndCloseJournal(fs, dirs...)) },
			Check:   func(fs vfs.FS) error { return o.verifyRecovery(fs, dirs...) },
		}
	})
}
