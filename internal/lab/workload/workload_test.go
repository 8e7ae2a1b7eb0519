package workload_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/workload"
	"redoubt/internal/test/deterministic"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/simnet"
	"redoubt/internal/test/simulate"
)

var (
	replicated = workload.Dir{Path: "/r", Scheme: "replicated", Replication: 3, MaxReplication: 4}
	striped    = workload.Dir{Path: "/s", Scheme: "striped", Striped: true}
	raid5      = workload.Dir{Path: "/p", Scheme: "raid5"}
)

// testEnv holds a Workload and the simulated cluster that it runs against.
type testEnv struct {
	*workload.Workload
	t       *testing.T
	cluster *simulate.Cluster
	admin   *client.Client // client for changes that the workload does not track
	// adjustClient modifies the configuration of each client that the workload opens from now on.
	adjustClient func(*client.Config)
}

// runWithTestEnv starts a cluster and a workload on virtual time, and calls test.
func runWithTestEnv(t *testing.T, cluster simulate.Config, cfg workload.Config, test func(*testEnv)) {
	deterministic.Run(t, cluster.Seed, func(t *testing.T) {
		ctx := t.Context()
		cluster.Datanodes = 6
		c, err := simulate.Start(ctx, cluster)
		require.NoError(t, err)
		defer c.Close()
		admin, err := c.NewClient(c.Net.NewHost("10.0.2.1"))
		require.NoError(t, err)
		defer admin.Close()
		for _, dir := range cfg.Dirs {
			createDir(t, admin, dir)
		}
		r := &testEnv{t: t, cluster: c, admin: admin, adjustClient: func(*client.Config) {}}
		cfg.BlockSize = simulate.BlockSize
		cfg.ClientConfig = func(i int) client.Config {
			clientCfg := client.Config{
				NameNodes:        admin.NameNodes(),
				User:             simulate.User,
				Dial:             c.Net.NewHost(fmt.Sprint("10.0.3.", i+2)).Dial,
				RetryTimeout:     time.Second,
				StripeBufferSize: simulate.CellSize,
			}
			r.adjustClient(&clientCfg)
			return clientCfg
		}
		r.Workload = workload.New(cfg)
		defer r.Close()
		require.NoError(t, r.Setup(ctx))
		test(r)
	})
}

func createDir(t *testing.T, c *client.Client, dir workload.Dir) {
	ctx := t.Context()
	err := c.Mkdirs(ctx, dir.Path, client.MkdirsOptions{NoParents: true})
	require.NoError(t, err)
	switch dir {
	case raid5:
		require.NoError(t, c.SetStoragePolicy(ctx, dir.Path, "RAID5-2"))
	case striped:
		policy := client.ECPolicy{Codec: dfs.CodecRS, Data: 3, Parity: 2}
		policy.CellSize = simulate.CellSize
		added, err := c.Admin().AddECPolicy(ctx, policy)
		require.NoError(t, err)
		require.NoError(t, c.Admin().EnableECPolicy(ctx, added.Name))
		require.NoError(t, c.SetECPolicy(ctx, dir.Path, added.Name))
	}
}

// runRandomOps runs n random operations on each of four clients, and returns their results by kind.
func (r *testEnv) runRandomOps(ctx context.Context, seed uint64,
	n int) map[workload.Kind][]workload.Result {
	var mu sync.Mutex
	results := map[workload.Kind][]workload.Result{}
	kinds := workload.Kinds()
	var clients sync.WaitGroup
	for i := range 4 {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		clients.Go(func() {
			for range n {
				op := workload.Op{Kind: kinds[rng.IntN(len(kinds))], Client: i, Pick: rng.Uint64()}
				result := r.Do(ctx, op)
				mu.Lock()
				results[op.Kind] = append(results[op.Kind], result)
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	return results
}

func TestHealthyClusterServesEveryKind(t *testing.T) {
	cfg := workload.Config{Dirs: []workload.Dir{replicated, striped, raid5}}
	runWithTestEnv(t, simulate.Config{}, cfg, func(r *testEnv) {
		// A NameNode that has just started defers an append until the last block is fully
		// replicated, which takes a few heartbeats after the replication factor was raised.
		r.adjustClient = func(cfg *client.Config) { cfg.RetryTimeout = time.Minute }
		results := r.runRandomOps(r.t.Context(), 1, 60)
		assert.Empty(r.t, r.Verify(r.t.Context()))
		for _, kind := range workload.Kinds() {
			succeeded := 0
			for _, result := range results[kind] {
				if result.Outcome == workload.OK {
					succeeded++
				}
				assert.NotEqual(r.t, workload.Unavailable, result.Outcome, "%s: %v", kind, result)
			}
			assert.Positive(r.t, succeeded, kind)
		}
		assert.Positive(r.t, r.Counts().BytesWritten)
		assert.Positive(r.t, r.Counts().BytesRead)
	})
}

func TestUnavailabilityIsNoViolation(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cfg := workload.Config{Dirs: []workload.Dir{replicated, striped, raid5}}
			runWithTestEnv(t, simulate.Config{Seed: seed}, cfg, func(r *testEnv) {
				ctx := r.t.Context()
				rng := rand.New(rand.NewPCG(seed, 0))
				for round := range uint64(4) {
					victim := r.cluster.NameNodes[0]
					if round%2 == 1 {
						victim = r.cluster.DataNodes[rng.IntN(len(r.cluster.DataNodes))]
					}
					kill := func() { r.cluster.Kill(victim, simnet.Reset) }
					timer := time.AfterFunc(time.Duration(rng.IntN(10_000))*time.Microsecond, kill)
					r.runRandomOps(ctx, rng.Uint64(), 8)
					timer.Stop()
					kill()
					require.NoError(r.t, r.cluster.Restart(ctx, victim, 0))
					<-time.After(time.Minute)
				}
				assert.Empty(r.t, r.Verify(ctx))
				assert.Positive(r.t, r.Counts().Unavailable)
			})
		})
	}
}

func TestSameOpsWriteSameBytes(t *testing.T) {
	recordAcks := func() (acks []workload.Ack) {
		cfg := workload.Config{
			Dirs: []workload.Dir{replicated, striped},
			OnAck: func(ack workload.Ack) {
				ack.Began = time.Time{}
				acks = append(acks, ack)
			},
		}
		runWithTestEnv(t, simulate.Config{}, cfg, func(r *testEnv) {
			kinds := []workload.Kind{workload.Create, workload.Append, workload.Write}
			for i := range 24 {
				op := workload.Op{Kind: kinds[i%len(kinds)], Pick: uint64(i)}
				require.NoError(r.t, r.Do(r.t.Context(), op).Err)
			}
		})
		return acks
	}
	first := recordAcks()
	require.NotEmpty(t, first)
	assert.Equal(t, first, recordAcks())
}
