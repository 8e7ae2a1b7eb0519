package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// The pipeline is a and b, which is silent. The NameNode prefers c, which the client cannot reach,
// to d, which has failed before and responds again.
func TestUnreachableDataNodeDoesNotHideSubstitute(t *testing.T) {
	for _, hasFailedToo := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newFakeCluster(t, 4, 2, 8192)
			defer cluster.close()
			b, c, d := &cluster.nodes[1], &cluster.nodes[2], &cluster.nodes[3]
			d.IPCPort = 1
			cl := cluster.newClient(func(cfg *Config) {
				cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == "10.0.0.1:1" { // any RPC server passes a probe
						addr = "nn:1"
					}
					return cluster.dial(ctx, addr)
				}
			})
			defer cl.Close()
			w, err := cl.Create(t.Context(), "/f", CreateOptions{})
			require.NoError(t, err)
			defer w.Close()
			block, err := w.allocateBlockWithoutPipeline(nil)
			require.NoError(t, err)
			block.stage = datatransfer.StageStreaming

			block.failed.nodes = []*dfs.DataNodeInfo{d}
			failedTargets := []*dfs.DataNodeInfo{c}
			if hasFailedToo {
				block.failed.nodes, failedTargets = []*dfs.DataNodeInfo{c, d}, nil
			}
			s := suspicion{states: []nodeState{nodeResponsive, nodeSilent}, silent: 1}
			require.True(t, block.copyForWatchdog().canBypassMember(t.Context(), s))

			// The recovery drops b, and takes the substitute on which the watchdog has counted.
			block.nodes = block.nodes[:1]
			block.failed.nodes = append(block.failed.nodes, b)
			block.delay = time.Second
			o, _, err := block.chooseReplacement(failedTargets, true)
			require.NoError(t, err)
			require.Equal(t, d.UUID, o.target.Node.UUID)
		})
	}
}
