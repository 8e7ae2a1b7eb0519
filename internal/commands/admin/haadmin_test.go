package admin

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/site"
	"redoubt/internal/test/long"
)

// TestHAAdminCommandsOnRaftGroup runs haadmin against a Raft group of three NameNodes. The expected
// messages and exit codes of the standard commands were recorded from Hadoop's haadmin.
func TestHAAdminCommandsOnRaftGroup(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	c, err := minicluster.New(t.Context(), minicluster.Config{
		Dir: t.TempDir(), NameNodes: 3, Datanodes: -1, HTTPPort: -1,
		// Only the commands may change the leader, even on a busy machine.
		NameNode: func(cfg *namenode.Config) { cfg.Group.ElectionTimeout = 3 * time.Second },
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	require.Eventually(t, func() bool { return c.NameNodeAt(1).SafeModeText()+c.NameNodeAt(2).SafeModeText() == "" }, time.Minute, time.Millisecond,
		"a NameNode in safe mode is not ready to lead")
	conf := t.TempDir()
	require.NoError(t, c.WriteConf(conf))
	text, err := os.ReadFile(filepath.Join(conf, "core-site.xml"))
	require.NoError(t, err)
	require.Contains(t, string(text), "<value>hdfs://"+minicluster.Nameservice+"</value>")
	run := func(args string) (out, errs string, code int) {
		var o, e bytes.Buffer
		env := &cli.Env{Stdin: strings.NewReader(""), Stdout: &o, Stderr: &e, User: cli.EffectiveUser(), Sources: site.Sources{Dirs: []string{conf}}}
		code = HAAdmin(t.Context(), env, strings.Fields(args))
		return o.String(), e.String(), code
	}
	for _, row := range []struct {
		args, out, errs string
		code            int
	}{
		{"-getServiceState nn1", "active\n", "", 0},
		{"-checkHealth nn2", "", "", 0},
		{"-failover nn1 nn2", "Failover from nn1 to nn2 successful\n", "", 0},
		{"-getServiceState nn1", "standby\n", "", 0},
		{"-failover nn1 nn2", "", "Failover failed: Can't failover to an active service\n", 255},
		{"-transitionToActive nn3", "", "transitionToActive: Node nn2 is already active\nUsage: haadmin [-ns <nameserviceId>] [-transitionToActive [--forceactive] <serviceId>]\n", 255},
		{"-transitionToActive --forceactive nn3", "", "", 0},
		{"-transitionToObserver nn3", "", "Operation failed: Cannot transition from 'active' to 'observer'\n", 255},
		{"-transitionToObserver nn1", "", "", 0},
		{"-getServiceState nn1", "observer\n", "", 0},
		{"-transitionToStandby nn1", "", "", 0},
		{"-getServiceState", "", "getServiceState: incorrect number of arguments\nUsage: haadmin [-ns <nameserviceId>] [-getServiceState <serviceId>]\n", 255},
		{"-getServiceState nn9", "", "Illegal argument: Unable to determine service address for namenode 'nn9'\n", 255},
		{"-help getServiceState", "-getServiceState [<serviceId>]: Returns the state of the service\n", "", 0},
		{"-addMember nn2", "NameNode nn2 is one of 3 voters\n", "", 0},
	} {
		out, errs, code := run(row.args)
		require.Equal(t, row.out, out, row.args+errs)
		require.Equal(t, row.errs, errs, row.args)
		require.Equal(t, row.code, code, row.args)
	}
	_, errs, code := run("-foo")
	require.True(t, strings.HasPrefix(errs, "foo: Unknown command\nUsage: haadmin [-ns <nameserviceId>]\n    [-checkHealth <serviceId>]\n"), errs)
	require.Equal(t, 255, code)

	for args, want := range map[string]string{
		"":                                   "Usage: haadmin .*",
		"getServiceState nn1":                "Bad command 'getServiceState': expected command starting with '-'\nUsage: .*",
		"-ns":                                "Missing nameservice ID\nUsage: .*",
		"-ns nowhere -getServiceState nn1":   "Illegal argument: .*",
		"-help nosuch":                       "-nosuch: Unknown command\nUsage: .*",
		"-failover nn1":                      "failover: incorrect arguments\nUsage: .*",
		"-failover nn1 nn1":                  "Failover failed: Can't failover a service to itself\n",
		"-transitionToActive --forcefence x": "Illegal argument: Unable to determine service address for namenode 'x'\n",
	} {
		_, errs, code := run(args)
		require.Equal(t, 255, code, args)
		require.Regexp(t, "^"+want, errs, args)
	}
	states, _, code := run("-getAllServiceState")
	require.Zero(t, code)
	require.Regexp(t, `^(\S+:\d+ +(active|standby|observer) +\n){3}$`, states)
	checkDFSAdminOutputOnHACluster(t, conf, map[string]string{
		"-refreshNodes":                        `(Refresh nodes successful for \S+\n){3}`,
		"-safemode get":                        `(Safe mode is OFF in \S+\n){3}`,
		"-restoreFailedStorage check":          `(restoreFailedStorage is set to \w+ for \S+\n){3}`,
		"-upgrade query":                       `(Upgrade finalized for \S+\n){3}`,
		"-refreshUserToGroupsMappings":         `(Refresh user to groups mapping successful for \S+\n){3}`,
		"-refreshSuperUserGroupsConfiguration": `(Refresh super user groups configuration successful for \S+\n){3}`,
		"-refreshCallQueue":                    `(Refresh call queue successful for \S+\n){3}`,
		"-report":                              `(?s:.*)NameNodes \(3\):\nNAME +ADDRESS(?s:.*)`,
	})

	// Remove the running active NameNode from the Raft group, then add it again.
	for _, step := range [][2]string{
		{"-removeMember nn3", "NameNode nn3 has left the Raft group"},
		{"-addMember nn3", "NameNode nn3 is one of 3 voters"},
		{"-transitionToActive --forceactive nn3", ""},
	} {
		out, errs, code := run(step[0])
		require.Zero(t, code, errs)
		require.Contains(t, out, step[1])
	}

	c.NameNodeHandle(0).Kill()
	checkDFSAdminOutputOnHACluster(t, conf, map[string]string{
		"-refreshNodes": `(Refresh nodes successful for \S+\n){2}Refresh nodes failed for \S+\n`,
		"-report":       `(?s:.*)WARNING: NameNode \S+ is unreachable: (?s:.*)`,
	})
	out, _, code := run("-members")
	require.Zero(t, code)
	require.Regexp(t, `nn1 .* unreachable .*\nnn2 .* standby .*\nnn3 .* active `, out)
	require.Contains(t, out, "WARNING: NameNode nn1 is unreachable")
	out, errs, code = run("-failover nn3 nn1")
	require.Equal(t, 255, code, out)
	require.Contains(t, errs, "Failover failed: Unable to get service state for NameNode at ")
	out, _, _ = run("-getServiceState nn3")
	require.Equal(t, "active\n", out, "it goes on")
	out, _, code = run("-removeMember nn1")
	require.Zero(t, code)
	require.Contains(t, out, "NameNode nn1 has left the Raft group")
	out, _, _ = run("-members")
	require.NotContains(t, out, "nn1")
	require.Contains(t, out, "2 voters, which tolerate no more failures than 1")

	c.NameNodeHandle(1).Kill()
	out, _, code = run("-members")
	require.Zero(t, code)
	require.Contains(t, out, "WARNING: 1 of 2 voting NameNodes are unreachable: reads and writes fail until a quorum is restored")
	cl, err := client.Open(client.Config{NameNodes: []string{c.RPCAddrs()[2], c.RPCAddrs()[1]}, User: c.User(), RetryTimeout: 200 * time.Millisecond})
	require.NoError(t, err)
	_, err = cl.Stat(t.Context(), "/")
	require.ErrorContains(t, err, "no NameNode is active: "+c.RPCAddrs()[2]+" is a standby. ")
	require.NoError(t, cl.Close())
}

// checkDFSAdminOutputOnHACluster runs dfsadmin commands that contact every NameNode, and checks
// that each succeeds with the expected output.
func checkDFSAdminOutputOnHACluster(t *testing.T, confDir string, wantByCommand map[string]string) {
	for line, want := range wantByCommand {
		var o, e bytes.Buffer
		env := &cli.Env{Stdout: &o, Stderr: &e, User: cli.EffectiveUser(), Sources: site.Sources{Dirs: []string{confDir}}}
		require.Zero(t, DFSAdmin(t.Context(), env, strings.Fields(line)), "%s: %s", line, e.String())
		require.Regexp(t, "^"+want+"$", o.String()+e.String(), line)
	}
}
