package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// dfsadmin -report -slownodes lists the DataNodes that a peer reports as slow or that have a slow
// disk, until they recover.
func TestSlowDataNodesAreReported(t *testing.T) {
	r := newTestCluster(t, 3)
	say := func(by int, peers, disks []string) {
		d := r.nodes[by]
		_, err := r.Heartbeat(ctx, &control.HeartbeatRequest{UUID: d.id.UUID, Storages: []dfs.StorageReport{d.disk}, SlowPeers: peers, SlowDisks: disks})
		require.NoError(t, err)
	}
	slow := func() (ips []string) {
		for _, d := range r.SlowDatanodes() {
			ips = append(ips, d.IP)
		}
		return ips
	}
	require.Empty(t, slow())
	say(0, []string{"10.0.0.2:9866", "10.9.9.9:1"}, nil)
	say(2, nil, []string{"ds-3"})
	require.Equal(t, []string{"10.0.0.2", "10.0.0.3"}, slow())
	require.Equal(t, []string{"10.0.0.1:9866"}, r.SlowNodes()[0].ReportedBy)
	say(0, nil, nil)
	require.Equal(t, []string{"10.0.0.3"}, slow())
}
