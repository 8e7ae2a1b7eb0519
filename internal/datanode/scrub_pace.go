package datanode

import "time"

// A scrub pass is on schedule if it would end within scrubScheduleShare of its period. The rest of
// the period is long enough for a whole pass at catchUpScrubSpeed.
const scrubScheduleShare = 0.75

// The speeds of a scrub without a set rate, in passes per period. Like Linux md, it slows down for
// clients but never stops, since a busy disk needs it as much as an idle one.
const (
	yieldingScrubSpeed = 1
	idleScrubSpeed     = 2
	catchUpScrubSpeed  = 8 // enough for a machine that runs four hours a day
)

// A rate says little about the load on a disk that has to seek. So while clients use a volume, the
// scrub also rests after each read, for a multiple of the time that the read took.
const (
	yieldingScrubRest = 9 // clients get nine tenths of the time
	catchUpScrubRest  = 1 // clients get half
	maxScrubRest      = time.Second
)

// scrubConditions holds the facts that decide the pace of a volume's scrub.
type scrubConditions struct {
	passBytes  int64 // what a whole pass reads
	disks      int
	hasClients bool
	isBehind   bool // the pass is not on schedule
}

// computeRate returns the bytes per second that the scrub may read from all disks of the volume.
func (c scrubConditions) computeRate(limits *Limits) float64 {
	rate := float64(limits.ScrubBandwidth) * float64(c.disks)
	speed := float64(idleScrubSpeed)
	switch {
	case limits.ScrubBandwidthIsLimit:
		return rate
	case c.isBehind:
		speed = catchUpScrubSpeed
	case c.hasClients:
		speed = yieldingScrubSpeed
	}
	return max(rate, speed*float64(c.passBytes)/limits.ScrubPeriod.Seconds())
}

// isRateTooLow reports whether a set rate keeps every pass from ending within the period.
func (c scrubConditions) isRateTooLow(limits *Limits) bool {
	return limits.ScrubBandwidthIsLimit &&
		c.computeRate(limits)*limits.ScrubPeriod.Seconds() < float64(c.passBytes)
}

// computeRest returns the least time for which the scrub leaves the volume to clients after a read.
func (c scrubConditions) computeRest(readTime time.Duration) time.Duration {
	switch {
	case !c.hasClients:
		return 0
	case c.isBehind:
		return min(catchUpScrubRest*readTime, maxScrubRest)
	}
	return min(yieldingScrubRest*readTime, maxScrubRest)
}
