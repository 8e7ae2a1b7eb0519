package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// The watermark file records, outside the log, how far a name directory's log reached. It has two
// alternating slots. A slot is overwritten only while the other is durable, so a torn slot loses
// nothing. Integers are little-endian.
//
//	 0  8  magic "RDBTMARK"
//	 8  4  version
//	12  4  bytes used, including the checksum
//	16  8  sequence number; the valid slot with the higher one wins
//	24  8  last transaction known to be durable
//	32  8  first transaction of the in-progress segment
//	40  8  offset after its last durable batch
//	48  8  floor of block IDs
//	56  8  floor of generation stamps
//	64  8  owner: namespace ID, and CRC32C of cluster ID, pool ID and creation time
//	72  4  number of epoch starts, at most maxStarts
//	76  4  flags: 1 means that the log is in other directories
//	80     for each start, oldest first: the epoch and its first transaction, whose
//	       highest bit marks a truncation
//	 .  8  last transaction known to be applied; only in version 2, written by Raft peers
//	 .  4  CRC32C of the preceding bytes
const (
	watermarkFile    = "watermark"
	watermarkVersion = 2 // the newest supported format version of the watermark file
	truncationBit    = 1 << 63
	// watermarkSlotSize is the distance in bytes between the two copies of the record within a
	// watermark file. It keeps them in separate pages and sectors.
	watermarkSlotSize = 4096
	watermarkSize     = 2 * watermarkSlotSize
	startsOffset      = 80
	maxStarts         = 128
	flagLogElsewhere  = 1
)

var watermarkMagic = [8]byte{'R', 'D', 'B', 'T', 'M', 'A', 'R', 'K'}

// Floors holds the highest block ID and generation stamp that may have been issued. After a restart
// only higher ones are issued, even if the log was lost. The journal stores these values but does
// not interpret them.
type Floors struct {
	BlockID  uint64
	GenStamp uint64
}

// fieldwiseMax returns the higher block ID and the higher generation stamp of two Floors.
func (f Floors) fieldwiseMax(other Floors) Floors {
	return Floors{BlockID: max(f.BlockID, other.BlockID), GenStamp: max(f.GenStamp, other.GenStamp)}
}

// epochStart records the first TxID of an epoch. An epoch begins at each startup and each Raft
// truncation. Comparing two directories' lists of epoch starts shows whether their logs have
// diverged.
//
// The low half of an epoch is random, so two runs that continue from copies of one directory get
// different epochs despite the same startup count.
type epochStart struct {
	epoch      uint64
	first      dfs.TxID
	truncation bool // the epoch began by truncating the Raft log's suffix
}

// watermark records how far a name directory's edit log reached, and in which epochs.
type watermark struct {
	durable      dfs.TxID
	segment      dfs.TxID // first TxID of the in-progress segment
	end          int64    // offset after the in-progress segment's last durable batch
	floors       Floors
	starts       []epochStart
	logElsewhere bool // this directory holds only fsimages; the edit log is in others
	// applied is a lower bound for the last transaction that Raft committed and this peer applied.
	// It is 0 for a standalone NameNode.
	applied dfs.TxID
}

// minFormatVersion returns the oldest format version that can represent w.
func (w *watermark) minFormatVersion() uint32 {
	if w.applied != 0 || slices.ContainsFunc(w.starts, func(s epochStart) bool { return s.truncation }) {
		return 2
	}
	return 1
}

// lastEpoch returns the newest epoch that the watermark records, or 0 if there is none.
func (w *watermark) lastEpoch() uint64 {
	if n := len(w.starts); n > 0 {
		return w.starts[n-1].epoch
	}
	return 0
}

// clusterFingerprint returns a hash of a cluster's identity, used to detect another cluster's
// watermark file.
func clusterFingerprint(c dfs.ClusterInfo) uint64 {
	sum := crc32.Checksum(fmt.Appendf(nil, "%s\n%s\n%d", c.ClusterID, c.PoolID, c.CTime), protocol.Castagnoli)
	return uint64(sum)<<32 | uint64(c.NamespaceID)
}

