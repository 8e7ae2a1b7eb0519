package namenode

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol/feature"
	"redoubt/internal/wire/control"
)

func TestOnlyOneProcessOwnsADataNodeUUID(t *testing.T) {
	p := newDataNodeProcessTracker(time.Second, slog.New(slog.DiscardHandler))
	now := time.Unix(1, 0)
	register := func(process uint64) error {
		node := dfs.DataNodeID{UUID: "dn", XferPort: uint16(process)}
		return p.rejectDuplicateUUID(ctx, &control.RegisterRequest{
			MaxLevel: feature.Latest,
			Node:     node, Process: process}, now)
	}
	acceptsHeartbeat := func(process uint64) bool {
		return p.recordHeartbeat(ctx, &control.HeartbeatRequest{UUID: "dn", Process: process}, now)
	}
	require.NoError(t, register(1))
	require.Equal(t, dfs.Fenced, dfs.ErrorKind(register(2)))
	now = now.Add(time.Hour)
	require.True(t, acceptsHeartbeat(1))
	require.Equal(t, dfs.DisallowedDataNode, dfs.ErrorKind(register(2)))
	now = now.Add(time.Hour)
	require.False(t, acceptsHeartbeat(2))
	require.NoError(t, register(2))
	require.False(t, acceptsHeartbeat(1))
}
