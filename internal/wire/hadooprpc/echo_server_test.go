package hadooprpc

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

const (
	testProtocol = "test.Echo"
	user         = "alice"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// rawMessage is a message that consists of raw bytes.
type rawMessage []byte

func (r rawMessage) SizeVT() int                                  { return len(r) }
func (r rawMessage) MarshalToSizedBufferVT(b []byte) (int, error) { return copy(b, r), nil }
func (r *rawMessage) UnmarshalVT(b []byte) error {
	*r = append((*r)[:0], b...)
	return nil
}

func echoServerMethod(method string) Target { return Target{testProtocol, 1, method} }

// echoHandler is a test handler whose method name selects its behavior: "echo" responds inline,
// "go" on a worker, "later" from a new goroutine, and "block" after release is closed. "fail"
// returns an error, and "forget" never responds.
type echoHandler struct {
	release chan struct{}
	blocked chan struct{} // receives a value for each call that blocks
}

func newEchoHandler() *echoHandler {
	return &echoHandler{release: make(chan struct{}), blocked: make(chan struct{}, 10_000)}
}

func (e *echoHandler) ServeRPC(c *Call) {
	switch c.Method {
	case "echo":
		c.ReplyBytes(c.Body)
	case "go":
		c.Go(func() { c.ReplyBytes(c.Body) })
	case "who":
		c.ReplyBytes([]byte(c.Caller.User + "," + c.Caller.RealUser + "," + c.Caller.Context))
	case "id":
		c.ReplyAndReuseBuffer(append(append(c.ResponseBuffer(), c.Caller.ID.Client[:]...), byte(c.Caller.ID.Call), byte(c.Retry)))
	case "later":
		c.Go(func() {
			done := make(chan struct{})
			go func() {
				defer close(done)
				c.ReplyBytes(c.Body)
			}()
			<-done
		})
	case "fail":
		c.Fail("java.io.FileNotFoundException", string(c.Body))
	case "block":
		c.Go(func() {
			e.blocked <- struct{}{}
			select {
			case <-e.release:
				c.ReplyBytes(c.Body)
			case <-c.Context().Done():
				c.Fail("java.io.IOException", "canceled")
			}
		})
	case "forget":
	case "fatal":
		c.FailWithRemoteError(&RemoteError{Class: classRPCServer, Message: "done with you", Detail: FatalUnknown, Fatal: true})
	default:
		c.FailNoSuchMethod()
	}
}

// testHandler serves the calls of every method.
type testHandler interface{ ServeRPC(c *Call) }

type handlerFunc func(c *Call)

func (f handlerFunc) ServeRPC(c *Call) { f(c) }

// startTestServer starts s with handler h and returns its address.
func startTestServer(t testing.TB, s *Server, h testHandler) string {
	t.Helper()
	s.Handle(testProtocol, 1, ServeAll(AnyUser, h.ServeRPC))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-done, ErrClosed)
	})
	return l.Addr().String()
}

func dialTestServer(t testing.TB, addr string) *Conn {
	t.Helper()
	c, err := Dial(context.Background(), addr, Options{User: user, Protocol: testProtocol})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestCallsReturnResponsesAndErrors(t *testing.T) {
	addr := startTestServer(t, &Server{}, newEchoHandler())
	c := dialTestServer(t, addr)
	ctx := context.Background()
	for _, method := range []string{"echo", "go", "later"} {
		for _, body := range []rawMessage{{}, rawMessage("x"), make(rawMessage, 300_000)} {
			var got rawMessage
			require.NoError(t, c.Call(ctx, echoServerMethod(method), body, &got), method)
			require.Equal(t, len(body), len(got), method)
		}
	}
	got, err := c.CallBytes(ctx, echoServerMethod("who"), nil)
	require.NoError(t, err)
	require.Equal(t, "alice,,", string(got))

	var re *RemoteError
	_, err = c.CallBytes(ctx, echoServerMethod("fail"), []byte("File does not exist: /x"))
	require.ErrorAs(t, err, &re)
	require.Equal(t, RemoteError{Class: "java.io.FileNotFoundException", Message: "File does not exist: /x", Detail: ErrorApplication}, *re)

	_, err = c.CallBytes(ctx, echoServerMethod("nix"), nil)
	require.ErrorAs(t, err, &re)
	require.Equal(t, RemoteError{Class: classNoSuchMethod, Message: "Unknown method nix called on test.Echo protocol.", Detail: ErrorNoSuchMethod}, *re)
	_, err = c.CallBytes(ctx, Target{"no.Such", 1, "x"}, nil)
	require.ErrorAs(t, err, &re)
	require.Equal(t, RemoteError{Class: classNoSuchProtocol, Message: "Unknown protocol: no.Such", Detail: ErrorNoSuchProtocol}, *re)
	_, err = c.CallBytes(ctx, Target{testProtocol, 2, "x"}, nil)
	require.ErrorAs(t, err, &re)
	require.Equal(t, ErrorVersionMismatch, re.Detail)
	_, err = c.CallBytes(ctx, echoServerMethod("forget"), nil)
	require.ErrorAs(t, err, &re)
	require.Equal(t, ErrorServer, re.Detail)

	got, err = c.CallBytes(ctx, echoServerMethod("echo"), []byte("still works"))
	require.NoError(t, err)
	require.Equal(t, "still works", string(got))
}

// Many callers share a connection, and each gets its own response.
func TestConcurrentCallersShareConnection(t *testing.T) {
	addr := startTestServer(t, &Server{MaxInFlight: 16, MaxWorkers: 4}, newEchoHandler())
	c := dialTestServer(t, addr)
	var wg sync.WaitGroup
	for i := range 64 {
		wg.Go(func() {
			method := []string{"echo", "go", "later"}[i%3]
			for j := range 200 {
				want := rawMessage{byte(i), byte(j)}
				var got rawMessage
				if err := c.Call(context.Background(), echoServerMethod(method), want, &got); err != nil || string(want) != string(got) {
					t.Errorf("%s: %v %v %v", method, want, got, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkPipelined(b *testing.B) {
	for _, method := range []string{"echo", "go"} {
		b.Run(method, func(b *testing.B) {
			addr := startTestServer(b, &Server{}, newEchoHandler())
			nc, err := net.Dial("tcp", addr)
			require.NoError(b, err)
			p, err := NewPipeline(nc, Options{User: user})
			require.NoError(b, err)
			defer p.Close()
			body := make([]byte, 100)
			n := b.N
			b.ReportAllocs()
			b.ResetTimer()
			to := echoServerMethod(method)
			err = p.Run(Load{Depth: 64,
				Next: func(_ int, buf []byte) (*Target, []byte) {
					n--
					if n < 0 {
						return nil, buf
					}
					return &to, append(buf, body...)
				},
				Done: func(_ int, _ []byte, e *RemoteError, _ time.Duration) error {
					if e != nil {
						return e
					}
					return nil
				}})
			require.NoError(b, err)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
		})
	}
}

func BenchmarkMux(b *testing.B) {
	addr := startTestServer(b, &Server{}, newEchoHandler())
	c := dialTestServer(b, addr)
	b.SetParallelism(32)
	b.ReportAllocs()
	body := make(rawMessage, 100)
	b.RunParallel(func(pb *testing.PB) {
		var got rawMessage
		for pb.Next() {
			if err := c.Call(context.Background(), echoServerMethod("echo"), body, &got); err != nil {
				b.Error(err)
				return
			}
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
}
