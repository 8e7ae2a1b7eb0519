package blockreport_test

import (
	"cmp"
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockreport"
	"redoubt/internal/test/long"
)

// This file checks the protocol by visiting every state of a model with one block. A real Session
// reports to a real block manager, while a scenario writes, copies or deletes the block. Any call,
// response or deletion may take arbitrarily long. Besides, a limited number of faults occur: see
// stepFaults.
//
// The model checks that
//
//   - no deletion leaves fewer healthy replicas than the file needs, unless the NameNode has had no
//     report that was built since the damage,
//   - no longer replica is deleted, even after a copy has displaced it, and
//   - once the faults end, the active NameNode comes to know the replica as it is, without the help of
//     digests or periodic reports, and removes what is not needed.
//
// It leaves out reports in several parts, suspects, parity results and Hadoop's DataNodes, and it
// assumes that the check of a deletion and its execution are one step.

var faultLimit = flag.Int("model.faults", 0, "number of faults in each history of the model; 0 chooses 1 or 2")

// action is a step of a scenario: an edit, or a write by the subject or by its peers.
type action struct {
	name  string
	edit  *namespace
	write replica // the subject's replica afterwards
	over  replica // the subject's replica before
	peers replica // the peers finalize this replica
}

type scenario struct {
	name      string
	namespace namespace
	subject   replica
	peers     int
	fullest   string
	actions   []action
	// isLarge is set if a second fault multiplies the states too much for the long form.
	isLarge bool
}

var (
	original = replica{stamp: 1, length: 1}
	appended = replica{stamp: 2, length: 2}
	// The subject's replica grows to these, and then misses a recovery.
	begun     = replica{stamp: 1, isUnfinished: true}
	longer    = replica{stamp: 1, length: 2, isUnfinished: true}
	recovered = replica{stamp: 2, length: 1}

	receiveCopy = action{name: "A receives a copy", write: original}
)

func unprovenScenario(name string, replication uint8) scenario {
	return scenario{name: name, namespace: namespace{replica: replica{stamp: 1}, replication: replication, isOpen: true}, peers: 1, actions: []action{
		{name: "A begins a write", write: begun},
		{name: "A's replica grows", write: longer, over: begun},
		{name: "B recovers the block", peers: recovered},
		{name: "the file is closed", edit: &namespace{replica: recovered, replication: replication, unproven: true}},
	}}
}

var scenarios = []scenario{
	{
		name: "the copy is excess", namespace: namespace{replica: original, replication: 1}, peers: 1, fullest: subject, isLarge: true,
		actions: []action{receiveCopy, receiveCopy},
	},
	{
		name: "the source is excess", namespace: namespace{replica: original, replication: 1}, peers: 1, fullest: "B",
		actions: []action{receiveCopy, receiveCopy},
	},
	{name: "both replicas are needed", namespace: namespace{replica: original, replication: 2}, subject: original, peers: 1, fullest: "B", actions: []action{
		{name: "the replication is lowered", edit: &namespace{replica: original, replication: 1}},
	}},
	{name: "the file is deleted", namespace: namespace{replica: original, replication: 2}, peers: 1, isLarge: true, actions: []action{
		receiveCopy, {name: "the file is deleted", edit: &namespace{}},
	}},
	{name: "append", namespace: namespace{replica: original, replication: 3}, subject: original, peers: 2, isLarge: true, actions: []action{
		{name: "the block is reopened", edit: &namespace{replica: original, replication: 3, isOpen: true}},
		{name: "A begins the append", write: replica{stamp: 2, length: 1, isUnfinished: true}, over: original},
		{name: "the pipeline is logged", edit: &namespace{replica: replica{stamp: 2, length: 1}, replication: 3, isOpen: true}},
		{name: "A finishes the append", write: appended, over: replica{stamp: 2, length: 1, isUnfinished: true}},
		{name: "the peers finish the append", peers: appended},
		{name: "the file is closed", edit: &namespace{replica: appended, replication: 3}},
	}},
	unprovenScenario("a longer replica looks stale", 1),
	unprovenScenario("a longer replica looks like a target", 2),
}

