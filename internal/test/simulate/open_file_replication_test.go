package simulate

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/simnet"
)

// The blocks of a long-open file are re-replicated when a DataNode is lost, so the file survives a
// second loss an hour later, even across a NameNode restart.
func TestOpenFileBlocksAreRereplicated(t *testing.T) {
	for _, restart := range []bool{false, true} {
		deterministic.Run(t, 1, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Hour)
			defer cancel()
			c, err := Start(ctx, Config{Datanodes: 6})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			cl, err := c.NewClient(c.Net.NewHost("10.0.1.1"))
			require.NoError(t, err)
			defer cl.Close()
			err = cl.Mkdirs(ctx, "/r", client.MkdirsOptions{})
			require.NoError(t, err)
			require.NoError(t, cl.SetStoragePolicy(ctx, "/r", "RAID5-2"))
			w, err := cl.Create(ctx, "/r/log", client.CreateOptions{})
			require.NoError(t, err)
			defer w.Abort()
			data := slices.Repeat([]byte("0123456789abcdef"), (BlockSize+1024)/16)
			_, err = w.Write(data)
			require.NoError(t, err)
			require.NoError(t, w.Flush())
			located, err := cl.BlockLocations(ctx, "/r/log", 0, 1)
			require.NoError(t, err)
			first, writing := located.Blocks[0].Block, located.Last.Locs
			if restart {
				c.Kill(c.NameNodes[0], simnet.Reset)
				require.NoError(t, c.Restart(ctx, c.NameNodes[0], 0))
			}
			time.Sleep(30 * time.Second)
			// The NameNode does not re-replicate the block under construction, so keep one of its
			// two replicas alive.
			lost := false
			lose := func() {
				for _, p := range c.listHolders(first) {
					ofOpen := slices.ContainsFunc(writing, func(l dfs.ReplicaLoc) bool { return l.Node.IP == p.IP })
					if p.IsAlive() && !(ofOpen && lost) {
						lost = lost || ofOpen
						c.Kill(p, simnet.Reset)
						return
					}
				}
				t.Fatal("no DataNode can be lost")
			}
			lose()
			time.Sleep(10 * time.Minute) // allow ample time for re-replication
			require.Equal(t, 2, countFunc(c.listHolders(first), (*Node).IsAlive))
			lose()
			got, err := readFile(ctx, cl, "/r/log")
			require.NoError(t, err)
			require.Equal(t, data, got)
			require.NoError(t, w.Close())
		})
	}
}
