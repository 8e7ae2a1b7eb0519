package nnconfig_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/site"
)

// threeNameNodes configures a nameservice of three NameNodes. The second one is on this machine.
var threeNameNodes = []string{"dfs.nameservices=ns1", "dfs.ha.namenodes.ns1=nn1, nn2,nn3", "fs.defaultFS=hdfs://ns1",
	"dfs.namenode.rpc-address.ns1.nn1=198.51.100.1:8020", "dfs.namenode.rpc-address.ns1.nn2=127.0.0.1:8020", "dfs.namenode.rpc-address.ns1.nn3=198.51.100.3",
	"dfs.namenode.http-address.ns1.nn2=127.0.0.1:9871", "dfs.namenode.name.dir.ns1.nn2=/second", "dfs.namenode.edits.dir.ns1=/log"}

func loadThreeNameNodeConfig(overrides ...string) (*config.Conf, error) {
	return config.Load(
		site.Sources{Set: append(threeNameNodes[:len(threeNameNodes):len(threeNameNodes)], overrides...), LookupEnv: emptyEnvLookup},
		config.NameNode,
	)
}

func loadHAOptions(overrides ...string) (*ha.Options, error) {
	c, err := loadThreeNameNodeConfig(overrides...)
	if err != nil {
		return nil, err
	}
	return nnconfig.HAOptions(c, log)
}

// A NameNode determines its NameNode ID and uses the settings whose keys end in that ID.
func TestNameNodeFindsItselfInNameservice(t *testing.T) {
	c, err := loadThreeNameNodeConfig()
	require.NoError(t, err)
	cfg, err := nnconfig.ServerConfig(c, log)
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:8020", "127.0.0.1:9871"}, []string{cfg.RPC, cfg.HTTP})
	require.Equal(t, []string{"/second"}, cfg.NameNode.NameDirs)
	require.Equal(t, []string{"/log"}, cfg.NameNode.Durable.EditsDirs)
	g, err := nnconfig.HAOptions(c, log)
	require.NoError(t, err)
	require.Equal(t, "nn2", g.Name)
	require.Equal(t, "127.0.0.1:8485", g.Addr)
	require.Equal(t, map[string]string{"nn1": "198.51.100.1:8485", "nn2": "127.0.0.1:8485", "nn3": "198.51.100.3:8485"}, g.Peers)

	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("0123456789abcdef\n"), 0o600))
	g, err = loadHAOptions(
		"dfs.ha.namenode.id=nn3",
		"redoubt.ha.address.ns1.nn3=198.51.100.33:1",
		"redoubt.ha.secret.file="+secret,
		"redoubt.ha.election.timeout=2s",
	)
	require.NoError(t, err)
	require.Equal(t, []any{"nn3", "198.51.100.33:1", 2 * time.Second, "0123456789abcdef"}, []any{g.Name, g.Addr, g.ElectionTimeout, string(g.Secret)})

	datanode, err := config.Load(site.Sources{Set: threeNameNodes, LookupEnv: emptyEnvLookup}, config.DataNode)
	require.NoError(t, err)
	d, err := dnconfig.ServerConfig(datanode, log, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"198.51.100.1:8020", "127.0.0.1:8020", "198.51.100.3:8020"}, d.DataNode.NameNodes)
}

func TestSingleNameNodeIsNotHA(t *testing.T) {
	for _, ids := range []string{"nn2", ""} {
		c, err := loadThreeNameNodeConfig("dfs.ha.namenodes.ns1=" + ids)
		require.NoError(t, err)
		g, err := nnconfig.HAOptions(c, log)
		require.NoError(t, err)
		require.Nil(t, g)
	}
}

// Each error for an invalid HA configuration names the key that must be corrected.
func TestInvalidHAConfigurationsNameTheKey(t *testing.T) {
	short := filepath.Join(t.TempDir(), "short")
	require.NoError(t, os.WriteFile(short, []byte("hdfs"), 0o600))
	for set, want := range map[string]string{
		"dfs.ha.namenodes.ns1=nn1,nn2":                       "dfs.ha.namenodes.ns1 has 2 NameNodes, which tolerate no more failures than 1: list 3 or 5, or run a JournalNode on another machine",
		"dfs.ha.namenodes.ns1=nn1,nn2,nn2":                   "dfs.ha.namenodes.ns1: nn2, nn2 are all on this machine",
		"dfs.ha.namenodes.ns1=nn1,nn1,nn2":                   "dfs.ha.namenodes.ns1 lists nn1 twice",
		"dfs.ha.namenode.id=nn4":                             "dfs.ha.namenode.id: nn4 is not in dfs.ha.namenodes.ns1, which has nn1, nn2, nn3",
		"dfs.namenode.rpc-address.ns1.nn2=198.51.100.2:8020": "set dfs.ha.namenode.id to select this NameNode",
		"dfs.namenode.rpc-address.ns1.nn3=127.0.0.1:8021":    "nn2, nn3 are all on this machine: set dfs.ha.namenode.id",
		"redoubt.ha.address.ns1.nn3=127.0.0.1":               "nn2 and nn3 would both be at 127.0.0.1:8485: set redoubt.ha.address.ns1.nn3",
		"redoubt.ha.address.ns1.nn2=0.0.0.0":                 "redoubt.ha.address.ns1.nn2: the other NameNodes can't reach 0.0.0.0",
		"redoubt.ha.address.ns1.nn2=198.51.100.2":            "redoubt.ha.secret.file is not set",
		"redoubt.ha.secret.file=" + short:                    "redoubt.ha.secret.file",
		"redoubt.ha.secret.file=" + short + ".not":           "no such file",
	} {
		_, err := loadHAOptions(set)
		require.ErrorContains(t, err, want, set)
	}
	for _, set := range []string{"dfs.ha.automatic-failover.enabled=true", "dfs.namenode.shared.edits.dir=qjournal://h/j"} {
		_, err := loadHAOptions(set)
		require.NoError(t, err)
		_, err = loadHAOptions(set, "dfs.ha.namenodes.ns1=nn2")
		require.ErrorContains(t, err, "this cluster has only one NameNode")
	}
}

func TestRPCAddressIsNotGuessedAmongSeveralNameNodes(t *testing.T) {
	conf, err := config.Load(site.Sources{LookupEnv: emptyEnvLookup, Set: []string{
		"fs.defaultFS=hdfs://ha", "dfs.nameservices=ha", "dfs.ha.namenodes.ha=n1,n2",
		"dfs.namenode.rpc-address.ha.n1=a:1", "dfs.namenode.rpc-address.ha.n2=b",
	}}, config.NameNode, config.DataNode)
	require.NoError(t, err)
	_, err = nnconfig.ServerConfig(conf, log)
	require.ErrorContains(t, err,
		"fs.defaultFS: hdfs://ha has 2 NameNodes: set dfs.namenode.rpc-address")
}
