package format

import (
	"bytes"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
)

// stringTable holds the names of users, groups and extended attributes, to which inodes refer by
// 24-bit serial numbers.
type stringTable struct {
	names map[uint32]string
	// kindBits is the number of high bits in a key of names that hold the stringKind. Before Hadoop
	// 3.2 it is 0, and all kinds share one sequence of numbers.
	kindBits uint64
}

type stringKind uint32

const (
	userName stringKind = iota + 1
	groupName
	xattrName
)

func (img *Image) readStrings() error {
	return img.readSection(SectionStrings, func(s *sectionReader) {
		head := collectFields(s.next())
		img.strings = stringTable{names: map[uint32]string{}, kindBits: head.value[2]}
		if head.value[2] > 3 {
			s.failf("invalid number of mask bits: %d", head.value[2])
		}

		for m := range s.take(head.value[1]) {
			f := collectFields(m)
			img.strings.names[uint32(f.value[1])] = f.text(2)
		}
	})
}

// lookUpName returns the name whose serial number is in the low 24 bits of bits. 0 means no name.
func (s *sectionReader) lookUpName(kind stringKind, bits uint64) string {
	table := &s.img.strings
	serial := uint32(bits & (1<<24 - 1))
	name, ok := table.names[uint32(kind)<<(32-table.kindBits)|serial]
	if !ok && serial != 0 {
		s.failf("name %d is not in the string table", serial)
	}
	return name
}

func (img *Image) readInodeHeader() error {
	s := img.openSection(SectionInodes)
	head := collectFields(s.next())
	img.LastInodeID, img.NumInodes = dfs.InodeID(head.value[1]), int64(head.value[2])
	if head.value[2]/maxRecordsPerByte > uint64(s.length) {
		s.failf("%d inodes do not fit in a section of %d bytes", head.value[2], s.length)
	}
	return s.locateError()
}

// ReadInodes calls visit for each inode, in no particular order, including those that exist only
// in snapshots. The inode and its slices are reused after visit returns.
func (img *Image) ReadInodes(visit func(*Inode) error) error {
	return img.readInodeSection(func(s *sectionReader) { readEach(s, visit, s.decodeInode) })
}

// ReadInodesInRuns is like ReadInodes, but sorts each few thousand inodes by ID. Hadoop saves
// inodes in the order of a hash table, which interleaves several runs of IDs; this separates them.
func (img *Image) ReadInodesInRuns(visit func(*Inode) error) error {
	return img.readInodeSection(func(s *sectionReader) {
		var window inodeWindow
		var in Inode
		for s.hasMore() {
			window.fill(s)
			for _, key := range window.keys {
				if s.err != nil {
					return
				}
				record := window.records[key%windowRecords]
				s.start = record.offset
				s.decodeInode(&in, s.newMessage(window.data[record.start:record.end]))
				if s.err == nil {
					s.err = visit(&in)
				}
			}
		}
	})
}

// Limits of an inodeWindow.
const (
	windowRecords = 1 << 12
	windowBytes   = 1 << 20
)

// inodeWindow holds consecutive records of the INODE section. They are sorted before they are
// decoded, while they are still small enough for the CPU's cache.
type inodeWindow struct {
	data    []byte
	records []windowRecord
	keys    []uint64 // inode ID * windowRecords + index in records, sorted
}

type windowRecord struct {
	offset     int64 // in the section
	start, end int   // in inodeWindow.data
}

// fill replaces the window's records with the next ones of s.
func (w *inodeWindow) fill(s *sectionReader) {
	*w = inodeWindow{data: w.data[:0], records: w.records[:0], keys: w.keys[:0]}
	for len(w.records) < windowRecords && len(w.data) < windowBytes && s.hasMore() {
		m := s.next()
		w.keys = append(w.keys, findInodeID(m)*windowRecords+uint64(len(w.records)))
		w.records = append(w.records, windowRecord{
			offset: s.start,
			start:  len(w.data),
			end:    len(w.data) + len(m.rest),
		})
		w.data = append(w.data, m.rest...)
	}
	slices.Sort(w.keys)
}

