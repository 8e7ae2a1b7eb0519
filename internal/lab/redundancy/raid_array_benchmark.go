package redundancy

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"time"

	"redoubt/blockstore/array"
	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/vfs"
)

// benchmarkRAIDArray measures large reads and writes on one RAID-5 array, without a cluster.
func (bc *benchCluster) benchmarkRAIDArray(ctx context.Context) (*result.Array, error) {
	setup := &bc.cfg.Setup
	bc.reportStep("a single array")

	dir := path.Join(bc.dir, "array")
	disks := map[string]*slowfs.Disk{}
	cfg := array.Config{}
	for i := range setup.DisksPerNode {
		diskDir := path.Join(dir, "disk"+strconv.Itoa(i+1))
		if err := bc.cfg.FS.MkdirAll(diskDir); err != nil {
			return nil, fmt.Errorf("redundancy: %w", err)
		}
		disks[diskDir] = slowfs.NewDisk(int64(setup.DiskRate), secondsToDuration(setup.DiskLatency))
		cfg.Members = append(cfg.Members, array.Member{Dir: diskDir})
	}
	cfg.FS = slowfs.New(bc.cfg.FS, disks)

	volume, err := array.Open(cfg)
	if err != nil {
		return nil, fmt.Errorf("redundancy: %w", err)
	}
	defer volume.Close()

	size := max(1<<20, setup.DataBytes/8)
	rates := &result.Array{SumRate: setup.DiskRate * float64(setup.DisksPerNode)}
	before := bc.sampleCounters()
	write := func() error { return writeLargeFile(ctx, volume, "/large", size) }
	read := func() error { return readLargeFile(ctx, volume, "/large", size) }
	if rates.WriteRate, err = measureRate(size, write); err != nil {
		return nil, err
	}
	if rates.ReadRate, err = measureRate(size, read); err != nil {
		return nil, err
	}

	disks[cfg.Members[0].Dir].Unplug()
	if rates.Degraded, err = measureRate(size, read); err != nil {
		return nil, err
	}

	rates.Strain = bc.sampleCounters().usageSince(before, setup.CPUs).strain
	return rates, nil
}

// measureRate runs do, which transfers n bytes, and returns the rate in bytes per second.
func measureRate(n int64, do func() error) (float64, error) {
	begin := time.Now()
	if err := do(); err != nil {
		return 0, fmt.Errorf("redundancy: one array: %w", err)
	}
	return float64(n) / time.Since(begin).Seconds(), nil
}

const arrayIOSize = 1 << 20

func writeLargeFile(ctx context.Context, fs vfs.FS, name string, size int64) error {
	f, err := fs.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := transferInChunks(ctx, size, f.WriteAt); err != nil {
		return err
	}
	return f.Sync()
}

func readLargeFile(ctx context.Context, fs vfs.FS, name string, size int64) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return transferInChunks(ctx, size, f.ReadAt)
}

// transferInChunks calls move on consecutive chunks of arrayIOSize, up to size bytes.
func transferInChunks(ctx context.Context, size int64, move func(p []byte, off int64) (int, error)) error {
	buf := make([]byte, arrayIOSize)
	for off := int64(0); off < size; off += arrayIOSize {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := move(buf[:min(arrayIOSize, size-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// removeAll removes dir recursively. A missing dir is not an error.
func removeAll(fs vfs.FS, dir string) error {
	entries, err := fs.ReadDir(dir)
	if isNotExist(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}

	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if e.Dir {
			err = removeAll(fs, name)
		} else {
			err = fs.Remove(name)
		}
		if err != nil && !isNotExist(err) {
			return fmt.Errorf("redundancy: %w", err)
		}
	}

	if err := fs.Remove(dir); err != nil && !isNotExist(err) {
		return fmt.Errorf("redundancy: %w", err)
	}
	return nil
}
