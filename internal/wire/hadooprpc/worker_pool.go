package hadooprpc

import (
	"sync"
	"time"
)

// task is a call and the function that serves it.
type task struct {
	call *Call
	run  func()
}

// workerPool is a bounded pool of reusable goroutines, which avoids growing a new goroutine's stack
// for every call. The most recently idle worker is reused first, because its stack is likely still
// in the CPU cache.
type workerPool struct {
	mu    sync.Mutex
	freed sync.Cond
	// idle is a stack of the idle workers.
	idle []*worker
	n    int // number of workers, running or idle
	max  int
	// waiters counts the submit calls waiting for a worker. While it is positive, workers do not
	// exit when they become idle.
	waiters int
	waited  time.Duration // total time that calls have waited for a worker
	closed  bool
	wg      sync.WaitGroup
}

type worker struct{ work chan task }

const maxIdleWorkers = 256

func (p *workerPool) init(maxWorkers int) {
	p.max = maxWorkers
	p.freed.L = &p.mu
}

// submit passes t to a worker, and blocks while all are busy. Before it blocks, it flushes conn's
// pending responses so that they are not delayed.
func (p *workerPool) submit(t task, conn *serverConn) {
	p.mu.Lock()
	if len(p.idle) == 0 && p.n >= p.max {
		p.mu.Unlock()
		conn.out.resumeFlushing(0)
		defer conn.out.pauseFlushing()
		p.mu.Lock()
		p.waiters++
		begun := time.Now()
		for len(p.idle) == 0 && p.n >= p.max {
			p.freed.Wait()
		}
		p.waited += time.Since(begun)
		p.waiters--
	}
	if k := len(p.idle); k > 0 {
		w := p.idle[k-1]
		p.idle = p.idle[:k-1]
		p.mu.Unlock()
		w.work <- t
		return
	}
	p.n++
	p.wg.Add(1)
	p.mu.Unlock()
	w := &worker{work: make(chan task, 1)}
	w.work <- t
	go p.runWorker(w)
}

// queueStats returns how many calls are waiting for a worker, and the total wait time so far.
func (p *workerPool) queueStats() (queuedCalls int, totalWait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiters, p.waited
}

func (p *workerPool) runWorker(w *worker) {
	defer p.wg.Done()
	growGoroutineStack()
	for t := range w.work {
		t.run()
		t.call.releaseAfterHandler(false)
		p.mu.Lock()
		if p.closed || len(p.idle) >= maxIdleWorkers && p.waiters == 0 {
			p.n--
			p.freed.Signal()
			p.mu.Unlock()
			return
		}
		p.idle = append(p.idle, w)
		p.freed.Signal()
		p.mu.Unlock()
	}
}

// close stops the workers once they are idle, and waits for them. Do not submit tasks afterwards.
func (p *workerPool) close() {
	p.mu.Lock()
	p.closed = true
	for _, w := range p.idle {
		close(w.work)
	}
	p.idle = nil
	p.mu.Unlock()
	p.wg.Wait()
}

// growGoroutineStack grows a new worker's stack once, to avoid repeated growth in handlers.
//
//go:noinline
func growGoroutineStack() byte {
	var b [8 << 10]byte
	for i := range b {
		b[i] = byte(i)
	}
	return b[len(b)-1]
}
