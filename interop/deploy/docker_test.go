package deploy

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var docker = flag.Bool("docker", false, "run TestDockerImageRunsClusters, which makes images and starts them; it needs Docker Compose 2 or newer")

// withDockerEnv is the environment variable that is set when the test binary reruns itself with a
// Docker daemon prepared for it.
const withDockerEnv = "REDOUBT_TEST_WITH_DOCKER"

// TestDockerImageRunsClusters runs the image redoubt:hadoop in real containers: from compose files,
// together with Hadoop's YARN, and from Testcontainers for Java.
func TestDockerImageRunsClusters(t *testing.T) {
	if !*docker {
		t.Skip("makes images and starts them, for minutes: -docker runs it")
	}
	hadoop, yarn := fetchJars(t, "fetch"), fetchJars(t, "fetch-yarn")
	testcontainers := fetchJars(t, "fetch-jars", "testcontainers-2.0.5", "org.testcontainers:testcontainers:2.0.5")
	if os.Getenv(withDockerEnv) == "" {
		rerunTestWithDockerDaemon(t)
		return
	}
	t.Run("tools", func(t *testing.T) {
		mustRun(t, "docker", "run", "--rm", "--network", "none", "redoubt:apache", "bash", "-exc", toolCheckScript)
	})
	for _, file := range listComposeFiles(t) {
		t.Run(filepath.Base(file), func(t *testing.T) { newComposeProject(t, file).testClusterLifecycle(t) })
	}
	t.Run("user", func(t *testing.T) {
		mustRun(t, "docker", "run", "--rm", "--network", "none", "--user", "hadoop", "--env", "CORE-SITE.XML_fs.defaultFS=hdfs://localhost", "redoubt:hadoop",
			"bash", "-ec", "touch /home/hadoop/file; start-dfs.sh; hdfs dfs -put /home/hadoop/file /etc/passwd /")
	})
	t.Run("yarn", func(t *testing.T) {
		mustRun(t, "testdata/yarn/image", yarn)
		runWordCount(t, newComposeProject(t, "testdata/yarn/compose.yaml"))
	})
	t.Run("testcontainers", func(t *testing.T) {
		// These variables disable Testcontainers' helper containers, whose images would have to be
		// pulled. Its jars come first, because it needs newer Jackson annotations than Hadoop has.
		output := mustRun(t, "env", "TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_CHECKS_DISABLE=true", "TESTCONTAINERS_HOST_OVERRIDE=localhost",
			"java", "-XX:TieredStopAtLevel=1", "-cp", testcontainers+"/*:"+hadoop+"/*", "testdata/Containers.java")
		t.Log(output)
		if !strings.Contains(output, "\nhello\n") {
			t.Error("the file was not read")
		}
	})
}

// toolCheckScript checks that the image has the tools that third-party Hadoop startup scripts use.
const toolCheckScript = `nc -lk 9000 & until nc -z localhost 9000; do sleep 0.1; done
echo a1 | grep -oP 'a\K\d'; date -d '1 day ago'; hostname -I; perl -e 1; ps aux; netstat -ltn; ip addr
[ "$(id -un) $PWD $(sudo id -un)" = "hadoop /opt/hadoop root" ]; getent group hadoop
sudo su - hdfs -c 'hdfs version'; test -s /etc/ssl/certs/ca-certificates.crt
for command in kinit klist curl wget jq awk which; do command -v $command; done`

// buildDebianRootTarball returns the path of a tar file with a Debian root file system. It replaces
// the Dockerfile's base image, which the test's offline Docker daemon cannot pull.
func buildDebianRootTarball(t *testing.T) string {
	list, err := os.ReadFile(deployDir + "/hadoop/packages")
	if err != nil {
		t.Fatal(err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	archive := fmt.Sprintf("%s/redoubt/debian-%.4x.tar", cache, sha256.Sum256(list))
	const script = `[ -e "$0" ] || { mkdir -p "$(dirname "$0")"
		mmdebstrap --variant=minbase --format=tar --include="$1" bookworm "$0.new"; mv "$0.new" "$0"; }`
	packages := strings.Join(strings.Fields(string(list)), ",")
	out, err := exec.Command("sh", "-ec", script, archive, packages).CombinedOutput()
	if err != nil {
		t.Skipf("needs a running Docker daemon, or mmdebstrap: %v\n%s", err, out)
	}
	return archive
}

// fetchJars downloads jars and returns their directory, or skips the test.
func fetchJars(t *testing.T, args ...string) string {
	out, err := exec.Command("../hadoop", args...).Output()
	if err != nil {
		t.Skipf("the jars can't be had here: %s: %v", args, err)
	}
	return strings.TrimSpace(string(out))
}

// rerunTestWithDockerDaemon reruns the test in a subprocess, with a Docker daemon that has
// Redoubt's image.
func rerunTestWithDockerDaemon(t *testing.T) {
	script := `"$0" redoubt:hadoop > /dev/null; exec "$@"`
	if exec.Command("docker", "info").Run() != nil {
		t.Setenv("BASE_ARCHIVE", buildDebianRootTarball(t))
		t.Setenv("BASE_IMAGE", "debian:offline")
		script = `docker import "$BASE_ARCHIVE" "$BASE_IMAGE"; ` + script
	}
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	cmd := exec.Command("../with-docker", "sh", "-ec", script, deployDir+"/image",
		os.Args[0], "-docker", "-test.v", "-test.run", "^"+t.Name()+"$/"+subtests)
	cmd.Env = append(os.Environ(), withDockerEnv+"=1", "REDOUBT_PROGRAMS="+filepath.Dir(binDir(t)))
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 125 {
		t.Skip("there is no Docker here")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// composeProject runs Docker Compose commands on one compose file.
type composeProject struct{ command []string }

func newComposeProject(t *testing.T, file string) *composeProject {
	p := &composeProject{[]string{"docker", "compose"}}
	if exec.Command("docker", "compose", "version").Run() != nil {
		p.command = []string{"docker-compose", "--project-directory", filepath.Dir(file)}
		file = copyWithoutProjectName(t, file)
	}
	// A unique project name keeps the test away from the volumes of real clusters.
	p.command = append(p.command, "--project-name", fmt.Sprintf("redoubt-test-%d", os.Getpid()), "--file", file)
	p.runCompose(t, "config", "--quiet")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.runCompose(t, "logs", "--tail", "40"))
		}
		p.runCompose(t, "down", "--volumes", "--timeout", "1")
	})
	return p
}

