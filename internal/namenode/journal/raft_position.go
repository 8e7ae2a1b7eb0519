package journal

import (
	"encoding/binary"

	"redoubt/dfs"
	"redoubt/fsimage"
)

// RaftPosition identifies an entry of the Raft log and the Raft configuration at that entry. The
// zero value belongs to a NameNode that has not joined a Raft group.
type RaftPosition struct {
	TxID dfs.TxID // last transaction in the Raft entry
	// Index is the Raft log index. It differs from TxID because an entry holds many transactions.
	Index uint64
	Term  uint64

	// Members is the Raft configuration, opaque to the journal. MembersAt is the index of the entry
	// that set it, and Voters is its number of voters.
	Members   []byte
	MembersAt uint64
	Voters    uint16
}

// GroupSection is the name of the fsimage section that stores the Raft position.
const GroupSection = "group"

const positionVersion = 1

func (p *RaftPosition) encode() []byte {
	b := []byte{positionVersion}
	for _, v := range []uint64{p.Index, p.Term, p.MembersAt, uint64(p.Voters)} {
		b = binary.AppendUvarint(b, v)
	}
	return append(b, p.Members...)
}

// Decode parses an fsimage's Raft position section into p. The caller sets p.TxID to the image's
// TxID.
func (p *RaftPosition) Decode(b []byte) error {
	if len(b) == 0 || b[0] != positionVersion {
		return dfs.Errorf(dfs.Corrupt, "journal: section %s has an unknown version", GroupSection)
	}

	b = b[1:]
	var voters uint64
	for _, field := range []*uint64{&p.Index, &p.Term, &p.MembersAt, &voters} {
		value, width := binary.Uvarint(b)
		if width <= 0 {
			return dfs.Errorf(dfs.Corrupt, "journal: section %s is truncated", GroupSection)
		}
		*field, b = value, b[width:]
	}

	p.Voters = uint16(voters)
	p.Members = append([]byte(nil), b...)
	return nil
}

// readImageRaftPosition returns the Raft log position at which an fsimage was saved. For a
// standalone NameNode's image, only TxID is set.
func readImageRaftPosition(img *fsimage.Reader) (p RaftPosition, err error) {
	err = img.Chunks(GroupSection, p.Decode)
	p.TxID = img.Info().TxID
	return p, err
}

// advanceToEntry moves the position to the given Raft entry and its last transaction.
func (p *RaftPosition) advanceToEntry(e *Entry, last dfs.TxID) {
	if e.Kind == KindMembers {
		p.Members = e.Data
		p.MembersAt = e.Index
		p.Voters = e.Voters
	}
	p.TxID = last
	p.Index = e.Index
	p.Term = e.Term
}

// ImageSection returns the image section that stores p.
func (p *RaftPosition) ImageSection() dfs.Section {
	write := func(emit func([]byte) error) error { return emit(p.encode()) }
	return dfs.Section{Name: GroupSection, Write: write}
}
