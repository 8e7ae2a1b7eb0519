package simulate

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/test/long"
)

// Several clients create, rename, delete and stat a few paths, and each response is recorded with
// the times of its call. A checker then searches for a sequential order that explains every
// response and respects real-time order. Reads are checked as well as writes, so a stale read fails
// the test.

// namespaceModel is the state of nine paths: /n/a, /n/b and /n/c, each with two children.
//
//	/n/a  /n/a/x  /n/a/y  /n/b  /n/b/x  ...
type namespaceModel [9]int

// A modeled namespace entry is absent, a directory, or a file. Each file has a unique block size,
// which identifies it.
const (
	entryAbsent    = 0
	entryDirectory = -1
	blockSizeStep  = 512
)

func (m *namespaceModel) path(at int) string {
	top := fmt.Sprintf("/n/%c", 'a'+at/3)
	if at%3 == 0 {
		return top
	}
	return fmt.Sprintf("%s/%c", top, 'w'+at%3)
}

// canCreateEntry reports whether a modeled path is absent and its parent is a directory.
func (m *namespaceModel) canCreateEntry(at int) bool {
	return m[at] == entryAbsent && (at%3 == 0 || m[at/3*3] == entryDirectory)
}

// operation is one namespace call. Its source and destination are indexes into the modeled paths.
type operation struct {
	verb   string
	at, to int
	file   int // ID of the file to create, encoded in its block size
}

// opResult is the response to an operation.
type opResult struct {
	ok       bool
	unknown  bool           // whether the operation's outcome is unknown
	observed namespaceModel // namespace entries that a stat or list returned
	err      error
}

// applyOperation applies an operation to the model. It returns false if the observed result is
// impossible in the current state.
func (m namespaceModel) applyOperation(op operation, out opResult) (bool, namespaceModel) {
	next, ok := m, false
	switch op.verb {
	case "create":
		ok = m.canCreateEntry(op.at)
		if ok {
			next[op.at] = op.file
		}
	case "mkdir":
		ok = m.canCreateEntry(op.at) || m[op.at] == entryDirectory
		if ok {
			next[op.at] = entryDirectory
		}
	case "delete":
		ok = m[op.at] != entryAbsent
		next.removeSubtree(op.at)
	case "rename":
		ok = m[op.at] != entryAbsent && m.canCreateEntry(op.to)
		if ok {
			next.removeSubtree(op.at)
			next[op.to] = m[op.at]
			if op.at%3 == 0 && op.to%3 == 0 {
				next[op.to+1], next[op.to+2] = m[op.at+1], m[op.at+2]
			}
		}
	case "stat":
		return out.unknown || out.observed[op.at] == m[op.at], m
	case "list": // a listing always reads /n, so compare the three top-level entries
		return out.unknown || out.observed[0] == m[0] && out.observed[3] == m[3] && out.observed[6] == m[6], m
	}
	return out.unknown || out.ok == ok, next
}

// removeSubtree removes an entry and its children.
func (m *namespaceModel) removeSubtree(at int) {
	m[at] = entryAbsent
	if at%3 == 0 {
		m[at+1], m[at+2] = entryAbsent, entryAbsent
	}
}

var linearizabilityModel = porcupine.Model{
	Init: func() any { return namespaceModel{} },
	Step: func(state, in, out any) (bool, any) {
		return state.(namespaceModel).applyOperation(in.(operation), out.(opResult))
	},
}

// operationHistory is the log of all client operations.
type operationHistory struct {
	mu   sync.Mutex
	list []porcupine.Operation
}

