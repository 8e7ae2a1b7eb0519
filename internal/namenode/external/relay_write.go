package external

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/netlimit"
)

// relayWrite connects a writer to the first DataNode of its pipeline. Failures reach the client as
// on a direct connection, and the client recovers the pipeline itself.
func (r *relay) relayWrite(req *datatransfer.WriteRequest) {
	isCopy := req.Stage == datatransfer.StageTransferRBW || req.Stage == datatransfer.StageTransferFinalized
	if req.Client == "" || isCopy {
		r.refuse("a copy between DataNodes")
		return
	}

	req.Source = nil
	publicAddrs, err := r.resolveTargets(req.Targets)
	if err != nil {
		r.sendError(err)
		return
	}

	up, err := r.dialFirstMember(req)
	if err != nil {
		r.sendError(err)
		return
	}
	defer up.ReleaseBuffer()
	defer context.AfterFunc(r.ctx, func() { _ = up.Close() })() // closing aborts the write
	r.slot.DeferEviction(netlimit.Forever)

	var packets sync.WaitGroup
	packets.Go(func() { r.copyPackets(up, req) })
	r.copyAcks(up, publicAddrs)

	// The DataNode has nothing more to say. If a call on the client's connection fails, the client
	// has left.
	_ = up.Close()
	_ = closeWrite(r.client.Net)
	_ = r.client.Net.SetReadDeadline(time.Now().Add(lingerTimeout))
	packets.Wait()
}

// copyPackets sends req and all that the client sends after it. It does not wait for the response,
// because neither does the writer of a small block.
func (r *relay) copyPackets(up *datatransfer.Conn, req *datatransfer.WriteRequest) {
	err := up.SendRequest(req)
	if err == nil && r.client.Buffered() > 0 {
		_, err = up.Write(r.client.TakeBuffered())
	}
	if err == nil {
		r.client.ReleaseBuffer()
		_, err = io.Copy(up.Net, r.client.Net)
	}

	_ = closeWrite(up.Net) // if this fails, the DataNode has left
	if err != nil {
		time.AfterFunc(lingerTimeout, func() { _ = up.Close() }) // in case the DataNode hangs
		return
	}

	// The client may have left, or may wait for the last ack with a half-closed connection, as
	// hdfs-native does.
	r.slot.DeferEviction(evictionDelay)
}

// copyAcks relays the response to a write, and then the acks. publicAddrs is from resolveTargets.
func (r *relay) copyAcks(up *datatransfer.Conn, publicAddrs map[string]string) {
	if up.Net.SetReadDeadline(time.Now().Add(stallTimeout)) != nil {
		return
	}
	resp, err := up.ReadResponse()
	if err != nil {
		return
	}

	resp.FirstBadLink = publicAddrs[resp.FirstBadLink] // "" stands for the first member
	resp.KeepAlive = false                             // the client's next block may be for another DataNode
	if !r.sendResponse(resp) {
		return
	}

	buf := make([]byte, 4<<10)
	for acks := up.TakeBuffered(); ; {
		deadline := time.Now().Add(stallTimeout)
		if r.client.Net.SetWriteDeadline(deadline) != nil || up.Net.SetReadDeadline(deadline) != nil {
			return
		}
		if _, err := r.client.Net.Write(acks); err != nil {
			return
		}
		n, err := up.Net.Read(buf)
		if err != nil {
			return
		}
		acks = buf[:n]
	}
}

// resolveTargets replaces the addresses and storage IDs of targets by the real ones. It returns a
// map from each real transfer address to the address that the client gave.
func (l *Listener) resolveTargets(targets []protocol.Target) (publicAddrs map[string]string, err error) {
	publicAddrs = map[string]string{}
	for i, target := range targets {
		public := transferAddress(&target.Node).String()
		target.Node, err = l.lookupDataNode(target.Node.UUID)
		if err != nil {
			return nil, &refusalError{&datatransfer.Response{
				Status:       datatransfer.StatusError,
				FirstBadLink: public,
				Message:      err.Error(),
			}}
		}
		_, _, target.Storage = splitStorageID(target.Storage)
		targets[i] = target
		publicAddrs[target.Node.TransferAddr()] = public
	}
	return publicAddrs, nil
}

