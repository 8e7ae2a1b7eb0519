package ha

import (
	"os"
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestRaftVersionIsPinned(t *testing.T) {
	modules, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	require.Contains(t, string(modules), "\tgithub.com/hashicorp/raft v1.8.0\n",
		"check the workarounds in doc.go against the new version, and then update this test")
}

// failFutureOnShutdown does nothing if it cannot set the field.
func TestRaftFuturesHaveShutdownChannel(t *testing.T) {
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = "a", hclog.NewNullLogger()
	store := raft.NewInmemStore()
	_, network := raft.NewInmemTransport("a")
	r, err := raft.NewRaft(cfg, raftStateMachine{}, store, store, raft.NewInmemSnapshotStore(), network)
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Shutdown().Error()) }()

	shutdown := make(chan struct{})
	future := failFutureOnShutdown(r.Apply(nil, 0), shutdown)
	require.Equal(t, shutdown, reflect.ValueOf(future).Elem().FieldByName("ShutdownCh").Interface())
}
