package hadooprpc

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/wire/hdfspb"
)

func TestCallCanBeCanceled(t *testing.T) {
	e := newEchoHandler()
	c := dialTestServer(t, startTestServer(t, &Server{}, e))
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-e.blocked
		cancel()
	}()
	_, err := c.CallBytes(ctx, echoServerMethod("block"), nil)
	require.ErrorIs(t, err, context.Canceled)
	_, err = c.CallBytes(context.Background(), echoServerMethod("echo"), nil)
	require.NoError(t, err, "the connection goes on")
	_, err = c.CallBytes(ctx, echoServerMethod("echo"), nil)
	require.ErrorIs(t, err, context.Canceled)
	close(e.release)
}

func TestClientPingsWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		var pings atomic.Int32
		c, err := NewConn(ours, Options{User: user, ResponseTimeout: 24 * time.Hour, OnPing: func() { pings.Add(1) }})
		require.NoError(t, err)
		result := make(chan error, 1)
		go func() {
			_, err := c.CallBytes(context.Background(), echoServerMethod("x"), nil)
			result <- err
		}()
		in := newFrameReader(theirs, 1<<20)
		next := func() requestHeader {
			for {
				frame, ok, err := in.nextFrame()
				require.NoError(t, err)
				if ok {
					hdr, _, err := cutDelimitedMessage(frame)
					require.NoError(t, err)
					var h requestHeader
					require.NoError(t, h.decode(hdr))
					return h
				}
				require.NoError(t, in.fillBuffer())
			}
		}
		for len(in.consumeBufferedBytes(7)) == 0 {
			require.NoError(t, in.fillBuffer())
		}
		require.Equal(t, int32(callIDConnContext), next().callID)
		call := next().callID
		start := time.Now()
		require.Equal(t, int32(callIDPing), next().callID)
		require.Equal(t, int32(callIDPing), next().callID)
		require.Equal(t, 2*time.Minute, time.Since(start))
		require.EqualValues(t, 2, pings.Load(), "a client with another server to try gets the error")
		b, at := beginFrame(nil)
		ok := responseHeader{callID: call}
		_, err = theirs.Write(endFrame(append(ok.appendTo(b), 0), at))
		require.NoError(t, err)
		require.NoError(t, <-result)
		require.NoError(t, c.Close())
	})
}

// The client tracks the highest state ID of all responses, including errors, and sends it with its
// calls.
func TestHighestStateIDIsTracked(t *testing.T) {
	var now atomic.Int64
	type observedCall struct {
		id int64
		ok bool
	}
	calls := make(chan observedCall, 1)
	addr := startTestServer(t, &Server{StateID: now.Load}, handlerFunc(func(c *Call) {
		id, ok := c.StateID()
		calls <- observedCall{id, ok}
		if c.Method == "fail" {
			c.Fail("java.io.IOException", "no")
			return
		}
		c.ReplyBytes(nil)
	}))
	seen := new(LastSeenTxID)
	c, err := Dial(t.Context(), addr, Options{User: user, Seen: seen})
	require.NoError(t, err)
	defer c.Close()
	for _, step := range []struct {
		method    string
		now, sent int64
	}{{"ok", 7, 0}, {"fail", 9, 7}, {"ok", 8, 9}, {"ok", 1 << 40, 9}, {"ok", 0, 1 << 40}} {
		now.Store(step.now)
		_, err := c.CallBytes(t.Context(), echoServerMethod(step.method), nil)
		require.Equal(t, step.method == "fail", err != nil)
		require.Equal(t, observedCall{step.sent, true}, <-calls)
	}
	require.EqualValues(t, 1<<40, seen.Load())

	statelessConn := dialTestServer(t, addr)
	_, err = statelessConn.CallBytes(t.Context(), echoServerMethod("ok"), nil)
	require.NoError(t, err)
	require.Equal(t, observedCall{}, <-calls, "a client that is not set up for it says nothing")
}

// The hand-written headers are byte for byte those of the generated code.
func TestHeadersMatchGeneratedProtobuf(t *testing.T) {
	id := []byte("0123456789abcdef")
	for _, st := range []optionalStateID{{}, {0, true}, {-1, true}, {300, true}} {
		want := &hdfspb.RpcRequestHeader{
			RpcKind: hdfspb.RpcKind_RPC_PROTOCOL_BUFFER.Enum(), RpcOp: hdfspb.RpcRequestHeader_RPC_FINAL_PACKET.Enum(),
			CallId: new(int32(7)), ClientId: id, RetryCount: new(int32(2)), CallerContext: &hdfspb.RpcCallerContext{Context: new("job")},
		}
		response := &hdfspb.RpcResponseHeader{
			CallId: new(uint32(7)), Status: hdfspb.RpcResponseHeader_ERROR.Enum(), ServerIpcVersionNum: new(uint32(ipcVersion)),
			ExceptionClassName: new("c"), ErrorMsg: new("m"), ErrorDetail: hdfspb.RpcResponseHeader_ERROR_APPLICATION.Enum(), ClientId: id,
		}
		if st.known {
			want.StateId, response.StateId = &st.id, &st.id
		}
		bytes, err := want.MarshalVT()
		require.NoError(t, err)
		h := requestHeader{callID: 7, retry: 2, clientID: id, context: []byte("job"), state: st}
		require.Equal(t, bytes, h.appendTo(nil)[1:])
		bytes, err = response.MarshalVT()
		require.NoError(t, err)
		r := responseHeader{callID: 7, status: statusError, class: "c", message: "m", detail: ErrorApplication, clientID: id, state: st}
		require.Equal(t, bytes, r.appendTo(nil)[1:])
	}
}

