package array

import "sync"

const (
	// readAheadThreshold is the number of bytes that must be read sequentially before read-ahead
	// starts. Shorter reads are treated as random access.
	readAheadThreshold = 256 << 10
	// maxReadAheadGroups is the maximum number of stripe groups (buffers of consecutive stripes)
	// prefetched per reader. Read-ahead starts with one group and grows by one for each group read.
	maxReadAheadGroups = 3
	// maxTotalReadAheadGroups limits the stripe buffers prefetched by all readers, to at most 128
	// MiB. Beyond the limit, readers read directly from the disks.
	maxTotalReadAheadGroups = 128
)

// readAhead prefetches the next stripe groups of a file that is read sequentially, so that all
// disks work in parallel however small the reads are.
//
//	read so far   0 .. 256 KiB     only what was requested
//	              from there on    the whole current group
//	              a group later    one group ahead, then two, then three
//	disk 0        [group 4][group 5][group 6]      each disk reads its columns of the
//	disk 1        [group 4][group 5][group 6]      groups in order
type readAhead struct {
	mu   sync.Mutex
	next int64 // end offset of the last read
	// run is the number of bytes read sequentially. A read at any other offset resets it.
	run int64
	// prefetches holds the prefetched ranges of the file in order, starting with the one being
	// read.
	prefetches []*prefetch
	last       diskIOSequencer // makes the next prefetch wait for the previous one on each disk
}

// prefetch is a pending or completed background read of a few consecutive stripes.
type prefetch struct {
	group *stripeGroup
	// version is the file's change counter when the prefetch began; a later write makes it stale.
	version uint64
	results [maxRows]stripeReadResult
	// done is closed when the prefetch has finished reading.
	done chan struct{}
}

// readPrefetchedLocked serves a read from prefetched stripes, or returns false if they are missing
// or stale. The caller must hold a read lock of fileState.mu.
func (r *readAhead) readPrefetchedLocked(h *fileHandle, p []byte, off, fileSize int64) (done int, ok bool) {
	a, state := h.a, h.state
	groupSize := a.geo.StripeBytes() * int64(a.rows)
	r.mu.Lock()
	defer r.mu.Unlock()

	if off == r.next {
		r.run += int64(len(p))
	} else {
		r.run = int64(len(p))
	}
	r.next = off + int64(len(p))

	// One read, however long, does not count as sequential access and starts no read-ahead.
	inSequence := r.run > readAheadThreshold && r.run > int64(len(p))
	end := fileSize
	if !inSequence {
		end = r.next
	}

	// Skip read-ahead for small random reads, and if buffered writes may be newer than the disk.
	isSmallRandomRead := !inSequence && int64(len(p)) < groupSize
	if isSmallRandomRead || len(state.groups) > 0 {
		r.freeAllPrefetchedStripes(a)
		return 0, false
	}

	for done < len(p) {
		fetched := r.prefetchStripeGroupsLocked(h, off, end, fileSize)
		if fetched == nil {
			return 0, false
		}
		<-fetched.done

		offInGroup := off - fetched.group.first*a.geo.StripeBytes()
		row, offInStripe := int(offInGroup/a.geo.StripeBytes()), offInGroup%a.geo.StripeBytes()
		if fetched.results[row].err != nil {
			return 0, false
		}
		a.recordBadUnit(stripeID{h.inode.id, fetched.group.first + int64(row)}, &fetched.results[row])

		n := min(len(p)-done, int(a.geo.StripeBytes()-offInStripe))
		a.copyFromStripe(fetched.group, h.inode.id, row, offInStripe, p[done:done+n])
		done, off = done+n, off+int64(n)
	}
	return done, true
}

// prefetchStripeGroupsLocked returns the prefetched stripes at off and starts reading further ones.
// It returns nil if read-ahead memory is used up. It requires r.mu and a read lock of fileState.mu.
func (r *readAhead) prefetchStripeGroupsLocked(h *fileHandle, off, end, fileSize int64) *prefetch {
	a, state := h.a, h.state
	stripeSize := a.geo.StripeBytes()
	firstStripe := off / stripeSize / int64(a.rows) * int64(a.rows)

	// Drop prefetched stripes that lie before the read offset, or that a later write has made
	// stale.
	retained := r.prefetches[:0]
	for _, fetch := range r.prefetches {
		nextStripe := firstStripe + int64(len(retained))*int64(a.rows)
		if fetch.version != state.version || fetch.group.first != nextStripe {
			a.freePrefetchedStripeGroup(fetch)
			continue
		}
		retained = append(retained, fetch)
	}
	r.prefetches = retained

	for i := range 1 + min(maxReadAheadGroups, r.run/(stripeSize*int64(a.rows))) {
		start := firstStripe + i*int64(a.rows)
		if start*stripeSize >= end {
			break
		}
		if int(i) < len(r.prefetches) {
			continue // these stripes are already being prefetched
		}
		if a.prefetched.Add(1) > maxTotalReadAheadGroups {
			a.prefetched.Add(-1)
			break
		}

		fetch := &prefetch{group: a.newStripeGroup(start), version: state.version, done: make(chan struct{})}
		view := fileView{
			slotMap:    state.slotMap,
			size:       fileSize,
			off:        start * stripeSize,
			end:        min(fileSize, (start+int64(a.rows))*stripeSize),
			readParity: true,
			prevRead:   r.last,
			thisRead:   newDiskIOSequencer(a),
		}
		r.last = view.thisRead
		go func() {
			defer close(fetch.done)
			a.readAndVerifyStripes(h.inode, state, fetch.group, 0, a.rows, view, &fetch.results)
		}()
		r.prefetches = append(r.prefetches, fetch)
	}

	if len(r.prefetches) == 0 {
		return nil
	}
	return r.prefetches[0]
}

func (a *Array) freePrefetchedStripeGroup(p *prefetch) {
	<-p.done
	a.freeStripeGroup(p.group)
	a.prefetched.Add(-1)
}

func (r *readAhead) freeAllPrefetchedStripes(a *Array) {
	for _, x := range r.prefetches {
		a.freePrefetchedStripeGroup(x)
	}
	r.prefetches = r.prefetches[:0]
}

// stop waits for pending prefetches and frees them.
func (r *readAhead) stop(h *fileHandle) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freeAllPrefetchedStripes(h.a)
}
