package hadoop

// UnsupportedSubcommands lists the subcommands of Hadoop's hdfs that Redoubt lacks. Each value says
// what to use instead.
var UnsupportedSubcommands = map[string]string{
	"classpath":      "fs does not run in a JVM",
	"datanode":       "it is a separate program: datanode run",
	"dfsrouter":      "Redoubt has no router; clients can mount several clusters with Hadoop's viewfs",
	"dfsrouteradmin": "Redoubt has no router; clients can mount several clusters with Hadoop's viewfs",
	"diskbalancer": "a DataNode puts new blocks on its emptier volumes automatically, " +
		"but does not move old ones",
	"envvars": "fs reads HADOOP_CONF_DIR, HADOOP_USER_NAME, HADOOP_PROXY_USER, HADOOP_TOKEN, " +
		"HADOOP_TOKEN_FILE_LOCATION and HADOOP_CREDSTORE_PASSWORD, and nothing else of Hadoop's",
	"fedbalance":  "a Redoubt cluster has one namespace",
	"jmxget":      "the HTTP port of every server has /jmx and /metrics",
	"journalnode": "it is a separate program: namenode journalnode",
	"mover": "the NameNode moves blocks to satisfy their storage policy: " +
		"fs storagepolicies -satisfyStoragePolicy -path PATH. Hadoop's own mover works too",
	"namenode":          "it is a separate program: namenode run",
	"nfs3":              "there is no NFS gateway",
	"oiv_legacy":        "fs oiv reads images",
	"portmap":           "there is no NFS gateway",
	"secondarynamenode": noSecondaryNotice + ". To write a checkpoint now: fs dfsadmin -saveNamespace",
	"sps":               "the NameNode does it: fs storagepolicies -satisfyStoragePolicy -path PATH",
	"zkfc":              "NameNodes elect the active one with Raft, without ZooKeeper: fs haadmin -members",
}
