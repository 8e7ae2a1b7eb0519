package datanode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/datanode/reconstruct"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/test/powercut"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

// offlineDataNode is a DataNode without network ports that holds a whole block group, so one
// simulated power failure affects all its internal blocks.
type offlineDataNode struct {
	reconstruct.Node // embedded interface; supplies the methods that tests never call
	store            *blockstore.Store
	// updateOrder makes the truncations of the internal blocks run one after another, so that crash
	// points are deterministic. It holds two channels per block: a truncation waits on the first
	// before it starts, and closes the second when it is done.
	updateOrder map[int][2]chan struct{}
}

func (*offlineDataNode) ID() dfs.DataNodeID                        { return dfs.DataNodeID{UUID: "lone"} }
func (*offlineDataNode) Token(dfs.BlockID, token.Modes) *dfs.Token { return nil }

func (n *offlineDataNode) InitRecovery(_ context.Context, q *control.InitRecoveryRequest) (*protocol.Replica, error) {
	r, err := n.store.InitRecovery(q.Block, q.RecoveryID)
	return &protocol.Replica{Block: r.Block, State: r.State, Cut: r.Cut}, err
}

func (n *offlineDataNode) UpdateReplica(_ context.Context, q *control.UpdateReplicaRequest) (*control.UpdateReplicaReply, error) {
	if turn, ok := n.updateOrder[q.Block.ID.Index()]; ok {
		<-turn[0]
		defer close(turn[1])
	}
	r, err := n.store.UpdateReplica(q.Block, q.RecoveryID, q.NewLength)
	return &control.UpdateReplicaReply{Storage: r.Storage}, err
}

// blockGroupScenario simulates one block group's life cycle and tracks what the NameNode knows.
type blockGroupScenario struct {
	*testBlockGroup
	phase     string
	committed bool
	have      [5]bool // which internal blocks the NameNode believes to exist
}

func (g *blockGroupScenario) openOfflineDataNode(fs vfs.FS) (*offlineDataNode, error) {
	s, err := blockstore.Open(blockstore.Config{FS: fs, Cluster: testCluster, Volumes: []blockstore.VolumeConfig{{Dir: "/v"}}})
	return &offlineDataNode{store: s}, err
}

func (g *blockGroupScenario) internalBlockSources(l *offlineDataNode) (list []protocol.BlockSource) {
	for i := range g.blocks {
		if g.have[i] || !g.committed {
			list = append(list, protocol.BlockSource{Block: g.Policy.InternalBlock(g.Group, i), Targets: []protocol.Target{{Node: l.ID()}}})
		}
	}
	return list
}

// recoverAndReconstruct runs block recovery on the block group if necessary, and then reconstructs
// its missing internal blocks.
func (g *blockGroupScenario) recoverAndReconstruct(node *offlineDataNode, recoveryID dfs.GenStamp) error {
	ctx, log := context.Background(), slog.New(slog.DiscardHandler)
	if !g.committed {
		g.phase = "recovery"
		commit := control.CommitSyncRequest{NewStamp: recoveryID}
		cmd := protocol.Command{Block: g.Group, Stripe: &g.Stripe, Sources: g.internalBlockSources(node), RecoveryID: recoveryID}
		if _, err := truncateBlockGroup(ctx, cmd, func(*protocol.Target) control.DataNode { return node }, &commit, log); err != nil {
			return err
		}
		g.committed = true
		g.Group.GenStamp = recoveryID
		g.Group.Length = commit.NewLength
		for i, at := range commit.Targets {
			g.have[i] = at.Storage != ""
		}
	}
	g.phase = "rebuild"
	m := reconstruct.New(ctx, node, reconstruct.Config{Log: log})
	m.SetStore(node.store, testCluster.PoolID)
	for i := 0; i < len(g.have) && g.Group.Length > 0; i++ {
		if !g.have[i] {
			cmd := protocol.Command{Block: g.blocks[i], Stripe: &g.Stripe, Sources: g.internalBlockSources(node)}
			if _, err := m.EncodeOrReconstructBlock(ctx, cmd, false); err != nil {
				return err
			}
			g.have[i] = true
		}
	}
	return nil
}

