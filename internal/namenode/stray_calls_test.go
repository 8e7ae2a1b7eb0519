package namenode

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// appendTest is a cluster whose NameNode may restart or fail over between the steps of a test.
type appendTest struct {
	*testCluster
	replicas []protocol.Replica // what each DataNode holds of the only block
	endStep  func()
}

// runAppendTest runs test undisturbed, with a restart after each step, and with a failover after
// each of the first steps. A client has closed /f with block b of 100 bytes, and reopened it with
// call 10.
func runAppendTest(t *testing.T, test func(t *testing.T, r *appendTest, b dfs.Block)) {
	run := func(name string, isHA bool, interrupt func(r *appendTest, step int)) {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, cluster *testCluster) {
				if isHA {
					cluster.enableHA()
					for _, d := range cluster.nodes {
						d.sendBlockReport()
					}
				}

				r, step := &appendTest{testCluster: cluster}, 0
				r.endStep = func() {
					step++
					interrupt(r, step)
				}
				b := r.writeFile("/f", 100)[0]
				r.replicas = slices.Repeat([]protocol.Replica{{Block: b, State: dfs.ReplicaFinalized}}, 3)
				_, _, err := r.Append(ctx, asUserWithCallID("root", 10), "/f", "writer", 0)
				require.NoError(t, err)
				r.endStep()

				test(t, r, b)
			})
		})
	}

	run("undisturbed", false, func(*appendTest, int) {})
	run("restarts", false, func(r *appendTest, _ int) { r.restartAndReportReplicas() })
	for at := 1; at <= 3; at++ {
		run(fmt.Sprintf("failover after step %d", at), true, func(r *appendTest, step int) {
			if step == at {
				r.haCluster.waitForFollowers()
				r.haCluster.failOver()
			}
		})
	}
}

func (r *appendTest) restartAndReportReplicas() {
	r.restartAndVerifyState()
	for i, d := range r.nodes {
		d.sendBlockReportInState(r.replicas[i].State, r.replicas[i].Block)
	}
	_, err := r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
	require.NoError(r.t, err)
}

// report is a step in which the DataNodes with the given indexes change their replicas.
func (r *appendTest) report(state dfs.ReplicaState, b dfs.Block, nodes ...int) {
	kind := protocol.EventReceiving
	if state == dfs.ReplicaFinalized {
		kind = protocol.EventReceived
	}
	for _, i := range nodes {
		r.replicas[i] = protocol.Replica{Block: b, State: state}
		r.nodes[i].sendIncrementalReport(kind, b)
	}
	r.endStep()
}

func (r *appendTest) complete(call int32, b *dfs.Block) bool {
	done, _ := r.Complete(ctx, asUserWithCallID("root", call), "/f", "writer", b, 0)
	return done
}

func TestStrayCallLeavesAppendIntact(t *testing.T) {
	addBlock := func(r *appendTest, call int32, b dfs.Block) bool {
		req := &protocol.AddBlockRequest{Path: "/f", Holder: "writer", Previous: &b}
		_, err := r.AddBlock(ctx, asUserWithCallID("root", call), req)
		return err == nil
	}
	for name, succeeds := range map[string]func(*appendTest, dfs.Block) bool{
		"complete without a block": func(r *appendTest, _ dfs.Block) bool { return r.complete(11, nil) },
		"late complete":            func(r *appendTest, b dfs.Block) bool { return r.complete(9, &b) },
		"late addBlock":            func(r *appendTest, b dfs.Block) bool { return addBlock(r, 9, b) },
		"late complete after the retry cache has dropped the append": func(r *appendTest, b dfs.Block) bool {
			limits := namespace.RetryCacheLimits{Capacity: 1, ExpiryMS: 1000}
			_, err := r.Propose(ctx, limits.NewOp(r.NowMillis()))
			require.NoError(r.t, err)
			_, err = r.Create(ctx, asUserWithCallID("root", 11), newCreateRequest("/other", "writer"))
			require.NoError(r.t, err)
			r.endStep()
			return r.complete(9, &b)
		},
		"complete after a replica was reopened": func(r *appendTest, b dfs.Block) bool {
			r.report(dfs.ReplicaRBW, b, 0)
			return r.complete(11, &b)
		},
		"complete after a replica has grown": func(r *appendTest, b dfs.Block) bool {
			grown := b
			grown.Length = 150
			r.report(dfs.ReplicaFinalized, grown, 0)
			return r.complete(11, &b)
		},
		"addBlock that cuts closed bytes": func(r *appendTest, b dfs.Block) bool {
			b.Length--
			return addBlock(r, 11, b)
		},
		"abandonBlock": func(r *appendTest, b dfs.Block) bool {
			return r.AbandonBlock(ctx, asUser("root"), b, "/f", "writer", 0) == nil
		},
		"pipeline recovery of an earlier stream": func(r *appendTest, b dfs.Block) bool {
			b.GenStamp--
			_, err := r.UpdateBlockForPipeline(ctx, asUser("root"), b, "writer")
			return err == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runAppendTest(t, func(t *testing.T, r *appendTest, b dfs.Block) {
				require.False(t, succeeds(r, b))
				r.endStep()

				b.Length = 150
				r.report(dfs.ReplicaFinalized, b, 0, 1, 2)
				require.True(t, r.complete(12, &b))
				require.EqualValues(t, 150, r.stat("/f").Length)
			})
		})
	}
}

