package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// A heartbeat response with an invalidate command is lost. The next heartbeat gets the command
// again, a delayed heartbeat gets nothing, and delivered commands are not repeated.
func TestLostCommandsAreResent(t *testing.T) {
	r := newTestCluster(t, 1)
	d := r.nodes[0]
	sendHeartbeat := func(number, acked uint64) (removals []dfs.BlockID) {
		reply, err := r.Heartbeat(ctx, &control.HeartbeatRequest{UUID: d.id.UUID, Storages: []dfs.StorageReport{d.disk},
			SettledEpoch: alwaysSettled, Number: number, LastAcked: acked})
		require.NoError(t, err)
		for _, c := range reply.Commands {
			for _, b := range c.Blocks {
				removals = append(removals, b.ID)
			}
		}
		return removals
	}
	remove := func(path string) dfs.BlockID {
		id := r.writeFile(path, 10)[0].ID
		_, err := r.Delete(ctx, asUser("root"), path, false)
		require.NoError(t, err)
		return id
	}
	require.Empty(t, sendHeartbeat(1, 0))
	first := []dfs.BlockID{remove("/a")}
	require.Equal(t, first, sendHeartbeat(3, 1))
	require.Empty(t, sendHeartbeat(2, 1), "a delayed heartbeat must get no deletions")
	second := []dfs.BlockID{remove("/b")}
	require.Equal(t, first, sendHeartbeat(4, 1))
	require.Equal(t, first, sendHeartbeat(4, 1), "sent twice")
	require.Equal(t, second, sendHeartbeat(5, 4))
	require.Empty(t, sendHeartbeat(6, 5))
}

func TestCommandsAreNotResentAfterFailoverOrRegistration(t *testing.T) {
	for _, interrupt := range []func(r *testCluster){
		func(r *testCluster) { r.nodes[0].register() },
		func(r *testCluster) {
			r.StopActive()
			require.Zero(t, r.activeEpoch())
		},
		func(r *testCluster) {
			r.StopActive()
			require.NoError(t, r.startActive(ctx))
		},
	} {
		r := newTestCluster(t, 1)
		r.writeFile("/f", 10)
		_, err := r.Delete(ctx, asUser("root"), "/f", false)
		require.NoError(t, err)
		d := r.nodes[0]
		req := control.HeartbeatRequest{UUID: d.id.UUID, Storages: []dfs.StorageReport{d.disk}, Number: 1}
		reply, err := r.Heartbeat(ctx, &req)
		require.NoError(t, err)
		require.Len(t, reply.Commands, 1)
		require.NotZero(t, reply.TxID)
		interrupt(r)
		req.Number++
		reply, err = r.Heartbeat(ctx, &req)
		require.NoError(t, err)
		require.Empty(t, reply.Commands)
	}
}
