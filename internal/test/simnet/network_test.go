package simnet

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func connectTwoHosts(t *testing.T, n *Network) (a, b *Host, connA, connB net.Conn) {
	a, b = n.NewHost("10.1.0.1"), n.NewHost("10.1.0.2")
	l, err := b.Listen(t.Context(), "0.0.0.0:7000")
	require.NoError(t, err)
	connA, err = a.Dial(t.Context(), "10.1.0.2:7000")
	require.NoError(t, err)
	connB, err = l.Accept()
	require.NoError(t, err)
	return a, b, connA, connB
}

func TestMessagesArriveInOrderAfterLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, ca, cb := connectTwoHosts(t, NewNetwork(time.Millisecond, 1, nil))
		begun := time.Now()
		for i := range 100 {
			_, err := ca.Write([]byte{byte(i)})
			require.NoError(t, err)
		}
		require.Zero(t, time.Since(begun), "writes don't wait")
		require.NoError(t, ca.Close())
		got, err := io.ReadAll(cb)
		require.NoError(t, err)
		require.Len(t, got, 100)
		for i, b := range got {
			require.Equal(t, byte(i), b)
		}
		took := time.Since(begun)
		require.True(t, time.Millisecond <= took && took < 2*time.Millisecond, "%v", took)
	})
}

func TestReadDeadlineUnblocksRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, ca, cb := connectTwoHosts(t, NewNetwork(time.Millisecond, 1, nil))
		require.NoError(t, cb.SetReadDeadline(time.Now().Add(time.Second)))
		begun := time.Now()
		_, err := cb.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, time.Second, time.Since(begun))
		var ne net.Error
		require.ErrorAs(t, err, &ne)
		require.True(t, ne.Timeout())
		require.NoError(t, cb.SetReadDeadline(time.Time{}))
		// Virtual time advances only once Read is blocked. A past deadline must then wake it.
		time.AfterFunc(time.Second, func() { _ = cb.SetReadDeadline(time.Now().Add(-1)) })
		_, err = cb.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.NoError(t, ca.SetWriteDeadline(time.Now().Add(-1)))
		_, err = ca.Write([]byte{1})
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	})
}

// Data sent before a host dies is delivered. Afterwards its peers get an error or no response.
func TestKilledHostResetsOrGoesSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, ca, cb := connectTwoHosts(t, NewNetwork(time.Millisecond, 1, nil))
		_, err := ca.Write([]byte("last"))
		require.NoError(t, err)
		a.Kill(Reset)
		_, err = ca.Write([]byte("never"))
		require.ErrorIs(t, err, syscall.ENETDOWN)
		buf := make([]byte, 10)
		k, err := cb.Read(buf)
		require.NoError(t, err)
		require.Equal(t, "last", string(buf[:k]))
		_, err = cb.Read(buf)
		require.ErrorIs(t, err, syscall.ECONNRESET)
		_, err = cb.Write(buf)
		require.ErrorIs(t, err, syscall.EPIPE)
	})
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(time.Millisecond, 1, nil)
		a, b, _, cb := connectTwoHosts(t, n)
		a.Kill(Silent)
		buf := make([]byte, 10)
		_, err := cb.Write(buf)
		require.NoError(t, err, "a dead host sends no refusal")
		require.NoError(t, cb.SetReadDeadline(time.Now().Add(time.Hour)))
		_, err = cb.Read(buf)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = b.Dial(ctx, "10.1.0.1:80")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		n.NewHost("10.1.0.1") // the host restarts without its old connections
		_, err = b.Dial(t.Context(), "10.1.0.1:80")
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		require.NoError(t, cb.SetReadDeadline(time.Time{}))
		_, err = cb.Read(buf)
		require.ErrorIs(t, err, syscall.ECONNRESET)
	})
}

func TestPartitionBlocksTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(time.Millisecond, 1, nil)
		_, _, ca, cb := connectTwoHosts(t, n)
		n.SetPartitioned("10.1.0.1", "10.1.0.2", true)
		_, err := ca.Write([]byte("held"))
		require.NoError(t, err)
		_, err = cb.Write([]byte("other way"))
		require.NoError(t, err)
		buf := make([]byte, 20)
		k, err := ca.Read(buf)
		require.NoError(t, err)
		require.Equal(t, "other way", string(buf[:k]))
		begun := time.Now()
		go func() {
			time.Sleep(time.Hour)
			n.SetPartitioned("10.1.0.1", "10.1.0.2", false)
		}()
		k, err = cb.Read(buf)
		require.NoError(t, err)
		require.Equal(t, "held", string(buf[:k]))
		require.Equal(t, time.Hour, time.Since(begun))
	})
}

// A broken connection loses, truncates or delays the data in flight, and both ends get an error.
func TestBrokenConnectionFailsBothEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := map[string]int{}
		for seed := range uint64(100) {
			n := NewNetwork(time.Millisecond, seed, nil)
			_, _, ca, cb := connectTwoHosts(t, n)
			for range 3 {
				_, err := ca.Write([]byte("abcd"))
				require.NoError(t, err)
			}
			begun := time.Now()
			n.BreakConnections("10.1.0.2", time.Second)
			got, err := io.ReadAll(cb)
			require.ErrorIs(t, err, syscall.ECONNRESET)
			require.Equal(t, "abcdabcdabcd"[:len(got)], string(got))
			switch {
			case len(got) == 0:
				outcomes["lost"]++
			case len(got) < 12:
				outcomes["cut"]++
			case time.Since(begun) > 2*time.Millisecond:
				outcomes["late"]++
			}
			for _, c := range []net.Conn{ca, cb} {
				_, err = c.Write([]byte("x"))
				require.ErrorIs(t, err, syscall.EPIPE)
			}
			_, err = ca.Read(make([]byte, 1))
			require.ErrorIs(t, err, syscall.ECONNRESET)
		}
		require.Len(t, outcomes, 3, "%v", outcomes)
	})
}

// Delayed messages may be reordered across connections, but never within one.
func TestDelaysReorderOnlyAcrossConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(time.Millisecond, 1, nil)
		n.SetMaxDelay("10.1.0.2", time.Second)
		a, _, ca, cb := connectTwoHosts(t, n)
		for i := range 20 {
			_, err := ca.Write([]byte{byte(i)})
			require.NoError(t, err)
		}
		l, err := n.NewHost("10.1.0.3").Listen(t.Context(), "0.0.0.0:7000")
		require.NoError(t, err)
		other, err := a.Dial(t.Context(), "10.1.0.3:7000")
		require.NoError(t, err)
		begun := time.Now()
		_, err = other.Write([]byte{99})
		require.NoError(t, err)
		end, err := l.Accept()
		require.NoError(t, err)
		_, err = end.Read(make([]byte, 1))
		require.NoError(t, err)
		require.Less(t, time.Since(begun), 2*time.Millisecond)
		got := make([]byte, 20)
		_, err = io.ReadFull(cb, got)
		require.NoError(t, err)
		for i, b := range got {
			require.Equal(t, byte(i), b)
		}
		require.Greater(t, time.Since(begun), 100*time.Millisecond)
	})
}

func TestOnlyRepeatedCanceledDialsTakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := NewNetwork(time.Millisecond, 1, nil).NewHost("10.1.0.1")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		measureDials := func(count int) time.Duration {
			begun := time.Now()
			for range count {
				_, err := host.Dial(ctx, "10.1.0.2:7000")
				require.ErrorIs(t, err, context.Canceled)
			}
			return time.Since(begun)
		}
		require.Zero(t, measureDials(maxInstantDials))
		require.Equal(t, 3*time.Millisecond, measureDials(3))

		time.Sleep(time.Second)
		require.Zero(t, measureDials(1))
	})
}