// copyWithoutProjectName returns a copy of a compose file without its top-level name, which
// Compose 1 rejects.
func copyWithoutProjectName(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(t.TempDir(), filepath.Base(file))
	text = regexp.MustCompile(`(?m)^name: .*\n`).ReplaceAll(text, nil)
	if err := os.WriteFile(copied, text, 0o644); err != nil {
		t.Fatal(err)
	}
	return copied
}

// runCompose runs a Docker Compose command and returns its standard output.
func (p *composeProject) runCompose(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, p.command[0], slices.Concat(p.command[1:], args)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", args, err, out, &stderr)
	}
	return string(out)
}

// execShell runs a shell command in a service's container.
func (p *composeProject) execShell(t *testing.T, service, line string) string {
	t.Helper()
	return p.runCompose(t, "exec", "-T", service, "timeout", "60", "bash", "-c", line)
}

// inspectContainers runs "docker inspect" with the given format on each container of the listed
// Compose services (by default, all), and returns the results.
func (p *composeProject) inspectContainers(t *testing.T, format string, services ...string) []string {
	containers := strings.Fields(p.runCompose(t, append([]string{"ps", "--all", "--quiet"}, services...)...))
	return strings.Fields(mustRun(t, "docker", append([]string{"inspect", "--format", format}, containers...)...))
}

// testClusterLifecycle creates the cluster, uses it from a container and from the host, restarts
// it, and re-creates its containers on the same volumes.
func (p *composeProject) testClusterLifecycle(t *testing.T) {
	begun := time.Now()
	p.runCompose(t, "up", "--detach")
	started := time.Since(begun)
	p.execShell(t, "namenode", firstPutCmd)
	t.Logf("the first file was written after %v; docker compose up took %v of that", time.Since(begun).Round(time.Millisecond), started.Round(time.Millisecond))
	for i, before := range [][]string{nil, {"restart"}, {"down", "up --detach"}} {
		for _, command := range before {
			p.runCompose(t, strings.Fields(command)...)
		}
		if got := p.execShell(t, "datanode", readFileCmd); !strings.HasSuffix(got, "hello\n") {
			t.Fatalf("after %s: %s", before, got)
		}
		p.execShell(t, "namenode", fmt.Sprintf(makeDirCmd, i))
		p.readFileFromDockerHost(t)
		if !strings.Contains(p.runCompose(t, "logs", "namenode"), "NameNode RPC up at") {
			t.Fatalf("after %s: the line for log watchers is missing", before)
		}
	}
	p.runCompose(t, "up", "--detach", "--wait", "--wait-timeout", "120") // wait until all containers are healthy
	if strings.Contains(p.runCompose(t, "config"), externalAddressEnv) {
		if got := mustRun(t, "sh", "-ec", putAndCatScript, filepath.Join(binDir(t), "fs"), "localhost:8021"); got != "outside\n" {
			t.Errorf("through the published port: %s", got)
		}
	}
}

// readFileFromDockerHost reads the test file from the Docker host, trying each NameNode until it
// finds the active one.
func (p *composeProject) readFileFromDockerHost(t *testing.T) {
	first, _, _ := strings.Cut(p.execShell(t, "namenode", "hdfs getconf -nnRpcAddresses"), "\n")
	_, port, _ := strings.Cut(first, ":")
	names := slices.DeleteFunc(strings.Fields(p.runCompose(t, "config", "--services")), func(s string) bool { return !strings.HasPrefix(s, "namenode") })
	output := ""
	for _, ip := range p.inspectContainers(t, "{{range .NetworkSettings.Networks}}{{or .IPAddress \"127.0.0.1\"}}{{end}}", names...) {
		out, err := exec.Command(filepath.Join(binDir(t), "fs"), "-cat", "hdfs://"+ip+":"+port+"/file").CombinedOutput()
		if err == nil && string(out) == "hello\n" {
			return
		}
		output += string(out)
	}
	t.Fatalf("from outside: %s", output)
}

// runWordCount runs a YARN job whose jar, input and output are stored in Redoubt.
func runWordCount(t *testing.T, p *composeProject) {
	p.runCompose(t, "up", "--detach")
	p.execShell(t, "namenode", "echo a rose is a rose is a rose | hdfs dfs -put - /text")
	p.runCompose(t, "exec", "-T", "resourcemanager", "hadoop", "jar", "/opt/hadoop/words.jar", "Words", "/text", "/words")
	if got := p.execShell(t, "namenode", "hdfs dfs -cat '/words/part-*'"); got != "a\t3\nis\t2\nrose\t3\n" {
		t.Errorf("the job has counted %q", got)
	}
	if !strings.Contains(p.runCompose(t, "logs", "nodemanager"), "Start request for container_") {
		t.Error("the job has not run on YARN")
	}
}
