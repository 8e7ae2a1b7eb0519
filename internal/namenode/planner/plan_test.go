package planner

import (
	"slices"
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
		"unverified":        {func(_ *testStripe, r *Replica) { r.Verified = false }, Unverified},
		"unverifiable":      {func(_ *testStripe, r *Replica) { r.Verified, r.Node.IsHadoop = false, true }, Safe},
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

// A regrouping waits until the block's own replicas survive the loss of a rack.
func TestBlockThatLeavesItsGroupIsCopiedToASecondRack(t *testing.T) {
	s := newParityStripe(1)
	s.subject.Leaving, s.subject.Replication = true, 2
	s.setNodes(2, emptyNode, nodeCase{"other rack", "none"}, healthyNode, healthyNode, emptyNode)
	require.True(t, s.executePlans())
	require.ElementsMatch(t, []*Volume{s.subject.Home, &s.volumes[1]}, s.subject.LiveVolumes())
}

func TestStaleReplicaIsKeptUntilTheBlockHasBeenCopied(t *testing.T) {
	s := newReplicatedStripe(3)
	staleNode := nodeCase{"normal", "outdated"}
	s.setNodes(0, staleNode, healthyNode, emptyNode)
	require.Empty(t, s.Plan(s.subject, Options{Repair: true}).Delete)
	s.setNodes(0, staleNode, healthyNode, healthyNode)
	require.Equal(t, []*Volume{&s.volumes[0]}, s.Plan(s.subject, Options{}).Delete)
}

func TestRAID5BlockIsReconstructedBeforeItsStaleReplicaIsDeleted(t *testing.T) {
	s := newParityStripe(1)
	s.setNodes(2, emptyNode, emptyNode, nodeCase{"normal", "outdated"})
	p := s.Plan(s.subject, Options{Repair: true})
	require.Len(t, p.Targets, 1)
	require.Empty(t, p.Delete)
}

// failedWith returns the options of a repair that has kept failing with n.
func failedWith(n *Node) Options {
	return Options{Repair: true, Failures: FailedRepairs{PersistentFailures, map[*Node]int{n: PersistentFailures}}}
}

func TestFailingTargetIsTheLastResort(t *testing.T) {
	corruptNode := nodeCase{"normal", "corrupt"}
	s := newReplicatedStripe(2)
	s.setNodes(0, healthyNode, emptyNode, corruptNode)
	require.Equal(t, []*Volume{&s.volumes[2]}, s.Plan(s.subject, failedWith(&s.nodes[1])).Delete)
	s.setNodes(0, healthyNode, emptyNode)
	require.Equal(t, []*Volume{&s.volumes[1]}, s.Plan(s.subject, failedWith(&s.nodes[1])).Targets)

	s = newParityStripe(0)
	s.setNodes(2, emptyNode, emptyNode, emptyNode)
	require.True(t, s.Plan(s.subject, failedWith(&s.nodes[2])).ShrinkGroup)
}

func TestRepairWaitsForBusySourceRatherThanFailingOne(t *testing.T) {
	s := newReplicatedStripe(3)
	s.setNodes(0, healthyNode, healthyNode, emptyNode)
	s.nodes[0].Transfers = s.Cluster.MaxStreamsHard
	require.Equal(t, WaitStreamLimit, s.Plan(s.subject, failedWith(&s.nodes[1])).Wait)
	require.Same(t, &s.nodes[1], s.Plan(s.subject, Options{Repair: true}).Source)
}

func TestRepairUsesSuspectsOnlyWithoutSubstitute(t *testing.T) {
	for seed := range uint64(20) {
		s, opts := newReplicatedStripe(3), Options{Repair: true, Seed: seed}
		s.setNodes(0, healthyNode, healthyNode, emptyNode, emptyNode)
		s.volumes[0].Observed, s.nodes[2].Observed = Suspect, Suspect
		p := s.Plan(s.subject, opts)
		require.Same(t, &s.nodes[1], p.Source)
		require.Equal(t, []*Volume{&s.volumes[3]}, p.Targets)

		s.volumes[1].Observed, s.volumes[3].Observed = Down, Down
		p = s.Plan(s.subject, opts)
		require.Same(t, &s.nodes[0], p.Source)
		require.Equal(t, []*Volume{&s.volumes[2]}, p.Targets)
	}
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

// The previous leader may have told the only other DataNode of a second rack to delete its replica.
func TestDeletionWaitsForTheReplicaOnTheSecondRack(t *testing.T) {
	s := newReplicatedStripe(2)
	s.setNodes(0, healthyNode, healthyNode, healthyNode, nodeCase{"normal", "excess"})
	other, excess := s.subject.Replicas[2], s.subject.Replicas[3]
	other.Node.Rack, excess.Node.Rack = "/b", "/c"
	s.Analyze()
	require.Equal(t, Safe, s.CheckDeletion(s.subject, excess))
	other.Node.Unsettled = true
	require.Equal(t, Unconfirmed, s.CheckDeletion(s.subject, excess))
}

func TestExcessReplicaIsDeletedOnlyIfTheOthersSuffice(t *testing.T) {
	unverify := func(r *Replica) { r.Verified = false }
	for name, c := range map[string]struct {
		change func(excess, other *Replica)
		want   DeletionSafety
	}{
		"same DataNode":    {func(e, o *Replica) { o.Node = e.Node }, Unsafe},
		"last on its rack": {func(e, _ *Replica) { e.Node.Rack = "/b" }, Unsafe},
		"last on its rack, which it is leaving": {func(e, _ *Replica) {
			e.Node.Rack, e.Node.Admin = "/b", dfs.AdminDecommissioning
		}, Unsafe},
		"two racks remain":  {func(e, o *Replica) { e.Node.Rack, o.Node.Rack = "/b", "/c" }, Safe},
		"pending":           {func(_, o *Replica) { o.State = Pending }, Unsafe},
		"awaited":           {func(_, o *Replica) { o.State = Awaited }, Unsafe},
		"offline":           {func(_, o *Replica) { o.State = Offline }, Unsafe},
		"one unsettled":     {func(_, o *Replica) { o.Node.Unsettled = true }, Unconfirmed},
		"one unverified":    {func(_, o *Replica) { unverify(o) }, Unverified},
		"itself unverified": {func(e, _ *Replica) { unverify(e) }, Safe},
		"one heartbeat old": {func(_, o *Replica) {
			o.Node.RegisteredAt = o.Node.LastHeartbeat.Add(1 - 2*time.Second)
		}, Unconfirmed},
		"barely stale": {func(_, o *Replica) {
			o.Node.LastHeartbeat = o.Node.LastHeartbeat.Add(-time.Minute - 1)
		}, Unconfirmed},
	} {
		for other := range 2 {
			s := newReplicatedStripe(2)
			s.setNodes(0, healthyNode, healthyNode, nodeCase{"normal", "excess"})
			replicas := s.subject.Replicas
			c.change(&replicas[2], &replicas[other])
			s.Analyze()
			require.Equal(t, c.want, s.CheckDeletion(s.subject, replicas[2]), name)
			require.Equal(t, c.want == Unsafe, s.Plan(s.subject, Options{}).Restore != nil, name)
		}
	}
}

func TestMovedReplicaAwaitsOnlyTheDigestOfItsCopy(t *testing.T) {
	s := newParityStripe(1)
	s.setNodes(2, emptyNode, emptyNode, healthyNode, nodeCase{"normal", "excess"})
	copied, moved := &s.subject.Replicas[0], s.subject.Replicas[1]
	copied.Verified, moved.Moved = false, true
	require.Equal(t, Safe, s.CheckDeletion(s.subject, moved))
	copied.DigestUnverified = true
	require.Equal(t, Unverified, s.CheckDeletion(s.subject, moved))
}

// A delete command names a generation stamp, but no volume.
func TestCorruptReplicaIsKeptBesideAHealthyOneOfItsGenStamp(t *testing.T) {
	for genStamp, want := range map[dfs.GenStamp]DeletionSafety{4: Safe, 5: Unsafe} {
		s := newReplicatedStripe(1)
		s.setNodes(0, healthyNode, nodeCase{"normal", "corrupt"})
		r := &s.subject.Replicas[1]
		s.subject.GenStamp, r.GenStamp, r.Node = 5, genStamp, &s.nodes[0]
		require.Equal(t, want, s.CheckDeletion(s.subject, *r))
		require.Equal(t, want == Safe, s.Plan(s.subject, Options{}).Delete != nil)
	}
}

// A stale replica may be the only intact copy of its bytes.
func TestStaleReplicaIsKeptUntilALiveOneIsVerified(t *testing.T) {
	type other struct {
		state               State
		verified, canVerify bool
	}
	verified, unverified, unverifiable := other{Live, true, true}, other{Live, false, true}, other{Live, false, false}
	for _, c := range []struct {
		doomed string
		others [2]other
		want   DeletionSafety
	}{
		{"outdated", [2]other{unverified, verified}, Safe},
		{"outdated", [2]other{unverified, unverifiable}, Unverified},
		{"outdated", [2]other{unverified, {Excess, true, true}}, Unverified},
		{"outdated", [2]other{unverifiable, {Excess, false, true}}, Safe},
		{"corrupt", [2]other{unverified, unverified}, Unverified},
		{"corrupt", [2]other{unverified, verified}, Safe},
	} {
		s := newReplicatedStripe(2)
		s.setNodes(0, healthyNode, healthyNode, nodeCase{"normal", c.doomed})
		for i, o := range c.others {
			r := &s.subject.Replicas[i]
			r.State, r.Verified, r.Node.IsHadoop = o.state, o.verified, !o.canVerify
		}
		s.Analyze()
		require.Equal(t, c.want, s.CheckDeletion(s.subject, s.subject.Replicas[2]), "%+v", c)
	}
}

func TestCorruptReplicaOfUnrecoverableStripeNeedsAHealthyCopy(t *testing.T) {
	for other, want := range map[nodeCase]DeletionSafety{healthyNode: Safe, {"stale", "healthy"}: Unconfirmed, emptyNode: Unsafe} {
		s := newECStripe(2, 1)
		s.setNodes(0, nodeCase{"normal", "corrupt"}, other)
		require.Equal(t, want, s.CheckDeletion(s.subject, s.subject.Replicas[0]), other)
	}
}

func TestLeastValuableExcessReplicaIsDeleted(t *testing.T) {
	flaws := []func(*Block, *Replica){ // each outweighs all that follow
		func(_ *Block, r *Replica) { r.Report.Type = dfs.StorageArchive },
		func(b *Block, r *Replica) { b.DeleteHint = r.Node },
		func(_ *Block, r *Replica) { r.Observed = Down },
		func(_ *Block, r *Replica) { r.Verified, r.Node.IsHadoop = false, true },
		func(_ *Block, r *Replica) { r.Report.Capacity = 10 },
	}
	for i, flaw := range flaws {
		for worst := range 3 {
			s := newReplicatedStripe(2)
			s.setNodes(0, healthyNode, healthyNode, healthyNode)
			b := s.subject
			flaw(b, &b.Replicas[worst])
			for _, lesser := range flaws[i+1:] {
				lesser(b, &b.Replicas[(worst+1)%3])
			}
			require.Equal(t, []*Volume{&s.volumes[worst]}, s.Plan(b, Options{}).Delete, "flaw %d", i)

			s.volumes[(worst+2)%3].FullyReported = false
			require.Empty(t, s.Plan(b, Options{}).Delete, "the count may be wrong")
		}
	}
}

func TestExcessReplicasAreDeletedFromDifferentRacks(t *testing.T) {
	s := newReplicatedStripe(2)
	s.placeOnRacks("aabb", []int{0, 1, 2, 3})
	for i, capacity := range []int64{4, 5, 2, 3} { // the larger a volume, the fuller it is
		s.volumes[i].Report.Capacity = capacity
	}
	require.Equal(t, []*Volume{&s.volumes[1], &s.volumes[3]}, s.Plan(s.subject, Options{}).Delete)
}

func TestUnusableReplicaIsKeptUntilItIsReplaced(t *testing.T) {
	for replica, need := range map[string]int{"corrupt": 3, "outdated": 2} {
		s := newReplicatedStripe(3)
		s.Cluster.MinReplication = 2
		nodes := []nodeCase{{"normal", replica}, healthyNode, healthyNode, healthyNode}
		for live := range nodes {
			s.setNodes(0, nodes[:live+1]...)
			pending := Replica{Volume: &Volume{Node: new(Node)}, State: Pending}
			s.subject.Replicas = append(s.subject.Replicas, pending)
			s.Analyze()
			require.Equal(t, live >= need, s.Plan(s.subject, Options{}).Delete != nil, replica)
			require.Empty(t, s.Plan(s.subject, Options{NoDeletion: true}).Delete)
		}
	}
}

func TestOnlyLiveReplicasAreConfirmed(t *testing.T) {
	s := newReplicatedStripe(1)
	for _, c := range allNodeAndReplicaStates(nodeConditions[:3], replicaCases) {
		s.setNodes(0, c)
		require.Equal(t, c == healthyNode, s.Cluster.CountConfirmedReplicas(s.subject) == 1, c)
	}
}

func TestMaintenanceLeavesEnoughLiveReplicas(t *testing.T) {
	away := nodeCase{"maintenance", "healthy"}
	s := newReplicatedStripe(3)
	s.setNodes(0, healthyNode, away, away)
	for minimum, want := range []int{1, 1, 2, 3, 3} {
		s.Cluster.MaintenanceMin = minimum
		require.Equal(t, want, s.expectedLiveReplicas(s.subject))
	}
	s = newECStripe(2, 1)
	for want, peer := range []nodeCase{emptyNode, {"maintenance", "none"}} {
		s.setNodes(2, emptyNode, peer, away)
		require.Equal(t, want, s.expectedLiveReplicas(s.subject))
	}
}

func TestRepairPriorityFollowsTheRemainingRedundancy(t *testing.T) {
	s := newReplicatedStripe(9)
	nodes := []nodeCase{{"normal", "corrupt"}, healthyNode, healthyNode, healthyNode}
	for live, want := range []int{
		PriorityMissing, PriorityHighest, PriorityVeryLowRedundancy, PriorityLowRedundancy,
	} {
		s.setNodes(0, nodes[:live+1]...)
		require.Equal(t, want, s.Plan(s.subject, Options{}).Priority)
	}
	s = newECStripe(2, 2)
	for peers, want := range map[int]int{2: PriorityHighest, 3: PriorityLowRedundancy} {
		s.setNodes(peers, emptyNode, emptyNode, emptyNode)
		require.Equal(t, want, s.Plan(s.subject, Options{}).Priority)
	}
}

func TestCorruptReplicaMakesRoomOnlyIfDeletionsAreAllowed(t *testing.T) {
	s := newReplicatedStripe(2)
	s.setNodes(0, healthyNode, nodeCase{"normal", "corrupt"})
	require.Len(t, s.Plan(s.subject, Options{Repair: true}).Delete, 1)
	require.Empty(t, s.Plan(s.subject, Options{Repair: true, NoDeletion: true}).Delete)
}

func TestReconstructionReadsOnlyHealthyReplicas(t *testing.T) {
	s := newECStripe(2, 1)
	for replica, want := range map[string]int{"excess": 2, "corrupt": 1, "deleting": 1} {
		s.setNodes(0, healthyNode, nodeCase{"normal", replica})
		sources := s.ReconstructCommand(&s.Blocks[0]).Sources
		require.Len(t, sources, 1)
		require.Len(t, sources[0].Targets, want, replica)
	}
}

// placeOnRacks rebuilds the cluster with one DataNode per letter of racks, which names its rack.
// holders lists, for each block, the indexes of the DataNodes with a live replica.
func (s *testStripe) placeOnRacks(racks string, holders ...[]int) {
	s.setNodes(0, slices.Repeat([]nodeCase{emptyNode}, len(racks))...)
	for i, rack := range racks {
		s.nodes[i].Rack = "/" + string(rack)
	}
	for i, nodes := range holders {
		for _, n := range nodes {
			r := Replica{Volume: &s.volumes[n], State: Live, Verified: true}
			s.Blocks[i].Replicas = append(s.Blocks[i].Replicas, r)
		}
	}
	s.Cluster.RecountNodes()
	s.Analyze()
}

func TestSpareReplicaIsKeptUntilTheGroupSpansEnoughRacks(t *testing.T) {
	for _, s := range []*testStripe{newParityStripe(2), newECStripe(2, 1)} {
		b := &s.Blocks[2]
		s.placeOnRacks("abbc", []int{0}, []int{1}, []int{0, 2})
		require.Empty(t, s.FindCriticalRack())
		p := s.Plan(b, Options{Repair: true})
		require.Empty(t, p.Delete)
		require.Equal(t, []*Volume{&s.volumes[3]}, p.Targets)

		s.placeOnRacks("abbc", []int{0}, []int{1, 0}, []int{0, 2, 3})
		require.ElementsMatch(t, []*Volume{&s.volumes[0], &s.volumes[2]}, s.Plan(b, Options{}).Delete)

		// With too few racks, the replica would have to be kept forever.
		s.placeOnRacks("abb", []int{0}, []int{1}, []int{0, 2})
		require.Equal(t, []*Volume{&s.volumes[0]}, s.Plan(b, Options{}).Delete)
		s.placeOnRacks("abb", []int{0}, []int{1}, []int{2})
		require.Equal(t, "/b", s.FindCriticalRack())
	}
}

func TestOnlyALiveReplicaCanBeExcess(t *testing.T) {
	s := newReplicatedStripe(1)
	s.setNodes(0, nodeCase{"decommissioning", "healthy"}, healthyNode, healthyNode)
	s.subject.DeleteHint = &s.nodes[0]
	require.Equal(t, []*Volume{&s.volumes[1]}, s.Plan(s.subject, Options{}).Delete)
}

func TestRepairWaitsForItsTurnAndForRestoredReplicas(t *testing.T) {
	for other, opts := range map[nodeCase]Options{emptyNode: {}, {"normal", "excess"}: {Repair: true}} {
		s := newReplicatedStripe(2)
		s.setNodes(0, healthyNode, other, emptyNode)
		p := s.Plan(s.subject, opts)
		require.Equal(t, WaitQueued, p.Wait)
		require.Empty(t, p.Targets)
	}
}
