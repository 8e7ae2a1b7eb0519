package slownet_test

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/emulate/slownet"
)

const mb = 1 << 20

// memNetwork is an in-memory network, so that tests can run on virtual time. Each socket is a
// buffer.
type memNetwork struct {
	mu        sync.Mutex
	ports     int
	listeners map[string]chan net.Conn
	busy      sync.WaitGroup // tracks the goroutines that forward or discard data
}

type memAddr string

func (a memAddr) Network() string { return "mem" }
func (a memAddr) String() string  { return string(a) }

// memConn is one end of a net.Pipe, with addresses and a send buffer.
type memConn struct {
	net.Conn
	local, remote memAddr
	out           chan []byte
	closed        chan struct{}
	once          *sync.Once
}

func (c *memConn) LocalAddr() net.Addr  { return c.local }
func (c *memConn) RemoteAddr() net.Addr { return c.remote }

func (c *memConn) Write(p []byte) (int, error) {
	select {
	case c.out <- append([]byte(nil), p...):
		return len(p), nil
	case <-c.closed:
		return 0, io.ErrClosedPipe
	}
}

func (c *memConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

func (c *memConn) forwardWrites() {
	for {
		select {
		case p := <-c.out:
			_, _ = c.Conn.Write(p) // ignore errors: the reading end may have closed
			continue
		default:
		}
		select {
		case p := <-c.out:
			_, _ = c.Conn.Write(p)
		case <-c.closed:
			c.Conn.Close()
			return
		}
	}
}

func (n *memNetwork) nextAddr() memAddr {
	n.ports++
	return memAddr("mem:" + strconv.Itoa(n.ports))
}

func (n *memNetwork) dial(_ context.Context, to string) (net.Conn, error) {
	n.mu.Lock()
	from, l := n.nextAddr(), n.listeners[to]
	n.mu.Unlock()
	a, b := net.Pipe()
	x := &memConn{a, from, memAddr(to), make(chan []byte, 4), make(chan struct{}), new(sync.Once)}
	y := &memConn{b, memAddr(to), from, make(chan []byte, 4), make(chan struct{}), new(sync.Once)}
	n.busy.Go(x.forwardWrites)
	n.busy.Go(y.forwardWrites)
	l <- y
	return x, nil
}

type nodeListener struct {
	at    memAddr
	conns chan net.Conn
}

func (l *nodeListener) Accept() (net.Conn, error) {
	c, ok := <-l.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (l *nodeListener) Close() error {
	close(l.conns)
	return nil
}
func (l *nodeListener) Addr() net.Addr { return l.at }

func (n *memNetwork) listen() *nodeListener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &nodeListener{n.nextAddr(), make(chan net.Conn, 100)}
	if n.listeners == nil {
		n.listeners = map[string]chan net.Conn{}
	}
	n.listeners[l.at.String()] = l.conns
	return l
}

// startDiscardServer accepts connections on n and discards their data. It returns its address.
func startDiscardServer(t *testing.T, f *memNetwork, n *slownet.Node) string {
	l := n.WrapListener(f.listen())
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			f.busy.Go(func() {
				_, _ = io.Copy(io.Discard, c) // discard data until the peer closes
				c.Close()
			})
		}
	}()
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

func sendBytes(t *testing.T, n *slownet.Node, addr string, totalBytes, bytesPerWrite int) {
	c, err := n.Dial(t.Context(), addr)
	require.NoError(t, err)
	for sent := 0; sent < totalBytes; sent += bytesPerWrite {
		_, err := c.Write(make([]byte, bytesPerWrite))
		require.NoError(t, err)
	}
	require.NoError(t, c.Close())
}

func measureVirtualTime(t *testing.T, f func(t *testing.T, fab *memNetwork, w *slownet.Net)) (d time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		fab := &memNetwork{}
		begin := time.Now()
		f(t, fab, &slownet.Net{Under: fab.dial})
		fab.busy.Wait()
		d = time.Since(begin)
	})
	return d
}

// A link delivers its configured rate in each direction, however many connections share it.
func TestLinkDeliversConfiguredRate(t *testing.T) {
	for _, c := range []struct{ peers, piece int }{{1, 64 << 10}, {1, 1 << 20}, {4, 4 << 10}} {
		var a *slownet.Node
		d := measureVirtualTime(t, func(t *testing.T, fab *memNetwork, w *slownet.Net) {
			a = w.AddNode("a", 50*mb, 0)
			here := startDiscardServer(t, fab, a)
			var wg sync.WaitGroup
			for range c.peers {
				b := w.AddNode("b", 50*mb, 0)
				to := startDiscardServer(t, fab, b)
				// The link is full duplex: both directions together take no longer than one.
				wg.Go(func() { sendBytes(t, a, to, 40*mb/c.peers, c.piece) })
				wg.Go(func() { sendBytes(t, b, here, 40*mb/c.peers, c.piece) })
			}
			wg.Wait()
		})
		require.InEpsilon(t, 800*time.Millisecond, d, 0.03, "%+v", c)
		require.Equal(t, int64(40*mb), a.Counters().Sent)
	}
}

