package hadooprpc

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"redoubt/dfs"
)

// Pipeline is a client that keeps a fixed number of calls in flight on one connection, from one
// goroutine and without per-call allocations, so that a benchmark measures only the server. It
// lives in this package because it shares the framing code. Other programs should use a Conn.
type Pipeline struct {
	nc       net.Conn
	in       frameReader
	clientID [16]byte
	seen     *LastSeenTxID
	callID   int64 // ID of the latest call
	out      []byte
	wrapped  *frameWrapper
	body     []byte
	started  []time.Time // start time of the call in each slot
	free     []int32     // indexes of the call slots with no call in flight
}

// Load is a benchmark workload for a Pipeline. It keeps Depth calls in flight, each in a numbered
// slot, and calls Next to refill a slot when its response arrives.
type Load struct {
	// Depth is the number of calls kept in flight, at least 1.
	Depth int
	// Next appends the next request to b and returns the method to call, or nil when done. slot
	// identifies one of the concurrent calls, from 0 to Depth-1.
	Next func(slot int, b []byte) (*Target, []byte)
	// Done is called with each response or error and its latency. response is valid until Done
	// returns. An error from Done stops Run.
	Done func(slot int, response []byte, err *RemoteError, took time.Duration) error
}

// NewPipeline returns a Pipeline that takes ownership of nc.
func NewPipeline(nc net.Conn, opts Options) (*Pipeline, error) {
	if err := opts.Validate(); err != nil {
		_ = nc.Close() // ignore the close error: the connection was never used
		return nil, err
	}

	clientID := opts.ClientID
	if clientID == ([16]byte{}) {
		clientID = NewClientID()
	}
	p := &Pipeline{
		nc:       nc,
		in:       newFrameReader(nc, cmp.Or(opts.MaxFrame, dfs.MaxRPCFrame)),
		clientID: clientID,
		seen:     opts.Seen,
	}

	ctx, cancel := context.WithTimeout(context.Background(), opts.dialTimeout())
	defer cancel()
	var err error
	p.out, p.wrapped, err = runClientHandshake(ctx, nc, &p.in, &opts)
	if err != nil {
		_ = nc.Close() // the handshake error takes precedence over a close error
		return nil, err
	}
	return p, nil
}

// Close closes the connection.
func (p *Pipeline) Close() error { return p.nc.Close() }

// Run sends the calls of a benchmark workload, and returns when all responses have arrived. Error
// responses are passed to load.Done and don't stop the workload. Run may be called again.
func (p *Pipeline) Run(load Load) error {
	depth := int32(max(load.Depth, 1))
	p.started = make([]time.Time, depth)
	p.free = p.free[:0]
	for i := range depth {
		p.free = append(p.free, i)
	}

	// A slot is live until load.Next has no further call for it.
	for liveSlots := depth; ; {
		now := time.Now()
		for len(p.free) > 0 {
			slot := p.free[len(p.free)-1]
			p.free = p.free[:len(p.free)-1]
			target, body := load.Next(int(slot), p.body[:0])
			if target == nil {
				liveSlots--
				continue
			}
			p.body = body
			p.started[slot] = now
			p.appendCall(target, depth, slot, body)
		}

		if err := p.flush(); err != nil {
			return err
		}
		if liveSlots == 0 {
			return nil
		}
		if err := p.readResponses(load, depth); err != nil {
			return err
		}
	}
}

// appendCall encodes an RPC request into the output buffer, which flush sends.
func (p *Pipeline) appendCall(target *Target, maxInFlight, callSlot int32, body []byte) {
	// An ID encodes its slot. IDs must ascend even if the next run has fewer slots, because a full
	// retry cache refuses a call that precedes one that it has evicted.
	slots := int64(maxInFlight)
	p.callID += slots - p.callID%slots + int64(callSlot)
	if p.callID > math.MaxInt32 {
		p.callID = int64(callSlot)
	}

	b, start := beginFrame(p.out)
	header := requestHeader{callID: int32(p.callID), clientID: p.clientID[:]}
	if p.seen != nil {
		header.state = optionalStateID{p.seen.Load(), true}
	}
	b = header.appendTo(b)
	b = appendCallHeader(b, target.Protocol, target.Version, target.Method)
	b = binary.AppendUvarint(b, uint64(len(body)))
	p.out = endFrame(append(b, body...), start)
}

