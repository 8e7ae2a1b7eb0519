package simulate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/datatransfer"
)

// One DataNode has failed when the block is created, and another when it is closed.
func TestHadoopVariantsOfCreateAndCloseRecovery(t *testing.T) {
	for victim := range 4 {
		runRecoveryTest(t, "", withDefaultTimers(4, 4), func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndFlush(1)
			previous := s.lastBlock().ID
			require.NoError(s.t, s.writer.Close())
			_, err := s.client.Delete(s.ctx, "/f", false)
			require.NoError(s.t, err)
			s.data = nil

			s.ctx = datatransfer.WithHadoopVariants(s.ctx)
			s.killNodes(s.DataNodes[victim])
			s.createOrAppendFile()
			for _, n := range []int{100, 100, 312, 700, 1} {
				s.writeAndFlush(n)
				s.requireWrittenDataReadable()
			}
			require.Equal(s.t, previous+1, s.lastBlock().ID, "no block was abandoned")
			s.killNodes(s.pipeline()[victim%3])
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}

func TestAbortedAppendWithSameGenStampLeavesFileIntact(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.ctx = datatransfer.WithNativeVariants(s.ctx)
		s.appendRecord()
		before := s.lastBlock().GenStamp
		s.createOrAppendFile()
		s.write(1) // reopens the replicas, but stays in the buffer
		s.data = s.data[:len(s.data)-1]
		require.Equal(s.t, before, s.lastBlock().GenStamp)

		require.NoError(s.t, s.writer.Abort())
		require.True(s.t, s.recoverLease(time.Minute))
		s.appendRecord()
	})
}

// The replica that misses the append keeps the block's generation stamp, and stays finalized.
func TestReplicaThatMissedAppendWithSameGenStampHidesNoBytes(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.ctx = datatransfer.WithNativeVariants(s.ctx)
		s.appendRecord()
		s.killNodes(s.DataNodes[0])
		time.Sleep(time.Minute)
		s.createOrAppendFile()
		s.writeAndSync(10, true)

		s.restartNodes(s.DataNodes[0])
		for range 10 {
			s.requireWrittenDataReadable()
		}
		s.killWriter()
		require.True(s.t, s.recoverLease(time.Minute))
		s.requireWrittenDataReadable()
	})
}

// Only one of two DataNodes receives an append. Then the other is the only one that runs. Its
// replica looks like one that has lost flushed bytes in a power failure.
func TestSyncedBytesSurviveRecoveryFromReplicaThatMissedAppend(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(2, 3), func(s *recoveryFixture) {
		s.ctx = datatransfer.WithNativeVariants(s.ctx)
		s.appendRecord()
		closed := s.data
		s.killNodes(s.DataNodes[0])
		time.Sleep(time.Minute)
		s.createOrAppendFile()
		s.writeAndSync(10, true)

		s.killWriter()
		s.killNodes(s.DataNodes[1])
		s.restartNodes(s.DataNodes[0])
		require.True(s.t, s.recoverLease(2*time.Minute))
		s.requireContents("/f", closed)
		require.Contains(s.t, s.runFsck(), "UNPROVEN length")

		s.restartNodes(s.DataNodes[1])
		time.Sleep(time.Hour) // a repair must not delete the longer replica
		require.Contains(s.t, s.runFsck(), "has 10 more")
	})
}
