package fencing

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// fakeJournal applies each operation to a namespace immediately.
type fakeJournal struct {
	tree      *namespace.State
	lastTxID  dfs.TxID
	floors    journal.Floors
	floorsErr error
}

func newFakeJournal() *fakeJournal { return &fakeJournal{tree: namespace.New(namespace.Options{})} }

func (j *fakeJournal) Propose(_ context.Context, o op.Op) (any, error) {
	j.lastTxID++
	return j.tree.Apply(j.lastTxID, op.Encode(nil, o))
}

func (j *fakeJournal) Floors() journal.Floors { return j.floors }

func (j *fakeJournal) SetFloors(_ context.Context, f journal.Floors) error {
	if j.floorsErr == nil {
		j.floors = f
	}
	return j.floorsErr
}

func (j *fakeJournal) NowMillis() int64 { return 1 }

// startFence returns the Fence of a NameNode that has just started on j in the given epoch.
func startFence(t *testing.T, j *fakeJournal, epoch uint64) *Fence {
	var unused struct{ blockmanager.Source } // a nil Source suffices, as no DataNode reports a block
	blocks, err := blockmanager.New(blockmanager.Config{}, unused)
	require.NoError(t, err)
	f := New(Options{
		Journal: j,
		Lock:    new(sync.Mutex),
		Tree:    j.tree,
		Blocks:  blocks,
		Safe:    safemode.New(safemode.Config{}, false),
		Log:     slog.New(slog.DiscardHandler),

		AnnounceLostEdits: func(context.Context) error { return nil },
	})
	require.NoError(t, f.BeginEpoch(t.Context(), epoch))
	return f
}

func TestIDsAreNotReusedAfterTheLogIsLost(t *testing.T) {
	old := newFakeJournal()
	startFence(t, old, 1)
	require.Greater(t, old.floors.BlockID, uint64(old.tree.Counts().NextBlock))

	j := newFakeJournal()
	j.floors = old.floors
	startFence(t, j, 1)
	require.Greater(t, uint64(j.tree.Counts().NextBlock), old.floors.BlockID)
	require.Greater(t, uint64(j.tree.Counts().NextStamp), old.floors.GenStamp)
}

func TestIDReservationIsRenewedNearItsEnd(t *testing.T) {
	j := newFakeJournal()
	f := startFence(t, j, 1)
	j.floorsErr = errors.New("injected error")
	last := dfs.GenStamp(j.floors.GenStamp - reserveAhead/4)
	require.NoError(t, f.EnsureIDsReserved(t.Context(), last))
	require.ErrorIs(t, f.EnsureIDsReserved(t.Context(), last+1), j.floorsErr)

	var added op.AddBlockResult
	added.Block.ID = dfs.BlockID(j.floors.BlockID)
	require.ErrorIs(t, f.EnsureIDsReserved(t.Context(), &added), j.floorsErr)
}

func TestNewerEpochFencesNameNodeUntilForcedTakeover(t *testing.T) {
	f := startFence(t, newFakeJournal(), 5)
	require.NoError(t, f.CheckRegistration(&control.RegisterRequest{ServedEpoch: 5}))
	require.NoError(t, f.CheckNotSuperseded())

	newer := &control.RegisterRequest{ServedEpoch: 6}
	require.True(t, dfs.Is(f.CheckRegistration(newer), dfs.Fenced))
	require.True(t, dfs.Is(f.CheckNotSuperseded(), dfs.Fenced))
	require.True(t, f.Safe.NeedsForceExit())

	require.NoError(t, f.ForceTakeover(t.Context()))
	require.NoError(t, f.CheckNotSuperseded())
	require.NoError(t, f.CheckRegistration(newer))
}

func TestTakeoverAcceptsADataNodeThatRegistersMeanwhile(t *testing.T) {
	for name, late := range map[string]*control.RegisterRequest{
		"lost transaction": {ServedEpoch: 3, TxIDEpoch: 3, TxID: 9},
		"newer epoch":      {ServedEpoch: 9 << 32, TxIDEpoch: 9 << 32, TxID: 9},
	} {
		t.Run(name, func(t *testing.T) {
			j := newFakeJournal()
			f := startFence(t, j, 5)
			require.Error(t, f.CheckRegistration(&control.RegisterRequest{ServedEpoch: 6}))
			f.AnnounceLostEdits = func(context.Context) error {
				_ = f.CheckRegistration(late)
				return nil
			}
			require.NoError(t, f.ForceTakeover(t.Context()))

			restarted := startFence(t, j, 0)
			require.NoError(t, restarted.CheckRegistration(late))
			require.Empty(t, restarted.DivergenceWarnings())
		})
	}
}

// The DataNode registered in epoch 7, but its last heartbeat response is from epoch 6.
func TestOneTakeoverAcceptsAllThatADataNodeHasSeen(t *testing.T) {
	f := startFence(t, newFakeJournal(), 5)
	req := &control.RegisterRequest{ServedEpoch: 7, TxIDEpoch: 6, TxID: 9}
	require.Error(t, f.CheckRegistration(req))
	require.NoError(t, f.ForceTakeover(t.Context()))
	require.NoError(t, f.CheckRegistration(req))
	require.Empty(t, f.DivergenceWarnings())
}

