package redundancy

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/wire/control"
)

// corruptByte is a byte on disk that was inverted without the DataNode's knowledge.
type corruptByte struct {
	m        *machine
	name     string
	size     int64
	off      int64
	original byte
}

// measureCorruptionRepair inverts bytes on a disk and waits until reads and a scrub repair them.
func (bc *benchCluster) measureCorruptionRepair(ctx context.Context, r *result.FaultResult) error {
	h, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	m, diskIndex, err := bc.findDiskWithMostData(h)
	if err != nil {
		return err
	}
	if m == nil {
		r.Untested = "no disk holds data of the run"
		return nil
	}
	spots, err := bc.corruptFilesOnDisk(m, m.disks[diskIndex], h, 8)
	if err != nil {
		return err
	}
	r.Victims = []string{m.diskName(diskIndex)}
	for _, s := range spots {
		r.AtRisk += s.size
	}
	if len(spots) == 0 {
		r.Untested = "there was no data to corrupt"
		return nil
	}
	bc.reportStep("reading with corrupt blocks")
	if r.Read, r.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{}); err != nil {
		return err
	}
	bc.reportStep("scrubbing")
	begun, before := time.Now(), bc.sampleCounters()
	if usesRAIDArrays(bc.scheme) {
		if err := bc.verifyRAIDArray(ctx, m); err != nil {
			return err
		}
	}
	m.scrub = true
	err = bc.restartDataNode(ctx, m)
	m.scrub = false
	if err != nil {
		return err
	}
	left := 0
	// A scrub does not report completion, so poll until the corrupted bytes are repaired.
	err = bc.waitFor(ctx, "the corruption to be repaired", func() (bool, string) {
		left, err = bc.countStillCorruptBytes(spots)
		return err != nil || left == 0 || bc.scheme == result.None, fmt.Sprintf("%d are left", left)
	})
	var late *unsettledError
	if err != nil && !errors.As(err, &late) {
		return err
	}
	r.Repair.Needed, r.Repair.Complete = true, left == 0
	r.Repair.Strain = bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs).strain
	if left == 0 {
		r.Repair.Seconds = time.Since(begun).Seconds()
	}
	r.Note = fmt.Sprintf("%d of %d corrupt locations repaired by reads and a scrub", len(spots)-left, len(spots))
	return nil
}

// countStillCorruptBytes returns how many corrupted bytes have been neither restored nor deleted.
func (bc *benchCluster) countStillCorruptBytes(corrupted []corruptByte) (n int, err error) {
	for _, s := range corrupted {
		got, err := bc.readByteAt(s)
		if isNotExist(err) {
			continue
		}
		if err != nil {
			return 0, err
		}
		if got != s.original {
			n++
		}
	}
	return n, nil
}

func (bc *benchCluster) readByteAt(s corruptByte) (byte, error) {
	f, err := bc.cfg.FS.Open(s.name)
	if err != nil {
		return 0, fmt.Errorf("redundancy: %w", err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], s.off); err != nil {
		return 0, fmt.Errorf("redundancy: %w", err)
	}
	return b[0], nil
}

// verifyRAIDArray asks a DataNode to verify its RAID-5 array.
func (bc *benchCluster) verifyRAIDArray(ctx context.Context, m *machine) error {
	a := bc.newRAIDAdminClient(m.index)
	defer a.Close()
	if _, err := a.ArrayVerify(ctx, &control.ArrayVerifyRequest{}); err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	return nil
}

// findDiskWithMostData returns the disk with the most user data; a random disk might hold none.
// With RAID arrays, it returns the fullest disk of any node that holds user data.
func (bc *benchCluster) findDiskWithMostData(dist dataDistribution) (at *machine, diskIndex int, err error) {
	maxBytes := int64(0)
	for _, m := range bc.nodes {
		for i, b := range m.disks {
			n := dist.disk[b]
			if usesRAIDArrays(bc.scheme) && dist.node[m] > 0 {
				if n, err = bc.storedBytes(b); err != nil {
					return nil, 0, err
				}
			}
			if n > maxBytes {
				at = m
				diskIndex = i
				maxBytes = n
			}
		}
	}
	return at, diskIndex, nil
}

// corruptFilesOnDisk inverts one byte in each of up to maxFiles files on a disk, data blocks before
// parity.
func (bc *benchCluster) corruptFilesOnDisk(m *machine, disk *diskSlot, dist dataDistribution, maxFiles int) ([]corruptByte, error) {
	rng := bc.newVictimSelectionRand(result.Corruption)
	var all []corruptByte
	err := walkFiles(bc.cfg.FS, disk.dir, func(name string, size int64) {
		if bc.isDataOrParityFile(name) && size > 0 {
			all = append(all, corruptByte{m: m, name: name, size: size, off: rng.Int64N(size)})
		}
	})
	if err != nil {
		return nil, err
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(x, y corruptByte) int {
		return boolToInt(dist.file[disk][path.Base(y.name)]) - boolToInt(dist.file[disk][path.Base(x.name)])
	})
	all = all[:min(maxFiles, len(all))]
	for i := range all {
		if err := bc.invertByteOnDisk(&all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// invertByteOnDisk corrupts one byte on disk by inverting it, and saves the original value in s.
func (bc *benchCluster) invertByteOnDisk(s *corruptByte) (err error) {
	if s.original, err = bc.readByteAt(*s); err != nil {
		return err
	}
	f, err := bc.cfg.FS.OpenWrite(s.name)
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	_, err = f.WriteAt([]byte{^s.original}, s.off)
	return errors.Join(err, f.Close())
}
