package badinput

import (
	"bytes"
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/node"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/testbin"
)

// commandCase is a table row of testdata/commands.md.
type commandCase struct {
	command, wantOutput, wantExit string
}

func loadCommandCases(t *testing.T) (lines []commandCase) {
	text, err := os.ReadFile("testdata/commands.md")
	require.NoError(t, err)
	for _, m := range regexp.MustCompile("(?m)^\\| `(.+)` \\| (.+) \\| (\\d+) \\|$").FindAllStringSubmatch(string(text), -1) {
		lines = append(lines, commandCase{m[1], m[2], m[3]})
	}
	return lines
}

// shellPrelude defines the shell functions that the commands use to corrupt files.
const shellPrelude = `
flip() { b=$(od -An -tu1 -j$2 -N1 "$1"); printf "\\$(printf %o $((255 - b)))" | dd of="$1" bs=1 seek=$2 conv=notrunc 2>/dev/null; }
cut() { dd of="$1" bs=1 seek=$2 count=0 2>/dev/null </dev/null; }
`

// testEnv is the environment of the tested commands: the built binaries, a running cluster, and
// name directories to copy.
type testEnv struct {
	dir string
	env []string
}

func (e *testEnv) setEnv(name, value string) { e.env = append(e.env, name+"="+value) }

// runShell runs a shell command in the test environment and returns its output and exit code.
func (e *testEnv) runShell(t *testing.T, command string) (out string, code int) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", shellPrelude+command)
	// If a command starts a server instead of failing, kill its whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	cmd.Env = e.env
	cmd.Dir = e.dir
	b, err := cmd.CombinedOutput()
	if err != nil {
		require.IsType(t, &exec.ExitError{}, err, command)
	}
	return string(b), cmd.ProcessState.ExitCode()
}

func (e *testEnv) mustRunShell(t *testing.T, command string) string {
	out, code := e.runShell(t, command)
	require.Zero(t, code, "%s\n%s", command, out)
	return out
}

// startServer starts a server and waits for output that matches readyPattern. The server is killed
// at the end of the test at the latest.
func (e *testEnv) startServer(t *testing.T, readyPattern string, name string, args ...string) (match []string, kill func()) {
	cmd := exec.Command(filepath.Join(e.dir, "bin", name), args...)
	cmd.Env = e.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	r, w, err := os.Pipe()
	require.NoError(t, err)
	cmd.Stdout, cmd.Stderr = w, w
	require.NoError(t, cmd.Start())
	require.NoError(t, w.Close())
	kill = func() {
		_ = cmd.Process.Kill() // the process may have exited already
		_ = cmd.Wait()         // Wait returns an error because the process was killed
		r.Close()
	}
	var seen bytes.Buffer
	buf := make([]byte, 4096)
	for {
		n, err := r.Read(buf)
		seen.Write(buf[:n])
		match = regexp.MustCompile(readyPattern).FindStringSubmatch(seen.String())
		if match != nil {
			break
		}
		require.NoError(t, err, "%s", seen.String())
	}
	go func() {
		for err := error(nil); err == nil; {
			_, err = r.Read(buf) // keep reading the server's output, so that its writes never block
		}
	}()
	return match, kill
}

func newTestEnv(t *testing.T) *testEnv {
	s := &testEnv{dir: t.TempDir()}
	bin := filepath.Join(s.dir, "bin")
	require.NoError(t, os.Mkdir(bin, 0o755))
	testbin.InstallBinaries(t, bin, "fs", "namenode", "datanode")
	for name, value := range map[string]string{
		"PATH": bin + ":" + os.Getenv("PATH"), "HOME": s.dir, "USER": "tester", "HADOOP_USER_NAME": "tester", "LONG": strings.Repeat("x", 256),
		"PORTS": "-D dfs.namenode.rpc-address=127.0.0.1:0 -D dfs.namenode.http-address=127.0.0.1:0",
		"FREE":  "-D dfs.datanode.address=127.0.0.1:0 -D dfs.datanode.ipc.address=127.0.0.1:0 -D dfs.datanode.http.address=127.0.0.1:0",
	} {
		s.setEnv(name, value)
	}
	s.createNameDirsOfKilledNameNode(t)
	s.createVolumeOfOtherCluster(t)
	data := filepath.Join(s.dir, "cluster")
	uri, kill := s.startServer(
		t,
		`ready in .*: (hdfs://127.0.0.1:(\d+)) http://(\S+)`,
		"fs",
		"minicluster",
		"--dir",
		data,
		"--rpc-port",
		"0",
		"--http-port",
		"0",
		"--datanodes",
		"1",
	)
	t.Cleanup(kill)
	s.setEnv("NN", uri[1])
	s.setEnv("BUSY", uri[2])
	s.setEnv("WEB", "dfs.namenode.http-address="+uri[3])
	s.createRAID5Arrays(t, "127.0.0.1:"+uri[2])
	s.startHACluster(t)
	s.setEnv("LIVE", filepath.Join(data, "name"))
	s.setEnv("VOLUME", filepath.Join(data, "data1"))
	s.mustRunShell(t, "fs -fs $NN -put base/n1/current/VERSION /f && fs -fs $NN -mkdir /d && fs -fs $NN -touchz /d/x")
	return s
}

