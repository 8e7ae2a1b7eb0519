package tour

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/client"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// failoverWrites is the number of files written before the failover, and again after it.
const failoverWrites = 100

// killActiveNameNode starts a second cluster with three NameNodes and kills the active one during
// writes. This cluster runs in-process, so the effects of kill -9 are simulated.
func (t *tour) killActiveNameNode(ctx context.Context) (err error) {
	from := time.Now()
	c, err := minicluster.New(ctx, minicluster.Config{Dir: filepath.Join(t.cl.dir, "group"), NameNodes: 3, Datanodes: 3, HTTPPort: -1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	t.printf("an HA cluster of three NameNodes and three DataNodes, in %s", formatElapsed(from))
	user, err := client.Open(client.Config{NameNodes: c.RPCAddrs(), User: cli.EffectiveUser(), RetryTimeout: 30 * time.Second})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, user.Close()) }()
	files := &dataSet{acked: map[string]*localFile{}}
	var acked atomic.Int64
	half := make(chan struct{})
	enough := sync.OnceFunc(func() { close(half) })
	written := make(chan error, 1)
	go func() {
		written <- runParallel(2*failoverWrites, func(i int) error {
			err := files.writeAndRecordForVerification(ctx, user, fmt.Sprintf("/storm-%d", i), 3, t.files.local[i%len(t.files.local)])
			if err != nil || acked.Add(1) == failoverWrites {
				enough()
			}
			return err
		})
	}()
	<-half
	leader := c.Leader()
	killed := time.Now()
	if leader >= 0 {
		c.NameNodeHandle(leader).Kill()
	}
	before := acked.Load()
	if err := pollUntil(ctx, "another NameNode", func(context.Context) (bool, error) { return c.Leader() >= 0 && c.Leader() != leader, nil }); err != nil {
		return errors.Join(err, <-written)
	}
	took := formatElapsed(killed)
	if err := <-written; err != nil {
		return err
	}
	t.printf("NameNode nn%d was active and was killed after %d files; another one was active %s later, and the same writers continued", leader+1, before, took)
	n, size, err := files.verifyAll(ctx, user)
	if err == nil {
		t.printf("all %d files, %s, were read back from the new one", n, cli.FormatShortSize(size))
	}
	return err
}
