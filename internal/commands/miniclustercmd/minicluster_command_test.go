package miniclustercmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/node"
	_ "redoubt/internal/test/hermetic"
)

// helperProcessEnv is the environment variable that makes the test binary act as "fs minicluster".
const helperProcessEnv = "REDOUBT_TEST_ACT"

func TestMain(m *testing.M) {
	if os.Getenv(helperProcessEnv) != "" {
		os.Exit(Run(context.Background(), cli.NewProcessEnv(), []string{"--temp", "--json", "--exit-with-parent", "--datanodes", "1", "--verbose"}))
	}
	os.Exit(m.Run())
}

func runMinicluster(t *testing.T, args ...string) (code int, out, errOut string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("the commands are for a Unix shell")
	}
	var o, e bytes.Buffer
	code = Run(t.Context(), &cli.Env{Stdin: strings.NewReader(""), Stdout: &o, Stderr: &e}, append([]string{"--temp", "--datanodes", "1"}, args...))
	return code, o.String(), e.String()
}

// "fs minicluster" runs a user's command against the cluster and leaves standard output to it. The
// file that signals readiness exists while the command runs. All files are removed afterwards.
func TestChildCommandRunsAgainstCluster(t *testing.T) {
	ready, conf := filepath.Join(t.TempDir(), "ready"), filepath.Join(t.TempDir(), "conf")
	code, out, errOut := runMinicluster(
		t,
		"--ready-file",
		ready,
		"--write-conf",
		conf,
		"--",
		"sh",
		"-c",
		`cat "$0"; echo $REDOUBT_URI; cat $HADOOP_CONF_DIR/core-site.xml; exit 7`,
		ready,
	)
	require.Equal(t, 7, code, errOut)
	lines := strings.SplitN(out, "\n", 3)
	var d clusterInfo
	require.NoError(t, json.Unmarshal([]byte(lines[0]), &d))
	require.Equal(t, d.URI, lines[1])
	require.Contains(t, lines[2], "<value>"+d.URI+"</value>")
	require.Equal(t, conf, d.Conf)
	require.Len(t, d.DataNodes, 1)
	require.NoFileExists(t, ready)
	require.NoDirExists(t, d.Dir)

	code, out, errOut = runMinicluster(t, "--", "sh", "-c", "command -v miniclustercmd.test")
	require.Zero(t, code, "the command doesn't find this program on its PATH: %s%s", out, errOut)

	code, out, errOut = runMinicluster(t, "--", "miniclustercmd.test", "-test.list", "^TestChildCommandRunsAgainstCluster$")
	require.Zero(t, code, errOut)
	require.Contains(t, out, "TestChildCommandRunsAgainstCluster")

	code, _, errOut = runMinicluster(t, "--", "sh", "-c", "kill -9 $$")
	require.Equal(t, 128+9, code, errOut)
}

// A Kerberos minicluster's startup message shows how to switch users without tools such as kinit.
func TestSecureBannerNeedsNoKinit(t *testing.T) {
	banner := readBanner(t, "--secure")
	require.Regexp(t, `KRB5KEYTAB=.*alice\.keytab.* KRB5PRINCIPAL=alice `, banner)
	require.NotContains(t, banner, "kinit")
}

func TestBannerUsesExternalPort(t *testing.T) {
	banner := readBanner(t, "--external-port", "0", "-D", "redoubt.external.public.address=gateway:7000")
	require.Contains(t, banner, "external port: hdfs://gateway:7000\n")
	require.Contains(t, banner, " -fs hdfs://gateway:7000 -put ")
}

// readBanner starts and stops a cluster, and returns what it has printed.
func readBanner(t *testing.T, args ...string) string {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		env := &cli.Env{Stdin: strings.NewReader(""), Stdout: w, Stderr: io.Discard}
		Run(ctx, env, append([]string{"--temp", "--datanodes", "0"}, args...))
	}()
	banner := ""
	for lines := bufio.NewScanner(r); lines.Scan(); {
		banner += lines.Text() + "\n"
		stop()
	}
	return banner
}

