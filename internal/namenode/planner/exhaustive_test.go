package planner

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// nodeCase describes a DataNode's condition and the state of its replica of the block under test.
type nodeCase struct {
	condition string // the DataNode's condition, such as "normal", "stale" or "full"
	replica   string // the replica's state, such as "none", "healthy" or "corrupt"
}

var (
	nodeConditions = []string{"normal", "stale", "decommissioning", "other rack", "full", "maintenance"}
	replicaCases   = []string{"none", "healthy", "corrupt", "excess", "outdated", "deleting"}
)

func allNodeAndReplicaStates(conditions, replicas []string) (cases []nodeCase) {
	for _, condition := range conditions {
		for _, replica := range replicas {
			cases = append(cases, nodeCase{condition, replica})
		}
	}
	return cases
}

// forEachNodeCombination calls fn for every way to extend prefix by up to size elements of cases.
// Elements may repeat, and their order does not matter.
func forEachNodeCombination(prefix, cases []nodeCase, size int, fn func([]nodeCase)) {
	fn(prefix)
	for i := 0; size > 0 && i < len(cases); i++ {
		forEachNodeCombination(append(prefix, cases[i]), cases[i:], size-1, fn)
	}
}

// testStripe is a stripe on DataNodes that have one volume each.
type testStripe struct {
	Stripe
	cases   []nodeCase
	subject *Block // the block under test
	nodes   [5]Node
	volumes [5]Volume
}

func newTestStripe(s Stripe, subject int) *testStripe {
	s.Cluster = &Cluster{Now: time.Unix(1e9, 0), Settings: Settings{
		Heartbeat: time.Second, Stale: time.Minute, MinReplication: 1, MaintenanceMin: 1,
		MaxStreams: 2, MaxStreamsHard: 4,
	}}
	return &testStripe{Stripe: s, subject: &s.Blocks[subject]}
}

func newReplicatedStripe(replication int) *testStripe {
	return newTestStripe(Stripe{Blocks: []Block{{Replication: replication}}}, 0)
}

func newParityStripe(subject int) *testStripe {
	blocks := []Block{{Replication: 1, Kind: protocol.BlockOfParity}, {Replication: 1}, {Replication: 1}}
	return newTestStripe(Stripe{Parity: &protocol.ParityGroup{}, Blocks: blocks}, subject)
}

func newECStripe(data, parity int) *testStripe {
	ec := &protocol.Stripe{Policy: dfs.ECPolicy{Data: data, Parity: parity}}
	return newTestStripe(Stripe{EC: ec, Blocks: slices.Repeat([]Block{{Replication: 1}}, data+parity)}, 1)
}

// setNodes rebuilds the cluster with one DataNode per element of cases. peers is how many of them,
// counted from the first, also hold a healthy replica of another block of the stripe.
func (s *testStripe) setNodes(peers int, cases ...nodeCase) {
	s.cases = cases
	c := s.Cluster
	c.Nodes = c.Nodes[:0]
	for i := range s.Blocks {
		s.Blocks[i].Replicas = s.Blocks[i].Replicas[:0]
	}
	for i, nc := range cases {
		n, v := &s.nodes[i], &s.volumes[i]
		*n = Node{Alive: true, LastHeartbeat: c.Now, Volumes: append(n.Volumes[:0], v)}
		*v = Volume{Node: n, FullyReported: true, Report: dfs.StorageReport{Type: dfs.StorageDisk, Remaining: 1}}
		c.Nodes = append(c.Nodes, n)
		r := Replica{Volume: v, State: Live, Verified: true}
		switch nc.condition {
		case "stale":
			n.LastHeartbeat = c.Now.Add(-time.Hour)
		case "other rack":
			n.Rack = "/other"
		case "full":
			v.Report.Remaining = 0
		case "decommissioning":
			n.Admin, r.State = dfs.AdminDecommissioning, Decommissioning
		case "maintenance":
			n.Admin, r.State = dfs.AdminInMaintenance, Maintenance
		}
		if i < peers {
			peer := s.FindBlock(func(b *Block) bool { return b != s.subject && len(b.Replicas) == 0 })
			peer.Replicas = append(peer.Replicas, r)
		}
		switch nc.replica {
		case "none":
			continue
		case "corrupt", "outdated":
			r.State, r.Stale = Corrupt, nc.replica == "outdated"
		case "excess":
			r.State = Excess
		case "deleting":
			r.State = Deleting
		}
		s.subject.Replicas = append(s.subject.Replicas, r)
	}
	c.RecountNodes()
	s.Analyze()
}

// The following methods compute the expected results independently of the planner. They use only
// the replicas, and not the fields that Stripe.Analyze sets.

