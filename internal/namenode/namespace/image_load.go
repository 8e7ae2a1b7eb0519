package namespace

import (
	"bytes"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/feature"
)

// Restore replaces the whole state with an fsimage. It decodes chunks through src.Parallel and
// starts no goroutines itself. Each record is validated like the op that would create it, and the
// final digest must match the recorded one. After dfs.Corrupt, the state is unusable until a
// Restore succeeds.
//
//	meta, strings, ec  first, because every record is checked against them
//	inodes             in parallel, by chunk
//	mergeChunks        index IDs, parents, names and children
//	blocks, writers    by inode ID
//	subtree counters   recomputed
//	retry ... epochs   checked against all of the above
//	digest             compared with the recorded one
//
// After an error the namespace has only an inaccessible root, so that it can still be queried. It
// keeps its feature level, because a Raft peer goes on with it until the leader has sent an image.
func (s *State) Restore(src dfs.SectionSource) error {
	level := s.FeatureLevel()
	err := s.loadImage(src)
	if err == nil && s.FeatureLevel() < feature.OldestReadable {
		err = feature.TooOldError("the fsimage's feature level")
	}
	if err != nil {
		s.reset()
		s.tree.Format("hdfs", "supergroup", 0, 0)
		s.raiseFeatureLevel(level)
	}
	return err
}

func (s *State) loadImage(src dfs.SectionSource) error {
	s.reset()
	if err := checkImageFeatureLevel(src); err != nil {
		return err
	}

	meta, err := s.loadIDCounters(src)
	if err != nil {
		return err
	}
	if err := s.loadStringTable(src); err != nil {
		return err
	}
	loadPolicy := func(r any) error { return loadECPolicyFromImage(&s.tree, r.(*op.ECPolicyRecord)) }
	if err := loadImageSections(src, loadPolicy, SectionECPolicies); err != nil {
		return err
	}

	parts := make([]*inode.DecodedChunk, meta.Chunks)
	err = src.Parallel(SectionTree, func(index int, chunk []byte) error {
		if index < 0 || index >= len(parts) {
			return inode.CorruptImageError("chunk %d of inodes, but there are only %d", index, len(parts))
		}
		part, err := s.tree.DecodeInodeChunk(chunk, index == 0)
		parts[index] = &part
		return err
	})
	if err != nil {
		return err
	}
	if err := s.tree.MergeInodeChunks(parts); err != nil {
		return err
	}

	steps := []func(dfs.SectionSource) error{
		s.loadBlocksAndInodeFeatures,
		s.loadRetryCache,
		s.loadSnapshots,
		s.loadParityGroups,
		s.loadEpochs,
		s.loadUnprovenBlocks,
	}
	for _, step := range steps {
		if err := step(src); err != nil {
			return err
		}
	}
	s.tree.FinishImageLoad()

	if digest := s.Digest(); !bytes.Equal(digest[:], meta.Digest) {
		return inode.CorruptImageError("the state's digest is %x and not %x", digest, meta.Digest)
	}
	if uint64(s.tree.NumInodes()) != meta.Inodes || uint64(s.tree.NumBlocks()) != meta.Blocks {
		return inode.CorruptImageError("%d inodes and %d blocks instead of %d and %d",
			s.tree.NumInodes(), s.tree.NumBlocks(), meta.Inodes, meta.Blocks)
	}
	return nil
}

