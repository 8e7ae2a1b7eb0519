package blockstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/vfs"
)

// fate is what becomes of a quarantined replica. Of several fates, the lowest applies.
type fate uint8

const (
	fateRestore      fate = iota // copy it back into service
	fateKeep                     // keep it, and go on reporting it
	fatePurge                    // delete it when the operator says so
	fateVerifyDelete             // delete it if the replica in service passes verification
	fateDelete
)

// decideFate decides what becomes of a displaced replica, whatever has displaced it. inService is
// the block's replica in the store, if any, and need is the NameNode's answer.
//
//	the displaced replica                             fate
//	is a duplicate of the replica in service          deleted once that has been verified
//	belongs to a deleted block                        deleted
//	has a verified replacement in the cluster         deleted, or purged if it is half of a pair
//	is unknown to the namespace                       purged
//	matches a block that has no live replica          restored
//	is longer, or the NameNode cannot tell yet        kept
//
// Lengths are compared only within a generation stamp. After a recovery and an append, the replica
// in service may be the longer one and still lack the displaced bytes. Only the NameNode knows
// whether those were acknowledged, or truncated.
func decideFate(displaced dfs.Block, inService Replica, need dfs.ReplicaNeed) fate {
	isHalf := displaced.GenStamp == 0
	isDuplicate := !isHalf && inService.State == dfs.ReplicaFinalized && !inService.Corrupt &&
		displaced.GenStamp == inService.Block.GenStamp && displaced.Length <= inService.Block.Length
	switch {
	case isDuplicate:
		return fateVerifyDelete
	case need == dfs.NeedDeleted, need == dfs.NeedReplaced && !isHalf:
		return fateDelete
	case need == dfs.NeedReplaced, need == dfs.NeedForeign:
		return fatePurge
	case need == dfs.NeedMissing:
		return fateRestore
	}
	return fateKeep
}

// SweepOptions configures SweepQuarantine.
type SweepOptions struct {
	// Report sends replicas to the active NameNode, and returns its answer for each.
	Report func(context.Context, []dfs.QuarantinedReplica) ([]dfs.ReplicaNeed, error)
	// Purge also deletes what is otherwise kept for the operator: halves of replicas that have been
	// replaced, replicas that the namespace does not know, and corrupt write-ahead logs.
	Purge bool
	// Deadline, unless it is zero, is the time after which no more duplicates are verified.
	Deadline time.Time
}

// SweepResult is the result of SweepQuarantine.
type SweepResult struct {
	Freed    int64     // bytes deleted
	Restored []Replica // replicas that are in service again, which the NameNode must be told of
}

// QuarantinedReplicas returns the quarantined replicas whose fate depends on the NameNode. It does
// no disk I/O.
func (s *Store) QuarantinedReplicas() (list []dfs.QuarantinedReplica) {
	for _, v := range s.listHealthyVolumes() {
		list = append(list, s.listUndecidedReplicas(v.listQuarantinedBlocks())...)
	}
	return list
}

func (s *Store) listUndecidedReplicas(blocks []quarantinedBlock) (list []dfs.QuarantinedReplica) {
	for _, b := range blocks {
		inService, _ := s.findReplica(b.id)
		for _, r := range b.listReportEntries() {
			if b.id != 0 && decideFate(r, inService, dfs.NeedUnknown) == fateKeep {
				list = append(list, dfs.QuarantinedReplica{Block: r, Storage: b.vol.storage})
			}
		}
	}
	return list
}

// measurement holds the verified lengths of a block's quarantined replicas, which are valid for as
// long as the block has the same files.
type measurement struct {
	files    []quarantinedFile
	replicas []dfs.Block
}

// lookupMeasurement returns the result of measureReplicas, or nil.
func (b quarantinedBlock) lookupMeasurement() []dfs.Block {
	q := &b.vol.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	if m := q.measured[b.id]; slices.Equal(m.files, b.files) {
		return m.replicas
	}
	return nil
}

// measureReplicas replaces the upper bounds of the replicas' lengths by their verified lengths.
func (b quarantinedBlock) measureReplicas() error {
	replicas := b.listReplicas()
	for i := range replicas {
		_, r, err := b.findLongestReplica(replicas[i].GenStamp)
		if err != nil {
			return err
		}
		replicas[i].Length = r.written
	}

	q := &b.vol.quarantine
	q.mu.Lock()
	defer q.mu.Unlock()
	q.measured[b.id] = measurement{b.files, replicas}
	return nil
}

// listReportEntries returns the block's replicas, or an entry without a generation stamp if its
// files form none.
func (b quarantinedBlock) listReportEntries() []dfs.Block {
	if list := b.lookupMeasurement(); list != nil {
		return list
	}
	if list := b.listReplicas(); list != nil {
		return list
	}
	return []dfs.Block{{ID: b.id}}
}

// SweepQuarantine deletes the quarantined files that are no longer needed, and restores each
// quarantined replica whose block has no other copy; see decideFate. It goes on after an error, and
// returns the first one. It skips volumes that are blocked or being loaded.
func (s *Store) SweepQuarantine(ctx context.Context, opts SweepOptions) (total SweepResult, failure error) {
	for _, vol := range s.listHealthyVolumes() {
		if vol.isUnresponsive() || vol.lifecycle.Load() != volumeInService {
			continue
		}

		result, err := vfs.Await(vol.stalls, func() (SweepResult, error) {
			return s.sweepVolume(ctx, vol, opts)
		})
		total.Freed += result.Freed
		total.Restored = append(total.Restored, result.Restored...)
		failure = cmp.Or(failure, err)
	}
	return total, failure
}

