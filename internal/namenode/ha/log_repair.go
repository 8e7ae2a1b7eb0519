package ha

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
)

// openReplicatedLog opens the Raft log in the name directories. If the log is corrupt, it first
// waits for a leader that can resend the lost entries, and then discards the corrupt part.
//
// The repaired node keeps its server ID. It may have lost entries that it had acknowledged, so it
// does not vote until it has caught up with a leader.
func (n *Node) openReplicatedLog(
	ctx context.Context, journalOpts journal.Options,
) (*journal.ReplicatedLog, error) {
	replicatedLog, err := journal.OpenReplicatedLog(ctx, journalOpts)
	if err == nil || !journal.IsSalvageable(err) || !n.hasPeers() {
		return replicatedLog, err
	}

	n.opt.Logger.Error("this NameNode's edit log or image is corrupt; "+
		"it will fetch the missing part from the active NameNode", "err", err)
	if waitErr := n.waitForOtherLeader(ctx, journalOpts); waitErr != nil {
		return nil, errors.Join(err, waitErr)
	}

	markRecovering := func(text string) string {
		state, err := parseHardState(text)
		if err != nil {
			return text // unparsable hard state: the peer will rejoin with a new server ID
		}
		state.State = stateRecovering
		return state.String()
	}
	salvageErr := journal.SalvageCorruptDirs(journalOpts.FS, journalOpts.Dirs, journalOpts.EditsDirs, markRecovering)
	if salvageErr != nil {
		return nil, errors.Join(err, fmt.Errorf("ha: salvage the intact part of the log: %w", salvageErr))
	}
	return journal.OpenReplicatedLog(ctx, journalOpts)
}

// saveImageOnDemandLoop saves a new fsimage whenever a follower needs a log entry or an fsimage
// that is unreadable on this node.
func (n *Node) saveImageOnDemandLoop() {
	for {
		select {
		case <-n.log.imageRequests:
		case <-n.ctx.Done():
			return
		}

		err := n.rep.SaveFreshImage(n.ctx)
		n.opt.Logger.Warn("cannot send another NameNode the entries that it is missing; wrote a new image for it",
			"txid", n.AppliedTxID(), "err", err)
	}
}

// checkServerIDNotInUse returns an error if a running peer has this node's Raft server ID, as
// happens when a name directory is copied. The two peers could vote twice under one ID.
func (n *Node) checkServerIDNotInUse(ctx context.Context) error {
	for _, s := range toSnapshotMeta(n.rep.AppliedPosition(), 0).Configuration.Servers {
		if s.ID != n.id || string(s.Address) == n.opt.Addr {
			continue
		}

		dialer, err := newPeerDialer(&n.opt, n.historyID())
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(ctx, 2*n.opt.ElectionTimeout)
		defer cancel()
		status, err := dialer.sendControlRequest(ctx, string(s.Address), controlRequest{What: reqStatus})
		if err == nil && status.ID == string(n.id) {
			return dfs.Errorf(dfs.IllegalState,
				"ha: NameNode %s is alive at %s: was its directory copied? Remove the copy and run bootstrapStandby",
				n.opt.Name, s.Address)
		}
	}
	return nil
}

func (n *Node) hasPeers() bool {
	for _, addr := range n.opt.Peers {
		if addr != n.opt.Addr {
			return true
		}
	}
	return false
}

// waitForOtherLeader waits until another NameNode of the same cluster is the leader.
func (n *Node) waitForOtherLeader(ctx context.Context, journalOpts journal.Options) error {
	cluster, err := journal.ReadClusterInfo(journalOpts.FS, journalOpts.Dirs)
	if err != nil {
		return err
	}
	dialer, err := newPeerDialer(&n.opt, newHistoryID(cluster, ""))
	if err != nil {
		return err
	}

	for {
		leader, err := sendToLeader(ctx, dialer, "", n.opt.Peers, controlRequest{What: reqStatus})
		if err == nil && leader.Cluster == cluster {
			return nil
		}
		if err == nil {
			err = dfs.Errorf(dfs.IllegalState, "ha: the other NameNodes belong to cluster %s",
				leader.Cluster.ClusterID)
		}
		select {
		case <-time.After(n.opt.ElectionTimeout):
		case <-ctx.Done():
			return err
		}
	}
}
