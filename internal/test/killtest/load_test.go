package killtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/lab/workload"
)

const (
	loadClients = 6
	// opTimeout bounds one operation. The outcome of an operation that times out is unknown.
	opTimeout = 2 * time.Minute
)

// load is the workload that uses a cluster while its processes are killed.
type load struct {
	*workload.Driver
	workload     *workload.Workload
	progressGaps stallMeter
}

// startLoad starts the workload, with a directory for each of the given storage policies.
func startLoad(t *testing.T, c *testCluster, policies ...string) *load {
	admin := c.newClient(t)
	cfg := workload.Config{
		BlockSize:    1 << 20,
		ClientConfig: func(int) client.Config { return c.clientConfig(t) },
		Timeout:      opTimeout,
	}
	for _, policy := range policies {
		dir := workload.Dir{Path: "/" + policy, Scheme: policy, Replication: 3}
		err := admin.Mkdirs(t.Context(), dir.Path, client.MkdirsOptions{})
		require.NoError(t, err)
		require.NoError(t, admin.SetStoragePolicy(t.Context(), dir.Path, policy))
		cfg.Dirs = append(cfg.Dirs, dir)
	}
	l := &load{workload: workload.New(cfg)}
	t.Cleanup(l.workload.Close)
	require.NoError(t, l.workload.Setup(t.Context()))
	onResult := func(op workload.Op, r workload.Result) {
		switch r.Outcome {
		case workload.OK:
			l.progressGaps.recordProgress()
		case workload.Unavailable: // expected while servers are killed
			t.Logf("%s %s failed: %v", op.Kind, r.Path, r.Err)
		}
	}
	l.Driver = l.workload.StartDriver(t.Context(), *seed, loadClients, onResult)
	t.Cleanup(l.Stop)
	return l
}

// waitForMoreAckedOps waits until the given number of further operations have been acknowledged,
// including a write.
func (l *load) waitForMoreAckedOps(t *testing.T, more int) {
	before := l.workload.Counts()
	pollUntil(t, 2*time.Minute, "progress of the load", func(context.Context) (bool, string) {
		now := l.workload.Counts()
		done := now.OK >= before.OK+more && now.BytesWritten > before.BytesWritten
		return done, fmt.Sprintf("%+v, earlier %+v", now, before)
	})
}

// verifyAllFiles reads every file back and checks the history. The load must be paused.
func (l *load) verifyAllFiles(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	require.Empty(t, l.workload.Verify(ctx))
	require.NoError(t, ctx.Err())
	t.Logf("verified after %+v", l.workload.Counts())
}