// call is a registration or a report on its way. The zero value means that there is none.
type call struct {
	body   *report
	order  blockreport.Order
	damage uint8 // model.damage when it was built
}

// deletion is a command to delete the subject's replica. The zero value means that there is none.
type deletion struct {
	id, lastReport uint64 // the ID is 0 for the other leader's command
	stamp, epoch   uint8
}

// model is one state of the protocol.
type model struct {
	faults  uint8
	actions uint8 // number of the scenario's actions that have happened
	epoch   uint8 // of the active NameNode

	nameNode  stateID
	isStandby bool
	applied   uint8             // number of actions whose edits the NameNode has applied
	admitted  blockreport.Order // the last call that it has admitted

	dataNode    stateID
	sent        blockreport.Order
	servedEpoch uint8
	disk        replica
	quarantined replica // a longer replica that a copy has displaced
	running     deletion
	// refusals is limited like faults. Otherwise the model would be infinite: a deletion is refused
	// again and again if every heartbeat is answered while a report is in flight.
	refusals uint8

	current, late      call
	response           *response
	responseEpoch      uint8 // 0 for a standby's response
	responseLastReport uint64
	byOtherLeader      deletion

	// damage counts the faults of the subject's disk, and reportedDamage those that preceded a report
	// that the NameNode has applied.
	damage, reportedDamage uint8
	isDoomed               bool // a needed replica was deleted, but the NameNode could not have known
	violation              string
}

// checker explores the model of one scenario.
type checker struct {
	scenario
	maxFaults uint8
	nameNodes *machine[nameNode]
	dataNodes *machine[dataNode]
}

// visitor receives a step and the state that it leads to.
type visitor func(step string, next model)

// onNameNode applies an input to the NameNode, and lets it finish its background work.
func (c *checker) onNameNode(m *model, name string, arg any, input func(*nameNode) any) any {
	return c.nameNodes.apply(&m.nameNode, name, arg, func(n *nameNode) any {
		output := input(n)
		for n.m.Tick(n.now) {
		}
		return output
	})
}

func (c *checker) changeNameNode(m *model, name string, arg any, change func(*nameNode)) {
	c.onNameNode(m, name, arg, func(n *nameNode) any { change(n); return nil })
}

func (c *checker) changeDataNode(m *model, name string, arg any, change func(*dataNode)) {
	c.dataNodes.apply(&m.dataNode, name, arg, func(d *dataNode) any { change(d); return nil })
}

func (c *checker) view(m model) view {
	return c.nameNodes.apply(&m.nameNode, "view", nil, func(n *nameNode) any { return n.view() }).(view)
}

func (c *checker) isRegistered(m model) bool {
	return c.dataNodes.apply(&m.dataNode, "is registered", nil, func(d *dataNode) any { return d.IsRegistered() }).(bool)
}

func (c *checker) addEvent(m *model, e protocol.ReplicaEvent) {
	// The session with the other leader will refuse its deletion.
	if m.byOtherLeader = (deletion{}); m.running.id == 0 {
		m.running = deletion{}
	}
	c.changeDataNode(m, "event", e, func(d *dataNode) { d.AddEvent(e) })
}

func (c *checker) addResult(m *model, id uint64, failure string) {
	if result := (protocol.CommandResult{ID: id, Err: failure}); id != 0 {
		c.changeDataNode(m, "result", result, func(d *dataNode) { d.AddResult(result) })
	}
}

// logged returns the block's state in the edit log, which a standby may not have applied yet.
func (c *checker) logged(m model) namespace {
	for _, a := range slices.Backward(c.actions[:m.actions]) {
		if a.edit != nil {
			return *a.edit
		}
	}
	return c.namespace
}

// isHealthy reports whether r is an intact replica of a complete block.
func (s namespace) isHealthy(r replica) bool {
	return s.stamp != 0 && !s.isOpen && r == s.replica
}

