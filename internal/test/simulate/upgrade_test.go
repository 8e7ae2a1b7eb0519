package simulate

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/workload"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/deterministic"
)

// runUpgradeTest starts a cluster with the old release and one file, and prepares an upgrade.
func runUpgradeTest(t *testing.T, test func(*testing.T, *runner, *upgradeRun)) {
	p, err := ParsePlan("cluster namenodes=1 datanodes=2 clients=1 lease=10s schemes=replicas-2")
	require.NoError(t, err)
	p.Shape.OldRelease = true
	deterministic.Run(t, 1, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		r := &runner{plan: p, log: log, trace: newTrace(), counter: newCoverageCounter(p.Shape)}
		defer r.close()
		require.NoError(t, r.start(t.Context()))
		require.NoError(t, r.workload.Do(t.Context(), workload.Op{Kind: workload.Create}).Err)
		u := &upgradeRun{}
		require.NoError(t, r.runUpgradeAction(t.Context(), u, upgradePrepare))
		test(t, r, u)
	})
}

func TestRollbackCheckFindsChangeThatWasNotUndone(t *testing.T) {
	for _, kind := range []workload.Kind{workload.Create, workload.Delete} {
		runUpgradeTest(t, func(t *testing.T, r *runner, u *upgradeRun) {
			require.Empty(t, r.workload.VerifyRollback(t.Context(), u.prepared))
			require.NoError(t, r.workload.Do(t.Context(), workload.Op{Kind: kind}).Err)
			violations := r.workload.VerifyRollback(t.Context(), u.prepared)
			require.Contains(t, fmt.Sprint(violations), "after the rollback")
		})
	}
}

func TestSimulatedUpgradeRaisesFeatureLevelUnlessDowngraded(t *testing.T) {
	for want, actions := range map[feature.Level][]UpgradeAction{
		feature.Latest: {upgradeRestart, upgradeFinalize},
		feature.Base:   {upgradeRestart, upgradeDowngrade, upgradeFinalize},
	} {
		runUpgradeTest(t, func(t *testing.T, r *runner, u *upgradeRun) {
			for _, action := range actions {
				require.NoError(t, r.runUpgradeAction(t.Context(), u, action))
			}
			require.Equal(t, want, r.cluster.NameNode().FeatureLevel())
		})
	}
}
