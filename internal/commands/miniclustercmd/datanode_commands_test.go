package miniclustercmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

func TestAddedDataNodeAcceptsCommands(t *testing.T) {
	o := &options{cfg: minicluster.Config{NameNodes: 1, Datanodes: -1}}
	c := minicluster.Start(t, o.cfg)
	tell := func(command string) string {
		var out strings.Builder
		serveFaultInjectionCommands(t.Context(), &cli.Env{Stdin: strings.NewReader(command), Stdout: &out}, c, o)
		return strings.TrimSpace(out.String())
	}

	require.Equal(t, `error: rack "dn1": want a path such as /rack1`, tell("add dn1"))
	require.Equal(t, "ok: dn1", tell("add"))
	require.Equal(t, 1, c.NameNode().BlockStats().Nodes.Live)
	require.Equal(t, "ok: nn1 active, dn1 running", tell("status"))

	// Another process may take a port while the DataNode is stopped, so try again on new ports. A
	// listener that the DataNode has leaked makes every attempt fail.
	var id dfs.DataNodeID
	for attempt := 1; ; attempt++ {
		id = c.DataNode(0).DataNode().ID()
		require.Equal(t, "ok", tell("stop dn1"))
		require.Equal(t, "error: DataNode 1 is not a running DataNode", tell("describe dn1"))

		response := tell("start dn1 same-ports")
		if !strings.Contains(response, "in use") || attempt == 5 {
			require.Equal(t, "ok", response)
			break
		}
		require.Equal(t, "ok", tell("start dn1"))
	}
	require.Regexp(t, fmt.Sprintf("^ok: uuid=%s .* data=%d rpc=%d ", id.UUID, id.XferPort, id.IPCPort), tell("describe dn1"))
}
