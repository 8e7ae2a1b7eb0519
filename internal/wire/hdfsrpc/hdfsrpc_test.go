package hdfsrpc

import (
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// An RPC method behaves the same on the connection's reader goroutine as on a worker.
func TestInlineAndWorkerMethodsBehaveIdentically(t *testing.T) {
	exists := func(_ *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
		switch r.GetSrc() {
		case "/":
			return BoolResponse(true), nil
		case "/secret":
			return nil, dfs.Errorf(dfs.Permission, "not for you")
		case "/odd":
			return nil, NewException("x.Odd", "odd")
		}
		return BoolResponse(false), nil
	}
	srv := &hadooprpc.Server{}
	srv.Handle("p", Version, hadooprpc.Methods{
		"inline": InlineMethod(hadooprpc.AnyUser, exists), "worker": WorkerMethod(hadooprpc.AnyUser, exists),
		"always": AlwaysFailingMethod(errors.New("never")),
	})
	near, far := net.Pipe()
	served := make(chan struct{})
	go func() {
		srv.ServeConn(far)
		close(served)
	}()
	c, err := hadooprpc.NewConn(near, hadooprpc.Options{User: "u"})
	require.NoError(t, err)
	defer func() {
		require.NoError(t, c.Close())
		<-served
		require.NoError(t, srv.Close())
	}()
	call := func(method, path string) (bool, *dfs.Error) {
		var resp hdfspb.BoolResponse
		err := c.Call(t.Context(), hadooprpc.Target{Protocol: "p", Version: Version, Method: method}, &hdfspb.PathRequest{Src: &path}, &resp)
		var remote *hadooprpc.RemoteError
		if errors.As(err, &remote) {
			return false, FromRemoteError(remote)
		}
		require.NoError(t, err)
		return resp.GetResult(), nil
	}
	for _, method := range []string{"inline", "worker"} {
		yes, err := call(method, "/")
		require.Nil(t, err)
		require.True(t, yes)
		yes, err = call(method, "/nothing")
		require.Nil(t, err)
		require.False(t, yes)
		_, err = call(method, "/secret")
		require.Equal(t, dfs.Permission, err.Kind)
		require.Equal(t, "not for you", err.Msg)
		_, err = call(method, "/odd")
		require.ErrorContains(t, err.Err, "x.Odd: odd")

		_, bad := c.CallBytes(t.Context(), hadooprpc.Target{Protocol: "p", Version: Version, Method: method}, nil)
		require.ErrorContains(t, bad, ClassBadRequest)
	}
	_, dfsErr := call("always", "/")
	require.Equal(t, "never", dfsErr.Msg)
	_, dfsErr = call("no such", "/")
	require.Equal(t, dfs.NoSuchMethod, dfsErr.Kind)
}