// writeAndRecoverBlockGroup writes internal blocks of different lengths, and then recovers the
// block group as if its writer had died.
func (g *blockGroupScenario) writeAndRecoverBlockGroup(fs vfs.FS) error {
	g.phase = "write"
	l, err := g.openOfflineDataNode(fs)
	if err != nil {
		return err
	}
	defer l.store.Close()
	for i, n := range []int{3072, 2600, 1100, 2100, 2048} {
		w, err := l.store.Create(blockstore.CreateOptions{Block: g.blocks[i]})
		if err != nil {
			return err
		}
		sums := make([]byte, datatransfer.DefaultChecksum.Size(n))
		datatransfer.DefaultChecksum.ComputeSums(sums, g.data[i][:n])
		if err := errors.Join(w.Write(0, g.data[i][:n], sums, true), w.Close()); err != nil {
			return err
		}
	}
	l.updateOrder = map[int][2]chan struct{}{}
	turn := make(chan struct{})
	close(turn)
	for _, i := range []int{0, 1, 3, 4} {
		l.updateOrder[i] = [2]chan struct{}{turn, make(chan struct{})}
		turn = l.updateOrder[i][1]
	}
	if err := g.recoverAndReconstruct(l, 2000); err != nil && !fs.(*vfs.Mem).Stopped() {
		return err
	}
	return nil
}

// verifyAfterCrash finishes recovery and reconstruction, and checks that the block group is healthy
// and holds the written data.
func (g *blockGroupScenario) verifyAfterCrash(fs vfs.FS) error {
	l, err := g.openOfflineDataNode(fs)
	if err != nil {
		return err
	}
	defer l.store.Close()
	next := *g
	next.testBlockGroup = &testBlockGroup{g.testParityGroup, g.Stripe}
	if err := next.recoverAndReconstruct(l, 2001); err != nil {
		return err
	}
	for i := 0; i < len(g.have) && next.Group.Length > 0; i++ {
		b := g.Policy.InternalBlock(next.Group, i)
		if x, _ := l.store.Lookup(b.ID); x.Block != b || x.State != dfs.ReplicaFinalized {
			return fmt.Errorf("unit %d is %+v", i, x)
		}
		r, err := l.store.OpenReader(context.Background(), blockstore.ReadOptions{Block: b, Length: b.Length, Verify: true})
		if err != nil {
			return err
		}
		got := make([]byte, b.Length)
		_, err = r.Read(got, nil)
		if err := errors.Join(err, r.Close()); err != nil && !errors.Is(err, io.EOF) || !bytes.Equal(got, g.data[i][:b.Length]) {
			return fmt.Errorf("unit %d has other bytes than were written: %v", i, err)
		}
	}
	return nil
}

// A block group survives a power failure at every step of writing, recovery, and reconstruction of
// a too-short internal block.
func TestBlockGroupSurvivesCrashAtEveryStep(t *testing.T) {
	p := smallCellECPolicy("rs", 3, 2)
	p.CellSize = 1024
	n := powercut.ForEachCrashPoint(t, func() powercut.Scenario {
		g := &blockGroupScenario{testBlockGroup: encodeBlockGroup(t, nil, nil, p, randomBytes(9*1024, 1))}
		start := func(fs vfs.FS) error {
			l, err := g.openOfflineDataNode(fs)
			if err != nil {
				return err
			}
			return l.store.Close()
		}
		return powercut.Scenario{
			Setup:   start,
			Run:     g.writeAndRecoverBlockGroup,
			Recover: start,
			Check:   g.verifyAfterCrash,
			Phase:   func() string { return g.phase },
		}
	})
	t.Logf("%d disks judged", n)
	require.Greater(t, n, int64(50))
}
