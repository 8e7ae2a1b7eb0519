package datanode

import (
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
)

func TestUnknownMethodDoesNotAuthorizeWrite(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	srv := &hadooprpc.Server{}
	srv.Handle(control.NameNodeProtocol, control.ProtocolVersion,
		hadooprpc.ServeAll(hadooprpc.AnyUser, (*hadooprpc.Call).FailNoSuchMethod))
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(l) })
	defer serving.Wait()
	defer srv.Close()
	active := control.NewNameNodeClient(control.ClientConfig{Addr: l.Addr().String()})
	defer active.Close()

	dn := &DataNode{sessions: []*session{{nn: active, epoch: 1}}}
	_, err = dn.askNameNodesToAuthorizeWrite(t.Context(), new(control.AuthorizeWriteRequest))
	require.True(t, dfs.Is(err, dfs.NoSuchMethod), "%v", err)
}