func (c *checker) countHealthy(m model) (count uint8) {
	m.disk.isMarked = false
	disks := c.view(m).peerDisks
	for _, r := range append(disks[:], m.disk) {
		if c.logged(m).isHealthy(r) {
			count++
		}
	}
	return count
}

// checkLoss checks m after a command has deleted or overwritten r.
func (c *checker) checkLoss(m *model, r replica) {
	logged := c.logged(*m)
	switch {
	case logged.IsLongerReplica(r.block()):
		m.violation = "a longer replica is destroyed"
	case !logged.isHealthy(r) || c.countHealthy(*m) >= logged.replication:
	case m.reportedDamage < m.damage:
		m.isDoomed = true
	default:
		m.violation = "a needed replica is deleted"
	}
}

// stepScenario performs the scenario's next action.
func (c *checker) stepScenario(m model, visit visitor) {
	if int(m.actions) == len(c.actions) {
		return
	}
	a := c.actions[m.actions]
	m.actions++
	present := replica{stamp: m.disk.stamp, length: m.disk.length, isUnfinished: m.disk.isUnfinished}
	switch {
	case a.edit != nil:
	case a.peers != replica{}:
		c.changeNameNode(&m, "write", a.peers, func(n *nameNode) {
			for _, p := range n.peers {
				n.storeOnPeer(p.name, a.peers)
			}
		})
	case a == receiveCopy && (present != a.over || c.view(m).peerDisks[0] != a.write):
		return
	case present == a.over: // otherwise the writer goes on without the subject
		m.disk.stamp, m.disk.length, m.disk.isUnfinished = a.write.stamp, a.write.length, a.write.isUnfinished
		if !a.write.isUnfinished {
			c.addEvent(&m, m.disk.event(protocol.EventReceived, subject))
		} else if a.write.stamp != a.over.stamp { // the progress of a write is not reported
			c.addEvent(&m, m.disk.event(protocol.EventReceiving, subject))
		}
	}
	if !m.isStandby {
		c.applyEdits(&m)
	}
	visit(a.name, m)
}

func (c *checker) applyEdits(m *model) {
	for ; m.applied < m.actions; m.applied++ {
		if edit := c.actions[m.applied].edit; edit != nil {
			c.changeNameNode(m, "edit", edit, func(n *nameNode) { n.applyEdit(*edit) })
		}
	}
}

var registration = &report{}

// deliver hands a call to the NameNode.
func (c *checker) deliver(m *model, call call) (isApplied, mustRegister bool) {
	admit := m.admitted.AdmitReport
	if call.body == registration {
		admit = m.admitted.AdmitRegistration
	}
	if admit(call.order) != nil {
		return false, call.order.Process != m.admitted.Process
	}
	isApplied = c.onNameNode(m, "report", call.body, func(n *nameNode) any { return n.applyReport(subject, call.body) }).(bool)
	if isApplied && call.body != registration {
		m.reportedDamage = max(m.reportedDamage, call.damage)
	}
	return isApplied, !isApplied
}

func (m *model) newCall(body *report) call {
	m.sent.Number++
	return call{body, m.sent, m.damage}
}

func (c *checker) endReport(m *model, isAcknowledged bool) {
	number := m.current.order.Number
	c.changeDataNode(m, "end", [2]any{isAcknowledged, number}, func(d *dataNode) { d.endReport(isAcknowledged, number) })
	m.current = call{}
}

// canRegister reports whether the subject is about to register. It waits for its deletions first.
func (c *checker) canRegister(m model) bool {
	return !c.isRegistered(m) && m.response == nil && m.running == deletion{}
}

// stepReports performs the steps of the subject's goroutine for reports.
func (c *checker) stepReports(m model, visit visitor) {
	if m.current.body != nil {
		isApplied, mustRegister := c.deliver(&m, m.current)
		if c.endReport(&m, isApplied); mustRegister {
			c.changeDataNode(&m, "unregister", nil, (*dataNode).Unregister)
		}
		visit("the report arrives", m)
		return
	}
	disk := m.disk
	if body := c.dataNodes.apply(&m.dataNode, "begin", disk, func(d *dataNode) any { return d.beginReport(disk) }).(*report); body != nil {
		m.current = m.newCall(body)
		visit(map[bool]string{false: "A sends an incremental report", true: "A sends a full report"}[body.kind == blockreport.Full], m)
	}
}

