package datanode

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

func blockRef(b dfs.Block) datatransfer.BlockRef {
	return datatransfer.BlockRef{PoolID: testCluster.PoolID, Block: b}
}

// sendReplaceBlockRequest sends REPLACE_BLOCK like a balancer and returns the final response.
func sendReplaceBlockRequest(t *testing.T, to *testDataNode, b dfs.Block, from dfs.DataNodeID, deleteHint string, typ dfs.StorageType) *datatransfer.Response {
	c := dialDataNode(t, to)
	require.NoError(t, c.SendRequest(&datatransfer.ReplaceRequest{Block: blockRef(b), DeleteHint: deleteHint, Source: from, Type: typ}))
	for {
		resp, err := c.ReadResponse()
		require.NoError(t, err)
		if resp.Status != datatransfer.StatusInProgress {
			return resp
		}
	}
}

func (nn *fakeNameNode) waitForIncrementalReport(t *testing.T, want protocol.ReplicaEvent) {
	t.Helper()
	nn.waitUntil(t, "an event", func() bool {
		for _, e := range nn.events {
			if e == want {
				return true
			}
		}
		return false
	})
}

func TestReplaceBlockCopiesReplica(t *testing.T) {
	nn, nodes := startCluster(t, 2)
	for _, size := range []int{0, 1, 512, 70_000, 300_001} {
		data := randomBytes(size, uint64(size))
		b := writeBlock(t, newBlockWithUniqueID(), data, nodes[:1])
		resp := sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "some-uuid", dfs.StorageDisk)
		require.NoError(t, resp.Err())
		requireBlockData(t, nodes[1], b, data)
		requireBlockData(t, nodes[0], b, data) // the source keeps its replica until the NameNode deletes one
		x, ok := findReplica(nodes[1].state.store, b.ID)
		require.True(t, ok)
		nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: x.Storage, Block: b, DeleteHint: "some-uuid"})

		resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "some-uuid", dfs.StorageDisk)
		require.Equal(t, datatransfer.StatusError, resp.Status)
		require.Contains(t, resp.Message, "already exists")
	}
	for _, n := range nodes {
		// Poll, because the response is sent before the count of active moves drops.
		require.Eventually(t, func() bool { return n.moves.active.Load() == 0 }, time.Minute, time.Millisecond,
			"a finished move still counts as active")
	}
}

// An invalid REPLACE_BLOCK request gets an error that states the reason, and leaves no replica
// behind.
func TestReplaceBlockIsRefused(t *testing.T) {
	nn, nodes := startCluster(t, 2)
	data := randomBytes(3000, 1)
	b := writeBlock(t, newBlockWithUniqueID(), data, nodes[:1])
	newer := b
	newer.GenStamp++
	resp := sendReplaceBlockRequest(t, nodes[1], newer, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Contains(t, resp.Message, "no finalized replica of this generation stamp")
	resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageSSD)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Contains(t, resp.Message, "Out of space")

	nn.updateStateAndWakeWaiters(func() {
		nn.moveErrors = map[dfs.BlockID]error{b.ID: dfs.Errorf(dfs.IllegalState, "it has another block of the same parity group")}
	})
	resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Contains(t, resp.Message, "it has another block of the same parity group")
	nn.updateStateAndWakeWaiters(func() { nn.moveErrors[b.ID] = dfs.Errorf(dfs.Retriable, "no decision") })
	resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Contains(t, resp.Message, "no decision")
	nn.updateStateAndWakeWaiters(func() { nn.moveErrors = nil })

	other := blockRef(b)
	other.PoolID = "BP-other"
	for _, q := range []datatransfer.Request{&datatransfer.CopyRequest{Block: other}, &datatransfer.ReplaceRequest{Block: other, Source: nodes[0].ID()}} {
		resp, err := dialDataNode(t, nodes[1]).Call(q)
		require.NoError(t, err)
		require.Equal(t, datatransfer.StatusError, resp.Status)
	}

	corruptReplica(t, nodes[0].fs, b.ID, 700)
	resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	_, ok := findReplica(nodes[1].state.store, b.ID)
	require.False(t, ok)
	nn.waitUntil(t, "the corruption is reported", func() bool { return len(nn.bad) > 0 })
}

