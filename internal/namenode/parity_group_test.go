package namenode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/control"
)

const kib = 1 << 10

func TestBlocksFormParityGroups(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		one, two := r.putFileTwoBlocksAtATime("/r/one", kib, kib, kib, kib), r.putFileTwoBlocksAtATime("/r/two", kib, kib, kib, kib)
		for _, b := range append(one, two...) {
			require.Len(t, r.nodesWithReplica(b), 2, "a pipeline of two")
		}
		r.simulateUntil("all are grouped", func() bool { return r.areBlocksInParityGroups(one, two) })
		require.Equal(t, int64(8*kib*5/4), r.usedBytes(), "a quarter more than the data")
		require.Len(t, r.committedParityGroups(), 2)
		r.requireReadable("/r/one")
		r.requireReadable("/r/two")
		for _, g := range r.committedParityGroups() {
			nodes := map[string]bool{r.nodesWithReplica(g.Parity)[0]: true}
			for _, m := range g.Members {
				nodes[r.nodesWithReplica(m.Block)[0]] = true
			}
			require.Len(t, nodes, 5, "each block on a node of its own")
		}
		c := r.NamespaceCounts()
		require.Equal(t, []int64{2, 8, 0, 2 * kib}, []int64{c.Groups, c.Members, c.DeletedDataBlocks, c.ParityBytes})
		require.EqualValues(t, 2, r.BlockStats().Parity.Encodings)
		sum, err := r.ContentSummary(t.Context(), asUser("root"), "/r")
		require.NoError(t, err)
		require.EqualValues(t, 3*8*kib, sum.Space, "the recorded replication")
		_, found, err := r.runFsck("root", "/r/one")
		require.NoError(t, err)
		for _, b := range found["/r/one"].Blocks {
			require.NotNil(t, b.Group)
			require.Equal(t, 1, b.Expected)
			require.Zero(t, b.Group.Missing)
			require.Empty(t, b.Misplaced)
			require.False(t, b.IsAtRisk())
		}
		r.restartAndSendBlockReports()
		require.Empty(t, r.SafeModeText())
		r.simulateSeconds(20)
		require.True(t, r.areBlocksInParityGroups(one, two), "a restart changes nothing\n%s", r.describeReplicasAndGroups())
		r.requireReadable("/r/one")
	})
}

// Small files share parity groups, whose blocks may have any length.
func TestSmallFilesShareParityGroups(t *testing.T) {
	runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
		var all [][]dfs.Block
		for i, l := range []int64{100, 2000, 1, 777, 512, 90, 1500} {
			all = append(all, r.putFile("/r/f"+string(rune('a'+i)), l))
		}
		r.simulateUntil("all are grouped", func() bool { return r.areBlocksInParityGroups(all...) })
		for i := range all {
			r.requireReadable("/r/f" + string(rune('a'+i)))
		}
	})
}

// A failure between any two steps of forming a parity group only delays it, and leaves no orphaned
// blocks.
func TestParityGroupsFormDespiteFailures(t *testing.T) {
	faults := map[string]func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool{
		"the order is lost": func(*raidTestCluster, *fakeDataNode, protocol.Command) bool { return true },
		"the encoding fails": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			require.NoError(
				r.t,
				r.ReportParityResult(ctx, &protocol.ReconstructionResult{UUID: d.id.UUID, PoolID: r.ClusterInfo().PoolID, Block: c.Block, Err: "no room"}),
			)
			return true
		},
		"the answer is lost": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			r.storeReplica(d, dfs.Block{ID: c.Block.ID, GenStamp: c.Block.GenStamp, Length: kib}, make([]byte, kib))
			return true
		},
		"the NameNode restarts before the encoding": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			r.restartAndSendBlockReports()
			return true
		},
		"the NameNode restarts during the encoding": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			r.restartAndSendBlockReports()
			r.executeEncodeCommand(d, c) // the restarted NameNode does not know this encoding task
			return true
		},
		"the NameNode restarts after the commit": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			r.executeEncodeCommand(d, c)
			r.restartAndSendBlockReports()
			return true
		},
		"the datanode restarts": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			r.registerAndSendBlockReport(d)
			return true
		},
		"the sums are wrong": func(r *raidTestCluster, d *fakeDataNode, c protocol.Command) bool {
			done := &protocol.ReconstructionResult{UUID: d.id.UUID, PoolID: r.ClusterInfo().PoolID, Block: c.Block, Storage: d.disk.UUID, CRC: 1}
			done.Block.Length = kib
			for _, s := range c.Sources {
				done.Members = append(done.Members, protocol.ParityMember{Block: s.Block, CRC: 7, Checksum: dfs.ChecksumCRC32C, BytesPer: 512})
			}
			r.storeReplica(d, done.Block, make([]byte, kib))
			_ = r.ReportParityResult(ctx, done) // a late encoding result must change nothing, whether or not it fails
			require.Empty(r.t, r.committedParityGroups())
			return true
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
				left := 2
				r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
					if c.Kind != protocol.CmdReconstruct || left == 0 {
						return false
					}
					left--
					return fault(r, d, c)
				}
				blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
				r.simulateUntil("all are grouped and nothing is left over", func() bool { return r.areBlocksInParityGroups(blocks) })
				require.Less(t, left, 2)
				r.requireReadable("/r/f")
			})
		})
	}
}

