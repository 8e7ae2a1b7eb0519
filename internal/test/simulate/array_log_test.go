package simulate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/test/deterministic"
)

// runArrayPlan runs the rounds on one DataNode with an array, so that no other replica can make up
// for a loss. Each line "writes" stands for a burst of small writes.
func runArrayPlan(t *testing.T, settings, rounds string) Coverage {
	deterministic.SkipUnlessEnabled(t)
	text := "cluster namenodes=1 datanodes=1 array-disks=3 clients=4 lease=10s schemes=array " +
		settings + "\n" + rounds
	for pick := 0; strings.Contains(text, "writes"); {
		var burst strings.Builder
		for range 4 {
			for client, kind := range []string{"create-small", "append", "create", "create-small"} {
				pick++
				fmt.Fprintf(&burst, "op %s client=%d pick=%d\n", kind, client, pick)
			}
		}
		text = strings.Replace(text, "writes", burst.String(), 1)
	}
	plan, err := ParsePlan(text)
	require.NoError(t, err)

	result := runPlan(t, plan)
	require.Empty(t, result.Violations)
	t.Log("\n" + result.Coverage.TailTable())
	return result.Coverage
}

func TestArrayLogsTailsThroughFaults(t *testing.T) {
	coverage := runArrayPlan(t, "", `
		round
			writes
			fault power-datanode event=20 duration=1s
			writes
		round
			fault stop-datanode duration=1s pause=10s
			writes
		round
			fault lose-disk-datanode duration=1s
			writes
			fault power-datanode event=20 duration=1s
			writes
		round
			writes
			fault array-crash-in-rebuild duration=10s
			writes
			writes`)

	for _, event := range tailEvents {
		assert.Positive(t, coverage.Tails[tailCellKey(event, arrayHealthy)], event)
	}
	for _, event := range []tailEvent{tailLogged, tailDrained} {
		assert.Positive(t, coverage.Tails[tailCellKey(event, arrayDegraded)], event)
		assert.Positive(t, coverage.Tails[tailCellKey(event, arrayRebuilding)], event)
	}
}

func TestArrayLogsTailsOnlyAfterUpgradeIsFinalized(t *testing.T) {
	const upgrade = `
		round
			writes
			upgrade prepare
			upgrade restart
			writes
			upgrade %s pause=30s
		round
			writes
			fault power-datanode event=20 duration=1s pause=10s`

	rolledBack := runArrayPlan(t, "old-release=true", fmt.Sprintf(upgrade, upgradeRollback))
	assert.Empty(t, rolledBack.Tails)

	finalized := runArrayPlan(t, "old-release=true", fmt.Sprintf(upgrade, upgradeFinalize))
	for _, event := range []tailEvent{tailLogged, tailDrained, tailCheckpointed, tailRecovered} {
		assert.Positive(t, finalized.Tails[tailCellKey(event, arrayUpgraded)], event)
	}
}
