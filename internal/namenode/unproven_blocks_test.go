package namenode

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/health"
	"redoubt/internal/wire/control"
)

// closeWithoutLastDataNode restarts the cluster without its last DataNode, and recovers /f from the
// other replicas, which have 100 bytes. It returns that DataNode, and the block before the recovery.
func (tc *testCluster) closeWithoutLastDataNode() (absent *fakeDataNode, b dfs.Block) {
	b = tc.beginWrite(-1).Block
	b.Length = 100
	absent, tc.nodes = tc.nodes[2], slices.Clip(tc.nodes[:2])
	tc.restart()
	for _, d := range tc.nodes {
		d.sendBlockReportInState(dfs.ReplicaRWR, b)
	}
	tc.recoverLease()
	tc.advanceTime(29 * time.Second)
	require.Zero(tc.t, tc.countCommands(protocol.CmdRecover))
	tc.advanceTime(4 * time.Second)
	_, cmd := tc.findRecoveryCommand(b.ID)
	require.NoError(tc.t, tc.commitBlockRecovery(cmd, b.Length))
	require.True(tc.t, tc.recoverLease())
	return absent, b
}

// rejoin registers a DataNode, which then reports the given unfinished replicas.
func (tc *testCluster) rejoin(d *fakeDataNode, replicas ...dfs.Block) {
	tc.nodes = append(tc.nodes, d)
	d.register()
	d.sendBlockReportInState(dfs.ReplicaRWR, replicas...)
}

// restartAndLeaveSafeMode restarts the NameNode, whose DataNodes report no replicas.
func (tc *testCluster) restartAndLeaveSafeMode() {
	tc.restartAndVerifyState()
	for _, d := range tc.nodes {
		d.sendBlockReport()
	}
	_, err := tc.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
	require.NoError(tc.t, err)
}

// findUnprovenRemedy returns the advice for unproven lengths after a minute, or "" if there are none.
func (tc *testCluster) findUnprovenRemedy() string {
	tc.advanceTime(time.Minute)
	unproven, err := tc.ListUnprovenBlocks(asUser("root"), "/")
	require.NoError(tc.t, err)
	for _, p := range tc.Problems(nil) {
		if p.Code == health.BlocksUnproven {
			require.NotEmpty(tc.t, unproven)
			return p.FormatRemedy(tc.Shell())
		}
	}
	require.Empty(tc.t, unproven)
	return ""
}

func TestNameNodeAcceptsLengthOnceNoMemberIsAwaited(t *testing.T) {
	for name, settle := range map[string]func(*testCluster, fakeDataNode, dfs.Block){
		"nothing longer": func(r *testCluster, d fakeDataNode, b dfs.Block) { r.rejoin(&d, b) },
		"no replica":     func(r *testCluster, d fakeDataNode, _ dfs.Block) { r.rejoin(&d) },
		"a new volume": func(r *testCluster, d fakeDataNode, _ dfs.Block) {
			d.disk.UUID = "new"
			r.rejoin(&d)
		},
		"a new DataNode at its address": func(r *testCluster, d fakeDataNode, _ dfs.Block) {
			d.id.UUID, d.disk.UUID = "new", "new"
			r.rejoin(&d)
		},
		"no longer allowed": func(r *testCluster, _ fakeDataNode, _ dfs.Block) {
			require.NoError(r.t, r.loadHostFiles(&HostsConfig{Include: "include", ReadFile: func(string) ([]byte, error) {
				return []byte("10.0.0.1\n10.0.0.2"), nil
			}}))
		},
		"accepted by an operator": func(r *testCluster, d fakeDataNode, b dfs.Block) {
			r.rejoin(&d, b)
			awaited, err := r.AcceptBlockLength(ctx, asUser("root"), &control.AcceptBlockLengthRequest{Block: b.ID})
			require.NoError(r.t, err)
			require.Empty(r.t, awaited)
		},
		"decommissioned": func(r *testCluster, d fakeDataNode, _ dfs.Block) {
			require.NoError(r.t, r.loadHostFiles(&HostsConfig{Exclude: "exclude", ReadFile: func(string) ([]byte, error) {
				return []byte(d.id.IP), nil
			}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterTest(t, func(t *testing.T, r *testCluster) {
				absent, b := r.closeWithoutLastDataNode()
				require.Contains(t, r.findUnprovenRemedy(), absent.id.TransferAddr())
				r.restartAndLeaveSafeMode()
				require.Contains(t, r.findUnprovenRemedy(), absent.id.TransferAddr())

				settle(r, *absent, b)
				require.Empty(t, r.findUnprovenRemedy())
				r.nodes = r.nodes[:2]
				r.restartAndLeaveSafeMode()
				require.Empty(t, r.findUnprovenRemedy())

				b.Length++ // the old disk turns up after all
				r.rejoin(absent, b)
				require.Contains(t, r.findUnprovenRemedy(), "resolveLength")
				require.Zero(t, r.countCommands(protocol.CmdInvalidate))
			})
		})
	}
}

func TestLengthStaysUnprovenUntilTheMemberHasReportedItsVolume(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		r.nodes = append(r.nodes, absent)
		absent.register()
		require.Contains(t, r.findUnprovenRemedy(), absent.id.TransferAddr())

		r.nodes = r.nodes[:2]
		for range 5 {
			_, err := r.Heartbeat(ctx, &control.HeartbeatRequest{UUID: absent.id.UUID, FailedVolumes: []string{"/data"}, SettledEpoch: alwaysSettled})
			require.NoError(t, err)
			r.advanceTime(time.Second)
		}
		awaited, err := r.AcceptBlockLength(ctx, asUser("root"), &control.AcceptBlockLengthRequest{Block: b.ID})
		require.NoError(t, err)
		require.Equal(t, []string{absent.id.TransferAddr()}, awaited)
	})
}

