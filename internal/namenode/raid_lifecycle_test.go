package namenode

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/health"
	"redoubt/internal/web/fsck"
	"redoubt/internal/wire/control"
)

// Each DataNode of a parity group dies in turn. All data stays readable, and full redundancy is
// restored on the remaining nodes.
func TestParityGroupSurvivesAnyNodeDeath(t *testing.T) {
	for i := range 6 {
		t.Run(fmt.Sprint("node ", i+1), func(t *testing.T) {
			runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
				blocks := r.putFileTwoBlocksAtATime("/r/f", kib, 700, 300, kib)
				r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
				victim := r.nodes[i].id.UUID
				had := len(r.disks[victim])
				r.checkRedundancy = false
				r.killDataNode(victim)
				r.requireReadable("/r/f")
				r.simulateUntil("dead", func() bool {
					r.requireReadable("/r/f")
					return r.BlockStats().Nodes.Dead == 1
				})
				lost, err := r.LostBlocks(asUser("root"), "/", 0, 10)
				require.NoError(t, err)
				require.Empty(t, lost)
				r.simulateUntil("made again", func() bool {
					r.requireReadable("/r/f")
					return r.areBlocksInParityGroups(blocks)
				})
				r.checkRedundancy = true
				r.simulateSeconds(3)
				if had > 0 {
					require.NotZero(t, r.BlockStats().Parity.Rebuilds)
				}
				r.reviveDataNode(victim)
				r.simulateUntil("the old replicas are gone", func() bool { return r.areBlocksInParityGroups(blocks) })
				r.requireReadable("/r/f")
			})
		})
	}
}

func TestTwoNodesDieAndOneComesBack(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		one, two := r.nodesWithReplica(blocks[0])[0], r.nodesWithReplica(blocks[1])[0]
		r.checkRedundancy = false
		r.killDataNode(one)
		r.killDataNode(two)
		r.simulateUntil("dead", func() bool { return r.BlockStats().Nodes.Dead == 2 })
		r.simulateSeconds(5)
		lost, err := r.LostBlocks(asUser("root"), "/", 0, 10)
		require.NoError(t, err)
		require.Len(t, lost, 2)
		_, found, err := r.runFsck("root", "/r/f")
		require.NoError(t, err)
		require.True(t, found["/r/f"].Blocks[0].IsLost())
		require.Equal(t, 2, found["/r/f"].Blocks[0].Group.Missing)
		_, err = r.ReconstructionSources(ctx, &control.SourcesRequest{PoolID: r.ClusterInfo().PoolID, Block: blocks[0]})
		require.True(t, dfs.Is(err, dfs.ReplicaNotFound))
		r.reviveDataNode(one)
		r.simulateUntil("nothing is lost any more", func() bool {
			lost, err := r.LostBlocks(asUser("root"), "/", 0, 10)
			return err == nil && len(lost) == 0
		})
		r.requireReadable("/r/f")
	})
}

