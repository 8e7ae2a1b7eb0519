package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/beans"
)

// TestJMXBeansMatchHadoop compares /jmx with the output of a Hadoop DataNode.
func TestJMXBeansMatchHadoop(t *testing.T) {
	s, _ := startTestServer(t, func(c *Config) {
		c.HTTP = "127.0.0.1:0"
		c.DataNode.Address.Host = "dn1"
	})
	jmx := "http://" + s.HTTPAddr().String() + "/jmx"
	beans.CompareWithHadoop(t, jmx, "testdata/hadoop-jmx.txt", "../../../docs/reference/metrics.md")

	// Common JMX-to-Prometheus exporters parse these attributes first.
	require.Regexp(t, `^\d+@.+$`, beans.QueryFirstBean(t, jmx, "java.lang:type=Runtime")["Name"])
	require.Regexp(t, `^\d+$`, beans.QueryFirstBean(t, jmx, "Hadoop:service=DataNode,name=DataNodeInfo")["DataPort"])
}
