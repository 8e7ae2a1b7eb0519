package tasks

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/internal/lab/redundancy/result"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/simulate"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newSimulatedClusterConfig returns a Config for a simulated cluster whose links are so slow that
// they dominate all timing. It must be called in a synctest bubble.
func newSimulatedClusterConfig(t *testing.T) Config {
	c, err := simulate.Start(t.Context(), simulate.Config{Datanodes: 3})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	host := c.Net.NewHost("10.0.1.1")
	s := Defaults()
	s.LinkRate = 4e5
	return Config{NameNodes: []string{c.NameNodes[0].IP + ":8020"}, User: simulate.User, Setup: s, Dial: host.Dial,
		Listen: func(ctx context.Context) (net.Listener, error) { return host.Listen(ctx, "10.0.1.1:0") }}
}

// TestProcessGroupsHandleFaultsAsExpected runs twelve blocks on five nodes, one of which
// coordinates in a hierarchical group. Times are virtual, in units of one block's transfer.
func TestProcessGroupsHandleFaultsAsExpected(t *testing.T) {
	const first, majority, hierarchical, elected, hybrid = result.FlatFirst, result.FlatMajority, result.Hierarchical, result.Elected, result.Hybrid
	want := []struct {
		fault        result.TaskFault
		group        result.ProcessGroupKind
		time         float64
		right, wrong int
	}{
		{result.Healthy, first, 12, 12, 0}, // every node processes every block
		{result.Healthy, majority, 12, 12, 0},
		{result.Healthy, hierarchical, 3, 12, 0}, // four workers share the work
		{result.Healthy, elected, 3, 12, 0},
		{result.Healthy, hybrid, 3, 12, 0},

		{result.Crash, first, 12, 12, 0}, // a crash costs no time if every node does the whole job
		{result.Crash, majority, 12, 12, 0},
		{result.Crash, hierarchical, 4, 12, 0}, // the crashed node's block is redone
		{result.Crash, elected, 4, 12, 0},
		{result.Crash, hybrid, 4, 12, 0},

		{result.Slow, first, 12, 12, 0},
		{result.Slow, majority, 12, 12, 0},
		{result.Slow, hierarchical, 10, 12, 0}, // the job waits for the one block given to the slow node
		{result.Slow, elected, 10, 12, 0},
		{result.Slow, hybrid, 4, 12, 0}, // speculative execution bypasses the slow node

		{result.ByzantineNode, first, 0, 0, 12}, // the Byzantine node's wrong result arrives first
		{result.ByzantineNode, majority, 12, 12, 0},
		{result.ByzantineNode, hierarchical, 1, 3, 9}, // the Byzantine node answers instantly, so it gets all remaining blocks
		{result.ByzantineNode, elected, 1, 3, 9},
		{result.ByzantineNode, hybrid, 1, 1, 11}, // the Byzantine node also wins the speculative tasks

		{result.ByzantineMajority, first, 0, 0, 12},
		{result.ByzantineMajority, majority, 0, 0, 12}, // a Byzantine majority outvotes the correct nodes
		{result.ByzantineMajority, hierarchical, 1, 1, 11},
		{result.ByzantineMajority, elected, 1, 1, 11},
		{result.ByzantineMajority, hybrid, 0, 0, 12},

		{result.CoordinatorCrash, hierarchical, 1.5, 0, 0}, // without an election, a coordinator crash loses all results
		{result.CoordinatorCrash, elected, 4.5, 12, 0},     // after the election, the remaining workers redo running tasks
		{result.CoordinatorCrash, hybrid, 1.5, 0, 0},
	}
	synctest.Test(t, func(t *testing.T) {
		r, err := Run(t.Context(), newSimulatedClusterConfig(t))
		require.NoError(t, err)
		require.Len(t, r.Jobs, len(want))
		for i, w := range want {
			j := r.Jobs[i]
			require.Equal(t, w.fault, j.Fault)
			require.Equal(t, w.group, j.Group)
			require.InDelta(
				t,
				w.time,
				j.Seconds/r.Setup.BlockTransferSeconds(),
				0.1+w.time/50,
				"%s, %s",
				w.group,
				w.fault,
			) // the tolerance allows for checksum bytes on the link
			require.Equal(t, [3]int{w.right, w.wrong, 12 - w.right - w.wrong}, [3]int{j.Right, j.Wrong, j.Missing}, "%s, %s", w.group, w.fault)
		}
		for group, work := range map[result.ProcessGroupKind]float64{first: 5, majority: 5, hierarchical: 1, elected: 1, hybrid: 1} {
			require.InDelta(t, work, r.FindJobResult(group, result.Healthy).Work, 0.1, group)
		}
		require.InDelta(t, 1+0.5/12, r.FindJobResult(hierarchical, result.Crash).Work, 0.03, "half a block is read for nothing")
	})
}

// A minority of two nodes out of five must not elect a coordinator, since the other three might
// elect a different one.
func TestMinorityCannotElectCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := newSimulatedClusterConfig(t)
		_, err := cfg.writeInputFiles(t.Context())
		require.NoError(t, err)
		j, err := newJob(t.Context(), &cfg, result.Elected, result.Healthy)
		require.NoError(t, err)
		defer j.close()
		for _, m := range j.machines[:3] {
			m.kill()
		}
		require.Empty(t, j.runWithCoordinator(t.Context()))
		require.Empty(t, j.attempts, "no node works for a coordinator without a majority")
	})
}

// TestStaleCoordinatorIsRejected checks that a node votes once per term and rejects requests from
// older terms.
func TestStaleCoordinatorIsRejected(t *testing.T) {
	m := &machine{}
	require.True(t, m.checkAndAdoptTerm(&message{Do: "vote", Term: 2}))
	require.False(t, m.checkAndAdoptTerm(&message{Do: "vote", Term: 2}), "a second candidate")
	require.True(t, m.checkAndAdoptTerm(&message{Do: "checksum", Term: 2}))
	require.False(t, m.checkAndAdoptTerm(&message{Do: "checksum", Term: 1}), "the old one")
	require.True(t, m.checkAndAdoptTerm(&message{Do: "checksum", Term: 3}), "others have elected this one")
}

func TestInvalidConfigIsRejected(t *testing.T) {
	cfg := Config{Setup: Defaults(), Groups: []result.ProcessGroupKind{"round"}, Faults: []result.TaskFault{"flood"}}
	cfg.Setup.Nodes = 2
	cfg.Setup.Blocks = 2
	cfg.Setup.BlockBytes = 1000
	_, err := Run(t.Context(), cfg)
	for _, want := range []string{"a group of 2 nodes: want 3 to 50", "2 blocks for 2 nodes: want 3 to 10000", "a block of 1000 bytes", `unknown group "round"`, `unknown fault "flood"`} {
		require.ErrorContains(t, err, want)
	}
	cfg = Config{Setup: Defaults(), Groups: []result.ProcessGroupKind{result.FlatFirst}, Faults: []result.TaskFault{result.CoordinatorCrash}}
	require.ErrorContains(t, cfg.Validate(), "a flat group has no coordinator that could crash")
}