// Files written under another storage policy are converted to RAID5 on request, and back.
func TestSatisfierConvertsToRAID5AndBack(t *testing.T) {
	runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
		r.mkdir("root", "/plain", 0o777)
		var all [][]dfs.Block
		for i := range 4 {
			all = append(all, r.putFile(fmt.Sprintf("/plain/f%d", i), kib, kib))
		}
		require.EqualValues(t, 3*8*kib, r.usedBytes())
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/plain", "raid5-4"))
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/plain"))
		r.lastWrite = time.Now()
		// With randomly placed replicas, some blocks may not fit into any parity group.
		r.simulateUntil("what can be is grouped", func() bool { return time.Since(r.lastWrite) > 2*time.Minute && len(r.committedParityGroups()) > 0 })
		for _, f := range all {
			for _, b := range f {
				if r.parityGroupID(b) != 0 {
					require.Len(t, r.nodesWithReplica(b), 1)
				} else {
					require.Len(t, r.nodesWithReplica(b), 2)
				}
			}
		}
		require.Less(t, r.usedBytes(), int64(2*8*kib))

		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/plain", "HOT"))
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/plain"))
		r.simulateUntil("all have three replicas", func() bool { return len(r.committedParityGroups()) == 0 && r.usedBytes() == 3*8*kib })
		for i := range all {
			r.requireReadable(fmt.Sprintf("/plain/f%d", i))
		}

		err := r.SatisfyStoragePolicy(ctx, asUser("root"), "/nothing")
		require.True(t, dfs.Is(err, dfs.NotFound))
		require.EqualError(t, err, "File/Directory does not exist: /nothing")
		r.mkdir("root", "/closed", 0o755)
		require.True(t, dfs.Is(r.SatisfyStoragePolicy(ctx, asUser("bob"), "/closed"), dfs.Permission))
		_, err = r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeEnter)
		require.NoError(t, err)
		require.True(t, dfs.Is(r.SatisfyStoragePolicy(ctx, asUser("root"), "/plain"), dfs.SafeMode))
	})
}

// Under RAID5 a file's replication factor is stored and reported, and takes effect when the policy
// is changed back.
func TestSetReplicationUnderRAID5(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		ok, err := r.SetReplication(ctx, asUser("root"), "/r/f", 2)
		require.NoError(t, err)
		require.True(t, ok)
		r.simulateSeconds(15)
		require.True(t, r.areBlocksInParityGroups(blocks))
		require.EqualValues(t, 2, r.stat("/r/f").Replication)
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/r/f", "HOT"))
		require.NoError(t, r.SatisfyStoragePolicy(ctx, asUser("root"), "/r/f"))
		r.simulateUntil("two replicas each", func() bool { return len(r.committedParityGroups()) == 0 && r.usedBytes() == 2*4*kib })
	})
}

// With too few DataNodes the RAID5 policy is accepted, the blocks stay replicated, and a warning is
// given.
func TestRAID5FallsBackToReplicationWithFewNodes(t *testing.T) {
	runRAIDTest(t, 2, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFile("/r/f", kib, kib)
		r.simulateSeconds(40)
		require.Empty(t, r.committedParityGroups())
		require.EqualValues(t, 4*kib, r.usedBytes(), "two replicas")
		p := r.BlockStats().Parity
		require.NotZero(t, p.Waiting)
		require.NotEmpty(t, p.WaitReason)
		c := r.ClusterHealth()
		require.Equal(t, p.Waiting, c.Waiting)
		require.Equal(t, p.WaitReason, c.WaitReason)
		d := r.addDataNode()
		r.disks[d.id.UUID] = map[dfs.BlockID]storedReplica{}
		d = r.addDataNode()
		r.disks[d.id.UUID] = map[dfs.BlockID]storedReplica{}
		more := r.putFile("/r/g", kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks, more) })
	})
}

func TestRAID5PoliciesAreSetByName(t *testing.T) {
	runRAIDTest(t, 3, func(t *testing.T, r *raidTestCluster) {
		r.mkdir("root", "/r/below", 0o755)
		for name, id := range map[string]uint8{"RAID5": 36, "raid5-4": 36, "RAID5-2": 34, "RAID5-16": 48} {
			require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/r", name))
			p, err := r.StoragePolicy(asUser("root"), "/r")
			require.NoError(t, err)
			require.Equal(t, id, p.ID)
			require.Equal(t, id, r.stat("/r/below").StoragePolicy, "inherited")
		}
		for _, name := range []string{"RAID5-1", "RAID5-17", "RAID5-", "RAID6", "RAID5-4x"} {
			err := r.SetStoragePolicy(ctx, asUser("root"), "/r", name)
			require.True(t, dfs.Is(err, dfs.IllegalArgument))
			require.EqualError(t, err, "Cannot find a block policy with the name "+name)
		}
		require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/r", ""))
		p, err := r.StoragePolicy(asUser("root"), "/r/below")
		require.NoError(t, err)
		require.Equal(t, dfs.PolicyHot, p.ID)
		req := newCreateRequest("/r/created", "writer")
		req.StoragePolicy = "RAID5-3"
		st, err := r.Create(ctx, asUser("root"), req)
		require.NoError(t, err)
		require.EqualValues(t, 35, st.StoragePolicy)
		require.Len(t, r.addBlock("/r/created", "writer", nil).Locs, 2)
	})
}

