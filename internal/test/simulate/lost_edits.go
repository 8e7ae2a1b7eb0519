package simulate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"redoubt/dfs"
	"redoubt/internal/test/simnet"
)

// checkLostEditsAreDetected restarts a single NameNode on old copies of all its name directories,
// which lack an edit that the DataNodes have heard of. It returns an error unless the NameNode
// stays in safe mode. The cluster must be at rest, and is unusable afterwards.
func (c *Cluster) checkLostEditsAreDetected(ctx context.Context, rng *rand.Rand) error {
	const twoHeartbeats = 2 * time.Second
	n := c.NameNodes[0]
	if n.NameNode().BlockStats().Blocks.Replicas == 0 {
		return nil // without blocks, safe mode ends before a DataNode registers
	}
	for _, d := range n.Disks {
		d.saveBackup()
	}
	if rng.IntN(2) == 0 { // lose a whole epoch
		c.restartProcess(n)
	}
	err := c.retryUntilSuccess(ctx, func(context.Context) error { return c.runOnLeader(logEdit) })
	if err == nil {
		err = c.waitForRegistrations(ctx)
	}
	if err != nil {
		return err
	}
	time.Sleep(twoHeartbeats)
	c.Kill(n, simnet.Reset)
	for _, d := range n.Disks {
		_, backup := d.history()
		d.setContents(backup)
	}
	if rng.IntN(2) == 0 { // leave the evidence only on the volumes
		for _, dataNode := range c.DataNodes {
			c.stopGracefully(dataNode.currentIncarnation())
			c.startInBackground(dataNode)
		}
	}
	if err := c.startNode(ctx, n); err != nil {
		return fmt.Errorf("start on old name directories: %w", err)
	}
	time.Sleep(2 * twoHeartbeats)
	if c.runOnLeader(logEdit) == nil {
		return errors.New("the NameNode accepts edits although it has lost others")
	}
	return nil
}

func (c *Cluster) waitForRegistrations(ctx context.Context) error {
	return c.waitUntil(ctx, "a DataNode does not register", func() bool {
		return len(c.NameNode().Datanodes(dfs.ReportLive)) >= len(c.DataNodes)
	})
}
