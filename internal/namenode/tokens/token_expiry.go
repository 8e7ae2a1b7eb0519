package tokens

import (
	"context"
	"sync"
	"time"
)

const (
	// sweepInterval is the time between scans for expired delegation tokens and keys. Until a scan
	// removes an expired token, it can still be renewed, as in HDFS.
	sweepInterval = time.Hour
	// sweepBatchSize limits the tokens and keys that one RemoveExpired call removes.
	sweepBatchSize = 256
)

// expiryScanState is the progress of removing expired tokens and master keys. Only the goroutine
// that calls RemoveExpired uses it.
type expiryScanState struct {
	next    int64    // time of the next scan, in Unix ms
	expired []string // setting names of the expired tokens and master keys not yet removed
}

// RemoveExpired removes a batch of expired tokens and master keys, and reports whether more remain.
// The active NameNode calls it periodically, and repeats the call immediately while more remain.
func (m *Manager) RemoveExpired(ctx context.Context) (more bool) {
	if m == nil {
		return false
	}

	sweep := &m.sweep
	now := m.node.NowMillis()
	if len(sweep.expired) == 0 && now >= sweep.next {
		sweep.next = now + sweepInterval.Milliseconds()
		m.limits.forgetAllowances()
		m.node.ForEachSetting(settingPrefix, func(name, value string) bool {
			if parseExpiry(value) < now {
				sweep.expired = append(sweep.expired, name)
			}
			return true
		})
	}
	if len(sweep.expired) == 0 {
		return false
	}

	m.changeMu.Lock()
	defer m.changeMu.Unlock()
	batchSize := min(len(sweep.expired), sweepBatchSize)
	var wg sync.WaitGroup
	for _, name := range sweep.expired[:batchSize] {
		// The token may have been renewed since the scan.
		if expiry := m.lookupExpiry(name); expiry != 0 && expiry < now {
			// On failure, the next scan finds the token again.
			wg.Go(func() { _ = m.node.SetClusterSetting(ctx, "remove delegation token", name, "") })
		}
	}
	wg.Wait()

	sweep.expired = sweep.expired[batchSize:]
	return len(sweep.expired) > 0
}
