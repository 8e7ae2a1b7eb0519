package result

import (
	"cmp"
	"slices"
	"time"
)

// ProcessGroupKind identifies how a group of nodes is organized to run a job. The values are
// stable, because result files contain them.
type ProcessGroupKind string

// The textbook kinds of process groups. In a flat group every node does the whole job. In a
// hierarchical group a coordinator assigns the work.
const (
	// FlatFirst has all nodes do the whole job. The client takes the first result.
	FlatFirst ProcessGroupKind = "flat-first"
	// FlatMajority has all nodes do the whole job. The client takes the majority result.
	FlatMajority ProcessGroupKind = "flat-majority"
	// Hierarchical has one coordinator assign the work to the other nodes.
	Hierarchical ProcessGroupKind = "hierarchical"
	// Elected is like Hierarchical, but the workers elect a new coordinator if the old one fails.
	Elected ProcessGroupKind = "hierarchical-elected"
	// Hybrid has a coordinator with speculative execution, as in MapReduce.
	Hybrid ProcessGroupKind = "hybrid"
)

// ProcessGroupKinds returns all kinds of process groups in report order.
func ProcessGroupKinds() []ProcessGroupKind {
	return []ProcessGroupKind{FlatFirst, FlatMajority, Hierarchical, Elected, Hybrid}
}

// Title returns the display name of the kind of process group.
func (g ProcessGroupKind) Title() string {
	switch g {
	case FlatFirst:
		return "flat, first answer"
	case FlatMajority:
		return "flat, majority"
	case Hierarchical:
		return "hierarchical"
	case Elected:
		return "hierarchical, elected"
	case Hybrid:
		return "hybrid (MapReduce)"
	}
	return string(g)
}

// IsFlat reports whether this kind of process group has no coordinator.
func (g ProcessGroupKind) IsFlat() bool { return g == FlatFirst || g == FlatMajority }

// TaskFault identifies a fault injected while a process group runs the checksum job.
type TaskFault string

// The faults injected into a process group's job, in the order in which they are run.
const (
	Healthy           TaskFault = "none"
	Crash             TaskFault = "crash"       // a node crashes during the job
	Slow              TaskFault = "slow"        // a node's link runs at a tenth of its rate
	ByzantineNode     TaskFault = "liar"        // a node returns wrong results immediately, without reading
	ByzantineMajority TaskFault = "liars"       // a majority of the nodes returns the same wrong results
	CoordinatorCrash  TaskFault = "coordinator" // the coordinator crashes during the job
)

// TaskFaults returns all task faults in the order in which the benchmark injects them.
func TaskFaults() []TaskFault {
	return []TaskFault{Healthy, Crash, Slow, ByzantineNode, ByzantineMajority, CoordinatorCrash}
}

// Title returns the fault's display name.
func (f TaskFault) Title() string {
	switch f {
	case Healthy:
		return "healthy"
	case Crash:
		return "one crashes"
	case Slow:
		return "one is slow"
	case ByzantineNode:
		return "one lies"
	case ByzantineMajority:
		return "most lie"
	case CoordinatorCrash:
		return "coordinator crashes"
	}
	return string(f)
}

// Tasks holds the results of running the same job on each kind of process group.
type Tasks struct {
	Begun   time.Time  `json:"begun"`
	Seconds float64    `json:"seconds"`
	Setup   TasksSetup `json:"setup"`
	Jobs    []Job      `json:"jobs"`
	// Interrupted means that the run was canceled. Jobs then holds only the finished jobs.
	Interrupted bool `json:"interrupted,omitempty"`
}

// FindJobResult returns the result of a process group under a fault, or nil if it was not run.
func (t *Tasks) FindJobResult(group ProcessGroupKind, fault TaskFault) *Job {
	for i := range t.Jobs {
		if t.Jobs[i].Group == group && t.Jobs[i].Fault == fault {
			return &t.Jobs[i]
		}
	}
	return nil
}

// TasksSetup describes the emulated nodes and the checksum job used to compare process groups.
type TasksSetup struct {
	Nodes       int     `json:"nodes"` // nodes per group, including the coordinator
	Blocks      int     `json:"blocks"`
	BlockBytes  int64   `json:"blockBytes"`
	LinkRate    float64 `json:"linkRate"` // bandwidth of a node's link in bytes/s
	LinkLatency float64 `json:"linkLatency"`
	Seed        uint64  `json:"seed"`
}

// BlockTransferSeconds returns the time to transfer one block over a node's link.
func (s *TasksSetup) BlockTransferSeconds() float64 { return float64(s.BlockBytes) / s.LinkRate }

// Job is the result of running the checksum job on one process group under one fault.
type Job struct {
	Group ProcessGroupKind `json:"group"`
	Fault TaskFault        `json:"fault"`
	// Seconds is the job's duration, until its last result arrived or no more could arrive.
	Seconds float64 `json:"seconds"`
	// The numbers of blocks with a correct result, an accepted wrong result, and no result.
	Right   int `json:"right"`
	Wrong   int `json:"wrong"`
	Missing int `json:"missing"`
	// Work is the bytes read by all nodes per byte of input. It is 1 if each block was read once.
	Work     float64   `json:"work"`
	Attempts []Attempt `json:"attempts"`
	Events   []Event   `json:"events,omitempty"`
}

// Event records that a node crashed or was elected coordinator during a job.
type Event struct {
	Node int     `json:"node"` // one-based node number
	At   float64 `json:"at"`   // seconds since the job started
	What string  `json:"what"` // kind of event: "crashed" or "elected"
}

// Attempt is one node's processing of one block.
type Attempt struct {
	Node    int     `json:"node"`  // one-based node number
	Block   int     `json:"block"` // zero-based block number
	From    float64 `json:"from"`  // seconds since the job started
	To      float64 `json:"to"`
	Bytes   int64   `json:"bytes"`
	Outcome Outcome `json:"outcome"`
}

// Outcome classifies a node's attempt to process a block.
type Outcome string

// The outcomes of a node's attempt to process a block.
const (
	Used      Outcome = "used"  // the job used the attempt's result
	Redundant Outcome = "twice" // redundant attempt: another node produced the same result
	Wrong     Outcome = "wrong" // the attempt's result was incorrect
	Aborted   Outcome = "lost"  // no result: the worker or the requester failed
)

// MarkRedundantAttempts marks the task attempts that were not needed. If several nodes computed a
// block correctly, the lowest-numbered one counts as used, since arrival order is random.
func (j *Job) MarkRedundantAttempts() {
	slices.SortFunc(j.Attempts, func(a, b Attempt) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.From, b.From))
	})

	firstResultAt := map[int]float64{} // time at which each block's first correct result arrived
	for i := range j.Attempts {
		attempt := &j.Attempts[i]
		if attempt.Outcome != Used {
			continue
		}
		at, seen := firstResultAt[attempt.Block]
		if seen {
			attempt.Outcome = Redundant
			at = min(at, attempt.To)
		} else {
			at = attempt.To
		}
		firstResultAt[attempt.Block] = at
	}

	for i := range j.Attempts {
		attempt := &j.Attempts[i]
		if at, ok := firstResultAt[attempt.Block]; ok && attempt.Outcome == Aborted && at < attempt.To {
			attempt.Outcome = Redundant // canceled after another attempt finished
		}
	}
}
