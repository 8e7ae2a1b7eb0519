package external

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// lookupDataNode returns the real addresses of a registered DataNode. All addresses that the relay
// connects to, or passes to a DataNode, come from here.
func (l *Listener) lookupDataNode(uuid string) (dfs.DataNodeID, error) {
	id, ok := l.cfg.Cluster.LookupDataNode(uuid)
	if !ok {
		return id, dfs.Errorf(dfs.Unavailable, "DataNode %.64q is not registered", uuid)
	}
	return id, nil
}

// hedgeDelay is how long a DataNode may be silent before the next one is asked too.
const hedgeDelay = 2 * time.Second

// askAny asks the DataNodes in order, and returns the first success, or else every error. It asks
// the next DataNode when one fails or has been silent for delay, but gives up on none until another
// has succeeded. It closes the unused results that are io.Closers.
func askAny[T any](
	ctx context.Context, l *Listener, nodes []dfs.DataNodeID, delay time.Duration,
	ask func(context.Context, dfs.DataNodeID) (T, error),
) (value T, errs []error) {
	if len(nodes) == 0 {
		return value, []error{dfs.Errorf(dfs.Unavailable, "the NameNode has no location of the block")}
	}

	type result struct {
		value T
		err   error
	}
	results := make(chan result)

	// Every attempt sends a result. On return, cancel the pending attempts and receive theirs.
	ctx, cancel := context.WithCancel(ctx)
	pending := 0
	defer func() {
		cancel()
		for range pending {
			late := <-results
			if c, ok := any(late.value).(io.Closer); ok && late.err == nil {
				_ = c.Close() // the result is not used
			}
		}
	}()

	for len(nodes) > 0 || pending > 0 {
		var hedge <-chan time.Time
		if len(nodes) > 0 {
			go func(uuid string) {
				node, err := l.lookupDataNode(uuid)
				if err != nil {
					results <- result{err: err}
					return
				}
				response, err := ask(ctx, node)
				results <- result{response, err}
			}(nodes[0].UUID)
			nodes = nodes[1:]
			hedge = time.After(delay)
			pending++
		}

		select {
		case r := <-results:
			pending--
			if r.err == nil {
				return r.value, nil
			}
			errs = append(errs, r.err)
		case <-hedge:
		}
	}
	return value, errs
}

// HandleDataNodeProtocol makes srv serve the part of ClientDatanodeProtocol that the readers of open
// files need.
func (l *Listener) HandleDataNodeProtocol(srv *hadooprpc.Server) {
	srv.Handle(hdfspb.ClientDatanodeProtocol, hdfsrpc.Version, hadooprpc.Methods{
		"getReplicaVisibleLength": hdfsrpc.WorkerMethod(hadooprpc.AnyUser, l.getReplicaVisibleLength),
	})
}

func (l *Listener) getReplicaVisibleLength(
	c *hadooprpc.Call, req *hdfspb.GetReplicaVisibleLengthRequest,
) (hadooprpc.Marshaler, error) {
	fairqueue.StepAside(c.Context())

	// Each call holds connections to DataNodes, so it counts like a transfer.
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	slot := l.slots.Acquire(closerFunc(cancel))
	defer slot.Release()
	if slot == nil || !slot.AdmitUser(c.Caller.Addr.String(), false, evictionDelay) {
		return nil, errTooManyTransfers
	}

	block := hdfsconv.ExtendedBlockFromProto(req.Block)
	nodes := l.cfg.Cluster.LocateBlock(block.ID)
	replica, err := l.findVisibleReplica(ctx, nodes, c.Caller.User, req.Block.GetPoolId(), block)
	if err != nil && block.ID.IsStriped() {
		// An open block group has no acknowledged bytes, so a DataNode that is down must fail no reader.
		err = dfs.Errorf(dfs.ReplicaNotFound, "Replica not found for %s: %v", block, err)
	}
	return &hdfspb.GetReplicaVisibleLengthResponse{Length: new(uint64(replica.length))}, err
}

// visibleReplica is a replica with its visible length in bytes.
type visibleReplica struct {
	node   dfs.DataNodeID
	length int64
}

// findVisibleReplica returns a replica with at least block.Length visible bytes. A client takes the
// block for empty if the error is dfs.ReplicaNotFound, so all DataNodes must agree on that error.
func (l *Listener) findVisibleReplica(
	ctx context.Context, nodes []dfs.DataNodeID, user, pool string, block dfs.Block,
) (visibleReplica, error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()

	ask := func(ctx context.Context, node dfs.DataNodeID) (visibleReplica, error) {
		length, err := l.fetchVisibleLength(ctx, node, user, hdfsconv.ExtendedBlockToProto(pool, block))
		if err == nil && length < block.Length {
			err = fmt.Errorf("DataNode %s has %d of the %d bytes of %v",
				node.TransferAddr(), length, block.Length, block)
		}
		return visibleReplica{node, length}, err
	}
	replica, errs := askAny(ctx, l, nodes, hedgeDelay, ask)

	if len(errs) == 0 {
		return replica, nil
	}
	other := slices.IndexFunc(errs, func(err error) bool { return !dfs.Is(err, dfs.ReplicaNotFound) })
	return replica, errs[max(other, 0)]
}

func (l *Listener) fetchVisibleLength(
	ctx context.Context, node dfs.DataNodeID, user string, block *hdfspb.ExtendedBlock,
) (int64, error) {
	node.XferPort = node.IPCPort
	conn, err := hadooprpc.Dial(ctx, node.TransferAddr(), hadooprpc.Options{
		User:     user,
		Protocol: hdfspb.ClientDatanodeProtocol,
		Dial:     l.cfg.Dial,
	})
	if err != nil {
		return 0, err
	}
	defer conn.Close()

	var resp hdfspb.GetReplicaVisibleLengthResponse
	method := hadooprpc.Target{
		Protocol: hdfspb.ClientDatanodeProtocol,
		Version:  hdfsrpc.Version,
		Method:   "getReplicaVisibleLength",
	}
	err = conn.Call(ctx, method, &hdfspb.GetReplicaVisibleLengthRequest{Block: block}, &resp)
	if remote, ok := errors.AsType[*hadooprpc.RemoteError](err); ok {
		return 0, hdfsrpc.FromRemoteError(remote)
	}
	return int64(resp.GetLength()), err
}