// Both the source and the target DataNode limit concurrent replica moves, and reject further moves
// with the same message as HDFS.
func TestConcurrentMoveLimit(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	var nodes []*testDataNode
	for range 2 {
		cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
		cfg.Limits.BalanceMoves = 1
		nodes = append(nodes, startTestDataNode(t, cfg))
	}
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(100, 1), nodes[:1])
	require.True(t, nodes[1].moves.tryAcquireMoveSlot())
	resp := sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Regexp(t, `^Not able to receive block \d+ from 127.0.0.1:\d+ because threads quota=1 is exceeded.$`, resp.Message)
	nodes[1].moves.releaseMoveSlot()

	require.True(t, nodes[0].moves.tryAcquireMoveSlot())
	resp = sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusError, resp.Status)
	require.Contains(t, resp.Message, "Not able to copy block")
	nodes[0].moves.releaseMoveSlot()
	require.NoError(t, sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk).Err())
}

// When the source refuses to move a pinned replica, the target relays that status to the balancer.
func TestPinnedReplicaIsNotMoved(t *testing.T) {
	_, nodes := startCluster(t, 1)
	source := startFakeMirror(t, func(c *datatransfer.Conn) {
		_ = c.SendResponse(
			&datatransfer.Response{Status: datatransfer.StatusPinned, Message: "it's pinned"},
		) // ignore errors: a failed send makes the later assertions fail
	})
	resp := sendReplaceBlockRequest(t, nodes[0], newBlockWithUniqueID(), source.Node, "", dfs.StorageDisk)
	require.Equal(t, datatransfer.StatusPinned, resp.Status)
	require.Contains(t, resp.Message, "it's pinned")
}

// A source that disconnects or sends corrupt data leaves no replica on the target.
func TestFailedMoveLeavesNoReplica(t *testing.T) {
	_, nodes := startCluster(t, 1)
	for _, corrupt := range []bool{false, true} {
		source := startFakeMirror(t, func(c *datatransfer.Conn) {
			out, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: &datatransfer.ReadInfo{Checksum: datatransfer.DefaultChecksum}})
			require.NoError(t, err)
			out = datatransfer.DefaultChecksum.AppendDataPacket(out, &datatransfer.Header{}, bytes.Repeat([]byte("x"), 1000))
			if corrupt {
				out[len(out)-1] ^= 1
			}
			_, _ = c.Write(out) // ignore errors: a failed write makes the later assertions fail
		})
		b := newBlockWithUniqueID()
		resp := sendReplaceBlockRequest(t, nodes[0], b, source.Node, "", dfs.StorageDisk)
		require.Equal(t, datatransfer.StatusError, resp.Status)
		require.Equal(t, corrupt, strings.Contains(resp.Message, "Checksum error"), resp.Message)
		_, ok := findReplica(nodes[0].state.store, b.ID)
		require.False(t, ok)
		require.Zero(t, nodes[0].moves.active.Load())
	}
}

// startDiskAndArchiveNode starts a DataNode with a DISK and an ARCHIVE volume.
func startDiskAndArchiveNode(t *testing.T, nn *fakeNameNode) *testDataNode {
	cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
	cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1"}, {Dir: "/a1", Type: dfs.StorageArchive}}
	return startTestDataNode(t, cfg)
}

// writeToDiskStorage writes a block to a DataNode's DISK volume.
func writeToDiskStorage(t *testing.T, n *testDataNode, data []byte) (dfs.Block, string) {
	q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, []*testDataNode{n})
	q.StorageType = dfs.StorageDisk
	p := openPipeline(t, q, []*testDataNode{n})
	if len(data) > 0 {
		p.sendAndAwaitAck(data)
	}
	p.finishBlock()
	b := q.Block.Block
	b.Length = int64(len(data))
	x, ok := findReplica(n.state.store, b.ID)
	require.True(t, ok)
	return b, x.Storage
}

