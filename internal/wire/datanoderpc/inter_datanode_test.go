package datanoderpc_test

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datanoderpc"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// fakeDataNode is a DataNode with one replica.
type fakeDataNode struct {
	info protocol.Replica
	init control.InitRecoveryRequest
	last control.UpdateReplicaRequest
}

func (n *fakeDataNode) InitRecovery(_ context.Context, q *control.InitRecoveryRequest) (*protocol.Replica, error) {
	n.init = *q
	switch {
	case q.Block.ID != n.info.Block.ID:
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "no %v", q.Block)
	case q.RecoveryID <= n.info.Block.GenStamp:
		return nil, dfs.Errorf(dfs.RecoveryInProgress, "stamp %d", n.info.Block.GenStamp)
	}
	return &n.info, nil
}

func (n *fakeDataNode) UpdateReplica(_ context.Context, q *control.UpdateReplicaRequest) (*control.UpdateReplicaReply, error) {
	n.last = *q
	return &control.UpdateReplicaReply{Storage: "DS-9"}, nil
}

// One DataNode recovers another's replica over InterDatanodeProtocol.
func TestInterDatanodeRecovery(t *testing.T) {
	dn := &fakeDataNode{info: protocol.Replica{Block: dfs.Block{ID: 7, GenStamp: 1001, Length: 50}, State: dfs.ReplicaRWR, Cut: true}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	srv := &hadooprpc.Server{}
	datanoderpc.HandleInterDatanodeProtocol(srv, dn)
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	t.Cleanup(func() {
		require.NoError(t, srv.Close())
		<-done
	})
	addr := netip.MustParseAddrPort(l.Addr().String())

	p := &datanoderpc.Peer{
		User:   "hdfs",
		Target: protocol.Target{Node: dfs.DataNodeID{UUID: "u", IP: addr.Addr().String(), IPCPort: addr.Port()}, Storage: "DS-1"},
	}
	defer p.Close()
	info, err := p.InitRecovery(t.Context(), &control.InitRecoveryRequest{PoolID: "BP-1", Block: dfs.Block{ID: 7, GenStamp: 1000, Length: 9}, RecoveryID: 1005})
	require.NoError(t, err)
	require.Equal(t, dn.info, *info)
	require.Equal(t, control.InitRecoveryRequest{PoolID: "BP-1", Block: dfs.Block{ID: 7, GenStamp: 1000, Length: 9}, RecoveryID: 1005}, dn.init)
	update := control.UpdateReplicaRequest{PoolID: "BP-1", Block: info.Block, RecoveryID: 1005, NewLength: 40}
	reply, err := p.UpdateReplica(t.Context(), &update)
	require.NoError(t, err)
	require.Equal(t, "DS-9", reply.Storage)
	require.Equal(t, update, dn.last)

	_, err = p.InitRecovery(t.Context(), &control.InitRecoveryRequest{PoolID: "BP-1", Block: dfs.Block{ID: 8}, RecoveryID: 1005})
	require.True(t, dfs.Is(err, dfs.ReplicaNotFound), err)
	_, err = p.InitRecovery(t.Context(), &control.InitRecoveryRequest{PoolID: "BP-1", Block: dfs.Block{ID: 7}, RecoveryID: 1001})
	require.True(t, dfs.Is(err, dfs.RecoveryInProgress), err)

	// Copy-on-truncate to another block ID is rejected and changes nothing.
	dn.last = control.UpdateReplicaRequest{}
	c, err := hadooprpc.Dial(t.Context(), l.Addr().String(), hadooprpc.Options{User: "hdfs"})
	require.NoError(t, err)
	defer c.Close()
	err = c.Call(
		t.Context(),
		hadooprpc.Target{Protocol: hdfspb.InterDatanodeProtocol, Version: 1, Method: "updateReplicaUnderRecovery"},
		&hdfspb.UpdateReplicaUnderRecoveryRequest{
			Block:      &hdfspb.ExtendedBlock{PoolId: pointerTo("BP-1"), BlockId: pointerTo(uint64(7)), GenerationStamp: pointerTo(uint64(1001))},
			RecoveryId: pointerTo(uint64(1005)),
			NewLength:  pointerTo(uint64(1)),
			NewBlockId: pointerTo(uint64(8)),
		},
		&hdfspb.UpdateReplicaUnderRecoveryResponse{},
	)
	require.ErrorContains(t, err, "UnsupportedOperationException")
	require.Zero(t, dn.last)
}
