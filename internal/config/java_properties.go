package config

import (
	"strings"

	"redoubt/internal/site"
)

// javaOptionVariables lists the variables from which Hadoop's scripts pass options to each program's
// JVM. Later ones take precedence.
var javaOptionVariables = map[site.Program][]string{
	NameNode: {"JAVA_TOOL_OPTIONS", "HADOOP_OPTS", "HADOOP_NAMENODE_OPTS", "HDFS_NAMENODE_OPTS"},
	DataNode: {"JAVA_TOOL_OPTIONS", "HADOOP_OPTS", "HADOOP_DATANODE_OPTS", "HDFS_DATANODE_OPTS"},
	Shell:    {"JAVA_TOOL_OPTIONS", "HADOOP_OPTS", "HADOOP_CLIENT_OPTS"},
}

// readJavaProperties returns the system properties that Hadoop would have, given the options
// -DKEY=VALUE in the environment. Values in the site files can refer to them.
func (c *Conf) readJavaProperties() map[string]string {
	properties := map[string]string{"user.name": c.user}
	for _, program := range c.programs {
		for _, variable := range javaOptionVariables[program] {
			for option := range strings.FieldsSeq(c.env(variable)) {
				if setting, ok := strings.CutPrefix(option, "-D"); ok {
					key, value, _ := strings.Cut(setting, "=")
					properties[key] = strings.Trim(value, `"'`)
				}
			}
		}
	}
	return properties
}
