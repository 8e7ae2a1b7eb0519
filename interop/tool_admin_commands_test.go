package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// adminCommandLines lists the administrative commands that the shared test cases in
// internal/commands/admin/testdata/compat cannot cover. Hadoop's tools and Redoubt's must produce
// the same exit code, output and first line of standard error, ignoring numbers. A line that ends
// in # prints a usage text, and only its exit code is compared. The placeholders are:
//
//	DN, DN2   DataNode RPC addresses   NN, WEB       NameNode RPC and HTTP addresses
//	DIR       a local directory        BLOCK, META   the files of a replica
const adminCommandLines = `
dfsadmin -getDatanodeInfo #
dfsadmin -triggerBlockReport #
dfsadmin -getBalancerBandwidth DN
dfsadmin -getVolumeReport DN
dfsadmin -D dfs.namenode.http-address=WEB -fetchImage DIR
dfsadmin -fetchImage #
dfsadmin -refreshServiceAcl
dfsadmin -refreshUserToGroupsMappings
dfsadmin -refreshSuperUserGroupsConfiguration
dfsadmin -refreshCallQueue
dfsadmin -refresh NN #
dfsadmin -upgrade query
dfsadmin -upgrade finalize
dfsadmin -reconfig namenode NN properties
dfsadmin -reconfig namenode NN status
dfsadmin -reconfig datanode DN properties
dfsadmin -reconfig datanode livenodes status
dfsadmin -provisionSnapshotTrash /d
dfsadmin -provisionSnapshotTrash /nosuch
dfsadmin -allowSnapshot /d
dfsadmin -provisionSnapshotTrash /d
dfsadmin -listOpenFiles
dfsadmin -listOpenFiles -blockingDecommission
getconf -namenodes
getconf -nnRpcAddresses
getconf #
groups root nobody nosuchuser
debug verifyMeta -meta META
debug verifyMeta -meta META -block BLOCK
debug computeMeta -block BLOCK -out META
debug computeMeta -block /nosuch -out DIR/x
debug recoverLease -path /d/f
debug recoverLease -path /d
debug verifyMeta #
ec -nosuch
cacheadmin -nosuch
crypto -getFileEncryptionInfo -path /d/f
fs -ls /.points
fs -ls -R /.points/p
fs -stat %n,%b /.points/p/d/f
fs -checksum /.points/p/d/f
fs -cp -f /.points/p/d/f /.points/p/d/gone /back
fs -cat /back/gone
fs -cat /.points/p/d/gone
fs -ls /.points/nosuch
fs -rm /.points/p/d/f
fs -touchz /.points/p/new
`

var numberPattern = regexp.MustCompile(`\d+(\.\d+)?( [KMGT]?B)?`)

// normalizeCommandResult returns the parts of a result that are compared, with numbers masked.
func normalizeCommandResult(r commandResult) string {
	first, _, _ := strings.Cut(strings.TrimSpace(r.err), "\n")
	return fmt.Sprintf("exit code %d\n%s! %s", r.code, numberPattern.ReplaceAllString(r.out, "N"), numberPattern.ReplaceAllString(first, "N"))
}

