package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
)

// runFlushTests runs fn on a new file and on one that was closed with 700 bytes. The writer has
// flushed 2,000 more, told the NameNode so, and died. The fixture's data lacks those bytes.
func runFlushTests(t *testing.T, name string, cfg Config, fn func(*recoveryFixture)) {
	for _, closed := range []int{0, 700} {
		runRecoveryTest(t, fmt.Sprint(name, "/", closed), cfg, func(s *recoveryFixture) {
			s.flushAfterClose(closed)
			s.data = s.data[:closed]
			fn(s)
		})
	}
}

func (f *recoveryFixture) flushAfterClose(closed int) {
	if closed > 0 {
		f.createOrAppendFile()
		f.write(closed)
		require.NoError(f.t, f.writer.Close())
	}
	f.createOrAppendFile()
	f.writeAndFlush(2000)
	f.killWriter()
	require.EqualValues(f.t, closed+2000, f.fileLength())
}

func (f *recoveryFixture) requireContents(path string, want []byte) {
	f.t.Helper()
	got, err := readFile(f.ctx, f.client, path)
	require.NoError(f.t, err)
	require.Equal(f.t, want, got)
}

// restartFromCheckpoint restarts the NameNodes one by one, and requires that safe mode ends.
func (f *recoveryFixture) restartFromCheckpoint() {
	for _, n := range f.NameNodes {
		require.NoError(f.t, runAdminCommand(n, restoreFailedNameDirs)) // it saves the namespace
		f.killNodes(n)
		f.restartNodes(n)
		time.Sleep(40 * time.Second)
	}
	isOn, err := f.client.Admin().SetSafeMode(f.ctx, dfs.SafeModeGet)
	require.NoError(f.t, err)
	require.False(f.t, isOn)
}

func TestLossOfFlushedBytesLeavesFileReadable(t *testing.T) {
	long.SkipIfSampling(t)
	for name, cfg := range map[string]Config{
		"volumes": {Datanodes: 3},
		"arrays":  {Datanodes: 3, ArrayDisks: 3},
		"HA":      {Datanodes: 3, NameNodes: 3},
	} {
		runFlushTests(t, name, cfg, func(s *recoveryFixture) {
			require.NoError(s.t, s.NameNode().CreateRestorePoint(s.ctx, fsckCaller, "p"))
			s.cyclePower(s.DataNodes...)
			for range 2 { // before and after the recovery
				s.restartFromCheckpoint()
				s.requireWrittenDataReadable()
				s.requireContents("/.points/p/f", s.data)
				s.requireFsckStatus("HEALTHY")
				require.True(s.t, s.recoverLease(15*time.Second))
			}
			require.EqualValues(s.t, len(s.data), s.fileLength())
			s.requireNothingLost()
		})
	}
}

func TestShortfallIsLoggedAndUnprovenWhileMemberIsSilent(t *testing.T) {
	ring := &ringLog{}
	runFlushTests(t, "", Config{Datanodes: 3, Log: ring.newLogger()}, func(s *recoveryFixture) {
		s.killNodes(s.DataNodes[0])
		s.cyclePower(s.DataNodes[1:]...)
		require.True(s.t, s.recoverLease(15*time.Second))
		s.requireWrittenDataReadable()
		require.Regexp(s.t, fmt.Sprint("fewer bytes.*flushed=", len(s.data)+2000), ring.snapshot())
		require.Contains(s.t, s.runFsck(), "UNPROVEN length")
		s.restartNodes(s.DataNodes[0])
		require.Contains(s.t, s.runFsck(), "has 2000 more")
	})
}

func TestAppendDoesNotReplaceLostBytesOfSnapshot(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 3}, func(s *recoveryFixture) {
		s.flushAfterClose(700)
		require.NoError(s.t, s.NameNode().CreateRestorePoint(s.ctx, fsckCaller, "p"))
		s.cyclePower(s.DataNodes...)
		require.True(s.t, s.recoverLease(15*time.Second))
		s.writerHost = s.Net.NewHost("10.0.1.3")
		s.createOrAppendFile()
		s.write(100)
		require.NoError(s.t, s.writer.Close())
		s.requireContents("/.points/p/f", s.data[:700])
	})
}

func TestRollbackToLostFlushedBytes(t *testing.T) {
	runFlushTests(t, "", Config{Datanodes: 3}, func(s *recoveryFixture) {
		require.NoError(s.t, s.NameNode().CreateRestorePoint(s.ctx, fsckCaller, "p"))
		s.cyclePower(s.DataNodes...)
		_, err := s.NameNode().Rollback(s.ctx, fsckCaller, &control.RollbackRequest{Name: "p"})
		require.NoError(s.t, err)
		for range 2 {
			s.restartFromCheckpoint()
			s.requireNothingLost()
			s.requireContents("/.points/p/f", s.data)
		}
	})
}

// The only member that responds has a disk from before the file was closed.
func TestClosedLengthStaysBindingDuringAppend(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 3}, func(s *recoveryFixture) {
		old := s.cloneDataNodeDisk(0)
		s.flushAfterClose(700)
		s.killNodes(s.DataNodes...)
		s.restartDataNodeWithOldDisk(0, old)
		s.restartFromCheckpoint()
		require.False(s.t, s.recoverLease(time.Minute))
		s.restartNodes(s.DataNodes[1:]...)
		s.requireNothingLost()
	})
}

func TestFlushedBytesOnArraySurviveKillSecondsLater(t *testing.T) {
	cfg := withDefaultTimers(1, 1)
	cfg.ArrayDisks = 3
	for name, flush := range map[string]func(*recoveryFixture){
		"dead writer": func(s *recoveryFixture) { s.flushAfterClose(0) },
		"append":      func(s *recoveryFixture) { s.flushAfterClose(700) },
		"idle writer": func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndFlush(100)
			time.Sleep(4 * time.Second)
			s.writeAndFlush(100)
		},
	} {
		runRecoveryTest(t, name, cfg, func(s *recoveryFixture) {
			flush(s)
			time.Sleep(4 * time.Second)
			s.killNodes(s.DataNodes...)
			s.restartNodes(s.DataNodes...)
			s.requireNothingLost()
		})
	}
}
