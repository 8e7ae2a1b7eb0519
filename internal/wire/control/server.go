package control

import (
	"context"
	"net/netip"

	"redoubt/internal/wire/hadooprpc"
)

// HandleNameNodeProtocol makes srv serve NameNodeProtocol with nn. Each call runs on a worker
// goroutine, with a context that is canceled when the connection closes. See also CallerAddr.
func HandleNameNodeProtocol(srv *hadooprpc.Server, nn NameNode) {
	srv.Handle(NameNodeProtocol, ProtocolVersion, hadooprpc.HandlerFunc(func(c *hadooprpc.Call) {
		switch c.Method {
		case "handshake":
			serveCallOnWorker(c, nn.Handshake)
		case "register":
			serveCallOnWorker(c, nn.Register)
		case "heartbeat":
			serveCallOnWorker(c, nn.Heartbeat)
		case "blockReport":
			serveCallOnWorker(c, nn.BlockReport)
		case "incrementalReport":
			serveCallOnWorker(c, withEmptyReply(nn.IncrementalReport))
		case "badBlocks":
			serveCallOnWorker(c, withEmptyReply(nn.BadBlocks))
		case "commitBlockSync":
			serveCallOnWorker(c, withEmptyReply(nn.CommitBlockSync))
		case "reportParityResult":
			serveCallOnWorker(c, withEmptyReply(nn.ReportParityResult))
		case "reconstructionSources":
			serveCallOnWorker(c, nn.ReconstructionSources)
		case "authorizeWrite":
			serveCallOnWorker(c, nn.AuthorizeWrite)
		case "checkReplicaMove":
			serveCallOnWorker(c, withEmptyReply(nn.CheckReplicaMove))
		default:
			c.FailNoSuchMethod()
		}
	}))
}

// emptyReply is the response of a call without a result.
type emptyReply struct{}

func withEmptyReply[Req any](fn func(context.Context, *Req) error) func(context.Context, *Req) (*emptyReply, error) {
	return func(ctx context.Context, req *Req) (*emptyReply, error) { return &emptyReply{}, fn(ctx, req) }
}

func serveCallOnWorker[Req, Reply any](c *hadooprpc.Call, fn func(context.Context, *Req) (*Reply, error)) {
	c.Go(func() {
		req := new(Req)
		decodeAndRespond(c, req, func(ctx context.Context) (any, error) { return fn(ctx, req) })
	})
}

// decodeAndRespond decodes a request into req, calls run, and sends its result or error.
func decodeAndRespond(c *hadooprpc.Call, req any, run func(context.Context) (any, error)) {
	var reply any
	var body []byte
	err := decodeBody(c.Body, req)
	if err == nil {
		reply, err = run(contextWithCaller(c.Context(), c.Caller.Addr, c.Caller.User))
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

// callerInfo is the address and user of an RPC's caller.
type callerInfo struct {
	addr netip.Addr
	user string
}

func contextWithCaller(ctx context.Context, addr netip.Addr, user string) context.Context {
	return context.WithValue(ctx, callerKey{}, callerInfo{addr, user})
}

// CallerAddr returns the address of the RPC's caller, or the zero Addr outside an RPC.
func CallerAddr(ctx context.Context) netip.Addr {
	c, _ := ctx.Value(callerKey{}).(callerInfo)
	return c.addr
}

// CallerUser returns the user name that the RPC's caller presented, or "" outside an RPC.
func CallerUser(ctx context.Context) string {
	c, _ := ctx.Value(callerKey{}).(callerInfo)
	return c.user
}
