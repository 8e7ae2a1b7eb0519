package process

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

// noTrafficWait is how long a test listens to conclude that nothing arrives.
const noTrafficWait = 100 * time.Millisecond

// startProxyAndHost returns a proxy and a listener that is registered with it as the host "b".
func startProxyAndHost(t *testing.T) (*Proxy, net.Listener) {
	p, err := StartProxy()
	require.NoError(t, err)
	t.Cleanup(p.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	p.AddHost("b", l.Addr().String())
	return p, l
}

// connect returns both ends of a connection from the named host to l.
func connect(t *testing.T, p *Proxy, from string, l net.Listener) (dialed, accepted net.Conn) {
	dialed, err := p.Dialer(from)(t.Context(), l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { dialed.Close() })
	accepted, err = l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

func assertByteArrives(t *testing.T, from, to net.Conn) {
	t.Helper()
	_, err := from.Write([]byte("x"))
	require.NoError(t, err)
	_, err = io.ReadFull(to, make([]byte, 1))
	assert.NoError(t, err)
}

func assertNothingArrives(t *testing.T, conn net.Conn) {
	t.Helper()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(noTrafficWait)))
	_, err := conn.Read(make([]byte, 1))
	assert.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, conn.SetReadDeadline(time.Time{}))
}

func TestCutHoldsOneDirectionUntilRestored(t *testing.T) {
	p, l := startProxyAndHost(t)
	a, b := connect(t, p, "a", l)
	restoreFirst := p.Cut(Link{"a", "b"})
	restoreSecond := p.Cut(Link{"a", "b"})

	assertByteArrives(t, b, a)
	c, bFromC := connect(t, p, "c", l)
	assertByteArrives(t, c, bFromC)

	_, err := a.Write([]byte("held"))
	require.NoError(t, err)
	require.NoError(t, a.Close())
	assertNothingArrives(t, b)
	restoreFirst()
	assertNothingArrives(t, b)
	restoreSecond()
	got, err := io.ReadAll(b)
	require.NoError(t, err)
	assert.Equal(t, "held", string(got))
}

func TestDialTimesOutIfEitherDirectionIsCut(t *testing.T) {
	for _, link := range []Link{{"a", "b"}, {"b", "a"}} {
		p, l := startProxyAndHost(t)
		p.Cut(link)
		ctx, cancel := context.WithTimeout(t.Context(), noTrafficWait)
		_, err := p.Dialer("a")(ctx, l.Addr().String())
		cancel()
		assert.ErrorIs(t, err, context.DeadlineExceeded, link)
	}
}

// The proxy must pass on a refused connection, because NameNodes use that error to distinguish a
// dead leader from an unreachable one.
func TestDialIsRefused(t *testing.T) {
	p, l := startProxyAndHost(t)
	const closedPort = "127.0.0.1:1"
	p.AddHost("dead", closedPort)
	_, err := p.Dialer("a")(t.Context(), closedPort)
	assert.ErrorIs(t, err, syscall.ECONNREFUSED)

	other, _ := startProxyAndHost(t)
	_, err = other.Dialer("a")(t.Context(), l.Addr().String())
	assert.ErrorIs(t, err, syscall.ECONNREFUSED, "the address belongs to no host of this proxy")
}
