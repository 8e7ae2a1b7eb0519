package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol/health"
	"redoubt/internal/test/long"
	"redoubt/internal/test/simnet"
)

// The DataNodes of the original pipeline are lost one by one, while the writer does nothing.
func TestIdleWriterReplacesLostDataNodes(t *testing.T) {
	for _, replication := range []uint16{2, 3} {
		runRecoveryTest(t, fmt.Sprint(replication), withDefaultTimers(6, replication), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndFlush(1000)
			for _, n := range s.pipeline() {
				s.Kill(n, simnet.Silent)
				time.Sleep(2 * time.Minute)
				require.NotContains(s.t, s.pipeline(), n)
				require.Len(s.t, s.pipeline(), int(replication))
			}
			s.requireWrittenDataReadable()
			s.writeAndSync(1000, false)
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}

// Packets that the failed pipeline did not acknowledge outlast the attempts that find no DataNode.
func TestIdleWriterWaitsForDataNodeToReturn(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(2, 2), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		p := s.pipeline()
		s.Kill(p[1], simnet.Silent)
		s.write(1000)
		time.Sleep(3 * time.Minute)
		require.Contains(s.t, s.runFsck(), "the block under construction has 1 of 2 replicas")
		s.requireProblem(health.BlocksOpenLowRedundancy)

		before := s.lastBlock().GenStamp
		s.restartNodes(p[1])
		time.Sleep(6 * time.Minute)
		require.Greater(s.t, s.lastBlock().GenStamp, before, "the pipeline was not recovered")
		require.NotContains(s.t, s.runFsck(), "under construction")
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}

// No DataNode can replace the silent one, so the attempts go on. A write may arrive during any.
func TestIdleRecoveryDoesNotDelayWrite(t *testing.T) {
	long.SkipIfSampling(t)
	for idle := 2 * time.Minute; idle < 4*time.Minute; idle += 7 * time.Second {
		runRecoveryTest(t, idle.String(), withDefaultTimers(2, 2), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(1000, false)
			s.Kill(s.pipeline()[1], simnet.Silent)
			time.Sleep(idle)
			began := time.Now()
			s.writeAndSync(1000, false)
			require.Less(s.t, time.Since(began), time.Second)
		})
	}
}

// Each DataNode leaves the pipeline several times, and must be able to join it again.
func TestIdleWriterSurvivesRepeatedRestarts(t *testing.T) {
	long.SkipIfSampling(t)
	runRecoveryTest(t, "", withDefaultTimers(4, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		for range 2 {
			for _, n := range s.DataNodes {
				s.killNodes(n)
				time.Sleep(3 * time.Minute)
				s.restartNodes(n)
			}
		}
		s.writeAndSync(1000, false)
		require.Len(s.t, s.pipeline(), 3)
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}

// The only spare DataNode receives a copy, but cannot replace both of the failed ones.
func TestIdleWriterKeepsCopyOfFailedRecovery(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(4, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		p := s.pipeline()
		s.killNodes(p[0], p[1])
		time.Sleep(5 * time.Minute)
		s.restartNodes(p[1])
		s.writeAndSync(1000, false)
		require.Len(s.t, s.pipeline(), 3)
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}

func TestIdleWriterSurvivesOutageOfItsNetwork(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(4, 3), func(s *recoveryFixture) {
		s.createOrAppendFile()
		s.writeAndSync(1000, false)
		var ends []func()
		for _, n := range s.DataNodes {
			ends = append(ends, s.isolate(n))
		}
		time.Sleep(5 * time.Minute)
		for _, end := range ends {
			end()
		}
		time.Sleep(2 * time.Minute)
		s.writeAndSync(1000, false)
		require.Len(s.t, s.pipeline(), 3)
		require.NoError(s.t, s.writer.Close())
		s.requireWrittenDataReadable()
	})
}
