package miniclustercmd

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// TestFaultInjectionCommands injects and repairs faults through a minicluster's standard input, and
// checks that each line gets one response.
func TestFaultInjectionCommands(t *testing.T) {
	o := &options{cfg: minicluster.Config{NameNodes: 1, Datanodes: 2}}
	c := minicluster.Start(t, o.cfg)
	var out bytes.Buffer
	serveFaultInjectionCommands(
		t.Context(),
		&cli.Env{
			Stdin: strings.NewReader(
				"kill dn1\nstart dn1\n\ndisconnect dn2\nreconnect dn2\npause dn2\nresume dn2\nrestart nn1\nsettle\nkill dn3\ncorrupt /none\nbreak it\n",
			),
			Stdout: &out,
		},
		c,
		o,
	)
	responses := strings.Split(strings.TrimSpace(out.String()), "\n")
	require.Len(t, responses, 11)
	require.Equal(t, strings.Fields("ok ok ok ok ok ok ok ok"), responses[:8])
	require.Equal(t, "error: unknown node dn3: NameNodes are nn1 to nn1, DataNodes dn1 to dn2", responses[8])
	require.Contains(t, responses[9], "/none")
	require.Contains(t, responses[10], `"break it" is not one of: kill`)
	require.NotNil(t, c.DataNode(0))
}

func TestPowerCutCommands(t *testing.T) {
	var o options
	var out strings.Builder
	e := &cli.Env{Stdout: &out, Stderr: &out}
	status, _ := o.parseArgs(e, []string{"--in-memory", "--dir=x"})
	require.Equal(t, cli.ExitUsage, status)
	require.Contains(t, out.String(), "--dir and --in-memory are mutually exclusive")

	_, mustExit := o.parseArgs(e, []string{"--in-memory", "--datanodes=1"})
	require.False(t, mustExit)
	o.cfg.Log = nil
	c := minicluster.Start(t, o.cfg)
	tell := func(lines string) string {
		out.Reset()
		e.Stdin = strings.NewReader(lines)
		serveFaultInjectionCommands(t.Context(), e, c, &o)
		return out.String()
	}
	require.Equal(t, "ok\nok: nn1 active, dn1 stopped\n", tell("powercut dn1\nstatus"))
	require.Equal(t, "ok\nok: nn1 stopped, dn1 stopped\n", tell("powercut all\nstatus"))
	require.Equal(t, "ok\nok: nn1 active, dn1 running\n", tell("start all\nstatus"))
	require.Equal(t, "error: block \"x\": want its index in the file, starting at 0\n", tell("corrupt /f x"))

	// A node that has exited by itself is stopped too.
	tell("unplug dn1")
	<-c.DataNode(0).Done()
	require.Equal(t, "ok: nn1 active, dn1 stopped\n", tell("status"))
	require.Equal(t, "ok\nok\n", tell("plug dn1\nrestart dn1"))
}

func TestEveryCommandGetsAResponse(t *testing.T) {
	long.SkipIfSampling(t)
	o := &options{cfg: minicluster.Config{NameNodes: 1, Datanodes: 1, DeadAfter: time.Second}}
	c := minicluster.Start(t, o.cfg)
	_, err := c.NameNode().SetSafeMode(t.Context(), &protocol.Caller{User: c.User()}, dfs.SafeModeEnter)
	require.NoError(t, err)
	var out strings.Builder
	e := &cli.Env{Stdin: strings.NewReader("kill " + strings.Repeat("x", 1<<17) + "\nsettle\n"), Stdout: &out}
	serveFaultInjectionCommands(t.Context(), e, c, o)
	require.Regexp(t, `^error: unknown node x+: .*\nerror: nothing is repaired in safe mode: .*\n$`, out.String())
}

func TestRestartedNameNodeIsUsableAtOnce(t *testing.T) {
	long.SkipIfSampling(t)
	o := &options{cfg: minicluster.Config{NameNodes: 1, Datanodes: 3}}
	c := minicluster.Start(t, o.cfg)
	var out strings.Builder
	e := &cli.Env{Stdin: strings.NewReader("kill dn1\npause dn2\nrestart nn1\nstatus\n"), Stdout: &out}
	serveFaultInjectionCommands(t.Context(), e, c, o)
	require.Equal(t, 1, c.NameNode().BlockStats().Nodes.Live)
	require.Equal(t, "ok\nok\nok\nok: nn1 active, dn1 stopped, dn2 unreachable, dn3 running\n", out.String())
}
