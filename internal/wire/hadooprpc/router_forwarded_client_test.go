package hadooprpc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// callerInfoHandler responds with the caller's address and call ID.
type callerInfoHandler struct{}

func (callerInfoHandler) ServeRPC(c *Call) {
	c.ReplyBytes(fmt.Appendf(nil, "%s %x %d", c.Caller.Addr, c.Caller.ID.Client, c.Caller.ID.Call))
}

func TestRouterForwardsClientAddress(t *testing.T) {
	addr := startTestServer(t, &Server{IPProxyUsers: []string{"router"}}, callerInfoHandler{})
	id := strings.Repeat("ab", 16)
	forwarded := "clientIp:10.0.0.1,clientPort:1,clientId:" + id + ",clientCallId:155,clientIp:10.6.6.6"
	call := func(user, realUser, callerContext string) string {
		opts := Options{User: user, RealUser: realUser, Protocol: testProtocol, Context: callerContext}
		conn, err := Dial(t.Context(), addr, opts)
		require.NoError(t, err)
		defer conn.Close()
		reply, err := conn.CallBytes(t.Context(), echoServerMethod("who"), nil)
		require.NoError(t, err)
		return string(reply)
	}
	require.Equal(t, "10.0.0.1 "+id+" 155", call("router", "", forwarded))
	require.Equal(t, "10.0.0.1 "+id+" 155", call("alice", "router", forwarded))
	for _, reply := range []string{
		call("alice", "", forwarded),
		call("router", "alice", forwarded),
		call("router", "", "clientIp:nowhere,clientId:abab,clientCallId:155"),
	} {
		require.True(t, strings.HasPrefix(reply, "127.0.0.1 "), reply)
		require.NotContains(t, reply, " 155")
	}
}
