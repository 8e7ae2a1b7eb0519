package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// TestImageCanReplaceHadoopDockerImages checks that Redoubt's image can replace Hadoop's in typical
// public compose files. It needs no container engine: it emulates containers with Linux namespaces,
// and uses the host's /usr for the image's Debian packages.
func TestImageCanReplaceHadoopDockerImages(t *testing.T) {
	const probe = `ip link set lo up && mount -t overlay overlay -o "lowerdir=$0:/usr" "$0"
		test -L /bin && command -v dumb-init nc sudo curl`
	out, err := exec.Command("unshare", "--net", "--mount", "--uts", "--pid", "--fork",
		"bash", "-ec", probe, t.TempDir()).CombinedOutput()
	if err != nil || strings.Count(string(out), "\n") < 4 {
		t.Skipf("needs namespaces, overlayfs, dumb-init, nc, sudo and curl: %v %s", err, out)
	}
	image := t.TempDir()
	mustRun(t, "bash", "-ec", minimalDebianRootScript, image)
	mustRun(t, deployDir+"/hadoop/setup-rootfs", image)
	mustRun(t, "cp", filepath.Join(binDir(t), "fs"), image+"/usr/bin")
	mustRun(t, "mv", image+"/usr", image+"-usr") // move the image's /usr aside, so that all containers can share it
	for i, file := range listComposeFiles(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			newComposeCluster(t, image, file, i).testClusterLifecycle(t)
		})
	}
}

// minimalDebianRootScript is a script that creates a minimal Debian root, without /usr, in
// directory $0.
const minimalDebianRootScript = `cd "$0"; chmod 755 .; mkdir etc proc dev root; mkdir -m 1777 tmp
for dir in bin sbin lib lib64; do ln -s usr/$dir $dir; done
cp -a /etc/{alternatives,pam.d,security,ld.so.cache,login.defs,profile,sudoers} etc
echo root:x:0:0::/root:/bin/bash > etc/passwd; echo 'root:*:::::::' > etc/shadow; echo root:x:0: > etc/group`

// dockerStage holds the ENV, ENTRYPOINT, CMD, USER and WORKDIR of one Dockerfile stage.
type dockerStage struct {
	env, entrypoint, cmd []string
	user, workdir        string
}

// readDockerfileStages returns the stages of the Dockerfile by image name.
func readDockerfileStages(t *testing.T) map[string]*dockerStage {
	text, err := os.ReadFile(deployDir + "/hadoop/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	stages := map[string]*dockerStage{}
	var s *dockerStage
	for line := range strings.Lines(string(text)) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch instruction {
		case "FROM":
			parent, name, _ := strings.Cut(rest, " AS ")
			s = new(*cmp.Or(stages["redoubt:"+parent], &dockerStage{user: "root"}))
			stages["redoubt:"+name] = s
		case "ENV":
			s.env = slices.Concat(s.env, strings.Fields(rest))
		case "USER":
			s.user = rest
		case "WORKDIR":
			s.workdir = rest
		case "ENTRYPOINT":
			s.entrypoint = nil
			err = json.Unmarshal([]byte(rest), &s.entrypoint)
		case "CMD":
			s.cmd = nil
			err = json.Unmarshal([]byte(rest), &s.cmd)
		}
		if err != nil {
			t.Fatal(line, err)
		}
	}
	return stages
}

// TestImageHasToolsForStartupScripts checks that the Docker image installs the commands that
// third-party Hadoop startup scripts and health checks call.
func TestImageHasToolsForStartupScripts(t *testing.T) {
	list, err := os.ReadFile(deployDir + "/hadoop/packages")
	if err != nil {
		t.Fatal(err)
	}
	for command, pkg := range map[string]string{
		"nc -z": "netcat-openbsd", "sudo": "sudo", "kinit": "krb5-user", "curl": "curl", "wget": "wget",
		"curl https:": "ca-certificates", "ps": "procps", "netstat": "net-tools", "ip": "iproute2",
		"jq": "jq", "dumb-init": "dumb-init",
	} {
		if !slices.Contains(strings.Fields(string(list)), pkg) {
			t.Errorf("%s needs the package %s", command, pkg)
		}
	}
}

func listComposeFiles(t *testing.T) []string {
	list, err := filepath.Glob("testdata/compose/*.yaml")
	if err != nil || len(list) < 4 {
		t.Fatal(err, list)
	}
	return append(list, deployDir+"/compose.yaml")
}