// canReadBlockUnderTest reports whether the block under test can be read or reconstructed using
// only the healthy replicas that the given predicate accepts.
func (s *testStripe) canReadBlockUnderTest(counts func(Replica) bool) bool {
	isLost := func(b *Block) bool {
		return !slices.ContainsFunc(b.Replicas, func(r Replica) bool { return r.State <= Excess && counts(r) })
	}
	return !isLost(s.subject) || s.CountBlocks(isLost) <= s.Tolerance()
}

// countReplicasOnUnsharedNodes counts the live replicas of the block under test that the given
// predicate accepts and whose DataNode holds no other block of the stripe.
func (s *testStripe) countReplicasOnUnsharedNodes(counts func(Replica) bool) (n int) {
	for _, r := range s.subject.Replicas {
		if r.State == Live && counts(r) && !s.nodeHoldsOtherStripeBlock(r.Node) {
			n++
		}
	}
	return n
}

func (s *testStripe) nodeHoldsOtherStripeBlock(n *Node) bool {
	return s.FindBlock(func(b *Block) bool { return b != s.subject && b.HasReplicaOn(n) }) != nil
}

// countLostBlocks counts the blocks that have no healthy replica.
func (s *testStripe) countLostBlocks() int {
	return s.CountBlocks(func(b *Block) bool {
		return !slices.ContainsFunc(b.Replicas, func(r Replica) bool { return r.State <= Excess })
	})
}

// mayNeedSecondReplica reports whether the stripe has lost too much, or is a block group that is on
// no more DataNodes than a read needs.
func (s *testStripe) mayNeedSecondReplica() bool {
	nodes := map[*Node]bool{}
	for _, b := range s.Blocks {
		for _, r := range b.Replicas {
			if r.State == Live {
				nodes[r.Node] = true
			}
		}
	}
	return s.countLostBlocks() > s.Tolerance() || s.EC != nil && len(nodes) <= s.EC.Policy.Data
}

func matchAnyReplica(Replica) bool { return true }

// findUnsafeAction checks p, and every deletion that the planner considers safe, for an action that
// is invalid or endangers the block under test. It returns a description of the first one, or "".
func (s *testStripe) findUnsafeAction(p Plan) string {
	b := s.subject
	isFresh := func(r Replica) bool { return r.Node.LastHeartbeat.Equal(s.Cluster.Now) }
	isKept := func(r Replica) bool { return !slices.Contains(p.Delete, r.Volume) }
	for _, r := range b.Replicas {
		maySend := s.CheckDeletion(b, r) == Safe
		isOtherAndFresh := func(o Replica) bool { return o.Node != r.Node && isFresh(o) }
		switch {
		case r.State == Corrupt && !isKept(r) && !s.canReadBlockUnderTest(matchAnyReplica):
			return "the plan deletes a corrupt replica of an unreadable block"
		case r.State == Corrupt && maySend && !s.canReadBlockUnderTest(isFresh):
			return "the deletion of a corrupt replica relies on a stale DataNode"
		case r.State == Corrupt:
		case !isKept(r) && s.countReplicasOnUnsharedNodes(isKept) < b.Replication:
			return "the plan deletes a replica that is needed"
		case maySend && s.countReplicasOnUnsharedNodes(isOtherAndFresh) < b.Replication:
			return "a replica that is needed may be deleted"
		case maySend && s.FindBlock(func(o *Block) bool { return !slices.ContainsFunc(o.Replicas, isFresh) }) != nil:
			return "a healthy replica of a degraded stripe may be deleted"
		}
	}
	for i, v := range p.Targets {
		has := s.cases[slices.Index(s.Cluster.Nodes, v.Node)].replica
		switch {
		case v.Node.Admin != dfs.AdminNormal, v.Report.Remaining == 0, slices.Index(p.Targets, v) != i:
			return "a target is out of service, full or listed twice"
		case has != "none" && (has != "corrupt" || p.Source != nil):
			return "a target has a replica that it cannot replace"
		case s.nodeHoldsOtherStripeBlock(v.Node) && !p.ShrinkGroup && (p.Source == nil || !s.mayNeedSecondReplica()):
			return "a target has another block of the stripe"
		case p.Source == nil && !s.canReadBlockUnderTest(matchAnyReplica):
			return "too few blocks remain for the reconstruction"
		case p.Source != nil && !b.IsReadableFrom(func(at *Volume) bool { return at.Node == p.Source }):
			return "the source has no healthy replica"
		}
	}
	return ""
}

