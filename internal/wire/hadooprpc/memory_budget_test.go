package hadooprpc

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/membudget"
)

// connectAndSendPartialFrame connects to s and sends only the first sentBytes of a frame. It
// returns once the server has read them.
func connectAndSendPartialFrame(t *testing.T, s *Server, wg *sync.WaitGroup, declaredLen uint32, sentBytes int) net.Conn {
	ours, theirs := net.Pipe()
	wg.Go(func() { s.ServeConn(theirs) })
	b := append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...)
	b = binary.BigEndian.AppendUint32(b, declaredLen)
	_, err := ours.Write(append(b, make([]byte, sentBytes)...))
	require.NoError(t, err)
	return ours
}

// Partly received frames share one memory budget. A frame that would exceed the budget is rejected,
// so that the other frames can complete.
func TestFrameOverMemoryBudgetIsRejected(t *testing.T) {
	s := &Server{Budget: membudget.New(1 << 20)}
	s.Handle(testProtocol, 1, ServeAll(AnyUser, newEchoHandler().ServeRPC))
	var wg, greedy sync.WaitGroup
	none := connectAndSendPartialFrame(t, s, &wg, 7<<20, 0)
	require.Zero(t, s.Budget.Used(), "an announcement costs nothing")
	first := connectAndSendPartialFrame(t, s, &greedy, 7<<20, 700<<10)
	require.LessOrEqual(t, s.Budget.Used(), int64(1<<20))
	require.GreaterOrEqual(t, s.Budget.Used(), int64(512<<10))

	second := connectAndSendPartialFrame(t, s, &wg, 1<<20, 10<<10)
	go func() { _, _ = second.Write(make([]byte, 1<<20)) }()
	h, _ := readResponseFrame(t, second)
	require.Equal(t, hdfspb.RpcResponseHeader_FATAL, h.GetStatus())
	require.Equal(t, classRetriable, h.GetExceptionClassName())
	require.Contains(t, h.GetErrorMsg(), "try again later")
	_, err := second.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)

	small := connectAndSendPartialFrame(t, s, &wg, 4, 0) // other connections are still served
	require.NoError(t, first.Close())
	greedy.Wait() // closing the first connection has released its memory
	call := buildCallFrame(t, 1, "go", string(make([]byte, 400<<10)))
	whole, theirs := net.Pipe()
	wg.Go(func() { s.ServeConn(theirs) })
	go func() {
		_, _ = whole.Write(append(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...), call...))
	}()
	h, _ = readResponseFrame(t, whole)
	require.Equal(t, hdfspb.RpcResponseHeader_SUCCESS, h.GetStatus())
	for _, c := range []net.Conn{none, second, small, whole} {
		require.NoError(t, c.Close())
	}
	wg.Wait()
	require.NoError(t, s.Close())
	require.Zero(t, s.Budget.Used())
}

// A client that holds memory with an incomplete frame must keep sending at a minimum rate.
func TestStalledFrameClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		s.Handle(testProtocol, 1, ServeAll(AnyUser, newEchoHandler().ServeRPC))
		var wg sync.WaitGroup
		stalled := connectAndSendPartialFrame(t, s, &wg, 1<<20, 60<<10)
		slow := connectAndSendPartialFrame(t, s, &wg, 1<<20, 60<<10)
		start := time.Now()
		wg.Go(func() {
			for { // trickling bytes must not keep the connection alive
				if _, err := slow.Write([]byte{0}); err != nil {
					return
				}
				time.Sleep(10 * time.Second)
			}
		})
		_, err := io.ReadAll(stalled)
		require.NoError(t, err, "the server hangs up")
		require.Equal(t, 30*time.Second, time.Since(start))
		_, err = io.ReadAll(slow)
		require.NoError(t, err)
		require.LessOrEqual(t, time.Since(start), time.Minute)
		require.NoError(t, stalled.Close())
		require.NoError(t, slow.Close())
		wg.Wait()
		require.NoError(t, s.Close())
	})
}

// The deadline for a large frame is cleared once the frame is complete.
func TestCompleteFrameClearsReadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		s.Handle(testProtocol, 1, ServeAll(AnyUser, newEchoHandler().ServeRPC))
		var wg sync.WaitGroup
		ours, theirs := net.Pipe()
		wg.Go(func() { s.ServeConn(theirs) })
		_, err := ours.Write(append([]byte("hrpc\x09\x00\x00"), buildConnContextFrame(t, user)...))
		require.NoError(t, err)
		for _, size := range []int{1 << 20, 10, 1 << 20} {
			wg.Go(func() { _, _ = ours.Write(buildCallFrame(t, 1, "echo", string(make([]byte, size)))) })
			h, _ := readResponseFrame(t, ours)
			require.Equal(t, hdfspb.RpcResponseHeader_SUCCESS, h.GetStatus())
			time.Sleep(time.Hour)
		}
		require.NoError(t, ours.Close())
		wg.Wait()
		require.NoError(t, s.Close())
	})
}
