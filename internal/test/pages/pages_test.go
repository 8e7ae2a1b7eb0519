package pages

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/internal/test/parallel"
	"redoubt/internal/test/testbin"
)

const repositoryRoot = "../../.."

var withHadoop = flag.Bool("hadoop", false,
	"run only the pages that need Hadoop; its commands must be in PATH")

// pageEnvVar is the environment variable that tells a child test process which documentation page
// to run.
const pageEnvVar = "REDOUBT_DOC_PAGE"

// namespaceFlags make unshare run a command in its own user, network, mount, host name and PID
// namespaces.
var namespaceFlags = []string{"-rnmu", "--pid", "--fork", "--kill-child"}

// setUpMachine is a script that makes the namespaces look like a machine on which Debian or Ubuntu
// has been installed: its name resolves to 127.0.1.1. The script writes to the current directory.
const setUpMachine = `ip link set lo up && hostname laptop &&
	printf '127.0.0.1 localhost\n127.0.1.1 laptop\n' > hosts && mount --bind hosts /etc/hosts`

func TestMain(m *testing.M) {
	parallel.Set(250)
	os.Exit(m.Run())
}

// TestSessions runs the shell sessions of the README and of every page against the real programs.
// Each page runs in a copy of this process that has its own network and PID namespaces.
func TestSessions(t *testing.T) {
	if page := os.Getenv(pageEnvVar); page != "" {
		runPage(t, page)
		return
	}
	probe := exec.Command("unshare", append(namespaceFlags,
		"bash", "-c", setUpMachine+" && curl --version")...)
	probe.Dir = t.TempDir()
	if output, err := probe.CombinedOutput(); err != nil {
		t.Skipf("needs user namespaces, bash, ip and curl: %v: %s", err, output)
	}
	bin := t.TempDir()
	testbin.InstallBinaries(t, bin, "fs", "namenode", "datanode")
	pages, err := filepath.Glob(repositoryRoot + "/docs/*/*.md")
	require.NoError(t, err)
	found := 0
	for _, page := range append(pages, repositoryRoot+"/README.md", "testdata/host-names.md") {
		text := readPage(t, page)
		if len(parseSessions(text)) == 0 || strings.Contains(text, "<!-- needs Hadoop -->") != *withHadoop {
			continue
		}
		found++
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			if strings.Contains(text, "<!-- long -->") && !long.Enabled() {
				t.Skip("the page waits for timeouts: set REDOUBT_LONG=1")
			}
			t.Parallel()
			output := runPageInNamespaces(t, bin, page)
			// A warning may be about the host, such as its limits or its disk, and that must not
			// fail a plain go test.
			if !long.Enabled() {
				return
			}

			first := findUnexpectedWarnings(text, output)
			if len(first) == 0 {
				return
			}
			// Any timeout can expire on an overloaded machine. The page's own warnings recur.
			t.Logf("running the page again because of %q", first)
			for message, line := range findUnexpectedWarnings(text, runPageInNamespaces(t, bin, page)) {
				if first[message] != "" {
					t.Errorf("%s neither shows nor provokes this warning:\n%s", page, line)
				}
			}
		})
	}
	require.Positive(t, found)
}

// runPageInNamespaces calls runPage in a child process, and returns the output of its terminals.
func runPageInNamespaces(t *testing.T, bin, page string) string {
	cmd := exec.CommandContext(t.Context(), "unshare",
		append(namespaceFlags, os.Args[0], "-test.run=^TestSessions$")...)
	cmd.Env = append(os.Environ(), pageEnvVar+"="+page, "PATH="+bin+":"+os.Getenv("PATH"),
		"TZ=UTC", "HADOOP_USER_NAME=ada", "TMPDIR="+t.TempDir(), "no_proxy=*",
		// In an ordinary user's namespace, root's directories seem to belong to nobody.
		"REDOUBT_TRUST_LOCAL_USERS=1")
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return string(output)
}

func readPage(t *testing.T, page string) string {
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	return string(text)
}

// runPage runs the shell commands of a documentation page, and stops at the first unexpected
// output. Finally, it prints all that the terminals have shown.
func runPage(t *testing.T, page string) {
	setUp := exec.Command("bash", "-c", setUpMachine)
	setUp.Dir = os.TempDir()
	output, err := setUp.CombinedOutput()
	require.NoError(t, err, "%s", output)
	syscall.Umask(0o022)
	dir, err := os.MkdirTemp("", "") // the parent test process removes this directory
	require.NoError(t, err)
	terminals := map[string]*terminal{}
	for _, s := range parseSessions(readPage(t, page)) {
		if terminals[s.terminal] == nil {
			terminals[s.terminal] = openTerminal(t, dir)
		}
		s.input = strings.ReplaceAll(s.input, "go run ./cmd/", "") // use the prebuilt programs
		t.Logf("line %d: %s", s.line, s.input)
		output, ok := terminals[s.terminal].runStep(t, s)
		if s.eventually {
			retry := time.NewTicker(200 * time.Millisecond)
			for deadline := time.Now().Add(stepTimeout); !ok && time.Now().Before(deadline); {
				<-retry.C
				output, ok = terminals[s.terminal].runStep(t, s)
			}
			retry.Stop()
		}
		if !ok {
			t.Fatalf("%s:%d: %s\nthe page shows:\n%s\nthe output is:\n%s",
				page, s.line, s.input, strings.Join(s.output, "\n"), output)
		}
	}
	for _, term := range terminals {
		fmt.Println(term.readTranscript(t))
	}
}