func TestEmptyAppendMayCloseUnderTheOldGenStamp(t *testing.T) {
	runAppendTest(t, func(t *testing.T, r *appendTest, b dfs.Block) {
		require.True(t, r.complete(11, &b))
	})
}

// Hadoop's client sets up a pipeline with a new generation stamp even if it appends nothing. No
// earlier call can name that stamp, so one finalized replica suffices, as for any other close.
func TestEmptyAppendWithNewGenStampNeedsOneReport(t *testing.T) {
	runAppendTest(t, func(t *testing.T, r *appendTest, old dfs.Block) {
		renewed, err := r.UpdateBlockForPipeline(ctx, asUserWithCallID("root", 11), old, "writer")
		require.NoError(t, err)
		b := renewed.Block
		r.report(dfs.ReplicaRBW, b, 0, 1, 2)
		require.False(t, r.complete(9, &old))

		req := &protocol.UpdatePipelineRequest{Holder: "writer", Old: old, New: b}
		for _, d := range r.nodes {
			req.Nodes, req.Storages = append(req.Nodes, d.id), append(req.Storages, d.disk.UUID)
		}
		require.NoError(t, r.UpdatePipeline(ctx, asUserWithCallID("root", 12), req))
		r.endStep()
		require.False(t, r.complete(9, &old))
		require.False(t, r.complete(13, &b))

		r.report(dfs.ReplicaFinalized, b, 0)
		r.nodes[0].sendIncrementalReport(protocol.EventReceiving, b) // a delayed report
		require.True(t, r.complete(14, &b))
		require.EqualValues(t, 100, r.stat("/f").Length)
	})
}

// If its DataNode stops during the setup of an append, colinmarc/hdfs closes the file at its old
// length. Only the next block report tells whether the replica is still finalized.
func TestEmptyAppendAwaitsReportOfStoppedDataNode(t *testing.T) {
	for _, state := range []dfs.ReplicaState{dfs.ReplicaFinalized, dfs.ReplicaRWR} {
		runAppendTest(t, func(t *testing.T, r *appendTest, b dfs.Block) {
			for _, d := range r.nodes {
				r.blocks.RecordConnection(d.id.UUID, planner.ShutDown)
			}
			require.False(t, r.complete(11, &b))
			r.nodes[0].register()
			require.False(t, r.complete(12, &b))
			r.nodes[0].sendBlockReportInState(state, b)
			require.Equal(t, state == dfs.ReplicaFinalized, r.complete(13, &b))
		})
	}
}

func TestRetriedCompleteNeedsTheSameLength(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/f", 100, 50)
	lb, _, err := r.Append(ctx, asUser("root"), "/f", "writer", 0)
	require.NoError(t, err)
	b := r.reportFinalizedReplicas(lb, 60)

	const padded = 160
	for _, b.Length = range []int64{padded, padded, padded + 1, padded - 1} {
		done, err := r.Complete(ctx, asUser("root"), "/f", "writer", &b, 0)
		require.Equal(t, b.Length == padded, done, "%d bytes: %v", b.Length, err)
		r.restartAndLeaveSafeMode()
	}
}

func TestCompleteFailsIfItsBlockWasDropped(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	b := r.addBlock("/f", "w", nil).Block
	require.NoError(t, r.AbandonBlock(ctx, asUser("root"), b, "/f", "w", 0))

	for i, length := range []int64{10, 10, 0} {
		if i > 0 {
			r.restartAndLeaveSafeMode()
		}
		b.Length = length
		done, err := r.Complete(ctx, asUser("root"), "/f", "w", &b, 0)
		require.Equal(t, b.Length == 0, done, "%d bytes: %v", b.Length, err)
	}
}

// Applications of colinmarc/hdfs call Close until it stops returning ErrReplicating.
func TestRepeatedCompleteNeedNotNameTheBlockAgain(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			b := r.beginWrite(-1).Block
			b.Length = 100
			if restarts {
				r.restartAndLeaveSafeMode()
			}
			open, _, err := r.OpenFiles(asUser("root"), 0, "/", false)
			require.NoError(t, err)
			complete := func(last *dfs.Block) bool {
				done, err := r.Complete(ctx, asUser("root"), open[0].Path, open[0].Holder, last, 0)
				require.NoError(t, err)
				return done
			}

			require.False(t, complete(&b))
			require.False(t, complete(nil))
			r.nodes[0].sendIncrementalReport(protocol.EventReceived, b)
			require.True(t, complete(nil))
			require.EqualValues(t, 100, r.stat(open[0].Path).Length)
		})
	}
}

func TestWriterMayCloseAfterAbandoningFlushedBlock(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	b := r.addBlock("/f", "w", nil).Block
	b.Length = 10
	require.NoError(t, r.Fsync(ctx, asUser("root"), "/f", "w", b.Length, 0))
	require.NoError(t, r.AbandonBlock(ctx, asUser("root"), b, "/f", "w", 0))

	done, err := r.Complete(ctx, asUser("root"), "/f", "w", &b, 0)
	require.NoError(t, err)
	require.True(t, done)
}