// appendEncodedSlot appends the on-disk encoding of w, without padding, to b.
func (w *watermark) appendEncodedSlot(b []byte, seq, fingerprint uint64) []byte {
	le := binary.LittleEndian
	starts := w.starts[max(0, len(w.starts)-maxStarts):]
	version := w.minFormatVersion()
	used := startsOffset + 16*len(starts) + 4
	if version > 1 {
		used += 8
	}

	b = append(b, watermarkMagic[:]...)
	b = le.AppendUint32(b, version)
	b = le.AppendUint32(b, uint32(used))
	b = le.AppendUint64(b, seq)
	b = le.AppendUint64(b, uint64(w.durable))
	b = le.AppendUint64(b, uint64(w.segment))
	b = le.AppendUint64(b, uint64(w.end))
	b = le.AppendUint64(b, w.floors.BlockID)
	b = le.AppendUint64(b, w.floors.GenStamp)
	b = le.AppendUint64(b, fingerprint)
	b = le.AppendUint32(b, uint32(len(starts)))
	flags := uint32(0)
	if w.logElsewhere {
		flags = flagLogElsewhere
	}
	b = le.AppendUint32(b, flags)

	for _, start := range starts {
		first := uint64(start.first)
		if start.truncation {
			first |= truncationBit
		}
		b = le.AppendUint64(b, start.epoch)
		b = le.AppendUint64(b, first)
	}

	if version > 1 {
		b = le.AppendUint64(b, uint64(w.applied))
	}
	return le.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli))
}

// decodeWatermarkSlot decodes one of the two records in a watermark file. It returns a
// dfs.IncorrectVersion error if the format is too new.
func decodeWatermarkSlot(b []byte, wantFingerprint uint64) (mark watermark, seq uint64, err error) {
	le := binary.LittleEndian
	if len(b) < startsOffset+4 || [8]byte(b[:8]) != watermarkMagic {
		return mark, 0, dfs.Errorf(dfs.Corrupt, "wrong magic")
	}
	used := int(le.Uint32(b[12:]))
	if used < startsOffset+4 || used > len(b) {
		return mark, 0, dfs.Errorf(dfs.Corrupt, "invalid used length of %d bytes", used)
	}
	if sum, want := crc32.Checksum(b[:used-4], protocol.Castagnoli), le.Uint32(b[used-4:]); sum != want {
		return mark, 0, dfs.Errorf(dfs.Corrupt, "checksum is %08x, computed %08x", want, sum)
	}

	version := le.Uint32(b[8:])
	if version == 0 || version > watermarkVersion {
		return mark, 0, dfs.Errorf(dfs.IncorrectVersion, "unsupported version %d (this program reads up to %d)",
			version, watermarkVersion)
	}
	if le.Uint64(b[64:]) != wantFingerprint {
		return mark, 0, dfs.Errorf(dfs.Corrupt, "it belongs to another cluster")
	}

	numStarts := int(le.Uint32(b[72:]))
	trailerSize := 4
	if version > 1 {
		trailerSize += 8
	}
	if numStarts > maxStarts || startsOffset+16*numStarts+trailerSize != used {
		return mark, 0, dfs.Errorf(dfs.Corrupt, "%d epochs in %d bytes", numStarts, used)
	}

	mark = watermark{
		durable:      dfs.TxID(le.Uint64(b[24:])),
		segment:      dfs.TxID(le.Uint64(b[32:])),
		end:          int64(le.Uint64(b[40:])),
		floors:       Floors{BlockID: le.Uint64(b[48:]), GenStamp: le.Uint64(b[56:])},
		logElsewhere: le.Uint32(b[76:])&flagLogElsewhere != 0,
	}
	for i := range numStarts {
		offset := startsOffset + 16*i
		first := le.Uint64(b[offset+8:])
		mark.starts = append(mark.starts, epochStart{
			epoch:      le.Uint64(b[offset:]),
			first:      dfs.TxID(first &^ truncationBit),
			truncation: first&truncationBit != 0,
		})
	}
	if version > 1 {
		mark.applied = dfs.TxID(le.Uint64(b[used-12:]))
	}
	return mark, le.Uint64(b[16:]), nil
}

