package datanode

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

// fakeRecoveryPeer is a DataNode with fixed responses to the calls of a block recovery.
type fakeRecoveryPeer struct {
	replica            protocol.Replica
	initErr, updateErr error
	updated            bool

	initDelay, updateDelay time.Duration
}

func (p *fakeRecoveryPeer) InitRecovery(
	ctx context.Context, _ *control.InitRecoveryRequest,
) (*protocol.Replica, error) {
	if err := backoff.Sleep(ctx, p.initDelay); err != nil {
		return nil, err
	}
	return &p.replica, p.initErr
}

func (p *fakeRecoveryPeer) UpdateReplica(
	ctx context.Context, _ *control.UpdateReplicaRequest,
) (*control.UpdateReplicaReply, error) {
	if err := backoff.Sleep(ctx, p.updateDelay); err != nil {
		return nil, err
	}
	p.updated = p.updateErr == nil
	return new(control.UpdateReplicaReply), p.updateErr
}

func TestCorruptInternalBlockIsLeftOutOfRecovery(t *testing.T) {
	_, nodes := startCluster(t, 1)
	b := writeBlock(t, dfs.Block{ID: 1<<63 | 1<<30, GenStamp: 5}, randomBytes(2048, 1), nodes)
	corruptReplica(t, nodes[0].fs, b.ID, 100)
	q := &control.InitRecoveryRequest{PoolID: testCluster.PoolID, Block: b, RecoveryID: 6}
	_, err := nodes[0].InitRecovery(t.Context(), q)
	require.NoError(t, err)
	_, err = nodes[0].UpdateReplica(t.Context(), &control.UpdateReplicaRequest{
		PoolID: q.PoolID, Block: b, RecoveryID: q.RecoveryID, NewLength: 1024,
	})
	require.Equal(t, dfs.Corrupt, dfs.ErrorKind(err))

	q.RecoveryID++
	_, err = nodes[0].InitRecovery(t.Context(), q)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
}

