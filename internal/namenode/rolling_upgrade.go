package namenode

import "redoubt/internal/namenode/namespace"

// UpgradeState returns the state of the rolling upgrade, as far as this NameNode has applied it.
func (n *NameNode) UpgradeState() namespace.UpgradeState {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	return n.ns.Upgrade()
}