// A file can safely be deleted or modified at any stage while its parity group is being formed.
func TestFileChangesDuringParityEncoding(t *testing.T) {
	remove := func(r *raidTestCluster) {
		ok, err := r.Delete(ctx, asUser("root"), "/r/f", false)
		require.NoError(r.t, err)
		require.True(r.t, ok)
	}
	overwrite := func(r *raidTestCluster) {
		req := newCreateRequest("/r/f", "writer")
		req.Flags |= protocol.CreateFlagOverwrite
		_, err := r.Create(ctx, asUser("root"), req)
		require.NoError(r.t, err)
		r.addBlocksAndClose("/r/f", nil, kib)
	}
	grow := func(r *raidTestCluster) {
		lb, _, err := r.Append(ctx, asUser("root"), "/r/f", "writer", 0)
		require.NoError(r.t, err)
		if lb == nil {
			r.addBlocksAndClose("/r/f", nil, kib)
			return
		}
		// The appending writer continues the file's last block under a new generation stamp.
		next, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "writer")
		require.NoError(r.t, err)
		b := dfs.Block{ID: lb.ID, GenStamp: next.GenStamp, Length: lb.Length + 100}
		r.expected[b.ID] = append(r.expected[b.ID][:lb.Length:lb.Length], make([]byte, 100)...)
		req := &protocol.UpdatePipelineRequest{Holder: "writer", Old: lb.Block, New: b}
		for _, loc := range lb.Locs {
			req.Nodes = append(req.Nodes, loc.Node.DataNodeID)
			req.Storages = append(req.Storages, loc.Storage)
		}
		require.NoError(r.t, r.UpdatePipeline(ctx, asUser("root"), req))
		for _, loc := range lb.Locs {
			r.storeReplica(r.dataNode(loc.Node.UUID), b, r.expected[b.ID])
		}
		done, err := r.Complete(ctx, asUser("root"), "/r/f", "writer", &b, 0)
		require.NoError(r.t, err)
		require.True(r.t, done)
	}
	for name, change := range map[string]func(*raidTestCluster){"delete": remove, "overwrite": overwrite, "append": grow} {
		for _, when := range []string{"before the encoding", "before the commit", "after the commit"} {
			t.Run(name+" "+when, func(t *testing.T) {
				runRAIDTest(t, 6, func(t *testing.T, r *raidTestCluster) {
					once := true
					r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
						if c.Kind != protocol.CmdReconstruct || !once {
							return false
						}
						once = false
						if when == "before the encoding" {
							change(r)
						}
						if when == "before the commit" {
							r.encodeParityWithDelayedReport(d, c, func() { change(r) })
						} else {
							r.executeEncodeCommand(d, c)
						}
						if when == "after the commit" {
							change(r)
						}
						return true
					}
					r.putFile("/r/f", kib, kib-100)
					other := r.putFile("/r/other", kib, kib)
					r.simulateUntil("all that is left is grouped", func() bool { return !once && r.areBlocksInParityGroups(r.fileBlocks("/r/f"), other) })
					r.requireReadable("/r/other")
					if r.exists("/r/f") {
						r.requireReadable("/r/f")
					}
					for _, p := range []string{"/r/f", "/r/other"} {
						_, err := r.Delete(ctx, asUser("root"), p, false)
						require.NoError(t, err)
					}
					r.simulateUntil("nothing is left", func() bool { return r.usedBytes() == 0 })
					require.Empty(t, r.committedParityGroups())
				})
			})
		}
	}
}

// encodeParityWithDelayedReport encodes a parity block and calls beforeReport before it reports the
// result.
func (r *raidTestCluster) encodeParityWithDelayedReport(d *fakeDataNode, c protocol.Command, beforeReport func()) {
	all := make([]byte, 0)
	done := &protocol.ReconstructionResult{UUID: d.id.UUID, PoolID: r.ClusterInfo().PoolID, Block: c.Block, Storage: d.disk.UUID}
	for _, s := range c.Sources {
		k := r.disks[d.id.UUID][s.Block.ID]
		done.Members = append(done.Members, protocol.ParityMember{Block: k.block, CRC: crc32c(k.data), Checksum: dfs.ChecksumCRC32C, BytesPer: 512})
		all = append(all, make([]byte, max(0, len(k.data)-len(all)))...)
		for i, x := range k.data {
			all[i] ^= x
		}
	}
	done.Block.Length, done.CRC = int64(len(all)), crc32c(all)
	r.expected[c.Block.ID] = all
	r.storeReplica(d, done.Block, all)
	beforeReport()
	require.NoError(r.t, r.ReportParityResult(ctx, done))
}

