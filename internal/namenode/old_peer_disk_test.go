package namenode

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

// stopPeer kills a NameNode, and returns a copy of its disk.
func (c *haTestCluster) stopPeer(m *haPeer) *vfs.Mem {
	m.host.Kill(simnet.Reset)
	m.fs.SyncAll()
	disk := m.fs.CrashClone(vfs.Choice{})
	_ = m.nn.Close() // Close may fail: the peer has lost its network
	m.nn, m.host = nil, c.net.NewHost(netip.MustParseAddrPort(m.addr).Addr().String())
	return disk
}

func TestLeaderElectedByAnOldDiskEntersSafeMode(t *testing.T) {
	runHATest(t, 1, func(r *testCluster) {
		c, d := r.haCluster, r.nodes[0]
		sendHeartbeat := func(seen *control.HeartbeatReply) *control.HeartbeatReply {
			reply, err := r.Heartbeat(ctx, &control.HeartbeatRequest{
				UUID: d.id.UUID, Storages: []dfs.StorageReport{d.disk}, TxIDEpoch: seen.Epoch, TxID: seen.TxID,
			})
			require.NoError(t, err)
			return reply
		}
		seen := sendHeartbeat(&control.HeartbeatReply{})
		c.failOver()
		c.waitForFollowers()
		d.register()
		sendHeartbeat(seen)
		sendHeartbeat(&control.HeartbeatReply{Epoch: r.currentEpoch() + 1, TxID: 1 << 40})
		require.False(t, r.safeMode.IsOn(), "neither a failover nor a successor shows a loss")

		i := slices.IndexFunc(c.peers, func(m *haPeer) bool { return m.nn == r.NameNode })
		leader, reverted, lagging := c.peers[i], c.peers[(i+1)%3], c.peers[(i+2)%3]
		lagging.fs = c.stopPeer(lagging)
		reverted.fs.SyncAll()
		oldDisk := reverted.fs.CrashClone(vfs.Choice{})
		r.mkdir("root", "/lost", 0o755)
		seen = sendHeartbeat(seen)
		c.stopPeer(leader)
		c.stopPeer(reverted)
		reverted.fs = oldDisk
		c.startPeer(reverted)
		c.startPeer(lagging)
		c.waitForLeader()
		d.register()
		d.sendBlockReport()
		require.False(t, r.exists("/lost"))
		require.False(t, r.safeMode.IsOn())

		require.Zero(t, sendHeartbeat(seen).Epoch, "it would fence the peer that has the edit")
		require.Contains(t, r.SafeModeText(), "The Raft group has lost committed edits")
		on, err := r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
		require.NoError(t, err)
		require.True(t, on)
		_, err = r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeForceExit)
		require.NoError(t, err)
		require.Equal(t, r.currentEpoch(), sendHeartbeat(seen).Epoch)
		require.False(t, r.safeMode.IsOn())
	})
}

// Until it has stored the epoch, a DataNode may delete replicas for the other NameNode.
func TestDataNodeRegistersAgainForAWithheldEpoch(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		r.writeFile("/f", 10) // unreported blocks keep the startup safe mode on
		r.writeFile("/g", 10)
		epoch, d := r.currentEpoch(), r.nodes[0]
		r.stop()
		r.start()
		req := &control.RegisterRequest{
			Node: d.id, MaxLevel: feature.Latest, TxIDEpoch: epoch, TxID: 1000,
		}
		registered, err := r.Register(ctx, req)
		require.NoError(t, err)
		require.True(t, registered.WithholdsEpoch)

		r.setSafeMode(dfs.SafeModeForceExit)
		reply, err := r.Heartbeat(ctx, &control.HeartbeatRequest{UUID: d.id.UUID, SettledEpoch: epoch})
		require.NoError(t, err)
		require.Len(t, reply.Commands, 1)
		require.Equal(t, protocol.CmdRegister, reply.Commands[0].Kind)
		registered, err = r.Register(ctx, req)
		require.NoError(t, err)
		require.False(t, registered.WithholdsEpoch)
	})
}
