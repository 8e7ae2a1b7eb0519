package simulate

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/bench/cputime"
)

// Nothing can stop the goroutines of a bubble that hangs, and a server that panics ends its
// process. Random plans therefore run in a child process, the worker, which is replaced if it dies.

var (
	cpuLimit = flag.Duration("plan.cpu", 2*time.Minute, "CPU time after which a plan counts as hung")
	isWorker = flag.Bool("plan.worker", false, "internal: run the plans on standard input")
)

// The classes of the violations that end a worker.
const (
	checkEndless = "endless"
	checkCrash   = "crash"
)

// endlessMessage begins the panic with which the watchdog ends the process.
const endlessMessage = "the plan does not end"

// startWatchdog panics, with the stacks of all goroutines, if the process uses more CPU time than
// the limit before stop is called. It must be called outside a bubble, and does not affect the
// schedule inside one. Elapsed time would be no measure on a busy machine or at a low priority.
func startWatchdog(seed uint64, limit time.Duration) (stop func()) {
	interval := limit / 100
	stopped := make(chan struct{})
	last := cputime.Self()
	go func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for used := time.Duration(0); used < limit; {
			select {
			case <-stopped:
				return
			case <-ticker.C:
			}

			// A plan that waits for something outside its bubble uses no CPU time. A starved one
			// does, because it gets a turn whenever this goroutine does.
			now := cputime.Self()
			spent := now - last
			if isIdle := spent < time.Millisecond; isIdle {
				spent = interval / 4
			}
			used += spent
			last = now
		}
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s: seed %d has exceeded -plan.cpu=%v", endlessMessage, seed, limit))
	}()
	return func() { close(stopped) }
}

// workerReply is a Result in a form that JSON can carry.
type workerReply struct {
	Violations []string
	Trace      uint64
	Log        []string // the end of the log, if the plan has failed
	Coverage   Coverage
}

// TestPlanWorker is the main function of a worker.
func TestPlanWorker(t *testing.T) {
	servePlans(t, runPlan)
}

// servePlans runs the plans on standard input, and writes the replies to file descriptor 3.
func servePlans(t *testing.T, run func(*testing.T, *Plan) *Result) {
	if !*isWorker {
		t.Skip("needs -plan.worker")
	}
	requests := json.NewDecoder(os.Stdin)
	replies := json.NewEncoder(os.NewFile(3, "replies"))
	for requests.More() {
		var text string
		require.NoError(t, requests.Decode(&text))
		plan, err := ParsePlan(text)
		require.NoError(t, err)

		result := run(t, plan)
		reply := workerReply{Trace: result.Trace, Coverage: result.Coverage}
		for _, violation := range result.Violations {
			reply.Violations = append(reply.Violations, violation.Error())
			reply.Log = result.Log[max(0, len(result.Log)-*logLines):]
		}
		require.NoError(t, replies.Encode(reply))
	}
}

// worker runs plans in a child process, which it starts on demand.
type worker struct {
	t    *testing.T
	args []string

	cmd      *exec.Cmd // nil if no process runs
	requests io.WriteCloser
	replies  *os.File
	output   bytes.Buffer // valid once the process has ended
}

// newWorker returns a worker whose process runs the named test, which must call servePlans.
func newWorker(t *testing.T, mainTest string, limit time.Duration) *worker {
	w := &worker{t: t, args: []string{
		"-test.run=^" + mainTest + "$", "-plan.worker",
		fmt.Sprint("-plan.cpu=", limit), fmt.Sprint("-plan.log=", *logLines),
	}}
	t.Cleanup(func() { assert.NoError(t, w.stop(), "%s", &w.output) })
	return w
}

func (w *worker) start() {
	replies, childEnd, err := os.Pipe()
	require.NoError(w.t, err)
	defer childEnd.Close()

	w.output.Reset()
	cmd := exec.Command(os.Args[0], w.args...)
	cmd.Stdout, cmd.Stderr = &w.output, &w.output
	cmd.ExtraFiles = []*os.File{childEnd}
	w.requests, err = cmd.StdinPipe()
	require.NoError(w.t, err)
	require.NoError(w.t, cmd.Start())
	w.cmd, w.replies = cmd, replies
}

