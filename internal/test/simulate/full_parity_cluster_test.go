package simulate

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/test/long"
)

func TestDeletingRAID5FilesMakesRoomOnAFullCluster(t *testing.T) {
	long.SkipIfSampling(t)
	const length = 64 << 10
	for _, nodes := range []int{3, 5} {
		runRecoveryTest(t, fmt.Sprint(nodes, " DataNodes"), Config{Datanodes: nodes, DefaultTimers: true}, func(s *recoveryFixture) {
			files := 0
			paths := map[dfs.BlockID]string{}
			put := func() bool {
				files++
				path := fmt.Sprint("/f", files)
				w, err := s.client.Create(s.ctx, path, client.CreateOptions{BlockSize: length})
				require.NoError(s.t, err)
				_, err = w.Write(make([]byte, length))
				return cmp.Or(err, w.Close()) == nil
			}
			fill := func() (written int) {
				for range 6 { // encoding frees space for more
					for put() {
						written++
					}
					time.Sleep(time.Minute)
				}
				return written
			}
			require.NoError(s.t, s.client.SetStoragePolicy(s.ctx, "/", "RAID5"))
			for range 2 * nodes {
				require.True(s.t, put())
			}
			time.Sleep(time.Minute)
			for _, n := range s.DataNodes {
				d := n.Disks[0]
				u, err := d.mem.Usage(d.Dir)
				require.NoError(s.t, err)
				d.mem.SetCapacity(u.Capacity - u.Free + 8*length)
			}
			fill()

			nn := s.NameNodes[0].NameNode()
			blocks, err := listBlocks(s.ctx, nn)
			require.NoError(s.t, err)
			for _, b := range blocks {
				paths[b.ID] = b.path
			}
			groups := nn.ParityGroups()
			for _, g := range groups {
				_, err := nn.Delete(s.ctx, fsckCaller, paths[g.Members[0].Block.ID], false)
				require.NoError(s.t, err)
			}
			time.Sleep(2 * time.Minute)
			require.Zero(s.t, nn.NamespaceCounts().DeletedDataBlocks)
			require.GreaterOrEqual(s.t, fill(), len(groups)/2)
		})
	}
}
