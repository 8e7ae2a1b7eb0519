package interop

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	faultSystems = flag.String("faults", "", "measure these systems: hadoop,redoubt or one of them, to compare it with the recorded results")
	recordFaults = flag.Bool("faults.record", false, "record the results of -faults, and update the table on the durability page")
)

// comparedFault is a fault that is applied to both systems.
type comparedFault struct {
	name        string
	description string
	// inject begins the fault, and returns a function that ends it. It is nil for a crash.
	inject func(c *faultCluster) (end func())
	// length is how long the fault lasts. If it is 0, the fault outlasts all operations, except on
	// the only DataNode, where it ends with the last round.
	length       time.Duration
	permanent    bool // the lost bytes are counted without the DataNode, unless it is the only one
	cutsPower    bool // the crash also loses what was not synced
	needsPeers   bool // the fault means nothing with one DataNode
	throttleDisk bool
}

const (
	briefStall   = 45 * time.Second // longer than the time after which a DataNode is stale
	restartDelay = 10 * time.Second
)

var comparedFaults = []comparedFault{
	{
		name: "frozen-disk", description: "A DataNode's disk is frozen for 45 s", length: briefStall,
		inject: func(c *faultCluster) func() { return c.victim.disk.freeze() },
	},
	{
		name: "frozen-disks", description: "All disks are frozen for 45 s", length: briefStall,
		inject: func(c *faultCluster) func() {
			var thaws []func()
			for _, server := range c.listServers() {
				thaws = append(thaws, server.disk.freeze())
			}
			return func() {
				for _, thaw := range thaws {
					thaw()
				}
			}
		},
	},
	{
		name: "busy-disk", description: "Another program saturates a DataNode's disk", length: workloadLength, throttleDisk: true,
		inject: func(c *faultCluster) func() { return c.victim.disk.keepBusy() },
	},
	{
		name: "full-disk", description: "A DataNode's disk is full",
		inject: func(c *faultCluster) func() { return c.victim.disk.fill() },
	},
	{
		name: "paused-datanode", description: "A DataNode is paused for 45 s", length: briefStall,
		inject: func(c *faultCluster) func() { return c.victim.pause() },
	},
	{
		name: "restarted-datanode", description: "A DataNode is stopped for 10 s", length: restartDelay,
		inject: func(c *faultCluster) func() { return c.victim.stop(syscall.SIGTERM) },
	},
	{
		name: "killed-datanode", description: "A DataNode is killed", permanent: true,
		inject: func(c *faultCluster) func() { return c.victim.stop(syscall.SIGKILL) },
	},
	{
		name: "firewalled-from-peers", description: "A DataNode cannot reach the other DataNodes", needsPeers: true,
		inject: func(c *faultCluster) func() { return c.firewallVictim(c.dataNodes[1:]...) },
	},
	{
		name: "firewalled-datanode", description: "A DataNode can reach only the NameNode",
		inject: func(c *faultCluster) func() {
			return c.firewallVictim(slices.Concat(c.dataNodes[1:], c.clients[:1])...) // the clients share a host
		},
	},
	{
		name: "paused-namenode", description: "The NameNode is paused for 45 s", length: briefStall,
		inject: func(c *faultCluster) func() { return c.nameNode.pause() },
	},
	{
		name: "restarted-namenode", description: "The NameNode is stopped for 10 s", length: restartDelay,
		inject: func(c *faultCluster) func() { return c.nameNode.stop(syscall.SIGTERM) },
	},
	{name: "crash", description: "All processes are killed, and a DataNode stays down"},
	{name: "power-failure", description: "The power fails, and a DataNode stays down", cutsPower: true},
}

// listClusterSizes returns the numbers of DataNodes with which the fault is measured.
func (f comparedFault) listClusterSizes() []int {
	if f.needsPeers {
		return []int{3, 5}
	}
	return []int{1, 3, 5}
}

// The process that measures one row on one system gets its directories in these variables.
const (
	faultToolDirVar = "INTEROP_FAULT_TOOLS"
	faultLogDirVar  = "INTEROP_FAULT_LOGS"
)

// TestFaultsHurtNoMoreThanOnHadoop applies each fault to a new cluster of each system, under the
// same workload from both clients, and checks the rule of findViolations. The clusters are mostly
// idle, so run it with -parallel 12. To measure one row and keep its logs, add
// -run TestFaultsHurt/frozen-disk$/3 -artifacts. The rows of machineFaults have a stricter rule.
func TestFaultsHurtNoMoreThanOnHadoop(t *testing.T) {
	if *faultSystems == "" {
		t.Skip("-faults hadoop,redoubt runs it, for about 40 minutes")
	}
	systems := strings.Split(*faultSystems, ",")
	require.Subset(t, bothSystems, systems, "-faults")
	toolDir := os.Getenv(faultToolDirVar)
	inside := toolDir != ""
	if !inside {
		skipWithoutHadoop(t)
		skipWithoutVirtualDisks(t)
		toolDir = buildRemoteClients(t)
	}
	for _, f := range comparedFaults {
		for _, dataNodes := range f.listClusterSizes() {
			t.Run(fmt.Sprint(f.name, "/", dataNodes), func(t *testing.T) {
				if inside {
					logDir := os.Getenv(faultLogDirVar)
					measureFault(t, f, dataNodes, systems[0], toolDir, logDir).write(t, filepath.Join(logDir, "results.jsonl"))
					return
				}
				t.Parallel()
				results := readFaultResults(t, recordedFaultsFile)
				for _, system := range systems {
					results = results.merge(measureFaultInNamespaces(t, system, toolDir))
				}
				assert.Empty(t, results.findViolations(f.name, dataNodes))
			})
		}
	}
	if !slices.Contains(systems, redoubtSystem) {
		return
	}
	for _, f := range machineFaults {
		t.Run(fmt.Sprint(f.name, "/", machineCount), func(t *testing.T) {
			if inside {
				logDir := os.Getenv(faultLogDirVar)
				measureMachineFault(t, f, toolDir, logDir).write(t, filepath.Join(logDir, "results.jsonl"))
				return
			}
			t.Parallel()
			assert.Empty(t, measureFaultInNamespaces(t, redoubtSystem, toolDir).findUnmaskedFailures(f.name))
		})
	}
}

