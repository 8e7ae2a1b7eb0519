package redundancy

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"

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