// RAID5 is rejected if blocks need three replicas to be complete.
func TestRAID5RejectedWithMinReplicationThree(t *testing.T) {
	r := newTestCluster(t, 5, func(c *Config) { c.Files.MinReplication = 3 })
	r.mkdir("root", "/d", 0o755)
	err := r.SetStoragePolicy(ctx, asUser("root"), "/d", "RAID5")
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
	require.ErrorContains(t, err, "dfs.namenode.replication.min asks for 3")
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "COLD"))
	req := newCreateRequest("/d/f", "writer")
	req.StoragePolicy = "RAID5-2"
	_, err = r.Create(ctx, asUser("root"), req)
	require.True(t, dfs.Is(err, dfs.IllegalArgument))
	require.False(t, r.exists("/d/f"))
}

// TestFsckReportsDegradedParityGroups checks the fsck report for parity groups that miss one block
// and two blocks.
func TestFsckReportsDegradedParityGroups(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		r.checkRedundancy = false
		r.intercept = func(*fakeDataNode, protocol.Command) bool { return true } // drop all DataNode commands, so that nothing is repaired
		dead := func(n int) {
			r.simulateUntil("dead", func() bool { return r.BlockStats().Nodes.Dead == n })
		}
		check := func() string {
			w := httptest.NewRecorder()
			fsck.Handler(fsck.Config{Source: r.NameNode}).ServeHTTP(w, httptest.NewRequest("GET", "/fsck?ugi=root&path=%2Fr", nil))
			return w.Body.String()
		}
		require.NotContains(t, check(), "AT RISK")
		risks, _ := r.BlockHealthView().DataLossRisks(100)
		require.Empty(t, risks)
		r.killDataNode(r.nodesWithReplica(blocks[0])[0])
		// One data block of the parity group is now missing but reconstructible. If a second data
		// block failed, two data blocks would be lost. If the parity block failed, one would be.
		requireOneLost := func() {
			risks, all := r.BlockHealthView().DataLossRisks(100)
			require.True(t, all)
			require.Len(t, risks, 4)
			for i, blocks := range []int{2, 2, 2, 1} {
				require.Equal(t, blocks, risks[i].Blocks)
				require.Equal(t, int64(blocks)*kib, risks[i].Bytes)
				require.Equal(t, []string{"/r/f"}, risks[i].Files)
			}
		}
		r.simulateUntil("silent", func() bool { return r.BlockStats().DownRisk.Degraded > 0 })
		require.EqualValues(t, 1, r.BlockStats().DownRisk.CriticalParityGroups)
		require.Len(t, r.Warnings(), 1)
		require.Regexp(t, `^1 DataNode is down, so 1 block has to be reconstructed from parity; repairs start in \w+s$`, r.Warnings()[0])
		requireOneLost()
		require.Contains(t, check(), "/r/f: AT RISK 4 blocks of total size 4096 B: one more failure could lose them.\n")
		dead(1)
		require.Empty(t, r.Warnings())
		requireOneLost()
		_, all := r.BlockHealthView().DataLossRisks(1)
		require.False(t, all)
		text := check()
		require.Contains(t, text, "its parity group can reconstruct it.\n")
		require.Contains(t, text, "/r/f: AT RISK 4 blocks of total size 4096 B: one more failure could lose them.\n")
		require.Contains(t, text, " Degraded groups:\t\t1 (100.0 %)\n")
		require.Contains(t, text, "Lost to failures:\t\t0 block(s) of 0 file(s)\n")
		require.True(t, strings.HasSuffix(text, "The filesystem under path '/r' is HEALTHY"))
		r.killDataNode(r.nodesWithReplica(blocks[1])[0])
		r.simulateUntil("silent", func() bool { return r.BlockStats().DownRisk.Lost > 0 })
		risks, _ = r.BlockHealthView().DataLossRisks(100)
		require.Equal(t, []DataLossRisk{{Blocks: 2, Bytes: 2 * kib, Files: []string{"/r/f"}}}, risks, "no further failure is needed")
		dead(2)
		risks, _ = r.BlockHealthView().DataLossRisks(100)
		atRisk := DataLossRisk{Blocks: 1, Bytes: kib, Files: []string{"/r/f"}}
		require.Len(t, risks, 2, "two blocks are lost, and the parity no longer protects the other two")
		for _, risk := range risks {
			atRisk.Node = risk.Node
			require.Equal(t, atRisk, risk)
		}
		require.True(t, slices.ContainsFunc(r.Problems(nil), func(p health.Problem) bool { return p.Code == health.BlocksLowRedundancy }))
		require.EqualValues(t, 3, r.ClusterStatus(ctx).Repair.Remaining)
		require.Len(t, r.BlockHealthView().MissingBlocks(100), 2)
		require.Len(t, r.BlockHealthView().MissingBlocks(1), 1)
		text = check()
		require.Contains(t, text, "\n/r/f: MISSING 2 blocks of total size 2048 B.")
		require.Contains(t, text, " Lost groups:\t\t\t1 (100.0 %)\n")
		require.Contains(t, text, "Lost to failures:\t\t2 block(s) of 1 file(s)\n")
		require.True(t, strings.HasSuffix(text, "The filesystem under path '/r' is CORRUPT"))
		require.Equal(t, 2, strings.Count(text, "Target Replicas is 2 but found 1 live replica(s)"))

		r.intercept = nil
		r.simulateUntil("copied", func() bool { return r.ClusterStatus(ctx).Repair.Remaining == 0 })
		risks, _ = r.BlockHealthView().DataLossRisks(100)
		require.Empty(t, risks)
		text = check()
		require.NotContains(t, text, "AT RISK")
		require.Contains(t, text, " Over-replicated blocks:\t0 ")
		require.Contains(t, text, " Under-replicated blocks:\t0 ")
	})
}

