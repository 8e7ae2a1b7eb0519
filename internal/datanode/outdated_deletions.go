package datanode

import (
	"fmt"
	"slices"

	"redoubt/dfs"
)

// changeLog numbers the changes of replicas that a session reports, and remembers those that the
// NameNode may not have known when it decided on a command. After a partition, reports arrive late
// and in parts:
//
//	DataNode   has finished an append, and queued its reports
//	NameNode   gets the first, takes the replica for stale, and answers a heartbeat with a deletion
//	DataNode   refuses, because the other reports were not acknowledged before that heartbeat
type changeLog struct {
	count    uint64 // the number of the last change
	reported uint64 // the NameNode has acknowledged the changes up to this one
	known    uint64 // every command that can still arrive was decided after this one was reported
	// blocks holds the blocks of the last changes. Unless it has overflowed, those are all after
	// known.
	blocks []dfs.BlockID
}

// maxLoggedChanges limits the memory for a NameNode that is unreachable.
const maxLoggedChanges = 1 << 20

func (l *changeLog) addChange(id dfs.BlockID) {
	if len(l.blocks) == maxLoggedChanges {
		l.blocks = nil
	}
	l.blocks = append(l.blocks, id)
	l.count++
}

// forgetReportedChanges is called before a heartbeat whose response can hold only new commands.
func (l *changeLog) forgetReportedChanges() {
	l.known = l.reported
	keep := min(uint64(len(l.blocks)), l.count-l.known)
	l.blocks = l.blocks[uint64(len(l.blocks))-keep:]
}

// splitByChange separates the blocks whose replicas may have changed since the NameNode's decision.
func (l *changeLog) splitByChange(blocks []dfs.Block) (unchanged, changed []dfs.Block) {
	if uint64(len(l.blocks)) < l.count-l.known {
		return nil, blocks
	}
	recent := slices.Sorted(slices.Values(l.blocks))
	for _, b := range blocks {
		if _, found := slices.BinarySearch(recent, b.ID); found {
			changed = append(changed, b)
		} else {
			unchanged = append(unchanged, b)
		}
	}
	return unchanged, changed
}

// refuseOutdatedDeletions returns the blocks of an invalidate command that may be deleted. It
// reports the other replicas again, so that the NameNode decides again, and returns an error.
func (s *session) refuseOutdatedDeletions(blocks []dfs.Block) (allowed []dfs.Block, err error) {
	s.mu.Lock()
	allowed, changed := s.changes.splitByChange(blocks)
	s.mu.Unlock()
	for _, b := range changed {
		r, ok := s.dn.state.store.Get(b.ID)
		if !ok || r.State == dfs.ReplicaTemporary {
			allowed = append(allowed, b)
			continue
		}
		s.dn.reportReplica(r)
		err = fmt.Errorf("replica %v has changed since its deletion was decided", r.Block)
	}
	return allowed, err
}
