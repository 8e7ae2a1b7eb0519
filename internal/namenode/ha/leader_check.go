package ha

import (
	"context"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
)

// This file holds the leadership checks for client RPCs, which only the leader serves.

// ActiveTerm returns the Raft term in which this NameNode is active, or 0 if standby or standalone.
func (co *Controller) ActiveTerm() uint64 {
	if co.IsStandalone() {
		return 0
	}
	term := co.node.LeaderTerm()
	if co.service.CheckActive() != nil {
		return 0
	}
	return term
}

// ConfirmTerm checks with a Raft majority that this NameNode is still the leader in the given term.
// If it returns nil, state that was read earlier in that term was not stale.
func (co *Controller) ConfirmTerm(ctx context.Context, term uint64) error {
	if co.IsStandalone() {
		return nil
	}
	fairqueue.StepAside(ctx)
	return co.node.ConfirmTerm(ctx, term)
}

// ConfirmActive returns nil once this NameNode has confirmed that it was still active at the time
// of the call. A later read sees every change that was acknowledged before the call.
func (co *Controller) ConfirmActive(ctx context.Context) error {
	if err := co.service.CheckActive(); err != nil {
		return err
	}
	return co.ConfirmTerm(ctx, co.ActiveTerm())
}

// IsUpToDate reports whether this NameNode has every acknowledged change. A follower may lag, and a
// leader may have been deposed.
func (co *Controller) IsUpToDate(ctx context.Context) bool {
	return co.IsStandalone() || co.ConfirmActive(ctx) == nil
}

// electionWait is how long a client call is held while there is no leader. A rejection would make
// Hadoop clients back off for a second or more, which is longer than an election.
const electionWait = time.Second

// standbyRejectDelay is how long a standby waits before it rejects a client call while a leader is
// known. That leader may just have died, and an immediate rejection would send the client back to
// it.
const standbyRejectDelay = 15 * time.Millisecond

// AwaitLeader waits up to electionWait until the active NameNode is known. It returns an error of
// kind dfs.Standby unless this NameNode is the active one.
func (co *Controller) AwaitLeader(ctx context.Context) error {
	fairqueue.StepAside(ctx)
	return co.awaitLeader(ctx, standbyRejectDelay)
}

// ConfirmTermForResponses confirms, before RPC responses are sent, that this NameNode is still the
// leader of term. If it is not, the error is delayed until the next leader is known, because a
// client that is rejected earlier would find no active NameNode and back off.
func (co *Controller) ConfirmTermForResponses(ctx context.Context, term uint64) error {
	for begun := time.Now(); ; {
		err := co.ConfirmTerm(ctx, term)
		if err == nil {
			return nil
		}
		isStillActive := co.awaitLeader(ctx, 0) == nil && co.ActiveTerm() == term
		if !isStillActive || time.Since(begun) >= electionWait {
			return err
		}

		// No new leader is known yet. Pause before confirming the term again, to avoid a busy loop.
		select {
		case <-time.After(standbyRejectDelay):
		case <-ctx.Done():
			return err
		}
	}
}

func (co *Controller) awaitLeader(ctx context.Context, rejectDelay time.Duration) error {
	begun := time.Now()
	for {
		role, changed := co.currentRole()
		err := co.service.CheckActive()
		if err == nil {
			return nil
		}

		wait := electionWait
		if role.Leader != "" && !role.IsLeader && co.pendingTakeovers.Load() == 0 {
			wait = rejectDelay
		}
		wait -= time.Since(begun)
		if wait <= 0 {
			return err
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-co.ctx.Done():
			return err
		case <-ctx.Done():
			return &dfs.Error{Kind: dfs.Canceled, Err: ctx.Err()}
		}
	}
}

// IsObserver reports whether this NameNode should serve reads while another is active.
func (co *Controller) IsObserver() bool {
	return co.observerMode.Load() && co.node.HistoryConflictError() == nil
}

// AppliedTxID returns the last transaction that this Raft peer has applied.
func (co *Controller) AppliedTxID() dfs.TxID { return co.node.AppliedTxID() }

// An observer sends a client to another NameNode if it cannot catch up with the client's state
// within observerCatchUpTimeout, or immediately if it lags by over maxObserverLag transactions.
const (
	observerCatchUpTimeout = time.Second
	maxObserverLag         = 20_000
)

// AwaitApplied waits until transaction id is applied, and fails if that takes too long.
func (co *Controller) AwaitApplied(ctx context.Context, id dfs.TxID) error {
	if applied := co.AppliedTxID(); id > applied && id-applied > maxObserverLag {
		return dfs.Errorf(dfs.Retriable, "transaction %d is not applied, %d is", id, applied)
	}

	fairqueue.StepAside(ctx)
	ctx, cancel := context.WithTimeout(ctx, observerCatchUpTimeout)
	defer cancel()
	return co.node.WaitApplied(ctx, id)
}

// clockQueryTimeout bounds the wait for the peers' clock readings.
const clockQueryTimeout = time.Second

// MedianClockOffset returns how far the median of the voters' clocks is ahead of this NameNode's.
func (co *Controller) MedianClockOffset(ctx context.Context) time.Duration {
	if co.IsStandalone() {
		return 0
	}

	ctx, cancel := context.WithTimeout(ctx, clockQueryTimeout)
	defer cancel()
	var offsets []time.Duration
	for _, m := range co.node.Members(ctx) {
		if m.Err == nil && m.Voter {
			offsets = append(offsets, m.Clock)
		}
	}

	if len(offsets) == 0 {
		return 0
	}
	slices.Sort(offsets)
	return offsets[(len(offsets)-1)/2]
}
