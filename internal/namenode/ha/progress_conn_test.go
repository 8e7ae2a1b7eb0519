package ha

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRPCDeadlineDependsOnProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, size = 3 * time.Second, 100 * progressBytes
		local, peer := net.Pipe()
		defer peer.Close()
		conn := &progressConn{Conn: local, timeout: timeout}
		defer conn.Close()
		receiveSlowly := func(bytes int) {
			for range bytes / progressBytes {
				<-time.After(timeout / 2)
				_, _ = io.CopyN(io.Discard, peer, progressBytes)
			}
		}
		call := func(bytes int) error {
			require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
			if _, err := conn.Write(make([]byte, bytes)); err != nil {
				return err
			}
			_, err := conn.Read(make([]byte, 1))
			return err
		}

		go func() {
			receiveSlowly(size)
			<-time.After(2 * timeout) // as if the end of the request were still in a socket buffer
			_, _ = peer.Write([]byte{1})
		}()
		require.NoError(t, call(size), "a slow link")

		go func() { _, _ = peer.Read(make([]byte, 100)) }()
		start := time.Now()
		require.ErrorIs(t, call(100), os.ErrDeadlineExceeded)
		require.Equal(t, timeout, time.Since(start), "a small request gets no extension")

		go receiveSlowly(size / 2)
		require.ErrorIs(t, call(size), os.ErrDeadlineExceeded, "the peer stops receiving")
	})
}