func TestBlockRecoveryCommitsOnlyWhatTheReplicasProve(t *testing.T) {
	type peers = []fakeRecoveryPeer
	const retry, lost = -2, -1
	peer := func(state dfs.ReplicaState, length int64) fakeRecoveryPeer {
		b := dfs.Block{ID: 1, GenStamp: 5, Length: length}
		return fakeRecoveryPeer{replica: protocol.Replica{Block: b, State: state}}
	}
	rbw := peer(dfs.ReplicaRBW, 20)
	rwr := peer(dfs.ReplicaRWR, 10)
	stale := peer(dfs.ReplicaRBW, 5)
	stale.replica.Block.GenStamp--
	failing := fakeRecoveryPeer{replica: rbw.replica, updateErr: syscall.EIO}
	corrupt := fakeRecoveryPeer{replica: rbw.replica, updateErr: dfs.Errorf(dfs.Corrupt, "bad")}
	down := fakeRecoveryPeer{initErr: syscall.ECONNREFUSED}
	absent := fakeRecoveryPeer{initErr: dfs.Errorf(dfs.ReplicaNotFound, "no replica")}
	taken := fakeRecoveryPeer{initErr: dfs.Errorf(dfs.RecoveryInProgress, "newer recovery")}

	_, nodes := startCluster(t, 1)
	for _, c := range []struct {
		name    string
		peers   peers
		logged  int64 // the length that the NameNode has logged
		want    int64 // the recovered length, retry or lost
		updated int
	}{
		{"one RWR, one down", peers{rwr, down}, 0, retry, 0},
		{"one RWR, one stale, one down", peers{rwr, stale, down}, 0, retry, 0},
		{"two RWR, one down", peers{rwr, down, rwr}, 0, retry, 0},
		{"only an RWR", peers{rwr, absent}, 0, 10, 1},
		{"only an empty RWR", peers{peer(dfs.ReplicaRWR, 0)}, 0, 0, 0},
		{"only an empty RBW", peers{peer(dfs.ReplicaRBW, 0)}, 0, 0, 0},
		{"logged length, one down", peers{down, rbw}, 20, 20, 1},
		{"below the logged length, one down", peers{down, rbw}, 21, retry, 0},
		{"below the logged length", peers{rbw, rbw}, 21, lost, 0},
		{"stale replica", peers{stale, rbw}, 0, 20, 1},
		{"short replica", peers{rwr, rbw}, 0, 20, 1},
		{"newer recovery", peers{rbw, taken}, 0, retry, 0},
		{"one update fails", peers{failing, rbw}, 0, 20, 1},
		{"one corrupt", peers{corrupt, rbw}, 0, 20, 1},
		{"one corrupt, one down", peers{corrupt, down}, 0, retry, 0},
		{"one corrupt, one update fails", peers{corrupt, failing}, 0, retry, 0},
		{"one update fails, one corrupt", peers{failing, corrupt}, 0, retry, 0},
		{"one corrupt, one shorter", peers{corrupt, rwr}, 10, 10, 1},
		{"one corrupt, one too short", peers{corrupt, rwr}, 11, 20, 0},
		{"one corrupt, one empty RBW", peers{corrupt, peer(dfs.ReplicaRBW, 0)}, 0, 0, 0},
		{"one corrupt, one empty RBW, logged", peers{corrupt, peer(dfs.ReplicaRBW, 0)}, 1, 20, 0},
		{"one corrupt, one empty RWR", peers{corrupt, peer(dfs.ReplicaRWR, 0)}, 0, 20, 0},
		{"all updates fail", peers{failing, failing}, 0, retry, 0},
	} {
		b := dfs.Block{ID: 1, GenStamp: 5, Length: c.logged}
		cmd := protocol.Command{Block: b, RecoveryID: 6, NewLength: -1}
		for i := range c.peers {
			cmd.Targets = append(cmd.Targets, protocol.Target{Node: dfs.DataNodeID{IPCPort: uint16(i)}})
		}
		clientFor := func(to *protocol.Target) control.DataNode { return &c.peers[to.Node.IPCPort] }
		var commit control.CommitSyncRequest
		log := slog.New(slog.DiscardHandler)
		err := nodes[0].recoverReplicas(t.Context(), cmd, clientFor, &commit, log)
		var updated []protocol.Target
		for i, p := range c.peers {
			if p.updated {
				updated = append(updated, cmd.Targets[i])
			}
		}
		require.Len(t, updated, c.updated, c.name)
		if c.want == retry {
			require.Error(t, err, c.name)
			continue
		}
		require.NoError(t, err, c.name)
		require.Equal(t, c.want, commit.NewLength, c.name)
		require.Equal(t, c.want <= 0, commit.Delete, c.name)
		require.Equal(t, updated, commit.Targets, c.name)
	}
}

func TestMissingReplicaProvesNothingAfterVolumeChange(t *testing.T) {
	_, nodes := startCluster(t, 1)
	cmd := protocol.Command{
		Block: dfs.Block{ID: 1}, RecoveryID: 6, NewLength: -1, Targets: []protocol.Target{{Node: nodes[0].ID()}},
		Members: protocol.RecoveryMembers{Absent: 1}, Incarnation: nodes[0].incarnation.Load(),
	}
	clientFor := func(*protocol.Target) control.DataNode {
		return &fakeRecoveryPeer{initErr: dfs.Errorf(dfs.ReplicaNotFound, "no replica")}
	}
	var commit control.CommitSyncRequest
	log := slog.New(slog.DiscardHandler)
	require.NoError(t, nodes[0].recoverReplicas(t.Context(), cmd, clientFor, &commit, log))
	require.True(t, commit.Delete)
	nodes[0].reportVolumeChange()
	require.ErrorContains(t, nodes[0].recoverReplicas(t.Context(), cmd, clientFor, &commit, log), "has not responded")
}

// The member may have put the replica on a volume that is now left out.
func TestMemberWithoutReplicaLeavesLengthUnprovenUnlessItHasLostNothing(t *testing.T) {
	_, nodes := startCluster(t, 1)
	n := nodes[0]
	self := func(*protocol.Target) control.DataNode { return n.DataNode }
	for _, incarnation := range []uint64{0, n.incarnation.Load()} {
		cmd := protocol.Command{
			PoolID: testCluster.PoolID, Block: dfs.Block{ID: 1}, RecoveryID: 6, NewLength: -1,
			Targets: []protocol.Target{n.asCommandTarget()}, Incarnation: incarnation,
		}
		var commit control.CommitSyncRequest
		require.NoError(t, n.recoverReplicas(t.Context(), cmd, self, &commit, slog.New(slog.DiscardHandler)))
		require.Equal(t, incarnation == 0, commit.Unproven)
	}
}

