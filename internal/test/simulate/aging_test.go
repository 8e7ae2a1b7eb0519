package simulate

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/trash"
	"redoubt/internal/protocol"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
)

const day = 24 * time.Hour

// agingCluster has a steady amount of data under RAID5, which it keeps replacing.
type agingCluster struct {
	*Cluster
	t      *testing.T
	client *client.Client
	rng    *rand.Rand

	contents map[string][]byte // of the files outside the trash
	created  int               // the number of data files so far
	newBytes int
	ioBytes  atomic.Int64 // read from and written to the data files of replicas
}

// agingConfig returns a cluster whose timers are 60 times as slow as the defaults, since a month of
// heartbeats would take too long otherwise.
func agingConfig() Config {
	const heartbeat = 3 * time.Minute
	return Config{
		Datanodes: 6, Volumes: 2, DefaultTimers: true, CheckpointTxns: 2000,
		NameNode: func(nn *namenode.Config) {
			nn.Blocks.Liveness = blockmanager.Liveness{
				Heartbeat: heartbeat, Recheck: 100 * heartbeat, Stale: 10 * heartbeat, MaxPause: 5 * heartbeat,
			}
			nn.TickInterval = heartbeat
			nn.Blocks.Repair.Interval = heartbeat
			nn.Blocks.Repair.PendingTimeout = 100 * heartbeat
			nn.Blocks.Repair.SweepInterval = 200 * heartbeat
			nn.Blocks.Parity.Idle = 10 * heartbeat
			nn.Durable.DigestEvery = 0
			nn.Files.Parity.ScrubPeriod = 0
			nn.Files.Trash = trash.Config{Interval: day, Checkpoint: day / 4, Zone: time.UTC}
		},
		DataNode: func(_ int, dn *dataserver.Config) { dn.DataNode.Timeouts.Heartbeat = heartbeat },
	}
}

func (a *agingCluster) countIO(_ *Disk, op faultfs.Op) {
	if name := path.Base(op.Name); strings.HasPrefix(name, "blk_") && path.Ext(name) == "" &&
		(op.Kind == faultfs.Read || op.Kind == faultfs.Write) {
		a.ioBytes.Add(int64(op.Len))
	}
}

// appendBytes appends random bytes to a file, which it creates if necessary.
func (a *agingCluster) appendBytes(name string, size int) {
	var w *client.Writer
	var err error
	if a.contents[name] == nil {
		w, err = a.client.Create(a.ctx, name, client.CreateOptions{})
	} else {
		w, err = a.client.Append(a.ctx, name, client.AppendOptions{})
	}
	require.NoError(a.t, err)
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(a.rng.Uint32())
	}
	_, err = w.Write(data)
	require.NoError(a.t, errors.Join(err, w.Close()))
	a.contents[name] = append(a.contents[name], data...)
	a.newBytes += size
}

// agingFiles is the number of data files outside the trash.
const agingFiles = 72

// replaceOldestFile adds a data file. Beyond agingFiles, the oldest ones are alternately deleted
// and moved to the trash.
func (a *agingCluster) replaceOldestFile() {
	a.appendBytes(fmt.Sprint("/raid/", a.created), 1+a.rng.IntN(2*BlockSize))
	oldest := fmt.Sprint("/raid/", a.created-agingFiles)
	a.created++
	switch {
	case a.created <= agingFiles:
	case a.created%2 == 0:
		_, err := a.client.Delete(a.ctx, oldest, false)
		require.NoError(a.t, err)
	default:
		const current = "/user/" + User + "/.Trash/Current"
		require.NoError(a.t, a.client.Mkdirs(a.ctx, current+"/raid", client.MkdirsOptions{}))
		require.NoError(a.t, a.client.Rename(a.ctx, oldest, current+oldest, client.RenameOptions{}))
	}
	delete(a.contents, oldest)
}

// runDay replaces a file every hour, and appends to two logs every four hours. One log is
// under RAID5, and the other is in a snapshot.
func (a *agingCluster) runDay() {
	_, err := a.client.CreateSnapshot(a.ctx, "/replicated", "daily")
	require.NoError(a.t, err)
	for i := range 24 {
		next := time.After(time.Hour)
		a.replaceOldestFile()
		if i%4 == 0 {
			a.appendBytes("/raid/log", 70)
			a.appendBytes("/replicated/log", 70)
		}
		<-next
	}
	require.NoError(a.t, a.client.DeleteSnapshot(a.ctx, "/replicated", "daily"))
}

