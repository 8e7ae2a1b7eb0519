package ha

import (
	"context"
	"slices"

	"redoubt/internal/feature"
)

// UpgradeStatus is what a peer tells the others for a rolling upgrade. It is zero for a peer whose
// release predates rolling upgrades.
type UpgradeStatus struct {
	MaxLevel      feature.Level // the highest feature level that the peer supports
	WantsRollback bool          // the peer asks the next active NameNode to roll the upgrade back
	Active        bool          // the peer serves clients
	Upgrading     bool          // the peer serves clients, and an upgrade is in progress
	Release       string        // the peer's version; empty for 0.2.0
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
