package namenode

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
)

func newSmallFileRequest(path string) *protocol.SmallFileRequest {
	return &protocol.SmallFileRequest{CreateRequest: *newCreateRequest(path, "writer"), Length: 5}
}

// reserveSmallFile reserves a block and stores its ID in req.
func (tc *testCluster) reserveSmallFile(user string, req *protocol.SmallFileRequest) *dfs.LocatedBlock {
	tc.t.Helper()
	b, err := tc.ReserveSmallFile(ctx, asUser(user), req)
	require.NoError(tc.t, err)
	if b != nil {
		req.Block = b.ID
	}
	return b
}

// storeSmallFile reserves a block as root and reports its replicas.
func (tc *testCluster) storeSmallFile(req *protocol.SmallFileRequest) dfs.Block {
	return tc.reportFinalizedReplicas(tc.reserveSmallFile("root", req), req.Length)
}

func (tc *testCluster) commitSmallFile(c *protocol.Caller, req *protocol.SmallFileRequest) bool {
	tc.t.Helper()
	done, err := tc.CommitSmallFile(ctx, c, req)
	require.NoError(tc.t, err)
	return done
}

// collectDeletions lets virtual time pass, and returns the blocks that the first DataNode has been
// asked to delete.
func (tc *testCluster) collectDeletions(seconds int) (ids []dfs.BlockID) {
	for range seconds {
		<-time.After(time.Second)
		for _, d := range tc.nodes {
			d.sendHeartbeat()
		}
	}
	for _, c := range tc.nodes[0].commands {
		for _, b := range c.Blocks {
			if c.Kind == protocol.CmdInvalidate && !slices.Contains(ids, b.ID) {
				ids = append(ids, b.ID)
			}
		}
	}
	require.NoError(tc.t, tc.blocks.CheckInvariants())
	return ids
}

func TestSmallFileReplacesOldFileAtomically(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		old := r.writeFile("/f", 9)
		from, err := r.CurrentEditLogTxID(asUser("root"))
		require.NoError(t, err)
		req := newSmallFileRequest("/f")
		req.Flags |= protocol.CreateFlagOverwrite
		b := r.storeSmallFile(req)
		r.nodes[0].sendBlockReport(old[0], b)
		require.Empty(t, r.collectDeletions(10))
		require.EqualValues(t, 9, r.stat("/f").Length)

		require.True(t, r.commitSmallFile(asUserWithCallID("root", 1), req))
		require.EqualValues(t, 5, r.stat("/f").Length)
		r.readNamespace(func(ns *namespace.State) { require.Zero(t, ns.LeaseCount("writer")) })
		_, events := readEvents(t, r.NameNode, from+1)
		require.Len(t, events, 2, "create and close")
		require.False(t, r.commitSmallFile(asUserWithCallID("root", 2), req), "the block is in use")
		require.Equal(t, []dfs.BlockID{old[0].ID}, r.collectDeletions(70))
		r.restartAndVerifyState()
		require.True(t, r.commitSmallFile(asUserWithCallID("root", 1), req), "a retry")
	})
}

// Each obstacle must stop both a reservation and the commit of an earlier one.
func TestSmallFileIsDeclined(t *testing.T) {
	root := asUser("root")
	for name, obstruct := range map[string]func(*testCluster) error{
		"permission":  func(r *testCluster) error { return r.SetPermission(ctx, root, "/d", 0o755) },
		"name quota":  func(r *testCluster) error { return r.SetQuota(ctx, root, "/d", 1, 1<<30, 0) },
		"space quota": func(r *testCluster) error { return r.SetQuota(ctx, root, "/d", 9, 1<<20, 0) },
		"RAID-5":      func(r *testCluster) error { return r.SetStoragePolicy(ctx, root, "/d", "RAID5") },
		"storage type quota": func(r *testCluster) error {
			require.NoError(r.t, r.SetStoragePolicy(ctx, root, "/d", "HOT"))
			return r.SetQuota(ctx, root, "/d", math.MaxInt64, 1<<20, dfs.StorageDisk)
		},
		"erasure coding": func(r *testCluster) error {
			return r.SetECPolicy(ctx, root, "/d", "RS-6-3-1024k")
		},
		"existing file": func(r *testCluster) error {
			_, err := r.Create(ctx, asUser("alice"), newCreateRequest("/d/f", "other"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				r.mkdir("root", "/d", 0o777)
				req := newSmallFileRequest("/d/f")
				b := r.reportFinalizedReplicas(r.reserveSmallFile("alice", req), req.Length)
				require.NoError(t, obstruct(r))
				require.Nil(t, r.reserveSmallFile("alice", req))
				require.False(t, r.commitSmallFile(asUser("alice"), req))
				require.Equal(t, []dfs.BlockID{b.ID}, r.collectDeletions(5))
			})
		})
	}
}

func TestReservedBlockOfDeadClientIsDeleted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		req := newSmallFileRequest("/f")
		b := r.storeSmallFile(req)
		require.Equal(t, []dfs.BlockID{b.ID}, r.collectDeletions(70))
		require.False(t, r.commitSmallFile(asUser("root"), req))
		require.False(t, r.exists("/f"))
	})
}

