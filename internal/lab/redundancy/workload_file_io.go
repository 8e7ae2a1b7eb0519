package redundancy

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"redoubt/client"
)

// ioSize is the size of one read or write call, in bytes.
const ioSize = 256 << 10

func isNotExist(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// newFileContentGenerator returns a generator of a file's bytes, determined by the seed and file
// number.
func (c *Config) newFileContentGenerator(file int) *rand.ChaCha8 {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], c.Setup.Seed)
	binary.LittleEndian.PutUint64(seed[8:], uint64(file))
	return rand.NewChaCha8(seed)
}

func fileName(i int) string { return fmt.Sprintf("%s/file%05d", dataDir, i) }

// workloadCounters accumulates the results of a workload.
type workloadCounters struct {
	bytes       atomic.Int64 // bytes transferred successfully
	failedFiles atomic.Int64
	lostFiles   atomic.Int64
	lostBytes   atomic.Int64
	wrongBytes  atomic.Int64
}

// writeFile writes a file with generated content and reports the latency of each write.
func (bc *benchCluster) writeFile(
	ctx context.Context,
	host *clientMachine,
	fileNumber int,
	size int64,
	counters *workloadCounters,
	recordLatency func(time.Duration),
) error {
	opts := client.CreateOptions{Replication: bc.replicationFactor(), Overwrite: true}
	writer, err := host.client.Create(ctx, fileName(fileNumber), opts)
	if err != nil {
		return err
	}

	src := bc.cfg.newFileContentGenerator(fileNumber)
	buf := make([]byte, ioSize)
	for left := size; left > 0; {
		chunk := buf[:min(left, ioSize)]
		_, _ = src.Read(chunk) // the data generator never fails
		begin := time.Now()
		if _, err := writer.Write(chunk); err != nil {
			_ = writer.Abort() // the write error takes precedence
			return err
		}
		recordLatency(time.Since(begin))
		left -= int64(len(chunk))
	}

	if err := writer.Close(); err != nil {
		return err
	}
	counters.bytes.Add(size)
	return nil
}

// readAndVerifyFile reads a file and compares every byte. As in HDFS, a block or block group counts
// as lost if any part of it is unreadable, and reading resumes at the next one.
func (bc *benchCluster) readAndVerifyFile(
	ctx context.Context,
	c *client.Client,
	fileNumber int,
	useReadAt bool,
	counters *workloadCounters,
	recordLatency func(time.Duration),
) error {
	size := bc.cfg.fileSize(fileNumber)
	file, err := c.Open(ctx, fileName(fileNumber))
	if err != nil {
		if ctx.Err() == nil {
			counters.addLostFile(size)
		}
		return err
	}
	defer file.Close()

	if file.Size() != size {
		counters.wrongBytes.Add(max(file.Size(), size) - min(file.Size(), size))
	}

	src := bc.cfg.newFileContentGenerator(fileNumber)
	got, want := make([]byte, ioSize), make([]byte, ioSize)
	span := bc.cfg.Setup.BlockBytes // user bytes in a full block or block group
	if bc.layout.Striped {
		span *= int64(bc.layout.Data)
	}

	var readErr error
	var lost int64
	for off := int64(0); off < size; {
		n := min(size-off, ioSize, bc.cfg.Setup.BlockBytes-off%bc.cfg.Setup.BlockBytes)
		begin := time.Now()
		if useReadAt {
			_, err = file.ReadAt(got[:n], off)
		} else {
			_, err = io.ReadFull(file, got[:n])
		}

		if err == nil || useReadAt && err == io.EOF {
			recordLatency(time.Since(begin))
			_, _ = src.Read(want[:n]) // the data generator never fails
			if !bytes.Equal(got[:n], want[:n]) {
				counters.wrongBytes.Add(countDifferingBytes(got[:n], want[:n]))
			}
			counters.bytes.Add(n)
			off += n
			continue
		}

		if ctx.Err() != nil {
			return ctx.Err()
		}

		// Count the whole block or block group as lost, and skip the rest of it, both in the file
		// and in the expected data.
		readErr = err
		start := off - off%span
		next := min(size, start+span)
		lost += next - start
		_, _ = io.CopyN(io.Discard, src, next-off) // the data generator never fails
		off = next
		if _, err := file.Seek(off, io.SeekStart); err != nil {
			return err
		}
	}

	if lost > 0 {
		counters.addLostFile(lost)
	}
	return readErr
}

func (c *workloadCounters) addLostFile(lostBytes int64) {
	c.lostFiles.Add(1)
	c.lostBytes.Add(lostBytes)
}

func countDifferingBytes(a, b []byte) (n int64) {
	for i := range a {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}