func TestSlowReaderSlowsSender(t *testing.T) {
	d := measureVirtualTime(t, func(t *testing.T, fab *memNetwork, w *slownet.Net) {
		a, b := w.AddNode("a", 0, 0), w.AddNode("b", 10*mb, 0)
		sendBytes(t, a, startDiscardServer(t, fab, b), 20*mb, 64<<10)
	})
	require.InEpsilon(t, 2*time.Second, d, 0.05)
}

func TestLocalTrafficIsNotThrottled(t *testing.T) {
	var a *slownet.Node
	d := measureVirtualTime(t, func(t *testing.T, fab *memNetwork, w *slownet.Net) {
		a = w.AddNode("a", mb, time.Second)
		sendBytes(t, a, startDiscardServer(t, fab, a), 20*mb, mb)
	})
	require.Zero(t, d)
	require.Equal(t, slownet.Counters{Local: 20 * mb}, a.Counters())
}

func TestLatencyDelaysEachRoundTrip(t *testing.T) {
	d := measureVirtualTime(t, func(t *testing.T, fab *memNetwork, w *slownet.Net) {
		a, b := w.AddNode("a", 0, 2*time.Millisecond), w.AddNode("b", 0, 3*time.Millisecond)
		l := b.WrapListener(fab.listen())
		defer l.Close()
		go func() {
			c, err := l.Accept()
			if err != nil {
				return
			}
			buf := make([]byte, 100)
			for {
				n, err := c.Read(buf)
				if err != nil {
					c.Close()
					return
				}
				_, _ = c.Write(buf[:n]) // ignore errors: the peer may have closed the connection
			}
		}()
		c, err := a.Dial(t.Context(), l.Addr().String())
		require.NoError(t, err)
		buf := make([]byte, 100)
		for range 10 {
			_, err := c.Write(buf)
			require.NoError(t, err)
			_, err = io.ReadFull(c, buf)
			require.NoError(t, err)
		}
		require.NoError(t, c.Close())
	})
	require.Equal(t, 100*time.Millisecond, d)
	d = measureVirtualTime(t, func(t *testing.T, fab *memNetwork, w *slownet.Net) {
		a, b := w.AddNode("a", 10*mb, 5*time.Millisecond), w.AddNode("b", 0, 5*time.Millisecond)
		sendBytes(t, a, startDiscardServer(t, fab, b), 10*mb, 64<<10)
	})
	require.InEpsilon(t, time.Second, d, 0.05)
}

// Disconnect interrupts blocked connections and rejects new ones until Reconnect.
func TestDisconnectBreaksConnections(t *testing.T) {
	var w slownet.Net
	a, b := w.AddNode("a", mb, 0), w.AddNode("b", 0, 0)
	l, err := b.Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	accepted := make(chan net.Conn, 1)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	c, err := a.Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	peer := <-accepted
	failed := make(chan error)
	go func() { // this transfer would take a minute at 1 MB/s
		_, err := c.Write(make([]byte, 64*mb))
		failed <- err
	}()
	_, err = io.ReadFull(peer, make([]byte, 100_000))
	require.NoError(t, err)
	a.Disconnect()
	require.Error(t, <-failed)
	_, err = io.Copy(io.Discard, peer)
	_ = err // ignore the error: io.Copy may end with EOF or a connection reset
	_, err = a.Dial(t.Context(), l.Addr().String())
	require.ErrorIs(t, err, slownet.ErrCut)
	a.Reconnect()
	c, err = a.Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	(<-accepted).Close()
	require.NoError(t, c.Close())
	require.NoError(t, peer.Close())
}

// BenchmarkUnthrottledLink compares unthrottled links with plain loopback TCP.
func BenchmarkUnthrottledLink(b *testing.B) {
	for _, slow := range []bool{false, true} {
		b.Run(map[bool]string{false: "plain", true: "slow"}[slow], func(b *testing.B) {
			var w slownet.Net
			x, y := w.AddNode("x", 0, 0), w.AddNode("y", 0, 0)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(b, err)
			defer l.Close()
			dial := func() (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
			if slow {
				l = y.WrapListener(l)
				dial = func() (net.Conn, error) { return x.Dial(b.Context(), l.Addr().String()) }
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				c, err := l.Accept()
				if err != nil {
					return
				}
				buf := make([]byte, 256<<10)
				for err == nil {
					_, err = c.Read(buf)
				}
				c.Close()
			}()
			c, err := dial()
			require.NoError(b, err)
			buf := make([]byte, 256<<10)
			b.SetBytes(int64(len(buf)))
			for b.Loop() {
				if _, err := c.Write(buf); err != nil {
					b.Fatal(err)
				}
			}
			require.NoError(b, c.Close())
			<-done
		})
	}
}
