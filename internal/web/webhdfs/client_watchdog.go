package webhdfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/internal/backoff"
)

const (
	probeInterval = time.Second     // the time for which a request runs before its server is probed
	probeTimeout  = 4 * time.Second // a server that takes longer to respond to a probe is silent
	// silenceTimeout is how long a request waits for a silent server that has no substitute.
	silenceTimeout = 2 * time.Minute
)

// bypassFunc reports whether a request has a substitute for its silent server.
type bypassFunc func(context.Context) bool

// watchedTransport lets a request take any time while its server responds to probes. It leaves a
// silent server after silenceTimeout, or as soon as canBypass allows it if no response has begun.
type watchedTransport struct {
	next      http.RoundTripper
	canBypass bypassFunc // may be nil
}

// RoundTrip sends a request, and watches its server until the response's body is closed.
func (t watchedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, abort := context.WithCancelCause(req.Context())
	watchCtx, stopWatch := context.WithCancel(context.Background()) // probes must not inherit a trace
	context.AfterFunc(ctx, stopWatch)

	var hasResponded atomic.Bool
	go func() {
		for lastSeen := time.Now(); backoff.Sleep(watchCtx, probeInterval) == nil; {
			switch {
			case !t.isSilent(watchCtx, req.URL):
				lastSeen = time.Now()
			case time.Since(lastSeen) >= silenceTimeout,
				t.canBypass != nil && t.canBypass(watchCtx) && !hasResponded.Load():
				abort(fmt.Errorf("%s does not respond", req.URL.Host))
			}
		}
	}()

	reply, err := t.next.RoundTrip(req.WithContext(ctx))
	if err != nil {
		abort(nil)
		return nil, err
	}
	hasResponded.Store(true)
	reply.Body = watchedBody{reply.Body, abort}
	return reply, nil
}

// isSilent probes a server with a request that reaches no handler. Any response counts.
func (t watchedTransport) isSilent(ctx context.Context, server *url.URL) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	target := &url.URL{Scheme: server.Scheme, Host: server.Host, Opaque: "*"}
	probe := &http.Request{Method: http.MethodOptions, URL: target, Header: http.Header{}}
	reply, err := t.next.RoundTrip(probe.WithContext(ctx))
	if err == nil {
		_ = reply.Body.Close() // it is empty
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.EHOSTUNREACH)
}

// watchedBody ends the watch of a server when it is closed.
type watchedBody struct {
	io.ReadCloser
	endWatch context.CancelCauseFunc
}

func (b watchedBody) Close() error {
	defer b.endWatch(nil)
	return b.ReadCloser.Close()
}