// stop waits for the process to end, if there is one, and returns an error if it has failed.
func (w *worker) stop() error {
	if w.cmd == nil {
		return nil
	}
	cmd := w.cmd
	w.cmd = nil
	_ = w.requests.Close() // the process may be gone already
	return errors.Join(cmd.Wait(), w.replies.Close())
}

// runPlan runs a plan. If that ends the process, the result has a violation that says why.
func (w *worker) runPlan(plan *Plan) *Result {
	if w.cmd == nil {
		w.start()
	}
	var reply workerReply
	err := json.NewEncoder(w.requests).Encode(plan.String())
	if err == nil {
		err = json.NewDecoder(w.replies).Decode(&reply)
	}
	if err != nil {
		exitErr := w.stop()
		violation := describeWorkerExit(exitErr, w.output.String())
		return &Result{Violations: []error{violation}, Coverage: Coverage{Runs: 1}}
	}

	result := &Result{Trace: reply.Trace, Log: reply.Log, Coverage: reply.Coverage}
	for _, text := range reply.Violations {
		result.Violations = append(result.Violations, errors.New(text))
	}
	return result
}

// describeWorkerExit returns the violation for a worker that has died. It quotes only the start of
// a panic, because the stacks of a whole cluster are long, and a replay of the plan prints them.
func describeWorkerExit(exitErr error, output string) Violation {
	const maxLines = 40
	lines := strings.Split(output, "\n")
	first := slices.IndexFunc(lines, func(line string) bool {
		return strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
	})
	if first < 0 {
		return Violation{Check: checkCrash, Detail: fmt.Sprintf("%v;\n%s", exitErr, output)}
	}

	if reason, isEndless := strings.CutPrefix(lines[first], "panic: "+endlessMessage); isEndless {
		return Violation{Check: checkEndless, Detail: endlessMessage + reason}
	}
	stack := lines[first+1 : min(len(lines), first+maxLines)]
	return Violation{Check: checkCrash, Detail: lines[first] + ";\n" + strings.Join(stack, "\n")}
}

// The seeds on which TestFaultyWorker misbehaves.
const (
	spinningSeed = 1 + iota
	blockingSeed
	panickingSeed
	failingSeed
	passingSeed
)

// TestFaultyWorker is the main function of the worker of TestWorkerSurvivesItsPlans.
func TestFaultyWorker(t *testing.T) {
	servePlans(t, func(_ *testing.T, plan *Plan) *Result {
		result := &Result{Trace: plan.Seed, Coverage: Coverage{Runs: 1}}
		switch plan.Seed {
		case spinningSeed:
			startWatchdog(plan.Seed, *cpuLimit)
			for {
				result.Trace++
			}
		case blockingSeed:
			startWatchdog(plan.Seed, *cpuLimit)
			select {}
		case panickingSeed:
			panic("planted bug")
		case failingSeed:
			result.Violations = []error{Violation{Check: checkSpace, Detail: "planted leak"}}
		}
		return result
	})
}

func TestWorkerSurvivesItsPlans(t *testing.T) {
	w := newWorker(t, "TestFaultyWorker", 100*time.Millisecond)
	for _, tt := range []struct {
		seed    uint64
		symptom string
	}{
		{spinningSeed, "endless: the plan does not end:"},
		{blockingSeed, "endless: the plan does not end:"},
		{panickingSeed, "crash: panic: planted bug"},
		{failingSeed, "space: planted leak"},
		{passingSeed, ""},
	} {
		result := w.runPlan(GeneratePlan(tt.seed))
		assert.Equal(t, tt.symptom, result.Symptom(), "seed %d", tt.seed)
		assert.Equal(t, 1, result.Coverage.Runs, "seed %d", tt.seed)
	}
}
