package deploy

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestImageRunsAsUnprivilegedContainer unpacks the container image's files and runs them as a
// container runtime would: as an arbitrary user, in an otherwise empty root and a separate network
// namespace. It does not need Docker.
func TestImageRunsAsUnprivilegedContainer(t *testing.T) {
	if out, err := exec.Command("unshare", "-n", "ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Skipf("no network namespaces here: %v %s", err, out)
	}
	root := t.TempDir()
	text, err := os.ReadFile(deployDir + "/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"ROOT=" + root}
	for _, m := range regexp.MustCompile(`(?m)^(COPY|ENV) (?:--chown=(\d+:\d+) )?(.+)$`).FindAllStringSubmatch(string(text), -1) {
		words := strings.Fields(m[3])
		if m[1] == "ENV" {
			env = append(env, "IMAGE_ENV="+m[3])
			continue
		}
		from := map[string]string{"bin/": binDir(t), "conf/": deployDir + "/conf", "empty/": t.TempDir(), "licenses/": t.TempDir()}[words[0]]
		script := `mkdir -p "$0" && cp -r "$1/." "$0" && chown -R "$2" "$0"`
		owner := m[2] + strings.Repeat("0:0", 1-min(1, len(m[2])))
		if out, err := exec.Command("sh", "-c", script, filepath.Join(root, words[1]), from, owner).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v %s", m[0], err, out)
		}
	}
	// Create /etc/hosts, as a container runtime would.
	if err := os.WriteFile(root+"/etc/hosts", []byte("127.0.0.1 localhost namenode\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "-n", "--pid", "--fork", "--kill-child", "sh", "-euc", clusterLifecycleScript)
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "hello\nstopped\nhello\nstopped\n") || strings.Contains(string(out), "level=") {
		t.Fatalf("%v\n%s", err, out)
	}
}

// clusterLifecycleScript creates, uses, stops and restarts a NameNode and a DataNode in containers.
const clusterLifecycleScript = `
ip link set lo up
in="env -i $IMAGE_ENV $(command -v chroot) --userspec=65532:65532 $ROOT"
await() { until $in "$1" health > /dev/null 2>&1; do kill -0 "$2"; done; }
for round in first second; do
  $in namenode run --format-if-empty --log-level warn & name=$!
  await namenode $name
  $in datanode run --log-level warn & data=$!
  await datanode $data
  [ $round = second ] || echo hello | $in fs -put - /file
  $in fs -cat /file
  kill $data; wait $data
  kill $name; wait $name
  echo stopped
done
`
