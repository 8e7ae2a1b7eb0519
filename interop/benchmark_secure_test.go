package interop

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
)

var secureCostRounds = flag.Int("cost", 0, "measure what secure mode costs, in so many rounds")

const (
	costFileSize      = 256 << 20
	privateNetworkEnv = "INTEROP_OWN_NETWORK"
)

// secureBenchCluster is a NameNode and a DataNode in separate processes. A minicluster is
// unsuitable, because its unencrypted reads do not use sendfile.
type secureBenchCluster struct {
	userShell
	name               string
	nameNode, datanode int // process IDs of the NameNode and the DataNode
	samples            map[string][]float64
}

// TestSecureCost prints the "Security" table of docs/concepts/performance.md. It alternates
// between Redoubt and Hadoop, each with and without security, always with Redoubt's client. It
// asserts nothing.
func TestSecureCost(t *testing.T) {
	if *secureCostRounds == 0 {
		t.Skip("-cost N measures")
	}
	skipWithoutHadoop(t)
	// Rerun the test in a private network namespace, where it can safely throttle the loopback
	// interface.
	if os.Getenv(privateNetworkEnv) == "" {
		again := userShell{
			t,
			[]string{privateNetworkEnv + "=1"},
		}.newCommand(
			"unshare",
			append([]string{"-rn", "sh", "-c", `ip link set lo up && exec "$@"`, "sh", os.Args[0]},
				"-test.run=^TestSecureCost$", fmt.Sprint("-cost=", *secureCostRounds))...)
		again.Stdout, again.Stderr = os.Stdout, os.Stderr
		require.NoError(t, again.Run(), "the test needs unshare, ip and tc")
		return
	}
	realm := startSecureCluster(t, "--datanodes", "0")
	rigs := []*secureBenchCluster{{name: "Redoubt"}, {name: "Redoubt, secure"}, {name: "Hadoop"}, {name: "Hadoop, secure"}}
	var formats []*exec.Cmd
	for _, r := range rigs {
		r.writeConfig(t, realm)
		formats = append(formats, r.serverCommand("NameNode", "format"))
		require.NoError(t, formats[len(formats)-1].Start())
	}
	for i, r := range rigs {
		require.NoError(t, formats[i].Wait(), r.name)
		r.startServers()
	}
	data := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.WriteFile(data, randomBytes(costFileSize), 0o600))
	for _, r := range rigs {
		waitForCondition(t, r.name, 2*time.Minute, func() bool {
			out, _ := r.runAllowingFailure("fs", "dfsadmin", "-report") // retry: dfsadmin -report fails until the NameNode is listening
			return strings.Contains(out, "Live datanodes (1)")
		})
		r.mustRun("fs", "-put", data, "/data")
		r.mustRun("fs", "-touchz", "/empty")
	}
	syscall.Sync()
	for round := range 1 + *secureCostRounds {
		for _, measure := range []func(*secureBenchCluster){(*secureBenchCluster).measureCPUPerGetFileInfo, (*secureBenchCluster).measureCPUPerConnection, func(r *secureBenchCluster) { r.measureReadThroughput("loopback", 4) }, (*secureBenchCluster).measureReadOver10GbE} {
			for _, r := range rigs {
				measure(r)
				if round == 0 { // the first round warms up the JVMs
					clear(r.samples)
				}
			}
		}
	}
	printSecureModeOverhead(rigs)
}

func (c *secureBenchCluster) writeConfig(t *testing.T, realm *secureCluster) {
	dir, port := t.TempDir(), findFreePorts(t, 5)
	settings := []string{
		fmt.Sprint("fs.defaultFS=hdfs://localhost:", port),
		"dfs.replication=1",
		"dfs.namenode.name.dir=" + dir + "/name",
		"dfs.datanode.data.dir=" + dir + "/data",
		"dfs.datanode.hostname=localhost",
	}
	for i, key := range []string{"namenode.http-address", "datanode.address", "datanode.http.address", "datanode.ipc.address"} {
		settings = append(settings, fmt.Sprintf("dfs.%s=localhost:%d", key, port+1+i))
	}
	if strings.HasSuffix(c.name, "secure") {
		settings = append(settings, "hadoop.security.authentication=kerberos", "hadoop.rpc.protection=integrity", blockTokens, dataLevel+"privacy", aesSuite,
			"hadoop.security.auth_to_local=RULE:[2:$1@$0]([nd]n@EXAMPLE.COM)s/.*/"+realm.User+"/ DEFAULT", "ignore.secure.ports.for.testing=true",
			"dfs.namenode.kerberos.principal=nn/localhost@EXAMPLE.COM", "dfs.namenode.keytab.file="+realm.keytabPath("nn"),
			"dfs.datanode.kerberos.principal=dn/localhost@EXAMPLE.COM", "dfs.datanode.keytab.file="+realm.keytabPath("dn"),
			"hadoop.http.authentication.kerberos.principal=HTTP/localhost@EXAMPLE.COM", "hadoop.http.authentication.kerberos.keytab="+realm.keytabPath("HTTP"))
	}
	writeSiteXML(t, dir+"/core-site.xml", settings...)
	writeSiteXML(t, dir+"/hdfs-site.xml", settings...)
	c.userShell, c.samples = realm.withEnv("HADOOP_CONF_DIR="+dir), map[string][]float64{}
}