// Hadoop's admin tools and Redoubt's get the same results from a Redoubt cluster. Each sees the
// settings that the other changed, and can shut down a DataNode.
func TestAdminCommandsMatchHadoop(t *testing.T) {
	skipWithoutHadoop(t)
	conf, port := t.TempDir(), findFreePorts(t, 4)
	set := func(pairs string) {
		text := regexp.MustCompile(`(\S+)=(\S+)`).ReplaceAllString(pairs, "<property><name>$1</name><value>$2</value></property>")
		require.NoError(t, os.WriteFile(filepath.Join(conf, "hdfs-site.xml"), []byte("<configuration>"+text+"</configuration>"), 0o600))
	}
	set("dfs.datanode.balance.max.concurrent.moves=50")
	c := startRedoubt(t, "--datanodes", "2", "--conf", conf, "--data-port", fmt.Sprint(port), "-D", "dfs.namenode.fs-limits.min-block-size=0")
	require.Zero(t, c.runRedoubtTool(t, "root", "", "fs", "-mkdir", "/d").code)
	sum := c.putFile(t, "/d/f", 2, 3000, 1)
	for _, args := range []string{"fs -mkdir /back", "fs -cp /d/f /d/gone", "dfsadmin -restorePoint create p", "fs -rm -skipTrash /d/gone"} {
		words := strings.Fields(args)
		r := c.runRedoubtTool(t, "root", "", words[0], words[1:]...)
		require.Zero(t, r.code, "%s: %s", args, r.err)
	}
	metas, err := filepath.Glob(filepath.Join(c.dir, "*", "current", "BP-*", "current", "finalized", "subdir*", "subdir*", "blk_*.meta"))
	require.NoError(t, err)
	require.NotEmpty(t, metas, "in %s", c.dir)
	dn, dn2 := fmt.Sprintf("127.0.0.1:%d", port+1), fmt.Sprintf("127.0.0.1:%d", port+3)
	dirs := map[string]string{"hadoop": t.TempDir(), "ours": t.TempDir()}
	places := func(who string) *strings.Replacer {
		return strings.NewReplacer(
			"DN",
			dn,
			"NN",
			strings.TrimPrefix(c.uri, "hdfs://"),
			"WEB",
			c.http,
			"DIR",
			dirs[who],
			"META",
			metas[0],
			"BLOCK",
			metas[0][:strings.LastIndexByte(metas[0], '_')],
		)
	}
	lines := 0
	for line := range strings.Lines(adminCommandLines) {
		line, onlyCode := strings.CutSuffix(strings.TrimSpace(line), "#")
		if line == "" {
			continue
		}
		lines++
		args := func(who string) []string { return strings.Fields(places(who).Replace(line)) }
		h, o := args("hadoop"), args("ours")
		want, got := c.runHadoopTool(t, "root", h[0], h[1:]...), c.runRedoubtTool(t, "root", "", o[0], o[1:]...)
		if onlyCode {
			want, got = commandResult{code: want.code}, commandResult{code: got.code}
		}
		a := strings.ReplaceAll(normalizeCommandResult(want), dirs["hadoop"], "DIR")
		b := strings.ReplaceAll(normalizeCommandResult(got), dirs["ours"], "DIR")
		if a != b {
			t.Errorf("%s\nHadoop's says: %s\nours says: %s", line, a, b)
		}
	}
	t.Logf("%d lines compared", lines)
	r := c.runHadoopTool(t, "root", "fs", "-cp", "/.points/p/d/gone", "/back/hadoop")
	require.Zero(t, r.code, r.err)
	require.Equal(t, sum, c.fileDigest(t, "/back/hadoop"), "Hadoop's client has brought back a file that was deleted")
	images := func(who string) (b []byte) {
		names, err := filepath.Glob(filepath.Join(dirs[who], "fsimage_*"))
		require.NoError(t, err)
		require.Len(t, names, 1, who)
		b, err = os.ReadFile(names[0])
		require.NoError(t, err)
		return b
	}
	require.Equal(t, images("ours"), images("hadoop"))

	set("dfs.datanode.balance.max.concurrent.moves=7 dfs.datanode.max.transfer.threads=x fs.protected.directories=/d")
	for _, node := range []string{"datanode " + dn, "namenode " + strings.TrimPrefix(c.uri, "hdfs://")} {
		at := strings.Fields(node)
		r := c.runHadoopTool(t, "root", "dfsadmin", "-reconfig", at[0], at[1], "start")
		require.Zero(t, r.code, r.err)
		waitForCondition(t, "the end of it", 10*time.Second, func() bool {
			r = c.runHadoopTool(t, "root", "dfsadmin", "-reconfig", at[0], at[1], "status")
			return strings.Contains(r.out, "and finished at")
		})
		o := c.runRedoubtTool(t, "root", "", "dfsadmin", "-reconfig", at[0], at[1], "status")
		require.ElementsMatch(t, strings.Split(r.out, "\n"), strings.Split(o.out, "\n"), "Java shows the changes in no order")
		if at[0] == "datanode" {
			require.Contains(t, r.out, "SUCCESS: Changed property dfs.datanode.balance.max.concurrent.moves\n\tFrom: \"50\"\n\tTo: \"7\"\n")
			require.Contains(t, r.out, "FAILED: Change property dfs.datanode.max.transfer.threads\n\tFrom: \"4096\"\n\tTo: \"x\"\n\tError: ")
		}
	}
	require.Contains(t, c.runHadoopTool(t, "root", "fs", "-rm", "-r", "-skipTrash", "/d").err, "Cannot delete/rename non-empty protected directory /d")

	require.Equal(t, "Submitted a shutdown request to datanode "+dn+"\n", c.runHadoopTool(t, "root", "dfsadmin", "-shutdownDatanode", dn).out)
	require.Equal(t, "Submitted a shutdown request to datanode "+dn2+"\n", c.runRedoubtTool(t, "root", "", "dfsadmin", "-shutdownDatanode", dn2, "upgrade").out)
}
