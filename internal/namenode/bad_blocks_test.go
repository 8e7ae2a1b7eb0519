package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestReportBadBlocksNeedsReadPermissionAndTheGenerationStamp(t *testing.T) {
	r := newTestCluster(t, 3)
	b := r.writeFile("/f", 10)[0]
	d := r.nodes[0]
	commands := func(b dfs.Block) []protocol.Command {
		bad := []protocol.BadBlock{{Block: b, Nodes: []dfs.DataNodeID{d.id}}}
		require.NoError(t, r.ReportBadBlocks(ctx, asUser("bob"), bad))
		d.commands = nil
		d.sendHeartbeat()
		return d.commands
	}
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o600))
	require.Empty(t, commands(b))
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o644))
	require.Empty(t, commands(dfs.Block{ID: b.ID}))
	verify := commands(b)
	require.Len(t, verify, 1)
	require.Equal(t, protocol.CmdVerify, verify[0].Kind)
}
