package interop

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// stripedCommands are shell commands on non-empty striped files. DIR stands for a local directory,
// whose file "big" fills two XOR-2-1 block groups.
const stripedCommands = `
ec -enablePolicy -policy XOR-2-1-1024k
dfs -mkdir /ec /q
ec -setPolicy -path /ec -policy XOR-2-1-1024k
ec -setPolicy -path /q -policy XOR-2-1-1024k
dfs -put DIR/big DIR/small /ec
dfs -du /ec
dfs -ls -e /ec
dfs -setrep -w 2 /ec
dfs -appendToFile DIR/small /ec/big
dfs -appendToFile -n DIR/small /ec/big
dfs -truncate 5 /ec/big
dfs -cp /ec/small /ec/part
dfs -concat /ec/small /ec/part /ec/part
dfs -cp /ec/small /ec/more
dfs -concat /ec/big /ec/part /ec/more
dfs -du /ec
dfs -put DIR/small /plain
dfs -cp /plain /plain2
dfs -mv /plain /plain2 /ec
dfs -concat /ec/small /ec/plain /ec/plain2
dfs -count -e -q /ec /ec/big /ec/plain
dfsadmin -setSpaceQuota 6291455 /q
dfs -put DIR/small /q/f
dfsadmin -setSpaceQuota 6291456 /q
dfs -put DIR/small /q/f
dfs -count -q /q
dfs -mv /ec/big /q
dfs -count -q /q
dfsadmin -allowSnapshot /ec
dfs -createSnapshot /ec s
dfs -rm /ec/small
dfs -cat /ec/.snapshot/s/small
dfs -du /ec/.snapshot/s
dfs -du -s /ec
dfs -du -s -x /ec
dfs -ls -e /ec/.snapshot/s
`

var timestampPattern = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d`)

// TestStripedNamespaceMatchesHDFS compares Redoubt with a real HDFS on erasure coding policies and
// on the metadata of striped files.
func TestStripedNamespaceMatchesHDFS(t *testing.T) {
	if !*striped {
		t.Skip("needs -striped")
	}
	t.Setenv("HADOOP_USER_NAME", "root")
	hadoop := startHadoop(t, 3, "-Ddfs.namenode.redundancy.considerLoad=false", "-Ddfs.namenode.fs-limits.min-block-size=0")
	ours := startRedoubt(t, "--datanodes", "3", "-D", "dfs.namenode.fs-limits.min-block-size=0")
	t.Run("Policies", func(t *testing.T) {
		oracle, err := filepath.Abs("hadoop")
		require.NoError(t, err)
		test := exec.Command("go", "test", "-count=1", "-v", "-run", "^TestParity$/^ec$", "./internal/commands/admin")
		addresses := func(c cluster) string { return strings.TrimPrefix(c.uri, "hdfs://") + " " + c.http }
		test.Env = append(os.Environ(), "PARITY_ORACLE="+oracle+" serve", "PARITY_HADOOP="+addresses(hadoop), "PARITY_OURS="+addresses(ours),
			"PARITY_USER=root", "HADOOP_CONF_DIR=")
		test.Dir = ".."
		out, err := test.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "PASS: TestParity/ec/of-the-cluster")
	})
	t.Run("Files", func(t *testing.T) { compareStripedFiles(t, hadoop, ours) })
}

func compareStripedFiles(t *testing.T, hadoop, redoubt cluster) {
	dir, big := t.TempDir(), make([]byte, 5<<20+12345)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(big)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "big"), big, 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "small"), []byte("some bytes\n"), 0o644))
	ask := func(c cluster, line string) string {
		words := strings.Fields(strings.ReplaceAll(line, "DIR", dir))
		r := c.runHadoopTool(t, "root", words[0], append([]string{"-D", "fs.hdfs.impl.disable.cache=true", "-D", "dfs.blocksize=2097152"}, words[1:]...)...)
		first, _, _ := strings.Cut(r.err, "\n")
		text := fmt.Sprintf("%d\n%s%s", r.code, timestampPattern.ReplaceAllString(r.out, "TIME"), first)
		return strings.ReplaceAll(text, "supergroup", "root")
	}
	for line := range strings.Lines(strings.TrimSpace(stripedCommands)) {
		want := ask(hadoop, line)
		assert.Equal(t, strings.Fields(want), strings.Fields(ask(redoubt, line)), line)
		t.Logf("%s => %s", strings.TrimSpace(line), want)
	}
	for _, query := range []string{"ec/big?op=GETFILESTATUS", "ec?op=GETFILESTATUS", "ec/big?op=GETECPOLICY", "q?op=GETCONTENTSUMMARY", "?op=GETECPOLICIES"} {
		assert.Equal(t, getWebHDFSJSON(t, hadoop, query), getWebHDFSJSON(t, redoubt, query), query)
	}
}

var clusterSpecificFields = regexp.MustCompile(`"(accessTime|modificationTime|fileId|group)":[^,]*,`)

// getWebHDFSJSON returns the JSON response of a WebHDFS call, without the fields that differ
// between clusters.
func getWebHDFSJSON(t *testing.T, c cluster, query string) (response any) {
	resp, err := http.Get("http://" + c.http + "/webhdfs/v1/" + query + "&user.name=root")
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
	require.NoError(t, json.Unmarshal(clusterSpecificFields.ReplaceAll(body, nil), &response))
	return response
}
