package hadooprpc

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/membudget"
)

// The goroutine that reads a connection also runs its handlers, because a goroutine switch costs
// more than most calls. If a handler blocks on a lock, a disk or the network, another goroutine
// takes over reading:
//
//	reader       call 1 ─▶ call 2 blocks ...................... responds and exits
//	new reader             watchdogInterval ─▶ call 3 to a worker ─▶ call 4 to a worker ─▶ ...
//
// While a handler is blocked, later calls go straight to workers, because they may well block too.

// watchdogInterval is the interval at which the watchdog looks for a handler that blocks the reader
// goroutine. A connection can stall for up to twice this long.
const watchdogInterval = 20 * time.Millisecond

// errReaderReplaced ends a goroutine that is no longer the connection's reader.
var errReaderReplaced = errors.New("hadooprpc: another goroutine has taken over reading")

// readerWatchdog detects that a connection's reader goroutine is blocked in an RPC handler, so that
// another goroutine can take over reading.
type readerWatchdog struct {
	// current is the sequence number of the call running on the reader goroutine, or 0. The
	// handler's goroutine and the watchdog race to set it to 0, and the winner goes on reading the
	// connection.
	current atomic.Uint64
	calls   uint64       // calls started so far; used only by the reader goroutine
	blocked atomic.Int32 // number of former reader goroutines still blocked in a handler

	// timer triggers the watchdog's check. It keeps running between calls, as stopping is costly.
	timer    *time.Timer
	armed    atomic.Bool   // whether the watchdog timer is running
	lastSeen atomic.Uint64 // number of the call that was running when the timer last fired
}

// beginCall records that the reader goroutine starts a handler, and returns a number for endCall.
func (w *readerWatchdog) beginCall() uint64 {
	call := w.calls + 1
	w.calls = call
	w.current.Store(call) // from now on the watchdog can replace this reader goroutine

	if !w.armed.Load() {
		w.armed.Store(true)
		w.timer.Reset(watchdogInterval)
	}
	return call
}

// endCall records that an RPC handler has returned. It returns false if the handler blocked for so
// long that another goroutine took over reading the connection.
func (w *readerWatchdog) endCall(callNumber uint64) bool {
	return w.current.CompareAndSwap(callNumber, 0)
}

// takeOverIfHandlerBlocked reports whether one handler has blocked the reader goroutine since the
// last timer tick. If so, the calling goroutine becomes the connection's reader.
func (w *readerWatchdog) takeOverIfHandlerBlocked() bool {
	call := w.current.Load()
	if call == 0 {
		// Look again after disarming: a call that began just before has not restarted the timer.
		w.armed.Store(false)
		if w.current.Load() == 0 || !w.armed.CompareAndSwap(false, true) {
			return false // no call is running, or a new call has already rearmed the timer
		}
	} else if w.lastSeen.Swap(call) == call && w.endCall(call) {
		w.armed.Store(false)
		return true
	}

	w.timer.Reset(watchdogInterval)
	return false
}

// run serves the connection until it closes, or another goroutine takes over reading from it.
func (c *serverConn) run() {
	c.out.init(c.nc, cmp.Or(c.server.WriteTimeout, time.Minute), func(error) { c.abort() })
	if confirmLeader := c.server.ConfirmLeader; confirmLeader != nil {
		c.out.confirm = func(term uint64) error { return confirmLeader(c.ctx, term) }
	}

	c.in = newFrameReader(c.nc, c.server.maxFrame())
	c.in.budget = c.server.Budget
	c.updateFrameLimit()
	c.names = make(map[string]string)
	c.caller.Protocol = "rpc"
	c.caller.Addr = remoteAddr(c.nc)

	c.watchdog.armed.Store(true)
	c.watchdog.timer = time.AfterFunc(watchdogInterval, c.replaceBlockedReader)

	err := c.handshake()
	if err == nil {
		err = c.readLoop()
	}
	c.closeUnlessReaderReplaced(err)
}

// closeUnlessReaderReplaced finishes a reader goroutine that has stopped with err. It closes the
// connection, unless another goroutine has taken over reading.
func (c *serverConn) closeUnlessReaderReplaced(err error) {
	if err == errReaderReplaced {
		c.watchdog.blocked.Add(-1)
		c.server.sockets.wg.Done()
		return
	}

	defer c.server.removeConn(c)
	defer c.in.returnMemoryToBudget()

	// A fatalError tells the client why its connection is closed, so send it first.
	isOversized := c.ready && errors.Is(err, errOversizedFrame)
	if isOversized {
		err = newFatalError(callIDConnError, FatalInvalidHeader, classRPCServer,
			"%v. Use shorter names or lists.", err)
	}
	var fatal *fatalError
	if errors.As(err, &fatal) {
		c.out.mu.Lock()
		c.out.buf = fatal.appendTo(c.out.buf)
		c.out.mu.Unlock()
		c.out.resumeFlushing(0)
	}
	if isOversized {
		c.discardRefusedFrame()
	}

	if c.server.isClosing() || c.fatalSent.Load() {
		c.drainInFlightCalls()
	}
	if !isNormalClose(err) && !c.server.isClosing() {
		c.server.logInfo("rpc connection ended", "addr", c.caller.Addr, "user", c.caller.User, "err", err)
	}
	c.abort()
	c.out.flushers.Wait()
}