func TestAdditionalNameNodesListenOnConfiguredPorts(t *testing.T) {
	var ports []string
	for range 2 {
		addr, err := node.FreeAddr()
		require.NoError(t, err)
		_, port, err := net.SplitHostPort(addr)
		require.NoError(t, err)
		ports = append(ports, port)
	}
	code, out, errOut := runMinicluster(t, "--namenodes", "3",
		"--other-rpc-ports", "0,"+ports[0], "--other-http-ports", ports[1],
		"--", "sh", "-c", "cat $HADOOP_CONF_DIR/hdfs-site.xml")
	require.Zero(t, code, errOut)
	require.Regexp(t, `rpc-address.redoubt.nn3</name>\s*<value>127.0.0.1:`+ports[0]+"<", out)
	require.Regexp(t, `http-address.redoubt.nn2</name>\s*<value>127.0.0.1:`+ports[1]+"<", out)

	code, _, errOut = runMinicluster(t, "--other-rpc-ports", ports[0], "--", "true")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, errOut, "more ports than there are other NameNodes")
}

// The defaults of the flags do not override the nodes that a directory has, but the flags do.
func TestRestartKeepsNodesUnlessFlagsChangeThem(t *testing.T) {
	dir := t.TempDir()
	stored := `{"namenodes": 3, "datanodes": 9, "racks": 2}`
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nodes.json"), []byte(stored), 0o644))
	for flags, want := range map[string][3]int{
		"":                        {3, 9, 2},
		"--other-rpc-ports 1,2":   {3, 9, 2},
		"--namenodes 5":           {5, 9, 2},
		"--datanodes 4 --racks 0": {3, 4, 0},
		"--dir " + dir + "/new":   {1, 4, 0},
	} {
		var o options
		var errOut bytes.Buffer
		_, mustExit := o.parseArgs(&cli.Env{Stderr: &errOut}, append([]string{"--dir", dir}, strings.Fields(flags)...))
		require.False(t, mustExit, &errOut)
		require.Equal(t, want, [3]int{o.cfg.NameNodes, o.cfg.Datanodes, o.cfg.Racks}, flags)
	}
}

// Restarting a minicluster without its earlier --secure flag or without its KMS prints a warning.
func TestWarnsIfSecureDataDirIsReusedInsecurely(t *testing.T) {
	dir := t.TempDir()
	start := func(flags ...string) string {
		var errOut bytes.Buffer
		args := append(append([]string{"--dir", dir, "--rpc-port", "0", "--http-port", "0", "--datanodes", "0"}, flags...), "--", "go", "version")
		require.Zero(t, Run(t.Context(), &cli.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &errOut}, args), &errOut)
		return errOut.String()
	}
	require.NotContains(t, start("--secure", "--kms"), "was used with")
	require.Regexp(t, `was used with --secure .*\n.* was used with --kms `, start("--kms=false"))
}

// A minicluster removes its data when its parent process is killed or its terminal is closed.
func TestCleansUpOnParentExitOrHangup(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs a Unix shell as the parent")
	}
	for name, end := range map[string]func(parent *os.Process, d clusterInfo) error{
		"parent killed": func(parent *os.Process, _ clusterInfo) error { return parent.Kill() },
		"terminal closed": func(_ *os.Process, d clusterInfo) error {
			cluster, err := os.FindProcess(d.PID)
			if err != nil {
				return err
			}
			return cluster.Signal(syscall.SIGHUP)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "terminal closed" && signal.Ignored(syscall.SIGHUP) {
				t.Skip("nohup runs the tests, and a cluster would go on too")
			}
			parent := exec.Command("sh", "-c", `"$0" & wait`, os.Args[0])
			parent.Env = append(os.Environ(), helperProcessEnv+"=1")
			r, w, err := os.Pipe()
			require.NoError(t, err)
			defer r.Close()
			parent.Stdout = w
			log, err := parent.StderrPipe()
			require.NoError(t, err)
			require.NoError(t, parent.Start())
			defer func() {
				_ = parent.Process.Kill() // the parent process may already have exited
				_ = parent.Wait()
			}()
			require.NoError(t, w.Close())
			out := bufio.NewReader(r)
			line, err := out.ReadBytes('\n')
			require.NoError(t, err)
			var d clusterInfo
			require.NoError(t, json.Unmarshal(line, &d))
			require.DirExists(t, d.Dir)
			require.NoError(t, log.Close()) // close the log pipe, as the parent's death would
			require.NoError(t, end(parent.Process, d))
			_, err = out.ReadByte() // EOF means that the cluster's process has exited
			require.Equal(t, io.EOF, err)
			require.NoDirExists(t, d.Dir)
		})
	}
}