func TestOnlyAnOperatorGivesUpALongerReplica(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		b.Length++
		r.rejoin(absent, b)
		require.Contains(t, r.findUnprovenRemedy(), "resolveLength")
		req := &control.AcceptBlockLengthRequest{Block: b.ID, Restored: b.Length - 1}
		_, err := r.AcceptBlockLength(ctx, asUser("root"), req)
		require.ErrorContains(t, err, "a longer replica")
		req.Restored++
		_, err = r.AcceptBlockLength(ctx, asUser("root"), req)
		require.NoError(t, err)
		require.Empty(t, r.findUnprovenRemedy())
	})
}

// The report of the quarantine may come much later, for example after a failover.
func TestLongerReplicaOutlastsTheCopyThatDisplacedIt(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		recovered, _ := r.ns.Block(b.ID)
		b.Length++
		r.rejoin(absent, b)
		absent.sendIncrementalReport(protocol.EventReceived, recovered.Block)
		absent.sendIncrementalReport(protocol.EventDeleted, recovered.Block)
		require.Contains(t, r.findUnprovenRemedy(), "resolveLength")

		require.NotZero(t, r.countCommands(protocol.CmdReport))
		absent.sendBlockReport()
		require.Empty(t, r.findUnprovenRemedy())
	})
}

// A member reports a longer replica while the block is open, and then misses the recovery.
func TestRecoveryAfterUpgradeRollbackKeepsAReportedLongerReplica(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.beginWrite(-1).Block
		for _, action := range []uint8{op.UpgradePrepare, op.UpgradeRollback} {
			_, err := r.Propose(ctx, &op.Upgrade{Head: op.Head{Time: r.NowMillis()}, Action: action})
			require.NoError(t, err)
		}
		r.restart()
		for _, d := range r.nodes {
			d.sendBlockReportInState(dfs.ReplicaRBW, b)
		}
		r.recoverLease()
		_, cmd := r.findRecoveryCommand(b.ID)
		require.Len(t, cmd.Targets, 3)
		late := r.dataNode(cmd.Targets[2].Node.UUID)
		b.Length = 101
		late.sendBlockReportInState(dfs.ReplicaRWR, b)
		cmd.Targets = cmd.Targets[:2]
		require.NoError(t, r.commitBlockRecovery(cmd, 100))
		r.advanceTime(time.Minute)
		require.Zero(t, r.countCommands(protocol.CmdInvalidate))
		late.sendBlockReportInState(dfs.ReplicaRWR, b)
		require.Contains(t, r.findUnprovenRemedy(), "resolveLength")
	})
}