func findInodeID(m message) uint64 {
	for m.next() {
		if m.num == 2 {
			return m.value
		}
	}
	return 0
}

// ReadDirectories is like ReadInodes, but skips files and symbolic links without decoding them.
func (img *Image) ReadDirectories(visit func(*Inode) error) error {
	return img.readInodeSection(func(s *sectionReader) {
		var in Inode
		for s.hasMore() {
			m := s.next()
			// Skip the record if its first field is the type, and that is not Directory. Reading
			// from a copy leaves m at the start for decodeInode.
			first := m
			if first.next() && first.num == 1 && first.value != uint64(Directory) {
				continue
			}

			s.decodeInode(&in, m)
			if s.err == nil && in.Type == Directory {
				s.err = visit(&in)
			}
		}
	})
}

func (img *Image) readInodeSection(readInodes func(*sectionReader)) error {
	return img.readSection(SectionInodes, func(s *sectionReader) {
		s.next() // the header
		readInodes(s)
		if n := s.records - 1; n != img.NumInodes {
			s.failf("the section has %d inodes, but its header states %d", n, img.NumInodes)
		}
	})
}

func (s *sectionReader) decodeInode(in *Inode, m message) {
	*in = Inode{
		ACL:        in.ACL[:0],
		XAttrs:     in.XAttrs[:0],
		Blocks:     in.Blocks[:0],
		TypeQuotas: in.TypeQuotas[:0],
	}

	var statedType uint64
	for m.next() {
		switch m.num {
		case 1:
			statedType = m.value
		case 2:
			in.ID = dfs.InodeID(m.value)
		case 3:
			in.Name = m.data
		case 4:
			s.decodeFile(in, m.nested())
		case 5:
			s.decodeDirectory(in, m.nested())
		case 6:
			f := collectFields(m.nested())
			in.Type, in.Target = Symlink, f.data[2]
			in.ModTime, in.AccessTime = int64(f.value[3]), int64(f.value[4])
			s.decodePermission(in, f.value[1])
		}
	}

	if in.Type == 0 || uint64(in.Type) != statedType {
		s.failf("inode %d has type %d, but not the attributes of that type", in.ID, statedType)
	}
}

func (s *sectionReader) decodeFile(in *Inode, m message) {
	in.Type = File
	for m.next() {
		switch m.num {
		case 1:
			in.Replication = uint16(m.value)
		case 2:
			in.ModTime = int64(m.value)
		case 3:
			in.AccessTime = int64(m.value)
		case 4:
			in.BlockSize = int64(m.value)
		case 5:
			s.decodePermission(in, m.value)
		case 6:
			in.Blocks = append(in.Blocks, decodeBlock(m.nested()))
		case 7:
			f := collectFields(m.nested())
			in.UnderConstruction = true
			in.ClientName, in.ClientMachine = f.text(1), f.text(2)
		case 8:
			s.decodeACL(in, m.nested())
		case 9:
			s.decodeXAttrs(in, m.nested())
		case 10:
			in.StoragePolicy = uint8(m.value)
		case 11:
			in.Striped = m.value == 1
		case 12:
			in.ECPolicy = uint8(m.value)
		}
	}
}

func decodeBlock(m message) (b dfs.Block) {
	if len(m.rest) == 0 {
		m.failf("corrupt record: a block has no ID")
	}
	for m.next() {
		switch m.num {
		case 1:
			b.ID = dfs.BlockID(m.value)
		case 2:
			b.GenStamp = dfs.GenStamp(m.value)
		case 3:
			b.Length = int64(m.value)
		}
	}
	return b
}