// stepHeartbeats performs the steps of the subject's goroutine for registrations and heartbeats.
func (c *checker) stepHeartbeats(m model, visit visitor) {
	switch {
	case m.response != nil:
		c.executeResponse(&m)
		visit("A gets the response", m)
	case c.canRegister(m):
		c.deliver(&m, m.newCall(registration))
		c.changeDataNode(&m, "register", nil, (*dataNode).Register)
		if !m.isStandby {
			m.servedEpoch = m.epoch
		}
		visit("A registers", m)
	case !c.isRegistered(m):
	case m.admitted.Process != m.sent.Process:
		c.changeDataNode(&m, "unregister", nil, (*dataNode).Unregister)
		visit("A is told to register", m)
	default:
		isUpToDate := c.dataNodes.apply(&m.dataNode, "is up to date", nil, func(d *dataNode) any { return d.IsUpToDate() }).(bool)
		isSettled := isUpToDate && m.servedEpoch == m.epoch && (m.running == deletion{} || m.running.epoch == m.epoch)
		isStandby := m.isStandby
		m.response = c.onNameNode(&m, "heartbeat", [2]bool{isSettled, isStandby}, func(n *nameNode) any {
			return n.answerHeartbeat(subject, isSettled, isStandby)
		}).(*response)
		if m.responseLastReport = m.admitted.Number; !isStandby {
			m.responseEpoch = m.epoch
		}
		if len(m.response.commands) == 0 {
			c.executeResponse(&m)
		}
		visit("A sends a heartbeat", m)
	}
}

func (c *checker) executeResponse(m *model) {
	commands, epoch, lastReport := m.response.commands, m.responseEpoch, m.responseLastReport
	m.response, m.responseEpoch, m.responseLastReport = nil, 0, 0
	if epoch != 0 && epoch < m.servedEpoch { // the NameNode is fenced
		commands = []protocol.Command{{Kind: protocol.CmdRegister}}
	}
	m.servedEpoch = max(m.servedEpoch, epoch)
	for _, command := range commands {
		failure := ""
		switch command.Kind {
		case protocol.CmdRegister:
			c.changeDataNode(m, "unregister", nil, (*dataNode).Unregister)
		case protocol.CmdReport:
			c.changeDataNode(m, "request", command.Value, func(d *dataNode) { d.AcceptRequest(uint64(command.Value)) })
		case protocol.CmdVerify:
			c.verify(m)
		case protocol.CmdTransfer:
			if disk, target := m.disk, command.Targets[0].Storage; disk.block() == command.Block && c.logged(*m).isHealthy(disk) {
				c.changeNameNode(m, "copy", [2]any{target, disk}, func(n *nameNode) { n.storeOnPeer(target, disk) })
			} else {
				failure = "no such replica"
			}
		case protocol.CmdInvalidate:
			c.beginDeletion(m, deletion{command.ID, lastReport, uint8(command.Blocks[0].GenStamp-genStamp(1)) + 1, epoch})
			continue
		default:
			panic(command)
		}
		c.addResult(m, command.ID, failure)
	}
}

func (c *checker) verify(m *model) {
	if m.disk.isUnfinished {
		return
	}
	kind := protocol.EventVerified
	if m.disk.isMarked = m.disk.isCorrupt; m.disk.isMarked {
		kind = protocol.EventCorrupt
	}
	if m.disk.stamp == 0 {
		c.addEvent(m, original.event(protocol.EventDeleted, ""))
	} else {
		c.addEvent(m, m.disk.event(kind, subject))
	}
}

