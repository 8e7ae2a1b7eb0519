package blockstore

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// Send and PeekChecksums produce the same bytes as Read, with or without sendfile.
func TestSendfileReturnsSameBytesAsRead(t *testing.T) {
	data := patternBytes(300_000)
	for _, from := range []struct {
		name string
		fs   vfs.FS
		dir  string
	}{{"from the system's files", vfs.OS(), t.TempDir()}, {"from memory", vfs.NewMem(), "/d"}} {
		t.Run(from.name, func(t *testing.T) {
			s := openTestStore(t, testConfig(from.fs, from.dir))
			b := writeReplica(t, s, 1, 1, data).Block
			for _, r := range [][2]int64{{0, 300_000}, {0, 512}, {511, 2}, {100_000, 131_072}, {299_999, 1}} {
				rd, err := s.OpenReader(context.Background(), ReadOptions{Block: b, Offset: r[0], Length: r[1]})
				require.NoError(t, err)
				want := data[rd.StartOffset():rd.EndOffset()]
				sums := make([]byte, 4*((len(want)+511)/512))
				require.NoError(t, rd.PeekChecksums(sums))
				require.Equal(t, chunkChecksums(want), sums)
				got := captureSentBytes(t, func(to net.Conn) {
					first := int64(len(want)) / 1024 * 512 // send the block in two parts
					require.NoError(t, rd.Send(to, first))
					if int64(len(want))-first > 1 {
						require.Error(t, rd.Send(to, 1), "a partial chunk before the end")
					}
					require.Error(t, rd.Send(to, int64(len(want))+512), "beyond the end")
					require.NoError(t, rd.Send(to, int64(len(want))-first))
				})
				require.True(t, string(want) == string(got), "range %v", r)
				require.NoError(t, rd.Close())
			}
		})
	}
}

// Reader.Send reports a truncated block file as corruption, and a closed connection as a network
// error.
func TestSendClassifiesErrors(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.OS(), t.TempDir()))
	x := writeReplica(t, s, 1, 1, patternBytes(300_000))
	o := ReadOptions{Block: x.Block, Length: 300_000}
	rd, err := s.OpenReader(context.Background(), o)
	require.NoError(t, err)
	defer rd.Close()
	captureSentBytes(t, func(to net.Conn) {
		require.NoError(t, to.Close())
		require.ErrorIs(t, rd.Send(to, 300_000), net.ErrClosed)
	})
	f, err := vfs.OS().OpenWrite(s.volumes()[0].dataPath(x.Block.ID, inFinalized))
	require.NoError(t, err)
	require.NoError(t, f.Truncate(200_000))
	require.NoError(t, f.Close())
	captureSentBytes(t, func(to net.Conn) { require.ErrorContains(t, rd.Send(to, 300_000), "ends at 200000 of 300000 bytes") })
}

// captureSentBytes returns the bytes that send writes to a real TCP connection.
func captureSentBytes(t *testing.T, send func(to net.Conn)) []byte {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	from, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer from.Close()
	to, err := l.Accept()
	require.NoError(t, err)
	all := make(chan []byte)
	go func() {
		b, _ := io.ReadAll(from)
		all <- b
	}()
	send(to)
	_ = to.Close() // the connection may already be closed
	return <-all
}

func TestReaderThatVerifiesDoesNotUseSendfile(t *testing.T) {
	s := openTestStore(t, testConfig(vfs.NoSync(), t.TempDir()))
	b := writeReplica(t, s, 1, 1, sourceData[:100]).Block
	rd, err := s.OpenReader(t.Context(), ReadOptions{Block: b, Length: 100, Verify: true})
	require.NoError(t, err)
	defer rd.Close()
	captureSentBytes(t, func(to net.Conn) { require.False(t, rd.CanSendDirect(to)) })
}
