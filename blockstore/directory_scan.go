package blockstore

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"redoubt/dfs"
)

// ScanDirectories compares the volume's finalized replicas with its directories, like
// DirectoryScanner in HDFS. It verifies each replica whose files are missing or have the wrong
// size. That passes the replica to OnCorrupt, unless it has merely changed during the scan.
func (sc *Scrubber) ScanDirectories(ctx context.Context) {
	byDir := map[string][]dfs.BlockID{}
	for _, id := range sc.ReplicasCreatedAfter(0) {
		dir := sc.v.replicaDirPath(id, inFinalized)
		byDir[dir] = append(byDir[dir], id)
	}

	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		if ctx.Err() != nil || sc.Err() != nil {
			return
		}
		sc.scanDirectory(ctx, dir, byDir[dir])
	}
}

func (sc *Scrubber) scanDirectory(ctx context.Context, dir string, ids []dfs.BlockID) {
	entries, err := sc.v.fs.ReadDir(dir)
	if isOutOfResources(err) { // after any other error, all replicas of the directory are suspect
		return
	}

	sizes := make(map[string]int64, len(entries))
	for _, e := range entries {
		sizes[e.Name] = e.Size
	}

	for _, id := range ids {
		r, _ := sc.s.getLoadedReplica(id)
		if r.State != dfs.ReplicaFinalized || r.Corrupt {
			continue
		}
		if !sc.v.matchesFileSizes(r.Block, sizes) || sc.v.lacksStripeUnits(r.Block) {
			_, _ = sc.Verify(ctx, id, nil) // it reports what it finds, and has an array repair itself
		}
	}
}

// matchesFileSizes reports whether sizes, which maps the names in a directory to their sizes, has
// both files of a finalized replica in full.
func (v *volume) matchesFileSizes(b dfs.Block, sizes map[string]int64) bool {
	dataSize, hasData := sizes[b.ID.String()]
	meta := metaFileInfo{b.GenStamp, inFinalized, sizes[metaFileName(b.ID, b.GenStamp)]}
	return hasData && dataSize == b.Length && v.validateMetaFileSize(b.ID, meta, dataSize) == nil
}

// lacksStripeUnits reports whether the volume is an array whose disks lack a part of a finalized
// replica. An array lists its directories from memory.
func (v *volume) lacksStripeUnits(b dfs.Block) bool {
	return v.redundant != nil && (v.redundant.LacksStripeUnits(v.dataPath(b.ID, inFinalized)) ||
		v.redundant.LacksStripeUnits(v.metaPath(b.ID, b.GenStamp, inFinalized)))
}

// forgetFinalizedDirsIfMissing makes the volume create the subdirectories of finalized/ again, if
// err suggests that another program has removed one.
func (v *volume) forgetFinalizedDirsIfMissing(err error) {
	if errors.Is(err, fs.ErrNotExist) {
		for i := range v.finalizedDirs {
			v.finalizedDirs[i].exists.Store(false)
		}
	}
}
