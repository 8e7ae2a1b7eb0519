package client

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// A small file's block is sent to the DataNodes in a single message. If any DataNode fails, on the
// data packet or on the empty last packet, the client must write the data again to a new block.
func TestSmallFileWriteSurvivesDatanodeFailure(t *testing.T) {
	for bad := -1; bad < 3; bad++ { // index of the failing DataNode; -1 cuts the connection instead
		for at := range 2 {
			t.Run(fmt.Sprintf("node %d packet %d", bad, at), func(t *testing.T) {
				runWithClientConfig(t, 5, 3, 8192, func(c *Config) { c.Write.SmallBlockSize = 0 }, func(t *testing.T, c *fakeCluster, cl *Client) {
					packets := 0
					c.failAck = func(_ dfs.BlockID, _ int64, nodes []int) (int, bool) {
						packets++
						if packets-1 != at {
							return -1, false
						}
						return bad, bad < 0
					}
					data := randomBytes(1000)
					writeFile(t, cl, data)
					require.Equal(t, data, c.fileContents())
					require.Equal(t, data, readFile(t, cl))
					require.Equal(t, 1, c.calls["abandonBlock"])
					require.Len(t, c.blocks, 1)
				})
			})
		}
	}
}

// Like Hadoop's NameNode, the fake one has no methods for small files.
func TestWriteFileFallsBackToCreate(t *testing.T) {
	configure := func(c *Config) { c.Write.SmallBlockSize = 0 }
	for _, announced := range []bool{false, true} {
		runWithClientConfig(t, 3, 3, 8192, configure, func(t *testing.T, c *fakeCluster, cl *Client) {
			_, err := cl.ServerDefaults(t.Context())
			require.NoError(t, err)
			if announced { // by a newer NameNode, before a failover
				cl.smallFiles.Store(true)
			}
			data := randomBytes(1000)
			require.NoError(t, cl.WriteFile(t.Context(), "/f", data, CreateOptions{}))
			require.Equal(t, data, c.fileContents())
			require.Equal(t, announced, c.calls["reserveSmallFile"] > 0)
		})
	}
}

func TestSmallFileFitsIntoOneMessage(t *testing.T) {
	require.Equal(t, datatransfer.MaxSmallBlock, MaxSmallFile)
}