// dialFirstMember connects to the DataNode for which req is meant, and restores req's storage ID.
func (r *relay) dialFirstMember(req *datatransfer.WriteRequest) (*datatransfer.Conn, error) {
	ctx, cancel := context.WithTimeout(r.ctx, stallTimeout)
	defer cancel()

	uuid, _, storageID := splitStorageID(req.StorageID)
	req.StorageID = storageID
	if uuid == "" {
		var err error
		uuid, err = r.inferFirstMember(ctx, req)
		if err != nil {
			return nil, err
		}
	}

	node, err := r.lookupDataNode(uuid)
	if err != nil {
		return nil, err
	}
	nc, err := r.cfg.Dial(ctx, node.TransferAddr())
	if err != nil {
		return nil, err
	}
	return datatransfer.NewConn(nc), nil
}

// inferFirstMember returns the UUID of the first member for a client that sends no storage ID, such
// as Hadoop 2 or colinmarc/hdfs. That member is the block's location that is not among the targets.
// During pipeline recovery, the failed member is not among them either, and must then be
// unreachable. A guess would make the NameNode record a pipeline that lacks the data.
func (r *relay) inferFirstMember(ctx context.Context, req *datatransfer.WriteRequest) (uuid string, err error) {
	nodes := r.locateBlockExcept(req.Block.ID, req.Targets)
	if len(nodes) > 1 {
		nodes = slices.DeleteFunc(nodes, func(n dfs.DataNodeID) bool { return !r.isReachable(ctx, n.UUID) })
	}
	if len(nodes) != 1 {
		return "", fmt.Errorf("the write of %v has no storage ID, and could be meant for %d DataNodes",
			req.Block.Block, len(nodes))
	}
	return nodes[0].UUID, nil
}

func (l *Listener) locateBlockExcept(id dfs.BlockID, targets []protocol.Target) []dfs.DataNodeID {
	return slices.DeleteFunc(l.cfg.Cluster.LocateBlock(id), func(n dfs.DataNodeID) bool {
		return slices.ContainsFunc(targets, func(t protocol.Target) bool { return t.Node.UUID == n.UUID })
	})
}

// reachTimeout is how long isReachable waits. It is short enough to try several DataNodes before
// the client times out.
const reachTimeout = 10 * time.Second

func (l *Listener) isReachable(ctx context.Context, uuid string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	node, err := l.lookupDataNode(uuid)
	if err != nil {
		return false
	}
	nc, err := l.cfg.Dial(ctx, node.TransferAddr())
	return err == nil && nc.Close() == nil
}

// relayTransfer relays a writer's request to copy its block to a new member of the pipeline. Any member
// with all acknowledged bytes can be the source, but only one may send at a time.
func (r *relay) relayTransfer(req *datatransfer.TransferRequest) (keepAlive bool) {
	if req.Client == "" {
		r.refuse("a copy between DataNodes")
		return false
	}

	sources := r.listTransferSources(req)
	if _, err := r.resolveTargets(req.Targets); err != nil {
		r.sendError(err)
		return false
	}

	block := req.Block.Block
	ctx, cancel := context.WithTimeout(r.ctx, reachTimeout)
	defer cancel()
	source, err := r.findVisibleReplica(ctx, sources, r.cfg.Superuser, req.Block.PoolID, block)
	if err != nil {
		// hdfs-native's length includes unacknowledged bytes. A DataNode that has lost any refuses.
		block.Length = 0
		source, err = r.findVisibleReplica(r.ctx, sources, r.cfg.Superuser, req.Block.PoolID, block)
	}
	if err != nil {
		r.sendError(err)
		return false
	}

	r.slot.DeferEviction(netlimit.Forever)
	return r.relayCall(req, []dfs.DataNodeID{source.node}, hedgeDelay)
}

// listTransferSources returns the members of the writer's pipeline, in random order, so that a
// retry can succeed. It falls back on the block's locations only if req has no storage ID, because
// they include the failed member.
func (l *Listener) listTransferSources(req *datatransfer.TransferRequest) (nodes []dfs.DataNodeID) {
	if len(req.Targets) > 0 {
		_, sources, _ := splitStorageID(req.Targets[0].Storage)
		for _, uuid := range slices.Compact(slices.Sorted(slices.Values(sources))) {
			nodes = append(nodes, dfs.DataNodeID{UUID: uuid})
		}
	}
	if len(nodes) == 0 {
		nodes = l.locateBlockExcept(req.Block.ID, req.Targets)
	}
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}
