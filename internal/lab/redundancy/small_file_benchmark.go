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

// maxSmallFiles caps the number of small files, which otherwise equals the number of large ones.
const maxSmallFiles = 256

// measureSmallFiles measures small files and appended logs on an empty cluster, then deletes them.
func (l *benchCluster) measureSmallFiles(ctx context.Context, r *result.SchemeResult) (err error) {
	l.reportStep("writing small files")
	if r.Small, err = l.measureAppendedFiles(ctx, 1); err != nil {
		return err
	}
	l.reportStep("appending to small files")
	r.Logs, err = l.measureAppendedFiles(ctx, result.LogPieces)
	return err
}

// measureAppendedFiles creates small files with the given number of writes each, measures their
// storage overhead once the cluster is idle, and deletes them.
func (l *benchCluster) measureAppendedFiles(ctx context.Context, writesPerFile int) (result.SmallFileCost, error) {
	files := l.allFileNumbers()
	files = files[:min(len(files), maxSmallFiles)]
	empty, err := l.storedBytesOnNodes(l.nodes) // baseline: even an empty RAID array has metadata files
	if err != nil {
		return result.SmallFileCost{}, err
	}
	failed := make([]error, len(files))
	load, _, err := l.runWorkload(ctx, files, nil, func(ctx context.Context, at *clientMachine, i int, t *workloadCounters, _ func(time.Duration)) error {
		failed[i] = l.writeFileByAppending(ctx, at.client, i, writesPerFile, t)
		return failed[i]
	})
	if err == nil && load.Failed > 0 {
		err = fmt.Errorf("redundancy: %d small files could not be written in %d pieces: %w", load.Failed, writesPerFile, cmp.Or(failed...))
	}
	if err == nil {
		_, err = l.waitUntilClusterIdle(ctx)
	}
	if err != nil {
		return result.SmallFileCost{}, err
	}
	stored, err := l.storedBytesOnNodes(l.nodes)
	got := result.SmallFileCost{Ratio: float64(stored-empty) / float64(load.Bytes), Replicas: float64(l.blockStats().Blocks.Replicas) / float64(len(files)), NetPerByte: load.NetPerByte}
	for _, i := range files {
		if _, deleteErr := l.clients[0].client.Delete(ctx, fileName(i), false); deleteErr != nil {
			return got, errors.Join(err, fmt.Errorf("redundancy: %w", deleteErr))
		}
	}
	return got, errors.Join(err, l.waitFor(ctx, "small files to be removed", func() (bool, string) {
		left, err := l.storedBytesOnNodes(l.nodes)
		return err != nil || left-empty < result.SmallBytes, fmt.Sprintf("%d bytes are left", left-empty)
	}))
}

// writeFileByAppending writes a file in numWrites pieces. Each append to a striped file adds a
// block group.
func (l *benchCluster) writeFileByAppending(ctx context.Context, c *client.Client, fileNumber, numWrites int, counters *workloadCounters) error {
	src := l.cfg.newFileContentGenerator(fileNumber)
	for n := range numWrites {
		var w *client.Writer
		var err error
		if n == 0 {
			w, err = c.Create(ctx, fileName(fileNumber), client.CreateOptions{Replication: l.replicationFactor()})
		} else {
			w, err = c.Append(ctx, fileName(fileNumber), client.AppendOptions{NewBlock: l.layout.Striped})
		}
		if err != nil {
			return err
		}
		_, err = io.CopyN(w, src, result.SmallBytes)
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
		counters.bytes.Add(result.SmallBytes)
	}
	return nil
}
