package config_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/site"
)

// vendorDefaults holds, for each Hadoop distribution, the defaults that differ most from Apache's.
var vendorDefaults = map[string]string{
	"Ambari": `fs.defaultFS=hdfs://localhost:8020 dfs.namenode.rpc-address=localhost:8020
		dfs.namenode.startup.delay.block.deletion.sec=3600 dfs.namenode.accesstime.precision=0
		dfs.hosts.exclude=/nonexistent/dfs.exclude net.topology.script.file.name=/nonexistent/topology_script.py
		dfs.namenode.write.stale.datanode.ratio=1.0f dfs.datanode.data.dir.perm=750 dfs.replication.max=50
		dfs.block.access.token.enable=true dfs.encrypt.data.transfer.cipher.suites=AES/CTR/NoPadding
		dfs.namenode.inode.attributes.provider.class= dfs.encryption.key.provider.uri= hadoop.proxyuser.*=
		dfs.client.read.shortcircuit=true dfs.cluster.administrators=hdfs dfs.datanode.du.reserved=1073741824
		dfs.domain.socket.path=/var/lib/hadoop-hdfs/dn_socket
		dfs.client.read.shortcircuit.streams.cache.size=4096
		hadoop.http.authentication.type=simple hadoop.http.authentication.simple.anonymous.allowed=true
		hadoop.http.filter.initializers=org.apache.hadoop.security.AuthenticationFilterInitializer,org.apache.hadoop.security.HttpCrossOriginFilterInitializer
		hadoop.http.cross-origin.enabled=true hadoop.http.cross-origin.allowed-origins=*
		hadoop.http.cross-origin.allowed-methods=GET,PUT,POST,OPTIONS,HEAD,DELETE hadoop.http.cross-origin.max-age=1800`,
	"Pivotal HD": `dfs.namenode.accesstime.precision=-1 dfs.namenode.safemode.threshold-pct=1.0f
		dfs.block.local-path-access.user=gpadmin`,
	"Dataproc": `fs.default.name=hdfs://localhost hadoop.ssl.enabled.protocols=TLSv1,TLSv1.1,TLSv1.2
		dfs.namenode.servicerpc-address=localhost:8051 dfs.namenode.lifeline.rpc-address=localhost:8050
		dfs.permissions.supergroup=hadoop dfs.namenode.datanode.registration.retry-hostname-dns-lookup=true
		hadoop.http.filter.initializers=org.apache.hadoop.security.HttpCrossOriginFilterInitializer`,
}

func TestVendorDefaultsAreAccepted(t *testing.T) {
	for vendor, settings := range vendorDefaults {
		t.Run(vendor, func(t *testing.T) {
			from := site.Sources{Set: strings.Fields(settings), LookupEnv: emptyEnvLookup}
			conf, err := config.Load(from, config.NameNode)
			require.NoError(t, err)
			_, err = nnconfig.ServerConfig(conf, log)
			require.NoError(t, err)

			conf, err = config.Load(from, config.DataNode)
			require.NoError(t, err)
			_, err = dnconfig.ServerConfig(conf, log, nil)
			require.NoError(t, err)
		})
	}
}
