package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
)

// removingDir is the name that a backup's directory has while it is being deleted.
const removingDir = "removing"

// deleteBackup removes a backup and the stored file contents (blobs) that no other backup uses. It
// returns the number of blobs removed.
func deleteBackup(ctx context.Context, s store, name string) (blobsRemoved int, err error) {
	lock, err := s.lock(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()

	used, err := collectReferencedBlobs(ctx, s, name)
	if err != nil {
		return 0, fmt.Errorf("nothing was deleted: %w", err)
	}

	// Make the backup's removal durable first, so that a crash leaves no backup without its blobs.
	if err := s.remove(ctx, removingDir); err != nil {
		return 0, err
	}
	if err := s.rename(ctx, name, removingDir); err != nil {
		return 0, err
	}
	if err := s.sync(ctx, "."); err != nil {
		return 0, err
	}
	if err := s.remove(ctx, removingDir); err != nil {
		return 0, err
	}

	dirs, err := s.listNames(ctx, "data")
	for _, dir := range dirs {
		files, err := s.listNames(ctx, path.Join("data", dir))
		if err != nil {
			return blobsRemoved, err
		}
		for _, file := range files {
			if sum, err := hex.DecodeString(file); err != nil || used[string(sum)] {
				continue // keep unrelated files, and contents that another backup still uses
			}
			if err := s.remove(ctx, path.Join("data", dir, file)); err != nil {
				return blobsRemoved, err
			}
			blobsRemoved++
		}
	}
	return blobsRemoved, err
}

// collectReferencedBlobs returns the SHA-256 sums of the file contents in all backups except the
// excluded one. It fails if any manifest is unreadable, since the result would be incomplete.
func collectReferencedBlobs(ctx context.Context, s store, excluded string) (map[string]bool, error) {
	used := map[string]bool{}
	markUsed := func(e *manifestEntry) error {
		sum, _ := hex.DecodeString(e.Sum) // directories have no checksum
		used[string(sum)] = true
		return nil
	}

	names, err := listBackups(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name == excluded {
			continue
		}
		backup, err := openBackup(ctx, s, name)
		if err == nil {
			err = backup.forEachEntry(ctx, markUsed, func(err error) error { return err })
		}
		if err != nil {
			return nil, err
		}
	}

	// An interrupted backup needs its blobs too, when it is resumed.
	err = forEachUnfinishedManifestPart(ctx, s, func(_ string, _ []byte, entries []*manifestEntry) {
		for _, e := range entries {
			_ = markUsed(e) // collecting a checksum cannot fail
		}
	})
	return used, err
}
