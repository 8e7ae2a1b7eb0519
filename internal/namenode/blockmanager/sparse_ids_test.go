package blockmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

const (
	sparseBlocks = 3000
	sparseStep   = 1_000_000
)

// sparseSource is a namespace whose blocks are the first multiples of sparseStep. A third of them
// lie below dfs.FirstBlockID.
type sparseSource struct{ uniformSource }

func (sparseSource) LastBlock() dfs.BlockID { return sparseBlocks * sparseStep }

func (s sparseSource) NextBlockInUse(id dfs.BlockID) dfs.BlockID {
	if id > s.LastBlock() {
		return 0
	}
	return (max(id, 1) + sparseStep - 1) / sparseStep * sparseStep
}

func (s sparseSource) Block(id dfs.BlockID) (protocol.BlockMeta, bool) {
	meta := protocol.BlockMeta{GenStamp: dfs.FirstGenStamp, Length: 1, Replication: 3,
		Policy: dfs.PolicyHot, State: protocol.BlockCompleted}
	return meta, s.NextBlockInUse(id) == id
}

func TestMemoryAndScansDoNotDependOnGapsBetweenIDs(t *testing.T) {
	m, err := New(testConfig, sparseSource{})
	require.NoError(t, err)
	now := time.Unix(1e9, 0)
	m.SetStartupMode(now, false)
	for ticks := 0; m.Tick(now); ticks++ {
		require.Less(t, ticks, 100)
	}
	missing, _ := m.ListBlocksByHealth(FilterMissing, 0, 2*sparseBlocks)
	require.Len(t, missing, sparseBlocks)
	require.Len(t, m.replicas.pages, sparseBlocks/pageSize+1)
	require.NoError(t, m.CheckInvariants())
}
