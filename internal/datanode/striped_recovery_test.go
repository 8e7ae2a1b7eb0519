package datanode

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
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
		"1= 2 1.5 2 2":       1,
		"0.1! 0 0 0.1! 0.1!": 0,
	} {
		var states []internalBlockState
		for word := range strings.FieldsSeq(units) {
			cells, _ := strconv.ParseFloat(strings.TrimRight(word, "!="), 64)
			states = append(
				states,
				internalBlockState{
					length:      int64(cells * testCell),
					unreachable: word == "?",
					finalized:   strings.HasSuffix(word, "!"),
					recovered:   strings.HasSuffix(word, "="),
				},
			)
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
	c := protocol.Command{Kind: protocol.CmdRecover, PoolID: testCluster.PoolID, Block: g.Group, Stripe: &g.Stripe, RecoveryID: recoveryID, NewLength: -1}
	for i, b := range g.blocks {
		c.Sources = append(c.Sources, protocol.BlockSource{Block: b, Targets: []protocol.Target{commandTargetForNode(g.nodes[i])}})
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
	runOnVirtualTime(t, func(t *testing.T) {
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
			for i := range nodes {
				require.Equal(t, nodes[i].ID(), commit.Targets[i].Node)
				r, _ := nodes[i].state.store.Lookup(g.blocks[i].ID)
				require.Equal(t, dfs.Block{ID: g.blocks[i].ID, GenStamp: 2000 + id, Length: 2 * testCell}, r.Block)
				if i != 2 { // a replaced block has the storage that the command names
					require.Equal(t, r.Storage, commit.Targets[i].Storage)
				}
			}
		}
		require.Nil(t, g.runBlockRecovery(t, 2000), "an older recovery")

		// A group with only k long internal blocks gets its redundancy back.
		g = group(testCell, 2*testCell, 2*testCell, 2*testCell, 0)
		for i, at := range g.runBlockRecovery(t, 2000).Targets {
			require.Equal(t, nodes[i].ID(), at.Node)
			b := dfs.Block{ID: g.blocks[i].ID, GenStamp: 2000, Length: 2 * testCell}
			requireBlockData(t, nodes[i], b, g.data[i][:2*testCell])
		}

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
	})
}

// Each field lists the replicas of one RS-3-2 internal block, with one character per replica.
func TestStripedRecoveryCommitsOnlyWhatTheReplicasProve(t *testing.T) {
	peer := func(state dfs.ReplicaState, genStamp dfs.GenStamp, cells int64) fakeRecoveryPeer {
		b := dfs.Block{GenStamp: genStamp, Length: cells * testCell}
		return fakeRecoveryPeer{replica: protocol.Replica{Block: b, State: state}}
	}
	kinds := map[rune]fakeRecoveryPeer{
		'1': peer(dfs.ReplicaRBW, 5, 1),
		'2': peer(dfs.ReplicaRBW, 5, 2),
		'3': peer(dfs.ReplicaRBW, 5, 3),
		'w': peer(dfs.ReplicaRWR, 5, 2),
		's': peer(dfs.ReplicaRBW, 4, 2), // stale
		't': peer(dfs.ReplicaTemporary, 5, 2),
		'!': peer(dfs.ReplicaFinalized, 5, 2), // by the writer
		'=': peer(dfs.ReplicaFinalized, 6, 2), // by an earlier recovery
		'n': peer(dfs.ReplicaRBW, 6, 2),
		'e': {replica: peer(dfs.ReplicaRBW, 5, 2).replica, updateErr: syscall.EIO},
		'?': {initErr: syscall.ECONNREFUSED},
		'0': {initErr: dfs.Errorf(dfs.ReplicaNotFound, "no replica")},
		'r': {initErr: dfs.Errorf(dfs.RecoveryInProgress, "newer recovery")},
	}
	const retry = -1
	for group, want := range map[string]struct{ stripes, targets int }{
		"w w w 1 0":    {2, 3},
		"s s 2 1 1":    {1, 3},
		"t t 2 1 1":    {1, 3},
		"21 12 21 0 0": {2, 3},
		"2 2 2 e e":    {2, 3},
		"2 2 e e e":    {retry, 0},
		"22 2 e e e":   {retry, 0},
		"2 2 2 2 r":    {retry, 0},
		"2 0 2 0 0":    {0, 0},
		"2 ? 2 0 0":    {retry, 0},
		"2 - 2 0 0":    {retry, 0}, // no DataNode is known for the second block
		"2 2 ? 2 2":    {1, 4},
		"! 2 ? 2 2":    {retry, 0},
		"! ! 1 ! !":    {1, 5},
		"n n 1 n n":    {1, 5},
		"= 3 ? 3 3":    {2, 4},
		"= 2 1 2 2":    {2, 4},
	} {
		cmd := protocol.Command{Block: dfs.Block{ID: dfs.StripedBit, GenStamp: 5}, RecoveryID: 7}
		cmd.Stripe = &protocol.Stripe{Policy: smallCellECPolicy("rs", 3, 2)}
		var peers []fakeRecoveryPeer
		for i, replicas := range strings.Fields(group) {
			src := protocol.BlockSource{Block: dfs.Block{ID: cmd.Block.ID + dfs.BlockID(i)}}
			for _, kind := range strings.Trim(replicas, "-") {
				node := dfs.DataNodeID{UUID: "dn", IPCPort: uint16(len(peers))}
				src.Targets = append(src.Targets, protocol.Target{Node: node})
				peers = append(peers, kinds[kind])
			}
			cmd.Sources = append(cmd.Sources, src)
		}
		clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.IPCPort] }
		var commit control.CommitSyncRequest
		_, err := truncateBlockGroup(t.Context(), cmd, clientFor, &commit, slog.New(slog.DiscardHandler))
		if want.stripes == retry {
			require.Error(t, err, group)
			continue
		}
		require.NoError(t, err, group)
		require.EqualValues(t, want.stripes*3*testCell, commit.NewLength, group)
		isEmpty := func(to protocol.Target) bool { return to.Node.UUID == "" }
		require.Len(t, slices.DeleteFunc(commit.Targets, isEmpty), want.targets, group)
	}
}

