package namenode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
)

// restartWithSpares restarts the NameNode, and the only DataNode with the given further volumes.
// None of the volumes has a replica.
func (tc *testCluster) restartWithSpares(ids ...string) {
	d := tc.nodes[0]
	d.spares = nil
	for _, id := range ids {
		d.spares = append(d.spares, dfs.StorageReport{UUID: id})
	}

	tc.restartAndVerifyState()
	d.sendBlockReport()
	for _, id := range ids {
		tc.reportSpare(id)
	}
	tc.advanceTime(time.Minute)
}

// reportSpare sends the block report of a further volume, whose replicas have been through a crash.
func (tc *testCluster) reportSpare(id string, blocks ...dfs.Block) {
	spare := *tc.nodes[0]
	spare.disk.UUID = id
	spare.sendBlockReportInState(dfs.ReplicaRWR, blocks...)
}

// beginWriteBesideSpare begins /f on a single DataNode, which also has the volume "spare".
func (tc *testCluster) beginWriteBesideSpare() *dfs.LocatedBlock {
	tc.nodes = tc.nodes[:1]
	tc.restartWithSpares("spare")
	req := newCreateRequest("/f", "w")
	req.Replication = 1
	_, err := tc.Create(ctx, asUser("root"), req)
	require.NoError(tc.t, err)
	lb := tc.addBlock("/f", "w", nil)
	require.Equal(tc.t, tc.nodes[0].disk.UUID, lb.Locs[0].Storage)
	return lb
}

// A DataNode may store a replica on another volume than the NameNode chose.
func TestOpenBlockWaitsForEveryVolumeThatItsDataNodeHad(t *testing.T) {
	for name, spares := range map[string][]string{"left out": nil, "replaced": {"new"}} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				r.beginWriteBesideSpare()
				r.restartWithSpares(spares...)

				_, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
				require.ErrorContains(t, err, "a data directory is missing")
				require.False(t, r.recoverLease())
				r.advanceTime(time.Hour)
				require.False(t, r.recoverLease())
				require.Zero(t, r.countCommands(protocol.CmdRecover))

				closed, err := r.ForceLeaseRecovery(ctx, asUser("root"), "/f")
				require.NoError(t, err)
				require.True(t, closed)
				r.restartAndVerifyState()
			})
		})
	}
}

func TestOpenBlockIsRecoveredIfItsDataNodeLacksNoVolume(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.beginWriteBesideSpare()
		r.restartWithSpares("new", "spare")
		require.False(t, r.recoverLease())
		require.NotZero(t, r.countCommands(protocol.CmdRecover))
	})
}

func TestOpenBlockWithoutLoggedVolumesWaitsForTheVolumeThatReportedIt(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWriteBesideSpare()
		open, _ := r.ns.LookupOpenFile(r.stat("/f").ID)
		require.Empty(t, open.Pipeline[0].Volumes)

		d := r.nodes[0]
		r.reportSpare("spare", lb.Block)
		d.spares = nil
		d.register()
		d.sendBlockReport()
		r.advanceTime(time.Minute)
		_, err := r.BlockLocations(asUser("root"), "/f", 0, dfs.MaxFileLength)
		require.ErrorContains(t, err, "a data directory is missing")
		require.False(t, r.recoverLease())
		r.advanceTime(time.Hour)
		require.Zero(t, r.countCommands(protocol.CmdRecover))

		d.spares = []dfs.StorageReport{{UUID: "spare"}}
		d.register()
		d.sendBlockReport()
		r.reportSpare("spare", lb.Block)
		require.False(t, r.recoverLease())
		require.NotZero(t, r.countCommands(protocol.CmdRecover))
	}, func(c *Config) { c.MaxFeatureLevel = feature.MemberVolumes - 1 })
}

func TestRecoveryIsRepeatedIfAMemberRestartsAndDeniesItsReplica(t *testing.T) {
	for name, setResult := range map[string]func(*control.CommitSyncRequest){
		"the other replicas are corrupt": func(req *control.CommitSyncRequest) { req.Targets = nil },
		"the length is unproven":         func(req *control.CommitSyncRequest) { req.Unproven = true },
	} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				lb := r.beginWrite(-1)
				commit := func() error {
					_, cmd := r.findRecoveryCommand(lb.ID)
					req := r.newCommitRequest(cmd, 100)
					setResult(req)
					return r.CommitBlockSync(ctx, req)
				}

				require.False(t, r.recoverLease())
				r.nodes[2].disk.UUID = "new"
				r.nodes[2].register()
				r.nodes[2].sendBlockReport()
				require.ErrorContains(t, commit(), "must be repeated")

				r.advanceTime(15 * time.Second)
				_, cmd := r.findRecoveryCommand(lb.ID)
				require.Equal(t, 1, cmd.Members.Stale)
				require.NoError(t, commit())
			})
		})
	}
}
