package datanode

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

func TestDataNodeOutlastsAStallOfItsOnlyDisk(t *testing.T) {
	runOnVirtualTime(t, func(t *testing.T) {
		nn := startFakeNameNode(t, "127.0.0.1:0")
		disks := faultfs.New(vfs.NewMem())
		cfg := newTestDataNodeConfig(disks, nn.addr)
		cfg.Volumes, cfg.FailedVolumesTolerated = cfg.Volumes[:1], 0
		cfg.Timeouts.Disk, cfg.Timeouts.Heartbeat = waitTimeout/2, time.Second
		n := startTestDataNode(t, cfg)
		nodes, uuid := []*testDataNode{n}, n.ID().UUID
		data := randomBytes(1000, 1)
		b := writeBlock(t, newBlockWithUniqueID(), data, nodes)
		time.Sleep(txIDSaveInterval) // so that the next heartbeat saves the transaction ID
		synctest.Wait()
		p := openPipeline(t, newWriteRequest(newBlockWithUniqueID(), datatransfer.StageSetupCreate, nodes), nodes)

		gate := make(chan struct{})
		disks.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Stall: gate} })
		p.sendPacket(data, datatransfer.Header{})
		var heartbeats int
		nn.updateStateAndWakeWaiters(func() { nn.txID, heartbeats = 100, nn.heartbeats })
		nn.waitUntil(t, "heartbeats", func() bool { return nn.heartbeats > heartbeats+3 })
		require.NoError(t, n.Volumes()[0].Err, "the heartbeats have not waited for the timeout")

		reader := dialDataNode(t, n)
		_, err := readBlockOnConn(reader, b, 0, b.Length, false)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "a blocked read is disconnected")
		require.ErrorContains(t, p.c.ReadAck(new(datatransfer.Ack)), "EOF", "so is a blocked write")
		nn.waitUntil(t, "the failed volume", func() bool { return len(nn.failed[uuid]) == 1 })
		require.EqualValues(t, 1, n.counters.VolumeFailures.Load())

		var reports int
		nn.updateStateAndWakeWaiters(func() { reports = nn.reports[uuid] })
		close(gate)
		nn.waitUntil(t, "its return", func() bool { return len(nn.failed[uuid]) == 0 && nn.reports[uuid] > reports })
		require.NoError(t, n.Err())
		requireBlockData(t, n, b, data)
	})
}
