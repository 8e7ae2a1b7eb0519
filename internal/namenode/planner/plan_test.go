package planner

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

var (
	healthyNode = nodeCase{"normal", "healthy"}
	emptyNode   = nodeCase{"normal", "none"}
)

func TestPlanExplainsWhyABlockWaits(t *testing.T) {
	addReplica := func(state State) func(*testStripe) {
		return func(s *testStripe) {
			s.subject.Replicas = append(s.subject.Replicas, Replica{Volume: &s.volumes[1], State: state})
		}
	}
	for want, change := range map[WaitReason]func(*testStripe){
		NotWaiting:      addReplica(Live),
		WaitInProgress:  addReplica(Pending),
		WaitPipeline:    addReplica(Awaited),
		WaitDeletion:    addReplica(Invalidated),
		WaitNoTarget:    addReplica(Foreign),
		WaitNoSource:    func(s *testStripe) { s.subject.Replicas[0].State = Corrupt },
		WaitStreamLimit: func(s *testStripe) { s.nodes[0].Transfers = s.Cluster.MaxStreamsHard },
		WaitBlockReport: func(s *testStripe) { s.nodes[1].Reporting = true },
	} {
		s := newReplicatedStripe(2)
		s.setNodes(0, healthyNode, emptyNode)
		change(s)
		s.Analyze()
		p := s.Plan(s.subject, Options{Repair: true})
		require.Equal(t, want, p.Wait)
		require.Empty(t, p.Targets, want)
		require.Empty(t, p.Delete, want)
	}
}

func TestDeletionWaitsForTheRemainingReplica(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *testStripe, remaining *Replica)
		want   DeletionSafety
	}{
		"reliable":          {func(*testStripe, *Replica) {}, Safe},
		"unreported":        {func(_ *testStripe, r *Replica) { r.FullyReported = false }, Unconfirmed},
		"after a failover":  {func(_ *testStripe, r *Replica) { r.Node.Unsettled = true }, Unconfirmed},
		"just registered":   {func(s *testStripe, r *Replica) { r.Node.RegisteredAt = s.Cluster.Now }, Unconfirmed},
		"unverified":        {func(_ *testStripe, r *Replica) { r.Verified, r.Node.CanVerify = false, true }, Unverified},
		"unverified digest": {func(_ *testStripe, r *Replica) { r.DigestUnverified = true }, Unverified},
	} {
		for _, s := range []*testStripe{newReplicatedStripe(1), newParityStripe(1), newECStripe(2, 1)} {
			s.setNodes(len(s.Blocks)-1, emptyNode, emptyNode, healthyNode, nodeCase{"normal", "excess"})
			c.change(s, &s.subject.Replicas[0])
			require.Equal(t, c.want, s.CheckDeletion(s.subject, s.subject.Replicas[1]), name)
		}
	}
}

func TestTwoRepairsOfAStripeUseDifferentDataNodes(t *testing.T) {
	s := newECStripe(2, 2)
	s.setNodes(2, emptyNode, emptyNode, emptyNode, emptyNode)
	s.Blocks[3].Replicas = []Replica{{Volume: &s.volumes[2], State: Pending}}
	s.Analyze()
	for seed := range uint64(20) {
		p := s.Plan(s.subject, Options{Repair: true, Seed: seed})
		require.Same(t, &s.volumes[3], p.Targets[0])
	}
}

func TestHadoopDataNodeGetsNoBlockOfAParityGroup(t *testing.T) {
	s := newParityStripe(0)
	s.setNodes(2, emptyNode, emptyNode, emptyNode)
	s.nodes[2].IsHadoop = true
	p := s.Plan(s.subject, Options{Repair: true})
	require.Empty(t, p.Targets)
	require.True(t, p.ShrinkGroup)
}

func TestCopyOnABetterRackIsKeptDespiteItsStorageType(t *testing.T) {
	s := newECStripe(2, 1)
	s.setNodes(2, emptyNode, emptyNode, healthyNode, nodeCase{"other rack", "healthy"})
	s.volumes[3].Report.Type = dfs.StorageArchive
	s.Analyze()
	require.Same(t, &s.volumes[2], s.Plan(s.subject, Options{}).Delete[0])
}

func TestRAID5BlockIsReconstructedBeforeItsStaleReplicaIsDeleted(t *testing.T) {
	s := newParityStripe(1)
	s.setNodes(2, emptyNode, emptyNode, nodeCase{"normal", "outdated"})
	p := s.Plan(s.subject, Options{Repair: true})
	require.Len(t, p.Targets, 1)
	require.Empty(t, p.Delete)
}

func TestRepairAvoidsBusyDataNodesAndFallbackStorage(t *testing.T) {
	s := newReplicatedStripe(3)
	s.setNodes(0, healthyNode, healthyNode, emptyNode, emptyNode)
	s.Cluster.MaxLoad = 1
	s.nodes[2].Xceivers = 2
	for seed := range uint64(20) {
		require.Same(t, &s.volumes[3], s.Plan(s.subject, Options{Repair: true, Seed: seed}).Targets[0])
	}
	s.volumes[2].Report.Type = dfs.StorageArchive
	s.nodes[3].Reporting = true
	require.Equal(t, WaitBlockReport, s.Plan(s.subject, Options{Repair: true}).Wait)
}

// A block with one replica, or none that is healthy, depends on every other block of its stripe.
func TestDeletionWaitsForTheOtherBlocksOfTheStripe(t *testing.T) {
	lastNodes := map[string]nodeCase{"excess": healthyNode, "corrupt": emptyNode}
	for name, change := range map[string]func(*Volume){
		"unreported":       func(v *Volume) { v.FullyReported = false },
		"after a failover": func(v *Volume) { v.Node.Unsettled = true },
		"just registered":  func(v *Volume) { v.Node.RegisteredAt = v.Node.LastHeartbeat },
		"stale":            func(v *Volume) { v.Node.LastHeartbeat = time.Unix(1, 0) },
	} {
		for _, s := range []*testStripe{newParityStripe(0), newParityStripe(1), newECStripe(2, 1)} {
			for doomed, other := range lastNodes {
				for peer := range 2 {
					s.setNodes(2, emptyNode, emptyNode, nodeCase{"normal", doomed}, other)
					r := s.subject.Replicas[0]
					require.Equal(t, Safe, s.CheckDeletion(s.subject, r))
					change(&s.volumes[peer])
					require.Equal(t, Unconfirmed, s.CheckDeletion(s.subject, r), name+", "+doomed)
				}
			}
		}
	}
}