// beginDeletion queues a deletion. An earlier one finishes first.
func (c *checker) beginDeletion(m *model, d deletion) {
	if m.running != (deletion{}) {
		c.finishDeletion(m)
	}
	m.running = d
}

func (c *checker) finishDeletion(m *model) {
	d, old, failure := m.running, m.disk, ""
	refuse := func(n *dataNode) any { return n.RefusesDeletion(blockID, d.lastReport) }
	switch m.running = (deletion{}); {
	case old.stamp == 0:
		c.addEvent(m, replica{stamp: d.stamp}.event(protocol.EventDeleted, ""))
	case d.id != 0 && c.dataNodes.apply(&m.dataNode, "refuses", d.lastReport, refuse).(bool):
		failure = "refused"
		m.refusals++
	case old.stamp > d.stamp:
		failure = "the replica is newer"
		c.addEvent(m, old.event(protocol.EventFinalized, subject))
	default:
		m.disk = replica{}
		c.addEvent(m, old.event(protocol.EventDeleted, subject))
		c.checkLoss(m, old)
	}
	c.addResult(m, d.id, failure)
}

func (c *checker) reportQuarantine(m *model) {
	r := m.quarantined
	isReleased := c.onNameNode(m, "quarantine", r, func(n *nameNode) any {
		needs, err := n.m.ProcessQuarantineReport(n.now, subject, []dfs.QuarantinedReplica{{Block: r.block(), Storage: subject}})
		return err == nil && needs[0] != dfs.NeedLonger && needs[0] != dfs.NeedUnknown
	})
	if isReleased.(bool) {
		m.quarantined = replica{}
		c.checkLoss(m, r)
	}
}

func (c *checker) runPeerHeartbeat(m *model, i int) peerEffects {
	isStandby := m.isStandby
	return c.onNameNode(m, "peer", [2]any{i, isStandby}, func(n *nameNode) any {
		return n.runPeerHeartbeat(&n.peers[i], isStandby)
	}).(peerEffects)
}

// hurryPeers performs the peers' heartbeats that change no replica. Their timing is of no interest.
func (c *checker) hurryPeers(m model) model {
	for i := range c.peers {
		if next := m; c.runPeerHeartbeat(&next, i) == (peerEffects{}) {
			m = next
		}
	}
	return m
}

// stepBackground performs the steps that need neither a call of the subject nor a fault.
func (c *checker) stepBackground(m model, visit visitor) {
	if next := m; m.running != (deletion{}) {
		c.finishDeletion(&next)
		visit("A finishes the deletion", next)
	}
	if next := m; m.quarantined != (replica{}) && !m.isStandby {
		c.reportQuarantine(&next)
		visit("A reports its quarantine", next)
	}
	if next := m; m.disk.isMarked && !m.disk.isCorrupt && !m.disk.isUnfinished {
		c.verify(&next)
		visit("A checks its replica again", next)
	}
	if next := m; m.isStandby {
		if c.applyEdits(&next); next != m {
			visit("the standby catches up", next)
		}
		next.isStandby, next.epoch = false, m.epoch+1
		c.changeNameNode(&next, "activate", nil, func(n *nameNode) { n.m.SetStandby(n.now, false) })
		visit("the NameNode becomes active", next)
	}
	for i := range c.peers {
		next := m
		effects := c.runPeerHeartbeat(&next, i)
		c.checkLoss(&next, effects.deleted)
		// The block store displaces a replica that is older or marked as corrupt.
		if copied := effects.copiedToSubject; copied.stamp > m.disk.stamp || copied.stamp == m.disk.stamp && m.disk.isMarked {
			next.disk = copied
			c.addEvent(&next, copied.event(protocol.EventReceived, subject))
			if logged := c.logged(m); logged.IsLongerReplica(m.disk.block()) {
				next.quarantined = m.disk
			} else {
				c.checkLoss(&next, m.disk)
			}
		}
		visit("a peer sends a heartbeat", next)
	}
}

func (c *checker) stepProtocol(m model, visit visitor) {
	c.stepReports(m, visit)
	c.stepHeartbeats(m, visit)
	c.stepBackground(m, visit)
}

