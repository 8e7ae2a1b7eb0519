package interop

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Hadoop's tools follow docs/guides/upgrade.md, while Hadoop's client writes to the only DataNode.
func TestRollingUpgradeWithHadoopTools(t *testing.T) {
	skipWithoutHadoop(t)
	m := newMigratingCluster(t)
	hdfs := hadoopFsShell{t, m.cluster}
	nameNodeFlags := []string{"-D", "dfs.namenode.safemode.min.datanodes=1"}
	waitUntilReady := func() {
		waitForDataNodes(t, m.http, 1)
		// Hadoop's client may still hold a connection to the previous process.
		waitForCondition(t, "safe mode", migrationTimeout, func() bool {
			_, out := hdfs.run("dfsadmin", "-safemode", "get")
			return strings.Contains(out, "Safe mode is OFF")
		})
	}
	// runStep runs a step that can be repeated, with Hadoop's dfsadmin and with Redoubt's.
	runStep := func(step string) string {
		theirs := m.runHadoopTool(t, currentUser(t), "dfsadmin", "-rollingUpgrade", step)
		ours := m.runRedoubtTool(t, currentUser(t), "", "dfsadmin", "-rollingUpgrade", step)
		require.Zero(t, theirs.code, theirs.err)
		require.Equal(t, theirs.out, ours.out)
		return theirs.out
	}
	runToSuccess(t, m.newCommand(t, "namenode", "format"))
	nameNode := m.startServer(t, `msg=serving`, "namenode", nameNodeFlags...)
	dataNode := m.startServer(t, `msg=registered`, "datanode", m.dataNodeFlags(0)...)
	waitUntilReady()
	writer := startPatientLoad(t, m.conf, m.uri+"/load", 0, "dfs.replication=1",
		"dfs.client.retry.policy.enabled=true", "dfs.client.retry.policy.spec=500,1200")
	writer.sendControlCommand(t, "flush")

	require.Contains(t, runStep("query"), "There is no rolling upgrade in progress")
	require.Contains(t, runStep("prepare"), "Proceed with rolling upgrade")
	require.Zero(t, m.runRedoubtTool(t, currentUser(t), "", "balancer").code, "the cluster is balanced")

	signalAndWait(t, nameNode, syscall.SIGTERM)
	startProcess(t, m.newCommand(t, "namenode", append([]string{"-rollingUpgrade", "started"}, nameNodeFlags...)...))
	waitUntilReady()
	require.Contains(t, runStep("query"), "<NOT FINALIZED>")

	ipcAddr := m.addr(4)
	hdfs.mustRun("dfsadmin", "-shutdownDatanode", ipcAddr, "upgrade")
	exit, err := dataNode.Process.Wait()
	require.NoError(t, err)
	require.True(t, exit.Success(), exit)
	code, _ := hdfs.run("dfsadmin", "-D", "ipc.client.connect.max.retries=0", "-getDatanodeInfo", ipcAddr)
	require.NotZero(t, code)
	m.startServer(t, `msg=registered`, "datanode", m.dataNodeFlags(0)...)
	waitForCondition(t, "the DataNode", migrationTimeout, func() bool {
		_, out := hdfs.run("dfsadmin", "-getDatanodeInfo", ipcAddr)
		return strings.Contains(out, "Software version")
	})
	writer.sendControlCommand(t, "flush")
	writer.stopAndVerify(t)

	require.Contains(t, hdfs.mustRun("dfsadmin", "-rollingUpgrade", "finalize"), "is finalized")
	require.Contains(t, runStep("finalize"), "There is no rolling upgrade in progress")
}

func TestRollingUpgradeWithKerberos(t *testing.T) {
	skipUnlessSecureTestsEnabled(t)
	skipWithoutHadoop(t)
	port := findFreePorts(t, 4)
	c := startSecureCluster(t, "--namenodes", "3", "--datanodes", "2", "--data-port", fmt.Sprint(port))
	ipcAddr := fmt.Sprint("localhost:", port+1)
	dfsadmin := func(args ...string) string {
		return c.withEnv("JAVA_OPTS="+smallJVM).mustRun("./hadoop", append([]string{"dfsadmin"}, args...)...)
	}
	alice := c.withEnv("KRB5KEYTAB="+c.keytabPath("alice"), "KRB5PRINCIPAL=alice")
	require.Contains(t, alice.mustFail("fs", "dfsadmin", "-rollingUpgrade", "prepare"), "uperuser")
	require.Contains(t, alice.mustFail("fs", "dfsadmin", "-shutdownDatanode", ipcAddr, "upgrade"), "uperuser")

	require.Contains(t, dfsadmin("-rollingUpgrade", "prepare"), "Proceed with rolling upgrade")
	require.Contains(t, dfsadmin("-rollingUpgrade", "query"), "<NOT FINALIZED>")
	require.Contains(t, dfsadmin("-getDatanodeInfo", ipcAddr), "Software version")
	require.Contains(t, dfsadmin("-rollingUpgrade", "finalize"), "is finalized")
	require.Contains(t, dfsadmin("-shutdownDatanode", ipcAddr, "upgrade"), "Submitted a shutdown request")
}
