package admin

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// Every command that takes a path accepts a full URI of a non-default file system, and prints the
// same output as for the bare path.
func TestCommandsAcceptFullURIs(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, HTTPPort: 0})
	run := func(tool func(context.Context, *cli.Env, []string) int, fs, line string) (int, string) {
		var out bytes.Buffer
		e := &cli.Env{Stdout: &out, Stderr: &out, User: c.User(), Dir: "/"}
		args := append([]string{"-fs", fs, "-D", "dfs.namenode.http-address=" + c.HTTPAddr()}, strings.Fields(line)...)
		code := tool(t.Context(), e, args)
		return code, strings.ReplaceAll(out.String(), c.URI(), "")
	}
	err := c.Client().Mkdirs(t.Context(), "/d", client.MkdirsOptions{})
	require.NoError(t, err)
	w, err := c.Client().Create(t.Context(), "/d/open", client.CreateOptions{})
	require.NoError(t, err)
	defer w.Close()
	for _, l := range []struct {
		tool func(context.Context, *cli.Env, []string) int
		line string // command line; "@" is replaced by the cluster's URI or by ""
	}{
		{DFSAdmin, "-allowSnapshot @/d"},
		{DFSAdmin, "-provisionSnapshotTrash @/d"},
		{DFSAdmin, "-listOpenFiles -path @/d"},
		{DFSAdmin, "-setQuota 9 @/d"},
		{DFSAdmin, "-setSpaceQuota 1g @/d"},
		{DFSAdmin, "-clrQuota @/d"},
		{DFSAdmin, "-clrSpaceQuota @/d"},
		{SnapshotDiff, "@/d . ."},
		{LsSnapshot, "@/d"},
		{StoragePolicies, "-setStoragePolicy -path @/d -policy HOT"},
		{StoragePolicies, "-getStoragePolicy -path @/d"},
		{StoragePolicies, "-unsetStoragePolicy -path @/d"},
		{EC, "-getPolicy -path @/d"},
		{Debug, "recoverLease -path @/d"},
		{Fsck, "@/d"},
	} {
		code, want := run(l.tool, c.URI(), strings.ReplaceAll(l.line, "@", ""))
		got, text := run(l.tool, "file:///", strings.ReplaceAll(l.line, "@", c.URI()))
		require.Equal(t, code, got, "%s: %s", l.line, text)
		if l.line != "@/d" { // fsck's output contains a timestamp, so it cannot be compared
			require.Equal(t, want, text, l.line)
		}
	}
	code, text := run(DFSAdmin, c.URI(), "-setQuota 9 "+c.URI()+"/d hdfs://other:1/d")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, text, "The paths are in two clusters")
	code, text = run(DFSAdmin, c.URI(), "-allowSnapshot file:///d")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, text, "is not an HDFS file system")
}

// A quota command rejects a bare path if another argument is the URI of a non-default cluster.
func TestQuotaRejectsPathsInDifferentClusters(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: -1})
	err := c.Client().Mkdirs(t.Context(), "/d", client.MkdirsOptions{})
	require.NoError(t, err)
	for _, args := range [][]string{
		{"-fs", "hdfs://127.0.0.1:1", "-setQuota", "9", "/d", c.URI() + "/other"},
		{"-fs", c.URI(), "-setQuota", "9", "/d", "file:///other"},
	} {
		var out bytes.Buffer
		code := DFSAdmin(t.Context(), &cli.Env{Stdout: &out, Stderr: &out, User: c.User()}, args)
		require.Equal(t, cli.ExitUsage, code, out.String())
		summary, err := c.Client().ContentSummary(t.Context(), "/d")
		require.NoError(t, err)
		require.EqualValues(t, -1, summary.NSQuota, args)
	}
}