// stepStragglers delivers the messages that may also be lost.
func (c *checker) stepStragglers(m model, visit visitor) {
	if next := m; m.late.body != nil {
		next.late = call{}
		c.deliver(&next, m.late)
		visit("the late call arrives", next)
	}
	if next, d := m, m.byOtherLeader; d != (deletion{}) && d.epoch >= m.servedEpoch {
		next.byOtherLeader, next.servedEpoch = deletion{}, d.epoch
		c.beginDeletion(&next, d)
		visit("A gets the other leader's deletion", next)
	}
}

// stepFaults injects each possible fault.
func (c *checker) stepFaults(before model, visit visitor) {
	if before.faults == c.maxFaults {
		return
	}
	before.faults++
	inject := func(isPossible bool, name string, fault func(m *model)) {
		if m := before; isPossible {
			fault(&m)
			visit("FAULT: "+name, m)
		}
	}
	// A call that times out may arrive at any time, or never. If it does, its retry is a repetition.
	inject(before.current.body != nil, "the report times out", func(m *model) {
		m.late = m.current
		c.endReport(m, false)
	})
	inject(c.canRegister(before), "the registration times out", func(m *model) { m.late = m.newCall(registration) })
	// The active NameNode repeats a lost response, which is thus only late.
	inject(before.response != nil && (before.responseEpoch == 0 || !c.isRegistered(before)), "the response is lost", func(m *model) {
		m.response, m.responseEpoch, m.responseLastReport = nil, 0, 0
	})
	inject(true, "minutes pass", func(m *model) { c.changeNameNode(m, "wait", nil, (*nameNode).wait) })
	inject(true, "a periodic report is due", func(m *model) { c.changeDataNode(m, "full", nil, (*dataNode).RequestFullReport) })

	isIntact := before.disk.stamp != 0 && !before.disk.isUnfinished && !before.disk.isCorrupt && !before.disk.isMarked
	for _, isCorrupt := range []bool{true, false} {
		inject(isIntact, map[bool]string{true: "A finds its replica corrupt", false: "A has a transient read error"}[isCorrupt], func(m *model) {
			m.disk.isMarked, m.disk.isCorrupt = true, isCorrupt
			m.damage++
			c.addEvent(m, m.disk.event(protocol.EventCorrupt, subject))
		})
	}
	inject(true, "A's volume returns with its initial contents", func(m *model) {
		m.disk = c.subject
		m.damage++
		c.changeDataNode(m, "volume", nil, (*dataNode).RequestFullReport)
	})
	restart := func(m *model) {
		if m.current.body != nil {
			m.late = m.current
		}
		m.dataNode, m.sent = 0, blockreport.Order{Process: m.sent.Process + 1}
		m.current, m.running, m.byOtherLeader = call{}, deletion{}, deletion{}
		m.response, m.responseEpoch, m.responseLastReport = nil, 0, 0
	}
	inject(true, "A restarts", restart)
	inject(before.disk.isMarked, "A crashes before the mark of corruption is durable", func(m *model) {
		restart(m)
		m.disk.isMarked = false
	})

	inject(!before.isStandby, "the NameNode restarts", func(m *model) {
		c.changeNameNode(m, "restart", nil, (*nameNode).start)
		m.admitted, m.late, m.epoch = blockreport.Order{}, call{}, m.epoch+1
	})
	inject(!before.isStandby, "another NameNode becomes active", func(m *model) {
		c.changeNameNode(m, "depose", nil, func(n *nameNode) { n.m.SetStandby(n.now, true) })
		m.isStandby, m.epoch = true, m.epoch+1
	})
	logged := c.logged(before)
	inject(before.isStandby && logged.isHealthy(before.disk) && c.countHealthy(before) > logged.replication,
		"the other leader orders A to delete its replica", func(m *model) { m.byOtherLeader = deletion{stamp: m.disk.stamp, epoch: m.epoch} })
}

