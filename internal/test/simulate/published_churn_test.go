package simulate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/test/deterministic"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/golden"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// The documentation's costs of RAID-5 across nodes under churn must be those of a simulated cluster
// with the default delays. fs redundancy cannot measure them, because they take hours to level off.
// -update rewrites them.
func TestPublishedChurnCost(t *testing.T) {
	long.SkipUnlessEnabled(t)
	const page = "../../../docs/concepts/redundancy.md"
	var costs map[string]workloadCost
	deterministic.Run(t, 1, func(t *testing.T) { costs = measureRAID5Workloads(t) })
	for workload, got := range costs {
		t.Logf("%s: %+v", workload, got)
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		row := regexp.MustCompile(`\| ` + workload + ` \| (\S+)x \| (\S+)x \|`)
		text = row.ReplaceAll(text, fmt.Appendf(nil, "| %s | %.1fx | %.2fx |", workload, got.diskIO, got.space))
		cells := row.FindSubmatch(golden.ReadOrUpdateFile(t, page, text))
		require.NotNil(t, cells, workload)
		for i, measured := range []float64{got.diskIO, got.space} {
			published, err := strconv.ParseFloat(string(cells[1+i]), 64)
			require.NoError(t, err)
			require.InEpsilon(t, published, measured, 0.1, workload) // placement is random
		}
	}
}

// workloadCost holds the bytes of blocks read and written per new byte, and stored per live byte.
type workloadCost struct{ diskIO, space float64 }

// measureRAID5Workloads loads 200 files, replaces each once, and then measures a day of churn, which
// includes the daily regrouping.
func measureRAID5Workloads(t *testing.T) map[string]workloadCost {
	const files, blockSize = 200, 256 << 10
	var diskIO atomic.Int64
	countIO := func(op faultfs.Op) (none faultfs.Fault) {
		if (op.Kind == faultfs.Read || op.Kind == faultfs.Write) && strings.Contains(op.Name, "blk_") {
			diskIO.Add(int64(op.Len))
		}
		return none
	}
	var disks [6]*faultfs.FS
	for i := range disks {
		disks[i] = faultfs.New(vfs.NewMem())
		disks[i].SetHook(countIO)
	}
	c, err := Start(t.Context(), Config{
		Datanodes: len(disks), DefaultTimers: true, CheckpointTxns: 1 << 20,
		DataNode: func(i int, dn *dataserver.Config) {
			dn.DataNode.Timeouts.Heartbeat = 9 * time.Second
			dn.DataNode.FS = disks[i]
			dn.DataNode.Volumes[0].NoWAL = true // full-size blocks would bypass it
		},
		NameNode: func(nn *namenode.Config) {
			// Idle heartbeats and checks would take most of the CPU time.
			nn.TickInterval, nn.Blocks.Liveness.Heartbeat = 5*time.Second, 9*time.Second
			nn.Files.Parity.ScrubPeriod = -1
			nn.Files.Defaults.WritePacketSize = 64 << 10
		},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	cl, err := c.NewClient(c.Net.NewHost("10.0.1.1"))
	require.NoError(t, err)
	defer cl.Close()

	random := rand.New(rand.NewPCG(1, 1))
	var sizes [files]int
	var live, written float64
	writeFile := func(i int) {
		size := 1 + int(min(4*blockSize, blockSize/16*math.Exp(1.5*random.NormFloat64())))
		opt := client.CreateOptions{BlockSize: blockSize, StoragePolicy: "RAID5", Overwrite: true}
		require.NoError(t, cl.WriteFile(t.Context(), fmt.Sprint("/f", i), pseudoRandomBytes(size), opt))
		written += float64(size)
		live += float64(size - sizes[i])
		sizes[i] = size
	}
	measureSpace := func() float64 { return float64(c.NameNode().BlockStats().Used) / live }
	replaceFiles := func(count int) (cost workloadCost) {
		diskIO.Store(0)
		written = 0
		for i := range count {
			writeFile(i % files)
			<-time.After(time.Minute)
			for _, disk := range disks {
				disk.ResetTrace() // a day's trace would fill the memory
			}
			cost.space += measureSpace() / float64(count)
		}
		cost.diskIO = float64(diskIO.Load()) / written
		return cost
	}

	for i := range files {
		writeFile(i)
	}
	<-time.After(time.Hour)
	load := workloadCost{float64(diskIO.Load()) / written, measureSpace()}
	replaceFiles(files)
	return map[string]workloadCost{"Loaded once": load, "The oldest is replaced each minute": replaceFiles(24 * 60)}
}
