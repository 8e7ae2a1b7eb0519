package admin

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/site"
	"redoubt/internal/test/long"
)

func TestReportsSkipSilentNameNode(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: -1, HTTPPort: -1})
	sources := site.Sources{Dirs: []string{writeClusterConf(t, c)}}
	c.NameNodeHandle(0).Pause()
	defer c.NameNodeHandle(0).Resume()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second) // less than the RPC timeout
	defer cancel()
	var running sync.WaitGroup
	run := func(command func(context.Context, *cli.Env, []string) int, arg string) {
		running.Go(func() {
			var out bytes.Buffer
			env := &cli.Env{Stdout: &out, Stderr: &out, User: c.User(), Sources: sources}
			assert.Zero(t, command(ctx, env, []string{arg}), arg)
			assert.Contains(t, out.String(), "no response within 5s", arg)
		})
	}
	run(DFSAdmin, "-report")
	run(HAAdmin, "-getAllServiceState")
	running.Wait()
}
