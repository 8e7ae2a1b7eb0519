package simulate

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/protocol/health"
	"redoubt/internal/test/faultfs"
)

// requireProblem returns a problem that fs status, /healthz and the metrics must report.
func (f *recoveryFixture) requireProblem(code health.Code) health.Problem {
	f.t.Helper()
	problems := f.NameNode().Problems(nil)
	i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Code == code })
	require.GreaterOrEqual(f.t, i, 0, "%v is not in %v", code, problems)
	return problems[i]
}

func TestFailedNameDirectoryIsReported(t *testing.T) {
	runRecoveryTest(t, "", Config{Datanodes: 1, NameDirs: 2}, func(s *recoveryFixture) {
		failed := s.NameNodes[0].Disks[0]
		defer s.addDiskRule(func(d *Disk, _ faultfs.Op) diskOutcome {
			if d == failed {
				return diskOutcome{err: syscall.EIO}
			}
			return diskOutcome{}
		})()
		require.NoError(s.t, s.client.Mkdirs(s.ctx, "/d", client.MkdirsOptions{}))
		require.Contains(s.t, s.requireProblem(health.NameNodeDirectoryFailed).Summary, s.NameNodes[0].dirs()[0])
	})
}

func TestDataNodeThatReachesNoOtherIsReported(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(4, 3), func(s *recoveryFixture) {
		s.writeUnderReplicatedFile()
		isolated := s.pipeline()[0]
		partitionFromDataNodes(s.newInjection(Fault{}), isolated)
		time.Sleep(3 * time.Minute)
		require.Contains(s.t, s.requireProblem(health.DataNodeUnreachable).Summary, "DataNode "+isolated.IP)
		require.Contains(s.t, s.runFsck(), "DataNode "+isolated.IP)
	})
}
