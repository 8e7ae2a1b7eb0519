package interop

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// netns is a network namespace.
type netns struct{ file *os.File }

func openCurrentNetwork(t *testing.T) netns {
	file, err := os.Open("/proc/thread-self/ns/net")
	require.NoError(t, err)
	return netns{file}
}

// enter moves the calling goroutine into the network, and so the sockets and processes that it
// creates until it calls leave. Other goroutines stay in the process's network.
func (n netns) enter(t *testing.T) (leave func()) {
	runtime.LockOSThread()
	previous := openCurrentNetwork(t)
	require.NoError(t, unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET))
	return func() {
		defer previous.file.Close()
		require.NoError(t, unix.Setns(int(previous.file.Fd()), unix.CLONE_NEWNET))
		runtime.UnlockOSThread()
	}
}

// publicHostName resolves to an address that exists only in the outside network.
const publicHostName = "hdfs.example.com"

// splitNetwork returns the process's network, for the cluster, and one for clients that has no link
// to it. It needs rerunInNamespaces. Socket buffers are small, so that a reader that pauses keeps its
// DataNode in the middle of the block.
func splitNetwork(t *testing.T) (inside, outside netns) {
	const setUp = "ip link set lo up; for f in rmem wmem; do echo 4096 131072 131072 > /proc/sys/net/ipv4/tcp_$f; done"
	hosts := filepath.Join(t.TempDir(), "hosts")
	runToSuccess(t, exec.Command("sh", "-ec", setUp+`; printf "127.0.0.1 localhost $(uname -n)\n192.0.2.1 $1\n" > $0; mount --bind $0 /etc/hosts`,
		hosts, publicHostName))
	inside = openCurrentNetwork(t)
	defer inside.enter(t)()
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	runToSuccess(t, exec.Command("sh", "-ec", setUp+"; ip address add 192.0.2.1/32 dev lo"))
	return inside, openCurrentNetwork(t)
}

// forwardPort passes the connections to a port of n on to one of the process's network, as
// kubectl port-forward does.
func (n netns) forwardPort(t *testing.T, from, to int) {
	defer n.enter(t)()
	l, err := net.Listen("tcp4", fmt.Sprint(":", from))
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	copyHalf := func(to, from net.Conn) {
		if _, err := io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from}); err != nil { // the wrappers avoid the pipes of splice(2)
			to.Close()
		}
		_ = to.(*net.TCPConn).CloseWrite() // it may be closed already
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				server, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", to))
				if err != nil {
					return
				}
				defer server.Close()
				done := make(chan struct{})
				go func() { copyHalf(server, client); close(done) }()
				copyHalf(client, server)
				<-done
			}()
		}
	}()
}

// The ports of an externalCluster. The public one differs from the external one, so that a client
// that is started in the wrong network fails.
const (
	externalPort      = 8021
	publicPort        = 18021
	firstTransferPort = 9900
)

// externalCluster is a NameNode and five DataNodes, as clients outside their network see them. Its
// directories /replicated, /raid5 and /striped have different kinds of redundancy.
type externalCluster struct {
	cluster         // has the public address
	t               *testing.T
	direct          *processCluster
	inside, outside netns
	uuids           []string // of the DataNodes
	corruptFiles    int      // how many have been written
}

