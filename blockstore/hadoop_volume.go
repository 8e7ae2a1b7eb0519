package blockstore

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"path"

	"redoubt/dfs"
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
	if (err != nil && !errors.Is(err, fs.ErrNotExist)) || bytes.Equal(adopted, version) {
		return err
	}

	// The watermark may stem from an import that was rolled back. It would fence the next one.
	if err := v.removeDurably(v.epochAndTxIDFilePath()); err != nil {
		return err
	}
	return v.publish(name, func(w io.Writer) error {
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
	if !usable || !r.partialChunk.dirty || r.syncFailed {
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

// addMissingChecksums computes checksums for a replica that Hadoop has stored with the checksum
// type NULL, as Delta Lake and Spark ask it to. The meta file then has only a header. It is
// replaced atomically by one that Hadoop can also read, and metaInfo is updated. Other replicas are
// left alone.
func (v *volume) addMissingChecksums(id dfs.BlockID, metaInfo *metaFileInfo, dataDir replicaDir) error {
	if metaInfo.size != metaHeaderSize {
		return nil
	}

	name := v.metaPath(id, metaInfo.genStamp, metaInfo.dir)
	header, err := vfs.ReadFile(v.fs, name, metaHeaderSize)
	if err != nil || len(header) < metaHeaderSize || dfs.ChecksumType(header[2]) != dfs.ChecksumNull {
		return err
	}
	header[2] = byte(dfs.ChecksumCRC32C)
	sum, err := parseMetaHeader(header)
	if err != nil {
		return err
	}

	data, err := v.fs.Open(v.dataPath(id, dataDir))
	if err != nil {
		return err
	}
	defer data.Close()
	length, err := data.Size()
	if err != nil {
		return err
	}

	meta, chunk := header, make([]byte, sum.chunk)
	reader := bufio.NewReaderSize(io.NewSectionReader(data, 0, length), 1<<20)
	for left := length; left > 0; left -= sum.chunk {
		chunk = chunk[:min(left, sum.chunk)]
		if _, err := io.ReadFull(reader, chunk); err != nil {
			return err
		}
		meta = binary.BigEndian.AppendUint32(meta, sum.computeCRC(chunk))
	}

	err = v.publish(name, func(w io.Writer) error {
		_, err := w.Write(meta)
		return err
	})
	if err == nil {
		metaInfo.size = int64(len(meta))
	}
	return err
}
