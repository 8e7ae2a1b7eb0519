package slownet_test

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/emulate/slownet"
)

// Blocked traffic arrives only after UnblockTraffic. A killed node's ports can be reused.
func TestBlockedTrafficArrivesAfterUnblock(t *testing.T) {
	var w slownet.Net
	a, b := w.AddNode("a", 0, 0), w.AddNode("b", 0, 0)
	l, err := b.Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	c, err := a.Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	peer, err := l.Accept()
	require.NoError(t, err)
	defer peer.Close()

	b.BlockTraffic()
	_, err = io.WriteString(c, "x")
	require.NoError(t, err)
	got := make(chan string)
	go func() {
		text := make([]byte, 1)
		_, err := io.ReadFull(peer, text)
		got <- string(text) + errorStringOrEmpty(err)
	}()
	select {
	case text := <-got:
		t.Fatalf("%q came to a held node", text)
	default:
	}
	b.UnblockTraffic()
	require.Equal(t, "x", <-got)

	b.BlockTraffic()
	go func() {
		_, err := peer.Read(make([]byte, 1))
		got <- errorStringOrEmpty(err)
	}()
	b.Kill()
	require.NotEmpty(t, <-got, "a held reader ends with its connection")
	b.UnblockTraffic()
	_, err = l.Accept()
	require.ErrorIs(t, err, net.ErrClosed)
	_, err = b.Dial(t.Context(), l.Addr().String())
	require.ErrorIs(t, err, slownet.ErrCut)
	b.Reconnect()
	again, err := b.Listen(t.Context(), l.Addr().String())
	require.NoError(t, err)
	require.NoError(t, again.Close())
}

// A relay passes on a client's half-close, and must still receive the server's response.
func TestResponseArrivesAfterHalfClose(t *testing.T) {
	var w slownet.Net
	l, err := w.AddNode("server", 0, 0).Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	c, err := w.AddNode("client", 0, 0).Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	peer, err := l.Accept()
	require.NoError(t, err)

	require.NoError(t, c.(interface{ CloseWrite() error }).CloseWrite())
	_, err = peer.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	_, err = io.WriteString(peer, "ack")
	require.NoError(t, err)
	require.NoError(t, peer.Close())
	response, err := io.ReadAll(c)
	require.NoError(t, err)
	require.Equal(t, "ack", string(response))
}

func errorStringOrEmpty(err error) string {
	if err != nil {
		return err.Error()
	}
	return ""
}
