package datanode

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// In each test case, every space-separated field is the length in cells of one RS-3-2 internal
// block. The suffix ! means finalized by the writer, and = finalized by an earlier recovery. A ? is
// an unreachable DataNode.
func TestStripedRecoveryKeepsFullStripes(t *testing.T) {
	const waits = -1
	p := smallCellECPolicy("rs", 3, 2)
	for units, want := range map[string]int64{
		"3 2.5 1.2 2.1 2":    2,
		"0.1 0 0 0 0":        0,
		"1 1 0 0 0":          0,
		"0 0 0 0 0":          0,
		"1 0 0 0 ?":          0, // no stripe is full, even with the unreachable internal block
		"1 1 0 0 ?":          0, // the stripe is partial whatever the unreachable parity holds
		"1 0 1 0 ?":          waits,
		"9 9 0 ? ?":          waits,
		"? ? ? ? ?":          waits,
		"9 ? 9 8 7":          8, // the writer died while sending the ninth stripe
		"2 2 ? 2 2":          1, // the file may end inside the unreachable internal block
		"2 2 0 2 2":          1,
		"2.1 2 ? 2 2":        2,
		"1 1 ? 1 1":          waits,
		"2! ? 2! 2! ?":       2,
		"9! 4 9! ? ?":        waits,
		"2 1.5 1 2 2":        1, // the file was closed within the second stripe
		"2! 1.5! 1! 2! 2!":   1,
		"1! 0 0 1! 1!":       0,
		"2! 2! ? 2! 2!":      waits, // the file's length depends on the unreachable internal block
		"2.1 1.5 1 2 2":      2,
		"2= 2= 1.5 2 2":      2,
		"0.1! 0 0 0.1! 0.1!": 0,
	} {
		var states []internalBlockState
		for word := range strings.FieldsSeq(units) {
			cells, _ := strconv.ParseFloat(strings.TrimRight(word, "!="), 64)
			states = append(states, internalBlockState{length: int64(cells * testCell), unreachable: word == "?", finalized: strings.HasSuffix(word, "!"), recovered: strings.HasSuffix(word, "=")})
		}
		got, ok := chooseRecoveredStripeCount(&p, states)
		if !ok {
			got = waits
		}
		require.Equal(t, want, got, units)
	}
}

// writeInternalBlockPrefixes writes lengths[i] bytes of internal block i, leaving its pipeline
// open.
func (g *testBlockGroup) writeInternalBlockPrefixes(t *testing.T, lengths ...int) {
	for i, n := range lengths {
		if n == 0 {
			continue
		}
		p := openPipeline(t, newWriteRequest(g.blocks[i], datatransfer.StageSetupCreate, g.nodes[i:i+1]), g.nodes[i:i+1])
		for at := 0; at < n; at += 32 << 10 {
			p.sendAndAwaitAck(g.data[i][at:min(n, at+32<<10)])
		}
	}
}

// runBlockRecovery runs a block recovery with node 0 as the primary. It returns nil if the recovery
// fails.
func (g *testBlockGroup) runBlockRecovery(t *testing.T, recoveryID dfs.GenStamp) *control.CommitSyncRequest {
	c := dfs.Command{Kind: dfs.CmdRecover, PoolID: testCluster.PoolID, Block: g.Group, Stripe: &g.Stripe, RecoveryID: recoveryID, NewLength: -1}
	for i, b := range g.blocks {
		c.Sources = append(c.Sources, dfs.BlockSource{Block: b, Targets: []dfs.Target{commandTargetForNode(g.nodes[i])}})
	}
	g.nn.updateStateAndWakeWaiters(func() { g.nn.commits = nil })
	err := g.nodes[0].recoverBlock(g.nodes[0].sessions[0], c)
	g.nn.mu.Lock()
	defer g.nn.mu.Unlock()
	if len(g.nn.commits) == 0 {
		require.Error(t, err)
		return nil
	}
	return &g.nn.commits[0]
}

func TestRecoveryTruncatesBlockGroup(t *testing.T) {
	nn, nodes := startCluster(t, 5)
	group := func(lengths ...int) *testBlockGroup {
		g := encodeBlockGroup(t, nn, nodes, smallCellECPolicy("rs", 3, 2), randomBytes(9*testCell, 2))
		g.writeInternalBlockPrefixes(t, lengths...)
		return g
	}
	g := group(3*testCell, 2*testCell+512, testCell+512, 2*testCell+100, 2*testCell)
	for id := range dfs.GenStamp(2) { // recover twice, as if the NameNode missed the first result
		commit := g.runBlockRecovery(t, 2000+id)
		require.Equal(t, []any{int64(6 * testCell), 2000 + id, true, false}, []any{commit.NewLength, commit.NewStamp, commit.Close, commit.Delete})
		require.Len(t, commit.Targets, 5)
		require.Zero(t, commit.Targets[2])
		for _, i := range []int{0, 1, 3, 4} {
			require.Equal(t, nodes[i].ID(), commit.Targets[i].Node)
			r, _ := nodes[i].state.store.Get(g.blocks[i].ID)
			require.Equal(t, dfs.Block{ID: g.blocks[i].ID, GenStamp: 2000 + id, Length: 2 * testCell}, r.Block)
			require.Equal(t, r.Storage, commit.Targets[i].Storage)
		}
	}
	require.Nil(t, g.runBlockRecovery(t, 2000), "an older recovery")
	g.Group.GenStamp, g.Group.Length = 2001, 6*testCell
	done := g.runCommandOnDataNode(nodes[2], g.newReconstructCommand(2))
	require.Empty(t, done.Err, "the short internal block is replaced")
	requireBlockData(t, nodes[2], done.Block, g.data[2][:2*testCell])

	for _, lengths := range [][]int{{}, {100}, {testCell, testCell}, {testCell, testCell, 100, 0, 0}} {
		commit := group(lengths...).runBlockRecovery(t, 2000)
		require.True(t, commit.Delete && commit.Close && commit.NewLength == 0, "%v: %+v", lengths, commit)
	}

	few := group(2*testCell, 0, 2*testCell, 2*testCell, 2*testCell)
	enough := group(2*testCell, 2*testCell, 2*testCell, 2*testCell, 2*testCell)
	require.NoError(t, nodes[3].Close())
	require.NoError(t, nodes[4].Close())
	require.Nil(t, few.runBlockRecovery(t, 2000), "the group is not dropped because datanodes are down")
	require.EqualValues(t, 6*testCell, enough.runBlockRecovery(t, 2000).NewLength)
}
