package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"redoubt/internal/commands/cli"
)

// verifier reads and checks all files of a set of backups.
type verifier struct {
	s       store
	workers int
	logf    func(format string, args ...any)
	meter   *cli.ProgressMeter

	mu           sync.Mutex
	corruptBlobs map[string]error // verification errors, by SHA-256 of the file contents
	corruptParts int              // corrupt metadata and manifest files
	files        int              // number of distinct file contents verified
	bytes        int64
}

// run verifies the named backups and reports every path whose stored contents are corrupt. Contents
// that several backups share are read only once.
func (v *verifier) run(ctx context.Context, names []string) error {
	v.corruptBlobs = map[string]error{}
	var backups []*storedBackup
	for _, name := range names {
		backup, err := openBackup(ctx, v.s, name)
		if err != nil {
			if err = v.recordCorruption(err); err != nil {
				return err
			}
			continue
		}
		backups = append(backups, backup)
	}

	seen := map[string]bool{} // SHA-256 sums of the file contents already visited
	yieldDistinctBlobs := func(yield func(*manifestEntry) error) error {
		for _, backup := range backups {
			err := backup.forEachEntry(ctx, func(entry *manifestEntry) error {
				sum, _ := hex.DecodeString(entry.Sum)
				if len(sum) == 0 || seen[string(sum)] {
					return nil
				}
				seen[string(sum)] = true
				v.meter.AddTotal(1, entry.Length, false)
				return yield(entry)
			}, v.recordCorruption)
			if err != nil {
				return err
			}
		}
		v.meter.AddTotal(0, 0, true)
		return nil
	}

	verify := func(entry *manifestEntry) error { return v.verifyBlob(ctx, entry) }
	consumeNothing := func(*manifestEntry) error { return nil }
	err := parallelForEachOrdered(ctx, v.workers, yieldDistinctBlobs, verify, consumeNothing)
	if err != nil || len(v.corruptBlobs) == 0 {
		return err
	}

	// Read the manifests again, to name every path that refers to a corrupt blob.
	for _, backup := range backups {
		err := backup.forEachEntry(ctx, func(entry *manifestEntry) error {
			if cause := v.corruptBlobs[entry.Sum]; cause != nil {
				v.logf("%s in %s: %v", entry.Path, backup.name, cause)
			}
			return nil
		}, func(error) error { return nil })
		if err != nil {
			return err
		}
	}
	return nil
}

// recordCorruption prints and counts err if it means that a backup file is corrupt or missing. Any
// other error is returned.
func (v *verifier) recordCorruption(err error) error {
	var corruption *corruptionError
	if !errors.As(err, &corruption) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	v.corruptParts++
	v.logf("%v", err)
	return nil
}

func (v *verifier) verifyBlob(ctx context.Context, entry *manifestEntry) error {
	err := copyAndVerifyBlob(ctx, v.s, entry, io.Discard)
	var corruption *corruptionError
	if err != nil && !errors.As(err, &corruption) {
		return err
	}
	v.meter.AddCompleted(1, entry.Length)

	v.mu.Lock()
	defer v.mu.Unlock()
	v.files++
	v.bytes += entry.Length
	if err != nil {
		v.corruptBlobs[entry.Sum] = err
	}
	return nil
}

// copyAndVerifyBlob copies a file's stored contents to a writer, then checks their checksum.
func copyAndVerifyBlob(ctx context.Context, s store, entry *manifestEntry, to io.Writer) error {
	name := blobFileName(entry.Sum)
	in, err := s.open(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return &corruptionError{name, "it is missing"}
	}
	if err != nil {
		return err
	}
	defer in.Close()

	sum, buf := sha256.New(), buffers.Get().(*[1 << 20]byte)
	defer buffers.Put(buf)
	n, err := io.CopyBuffer(io.MultiWriter(sum, to), sourceReader{in}, buf[:])

	var readErr *sourceError
	switch {
	case errors.As(err, &readErr) && ctx.Err() == nil:
		return &corruptionError{name, readErr.Error()}
	case err != nil:
		return err
	case n != entry.Length:
		return &corruptionError{name, fmt.Sprintf("it has %d bytes instead of %d", n, entry.Length)}
	case hex.EncodeToString(sum.Sum(nil)) != entry.Sum:
		return &corruptionError{name, "its checksum does not match its name"}
	}
	return nil
}
