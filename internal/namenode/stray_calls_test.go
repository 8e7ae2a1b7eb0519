package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol"
)

// In each case, a client has closed /f with block b of 100 bytes, and reopened it with call 10.
func TestStrayCallLeavesAppendIntact(t *testing.T) {
	complete := func(r *testCluster, call int32, b *dfs.Block) bool {
		done, _ := r.Complete(ctx, asUserWithCallID("root", call), "/f", "writer", b, 0)
		return done
	}
	addBlock := func(r *testCluster, call int32, b dfs.Block) bool {
		req := &protocol.AddBlockRequest{Path: "/f", Holder: "writer", Previous: &b}
		_, err := r.AddBlock(ctx, asUserWithCallID("root", call), req)
		return err == nil
	}
	for name, succeeds := range map[string]func(*testCluster, dfs.Block) bool{
		"complete without a block": func(r *testCluster, _ dfs.Block) bool { return complete(r, 11, nil) },
		"late complete":            func(r *testCluster, b dfs.Block) bool { return complete(r, 9, &b) },
		"late addBlock":            func(r *testCluster, b dfs.Block) bool { return addBlock(r, 9, b) },
		"complete after a replica was reopened": func(r *testCluster, b dfs.Block) bool {
			r.nodes[0].sendIncrementalReport(protocol.EventReceiving, b)
			return complete(r, 11, &b)
		},
		"complete after a replica has grown": func(r *testCluster, b dfs.Block) bool {
			grown := b
			grown.Length = 150
			r.nodes[0].sendIncrementalReport(protocol.EventReceived, grown)
			return complete(r, 11, &b)
		},
		"addBlock that cuts closed bytes": func(r *testCluster, b dfs.Block) bool {
			b.Length--
			return addBlock(r, 11, b)
		},
		"abandonBlock": func(r *testCluster, b dfs.Block) bool {
			return r.AbandonBlock(ctx, asUser("root"), b, "/f", "writer", 0) == nil
		},
		"pipeline recovery of an earlier stream": func(r *testCluster, b dfs.Block) bool {
			b.GenStamp--
			_, err := r.UpdateBlockForPipeline(ctx, asUser("root"), b, "writer")
			return err == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				r.writeFile("/f", 100)
				lb, _, err := r.Append(ctx, asUserWithCallID("root", 10), "/f", "writer", 0)
				require.NoError(t, err)

				require.False(t, succeeds(r, lb.Block))

				require.True(t, complete(r, 12, new(r.reportFinalizedReplicas(lb, 150))))
				require.EqualValues(t, 150, r.stat("/f").Length)
			})
		})
	}
}

// If its DataNode stops during the setup of an append, colinmarc/hdfs closes the file at its old
// length. Only the next block report tells whether the replica is still finalized.
func TestEmptyAppendAwaitsReportOfStoppedDataNode(t *testing.T) {
	for _, state := range []dfs.ReplicaState{dfs.ReplicaFinalized, dfs.ReplicaRWR} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.writeFile("/f", 100)
			lb, _, err := r.Append(ctx, asUser("root"), "/f", "writer", 0)
			require.NoError(t, err)
			complete := func() bool {
				done, err := r.Complete(ctx, asUser("root"), "/f", "writer", &lb.Block, 0)
				require.NoError(t, err)
				return done
			}

			for _, d := range r.nodes {
				r.blocks.RecordConnection(d.id.UUID, planner.ShutDown)
			}
			require.False(t, complete())
			r.nodes[0].register()
			require.False(t, complete())
			r.nodes[0].sendBlockReportInState(state, lb.Block)
			require.Equal(t, state == dfs.ReplicaFinalized, complete())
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
	}
}

func TestCompleteFailsIfItsBlockWasDropped(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/f", "w")
	b := r.addBlock("/f", "w", nil).Block
	require.NoError(t, r.AbandonBlock(ctx, asUser("root"), b, "/f", "w", 0))

	for _, b.Length = range []int64{10, 0} {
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
