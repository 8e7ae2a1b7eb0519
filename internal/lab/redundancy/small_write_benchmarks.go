package redundancy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"redoubt/client"
	"redoubt/internal/lab/redundancy/result"
)

// listMixedFileSizes returns count evenly spaced quantiles of a log-normal distribution, in a fixed
// random order. Unlike a random sample, they have the same tail in every run.
func listMixedFileSizes(count int) []int64 {
	sizes := make([]int64, count)
	for i, rank := range rand.New(rand.NewPCG(1, 1)).Perm(count) {
		quantile := (float64(rank) + 0.5) / float64(count)
		z := math.Sqrt2 * math.Erfinv(2*quantile-1)
		sizes[i] = int64(result.MixedMedianBytes * math.Exp(result.MixedSigma*z))
	}
	return sizes
}

// measureMixedOverhead stores files of mixed sizes, and returns the bytes on the disks per user
// byte. Blocks, cells and stripe units are all a sixteenth of their default sizes, like the files.
func measureMixedOverhead(
	ctx context.Context, cfg Config, scheme result.Scheme, round int, progress *progressEstimator,
) (overhead float64, err error) {
	progress.reportStep("writing files of mixed sizes")

	setup := &cfg.Setup
	setup.DiskRate, setup.DiskLatency = 0, 0
	setup.LinkRate, setup.LinkLatency = 0, 0
	setup.BlockBytes = 128 << 20 / 16
	setup.Clients = 4
	setup.Full = false
	tuning := clusterTuning{arrayUnit: 64 << 10 / 16}

	err = runOnNewCluster(ctx, &cfg, scheme, round, tuning, progress, func(bc *benchCluster) error {
		empty, err := bc.storedBytesOnNodes(bc.nodes) // even an empty array has files
		if err != nil {
			return err
		}

		sizes := listMixedFileSizes(setup.CountMixedFiles())
		files := make([]int, len(sizes))
		for i := range files {
			files[i] = i
		}
		load, err := bc.writeFiles(ctx, files, func(i int) int64 { return sizes[i] })
		if err != nil {
			return err
		}
		if load.Failed > 0 {
			return fmt.Errorf("redundancy: %d files of mixed sizes could not be written", load.Failed)
		}

		if _, err := bc.waitUntilClusterIdle(ctx); err != nil {
			return err
		}
		stored, err := bc.storedBytesOnNodes(bc.nodes)
		overhead = float64(stored-empty) / float64(load.Bytes)
		return err
	})
	return overhead, err
}

// measureSyncedWrites measures the small synced writes of a log on an otherwise idle cluster, with
// the default stripe unit and with small writes logged. Erasure-coded files cannot be synced.
func measureSyncedWrites(
	ctx context.Context, cfg Config, scheme result.Scheme, round int, progress *progressEstimator,
) (synced result.SyncedWrites, err error) {
	const writes = 32
	layout := scheme.Layout(cfg.Setup.Parity)
	if layout.Striped {
		return synced, nil
	}

	progress.reportStep("syncing small writes")
	setup := &cfg.Setup
	setup.Datanodes = 1 + layout.Spare
	setup.Racks = 1
	setup.Clients = 1
	setup.BlockBytes = 128 << 20
	tuning := clusterTuning{logsSmallWrites: true}

	err = runOnNewCluster(ctx, &cfg, scheme, round, tuning, progress, func(bc *benchCluster) error {
		opts := client.CreateOptions{Replication: bc.replicationFactor()}
		writer, err := bc.clients[0].client.Create(ctx, fileName(0), opts)
		if err != nil {
			return err
		}

		record := make([]byte, result.SyncedWriteBytes)
		writeAndSync := func() error {
			_, err := writer.Write(record)
			return errors.Join(err, writer.Sync(false))
		}
		err = writeAndSync() // not measured, because the first write creates the replicas

		before := bc.sampleCounters()
		var latencies []float64
		for len(latencies) < writes && err == nil {
			began := time.Now()
			err = writeAndSync()
			latencies = append(latencies, time.Since(began).Seconds())
		}

		usage := bc.sampleCounters().usageSince(before, setup.CPUs)
		diskBytes := usage.disk.BytesRead + usage.disk.BytesWritten
		synced = result.SyncedWrites{
			Seconds:     result.Median(latencies),
			Strain:      usage.strain,
			DiskPerByte: float64(diskBytes) / (writes * result.SyncedWriteBytes),
		}
		return errors.Join(err, writer.Close())
	})
	return synced, err
}
