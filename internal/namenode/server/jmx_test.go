package server

import (
	"encoding/json"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode"
	"redoubt/internal/namenode/planner"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/test/beans"
	"redoubt/internal/web"
	"redoubt/vfs"
)

// TestJMXBeansMatchHadoop compares /jmx with that of a real Hadoop NameNode.
func TestJMXBeansMatchHadoop(t *testing.T) {
	cfg := Config{RPC: ":0", HTTP: "127.0.0.1:0", NameNode: namenode.Config{FS: vfs.NewMem(), NameDirs: []string{"/name"},
		Superuser: "root", Groups: usergroups.StaticGroups{}, SafeMode: safemode.Config{Extension: -1}, Durable: namenode.DurableConfig{FillChunk: -1}}}
	_, err := namenode.Format(cfg.NameNode.FS, cfg.NameNode.NameDirs, "", false)
	require.NoError(t, err)
	s, err := Start(t.Context(), cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	jmx := "http://" + s.HTTPAddr().String() + "/jmx"
	beans.CompareWithHadoop(t, jmx, "testdata/hadoop-jmx.txt", "../../../docs/reference/metrics.md")

	// Common JMX exporters parse the process name and HostAndPort, so check their format.
	require.Regexp(t, `^\d+@.+$`, beans.QueryFirstBean(t, jmx, "java.lang:type=Runtime")["Name"])
	require.Regexp(t, `^[^:]+:\d+$`, beans.QueryFirstBean(t, jmx, "Hadoop:service=NameNode,name=NameNodeStatus")["HostAndPort"])

	// The JMX counts of highest-priority low-redundancy blocks must list erasure-coded block groups
	// separately from replicated blocks.
	endangered := &jmxBeanBuilder{server: s}
	endangered.stats.Blocks.ByPriority[planner.PriorityHighest], endangered.stats.Stripes.Highest = 5, 2
	want := web.BeanAttrs("HighestPriorityLowRedundancyReplicatedBlocks", int64(3), "HighestPriorityLowRedundancyECBlocks", int64(2))
	require.Subset(t, append(endangered.replicatedBlockAttrs(), endangered.ecBlockGroupAttrs()...), want)
	require.Subset(t, endangered.nameNodeInfoAttrs(), want)

	resp, err := http.Get("http://" + s.HTTPAddr().String() + "/startupProgress")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	var p startupStatus
	require.NoError(t, json.Unmarshal(text, &p))
	require.Len(t, p.Phases, 4)
	require.Equal(t, "COMPLETE", p.Phases[0].Status)
}
