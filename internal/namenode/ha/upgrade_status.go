package ha

import (
	"context"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol/feature"
)

// UpgradeStatus is what a peer tells the others for a rolling upgrade.
type UpgradeStatus struct {
	MaxLevel    feature.Level // the highest feature level that the peer supports
	SavingImage bool          // the peer has yet to save its rollback image
	LacksImage  bool          // an upgrade is in progress, and the peer cannot save such an image
	Release     string        // the peer's version
	Ended       EndedUpgrades
}

// EndedUpgrades names the last upgrades of a namespace by their first transactions.
type EndedUpgrades struct{ Finalized, RolledBack dfs.TxID }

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
