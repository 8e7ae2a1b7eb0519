package minicluster_test

import (
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
)

const rogueBlockSize = 1 << 20

// rogueWriter is an unprivileged user who sends arbitrary requests to the DataNodes.
type rogueWriter struct {
	*testing.T
	cluster *minicluster.Cluster
	caller  *protocol.Caller
}

func newRogueWriter(t *testing.T, c *minicluster.Cluster) rogueWriter {
	require.NoError(t, c.Client().SetPermission(t.Context(), "/", 0o777))
	return rogueWriter{T: t, cluster: c, caller: &protocol.Caller{User: "bob"}}
}

// allocateBlock creates a file and returns its first block with the write token.
func (w rogueWriter) allocateBlock(path string, replication uint16) *dfs.LocatedBlock {
	nn := w.cluster.NameNode()
	_, err := nn.Create(w.Context(), w.caller, &protocol.CreateRequest{Path: path, Mode: 0o600, Holder: "bob",
		Flags: protocol.CreateFlagCreate, Replication: replication, BlockSize: rogueBlockSize})
	require.NoError(w, err)
	b, err := nn.AddBlock(w.Context(), w.caller, &protocol.AddBlockRequest{Path: path, Holder: "bob"})
	require.NoError(w, err)
	return b
}

func (w rogueWriter) completeFile(path string, b dfs.Block, length int) {
	b.Length = int64(length)
	eventually(w.T, "the file is closed", func() bool {
		closed, err := w.cluster.NameNode().Complete(w.Context(), w.caller, path, "bob", &b, 0)
		require.NoError(w, err)
		return closed
	})
}

func (w rogueWriter) dialDataNode(node dfs.DataNodeID) *datatransfer.Conn {
	nc, err := net.Dial("tcp", node.TransferAddr())
	require.NoError(w, err)
	w.Cleanup(func() { nc.Close() })
	return datatransfer.NewConn(nc)
}

func newWriteBlockRequest(b *dfs.LocatedBlock) *datatransfer.WriteRequest {
	return &datatransfer.WriteRequest{Block: datatransfer.BlockRef{PoolID: b.PoolID, Block: b.Block, Token: b.Token},
		Client: "bob", Stage: datatransfer.StageSetupCreate, PipelineSize: 1, Checksum: datatransfer.DefaultChecksum}
}

// sendReplica writes a whole replica to one DataNode.
func (w rogueWriter) sendReplica(node dfs.DataNodeID, q *datatransfer.WriteRequest, data []byte) error {
	q.SmallBlock = true
	conn := w.dialDataNode(node)
	require.NoError(w, conn.SendSmallBlock(q, func(dst []byte) []byte { return q.Checksum.AppendSmallBlock(dst, data) }))
	resp, err := conn.ReadSmallBlockResponse(new(datatransfer.Ack))
	require.NoError(w, err)
	return resp.Err()
}

// callDataNode sends a request and returns the error in its response.
func (w rogueWriter) callDataNode(node dfs.DataNodeID, q datatransfer.Request) error {
	resp, err := w.dialDataNode(node).Call(q)
	require.NoError(w, err)
	return resp.Err()
}

// nodeOutsidePipeline returns a DataNode that is not among b's locations.
func (w rogueWriter) nodeOutsidePipeline(b *dfs.LocatedBlock) dfs.DataNodeID {
	nodes := w.cluster.NameNode().Datanodes(dfs.ReportLive)
	i := slices.IndexFunc(nodes, func(n dfs.DataNodeInfo) bool {
		return !slices.ContainsFunc(b.Locs, func(l dfs.ReplicaLoc) bool { return l.Node.UUID == n.UUID })
	})
	return nodes[i].DataNodeID
}

