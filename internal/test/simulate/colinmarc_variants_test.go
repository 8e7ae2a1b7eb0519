package simulate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
)

// imitateColinmarc makes later writers make the calls of colinmarc/hdfs.
func (f *recoveryFixture) imitateColinmarc() {
	f.ctx = datatransfer.WithColinmarcVariants(f.ctx)
	f.holderPrefix = "go-hdfs-"
}

// allocateUnwrittenBlock adds a block to the closed file /f, for a writer that never sets up the
// pipeline. It returns the block's DataNodes.
func (f *recoveryFixture) allocateUnwrittenBlock() (nodes []*Node) {
	nn := f.NameNode()
	last, _, err := nn.Append(f.ctx, fsckCaller, "/f", "writer", protocol.CreateFlagNewBlock)
	require.NoError(f.t, err)
	added, err := nn.AddBlock(f.ctx, fsckCaller,
		&protocol.AddBlockRequest{Path: "/f", Holder: "writer", Previous: &last.Block})
	require.NoError(f.t, err)

	for _, loc := range added.Locs {
		nodes = append(nodes, findNode(f.DataNodes, loc.Node.IP))
	}
	return nodes
}

// closeTwiceAfterCrash writes /f with colinmarc/hdfs's calls, and kills the DataNode in the middle
// of the pipeline. The second close succeeds, and leaves the last DataNode's replica unfinished.
func (f *recoveryFixture) closeTwiceAfterCrash() (crashed *Node) {
	f.imitateColinmarc()
	f.createOrAppendFile()
	f.writeAndFlush(700)
	time.Sleep(time.Second)

	crashed = f.pipeline()[1]
	f.killNodes(crashed)
	require.Error(f.t, f.writer.Close())
	require.NoError(f.t, f.writer.Close())
	return crashed
}

func TestUnwrittenBlockHidesNoEarlierBytes(t *testing.T) {
	for _, c := range []struct {
		dataNodes   int
		replication uint16
		policy      string
	}{{3, 3, "HOT"}, {5, 3, "HOT"}, {3, 2, "HOT"}, {4, 3, "RAID5-2"}} {
		runRecoveryTest(t, fmt.Sprint(c), withDefaultTimers(c.dataNodes, c.replication), func(s *recoveryFixture) {
			require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", c.policy))
			s.appendRecord()
			s.killNodes(s.allocateUnwrittenBlock()[0])

			// The DataNode is disconnected at first, then down, stale and dead.
			for _, pause := range []time.Duration{time.Second, 10 * time.Second, time.Minute, 11 * time.Minute} {
				time.Sleep(pause)
				s.requireWrittenDataReadable()
				s.requireFsckStatus("HEALTHY")
				require.NotContains(s.t, s.runFsck(), "under construction has")
			}

			s.restartFromCheckpoint()
			s.requireWrittenDataReadable()
		})
	}
}

// The one member that is up has restarted, so it may have lost a replica with flushed bytes.
func TestRestartedMemberDoesNotProveBlockEmpty(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(2, 2), func(s *recoveryFixture) {
		s.appendRecord()
		pipeline := s.allocateUnwrittenBlock()
		s.killNodes(pipeline...)
		s.restartNodes(pipeline[0])
		time.Sleep(10 * time.Second)

		_, err := readFile(s.ctx, s.client, "/f")
		require.ErrorContains(s.t, err, "Cannot obtain block length")
		s.requireFsckStatus("UNAVAILABLE")

		s.restartNodes(pipeline[1])
		s.requireWrittenDataReadable()
		s.requireFsckStatus("HEALTHY")
	})
}

// Hadoop's client asks every location of an open block group for the length. It fails unless one
// tells it, or all deny having a replica.
func TestOpenBlockGroupHidesNoEarlierBytes(t *testing.T) {
	const policy = "XOR-2-1-1024k"
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		admin := s.client.Admin()
		require.NoError(s.t, admin.EnableECPolicy(s.ctx, policy))
		var err error
		s.writer, err = s.client.Create(s.ctx, "/f", client.CreateOptions{BlockSize: 4 << 20, ECPolicy: policy})
		require.NoError(s.t, err)
		defer s.writer.Abort()
		s.write(3 << 20)
		time.Sleep(time.Second)

		requireAllLocationsDeny := func(want int) {
			group := s.lastBlock()
			require.Len(s.t, group.Locs, want)
			require.Len(s.t, group.Indices, want)
			for _, loc := range group.Locs {
				_, err := admin.ReplicaVisibleLength(s.ctx, loc.Node.DataNodeID, group)
				require.True(s.t, dfs.Is(err, dfs.ReplicaNotFound), "%v", err)
			}
		}

		// Only the first internal block has the ID of the group.
		first := s.pipeline()[0]
		s.killNodes(first)
		time.Sleep(time.Second)
		requireAllLocationsDeny(2)

		s.restartNodes(first)
		requireAllLocationsDeny(3)
	})
}

