package journal

import (
	"fmt"
	"sync"
	"testing"

	"redoubt/dfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// countingMachine is a state machine that only counts records.
type countingMachine struct{ n uint64 }

func (c *countingMachine) Apply(dfs.TxID, []byte) (any, error) {
	c.n++
	return nil, nil
}
func (c *countingMachine) Snapshot() Snapshot              { return &listMachineSnapshot{} }
func (c *countingMachine) Restore(dfs.SectionSource) error { return nil }
func (c *countingMachine) Digest() dfs.Digest              { return dfs.Digest{} }

func openBenchJournal(b *testing.B, dirs ...string) (*Journal, *countingMachine) {
	require.NoError(b, Format(vfs.OS(), dirs, cluster, false))
	c := new(countingMachine)
	j, err := Open(background, Options{FS: vfs.OS(), Dirs: dirs, Machine: c, NoFinalCheckpoint: true, CheckpointTxns: -1})
	require.NoError(b, err)
	return j, c
}

// proposeConcurrently writes n records to the journal from the given number of goroutines.
func proposeConcurrently(b *testing.B, j *Journal, callers, n int) {
	var group sync.WaitGroup
	for c := range callers {
		group.Go(func() {
			rec := make([]byte, 100)
			for i := c; i < n; i += callers {
				if _, _, err := j.Propose(background, rec); err != nil {
					b.Error(err)
				}
			}
		})
	}
	group.Wait()
}

func BenchmarkPropose(b *testing.B) {
	for _, dirs := range []int{1, 2} {
		for _, callers := range []int{1, 64, 256} {
			b.Run(fmt.Sprintf("dirs=%d/callers=%d", dirs, callers), func(b *testing.B) {
				var paths []string
				for range dirs {
					paths = append(paths, b.TempDir())
				}
				j, _ := openBenchJournal(b, paths...)
				b.ReportAllocs()
				b.ResetTimer()
				proposeConcurrently(b, j, callers, b.N)
				b.StopTimer()
				s := j.Stats()
				b.ReportMetric(float64(s.Txns)/float64(s.Batches), "txns/batch")
				b.ReportMetric(float64(s.SyncTime.Sum.Microseconds())/float64(s.Batches), "us/sync")
				require.NoError(b, j.Close())
			})
		}
	}
}

func BenchmarkReplay(b *testing.B) {
	dir := b.TempDir()
	j, _ := openBenchJournal(b, dir)
	proposeConcurrently(b, j, 1024, 1_000_000)
	require.NoError(b, j.Close())
	b.ResetTimer()
	n := 0
	for n < b.N {
		c := new(countingMachine)
		j, err := Open(background, Options{FS: vfs.OS(), Dirs: []string{dir}, Machine: c, NoFinalCheckpoint: true, CheckpointTxns: -1})
		require.NoError(b, err)
		n += int(c.n)
		b.StopTimer()
		require.NoError(b, j.Close())
		b.StartTimer()
	}
}
