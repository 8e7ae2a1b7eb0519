package tasks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"redoubt/internal/lab/redundancy/result"
)

// runCoordinator assigns the job's blocks to the other nodes and returns their checksums by block.
func (m *machine) runCoordinator(ctx context.Context, term int) (map[int]uint32, error) {
	if m.j.group == result.Elected {
		if err := m.runElection(ctx, term); err != nil {
			return nil, err
		}
	}

	sched := newScheduler(m.j, m.knownBlockChecksums())
	defer context.AfterFunc(ctx, sched.wakeWaiters)()
	var wg sync.WaitGroup
	for _, worker := range m.j.machines {
		if worker == m {
			continue
		}
		wg.Go(func() {
			for assigned := sched.acquireTask(ctx); assigned != nil; assigned = sched.acquireTask(ctx) {
				req := message{Do: "checksum", Term: term, Block: assigned.block}
				resp, err := m.sendRequest(assigned.ctx, worker, req)
				if !sched.finishTask(assigned, resp.Sum, err) {
					return
				}
			}
		})
	}
	wg.Wait()

	if len(sched.results) < sched.blocks {
		return sched.results, errors.New("no worker is left")
	}
	return sched.results, nil
}

// runElection asks the other nodes to elect m coordinator. Each node votes once per term. A vote
// carries the checksums that the voter has computed, so that only unfinished blocks are redone.
func (m *machine) runElection(ctx context.Context, term int) error {
	votes := 1 // a candidate votes for itself
	var wg sync.WaitGroup
	for _, other := range m.j.machines {
		if other == m {
			continue
		}
		wg.Go(func() {
			resp, err := m.sendRequest(ctx, other, message{Do: "vote", Term: term})
			if err != nil {
				return
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			votes++
			maps.Copy(m.results, resp.Answers)
		})
	}
	wg.Wait()

	if votes <= len(m.j.machines)/2 {
		return errors.New("no majority has voted for this node")
	}
	if term > 1 {
		m.j.recordEvent(m, "elected")
	}
	return nil
}

// checkAndAdoptTerm reports whether the request's election term is acceptable, and if so adopts it.
// It rejects older terms and a second vote in the same term.
func (m *machine) checkAndAdoptTerm(req *message) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if req.Term < m.term || req.Term == m.term && req.Do != "checksum" {
		return false
	}
	m.term = req.Term
	return true
}

// scheduler tracks a coordinator's pending blocks, running tasks and results.
type scheduler struct {
	j      *job
	blocks int

	mu      sync.Mutex
	changed *sync.Cond
	todo    []int
	running []*task
	results map[int]uint32
}

// task is a block assigned to a worker.
type task struct {
	block int
	ctx   context.Context
	stop  context.CancelFunc
}

func newScheduler(j *job, results map[int]uint32) *scheduler {
	s := &scheduler{j: j, blocks: j.cfg.Setup.Blocks, results: results}
	s.changed = sync.NewCond(&s.mu)
	for block := range s.blocks {
		if _, ok := results[block]; !ok {
			s.todo = append(s.todo, block)
		}
	}
	return s
}

// wakeWaiters wakes all goroutines blocked in acquireTask.
func (s *scheduler) wakeWaiters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}

// acquireTask waits for a task to assign. It returns nil once the job is done or ctx is canceled.
func (s *scheduler) acquireTask(ctx context.Context) *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.results) < s.blocks && ctx.Err() == nil {
		if block := s.nextBlockToAssign(); block >= 0 {
			t := &task{block: block}
			t.ctx, t.stop = context.WithCancel(ctx)
			s.running = append(s.running, t)
			return t
		}
		s.changed.Wait()
	}
	return nil
}

// nextBlockToAssign returns the next block to assign, or -1. With speculative execution, once all
// blocks are assigned it returns the block of the oldest running task, to be processed again.
func (s *scheduler) nextBlockToAssign() int {
	if len(s.todo) > 0 {
		block := s.todo[0]
		s.todo = s.todo[1:]
		return block
	}

	if s.j.group == result.Hybrid {
		for _, t := range s.running {
			_, done := s.results[t.block] // don't speculate on a block that another worker has finished
			isDuplicate := func(other *task) bool { return other != t && other.block == t.block }
			if !done && !slices.ContainsFunc(s.running, isDuplicate) {
				return t.block
			}
		}
	}
	return -1
}

// finishTask records the result of t. If the worker failed, it requeues the block and returns
// false.
func (s *scheduler) finishTask(t *task, sum uint32, err error) bool {
	t.stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.Broadcast()

	s.running = slices.DeleteFunc(s.running, func(other *task) bool { return other == t })
	if _, done := s.results[t.block]; done {
		return true // another worker finished the block first
	}
	if err != nil {
		if !slices.ContainsFunc(s.running, func(other *task) bool { return other.block == t.block }) {
			s.todo = append([]int{t.block}, s.todo...)
		}
		return false
	}

	// The first result counts, so cancel any other task for the same block.
	s.results[t.block] = sum
	for _, other := range s.running {
		if other.block == t.block {
			other.stop()
		}
	}
	s.j.incrementResultCount()
	return true
}
