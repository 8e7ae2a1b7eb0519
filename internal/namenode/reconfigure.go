package namenode

import "redoubt/internal/namenode/blockmanager"

// This file implements the settings that administrators can change at run time.

// reloadSettings rereads the named settings from the configuration and passes the result to apply.
func (n *NameNode) reloadSettings(apply func(*Config) error, names ...string) error {
	if n.cfg.Reread == nil {
		return apply(&n.cfg)
	}
	return n.cfg.Reread(apply, names...)
}

// ReconfigureBlockManager changes liveness, placement and re-replication settings at run time.
func (n *NameNode) ReconfigureBlockManager(change func(*blockmanager.Config)) error {
	return n.blocks.Reconfigure(change)
}

// SetProtectedDirs replaces the list of protected directories (fs.protected.directories).
func (n *NameNode) SetProtectedDirs(dirs []string) {
	n.protectedDirs.Store(new(normalizeProtectedDirs(dirs)))
}
