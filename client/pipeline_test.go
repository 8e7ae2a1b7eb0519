package client

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/datatransfer"
)

func TestNoHeartbeatFollowsTheLastPacket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{cfg: Config{}.WithDefaults()}
		near, far := net.Pipe()
		p := newPipeline(c.startWatchdog(t.Context(), watchedOp{}), &c.cfg, datatransfer.NewConn(near), 1, 0)
		defer p.close()
		dataNode := datatransfer.NewConn(far)
		var got datatransfer.Packet
		require.NoError(t, dataNode.ReadPacket(&got))
		require.True(t, got.IsHeartbeat())

		last := &packet{header: datatransfer.Header{Last: true}}
		last.frame, _, _ = datatransfer.AppendPacket(nil, &last.header, 0)
		sent := make(chan error, 1)
		go func() { sent <- p.sendPacket(last) }()
		require.NoError(t, dataNode.ReadPacket(&got))
		require.True(t, got.Last)
		require.NoError(t, <-sent)

		require.NoError(t, far.SetReadDeadline(time.Now().Add(50*time.Second)))
		require.ErrorIs(t, dataNode.ReadPacket(&got), os.ErrDeadlineExceeded)
	})
}