// createNameDirsOfKilledNameNode creates base/n1 and base/n2 as a killed NameNode leaves them: an
// fsimage at transaction 7, a finalized segment up to 11, and a segment in progress.
func (e *testEnv) createNameDirsOfKilledNameNode(t *testing.T) {
	base := filepath.Join(e.dir, "base")
	dirs := "dfs.namenode.name.dir=" + base + "/n1," + base + "/n2"
	e.mustRunShell(t, "namenode format -D "+dirs)
	addr, kill := e.startServer(
		t,
		`msg=serving rpc=(\S+)`,
		"namenode",
		"run",
		"-D",
		dirs,
		"-D",
		"dfs.namenode.rpc-address=127.0.0.1:0",
		"-D",
		"dfs.namenode.http-address=127.0.0.1:0",
		"-D",
		"dfs.namenode.safemode.extension=0",
	)
	defer kill()
	fs := "export HADOOP_CONF_DIR=; nn=hdfs://" + addr[1] + "; "
	e.mustRunShell(
		t,
		fs+"fs -fs $nn -mkdir -p /a/b; fs -fs $nn -touchz /a/1 /a/2; fs dfsadmin -fs $nn -safemode enter; fs dfsadmin -fs $nn -saveNamespace; fs dfsadmin -fs $nn -safemode leave",
	)
	e.mustRunShell(t, fs+"fs -fs $nn -touchz /a/3 /a/4; fs dfsadmin -fs $nn -rollEdits; fs -fs $nn -touchz /a/5 /a/6; fs -fs $nn -mkdir /z")
	e.setEnv("IMAGE", "fsimage_0000000000000000007")
	e.setEnv("SEGMENT", "edits_0000000000000000008-0000000000000000011")
	e.setEnv("OPEN", "edits_inprogress_0000000000000000012")
}

// startHACluster starts a Raft group of three NameNodes and exports the settings that a fourth
// needs to join it.
func (e *testEnv) startHACluster(t *testing.T) {
	data, conf := filepath.Join(e.dir, "group"), filepath.Join(e.dir, "groupconf")
	web, kill := e.startServer(
		t,
		`ready in .* http://(\S+)`,
		"fs",
		"minicluster",
		"--dir",
		data,
		"--namenodes",
		"3",
		"--datanodes",
		"0",
		"--rpc-port",
		"0",
		"--http-port",
		"0",
		"--write-conf",
		conf,
	)
	t.Cleanup(kill)
	text, err := os.ReadFile(filepath.Join(data, "members"))
	require.NoError(t, err)
	join := "-D dfs.nameservices=ns -D dfs.ha.namenodes.ns=nn1,nn2,nn3,nn4,nn5 -D dfs.ha.namenode.id=nn4 -D redoubt.ha.address.ns.nn5=127.0.0.1:1"
	for _, key := range []string{"dfs.namenode.rpc-address", "dfs.namenode.http-address"} {
		join += " -D " + key + ".ns.nn4=127.0.0.1:0"
	}
	fourth, err := node.FreeAddr()
	require.NoError(t, err)
	e.setEnv("RAFT", fourth)
	for i, addr := range append(strings.Fields(string(text)), fourth) {
		join += " -D redoubt.ha.address.ns.nn" + strconv.Itoa(i+1) + "=" + addr
	}
	e.setEnv("FOURTH", join)
	e.setEnv("HA", conf)
	e.setEnv("PAGES", web[1])
}

// createVolumeOfOtherCluster creates a volume that belongs to another cluster.
func (e *testEnv) createVolumeOfOtherCluster(t *testing.T) {
	dir := filepath.Join(e.dir, "foreign")
	name, volume := "dfs.namenode.name.dir="+dir+"/name", dir+"/data"
	e.mustRunShell(t, "namenode format --clusterid CID-foreign -D "+name)
	addr, kill := e.startServer(
		t,
		`msg=serving rpc=(\S+)`,
		"namenode",
		"run",
		"-D",
		name,
		"-D",
		"dfs.namenode.rpc-address=127.0.0.1:0",
		"-D",
		"dfs.namenode.http-address=127.0.0.1:0",
	)
	defer kill()
	_, stop := e.startDataNode(t, `msg=registered`, addr[1], volume)
	stop()
	e.setEnv("FOREIGN", volume)
}

