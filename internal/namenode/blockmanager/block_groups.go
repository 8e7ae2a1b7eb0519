package blockmanager

import (
	"net/netip"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// LocateBlockGroup fills in a block group's Locs, Indices and Corrupt, ordered by block index and
// then by preference for the reader. Corrupt internal blocks, which can still be mostly intact, are
// listed only if the healthy ones are too few for a read.
func (m *Manager) LocateBlockGroup(b *dfs.LocatedBlock, policy *dfs.ECPolicy, reader netip.Addr) {
	for _, includeCorrupt := range []bool{false, true} {
		b.Locs = make([]dfs.ReplicaLoc, 0, policy.TotalUnits())
		b.Indices = make([]byte, 0, policy.TotalUnits())
		healthyBlocks, corruptBlocks := 0, 0
		for i := range policy.TotalUnits() {
			locs, corrupt := m.LocateReplicas(b.Locs, b.ID+dfs.BlockID(i), reader)
			if corrupt {
				corruptBlocks++
			} else if len(locs) > len(b.Locs) {
				healthyBlocks++
			}
			for j := len(b.Locs); j < len(locs) && (includeCorrupt || !corrupt); j++ {
				b.Locs, b.Indices = locs[:j+1], append(b.Indices, byte(i))
			}
		}

		b.Corrupt = corruptBlocks > 0 && healthyBlocks < policy.RequiredBlocks(b.Length)
		if !b.Corrupt {
			return
		}
	}
}

// CanRecoverBlockGroup reports whether live DataNodes hold enough internal blocks of an open block
// group for lease recovery: one per data unit. If they are all Hadoop DataNodes and recovery has
// already been tried, only internal blocks that they have reported count.
func (m *Manager) CanRecoverBlockGroup(group dfs.Block) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()

	cmd := protocol.Command{Block: group}
	live := m.prepareStripedRecovery(&cmd)
	if len(live) == 0 {
		return false
	}

	begun, tried := 0, false
	for _, open := range m.lookupOpenBlocks(group.ID) {
		tried = tried || open.recoveryID != 0
		if slices.ContainsFunc(open.replicas, func(p openReplica) bool { return p.reported }) {
			begun++
		}
	}

	hasOwnNode := len(slices.DeleteFunc(live, isOnHadoopDataNode)) > 0
	return !tried || begun >= cmd.Stripe.Policy.Data || hasOwnNode
}

// IsBlockGroupLengthInvalid reports whether a writer's length for a block group is impossible:
// zero, or too small for an internal block that is already finalized.
func (m *Manager) IsBlockGroupLengthInvalid(group dfs.Block) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()

	isExceeded := func(internal dfs.Block) bool {
		_, longer := m.countFinalizedReplicasOfOneBlock(internal)
		return longer
	}
	return group.Length == 0 || slices.ContainsFunc(m.src.expandToInternalBlocks(nil, group), isExceeded)
}

// BlockGroupScrubber cycles through a Manager's block groups and schedules a scrub (an integrity
// check) for each. The zero value starts at the first group. It is not safe for concurrent use.
type BlockGroupScrubber struct {
	cursor  uint64  // position in the block table at which scrubbing continues
	backlog float64 // block groups whose scrub is due but not yet scheduled
	skip    int64   // block groups still to skip when resuming a scrub round
}

// scrubBudget limits how much of the block table one ScheduleScrubs call examines.
const scrubBudget = 16 << 10

// Seek makes the scrubber skip the given fraction of the block groups, so that it resumes partway
// through a scrub cycle.
func (s *BlockGroupScrubber) Seek(m *Manager, fraction float64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	*s = BlockGroupScrubber{skip: int64(fraction * float64(m.replicas.groups))}
}

// IsBehind reports whether the number of overdue scrubs exceeds both minBacklog and the given
// fraction of all block groups.
func (s *BlockGroupScrubber) IsBehind(m *Manager, fraction, minBacklog float64) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return s.backlog > max(minBacklog, fraction*float64(m.replicas.groups))
}

// ScheduleScrubs schedules integrity checks for the next given fraction of all block groups, and
// returns how many. It examines at most limit groups, and skips any that lack an internal block.
func (s *BlockGroupScrubber) ScheduleScrubs(
	m *Manager, now time.Time, fraction float64, limit int,
) (scheduled int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceClock(now)

	table := &m.replicas
	s.backlog = min(s.backlog+fraction*float64(table.groups), float64(table.groups))

	for budget := scrubBudget; s.backlog >= 1 && limit > 0 && budget > 0; budget-- {
		if m.areRepairsAndDeletionsSuspended() {
			break
		}
		switch id, r := table.nextRecord(&s.cursor); {
		case r == nil:
			s.cursor = 0
		case !id.IsStriped() || id.Index() != 0:
			// Only block groups are scrubbed here, and each counts once, at its first internal block.
		case s.skip > 0:
			s.skip--
		default:
			s.backlog--
			limit--
			if m.scheduleScrub(id) {
				scheduled++
			}
		}
	}
	return scheduled
}
