package format

import (
	"bytes"

	"redoubt/dfs"
)

// ReadSnapshots returns the snapshottable directories and their snapshots.
func (img *Image) ReadSnapshots() (t SnapshotTable, err error) {
	err = img.readSection(SectionSnapshots, func(s *sectionReader) {
		var count uint64
		head := s.next()
		for head.next() {
			switch head.num {
			case 1:
				t.NextID = int32(head.value)
			case 2:
				t.Snapshottable = appendVarints(t.Snapshottable, &head)
			case 3:
				count = head.value
			}
		}
		for m := range s.take(count) {
			f := collectFields(cloneMessage(m))
			snapshot := Snapshot{ID: int32(f.value[1])}
			s.decodeInode(&snapshot.Root, s.newMessage(f.data[2]))
			t.Snapshots = append(t.Snapshots, snapshot)
		}
	})
	return t, err
}

// ReadReferences calls visit for each reference, in index order. The caller may keep it.
func (img *Image) ReadReferences(visit func(*Reference) error) error {
	return img.readSection(SectionReferences, func(s *sectionReader) {
		readEach(s, passCopy(visit), func(r *Reference, m message) {
			f := collectFields(m)
			*r = Reference{
				Inode: dfs.InodeID(f.value[1]), Name: bytes.Clone(f.data[2]),
				IsDst: f.has[3], DstSnapshot: int32(f.value[3]), LastSnapshot: int32(f.value[4]),
			}
		})
	})
}

// ReadDiffs calls visit for each inode that snapshots track. The caller may keep the list.
func (img *Image) ReadDiffs(visit func(*DiffList) error) error {
	return img.readSection(SectionDiffs, func(s *sectionReader) {
		readEach(s, passCopy(visit), func(list *DiffList, m message) {
			head := collectFields(m)
			*list = DiffList{Type: InodeType(head.value[1]), Inode: dfs.InodeID(head.value[2])}
			decode := s.decodeFileDiff
			if list.Type == Directory {
				decode = s.decodeDirectoryDiff
			} else if list.Type != File {
				s.failf("unknown diff type %d", head.value[1])
			}
			for m := range s.take(head.value[3]) {
				list.Diffs = append(list.Diffs, decode(cloneMessage(m)))
			}
		})
	})
}

func (s *sectionReader) decodeFileDiff(m message) (d Diff) {
	for m.next() {
		switch m.num {
		case 1:
			d.Snapshot = int32(m.value)
		case 2:
			d.FileSize = int64(m.value)
		case 3:
			d.Name = m.data
		case 4:
			d.Copy = new(Inode)
			s.decodeFile(d.Copy, m.nested())
		case 5:
			d.Blocks = append(d.Blocks, decodeBlock(m.nested()))
		}
	}
	return d
}

// decodeDirectoryDiff decodes m and the records of created children that follow it.
func (s *sectionReader) decodeDirectoryDiff(m message) (d Diff) {
	var created uint64
	for m.next() {
		switch m.num {
		case 1:
			d.Snapshot = int32(m.value)
		case 2:
			d.NumChildren = int32(m.value)
		case 3:
			d.IsSnapshotRoot = m.value != 0
		case 4:
			d.Name = m.data
		case 5:
			d.Copy = new(Inode)
			s.decodeDirectory(d.Copy, m.nested())
		case 6:
			created = m.value
		case 7:
			d.Deleted = appendVarints(d.Deleted, &m)
		case 8:
			d.DeletedRefs = appendVarints(d.DeletedRefs, &m)
		}
	}
	for m := range s.take(created) {
		d.Created = append(d.Created, bytes.Clone(collectFields(m).data[1]))
	}
	return d
}