// isRepairPossible reports whether the block under test needs another replica or a second rack, and
// the cluster could provide it.
func (s *testStripe) isRepairPossible() bool {
	if s.Tolerance() > 0 && s.countLostBlocks() > s.Tolerance() {
		return s.isCopyOfSurvivorPossible()
	}
	want := s.subject.Replication
	for _, r := range s.subject.Replicas {
		if r.State == Maintenance && (want > 1 || s.EC != nil) {
			want--
		}
	}
	lacksReplica := s.countReplicasOnUnsharedNodes(matchAnyReplica) < want
	for i, n := range s.Cluster.Nodes {
		isSpare := n.Admin == dfs.AdminNormal && s.cases[i].condition != "full" && s.cases[i].replica != "healthy" && !s.nodeHoldsOtherStripeBlock(n)
		onRack := s.countReplicasOnUnsharedNodes(func(r Replica) bool { return r.Node.Rack == n.Rack })
		if isSpare && (lacksReplica || want > 1 && onRack == 0) {
			return s.canReadBlockUnderTest(matchAnyReplica)
		}
	}
	// Without a spare DataNode, a parity group can still be repaired by removing blocks from it.
	return s.Parity != nil && lacksReplica && s.canReadBlockUnderTest(matchAnyReplica)
}

// isCopyOfSurvivorPossible is isRepairPossible for a stripe that has lost more than it tolerates.
func (s *testStripe) isCopyOfSurvivorPossible() bool {
	copies, hasRoom := 0, false
	for _, c := range s.cases {
		inService := c.condition != "decommissioning" && c.condition != "maintenance"
		if c.replica == "healthy" && c.condition != "decommissioning" {
			copies++
		}
		hasRoom = hasRoom || inService && c.condition != "full" && c.replica != "healthy"
	}
	return copies < 2 && hasRoom && s.canReadBlockUnderTest(matchAnyReplica)
}

// planAdvancesRepair reports whether a plan starts to repair the block, or waits for a replica
// deletion that will free a DataNode for the repair.
func (s *testStripe) planAdvancesRepair(p Plan) bool {
	isDeleting := func(c nodeCase) bool { return c.replica == "deleting" }
	return len(p.Targets) > 0 || len(p.Restore) > 0 || p.ShrinkGroup ||
		p.Wait == WaitDeletion && (len(p.Delete) > 0 || slices.ContainsFunc(s.cases, isDeleting))
}

// findRepairPlanError plans the repair of the block under test. It returns a description of the
// problem if the plan is unsafe or misses a possible repair, and otherwise "".
func (s *testStripe) findRepairPlanError(seed uint64) string {
	opts := Options{Repair: true, Seed: seed}
	p := s.Plan(s.subject, opts)
	if problem := s.findUnsafeAction(p); problem != "" {
		return fmt.Sprintf("%s: %+v", problem, p)
	}
	if p.Priority != PriorityNone && p.Wait == NotWaiting {
		return "the block needs repair, but has no wait reason"
	}
	isLastCopy := s.countLostBlocks() > s.Tolerance() && s.subject.CountReadable() == 1
	if isLastCopy && s.Tolerance() > 0 && p.Priority != PriorityHighest {
		return "the last replica of a block of an unrecoverable stripe lacks the highest priority"
	}
	if s.planAdvancesRepair(p) || !s.isRepairPossible() {
		return ""
	}
	// If two blocks of the stripe share a DataNode, a plan that moves either of them is acceptable.
	if s.subject.Home != nil && s.FindBlock(func(b *Block) bool { return s.planAdvancesRepair(s.Plan(b, opts)) }) != nil {
		return ""
	}
	return fmt.Sprintf("a repair is possible, but the plan is %+v", p)
}

// TestAllStatesOfABlock plans a block's repair for every combination of DataNode and replica states
// on up to four DataNodes, or five if long tests are enabled. No plan may reduce readability or
// redundancy, or miss a possible repair.
func TestAllStatesOfABlock(t *testing.T) {
	nodes := 4
	if long.Enabled() {
		nodes = 5
	}
	cases := allNodeAndReplicaStates(nodeConditions, replicaCases)
	peerCases := allNodeAndReplicaStates(nodeConditions[:3], replicaCases[:4])
	for name, s := range map[string]*testStripe{
		"1 replica":     newReplicatedStripe(1),
		"2 replicas":    newReplicatedStripe(2),
		"3 replicas":    newReplicatedStripe(3),
		"RAID-5 parity": newParityStripe(0),
		"RAID-5 data":   newParityStripe(1),
		"EC 2+1":        newECStripe(2, 1),
		"EC 2+2":        newECStripe(2, 2),
	} {
		t.Run(name, func(t *testing.T) {
			var states uint64
			others := len(s.Blocks) - 1
			// The outer loop picks the DataNodes that hold the stripe's other blocks; a block that
			// gets none is lost. The inner loop adds the remaining DataNodes.
			forEachNodeCombination(nil, peerCases, others, func(peers []nodeCase) {
				forEachNodeCombination(peers, cases, nodes-others, func(all []nodeCase) {
					states++
					s.setNodes(len(peers), all...)
					if problem := s.findRepairPlanError(states); problem != "" {
						require.FailNow(t, problem, "%d DataNodes with other blocks, of %v", len(peers), all)
					}
				})
			})
			t.Logf("%d states", states)
		})
	}
}