// "Not found" would make a reader, or the primary of a recovery, take the block for empty.
func TestMissingReplicaProvesNothingBesideVolumeThatFailedAtStartup(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	n, disks := startNodeWithFaultyDisks(t, nn)
	require.NoError(t, n.Close())
	disks.SetHook(faultfs.FailOn(syscall.EIO, faultfs.MatchOpsUnderDir("/d2")))
	n = startTestDataNode(t, n.cfg)
	b := newBlockWithUniqueID()
	_, err := n.VisibleLength(testCluster.PoolID, b)
	require.ErrorIs(t, err, blockstore.ErrVolumeNotLoaded)

	cmd := protocol.Command{
		PoolID: testCluster.PoolID, Block: b, RecoveryID: b.GenStamp + 1, NewLength: -1,
		Targets: []protocol.Target{n.asCommandTarget()},
	}
	self := func(*protocol.Target) control.DataNode { return n.DataNode }
	var commit control.CommitSyncRequest
	log := slog.New(slog.DiscardHandler)
	require.ErrorContains(t, n.recoverReplicas(t.Context(), cmd, self, &commit, log), "has not responded")

	cmd.Incarnation = n.incarnation.Load() // the pipeline is younger than the failure
	require.NoError(t, n.recoverReplicas(t.Context(), cmd, self, &commit, log))
	require.True(t, commit.Delete)

	disks.SetHook(nil)
	require.NoError(t, n.state.store.AddVolume(n.cfg.Volumes[1]))
	_, err = n.VisibleLength(testCluster.PoolID, b)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
}

func TestOverdueMemberLeavesTheLengthUnproven(t *testing.T) {
	_, nodes := startCluster(t, 1)
	for overdue, isClosed := range []bool{false, true} {
		peers := []fakeRecoveryPeer{
			{replica: protocol.Replica{Block: dfs.Block{Length: 10}, State: dfs.ReplicaRWR}},
			{initErr: dfs.Errorf(dfs.Unavailable, "no route")},
		}
		cmd := protocol.Command{Block: dfs.Block{ID: 1}, RecoveryID: 6, NewLength: -1, Overdue: overdue}
		cmd.Targets = []protocol.Target{{}, {Node: dfs.DataNodeID{IPCPort: 1}}}
		clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.IPCPort] }
		var commit control.CommitSyncRequest
		err := nodes[0].recoverReplicas(t.Context(), cmd, clientFor, &commit, slog.New(slog.DiscardHandler))
		require.Equal(t, isClosed, err == nil, err)
		require.Equal(t, isClosed, commit.Unproven)
	}
}

func TestShortReplicaDoesNotReplaceCorruptOneWhileAMemberIsAbsent(t *testing.T) {
	_, nodes := startCluster(t, 1)
	peers := []fakeRecoveryPeer{
		{replica: protocol.Replica{Block: dfs.Block{Length: 10}, State: dfs.ReplicaRWR}},
		{replica: protocol.Replica{Block: dfs.Block{Length: 20}, State: dfs.ReplicaRBW}},
	}
	peers[1].updateErr = dfs.Errorf(dfs.Corrupt, "bad")
	cmd := protocol.Command{Block: dfs.Block{ID: 1}, RecoveryID: 6, NewLength: -1}
	cmd.Members.Absent = 1
	cmd.Targets = []protocol.Target{{}, {Node: dfs.DataNodeID{IPCPort: 1}}}
	clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.IPCPort] }
	log := slog.New(slog.DiscardHandler)
	err := nodes[0].recoverReplicas(t.Context(), cmd, clientFor, new(control.CommitSyncRequest), log)
	require.ErrorContains(t, err, "has not responded")
	require.False(t, peers[0].updated)
}

