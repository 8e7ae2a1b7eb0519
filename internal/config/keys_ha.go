package config

import (
	"time"

	"redoubt/internal/config/site"
)

// haKeys are the settings for a nameservice with several NameNodes.
var haKeys = []site.Key{
	{Name: "dfs.ha.namenode.id",
		Doc: "id of this NameNode in dfs.ha.namenodes.NAME; empty: the id whose RPC address is on this machine",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.ha.automatic-failover.enabled", Kind: site.Bool, Default: "false",
		Doc: "no effect in an HA cluster, where Raft always elects the active NameNode; a single NameNode refuses to start with true",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.namenode.shared.edits.dir", PerNode: true,
		Doc: "JournalNodes, as qjournal://HOST:PORT;HOST:PORT/NAME. With two NameNodes, the first JournalNode that shares no host with a NameNode is the third Raft voter. Ignored with three or five NameNodes",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.edits.dir", Kind: site.List, Default: "/tmp/hadoop/dfs/journalnode",
		Doc: "directory for a JournalNode's edit log and fsimage files",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.rpc-address", Default: "0.0.0.0:" + defaultRaftPort,
		Doc: "only the port is used, to tell apart several JournalNodes on one host; the address comes from dfs.namenode.shared.edits.dir",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.rpc-bind-host",
		Doc: "address that a JournalNode listens on, if it differs from the one in dfs.namenode.shared.edits.dir",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.http-address", Default: loopback + "8480",
		Doc: "JournalNode's HTTP address",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.http-bind-host",
		Doc: "address that a JournalNode's HTTP server listens on, if it differs from dfs.journalnode.http-address",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "redoubt.ha.address", PerNode: true,
		Doc: "Raft address of this NameNode, default port " + defaultRaftPort + "; empty: the host of its RPC address",
		To:  to{site.ReadByName[haOptions]()}},
	{Name: "redoubt.ha.bind-host", PerNode: true,
		Doc: "address that the NameNode listens on for Raft, if it differs from redoubt.ha.address",
		To:  to{site.ReadByName[haOptions]()}},
	{Name: "redoubt.ha.observer", PerNode: true, Kind: site.Bool, Default: "false",
		Doc: "this NameNode is an observer: it serves reads while another NameNode is active",
		To:  to{site.Bind(func(c *haOptions) *bool { return &c.Observer })}},
	{Name: "redoubt.ha.secret.file",
		Doc: "file with the NameNodes' shared secret; empty: Raft listens on loopback only",
		To: to{site.BindFunc(func(c *haOptions, file string) (err error) {
			c.Secret, err = readSecretFile(file)
			return err
		})}},
	{Name: "redoubt.ha.election.timeout", Kind: site.Duration, Unit: time.Millisecond, Min: 20, Max: 60_000,
		Deprecated: []string{"redoubt.ha.patience"},
		Doc:        "Raft election timeout: how long the other NameNodes wait for an unresponsive active NameNode before they elect another (ms); if its process has exited, they do so immediately",
		To:         to{site.Bind(func(c *haOptions) *time.Duration { return &c.ElectionTimeout })}},
}