// handshake reads the preamble and authenticates the client.
func (c *serverConn) handshake() error {
	if err := c.nc.SetReadDeadline(time.Now().Add(c.server.handshakeTimeout())); err != nil {
		return err
	}
	if c.server.isClosing() {
		return ErrClosed
	}

	switch usesSASL, err := c.readPreamble(); {
	case err != nil:
		return err
	case usesSASL:
		return c.authenticate()
	}
	return c.checkSimpleAuthAllowed(callIDConnError)
}

// readLoop handles frames until the connection ends.
func (c *serverConn) readLoop() error {
	for {
		// Handle all buffered frames before the next read, and send their responses in one write.
		c.out.pauseFlushing()
		err := c.handleBufferedFrames()
		if err == errReaderReplaced {
			return err
		}
		c.endTurn()
		if err != nil || c.fatalSent.Load() {
			c.out.resumeFlushing(0)
			return err
		}
		c.out.resumeFlushing(maxUnsent)

		if err := c.updateLargeFrameDeadline(); err != nil {
			return err
		}
		if err := c.in.fillBuffer(); err != nil {
			if errors.Is(err, membudget.ErrExhausted) {
				c.server.stats.busy.Add(1)
				return newFatalError(callIDConnError, ErrorServer, classRetriable, "Server too busy: %v", err)
			}
			return err
		}
		if c.ready && !c.in.hasPriority {
			c.slot.DeferEviction(idleEvictionTime)
		}
	}
}

// handleBufferedFrames handles the buffered frames, and stops at a fatal error.
func (c *serverConn) handleBufferedFrames() error {
	for !c.fatalSent.Load() {
		frame, ok, err := c.in.nextFrame()
		if err != nil && dfs.Is(err, dfs.Authentication) {
			return c.reportAuthFailure(err, callIDConnError, classSASL, err.Error())
		}
		if !ok || err != nil {
			return err
		}
		if err := c.handleFrame(frame); err != nil {
			return err
		}
	}
	return nil
}

// A client counts as sequential after minLoneCalls calls that overlapped with no other. Even then,
// one call in loneProbeInterval goes to a worker, since only a free reader notices an overlap.
const (
	minLoneCalls      = 16
	loneProbeInterval = 64
)

// countLoneCall counts a call that may block, and reports whether the reader goroutine should serve
// it nevertheless. If another call does arrive, the watchdog limits its wait.
func (c *serverConn) countLoneCall() bool {
	n := c.loneCalls.Add(1)
	return n > minLoneCalls && n%loneProbeInterval != 0
}

// runHandler runs a call's handler. It returns false if the handler blocked for so long that
// another goroutine took over reading the connection.
func (c *serverConn) runHandler(call *Call) bool {
	methods, bufferSize := c.last.methods, len(c.in.buf)
	loneCalls := c.loneCalls.Load()

	call.inline.number = c.watchdog.beginCall()
	if c.watchdog.blocked.Load() > 0 {
		call.Go(func() { c.server.serveCall(methods, call) })
	} else {
		c.server.serveCall(methods, call)
	}

	// A call that did not use Go is cheap, and the next such call should not wait for a slow one.
	c.loneCalls.CompareAndSwap(loneCalls, 0)

	stillReader := call.onWorker || c.watchdog.endCall(call.inline.number)
	call.releaseAfterHandler(call.onWorker)
	if !stillReader {
		// The new reader has switched to another buffer, and left the old one to this goroutine.
		c.server.Budget.Release(bufferSize - initialBufferSize)
	}
	return stillReader
}

// replaceBlockedReader makes this goroutine read the connection if the current reader goroutine is
// blocked in an RPC handler.
func (c *serverConn) replaceBlockedReader() {
	if !c.watchdog.takeOverIfHandlerBlocked() {
		return
	}

	c.watchdog.blocked.Add(1)
	c.endTurn()
	c.server.sockets.wg.Add(1) // make Close also wait for this replacement reader goroutine
	c.in.switchToNewBuffer()
	c.out.resumeFlushing(maxUnsent)

	c.closeUnlessReaderReplaced(c.readLoop())
}
