package redundancy

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/vfs"
)

// A DataNode that falls silent with the victim, as when the host's disk stalls, stays alive.
func TestOnlyVictimsOfFaultAreDeclaredDead(t *testing.T) {
	cfg := &Config{FS: vfs.NoSync(), Dir: t.TempDir(), Setup: FullDefaults(), DeadAfter: 400 * time.Millisecond}
	cfg.Setup.Datanodes, cfg.Setup.Racks, cfg.Setup.Clients = 3, 3, 1
	cfg.applyDefaults()
	bc, err := newBenchCluster(t.Context(), cfg, result.None, 0, clusterTuning{}, func(string, ...any) {})
	require.NoError(t, err)
	defer func() { require.NoError(t, bc.close()) }()

	stalled, victim := bc.nodes[0], bc.nodes[1]
	victimUUIDs := bc.dataNodeUUIDs([]*machine{victim})
	for _, m := range []*machine{stalled, victim} {
		m.link.Disconnect()
		require.NoError(t, bc.cluster.DataNodeHandle(m.index).Stop())
	}
	require.NoError(t, bc.declareDead(t.Context(), victimUUIDs))

	nodes := bc.cluster.NameNode().DataNodeStates()
	require.Len(t, nodes, 3)
	for _, node := range nodes {
		require.Equal(t, slices.Contains(victimUUIDs, node.Info.UUID), node.Dead)
	}
}
