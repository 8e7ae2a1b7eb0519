package safemode

import "time"

// The extension is the time that the remaining DataNodes get once the thresholds are met. If it is
// set explicitly, safe mode lasts that long, as in HDFS. By default it is adaptive, and each of its
// three purposes takes only as long as it must:
//
//	clients wait    so that new files get all their replicas: until as many DataNodes have reported
//	                as were live before, or at least half of them have registered and no other follows
//	repairs wait    so that nothing is copied needlessly: until exactly those DataNodes have reported
//	a divergence    turns safe mode on again: throughout, because an outdated name directory may
//	                also have an outdated record of the DataNodes
//
// An adaptive extension restarts with each further DataNode.

const (
	defaultExtension = 30 * time.Second
	// MaxCallWait is the longest time for which a call waits for a starting NameNode.
	MaxCallWait = 10 * time.Second
)

// WithDefaults returns c with its defaults filled in. heartbeat and stale are the DataNodes'
// heartbeat interval and the time after which a silent one is stale.
func (c Config) WithDefaults(heartbeat, stale time.Duration) Config {
	if c.Threshold == 0 {
		c.Threshold = 0.999
	}
	if c.Extension == 0 {
		// A running DataNode notices a restart at its next heartbeat, or redials within a second.
		c.registrationGap = min(max(heartbeat, time.Second), defaultExtension) + time.Second/2
		c.Extension = max(min(stale, defaultExtension), c.registrationGap)
	}
	return c
}

// IsAdaptive reports whether WithDefaults has chosen the extension.
func (c Config) IsAdaptive() bool { return c.registrationGap > 0 }

// isNewCluster reports whether there is neither a block nor a DataNode to wait for.
func (c *Counts) isNewCluster() bool { return c.Total == 0 && c.Expected == 0 }

func (c *Counts) haveAllReported() bool { return c.Expected > 0 && c.Reported >= c.Expected }

// startupEndLocked returns when startup safe mode ends if the counts stay as they are. The
// thresholds must be met.
func (m *Mode) startupEndLocked() time.Time {
	counts := &m.lastCounts
	wait := m.cfg.Extension
	switch {
	case !m.cfg.IsAdaptive():
		if counts.Total == 0 || counts.HasOtherActive {
			wait = 0
		}
	case counts.IsBehind: // the counts cannot be trusted, so wait for the whole extension
	case counts.isNewCluster(), counts.haveAllReported():
		wait = 0
	case counts.Live > 0 && 2*counts.Live >= counts.Expected:
		wait = m.cfg.registrationGap
	case counts.Total == 0:
		wait = min(wait, MaxCallWait) // as in HDFS, no call fails in an empty namespace
	}
	return m.reached.Add(wait)
}

// advanceExtensionLocked ends what is left of the extension after startup safe mode, if it is due.
func (m *Mode) advanceExtensionLocked(now time.Time) {
	counts := &m.lastCounts
	if counts.isNewCluster() || m.peakLive > 0 && now.Sub(m.reached) >= m.cfg.Extension {
		m.extended.Store(false)
	}
	if !m.extended.Load() || counts.haveAllReported() && counts.AreLiveExpected {
		m.delaysRepairs.Store(false)
	}
}

func (m *Mode) setExtendedLocked(on bool) {
	m.extended.Store(on)
	m.delaysRepairs.Store(on)
}

// IsExtended reports whether an adaptive extension has yet to end. Safe mode may be off meanwhile.
func (m *Mode) IsExtended() bool { return m.extended.Load() }

// DelaysRepairs reports whether an adaptive extension makes repairs wait for a DataNode.
func (m *Mode) DelaysRepairs() bool { return m.delaysRepairs.Load() }

// Forecast is what is known about the end of safe mode.
type Forecast struct {
	// MayEndSoon is set if safe mode is on, and block reports can end it within MaxCallWait.
	MayEndSoon bool
	End        time.Time       // zero until the thresholds are met
	Changed    <-chan struct{} // closed when the forecast may have changed
}

// ForecastEnd returns the current Forecast.
func (m *Mode) ForecastEnd() Forecast {
	m.mu.Lock()
	defer m.mu.Unlock()

	forecast := Forecast{Changed: m.changed}
	isOnlyStartup := m.startup && !m.manual && m.forceExitReason == ""
	if isOnlyStartup && m.cfg.Threshold <= 1 {
		forecast.MayEndSoon = m.cfg.IsAdaptive() || m.cfg.Extension < MaxCallWait
		if !m.reached.IsZero() {
			forecast.End = m.startupEndLocked()
		}
	}
	return forecast
}
