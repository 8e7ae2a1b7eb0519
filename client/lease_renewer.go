package client

import (
	"context"
	"sync"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/wire/hdfspb"
)

// leaseRenewalInterval is how often the client renews its lease. It is half of the soft limit,
// after which another client may take over the lease.
const leaseRenewalInterval = 30 * time.Second

// leaseRenewer renews the client's lease while any file is open for writing, like LeaseRenewer in
// HDFS. Without it, a writer that is idle for a minute could lose its file to another client.
type leaseRenewer struct {
	names  *nameService
	holder string

	mu     sync.Mutex
	open   int
	stop   context.CancelFunc // cancels the renewal goroutine; nil if it is not running
	closed bool
	wg     sync.WaitGroup
}

// addOpenFile registers a file opened for writing, and starts lease renewal if it is not running.
func (l *leaseRenewer) addOpenFile() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open++
	if l.open == 1 && !l.closed {
		var ctx context.Context
		ctx, l.stop = context.WithCancel(context.Background())
		l.wg.Add(1)
		go l.renewLoop(ctx)
	}
}

// removeOpenFile unregisters a closed file, and stops lease renewal if no open files remain.
func (l *leaseRenewer) removeOpenFile() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.open == 0 && l.stop != nil {
		l.stop()
		l.stop = nil
	}
}

func (l *leaseRenewer) renewLoop(ctx context.Context) {
	defer l.wg.Done()
	for backoff.Sleep(ctx, leaseRenewalInterval) == nil {
		// Ignore a failed renewal: the next one still comes before the lease expires, and a writer
		// learns of a lost lease from its own RPCs.
		req := &hdfspb.RenewLeaseRequest{ClientName: &l.holder}
		_ = l.names.callClientProtocol(ctx, "renewLease", req, nil)
	}
}

func (l *leaseRenewer) close() {
	l.mu.Lock()
	l.closed = true
	if l.stop != nil {
		l.stop()
		l.stop = nil
	}
	l.mu.Unlock()

	l.wg.Wait()
}
