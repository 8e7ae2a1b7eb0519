// Package lease holds the NameNode's soft state about writers: lease renewal times, committed
// blocks that are not yet complete, waiters for replicas, and scheduled block recoveries. None of
// that is logged, so it is lost on restart.
package lease

import (
	"sync"
	"time"
)

// RenewalTracker records when each lease was last renewed, like HDFS's LeaseManager. A holder's
// open files are logged in the namespace, but renewals are too frequent to log. As in HDFS, a
// restart therefore renews every lease.
//
//	last renewal           soft limit, 60 s                 hard limit, 20 min
//	|-- exclusive to writer --|-- another client may recover --|-- the NameNode closes the file
type RenewalTracker struct {
	softLimit, hardLimit time.Duration

	mu sync.Mutex
	// start is the time of the last Reset. Leases not renewed since then count as renewed at start.
	start       time.Time
	lastRenewal map[string]time.Time // time of the last renewal, by lease holder
}

// NewRenewalTracker returns a tracker in which every lease counts as renewed at now.
func NewRenewalTracker(softLimit, hardLimit time.Duration, now time.Time) *RenewalTracker {
	return &RenewalTracker{
		softLimit:   softLimit,
		hardLimit:   hardLimit,
		start:       now,
		lastRenewal: map[string]time.Time{},
	}
}

// Reset marks every lease as renewed at now.
func (r *RenewalTracker) Reset(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.start = now
	clear(r.lastRenewal)
}

// TrackExistingHolder starts tracking a client whose lease predates the last Reset, as after a
// NameNode restart. Unless it has been renewed since, the lease counts as renewed at the Reset.
func (r *RenewalTracker) TrackExistingHolder(holder string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.lastRenewal[holder]; !ok {
		r.lastRenewal[holder] = r.start
	}
}

// RecordOpen records that holder opened a file, which renews its lease.
func (r *RenewalTracker) RecordOpen(holder string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastRenewal[holder] = now
}

// Renew renews a client's lease. It ignores clients that have opened no file, to save memory.
func (r *RenewalTracker) Renew(holder string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.lastRenewal[holder]; ok {
		r.lastRenewal[holder] = now
	}
}

func (r *RenewalTracker) lastRenewalLocked(holder string) time.Time {
	if t, ok := r.lastRenewal[holder]; ok {
		return t
	}
	return r.start
}

// IsSoftExpired reports whether a lease is past the soft limit, so that another writer can take it.
func (r *RenewalTracker) IsSoftExpired(holder string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(r.lastRenewalLocked(holder)) > r.softLimit
}

// HardExpiredHolders returns the lease holders that are past the hard limit.
func (r *RenewalTracker) HardExpiredHolders(now time.Time) []string {
	return r.holdersNotRenewedWithin(now, r.hardLimit)
}

// SoftExpiredHolders returns the lease holders that are past the soft limit.
func (r *RenewalTracker) SoftExpiredHolders(now time.Time) []string {
	return r.holdersNotRenewedWithin(now, r.softLimit)
}

// holdersNotRenewedWithin returns the lease holders whose last renewal is older than limit.
func (r *RenewalTracker) holdersNotRenewedWithin(now time.Time, limit time.Duration) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var holders []string
	for holder, renewedAt := range r.lastRenewal {
		if now.Sub(renewedAt) > limit {
			holders = append(holders, holder)
		}
	}
	return holders
}

// RemoveIdleHolder stops tracking a lease holder, which must have no open files. It does nothing if
// the lease was renewed within the soft limit.
func (r *RenewalTracker) RemoveIdleHolder(holder string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t, ok := r.lastRenewal[holder]; ok && now.Sub(t) >= r.softLimit {
		delete(r.lastRenewal, holder)
	}
}
