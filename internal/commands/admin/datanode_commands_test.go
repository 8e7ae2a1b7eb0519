package admin

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// TestOutputOfCommandsTakingServerAddress checks the machine-independent output of the dfsadmin
// commands that take a server address. Package interop compares the same command lines with
// Hadoop's.
func TestOutputOfCommandsTakingServerAddress(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2, HTTPPort: 0})
	dn := c.DataNode(0).RPCAddr().String()
	nn := c.RPCAddr()
	dir := t.TempDir()
	run := func(tool func(context.Context, *cli.Env, []string) int, line string) (int, string) {
		var out bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &out, User: c.User(), Dir: dir}
		args := append([]string{"-fs", c.URI(), "-D", "dfs.namenode.http-address=" + c.HTTPAddr()}, strings.Fields(line)...)
		return tool(t.Context(), e, args), out.String()
	}
	// A client keeps writing after evictWriters disconnects it from its first DataNode.
	w, err := c.Client().Create(t.Context(), "/f", client.CreateOptions{Replication: 2})
	require.NoError(t, err)
	_, err = w.Write(bytes.Repeat([]byte("x"), 100_000))
	require.NoError(t, err)
	require.NoError(t, w.Flush())
	for i, l := range []struct {
		tool func(context.Context, *cli.Env, []string) int
		line string
		code int
		want string // regular expression for the expected output
	}{
		{DFSAdmin, "-evictWriters " + dn, 0, "Requested writer eviction to datanode " + dn},
		{DFSAdmin, "-getDatanodeInfo " + dn, 0, `Uptime: \d+, Software version: 3\S+, Config version: core-\S+`},
		{DFSAdmin, "-getDatanodeInfo 127.0.0.1:1", 255, "getDatanodeInfo: Datanode unreachable. .*refused"},
		{DFSAdmin, "-getDatanodeInfo x", 255, "getDatanodeInfo: Does not contain a valid host:port authority: x\nUsage: .*"},
		{DFSAdmin, "-triggerBlockReport " + dn, 0, `Triggering a full block report on \S+\.`},
		{DFSAdmin, "-triggerBlockReport -incremental " + dn + " -namenode " + nn, 0, `Triggering an incremental block report on \S+ to namenode \S+\.`},
		{DFSAdmin, "-triggerBlockReport " + dn + " -namenode h:1", 1, "triggerBlockReport error: h:1 is not a NameNode of this DataNode"},
		{DFSAdmin, "-triggerBlockReport", 255, "Usage: .*"},
		{DFSAdmin, "-triggerBlockReport -incremental", 1, "You must specify a host:port pair."},
		{DFSAdmin, "-triggerBlockReport " + dn + " x", 1, "Can't understand arguments: x"},
		{DFSAdmin, "-setBalancerBandwidth 5m", 0, "Balancer bandwidth is set to 5242880"},
		{DFSAdmin, "-getBalancerBandwidth " + dn, 0, `Balancer bandwidth is \d+ bytes per second\.`},
		{DFSAdmin, "-getVolumeReport " + dn, 0, `Active Volumes : 1\n\nDirectory: (?s:.*)Blocks: \d+`},
		{DFSAdmin, "-refreshNamenodes " + dn, 0, ""},
		{DFSAdmin, "-deleteBlockPool " + dn + " BP-1", 0, ""},
		{DFSAdmin, "-deleteBlockPool " + dn + " " + c.DataNode(0).DataNode().PoolID() + " force", 255, `deleteBlockPool: The block pool \S+ is still running\..*`},
		{DFSAdmin, "-deleteBlockPool " + dn + " BP-1 x", 255, "Usage: .*"},
		{DFSAdmin, "-refresh " + nn + " x", 255, `Failed to get response.\n\nrefresh: .*`},
		{DFSAdmin, "-rollingUpgrade", 0, "QUERY rolling upgrade ...\nThere is no rolling upgrade in progress or rolling upgrade has already been finalized."},
		{DFSAdmin, "-rollingUpgrade prepare", 0, "PREPARE rolling upgrade ...\nProceed with rolling upgrade:\n  Block Pool ID: BP-.*\n     Start Time: .*\n  Finalize Time: <NOT FINALIZED>"},
		{DFSAdmin, "-rollingUpgrade query", 0, "QUERY rolling upgrade ...\nProceed with rolling upgrade:\n.*\n.*\n  Finalize Time: <NOT FINALIZED>"},
		{DFSAdmin, "-rollingUpgrade finalize", 0, "FINALIZE rolling upgrade ...\nRolling upgrade is finalized.\n.*\n.*\n  Finalize Time: .*=[0-9]+."},
		{DFSAdmin, "-reconfig namenode " + nn + " start", 1, `Node \[\S+\] reconfiguring: This server was not started from a configuration.*`},
		{DFSAdmin, "-reconfig namenode " + nn + " status", 0, `Reconfiguring status for node \[\S+\]: no task was found.`},
		{DFSAdmin, "-reconfig datanode livenodes status", 0, "(Reconfiguring status for node .*: no task was found.\n){2}Retrieval of reconfiguration status successful on 2 nodes, failed on 0 nodes."},
		{DFSAdmin, "-reconfig x " + nn + " status", 1, "Node type x does not support reconfiguration."},
		{DFSAdmin, "-reconfig namenode " + nn + " x", 255, "Unknown operation: x"},
		{DFSAdmin, "-provisionSnapshotTrash /", 255, "provisionSnapshotTrash: / is not a snapshottable directory.\nUsage: .*"},
		{DFSAdmin, "-allowSnapshot /", 0, "Allowing snapshot on / succeeded"},
		{DFSAdmin, "-provisionSnapshotTrash /", 0, "Successfully provisioned snapshot trash at /.Trash"},
		{DFSAdmin, "-provisionSnapshotTrash -all", 0, "Successfully provisioned snapshot trash at /.Trash"},
		{DFSAdmin, "-disallowSnapshot /", 0, "Disallowing snapshot on / succeeded"},
		{DFSAdmin, "-fetchImage .", 0, ""},
		{DFSAdmin, "-fetchImage nosuch/x", 255, "fetchImage: .*"},
		{DFSAdmin, "-shutdownDatanode " + dn + " x", 255, "Usage: .*"},
		{Debug, "recoverLease -path /nosuch", 1, "recoverLease got exception: File does not exist: /nosuch\nGiving up on recoverLease for /nosuch after 1 try"},
		{EC, "-listPolicies", 0, "(?s)Erasure Coding Policies:.*Id=1], State=ENABLED.*"},
		{EC, "-listCodecs", 0, "(?s)Erasure Coding Codecs: .*XOR_GO]"},
		{EC, "-getPolicy -path /", 0, "The erasure coding policy of / is unspecified"},
		{EC, "-getPolicy -path /nosuch", 2, "FileNotFoundException: Path not found: /nosuch"},
		{EC, "-setPolicy -path / -replicate", 0, "Set replication erasure coding policy on /\nWarning: setting .* to replication erasure coding policy"},
		{EC, "-setPolicy -path / -policy RS-3-2-1024k", 3, "RemoteException: .*"},
		{EC, "-unsetPolicy -path /", 0, "Unset erasure coding policy from /\nWarning: .*"},
		{EC, "-unsetPolicy -path /", 2, "NoECPolicySetException: No erasure coding policy explicitly set on /\nUse .*"},
		{EC, "-verifyClusterSetup", 2, "9 DataNodes are required for the erasure coding policies: RS-6-3-1024k. .*"},
		{CacheAdmin, "-listPools", 0, "Found 0 results."},
		{CacheAdmin, "-listDirectives -path /", 0, "Found 0 entries"},
		{CacheAdmin, "-removePool x", 2, "InvalidRequestException: Cannot remove non-existent cache pool x"},
		{CacheAdmin, "-removeDirective 7", 2, "InvalidRequestException: No directive with ID 7 found."},
		{CacheAdmin, "-removeDirective x", 1, "Invalid directive ID x: expected a numeric value."},
		{CacheAdmin, "-addPool x", 2, "-addPool: not supported. .*"},
		{Crypto, "-listZones", 0, "\n?"},
		{Crypto, "-getFileEncryptionInfo -path /f", 2, "No FileEncryptionInfo found for path /f"},
		{Crypto, "-createZone -keyName k -path /", 2, "RemoteException: Can't create an encryption zone for / since no key provider is available."},
	} {
		code, out := run(l.tool, l.line)
		require.Equal(t, l.code, code, "%s\n%s", l.line, out)
		require.Regexp(t, regexp.MustCompile("^"+l.want+"$"), strings.TrimSuffix(out, "\n"), "%d: %s", i, l.line)
	}
	_, err = w.Write([]byte("end"))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	st, err := c.Client().Stat(t.Context(), "/f")
	require.NoError(t, err)
	require.EqualValues(t, 100_003, st.Length)

	images, err := filepath.Glob(filepath.Join(dir, "fsimage_*"))
	require.NoError(t, err)
	require.Len(t, images, 1)
	b, err := os.ReadFile(images[0])
	require.NoError(t, err)
	require.NotEmpty(t, b)

	code, out := run(DFSAdmin, "-shutdownDatanode "+dn)
	require.Zero(t, code, out)
	require.Equal(t, fmt.Sprintf("Submitted a shutdown request to datanode %s\n", dn), out)
	<-c.DataNode(0).Done()
}