// flush writes the buffered RPC requests to the connection.
func (p *Pipeline) flush() error {
	if len(p.out) == 0 {
		return nil
	}

	wire, err := p.wrapped.wrapFrames(p.out)
	if err == nil {
		_, err = p.nc.Write(wire)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	p.out = p.out[:0]
	return nil
}

// readResponses waits for one response, and also handles all that arrived with it.
func (p *Pipeline) readResponses(load Load, maxInFlight int32) error {
	handled := 0
	for {
		frame, ok, err := p.in.nextFrame()
		if err != nil {
			return err
		}
		if !ok {
			if handled > 0 {
				return nil
			}
			if err := p.in.fillBuffer(); err != nil {
				return fmt.Errorf("%w: %w", ErrBroken, err)
			}
			continue
		}

		handled++
		if err := p.handleResponse(load, frame, maxInFlight); err != nil {
			return err
		}
	}
}

func (p *Pipeline) handleResponse(load Load, frame []byte, maxInFlight int32) error {
	callID, body, remote, err := p.parseResponse(frame)
	if err != nil {
		return err
	}

	slot := callID % maxInFlight
	p.free = append(p.free, slot)
	if err := load.Done(int(slot), body, remote, time.Since(p.started[slot])); err != nil {
		return err
	}
	if remote != nil && remote.Fatal {
		return remote
	}
	return nil
}

// parseResponse decodes a response frame into either a body or the server's error.
func (p *Pipeline) parseResponse(frame []byte) (id int32, body []byte, remote *RemoteError, err error) {
	head, rest, err := cutDelimitedMessage(frame)
	if err != nil {
		return 0, nil, nil, err
	}
	var header responseHeader
	if err := header.decode(head); err != nil {
		return 0, nil, nil, err
	}

	if header.callID < 0 { // a frame with a negative call ID belongs to no call
		fatal := header.toRemoteError()
		fatal.Fatal = true
		return 0, nil, nil, fatal
	}

	if header.state.known {
		p.seen.RaiseTo(header.state.id)
	}
	if header.status != statusSuccess {
		return header.callID, nil, header.toRemoteError(), nil
	}
	body, _, err = cutDelimitedMessage(rest)
	return header.callID, body, nil, err
}

// RunUnbatched runs benchmark workloads like a client with one thread per call. Each workload has
// its own goroutine and one call in flight, so Load.Depth is ignored and the slot is always 0. Each
// call is written separately, which shows how a server performs without batching, but costs the
// client more than Run. It returns when all responses have arrived, and may be called again.
func (p *Pipeline) RunUnbatched(loads []Load) error {
	run := unbatchedRun{p: p, responses: make([]chan unbatchedResponse, len(loads)), live: len(loads)}
	errs := make([]error, len(loads))
	for i := range loads {
		run.responses[i] = make(chan unbatchedResponse, 1)
	}

	var wg sync.WaitGroup
	for i, load := range loads {
		wg.Go(func() { errs[i] = run.runWorkload(int32(i), load) })
	}
	err := run.readLoop()
	wg.Wait()
	return errors.Join(append(errs, err, p.nc.SetReadDeadline(time.Time{}))...)
}

// unbatchedRun is the state of a benchmark that writes each RPC separately; see RunUnbatched.
type unbatchedRun struct {
	p         *Pipeline
	responses []chan unbatchedResponse // response channels, one per load

	// mu guards the field live, and serializes writes to the connection.
	mu   sync.Mutex
	live int // number of workloads that are still running
}

// unbatchedResponse is the result of one call.
type unbatchedResponse struct {
	body []byte
	err  *RemoteError
}

// runWorkload sends the calls of one workload, one at a time.
func (r *unbatchedRun) runWorkload(loadIndex int32, load Load) error {
	defer r.markWorkloadFinished()

	var body []byte
	for {
		target, request := load.Next(0, body[:0])
		if target == nil {
			return nil
		}
		body = request

		start := time.Now()
		if err := r.sendCall(target, loadIndex, body); err != nil {
			return err
		}
		resp, ok := <-r.responses[loadIndex]
		if !ok {
			return nil // the connection failed; readLoop reports the error
		}

		if err := load.Done(0, resp.body, resp.err, time.Since(start)); err != nil {
			return err
		}
	}
}

func (r *unbatchedRun) sendCall(t *Target, loadIndex int32, body []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.p.appendCall(t, int32(len(r.responses)), loadIndex, body)
	return r.p.flush()
}

// markWorkloadFinished counts a finished workload, and stops readLoop after the last one.
func (r *unbatchedRun) markWorkloadFinished() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live--
	if r.live == 0 {
		// Ignore the error: a closed connection also stops readLoop.
		_ = r.p.nc.SetReadDeadline(time.Unix(1, 0))
	}
}

// readLoop delivers responses until all workloads have finished or the connection fails.
func (r *unbatchedRun) readLoop() error {
	defer func() {
		for _, responses := range r.responses {
			close(responses)
		}
	}()

	for {
		frame, ok, err := r.p.in.nextFrame()
		if err != nil {
			return err
		}
		if !ok {
			err := r.p.in.fillBuffer()
			var netErr net.Error
			if errors.As(err, &netErr) && netErr.Timeout() {
				return nil // markWorkloadFinished has set the deadline
			}
			if err != nil {
				return fmt.Errorf("%w: %w", ErrBroken, err)
			}
			continue
		}

		callID, body, remote, err := r.p.parseResponse(frame)
		if err != nil {
			return err
		}
		r.responses[int(callID)%len(r.responses)] <- unbatchedResponse{append([]byte(nil), body...), remote}
		if remote != nil && remote.Fatal {
			return remote
		}
	}
}
