package interop

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// machineFault is a fault that hits each machine of an HA cluster in turn. It is applied only to
// Redoubt, and must fail no operation.
type machineFault struct {
	name        string
	description string
	length      time.Duration
	// inject begins the fault on the machine of c.nameNode and c.victim, and returns a function
	// that ends it.
	inject func(c *faultCluster) (end func())
	// The settings of Hadoop's client: best-effort=true, and the timeouts of the HA guide.
	bestEffort, shortTimeouts bool
}

const (
	machineCount = 3
	// machineOutage is long enough that no operation can meet the rule by waiting for its end.
	machineOutage = time.Minute
	// machineFaultGap is the time from the end of one machine's fault to the start of the next.
	machineFaultGap = 15 * time.Second
	// maxMaskedSeconds is how long an operation may take.
	maxMaskedSeconds = 35
)

var machineFaults = []machineFault{
	{
		name: "restarted-machine", description: "Stopped for 10 s", length: restartDelay,
		inject: func(c *faultCluster) func() { return c.stopMachine(syscall.SIGTERM) },
	},
	{
		name: "killed-machine", description: "Killed", length: machineOutage, bestEffort: true,
		inject: func(c *faultCluster) func() { return c.stopMachine(syscall.SIGKILL) },
	},
	{
		name: "full-machine", description: "Out of space", length: machineOutage, bestEffort: true,
		inject: func(c *faultCluster) func() { return c.victim.disk.fill() },
	},
	{
		name: "silent-machine", description: "Silent", length: machineOutage, bestEffort: true, shortTimeouts: true,
		inject: func(c *faultCluster) func() { return c.firewallVictim(append(c.listOtherDataNodes(), c.clients[0])...) },
	},
	{
		name: "cut-off-machine", description: "Reached only by clients", length: machineOutage, bestEffort: true, shortTimeouts: true,
		inject: func(c *faultCluster) func() { return c.firewallVictim(c.listOtherDataNodes()...) },
	},
}

func (c *faultCluster) stopMachine(s syscall.Signal) (restart func()) {
	restartNameNode, restartDataNode := c.nameNode.stop(s), c.victim.stop(s)
	return func() {
		restartNameNode()
		restartDataNode()
	}
}

func (c *faultCluster) listOtherDataNodes() []*hostProcess {
	return slices.DeleteFunc(slices.Clone(c.dataNodes), func(p *hostProcess) bool { return p == c.victim })
}

// startMachines starts the cluster of the HA guide. Each machine has one disk, which its NameNode
// and its DataNode share.
func startMachines(t *testing.T, f machineFault, toolDir, logDir string) *faultCluster {
	hosts := startFaultHosts(t, "client", "host1", "host2", "host3")
	f.writeSiteFiles(hosts[0], hosts[1:])
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), startupLimit)
	defer cancel()
	c := &faultCluster{t: t}
	prepare := "format"
	for _, h := range hosts[1:] {
		disk := mountVirtualDisk(t, false)
		startServer := func(program, command string) *hostProcess {
			p := &hostProcess{host: h, disk: disk, log: filepath.Join(logDir, h.name+"-"+program+".log"), command: []string{
				programPath(t, program), command, "--conf", h.dir + "/etc/redoubt", "-D", "redoubt.ha.secret.file=" + secret,
				"-D", "dfs.namenode.name.dir=" + disk.dir + "/name", "-D", "dfs.datanode.data.dir=" + disk.dir + "/data",
			}}
			p.start()
			return p
		}
		require.NoError(t, retryUntilDone(ctx, time.Second, func() error { return startServer("namenode", prepare).cmd.Wait() }))
		prepare = "bootstrapStandby"
		c.peers = append(c.peers, startServer("namenode", "run"))
		c.dataNodes = append(c.dataNodes, startServer("datanode", "run"))
	}
	c.clients = newRemoteClients(hosts[0], "hdfs://ns1", "host1:8020,host2:8020,host3:8020", machineCount, toolDir, logDir)
	c.startClients(ctx)
	hosts[0].runUntil(`(?s)(:8485[^\n]*yes.*){3}`, "fs haadmin -members")
	hosts[0].runUntil("3 live", "fs status")
	return c
}

// writeSiteFiles configures the hosts as the HA guide does, with only the optional settings of f.
func (f machineFault) writeSiteFiles(client *virtualHost, servers []*virtualHost) {
	g := readGuide(client.t, "high-availability.md")
	listProperties := func(part string) []string {
		all := regexp.MustCompile(`(?s)<property>.*?</property>`).FindAllString(g.findCode(part), -1)
		return slices.DeleteFunc(all, func(p string) bool { return strings.Contains(p, "best-effort") })
	}
	serverSite := strings.Join(listProperties("dfs.nameservices"), "")
	clientSite := serverSite
	if f.bestEffort {
		clientSite += formatProperties("dfs.client.block.write.replace-datanode-on-failure.best-effort=true")
	}
	if f.shortTimeouts {
		timeouts := listProperties("<name>ipc.client.rpc-timeout.ms")
		clientSite += strings.Join(timeouts, "")
		serverSite += timeouts[0] // the guide sets this one on the DataNodes too
	}
	client.writeConf("core-site.xml", g.findCode("hdfs://ns1"))
	client.writeConf("hdfs-site.xml", clientSite)
	for _, h := range servers {
		h.writeConf("core-site.xml", g.findCode("hdfs://ns1"))
		h.writeConf("hdfs-site.xml", serverSite)
	}
}

