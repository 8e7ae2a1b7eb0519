package interop

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"github.com/stretchr/testify/require"
)

var failoverCount = flag.Int("leaders.falls", 1, "how often the leading NameNode is killed, handed over and stopped, under foreign clients")

// loadGenerator is a client program that runs a workload until its input closes. It fails if any
// call failed or returned a wrong result.
type loadGenerator struct {
	name string
	in   io.WriteCloser
	out  *bufio.Reader
	err  *bytes.Buffer
	cmd  *exec.Cmd
}

// startLoadGenerator starts a workload and waits until it is running.
func startLoadGenerator(t testing.TB, confDir, name string, args ...string) *loadGenerator {
	a := &loadGenerator{name: name, cmd: exec.Command(args[0], args[1:]...), err: &bytes.Buffer{}}
	a.cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+confDir, "JAVA_OPTS=-Xmx256m")
	a.cmd.Stderr = a.err
	var err error
	a.in, err = a.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := a.cmd.StdoutPipe()
	require.NoError(t, err)
	a.out = bufio.NewReader(out)
	require.NoError(t, a.cmd.Start())
	t.Cleanup(func() { _ = a.cmd.Process.Kill() })
	require.Equal(t, "ready", a.readLine(t))
	return a
}

func (p *loadGenerator) readLine(t testing.TB) string {
	line, err := p.out.ReadString('\n')
	require.NoError(t, err, "%s: %s", p.name, keepLastNBytes(p.err.String(), 4000))
	return strings.TrimSpace(line)
}

// sendControlCommand sends a line to the load generator process, and scans its reply into results.
func (p *loadGenerator) sendControlCommand(t testing.TB, request string, results ...any) {
	_, err := io.WriteString(p.in, request+"\n")
	require.NoError(t, err)
	_, err = fmt.Sscan(p.readLine(t), results...)
	require.NoError(t, err)
}

// waitForProgress waits until the workload has completed the given number of further operations.
func (p *loadGenerator) waitForProgress(t testing.TB, opCount int) {
	var before, now int
	p.sendControlCommand(t, "done", &before)
	waitForCondition(t, "progress of "+p.name, 3*time.Minute, func() bool {
		p.sendControlCommand(t, "done", &now)
		return now >= before+opCount
	})
}

// stopAndVerify stops the load generator, which then verifies all its acknowledged operations.
func (p *loadGenerator) stopAndVerify(t testing.TB) {
	require.NoError(t, p.in.Close())
	rest, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.NoError(t, p.cmd.Wait(), "%s: %s%s", p.name, rest, keepLastNBytes(p.err.String(), 4000))
	t.Logf("%s: %s", p.name, bytes.TrimSpace(rest))
}

// TestClientsSurviveNameNodeFailoverUnderLoad runs unmodified clients while the active NameNode is
// killed, transfers leadership or is suspended. The clients may stall, but must not fail.
func TestClientsSurviveNameNodeFailoverUnderLoad(t *testing.T) {
	skipWithoutHadoop(t)
	n := startHACluster(t, 3, 3)
	hadoop := func(name, threads string, settings ...string) *loadGenerator {
		return startLoadGenerator(t, n.conf, name, append([]string{"./hadoop", "java", "java/Load.java", n.uri + "/" + name, threads}, settings...)...)
	}
	configured := hadoop("ConfiguredFailoverProxyProvider", "8")
	hedging := hadoop("RequestHedgingProxyProvider", "2", "dfs.client.failover.proxy.provider.ns1="+proxyProviderPackage+"RequestHedgingProxyProvider")
	all := []*loadGenerator{configured, hedging}
	if py, err := pythonInterpreter(); err != nil {
		t.Logf("hdfs-native can't be had here: %v", err)
	} else {
		// A killed leader can break off two calls. The client can also repeat one call at each of
		// the round's other two failovers.
		all = append(all, startLoadGenerator(t, n.conf, "hdfs-native", py, "testdata/load.py", n.uri, strconv.Itoa(4**failoverCount)))
	}
	walker := n.startGoClientLoad(t)
	for range *failoverCount {
		leader := n.waitForLeader(t)
		n.killNameNode(t, leader)
		configured.waitForProgress(t, 200)
		n.startNameNode(t, leader)

		leader = n.waitForLeader(t)
		handOver := exec.Command("./hadoop", "haadmin", "-failover", fmt.Sprint("nn", leader+1), fmt.Sprint("nn", (leader+1)%3+1))
		handOver.Env = append(os.Environ(), "HADOOP_CONF_DIR="+n.conf)
		out, err := handOver.CombinedOutput()
		require.NoError(t, err, "%s", out)
		configured.waitForProgress(t, 200)

		leader = n.waitForLeader(t)
		n.signalNameNode(t, leader, syscall.SIGSTOP)
		hedging.waitForProgress(t, 50)
		n.signalNameNode(t, leader, syscall.SIGCONT)
		configured.waitForProgress(t, 200)
	}
	for _, a := range all {
		a.stopAndVerify(t)
	}
	walker(*failoverCount)
}

