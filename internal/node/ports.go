// Package node contains the code shared by the NameNode and DataNode servers: listeners, the HTTP
// server, runtime reconfiguration and the reporting of fatal errors. Both servers have the same
// lifecycle: Start, Done, Err and Close.
package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
)

// Ports tracks a server's listeners so that they can be closed together.
type Ports struct {
	// Listen opens a listener. If it is nil, TCP is used.
	Listen func(ctx context.Context, addr string) (net.Listener, error)

	listeners []net.Listener
}

// Open listens on addr; name identifies the port in errors. On failure it closes all ports opened
// so far and returns a *PortError.
func (p *Ports) Open(ctx context.Context, name, addr string) (net.Listener, error) {
	listen := p.Listen
	if listen == nil {
		var lc net.ListenConfig
		listen = func(ctx context.Context, addr string) (net.Listener, error) { return lc.Listen(ctx, "tcp", addr) }
	}
	l, err := listen(ctx, addr)
	if err != nil {
		p.Close()
		return nil, &PortError{name, addr, err}
	}
	p.listeners = append(p.listeners, l)
	return l, nil
}

// Add tracks a listener that was opened elsewhere.
func (p *Ports) Add(l net.Listener) { p.listeners = append(p.listeners, l) }

// Close closes all listeners.
func (p *Ports) Close() {
	for _, l := range p.listeners {
		_ = l.Close() // the listener's server may already have closed it
	}
}

// PortError reports that a server cannot listen on an address.
type PortError struct {
	What, Addr string // the port's name and configured address
	Err        error
}

func (e *PortError) Error() string { return fmt.Sprintf("%s address %s: %v", e.What, e.Addr, e.Err) }

// Unwrap returns the listener's error.
func (e *PortError) Unwrap() error { return e.Err }

// winAddrInUse is the Windows equivalent of EADDRINUSE.
const winAddrInUse = syscall.Errno(10048)

// IsAddrInUse reports whether err is a PortError for an address in use, and returns it.
func IsAddrInUse(err error) (portErr *PortError, inUse bool) {
	return portErr, errors.As(err, &portErr) && (errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, winAddrInUse))
}

// FreeAddr returns an unused loopback address for a server that must keep its port across restarts.
// The port is below the ephemeral range, so an outgoing connection cannot take it in the meantime.
func FreeAddr() (string, error) {
	for tries := 0; ; tries++ {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(nextPortToTry())))
		if err == nil {
			return l.Addr().String(), l.Close()
		}
		if tries == 100 {
			return "", fmt.Errorf("no free port: %w", err)
		}
	}
}

var (
	firstPort  = rand.Uint32N(10_000)
	portsTried atomic.Uint32
)

// nextPortToTry cycles through the ports 10,000 to 19,999 from a random start, so that FreeAddr
// does not return the same port twice before a server has bound it.
func nextPortToTry() int { return 10_000 + int((firstPort+portsTried.Add(1))%10_000) }
