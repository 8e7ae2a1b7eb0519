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
	r := &result.Run{Begun: time.Now(), Setup: cfg.Setup}
	steps := newProgressEstimator(&cfg)
	// Run all schemes within each round, so that changes in host load affect them equally and the
	// first round already yields a comparison.
	for round := range cfg.Setup.Repeat {
		r.Rounds = append(r.Rounds, result.Round{})
		for _, s := range cfg.Schemes {
			one := runScheme(ctx, &cfg, s, round, steps)
			if ctx.Err() != nil {
				r.Interrupted = fmt.Sprintf("interrupted in round %d of %d, %s", round+1, cfg.Setup.Repeat, s.Title())
				break
			}
			r.Rounds[round].Schemes = append(r.Rounds[round].Schemes, one)
		}
		if ctx.Err() != nil {
			break
		}
	}
	if n := len(r.Rounds); len(r.Rounds[n-1].Schemes) == 0 {
		r.Rounds = r.Rounds[:n-1]
	}
	r.Schemes = result.SummarizeRounds(r.Rounds)
	r.Seconds = time.Since(r.Begun).Seconds()
	if r.Interrupted != "" {
		return r, fmt.Errorf("redundancy: %s: %w", r.Interrupted, ctx.Err())
	}
	return r, nil
}

func runScheme(ctx context.Context, cfg *Config, scheme result.Scheme, round int, p *progressEstimator) (r result.SchemeResult) {
	begun := time.Now()
	r = result.SchemeResult{Scheme: scheme, Title: scheme.Title(), Guaranteed: cfg.Setup.GuaranteedFaultTolerance(scheme)}
	p.advanceToScheme(scheme, round)
	p.reportStep("starting %d nodes", cfg.Setup.Datanodes)
	// The scaled-down blocks stand for full-size ones, which bypass the write-ahead log.
	var tuning clusterTuning
	if cfg.Setup.BlockBytes < 256<<10 {
		tuning.arrayUnit = 32 << 10 // half the default, so that a small block still fills whole stripes
	}
	err := runOnNewCluster(ctx, cfg, scheme, round, tuning, p, func(bc *benchCluster) error {
		defer func() { r.CPU = bc.peakCPU }()
		return bc.runAllMeasurements(ctx, &r, p)
	})
	if err == nil {
		r.MixedOverhead, err = measureMixedOverhead(ctx, *cfg, scheme, round, p)
	}
	if err == nil {
		r.Synced, err = measureSyncedWrites(ctx, *cfg, scheme, round, p)
	}
	if err == nil {
		p.finishStep()
	}
	if err != nil {
		r.Err = err.Error()
	}
	r.Seconds = time.Since(begun).Seconds()
	return r
}

// runOnNewCluster calls measure with a new cluster, and then removes that.
func runOnNewCluster(
	ctx context.Context, cfg *Config, scheme result.Scheme, round int, tuning clusterTuning,
	p *progressEstimator, measure func(*benchCluster) error,
) error {
	bc, err := newBenchCluster(ctx, cfg, scheme, round, tuning, p.reportStep)
	if err != nil {
		return err
	}
	return errors.Join(measure(bc), bc.close(), removeAll(cfg.FS, bc.dir))
}

// runAllMeasurements fills in r, first for the healthy cluster and then for each fault.
func (bc *benchCluster) runAllMeasurements(ctx context.Context, r *result.SchemeResult, p *progressEstimator) (err error) {
	if bc.cfg.Setup.Full {
		if usesRAIDArrays(bc.scheme) {
			if r.Array, err = bc.benchmarkRAIDArray(ctx); err != nil {
				return err
			}
		}
		if err := bc.measureSmallFiles(ctx, r); err != nil {
			return err
		}
		p.finishStep()
	}
	if err := bc.writeDataSet(ctx, r, p); err != nil {
		return err
	}
	p.finishStep()
	bc.reportStep("reading")
	var survived result.ReadBack
	if r.Read, survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{}); err != nil {
		return err
	}
	if survived.LostFiles > 0 || survived.WrongBytes > 0 {
		return fmt.Errorf("redundancy: without any fault %d files were lost and %d bytes wrong", survived.LostFiles, survived.WrongBytes)
	}
	blocks, err := bc.fetchPlacement(ctx)
	if err != nil {
		return err
	}
	if r.ExpectedLoss, err = blocks.expectedLoss(); err != nil {
		return err
	}
	p.finishStep()
	if r.Rebuild, err = bc.measureDiskRebuild(ctx); err != nil {
		return err
	}
	p.finishStep()
	for _, f := range bc.cfg.Faults {
		bc.reportStep("%s", f.Title())
		res, err := bc.injectAndMeasureFault(ctx, f)
		r.Faults = append(r.Faults, res)
		if err != nil {
			return err
		}
		p.finishStep()
	}
	return bc.verifyAllData(ctx)
}

// verifyAllData reads and compares all data a final time. It retries if files are missing, because
// a pause of the host can make the NameNode declare DataNodes dead temporarily.
func (bc *benchCluster) verifyAllData(ctx context.Context) error {
	bc.scaleAllRates(0)
	var s result.ReadBack
	for try := range 3 {
		bc.reportStep("verifying all data again")
		var err error
		if _, s, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{}); err != nil {
			return err
		}
		if s.LostFiles == 0 || s.WrongBytes > 0 || try == 2 {
			break
		}
		if err := bc.restoreClusterAfterFault(ctx); err != nil {
			return err
		}
	}
	if s.LostFiles > 0 || s.WrongBytes > 0 {
		return fmt.Errorf("redundancy: after all faults were over %d files were lost and %d bytes wrong", s.LostFiles, s.WrongBytes)
	}
	return nil
}

// writeDataSet writes all files and waits until replication and parity encoding have finished.
func (bc *benchCluster) writeDataSet(ctx context.Context, r *result.SchemeResult, p *progressEstimator) (err error) {
	bc.reportStep("writing")
	before := bc.sampleCounters()
	if r.Write, err = bc.writeFiles(ctx, bc.allFileNumbers(), bc.cfg.fileSize); err != nil {
		return err
	}
	if r.Write.Failed > 0 {
		return fmt.Errorf("redundancy: %d files could not be written", r.Write.Failed)
	}
	closed := time.Now()
	if r.Space.WrittenBytes, err = bc.storedBytesOnNodes(bc.nodes); err != nil {
		return err
	}
	p.finishStep()
	bc.reportStep("waiting for encoding to finish")
	end, err := bc.waitUntilClusterIdle(ctx)
	if err != nil {
		return err
	}
	u := bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs)
	n := float64(bc.cfg.Setup.DataBytes)
	r.Write.NetPerByte = float64(u.link.Received+u.client.Received) / n
	r.Write.CPUPerByte = u.cpuSeconds / n
	r.Write.DiskReadPerByte = float64(u.disk.BytesRead) / n
	r.Write.DiskWritePerByte = float64(u.disk.BytesWritten) / n
	r.Space.UserBytes = bc.cfg.Setup.DataBytes
	r.Space.EncodeSeconds = max(0, end.Sub(closed).Seconds())
	r.Space.StoredBytes, err = bc.storedBytesOnNodes(bc.nodes)
	r.Space.Ratio = float64(r.Space.StoredBytes) / n
	return err
}