func startExternalCluster(t *testing.T) *externalCluster {
	c := &externalCluster{t: t}
	c.inside, c.outside = splitNetwork(t)
	c.direct = startProcessCluster(t, 0, append(slices.Clone(fastEncodingSettings),
		"dfs.heartbeat.interval=200ms", "dfs.namenode.redundancy.interval.seconds=200ms",
		"dfs.namenode.avoid.write.stale.datanode=false", // see hideDisconnects
		fmt.Sprint("redoubt.external.address=127.0.0.1:", externalPort), fmt.Sprint("redoubt.external.public.address=localhost:", publicPort))...)
	c.cluster = cluster{uri: fmt.Sprint("hdfs://localhost:", publicPort), http: fmt.Sprint("localhost:", publicPort), dir: c.direct.dir}
	c.direct.datanodes = make([]*exec.Cmd, 5)
	for i := range c.direct.datanodes {
		c.startDataNode(i)
		version, err := os.ReadFile(filepath.Join(c.dataDir(i), "current", "VERSION"))
		require.NoError(t, err)
		c.uuids = append(c.uuids, string(regexp.MustCompile(`datanodeUuid=(\S+)`).FindSubmatch(version)[1]))
	}
	c.outside.forwardPort(t, publicPort, externalPort)
	defer c.outside.enter(t)()
	for i := range c.uuids {
		_, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", firstTransferPort+i))
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
	}
	require.Regexp(t, fmt.Sprintf(`^LISTEN .*:%d .*\n$`, publicPort), runToSuccess(t, exec.Command("ss", "-Htln")), "the only port outside")
	c.runFs(t, "", "dfs", "-mkdir", "/replicated", "/raid5", "/striped")
	c.setStoragePolicy(t, "/raid5", "RAID5-3")
	c.runFs(t, "", "ec", "-enablePolicy", "-policy", "RS-3-2-1024k")
	c.runFs(t, "", "ec", "-setPolicy", "-path", "/striped", "-policy", "RS-3-2-1024k")
	return c
}

// runOutside runs a subtest in the outside network.
func (c *externalCluster) runOutside(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		defer c.outside.enter(t)()
		test(t)
	})
}

// runFs runs a command of Redoubt's shell, which must succeed, and returns its output.
func (c cluster) runFs(t *testing.T, stdin, tool string, args ...string) string {
	t.Helper()
	r := c.runRedoubtTool(t, currentUser(t), stdin, tool, args...)
	require.Zero(t, r.code, "%s %q: %s", tool, args, r.err)
	return r.out
}

func (c *externalCluster) dataDir(i int) string { return filepath.Join(c.dir, fmt.Sprint("data", i)) }

func (c *externalCluster) startDataNode(i int) {
	defer c.inside.enter(c.t)()
	p := *c.direct
	p.settings = append(slices.Clone(p.settings), "-D", fmt.Sprint("dfs.datanode.address=127.0.0.1:", firstTransferPort+i))
	nameNode := strings.TrimPrefix(p.uri, "hdfs://")
	if i == 0 {
		nameNode = hideDisconnects(c.t, nameNode)
	}
	p.datanodes[i], _ = p.startServer(c.t, `msg=registered`, "datanode", "--name-node", nameNode, "--data-dir", c.dataDir(i))
}

// hideDisconnects returns the address of a proxy that never closes its connections to the NameNode,
// which therefore keeps placing blocks on a DataNode that was killed.
func hideDisconnects(t *testing.T, nameNode string) string {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				server, err := net.Dial("tcp", nameNode)
				if err != nil {
					return
				}
				defer server.Close()
				// The copies fail when the DataNode is killed.
				go func() { _, _ = io.Copy(struct{ io.Writer }{server}, struct{ io.Reader }{client}) }()
				_, _ = io.Copy(struct{ io.Writer }{client}, struct{ io.Reader }{server})
				_, _ = io.Copy(io.Discard, server)
			}()
		}
	}()
	return l.Addr().String()
}

// killDataNode kills DataNode i with SIGKILL, and restarts it when the test ends.
func (c *externalCluster) killDataNode(t *testing.T, i int) {
	c.direct.killDataNode(t, i)
	_, err := c.direct.datanodes[i].Process.Wait()
	require.NoError(t, err)
	t.Cleanup(func() { c.startDataNode(i) })
}