// An upgraded cluster may have records from feature level 3, which omit whom a length waits for.
// A recovery that the rollback has discarded had the replica displaced.
func TestRecoveryAfterUpgradeRollbackShowsAQuarantinedLongerReplicaAtOnce(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		b := r.beginWrite(-1).Block
		for _, action := range []uint8{op.UpgradePrepare, op.UpgradeRollback} {
			_, err := r.Propose(ctx, &op.Upgrade{Head: op.Head{Time: r.NowMillis()}, Action: action})
			require.NoError(t, err)
		}
		r.restart()
		for i, d := range r.nodes {
			d.sendBlockReportInState(dfs.ReplicaRBW, b)
			displaced := dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: 99 + int64(i)}
			_, err := r.ReportQuarantine(ctx, &control.QuarantineRequest{
				UUID: d.id.UUID, PoolID: r.ClusterInfo().PoolID,
				Replicas: []dfs.QuarantinedReplica{{Block: displaced, Storage: d.disk.UUID}},
			})
			require.NoError(t, err)
		}
		r.advanceTime(3 * time.Second)

		r.recoverLease()
		_, cmd := r.findRecoveryCommand(b.ID)
		require.NoError(t, r.commitBlockRecovery(cmd, 100))
		unproven, err := r.ListUnprovenBlocks(asUser("root"), "/f")
		require.NoError(t, err)
		require.Len(t, unproven, 1)
		require.Len(t, unproven[0].Longer, 1)
		require.EqualValues(t, 101, unproven[0].Longer[0].Length)
	})
}

func TestOperatorAcceptsLengthWhoseMembersAreUnknown(t *testing.T) {
	omitMembers := func(ctx context.Context, o op.Op, commit CommitFunc) (any, error) {
		if recovery, ok := o.(*op.CommitSync); ok {
			recovery.Awaited = nil
		}
		return commit(ctx, o)
	}
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		r.rejoin(absent, b)
		require.Contains(t, r.findUnprovenRemedy(), "resolveLength")
		awaited, err := r.AcceptBlockLength(ctx, asUser("root"), &control.AcceptBlockLengthRequest{Block: b.ID})
		require.NoError(t, err)
		require.Empty(t, awaited)
		require.Empty(t, r.findUnprovenRemedy())
	}, func(c *Config) { c.InterceptEdit = omitMembers })
}

func TestAppendAndTruncateLogTheirPipeline(t *testing.T) {
	for _, reopen := range []func(*testCluster) error{
		func(r *testCluster) error {
			_, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
			return err
		},
		func(r *testCluster) error {
			_, err := r.Truncate(ctx, asUser("root"), "/f", 1<<20+5, "w")
			return err
		},
	} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.writeFile("/f", 1<<20, 100)
			require.NoError(t, reopen(r))
			r.nodes = nil
			r.restartAndLeaveSafeMode()
			require.False(t, r.recoverLease())
			require.NoError(t, r.FsckTree(ctx, asUser("root"), "/f", func(f *protocol.FileHealth) error {
				for _, addr := range []string{"10.0.0.1:9866", "10.0.0.2:9866", "10.0.0.3:9866"} {
					require.Contains(t, f.LastBlock.Awaited, addr)
				}
				return nil
			}))
		})
	}
}

func TestAdditionalDatanodeWaitsForThePipelineToRegister(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		late := r.nodes[0].id
		r.nodes = r.nodes[1:]
		r.restart()
		extend := func(member dfs.DataNodeID) error {
			_, err := r.AdditionalDatanode(ctx, asUser("root"), &protocol.AdditionalDatanodeRequest{
				Path: "/f", Holder: "w", Block: lb.Block, Existing: []dfs.DataNodeID{member}, Count: 1,
			})
			return err
		}
		require.NoError(t, extend(r.nodes[0].id))
		require.Equal(t, dfs.Retriable, dfs.ErrorKind(extend(late)))
		r.advanceTime(reportGracePeriod)
		require.NoError(t, extend(late))
	})
}

func TestNewPipelineHasOnlyKnownDataNodes(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		lb := r.beginWrite(-1)
		member := r.nodes[0].id
		r.nodes = r.nodes[1:]
		r.restart()
		newcomer := dfs.DataNodeID{UUID: "dn-9", IP: "10.0.0.9", XferPort: 9866}
		updated, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
		require.NoError(t, err)
		update := func(nodes ...dfs.DataNodeID) error {
			return r.UpdatePipeline(ctx, asUser("root"), &protocol.UpdatePipelineRequest{
				Holder: "w", Old: lb.Block, New: updated.Block, Nodes: nodes, Storages: slices.Repeat([]string{"forged"}, len(nodes)),
			})
		}
		require.Equal(t, dfs.Retriable, dfs.ErrorKind(update(member, newcomer)))
		r.advanceTime(reportGracePeriod)
		require.Equal(t, dfs.UnregisteredDataNode, dfs.ErrorKind(update(member, newcomer)))
		require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(update()))
		require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(update(dfs.DataNodeID{UUID: "null", IP: "null"})))

		live := r.nodes[0].id
		member.IP, live.IP = "forged", "forged"
		require.NoError(t, update(member, live, live))
		file := r.stat("/f").ID
		r.nsMu.RLock()
		defer r.nsMu.RUnlock()
		open, _ := r.ns.LookupOpenFile(file)
		require.Len(t, open.Pipeline, 2)
		for i, m := range open.Pipeline {
			require.Equal(t, []string{"ds-1 10.0.0.1:9866", "ds-2 10.0.0.2:9866"}[i], m.Storage+" "+m.Addr)
		}
	})
}