// serverCommand returns the command that formats or runs a Hadoop or Redoubt server. javaClass is
// "NameNode" or "DataNode", and subcommand is "format" or "run".
func (c *secureBenchCluster) serverCommand(javaClass, subcommand string) *exec.Cmd {
	name := strings.ToLower(javaClass)
	if strings.HasPrefix(c.name, "Redoubt") {
		return c.newCommand(name, subcommand)
	}
	return c.newCommand(
		"./hadoop",
		"java",
		"org.apache.hadoop.hdfs.server."+name+"."+javaClass,
		map[string]string{"format": "-format", "run": "-regular"}[subcommand],
	)
}

func (c *secureBenchCluster) startServers() {
	nameNode, datanode := c.serverCommand("NameNode", "run"), c.serverCommand("DataNode", "run")
	startProcess(c.t, nameNode)
	startProcess(c.t, datanode)
	c.nameNode, c.datanode = nameNode.Process.Pid, datanode.Process.Pid
}

func (c *secureBenchCluster) recordMeasurement(row string, value float64) {
	c.samples[row] = append(c.samples[row], value)
}

// timeShellCommand runs Redoubt's fs command. It returns the elapsed time and the CPU time of the
// client and of one server, in seconds.
func (c *secureBenchCluster) timeShellCommand(serverPID int, args ...string) (elapsed, clientCPU, serverCPU float64) {
	cmd, problems := c.newCommand("fs", args...), new(strings.Builder)
	cmd.Stderr = problems
	before, begun := c.processCPUSeconds(serverPID), time.Now()
	require.NoError(c.t, cmd.Run(), "%s: %s", c.name, problems)
	return time.Since(begun).Seconds(), (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), c.processCPUSeconds(serverPID) - before
}

// processCPUSeconds returns a process's CPU time, more precisely than the 10 ms ticks of /proc.
func (c *secureBenchCluster) processCPUSeconds(pid int) float64 {
	var now syscall.Timespec
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(^pid<<3|2), uintptr(unsafe.Pointer(&now)), 0)
	require.Zero(c.t, errno)
	return float64(now.Nano()) / 1e9
}

func (c *secureBenchCluster) measureCPUPerGetFileInfo() {
	var result struct{ ServerCPUNanosPerOp float64 }
	require.NoError(
		c.t,
		json.Unmarshal(
			[]byte(
				c.mustRun("fs", "bench", "namenode", "--ops", "stat", "--client", "call", "--n", "5000", "--json", "--server-pid", strconv.Itoa(c.nameNode)),
			),
			&result,
		),
	)
	c.recordMeasurement("1 a stat: NameNode, us", result.ServerCPUNanosPerOp/1e3)
}

func (c *secureBenchCluster) measureCPUPerConnection() {
	const n = 400
	_, client, served := c.timeShellCommand(
		c.nameNode,
		"bench",
		"namenode",
		"--ops",
		"mkdirs",
		"--client",
		"batch",
		"--depth",
		"1",
		"--conns",
		strconv.Itoa(n),
		"--n",
		strconv.Itoa(n),
	)
	c.recordMeasurement("2 a new connection with one call: NameNode, us", served/n*1e6)
	c.recordMeasurement("3 a new connection with one call: client, us", client/n*1e6)
}

// measureReadThroughput measures repeated reads of a file in the page cache, excluding the client's
// startup time.
func (c *secureBenchCluster) measureReadThroughput(networkName string, readCount int) {
	idle, idleClient, _ := c.timeShellCommand(c.datanode, "-cat", "/empty")
	took, client, served := c.timeShellCommand(c.datanode, append([]string{"-cat"}, slices.Repeat([]string{"/data"}, readCount)...)...)
	gb := float64(readCount) * costFileSize / 1e9
	c.recordMeasurement("4 one reader over "+networkName+", MB/s", 1e3*gb/(took-idle))
	if networkName == "loopback" {
		c.recordMeasurement("5 a GB read: datanode, ms", 1e3*served/gb)
		c.recordMeasurement("6 a GB read: client, ms", 1e3*(client-idleClient)/gb)
	}
}

func (c *secureBenchCluster) measureReadOver10GbE() {
	c.mustRun("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "10gbit", "burst", "1mb", "latency", "20ms")
	c.measureReadThroughput("10 Gbit/s", 2)
	c.mustRun("tc", "qdisc", "del", "dev", "lo", "root")
}

func median(v []float64) float64 { return slices.Sorted(slices.Values(v))[len(v)/2] }

// printSecureModeOverhead prints the median results with and without security, and the median of
// their per-round ratios.
func printSecureModeOverhead(clusters []*secureBenchCluster) {
	fmt.Println("| | Redoubt | secure | ratio | Hadoop | secure | ratio |\n|---|---|---|---|---|---|---|")
	var rows []string
	for row := range clusters[0].samples {
		rows = append(rows, row)
	}
	slices.Sort(rows)
	for _, row := range rows {
		fmt.Print("| ", row[2:])
		for pair := range slices.Chunk(clusters, 2) {
			insecure, secured := pair[0].samples[row], pair[1].samples[row]
			var ratios []float64
			for i := range insecure {
				ratios = append(ratios, secured[i]/insecure[i])
			}
			fmt.Printf(" | %.1f | %.1f | %.2f (%.2f to %.2f)", median(insecure), median(secured), median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Println(" |")
	}
	block, _ := aes.NewCipher(make([]byte, 16)) // NewCipher cannot fail: the key length is valid
	stream, piece := cipher.NewCTR(block, make([]byte, 16)), make([]byte, 100_000)
	var times []float64
	for range 1000 {
		begun := time.Now()
		stream.XORKeyStream(piece, piece)
		times = append(times, time.Since(begun).Seconds())
	}
	fmt.Printf("\nAES-CTR alone takes %.0f ms for a GB at each end.\n", 1e3*median(times)*1e9/float64(len(piece)))
}