// replaceDisk stops a DataNode, and starts it with an empty disk in place of its first one.
func (a *agingCluster) replaceDisk(n *Node) {
	a.stopGracefully(n.currentIncarnation())
	n.Disks[0].erase(false)
	require.NoError(a.t, a.startNode(a.ctx, n))
	require.NoError(a.t, a.WaitForDataNode(a.ctx, n))
}

// measureFiles returns the bytes on the disks per byte of a file, including the trash, and the most
// blocks that a file has beyond those that its length requires.
func (a *agingCluster) measureFiles() (space float64, extraBlocks int) {
	var live, stored int64
	require.NoError(a.t, walkFiles(a.ctx, a.NameNode(), func(f *protocol.FileHealth) {
		live += f.Length
		extraBlocks = max(extraBlocks, len(f.Blocks)-int(f.Length+BlockSize-1)/BlockSize)
	}))
	for _, n := range a.DataNodes {
		bytes, _ := n.countStoredBytes()
		stored += bytes
	}
	return float64(stored) / float64(live), extraBlocks
}

// requireRest requires full redundancy, and no bytes on the disks that the files do not need.
func (a *agingCluster) requireRest() {
	in := NewInspector(a.Cluster) // its audits are too slow to run all month
	defer in.Close()
	require.Empty(a.t, in.DescribePendingRepairs(a.ctx))
	require.Empty(a.t, in.DescribeExcessSpace(a.ctx))
}

func TestCostsLevelOffInAMonthOfChurn(t *testing.T) {
	long.SkipUnlessEnabled(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // more threads would only spin
	deterministic.Run(t, 1, func(t *testing.T) {
		c, err := Start(t.Context(), agingConfig())
		require.NoError(t, err)
		defer c.Close()
		a := &agingCluster{Cluster: c, t: t, rng: rand.New(rand.NewPCG(1, 1)), contents: map[string][]byte{}}
		a.client, err = c.NewClient(c.Net.NewHost("10.0.1.1"))
		require.NoError(t, err)
		defer a.client.Close()
		c.Observe(Observer{BeforeDiskOp: a.countIO})
		for _, dir := range []string{"/raid", "/replicated"} {
			require.NoError(t, a.client.Mkdirs(a.ctx, dir, client.MkdirsOptions{}))
		}
		require.NoError(t, a.client.SetStoragePolicy(a.ctx, "/raid", "RAID5"))
		require.NoError(t, a.client.Admin().AllowSnapshot(a.ctx, "/replicated"))
		time.Sleep(15 * time.Minute) // so that no file moves to the trash while that is being emptied

		var space, io [4]float64
		for week := range space {
			a.newBytes = 0
			a.ioBytes.Store(0)
			extraBlocks := 0
			for weekday := range 7 {
				if weekday == 3 {
					a.replaceDisk(c.DataNodes[week])
				}
				a.runDay()
				today, extra := a.measureFiles()
				space[week] += today / 7
				extraBlocks = max(extraBlocks, extra)
			}
			io[week] = float64(a.ioBytes.Load()) / float64(a.newBytes)
			t.Logf("week %d: space %.2fx, %.1f bytes of I/O per new byte, %d extra blocks",
				week+1, space[week], io[week], extraBlocks)
			assert.LessOrEqual(t, extraBlocks, 2, "extra blocks of a file")
			assert.Less(t, space[week], 1.55, "space")
			assert.Less(t, io[week], 16.0, "I/O per new byte")
		}
		// The first week fills the directory and the trash.
		assert.Less(t, space[3], 1.1*space[1], "space keeps growing")
		assert.Less(t, io[3], 1.25*io[1], "I/O per new byte keeps growing")

		// The trash deletes its last files within 30 hours. The thorough regrouping begins up to two
		// days later, because a daily pass just before it restarts its wait.
		time.Sleep(4 * day)
		a.requireRest()
		atRest, _ := a.measureFiles()
		t.Logf("at rest: space %.2fx", atRest)
		assert.Less(t, atRest, 1.45, "space at rest")
		for _, name := range slices.Sorted(maps.Keys(a.contents)) {
			data, err := readFile(a.ctx, a.client, name)
			require.NoError(t, err)
			require.Equal(t, a.contents[name], data, name)
		}
		require.NoError(t, deleteAllFiles(a.ctx, a.NameNode()))
		time.Sleep(day / 4)
		a.requireRest()
	})
}
