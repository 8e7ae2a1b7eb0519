package simulate

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/simnet"
)

// After all NameNodes restart, one becomes leader before any DataNode has registered. A writer must
// wait rather than fail for lack of DataNodes.
func TestWriteWaitsForDataNodesAfterRestart(t *testing.T) {
	deterministic.Run(t, 1, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		c, err := Start(ctx, Config{NameNodes: 3, Datanodes: 1})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		cl, err := c.NewClient(c.Net.NewHost("10.0.1.1"))
		require.NoError(t, err)
		defer cl.Close()
		c.Kill(c.DataNodes[0], simnet.Reset)
		for _, p := range c.NameNodes {
			c.Kill(p, simnet.Reset)
		}
		for _, p := range c.NameNodes {
			require.NoError(t, c.Restart(ctx, p, 0))
		}
		back := make(chan error)
		go func() {
			time.Sleep(5 * time.Second)
			back <- c.Restart(ctx, c.DataNodes[0], 0)
		}()
		w, err := cl.Create(ctx, "/f", client.CreateOptions{})
		require.NoError(t, err)
		_, err = w.Write([]byte("abc"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.NoError(t, <-back)
	})
}

// The restarted NameNode reuses the ID of the lost transaction. Its response to the first heartbeat
// must not make a DataNode forget in which epoch it has seen that ID.
func TestLossOfOneTransactionIsDetected(t *testing.T) {
	runFaultLab(t, Config{}, func(lab *faultLab) {
		require.NoError(t, lab.checkLostEditsAreDetected(lab.ctx, false, false))
	})
}
