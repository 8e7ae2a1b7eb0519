package redundancy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/lab/redundancy/result"
)

// Run benchmarks every scheme against every fault, for several rounds. A scheme that fails records
// the error in its result, and the others still run. If ctx is canceled, Run returns an error along
// with the rounds that each scheme completed.
func Run(ctx context.Context, cfg Config) (*result.Run, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.applyDefaults()

	run := &result.Run{Begun: time.Now(), Setup: cfg.Setup}
	steps := newProgressEstimator(&cfg)

	// Run all schemes within each round, so that changes in host load affect them equally and the
	// first round already yields a comparison.
	for round := range cfg.Setup.Repeat {
		run.Rounds = append(run.Rounds, result.Round{})
		for _, scheme := range cfg.Schemes {
			measured := runScheme(ctx, &cfg, scheme, round, steps)
			if ctx.Err() != nil {
				run.Interrupted = fmt.Sprintf("interrupted in round %d of %d, %s",
					round+1, cfg.Setup.Repeat, scheme.Title())
				break
			}
			run.Rounds[round].Schemes = append(run.Rounds[round].Schemes, measured)
		}
		if ctx.Err() != nil {
			break
		}
	}

	// Drop the last round if it was interrupted before any scheme had finished.
	if n := len(run.Rounds); len(run.Rounds[n-1].Schemes) == 0 {
		run.Rounds = run.Rounds[:n-1]
	}
	run.Schemes = result.SummarizeRounds(run.Rounds)
	run.Seconds = time.Since(run.Begun).Seconds()

	if run.Interrupted != "" {
		return run, fmt.Errorf("redundancy: %s: %w", run.Interrupted, ctx.Err())
	}
	return run, nil
}

func runScheme(
	ctx context.Context, cfg *Config, scheme result.Scheme, round int, progress *progressEstimator,
) (res result.SchemeResult) {
	begun := time.Now()
	res = result.SchemeResult{
		Scheme:     scheme,
		Title:      scheme.Title(),
		Guaranteed: cfg.Setup.GuaranteedFaultTolerance(scheme),
	}
	progress.advanceToScheme(scheme, round)
	progress.reportStep("starting %d nodes", cfg.Setup.Datanodes)

	// The scaled-down blocks stand for full-size ones, which bypass the write-ahead log.
	var tuning clusterTuning
	if cfg.Setup.BlockBytes < 256<<10 {
		tuning.arrayUnit = 32 << 10 // half the default, so that a small block still fills whole stripes
	}
	err := runOnNewCluster(ctx, cfg, scheme, round, tuning, progress, func(bc *benchCluster) error {
		defer func() { res.CPU = bc.peakCPU }()
		return bc.runAllMeasurements(ctx, &res, progress)
	})

	if err == nil {
		res.MixedOverhead, err = measureMixedOverhead(ctx, *cfg, scheme, round, progress)
	}
	if err == nil {
		progress.finishStep()
	}
	if err != nil {
		res.Err = err.Error()
	}

	res.Seconds = time.Since(begun).Seconds()
	return res
}

// runOnNewCluster calls measure with a new cluster, and then closes and removes the cluster.
func runOnNewCluster(
	ctx context.Context, cfg *Config, scheme result.Scheme, round int, tuning clusterTuning,
	progress *progressEstimator, measure func(*benchCluster) error,
) error {
	bc, err := newBenchCluster(ctx, cfg, scheme, round, tuning, progress.reportStep)
	if err != nil {
		return err
	}
	return errors.Join(measure(bc), bc.close(), removeAll(cfg.FS, bc.dir))
}

// runAllMeasurements fills in res, first for the healthy cluster and then for each fault.
func (bc *benchCluster) runAllMeasurements(
	ctx context.Context, res *result.SchemeResult, progress *progressEstimator,
) (err error) {
	if bc.cfg.Setup.Full {
		if usesRAIDArrays(bc.scheme) {
			if res.Array, err = bc.benchmarkRAIDArray(ctx); err != nil {
				return err
			}
		}
		if err := bc.measureSmallFiles(ctx, res); err != nil {
			return err
		}
		progress.finishStep()
	}

	if err := bc.writeDataSet(ctx, res, progress); err != nil {
		return err
	}
	progress.finishStep()

	bc.reportStep("reading")
	var survived result.ReadBack
	if res.Read, survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{}); err != nil {
		return err
	}
	if survived.LostFiles > 0 || survived.WrongBytes > 0 {
		return fmt.Errorf("redundancy: without any fault %d files were lost and %d bytes wrong",
			survived.LostFiles, survived.WrongBytes)
	}

	blocks, err := bc.fetchPlacement(ctx)
	if err != nil {
		return err
	}
	if res.ExpectedLoss, err = blocks.expectedLoss(); err != nil {
		return err
	}
	progress.finishStep()

	if res.Rebuild, err = bc.measureDiskRebuild(ctx); err != nil {
		return err
	}
	progress.finishStep()

	for _, fault := range bc.cfg.Faults {
		bc.reportStep("%s", fault.Title())
		faultResult, err := bc.injectAndMeasureFault(ctx, fault)
		res.Faults = append(res.Faults, faultResult)
		if err != nil {
			return err
		}
		progress.finishStep()
	}

	return bc.verifyAllData(ctx)
}

// verifyAllData reads and compares all data a final time.
func (bc *benchCluster) verifyAllData(ctx context.Context) error {
	bc.reportStep("verifying all data again")
	bc.scaleAllRates(0)
	_, readBack, err := bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
	if err != nil {
		return err
	}

	if readBack.LostFiles > 0 || readBack.WrongBytes > 0 {
		return fmt.Errorf("redundancy: after all faults were over %d files were lost and %d bytes wrong",
			readBack.LostFiles, readBack.WrongBytes)
	}
	return nil
}

// writeDataSet writes all files and waits until replication and parity encoding have finished.
func (bc *benchCluster) writeDataSet(
	ctx context.Context, res *result.SchemeResult, progress *progressEstimator,
) (err error) {
	bc.reportStep("writing")
	before := bc.sampleCounters()
	if res.Write, err = bc.writeFiles(ctx, bc.allFileNumbers(), bc.cfg.fileSize); err != nil {
		return err
	}
	if res.Write.Failed > 0 {
		return fmt.Errorf("redundancy: %d files could not be written", res.Write.Failed)
	}

	closed := time.Now()
	if res.Space.WrittenBytes, err = bc.storedBytesOnNodes(bc.nodes); err != nil {
		return err
	}
	progress.finishStep()

	bc.reportStep("waiting for encoding to finish")
	idleSince, err := bc.waitUntilClusterIdle(ctx)
	if err != nil {
		return err
	}

	usage := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	userBytes := float64(bc.cfg.Setup.DataBytes)
	res.Write.NetPerByte = float64(usage.link.Received+usage.client.Received) / userBytes
	res.Write.CPUPerByte = usage.cpuSeconds / userBytes
	res.Write.DiskReadPerByte = float64(usage.disk.BytesRead) / userBytes
	res.Write.DiskWritePerByte = float64(usage.disk.BytesWritten) / userBytes

	res.Space.UserBytes = bc.cfg.Setup.DataBytes
	res.Space.EncodeSeconds = max(0, idleSince.Sub(closed).Seconds())
	res.Space.StoredBytes, err = bc.storedBytesOnNodes(bc.nodes)
	res.Space.Ratio = float64(res.Space.StoredBytes) / userBytes
	return err
}
