package namenode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestConfigValidateReportsAllErrors(t *testing.T) {
	require.NoError(t, Config{NameDirs: []string{"a"}, Superuser: "me"}.Validate())
	err := Config{
		NameDirs: []string{"a", "a", ""},
		Files:    FileConfig{Defaults: dfs.ServerDefaults{BlockSize: 1000, Replication: 9}, MaxReplication: 5, ListLimit: -1},

		Leases: LeaseConfig{Soft: time.Hour, Hard: time.Minute},
	}.Validate()
	for _, part := range []string{"a is listed twice", "a directory is empty", "superuser", "dfs.blocksize 1000 is below",
		"not a multiple", "dfs.replication 9", "dfs.ls.limit -1", "lease limits"} {
		require.ErrorContains(t, err, part)
	}
}

// A client reports a corrupt replica only to the leader. The leader asks the DataNode to verify the
// replica, so that the DataNode reports the corruption to all NameNodes.
func TestCorruptReplicaReportSurvivesFailover(t *testing.T) {
	runHATest(t, 3, func(r *testCluster) {
		b := r.writeFile("/f", 10)[0]
		d := r.nodes[0]
		for range 2 { // a repeated report schedules no second command
			require.NoError(t, r.ReportBadBlocks(ctx, asUser("bob"), []protocol.BadBlock{{Block: b, Nodes: []dfs.DataNodeID{d.id}}}))
		}
		d.commands = nil
		d.sendHeartbeat()
		require.Len(t, d.commands, 1)
		require.Equal(t, protocol.CmdVerify, d.commands[0].Kind)
		require.Equal(t, []dfs.Block{b}, d.commands[0].Blocks)
	})
}
