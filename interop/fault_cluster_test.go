package interop

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The two implementations, of the servers and of the client.
const (
	hadoopSystem  = "hadoop"
	redoubtSystem = "redoubt"
)

var bothSystems = []string{hadoopSystem, redoubtSystem}

// startupLimit is how long a server or client may take to start on a busy machine.
const startupLimit = 5 * time.Minute

// hostProcess is a program on a virtual host, which can be started again after it has ended.
type hostProcess struct {
	host    *virtualHost
	command []string
	log     string
	disk    *virtualDisk // nil for a client
	cmd     *exec.Cmd
}

func (p *hostProcess) start() {
	t := p.host.t
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	require.NoError(t, err)
	defer log.Close()
	// The process shares the test's mounts, so that the test can unmount its disk.
	cmd := exec.Command("nsenter", append([]string{"--target", strconv.Itoa(p.host.pid), "--net", "--uts"}, p.command...)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill() })
	p.cmd = cmd
}

func (p *hostProcess) signal(s syscall.Signal) {
	require.NoError(p.host.t, p.cmd.Process.Signal(s))
}

func (p *hostProcess) pause() (resume func()) {
	p.signal(syscall.SIGSTOP)
	return func() { p.signal(syscall.SIGCONT) }
}

// stop sends a signal that ends the process, but does not wait for that.
func (p *hostProcess) stop(s syscall.Signal) (restart func()) {
	p.signal(s)
	return func() {
		p.cmd.Wait()
		p.start()
	}
}

// faultCluster is Hadoop or Redoubt with a host and a disk for each server, and a host for both
// clients. Only addresses, directories and the replication factor are configured.
type faultCluster struct {
	t         *testing.T
	nameNode  *hostProcess   // with HA, the one that a fault hits
	peers     []*hostProcess // with HA, all NameNodes; each shares a DataNode's host and disk
	dataNodes []*hostProcess
	victim    *hostProcess // the DataNode that a fault hits
	clients   []*hostProcess
}

// remoteClientAddrs has the addresses at which the clients take requests.
var remoteClientAddrs = map[string]string{hadoopSystem: "client:7001", redoubtSystem: "client:7002"}

// startFaultCluster starts a cluster in the test's private namespaces. toolDir holds the remote
// clients, and logDir receives the logs.
func startFaultCluster(t *testing.T, system string, dataNodes int, throttled bool, toolDir, logDir string) *faultCluster {
	names := []string{"client", "namenode"}
	for i := range dataNodes {
		names = append(names, fmt.Sprint("datanode", i+1))
	}
	hosts := startFaultHosts(t, names...)
	newProcess := func(host *virtualHost, name string, command ...string) *hostProcess {
		return &hostProcess{host: host, command: command, log: filepath.Join(logDir, name+".log")}
	}

	const uri = "hdfs://namenode:8020"
	replication := min(3, dataNodes)
	nameNode := []string{"./hadoop", "java", "org.apache.hadoop.hdfs.server.namenode.NameNode"}
	dataNode := []string{"./hadoop", "java", "org.apache.hadoop.hdfs.server.datanode.DataNode"}
	format := nameNode
	formatOptions := []string{"-format", "-nonInteractive"}
	if system == redoubtSystem {
		nameNode, dataNode = []string{programPath(t, "namenode"), "run"}, []string{programPath(t, "datanode"), "run"}
		format, formatOptions = []string{nameNode[0], "format"}, nil
	}
	settings := func(list ...string) (args []string) {
		for _, s := range append(list, "fs.defaultFS="+uri, "dfs.replication="+strconv.Itoa(replication)) {
			args = append(args, "-D", s)
		}
		return args
	}

	c := &faultCluster{t: t}
	disk := mountVirtualDisk(t, false)
	args := settings("dfs.namenode.name.dir=file://"+disk.dir+"/name", "dfs.namenode.http-address=0.0.0.0:9870")
	formatter := newProcess(hosts[1], "format", slices.Concat(format, args, formatOptions)...)
	formatter.start()
	require.NoError(t, formatter.cmd.Wait(), "see %s", formatter.log)
	c.nameNode = newProcess(hosts[1], "namenode", slices.Concat(nameNode, args)...)
	c.nameNode.disk = disk
	for i, host := range hosts[2:] {
		disk := mountVirtualDisk(t, throttled && i == 0)
		p := newProcess(host, host.name, slices.Concat(dataNode, settings("dfs.datanode.data.dir=file://"+disk.dir+"/data",
			"dfs.datanode.address=0.0.0.0:9866", "dfs.datanode.ipc.address=0.0.0.0:9867", "dfs.datanode.http.address=0.0.0.0:9864"))...)
		p.disk = disk
		c.dataNodes = append(c.dataNodes, p)
	}
	c.victim = c.dataNodes[0]
	c.clients = newRemoteClients(hosts[0], uri, uri, replication, toolDir, logDir)
	t.Cleanup(c.killAll) // before the disks are unmounted
	c.startAll(c.dataNodes)
	return c
}