func (r *raidTestCluster) fileBlocks(p string) (blocks []dfs.Block) {
	if !r.exists(p) {
		return nil
	}
	lb, err := r.BlockLocations(asUser("root"), p, 0, 1<<40)
	require.NoError(r.t, err)
	for _, b := range lb.Blocks {
		blocks = append(blocks, b.Block)
	}
	return blocks
}

// An append to a file whose last block is in a parity group starts a new block. This works with
// every client, because Append returns no block to continue.
func TestAppendToParityProtectedFileStartsNewBlock(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		first := r.putFile("/r/f", kib, 100)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(first) })
		lb, st, err := r.Append(ctx, asUser("root"), "/r/f", "writer", 0)
		require.NoError(t, err)
		require.Nil(t, lb)
		require.EqualValues(t, kib+100, st.Length)
		r.addBlocksAndClose("/r/f", nil, 50) // pass no previous block, as Hadoop's client does
		require.Len(t, r.fileBlocks("/r/f"), 3)
		require.EqualValues(t, kib+150, r.stat("/r/f").Length)
		lb, _, err = r.Append(ctx, asUser("root"), "/r/f", "writer", protocol.CreateFlagNewBlock)
		require.NoError(t, err)
		require.NotNil(t, lb)
		r.addBlocksAndClose("/r/f", &lb.Block, kib-100) // it passes a multiple of the block size
		r.simulateUntil("all are grouped", func() bool { return r.areBlocksInParityGroups(r.fileBlocks("/r/f")) })
		r.requireReadable("/r/f")
		lb, _, err = r.Append(ctx, asUser("root"), "/r/f", "writer", 0)
		require.NoError(t, err)
		require.Nil(t, lb)
		done, err := r.Complete(ctx, asUser("root"), "/r/f", "writer", nil, 0)
		require.NoError(t, err)
		require.True(t, done, "nothing was written")
	})
}

func TestAppendedBlockJoinsParityGroupOnlyAtRest(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		partners := 0
		offerPartners := func() {
			for range 3 {
				partners++
				r.putFile(fmt.Sprint("/r/partner", partners), 100)
			}
			for range 120 {
				r.simulateOneSecond()
			}
		}
		first := r.putFile("/r/f", 100)[0]
		offerPartners()
		require.NotZero(t, r.parityGroupID(first))
		_, _, err := r.Append(ctx, asUser("root"), "/r/f", "writer", 0)
		require.NoError(t, err)
		last := r.addBlocksAndClose("/r/f", nil, 100)[0]
		for _, days := range []int{0, 7, 11} {
			require.Zero(t, r.parityGroupID(last))
			require.Len(t, r.nodesWithReplica(last), 2)
			modTime := time.Now().AddDate(0, 0, -days).UnixMilli()
			require.NoError(t, r.SetTimes(ctx, asUser("root"), "/r/f", modTime, -1))
			offerPartners()
		}
		require.NotZero(t, r.parityGroupID(last))
		r.requireReadable("/r/f")
	}, func(c *Config) { c.Blocks.Repair.SweepInterval = time.Second })
}

func TestTruncateOfBlockInParityGroup(t *testing.T) {
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
		other := r.putFile("/r/g", kib)
		r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks, other) })
		done, err := r.Truncate(ctx, asUser("root"), "/r/f", 3*kib, "x")
		require.NoError(t, err)
		require.True(t, done, "at a block's end nothing has to be cut")

		done, err = r.Truncate(ctx, asUser("root"), "/r/f", 2*kib+100, "x")
		require.NoError(t, err)
		require.False(t, done)
		var cut protocol.Command
		r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
			if c.Kind == protocol.CmdRecover {
				cut = c
			}
			return c.Kind == protocol.CmdRecover
		}
		r.simulateUntil("the cut is ordered", func() bool { return cut.Kind != 0 })
		require.Equal(t, blocks[2], cut.Sources[0].Block)
		require.Equal(t, cut.Sources[0].Targets[0].Node, cut.Targets[0].Node, "the holder makes the copy")
		require.EqualValues(t, 100, cut.NewLength)
		require.NotZero(t, r.parityGroupID(blocks[2]), "parity protects the source until then")
		r.commitTruncateRecovery(cut, 100)
		require.EqualValues(t, 2*kib+100, r.stat("/r/f").Length)
		r.simulateUntil("all are grouped again", func() bool { return r.areBlocksInParityGroups(r.fileBlocks("/r/f"), other) })
		r.requireReadable("/r/f")
		r.requireReadable("/r/g")
	})
}

