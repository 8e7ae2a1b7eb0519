package bench

import (
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/site"
)

func TestIOBenchmark(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	var out strings.Builder
	env := &cli.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: io.Discard, User: c.User(), Dir: t.TempDir(),
		Sources: site.Sources{LookupEnv: func(string) (string, bool) { return "", false }}}
	require.Zero(t, Run(t.Context(), env, []string{"io", "-fs", c.URI(), "--files", "1", "--mib", "1", "--replication", "1", "--reads", "1"}))
	require.Regexp(t, `(?s)write +\d.*read +\d`, out.String())
	out.Reset()
	require.Zero(t, Run(t.Context(), env, []string{"io", "-fs", c.URI(), "--files", "20", "--kib", "70", "--replication", "1", "--reads", "1", "--preads", "50",
		"--threads", "4", "--server-pid", strconv.Itoa(os.Getpid())}))
	require.Regexp(t, `(?s)20 files of 70 KiB.*write +\d.*read +\d.*pread +\d.*\d\.\d+\n$`, out.String())
}

func TestBenchmarksRefuseExistingDirectory(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	user := c.Client()
	err := user.Mkdirs(t.Context(), "/data/precious", client.MkdirsOptions{})
	require.NoError(t, err)
	for _, benchmark := range []string{"io", "namenode"} {
		var stderr strings.Builder
		env := &cli.Env{
			Stdout: io.Discard, Stderr: &stderr, User: c.User(), Dir: t.TempDir(),
			Sources: site.Sources{LookupEnv: func(string) (string, bool) { return "", false }},
		}
		code := Run(t.Context(), env, []string{benchmark, "-fs", c.URI(), "--dir", "/data"})
		require.Equal(t, cli.ExitFailed, code, benchmark)
		require.Contains(t, stderr.String(), "/data already exists")
		_, err = user.Stat(t.Context(), "/data/precious")
		require.NoError(t, err, benchmark)
	}
}