func TestTruncateUsesOnlyReplicasThatAreLongEnough(t *testing.T) {
	_, nodes := startCluster(t, 1)
	for newLength, want := range map[int64]int{5: 2, 10: 2, 11: 1, 20: 1, 21: 0} {
		peers := []fakeRecoveryPeer{
			{replica: protocol.Replica{Block: dfs.Block{Length: 10}}},
			{replica: protocol.Replica{Block: dfs.Block{Length: 20}}},
			{replica: protocol.Replica{Block: dfs.Block{Length: 30}, State: dfs.ReplicaTemporary}},
		}
		cmd := protocol.Command{Block: dfs.Block{ID: 1, Length: 30}, RecoveryID: 6, NewLength: newLength}
		for i := range peers {
			cmd.Targets = append(cmd.Targets, protocol.Target{Node: dfs.DataNodeID{IPCPort: uint16(i)}})
		}
		clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.IPCPort] }
		var commit control.CommitSyncRequest
		log := slog.New(slog.DiscardHandler)
		require.NoError(t, nodes[0].recoverReplicas(t.Context(), cmd, clientFor, &commit, log))
		require.Len(t, commit.Targets, want)
		if want == 0 {
			newLength = -1
		}
		require.Equal(t, newLength, commit.NewLength)
	}
}

func TestRecoveryNamesOnlyDataNodesThatReceivedTheirCopy(t *testing.T) {
	nn, nodes := startCluster(t, 3)
	n, data := nodes[0], randomBytes(1000, 1)
	b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), data)
	down := protocol.Target{Node: dfs.DataNodeID{IP: "127.0.0.1", XferPort: 1}}
	targets := []protocol.Target{down, nodes[1].asCommandTarget()}
	other := dfs.Block{ID: b.ID, GenStamp: b.GenStamp, Length: b.Length + 1}
	require.Empty(t, n.replaceTooShortReplicas(t.Context(), other, targets))
	require.Equal(t, targets[1:], n.replaceTooShortReplicas(t.Context(), b, targets))

	cmd := protocol.Command{
		Block: newBlockWithUniqueID(), RecoveryID: b.GenStamp + 1, NewLength: 700, Targets: targets,
		Sources: []protocol.BlockSource{{Block: b, Targets: []protocol.Target{n.asCommandTarget()}}},
	}
	n.state.recovering[cmd.Block.ID] = cmd.RecoveryID - 1 // an older recovery hangs
	require.NoError(t, n.recoverBlock(n.sessions[0], cmd))
	require.Empty(t, n.state.recovering)
	nn.updateStateAndWakeWaiters(func() { require.Equal(t, targets[1:], nn.commits[0].Targets[1:]) })
	requireBlockData(t, nodes[1], dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID}, data[:700])
}

func TestRecoveryReplacesEmptyReplicaAndReportsBoth(t *testing.T) {
	nn, nodes := startCluster(t, 2)
	b, data := newBlockWithUniqueID(), randomBytes(1000, 1)
	cmd := protocol.Command{PoolID: testCluster.PoolID, Block: b, RecoveryID: 2000, NewLength: -1}
	for i, n := range nodes {
		alone := nodes[i : i+1]
		p := openPipeline(t, newWriteRequest(b, datatransfer.StageSetupCreate, alone), alone)
		if i == 0 {
			p.sendAndAwaitAck(data)
		}
		cmd.Targets = append(cmd.Targets, n.asCommandTarget())
	}
	cmd.Flushed = 1000
	require.NoError(t, nodes[0].recoverBlock(nodes[0].sessions[0], cmd))
	b.GenStamp, b.Length = cmd.RecoveryID, 1000
	requireBlockData(t, nodes[1], b, data)
	nn.waitUntil(t, "both reports", func() bool { return nn.countReceivedReportsLocked(b) == 2 })
	require.Len(t, nn.commits[0].Targets, 2)
	require.NotEmpty(t, nn.commits[0].Targets[0].Storage)
}

