package datanode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// A DataNode reports to both NameNodes of an HA pair and executes only the leader's commands. After
// a failover it ignores the old leader, and notifies the new one when the old leader's commands
// have finished.
func TestOnlyActiveNameNodeCommandsAreExecuted(t *testing.T) {
	first, second := startFakeNameNode(t, "127.0.0.1:0"), startFakeNameNode(t, "127.0.0.1:0")
	first.updateStateAndWakeWaiters(func() { first.epoch = 5 })
	second.updateStateAndWakeWaiters(func() { second.standby = true })
	n := startTestDataNode(t, newTestDataNodeConfig(newMemFS(), first.addr, second.addr))
	uuid := n.ID().UUID
	nodes := []*testDataNode{n}
	for _, nn := range []*fakeNameNode{first, second} {
		nn.waitUntil(t, "registration and report", func() bool { return nn.registered[uuid] == 1 && nn.reports[uuid] >= 1 })
	}
	a := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	b := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 2), nodes)
	second.waitUntil(t, "both blocks", func() bool {
		return second.countReceivedReportsLocked(a) == 1 && second.countReceivedReportsLocked(b) == 1
	})
	remove := func(b dfs.Block) protocol.Command {
		return protocol.Command{Kind: protocol.CmdInvalidate, PoolID: testCluster.PoolID, Blocks: []dfs.Block{b}}
	}
	second.waitUntilUpToDate(t, n)
	second.queueCommand(uuid, remove(a)) // a standby's commands are ignored
	second.waitUntil(t, "the order was fetched", func() bool { return len(second.commands[uuid]) == 0 })

	end := n.state.deletions.beginCommand() // simulate a deletion from the old leader that is still running
	second.updateStateAndWakeWaiters(func() { second.standby, second.epoch = false, 6 })
	second.waitUntil(t, "the new leader is obeyed", func() bool { return n.state.fence.latestEpochAndTxID().Epoch == 6 })
	n.state.fence.runUnlessFenced(5, func() { t.Error("a command of the old leader was not fenced") })
	beats := 0
	second.updateStateAndWakeWaiters(func() { beats = second.heartbeats })
	second.waitUntil(t, "more heartbeats", func() bool { return second.heartbeats > beats+2 })
	second.updateStateAndWakeWaiters(func() {
		require.Zero(t, second.settledEpoch, "the epoch must not settle while a command of the old leader runs")
	})
	end()
	second.waitUntil(t, "the word that old orders are over", func() bool { return second.settledEpoch == 6 })
	requireBlockData(t, n, a, randomBytes(1000, 1))
	requireBlockData(t, n, b, randomBytes(1000, 2))
	second.updateStateAndWakeWaiters(func() { require.Equal(t, 1, second.registered[uuid], "a takeover needs no registration") })
}
