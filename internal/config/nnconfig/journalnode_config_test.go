package nnconfig_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode/server"
	"redoubt/internal/site"
)

// twoNameNodes is the typical HA configuration of HDFS, with two NameNodes.
var twoNameNodes = []string{"dfs.nameservices=ns1", "dfs.ha.namenodes.ns1=nn1,nn2", "fs.defaultFS=hdfs://ns1", "dfs.ha.automatic-failover.enabled=true",
	"dfs.ha.fencing.methods=sshfence", "ha.zookeeper.quorum=198.51.100.1:2181",
	"dfs.namenode.rpc-address.ns1.nn1=198.51.100.1:8020", "dfs.namenode.rpc-address.ns1.nn2=198.51.100.2:8020"}

// Every machine derives the same Raft voters from two NameNodes and a list of JournalNodes.
func TestRaftVotersDerivedFromJournalNodes(t *testing.T) {
	const idle = "the NameNodes nn1, nn2 store the edit log and form a Raft group with the JournalNode at "
	for _, c := range []struct{ journals, voter, reason, listen string }{
		{"198.51.100.1:8485;198.51.100.2:8485;127.0.0.1:8485", "127.0.0.1:8485", "", ""},
		{"127.0.0.1;198.51.100.4;198.51.100.5", "127.0.0.1:8485", "", ""},
		{"198.51.100.4:8485;127.0.0.1:8485;198.51.100.5:8485", "198.51.100.4:8485", idle + "198.51.100.4:8485", "127.0.0.1:8485"},
		{"198.51.100.4:8485;198.51.100.5:8485", "198.51.100.4:8485", idle + "198.51.100.4:8485", ""},
		{"127.0.0.1:8486;127.0.0.1:8485", "127.0.0.1:8486", idle + "127.0.0.1:8486", "127.0.0.1:8485"},
	} {
		set := append(twoNameNodes[:len(twoNameNodes):len(twoNameNodes)], "dfs.namenode.shared.edits.dir=qjournal://"+c.journals+"/ns1")
		here, err := config.Load(site.Sources{Set: append(set, nnconfig.JournalNodeSettings()...), LookupEnv: emptyEnvLookup}, config.NameNode)
		require.NoError(t, err)
		nothing, err := nnconfig.IdleJournalNodeConfig(here)
		require.NoError(t, err)
		if c.reason == "" {
			require.Nil(t, nothing, c.journals)
			cfg, err := nnconfig.ServerConfig(here, log)
			require.NoError(t, err)
			g := cfg.NameNode.Group
			require.Equal(t, []string{"journalnode", "journalnode", c.voter}, []string{g.Name, g.Journal, g.Addr})
			require.Equal(t, []string{"/tmp/hadoop/dfs/journalnode"}, cfg.NameNode.NameDirs)
			require.Equal(t, []string{"127.0.0.1:0", "0.0.0.0:8480"}, []string{cfg.RPC, cfg.HTTP})
		} else {
			require.Equal(t, &server.IdleJournalNode{Reason: c.reason, RPC: c.listen, HTTP: "0.0.0.0:8480"}, nothing, c.journals)
		}

		name, err := config.Load(site.Sources{Set: append(set, "dfs.ha.namenode.id=nn1"), LookupEnv: emptyEnvLookup}, config.NameNode)
		require.NoError(t, err)
		g, err := nnconfig.HAOptions(name, log)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"nn1": "198.51.100.1:8485", "nn2": "198.51.100.2:8485", "journalnode": c.voter}, g.Peers)
		require.Equal(t, "journalnode", g.Journal)
		require.NotEmpty(t, g.Secret)
	}
}

// The default Raft secret stays the same when a JournalNode is replaced.
func TestRaftSecretIgnoresJournalNodeList(t *testing.T) {
	var secrets [][]byte
	for _, third := range []string{"198.51.100.5", "198.51.100.6"} {
		edits := "dfs.namenode.shared.edits.dir=qjournal://198.51.100.3;198.51.100.4;" + third + "/ns1"
		g, err := loadHAOptions(append(twoNameNodes[:len(twoNameNodes):len(twoNameNodes)], edits, "dfs.ha.namenode.id=nn1")...)
		require.NoError(t, err)
		require.NotEmpty(t, g.Secret)
		secrets = append(secrets, g.Secret)
	}
	require.Equal(t, secrets[0], secrets[1])
}

// If two NameNodes have no JournalNode as a third voter, the error says what is missing.
func TestMissingThirdVoterIsReported(t *testing.T) {
	for edits, want := range map[string]string{
		"qjournal://198.51.100.1:8485;198.51.100.2:8485/ns1": "all JournalNodes of dfs.namenode.shared.edits.dir are on their machines: run a JournalNode on another machine, and add it there",
		"file:///mnt/shared": "run a JournalNode on another machine and name it in dfs.namenode.shared.edits.dir, as qjournal://HOST:8485/ns1",
	} {
		for _, own := range [][]string{{"dfs.ha.namenode.id=nn1"}, nnconfig.JournalNodeSettings()} {
			c, err := config.Load(
				site.Sources{
					Set:       append(append(twoNameNodes[:len(twoNameNodes):len(twoNameNodes)], "dfs.namenode.shared.edits.dir="+edits), own...),
					LookupEnv: emptyEnvLookup,
				},
				config.NameNode,
			)
			require.NoError(t, err)
			_, err = nnconfig.HAOptions(c, log)
			require.ErrorContains(t, err, want)
			require.ErrorContains(t, err, "a third Raft voter is missing")
		}
	}
	_, err := nnconfig.IdleJournalNodeConfig(mustLoadConf(t))
	require.ErrorContains(t, err, "lists no NameNodes in dfs.ha.namenodes.NAME")
}
