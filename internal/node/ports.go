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
	"sync"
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
		listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return lc.Listen(ctx, "tcp", addr)
		}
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
	if !errors.As(err, &portErr) {
		return nil, false
	}
	return portErr, errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, winAddrInUse)
}

// FreeAddr returns the address of a port from [ListenOnReservedPort], without listening on it.
func FreeAddr() (string, error) {
	l, err := ListenOnReservedPort()
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

// ListenOnReservedPort listens on an unused loopback port for a server that must keep its port
// across restarts. The port is below the ephemeral range, so the kernel does not assign it to
// another socket while the server is down. Other processes that call this function skip the port
// until this one has reserved 128 more, or exits. It is safe for concurrent use.
func ListenOnReservedPort() (net.Listener, error) { return reservedPorts.listen() }

const firstReservedPort, reservedPortCount = 10_000, 10_000

var reservedPorts = portReserver{next: rand.IntN(reservedPortCount)}

// portReserver cycles through the reserved range. It claims a TCP port by binding the UDP port with
// the same number, which serves as a lock between processes.
type portReserver struct {
	mu     sync.Mutex // guards next and claims
	next   int
	claims []net.PacketConn // oldest first
}

func (r *portReserver) listen() (l net.Listener, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for range reservedPortCount {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstReservedPort+r.next))
		r.next = (r.next + 1) % reservedPortCount

		var claim net.PacketConn
		if claim, err = net.ListenPacket("udp", addr); err != nil {
			continue
		}
		if l, err = net.Listen("tcp", addr); err != nil {
			_ = claim.Close() // nothing was sent
			continue
		}

		r.claims = append(r.claims, claim)
		if len(r.claims) > 128 {
			_ = r.claims[0].Close() // nothing was sent
			r.claims = r.claims[1:]
		}
		return l, nil
	}
	return nil, fmt.Errorf("no free port: %w", err)
}
