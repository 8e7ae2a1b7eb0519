package blockrecovery

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/long"
)

// This file checks the recovery protocol by visiting every state of a model with three DataNodes.
// The writer may rebuild its pipeline once, DataNodes crash or restart, and two recoveries overlap.
// A member that has not responded counts as absent or as dead, at will, so the model needs no
// clock.

// The generation stamps of the model. The writer uses the first two.
const (
	firstStamp, secondStamp, firstRecovery = 1, 2, 3
	recoveryCount                          = 2
)

// replicaModel is a replica in the model.
type replicaModel struct {
	stamp, length uint8
	state         dfs.ReplicaState
}

// nodeModel is a DataNode in the model.
type nodeModel struct {
	replicaModel
	isMember, isWritable bool
	promise              uint8                       // the recovery that has fenced the replica, or 0
	answers              [recoveryCount]replicaModel // the zero value until it has responded
}

func (n *nodeModel) sortKey() []byte {
	key := []byte{n.stamp, n.length, byte(n.state), n.promise, 0, 0}
	if n.isMember {
		key[4] = 1
	}
	if n.isWritable {
		key[5] = 1
	}
	for _, a := range n.answers {
		key = append(key, a.stamp, a.length, byte(a.state))
	}
	return key
}

// recoveryModel is what a primary DataNode has decided.
type recoveryModel struct {
	isDecided, isUnproven bool
	length                uint8
}

// model is one state of the protocol.
type model struct {
	nodes      [3]nodeModel
	stamp      uint8 // in the edit log
	acked      uint8
	owed       uint8 // the acknowledged bytes of which crashes have not destroyed every copy
	faults     uint8
	begun      uint8 // number of recoveries in the edit log
	recoveries [recoveryCount]recoveryModel
	isClosed   bool
}

// checker explores the model for one decision function.
type checker struct {
	decide        func(Evidence) Decision
	bytes, faults uint8 // upper limits
	visit         func(step string, next model)
}

func (m *model) longestMember() (length uint8) {
	for _, n := range m.nodes {
		if n.isMember {
			length = max(length, n.length)
		}
	}
	return length
}

// findViolation returns the invariant that m violates, or "".
func (m *model) findViolation() string {
	if m.longestMember() < m.owed {
		return "the last copy of an acknowledged byte is truncated"
	}
	if r := m.recoveries[max(m.begun, 1)-1]; m.isClosed && !r.isUnproven && r.length < m.owed {
		return "the file lacks acknowledged bytes, but its length counts as proven"
	}
	return ""
}

func (c *checker) stepWriter(m model) {
	isAcknowledged, hasNewPipeline := true, false
	for i, n := range m.nodes {
		isStreaming := n.isWritable && n.stamp == m.stamp
		isAcknowledged = isAcknowledged && (!n.isMember || isStreaming && n.length > m.acked)
		hasNewPipeline = hasNewPipeline || n.stamp == secondStamp
		next := m
		switch {
		case !n.isMember || !isStreaming:
		case n.length < c.bytes:
			next.nodes[i].length++
			c.visit("write", next)
		case m.acked == c.bytes:
			next.nodes[i].state, next.nodes[i].isWritable = dfs.ReplicaFinalized, false
			c.visit("finalize", next)
		}
		if m.stamp == firstStamp && n.stamp == firstStamp && n.promise == 0 && n.length >= m.acked {
			next = m
			next.nodes[i].stamp, next.nodes[i].state = secondStamp, dfs.ReplicaRBW
			next.nodes[i].isWritable = true
			c.visit("join new pipeline", next)
		}
	}
	if next := m; isAcknowledged {
		next.acked++
		next.owed = next.acked
		c.visit("acknowledge", next)
	}
	if next := m; hasNewPipeline && m.stamp == firstStamp && m.begun == 0 {
		next.stamp = secondStamp
		for i, n := range m.nodes {
			if n.stamp != secondStamp {
				next.nodes[i] = nodeModel{}
			}
		}
		next.owed = min(next.owed, next.longestMember()) // a new member may have crashed already
		c.visit("log pipeline", next)
	}
}

func (c *checker) stepFaults(m model, i int) {
	n := &m.nodes[i]
	m.faults++
	n.promise, n.isWritable = 0, false
	c.visit("restart cleanly", m)
	if n.state == dfs.ReplicaFinalized { // finalizing syncs the replica
		return
	}
	n.state = dfs.ReplicaRWR
	for range n.length + 1 {
		m.owed = min(m.owed, m.longestMember())
		c.visit(fmt.Sprint("crash with length ", n.length), m)
		n.length--
	}
}