// executeAndRecord executes an operation and adds it to the history.
func (h *operationHistory) executeAndRecord(ctx context.Context, cl *client.Client, id int, op operation) {
	began := time.Now()
	out := op.executeOnCluster(ctx, cl)
	ended := time.Now().UnixNano()
	if out.unknown {
		ended = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = append(h.list, porcupine.Operation{ClientId: id, Input: op, Output: out, Call: began.UnixNano(), Return: ended})
}

func (op operation) executeOnCluster(ctx context.Context, cl *client.Client) (out opResult) {
	var t *namespaceModel
	var err error
	path := t.path(op.at)
	switch op.verb {
	case "create":
		var w *client.Writer
		if w, err = cl.Create(ctx, path, client.CreateOptions{NoParents: true, BlockSize: int64(op.file) * blockSizeStep}); err == nil {
			defer func() { _ = w.Close() }() // Close may fail if another client has deleted the file
		}
		out.ok = err == nil
	case "mkdir":
		err = cl.Mkdirs(ctx, path, client.MkdirsOptions{NoParents: true})
		out.ok = err == nil
	case "delete":
		out.ok, err = cl.Delete(ctx, path, true)
	case "rename":
		err = cl.Rename(ctx, path, t.path(op.to), client.RenameOptions{})
		out.ok = err == nil
	case "stat":
		var st *dfs.FileStatus
		if st, err = cl.Stat(ctx, path); err == nil {
			out.observed[op.at] = modelEntryFromStatus(st)
		}
	case "list":
		var all []dfs.FileStatus
		all, err = cl.List(ctx, "/n")
		for _, st := range all {
			out.observed[3*(st.Name[0]-'a')] = modelEntryFromStatus(&st)
		}
	}
	switch dfs.ErrorKind(err) {
	case dfs.Unavailable, dfs.Canceled, dfs.Standby:
		out.unknown = true
	}
	out.err = err
	return out
}

func modelEntryFromStatus(st *dfs.FileStatus) int {
	if st.Type == dfs.TypeDirectory {
		return entryDirectory
	}
	return int(st.BlockSize / blockSizeStep)
}

// randomOperation draws an operation. Directories stay at the top level, so that every path fits
// the model.
func randomOperation(rng *rand.Rand, file int) operation {
	top, any := 3*rng.IntN(3), rng.IntN(9)
	switch rng.IntN(10) {
	case 0, 1:
		return operation{verb: "create", at: any, file: file}
	case 2:
		return operation{verb: "mkdir", at: top}
	case 3:
		return operation{verb: "delete", at: any}
	case 4, 5:
		if to := 3 * rng.IntN(3); to != top {
			return operation{verb: "rename", at: top, to: to}
		}
		return operation{verb: "rename", at: top + 1, to: rng.IntN(3)*3 + 2}
	case 6:
		return operation{verb: "list"}
	}
	return operation{verb: "stat", at: any}
}

// runContendingClients lets several clients operate on the same paths, and returns their history.
func runContendingClients(s *recoveryFixture) *operationHistory {
	const clients, each = 5, 25
	history := &operationHistory{}
	var work sync.WaitGroup
	for id := range clients {
		cl, err := s.NewClient(s.Net.NewHost(fmt.Sprintf("10.0.3.%d", id+1)))
		require.NoError(s.t, err)
		rng := rand.New(rand.NewPCG(s.cfg.Seed, uint64(100+id)))
		work.Go(func() {
			defer cl.Close()
			for i := range each {
				history.executeAndRecord(s.ctx, cl, id, randomOperation(rng, 1+id*each+i))
				if rng.IntN(3) == 0 {
					time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
				}
			}
		})
	}
	work.Wait()
	for at := range len(namespaceModel{}) {
		history.executeAndRecord(s.ctx, s.client, clients, operation{verb: "stat", at: at})
	}
	return history
}

// checkerTimeout bounds the linearizability check, in real time. It normally takes milliseconds.
const checkerTimeout = 30 * time.Second

// checkLinearizable returns an error if no sequential order explains the history.
func (h *operationHistory) checkLinearizable() error {
	if len(h.list) == 0 || porcupine.CheckOperationsTimeout(linearizabilityModel, h.list, checkerTimeout) == porcupine.Ok {
		return nil
	}
	// Report only the operations that had completed when the history became invalid.
	slices.SortFunc(h.list, func(a, b porcupine.Operation) int { return int(min(1, max(-1, a.Return-b.Return))) })
	n := 1
	for n < len(h.list) && porcupine.CheckOperationsTimeout(linearizabilityModel, h.historyUpToNthCompletion(n), checkerTimeout) == porcupine.Ok {
		n++
	}
	var b strings.Builder
	fmt.Fprintf(&b, "no order of these operations explains the last answer (and %d before them):", max(0, n-maxOpsShown))
	for _, op := range h.list[max(0, n-maxOpsShown):n] {
		fmt.Fprintf(&b, "\n%s", describeOperation(&op))
	}
	return fmt.Errorf("%s", b.String())
}

// maxOpsShown limits the operations printed on failure.
const maxOpsShown = 25

// historyUpToNthCompletion returns the history as of the moment when n operations had completed.
// Operations still in flight at that moment get unknown results.
func (h *operationHistory) historyUpToNthCompletion(n int) []porcupine.Operation {
	list := slices.Clone(h.list[:n])
	for _, op := range h.list[n:] {
		if op.Call <= h.list[n-1].Return {
			op.Return, op.Output = math.MaxInt64, opResult{unknown: true}
			list = append(list, op)
		}
	}
	return list
}

func describeOperation(o *porcupine.Operation) string {
	op, out := o.Input.(operation), o.Output.(opResult)
	at := func(ns int64) string { return time.Unix(0, ns).UTC().Format("05.000000") }
	text := fmt.Sprintf("client %d, %s to %s: %s %s", o.ClientId, at(o.Call), at(o.Return), op.verb, out.observed.path(op.at))
	switch {
	case op.verb == "list":
		text += fmt.Sprint(": ", out.observed[0], " ", out.observed[3], " ", out.observed[6])
	case op.verb == "stat":
		text += fmt.Sprint(": ", out.observed[op.at])
	case op.verb == "rename":
		text += " " + out.observed.path(op.to)
	case op.verb == "create":
		text += fmt.Sprint(" as ", op.file)
	}
	return text + fmt.Sprintf(" %v %v", out.ok, out.err)
}

// TestNamespaceIsLinearizable injects a NameNode fault while several clients use the same paths.
// Unlike the contests of random plans, these clients also rename and delete directories.
func TestNamespaceIsLinearizable(t *testing.T) {
	kinds := []FaultKind{"kill-namenode", "power-cluster", "drop-responses-namenode", "failover",
		"partition-raft-peer", "pause-namenode", "break-connections-namenode"}
	for i := range long.CaseCount(1, 8) * len(kinds) {
		cfg := Config{NameNodes: 3 + i&2, Datanodes: 1, Seed: uint64(i)}
		fault := Fault{Kind: kinds[i%len(kinds)], Pick: cfg.Seed, Duration: 2 * time.Second}
		history := &operationHistory{}
		runRecoveryTest(t, fmt.Sprint(fault.Kind, ",seed=", i), cfg, func(s *recoveryFixture) {
			err := s.client.Mkdirs(s.ctx, "/n", client.MkdirsOptions{})
			require.NoError(s.t, err)
			cancel := s.injectAtEvent(1+rand.New(rand.NewPCG(cfg.Seed, 0)).IntN(200), fault)
			history = runContendingClients(s)
			require.False(s.t, cancel(), "the fault was not injected")
			require.NoError(s.t, s.Heal(s.ctx))
			require.NoError(s.t, s.SafetyViolations())
		})
		require.NoError(t, history.checkLinearizable(), "seed %d", i)
	}
}
