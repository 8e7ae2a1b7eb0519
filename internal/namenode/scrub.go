package namenode

import (
	"math"
	"sync/atomic"
	"time"

	"redoubt/internal/namenode/blockmanager"
)

// scrubber goes round all parity groups and block groups, at a pace that a round takes its period.
type scrubber struct {
	cursor  uint32
	owed    float64 // groups that should have been looked at by now
	last    time.Time
	stripes blockmanager.StripeScrub
	// ordered counts the comparisons, for metrics.
	ordered atomic.Int64
}

// maxScrubs bounds the groups that are looked at in one go.
const maxScrubs = 64

// scrubGroups orders the scrubs that have come due since the last call. Only the background
// goroutine calls it.
func (n *NameNode) scrubGroups(now time.Time) {
	s, period := &n.active.scrub, n.cfg.Files.Parity.ScrubPeriod
	elapsed := now.Sub(s.last)
	s.last = now
	if period < 0 || n.safe.IsOn() || elapsed <= 0 || elapsed > period {
		return
	}
	n.state.RLock()
	defer n.state.RUnlock()
	share := float64(elapsed) / float64(period)
	s.ordered.Add(int64(s.stripes.Continue(n.blocks, now, share, maxScrubs)))
	s.owed += float64(n.ns.Counts().Groups) * share
	due := int(math.Min(s.owed, maxScrubs))
	if due == 0 {
		return
	}
	s.owed -= float64(due)
	page, next := n.ns.GroupPage(nil, s.cursor, due)
	for _, g := range page {
		if n.blocks.Scrub(now, g.Parity.ID) {
			n.active.scrub.ordered.Add(1)
		}
	}
	s.cursor = next
}

// Scrubs is how many comparisons of a group have been ordered so far.
func (n *NameNode) Scrubs() int64 { return n.active.scrub.ordered.Load() }
