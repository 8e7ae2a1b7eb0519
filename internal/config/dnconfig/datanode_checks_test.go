package dnconfig_test

import (
	"strings"
	"testing"

	"redoubt/internal/config/dnconfig"
	"redoubt/internal/site"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

func TestUnreachableLoopbackDataNodeIsRejected(t *testing.T) {
	check := func(settings ...string) error {
		conf := mustLoadConf(t, settings...)
		cfg, err := dnconfig.ServerConfig(conf, log, nil)
		require.NoError(t, err)
		return dnconfig.CheckReachable(&cfg)
	}
	const remote = "fs.defaultFS=hdfs://192.0.2.1"
	require.NoError(t, check())
	require.NoError(t, check(remote, "dfs.datanode.http.address=127.0.0.1"))
	require.ErrorContains(t, check(remote, "dfs.datanode.address=localhost"), "set dfs.datanode.address=0.0.0.0:9866")
}

func TestDataNodeListensWhereTheClusterIs(t *testing.T) {
	const ha = "fs.defaultFS=hdfs://ns dfs.nameservices=ns dfs.ha.namenodes.ns=a "
	for settings, host := range map[string]string{
		"":                                   "127.0.0.1",
		"fs.defaultFS=hdfs://localhost:9000": "127.0.0.1",
		"fs.defaultFS=hdfs://[::1]:9000":     "127.0.0.1",
		"fs.defaultFS=hdfs://master:9000":    "0.0.0.0",
		"dfs.namenode.rpc-bind-host=0.0.0.0": "0.0.0.0",

		ha + "dfs.namenode.rpc-address.ns.a=127.0.0.2:8020": "127.0.0.1",
		ha + "dfs.namenode.rpc-address.ns.a=master:8020":    "0.0.0.0",
	} {
		cfg, err := loadDataNodeConfig(t, strings.Fields(settings)...)
		require.NoError(t, err)
		require.Equal(t, []string{host + ":9866", host + ":9867", host + ":9864"}, []string{cfg.Transfer, cfg.RPC, cfg.HTTP}, settings)
	}
}

func TestJavaPropertiesComeFromTheEnvironment(t *testing.T) {
	env := map[string]string{"HADOOP_OPTS": "-Xmx1g -Ddisk=/a", "HDFS_DATANODE_OPTS": "-Ddisk=/b", "HDFS_NAMENODE_OPTS": "-Ddisk=/c"}
	lookUp := func(name string) (string, bool) { return env[name], env[name] != "" }
	conf, err := dnconfig.Load(site.Sources{Set: []string{"dfs.datanode.data.dir=${disk}/dn"}, LookupEnv: lookUp})
	require.NoError(t, err)
	require.Equal(t, []string{"/b/dn"}, conf.DataNodeDataDirs())

	env["HADOOP_OPTS"] = "-Djava.security.krb5.conf=/missing/krb5.conf"
	conf, err = dnconfig.Load(site.Sources{Set: []string{"hadoop.security.authentication=kerberos"}, LookupEnv: lookUp})
	require.NoError(t, err)
	_, err = dnconfig.ServerConfig(conf, log, nil)
	require.ErrorContains(t, err, "/missing/krb5.conf")
}

func TestDataNodeWarnsOfSeveralNameservices(t *testing.T) {
	for _, test := range []struct{ setting, nameNode, warning string }{
		{"fs.defaultFS=hdfs://a", "nn-a:1", "serves only one, and this one serves a (nn-a:1)"},
		{"fs.defaultFS=hdfs://nn-b:2", "nn-b:2", "serves only one, and this one serves nn-b:2"},
		{"dfs.nameservice.id=b", "nn-b:2", "serves only one, and this one serves b (nn-b:2)"},
		{"dfs.internal.nameservices=b", "nn-b:2", ""},
		{"dfs.internal.nameservices=a,b", "", ""},
		{"fs.defaultFS=viewfs://all", "", ""},
	} {
		conf := mustLoadConf(t, test.setting, "dfs.nameservices=a,b",
			"dfs.namenode.rpc-address.a=nn-a:1", "dfs.namenode.rpc-address.b=nn-b:2")
		cfg, err := dnconfig.ServerConfig(conf, log, nil)
		if test.nameNode == "" {
			require.ErrorContains(t, err, "serves only one", test.setting)
			continue
		}
		require.NoError(t, err, test.setting)
		require.Equal(t, []string{test.nameNode}, cfg.DataNode.NameNodes, test.setting)
		warning := dnconfig.FederationWarning(conf, &cfg)
		require.Contains(t, warning, test.warning, test.setting)
		require.Equal(t, test.warning == "", warning == "", test.setting)
	}
}
