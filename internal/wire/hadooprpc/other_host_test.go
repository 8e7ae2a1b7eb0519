package hadooprpc

import (
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

// connAt is a connection of which only the local address can be used.
type connAt struct {
	net.Conn
	local string
}

func (c connAt) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.local)} }

func TestCallIsFromOtherHost(t *testing.T) {
	for _, tt := range []struct {
		client, server string
		want           bool
	}{
		{"127.0.0.1", "127.0.1.1", false},
		{"::1", "::1", false},
		{"192.0.2.1", "192.0.2.1", false},
		{"192.0.2.2", "192.0.2.1", true},
	} {
		call := &Call{conn: &serverConn{nc: connAt{local: tt.server}}}
		call.conn.caller.Addr = netip.MustParseAddr(tt.client)
		require.Equal(t, tt.want, call.IsFromOtherHost(), tt)
	}
}