func TestReservedBlockCannotBeMisused(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		req := newSmallFileRequest("/f")
		b := r.storeSmallFile(req)
		type write = control.AuthorizeWriteRequest
		valid := write{PoolID: r.cluster.PoolID, Block: b, User: "root", Kind: control.WriteCreate,
			Nodes: []dfs.DataNodeID{r.nodes[0].id}}
		reply, err := r.AuthorizeWrite(ctx, &valid)
		require.NoError(t, err)
		require.Equal(t, req.Length, reply.MaxLength)
		for _, change := range []func(*write){
			func(w *write) { w.User = "eve" },
			func(w *write) { w.Kind = control.WriteReopen },
			func(w *write) { w.Block.GenStamp++ },
			func(w *write) { w.Nodes = []dfs.DataNodeID{r.addDataNode().id} },
		} {
			w := valid
			change(&w)
			_, err := r.AuthorizeWrite(ctx, &w)
			require.True(t, dfs.Is(err, dfs.Permission), "%+v: %v", w, err)
		}

		other := newSmallFileRequest("/other")
		other.Block = b.ID
		require.False(t, r.commitSmallFile(asUser("root"), other), "another file")
		require.False(t, r.commitSmallFile(asUser("carol"), req), "another user")
		require.True(t, r.commitSmallFile(asUser("root"), req))
		r.reportFinalizedReplicas(r.reserveSmallFile("root", other), other.Length+1)
		require.False(t, r.commitSmallFile(asUser("root"), other), "another length")
	})
}

func TestFailoverKeepsSmallFilesAndEndsReservations(t *testing.T) {
	runHATest(t, 3, func(r *testCluster) {
		committed, pending := newSmallFileRequest("/committed"), newSmallFileRequest("/pending")
		kept, lost := r.storeSmallFile(committed), r.storeSmallFile(pending)
		require.True(r.t, r.commitSmallFile(asUserWithCallID("root", 1), committed))
		r.haCluster.failOver()

		require.Equal(r.t, 3, r.blocks.CountFinalizedReplicas(kept), "reported before the edit")
		require.True(r.t, r.commitSmallFile(asUserWithCallID("root", 1), committed))
		require.False(r.t, r.commitSmallFile(asUser("root"), pending))
		_, err := r.Propose(ctx, &op.CreateClosed{Block: lost, Create: op.Create{
			Parent: dfs.RootInodeID, Names: []string{"late"}, Flags: protocol.CreateFlagCreate, BlockSize: 512,
		}})
		require.True(r.t, dfs.Is(err, dfs.Conflict), "%v", err)
		require.Empty(r.t, r.collectDeletions(10))
		next := r.storeSmallFile(pending)
		require.Greater(r.t, next.ID, lost.ID)
		require.Greater(r.t, next.GenStamp, lost.GenStamp)
	})
}

// A deposed leader may apply its successor's edits before it notices that it is deposed.
func TestBlockReservedBySuccessorIsNotDeleted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		_, err := r.Propose(ctx, &op.BeginEpoch{Number: journal.NextEpoch(r.currentEpoch())})
		require.NoError(t, err)
		issued, err := r.Propose(ctx, &op.ReserveBlocks{Count: 1})
		require.NoError(t, err)
		r.nodes[0].sendIncrementalReport(protocol.EventReceived, issued.(op.BlockRange).First)
		require.Empty(t, r.collectDeletions(5))
	})
}

// To a NameNode that starts from an old backup, a newer small file looks like a mere reservation.
func TestSmallFileOfLostEditIsKept(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.storeSmallFile(newSmallFileRequest("/f"))
		epoch, d := r.currentEpoch(), r.nodes[0]
		r.stop()
		r.start()
		_, err := r.Register(ctx, &control.RegisterRequest{
			Node: d.id, MaxLevel: feature.Latest, Storages: []dfs.StorageReport{d.disk},
			TxIDEpoch: epoch, TxID: 1000,
		})
		require.NoError(t, err)
		for range 2 {
			_, err = r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeForceExit)
			require.NoError(t, err)
			r.collectDeletions(5)
			d.sendBlockReport(b)
			require.Empty(t, r.collectDeletions(5))
			r.restart()
		}
	}, func(c *Config) { c.Files.UncommittedRetention = -1 })
}

// If the cluster crashes right after a commit, no DataNode has recorded that transaction.
func TestUncommittedBlockIsRetainedAfterRestart(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		req := newSmallFileRequest("/deleted")
		deleted := r.storeSmallFile(req)
		require.True(t, r.commitSmallFile(asUser("root"), req))
		_, err := r.Delete(ctx, asUser("root"), req.Path, false)
		require.NoError(t, err)
		uncommitted := r.storeSmallFile(newSmallFileRequest("/f"))
		r.restartAndVerifyState()
		r.collectDeletions(5)
		r.nodes[0].sendBlockReport(deleted, uncommitted)
		require.Equal(t, []dfs.BlockID{deleted.ID}, r.collectDeletions(5))

		r.collectDeletions(60)
		r.nodes[0].sendBlockReport(uncommitted)
		require.Contains(t, r.collectDeletions(5), uncommitted.ID)
	}, func(c *Config) { c.Files.UncommittedRetention = time.Minute })
}

func TestUnusedReservedBlocksDoNotFillVolumes(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		req := newSmallFileRequest("/f")
		req.BlockSize = r.nodeCapacity / 4
		for range 10 {
			require.NotNil(t, r.reserveSmallFile("root", req))
		}
	})
}