// loadIDCounters loads the next inode ID and block ID from an fsimage. They are needed first, to
// validate the IDs in the other sections.
func (s *State) loadIDCounters(src dfs.SectionSource) (meta Meta, err error) {
	for _, name := range src.Sections() {
		if slices.Contains(reservedSections, name) {
			return meta, inode.CorruptImageError("section %q needs a newer version", name)
		}
	}

	numRecords := 0
	err = src.Chunks(SectionMeta, func(chunk []byte) error {
		numRecords++
		coder := op.Coder{Data: chunk, Decoding: true}
		meta.encodeOrDecode(&coder)
		if coder.Failed || coder.Remaining() > 0 {
			return inode.CorruptImageError("corrupt meta record")
		}
		meta.Digest = bytes.Clone(meta.Digest)
		return nil
	})
	switch {
	case err != nil:
		return meta, err
	case numRecords != 1:
		return meta, inode.CorruptImageError("%d meta records", numRecords)
	case meta.Version > 0 && meta.Version < imageVersion:
		return meta, feature.TooOldError("the fsimage's format")
	case meta.Version != imageVersion:
		return meta, inode.CorruptImageError("unsupported version %d", meta.Version)
	case meta.Chunks == 0 || meta.Chunks > inode.MaxChunks || meta.NextInode > inode.MaxID ||
		meta.NextBlock > inode.MaxBlockID || meta.NextStamp > inode.MaxGenStamp:
		return meta, inode.CorruptImageError("invalid counters")
	}

	s.tree.LoadIDCounters(meta.NextInode, meta.NextBlock, meta.NextStamp, meta.AuthEpoch)
	s.history.txID = meta.TxID
	return meta, nil
}

// loadStringTable loads the user, group and host names, which inodes refer to by index.
func (s *State) loadStringTable(src dfs.SectionSource) error {
	isFirst := true
	return loadImageSections(src, func(r any) error {
		text := r.(string)
		if isFirst {
			isFirst = false
			if text != "" {
				return inode.CorruptImageError("the first string is %q", text)
			}
			return nil
		}
		return s.tree.LoadInternedString(text)
	}, SectionStrings)
}

// loadSnapshots loads the directory snapshots from an fsimage. All inodes must already be loaded.
func (s *State) loadSnapshots(src dfs.SectionSource) error {
	return loadImageSections(src, s.history.LoadSnapshotRecord, SectionSnapshots)
}

func (s *State) loadParityGroups(src dfs.SectionSource) error {
	load := func(r any) error { return s.groups.loadParityGroup(r.(*ParityGroupRecord)) }
	return loadImageSections(src, load, SectionParityGroups)
}

// loadRetryCache loads the retry cache. Entries are stored oldest first, in order of expiry.
func (s *State) loadRetryCache(src dfs.SectionSource) error {
	s.loadRetryCacheLimits()
	load := func(r any) error { return s.retry.loadEntry(r.(*RetryRecord)) }
	return loadImageSections(src, load, SectionRetry)
}

// loadImageSections decodes the named fsimage sections and calls load(record) for each record.
func loadImageSections(src dfs.SectionSource, load func(record any) error, names ...string) error {
	for _, name := range names {
		err := src.Chunks(name, func(chunk []byte) error { return DecodeImageSection(name, chunk, load) })
		if err != nil {
			return err
		}
	}
	return nil
}

// loadBlocksAndInodeFeatures loads an fsimage's remaining blocks, open files, quotas, ACLs, xattrs
// and cluster settings. The inodes must already be loaded.
func (s *State) loadBlocksAndInodeFeatures(src dfs.SectionSource) error {
	if err := loadImageSections(src, s.tree.LoadFeatureRecord, SectionBlocks, SectionWriters); err != nil {
		return err
	}

	// All blocks are loaded, so compute the subtree sizes against which quota usage is verified.
	if err := s.tree.ComputeSubtreeCounts(); err != nil {
		return err
	}
	err := loadImageSections(src, s.tree.LoadFeatureRecord,
		SectionQuotas, SectionACLs, SectionXAttrs, SectionSettings, SectionAccessEpochs)
	if err != nil {
		return err
	}

	var quotas []*inode.TypeQuotaRecord
	err = loadImageSections(src, func(r any) error {
		quotas = append(quotas, r.(*inode.TypeQuotaRecord))
		return nil
	}, SectionTypeQuotas)
	if err != nil {
		return err
	}
	return s.tree.LoadTypeQuotas(quotas)
}
