package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// insideNamespacesVar is set in the process that rerunInNamespaces starts.
const insideNamespacesVar = "INTEROP_INSIDE_NAMESPACES"

// rerunInNamespaces runs the test again in new user, network, mount and PID namespaces, whose
// processes all end with it. It returns true in the new process, which must run the test's body.
func rerunInNamespaces(t *testing.T) bool {
	if os.Getenv(insideNamespacesVar) != "" {
		return true
	}
	unshare := []string{"--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	probe := exec.Command("unshare", append(unshare, "sh", "-c", "ip link add br0 type bridge && "+
		"ip link add v0 type veth peer name v1 && mount --bind /tmp /srv && nsenter --version")...)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("needs user namespaces, bridges, ip and nsenter: %v: %s", err, out)
	}
	t.Parallel()
	args := append(unshare, os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprint("-migrate.ha=", *migrateHA), fmt.Sprint("-external=", *externalAll))
	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = append(os.Environ(), insideNamespacesVar+"=1", "TMPDIR="+t.TempDir(),
		"REDOUBT_BIN="+filepath.Dir(programPath(t, "fs")),
		// In an ordinary user's namespace, root's directories seem to belong to nobody.
		"REDOUBT_TRUST_LOCAL_USERS=1", "no_proxy=*")
	runToSuccess(t, cmd)
	return false
}

// virtualHost has its own network interface, host name and directory /srv. It stands for a machine.
type virtualHost struct {
	t    *testing.T
	name string
	ip   string
	pid  int    // of a process in its namespaces
	dir  string // its /srv
}

// startVirtualHosts creates hosts on one network, which know each other's names. Their servers may
// write until this process has ended, so their files are left for the parent to remove with TMPDIR.
func startVirtualHosts(t *testing.T, names ...string) (hosts []*virtualHost) {
	dir, err := os.MkdirTemp("", "hosts")
	require.NoError(t, err)
	table := "127.0.0.1 localhost\n"
	for i, name := range names {
		table += fmt.Sprintf("10.0.0.%d %s\n", i+1, name)
	}
	require.NoError(t, os.WriteFile(dir+"/hosts", []byte(table), 0o644))
	runToSuccess(t, exec.Command("sh", "-ec", "mount --bind $0/hosts /etc/hosts; ip link add br0 up type bridge", dir))
	for i, name := range names {
		h := &virtualHost{t: t, name: name, ip: fmt.Sprint("10.0.0.", i+1), dir: filepath.Join(dir, name)}
		require.NoError(t, os.MkdirAll(h.dir+"/etc/redoubt", 0o755))
		holder := exec.Command("unshare", "--net", "--mount", "--uts", "sh", "-ec",
			"hostname $0; mount --bind $1 /srv; echo ready; exec sleep infinity", name, h.dir)
		waitForOutputLine(t, startProcess(t, holder), regexp.MustCompile("ready"), migrationTimeout)
		h.pid = holder.Process.Pid
		runToSuccess(t, exec.Command("sh", "-ec", fmt.Sprintf("ip link add veth%d up master br0 type veth peer name eth0 netns %d", i, h.pid)))
		h.run("ip link set lo up; ip address add " + h.ip + "/24 dev eth0; ip link set eth0 up")
		t.Cleanup(h.printLogsAfterFailure)
		hosts = append(hosts, h)
	}
	return hosts
}

func (h *virtualHost) printLogsAfterFailure() {
	logs, _ := filepath.Glob(h.dir + "/*.log")
	for _, name := range logs {
		if text, _ := os.ReadFile(name); h.t.Failed() {
			h.t.Logf("%s: %s", name, keepLastNBytes(string(text), 2000))
		}
	}
}

// systemDirs matches the directories in the guides that each host needs for itself.
var systemDirs = regexp.MustCompile(`(^|[\s>=,]|file://)(/etc/redoubt|/var/lib/redoubt|/disk\d|/data/)`)

func moveSystemDirsToSrv(text string) string { return systemDirs.ReplaceAllString(text, "$1/srv$2") }

func (h *virtualHost) newCommand(script string) *exec.Cmd {
	here, err := os.Getwd()
	require.NoError(h.t, err)
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(h.pid), "--net", "--mount", "--uts",
		"bash", "-ec", `source "$INTEROP/testdata/virtual-host.sh"`+"\n"+moveSystemDirsToSrv(script))
	cmd.Env = append(os.Environ(), "INTEROP="+here, "JAVA_OPTS="+smallJVM)
	return cmd
}

// run runs a script, which must succeed, and returns its output.
func (h *virtualHost) run(script string) string {
	h.t.Helper()
	return runToSuccess(h.t, h.newCommand(script))
}

// runUntil repeats a script until it succeeds and its output matches a pattern.
func (h *virtualHost) runUntil(pattern, script string) {
	h.t.Helper()
	var out []byte
	defer func() {
		if h.t.Failed() {
			h.t.Logf("the last output: %s", out)
		}
	}()
	waitForCondition(h.t, script, migrationTimeout, func() bool {
		var err error
		out, err = h.newCommand(script).CombinedOutput()
		return err == nil && regexp.MustCompile(pattern).Match(out)
	})
}

// writeConf writes one of the site files. It adds the root element if xml lacks it.
func (h *virtualHost) writeConf(name, xml string) {
	if !strings.Contains(xml, "<configuration>") {
		xml = "<configuration>" + xml + "</configuration>"
	}
	require.NoError(h.t, os.WriteFile(h.dir+"/etc/redoubt/"+name, []byte(moveSystemDirsToSrv(xml)), 0o644))
}

// guide is the text of a page in docs/guides.
type guide struct {
	t    *testing.T
	text string
}

func readGuide(t *testing.T, name string) guide {
	text, err := os.ReadFile("../docs/guides/" + name)
	require.NoError(t, err)
	return guide{t, string(text)}
}

var codeBlockOrSpan = regexp.MustCompile("(?s)```\\w+[^\n]*\n(.*?)```|`([^`]+)`")

// findCode returns the first code block or code span that contains part.
func (g guide) findCode(part string) string {
	g.t.Helper()
	for _, m := range codeBlockOrSpan.FindAllStringSubmatch(g.text, -1) {
		if code := m[1] + m[2]; strings.Contains(code, part) {
			return code
		}
	}
	require.FailNow(g.t, "the guide has no such code", part)
	return ""
}
