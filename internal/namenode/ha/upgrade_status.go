package ha

import (
	"context"
	"fmt"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/protocol/feature"
)

// UpgradeStatus is what a peer tells the others for a rolling upgrade.
type UpgradeStatus struct {
	MaxLevel    feature.Level // the highest feature level that the peer supports
	Upgrading   bool          // the peer serves clients, and an upgrade is in progress
	SavingImage bool          // the peer has yet to save its rollback image
	Release     string        // the peer's version
	Ended       EndedUpgrades
}

// EndedUpgrades names the last upgrades of a namespace by their first transactions.
type EndedUpgrades struct{ Finalized, RolledBack dfs.TxID }

// undoesFinalized reports whether e has rolled back an upgrade that other has finalized.
func (e EndedUpgrades) undoesFinalized(other EndedUpgrades) bool {
	return e.RolledBack > other.RolledBack && e.RolledBack <= other.Finalized
}

// QueryOtherPeers returns the status of the other NameNodes in the Raft group. It waits at most two
// election timeouts for them.
func (co *Controller) QueryOtherPeers(ctx context.Context) []Member {
	if co.IsStandalone() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*co.node.opt.ElectionTimeout)
	defer cancel()
	isSelf := func(m Member) bool { return m.Name == co.group.Name }
	return slices.DeleteFunc(co.node.Members(ctx), isSelf)
}

// RaftState returns what the rollback image of an upgrade must record about this peer. The
// membership is that at the start of the upgrade, so that all peers roll back to one position.
func (n *Node) RaftState(upgrade dfs.TxID) *journal.RaftState {
	state := n.stable.currentHardState()
	position := n.rep.AppliedPosition().WithMembersAt(upgrade)
	return &journal.RaftState{Position: position, HardState: state.String()}
}

// FindObjectionToRollback asks the running peers whether an upgrade may be rolled back, and returns
// the reason if not.
func FindObjectionToRollback(ctx context.Context, opt Options, upgrade dfs.TxID) error {
	opt = opt.withDefaults()
	dialer, err := newPeerDialer(&opt, historyID{})
	if err != nil {
		return err
	}
	for _, peer := range dialer.broadcastRequest(ctx, opt.ElectionTimeout, controlRequest{What: reqStatus}) {
		switch ended := peer.Upgrade.Ended; {
		case ended.RolledBack >= upgrade:
		case ended.Finalized >= upgrade:
			return fmt.Errorf("NameNode %s has finalized it", peer.name)
		case peer.Upgrade.Upgrading:
			return fmt.Errorf("NameNode %s is active: stop all NameNodes, and start each with the option", peer.name)
		}
	}
	return nil
}

// AdvanceForRollback moves a saved Raft state past every entry and term of the upgrade, as if a
// later leader had compacted its log at the given transaction. A peer that has rolled back thus
// wins every election against one that has not, and sends that one its image.
//
// current lists the peer's present hard states. They matter only if it has joined the group during
// the upgrade, or has already voted in the new terms, so they may be missing.
func AdvanceForRollback(saved *journal.RaftState, txid dfs.TxID, current []string) error {
	const termJump, maxMembersOffset = 1 << 20, 1 << 30
	state, err := parseHardState(saved.HardState)
	if err != nil {
		return err
	}
	at := &saved.Position
	// Peers that have saved different memberships must not be at the same index.
	at.TxID, at.Index = txid, uint64(txid)-2*maxMembersOffset+at.MembersAt%maxMembersOffset
	at.Term = (at.Term/termJump + 2) * termJump
	state.Term = at.Term
	for _, text := range current {
		later, err := parseHardState(text)
		if err != nil {
			continue
		}
		if later.ID == state.ID && later.State == "" {
			state.State = "" // it saved the image while it was catching up, and has joined since
		}
		if later.VotedTerm >= state.VotedTerm {
			state.Term, state.VotedTerm, state.VotedFor = max(state.Term, later.Term), later.VotedTerm, later.VotedFor
		}
	}
	saved.HardState = state.String()
	return nil
}