// findRelayedDataNodes returns the DataNodes to which the NameNode has data transfer connections, and
// those among them whose data is waiting for a reader.
func (c *externalCluster) findRelayedDataNodes(t *testing.T) (connected, sending []int) {
	defer c.inside.enter(t)()
	pattern := regexp.MustCompile(fmt.Sprintf(`(?m)^(\d+) +\d+ +\S+ +\S+:(\d+) .*pid=%d,`, c.direct.namenode.Process.Pid))
	for _, m := range pattern.FindAllStringSubmatch(runToSuccess(t, exec.Command("ss", "-Htnp", "state", "established")), -1) {
		port, _ := strconv.Atoi(m[2]) // the pattern has matched digits
		if i := port - firstTransferPort; i >= 0 && i < len(c.uuids) {
			connected = append(connected, i)
			if m[1] != "0" {
				sending = append(sending, i)
			}
		}
	}
	return connected, sending
}

// killSender kills a DataNode in the middle of a read.
func (c *externalCluster) killSender(t *testing.T) {
	var sending []int
	waitForCondition(t, "a paused read", time.Minute, func() bool {
		_, sending = c.findRelayedDataNodes(t)
		return len(sending) > 0
	})
	c.killDataNode(t, sending[0])
}

// killFirstMember kills the first DataNode of the only pipeline.
func (c *externalCluster) killFirstMember(t *testing.T) {
	var connected []int
	waitForCondition(t, "one relayed connection", time.Minute, func() bool {
		connected, _ = c.findRelayedDataNodes(t)
		return len(connected) == 1
	})
	c.killDataNode(t, connected[0])
}

// findReplicas returns the block files of the given size.
func (c *externalCluster) findReplicas(size int) (files []string) {
	_ = filepath.WalkDir(c.dir, func(name string, d fs.DirEntry, _ error) error { // files may vanish meanwhile
		if info, err := os.Stat(name); err == nil && info.Size() == int64(size) && strings.HasPrefix(d.Name(), "blk_") {
			files = append(files, name)
		}
		return nil
	})
	return files
}

// javaClient is Hadoop's client in a JVM of its own; see RemoteClient.java.
type javaClient struct {
	netns   netns
	logFile string
	logRead int // the number of bytes that takeLog has returned
}

const javaClientPort = "7000"

// startJavaClient starts a client in the network. confDir may be empty.
func startJavaClient(t *testing.T, n netns, uri, confDir string) *javaClient {
	defer n.enter(t)()
	j := &javaClient{netns: n, logFile: filepath.Join(t.TempDir(), "log")}
	cmd := exec.Command("sh", "-c", `exec ./hadoop java java/RemoteClient.java "$0" "$1" 3 2> "$2"`, uri, javaClientPort, j.logFile)
	cmd.Env = append(os.Environ(), "JAVA_OPTS="+smallJVM, "HADOOP_CONF_DIR="+confDir)
	startProcess(t, cmd)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(keepLastNBytes(j.takeLog(t), 4000))
		}
	})
	waitForCondition(t, "Hadoop's client", migrationTimeout, func() bool { return dialAndClose("127.0.0.1:"+javaClientPort) == nil })
	return j
}

// call runs an operation, which must succeed, and returns its result.
func (j *javaClient) call(t *testing.T, operation, path string, data []byte) []byte {
	t.Helper()
	defer j.netns.enter(t)()
	conn, err := net.Dial("tcp", "127.0.0.1:"+javaClientPort)
	require.NoError(t, err)
	defer conn.Close()
	client := http.Client{Timeout: migrationTimeout, Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}}
	resp, err := client.Post("http://java/"+operation+path, "", bytes.NewReader(data))
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s\n%s", operation, path, body, keepLastNBytes(j.takeLog(t), 6000))
	}
	return body
}

// takeLog returns what the client has logged since the last call, without stack traces.
func (j *javaClient) takeLog(t *testing.T) string {
	text, err := os.ReadFile(j.logFile)
	require.NoError(t, err)
	text, j.logRead = text[j.logRead:], len(text)
	return regexp.MustCompile(`(?m)^\tat .*\n`).ReplaceAllString(string(text), "")
}
