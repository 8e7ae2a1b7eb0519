package external

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

func TestOnlyPossibleRetriesAreVerified(t *testing.T) {
	readBy := func(client string) *datatransfer.ReadRequest {
		return &datatransfer.ReadRequest{Block: datatransfer.BlockRef{Block: dfs.Block{ID: 7}}, Client: client}
	}
	ann, bob := readBy("ann"), readBy("bob")
	var h readHistory
	require.False(t, h.begin(ann))
	require.False(t, h.begin(bob), "another client reads at the same time")
	h.end(ann, true)
	require.True(t, h.begin(bob), "the same client, before its connection has ended")
	h.end(bob, true)
	require.False(t, h.begin(bob), "after a confirmed read")
	h.end(bob, false)
	require.True(t, h.begin(ann), "after an abandoned read")
}
