package minicluster_test

import (
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/minicluster"
)

func TestExternalPortSurvivesRestart(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2, External: true})
	cl, err := client.Open(client.Config{NameNodes: c.ExternalAddrs(), User: c.User()})
	require.NoError(t, err)
	defer cl.Close()
	require.NoError(t, c.NameNodeHandle(0).Stop())
	require.NoError(t, c.NameNodeHandle(0).Start(t.Context()))

	writeFile(t, cl, "/f", []byte("x"))
	data, err := fs.ReadFile(cl.FS(t.Context(), "/"), "f")
	require.NoError(t, err)
	require.Equal(t, "x", string(data))
	blocks, err := cl.BlockLocations(t.Context(), "/f", 0, 1)
	require.NoError(t, err)
	require.Equal(t, c.PublicAddrs()[0], blocks.Blocks[0].Locs[0].Node.TransferAddr())
}

func TestExternalSettingsSelectConsecutivePorts(t *testing.T) {
	base := findFreePortRange(t, 3)
	c := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: -1, Settings: []string{
		fmt.Sprint("redoubt.external.address=0.0.0.0:", base), "redoubt.external.public.address=gateway:7000",
	}})
	for i, addr := range c.ExternalAddrs() {
		require.Equal(t, fmt.Sprint("127.0.0.1:", base+i), addr)
	}
	require.NoError(t, c.NameNodeServer(1).SetPublicAddress("other:9"))
	require.Equal(t, []string{"gateway:7000", "other:9", "gateway:7002"}, c.PublicAddrs())
}
