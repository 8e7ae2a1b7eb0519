// Package netlimit limits connections, so that they can't exhaust the process's file descriptors.
// Some descriptors are reserved for the disk, because rejecting a client is better than failing to
// open the edit log. FDsAvailableForConns and PortConnLimit divide the descriptors among the ports.
// Slots decides which connections a port keeps, so that slow clients can't block others. Refuser
// rejects further connections with a response that clients understand.
package netlimit

import (
	"net"
	"sync"
	"time"
)

// Reserved is the number of file descriptors that connections cannot use, kept for files and
// listeners. At most half of the process's limit is reserved.
const Reserved = 256

// FDsAvailableForConns returns how many file descriptors connections can use in total:
// RLIMIT_NOFILE minus the reserve.
func FDsAvailableForConns() int {
	const plenty = 1 << 30
	limit, ok := OpenFileLimit()
	if !ok || limit > plenty {
		return plenty
	}
	return int(limit) - min(Reserved, int(limit)/2)
}

// PortConnLimit returns how many connections a port can have if it may use the given percentage of
// totalFDs file descriptors. The result is clamped to [1, maxConns].
func PortConnLimit(maxConns, totalFDs, percent, fdsPerConn int) int {
	return max(1, min(maxConns, int(int64(totalFDs)*int64(percent)/100/int64(fdsPerConn))))
}

const (
	// maxConcurrentRejections limits the rejection responses in progress, because each holds a
	// descriptor. Further connections are closed immediately.
	maxConcurrentRejections = 4
	rejectionTimeout        = time.Second      // time limit for sending one rejection response
	rejectionReportInterval = 10 * time.Second // minimum interval between calls of OnReject
)

// Refuser rejects connections beyond a limit. Its fields are optional; set them before use.
type Refuser struct {
	// Response is sent to a rejected client before its connection is closed.
	Response []byte
	// OnReject, if set, is called at most every ten seconds with the number of rejections since the
	// last call and the latest client's address.
	OnReject func(n int, last net.Addr)

	mu         sync.Mutex
	sending    int
	closed     bool
	total      int64
	unreported int
	reportedAt time.Time
	wg         sync.WaitGroup
}

// RejectedCount returns the number of rejected connections.
func (r *Refuser) RejectedCount() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.total
}

// RecordRejection counts a rejected connection, without responding to it or closing it.
func (r *Refuser) RecordRejection(from net.Addr) {
	r.mu.Lock()
	r.total++
	r.unreported++
	toReport, now := 0, time.Now()
	if r.OnReject != nil && now.Sub(r.reportedAt) >= rejectionReportInterval {
		toReport = r.unreported
		r.unreported = 0
		r.reportedAt = now
	}
	r.mu.Unlock()

	if toReport > 0 {
		r.OnReject(toReport, from)
	}
}

// Refuse rejects a connection: in the background, it sends r.Response and then closes nc.
func (r *Refuser) Refuse(nc net.Conn) {
	r.RecordRejection(nc.RemoteAddr())

	r.mu.Lock()
	respond := len(r.Response) > 0 && r.sending < maxConcurrentRejections && !r.closed
	if respond {
		r.sending++
		r.wg.Add(1)
	}
	r.mu.Unlock()
	if !respond {
		_ = nc.Close() // ignore the close error: the connection was never served
		return
	}

	go func() {
		defer r.wg.Done()
		respondAndClose(nc, r.Response)
		r.mu.Lock()
		r.sending--
		r.mu.Unlock()
	}()
}

// Close waits for the rejection responses being sent. Later rejections get no response.
func (r *Refuser) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.wg.Wait()
}

// respondAndClose sends response and closes the connection. It first drains the input briefly,
// because closing a socket with unread data resets the connection and loses the response.
func respondAndClose(nc net.Conn, response []byte) {
	defer nc.Close()

	if nc.SetDeadline(time.Now().Add(rejectionTimeout)) != nil {
		return
	}
	if _, err := nc.Write(response); err != nil {
		return
	}
	if half, ok := nc.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		return
	}

	var discarded [512]byte
	for range 64 { // discard at most 32 KiB of the request
		if _, err := nc.Read(discarded[:]); err != nil {
			return
		}
	}
}
