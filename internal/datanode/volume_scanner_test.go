package datanode

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/vfs"
)

const scrubTestBlock = 1000 // replica size in bytes; also each volume's scan rate per second

// volumeScannerFixture runs only the volume scanners of a DataNode, on virtual time.
type volumeScannerFixture struct {
	t      *testing.T
	store  *blockstore.Store
	period time.Duration
	log    bytes.Buffer

	rate      int64
	isRateSet bool
	overdue   []string // the overdue scrubs just before the last scan stopped
}

func newVolumeScannerFixture(t *testing.T, period time.Duration) *volumeScannerFixture {
	return newScannerFixtureWithVolumes(t, period, blockstore.VolumeConfig{Dir: "/d1"}, blockstore.VolumeConfig{Dir: "/d2"})
}

func newScannerFixtureWithVolumes(t *testing.T, period time.Duration, volumes ...blockstore.VolumeConfig) *volumeScannerFixture {
	store, err := blockstore.Open(blockstore.Config{FS: vfs.NewMem(), Cluster: testCluster, Volumes: volumes})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return &volumeScannerFixture{t: t, store: store, period: period, rate: scrubTestBlock, isRateSet: true}
}

// writeReplicas writes count replicas to each volume.
func (f *volumeScannerFixture) writeReplicas(count int) {
	data := randomBytes(scrubTestBlock, 1)
	sums := make([]byte, datatransfer.DefaultChecksum.Size(len(data)))
	datatransfer.DefaultChecksum.ComputeSums(sums, data)
	for _, v := range f.store.Volumes() {
		for range count {
			w, err := f.store.Create(blockstore.CreateOptions{Block: newBlockWithUniqueID(), Storage: v.Storage})
			require.NoError(f.t, err)
			require.NoError(f.t, w.Write(0, data, sums, true))
			_, err = w.Finalize()
			require.NoError(f.t, err)
		}
	}
}

// scanForDuration runs the scanners for d and returns how many replicas they verified.
func (f *volumeScannerFixture) scanForDuration(d time.Duration) int64 {
	ctx, cancel := context.WithTimeout(f.t.Context(), d)
	defer cancel()
	dn := &DataNode{ctx: ctx, state: &sharedState{store: f.store, scrubbing: map[string]bool{}}}
	dn.cfg.Limits = Limits{ScrubBandwidth: f.rate, ScrubBandwidthIsLimit: f.isRateSet, ScrubPeriod: f.period}
	dn.cfg.Log = slog.New(slog.NewTextHandler(&f.log, nil))
	dn.startVolumeScanners(f.store.Volumes())
	<-time.After(d - time.Nanosecond)
	f.overdue = dn.listOverdueScrubs()
	dn.tasks.wg.Wait()
	require.Empty(f.t, dn.listOverdueScrubs(), "no scanner is left")
	return dn.counters.BlocksScrubbed.Load()
}

func TestVolumeScannerResumesAtCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newVolumeScannerFixture(t, time.Hour)
		r.writeReplicas(20)
		first := r.scanForDuration(8 * time.Second)
		require.InDelta(t, 16, first, 2, "each volume has the whole rate")
		require.EqualValues(t, 40, first+r.scanForDuration(time.Minute), "each replica once")
		require.Zero(t, r.scanForDuration(time.Minute), "the pass is complete")
		r.writeReplicas(1)
		require.EqualValues(t, 2, r.scanForDuration(time.Minute), "the new replicas")
		require.EqualValues(t, 42, r.scanForDuration(time.Hour), "the next pass")
		require.NotContains(t, r.log.String(), "behind")
	})
}

func TestVolumeScannerWarnsWhenBehindSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newVolumeScannerFixture(t, 10*time.Second)
		r.writeReplicas(20)
		r.scanForDuration(time.Second)
		require.Contains(t, r.log.String(), "the scrub is behind", "the rate is too low")
		require.Equal(t, []string{"/d1", "/d2"}, r.overdue)
	})
	synctest.Test(t, func(t *testing.T) {
		r := newVolumeScannerFixture(t, time.Hour)
		r.writeReplicas(20)
		r.scanForDuration(time.Second)
		<-time.After(2 * time.Hour)
		r.scanForDuration(time.Second)
		require.Contains(t, r.log.String(), "the scrub is behind", "the DataNode was down")
		require.NotContains(t, r.log.String(), "WARN")
		require.Empty(t, r.overdue)
	})
}

func TestReplicaVerificationResultsAreReported(t *testing.T) {
	nn, nodes := startCluster(t, 1)
	n := nodes[0]
	good := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 1), nodes)
	refuted := writeBlock(t, newBlockWithUniqueID(), randomBytes(1000, 2), nodes)
	missing := newBlockWithUniqueID()
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdMarkCorrupt, Block: refuted})
	nn.queueCommand(n.ID().UUID, protocol.Command{Kind: protocol.CmdVerify, Blocks: []dfs.Block{good, missing}})
	r, _ := n.state.store.Lookup(good.ID)
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventVerified, Storage: r.Storage, Block: good})
	nn.waitForIncrementalReport(t, protocol.ReplicaEvent{Kind: protocol.EventDeleted, Block: missing})

	n.restart(t)
	nn.waitUntil(t, "the corruption after a restart", func() bool { return len(nn.bad) > 0 && nn.bad[0].Block == refuted })
}

func TestReplicaThatChangesDuringVerificationIsNotReportedIntact(t *testing.T) {
	for _, change := range []string{"none", "marked corrupt", "under recovery", "recovered"} {
		runOnVirtualTime(t, func(t *testing.T) {
			nn, disk := startFakeNameNode(t, "127.0.0.1:0"), faultfs.New(vfs.NewMem())
			n := startTestDataNode(t, newTestDataNodeConfig(disk, nn.addr))
			b := storeFinalizedReplica(t, n, newBlockWithUniqueID(), randomBytes(1024, 1))
			<-time.After(time.Second)
			disk.SetHook(func(op faultfs.Op) (none faultfs.Fault) {
				if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, b.ID.String()) {
					<-time.After(time.Millisecond)
				}
				return none
			})
			n.verifySuspectReplica(b.ID)
			synctest.Wait()
			disk.SetHook(nil)
			switch change {
			case "marked corrupt":
				n.state.store.MarkCorrupt(b)
			case "under recovery", "recovered":
				_, err := n.state.store.InitRecovery(b, b.GenStamp+1)
				require.NoError(t, err)
			}
			if change == "recovered" {
				_, err := n.state.store.UpdateReplica(b, b.GenStamp+1, b.Length)
				require.NoError(t, err)
			}
			<-time.After(time.Second)
			isVerified := func(e protocol.ReplicaEvent) bool { return e.Kind == protocol.EventVerified }
			nn.updateStateAndWakeWaiters(func() {
				require.Equal(t, change == "none", slices.ContainsFunc(nn.events, isVerified), change)
			})
			require.NotEmpty(t, n.claimBlocksForVerification([]dfs.Block{b}))
		})
	}
}
