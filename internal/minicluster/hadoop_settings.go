package minicluster

import (
	"os"

	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/datanode"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/site"
)

// ApplyHadoopConf configures the cluster's nodes from the Hadoop XML files in dirs and the given
// KEY=VALUE settings. It ignores HADOOP_CONF_DIR, which describes another cluster.
func (c *Config) ApplyHadoopConf(dirs, settings []string) error {
	if len(dirs)+len(settings) == 0 {
		return nil
	}

	conf, err := loadConf(dirs, settings)
	if err != nil {
		return err
	}

	// Apply the settings to scratch configurations, to report errors before any node starts.
	nameNodeCfg := &nameserver.Config{NameNode: namenode.Config{Log: c.Log}}
	if err := nnconfig.ApplySettings(conf, nameNodeCfg); err != nil {
		return err
	}
	dataNodeCfg := &dataserver.Config{DataNode: datanode.Config{Log: c.Log}}
	if err := dnconfig.ApplySettings(conf, dataNodeCfg); err != nil {
		return err
	}
	conf.LogWarnings(c.Log)

	if c.Bind == "" {
		// The NameNode's bind host also applies to the DataNodes.
		c.Bind = conf.String("dfs.namenode.rpc-bind-host")
	}
	c.conf = conf
	return nil
}

// loadConf loads the NameNode and DataNode configuration, ignoring HADOOP_CONF_DIR.
func loadConf(dirs, settings []string) (*config.Conf, error) {
	env := func(name string) (string, bool) {
		if name == site.ConfDirEnv {
			return "", false
		}
		return os.LookupEnv(name)
	}
	from := site.Sources{Dirs: dirs, Set: settings, LookupEnv: env}
	return config.Load(from, config.NameNode, config.DataNode)
}