func (s *Store) sweepVolume(
	ctx context.Context, vol *volume, opts SweepOptions,
) (result SweepResult, failure error) {
	if err := vol.loadQuarantine(); err != nil {
		return result, s.handleIOError(vol, "list the quarantine", err)
	}

	// A deferred load may have more files of its blocks to quarantine, and needs the others' space.
	blocks := slices.DeleteFunc(vol.listQuarantinedBlocks(), func(b quarantinedBlock) bool {
		_, err := s.findDeferredReplica(b.id)
		return err != nil
	})
	needs, failure := s.fetchNeeds(ctx, blocks, opts)

	var purgeable int64
	for _, block := range blocks {
		if ctx.Err() != nil {
			return result, ctx.Err()
		}

		inService, _ := s.findReplica(block.id)
		decide := func(r dfs.Block) fate { return decideFate(r, inService, needs[r]) }

		// The block's files share one fate, which is the lowest of its replicas' fates.
		deciding := slices.MinFunc(block.listReportEntries(), func(x, y dfs.Block) int {
			return cmp.Compare(decide(x), decide(y))
		})

		isUnneeded := sumFileSizes(block.files) == 0
		switch decide(deciding) {
		case fateRestore:
			restored, err := s.restoreQuarantinedReplica(ctx, deciding)
			if err == nil {
				result.Restored = append(result.Restored, restored)
			}
			failure = cmp.Or(failure, err)
		case fatePurge:
			isUnneeded = isUnneeded || opts.Purge
			if !isUnneeded {
				purgeable += sumFileSizes(block.files)
			}
		case fateVerifyDelete:
			hasTime := opts.Deadline.IsZero() || time.Now().Before(opts.Deadline)
			isUnneeded = hasTime && s.isVerified(ctx, inService)
		case fateDelete:
			isUnneeded = true
		}

		if isUnneeded {
			freed, err := block.deleteFiles()
			result.Freed += freed
			if err != nil {
				err = s.handleIOError(vol, "delete the quarantined "+block.id.String(), err)
				failure = cmp.Or(failure, err)
			}
		}
	}

	vol.quarantine.mu.Lock()
	defer vol.quarantine.mu.Unlock()
	vol.quarantine.purgeable = purgeable
	return result, failure
}

// fetchNeeds returns the NameNode's answers about the blocks of one volume. Most replicas are not
// needed, so it reads only those that seem to be, and then asks again with their verified lengths.
// After an error, the missing answers are NeedUnknown.
func (s *Store) fetchNeeds(
	ctx context.Context, blocks []quarantinedBlock, opts SweepOptions,
) (map[dfs.Block]dfs.ReplicaNeed, error) {
	needs := map[dfs.Block]dfs.ReplicaNeed{{}: dfs.NeedForeign} // the files of no block
	report := func(blocks []quarantinedBlock) error {
		replicas := s.listUndecidedReplicas(blocks)
		if len(replicas) == 0 {
			return nil
		}
		answers, err := opts.Report(ctx, replicas)
		for i, need := range answers {
			needs[replicas[i].Block] = need
		}
		return err
	}
	failure := report(blocks)

	seemsNeeded := func(r dfs.Block) bool { return needs[r] == dfs.NeedLonger || needs[r] == dfs.NeedMissing }
	var measured []quarantinedBlock
	for _, b := range blocks {
		if b.lookupMeasurement() == nil && slices.ContainsFunc(b.listReplicas(), seemsNeeded) {
			failure = cmp.Or(failure, b.measureReplicas())
			measured = append(measured, b)
		}
	}
	return needs, cmp.Or(failure, report(measured))
}

// isVerified reads a replica, and reports whether it matches its checksums and is still in service.
func (s *Store) isVerified(ctx context.Context, r Replica) bool {
	if s.BlockedFor(r.Block.ID) >= vfs.DefaultStallTimeout {
		return false
	}

	after, err := s.awaitReplica(r.Block.ID, func() (Replica, error) {
		if err := s.Verify(ctx, r.Block.ID); err != nil {
			return Replica{}, err
		}
		return s.Lookup(r.Block.ID)
	})
	return err == nil && after == r
}

// restoreQuarantinedReplica copies a quarantined replica into service. The original is then a
// duplicate, which a later sweep deletes.
func (s *Store) restoreQuarantinedReplica(ctx context.Context, b dfs.Block) (Replica, error) {
	reader, err := s.openQuarantinedReader(ReadOptions{Block: b, Length: b.Length, Verify: true})
	if err != nil {
		return Replica{}, err
	}
	defer reader.Close()

	checksumType, chunkSize := reader.Checksum()
	writer, err := s.Create(CreateOptions{
		Block:            b,
		Shadow:           true,
		Storage:          reader.vol.storage,
		Expected:         b.Length,
		Checksum:         checksumType,
		BytesPerChecksum: chunkSize,
	})
	if err != nil {
		return Replica{}, err
	}

	if err := copyReplica(ctx, writer, reader, nil); err != nil {
		return Replica{}, errors.Join(err, writer.Close())
	}
	restored, err := writer.Finalize()
	return restored, errors.Join(err, writer.Close())
}