// createRAID5Arrays creates two disk arrays whose DataNodes have stopped, and one that is in use.
func (e *testEnv) createRAID5Arrays(t *testing.T, nameNode string) {
	own, kill := e.startServer(
		t,
		`ready in .*: hdfs://(\S+)`,
		"fs",
		"minicluster",
		"--dir",
		filepath.Join(e.dir, "lonely"),
		"--rpc-port",
		"0",
		"--http-port",
		"-1",
		"--datanodes",
		"0",
	)
	t.Cleanup(kill)
	// A disk array records the paths of its disks, so it cannot be moved after creation.
	for _, name := range []string{"w/a", "w/b"} {
		_, stop := e.startDataNode(t, `msg=registered`, own[1], e.raid5VolumeSpec(name))
		stop()
	}
	e.mustRunShell(t, "mv w/* base")
	node, kill := e.startDataNode(t, `transfer=(\S+)`, nameNode, e.raid5VolumeSpec("array/m"))
	t.Cleanup(kill)
	for _, place := range []string{"1", "2", "3"} {
		e.setEnv("M"+place, filepath.Join(e.dir, "array", "m"+place))
		e.setEnv("A"+place, filepath.Join(e.dir, "w", "a"+place))
		e.setEnv("B"+place, filepath.Join(e.dir, "w", "b"+place))
	}
	e.setEnv("NODE", node[1])
	e.setEnv(
		"RUN",
		"datanode run --name-node "+own[1]+" -D dfs.datanode.address=127.0.0.1:0 -D dfs.datanode.ipc.address=127.0.0.1:0 -D dfs.datanode.http.address=127.0.0.1:0",
	)
}

// raid5VolumeSpec returns the --data-dir value for a RAID-5 array on the directories <name>1,
// <name>2 and <name>3.
func (e *testEnv) raid5VolumeSpec(name string) string {
	name = filepath.Join(e.dir, name)
	return "raid5:" + name + "1," + name + "2," + name + "3"
}

func (e *testEnv) startDataNode(t *testing.T, readyPattern, nameNode, volume string) (match []string, kill func()) {
	return e.startServer(t, readyPattern, "datanode", "run", "--name-node", nameNode, "--data-dir", volume,
		"-D", "dfs.datanode.address=127.0.0.1:0", "-D", "dfs.datanode.ipc.address=127.0.0.1:0", "-D", "dfs.datanode.http.address=127.0.0.1:0")
}

var only = flag.String("only", "", "run only the lines whose command matches this expression")

var (
	// usesWorkDir matches the test commands that need a fresh copy of the work directory, $W.
	usesWorkDir = regexp.MustCompile(`\$\{?(W|ONE|TWO|[AB][123])\b`)
	// waitsForTimeout matches the commands that take seconds. They run only with REDOUBT_LONG=1.
	waitsForTimeout = regexp.MustCompile(`timeout \d|=\$PAGES|--fault two-nodes`)
	// degradesArray matches the commands on whose effect later ones rely. Every sample includes them.
	degradesArray = regexp.MustCompile(`rm -r \$M\d`)
)

// TestInvalidInputMessages runs the commands in testdata/commands.md: every sixth one, or all of
// them with REDOUBT_LONG=1.
func TestInvalidInputMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the programs")
	}
	if runtime.GOOS != "linux" {
		t.Skip("the expected messages are those of Linux")
	}
	lines := loadCommandCases(t)
	require.Greater(t, len(lines), 100, "the tables have another form")
	s := newTestEnv(t)
	vars := regexp.MustCompile(`\$[A-Z]\w*`)
	for i, l := range lines {
		if !regexp.MustCompile(*only).MatchString(l.command) {
			continue
		}
		isSampled := i%6 == 0 && !waitsForTimeout.MatchString(l.command) || degradesArray.MatchString(l.command)
		if !long.Enabled() && *only == "" && !isSampled {
			continue
		}
		w := filepath.Join(s.dir, "w")
		if usesWorkDir.MatchString(l.command) {
			s.mustRunShell(t, "rm -rf w; cp -r base w")
		}
		env := append(s.env[:len(s.env):len(s.env)], "W="+w, "ONE=-D dfs.namenode.name.dir="+w+"/n1", "TWO=-D dfs.namenode.name.dir="+w+"/n1,"+w+"/n2")
		run := &testEnv{dir: s.dir, env: env}
		begun := time.Now()
		out, code := run.runShell(t, l.command)
		if took := time.Since(begun); took > time.Second {
			t.Logf("line %d took %s: %s", i+1, took.Round(time.Millisecond), l.command)
		}
		says := vars.ReplaceAllStringFunc(l.wantOutput, func(v string) string {
			for _, e := range env {
				if value, ok := strings.CutPrefix(e, v[1:]+"="); ok {
					return value
				}
			}
			return v
		})
		assert.Contains(t, out, says, "line %d: %s", i+1, l.command)
		assert.Equal(t, l.wantExit, strconv.Itoa(code), "line %d: %s\n%s", i+1, l.command, out)
		assert.NotContains(t, out, "goroutine ", l.command)
	}
	t.Logf("%d lines", len(lines))
}