func TestAppendAfterSecondCloseAvoidsCrashedDataNode(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		s.closeTwiceAfterCrash()
		s.appendRecord()
		s.requireWrittenDataReadable()
		require.Len(s.t, s.pipeline(), 2)
	})
}

func TestUnfinishedReplicaIsReplacedOnceItsDataNodeWouldBeStale(t *testing.T) {
	runRecoveryTest(t, "", withDefaultTimers(3, 3), func(s *recoveryFixture) {
		crashed := s.closeTwiceAfterCrash()
		time.Sleep(defaultStaleInterval + 15*time.Second)
		require.Equal(s.t, 2, s.countReadableReplicas())
		require.Contains(s.t, s.runFsck(), "Under replicated")
		require.EqualValues(s.t, 1, s.NameNode().ClusterStatus(s.ctx).Repair.Remaining)

		s.restartNodes(crashed)
		time.Sleep(15 * time.Second)
		require.Equal(s.t, 3, s.countReadableReplicas())
	})
}

// A program that writes on after an error reaches the end of the block, and asks for the next one.
func TestWriteAfterErrorHidesNoEarlierBytes(t *testing.T) {
	for name, c := range map[string]struct {
		dataNodes        int
		policy           string
		isNew            bool // the file has no closed bytes
		unsent           int  // bytes that the block lacks when its pipeline fails
		restartsNameNode bool
	}{
		"full block":       {dataNodes: 3, policy: "HOT"},
		"unsent bytes":     {dataNodes: 3, policy: "HOT", unsent: 1000},
		"new file":         {dataNodes: 3, policy: "HOT", isNew: true},
		"one DataNode":     {dataNodes: 1, policy: "HOT"},
		"RAID-5":           {dataNodes: 4, policy: "RAID5-2"},
		"NameNode restart": {dataNodes: 3, policy: "HOT", restartsNameNode: true},
	} {
		runRecoveryTest(t, name, withDefaultTimers(c.dataNodes, 3), func(s *recoveryFixture) {
			require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", c.policy))
			s.imitateColinmarc()
			if !c.isNew {
				s.appendRecord()
			}
			s.createOrAppendFile()
			s.writeAndFlush(BlockSize - len(s.data) - c.unsent)
			time.Sleep(time.Second)

			first := s.pipeline()[0]
			s.killNodes(first)
			s.restartNodes(first)
			if c.restartsNameNode {
				s.restartFromCheckpoint()
			}

			for range 5 {
				_, err := s.writer.Write(make([]byte, BlockSize))
				require.Error(s.t, err)
			}
			require.Error(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
			s.requireNothingLost()
		})
	}
}

// colinmarc/hdfs does not retry addBlock, so the NameNode must outwait the delay.
func TestLateReportsFailNoColinmarcWriter(t *testing.T) {
	const delay = 50 * time.Second
	for _, lateNodes := range []int{2, 3} {
		runRecoveryTest(t, fmt.Sprint(lateNodes), withDefaultTimers(3, 3), func(s *recoveryFixture) {
			s.imitateColinmarc()
			s.createOrAppendFile()
			s.write(BlockSize)

			setDelayed := func(isDelayed bool) {
				for _, n := range s.DataNodes[:lateNodes] {
					s.Net.SetPartitioned(n.IP, s.NameNodes[0].IP, isDelayed)
				}
			}
			setDelayed(true)
			defer time.AfterFunc(delay, func() { setDelayed(false) }).Stop()

			began := time.Now()
			s.write(2 * BlockSize)
			if lateNodes < len(s.DataNodes) {
				require.Less(s.t, time.Since(began), time.Second, "one report suffices")
			}
			require.NoError(s.t, s.writer.Close())
			s.requireWrittenDataReadable()
		})
	}
}
