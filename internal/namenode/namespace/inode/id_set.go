package inode

import "math/bits"

// idSet is an ordered bitmap of sequentially allocated IDs. It lists open files in ID order for
// listOpenFiles.
//
// Its pages, of 512 bytes for 4096 IDs, are allocated on first use and kept when empty, because
// files are opened and closed constantly. Iteration skips empty pages.
type idSet struct {
	top []*idSetNode
	n   int
}

const (
	idLeafBits     = 12
	idMidBits      = 12
	idSetLeafWords = 1 << idLeafBits / 64
)

type idSetNode struct {
	leaf [1 << idMidBits]*[idSetLeafWords]uint64
	used [1 << idMidBits]uint16 // number of IDs in each page of the bitmap
}

func (s *idSet) add(id uint64) {
	node, leaf := id>>(idLeafBits+idMidBits), id>>idLeafBits&(1<<idMidBits-1)
	for uint64(len(s.top)) <= node {
		s.top = append(s.top, nil)
	}
	if s.top[node] == nil {
		s.top[node] = new(idSetNode)
	}

	mid := s.top[node]
	if mid.leaf[leaf] == nil {
		mid.leaf[leaf] = new([idSetLeafWords]uint64)
	}

	word, bit := &mid.leaf[leaf][id>>6&(idSetLeafWords-1)], uint64(1)<<(id&63)
	if *word&bit == 0 {
		*word |= bit
		mid.used[leaf]++
		s.n++
	}
}

func (s *idSet) has(id uint64) bool { return id > 0 && s.nextAfter(id-1) == id }

func (s *idSet) remove(id uint64) {
	if !s.has(id) {
		return
	}
	mid, leaf := s.top[id>>(idLeafBits+idMidBits)], id>>idLeafBits&(1<<idMidBits-1)
	mid.leaf[leaf][id>>6&(idSetLeafWords-1)] &^= 1 << (id & 63)
	mid.used[leaf]--
	s.n--
}

// nextAfter returns the smallest ID in the set that exceeds the given one, or 0 if there is none.
func (s *idSet) nextAfter(after uint64) uint64 {
	id := after + 1
	for id > after {
		node := id >> (idLeafBits + idMidBits)
		if node >= uint64(len(s.top)) {
			return 0
		}

		mid, leaf := s.top[node], id>>idLeafBits&(1<<idMidBits-1)
		switch {
		case mid == nil:
			id = (node + 1) << (idLeafBits + idMidBits)
			continue
		case mid.used[leaf] == 0:
			id = (id>>idLeafBits + 1) << idLeafBits
			continue
		}

		if word := mid.leaf[leaf][id>>6&(idSetLeafWords-1)] >> (id & 63); word != 0 {
			return id + uint64(bits.TrailingZeros64(word))
		}
		id = (id>>6 + 1) << 6
	}
	return 0
}
