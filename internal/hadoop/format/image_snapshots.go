package format

import (
	"bytes"

	"redoubt/dfs"
)

// ReadSnapshots returns the snapshottable directories and their snapshots.
func (img *Image) ReadSnapshots() (table SnapshotTable, err error) {
	err = img.readSection(SectionSnapshots, func(s *sectionReader) {
		var count uint64
		head := s.next()
		for head.next() {
			switch head.num {
			case 1:
				table.NextID = int32(head.value)
			case 2:
				table.Snapshottable = appendVarints(table.Snapshottable, &head)
			case 3:
				count = head.value
			}
		}

		for m := range s.take(count) {
			f := collectFields(cloneMessage(m))
			snapshot := Snapshot{ID: int32(f.value[1])}
			s.decodeInode(&snapshot.Root, s.newMessage(f.data[2]))
			table.Snapshots = append(table.Snapshots, snapshot)
		}
	})
	return table, err
}

// ReadReferences calls visit for each reference, in index order. The caller may keep it.
func (img *Image) ReadReferences(visit func(*Reference) error) error {
	return img.readSection(SectionReferences, func(s *sectionReader) {
		readEach(s, passCopy(visit), func(ref *Reference, m message) {
			f := collectFields(m)
			*ref = Reference{
				Inode:        dfs.InodeID(f.value[1]),
				Name:         bytes.Clone(f.data[2]),
				IsDst:        f.has[3],
				DstSnapshot:  int32(f.value[3]),
				LastSnapshot: int32(f.value[4]),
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

func (s *sectionReader) decodeFileDiff(m message) (diff Diff) {
	for m.next() {
		switch m.num {
		case 1:
			diff.Snapshot = int32(m.value)
		case 2:
			diff.FileSize = int64(m.value)
		case 3:
			diff.Name = m.data
		case 4:
			diff.Copy = new(Inode)
			s.decodeFile(diff.Copy, m.nested())
		case 5:
			diff.Blocks = append(diff.Blocks, decodeBlock(m.nested()))
		}
	}
	return diff
}

// decodeDirectoryDiff decodes m and the records of created children that follow it.
func (s *sectionReader) decodeDirectoryDiff(m message) (diff Diff) {
	var numCreated uint64
	for m.next() {
		switch m.num {
		case 1:
			diff.Snapshot = int32(m.value)
		case 2:
			diff.NumChildren = int32(m.value)
		case 3:
			diff.IsSnapshotRoot = m.value != 0
		case 4:
			diff.Name = m.data
		case 5:
			diff.Copy = new(Inode)
			s.decodeDirectory(diff.Copy, m.nested())
		case 6:
			numCreated = m.value
		case 7:
			diff.Deleted = appendVarints(diff.Deleted, &m)
		case 8:
			diff.DeletedRefs = appendVarints(diff.DeletedRefs, &m)
		}
	}

	for m := range s.take(numCreated) {
		diff.Created = append(diff.Created, bytes.Clone(collectFields(m).data[1]))
	}
	return diff
}
