package array

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// superblockFile holds a disk's identity and its view of the other disks. It is replaced
// atomically, and consists of "RAID5", a version byte, a msgpack array, and a CRC32C of all that.
const (
	superblockFile    = "array"
	superblockMagic   = "RAID5\x00\x00"
	superblockVersion = 1
	maxSuperblockSize = 1 << 20

	// superblockVersionTails has the same fields, and means that the log may have records of tails.
	superblockVersionTails = 2
)

type uuid [16]byte

func (id uuid) String() string { return fmt.Sprintf("%x", id[:]) }

// superblock is the decoded superblock of one disk. After a crash, the superblocks of different
// disks may disagree; chooseAuthoritativeSuperblock picks one.
type superblock struct {
	array uuid
	self  uuid // this disk's ID; a replacement disk gets a new one
	// diskIndex is the disk's position in the array. It does not depend on the configuration order.
	diskIndex int
	unit      int64
	// events counts the disk membership changes that this disk has recorded. Zero means that the
	// array is still being created and is empty.
	events uint64
	table  []diskEntry // member disks, by disk index

	logsTails bool // see superblockVersionTails
}

// diskEntry is a superblock's record of one disk of the array.
type diskEntry struct {
	id    uuid
	dir   string
	state State
	// firstNewID and rebuiltID are file IDs that track a disk's rebuild. Files up to rebuiltID are
	// already rebuilt. Files from firstNewID on were created after the disk joined, and need no
	// rebuild.
	firstNewID, rebuiltID uint64
}

func (s *superblock) encode() []byte {
	table := [][]any{}
	for _, entry := range s.table {
		table = append(table, []any{
			string(entry.id[:]),
			entry.dir,
			uint64(entry.state),
			entry.firstNewID,
			entry.rebuiltID,
		})
	}

	version := byte(superblockVersion)
	if s.logsTails {
		version = superblockVersionTails
	}
	b := append([]byte(superblockMagic), version)
	b = appendArray(b, string(s.array[:]), string(s.self[:]), s.diskIndex, s.unit, s.events, table)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, protocol.Castagnoli))
}

func decodeSuperblock(b []byte) (*superblock, error) {
	headerSize := len(superblockMagic) + 1
	if len(b) < headerSize+4 || string(b[:len(superblockMagic)]) != superblockMagic {
		return nil, errors.New("not the superblock of an array")
	}
	version := b[len(superblockMagic)]
	if version != superblockVersion && version != superblockVersionTails {
		return nil, fmt.Errorf("unsupported superblock version %d (this program reads up to %d)",
			version, superblockVersionTails)
	}
	body := b[:len(b)-4]
	if !endsWithChecksum(b) {
		return nil, errors.New("superblock checksum mismatch")
	}

	super := &superblock{logsTails: version == superblockVersionTails}
	isWellFormed := super.decodeFields(body[headerSize:])
	hasValidTable := len(super.table) >= MinMembers && len(super.table) <= MaxMembers
	hasValidIndex := super.diskIndex >= 0 && super.diskIndex < len(super.table)
	hasValidUnit := super.unit > 0 && super.unit <= maxUnit && super.unit%512 == 0
	if !isWellFormed || !hasValidTable || !hasValidIndex || !hasValidUnit {
		return nil, fmt.Errorf("superblock: %w", errDecode)
	}
	return super, nil
}

// endsWithChecksum reports whether b ends with the CRC32C of its other bytes.
func endsWithChecksum(b []byte) bool {
	end := len(b) - 4
	return end > 0 && crc32.Checksum(b[:end], protocol.Castagnoli) == binary.BigEndian.Uint32(b[end:])
}

// readSuperblock reads a disk's superblock. isCorrupt reports that err is a read error or a wrong
// checksum, rather than a missing file or another version.
func readSuperblock(f vfs.FS, dir string) (s *superblock, isCorrupt bool, err error) {
	b, err := vfs.ReadFile(f, path.Join(dir, superblockFile), maxSuperblockSize)
	if err != nil {
		return nil, errors.Is(err, syscall.EIO), err
	}
	s, err = decodeSuperblock(b)
	return s, !endsWithChecksum(b), err
}

// decodeFields decodes the superblock's msgpack array, and reports whether it is well-formed.
func (s *superblock) decodeFields(b []byte) bool {
	var array, self string
	var table [][]codec.Raw
	elements, rest, err := splitArray(b)
	if err != nil || len(rest) > 0 ||
		decodeElements(elements, &array, &self, &s.diskIndex, &s.unit, &s.events, &table) != nil {
		return false
	}

	for _, fields := range table {
		var entry diskEntry
		var id string
		var state uint64
		err := decodeElements(fields, &id, &entry.dir, &state, &entry.firstNewID, &entry.rebuiltID)
		if err != nil || !entry.id.set(id) {
			return false
		}
		entry.state = State(state)
		s.table = append(s.table, entry)
	}
	return s.array.set(array) && s.self.set(self)
}

// set copies raw to id, and reports whether it has the right length.
func (id *uuid) set(raw string) bool {
	copy(id[:], raw)
	return len(raw) == len(id)
}

// haveSameMemberDisks reports whether two superblocks have the same membership change count and the
// same disk IDs and states. It ignores directory paths, because disks can be remounted.
func haveSameMemberDisks(a, b *superblock) bool {
	if a.events != b.events || len(a.table) != len(b.table) {
		return false
	}
	for i, entry := range a.table {
		if other := b.table[i]; entry.id != other.id || entry.state != other.state {
			return false
		}
	}
	return true
}

// findDisk returns the superblock's entry for the member disk with the given ID, or nil.
func (s *superblock) findDisk(id uuid) *diskEntry {
	for i := range s.table {
		if s.table[i].id == id {
			return &s.table[i]
		}
	}
	return nil
}

