package datanode

import (
	"context"
	"errors"
	"net"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// reconstructAdapter gives package reconstruct access to this DataNode, as a reconstruct.Node.
type reconstructAdapter struct{ dn *DataNode }

// ID returns the DataNode's identity.
func (a reconstructAdapter) ID() dfs.DataNodeID { return a.dn.ID() }

// Dial connects to another DataNode.
func (a reconstructAdapter) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return a.dn.dialForRepair(ctx, addr)
}

// Token signs a block token. It returns nil if block tokens are disabled.
func (a reconstructAdapter) Token(id dfs.BlockID, modes token.Modes) *dfs.Token {
	return a.dn.portSecurity.signBlockToken(id, modes)
}

// CloseConn closes a connection that Dial returned.
func (a reconstructAdapter) CloseConn(nc net.Conn) { a.dn.tasks.closeConn(nc) }

// Background starts fn in a goroutine and returns true, or returns false if the DataNode is
// closing.
func (a reconstructAdapter) Background(fn func()) bool { return a.dn.tasks.trySpawn(fn) }

// ReportReceived reports a newly computed replica to the NameNodes.
func (a reconstructAdapter) ReportReceived(r blockstore.Replica) {
	a.dn.reportReplicaEvent(protocol.EventReceived, r.Block, r.Storage)
}

// ReportCorrupt reports a corrupt replica, local or remote, to the NameNodes. refuted means that
// the replica matches its own checksums but holds the wrong data.
func (a reconstructAdapter) ReportCorrupt(b dfs.Block, location *protocol.Target, refuted bool) {
	for _, s := range a.dn.sessions {
		s.queueBadBlockReport(protocol.BadBlock{
			Block:    b,
			Nodes:    []dfs.DataNodeID{location.Node},
			Storages: []string{location.Storage},
			Refuted:  refuted,
		})
	}
}

// Sources asks the NameNodes for the blocks from which b can be reconstructed, or returns nil. It
// asks the most recently active NameNode first, since an older one may hang.
func (a reconstructAdapter) Sources(ctx context.Context, b dfs.Block) (*control.SourcesReply, error) {
	var errs []error
	for _, s := range a.dn.sessionsByNewestEpoch() {
		reply, err := s.nn.ReconstructionSources(ctx, &control.SourcesRequest{
			UUID:   a.ID().UUID,
			PoolID: a.dn.state.cluster.PoolID,
			Block:  b,
		})
		if err != nil && !dfs.Is(err, dfs.ReplicaNotFound) {
			errs = append(errs, err) // this NameNode is down or standby; try the next
			continue
		}

		if err != nil || len(reply.Sources) == 0 {
			reply = nil
		}
		return reply, nil
	}
	return nil, errors.Join(errs...)
}

// serveChainedParityRequest handles one step of a parity computation that is chained across
// DataNodes. It sends the XOR of its local blocks and the data from the next DataNode.
func (dn *DataNode) serveChainedParityRequest(
	conn *datatransfer.Conn, req *datatransfer.CustomRequest,
) (keepAlive bool, err error) {
	source, client, err := dn.parity.OpenChainedReconstructionStep(req.Body)
	if err != nil {
		return true, errors.Join(err, dn.sendError(conn, err))
	}
	defer source.Close()

	sumType, chunkSize := source.Checksum()
	sum := datatransfer.Checksum{Type: sumType, BytesPer: uint32(chunkSize)}
	info := &datatransfer.ReadInfo{Checksum: sum, ChunkOffset: source.StartOffset()}
	respHeader, err := datatransfer.AppendResponse(nil, &datatransfer.Response{Read: info})
	if err != nil {
		return false, err
	}

	sender := blockSender{
		dn:              dn,
		c:               conn,
		forClient:       client != reconstruct.ReconstructClient,
		background:      client == reconstruct.ReconstructClient,
		lastWrite:       time.Now(),
		packetSize:      int64(source.PieceSize()),
		flushEachPacket: true,
	}
	if _, err := sender.sendBlock(respHeader, source, sum); err != nil {
		if !sender.started {
			return true, errors.Join(err, dn.sendError(conn, err))
		}
		return false, err
	}
	if trailer := source.ValidationTrailer(); trailer != nil {
		if err := dn.sendResponse(conn, trailer); err != nil {
			return false, err
		}
	}

	if err := conn.Net.SetReadDeadline(time.Now().Add(dn.cfg.Timeouts.Read)); err != nil {
		return false, err
	}
	_, err = conn.ReadClientReadStatus()
	return err == nil, err
}
