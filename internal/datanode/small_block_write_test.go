package datanode

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

// sendSmallBlock writes a small block in one request and returns the response.
func sendSmallBlock(t *testing.T, c *datatransfer.Conn, b dfs.Block, data []byte, nodes []*testDataNode) (*datatransfer.Response, datatransfer.Ack) {
	q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
	q.SmallBlock = true
	require.NoError(t, c.SendSmallBlock(q, func(dst []byte) []byte { return q.Checksum.AppendSmallBlock(dst, data) }))
	var ack datatransfer.Ack
	resp, err := c.ReadSmallBlockResponse(&ack)
	require.NoError(t, err)
	return resp, ack
}

// Consecutive writes of single-packet blocks reuse the connections along the whole pipeline.
func TestSmallBlockWritesReuseConnections(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 3)
		c := dialDataNode(t, nodes[0])
		var mirror *datatransfer.Conn
		for _, size := range []int{1, 512, 64513, datatransfer.MaxSmallBlock} {
			data := randomBytes(size, uint64(size))
			b := newBlockWithUniqueID()
			b.Length = int64(size)
			resp, ack := sendSmallBlock(t, c, b, data, nodes)
			require.NoError(t, resp.Err())
			require.True(t, resp.KeepAlive)
			require.Equal(t, make([]datatransfer.Status, 3), ack.Replies)
			nn.waitUntil(t, "RECEIVED from all", func() bool { return nn.countReceivedReportsLocked(b) == 3 })
			id := nodes[1].ID()
			used := nodes[0].mirrorPool.Get(id.TransferAddr())
			require.NotNil(t, used)
			require.True(t, mirror == nil || used == mirror, "a new connection for each block")
			mirror = used
			nodes[0].mirrorPool.Put(id.TransferAddr(), used)
			for _, n := range nodes {
				requireBlockData(t, n, b, data)
			}
		}
	})
}

// A small block survives a power failure once the response has been sent.
func TestSmallBlockIsDurable(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	mem := newMemFS()
	n := startTestDataNode(t, newTestDataNodeConfig(mem, nn.addr))
	data, b := randomBytes(20_000, 1), newBlockWithUniqueID()
	b.Length = int64(len(data))
	resp, _ := sendSmallBlock(t, dialDataNode(t, n), b, data, []*testDataNode{n})
	require.NoError(t, resp.Err())
	for _, choice := range append(mem.Choices(8, 1), vfs.Choice{}) {
		after := startTestDataNode(t, newTestDataNodeConfig(mem.CrashClone(choice), nn.addr))
		requireBlockData(t, after, b, data)
		require.NoError(t, after.Close())
	}
}

// When a single-packet block write fails, the response names the failed DataNode, wherever it is in
// the pipeline.
func TestSmallBlockWriteIdentifiesFailedNode(t *testing.T) {
	_, nodes := startCluster(t, 3)
	data := randomBytes(1000, 1)
	for bad, n := range nodes[1:] {
		t.Run(fmt.Sprint(bad+1), func(t *testing.T) {
			b := newBlockWithUniqueID()
			writeBlock(t, b, data, []*testDataNode{n}) // an existing replica makes the DataNode reject the write
			resp, _ := sendSmallBlock(t, dialDataNode(t, nodes[0]), b, data, nodes)
			id := n.ID()
			require.Equal(t, id.TransferAddr(), resp.FirstBadLink)
			require.ErrorContains(t, resp.Err(), "already exists")
		})
	}
	q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes[:2])
	q.SmallBlock, q.Targets[0].Node.XferPort = true, 1 // nothing listens on port 1
	c := dialDataNode(t, nodes[0])
	require.NoError(t, c.SendSmallBlock(q, func(dst []byte) []byte { return q.Checksum.AppendSmallBlock(dst, data) }))
	resp, err := c.ReadSmallBlockResponse(new(datatransfer.Ack))
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:1", resp.FirstBadLink)
}

func TestRestartingDataNodeRejectsSmallBlock(t *testing.T) {
	_, nodes := startCluster(t, 1)
	close(nodes[0].upgrade.restarting) // as ShutdownForUpgrade does while it waits for other writers
	resp, _ := sendSmallBlock(t, dialDataNode(t, nodes[0]), newBlockWithUniqueID(), []byte("x"), nodes)
	require.ErrorContains(t, resp.Err(), "restarting for an upgrade")
}

// A small block that fails checksum verification is stored on no node.
func TestCorruptSmallBlockIsRejected(t *testing.T) {
	_, nodes := startCluster(t, 2)
	b := newBlockWithUniqueID()
	q := newWriteRequest(b, datatransfer.StageSetupCreate, nodes)
	q.SmallBlock = true
	c := dialDataNode(t, nodes[0])
	require.NoError(t, c.SendSmallBlock(q, func(dst []byte) []byte {
		dst = q.Checksum.AppendSmallBlock(dst, randomBytes(1000, 1))
		// Corrupt a byte of the data, which is followed by a 31-byte end-of-block packet.
		dst[len(dst)-100]++
		return dst
	}))
	resp, err := c.ReadSmallBlockResponse(new(datatransfer.Ack))
	require.NoError(t, err)
	require.Equal(t, datatransfer.StatusErrorChecksum, resp.Status)
	for _, n := range nodes {
		_, ok := findReplica(n.state.store, b.ID)
		require.False(t, ok)
	}
}
