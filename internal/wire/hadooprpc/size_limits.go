package hadooprpc

import (
	"fmt"
	"io"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/msgsize"
)

const (
	// maxHeaderSize limits a frame's headers, parts of which are echoed, logged and audited.
	maxHeaderSize = 64 << 10
	// maxUnbudgeted is the size up to which a decoded request is not charged to the memory budget,
	// so that ordinary calls succeed even if the budget is exhausted.
	maxUnbudgeted = 128 << 10
	// maxUnbudgetedResponse is the same for a response. It is smaller, because a client that does
	// not read can leave one response for each of its calls in flight.
	maxUnbudgetedResponse = 8 << 10
	// maxErrorLength limits an error message, which may quote the request.
	maxErrorLength = 64 << 10
	// lingerTime is how long a client may go on sending a frame that has been refused.
	lingerTime = 2 * time.Second
)

// updateFrameLimit sets the maximum size of the connection's next frames. It is small until the
// client is authenticated, and only priority connections, which carry block reports, get MaxFrame.
func (c *serverConn) updateFrameLimit() {
	c.in.max = c.server.maxFrame()
	switch {
	case !c.ready:
		c.in.max = min(c.in.max, maxHandshakeFrame)
	case !c.in.hasPriority:
		c.in.max = min(c.in.max, maxHeaderSize+msgsize.MaxEncoded)
	}
}

// cutHeader splits a length-delimited header off the front of b.
func cutHeader(b []byte) (header, rest []byte, err error) {
	header, rest, err = cutDelimitedMessage(b)
	if len(header) > maxHeaderSize {
		return nil, nil, fmt.Errorf("it has %d bytes, but the limit is %d", len(header), maxHeaderSize)
	}
	return header, rest, err
}

// discardRefusedFrame reads and drops input for a while. If the connection were closed with unread
// input, the client would see a reset instead of the error response, and send the request again.
func (c *serverConn) discardRefusedFrame() {
	if c.nc.SetReadDeadline(time.Now().Add(lingerTime)) == nil && !c.server.isClosing() {
		_, _ = io.Copy(io.Discard, c.nc) // the connection is closed next, whatever ended the copy
	}
}

// Decode decodes the call's protobuf request into m, if AdmitRequest accepts it.
func (c *Call) Decode(m Unmarshaler) error {
	size, err := msgsize.EstimateProtobuf(c.Body, m)
	if err != nil {
		return err
	}
	if err := c.AdmitRequest(m, size); err != nil {
		return err
	}
	return m.UnmarshalVT(c.Body)
}

// AdmitRequest decides whether the call's body may be decoded into the message m, where it will take
// size bytes. It charges them to the memory budget until the call ends. Its errors are of the
// kinds dfs.IllegalArgument and dfs.Retriable.
func (c *Call) AdmitRequest(m any, size int) error {
	if size <= maxUnbudgeted {
		return nil
	}

	// Only a block report on a priority connection is exempt from the size limits.
	if _, ok := m.(msgsize.Report); !ok || !c.hasPriority {
		if err := msgsize.Check(len(c.Body), size, msgsize.MaxDecoded); err != nil {
			return dfs.Errorf(dfs.IllegalArgument, "%s: %v.", c.Method, err)
		}
	}

	if c.chargeMemoryBudget(c.conn.server.Budget, size) != nil {
		return dfs.Errorf(dfs.Retriable, "%s", c.describeExhaustedBudget("request", size))
	}
	c.budgeted += size
	return nil
}

// memoryBudget is a membudget.Budget or a membudget.Share.
type memoryBudget interface {
	Acquire(n int) error
	AcquirePriority(n int) error
}

func (c *Call) chargeMemoryBudget(b memoryBudget, n int) error {
	err := chargeBudget(b, n, c.hasPriority)
	if err != nil {
		c.conn.server.stats.busy.Add(1)
	}
	return err
}

func chargeBudget(b memoryBudget, n int, hasPriority bool) error {
	if hasPriority {
		return b.AcquirePriority(n)
	}
	return b.Acquire(n)
}

func (c *Call) describeExhaustedBudget(what string, size int) string {
	return fmt.Sprintf("Server too busy: no memory is left for the %s of %s, which needs %d bytes. "+
		"Try again later, or raise redoubt.ipc.maximum.buffered.", what, c.Method, size)
}

// admitResponse decides whether a response of size bytes may be sent, and otherwise fails the call.
// It returns the bytes that it has charged to the memory budget. Those are the bytes of a large
// response beyond what a connection may always have unsent.
func (c *Call) admitResponse(size int) (charged int, ok bool) {
	if size <= maxUnbudgetedResponse || c.conn.out.pendingBytes()+size <= maxUnsent {
		return 0, true
	}

	if size > dfs.MaxRPCFrame { // Hadoop's clients would not accept it either
		c.FailWithRemoteError(&RemoteError{
			Class: classIOException,
			Message: fmt.Sprintf("The response of %s would have %d bytes, but the limit is %d. "+
				"Ask for less at a time.", c.Method, size, dfs.MaxRPCFrame),
			Detail: ErrorSerializingResponse,
		})
		return 0, false
	}
	if c.chargeMemoryBudget(c.conn.out.budget, size) != nil {
		c.Fail(classRetriable, c.describeExhaustedBudget("response", size))
		return 0, false
	}
	return size, true
}

// clipErrorMessage cuts the middle out of a long message. The reason may precede the quoted input
// or follow it.
func clipErrorMessage(s string) string {
	if len(s) <= maxErrorLength {
		return s
	}
	return strings.ToValidUTF8(s[:maxErrorLength/2]+"..."+s[len(s)-maxErrorLength/2:], "")
}
