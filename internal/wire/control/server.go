package control

import (
	"context"
	"net/netip"

	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
)

// HandleNameNodeProtocol makes srv serve NameNodeProtocol with nn. Each call runs on a worker
// goroutine, with a context that is canceled when the connection closes. See also CallerAddr.
func HandleNameNodeProtocol(srv *hadooprpc.Server, nn NameNode) {
	srv.Handle(NameNodeProtocol, ProtocolVersion, hadooprpc.Methods{
		"handshake":             newMethod(hadooprpc.DataNodes, nn.Handshake),
		"register":              newMethod(hadooprpc.DataNodes, nn.Register),
		"heartbeat":             newMethod(hadooprpc.DataNodes, nn.Heartbeat),
		"blockReport":           newMethod(hadooprpc.DataNodes, nn.BlockReport),
		"incrementalReport":     newMethod(hadooprpc.DataNodes, withEmptyReply(nn.IncrementalReport)),
		"badBlocks":             newMethod(hadooprpc.DataNodes, withEmptyReply(nn.BadBlocks)),
		"commitBlockSync":       newMethod(hadooprpc.DataNodes, withEmptyReply(nn.CommitBlockSync)),
		"reportParityResult":    newMethod(hadooprpc.DataNodes, withEmptyReply(nn.ReportParityResult)),
		"reconstructionSources": newMethod(hadooprpc.DataNodes, nn.ReconstructionSources),
		"authorizeWrite":        newMethod(hadooprpc.DataNodes, nn.AuthorizeWrite),
		"reportShutdown":        newMethod(hadooprpc.DataNodes, withEmptyReply(nn.ReportShutdown)),
		"reportQuarantine":      newMethod(hadooprpc.DataNodes, nn.ReportQuarantine),
		"checkReplicaMove":      newMethod(hadooprpc.DataNodes, withEmptyReply(nn.CheckReplicaMove)),
	})
}

// emptyReply is the response of a call without a result.
type emptyReply struct{}

func withEmptyReply[Req any](fn func(context.Context, *Req) error) func(context.Context, *Req) (*emptyReply, error) {
	return func(ctx context.Context, req *Req) (*emptyReply, error) { return &emptyReply{}, fn(ctx, req) }
}

// newMethod returns a method that decodes its request and calls fn on a worker goroutine.
func newMethod[Req, Reply any](
	permission hadooprpc.Permission, fn func(context.Context, *Req) (*Reply, error),
) hadooprpc.Method {
	serve := func(c *hadooprpc.Call) {
		c.Go(func() {
			req := new(Req)
			decodeAndRespond(c, req, func(ctx context.Context) (any, error) { return fn(ctx, req) })
		})
	}
	return hadooprpc.Method{Permission: permission, NewRequest: func() any { return new(Req) }, Serve: serve}
}

// decodeAndRespond decodes a request into req, calls run, and sends its result or error.
func decodeAndRespond(c *hadooprpc.Call, req any, run func(context.Context) (any, error)) {
	var reply any
	var body []byte
	err := admitAndDecodeBody(c.Body, req, func(size int) error { return c.AdmitRequest(req, size) })
	if err == nil {
		reply, err = run(context.WithValue(c.Context(), callerKey{}, c.Caller))
	}
	if err == nil {
		body, err = encodeBody(reply)
	}
	if err != nil {
		c.Fail(errorToException(err))
		return
	}

	c.ReplyBytes(body)
}

type callerKey struct{}

// callerFrom returns the RPC's caller, or an empty Caller outside an RPC.
func callerFrom(ctx context.Context) *protocol.Caller {
	c, _ := ctx.Value(callerKey{}).(protocol.Caller)
	return &c
}

// CallerAddr returns the address of the RPC's caller, or the zero Addr outside an RPC.
func CallerAddr(ctx context.Context) netip.Addr { return callerFrom(ctx).Addr }

// CallerUser returns the user name that the RPC's caller presented, or "" outside an RPC.
func CallerUser(ctx context.Context) string { return callerFrom(ctx).User }
