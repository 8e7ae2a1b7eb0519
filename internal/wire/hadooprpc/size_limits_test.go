package hadooprpc

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/membudget"
	"redoubt/internal/wire/msgsize"
)

func TestOnlyPriorityConnectionsMaySendLargeFrames(t *testing.T) {
	s := &Server{IsPriority: func(p *Peer, protocol string) bool { return p.User == "datanode" && protocol == testProtocol }}
	replyEmpty := handlerFunc(func(c *Call) { c.ReplyBytes(nil) })
	s.Handle("other", 1, ServeAll(AnyUser, replyEmpty))
	addr := startTestServer(t, s, replyEmpty)
	large, target := make([]byte, msgsize.MaxEncoded+2*maxHeaderSize), echoServerMethod("any")

	alice := dialAs(t, addr, "alice")
	_, err := alice.CallBytes(t.Context(), target, large[:msgsize.MaxEncoded])
	require.NoError(t, err)
	_, err = alice.CallBytes(t.Context(), target, large)
	require.ErrorContains(t, err, "the message is too large")

	datanode, err := Dial(t.Context(), addr, Options{User: "datanode", Protocol: testProtocol})
	require.NoError(t, err)
	defer datanode.Close()
	_, err = datanode.CallBytes(t.Context(), target, large)
	require.NoError(t, err)
	_, err = datanode.CallBytes(t.Context(), Target{"other", 1, "any"}, large)
	require.ErrorContains(t, err, "the message is too large")
}

// A client that reads only after it has sent its whole request must still get the error.
func TestRefusedFrameIsDiscardedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc := serveOverPipe(t, &Server{}, newEchoHandler())
		_, err := nc.Write(binary.BigEndian.AppendUint32(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...), 100<<20))
		require.NoError(t, err)
		h, _ := readResponseFrame(t, nc)
		require.Contains(t, h.GetErrorMsg(), "it has 104857600 bytes, but the limit is")
		_, err = nc.Write(make([]byte, 1<<20))
		require.NoError(t, err)
		_, err = nc.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	})
}

func TestFrameBeforeTheConnectionContextMustBeSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc := serveOverPipe(t, &Server{}, newEchoHandler())
		_, err := nc.Write(append(binary.BigEndian.AppendUint32([]byte("hrpc\x09\x00\x00"), 1<<20), make([]byte, 1<<19)...))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestLongHeadersAreRejected(t *testing.T) {
	long := strings.Repeat("x", maxHeaderSize)
	header := requestHeader{callID: 1, clientID: []byte(long)}
	b, start := beginFrame(nil)
	longID := endFrame(append(appendCallHeader(header.appendTo(b), testProtocol, 1, "echo"), 0), start)
	for _, frame := range [][]byte{longID, buildCallFrame(t, 1, long, "")} {
		nc := serveOverPipe(t, &Server{}, newEchoHandler())
		_, err := nc.Write(append(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...), frame...))
		require.NoError(t, err)
		h, _ := readResponseFrame(t, nc)
		require.Equal(t, hdfspb.RpcResponseHeader_FATAL, h.GetStatus())
	}
}

func TestDecodedRequestsAreLimitedAndBudgeted(t *testing.T) {
	const budget = 4 * msgsize.MaxDecoded
	s := &Server{Budget: membudget.NewWithReserve(budget)}
	admit := func(m any, size int, hasPriority bool) error {
		c := &Call{conn: &serverConn{server: s}, hasPriority: hasPriority}
		used := s.Budget.Used()
		err := c.AdmitRequest(m, size)
		if err == nil && size > maxUnbudgeted {
			require.EqualValues(t, used+int64(size), s.Budget.Used())
		}
		c.dropReference()
		require.Equal(t, used, s.Budget.Used())
		return err
	}
	request, report := new(hdfspb.ConcatRequest), new(hdfspb.BlockReportRequest)
	require.NoError(t, admit(request, msgsize.MaxDecoded, false))
	require.True(t, dfs.Is(admit(request, msgsize.MaxDecoded+1, true), dfs.IllegalArgument))
	require.True(t, dfs.Is(admit(report, msgsize.MaxDecoded+1, false), dfs.IllegalArgument))
	require.NoError(t, admit(report, budget, true))
	require.True(t, dfs.Is(admit(report, budget+1, true), dfs.Retriable))

	s.Budget.ForceAcquire(budget * 3 / 4)
	require.NoError(t, admit(request, maxUnbudgeted, false))
	require.ErrorContains(t, admit(request, maxUnbudgeted+1, false), "redoubt.ipc.maximum.buffered")
	require.NoError(t, admit(request, maxUnbudgeted+1, true))
}

func TestUnsentResponsesAreBudgeted(t *testing.T) {
	for _, isRead := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s, response, release := &Server{Budget: membudget.New(10 << 20)}, make(rawMessage, 2<<20), make(chan struct{})
			nc := serveOverPipe(t, s, handlerFunc(func(c *Call) {
				c.Go(func() {
					<-release
					if c.Method == "bytes" {
						c.ReplyBytes(response)
					} else {
						c.Reply(response)
					}
				})
			}))
			frames := append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...)
			for i, method := range []string{"bytes", "message", "bytes", "message"} {
				frames = append(frames, buildCallFrame(t, int32(i), method, "")...)
			}
			_, err := nc.Write(frames)
			require.NoError(t, err)
			synctest.Wait()
			close(release)
			synctest.Wait()
			require.EqualValues(t, 4<<20, s.Budget.Used(), "one user gets half of the budget")
			if isRead {
				var classes string
				for range 4 {
					h, _ := readResponseFrame(t, nc)
					classes += h.GetExceptionClassName()
				}
				require.Equal(t, classRetriable+classRetriable, classes)
			} else {
				require.NoError(t, nc.Close())
			}
			synctest.Wait()
			require.Zero(t, s.Budget.Used())
		})
	}
}

// hugeMessage is a response that must never be encoded.
type hugeMessage struct{ Marshaler }

func (hugeMessage) SizeVT() int { return dfs.MaxRPCFrame + 1 }

func TestOversizedResponseIsNotEncoded(t *testing.T) {
	c := dialTestServer(t, startTestServer(t, &Server{}, handlerFunc(func(c *Call) { c.Reply(hugeMessage{}) })))
	_, err := c.CallBytes(t.Context(), echoServerMethod("any"), nil)
	require.ErrorContains(t, err, "The response of any would have 134217729 bytes")
}

func TestLongErrorMessageKeepsBothEnds(t *testing.T) {
	c := dialTestServer(t, startTestServer(t, &Server{}, newEchoHandler()))
	_, err := c.CallBytes(t.Context(), echoServerMethod("fail"), []byte("start"+strings.Repeat("é", maxErrorLength)+"end"))
	var remote *RemoteError
	require.ErrorAs(t, err, &remote)
	require.Regexp(t, `^starté+\.\.\.é+end$`, remote.Message)
	require.InDelta(t, maxErrorLength, len(remote.Message), 3)
}

func TestManyUnsentResponsesOfMediumSizeAreBudgeted(t *testing.T) {
	s := &Server{Budget: membudget.New(1 << 20)}
	c := &Call{conn: &serverConn{server: s}}
	charged, _ := c.admitResponse(100 << 10)
	require.Zero(t, charged)
	c.conn.out.buf = make([]byte, maxUnsent)
	charged, _ = c.admitResponse(100 << 10)
	require.Equal(t, 100<<10, charged)
	charged, _ = c.admitResponse(1 << 10)
	require.Zero(t, charged)
}