func TestCopyOnTruncateDoesNotCommitACorruptCopy(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 1)
		disk := faultfs.New(newMemFS())
		n := startTestDataNode(t, newTestDataNodeConfig(disk, nn.addr))
		b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), randomBytes(1000, 1))
		cmd := protocol.Command{
			Block: newBlockWithUniqueID(), RecoveryID: b.GenStamp + 1, NewLength: 700,
			Targets: []protocol.Target{nodes[0].asCommandTarget()},
			Sources: []protocol.BlockSource{{Block: b, Targets: []protocol.Target{n.asCommandTarget()}}},
		}
		disk.SetHook(func(op faultfs.Op) (fault faultfs.Fault) {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, cmd.Block.ID.String()) {
				fault.Flip = 1
			}
			return fault
		})
		require.Error(t, n.recoverBlock(n.sessions[0], cmd))
		disk.SetHook(nil)
		cmd.RecoveryID++
		require.NoError(t, n.recoverBlock(n.sessions[0], cmd))
		nn.updateStateAndWakeWaiters(func() { require.Len(t, nn.commits, 1) })
	})
}

// recoverFromPeers runs the recovery cmd of block 1 on n, with the peers as its targets.
func recoverFromPeers(t *testing.T, n *testDataNode, cmd protocol.Command, peers ...fakeRecoveryPeer) (commit control.CommitSyncRequest, err error) {
	cmd.Block.ID, cmd.RecoveryID, cmd.NewLength = 1, 6, -1
	for i := range peers {
		cmd.Targets = append(cmd.Targets, protocol.Target{Node: dfs.DataNodeID{IP: "10.0.0.1", XferPort: uint16(i)}})
	}
	clientFor := func(to *protocol.Target) control.DataNode { return &peers[to.Node.XferPort] }
	err = n.recoverReplicas(t.Context(), cmd, clientFor, &commit, slog.New(slog.DiscardHandler))
	return commit, err
}

func newRecoveryPeer(state dfs.ReplicaState, length int64) fakeRecoveryPeer {
	return fakeRecoveryPeer{replica: protocol.Replica{Block: dfs.Block{ID: 1, Length: length}, State: state}}
}

func TestRecoveryWaitsOnlyForTheDataNodesThatItNeeds(t *testing.T) {
	const slow = 2 * stragglerTimeout
	witness, restarted := newRecoveryPeer(dfs.ReplicaRBW, 20), newRecoveryPeer(dfs.ReplicaRWR, 10)
	slowInit, slowUpdate, failing := witness, witness, witness
	slowInit.initDelay, slowUpdate.updateDelay, failing.updateErr = slow, slow, syscall.EIO
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 1)
		for name, c := range map[string]struct {
			fast, slow fakeRecoveryPeer
			want       time.Duration
		}{
			"a witness has responded":  {witness, slowInit, stragglerTimeout},
			"no witness has responded": {restarted, slowInit, slow},
			"a replica is updated":     {witness, slowUpdate, stragglerTimeout},
			"no replica is updated":    {failing, slowUpdate, slow},
		} {
			start := time.Now()
			commit, err := recoverFromPeers(t, nodes[0], protocol.Command{}, c.fast, c.slow)
			require.NoError(t, err, name)
			require.Equal(t, c.want, time.Since(start), name)
			require.EqualValues(t, 20, commit.NewLength, name)
			require.Len(t, commit.Targets, 1, name)
		}
		nn.waitUntil(t, "a doubt about the silent peer", func() bool { return slices.Contains(nn.doubted, "10.0.0.1:1") })
	})
}

func TestIsolatedPrimaryLeavesTheRecoveryToAnother(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		_, nodes := startCluster(t, 1)
		for _, c := range []struct {
			otherErr  error
			bystander string
			succeeds  bool
		}{
			{nil, "", true},
			{dfs.Errorf(dfs.ReplicaNotFound, "no replica"), "", true},
			{syscall.ECONNREFUSED, "", false},
			{syscall.ECONNREFUSED, "127.0.0.1:1", false},
			{syscall.ECONNREFUSED, nodes[0].TransferAddr().String(), true},
		} {
			own, other := newRecoveryPeer(dfs.ReplicaRBW, 20), newRecoveryPeer(dfs.ReplicaRBW, 20)
			other.initErr = c.otherErr
			_, err := recoverFromPeers(t, nodes[0], protocol.Command{MinReplicas: 2, Bystander: c.bystander}, own, other)
			require.Equal(t, c.succeeds, err == nil, "%+v", c)
		}
	})
}