// executePlans executes the plans of all blocks, one at a time, until none has an action. It reports
// whether that state is reached.
func (s *testStripe) executePlans() bool {
	idle := 0
	for seed := 0; seed < 100 && idle < len(s.Blocks); seed++ {
		b := &s.Blocks[seed%len(s.Blocks)]
		p := s.Plan(b, Options{Repair: true, Seed: uint64(seed)})
		idle++
		if len(p.Targets)+len(p.Delete) > 0 {
			idle = 0
		}
		b.Replicas = slices.DeleteFunc(b.Replicas, func(r Replica) bool { return slices.Contains(p.Delete, r.Volume) })
		for _, v := range p.Targets {
			b.Replicas = append(b.Replicas, Replica{Volume: v, State: Live, Verified: true})
		}
		for i := 1; p.ShrinkGroup && i < len(s.Blocks); i++ {
			if other := &s.Blocks[i]; !other.Leaving && (other == b || b.Kind == protocol.BlockOfParity) {
				other.Leaving, other.Replication, idle = true, 2, 0
			}
		}
		if idle == 0 {
			s.Analyze()
		}
	}
	return idle == len(s.Blocks)
}

// listReadableBlocks returns the indexes of the blocks that can be read or reconstructed without the
// given DataNode, which may be nil.
func (s *testStripe) listReadableBlocks(without *Node) (indexes []int) {
	isReadable := func(b *Block) bool { return b.IsReadableFrom(func(v *Volume) bool { return v.Node != without }) }
	isRecoverable := len(s.Blocks)-s.CountBlocks(isReadable) <= s.Tolerance()
	for i := range s.Blocks {
		if isRecoverable || isReadable(&s.Blocks[i]) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// findRepairOutcomeError executes all repairs, and returns a description of what is still wrong, or
// "". spacious is the number of DataNodes that have free space.
func (s *testStripe) findRepairOutcomeError(spacious int) string {
	readable := s.listReadableBlocks(nil)
	if !s.executePlans() {
		return "the repairs never end"
	}
	if !slices.Equal(readable, s.listReadableBlocks(nil)) {
		return "a block was lost"
	}
	for _, n := range s.Cluster.Nodes {
		if spacious > 1 && !slices.Equal(readable, s.listReadableBlocks(n)) {
			return "a block depends on one DataNode"
		}
	}
	isOff := func(b *Block) bool { return len(b.Replicas) != b.Replication }
	if spacious >= max(2, len(s.Blocks)) && len(readable) == len(s.Blocks) && s.FindBlock(isOff) != nil {
		return "a block has too few or too many replicas"
	}
	return ""
}

// forEachPlacement calls fn for every way to give each further block a subset of the DataNodes.
func forEachPlacement(holders [][]int, blocks, nodes int, fn func([][]int)) {
	if len(holders) == blocks {
		fn(holders)
		return
	}
	for set := range 1 << nodes {
		var subset []int
		for n := range nodes {
			if set>>n&1 != 0 {
				subset = append(subset, n)
			}
		}
		forEachPlacement(append(holders, subset), blocks, nodes, fn)
	}
}

// TestEveryReadableBlockRegainsRedundancy starts from every placement of a stripe on a few DataNodes,
// which covers whatever faults and returning DataNodes leave behind. Once the repairs have ended,
// every block that could be read survives the loss of any DataNode, if two of them have free space.
// With a DataNode for each block, a recoverable stripe also has no extra replica.
func TestEveryReadableBlockRegainsRedundancy(t *testing.T) {
	clusters := []string{"a", "aa", "ab", "aaa", "aab"} // the racks of the DataNodes
	if long.Enabled() {
		clusters = append(clusters, "abc", "aabc")
	}
	for name, newStripe := range map[string]func() *testStripe{
		"2 replicas": func() *testStripe { return newReplicatedStripe(2) },
		"RAID-5":     func() *testStripe { return newParityStripe(0) },
		"EC 1+2":     func() *testStripe { return newECStripe(1, 2) },
		"EC 2+1":     func() *testStripe { return newECStripe(2, 1) },
		"EC 2+2":     func() *testStripe { return newECStripe(2, 2) },
	} {
		for _, racks := range clusters {
			forEachPlacement(nil, len(newStripe().Blocks), len(racks), func(holders [][]int) {
				for full := range 2 {
					s := newStripe()
					s.placeOnRacks(racks, holders...)
					s.volumes[0].Report.Remaining -= int64(full)
					s.Analyze()
					if problem := s.findRepairOutcomeError(len(racks) - full); problem != "" {
						require.FailNow(t, problem, "%s on the DataNodes %v in racks %s, %d full", name, holders, racks, full)
					}
				}
			})
		}
	}
}
