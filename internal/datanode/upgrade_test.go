package datanode

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// announceUpgrade sets the status of the upgrade, and waits until the DataNode has processed it.
func (nn *fakeNameNode) announceUpgrade(t *testing.T, u control.UpgradeStatus) {
	var before int
	nn.updateStateAndWakeWaiters(func() { nn.upgrade, before = &u, nn.heartbeats })
	nn.waitUntil(t, "two heartbeats", func() bool { return nn.heartbeats >= before+2 })
}

func TestRollbackRestoresTheReplicasDeletedDuringTheUpgrade(t *testing.T) {
	b, data := newBlockWithUniqueID(), randomBytes(1000, 1)
	running := control.UpgradeStatus{TxID: 5, NextBlock: b.ID + 1}
	for name, c := range map[string]struct {
		during, after      control.UpgradeStatus
		isKept, isRestored bool
	}{
		"rolled back":            {running, control.UpgradeStatus{Finalized: 3, RolledBack: 5}, true, true},
		"finalized":              {running, control.UpgradeStatus{Finalized: 5, RolledBack: 3}, true, false},
		"written in the upgrade": {control.UpgradeStatus{TxID: 5, NextBlock: b.ID}, control.UpgradeStatus{RolledBack: 5}, false, false},
		"an import":              {control.UpgradeStatus{TxID: 5, NextBlock: b.ID + 1, Imported: true}, control.UpgradeStatus{}, false, false},
	} {
		runOnVirtualTime(t, func(t *testing.T) {
			nn, nodes := startCluster(t, 1)
			n := nodes[0]
			b := storeFinalizedReplica(t, n, b, data)
			nn.announceUpgrade(t, c.during)
			n.updateUpgradeTrash(nil) // the response of a standby
			require.NoError(t, n.state.store.Invalidate(b).Err)
			require.Equal(t, c.isKept, findReplicaFiles(t, n.fs, b.ID) != nil, name)

			nn.announceUpgrade(t, c.after)
			require.Equal(t, c.isRestored, findReplicaFiles(t, n.fs, b.ID) != nil, name)
			if c.isRestored {
				requireBlockData(t, n, b, data)
				nn.waitUntil(t, "the report", func() bool { return nn.countReceivedReportsLocked(b) > 0 })
			}
		})
	}
}

func TestFailedRestoreFromTheUpgradeTrashIsRepeated(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn, disk := startFakeNameNode(t, "127.0.0.1:0"), faultfs.New(newMemFS())
		n := startTestDataNode(t, newTestDataNodeConfig(disk, nn.addr))
		b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), randomBytes(1000, 1))
		nn.announceUpgrade(t, control.UpgradeStatus{TxID: 5, NextBlock: b.ID + 1})
		require.NoError(t, n.state.store.Invalidate(b).Err)

		disk.SetHook(faultfs.FailOn(syscall.EMFILE, func(op faultfs.Op) bool { return strings.Contains(op.Name, "trash") }))
		nn.announceUpgrade(t, control.UpgradeStatus{RolledBack: 5})
		_, exists := findReplica(n.state.store, b.ID)
		require.False(t, exists)
		disk.SetHook(nil)
		nn.waitUntil(t, "the report", func() bool { return nn.countReceivedReportsLocked(b) > 0 })
	})
}

func TestWritersAreToldOfARestartForAnUpgrade(t *testing.T) {
	for _, hangsUp := range []bool{false, true} {
		runOnVirtualTime(t, func(t *testing.T) {
			_, nodes := startCluster(t, 1)
			p := openPipeline(t, newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes), nodes)
			p.sendAndAwaitAck(randomBytes(512, 1))
			start := time.Now()
			nodes[0].ShutdownForUpgrade()
			require.Equal(t, []datatransfer.Status{datatransfer.StatusRestart}, p.readAck().Replies)
			response, err := dialDataNode(t, nodes[0]).Call(newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes))
			require.NoError(t, err)
			require.ErrorContains(t, response.Err(), "restarting")

			if hangsUp {
				require.NoError(t, p.c.Close())
			}
			<-nodes[0].Done()
			require.Equal(t, hangsUp, time.Since(start) < restartNoticeTimeout)
			require.LessOrEqual(t, time.Since(start), restartNoticeTimeout)
		})
	}
}

func TestLaggingStandbyDoesNotLowerTheFeatureLevel(t *testing.T) {
	dn := &DataNode{cfg: Config{MaxFeatureLevel: feature.Latest}}
	require.NoError(t, dn.raiseFeatureLevel(&control.HeartbeatReply{Level: feature.Latest, Active: true}))
	require.NoError(t, dn.raiseFeatureLevel(&control.HeartbeatReply{Level: feature.Base}))
	require.Equal(t, feature.Latest, dn.FeatureLevel())
}
