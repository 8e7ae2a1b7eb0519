package workload

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"redoubt/internal/backoff"
)

// thinkTime is a Driver's pause between two operations of a client. It leaves CPU time for servers
// on the same machine.
const thinkTime = 20 * time.Millisecond

// Driver runs random operations in the background, for tests that use the real clock. It is not
// safe for concurrent use.
type Driver struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	paused bool

	gate sync.RWMutex // held for reading by each operation, and for writing by Pause
}

// StartDriver starts the given number of clients. Each runs a sequence of operations that depends
// only on seed, and calls onResult, concurrently with the others, after each operation.
func (w *Workload) StartDriver(ctx context.Context, seed uint64, clients int,
	onResult func(Op, Result)) *Driver {
	var weighted []Kind
	for _, kind := range Kinds() {
		for range kind.Weight() {
			weighted = append(weighted, kind)
		}
	}

	d := &Driver{}
	ctx, d.cancel = context.WithCancel(ctx)
	for i := range clients {
		rng := rand.New(rand.NewPCG(seed, uint64(i)+1))
		d.wg.Go(func() {
			for backoff.Sleep(ctx, thinkTime) == nil {
				op := Op{Kind: weighted[rng.IntN(len(weighted))], Client: i, Pick: rng.Uint64()}
				d.gate.RLock()
				if ctx.Err() == nil {
					if result := w.Do(ctx, op); ctx.Err() == nil {
						onResult(op, result)
					}
				}
				d.gate.RUnlock()
			}
		})
	}
	return d
}

// Pause waits for the running operations to end, and starts no others until Resume is called.
func (d *Driver) Pause() {
	if !d.paused {
		d.gate.Lock()
		d.paused = true
	}
}

// Resume lets the clients start operations again after Pause.
func (d *Driver) Resume() {
	if d.paused {
		d.paused = false
		d.gate.Unlock()
	}
}

// Stop cancels the running operations, without reporting them, and waits for the clients.
func (d *Driver) Stop() {
	d.cancel()
	d.Resume()
	d.wg.Wait()
}
