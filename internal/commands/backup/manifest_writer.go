package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// manifestWriter writes the manifest (the list of files and directories) of the backup in progress.
// The manifest is split into several files, called parts.
type manifestWriter struct {
	blobs *blobStore
	// A new manifest file starts after partEntries entries, partBytes copied bytes, or 30 seconds.
	partEntries   int
	partBytes     int64
	lastPublished time.Time // when the last manifest file was written

	text    []byte // buffered contents of the next manifest file
	entries int    // number of entries buffered for the next manifest file
	copied  int64  // total bytes backed up when the last manifest file was written
	sums    []string
}

// formatSHA256SumsLine returns the SHA256SUMS line for a file with the given contents and name.
func formatSHA256SumsLine(text []byte, name string) string {
	return fmt.Sprintf("%x  %s\n", sha256.Sum256(text), name)
}

// add buffers manifest entry e. At a size or time limit, it writes the buffer to a new manifest
// file.
func (w *manifestWriter) add(ctx context.Context, e *manifestEntry) (err error) {
	if w.text, err = e.appendManifestLine(w.text); err != nil {
		return err
	}
	w.entries++

	hasRoom := w.entries < w.partEntries && w.blobs.bytes.Load()-w.copied < w.partBytes
	if hasRoom && time.Since(w.lastPublished) < 30*time.Second {
		return nil
	}
	return w.flushManifestPart(ctx)
}

// flushManifestPart writes the buffered entries to the next manifest file. It first syncs the file
// contents that they refer to.
func (w *manifestWriter) flushManifestPart(ctx context.Context) error {
	if w.entries == 0 {
		return nil
	}

	if err := w.blobs.sync(ctx); err != nil {
		return err
	}
	name := manifestPartName(len(w.sums) + 1)
	if err := w.blobs.s.writeFileAtomically(ctx, unfinishedDir+"/"+name, w.text); err != nil {
		return err
	}

	w.sums = append(w.sums, formatSHA256SumsLine(w.text, name))
	w.copied = w.blobs.bytes.Load()
	w.text = w.text[:0]
	w.entries = 0
	w.lastPublished = time.Now()
	return nil
}

// loadInterruptedManifest loads the manifest files of an interrupted backup and calls f for each
// entry.
func (w *manifestWriter) loadInterruptedManifest(ctx context.Context, f func(*manifestEntry)) error {
	load := func(name string, text []byte, entries []*manifestEntry) {
		w.sums = append(w.sums, formatSHA256SumsLine(text, name))
		for _, e := range entries {
			f(e)
		}
	}
	return forEachUnfinishedManifestPart(ctx, w.blobs.s, load)
}

// forEachUnfinishedManifestPart calls f for each manifest file of the unfinished backup.
func forEachUnfinishedManifestPart(
	ctx context.Context, s store, f func(name string, text []byte, entries []*manifestEntry),
) error {
	for n := 1; ; n++ {
		name := manifestPartName(n)
		text, err := readFileFromStore(ctx, s, unfinishedDir+"/"+name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}

		entries, err := parseManifestPart(unfinishedDir+"/"+name, text)
		if err != nil {
			return err
		}
		f(name, text, entries)
	}
}
