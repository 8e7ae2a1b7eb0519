package simulate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRestorePointHoldsSyncedBytesOrNamesTheFile(t *testing.T) {
	for name, c := range map[string]struct {
		injectFault func(s *recoveryFixture)
		isUnknown   bool
	}{
		"no fault":              {injectFault: func(*recoveryFixture) {}},
		"first member killed":   {injectFault: func(s *recoveryFixture) { s.killNodes(s.pipeline()[0]) }},
		"first member silent":   {injectFault: func(s *recoveryFixture) { s.t.Cleanup(s.isolate(s.pipeline()[0])) }},
		"NameNode restarted":    {injectFault: func(s *recoveryFixture) { s.restartFromCheckpoint() }},
		"all members restarted": {injectFault: func(s *recoveryFixture) { s.cyclePower(s.DataNodes...) }},
		"all members killed":    {func(s *recoveryFixture) { s.killNodes(s.DataNodes...) }, true},
		"all members silent": {func(s *recoveryFixture) {
			for _, n := range s.DataNodes {
				s.t.Cleanup(s.isolate(n))
			}
		}, true},
	} {
		runRecoveryTest(t, name, Config{Datanodes: 3}, func(s *recoveryFixture) {
			s.createOrAppendFile()
			s.writeAndSync(100, false)
			s.writeAndSync(900, false)
			s.killWriter()
			c.injectFault(s)

			began := time.Now() // the clock is virtual
			unknown, err := s.NameNode().LogFlushedLengths(s.ctx, fsckCaller, "/")
			require.NoError(s.t, err)
			if c.isUnknown {
				require.Less(s.t, time.Since(began), time.Minute)
				require.Len(s.t, unknown, 1)
				require.Equal(s.t, "/f", unknown[0].Path)
				return
			}

			require.Less(s.t, time.Since(began), 5*time.Second)
			require.Empty(s.t, unknown)
			require.NoError(s.t, s.NameNode().CreateRestorePoint(s.ctx, fsckCaller, "p"))
			s.requireContents("/.points/p/f", s.data)
		})
	}
}