func TestMalformedStripedRecoveryIsRefused(t *testing.T) {
	const group = dfs.StripedBit | dfs.MaxBlocksInGroup
	valid := smallCellECPolicy("rs", 3, 2)
	for name, c := range map[string]struct {
		policy        dfs.ECPolicy
		block, source dfs.BlockID
	}{
		"no policy":                {dfs.ECPolicy{Data: 3}, group, group},
		"a replicated block":       {valid, dfs.MaxBlocksInGroup, dfs.MaxBlocksInGroup},
		"a block of another group": {valid, group, group + dfs.MaxBlocksInGroup},
		"beyond the last parity":   {valid, group, group + 5},
	} {
		cmd := protocol.Command{Block: dfs.Block{ID: c.block}, Stripe: &protocol.Stripe{Policy: c.policy}}
		cmd.Sources = []protocol.BlockSource{{Block: dfs.Block{ID: c.source}}}
		_, err := truncateBlockGroup(t.Context(), cmd, nil, new(control.CommitSyncRequest), nil)
		require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(err), name)
	}
}

// If too few DataNodes respond, the recovery times out and must not delete the group.
func TestStripedRecoveryLeavesSilentDataNodesBehind(t *testing.T) {
	for silent, succeeds := range map[int]bool{2: true, 3: false} {
		synctest.Test(t, func(t *testing.T) {
			cmd := protocol.Command{Block: dfs.Block{ID: dfs.StripedBit}, RecoveryID: 7}
			cmd.Stripe = &protocol.Stripe{Policy: smallCellECPolicy("rs", 3, 2)}
			peers := make([]fakeRecoveryPeer, 5)
			for i := range peers {
				b := dfs.Block{ID: cmd.Block.ID + dfs.BlockID(i), Length: testCell}
				peers[i].replica.Block = b
				if i >= len(peers)-silent {
					peers[i].initDelay = time.Hour
				}
				at := protocol.Target{Node: dfs.DataNodeID{UUID: "dn", IPCPort: uint16(i)}}
				cmd.Sources = append(cmd.Sources, protocol.BlockSource{Block: b, Targets: []protocol.Target{at}})
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.IPCPort] }
			var commit control.CommitSyncRequest
			_, err := truncateBlockGroup(ctx, cmd, clientFor, &commit, slog.New(slog.DiscardHandler))
			require.Equal(t, succeeds, err == nil, err)
			require.Equal(t, succeeds, commit.NewLength == 3*testCell)
			require.False(t, commit.Delete)
		})
	}
}
