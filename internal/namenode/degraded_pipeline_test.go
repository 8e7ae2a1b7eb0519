package namenode

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// replaceLastNode asks for a replacement of lb's third DataNode, and runs meanwhile during the call.
func (tc *testCluster) replaceLastNode(lb *dfs.LocatedBlock, meanwhile func()) *dfs.LocatedBlock {
	result := make(chan *dfs.LocatedBlock, 1)
	go func() {
		b, err := tc.AdditionalDatanode(ctx, asUser("root"), &protocol.AdditionalDatanodeRequest{
			Path: "/f", Holder: "w", Block: lb.Block, Count: 1,
			Existing: []dfs.DataNodeID{lb.Locs[0].Node.DataNodeID, lb.Locs[1].Node.DataNodeID},
			Exclude:  []dfs.DataNodeID{lb.Locs[2].Node.DataNodeID},
		})
		assert.NoError(tc.t, err)
		result <- b
	}()
	synctest.Wait()
	require.Empty(tc.t, result, "nothing shows yet whether the DataNode is alive")
	meanwhile()
	return <-result
}

func TestBrokenDataNodeIsOfferedOnlyTwice(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		failed := r.dataNode(lb.Locs[2].Node.UUID)
		sendHeartbeat := func() {
			r.advanceTime(time.Second)
			failed.sendHeartbeat()
		}
		for range 2 {
			for _, want := range []int{3, 3, 2} {
				require.Len(t, r.replaceLastNode(lb, sendHeartbeat).Locs, want)
			}
			lb.Length++
		}
	})
}

// A DataNode that cannot store the NameNode's epoch, as on a full disk, registers again and again.
func TestDataNodeIsOfferedAgainOnlyAfterRestart(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		failed := r.dataNode(lb.Locs[2].Node.UUID)
		register := func() {
			r.advanceTime(time.Second)
			failed.register()
			failed.sendBlockReport()
		}

		for range 2 {
			failed.incarnation++
			register()

			for _, want := range []int{3, 3, 2} {
				require.Len(t, r.replaceLastNode(lb, register).Locs, want)
			}
		}
	})
}

func TestWriterWithoutReplacementGetsAdviceAndCanGoOn(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.createFile("root", "/f", "w")
		lb := r.addBlock("/f", "w", nil)
		began := time.Now()
		left := r.replaceLastNode(lb, func() {}).Locs
		require.InDelta(t, 30, time.Since(began).Seconds(), 1)
		require.Len(t, left, 2)
		require.Contains(t, left[0].Storage, "best-effort=true")

		fresh, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
		require.NoError(t, err)
		require.NoError(t, r.UpdatePipeline(ctx, asUser("root"), &protocol.UpdatePipelineRequest{
			Holder: "w", Old: lb.Block, New: fresh.Block,
			Nodes:    []dfs.DataNodeID{left[0].Node.DataNodeID, left[1].Node.DataNodeID},
			Storages: []string{left[0].Storage, left[1].Storage},
		}))
		require.Len(t, r.blocks.ExpectedLocations(lb.ID), 2)
	})
}

func TestAddBlockUsesExcludedDataNodesThatHaveRestarted(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.createFile("root", "/f", "w")
		req := &protocol.AddBlockRequest{Path: "/f", Holder: "w"}
		for _, d := range r.nodes {
			req.Exclude = append(req.Exclude, d.id)
			req.LastSeen = append(req.LastSeen, r.blocks.Node(d.id.UUID).LastUpdate)
		}
		_, err := r.AddBlock(ctx, asUser("root"), req)
		require.Error(t, err)
		r.advanceTime(time.Second)
		r.nodes[0].register()
		r.nodes[1].register()
		lb, err := r.AddBlock(ctx, asUser("root"), req)
		require.NoError(t, err)
		require.Len(t, lb.Locs, 2)
	})
}

// The NameNode cannot connect to the DataNodes, but their heartbeats arrive.
func TestFalseAlarmDoesNotLowerReplicationOfAppend(t *testing.T) {
	hang := func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.writeFile("/f", 10)
		for _, d := range r.nodes {
			time.AfterFunc(3*time.Second, d.sendHeartbeat)
		}
		lb, status, err := r.Append(ctx, asUser("root"), "/f", "w", protocol.CreateFlagAppend)
		require.NoError(t, err)
		require.Len(t, lb.Locs, 3)
		require.EqualValues(t, 3, status.Replication)
	}, func(c *Config) { c.Dial = hang })
}

func TestPipelineOfOneIsRefusedIfAnotherDataNodeCouldJoin(t *testing.T) {
	for name, c := range map[string]struct {
		dataNodes int
		before    func(*testCluster, *protocol.UpdatePipelineRequest)
		isRefused bool
	}{
		"three DataNodes": {dataNodes: 3, isRefused: true},
		"two DataNodes":   {dataNodes: 2},
		"the others are down": {dataNodes: 3, before: func(r *testCluster, req *protocol.UpdatePipelineRequest) {
			time.Sleep(time.Minute)
			r.dataNode(req.Nodes[0].UUID).sendHeartbeat()
		}},
		"the writer has tried the others": {dataNodes: 3, before: func(r *testCluster, req *protocol.UpdatePipelineRequest) {
			_, err := r.AdditionalDatanode(ctx, asUser("root"), &protocol.AdditionalDatanodeRequest{
				Holder: "w", Block: req.Old, Existing: req.Nodes, Count: 2,
			})
			require.NoError(r.t, err)
		}},
		"the block is finished": {dataNodes: 3, before: func(r *testCluster, req *protocol.UpdatePipelineRequest) {
			time.AfterFunc(time.Second, func() {
				r.dataNode(req.Nodes[0].UUID).sendIncrementalReport(protocol.EventReceived, req.New)
			})
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestCluster(t, c.dataNodes)
			r.writeFile("/f", 10)
			lb, _, err := r.Append(ctx, asUser("root"), "/f", "w", 0)
			require.NoError(t, err)
			fresh, err := r.UpdateBlockForPipeline(ctx, asUser("root"), lb.Block, "w")
			require.NoError(t, err)
			req := &protocol.UpdatePipelineRequest{
				Holder: "w", Old: lb.Block, New: fresh.Block,
				Nodes: []dfs.DataNodeID{lb.Locs[0].Node.DataNodeID}, Storages: []string{lb.Locs[0].Storage},
			}
			if c.before != nil {
				c.before(r, req)
			}

			err = r.UpdatePipeline(ctx, asUser("root"), req)
			require.Equal(t, c.isRefused, err != nil, "%s: %v", name, err)
		})
	}
}
