package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHadoopClientReadsShortCircuit(t *testing.T) {
	skipWithoutHadoop(t)
	native, err := exec.Command("./hadoop", "fetch-native").Output()
	if err != nil {
		t.Skipf("libhadoop can't be had here: %v", err)
	}
	dir, err := os.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	require.NoError(t, dir.Chmod(0o700))
	// The socket's path must not lead through /tmp.
	socket := fmt.Sprintf("/proc/%d/fd/%d/dn._PORT", os.Getpid(), dir.Fd())
	c := startRedoubt(t, "--datanodes", "1", "--storage-types", "DISK,ARCHIVE",
		"-Ddfs.client.read.shortcircuit=true", "-Ddfs.domain.socket.path="+socket,
		"-Ddfs.block.access.token.enable=true", "-Ddfs.encrypt.data.transfer=true",
		"-Ddfs.datanode.socket.reuse.keepalive=600000") // a stalled client keeps its connections

	libraryPath := "-Djava.library.path=" + strings.TrimSpace(string(native))
	cmd := exec.Command("./hadoop", "java", libraryPath, "java/ShortCircuit.java")
	cmd.Env = append(os.Environ(), "HADOOP_CONF_DIR="+filepath.Join(c.dir, "conf"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", keepLastNBytes(string(out), 8000))
	require.NotContains(t, string(out), "Checksum error")
	require.NotContains(t, string(out), "failed to release")
	require.Contains(t, c.runRedoubtTool(t, "", "", "fsck", "/").out, "is HEALTHY")
}