// measureMachineFault applies the fault to each machine, and returns the outcome for each client.
func measureMachineFault(t *testing.T, f machineFault, toolDir, logDir string) faultResults {
	var c *faultCluster
	runExclusively(t, toolDir, func() { c = startMachines(t, f, toolDir, logDir) })
	var workloads faultWorkloads
	for _, client := range bothSystems {
		workloads = append(workloads, prepareFaultWorkload(t, client, int(machineCount*(f.length+machineFaultGap)/roundInterval)))
	}
	workloads.openLogs()
	running := workloads.start((*faultWorkload).runDuringFault)
	isActive := func(p *hostProcess) bool {
		return fetchJMXBean(p.host.name+":9870", "NameNodeStatus")["State"] == "active"
	}
	for spared := slices.Clone(c.peers); len(spared) > 0; {
		i := max(0, slices.IndexFunc(spared, isActive))
		c.nameNode, c.victim = spared[i], c.dataNodes[slices.Index(c.peers, spared[i])]
		spared = slices.Delete(spared, i, i+1)
		t.Logf("%s: the fault hits %s (active: %t)", time.Now().Format(time.TimeOnly), c.victim.host.name, isActive(c.nameNode))
		end := f.inject(c)
		<-time.After(f.length)
		end()
		<-time.After(machineFaultGap)
	}
	running.Wait()
	return workloads.collectResults(f.name, machineCount, redoubtSystem)
}

// findUnmaskedFailures returns the ways in which a row of machineFaults breaks its rule.
func (results faultResults) findUnmaskedFailures(fault string) (violations []string) {
	for _, client := range bothSystems {
		report := func(format string, args ...any) {
			violations = append(violations, client+"'s client: "+fmt.Sprintf(format, args...))
		}
		outcome, ok := results.findOutcome(faultCell{fault, machineCount, redoubtSystem, client})
		if !ok {
			report("not measured")
		}
		if outcome.LostBytes > 0 || outcome.Unreadable > 0 {
			report("%d bytes are lost, and %d files cannot be read", outcome.LostBytes, outcome.Unreadable)
		}
		for _, kind := range slices.Sorted(maps.Keys(outcome.Operations)) {
			if stats := outcome.Operations[kind]; stats.Failed > 0 || stats.Longest > maxMaskedSeconds {
				report("%s: %d failed, and the longest took %d s", kind, stats.Failed, stats.Longest)
			}
		}
	}
	return violations
}

// formatMachineTable returns the second table of the durability page.
func (results faultResults) formatMachineTable() string {
	table := "| Each of three machines in turn | Settings of the Java client | Redoubt, Java client | Redoubt, Go client | Rule |\n" +
		"| --- | --- | --: | --: | --- |\n"
	for _, f := range machineFaults {
		settings, verdict := "none", "met"
		if f.bestEffort {
			settings = "`best-effort`"
		}
		if f.shortTimeouts {
			settings += ", timeouts"
		}
		if len(results.findUnmaskedFailures(f.name)) > 0 {
			verdict = "**not met**"
		}
		table += fmt.Sprintf("| %s | %s |", f.description, settings)
		for _, client := range bothSystems {
			if outcome, ok := results.findOutcome(faultCell{f.name, machineCount, redoubtSystem, client}); ok {
				table += " " + outcome.formatCell() + " |"
			} else {
				table += " not measured |"
				verdict = "unknown"
			}
		}
		table += " " + verdict + " |\n"
	}
	return table
}

func TestMachineRuleAllowsNoFailure(t *testing.T) {
	for want, outcome := range map[string]faultOutcome{
		"":                 {Operations: map[string]operationStats{"append": {Longest: maxMaskedSeconds}}},
		"took 36 s":        {Operations: map[string]operationStats{"append": {Longest: maxMaskedSeconds + 1}}},
		"append: 1 failed": {Operations: map[string]operationStats{"append": {Failed: 1}}},
		"2 bytes are lost": {LostBytes: 2},
	} {
		results := faultResults{
			{faultCell{"fault", machineCount, redoubtSystem, hadoopSystem}, faultOutcome{}},
			{faultCell{"fault", machineCount, redoubtSystem, redoubtSystem}, outcome},
		}
		got := strings.Join(results.findUnmaskedFailures("fault"), "\n")
		assert.Contains(t, got, want)
		assert.Equal(t, want == "", got == "", got)
	}
}