func TestLostTransactionHoldsSafeModeUntilAccepted(t *testing.T) {
	j := newFakeJournal()
	startFence(t, j, 1)
	f := startFence(t, j, 2)
	require.NoError(t, f.CheckRegistration(&control.RegisterRequest{TxIDEpoch: 1, TxID: 1}))
	require.False(t, f.Safe.NeedsForceExit())

	lost := &control.RegisterRequest{TxIDEpoch: 1, TxID: 2}
	require.NoError(t, f.CheckRegistration(lost))
	require.True(t, f.Safe.NeedsForceExit())

	require.NoError(t, f.ForceTakeover(t.Context()))
	f = startFence(t, j, 3)
	require.NoError(t, f.CheckRegistration(lost))
	require.False(t, f.Safe.NeedsForceExit(), "the acceptance survives a restart")
}

func TestTransactionIsLostUnlessItsEpochHasIt(t *testing.T) {
	for _, c := range []struct {
		name  string
		epoch uint64
		txID  dfs.TxID
		lost  bool
	}{
		{"new DataNode", 0, 0, false},
		{"end of an earlier epoch", 1, 1, false},
		{"beyond an earlier epoch", 1, 2, true},
		{"epoch that the log lacks", 2, 1, true},
		{"current epoch", 3, 2, false},
	} {
		j := newFakeJournal()
		startFence(t, j, 1)
		f := startFence(t, j, 3)
		req := &control.RegisterRequest{TxIDEpoch: c.epoch, TxID: c.txID}
		require.NoError(t, f.CheckRegistration(req), c.name)
		require.Equal(t, c.lost, f.Safe.NeedsForceExit(), c.name)
	}
}

func TestTakeoverAcceptsOnlyKnownLosses(t *testing.T) {
	j := newFakeJournal()
	f := startFence(t, j, 3)
	require.NoError(t, f.CheckRegistration(&control.RegisterRequest{TxIDEpoch: 1, TxID: 9}))
	require.NoError(t, f.ForceTakeover(t.Context()))
	f = startFence(t, j, 4)
	require.NoError(t, f.CheckRegistration(&control.RegisterRequest{TxIDEpoch: 2, TxID: 9}))
	require.True(t, f.Safe.NeedsForceExit())
}

func TestEpochGrowsAtEveryStart(t *testing.T) {
	j := newFakeJournal()
	for _, proposed := range []uint64{5, 5, 4} {
		before := j.tree.CurrentEpoch().Number
		startFence(t, j, proposed)
		require.Greater(t, j.tree.CurrentEpoch().Number, before)
	}
}

func TestEveryIssuedIDIsReserved(t *testing.T) {
	j := newFakeJournal()
	f := startFence(t, j, 1)
	j.floorsErr = errors.New("injected error")
	id, stamp := dfs.BlockID(j.floors.BlockID), dfs.GenStamp(j.floors.GenStamp)
	copied := new(op.TruncateResult)
	copied.Source.ID, copied.Last.ID = 1, id
	require.ErrorIs(t, f.BeginEpoch(t.Context(), 2), j.floorsErr)
	for i, result := range []any{
		stamp,
		copied,
		&op.TruncateResult{GenStamp: stamp},
		&op.AddBlockResult{Block: dfs.Block{GenStamp: stamp}},
		&op.AddBlockResult{Block: dfs.Block{ID: id | dfs.StripedBit}},
		&protocol.GroupChange{Parity: dfs.Block{ID: id}},
		&protocol.GroupChange{Parity: dfs.Block{GenStamp: stamp}},
	} {
		require.ErrorIs(t, f.EnsureIDsReserved(t.Context(), result), j.floorsErr, i)
	}
	j.floorsErr = nil
	f.RenewIDReservation(t.Context())
	require.EqualValues(t, j.tree.Counts().NextStamp+reserveAhead, j.floors.GenStamp)
	require.EqualValues(t, j.tree.Counts().NextBlock+reserveAhead, j.floors.BlockID)
}

func TestIDCounterPassesPlausibleForeignIDs(t *testing.T) {
	for seen, want := range map[uint64]uint64{8: 10, 10: 11, 20: 21, 10 + maxIDJump: 10} {
		require.Equal(t, want, advanceIDCounterPast(10, seen))
	}
}

func TestTakeoverOutranksTheNewestEpochSeen(t *testing.T) {
	j := newFakeJournal()
	f := startFence(t, j, 5)
	f.Safe.Leave()
	for _, epoch := range []uint64{6, 1 << 60, 7} {
		require.Error(t, f.CheckRegistration(&control.RegisterRequest{ServedEpoch: epoch}))
		require.True(t, f.Safe.IsOn())
	}
	j.floorsErr = errors.New("injected error")
	require.ErrorIs(t, f.ForceTakeover(t.Context()), j.floorsErr)
	require.Error(t, f.CheckNotSuperseded())
	j.floorsErr = nil
	require.NoError(t, f.ForceTakeover(t.Context()))
	require.Greater(t, j.tree.CurrentEpoch().Number, uint64(1<<60))
}
