package redundancy_test

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/internal/lab/redundancy"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/test/deterministic"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/simnet"
	"redoubt/vfs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// runOnVirtualTime calls test with a smallBenchmarkConfig on a simulated network. The benchmark
// scales the servers' delays down to fractions of a second, which a busy machine exceeds in real
// time. Its disks sleep while the servers hold mutexes, so it needs the runtime overlay.
func runOnVirtualTime(t *testing.T, test func(*testing.T, redundancy.Config)) {
	deterministic.SkipUnlessEnabled(t)
	deterministic.Run(t, 1, func(t *testing.T) {
		c := smallBenchmarkConfig(t)
		host := simnet.NewNetwork(50*time.Microsecond, 1, nil).NewHost("127.0.0.1")
		c.Listen, c.Dial = host.Listen, host.Dial
		test(t, c)
	})
}

// smallBenchmarkConfig configures the full benchmark with little data and no rate limits.
func smallBenchmarkConfig(t *testing.T) redundancy.Config {
	s := redundancy.FullDefaults()
	s.DiskRate = 0
	s.DiskLatency = 0
	s.LinkRate = 0
	s.LinkLatency = 0
	s.DataBytes = 8 << 20
	s.FileBytes = 512 << 10
	s.BlockBytes = 256 << 10
	s.Clients, s.Repeat = 4, 1
	c := redundancy.Config{FS: vfs.NewMem(), Dir: t.TempDir(), Setup: s, DeadAfter: 2500 * time.Millisecond, SettleLimit: 30 * time.Second}
	for scheme := range wantOverhead { // a minicluster lists its nodes in a real file
		require.NoError(t, os.Mkdir(filepath.Join(c.Dir, string(scheme)), 0o700))
	}
	if os.Getenv("REDUNDANCY_LOG") != "" {
		c.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return c
}

// toleratedFaults lists the faults that each scheme must survive without data loss.
var toleratedFaults = map[result.Scheme][]result.Fault{
	result.None:         {result.SlowNode},
	result.Two:          {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.Rack},
	result.Three:        {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.TwoNodes, result.Rack},
	result.RAIDNode:     {result.SlowNode, result.Corruption, result.Disk},
	result.RAIDCluster:  {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.Rack},
	result.RAIDReplicas: {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.Rack},
	result.RAIDBoth:     {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.Rack},
	result.RS32:         {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.TwoNodes, result.Rack},
	result.RS63:         {result.SlowNode, result.Corruption, result.Disk, result.TwoDisks, result.Node, result.TwoNodes, result.Rack},
}

// wantOverhead is each scheme's expected ratio of stored bytes to user bytes.
var wantOverhead = map[result.Scheme]float64{
	result.None:         1,
	result.Two:          2,
	result.Three:        3,
	result.RAIDNode:     1.25,
	result.RAIDCluster:  1.25,
	result.RAIDBoth:     1.5625,
	result.RAIDReplicas: 2.5,
	result.RS32:         5. / 3,
	result.RS63:         1.5,
}

// wantReplicas is the expected number of replicas or internal blocks of a small file and of a log.
// Each append to a striped file adds a block group.
var wantReplicas = map[result.Scheme][2]float64{result.None: {1, 1}, result.Three: {3, 3}, result.RS32: {3, 12}, result.RS63: {4, 16}}

func TestSchemesSurviveToleratedFaults(t *testing.T) {
	for _, s := range slices.Sorted(maps.Keys(wantOverhead)) {
		t.Run(string(s), func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
				c.Schemes, c.Faults = []result.Scheme{s}, result.Faults()
				if s.Layout(c.Setup.Parity).Striped { // striped schemes need whole stripes
					c.Setup.DataBytes, c.Setup.FileBytes = 3<<20, 12*result.CellBytes
				}
				r, err := redundancy.Run(t.Context(), c)
				require.NoError(t, err)
				requireNoFilesLeft(t, c)
				checkSchemeResult(t, s, r)
			})
		})
	}
}

