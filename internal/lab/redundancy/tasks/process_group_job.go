package tasks

import (
	"context"
	"net"
	"sync"
	"time"

	"redoubt/internal/emulate/slownet"
	"redoubt/internal/lab/redundancy/result"
)

// job is one process group's run of the checksum job, with its recorded attempts and events.
type job struct {
	cfg       *Config
	group     result.ProcessGroupKind
	fault     result.TaskFault
	net       slownet.Net
	submitter *machine // the client machine, which is never subject to faults
	machines  []*machine
	begun     time.Time

	mu          sync.Mutex
	resultCount int // number of results accepted so far
	crashed     bool
	attempts    []*attempt
	events      []result.Event
}

// attempt is one node's processing of one block, with the checksum that it computed.
type attempt struct {
	result.Attempt
	sum uint32
}

func secondsToDuration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// newJob starts a process group's nodes and makes some slow or Byzantine, as the fault requires.
func newJob(ctx context.Context, cfg *Config, group result.ProcessGroupKind,
	fault result.TaskFault) (j *job, err error) {
	j = &job{cfg: cfg, group: group, fault: fault}
	j.net.Under = cfg.Dial
	if j.submitter, err = j.newMachine(ctx, 0); err != nil {
		return nil, err
	}
	j.submitter.link.SetLimits(0, secondsToDuration(cfg.Setup.LinkLatency)/2)

	for i := range cfg.Setup.Nodes {
		node, err := j.newMachine(ctx, i+1)
		if err != nil {
			j.close()
			return nil, err
		}
		j.machines = append(j.machines, node)
	}

	// Make machine 1 faulty, because machine 0 can be the coordinator.
	second := j.machines[1]
	switch fault {
	case result.Slow:
		second.link.SetLimits(int64(cfg.Setup.LinkRate/10), secondsToDuration(cfg.Setup.LinkLatency)/2)
	case result.ByzantineNode:
		second.byzantine = true
	case result.ByzantineMajority:
		for _, node := range j.machines[1 : 2+cfg.Setup.Nodes/2] {
			node.byzantine = true
		}
	}

	j.begun = time.Now()
	return j, nil
}

// close stops all nodes.
func (j *job) close() {
	for _, m := range append(j.machines, j.submitter) {
		m.close()
	}
}

// listen opens a listener on a node's emulated link.
func (j *job) listen(ctx context.Context, link *slownet.Node) (net.Listener, error) {
	if j.cfg.Listen == nil {
		return link.Listen(ctx, "127.0.0.1:0")
	}
	inner, err := j.cfg.Listen(ctx)
	if err != nil {
		return nil, err
	}
	return link.WrapListener(inner), nil
}

func (j *job) incrementResultCount() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.resultCount++
}

// maybeInjectCrash crashes the node chosen to fail once a quarter of the job's results have
// arrived, when every worker still has work left. Nodes call it a third of the way into each block.
func (j *job) maybeInjectCrash(m *machine) {
	victim := j.machines[1]
	switch j.fault {
	case result.Crash:
		if m != victim {
			return
		}
	case result.CoordinatorCrash:
		victim = j.machines[0]
	default:
		return
	}

	j.mu.Lock()
	due := !j.crashed && j.resultCount >= j.cfg.Setup.Blocks/4
	j.crashed = j.crashed || due
	j.mu.Unlock()
	if due {
		j.recordEvent(victim, "crashed")
		victim.kill()
	}
}

func (j *job) recordEvent(m *machine, kind string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.events = append(j.events, result.Event{Node: m.n, At: time.Since(j.begun).Seconds(), What: kind})
}

func (j *job) beginAttempt(node, block int) *attempt {
	j.mu.Lock()
	defer j.mu.Unlock()
	a := &attempt{Attempt: result.Attempt{Node: node, Block: block, From: time.Since(j.begun).Seconds()}}
	j.attempts = append(j.attempts, a)
	return a
}

func (j *job) endAttempt(a *attempt, checksum uint32, bytesRead int64, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	a.To = time.Since(j.begun).Seconds()
	a.Bytes = bytesRead
	a.sum = checksum
	a.Outcome = result.Used
	if err != nil {
		a.Outcome = result.Aborted
	}
}

// runWithoutCoordinator has every node checksum every block, and returns the accepted checksums.
func (j *job) runWithoutCoordinator(ctx context.Context) map[int]uint32 {
	quorum := 1
	if j.group == result.FlatMajority {
		quorum = len(j.machines)/2 + 1
	}

	checksums := map[int]uint32{}
	for block := range j.cfg.Setup.Blocks {
		if sum, ok := j.collectChecksumQuorum(ctx, block, quorum); ok {
			checksums[block] = sum
			j.incrementResultCount()
		}
	}
	return checksums
}

// collectChecksumQuorum asks all nodes for a block's checksum. It returns the first value on which
// quorum nodes agree, or false if there is none.
func (j *job) collectChecksumQuorum(ctx context.Context, block, quorum int) (uint32, bool) {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop() // cancels the remaining requests

	type vote struct {
		sum uint32
		err error
	}
	votes := make(chan vote, len(j.machines))
	for _, m := range j.machines {
		wg.Go(func() {
			resp, err := j.submitter.sendRequest(ctx, m, message{Do: "checksum", Block: block})
			votes <- vote{resp.Sum, err}
		})
	}

	count := map[uint32]int{}
	for range j.machines {
		if v := <-votes; v.err == nil {
			count[v.sum]++
			if count[v.sum] == quorum {
				return v.sum, true
			}
		}
	}
	return 0, false
}

// runWithCoordinator submits the job to a coordinator. If the coordinator fails and elections are
// enabled, it submits the job to the next node, which must first win an election.
func (j *job) runWithCoordinator(ctx context.Context) map[int]uint32 {
	for i, m := range j.machines {
		resp, err := j.submitter.sendRequest(ctx, m, message{Do: "lead", Term: i + 1})
		if err == nil || j.group != result.Elected || ctx.Err() != nil {
			return resp.Answers
		}
	}
	return nil
}