func TestRecoveryWithoutAnIntactReplicaWhileAMemberIsSilent(t *testing.T) {
	_, nodes := startCluster(t, 1)
	n := nodes[0]
	empty, corrupt := fakeRecoveryPeer{initErr: dfs.Errorf(dfs.ReplicaNotFound, "no replica")}, newRecoveryPeer(dfs.ReplicaRWR, 20)
	corrupt.updateErr = dfs.Errorf(dfs.Corrupt, "bad")
	cmd := protocol.Command{Members: protocol.RecoveryMembers{Stale: 1}, Incarnation: n.incarnation.Load()}

	commit, err := recoverFromPeers(t, n, cmd, empty)
	require.NoError(t, err)
	require.Equal(t, control.CommitSyncRequest{Delete: true, Unproven: true}, commit, "the incarnation is only the primary's")

	_, err = recoverFromPeers(t, n, cmd, empty, corrupt)
	require.ErrorContains(t, err, "has not responded")

	cmd.Members.GiveUp = true
	commit, err = recoverFromPeers(t, n, cmd, empty, corrupt)
	require.NoError(t, err)
	require.Equal(t, control.CommitSyncRequest{NewLength: 20, Unproven: true}, commit)
}

func TestRecoveryCallsOfAnotherBlockPoolAreRefused(t *testing.T) {
	_, nodes := startCluster(t, 1)
	n := nodes[0]
	b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), randomBytes(1000, 1))
	begin := &control.InitRecoveryRequest{PoolID: "BP-other", Block: b, RecoveryID: b.GenStamp + 1}
	_, err := n.InitRecovery(t.Context(), begin)
	require.ErrorContains(t, err, "unknown block pool")
	begin.PoolID = testCluster.PoolID
	_, err = n.InitRecovery(t.Context(), begin)
	require.NoError(t, err)
	_, err = n.UpdateReplica(t.Context(), &control.UpdateReplicaRequest{PoolID: "BP-other", Block: b, RecoveryID: begin.RecoveryID, NewLength: 1})
	require.ErrorContains(t, err, "unknown block pool")
}

// Its length is evidence, and the bytes that the recovery keeps may be intact.
func TestCorruptReplicaTakesPartInRecoveryButIsNotCopied(t *testing.T) {
	_, nodes := startCluster(t, 2)
	n := nodes[0]
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(2048, 1), nodes[:1])
	n.state.store.MarkCorrupt(b)
	require.Empty(t, n.replaceTooShortReplicas(t.Context(), b, []protocol.Target{nodes[1].asCommandTarget()}))
	corruptReplica(t, n.fs, b.ID, 2000)
	r, err := n.InitRecovery(t.Context(), &control.InitRecoveryRequest{PoolID: testCluster.PoolID, Block: b, RecoveryID: b.GenStamp + 1})
	require.NoError(t, err)
	require.Equal(t, b, r.Block)
}

// Until then, the NameNode cannot know that the DataNode lacks a volume.
func TestDataNodeDeniesNoReplicaInRecoveryBeforeItHasReported(t *testing.T) {
	nn := startFakeNameNode(t, "127.0.0.1:0")
	reporting, mayFinish := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() {
		close(reporting)
		<-mayFinish
	})
	nn.updateStateAndWakeWaiters(func() { nn.onReport = hold })

	cfg := newTestDataNodeConfig(vfs.NewMem(), nn.addr)
	cfg.Address = dfs.DataNodeID{IP: "127.0.0.1", XferPort: 1, IPCPort: 2}
	dn, err := Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = dn.Close() })
	b := newBlockWithUniqueID()
	req := &control.InitRecoveryRequest{PoolID: testCluster.PoolID, Block: b, RecoveryID: b.GenStamp + 1}

	<-reporting
	_, err = dn.InitRecovery(t.Context(), req)
	_, lengthErr := dn.VisibleLength(testCluster.PoolID, b)
	close(mayFinish)
	require.ErrorIs(t, err, blockstore.ErrReplicaUnknown)
	require.ErrorIs(t, lengthErr, ErrMayHaveVanished, "a reader would take the block for empty")

	<-dn.Ready()
	_, err = dn.InitRecovery(t.Context(), req)
	require.Equal(t, dfs.ReplicaNotFound, dfs.ErrorKind(err))
}