// startFaultHosts creates virtual hosts that the test's own process can reach.
func startFaultHosts(t *testing.T, names ...string) []*virtualHost {
	hosts := startVirtualHosts(t, names...)
	runToSuccess(t, exec.Command("sh", "-ec", "ip link set lo up; ip address add 10.0.0.254/24 dev br0"))
	return hosts
}

// newRemoteClients returns Hadoop's client, which uses uri and the host's site files, and Redoubt's,
// which uses the comma-separated nameNodes.
func newRemoteClients(host *virtualHost, uri, nameNodes string, replication int, toolDir, logDir string) []*hostProcess {
	classPath := "HADOOP_CONF_DIR=" + host.dir + "/etc/redoubt:" + toolDir
	return []*hostProcess{
		{
			host: host, log: filepath.Join(logDir, "hadoop-client.log"),
			command: []string{"env", classPath, "./hadoop", "java", "RemoteClient", uri, "7001", strconv.Itoa(replication)},
		},
		{
			host: host, log: filepath.Join(logDir, "redoubt-client.log"),
			command: []string{filepath.Join(toolDir, "remoteclient"), nameNodes, "7002"},
		},
	}
}

// startClients starts the clients, and waits until they respond.
func (c *faultCluster) startClients(ctx context.Context) {
	for _, p := range c.clients {
		p.start()
	}
	for _, addr := range remoteClientAddrs {
		require.NoError(c.t, retryUntilDone(ctx, time.Second, func() error { return dialAndClose(addr) }))
	}
}

func (c *faultCluster) listServers() []*hostProcess {
	return append([]*hostProcess{c.nameNode}, c.dataNodes...)
}

// startAll starts the clients, the NameNode and the given DataNodes, and waits until they respond.
func (c *faultCluster) startAll(dataNodes []*hostProcess) {
	for _, p := range slices.Concat([]*hostProcess{c.nameNode}, dataNodes) {
		p.start()
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), startupLimit)
	defer cancel()
	c.startClients(ctx)
	require.NoError(c.t, waitForNameNodeState(ctx, "NumLiveDataNodes", float64(len(dataNodes))), "-artifacts keeps the logs")
}

// waitForNameNodeState waits until an attribute of the bean FSNamesystemState has the given value.
func waitForNameNodeState(ctx context.Context, attribute string, want any) error {
	return retryUntilDone(ctx, time.Second, func() error {
		if got := fetchJMXBean("namenode:9870", "FSNamesystemState")[attribute]; got != want {
			return fmt.Errorf("the NameNode's %s is %v, not %v", attribute, got, want)
		}
		return nil
	})
}

// killAll kills all servers and clients at one instant, so that none notices the others' end.
func (c *faultCluster) killAll() {
	all := slices.DeleteFunc(append(c.listServers(), c.clients...), func(p *hostProcess) bool { return p.cmd == nil })
	for _, s := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for _, p := range all {
			p.cmd.Process.Signal(s) // it may have ended already
		}
	}
	for _, p := range all {
		p.cmd.Wait()
	}
}

// firewallVictim silently drops all packets between the victim and the hosts of the given
// processes, by addressing them to a network card that does not exist.
func (c *faultCluster) firewallVictim(peers ...*hostProcess) (remove func()) {
	changeNeighbors := func(command string) {
		for _, p := range peers {
			p.host.run(fmt.Sprintf(command, c.victim.host.ip))
			c.victim.host.run(fmt.Sprintf(command, p.host.ip))
		}
	}
	changeNeighbors("ip neighbor replace %s dev eth0 lladdr 02:00:00:00:00:00 nud permanent")
	return func() { changeNeighbors("ip neighbor delete %s dev eth0") }
}