func (s *sectionReader) decodeDirectory(in *Inode, m message) {
	in.Type = Directory
	for m.next() {
		switch m.num {
		case 1:
			in.ModTime = int64(m.value)
		case 2:
			in.NameQuota = int64(m.value)
		case 3:
			in.SpaceQuota = int64(m.value)
		case 4:
			s.decodePermission(in, m.value)
		case 5:
			s.decodeACL(in, m.nested())
		case 6:
			s.decodeXAttrs(in, m.nested())
		case 7:
			quotas := m.nested()
			for quotas.next() {
				f := collectFields(quotas.nested())
				quota := TypeQuota{Type: dfs.StorageType(f.value[1]), Limit: int64(f.value[2])}
				if !slices.Contains(StorageTypes, quota.Type) {
					s.failf("unknown storage type %d", f.value[1])
				}
				in.TypeQuotas = append(in.TypeQuotas, quota)
			}
		}
	}
}

// decodePermission decodes, from the highest bit: user (24), group (24), mode (16).
func (s *sectionReader) decodePermission(in *Inode, bits uint64) {
	in.Owner = s.lookUpName(userName, bits>>40)
	in.Group = s.lookUpName(groupName, bits>>16)
	in.Mode = dfs.Mode(bits) & modeMask
}

// modeMask selects the permission bits and the sticky bit. Hadoop ignores the others.
const modeMask = 0o1777

// decodeACL decodes entries that have the serial number of a name above the bits of decodeACLBits.
func (s *sectionReader) decodeACL(in *Inode, m message) {
	for m.next() {
		if m.num != 2 {
			continue
		}
		if m.typ != protowire.BytesType || len(m.data)%4 != 0 {
			s.failf("corrupt record: invalid ACL")
			return
		}

		for packed := range slices.Chunk(m.data, 4) {
			entry, kind := decodeACLBits(packed[0]), userName
			if entry.Type == dfs.ACLGroup {
				kind = groupName
			}
			entry.Name = s.lookUpName(kind, uint64(binary.LittleEndian.Uint32(packed)>>6))
			in.ACL = append(in.ACL, entry)
		}
	}
}

// decodeACLBits decodes the low 6 bits of b: scope (1), type (2), permissions (3).
func decodeACLBits(b byte) dfs.ACLEntry {
	return dfs.ACLEntry{
		Scope: dfs.ACLScope(b >> 5 & 1),
		Type:  dfs.ACLType(b >> 3 & 3),
		Perm:  dfs.Access(b & 7),
	}
}

// decodeXAttrs decodes attributes whose names are, from the highest bit: low bits of the namespace
// (2), serial number (24), high bit of the namespace (1), unused (5).
func (s *sectionReader) decodeXAttrs(in *Inode, m message) {
	in.HasXAttrs = true
	for m.next() {
		f := collectFields(m.nested())
		bits := f.value[1]
		space := dfs.XAttrNamespace(bits>>30&3 | bits>>3&4)
		if !f.has[1] || space > dfs.XAttrRaw {
			s.failf("invalid name %#x of an extended attribute", bits)
		}
		name := s.lookUpName(xattrName, bits>>6)
		in.XAttrs = append(in.XAttrs, dfs.XAttr{Space: space, Name: name, Value: f.data[2]})
	}
}

// ReadDirEntries calls visit for each directory that has children. The entry and its slices are
// reused after visit returns.
func (img *Image) ReadDirEntries(visit func(*DirEntry) error) error {
	return img.readSection(SectionDirEntries, func(s *sectionReader) {
		readEach(s, visit, func(entry *DirEntry, m message) {
			*entry = DirEntry{Children: entry.Children[:0], RefChildren: entry.RefChildren[:0]}
			for m.next() {
				switch m.num {
				case 1:
					entry.Parent = dfs.InodeID(m.value)
				case 2:
					entry.Children = appendVarints(entry.Children, &m)
				case 3:
					entry.RefChildren = appendVarints(entry.RefChildren, &m)
				}
			}
		})
	})
}

// cloneMessage returns a copy of m that outlives the reader's buffer.
func cloneMessage(m message) message {
	m.rest = bytes.Clone(m.rest)
	return m
}
