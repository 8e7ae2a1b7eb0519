package simulate

import (
	"context"
	"io"
	"path"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// readFile returns a file's contents, or nil if it does not exist.
func readFile(ctx context.Context, cl *client.Client, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	f, err := cl.Open(ctx, name)
	if dfs.Is(err, dfs.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// listHolders returns the DataNodes, dead or alive, that have a finalized replica of b.
func (c *Cluster) listHolders(b dfs.Block) (holders []*Node) {
	isReplica := func(name string) bool {
		return path.Base(name) == b.ID.String() && strings.Contains(name, "/finalized/")
	}
	for _, n := range c.DataNodes {
		for _, d := range n.Disks {
			if len(d.listFiles(isReplica)) > 0 {
				holders = append(holders, n)
			}
		}
	}
	return holders
}

// injectAtEvent injects a fault at the n-th event from now, and ends it after its duration. The
// returned function cancels a fault that has not begun.
func (c *Cluster) injectAtEvent(n int, f Fault) (cancel func() bool) {
	return c.AtEvent(n, func() {
		end := c.Inject(f)
		c.runTask(func() {
			time.Sleep(f.Duration)
			end()
		})
	})
}
