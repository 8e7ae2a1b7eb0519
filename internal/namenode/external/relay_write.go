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

// relayWrite connects a writer to the first DataNode of its pipeline. Failures reach the client as on
// a direct connection, and it recovers the pipeline itself.
func (r *relay) relayWrite(q *datatransfer.WriteRequest) {
	if q.Client == "" || q.Stage == datatransfer.StageTransferRBW || q.Stage == datatransfer.StageTransferFinalized {
		r.refuse("a copy between DataNodes")
		return
	}
	q.Source = nil
	publicAddrs, err := r.resolveTargets(q.Targets)
	if err != nil {
		r.sendError(err)
		return
	}
	up, err := r.dialFirstMember(q)
	if err != nil {
		r.sendError(err)
		return
	}
	defer up.ReleaseBuffer()
	defer context.AfterFunc(r.ctx, func() { _ = up.Close() })() // closing aborts the write
	r.slot.DeferEviction(netlimit.Forever)

	var packets sync.WaitGroup
	packets.Go(func() { r.copyPackets(up, q) })
	r.copyAcks(up, publicAddrs)
	_ = up.Close()                                                  // the DataNode has nothing more to say
	_ = closeWrite(r.client.Net)                                    // if this fails, the client has left
	_ = r.client.Net.SetReadDeadline(time.Now().Add(lingerTimeout)) // likewise
	packets.Wait()
}

// copyPackets sends q and all that the client sends after it. It does not wait for the response,
// because neither does the writer of a small block.
func (r *relay) copyPackets(up *datatransfer.Conn, q *datatransfer.WriteRequest) {
	err := up.SendRequest(q)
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
	// The client may have left, or may wait for the last ack with a half-closed connection, as hdfs-native does.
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

// resolveTargets replaces the addresses and storage IDs of targets by the real ones. It returns the
// transfer addresses that the client gave, by the real ones.
func (l *Listener) resolveTargets(targets []protocol.Target) (publicAddrs map[string]string, err error) {
	publicAddrs = map[string]string{}
	for i, t := range targets {
		public := transferAddress(&t.Node).String()
		if t.Node, err = l.lookupDataNode(t.Node.UUID); err != nil {
			return nil, &refusalError{&datatransfer.Response{Status: datatransfer.StatusError, FirstBadLink: public, Message: err.Error()}}
		}
		_, _, t.Storage = splitStorageID(t.Storage)
		targets[i], publicAddrs[t.Node.TransferAddr()] = t, public
	}
	return publicAddrs, nil
}

// dialFirstMember connects to the DataNode for which q is meant, and restores q's storage ID.
func (r *relay) dialFirstMember(q *datatransfer.WriteRequest) (*datatransfer.Conn, error) {
	ctx, cancel := context.WithTimeout(r.ctx, stallTimeout)
	defer cancel()
	var uuid string
	var err error
	if uuid, _, q.StorageID = splitStorageID(q.StorageID); uuid == "" {
		if uuid, err = r.inferFirstMember(ctx, q); err != nil {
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

// inferFirstMember returns the UUID of the first member for a client that sends no storage ID, such as
// Hadoop 2 or colinmarc/hdfs. It is the block's location that is not among the targets. During pipeline
// recovery, that is also true of the failed member, which must then be unreachable. A guess would make
// the NameNode record a pipeline that lacks the data.
func (r *relay) inferFirstMember(ctx context.Context, q *datatransfer.WriteRequest) (uuid string, err error) {
	nodes := r.locateBlockExcept(q.Block.ID, q.Targets)
	if len(nodes) > 1 {
		nodes = slices.DeleteFunc(nodes, func(n dfs.DataNodeID) bool { return !r.isReachable(ctx, n.UUID) })
	}
	if len(nodes) != 1 {
		return "", fmt.Errorf("the write of %v has no storage ID, and could be meant for %d DataNodes", q.Block.Block, len(nodes))
	}
	return nodes[0].UUID, nil
}

func (l *Listener) locateBlockExcept(id dfs.BlockID, targets []protocol.Target) []dfs.DataNodeID {
	return slices.DeleteFunc(l.cfg.Cluster.LocateBlock(id), func(n dfs.DataNodeID) bool {
		return slices.ContainsFunc(targets, func(t protocol.Target) bool { return t.Node.UUID == n.UUID })
	})
}

// reachTimeout is how long isReachable waits. It leaves room for a few DataNodes in a client's timeout.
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
func (r *relay) relayTransfer(q *datatransfer.TransferRequest) (keepAlive bool) {
	if q.Client == "" {
		r.refuse("a copy between DataNodes")
		return false
	}
	sources := r.listTransferSources(q)
	if _, err := r.resolveTargets(q.Targets); err != nil {
		r.sendError(err)
		return false
	}
	b := q.Block.Block
	ctx, cancel := context.WithTimeout(r.ctx, reachTimeout)
	defer cancel()
	source, err := r.findVisibleReplica(ctx, sources, r.cfg.Superuser, q.Block.PoolID, b)
	if err != nil {
		// hdfs-native's length includes unacknowledged bytes. A DataNode that has lost any refuses.
		b.Length = 0
		source, err = r.findVisibleReplica(r.ctx, sources, r.cfg.Superuser, q.Block.PoolID, b)
	}
	if err != nil {
		r.sendError(err)
		return false
	}
	r.slot.DeferEviction(netlimit.Forever)
	return r.relayCall(q, []dfs.DataNodeID{source.node}, hedgeDelay)
}

// listTransferSources returns the members of the writer's pipeline, in random order, so that a retry can
// succeed. The block's locations serve only if q has no storage ID: they include the failed member.
func (l *Listener) listTransferSources(q *datatransfer.TransferRequest) (nodes []dfs.DataNodeID) {
	if len(q.Targets) > 0 {
		_, sources, _ := splitStorageID(q.Targets[0].Storage)
		for _, uuid := range slices.Compact(slices.Sorted(slices.Values(sources))) {
			nodes = append(nodes, dfs.DataNodeID{UUID: uuid})
		}
	}
	if len(nodes) == 0 {
		nodes = l.locateBlockExcept(q.Block.ID, q.Targets)
	}
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}