// FuzzHeaders checks that the header decoders survive any input, and agree with the protobuf
// library on what it accepts.
func FuzzHeaders(f *testing.F) {
	f.Add(encodeRequestHeader(f, 5, 2, 0))
	f.Add(buildCallFrame(f, 1, "m", "b")[5:])
	f.Add((&requestHeader{callID: -33, retry: 3, clientID: []byte("id"), context: []byte("context"), state: optionalStateID{-5, true}}).appendTo(nil)[1:])
	f.Add(
		appendErrorFrame(nil, responseHeader{callID: 7, clientID: []byte("id"), state: optionalStateID{1 << 40, true}}, &RemoteError{Class: "c", Message: "m", Detail: 1})[5:],
	)
	f.Add(buildConnContextFrame(f, user)[5:])
	f.Add([]byte("\b\x02\x10\x00\x18A\"\x02i@@\x06c\t\n\xa2:onkex\x18\x18\x18\x18\x18\x18\x18\x18t")) // a protobuf group with a mismatched end tag
	f.Fuzz(func(t *testing.T, b []byte) {
		var req requestHeader
		mine := req.decode(b)
		var g hdfspb.RpcRequestHeader
		if proto.Unmarshal(b, new(hdfspb.RpcRequestHeader)) == nil && g.UnmarshalVT(b) == nil {
			if again, err := g.MarshalVT(); err == nil && bytes.Equal(again, b) {
				require.NoError(t, mine)
				require.Equal(t, g.GetCallId(), req.callID)
				require.Equal(t, g.GetRetryCount(), req.retry)
				require.Equal(t, string(g.ClientId), string(req.clientID))
				require.Equal(t, g.GetCallerContext().GetContext(), string(req.context))
				require.Equal(t, optionalStateID{g.GetStateId(), g.StateId != nil}, req.state)
			}
		}
		var call callHeader
		mine = call.decode(b)
		var gc hdfspb.RequestHeader
		if proto.Unmarshal(b, new(hdfspb.RequestHeader)) == nil && gc.UnmarshalVT(b) == nil {
			if again, err := gc.MarshalVT(); err == nil && bytes.Equal(again, b) {
				require.NoError(t, mine)
				require.Equal(t, gc.GetMethodName(), string(call.method))
				require.Equal(t, gc.GetDeclaringClassProtocolName(), string(call.protocol))
				require.Equal(t, gc.GetClientProtocolVersion(), call.version)
			}
		}
		var resp responseHeader
		mine = resp.decode(b)
		var gr hdfspb.RpcResponseHeader
		if proto.Unmarshal(b, new(hdfspb.RpcResponseHeader)) == nil && gr.UnmarshalVT(b) == nil {
			if again, err := gr.MarshalVT(); err == nil && bytes.Equal(again, b) {
				require.NoError(t, mine)
				require.Equal(t, int32(gr.GetCallId()), resp.callID)
				require.Equal(t, gr.GetExceptionClassName(), resp.class)
				require.Equal(t, optionalStateID{gr.GetStateId(), gr.StateId != nil}, resp.state)
			}
		}
		_, _ = decodeConnContext(b)
		_, _ = decodeSASLMessage(b)
	})
}

// FuzzServer checks that the server responds to or closes on any input, and shuts down cleanly.
func FuzzServer(f *testing.F) {
	pre := []byte("hrpc\x09\x00\x00")
	f.Add(bytes.Join([][]byte{pre, buildConnContextFrame(f, user), buildCallFrame(f, 1, "echo", "x"), buildCallFrame(f, 2, "go", "y")}, nil))
	f.Add([]byte("hrpc\x09\x00\xdf\x00\x00\x00\x01\x00"))
	f.Add([]byte("GET / HTTP/1.0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := &Server{Grace: time.Millisecond}
		e := newEchoHandler()
		close(e.release)
		s.Handle(testProtocol, 1, ServeAll(AnyUser, e.ServeRPC))
		ours, theirs := net.Pipe()
		done := make(chan struct{})
		go func() {
			s.ServeConn(theirs)
			close(done)
		}()
		drained := make(chan struct{})
		go func() {
			defer close(drained)
			buf := make([]byte, 4096)
			for {
				if _, err := ours.Read(buf); err != nil {
					return
				}
			}
		}()
		_, _ = ours.Write(b)
		_ = ours.Close()
		<-done
		<-drained
		require.NoError(t, s.Close())
	})
}

func TestCallToSilentServerTimesOut(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{0: 2 * time.Minute, time.Second: time.Second, 70 * time.Second: 70 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, theirs) }()
			c, err := NewConn(ours, Options{User: user, ResponseTimeout: timeout})
			require.NoError(t, err)
			defer c.Close()
			time.Sleep(time.Hour) // an idle connection stays open
			start := time.Now()
			_, err = c.CallBytes(t.Context(), echoServerMethod("x"), nil)
			require.ErrorIs(t, err, ErrBroken)
			require.Equal(t, want, time.Since(start))
		})
	}
}

func TestCanceledCallsDoNotHideSilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		c, err := NewConn(ours, Options{User: user})
		require.NoError(t, err)
		defer c.Close()
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
			_, err = c.CallBytes(ctx, echoServerMethod("x"), nil)
			cancel()
		}
		require.ErrorIs(t, err, ErrBroken)
	})
}
