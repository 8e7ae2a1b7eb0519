package minicluster

import "redoubt/internal/security/usergroups"

// WithoutChildProcesses returns cfg with a user-group mapping that does not run the id command. A
// forked child would briefly hold the ports and file locks of parallel tests.
func WithoutChildProcesses(cfg Config) Config {
	cfg.groups = usergroups.LocalFileGroups{}
	return cfg
}