// A snapshot or a restore point keeps the group of a deleted file, and has its survivors protected.
func TestUnrecoverableGroupOfDeletedFileIsKeptForItsHistory(t *testing.T) {
	for _, keeper := range []string{"snapshot", "restore point"} {
		runRAIDTest(t, 7, func(t *testing.T, r *raidTestCluster) {
			blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
			r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
			require.Len(t, r.committedParityGroups(), 1)
			old := "/.points/p/r/f"
			if keeper == "snapshot" {
				old = "/r/.snapshot/s/f"
				require.NoError(t, r.AllowSnapshot(ctx, asUser("root"), "/r"))
				_, err := r.CreateSnapshot(ctx, asUser("root"), "/r", "s")
				require.NoError(t, err)
			} else {
				require.NoError(t, r.CreateRestorePoint(ctx, asUser("root"), "p"))
			}
			one, two := r.nodesWithReplica(blocks[0])[0], r.nodesWithReplica(blocks[1])[0]
			r.checkRedundancy = false
			r.killDataNode(one)
			r.killDataNode(two)
			r.simulateUntil("dead", func() bool { return r.BlockStats().Nodes.Dead == 2 })
			_, err := r.Delete(ctx, asUser("root"), "/r/f", false)
			require.NoError(t, err)
			r.simulateSeconds(30)
			require.Len(t, r.nodesWithReplica(blocks[2]), 2, keeper)
			require.Len(t, r.nodesWithReplica(blocks[3]), 2, keeper)

			r.reviveDataNode(one)
			r.simulateUntil("reconstructed", func() bool { return len(r.nodesWithReplica(blocks[1])) > 0 })
			r.simulateSeconds(60)
			r.requireToleratesNodeLoss()
			r.requireReadable(old)
		})
	}
}

