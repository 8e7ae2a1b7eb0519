package httpfs

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/site"
	_ "redoubt/internal/test/hermetic"
)

// The gateway serves the configured cluster until it is interrupted, and reports startup errors.
func TestGatewayServesConfiguredCluster(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	out, outWriter := io.Pipe()
	ended := make(chan int, 1)
	env := &cli.Env{Stdin: strings.NewReader(""), Stdout: outWriter, Stderr: io.Discard, User: c.User(), Dir: t.TempDir(),
		Sources: site.Sources{Set: []string{"fs.defaultFS=" + c.URI()}, LookupEnv: func(string) (string, bool) { return "", false }}}
	go func() { ended <- Run(ctx, env, []string{"--listen", "127.0.0.1:0"}) }()
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	at := strings.Fields(line)[1]
	for path, want := range map[string]int{at + "/?op=GETFILESTATUS": 200, at + "/none?op=GETFILESTATUS": 404,
		strings.TrimSuffix(at, "/webhdfs/v1") + "/healthz": 200} {
		reply, err := http.Get(path)
		require.NoError(t, err)
		reply.Body.Close()
		require.Equal(t, want, reply.StatusCode, path)
	}
	stop()
	require.Zero(t, <-ended)

	var stderr strings.Builder
	env.Stderr, env.Stdout = &stderr, io.Discard
	require.Equal(t, cli.ExitFailed, Run(t.Context(), env, []string{"--listen", "nonsense"}))
	require.Contains(t, stderr.String(), "nonsense")
}