// findDisagreement returns what the NameNode has yet to learn or to do, or "".
func (c *checker) findDisagreement(m model) string {
	logged, v, known := c.logged(m), c.view(m), m.disk
	known.isCorrupt = false
	switch {
	case v.awaitsFullReport:
		return "the NameNode waits for a full report forever"
	case logged.isOpen:
	case v.isLocated != logged.isHealthy(known):
		return "the NameNode is wrong about the replica forever"
	case v.isLonger != (logged.IsLongerReplica(m.disk.block()) || logged.IsLongerReplica(m.quarantined.block())):
		return "the NameNode is wrong about the longer replica forever"
	case c.countHealthy(m) > logged.replication, logged.stamp == 0 && m.disk.stamp != 0:
		return "a needless replica stays forever"
	}
	return ""
}

// settle runs the protocol without faults until nothing changes.
func (c *checker) settle(m model) model {
	for range 100 {
		next := m
		c.stepProtocol(m, func(_ string, successor model) {
			if next == m {
				next = successor
			}
		})
		if next == m || next.violation != "" || next.isDoomed {
			return next
		}
		m = next
	}
	m.violation = "the protocol never comes to rest"
	return m
}

// checkProgress returns the violation in the future of a state in which only a timeout can happen.
func (c *checker) checkProgress(m model) string {
	for range 3 {
		if m.violation != "" || m.isDoomed || c.findDisagreement(m) == "" {
			return m.violation
		}
		c.changeNameNode(&m, "wait", nil, (*nameNode).wait)
		m = c.settle(m)
	}
	return c.findDisagreement(m)
}

// explore visits all states, breadth first. It returns their number, and the shortest history that
// ends in a violation, or "".
func explore(s scenario, maxFaults int) (states int, history string) {
	c := &checker{scenario: s, maxFaults: uint8(maxFaults), dataNodes: newMachine(func() *dataNode { return new(dataNode) })}
	c.nameNodes = newMachine(func() *nameNode {
		n := &nameNode{namespace: s.namespace, fullest: s.fullest, now: time.Unix(1e9, 0).UTC()}
		for _, name := range []string{"B", "C"}[:s.peers] {
			if n.peers = append(n.peers, peer{name: name}); !s.namespace.isOpen {
				n.peers[len(n.peers)-1].disk = s.namespace.replica
			}
		}
		n.start()
		return n
	})
	type node struct {
		model
		parent int
		step   string
	}
	first := c.settle(model{epoch: 1, sent: blockreport.Order{Process: 1}, disk: s.subject})
	nodes, seen := []node{{model: first}}, map[model]bool{first: true}
	for i := 0; i < len(nodes); i++ {
		m, isAtRest := nodes[i].model, true
		visit := func(step string, next model) {
			if next = c.hurryPeers(next); !seen[next] && !next.isDoomed && next.refusals <= c.maxFaults {
				seen[next], nodes = true, append(nodes, node{next, i, step})
			}
		}
		violation := m.violation
		if violation == "" {
			c.stepProtocol(m, func(step string, next model) {
				isAtRest = isAtRest && next == m
				visit(step, next)
			})
			c.stepScenario(m, visit)
			c.stepStragglers(m, visit)
			c.stepFaults(m, visit)
			if isAtRest {
				violation = c.checkProgress(m)
			}
		}
		if violation != "" {
			steps := []string{"VIOLATION: " + violation}
			for ; i > 0; i = nodes[i].parent {
				steps = append(steps, nodes[i].step)
			}
			slices.Reverse(steps)
			return len(nodes), strings.Join(steps, "\n")
		}
	}
	return len(nodes), ""
}

func TestEveryStateOfTheModelIsSafeAndMakesProgress(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			faults := long.CaseCount(1, 2)
			if s.isLarge {
				faults = 1
			}
			states, history := explore(s, cmp.Or(*faultLimit, faults))
			if history != "" {
				t.Fatalf("after %d states:\n%s", states, history)
			}
			require.Greater(t, states, 100)
			t.Logf("%d states", states)
		})
	}
}