// When one of the two DataNodes of a RAID5 write pipeline fails, the writer gets a replacement, as
// with any other pipeline.
func TestAdditionalDatanodeUnderRAID5(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		r.createFile("root", "/r/f", "writer")
		lb := r.addBlock("/r/f", "writer", nil)
		require.Len(t, lb.Locs, 2)
		next, err := r.AdditionalDatanode(ctx, asUser("root"), &protocol.AdditionalDatanodeRequest{Path: "/r/f", Block: lb.Block, Holder: "writer", Count: 1,
			Existing: []dfs.DataNodeID{lb.Locs[0].Node.DataNodeID}, Exclude: []dfs.DataNodeID{lb.Locs[1].Node.DataNodeID}})
		require.NoError(t, err)
		require.Len(t, next.Locs, 2)
		require.Equal(t, lb.Locs[0].Node.UUID, next.Locs[0].Node.UUID)
		require.NotEqual(t, lb.Locs[1].Node.UUID, next.Locs[1].Node.UUID)
		require.NotEqual(t, lb.Locs[0].Node.UUID, next.Locs[1].Node.UUID)
	})
}

// Each parity group is verified once per scrub period.
func TestParityGroupsAreScrubbed(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		var all [][]dfs.Block
		for i := range 5 {
			all = append(all, r.putFileTwoBlocksAtATime(fmt.Sprintf("/r/f%d", i), kib, kib, kib, kib))
		}
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(all...) })
		clear(r.scrubs)
		r.simulateSeconds(105)
		require.Len(t, r.scrubs, 5, "every parity group must be scrubbed")
		for id, n := range r.scrubs {
			require.LessOrEqual(t, n, 2, "parity %d", id)
		}
		require.NotZero(t, r.ScheduledScrubCount())
	}, func(c *Config) { c.Files.Parity.ScrubPeriod = 100 * time.Second })
}

// Every parity group gets scrubbed even if the NameNode restarts more than twice per scrub period.
func TestParityScrubResumesAfterRestart(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		var all [][]dfs.Block
		for i := range 5 {
			all = append(all, r.putFileTwoBlocksAtATime(fmt.Sprintf("/r/f%d", i), kib, kib, kib, kib))
		}
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(all...) })
		clear(r.scrubs)
		for range 5 {
			r.restartAndSendBlockReports()
			r.simulateSeconds(45)
		}
		require.Len(t, r.scrubs, 5)
	}, func(c *Config) { c.Files.Parity.ScrubPeriod = 100 * time.Second })
}

// In safe mode the NameNode neither starts forming a parity group nor commits one that is being
// formed.
func TestNoParityGroupsFormInSafeMode(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		entered := false
		r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
			if c.Kind == protocol.CmdReconstruct && !entered {
				entered = true
				_, err := r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeEnter)
				require.NoError(t, err)
			}
			return false
		}
		r.simulateUntil("safe mode during an encoding", func() bool { return entered })
		r.simulateSeconds(30)
		require.Empty(t, r.committedParityGroups())
		_, err := r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
		require.NoError(t, err)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
	})
}

// Startup safe mode counts only file blocks. A reconstructible block counts as reported; parity
// blocks and deleted data blocks are ignored.
func TestSafeModeCountsReconstructibleBlocks(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		r.checkRedundancy = false
		r.killDataNode(r.nodesWithReplica(blocks[2])[0])
		r.restartAndSendBlockReports()
		r.simulateSeconds(2)
		require.Empty(t, r.SafeModeText(), "three blocks are reported, and the fourth can be made")
		r.requireReadable("/r/f")
	}, func(c *Config) { c.SafeMode.Threshold = 1 })
}

