package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRcloneMountsCluster runs the example of docs/getting-started/clients.md. Its own namespaces
// give it the default port, and ensure that neither the mount nor rclone outlives a failure.
func TestRcloneMountsCluster(t *testing.T) {
	dir := t.TempDir()
	runIsolated := func(script string, args ...string) ([]byte, error) {
		unshare := []string{"-rnm", "--pid", "--fork", "--kill-child", "--mount-proc",
			"sh", "-ec", "unset USER HADOOP_USER_NAME; ip link set lo up; " + script, "sh"}
		cmd := exec.CommandContext(t.Context(), "unshare", append(unshare, args...)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HOME="+dir)
		return cmd.CombinedOutput()
	}

	const probe = "mkdir probe; rclone mount :memory: probe --daemon; fusermount -u probe"
	if out, err := runIsolated(probe); err != nil {
		t.Skipf("the mount needs rclone, FUSE and user namespaces: %v: %s", err, out)
	}

	script, err := filepath.Abs("testdata/rclone-mount.sh")
	require.NoError(t, err)
	out, err := runIsolated(`"$1" minicluster --dir cluster -- sh "$2"`, programPath(t, "fs"), script)
	require.NoError(t, err, "%s", out)

	copied, err := os.ReadFile(filepath.Join(dir, "copy.txt"))
	require.NoError(t, err)
	require.Equal(t, "Hello, HDFS\n", string(copied))
}
