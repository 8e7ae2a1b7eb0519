package interop

import (
	"bytes"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// On Hadoop 3.4.3, only the cases empty, aligned-chunks and past-boundary succeed, and small and
// large-chunks corrupt the replica.
func TestHadoopClientAppendsAfterShortBlock(t *testing.T) {
	skipWithoutHadoop(t)
	for _, tokens := range []string{"false", "true"} {
		c := startRedoubt(t, "--datanodes", "3", "-Ddfs.block.access.token.enable="+tokens)
		require.Equal(t, `small: 2 blocks
empty: 2 blocks
large: 4 blocks
flushed: 3 blocks
whole-chunks: 2 blocks
aligned-chunks: 2 blocks
seems-full: 3 blocks
past-boundary: 3 blocks
large-chunks: 2 blocks
`, runJavaSource(t, "java/Appends.java", c.uri), "block tokens: %s", tokens)
	}
}

func TestOtherClientsAppendAfterShortBlock(t *testing.T) {
	c := startRedoubt(t, "--datanodes", "3")
	goClient := c.newGoClient(t, currentUser(t))
	record := bytes.Repeat([]byte("1234567"), 100)
	for name, appendRecord := range map[string]func(t *testing.T, path string){
		"go": func(t *testing.T, path string) {
			w, err := goClient.Append(path)
			require.NoError(t, err)
			_, err = w.Write(record)
			require.NoError(t, err)
			require.NoError(t, w.Close())
		},
		"rust": func(t *testing.T, path string) {
			py, err := pythonInterpreter()
			if err != nil {
				t.Skipf("hdfs-native can't be had here: %v", err)
			}
			const script = "import sys, hdfs_native\n" +
				"with hdfs_native.Client(sys.argv[1]).append(sys.argv[2]) as f: f.write(sys.argv[3].encode())"
			out, err := exec.Command(py, "-c", script, c.uri, path, string(record)).CombinedOutput()
			require.NoError(t, err, "%s", out)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := "/" + name
			for range 2 {
				r := c.runRedoubtTool(t, currentUser(t), string(record), "dfs", "-appendToFile", "-n", "-", path)
				require.Zero(t, r.code, r.err)
			}
			for range 3 {
				appendRecord(t, path)
			}
			got, err := goClient.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, bytes.Repeat(record, 5), got)
			require.Contains(t, c.runRedoubtTool(t, currentUser(t), "", "fsck", path, "-files").out, " 2 block(s)")
		})
	}
}
