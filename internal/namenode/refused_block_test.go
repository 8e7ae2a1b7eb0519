package namenode

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// setSpaceQuota sets the space quota of the root directory.
func (tc *testCluster) setSpaceQuota(bytes int64) {
	tc.t.Helper()
	require.NoError(tc.t, tc.SetQuota(ctx, asUser("root"), "/", math.MaxInt64, bytes, 0))
}

// requestBlockAfter calls addBlock for /f, and returns its error.
func (tc *testCluster) requestBlockAfter(call int32, previous *dfs.Block, exclude ...dfs.DataNodeID) error {
	req := &protocol.AddBlockRequest{Path: "/f", Holder: "writer", Previous: previous, Exclude: exclude}
	_, err := tc.AddBlock(ctx, asUserWithCallID("root", call), req)
	return err
}

// colinmarc/hdfs and hdfs-native forget a block once they have named it in addBlock.
func TestNewFileClosesAfterRefusedBlock(t *testing.T) {
	const blockSize = 1 << 20
	exhaustQuota := func(r *testCluster) { r.setSpaceQuota(1) }

	for name, c := range map[string]struct {
		policy      string
		isStriped   bool
		limit       func(*Config)
		exhaust     func(*testCluster)
		excludesAll bool
		refusal     string
	}{
		"space quota":    {exhaust: exhaustQuota, refusal: "DiskSpace quota"},
		"RAID-5":         {policy: "RAID5", exhaust: exhaustQuota, refusal: "DiskSpace quota"},
		"erasure coding": {isStriped: true, exhaust: exhaustQuota, refusal: "DiskSpace quota"},
		"storage type quota": {policy: "HOT", refusal: "Quota by storage type", exhaust: func(r *testCluster) {
			require.NoError(r.t, r.SetQuota(ctx, asUser("root"), "/", math.MaxInt64, 1, dfs.StorageDisk))
		}},
		"block limit":  {limit: func(c *Config) { c.Files.MaxBlocks = 1 }, refusal: "maximum number of blocks"},
		"object limit": {limit: func(c *Config) { c.Files.Guards.MaxObjects = 3 }, refusal: "number of objects"},
		"no targets":   {excludesAll: true, refusal: "could only be written to 0"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t, 3, func(cfg *Config) {
				cfg.Files.Erasure.Default = "XOR-2-1-1024k"
				if c.limit != nil {
					c.limit(cfg)
				}
			})
			if c.policy != "" {
				require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/", c.policy))
			}
			if c.isStriped {
				require.NoError(t, r.SetECPolicy(ctx, asUser("root"), "/", ""))
			}

			r.createFile("root", "/f", "writer")
			located := r.addBlock("/f", "writer", nil)
			finished := located.Block
			finished.Length = blockSize
			for i, loc := range located.Locs {
				replica := finished
				if c.isStriped {
					replica.ID += dfs.BlockID(i)
				}
				r.dataNode(loc.Node.UUID).sendIncrementalReport(protocol.EventReceived, replica)
			}
			if c.isStriped {
				finished.Length = 2 * blockSize
			}

			if c.exhaust != nil {
				c.exhaust(r)
			}
			var excluded []dfs.DataNodeID
			if c.excludesAll {
				excluded = []dfs.DataNodeID{r.nodes[0].id, r.nodes[1].id, r.nodes[2].id}
			}
			require.ErrorContains(t, r.requestBlockAfter(1, &finished, excluded...), c.refusal)

			done, err := r.Complete(ctx, asUser("root"), "/f", "writer", nil, 0)
			require.NoError(t, err)
			require.True(t, done)
			require.Equal(t, finished.Length, r.stat("/f").Length)
			r.restartAndVerifyState()
		})
	}
}

func TestAppendClosesAfterRefusedBlock(t *testing.T) {
	runAppendTest(t, func(t *testing.T, r *appendTest, b dfs.Block) {
		r.setSpaceQuota(1)
		b.Length = 150
		requireErrorKind(t, r.requestBlockAfter(11, &b), dfs.DSQuotaExceeded, "DiskSpace quota")
		r.endStep()
		require.False(t, r.complete(12, nil), "no DataNode has reported the appended bytes")

		r.report(dfs.ReplicaFinalized, b, 0, 1, 2)
		require.True(t, r.complete(13, nil))
		require.EqualValues(t, 150, r.stat("/f").Length)
	})
}

// Hadoop's client names the block again, and both calls include its padding.
func TestPaddedAppendClosesAfterRefusedBlock(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/f", 100, 50)
	located, _, err := r.Append(ctx, asUser("root"), "/f", "writer", 0)
	require.NoError(t, err)
	padded := r.reportFinalizedReplicas(located, 60)
	padded.Length += 100

	r.setSpaceQuota(1)
	requireErrorKind(t, r.requestBlockAfter(1, &padded), dfs.DSQuotaExceeded, "DiskSpace quota")

	done, err := r.Complete(ctx, asUser("root"), "/f", "writer", &padded, 0)
	require.NoError(t, err)
	require.True(t, done)
	require.EqualValues(t, 160, r.stat("/f").Length)
}

func TestWriterContinuesAfterRefusedBlock(t *testing.T) {
	for _, namesBlock := range []bool{true, false} {
		runClusterTest(t, func(t *testing.T, r *testCluster) {
			r.createFile("root", "/f", "writer")
			finished := r.reportFinalizedReplicas(r.addBlock("/f", "writer", nil), 1<<20)
			r.setSpaceQuota(1)
			requireErrorKind(t, r.requestBlockAfter(1, &finished), dfs.DSQuotaExceeded, "DiskSpace quota")
			r.setSpaceQuota(1 << 30)

			previous := &finished
			if !namesBlock {
				// This call looks like a retry of the first, but must not get the finished block again.
				previous = nil
				require.ErrorContains(t, r.requestBlockAfter(2, previous), "already contains")
				r.advanceTime(15 * time.Second) // the NameNode completes the block
			}
			require.Equal(t, finished.Length, r.addBlock("/f", "writer", previous).Offset)
		})
	}
}

func TestRefusedStrayAddBlockCommitsNothing(t *testing.T) {
	runAppendTest(t, func(t *testing.T, r *appendTest, b dfs.Block) {
		r.setSpaceQuota(1)
		shorter, outdated := b, b
		shorter.Length--
		outdated.GenStamp--

		require.Error(t, r.requestBlockAfter(9, &b)) // sent before the append
		require.Error(t, r.requestBlockAfter(11, &shorter))
		require.Error(t, r.requestBlockAfter(12, &outdated))
		_, err := r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/f", Holder: "other", Previous: &b})
		require.Error(t, err)

		require.Equal(t, protocol.BlockUnderConstruction, r.lookupBlock(b.ID).State)
		require.False(t, r.complete(13, nil))
	})
}
