package raidgroup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

func TestEncodingVerifiesOnlyTheReplicasThatItCompared(t *testing.T) {
	g := New(Config{}, new(planner.Cluster), 1, nil, nil)
	g.MarkDigestVerified(1, "absent")
	targets := []protocol.Target{{Node: dfs.DataNodeID{UUID: "compared"}}}
	g.markComparedReplicasVerified(&encodeTask{sources: []protocol.BlockSource{
		{Block: dfs.Block{ID: 1}, Targets: targets},
		{Block: dfs.Block{ID: 2}, Targets: targets, HasCRC: true},
	}}, &protocol.ParityGroup{Digest: protocol.BlockDigest{1}})
	require.Equal(t, map[dfs.BlockID][]string{1: {"compared"}}, g.digestVerified)

	s := &planner.Stripe{Parity: new(protocol.ParityGroup), Blocks: make([]planner.Block, 2)}
	s.Blocks[1].ID, s.Blocks[1].Replicas = 1, []planner.Replica{{State: planner.Live}}
	g.QueueChangeIfNeeded(s)
	require.Empty(t, g.digestVerified, "a later replica on that DataNode may differ")
}

func TestDegradedReadPrefersVerifiedReplicas(t *testing.T) {
	corrupt, verified := planner.Replica{State: planner.Corrupt}, planner.Replica{State: planner.Live}
	older := planner.Replica{State: planner.Excess, DigestUnverified: true}
	newer := planner.Replica{State: planner.Live, DigestUnverified: true}
	s := &planner.Stripe{Blocks: []planner.Block{
		{Replicas: []planner.Replica{older, verified}},
		{Replicas: []planner.Replica{corrupt, older, newer}},
	}}
	dropUnverifiedReadSources(s, new(planner.Block))
	require.Equal(t, []planner.Replica{verified}, s.Blocks[0].Replicas)
	require.Equal(t, []planner.Replica{older}, s.Blocks[1].Replicas)
}

// A NameNode that restarts before a new group's spares are deleted knows of no verified replica.
func TestDegradedReadDoesNotDependOnTheFailedDataNode(t *testing.T) {
	failed, other := &planner.Volume{Node: new(planner.Node)}, &planner.Volume{Node: new(planner.Node)}
	s := &planner.Stripe{Blocks: []planner.Block{
		{Home: failed, Replicas: []planner.Replica{{Volume: failed, DigestUnverified: true}}},
		{Home: other, Replicas: []planner.Replica{{Volume: failed, DigestUnverified: true}, {Volume: other, DigestUnverified: true}}},
	}}
	dropUnverifiedReadSources(s, &s.Blocks[0])
	require.Len(t, s.Blocks[1].Replicas, 1)
	require.Same(t, other, s.Blocks[1].Replicas[0].Volume)
}
