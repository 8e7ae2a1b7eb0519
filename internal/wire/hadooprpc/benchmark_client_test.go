package hadooprpc

import (
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// callIDHandler responds with the call's ID.
type callIDHandler struct{}

func (callIDHandler) ServeRPC(c *Call) { c.ReplyBytes([]byte(strconv.Itoa(int(c.Caller.ID.Call)))) }

func TestPipelineCallIDsAscendAcrossRuns(t *testing.T) {
	nc, err := net.Dial("tcp", startTestServer(t, &Server{}, callIDHandler{}))
	require.NoError(t, err)
	p, err := NewPipeline(nc, Options{User: user, Protocol: testProtocol})
	require.NoError(t, err)
	defer p.Close()
	var ids []int
	target := echoServerMethod("echo")
	for _, depth := range []int{64, 1, 7} {
		left := 100
		require.NoError(t, p.Run(Load{
			Depth: depth,
			Next: func(_ int, b []byte) (*Target, []byte) {
				if left--; left < 0 {
					return nil, b
				}
				return &target, b
			},
			Done: func(_ int, response []byte, _ *RemoteError, _ time.Duration) error {
				id, err := strconv.Atoi(string(response))
				ids = append(ids, id)
				return err
			},
		}))
	}
	require.Len(t, ids, 300)
	require.IsIncreasing(t, ids)
}
