package ha_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

// countingMachine is a trivial state machine that counts its entries.
type countingMachine struct{ n uint64 }

func (c *countingMachine) Apply(dfs.TxID, []byte) (any, error) {
	c.n++
	return nil, nil
}
func (c *countingMachine) Snapshot() journal.Snapshot      { return &fakeFSMSnapshot{} }
func (c *countingMachine) Restore(dfs.SectionSource) error { return nil }
func (c *countingMachine) Digest() dfs.Digest              { return dfs.Digest{} }

// proposer is the edit log under benchmark: a standalone journal or a Raft leader.
type proposer interface {
	Propose(ctx context.Context, rec []byte) (any, dfs.TxID, error)
	Close() error
}

func freeAddr(b *testing.B) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer l.Close()
	return l.Addr().String()
}

// startBenchRaftGroup starts real peers on the loopback interface and local disk, and returns the
// leader first.
func startBenchRaftGroup(b *testing.B, numPeers int) (all []proposer) {
	peers := map[string]string{}
	for i := range numPeers {
		peers[fmt.Sprint("nn", i)] = freeAddr(b)
	}
	var first *ha.Node
	for i := range numPeers {
		name := fmt.Sprint("nn", i)
		opt := ha.Options{Name: name, Addr: peers[name], Peers: peers}
		dir := b.TempDir()
		if i == 0 {
			require.NoError(b, journal.Format(vfs.OS(), []string{dir}, cluster, false))
		} else {
			_, err := ha.Bootstrap(background, vfs.OS(), []string{dir}, nil, opt)
			require.NoError(b, err)
		}
		node, err := ha.Open(
			background,
			journal.Options{FS: vfs.OS(), Dirs: []string{dir}, Machine: new(countingMachine), NoFinalCheckpoint: true, CheckpointTxns: -1},
			opt,
		)
		require.NoError(b, err)
		all = append(all, node)
		if i == 0 {
			first = node
		}
		for range 10_000 {
			voters := 0
			for _, m := range first.Members(background) {
				if m.Voter {
					voters++
				}
			}
			if first.Role().IsLeader && voters == i+1 {
				break
			}
			<-time.After(time.Millisecond)
		}
	}
	return all
}

func startBenchJournal(b *testing.B) []proposer {
	dir := b.TempDir()
	require.NoError(b, journal.Format(vfs.OS(), []string{dir}, cluster, false))
	j, err := journal.Open(
		background,
		journal.Options{FS: vfs.OS(), Dirs: []string{dir}, Machine: new(countingMachine), NoFinalCheckpoint: true, CheckpointTxns: -1},
	)
	require.NoError(b, err)
	return []proposer{j}
}

// BenchmarkPropose compares a standalone journal with in-process Raft groups of one and three
// peers, at several levels of concurrency.
func BenchmarkPropose(b *testing.B) {
	for _, members := range []int{0, 1, 3} {
		for _, depth := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("members=%d/depth=%d", members, depth), func(b *testing.B) {
				var all []proposer
				if members == 0 {
					all = startBenchJournal(b)
				} else {
					all = startBenchRaftGroup(b, members)
				}
				rec := make([]byte, 100)
				var group sync.WaitGroup
				b.ResetTimer()
				for c := range depth {
					group.Go(func() {
						for i := c; i < b.N; i += depth {
							if _, _, err := all[0].Propose(background, rec); err != nil {
								b.Error(err)
							}
						}
					})
				}
				group.Wait()
				b.StopTimer()
				for i := len(all) - 1; i >= 0; i-- {
					require.NoError(b, all[i].Close())
				}
			})
		}
	}
}

// BenchmarkConfirmLeadership measures the cost of confirming leadership for a read in a group of
// three.
func BenchmarkConfirmLeadership(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			all := startBenchRaftGroup(b, 3)
			leader := all[0].(*ha.Node)
			var group sync.WaitGroup
			b.ResetTimer()
			for c := range callers {
				group.Go(func() {
					for i := c; i < b.N; i += callers {
						if err := leader.ConfirmLeadership(background); err != nil {
							b.Error(err)
						}
					}
				})
			}
			group.Wait()
			b.StopTimer()
			for i := len(all) - 1; i >= 0; i-- {
				require.NoError(b, all[i].Close())
			}
		})
	}
}
