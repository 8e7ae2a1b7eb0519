package dfs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDatanodeMatchesHostName(t *testing.T) {
	d := DataNodeID{IP: "10.0.0.1", Host: "w1.example.com", XferPort: 9866}
	for _, name := range []string{"10.0.0.1", "10.0.0.1:9866", "W1.example.com", "w1", "w1:9866"} {
		require.True(t, d.MatchesHostName(name), name)
	}
	for _, name := range []string{"", "10", "w1:9867", "w1.example.org", "w2"} {
		require.False(t, d.MatchesHostName(name), name)
	}
	require.False(t, DataNodeID{IP: "10.0.0.1", Host: "10.0.0.1"}.MatchesHostName("10"))
}
