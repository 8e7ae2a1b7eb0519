package clientrpc

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	pb "redoubt/internal/wire/hdfspb"
)

// barrierNameNode is a NameNode whose listings block until two run concurrently.
type barrierNameNode struct {
	*benchNameNode
	running    atomic.Int32
	twoRunning chan struct{}
	longest    atomic.Int32
}

func (b *barrierNameNode) VisitListing(c *protocol.Caller, path, after string, withLocations bool, visit func(protocol.ListingView)) error {
	if n := b.running.Add(1); n == 2 && b.longest.CompareAndSwap(0, 2) {
		close(b.twoRunning)
	}
	<-b.twoRunning
	defer b.running.Add(-1)
	return b.benchNameNode.VisitListing(c, path, after, withLocations, visit)
}

// A listing does not block later calls on its connection, and every response is complete.
func TestListingsOnOneConnectionRunConcurrently(t *testing.T) {
	q := newBenchNameNode()
	m := &barrierNameNode{benchNameNode: q, twoRunning: make(chan struct{})}
	srv := &hadooprpc.Server{}
	Register(srv, m, Options{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = srv.Serve(l) }()
	defer srv.Close()
	nc, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	p, err := hadooprpc.NewPipeline(nc, hadooprpc.Options{User: "reader"})
	require.NoError(t, err)
	defer p.Close()

	body, err := (&pb.GetListingRequest{Src: proto.String("/d"), StartAfter: []byte{}, NeedLocation: proto.Bool(false)}).MarshalVT()
	require.NoError(t, err)
	e := newEncoder(nil)
	e.writeListing(1, &q.list, listingOptions{})
	want := e.bytes()
	to := hadooprpc.Target{Protocol: pb.ClientProtocol, Version: 1, Method: "getListing"}
	left, responses := 300, 0
	require.NoError(t, p.Run(hadooprpc.Load{Depth: 32,
		Next: func(_ int, b []byte) (*hadooprpc.Target, []byte) {
			left--
			if left < 0 {
				return nil, b
			}
			return &to, append(b, body...)
		},
		Done: func(_ int, got []byte, e *hadooprpc.RemoteError, _ time.Duration) error {
			if e != nil {
				return e
			}
			responses++
			if !bytes.Equal(want, got) {
				t.Error("an answer differs")
			}
			return nil
		}}))
	require.Equal(t, 300, responses)
	require.Equal(t, int32(2), m.longest.Load())
}
