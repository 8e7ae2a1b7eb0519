package datanoderpc

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// HandleInterDatanodeProtocol makes srv serve the block recovery RPCs for dn's replicas.
func HandleInterDatanodeProtocol(srv *hadooprpc.Server, dn control.DataNode) {
	p := interDatanodeServer{dn}
	srv.Handle(hdfspb.InterDatanodeProtocol, hdfsrpc.Version, hadooprpc.Methods{
		"initReplicaRecovery":        hdfsrpc.WorkerMethod(hadooprpc.DataNodes, p.initRecovery),
		"updateReplicaUnderRecovery": hdfsrpc.WorkerMethod(hadooprpc.DataNodes, p.updateReplica),
	})
}

// checksumException is the Java class with which dfs.Corrupt is sent to the primary DataNode.
const checksumException = "org.apache.hadoop.fs.ChecksumException"

type interDatanodeServer struct{ dn control.DataNode }

func (p interDatanodeServer) initRecovery(
	c *hadooprpc.Call, r *hdfspb.InitReplicaRecoveryRequest,
) (hadooprpc.Marshaler, error) {
	block := r.GetBlock().GetBlock().GetB()
	replica, err := p.dn.InitRecovery(c.Context(), &control.InitRecoveryRequest{
		PoolID:     block.GetPoolId(),
		Block:      hdfsconv.ExtendedBlockFromProto(block),
		RecoveryID: dfs.GenStamp(r.GetBlock().GetNewGenStamp()),
	})
	if dfs.Is(err, dfs.ReplicaNotFound) {
		return &hdfspb.InitReplicaRecoveryResponse{ReplicaFound: new(false)}, nil
	}
	if err != nil {
		return nil, err
	}

	resp := &hdfspb.InitReplicaRecoveryResponse{
		ReplicaFound: new(true),
		State:        hdfspb.ReplicaState(replica.State).Enum(),
		Block:        hdfsconv.BlockToProto(replica.Block),
	}
	if replica.Cut {
		resp.Cut = &replica.Cut
	}
	return resp, nil
}

func (p interDatanodeServer) updateReplica(
	c *hadooprpc.Call, r *hdfspb.UpdateReplicaUnderRecoveryRequest,
) (hadooprpc.Marshaler, error) {
	block := hdfsconv.ExtendedBlockFromProto(r.GetBlock())
	if id := r.GetNewBlockId(); id != 0 && id != uint64(block.ID) {
		return nil, dfs.Errorf(dfs.Unsupported,
			"cannot copy-on-truncate %v to block id %d: blocks are truncated in place", block, id)
	}

	reply, err := p.dn.UpdateReplica(c.Context(), &control.UpdateReplicaRequest{
		PoolID:     r.GetBlock().GetPoolId(),
		Block:      block,
		RecoveryID: dfs.GenStamp(r.GetRecoveryId()),
		NewLength:  int64(r.GetNewLength()),
	})
	if dfs.Is(err, dfs.Corrupt) {
		return nil, hdfsrpc.NewException(checksumException, err.Error())
	}
	if err != nil {
		return nil, err
	}
	return &hdfspb.UpdateReplicaUnderRecoveryResponse{StorageUuid: &reply.Storage}, nil
}

// Peer is the InterDatanodeProtocol client with which the primary of a block recovery calls another
// DataNode, Redoubt's or Hadoop's.
type Peer struct {
	User string
	Auth *hadooprpc.Credentials // nil for simple authentication
	// The DataNode to call, and the volume that should hold the replica.
	Target      protocol.Target
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	DialTimeout time.Duration

	mu   sync.Mutex
	conn *hadooprpc.Conn
}

var _ control.DataNode = (*Peer)(nil)

// Close closes the connection.
func (p *Peer) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return nil
	}
	return p.conn.Close()
}

func (p *Peer) callRPC(
	ctx context.Context, method string, req hadooprpc.Marshaler, resp hadooprpc.Unmarshaler,
) error {
	p.mu.Lock()
	defer p.mu.Unlock() // holding mu during the RPC is fine: calls are sequential

	addr := net.JoinHostPort(p.Target.Node.IP, strconv.Itoa(int(p.Target.Node.IPCPort)))
	if p.conn == nil {
		conn, err := hadooprpc.Dial(ctx, addr, hadooprpc.Options{
			User:        p.User,
			Auth:        p.Auth,
			Protocol:    hdfspb.InterDatanodeProtocol,
			Dial:        p.Dial,
			DialTimeout: p.DialTimeout,
		})
		if err != nil {
			return &dfs.Error{Op: method, Path: addr, Kind: dfs.Unavailable, Err: err}
		}
		p.conn = conn
	}

	target := hadooprpc.Target{Protocol: hdfspb.InterDatanodeProtocol, Version: hdfsrpc.Version, Method: method}
	err := p.conn.Call(ctx, target, req, resp)
	var remote *hadooprpc.RemoteError
	switch {
	case errors.As(err, &remote):
		e := hdfsrpc.FromRemoteError(remote)
		e.Op = method
		if remote.Class == checksumException {
			e.Kind = dfs.Corrupt
		}
		return e
	case err != nil:
		return &dfs.Error{Op: method, Path: addr, Kind: dfs.Unavailable, Err: err}
	}
	return nil
}

// InitRecovery starts recovering the peer's replica, with HDFS's initReplicaRecovery RPC.
func (p *Peer) InitRecovery(ctx context.Context, req *control.InitRecoveryRequest) (*protocol.Replica, error) {
	var resp hdfspb.InitReplicaRecoveryResponse
	err := p.callRPC(ctx, "initReplicaRecovery", &hdfspb.InitReplicaRecoveryRequest{
		Block: &hdfspb.RecoveringBlock{
			NewGenStamp: new(uint64(req.RecoveryID)),
			Block:       newLocatedBlockProto(req.PoolID, req.Block, []protocol.Target{p.Target}),
		},
	}, &resp)
	switch {
	case err != nil:
		return nil, err
	case !resp.GetReplicaFound():
		return nil, dfs.Errorf(dfs.ReplicaNotFound, "%v is not on %s", req.Block, p.Target.Node.UUID)
	case resp.Block == nil || resp.State == nil || resp.Block.GetBlockId() != uint64(req.Block.ID):
		return nil, dfs.Errorf(dfs.Other, "%s returned no replica information for %v", p.Target.Node.UUID, req.Block)
	}

	return &protocol.Replica{
		Block: hdfsconv.BlockFromProto(resp.Block),
		State: dfs.ReplicaState(resp.GetState()),
		Cut:   resp.GetCut(),
	}, nil
}

// UpdateReplica finalizes the peer's recovered replica, with HDFS's updateReplicaUnderRecovery RPC.
func (p *Peer) UpdateReplica(
	ctx context.Context, req *control.UpdateReplicaRequest,
) (*control.UpdateReplicaReply, error) {
	var resp hdfspb.UpdateReplicaUnderRecoveryResponse
	err := p.callRPC(ctx, "updateReplicaUnderRecovery", &hdfspb.UpdateReplicaUnderRecoveryRequest{
		Block:      hdfsconv.ExtendedBlockToProto(req.PoolID, req.Block),
		RecoveryId: new(uint64(req.RecoveryID)),
		NewLength:  new(uint64(req.NewLength)),
		NewBlockId: new(uint64(req.Block.ID)),
	}, &resp)
	if err != nil {
		return nil, err
	}
	return &control.UpdateReplicaReply{Storage: resp.GetStorageUuid()}, nil
}