func requireNoFilesLeft(t *testing.T, c redundancy.Config) {
	left, err := c.FS.ReadDir(c.Dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func checkSchemeResult(t *testing.T, s result.Scheme, r *result.Run) {
	got := r.ResultForScheme(s)
	require.Empty(t, got.Err)
	require.Empty(t, r.FaultToleranceViolations())
	require.InDelta(t, wantOverhead[s], got.Space.Ratio, 0.2)
	require.GreaterOrEqual(t, got.MixedOverhead, 0.99*wantOverhead[s])
	if want, ok := wantReplicas[s]; ok {
		require.Equal(t, want, [2]float64{got.Small.Replicas, got.Logs.Replicas})
		require.Equal(t, [2]float64{want[0], want[0]}, [2]float64{got.Small.Ratio, got.Logs.Ratio})
	}
	if s == result.None {
		require.Less(t, got.Write.DiskWritePerByte, 2.0, "blocks must bypass the write-ahead log")
	}
	require.Positive(t, got.Write.Rate)
	require.Positive(t, got.Read.Rate)
	require.Equal(t, got.Array != nil, s == result.RAIDNode || s == result.RAIDBoth || s == result.RAIDReplicas)
	for _, f := range result.Faults() {
		x := got.ResultForFault(f)
		require.NotNil(t, x, f)
		require.Empty(t, x.Untested, f)
		require.NotEmpty(t, x.Victims, f)
		require.Positive(t, x.AtRisk, f)
		require.Zero(t, x.Survived.WrongBytes, f)
		require.True(t, x.Read.Measured, f)
		require.Equal(t, slices.Contains(toleratedFaults[s], f), got.Guaranteed.Survives(f), "%s: %s", f, got.Guaranteed)
		if slices.Contains(toleratedFaults[s], f) {
			require.Zero(t, x.Survived.LostBytes, f)
			require.True(t, x.Repair.Complete || f == result.SlowNode || f == result.TwoDisks || f == result.TwoNodes, "%s: %+v", f, x)
			require.Positive(t, x.Read.Rate, f)
		}
	}
	require.Equal(t, s != result.None, got.ResultForFault(result.Corruption).Repair.Complete)
	for _, f := range result.Faults() {
		if s == result.None && f != result.SlowNode {
			require.Positive(t, got.ResultForFault(f).Survived.LostBytes, "the fault has not hit: %s", f)
		}
	}
	slow := got.ResultForFault(result.SlowNode).Read
	require.Positive(t, slow.P50)
	require.True(t, slow.P50 <= slow.P90 && slow.P90 <= slow.P99 && slow.P99 <= slow.Max)
	if got.Write.Strain.CPU > 0 { // not every OS reports CPU time
		require.Positive(t, got.Write.CPUPerByte)
		require.Positive(t, got.Read.CPUPerByte)
	}
}

// In the short benchmark, each injected fault must lose exactly the predicted amount of data. The
// expected loss with two failed nodes must match the value from a formula.
func TestShortRunConfirmsCalculatedLoss(t *testing.T) {
	for scheme, want := range map[result.Scheme]struct{ loss, delta float64 }{
		result.RAIDNode: {2. / 12, 1e-9},
		// 1 of the 66 pairs of nodes holds both replicas of a block.
		result.Two:         {1. / 66, 1e-9},
		result.RAIDCluster: {2. / 12 * 4 / 11, 0.025}, // less if some parity groups are not full
		result.RS63:        {0, 0},
	} {
		t.Run(string(scheme), func(t *testing.T) {
			runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
				c.Setup.Full = false
				c.Setup.DataBytes += 3 * result.CellBytes // the last file does not fill a stripe
				c.Schemes = []result.Scheme{scheme}
				c.Faults = []result.Fault{result.Disk, result.TwoDisks, result.TwoNodes, result.FourNodes, result.Rack}
				r, err := redundancy.Run(t.Context(), c)
				require.NoError(t, err)
				got := r.ResultForScheme(scheme)
				require.Empty(t, got.Err)
				require.Empty(t, r.UntestedFaults())
				require.Empty(t, r.FaultToleranceViolations())
				require.InDelta(t, want.loss, got.ExpectedLoss.Nodes[1], want.delta)
				require.InDelta(t, 1, got.ExpectedLoss.Nodes[11], 1e-9, "all 12 nodes are lost")
				require.True(t, got.Rebuild.Needed && got.Rebuild.Complete, "%+v", got.Rebuild)
			})
		})
	}
}

// A block is rebuilt from the other members of its parity group, whichever fault has destroyed it.
// Clients reconstruct what they read in the same way, so their reads must not count as repair.
func TestRepairCostExcludesReadsOfClients(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
		c.Setup.DataBytes *= 2
		c.Schemes = []result.Scheme{result.RAIDCluster}
		c.Faults = []result.Fault{result.Node, result.Rack}
		r, err := redundancy.Run(t.Context(), c)
		require.NoError(t, err)

		for _, fault := range c.Faults {
			got := r.ResultForScheme(result.RAIDCluster).ResultForFault(fault)
			require.Positive(t, got.Repair.Rebuilt, fault)
			require.False(t, got.Rebuilding.Measured, fault)
			// The margin allows for a few blocks that are rebuilt or encoded a second time.
			require.Less(t, got.Repair.ReadPerByte, 1.5*float64(c.Setup.Parity), fault)
		}
	})
}

// The disk, nodes and rack chosen to fail must hold data in every round and for every seed, even
// though with so few blocks most disks are empty.
func TestFaultInjectionTargetsNodesWithData(t *testing.T) {
	for seed := range uint64(2) {
		runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
			c.Setup.Repeat, c.Setup.Seed = 3, seed
			c.Setup.DataBytes = 256 << 10
			c.Setup.FileBytes = 64 << 10
			c.Setup.BlockBytes = 64 << 10
			c.Schemes = []result.Scheme{result.None}
			c.Faults = []result.Fault{result.Disk, result.Node, result.TwoNodes, result.Rack}
			r, err := redundancy.Run(t.Context(), c)
			require.NoError(t, err)
			require.Len(t, r.Rounds, c.Setup.Repeat)

			victims := map[string]bool{}
			for _, round := range r.Rounds {
				require.Empty(t, round.Schemes[0].Err)
				for _, f := range round.Schemes[0].Faults {
					require.Empty(t, f.Untested, f.Fault)
					require.Positive(t, f.AtRisk, f.Fault)
					require.Positive(t, f.Survived.LostBytes, "%s of %v lost nothing without redundancy", f.Fault, f.Victims)
					victims[f.Victims[0]] = true
				}
			}
			require.Greater(t, len(victims), 3, "not always the same ones")
		})
	}
}

