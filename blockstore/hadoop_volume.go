package blockstore

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path"

	"redoubt/vfs"
)

// Hadoop's DataNode and Redoubt's can take turns on a volume. Each ignores the other's additional
// files, so those that would be outdated by the other's turn must be removed.

// adoptedVersionFile is a copy of the VERSION file as of the last takeover. Hadoop rewrites VERSION
// at every start, with the date in a comment, so a difference means that it has run since.
const adoptedVersionFile = "adopted"

// adoptFromHadoop prepares a volume that Hadoop's DataNode has used. It changes no replica.
func (v *volume) adoptFromHadoop() error {
	version, err := vfs.ReadFile(v.fs, path.Join(v.dir, "current", versionFile), 64<<10)
	if err != nil || !bytes.HasPrefix(version, []byte("#")) {
		return err
	}
	v.usedByHadoop = !v.hasFeatureLevel // Hadoop drops the properties that it does not know
	// Hadoop would trust its lists from the last shutdown, instead of scanning the volume.
	for _, cache := range []string{"replicas", "dfsUsed"} {
		if err := v.removeDurably(path.Join(v.pool, cache)); err != nil {
			return err
		}
	}
	name := path.Join(v.dir, "current", adoptedVersionFile)
	adopted, err := vfs.ReadFile(v.fs, name, 64<<10)
	if err != nil && !errors.Is(err, fs.ErrNotExist) || bytes.Equal(adopted, version) {
		return err
	}
	// The watermark may stem from an import that was rolled back. It would fence the next one.
	if err := v.removeDurably(v.epochAndTxIDFilePath()); err != nil {
		return err
	}
	return v.fs.Publish(name, func(w io.Writer) error {
		_, err := w.Write(version)
		return err
	})
}

// removeDurably removes a file, if it exists, and syncs its directory.
func (v *volume) removeDurably(name string) error {
	if err := v.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return v.fs.SyncDir(path.Dir(name))
}

// mergePartialChunkChecksumLocked copies the checksum in a replica's .tail file to its meta file,
// where Hadoop expects it. The replica's files must be closed.
func (r *replica) mergePartialChunkChecksumLocked() (err error) {
	r.mu.Lock()
	usable := r.broken == nil && !r.removed
	r.mu.Unlock()
	if !usable || !r.tail.dirty || r.syncFailed {
		return nil
	}
	defer r.closeFilesLocked()
	if r.data, err = r.vol.fs.OpenWrite(r.dataPath()); err != nil {
		return err
	}
	if r.meta, err = r.vol.fs.OpenWrite(r.metaPath()); err != nil {
		return err
	}
	if err := r.data.Sync(); err != nil {
		return err
	}
	if err := r.commitPartialChunkChecksumLocked(); err != nil {
		return err
	}
	return r.meta.Sync()
}