// TestContractSuitesPassDuringFailovers runs Hadoop's file system contract suites against three
// NameNodes during repeated failovers.
func TestContractSuitesPassDuringFailovers(t *testing.T) {
	classes := buildContractTestClassPath(t)
	n := startHACluster(t, 3, 3, "dfs.namenode.fs-limits.min-block-size=0")
	over, ended := make(chan struct{}), make(chan int)
	go func() {
		for changes := 0; ; changes++ {
			select {
			case <-over:
				ended <- changes
				return
			case <-time.After(2 * time.Second):
			}
			if i := findActiveNameNode(n.webAddrs); i >= 0 {
				_ = n.newCommand(t, "fs", "haadmin", "-transitionToStandby", fmt.Sprint("nn", i+1)).Run() // ignore the error: another NameNode could be active by now
			}
		}
	}()
	defer func() {
		close(over)
		t.Logf("the lead was given up %d times meanwhile", <-ended)
	}()
	n.runContractSuites(t, n.conf+":"+classes, "Append", "Rename")
}

// startGoClientLoad has colinmarc/hdfs create and remove directories until the returned function is
// called. Two kinds of error are tolerated, because that client does not hide them: up to two
// connection errors per killed leader, and "no available namenodes" while it avoids recently failed
// NameNodes. Any other error or wrong result fails the test.
func (c *haCluster) startGoClientLoad(t *testing.T) (end func(killed int)) {
	client, err := hdfs.NewClient(hdfs.ClientOptions{Addresses: c.rpcAddrs, User: currentUser(t)})
	require.NoError(t, err)
	over, ended := make(chan struct{}), make(chan struct{})
	var broken, wrong []error
	done := 0
	go func() {
		defer close(ended)
		for ; ; done++ {
			select {
			case <-over:
				return
			default:
			}
			path := fmt.Sprint("/walk", done)
			for _, step := range []struct {
				do   func() error
				want error
			}{
				{func() error { return client.MkdirAll(path, 0o755) }, nil},
				{func() error {
					_, err := client.Stat(path)
					return err
				}, nil},
				{func() error { return client.RemoveAll(path) }, nil},
				{func() error {
					_, err := client.Stat(path)
					return err
				}, os.ErrNotExist},
			} {
				err := step.do()
				for given := time.Now(); isConnectionError(err) || isNoAvailableNameNodesError(err) && time.Since(given) < 10*time.Second; err = step.do() {
					if isNoAvailableNameNodesError(err) {
						<-time.After(50 * time.Millisecond)
					} else {
						broken = append(broken, err)
					}
				}
				if !errors.Is(err, step.want) {
					wrong = append(wrong, fmt.Errorf("%s: %w", path, err))
				}
			}
		}
	}()
	return func(killed int) {
		close(over)
		<-ended
		require.NoError(t, client.Close())
		require.Empty(t, wrong)
		require.LessOrEqual(t, len(broken), 2*killed, "%v", broken)
		t.Logf("colinmarc/hdfs: %d directories made and removed, %d calls broken off", done, len(broken))
	}
}

// isNoAvailableNameNodesError reports whether err is the Go client's "no available namenodes"
// error.
func isNoAvailableNameNodesError(err error) bool {
	return err != nil && strings.Contains(err.Error(), "no available namenodes")
}

func isConnectionError(err error) bool {
	var op *net.OpError
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &op)
}