// A fault that affects no data is reported as untested. Here the only block is on a single node.
func TestFaultAffectingNoDataIsReportedUntested(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
		c.Setup.DataBytes = 64 << 10
		c.Setup.FileBytes = 64 << 10
		c.Setup.BlockBytes = 64 << 10
		c.Schemes, c.Faults = []result.Scheme{result.None}, []result.Fault{result.TwoNodes, result.Node}
		r, err := redundancy.Run(t.Context(), c)
		require.NoError(t, err)
		require.Equal(t, "no two nodes on different racks hold data of the run", r.ResultForScheme(result.None).ResultForFault(result.TwoNodes).Untested)
		require.Len(t, r.UntestedFaults(), 1)
		require.Equal(t, int64(64<<10), r.ResultForScheme(result.None).ResultForFault(result.Node).Survived.LostBytes)
	})
}

// A canceled run returns promptly and leaves no files behind.
func TestCanceledRunCleansUp(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T, c redundancy.Config) {
		ctx, cancel := context.WithCancel(t.Context())
		var left []time.Duration
		c.Progress = func(s redundancy.Step) {
			left = append(left, s.Left)
			if s.Doing == "reading" && s.Scheme == result.Three {
				cancel()
			}
		}
		c.Schemes = []result.Scheme{result.Two, result.Three}
		c.Faults = []result.Fault{result.Corruption}
		c.Setup.Repeat = 2
		r, err := redundancy.Run(ctx, c)
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, "interrupted in round 1 of 2, 3 replicas", r.Interrupted)
		require.Len(t, r.Schemes, 1, "what came to its end, and nothing else")
		require.Equal(t, result.Two, r.Schemes[0].Scheme)
		require.Empty(t, r.Schemes[0].Err)
		require.Positive(t, left[0], "a run has something left when it begins")
		requireNoFilesLeft(t, c)
	})
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for want, invalidate := range map[string]func(c *redundancy.Config){
		"FS and Dir must be set":          func(c *redundancy.Config) { c.Dir = "" },
		"0 DataNodes":                     func(c *redundancy.Config) { c.Setup.Datanodes = 0 },
		"raid5-cluster needs 5 DataNodes": func(c *redundancy.Config) { c.Setup.Datanodes, c.Setup.Racks = 4, 4 },
		"raid5-both needs 17 DataNodes":   func(c *redundancy.Config) { c.Setup.Parity = 16 },
		"rs-6-3 needs 9 DataNodes":        func(c *redundancy.Config) { c.Setup.Datanodes = 8 },
		"blocks of whole cells":           func(c *redundancy.Config) { c.Setup.BlockBytes += 512 },
		"13 racks":                        func(c *redundancy.Config) { c.Setup.Racks = 13 },
		"2 disks in a node":               func(c *redundancy.Config) { c.Setup.DisksPerNode = 2 },
		"k is 1":                          func(c *redundancy.Config) { c.Setup.Parity = 1 },
		"k is 17":                         func(c *redundancy.Config) { c.Setup.Parity = 17 },
		"the links' rate is -1":           func(c *redundancy.Config) { c.Setup.LinkRate = -1 },
		"the disks' latency is 11 s":      func(c *redundancy.Config) { c.Setup.DiskLatency = 11 },
		"a block of 1000 bytes":           func(c *redundancy.Config) { c.Setup.BlockBytes = 1000 },
		"files of 0 bytes":                func(c *redundancy.Config) { c.Setup.FileBytes = 0 },
		"bytes of data in files":          func(c *redundancy.Config) { c.Setup.FileBytes = 1 },
		`unknown scheme "raid6"`:          func(c *redundancy.Config) { c.Schemes = []result.Scheme{"raid6"} },
		`unknown fault "flood"`:           func(c *redundancy.Config) { c.Faults = []result.Fault{"flood"} },
		"fault disk is listed twice":      func(c *redundancy.Config) { c.Faults = []result.Fault{result.Disk, result.Disk} },
		"scheme none is listed twice":     func(c *redundancy.Config) { c.Schemes = []result.Scheme{result.None, result.None} },
		"0 repetitions":                   func(c *redundancy.Config) { c.Setup.Repeat = 0 },
		"DeadAfter is -1ns":               func(c *redundancy.Config) { c.DeadAfter = -1 },
		"201 clients: want at most 200":   func(c *redundancy.Config) { c.Setup.Clients = 201 },
	} {
		c := smallBenchmarkConfig(t)
		invalidate(&c)
		_, err := redundancy.Run(t.Context(), c)
		require.ErrorContains(t, err, want)
	}
}
