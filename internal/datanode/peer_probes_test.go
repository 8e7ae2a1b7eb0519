package datanode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

func TestDataNodeDoubtsAndProbesItsPeers(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		n := startTestDataNode(t, newTestDataNodeConfig(vfs.NewMem(), nn.addr))
		self, absent := n.ID(), dfs.DataNodeID{UUID: n.ID().UUID, IP: "127.0.0.1", XferPort: 1}
		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, []*testDataNode{n})
		q.Targets = []protocol.Target{{Node: absent}}
		resp, err := dialDataNode(t, n).Call(q)
		require.NoError(t, err)
		require.Equal(t, absent.TransferAddr(), resp.FirstBadLink)
		nn.waitUntil(t, "the doubt", func() bool { return slices.Contains(nn.doubted, absent.TransferAddr()) })

		nn.updateStateAndWakeWaiters(func() { nn.peersToProbe = []string{absent.TransferAddr(), self.TransferAddr()} })
		want := []protocol.ProbeResult{{Peer: absent.TransferAddr()}, {Peer: self.TransferAddr(), IsReachable: true}}
		nn.waitUntil(t, "the probes", func() bool { return slices.Equal(nn.lastHeartbeat.Observed.Probes, want) })
	})
}

func TestClientsCannotInflateTheObservations(t *testing.T) {
	dn := &DataNode{}
	s := &session{dn: dn}
	dn.sessions = []*session{s}
	for i := range 2 * maxLatencyMeters {
		addr, latency := fmt.Sprint("10.0.0.1:", i), time.Millisecond
		if i%4 == 0 {
			latency = time.Second
		}
		dn.doubtPeer(addr)
		samples := minLatencySamples
		if i%8 == 1 {
			samples = 1
		}
		dn.latency.latencyMeterForPeer(addr).add(samples, time.Duration(samples)*latency)
	}
	require.Len(t, dn.latency.peers, maxLatencyMeters)
	now := time.Now()
	require.Len(t, s.takeObservations(nil).DoubtedPeers, protocol.MaxObservedPeers)
	require.Len(t, dn.latency.slowPeersAndDisks(now).peers, protocol.MaxObservedPeers)
	require.Zero(t, dn.latency.slowPeersAndDisks(now.Add(2*latencyExpiry)))
	require.Empty(t, dn.latency.peers, "those with too few samples expire too")
}

func TestIsolatedDataNodeBlamesItself(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		var nodes []*testDataNode
		for range 2 {
			nodes = append(nodes, startTestDataNode(t, newTestDataNodeConfig(vfs.NewMem(), nn.addr)))
		}
		p := openPipeline(t, newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes), nodes)
		var heartbeats int
		nn.updateStateAndWakeWaiters(func() { nn.isolated, heartbeats = true, nn.heartbeats })
		nn.waitUntil(t, "heartbeats", func() bool { return nn.heartbeats > heartbeats+4 })

		nodes[1].EvictWriters()
		p.sendPacket(randomBytes(100, 1), datatransfer.Header{})
		require.Error(t, p.c.ReadAck(new(datatransfer.Ack)), "an ack would blame the second DataNode")

		q := newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes)
		q.Targets[0].Node.XferPort = 1
		resp, err := dialDataNode(t, nodes[0]).Call(q)
		require.NoError(t, err)
		require.Equal(t, nodes[0].ID().TransferAddr(), resp.FirstBadLink)
	})
}