func TestOperatorCanDiscardALongerReplica(t *testing.T) {
	var audit bytes.Buffer
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		b.Length++
		r.rejoin(absent, b)
		unproven, err := r.ListUnprovenBlocks(asUser("root"), "/f")
		require.NoError(t, err)
		longer := unproven[0].Longer[0]
		require.Equal(t, []any{"/f", b, r.ClusterInfo().PoolID}, []any{unproven[0].Path, longer.Block, longer.PoolID})
		require.NotZero(t, longer.Token)
		countInFsck := func() int {
			_, found, err := r.runFsck("root", "/f")
			require.NoError(t, err)
			return len(found["/f"].Unproven)
		}
		require.Equal(t, 1, countInFsck())

		req := &control.AcceptBlockLengthRequest{Block: b.ID, Discard: true}
		_, err = r.AcceptBlockLength(ctx, asUser("alice"), req)
		require.Equal(t, dfs.Permission, dfs.ErrorKind(err))
		_, err = r.AcceptBlockLength(ctx, asUser("root"), req)
		require.NoError(t, err)
		require.Zero(t, countInFsck())
	}, func(c *Config) { c.Attrs.BlockTokens.Enable, c.Audit = true, &audit })
	require.Regexp(t, "allowed=true.*cmd=acceptBlockLength", audit.String())
}

// closeWithoutAnyDataNode creates files with one block each, and closes them after all DataNodes
// have gone.
func (tc *testCluster) closeWithoutAnyDataNode(paths ...string) {
	for _, p := range paths {
		tc.createFile("root", p, "w")
		tc.addBlock(p, "w", nil)
	}
	tc.nodes = nil
	tc.restart()
	for _, p := range paths {
		require.True(tc.t, tc.forceLeaseRecovery(p))
	}
}

func TestUnprovenBlocksAreListedOnlyForReadableFilesBelowThePath(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.closeWithoutAnyDataNode("/d/f", "/d/secret", "/d2/f")
		require.NoError(t, r.SetXAttr(ctx, asUser("root"), "/d/secret", newXAttr(t, protocol.UnreadableBySuperuser, ""), 3))
		for path, want := range map[string][]string{"/": {"/d/f", "/d2/f"}, "/d": {"/d/f"}, "/d2/f": {"/d2/f"}} {
			unproven, err := r.ListUnprovenBlocks(asUser("root"), path)
			require.NoError(t, err)
			var got []string
			for _, b := range unproven {
				got = append(got, b.Path)
			}
			require.Equal(t, want, got)
		}
		for path, want := range map[string]dfs.Kind{"/d/secret": dfs.Permission, "/none": dfs.NotFound} {
			_, err := r.ListUnprovenBlocks(asUser("root"), path)
			require.Equal(t, want, dfs.ErrorKind(err), path)
		}
		_, err := r.ListUnprovenBlocks(asUser("alice"), "/")
		require.Equal(t, dfs.Permission, dfs.ErrorKind(err))
	})
}

func TestSurveyCountsEachUnprovenBlockOfAnExistingFileOnce(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		paths := []string{"/d/deleted"}
		for i := range healthStepInodes + 1 {
			paths = append(paths, fmt.Sprint("/", i))
		}
		r.closeWithoutAnyDataNode(paths...)
		r.mustCreateSnapshot("/d", "s")
		_, err := r.Delete(ctx, asUser("root"), paths[0], false)
		require.NoError(t, err)
		r.advanceTime(20 * time.Second)
		problems := r.Problems(nil)
		i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Code == health.BlocksUnproven })
		require.Contains(t, problems[i].Summary, fmt.Sprint(healthStepInodes+1, " blocks"))
	})
}

func TestNoLengthIsAcceptedInSafeMode(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		absent, b := r.closeWithoutLastDataNode()
		r.setSafeMode(dfs.SafeModeEnter)
		r.rejoin(absent, b)
		for _, want := range []bool{false, true} {
			r.advanceTime(10 * time.Second)
			var u namespace.UnprovenBlock
			r.readNamespace(func(ns *namespace.State) { u, _ = ns.LookupUnprovenBlock(b.ID) })
			require.Equal(t, want, u.Accepted)
			r.setSafeMode(dfs.SafeModeLeave)
		}
	})
}
