package client

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/hadooprpc"
)

// Failover timeouts and backoff.
const (
	// failoverDialTimeout limits a connection attempt when there are other NameNodes to try. It is
	// long enough for one TCP SYN retransmission.
	failoverDialTimeout = 3 * time.Second
	// probeTimeout is how long a probed NameNode has to report that it is active.
	probeTimeout = 3 * time.Second

	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 2 * time.Second
)

// retryAction is how to handle a failed call, like RetryAction in Hadoop.
type retryAction uint8

const (
	// actionFail returns the error to the caller.
	actionFail retryAction = iota
	// actionRetry retries on the same NameNode.
	actionRetry
	// actionFailover retries on another NameNode: this one can't serve, or the outcome is unknown.
	actionFailover
)

// chooseRetryAction decides whether a failed RPC is retried. A broken connection causes a failover
// even for mutations, which is safe because the NameNodes share a retry cache.
func chooseRetryAction(err error) retryAction {
	switch dfs.ErrorKind(err) {
	case dfs.Standby, dfs.ActiveOnly, dfs.Unavailable:
		return actionFailover
	case dfs.Retriable:
		return actionRetry
	case dfs.SafeMode:
		if isStartupSafeMode(err) {
			return actionRetry
		}
	}
	return actionFail
}

// safeModeNotice ends the part of a safe mode error that has the path, in our message and in
// Hadoop's.
const safeModeNotice = "Name node is in safe mode.\n"

// extractSafeModeStatus returns the part of err that says how safe mode ends, or "". It follows the
// last notice, because a path can contain any text, even a line break.
func extractSafeModeStatus(err error) string {
	text := err.Error()
	if remote, ok := errors.AsType[*hadooprpc.RemoteError](err); ok {
		text = remote.Message // err itself ends at the first line that resembles a stack trace
	}

	at := strings.LastIndex(text, safeModeNotice)
	if at < 0 {
		return ""
	}
	return text[at+len(safeModeNotice):]
}

// isStartupSafeMode reports whether err comes from startup safe mode rather than manual safe mode.
// It has to inspect the message, because the two errors differ in nothing else.
func isStartupSafeMode(err error) bool {
	status := extractSafeModeStatus(err)
	return strings.Contains(status, "by itself") || strings.Contains(status, "automatically")
}

// announcedEnd matches the time that is left of safe mode, in our message and in Hadoop's.
var announcedEnd = regexp.MustCompile(` automatically in (\d{1,9}) seconds\.`)

// parseSafeModeEnd returns the time in which err says that safe mode ends, or 0.
func parseSafeModeEnd(err error) time.Duration {
	if !dfs.Is(err, dfs.SafeMode) && !dfs.Is(err, dfs.Retriable) {
		return 0
	}

	match := announcedEnd.FindStringSubmatch(extractSafeModeStatus(err))
	if match == nil {
		return 0
	}
	seconds, _ := strconv.Atoi(match[1]) // nine digits cannot overflow
	return time.Duration(seconds) * time.Second
}

// retryState tracks the retries of one RPC. Every NameNode is first tried without delay; further
// attempts back off from 100 ms, doubling up to 2 s, until RetryTimeout expires.
type retryState struct {
	cfg       *Config
	deadline  time.Time // when to stop retrying: RetryTimeout after the first failure
	failovers int       // number of immediate failovers made so far
	backoffs  backoff.Exponential
}

// nextRetryDelay returns how long to wait before the next attempt, or false once RetryTimeout has
// expired. There is no delay until every NameNode has been tried. After that it backs off
// exponentially, with ±50% jitter so that the clients of a failed NameNode do not retry in
// lockstep. The last attempt is made at the deadline. A positive safeModeLeft restarts
// RetryTimeout from the end of safe mode.
func (r *retryState) nextRetryDelay(
	action retryAction, safeModeLeft time.Duration,
) (wait time.Duration, ok bool) {
	if r.deadline.IsZero() {
		r.deadline = time.Now().Add(r.cfg.RetryTimeout)
		r.backoffs = backoff.New(initialBackoff, maxBackoff)
		r.backoffs.RandomizationFactor = 0.5
	}
	if safeModeLeft > 0 && r.cfg.RetryTimeout > 0 {
		const slack = 2 * time.Second // a NameNode rounds down, and checks once a second
		r.deadline = time.Now().Add(safeModeLeft + slack).Add(r.cfg.RetryTimeout)
	}

	left := time.Until(r.deadline)
	if left <= 0 {
		return 0, false
	}
	if action == actionFailover && r.failovers < len(r.cfg.NameNodes)-1 {
		r.failovers++
		return 0, true
	}
	return min(r.backoffs.NextBackOff(), left), true
}