// decodeWatermarkFile decodes both records in a watermark file and returns the newest valid one.
func decodeWatermarkFile(b []byte, wantFingerprint uint64) (*watermark, error) {
	if len(b) != watermarkSize {
		return nil, dfs.Errorf(dfs.Corrupt, "it has %d bytes, not %d", len(b), watermarkSize)
	}

	var best *watermark
	var bestSeq uint64
	var errs [2]error
	for i := range errs {
		slot := b[i*watermarkSlotSize : (i+1)*watermarkSlotSize]
		mark, seq, err := decodeWatermarkSlot(slot, wantFingerprint)
		errs[i] = err
		if dfs.Is(err, dfs.IncorrectVersion) {
			return nil, err
		}
		if err == nil && (best == nil || seq > bestSeq) {
			best, bestSeq = &mark, seq
		}
	}

	if best == nil {
		return nil, dfs.Errorf(dfs.Corrupt, "neither slot is valid: %v; %v", errs[0], errs[1])
	}
	return best, nil
}

// readLogWatermarkFile reads the file that records how far a directory's edit log reached. It
// returns fs.ErrNotExist if there is none, and a dfs.Corrupt error if the file is corrupt.
func readLogWatermarkFile(fs vfs.FS, dir string, cluster dfs.ClusterInfo) (*watermark, error) {
	name := path.Join(dir, watermarkFile)
	entry, err := fs.Stat(name)
	if err != nil {
		return nil, err
	}
	if entry.Dir || entry.Size > watermarkSize {
		return nil, dfs.Errorf(dfs.Corrupt, "journal: %s: it is a directory, or has the invalid size of %d bytes",
			name, entry.Size)
	}

	b, err := vfs.ReadFile(fs, name, watermarkSize)
	if err != nil {
		return nil, err
	}
	mark, err := decodeWatermarkFile(b, clusterFingerprint(cluster))
	if err != nil {
		return nil, fmt.Errorf("journal: %s: %w", name, err)
	}
	return mark, nil
}

// createLogWatermarkFile atomically creates a directory's watermark file with the given content.
func createLogWatermarkFile(fs vfs.FS, dir string, c dfs.ClusterInfo, w *watermark) error {
	return fs.Publish(path.Join(dir, watermarkFile), func(f io.Writer) error {
		b := w.appendEncodedSlot(make([]byte, 0, watermarkSize), 1, clusterFingerprint(c))
		_, err := f.Write(b[:watermarkSize])
		return err
	})
}

// watermarkWriter updates a directory's watermark file while the journal runs.
//
//	               slot 0              slot 1
//	synced         durable, seq 7      old
//	write, write   durable, seq 7      seq 8, then 9       if a power failure tears it, 7 wins
//	sync           old                 durable, seq 9      the next write goes to slot 0
type watermarkWriter struct {
	file  vfs.File
	owner uint64
	seq   uint64
	slot  int64 // file offset of the watermark copy to overwrite next
	dirty bool
	buf   []byte
}

// newWatermarkWriter creates a watermark file that holds w and opens it.
func newWatermarkWriter(fs vfs.FS, dir string, c dfs.ClusterInfo, w *watermark) (*watermarkWriter, error) {
	if err := createLogWatermarkFile(fs, dir, c, w); err != nil {
		return nil, fmt.Errorf("journal: write watermark: %w", err)
	}
	file, err := fs.OpenWrite(path.Join(dir, watermarkFile))
	if err != nil {
		return nil, fmt.Errorf("journal: open watermark: %w", err)
	}
	return &watermarkWriter{file: file, owner: clusterFingerprint(c), seq: 1, slot: watermarkSlotSize}, nil
}

// write writes w without a sync, which is enough to survive a process crash.
func (ww *watermarkWriter) write(w *watermark) error {
	ww.seq++
	ww.buf = w.appendEncodedSlot(ww.buf[:0], ww.seq, ww.owner)
	if _, err := ww.file.WriteAt(ww.buf, ww.slot); err != nil {
		return fmt.Errorf("journal: write watermark: %w", err)
	}
	ww.dirty = true
	return nil
}

// sync makes the last write durable. Later writes go to the other of the file's two slots, so that
// a torn write cannot destroy the synced record.
func (ww *watermarkWriter) sync() error {
	if !ww.dirty {
		return nil
	}
	if err := ww.file.Sync(); err != nil {
		return fmt.Errorf("journal: sync watermark: %w", err)
	}
	ww.slot, ww.dirty = watermarkSlotSize-ww.slot, false
	return nil
}

func (ww *watermarkWriter) close() error { return ww.file.Close() }

// isMissingWatermark reports whether err means that a directory has no watermark.
func isMissingWatermark(err error) bool { return errors.Is(err, iofs.ErrNotExist) }