// No DataNode reports a result here, as if it were full or could not reach the targets.
func TestFailingTruncateInParityGroupTriesOtherWays(t *testing.T) {
	for _, areOthersSilent := range []bool{false, true} {
		runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
			blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
			r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
			r.simulateSeconds(60)
			holder := r.nodesWithReplica(blocks[0])[0]
			r.checkRedundancy = !areOthersSilent
			for _, d := range r.nodes {
				if areOthersSilent && d.id.UUID != holder {
					r.killDataNode(d.id.UUID)
				}
			}
			var primaries []string
			var required []int
			r.intercept = func(d *fakeDataNode, c protocol.Command) bool {
				if c.Kind == protocol.CmdRecover {
					primaries, required = append(primaries, d.id.UUID), append(required, c.MinReplicas)
				}
				return true
			}
			_, err := r.Truncate(ctx, asUser("root"), "/r/f", 100, "x")
			require.NoError(t, err)
			r.simulateSeconds(200)
			if areOthersSilent {
				require.Greater(t, len(primaries), 1, "the retries must not wait for a stale DataNode")
				return
			}
			require.Equal(t, holder, primaries[0])
			require.NotEqual(t, holder, primaries[1])
			require.Equal(t, []int{2, 2, 2, 2, 0}, required)
		})
	}
}

func TestTruncateOfMissingBlockInParityGroup(t *testing.T) {
	for lost := 1; lost <= 2; lost++ {
		runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
			blocks := r.putFileTwoBlocksAtATime("/r/f", kib, kib, kib, kib)
			r.simulateUntil("grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
			r.simulateSeconds(60)
			r.intercept = func(*fakeDataNode, protocol.Command) bool { return true }
			for _, b := range blocks[:lost] {
				for _, uuid := range r.nodesWithReplica(b) {
					r.dataNode(uuid).sendIncrementalReport(protocol.EventDeleted, b)
				}
			}
			_, err := r.Truncate(ctx, asUser("root"), "/r/f", 100, "x")
			if lost > 1 {
				requireErrorKind(t, err, dfs.Retriable, "truncate to 0 bytes to drop it")
				return
			}
			require.NoError(t, err)
			require.NoError(t, r.FsckTree(ctx, asUser("root"), "/r/f", func(f *protocol.FileHealth) error {
				require.False(t, f.Blocks[0].IsLost(), "the source can be reconstructed")
				return nil
			}))
			_, path, err := r.FsckBlock(asUser("root"), blocks[0].ID)
			require.NoError(t, err)
			require.Equal(t, "/r/f", path)
		})
	}
}

// commitTruncateRecovery finishes a truncate recovery as its primary DataNode would.
func (r *raidTestCluster) commitTruncateRecovery(c protocol.Command, length int64) {
	r.expected[c.Block.ID] = r.expected[c.Sources[0].Block.ID][:length:length]
	b := dfs.Block{ID: c.Block.ID, GenStamp: c.RecoveryID, Length: length}
	for _, t := range c.Targets {
		r.storeReplica(r.dataNode(t.Node.UUID), b, r.expected[b.ID])
	}
	require.NoError(r.t, r.CommitBlockSync(ctx, &control.CommitSyncRequest{PoolID: r.ClusterInfo().PoolID, Block: c.Block, NewStamp: c.RecoveryID,
		NewLength: length, Close: true, Targets: c.Targets}))
}

func TestFsckFindsParityGroupMemberThatAwaitsCleanup(t *testing.T) {
	long.SkipIfSampling(t)
	runRAIDTest(t, 5, func(t *testing.T, r *raidTestCluster) {
		blocks := r.putFileTwoBlocksAtATime("/r/m", kib, kib, kib, kib)
		r.simulateUntil("all are grouped", func() bool { return r.areBlocksInParityGroups(blocks) })
		for _, name := range []string{"a", "z"} { // too many inodes for one edit to free
			names := slices.Repeat([]string{name}, 6000)
			_, err := r.Propose(ctx, &op.Mkdirs{Parent: r.stat("/r").ID, Names: names, CreateParent: true})
			require.NoError(t, err)
		}
		_, err := r.Propose(ctx, &op.Delete{Parent: dfs.RootInodeID, Name: "r", Recursive: true})
		require.NoError(t, err)
		r.readNamespace(func(ns *namespace.State) {
			b, exists := ns.Block(blocks[0].ID)
			require.True(t, exists)
			require.Equal(t, protocol.BlockOfFile, b.Kind)
		})
		health, _, err := r.FsckBlock(asUser("root"), blocks[0].ID)
		require.NoError(t, err)
		require.NotEmpty(t, health.Replicas)
	})
}