// A write token allows only the write for which the NameNode has issued it.
func TestWriteTokenCannotBeMisused(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	c := startCluster(t, minicluster.Config{Datanodes: 3, Settings: []string{"dfs.block.access.token.enable=true"}})
	nn := c.NameNode()
	ctx := t.Context()
	data := []byte("data")
	const closed = "not under construction"
	const outside = "not in the block's pipeline"

	for name, attack := range map[string]func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID){
		"invented generation stamp": func(w rogueWriter, _ string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			q := newWriteBlockRequest(b)
			q.NewStamp = b.GenStamp + 1<<30
			require.ErrorContains(w, w.callDataNode(node, q), "never issued")
			b.GenStamp += 1 << 30
			require.ErrorContains(w, w.sendReplica(node, newWriteBlockRequest(b), data), "never issued")
		},
		"node outside the pipeline": func(w rogueWriter, _ string, b *dfs.LocatedBlock, _ dfs.DataNodeID) {
			require.ErrorContains(w, w.callDataNode(w.nodeOutsidePipeline(b), newWriteBlockRequest(b)), outside)
			require.ErrorContains(w, w.sendReplica(w.nodeOutsidePipeline(b), newWriteBlockRequest(b), data), outside)
		},
		"posing as a DataNode": func(w rogueWriter, _ string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			q := newWriteBlockRequest(b)
			q.Client = ""
			require.ErrorContains(w, w.callDataNode(node, q), "Only a DataNode")
			q = newWriteBlockRequest(b)
			q.Stage = datatransfer.StageTransferFinalized
			require.ErrorContains(w, w.callDataNode(node, q), "Only a DataNode")
		},
		"longer than the block size": func(w rogueWriter, _ string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			conn := w.dialDataNode(node)
			q := newWriteBlockRequest(b)
			resp, err := conn.Call(q)
			require.NoError(w, err)
			require.NoError(w, resp.Err())
			// The DataNode might close the connection before it has read the whole replica.
			_, _ = conn.Write(q.Checksum.AppendSmallBlock(nil, make([]byte, rogueBlockSize+512)))
			require.Error(w, conn.ReadAck(new(datatransfer.Ack)))
		},
		"understated length": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			require.NoError(w, w.sendReplica(node, newWriteBlockRequest(b), data))
			b.Length = 1
			_, err := nn.AddBlock(ctx, w.caller, &protocol.AddBlockRequest{Path: path, Holder: "bob", Previous: &b.Block})
			require.True(w, dfs.Is(err, dfs.NotReplicatedYet), "%v", err)
		},
		"after delete": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			_, err := nn.Delete(ctx, w.caller, path, false)
			require.NoError(w, err)
			require.ErrorContains(w, w.sendReplica(node, newWriteBlockRequest(b), data), closed)
		},
		"after abandonBlock": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			require.NoError(w, nn.AbandonBlock(ctx, w.caller, b.Block, path, "bob", 0))
			require.ErrorContains(w, w.sendReplica(node, newWriteBlockRequest(b), data), closed)
		},
		"after close": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			require.NoError(w, w.sendReplica(node, newWriteBlockRequest(b), data))
			spare, err := nn.UpdateBlockForPipeline(ctx, w.caller, b.Block, "bob")
			require.NoError(w, err)
			w.completeFile(path, b.Block, len(data))
			require.ErrorContains(w, w.sendReplica(w.nodeOutsidePipeline(b), newWriteBlockRequest(b), []byte("DATA")), closed)
			for _, stage := range []datatransfer.Stage{datatransfer.StageSetupAppend, datatransfer.StageSetupAppendRecovery,
				datatransfer.StageStreamingRecovery, datatransfer.StageCloseRecovery} {
				for _, granted := range []*dfs.LocatedBlock{b, spare} {
					q := newWriteBlockRequest(b)
					q.Stage = stage
					q.Block.Token = granted.Token
					q.NewStamp = granted.GenStamp
					q.MinBytes = int64(len(data))
					q.MaxBytes = q.MinBytes
					require.ErrorContains(w, w.callDataNode(node, q), closed, "%v", stage)
				}
			}
		},
		"after another user has reopened the file": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			require.NoError(w, w.sendReplica(node, newWriteBlockRequest(b), data))
			w.completeFile(path, b.Block, len(data))
			require.NoError(w, c.Client().SetOwner(ctx, path, "alice", ""))
			_, _, err := nn.Append(ctx, &protocol.Caller{User: "alice"}, path, "alice", 0)
			require.NoError(w, err)
			q := newWriteBlockRequest(b)
			q.Stage = datatransfer.StageSetupAppend
			q.MinBytes = int64(len(data))
			require.ErrorContains(w, w.callDataNode(node, q), "Permission denied")
		},
		"transfer": func(w rogueWriter, path string, b *dfs.LocatedBlock, node dfs.DataNodeID) {
			require.NoError(w, w.sendReplica(node, newWriteBlockRequest(b), data))
			offer, err := nn.AdditionalDatanode(ctx, w.caller, &protocol.AdditionalDatanodeRequest{
				Path: path, Block: b.Block, Holder: "bob", Existing: []dfs.DataNodeID{node}, Count: 1})
			require.NoError(w, err)
			transfer := func(to dfs.DataNodeID) error {
				return w.callDataNode(node, &datatransfer.TransferRequest{Client: "bob", Targets: []protocol.Target{{Node: to}},
					Block: datatransfer.BlockRef{PoolID: b.PoolID, Block: b.Block, Token: offer.Token}})
			}
			offered := offer.Locs[1].Node.DataNodeID
			ownMachine := offered
			ownMachine.XferPort = 1
			require.ErrorContains(w, transfer(ownMachine), "no DataNode with this id")
			require.ErrorContains(w, transfer(w.nodeOutsidePipeline(offer)), outside)
			require.NoError(w, transfer(offered))
			w.completeFile(path, b.Block, len(data))
			require.ErrorContains(w, transfer(offered), closed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRogueWriter(t, c)
			path := "/" + name
			b := w.allocateBlock(path, 1)
			attack(w, path, b, b.Locs[0].Node.DataNodeID)
		})
	}

	t.Run("internal block on another one's DataNode", func(t *testing.T) {
		w := newRogueWriter(t, c)
		require.NoError(t, c.Client().Admin().EnableECPolicy(ctx, "XOR-2-1-1024k"))
		require.NoError(t, c.Client().SetECPolicy(ctx, "/", "XOR-2-1-1024k"))
		group := w.allocateBlock("/striped", 1)
		q := newWriteBlockRequest(group)
		q.Block.ID++
		q.Block.Token = group.Tokens[1]
		require.ErrorContains(t, w.sendReplica(group.Locs[0].Node.DataNodeID, q, data), outside)
		require.NoError(t, w.sendReplica(group.Locs[1].Node.DataNodeID, q, data))
	})
}

// DataNodes ask the NameNode to authorize each write, so after a failover they must find the new
// leader.
func TestWritesAreAuthorizedAfterFailover(t *testing.T) {
	c := startCluster(t, minicluster.Config{NameNodes: 3, Datanodes: 1, Settings: []string{"dfs.block.access.token.enable=true"}})
	w := newRogueWriter(t, c)
	b := w.allocateBlock("/f", 1)
	c.NameNodeHandle(c.Leader()).Kill()
	require.NoError(t, w.sendReplica(b.Locs[0].Node.DataNodeID, newWriteBlockRequest(b), []byte("data")))
}