func (c *checker) stepRecovery(m model, r uint8) {
	id, recovery := firstRecovery+r, m.recoveries[r]
	e := Evidence{Block: dfs.Block{GenStamp: dfs.GenStamp(m.stamp)}}
	for i, n := range m.nodes {
		if !n.isMember {
			continue
		}
		if a := n.answers[r]; a.stamp == 0 {
			e.Absent++
		} else {
			b := dfs.Block{GenStamp: dfs.GenStamp(a.stamp), Length: int64(a.length)}
			e.Replicas = append(e.Replicas, protocol.Replica{Block: b, State: a.state})
		}
		switch next := m; {
		case !recovery.isDecided && n.answers[r].stamp == 0 && max(n.promise, n.stamp) < id:
			next.nodes[i].promise, next.nodes[i].isWritable = id, false
			next.nodes[i].answers[r] = n.replicaModel
			c.visit(fmt.Sprint("respond with length ", n.length), next)
		case recovery.isDecided && n.promise == id && n.length >= recovery.length:
			next.nodes[i].replicaModel = replicaModel{id, recovery.length, dfs.ReplicaFinalized}
			next.nodes[i].promise = 0
			c.visit("truncate", next)
		case n.stamp == id && r == m.begun-1:
			next.isClosed = true
			c.visit("log close", next)
		}
	}
	if recovery.isDecided {
		return
	}
	for i := range m.nodes {
		m.nodes[i].answers[r] = replicaModel{}
	}
	dead := e
	dead.Absent, dead.Stale = 0, e.Absent
	for _, e := range []Evidence{e, dead} {
		if d := c.decide(e); d.Verdict == Recover {
			m.recoveries[r] = recoveryModel{true, d.Unproven, uint8(d.Length)}
			c.visit(fmt.Sprintf("decide %+v", d), m)
		}
	}
}

// takeSteps visits every successor of m.
func (c *checker) takeSteps(m model) {
	c.stepWriter(m)
	for i, n := range m.nodes {
		if n.isMember && m.faults < c.faults {
			c.stepFaults(m, i)
		}
	}
	for r := range m.begun {
		c.stepRecovery(m, r)
	}
	if m.begun < recoveryCount {
		m.begun++
		c.visit("log recovery", m)
	}
}

// explore returns the number of states, and the shortest history that violates an invariant, or "".
func (c *checker) explore() (states int, counterexample string) {
	type entry struct {
		model
		parent int
		step   string
	}
	n := nodeModel{replicaModel: replicaModel{firstStamp, 0, dfs.ReplicaRBW}, isMember: true, isWritable: true}
	queue := []entry{{model: model{nodes: [3]nodeModel{n, n, n}, stamp: firstStamp}}}
	seen := map[model]bool{}
	for i := 0; i < len(queue); i++ {
		m := queue[i].model
		if violation := m.findViolation(); violation != "" {
			var steps []string
			for ; i > 0; i = queue[i].parent {
				steps = slices.Insert(steps, 0, queue[i].step)
			}
			return len(queue), violation + ": " + strings.Join(steps, ", ")
		}
		c.visit = func(step string, next model) {
			// The DataNodes are interchangeable.
			slices.SortFunc(next.nodes[:], func(a, b nodeModel) int { return bytes.Compare(a.sortKey(), b.sortKey()) })
			if !seen[next] {
				seen[next] = true
				queue = append(queue, entry{next, i, step})
			}
		}
		if !m.isClosed {
			c.takeSteps(m)
		}
	}
	return len(queue), ""
}

func TestRecoveryKeepsAcknowledgedBytesInEveryHistory(t *testing.T) {
	c := checker{decide: Decide, bytes: 1, faults: uint8(long.CaseCount(1, 3))}
	states, counterexample := c.explore()
	require.Empty(t, counterexample)
	t.Logf("%d states", states)
}

// The model must be able to find the faults of plausible rules.
func TestModelRefutesWeakerRules(t *testing.T) {
	long.SkipIfSampling(t)
	for name, change := range map[string]func(*Evidence){
		"two responses suffice": func(e *Evidence) {
			if len(e.Replicas) >= 2 {
				e.Absent = 0
			}
		},
		"a dead member has nothing": func(e *Evidence) { e.Stale = 0 },
		"any finalized replica is a witness": func(e *Evidence) {
			for i := range e.Replicas {
				e.Replicas[i].Block.GenStamp = e.Block.GenStamp
			}
		},
	} {
		c := checker{bytes: 1, faults: 2, decide: func(e Evidence) Decision {
			change(&e)
			return Decide(e)
		}}
		_, counterexample := c.explore()
		require.NotEmpty(t, counterexample, name)
	}
}
