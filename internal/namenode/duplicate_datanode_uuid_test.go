package namenode

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
)

func TestOnlyOneProcessOwnsADataNodeUUID(t *testing.T) {
	p := newDataNodeProcessTracker(time.Second, slog.New(slog.DiscardHandler), func(string, planner.Connection) {})
	now := time.Unix(1, 0)
	register := func(process uint64) error {
		node := dfs.DataNodeID{UUID: "dn", XferPort: uint16(process)}
		return p.rejectDuplicateUUID(ctx, &control.RegisterRequest{
			MaxLevel: feature.Latest,
			Node:     node, Process: process}, now)
	}
	acceptsHeartbeat := func(process uint64) bool {
		return p.recordHeartbeat(ctx, &control.HeartbeatRequest{UUID: "dn", Process: process}, now)
	}
	require.NoError(t, register(1))
	require.Equal(t, dfs.Fenced, dfs.ErrorKind(register(2)))
	now = now.Add(time.Hour)
	require.True(t, acceptsHeartbeat(1))
	require.Equal(t, dfs.DisallowedDataNode, dfs.ErrorKind(register(2)))
	now = now.Add(time.Hour)
	require.False(t, acceptsHeartbeat(2))
	require.NoError(t, register(2))
	require.False(t, acceptsHeartbeat(1))
}

func TestOvertakenReportsAreRejected(t *testing.T) {
	runClusterTest(t, func(t *testing.T, r *testCluster) {
		d, pool := r.nodes[0], r.ClusterInfo().PoolID
		register := func(process, number uint64) error {
			_, err := r.Register(ctx, &control.RegisterRequest{MaxLevel: feature.Latest, Node: d.id,
				Storages: []dfs.StorageReport{d.disk}, Process: process, Number: number})
			return err
		}
		kinds := map[string]func(blockreport.Order) error{
			"incremental": func(o blockreport.Order) error {
				return r.IncrementalReport(ctx, &control.IncrementalRequest{UUID: d.id.UUID, PoolID: pool, Order: o})
			},
			"bad blocks": func(o blockreport.Order) error {
				return r.BadBlocks(ctx, &control.BadBlocksRequest{Reporter: d.id.UUID, Order: o})
			},
			"full": func(o blockreport.Order) error {
				reply, err := r.BlockReport(ctx, &control.BlockReportRequest{
					UUID: d.id.UUID, PoolID: pool, Storage: d.disk.UUID, Parts: 1, Order: o})
				if err == nil && len(reply.Commands) > 0 {
					return dfs.Errorf(dfs.UnregisteredDataNode, "register again")
				}
				return err
			},
		}
		process := uint64(1)
		for kind, send := range kinds {
			process++
			require.NoError(t, register(process, 0))
			require.NoError(t, send(blockreport.Order{Process: process, Number: 5}), kind)
			requireErrorKind(t, send(blockreport.Order{Process: process, Number: 4}), dfs.Conflict, "overtaken")
			require.NoError(t, register(process, 7))
			requireErrorKind(t, register(process, 6), dfs.Conflict, "overtaken")
			requireErrorKind(t, send(blockreport.Order{Process: process, Number: 6}), dfs.Conflict, "overtaken")
			require.NoError(t, send(blockreport.Order{Process: process, Number: 7}), kind)
			err := send(blockreport.Order{Process: process - 1, Number: 8})
			require.Equal(t, dfs.UnregisteredDataNode, dfs.ErrorKind(err), kind)
		}

		// A command names the last report that was applied before it was decided, even if it is repeated.
		r.blocks.SetBalancerBandwidth(1)
		for i := range uint64(2) {
			reply, err := r.Heartbeat(ctx, &control.HeartbeatRequest{
				UUID: d.id.UUID, Storages: []dfs.StorageReport{d.disk}, Process: process, Number: i + 1,
			})
			require.NoError(t, err)
			require.EqualValues(t, 7, reply.Commands[0].LastReport)
			require.NoError(t, kinds["incremental"](blockreport.Order{Process: process, Number: 8 + i}))
		}
	})
}

func TestOnlyTheCurrentConnectionOfADataNodeCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state planner.Connection
		record := func(_ string, s planner.Connection) { state = s }
		p := newDataNodeProcessTracker(time.Second, slog.New(slog.DiscardHandler), record)
		connect := func(isLifeline bool) (disconnect func()) {
			ctx, cancel := context.WithCancel(t.Context())
			p.recordHeartbeat(ctx, &control.HeartbeatRequest{UUID: "dn", Lifeline: isLifeline}, time.Now())
			return func() {
				cancel()
				synctest.Wait()
			}
		}
		req := &control.RegisterRequest{Node: dfs.DataNodeID{UUID: "dn"}, Process: 2, Number: 1}
		require.NoError(t, p.rejectDuplicateUUID(t.Context(), req, time.Now()))
		connect(false)()
		require.Equal(t, planner.Disconnected, state)

		closeOld := connect(false)
		connect(false)
		closeOld()
		connect(true)()
		p.recordShutdown(&control.ShutdownReport{UUID: "dn", Process: 1})
		require.Equal(t, planner.Connected, state)
		p.recordShutdown(&control.ShutdownReport{UUID: "dn", Process: 2})
		require.Equal(t, planner.ShutDown, state)
	})
}
