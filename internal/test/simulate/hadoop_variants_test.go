package simulate

import (
	"testing"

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
