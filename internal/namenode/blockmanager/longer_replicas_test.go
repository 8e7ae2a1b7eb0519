package blockmanager

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// sourceWithUnprovenBlock is a namespace in which the length of one block is unproven.
type sourceWithUnprovenBlock struct {
	Source
	block dfs.Block
}

func (s sourceWithUnprovenBlock) HasUnprovenLength(id dfs.BlockID) bool { return id == s.block.ID }

func (s sourceWithUnprovenBlock) IsLongerReplica(r dfs.Block) bool {
	return r.ID == s.block.ID && r.GenStamp < s.block.GenStamp && r.Length > s.block.Length
}

func TestUnprovenBlockIsNotCopiedToDataNodeThatOwesAReport(t *testing.T) {
	w := newCluster(t, 2)
	w.genStamp++ // the outdated replica needs a generation stamp that was issued
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	outdated := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1}
	for _, n := range w.m.registry.live {
		if n.storages[0].blocks == 0 {
			w.m.processReportedReplica(n.storages[0], outdated, dfs.ReplicaRBW, incrementalReport)
		}
	}
	w.ignoreCommands = true
	w.setReplication(b.ID, 2)
	w.runHeartbeatRound()
	require.Nil(t, w.m.repairs[b.ID])

	w.ignoreCommands = false
	for _, n := range w.m.registry.live {
		n.requestFullReport() // the first request was ignored
	}
	w.advanceTime(time.Minute)
	locations, _ := w.m.LocateReplicas(nil, b.ID, netip.Addr{})
	require.Len(t, locations, 2)
}

// The replica may have grown since the DataNode began the report that is in flight.
func TestOnlyTheRequestedReportProvesThatAReplicaIsNotLonger(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	w.genStamp++
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	w.ignoreCommands = true
	outdated := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1}
	n.disks[volume][b.ID] = protocol.Replica{Block: outdated, State: dfs.ReplicaRBW}
	s := w.m.registry.live[0].storages[0]
	s.node.requestFullReport()
	commands := w.sendHeartbeat(n)
	require.Equal(t, protocol.CmdReport, commands[0].Kind)

	w.sendFullReport(n, volume)
	require.True(t, s.owesFullReport())
	_, isStale := w.m.replicas.findCorruptReplica(b.ID, s)
	require.False(t, isStale)

	n.reportRequest = uint64(commands[0].Value)
	w.sendFullReport(n, volume)
	require.False(t, s.owesFullReport())
	_, isStale = w.m.replicas.findCorruptReplica(b.ID, s)
	require.True(t, isStale)
}

// A follower that installs an fsimage forgets the DataNodes, so it must forget their replicas too.
func TestResetForgetsLongerReplicas(t *testing.T) {
	w := newCluster(t, 1)
	n := w.nodes[0]
	volume := n.reg.Storages[0].UUID
	w.genStamp++
	b := w.createBlock(1)
	w.m.src.Source = sourceWithUnprovenBlock{w.m.src.Source, b}
	longer := dfs.Block{ID: b.ID, GenStamp: b.GenStamp - 1, Length: b.Length + 1}
	n.disks[volume][b.ID] = protocol.Replica{Block: longer, State: dfs.ReplicaRWR}
	w.sendFullReport(n, volume)
	require.Len(t, w.m.LocateLongerReplicas(b.ID), 1)

	w.m.SetRepairsPaused(true)
	w.m.SetStandby(w.now, true)
	w.m.Reset()
	require.Empty(t, w.m.LocateLongerReplicas(b.ID))
	require.True(t, w.m.paused && w.m.standby.enabled && w.m.startup)
}
