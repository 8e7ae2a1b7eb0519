package minicluster

import (
	"encoding/xml"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"redoubt/vfs"
)

// Nameservice is the nameservice ID of a cluster with several NameNodes.
const Nameservice = "redoubt"

// property is one setting in a Hadoop XML configuration file.
type property struct {
	Name  string `xml:"name"`
	Value string `xml:"value"`
}

// ConfDir returns the directory with core-site.xml and hdfs-site.xml, for HADOOP_CONF_DIR.
func (c *Cluster) ConfDir() string { return filepath.Join(c.cfg.Dir, "conf") }

// defaultFS returns the value of fs.defaultFS.
func (c *Cluster) defaultFS() string {
	if len(c.nameNodes) > 1 {
		return "hdfs://" + Nameservice
	}
	return c.URI()
}

// WriteConf writes the cluster's client configuration files into dir.
func (c *Cluster) WriteConf(dir string) error {
	core := []property{{"fs.defaultFS", c.defaultFS()}}
	// Hadoop's clients take the replication factor from their own configuration, so set it here.
	hdfs := []property{{"dfs.replication", strconv.Itoa(c.cfg.Replication)}}
	// Without this, Hadoop's client fails its flushed files if a DataNode stays down and has no spare.
	hdfs = append(hdfs, property{"dfs.client.block.write.replace-datanode-on-failure.best-effort", "true"})

	if len(c.nameNodes) > 1 {
		core = append(core, shortClientTimeouts...)
		hdfs = append(hdfs, c.haClientConf()...)
	} else if web := c.HTTPAddr(); web != "-" {
		hdfs = append(hdfs, property{"dfs.namenode.http-address", web})
	}

	core = append(core, c.clientSecuritySettings()...)
	hdfs = append(hdfs, c.shortCircuitConf()...)
	https, ssl := c.httpsConf()
	if c.keys.uri != "" {
		core = append(core, property{"hadoop.security.key.provider.path", c.keys.uri})
	}

	propertiesByFile := map[string][]property{
		"core-site.xml":  core,
		"hdfs-site.xml":  append(hdfs, https...),
		"ssl-client.xml": ssl,
	}
	files := map[string][]byte{}
	for name, list := range propertiesByFile {
		if list == nil {
			continue
		}
		text, err := xml.MarshalIndent(struct {
			XMLName  struct{}   `xml:"configuration"`
			Property []property `xml:"property"`
		}{Property: list}, "", "  ")
		if err != nil {
			return fmt.Errorf("minicluster: %w", err)
		}
		files[name] = append([]byte(xml.Header), append(text, '\n')...)
	}

	return replaceFilesInDir(dir, files)
}

// replaceFilesInDir replaces the given files in dir. It never reuses an existing file or follows a
// symlink, because dir may be in a shared location such as /tmp.
func replaceFilesInDir(dir string, files map[string][]byte) error {
	err := vfs.OS().MkdirAll(filepath.ToSlash(dir))
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err == nil {
			err = os.Remove(name)
		}
		if err == nil || errors.Is(err, iofs.ErrNotExist) {
			err = writeFileExclusive(name, text)
		}
	}
	if err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	return nil
}

func writeFileExclusive(name string, text []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// shortClientTimeouts make Hadoop's client give up on an unreachable NameNode within three seconds
// instead of a minute or more. A slow call is retried, which the NameNodes' retry cache makes safe.
var shortClientTimeouts = []property{
	{"ipc.client.rpc-timeout.ms", "2000"},
	{"ipc.ping.interval", "2000"},
	{"ipc.client.connect.timeout", "1000"},
	{"ipc.client.connect.max.retries.on.timeouts", "1"},
}

// haClientConf returns the client settings that list the NameNodes and enable fast failover.
func (c *Cluster) haClientConf() []property {
	var ids []string
	var addrs []property
	for i, rpc := range c.RPCAddrs() {
		m := c.nameNodes[i]
		suffix := "." + Nameservice + "." + m.id
		ids = append(ids, m.id)
		addrs = append(addrs, property{"dfs.namenode.rpc-address" + suffix, rpc})
		if web := c.httpAddr(m); web != "-" {
			addrs = append(addrs, property{"dfs.namenode.http-address" + suffix, web})
		}
	}

	return append([]property{
		{"dfs.nameservices", Nameservice},
		{"dfs.ha.namenodes." + Nameservice, strings.Join(ids, ",")},
		{
			"dfs.client.failover.proxy.provider." + Nameservice,
			"org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
		},
		// Leadership usually passes to the next NameNode in order.
		{"dfs.client.failover.random.order", "false"},
		// Retry quickly, since NameNodes queue calls during an election.
		{"dfs.client.failover.sleep.base.millis", "20"},
		{"dfs.client.failover.sleep.max.millis", "1500"},
		{"dfs.client.failover.max.attempts", "100"},
		// This is required by hdfs haadmin -failover; Raft needs no fencing.
		{"dfs.ha.fencing.methods", "shell(/bin/true)"},
	}, addrs...)
}
