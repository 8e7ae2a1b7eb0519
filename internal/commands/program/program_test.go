package program

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/node"
	"redoubt/internal/site"
	_ "redoubt/internal/test/hermetic"
)

// runApp runs a test program with the commands "check" and "format". The latter only prints the
// value of its --clusterid flag.
func runApp(t *testing.T, needs Requirements, args ...string) (code int, stdout, stderr string) {
	format := func(_ context.Context, a *App, args []string) int {
		flags := a.NewFlagSet("format", "Formats.")
		id := flags.String("clusterid", "", "the cluster's `ID`")
		_, code, done := a.ParseFlagsAndLoadConfig(flags, args, nil)
		if !done {
			_, err := a.Stdout.Write([]byte(*id))
			require.NoError(t, err)
		}
		return code
	}
	addNoFlags := func(a *App, f *pflag.FlagSet) ConfigLoader {
		return func(args []string) (*config.Conf, int, bool) { return a.ParseFlagsAndLoadConfig(f, args, nil) }
	}
	var out, errOut strings.Builder
	app := App{
		Name:  "namenode",
		Reads: config.NameNode,
		Load: func(from site.Sources) (*config.Conf, error) {
			return config.Load(from, config.NameNode)
		},
		Commands: []Command{
			{Name: "format", Run: format},
			NewCheckCommand(addNoFlags, func(*config.Conf) (Requirements, error) { return needs, nil }),
		},
		Stdout:    &out,
		Stderr:    &errOut,
		LookupEnv: func(string) (string, bool) { return "", false },
	}
	code = app.Run(t.Context(), args)
	return code, out.String(), errOut.String()
}

func TestHadoopStyleFlagsAreAccepted(t *testing.T) {
	for _, line := range []string{
		"format --clusterid CID-Ab",
		"-format -clusterId CID-Ab",
		"-FORMAT -clusterId=CID-Ab",
	} {
		code, stdout, stderr := runApp(t, Requirements{}, strings.Fields(line)...)
		require.Equal(t, ExitOK, code, stderr)
		require.Equal(t, "CID-Ab", stdout, line)
	}
}

// Lower-casing changes the length of these values, because U+0130 becomes a plain i.
func TestFlagValuesAreKeptByteForByte(t *testing.T) {
	for _, value := range []string{"İstanbul", "İİ=x"} {
		code, stdout, stderr := runApp(t, Requirements{}, "format", "-clusterId="+value)
		require.Equal(t, ExitOK, code, stderr)
		require.Equal(t, value, stdout)
	}
}

func TestUsageErrorsGoToStderr(t *testing.T) {
	for line, want := range map[string]string{
		"":                             "Usage: namenode",
		"formt":                        "did you mean format?",
		"format --clusterud x":         "did you mean --clusterid?",
		"format extra":                 `"extra"`,
		"format -D dfs.replication=no": "dfs.replication",
	} {
		code, stdout, stderr := runApp(t, Requirements{}, strings.Fields(line)...)
		require.Equal(t, ExitUsage, code, line)
		require.Empty(t, stdout, line)
		require.Contains(t, stderr, want, line)
	}
}

func TestHelpGoesToStdout(t *testing.T) {
	for line, want := range map[string]string{
		"help":          "completion",
		"help format":   "--clusterid ID",
		"help settings": "dfs.namenode.name.dir",
	} {
		code, stdout, stderr := runApp(t, Requirements{}, strings.Fields(line)...)
		require.Equal(t, ExitOK, code, line)
		require.Contains(t, stdout, want, line)
		require.Empty(t, stderr, line)
	}
}

func TestCheckFailsIfAPortIsInUse(t *testing.T) {
	needs := Requirements{HTTP: "127.0.0.1:0", Web: node.WebConfig{Policy: node.HTTPOnly}}
	code, stdout, _ := runApp(t, needs, "check")
	require.Equal(t, ExitOK, code, stdout)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	needs.Ports = map[string]string{"RPC": listener.Addr().String()}
	code, stdout, _ = runApp(t, needs, "check")
	require.Equal(t, ExitFailed, code)
	require.Regexp(t, "FAILED.*"+listener.Addr().String(), stdout)
}

func TestHelpListsKeysAndDefaults(t *testing.T) {
	var b strings.Builder
	b.WriteString("\n")
	require.NoError(t, WriteSettingsHelp(&b, config.Shell))
	for _, k := range config.SupportedKeys(config.Shell) {
		require.Contains(t, b.String(), "\n"+k.Name+" (")
	}
	for line := range strings.Lines(b.String()) {
		if strings.HasPrefix(line, " ") { // a name and its default are not wrapped
			require.LessOrEqual(t, len(line), 81, line)
		}
	}
	require.Contains(t, b.String(), "dfs.replication (3)\n    ")
}
