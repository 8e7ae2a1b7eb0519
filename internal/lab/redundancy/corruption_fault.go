package redundancy

import (
	"cmp"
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
	name     string
	size     int64
	off      int64
	original byte
}

// measureCorruptionRepair inverts bytes on a disk and waits until reads and a scrub repair them.
func (bc *benchCluster) measureCorruptionRepair(ctx context.Context, res *result.FaultResult) error {
	dist, err := bc.fetchDataDistribution(ctx, bc.allFileNumbers())
	if err != nil {
		return err
	}
	node, diskIndex, err := bc.findDiskWithMostData(dist)
	if err != nil {
		return err
	}
	if node == nil {
		res.Untested = "no disk holds data of the run"
		return nil
	}

	corrupted, err := bc.corruptFilesOnDisk(node.disks[diskIndex], dist, 8)
	if err != nil {
		return err
	}
	res.Victims = []string{node.diskName(diskIndex)}
	for _, spot := range corrupted {
		res.AtRisk += spot.size
	}
	if len(corrupted) == 0 {
		res.Untested = "there was no data to corrupt"
		return nil
	}

	bc.reportStep("reading with corrupt blocks")
	res.Read, res.Survived, err = bc.readFiles(ctx, bc.allFileNumbers(), readOptions{})
	if err != nil {
		return err
	}

	bc.reportStep("scrubbing")
	begun, before := time.Now(), bc.sampleCounters()
	if usesRAIDArrays(bc.scheme) {
		if err := bc.verifyRAIDArray(ctx, node); err != nil {
			return err
		}
	}
	node.scrub = true
	err = bc.restartDataNode(ctx, node)
	node.scrub = false
	if err != nil {
		return err
	}

	left, err := bc.waitForCorruptionRepair(ctx, corrupted)
	var unsettled *unsettledError
	if err != nil && !errors.As(err, &unsettled) {
		return err
	}

	res.Repair.Needed, res.Repair.Complete = true, left == 0
	res.Repair.Strain = bc.sampleCounters().usageSince(before, bc.cfg.Setup.CPUs).strain
	if left == 0 {
		res.Repair.Seconds = time.Since(begun).Seconds()
	}
	res.Note = fmt.Sprintf("%d of %d corrupt locations repaired by reads and a scrub",
		len(corrupted)-left, len(corrupted))
	return nil
}

// waitForCorruptionRepair polls the corrupted bytes until they are repaired, because a scrub does
// not report completion. It returns how many are left.
func (bc *benchCluster) waitForCorruptionRepair(
	ctx context.Context, corrupted []corruptByte,
) (left int, err error) {
	var readErr error
	err = bc.waitFor(ctx, "the corruption to be repaired", func() (bool, string) {
		left, readErr = bc.countStillCorruptBytes(corrupted)
		return readErr != nil || left == 0 || bc.scheme == result.None, fmt.Sprintf("%d are left", left)
	})
	return left, cmp.Or(readErr, err)
}

// countStillCorruptBytes returns how many corrupted bytes have been neither restored nor deleted.
func (bc *benchCluster) countStillCorruptBytes(corrupted []corruptByte) (n int, err error) {
	for _, spot := range corrupted {
		got, err := bc.readByteAt(spot)
		if isNotExist(err) {
			continue
		}
		if err != nil {
			return 0, err
		}
		if got != spot.original {
			n++
		}
	}
	return n, nil
}

func (bc *benchCluster) readByteAt(spot corruptByte) (byte, error) {
	f, err := bc.cfg.FS.Open(spot.name)
	if err != nil {
		return 0, fmt.Errorf("redundancy: %w", err)
	}
	defer f.Close()

	var b [1]byte
	if _, err := f.ReadAt(b[:], spot.off); err != nil {
		return 0, fmt.Errorf("redundancy: %w", err)
	}
	return b[0], nil
}

// verifyRAIDArray asks a DataNode to verify its RAID-5 array.
func (bc *benchCluster) verifyRAIDArray(ctx context.Context, m *machine) error {
	admin := bc.newRAIDAdminClient(m.index)
	defer admin.Close()
	if _, err := admin.ArrayVerify(ctx, &control.ArrayVerifyRequest{}); err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	return nil
}

// findDiskWithMostData returns the disk with the most user data; a random disk might hold none.
// With RAID arrays, it returns the fullest disk of any node that holds user data.
func (bc *benchCluster) findDiskWithMostData(
	dist dataDistribution,
) (fullest *machine, diskIndex int, err error) {
	maxBytes := int64(0)
	for _, node := range bc.nodes {
		for i, slot := range node.disks {
			stored := dist.disk[slot]
			if usesRAIDArrays(bc.scheme) && dist.node[node] > 0 {
				if stored, err = bc.storedBytes(slot); err != nil {
					return nil, 0, err
				}
			}
			if stored > maxBytes {
				fullest = node
				diskIndex = i
				maxBytes = stored
			}
		}
	}
	return fullest, diskIndex, nil
}

// corruptFilesOnDisk inverts one byte in each of up to maxFiles files on a disk, data blocks before
// parity.
func (bc *benchCluster) corruptFilesOnDisk(
	disk *diskSlot,
	dist dataDistribution,
	maxFiles int,
) ([]corruptByte, error) {
	rng := bc.newVictimSelectionRand(result.Corruption)
	var spots []corruptByte
	err := walkFiles(bc.cfg.FS, disk.dir, func(name string, size int64) {
		if bc.isDataOrParityFile(name) && size > 0 {
			spots = append(spots, corruptByte{name: name, size: size, off: rng.Int64N(size)})
		}
	})
	if err != nil {
		return nil, err
	}

	rng.Shuffle(len(spots), func(i, j int) { spots[i], spots[j] = spots[j], spots[i] })
	isDataBlock := dist.file[disk]
	slices.SortStableFunc(spots, func(x, y corruptByte) int {
		return boolToInt(isDataBlock[path.Base(y.name)]) - boolToInt(isDataBlock[path.Base(x.name)])
	})
	spots = spots[:min(maxFiles, len(spots))]

	for i := range spots {
		if err := bc.invertByteOnDisk(&spots[i]); err != nil {
			return nil, err
		}
	}
	return spots, nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// invertByteOnDisk inverts one byte on disk, and saves the original value in spot.
func (bc *benchCluster) invertByteOnDisk(spot *corruptByte) (err error) {
	if spot.original, err = bc.readByteAt(*spot); err != nil {
		return err
	}

	f, err := bc.cfg.FS.OpenWrite(spot.name)
	if err != nil {
		return fmt.Errorf("redundancy: %w", err)
	}
	_, err = f.WriteAt([]byte{^spot.original}, spot.off)
	return errors.Join(err, f.Close())
}
