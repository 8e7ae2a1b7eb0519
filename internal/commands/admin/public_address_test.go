package admin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

func TestSetPublicAddress(t *testing.T) {
	ha := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: -1, External: true})
	closed := minicluster.Start(t, minicluster.Config{Datanodes: -1})
	standby := (ha.Leader() + 1) % 3
	internal, external := "-fs hdfs://"+ha.RPCAddrs()[standby], "-fs hdfs://"+ha.ExternalAddrs()[standby]
	t.Setenv("HADOOP_CONF_DIR", ha.ConfDir())
	want := ha.PublicAddrs()
	for _, c := range []struct {
		user, options, addr string
		code                int
		says                string
	}{
		{ha.User(), internal, "first:1", 0, "External clients are now directed to first:1"},
		{ha.User(), external, "192.0.2.1:2", 0, "External clients are now directed to 192.0.2.1:2"},
		{ha.User(), internal, "host", cli.ExitUsage, `"host" is not HOST:PORT`},
		{ha.User(), internal, "[::1]:1", cli.ExitUsage, "want a host name or an IPv4 address"},
		{"joe", external, "host:1", cli.ExitUsage, "Superuser privilege is required"},
		{ha.User(), "", "host:1", cli.ExitUsage, "Each NameNode has its own public address: name one with -fs"},
		{closed.User(), "-fs " + closed.URI(), "host:1", cli.ExitUsage, "no external port: set redoubt.external.address"},
	} {
		var out strings.Builder
		args := append(strings.Fields(c.options), "-setPublicAddress", c.addr)
		code := DFSAdmin(t.Context(), &cli.Env{Stdout: &out, Stderr: &out, User: c.user}, args)
		require.Contains(t, out.String(), c.says, args)
		require.Equal(t, c.code, code, args)
		if code == 0 {
			want[standby] = c.addr
		}
		require.Equal(t, want, ha.PublicAddrs(), args)
	}
}