// The first packet of an append has reached only the first DataNode, and another is the primary.
func TestRecoveryDoesNotLeaveClosedBytesOnOneDataNode(t *testing.T) {
	data := randomBytes(2000, 1)
	_, nodes := startCluster(t, 3)
	recoverOnLast := func(isCopyPossible bool, overdue int) (dfs.Block, int, error) {
		b := writeBlock(t, newBlockWithUniqueID(), data[:1024], nodes)
		req := newWriteRequest(b, datatransfer.StageSetupAppend, nodes[:1])
		req.MinBytes, req.MaxBytes = b.Length, b.Length
		p := openPipeline(t, req, nodes[:1])
		p.off = b.Length
		p.sendAndAwaitAck(data[1024:])

		cmd := protocol.Command{
			PoolID: testCluster.PoolID, Block: b, RecoveryID: b.GenStamp + 1, NewLength: -1, Overdue: overdue,
		}
		byUUID := map[string]control.DataNode{}
		for _, n := range nodes {
			cmd.Targets, byUUID[n.ID().UUID] = append(cmd.Targets, n.asCommandTarget()), n
		}
		if !isCopyPossible {
			cmd.Targets[0].Node.XferPort = 1
		}

		clientFor := func(to *protocol.Target) control.DataNode { return byUUID[to.Node.UUID] }
		commit := control.CommitSyncRequest{PoolID: testCluster.PoolID, NewStamp: cmd.RecoveryID}
		err := nodes[2].recoverReplicas(t.Context(), cmd, clientFor, &commit, slog.New(slog.DiscardHandler))
		return dfs.Block{ID: b.ID, GenStamp: cmd.RecoveryID, Length: commit.NewLength}, len(commit.Targets), err
	}

	b, copies, err := recoverOnLast(true, 0)
	require.NoError(t, err)
	require.Equal(t, 3, copies)
	for _, n := range nodes {
		requireBlockData(t, n, b, data)
	}

	_, _, err = recoverOnLast(false, 0)
	require.ErrorContains(t, err, "would be the only one")

	_, copies, err = recoverOnLast(false, len(nodes))
	require.NoError(t, err)
	require.Equal(t, 1, copies)
}

func TestCopyOnTruncateIsCommittedOnlyWithEnoughReplicas(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, nodes := startCluster(t, 2)
		n, data := nodes[0], randomBytes(1000, 1)
		b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), data)
		down := protocol.Target{Node: dfs.DataNodeID{IP: "127.0.0.1", XferPort: 1}}
		cmd := protocol.Command{
			Block: newBlockWithUniqueID(), RecoveryID: b.GenStamp + 1, NewLength: 700, MinReplicas: 2,
			Targets: []protocol.Target{n.asCommandTarget(), down},
			Sources: []protocol.BlockSource{{Block: b, Targets: []protocol.Target{n.asCommandTarget()}}},
		}
		require.ErrorContains(t, n.recoverBlock(n.sessions[0], cmd), "cannot replicate")

		cmd.Targets = append(cmd.Targets, nodes[1].asCommandTarget())
		for attempt := range 2 { // the second replaces the replicas of the first
			cmd.RecoveryID++
			require.NoError(t, n.recoverBlock(n.sessions[0], cmd))
			copied := dfs.Block{ID: cmd.Block.ID, GenStamp: cmd.RecoveryID, Length: 700}
			requireBlockData(t, nodes[1], copied, data[:700])
			nn.waitUntil(t, "both reports", func() bool { return nn.countReceivedReportsLocked(copied) >= 2 })
			nn.updateStateAndWakeWaiters(func() { require.Equal(t, cmd.Targets[2:], nn.commits[attempt].Targets[1:]) })
		}

		cmd.RecoveryID++
		n.state.recovering[cmd.Block.ID] = cmd.RecoveryID // the command is repeated while it runs
		require.NoError(t, n.recoverBlock(n.sessions[0], cmd))
		nn.updateStateAndWakeWaiters(func() { require.Len(t, nn.commits, 2) })
	})
}
