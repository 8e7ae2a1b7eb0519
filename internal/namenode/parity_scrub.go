package namenode

import (
	"math"
	"sync/atomic"
	"time"

	"redoubt/internal/namenode/blockmanager"
)

// groupScrubber schedules the verification of all RAID-5 parity groups and erasure-coded block
// groups, spread evenly over the scrub period.
//
// After a restart or failover, the wall clock determines where it resumes: if a third of the period
// has passed, it skips a third of the groups. So it needs no persistent state.
type groupScrubber struct {
	cursor      uint32
	skip        int       // parity groups to skip when resuming an interrupted scrub round
	backlog     float64   // parity groups that are due for a scrub but not yet scheduled
	lastStep    time.Time // when scrubs were last scheduled; zero just after becoming active
	lastWarning time.Time
	stripes     blockmanager.BlockGroupScrubber
	// scheduled counts the scheduled scrubs, for metrics.
	scheduled atomic.Int64
}

const (
	// maxScrubs limits the parity group scrubs scheduled at a time.
	maxScrubs = 64
	// maxScrubSkip limits how many parity groups the scrubber passes over in one step while it
	// seeks to its position from before a restart.
	maxScrubSkip = 4096
	// scrubOverlap is the fraction of a scrub round that is repeated after a restart or failover,
	// to cover the downtime. With the default scrub period, that is seven hours.
	scrubOverlap = 1.0 / 24
	// maxOverdueScrubFraction is the fraction of all groups that may be overdue for a scrub before
	// a warning is logged.
	maxOverdueScrubFraction = 0.25
)

// scheduleDueParityScrubs schedules the verification of the parity groups and block groups that are
// due. Only the background goroutine may call it.
func (n *NameNode) scheduleDueParityScrubs(now time.Time) {
	scrubber, period := &n.active.scrub, n.cfg.Files.Parity.ScrubPeriod
	if period < 0 || n.safeMode.IsOn() || n.safeMode.DelaysRepairs() {
		return // scrubs that become due in safe mode are deferred
	}

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	groups := float64(n.ns.Counts().Groups)

	// share is the fraction of a scrub round that has become due since the last step.
	isFirstStep := scrubber.lastStep.IsZero()
	share := max(0, float64(now.Sub(scrubber.lastStep))/float64(period))
	scrubber.lastStep = now
	if isFirstStep {
		position := math.Mod(float64(now.UnixNano()%int64(period))/float64(period)+1-scrubOverlap, 1)
		scrubber.cursor = 0
		scrubber.backlog = 0
		scrubber.skip = int(position * groups)
		scrubber.stripes.Seek(n.blocks, position)
		share = scrubOverlap
	}

	scrubber.scheduled.Add(int64(scrubber.stripes.ScheduleScrubs(n.blocks, now, share, maxScrubs)))
	scrubber.backlog = min(scrubber.backlog+groups*share, groups)
	n.warnIfScrubIsBehind(now, groups)

	// Finish seeking to the resumed position before any parity group is scheduled.
	if scrubber.skip > 0 {
		page, next := n.ns.AppendParityGroupPage(nil, scrubber.cursor, min(scrubber.skip, maxScrubSkip))
		scrubber.skip -= len(page)
		scrubber.cursor = next
		if next == 0 {
			scrubber.skip = 0
		}
		return
	}

	for budget := maxScrubs; budget > 0 && scrubber.backlog >= 1; budget-- {
		// The page is empty if the parity group was dissolved.
		page, next := n.ns.AppendParityGroupPage(nil, scrubber.cursor, 1)
		scrubber.cursor = next
		for _, group := range page {
			scrubber.backlog--
			if n.blocks.ScheduleScrub(now, group.Parity.ID) {
				scrubber.scheduled.Add(1)
			}
		}
	}
}

// warnIfScrubIsBehind warns once a day if not all groups can be scrubbed within the period.
func (n *NameNode) warnIfScrubIsBehind(now time.Time, parityGroups float64) {
	scrubber := &n.active.scrub
	behind := scrubber.backlog > max(maxScrubs, maxOverdueScrubFraction*parityGroups) ||
		scrubber.stripes.IsBehind(n.blocks, maxOverdueScrubFraction, maxScrubs)
	if behind && now.Sub(scrubber.lastWarning) >= 24*time.Hour {
		scrubber.lastWarning = now
		n.log.Warn("the scrub of parity groups and block groups is behind: "+
			"it can't verify every group within redoubt.raid.scrub.period",
			"period", n.cfg.Files.Parity.ScrubPeriod)
	}
}

// ScheduledScrubCount returns how many scrubs of parity groups and block groups have been
// scheduled.
func (n *NameNode) ScheduledScrubCount() int64 { return n.active.scrub.scheduled.Load() }