func TestInvalidReconstructionRequestsAreRejected(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		b := r.putFile("/r/f", kib)[0]
		for _, req := range []*control.SourcesRequest{
			{PoolID: r.ClusterInfo().PoolID, Block: b}, {PoolID: r.ClusterInfo().PoolID, Block: dfs.Block{ID: 5}}} {
			_, err := r.ReconstructionSources(ctx, req)
			require.True(t, dfs.Is(err, dfs.ReplicaNotFound))
		}
		_, err := r.ReconstructionSources(ctx, &control.SourcesRequest{PoolID: "BP-other", Block: b})
		require.True(t, dfs.Is(err, dfs.IncorrectVersion))
		require.True(t, dfs.Is(r.ReportParityResult(ctx, &protocol.ReconstructionResult{PoolID: "BP-other"}), dfs.IncorrectVersion))
		require.NoError(
			t,
			r.ReportParityResult(ctx, &protocol.ReconstructionResult{PoolID: r.ClusterInfo().PoolID, UUID: "dn-1", Block: dfs.Block{ID: 99}}),
			"an unsolicited result",
		)
		blocks := r.putFileTwoBlocksAtATime("/r/g", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		old := blocks[0]
		old.GenStamp--
		_, err = r.ReconstructionSources(ctx, &control.SourcesRequest{PoolID: r.ClusterInfo().PoolID, Block: old})
		require.True(t, dfs.Is(err, dfs.ReplicaNotFound))
	})
}

// Rename, concat and delete work as usual on files whose blocks are in parity groups.
func TestRenameConcatDeleteOfRAID5Files(t *testing.T) {
	runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
		a, b := r.putFile("/r/a", kib, kib), r.putFile("/r/b", kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(a, b) })
		ok, err := r.Rename(ctx, asUser("root"), "/r/a", "/r/c")
		require.NoError(t, err)
		require.True(t, ok)
		r.requireReadable("/r/c")
		require.NoError(t, r.Concat(ctx, asUser("root"), "/r/c", []string{"/r/b"}))
		require.EqualValues(t, 4*kib, r.stat("/r/c").Length)
		r.simulateSeconds(15)
		require.True(t, r.areBlocksInParityGroups(a, b))
		r.requireReadable("/r/c")
		keep := r.putFile("/r/keep", kib)
		require.NoError(t, r.Rename2(ctx, asUser("root"), "/r/keep", "/r/c", protocol.RenameOptions{Overwrite: true}))
		r.simulateUntil("only what was renamed over it is left", func() bool { return r.areBlocksInParityGroups(keep) || r.usedBytes() == 2*kib })
		r.requireReadable("/r/c")
		require.EqualValues(t, 1, r.NamespaceCounts().Blocks)
	})
}

// Each file is renamed with its directory. The short one is still waiting for a parity group.
func TestRenameKeepsTheRedundancyScheme(t *testing.T) {
	runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
		root := asUser("root")
		for _, dir := range []string{"/r/old", "/new", "/trash"} {
			r.mkdir("root", dir, 0o777)
		}
		grouped := r.putFileTwoBlocksAtATime("/r/old/f", kib, kib, kib, kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(grouped) })
		replicated := r.putFile("/new/f", kib, kib)
		r.putFile("/r/old/short", 100)
		used := r.usedBytes()

		require.NoError(t, r.Rename2(ctx, root, "/r/old", "/trash/old", protocol.RenameOptions{}))
		require.NoError(t, r.Rename2(ctx, root, "/new", "/r/new", protocol.RenameOptions{}))
		r.restartAndSendBlockReports()
		r.simulateSeconds(120)
		require.Equal(t, used, r.usedBytes())
		require.NotZero(t, r.parityGroupID(grouped[0]))

		require.NoError(t, r.SatisfyStoragePolicy(ctx, root, "/"))
		r.simulateUntil("both follow their new directories", func() bool {
			return r.parityGroupID(replicated[0]) != 0 && r.usedBytes() == 3*(4*kib+100)+3*kib
		})
	})
}