// Both the mover and the NameNode can move a replica to another storage type on the same DataNode.
func TestMoveBetweenVolumes(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n := startDiskAndArchiveNode(t, nn)
	archive := n.Volumes()[1].Storage
	data := randomBytes(60_000, 3)
	b, disk := writeToDiskStorage(t, n, data)
	require.NoError(t, sendReplaceBlockRequest(t, n, b, n.ID(), n.ID().UUID, dfs.StorageArchive).Err())
	x, _ := n.state.store.Lookup(b.ID)
	require.Equal(t, archive, x.Storage)
	requireBlockData(t, n, b, data)
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: archive, Block: b})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventDeleted, Storage: disk, Block: b})
	resp := sendReplaceBlockRequest(t, n, b, n.ID(), n.ID().UUID, dfs.StorageArchive)
	require.Contains(t, resp.Message, "already exists")

	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdMove, Block: b, NewLength: -1,
		Targets: []protocol.Target{{Node: n.ID(), Storage: disk, Type: dfs.StorageDisk}}})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: disk, Block: b})
	requireBlockData(t, n, b, data)
	older := b
	older.GenStamp--
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdMove, Block: older, NewLength: -1,
		Targets: []protocol.Target{{Node: n.ID(), Storage: archive, Type: dfs.StorageArchive}}})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventNotCopied, Storage: archive, Block: older})

	other := startDiskAndArchiveNode(t, nn)
	to := other.Volumes()[1].Storage
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdMove, Block: b, NewLength: -1,
		Targets: []protocol.Target{{Node: other.ID(), Storage: to, Type: dfs.StorageArchive}}})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventReceived, Storage: to, Block: b})
	requireBlockData(t, other, b, data)
	requireBlockData(t, n, b, data)
}

// A new balancer bandwidth takes effect immediately, and 0 is ignored.
func TestBalancerBandwidthChangesImmediately(t *testing.T) {
	long.SkipIfSampling(t)
	nn, nodes := startCluster(t, 2)
	for _, n := range nodes {
		require.EqualValues(t, 100<<20, n.moves.limit.Get())
		nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdBandwidth, NewLength: -1, Value: 1 << 20})
		nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdBandwidth, NewLength: -1, Value: 0})
	}
	for _, n := range nodes {
		nn.waitUntil(t, "the command", func() bool { return len(nn.commands[n.ID().UUID]) == 0 })
		require.Eventually(t, func() bool { return n.moves.limit.Get() == 1<<20 }, waitTimeout, time.Millisecond)
	}
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(700<<10, 1), nodes[:1])
	start := time.Now()
	require.NoError(t, sendReplaceBlockRequest(t, nodes[1], b, nodes[0].ID(), "", dfs.StorageDisk).Err())
	require.Greater(t, time.Since(start), 450*time.Millisecond, "700 KiB at 1 MiB a second, a tenth of a second's bytes at once")
}

// The balancer receives IN_PROGRESS responses during a slow move.
func TestSlowMoveSendsProgress(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		source := startTestDataNode(t, newTestDataNodeConfig(vfs.NewMem(), nn.addr))
		cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
		cfg.Timeouts.Read = 300 * time.Millisecond
		cfg.Limits.BalanceBandwidth = 1 << 20
		to := startTestDataNode(t, cfg)
		b := writeBlock(t, newBlockWithUniqueID(), randomBytes(600<<10, 1), []*testDataNode{source})
		c := dialDataNode(t, to)
		require.NoError(t, c.SendRequest(&datatransfer.ReplaceRequest{Block: blockRef(b), Source: source.ID(), Type: dfs.StorageDisk}))
		signs := 0
		for {
			resp, err := c.ReadResponse()
			require.NoError(t, err)
			if resp.Status != datatransfer.StatusInProgress {
				require.NoError(t, resp.Err())
				break
			}
			signs++
		}
		require.Positive(t, signs)
	})
}