func skipWithoutVirtualDisks(t *testing.T) {
	probe := exec.Command("unshare", "--net", "--mount", "sh", "-ec", "ip link add br0 type bridge; "+
		"test -w /dev/loop-control; test -w /dev/fuse; mkfs.ext4 -V; fsfreeze --version; nsenter --version")
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("needs root, bridges, loop devices, FUSE, ip, mkfs.ext4, fsfreeze and nsenter: %v: %s", err, out)
	}
}

// buildRemoteClients returns a directory with RemoteClient.class and the program remoteclient.
func buildRemoteClients(t *testing.T) string {
	dir := t.TempDir()
	jars, err := hadoopJars()
	require.NoError(t, err)
	runToSuccess(t, exec.Command("javac", "-nowarn", "-proc:none", "-d", dir, "-cp", jars+"/*", "java/RemoteClient.java"))
	runToSuccess(t, exec.Command("go", "build", "-C", "..", "-o", dir, "./internal/test/remoteclient"))
	return dir
}

// measureFaultInNamespaces runs the subtest again for one system, in new network and mount
// namespaces. Unlike those of rerunInNamespaces, they keep the privilege to mount disks.
func measureFaultInNamespaces(t *testing.T, system, toolDir string) faultResults {
	logDir := filepath.Join(t.ArtifactDir(), system)
	require.NoError(t, os.Mkdir(logDir, 0o755))
	cmd := exec.Command("unshare", "--net", "--mount", os.Args[0], "-test.v", "-faults="+system,
		"-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	cmd.Env = append(os.Environ(), faultToolDirVar+"="+toolDir, faultLogDirVar+"="+logDir, "TMPDIR="+t.TempDir(),
		"REDOUBT_BIN="+filepath.Dir(programPath(t, "fs")), "HADOOP_CONF_DIR=", "JAVA_OPTS="+smallJVM, "no_proxy=*")
	t.Logf("%s:\n%s", system, runToSuccess(t, cmd))
	measured := readFaultResults(t, filepath.Join(logDir, "results.jsonl"))
	if *recordFaults {
		recordFaultResults(t, measured)
	}
	return measured
}

// measureFault starts a cluster, applies the fault to it, and returns the outcome for each client.
func measureFault(t *testing.T, f comparedFault, dataNodes int, system, toolDir, logDir string) faultResults {
	var c *faultCluster
	runExclusively(t, toolDir, func() { c = startFaultCluster(t, system, dataNodes, f.throttleDisk, toolDir, logDir) })
	var workloads faultWorkloads
	for _, client := range bothSystems {
		workloads = append(workloads, prepareFaultWorkload(t, client, workloadRounds))
	}
	// The cluster stands for one that has run for a while. Hadoop gives some new blocks too few
	// replicas at first. It does not sync closed files, or the fsimage of a new NameNode, and would
	// not even start after a power failure.
	ctx, cancel := context.WithTimeout(t.Context(), startupLimit)
	defer cancel()
	for _, attribute := range []string{"UnderReplicatedBlocks", "PendingReplicationBlocks"} {
		require.NoError(t, waitForNameNodeState(ctx, attribute, 0.0))
	}
	for _, server := range c.listServers() {
		runToSuccess(t, exec.Command("sync", "--file-system", server.disk.dir))
	}
	workloads.openLogs()

	if f.inject == nil {
		c.killAll()
		if f.cutsPower {
			for _, server := range c.listServers() {
				server.disk.cutPower()
			}
			workloads.start((*faultWorkload).forgetUnsyncedBytes).Wait()
		}
		returning := c.dataNodes[min(1, dataNodes-1):] // the only DataNode does return
		runExclusively(t, toolDir, func() { c.startAll(returning) })
		workloads.start((*faultWorkload).runAfterCrash).Wait()
	} else {
		end := f.inject(c)
		running := workloads.start((*faultWorkload).runDuringFault)
		switch {
		case f.length > 0 || dataNodes == 1:
			<-time.After(cmp.Or(f.length, workloadLength))
			end()
		case !f.permanent:
			running.Wait()
			end()
		}
		running.Wait()
	}
	return workloads.collectResults(f.name, dataNodes, system)
}

// runExclusively calls start while it holds a lock on dir. Clusters start one at a time, which
// leaves CPU time for those that are being measured.
func runExclusively(t *testing.T, dir string, start func()) {
	lock, err := os.Open(dir)
	require.NoError(t, err)
	defer lock.Close()
	require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	start()
}