// Shell commands to run in the containers. Each retries until the cluster is up.
const (
	firstPutCmd = "until hdfs dfsadmin -safemode wait > /dev/null 2>&1 && echo hello | hdfs dfs -put - /file 2> /dev/null; do hdfs dfs -rm -f -skipTrash /file > /dev/null 2>&1 || true; sleep 0.1; done"
	readFileCmd = "until hdfs dfs -cat /file; do sleep 0.1; done 2> /dev/null"
	makeDirCmd  = "until hdfs dfsadmin -safemode wait; do sleep 0.1; done && hdfs dfs -mkdir /%d"
)

func mustRun(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// composeCluster emulates the containers of one compose file.
type composeCluster struct {
	name     string // name of the container network
	image    string
	dir      string
	project  *types.Project
	services []string
	stages   map[string]*dockerStage
	nodes    map[string]*container
}

// container is one emulated container of a composeCluster.
type container struct {
	netns, root, ip string
	cmd             *exec.Cmd
	log             *os.File
}

func newComposeCluster(t *testing.T, image, composeFile string, clusterIndex int) *composeCluster {
	project, err := loader.LoadWithContext(context.Background(), types.ConfigDetails{
		WorkingDir: filepath.Dir(composeFile), ConfigFiles: []types.ConfigFile{{Filename: composeFile}},
	}, func(o *loader.Options) { o.SetProjectName("test", true) })
	if err != nil {
		t.Fatal(err)
	}
	c := &composeCluster{
		name:    fmt.Sprintf("rd%d-%d", os.Getpid()%10000, clusterIndex),
		image:   image,
		dir:     t.TempDir(),
		project: project,
		nodes:   map[string]*container{},
	}
	c.stages = readDockerfileStages(t)
	c.services = slices.Sorted(maps.Keys(project.Services))
	mustRun(t, "ip", "netns", "add", c.name)
	t.Cleanup(func() { mustRun(t, "ip", "netns", "delete", c.name) })
	for _, line := range []string{"link set lo up", "link add bridge type bridge", "addr add 172.30.0.1/24 dev bridge", "link set bridge up"} {
		mustRun(t, "ip", append([]string{"-n", c.name}, strings.Fields(line)...)...)
	}
	for n, service := range c.services {
		node := &container{netns: fmt.Sprintf("%s-%d", c.name, n), ip: fmt.Sprintf("172.30.0.%d", n+2)}
		c.nodes[service] = node
		if project.Services[service].NetworkMode == "host" {
			node.netns = c.name
			node.ip = "172.30.0.1"
			continue
		}
		mustRun(t, "ip", "netns", "add", node.netns)
		t.Cleanup(func() { mustRun(t, "ip", "netns", "delete", node.netns) })
		port := fmt.Sprintf("port%d", n)
		mustRun(t, "ip", "-n", c.name, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", node.netns)
		mustRun(t, "ip", "-n", c.name, "link", "set", port, "master", "bridge", "up")
		for _, line := range []string{"link set lo up", "addr add " + node.ip + "/24 dev eth0", "link set eth0 up"} {
			mustRun(t, "ip", append([]string{"-n", node.netns}, strings.Fields(line)...)...)
		}
	}
	t.Cleanup(func() { c.stop(t) })
	return c
}

// createContainers creates fresh containers and keeps existing volumes.
func (c *composeCluster) createContainers(t *testing.T) {
	hosts := "127.0.0.1 localhost\n"
	for name, node := range c.nodes {
		hosts += node.ip + " " + name + " " + c.hostname(name) + "\n"
	}
	for name, node := range c.nodes {
		node.root = filepath.Join(t.TempDir(), "root")
		mustRun(t, "cp", "-a", c.image, node.root)
		if err := os.WriteFile(node.root+"/etc/hosts", []byte(hosts), 0o644); err != nil {
			t.Fatal(err, name)
		}
	}
}

func (c *composeCluster) hostname(service string) string {
	if h := c.project.Services[service].Hostname; h != "" {
		return h
	}
	if c.project.Services[service].NetworkMode == "host" {
		return "host"
	}
	return fmt.Sprint("id", slices.Index(c.services, service)) // mimic the host name that a container engine generates
}

// commandPrefixForService returns the command prefix that applies a compose service's user, working
// directory and environment.
func (c *composeCluster) commandPrefixForService(service string) []string {
	s := c.project.Services[service]
	image := c.stages[s.Image]
	user := cmp.Or(s.User, image.user)
	prefix := []string{"/usr/bin/setpriv", "--reuid", user, "--regid", user, "--init-groups",
		"/usr/bin/env", "-i", "-C", image.workdir, "HOSTNAME=" + c.hostname(service)}
	prefix = append(prefix, image.env...)
	for name, value := range s.Environment {
		if value != nil {
			prefix = append(prefix, name+"="+*value)
		}
	}
	return prefix
}

// containerInitScript sets up an emulated container and runs a command in it. Its arguments are
// ROOT IMAGE_USR HOSTNAME [SOURCE TARGET MODE]... -- COMMAND, where each triple is a bind mount. A
// new volume starts as a copy of its target directory in the image.
const containerInitScript = `mkdir -p "$0/usr"; mount -t overlay overlay -o "lowerdir=$1:/usr" "$0/usr"
hostname "$2"; mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; shift 2
while [ "$1" != -- ]; do
  if [ -f "$1" ]; then mkdir -p "$(dirname "$0$2")"; touch "$0$2"; else mkdir -p "$0$2"; fi
  [ -e "$1" ] || cp -a "$0$2" "$1"
  mount --bind "$1" "$0$2"; [ "$3" = rw ] || mount -o remount,bind,ro "$0$2"; shift 3
done
shift
exec chroot "$0" "$@"`

// entrypointCommand returns the command line of the first process in the service's container.
func (c *composeCluster) entrypointCommand(service string) []string {
	s := c.project.Services[service]
	image := c.stages[s.Image]
	switch {
	case s.Entrypoint != nil:
		return slices.Concat(s.Entrypoint, s.Command)
	case s.Command != nil:
		return slices.Concat(image.entrypoint, []string(s.Command))
	}
	return slices.Concat(image.entrypoint, image.cmd)
}

func (c *composeCluster) start(t *testing.T) {
	for _, service := range c.services {
		s, node := c.project.Services[service], c.nodes[service]
		args := []string{"netns", "exec", node.netns, "unshare", "--mount", "--uts", "--pid", "--fork",
			"--kill-child", "bash", "-euc", containerInitScript, node.root, c.image + "-usr", c.hostname(service)}
		for _, v := range s.Volumes {
			source, mode := v.Source, "rw"
			if v.Type == types.VolumeTypeVolume {
				source = filepath.Join(c.dir, v.Source)
			}
			if v.ReadOnly {
				mode = "ro"
			}
			args = append(args, source, v.Target, mode)
		}
		args = slices.Concat(args, []string{"--"}, c.commandPrefixForService(service), c.entrypointCommand(service))
		node.cmd = exec.Command("ip", args...)
		var err error
		if node.log, err = os.Create(filepath.Join(c.dir, service+".log")); err != nil {
			t.Fatal(err)
		}
		node.cmd.Stdout, node.cmd.Stderr = node.log, node.log
		if err := node.cmd.Start(); err != nil {
			t.Fatal(err)
		}
	}
}

// stop sends SIGTERM to the first process of each container, and SIGKILL after the grace period.
func (c *composeCluster) stop(t *testing.T) {
	for service, node := range c.nodes {
		if node.cmd == nil {
			continue
		}
		parent := strconv.Itoa(node.cmd.Process.Pid)
		signal := func(name string) { _ = exec.Command("pkill", name, "-P", parent).Run() } // ignore the error: the process might have exited already
		grace := cmp.Or(c.project.Services[service].StopGracePeriod, new(types.Duration(10*time.Second)))
		signal("-TERM")
		timer := time.AfterFunc(time.Duration(*grace), func() { signal("-KILL") })
		_ = node.cmd.Wait() // the exit status does not matter
		timer.Stop()
		node.cmd = nil
		node.log.Close()
	}
}

// execShell runs a shell command in a service's container.
func (c *composeCluster) execShell(t *testing.T, service, line string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const enter = `until first=$(pgrep -P "$0") && root=$(readlink "/proc/$first/root") && [ "$root" != / ]; do sleep 0.02; done
exec nsenter --target "$first" --mount --uts --pid --net --root --wd "$@"`
	args := []string{"-uc", enter, strconv.Itoa(c.nodes[service].cmd.Process.Pid)}
	args = slices.Concat(args, c.commandPrefixForService(service), []string{"/bin/bash", "-c", line})
	cmd := exec.CommandContext(ctx, "bash", args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %s: %v\n%s\n%s", service, line, err, out, c.collectLogs())
	}
	return string(out)
}

func (c *composeCluster) collectLogs() (all string) {
	for _, service := range c.services {
		text, _ := os.ReadFile(filepath.Join(c.dir, service+".log")) // the logs are for diagnostics only, so errors are ignored
		all += "== " + service + "\n" + string(text)
	}
	return all
}

// testClusterLifecycle creates the cluster, uses it from a container and from another host,
// restarts it, and re-creates its containers on the same volumes.
func (c *composeCluster) testClusterLifecycle(t *testing.T) {
	name := "namenode"
	c.createContainers(t)
	begun := time.Now()
	c.start(t)
	c.execShell(t, name, firstPutCmd)
	t.Logf("the first file was written after %v", time.Since(begun).Round(time.Millisecond))
	checkStartupLog(t, c.project, c.collectLogs())
	for i, step := range []string{"used", "restarted", "made anew"} {
		if got := c.execShell(t, "datanode", readFileCmd); !strings.HasSuffix(got, "hello\n") {
			t.Fatalf("%s: %s", step, got)
		}
		c.execShell(t, name, fmt.Sprintf(makeDirCmd, i))
		first, _, _ := strings.Cut(c.execShell(t, name, "hdfs getconf -nnRpcAddresses"), "\n")
		_, port, _ := strings.Cut(first, ":")
		if out, got := c.readFileFromOtherHost(t, port); !got {
			t.Fatalf("%s, from outside: %s\n%s", step, out, c.collectLogs())
		}
		for deadline := time.Now().Add(time.Minute); !strings.Contains(c.collectLogs(), "NameNode RPC up at"); {
			if time.Now().After(deadline) {
				t.Fatalf("%s: %s", step, c.collectLogs())
			}
			c.execShell(t, name, "sleep 0.1") // poll, because the expected log line can be delayed
		}
		if step == "made anew" {
			break
		}
		c.stop(t)
		if step == "restarted" {
			c.createContainers(t)
		}
		c.start(t)
	}
	for service, s := range c.project.Services {
		c.execShell(t, service, "hdfs health")
		if s.HealthCheck != nil {
			c.execShell(t, service, strings.Join(s.HealthCheck.Test[1:], " "))
		}
	}
	if c.project.Services[name].Environment[externalAddressEnv] != nil {
		c.useExternalPort(t)
	}
}

// externalAddressEnv is the variable with which deploy/compose.yaml opens the external port 8021.
const externalAddressEnv = "HDFS_CONF_redoubt_external_address"

// useExternalPort removes the host's routes to the DataNodes, and writes and reads a file from there.
func (c *composeCluster) useExternalPort(t *testing.T) {
	for service, node := range c.nodes {
		if service != "namenode" {
			mustRun(t, "ip", "-n", c.name, "route", "add", "unreachable", node.ip)
		}
	}
	addr := c.nodes["namenode"].ip + ":8021"
	c.execShell(t, "namenode", "hdfs dfsadmin -setPublicAddress "+addr)
	if got := mustRun(t, "ip", "netns", "exec", c.name, "sh", "-ec", putAndCatScript, filepath.Join(binDir(t), "fs"), addr); got != "outside\n" {
		t.Errorf("through the external port: %s", got)
	}
}

// putAndCatScript writes and reads a file with the program $0, through the NameNode at address $1.
const putAndCatScript = `export HADOOP_USER_NAME=root; echo outside | "$0" -put - "hdfs://$1/outside"; "$0" -cat "hdfs://$1/outside"`

// checkStartupLog checks the log of a cluster's first start. The log must contain the text in the
// compose file's x-log field, and no configuration warning unless its x-warns field is set.
func checkStartupLog(t *testing.T, project *types.Project, log string) {
	want, _ := project.Extensions["x-log"].(string)
	if !strings.Contains(log, want) {
		t.Errorf("the log lacks %q:\n%s", want, log)
	}
	warning := regexp.MustCompile(`(?mi)^warning.*|.*level=WARN.*(setting|director|belongs to).*`)
	found := warning.FindAllString(log, -1)
	if len(found) > 0 && project.Extensions["x-warns"] == nil {
		t.Errorf("warnings:\n%s", strings.Join(found, "\n"))
	}
}

// readFileFromOtherHost reads the test file from another host on the network, by container IP
// address, trying each NameNode until it finds the active one.
func (c *composeCluster) readFileFromOtherHost(t *testing.T, port string) (output string, ok bool) {
	for _, service := range c.services {
		if strings.HasPrefix(service, "namenode") {
			cmd := exec.Command("ip", "netns", "exec", c.name, filepath.Join(binDir(t), "fs"), "-cat", "hdfs://"+c.nodes[service].ip+":"+port+"/file")
			out, err := cmd.CombinedOutput()
			if err == nil && string(out) == "hello\n" {
				return "", true
			}
			output += string(out)
		}
	}
	return output, false
}