func (s *superblock) listsDiskAsUsable(id uuid) bool {
	t := s.findDisk(id)
	return t != nil && t.state != Failed
}

// chooseAuthoritativeSuperblock decides which superblock to trust when the disks disagree. Each
// superblock has a table of all disks and their states, and a count of membership changes (events).
//
// A membership change takes effect only once every remaining disk has recorded it, and nothing is
// acknowledged before that. A table is therefore invalid if it depends on a disk, by listing it as
// usable, and that disk is present but has a different table. The change was then either incomplete
// or superseded. The valid table with the most events wins.
//
//	A: "B failed" (5 events), B: "all active" (4)    B's table depends on A, which disagrees: invalid
//	                                                 A's table does not depend on B: A wins
//
// If all tables are invalid, a change was in progress and nothing has been acknowledged since, so
// the one with the most events wins.
//
// If two valid tables each list the other's disk as failed, one is stale, but the disks that could
// show which are missing. This happens only with two lost disks, and the result is ErrLost.
func chooseAuthoritativeSuperblock(supers []*superblock) (*superblock, error) {
	var best *superblock
	isBestValid := false
	var valid []*superblock
	for _, super := range supers {
		if entry := super.findDisk(super.self); entry == nil || entry.state != Active {
			continue // ignore the superblock of a disk that is rebuilding or failed
		}

		isValid := true
		for _, other := range supers {
			dependsOnOther := other.self != super.self && super.listsDiskAsUsable(other.self)
			if dependsOnOther && !haveSameMemberDisks(super, other) && other.events != 0 {
				if entry := other.findDisk(other.self); entry != nil && entry.state == Active {
					isValid = false
				}
			}
		}

		if isValid {
			valid = append(valid, super)
		}
		if best == nil || (isValid && !isBestValid) || (isValid == isBestValid && super.events > best.events) {
			best, isBestValid = super, isValid
		}
	}

	for _, super := range valid {
		blameEachOther := listsDiskAsFailed(best, super.self) && listsDiskAsFailed(super, best.self)
		if best != super && !haveSameMemberDisks(best, super) && blameEachOther {
			return nil, fmt.Errorf("%s and %s each record the other as failed: "+
				"one is stale, and the disks that could show which are missing: %w",
				best.directoryOfThisDisk(), super.directoryOfThisDisk(), ErrLost)
		}
	}
	if best == nil {
		return nil, fmt.Errorf("no up-to-date disk is present: %w", ErrLost)
	}
	return best, nil
}

func listsDiskAsFailed(s *superblock, id uuid) bool {
	t := s.findDisk(id)
	return t != nil && t.state == Failed
}

func (s *superblock) directoryOfThisDisk() string {
	if t := s.findDisk(s.self); t != nil {
		return t.dir
	}
	return s.self.String()
}

// dirInfo is the result of inspecting a configured directory:
//
//	super set    a disk of some array
//	empty        may become a disk, or is the mount point of an unmounted one
//	err set      unreadable or holds unrelated files; not modified unless its log identifies it
type dirInfo struct {
	Member
	fs    vfs.FS
	spare bool
	super *superblock
	empty bool  // the directory is missing or empty
	err   error // set if the directory is unreadable or holds unrelated files

	hasCorruptSuperblock bool
}

// diskID returns the ID of the disk that the directory holds, or the zero ID.
func (d *dirInfo) diskID() uuid {
	if d.super == nil {
		return uuid{}
	}
	return d.super.self
}

// inspectDiskDir determines whether a directory is a disk of some array, empty, or unusable. It
// modifies nothing.
func inspectDiskDir(fsys vfs.FS, member Member, spare bool) *dirInfo {
	info := &dirInfo{Member: member, fs: fsys, spare: spare}
	super, isCorrupt, err := readSuperblock(fsys, member.Dir)
	if !errors.Is(err, fs.ErrNotExist) {
		info.super, info.hasCorruptSuperblock, info.err = super, isCorrupt, err
		return info
	}

	entries, err := fsys.ReadDir(member.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		info.empty = true
		return info
	}
	if err != nil {
		info.err = err
		return info
	}

	for _, entry := range entries {
		if !isIgnorableDirEntry(fsys, member.Dir, entry) {
			info.err = configError{fmt.Errorf("it is not empty (%s) and has no superblock of an array",
				entry.Name)}
			// A disk that has lost its superblock is identified by its log, as if it were corrupt.
			info.hasCorruptSuperblock = slices.ContainsFunc(entries, func(entry vfs.Entry) bool {
				return entry.Name == metaDir
			})
			return info
		}
	}
	info.empty = true
	return info
}

// isIgnorableDirEntry reports whether e can be ignored when deciding if a disk's directory is
// empty. An example is a file left by an interrupted attempt to create the array.
func isIgnorableDirEntry(f vfs.FS, dir string, e vfs.Entry) bool {
	if e.Dir && (e.Name == objectDir || e.Name == metaDir) {
		units, err := f.ReadDir(path.Join(dir, objectDir))
		return (err == nil && len(units) == 0) || isNotExist(err)
	}
	return e.Name == lockFile || e.Name == "lost+found" || isSuperblockTempFile(e.Name)
}

func isSuperblockTempFile(name string) bool {
	return len(name) > len(superblockFile) && name[:1+len(superblockFile)] == "."+superblockFile
}

// writeSuperblock atomically writes a disk's superblock.
func writeSuperblock(f vfs.FS, dir string, s *superblock) error {
	return f.Publish(path.Join(dir, superblockFile), func(w io.Writer) error {
		_, err := w.Write(s.encode())
		return err
	})
}
