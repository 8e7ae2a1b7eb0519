package namenode

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestRemoteDataNodeMustNotAdvertiseLoopback(t *testing.T) {
	local, remote := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("203.0.113.7")
	node := dfs.DataNodeID{IP: "127.0.0.1", XferPort: 9866}
	require.NoError(t, checkAdvertisedAddress(node, local))
	require.ErrorContains(t, checkAdvertisedAddress(node, remote), "set dfs.datanode.address to 0.0.0.0:9866")
	node.IP = remote.String()
	require.NoError(t, checkAdvertisedAddress(node, remote))
}
