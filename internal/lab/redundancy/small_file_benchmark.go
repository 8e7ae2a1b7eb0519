package redundancy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"redoubt/client"
	"redoubt/internal/lab/redundancy/result"
)

// maxSmallFiles is the maximum number of files that the small-file benchmark writes.
const maxSmallFiles = 256

// measureSmallFiles measures the storage cost of small files and of logs built by appending. It
// needs an empty cluster and deletes the files afterward.
func (bc *benchCluster) measureSmallFiles(ctx context.Context, r *result.SchemeResult) (err error) {
	bc.reportStep("writing small files")
	if r.Small, err = bc.measureAppendedFiles(ctx, 1); err != nil {
		return err
	}
	bc.reportStep("appending to small files")
	r.Logs, err = bc.measureAppendedFiles(ctx, result.LogPieces)
	return err
}

// measureAppendedFiles creates small files with the given number of writes each, measures their
// storage overhead once the cluster is idle, and deletes them.
func (bc *benchCluster) measureAppendedFiles(
	ctx context.Context, writesPerFile int,
) (result.SmallFileCost, error) {
	files := bc.allFileNumbers()
	files = files[:min(len(files), maxSmallFiles)]

	// Take a baseline, because even an empty RAID array has metadata files.
	empty, err := bc.storedBytesOnNodes(bc.nodes)
	if err != nil {
		return result.SmallFileCost{}, err
	}

	failed := make([]error, len(files))
	appendToFile := func(
		ctx context.Context, host *clientMachine, file int, counters *workloadCounters, _ func(time.Duration),
	) error {
		failed[file] = bc.writeFileByAppending(ctx, host.client, file, writesPerFile, counters)
		return failed[file]
	}
	load, _, err := bc.runWorkload(ctx, files, nil, appendToFile)
	if err == nil && load.Failed > 0 {
		err = fmt.Errorf("redundancy: %d small files could not be written in %d pieces: %w",
			load.Failed, writesPerFile, cmp.Or(failed...))
	}
	if err == nil {
		_, err = bc.waitUntilClusterIdle(ctx)
	}
	if err != nil {
		return result.SmallFileCost{}, err
	}

	stored, err := bc.storedBytesOnNodes(bc.nodes)
	cost := result.SmallFileCost{
		Ratio:      float64(stored-empty) / float64(load.Bytes),
		Replicas:   float64(bc.blockStats().Blocks.Replicas) / float64(len(files)),
		NetPerByte: load.NetPerByte,
	}

	for _, i := range files {
		if _, deleteErr := bc.clients[0].client.Delete(ctx, fileName(i), false); deleteErr != nil {
			return cost, errors.Join(err, fmt.Errorf("redundancy: %w", deleteErr))
		}
	}
	return cost, errors.Join(err, bc.waitFor(ctx, "small files to be removed", func() (bool, string) {
		left, err := bc.storedBytesOnNodes(bc.nodes)
		return err != nil || left-empty < result.SmallBytes, fmt.Sprintf("%d bytes are left", left-empty)
	}))
}

// writeFileByAppending writes a file in numWrites pieces. Each append to a striped file adds a
// block group.
func (bc *benchCluster) writeFileByAppending(
	ctx context.Context, c *client.Client, fileNumber, numWrites int, counters *workloadCounters,
) error {
	src := bc.cfg.newFileContentGenerator(fileNumber)
	for n := range numWrites {
		var writer *client.Writer
		var err error
		if n == 0 {
			writer, err = c.Create(ctx, fileName(fileNumber),
				client.CreateOptions{Replication: bc.replicationFactor()})
		} else {
			writer, err = c.Append(ctx, fileName(fileNumber), client.AppendOptions{NewBlock: bc.layout.Striped})
		}
		if err != nil {
			return err
		}

		_, err = io.CopyN(writer, src, result.SmallBytes)
		if err := errors.Join(err, writer.Close()); err != nil {
			return err
		}
		counters.bytes.Add(result.SmallBytes)
	}
	return nil
}
