package dnconfig_test

import (
	"testing"

	"redoubt/internal/config/dnconfig"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
)

func TestUnreachableLoopbackDataNodeIsRejected(t *testing.T) {
	check := func(settings ...string) error {
		conf := mustLoadConf(t, settings...)
		cfg, err := dnconfig.ServerConfig(conf, log, nil)
		require.NoError(t, err)
		return dnconfig.CheckReachable(conf, &cfg)
	}
	const remote = "fs.defaultFS=hdfs://192.0.2.1"
	require.NoError(t, check())
	require.ErrorContains(t, check(remote), "set dfs.datanode.address=0.0.0.0:9866, "+
		"dfs.datanode.ipc.address=0.0.0.0:9867, dfs.datanode.http.address=0.0.0.0:9864")
	require.ErrorContains(t, check(remote, "dfs.datanode.address=0.0.0.0"), "set dfs.datanode.ipc.address")
	require.NoError(t, check(remote, "dfs.datanode.address=0.0.0.0", "dfs.datanode.ipc.address=:9867",
		"dfs.datanode.http.address=127.0.0.1"))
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
