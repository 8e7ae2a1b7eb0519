package process

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
)

// DialFunc opens a TCP connection to addr.
type DialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// Link is one direction of the network path between two named hosts.
type Link struct{ From, To string }

// Proxy relays the TCP connections between named hosts on this machine, so that the network can be
// partitioned without privileges. A link that is cut behaves as if its packets were dropped:
// nothing arrives and no connection is reset, and connections that have not timed out continue when
// the link is restored. A Proxy is safe for concurrent use.
//
// A host begins each connection with the line "HOST ADDR". The proxy responds with one byte once it
// has connected to ADDR, or closes the connection if it can't.
type Proxy struct {
	listener net.Listener
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	mu      sync.Mutex
	hosts   map[string]string // host names by listen address
	cuts    map[Link]int      // number of partitions that include each link
	changed chan struct{}     // closed and replaced when a link is restored
}

// StartProxy starts a proxy on a free loopback port.
func StartProxy() (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	p := &Proxy{
		listener: listener,
		hosts:    map[string]string{},
		cuts:     map[Link]int{},
		changed:  make(chan struct{}),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.wg.Go(p.acceptConns)
	return p, nil
}

// Close stops the proxy and closes its connections.
func (p *Proxy) Close() {
	p.cancel()
	_ = p.listener.Close() // closing a listener cannot lose data
	p.wg.Wait()
}

// AddHost records that the named host listens on addrs. The proxy connects to no other addresses.
func (p *Proxy) AddHost(name string, addrs ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, addr := range addrs {
		p.hosts[addr] = name
	}
}

// Dialer returns a function that connects through p as the named host.
func (p *Proxy) Dialer(name string) DialFunc {
	return newProxyDialer(p.listener.Addr().String(), name)
}

// Cut blocks the traffic on the given links until restore is called. A link that is cut several
// times stays blocked until every cut is restored.
func (p *Proxy) Cut(links ...Link) (restore func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, link := range links {
		p.cuts[link]++
	}

	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, link := range links {
			p.cuts[link]--
		}
		close(p.changed)
		p.changed = make(chan struct{})
	}
}

// waitForLink waits until link is not cut. It returns false if the proxy is closed first.
func (p *Proxy) waitForLink(link Link) bool {
	for {
		p.mu.Lock()
		cut, changed := p.cuts[link] > 0, p.changed
		p.mu.Unlock()
		if !cut {
			return true
		}

		select {
		case <-changed:
		case <-p.ctx.Done():
			return false
		}
	}
}

func (p *Proxy) acceptConns() {
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.serveConn(conn) })
	}
}

// serveConn connects source to the address that it names, and relays in both directions.
func (p *Proxy) serveConn(source net.Conn) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = source.Close() })

	var from, addr string
	if _, err := fmt.Fscanln(source, &from, &addr); err != nil {
		return
	}
	p.mu.Lock()
	to, known := p.hosts[addr]
	p.mu.Unlock()

	// TCP's handshake needs both directions.
	if !known || !p.waitForLink(Link{from, to}) || !p.waitForLink(Link{to, from}) {
		return
	}
	target, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = target.Close() })
	if _, err := source.Write([]byte{0}); err != nil {
		return
	}

	var wg sync.WaitGroup
	wg.Go(func() { p.relay(target, source, Link{from, to}) })
	p.relay(source, target, Link{to, from})
	wg.Wait()
}

// relay copies src to dst and forwards EOF as a half-close. It pauses while link is cut.
func (p *Proxy) relay(dst, src net.Conn, link Link) {
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		if !p.waitForLink(link) {
			return
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return // the other direction stops too, after forwarding what dst has sent
		}

		switch {
		case err == io.EOF:
			_ = dst.(*net.TCPConn).CloseWrite() // dst may be closed already
			return
		case err != nil:
			_ = dst.Close()
			return
		}
	}
}

// newProxyDialer returns a function that connects through the proxy at proxyAddr as the named host.
func newProxyDialer(proxyAddr, name string) DialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", proxyAddr)
		if err != nil {
			return nil, err
		}

		// Closing the connection interrupts the handshake if ctx ends first.
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		_, err = fmt.Fprintln(conn, name, addr)
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, 1))
		}
		if !stop() {
			return nil, &net.OpError{Op: "dial " + addr, Err: ctx.Err()}
		}
		if err != nil {
			_ = conn.Close()
			return nil, &net.OpError{Op: "dial " + addr, Err: syscall.ECONNREFUSED}
		}
		return conn, nil
	}
}
