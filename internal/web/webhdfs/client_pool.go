package webhdfs

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/protocol"
)

const (
	// These limits bound the idle clients, each of which holds a NameNode connection.
	maxIdleClients    = 16
	idleClientTimeout = 10 * time.Second
)

// ClientPool provides the HDFS clients that serve WebHDFS requests. Each request gets a client to
// itself, so that no two requests share a lease.
type ClientPool struct {
	// NameNodes, if set, overrides the configured NameNode addresses for each new client.
	NameNodes func() []string
	// Dial, if set, opens the connections of a client that serves requests from the given address.
	Dial func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)

	cfg  client.Config // template for new clients; each request supplies the user names
	busy sync.WaitGroup

	mu     sync.Mutex
	closed bool
	inUse  map[*client.Client]bool
	idle   []*idleClient // idle clients, most recently used last
}

type idleClient struct {
	client         *client.Client
	user, realUser string
	from           netip.Addr
	expiry         *time.Timer
}

// NewClientPool returns a pool that opens clients on demand.
func NewClientPool(cfg client.Config) *ClientPool {
	return &ClientPool{cfg: cfg, inUse: map[*client.Client]bool{}}
}

// acquireClient returns a client that acts as caller. The client must be passed to releaseClient.
func (p *ClientPool) acquireClient(caller *protocol.Caller) (*client.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, dfs.Errorf(dfs.Retriable, "the server is being stopped")
	}

	for i, entry := range slices.Backward(p.idle) {
		sameUser := entry.user == caller.User && entry.realUser == caller.RealUser
		sameRoute := p.Dial == nil || entry.from == caller.Addr
		// If the timer has already fired, closeIdleClient is about to close the client.
		if !hasDelegationToken(caller) && sameUser && sameRoute && entry.expiry.Stop() {
			p.idle = slices.Delete(p.idle, i, i+1)
			p.markInUseLocked(entry.client)
			return entry.client, nil
		}
	}

	cfg := p.cfg
	cfg.User = caller.User
	switch {
	case hasDelegationToken(caller):
		cfg.RealUser = ""
		cfg.Security.Login = nil
		cfg.Security.Token = caller.Auth.Token
	case caller.Auth == nil:
		cfg.RealUser = caller.RealUser
	case cfg.RealUser == caller.User:
		cfg.RealUser = ""
	}
	if p.NameNodes != nil {
		cfg.NameNodes = p.NameNodes()
	}
	if from := caller.Addr; p.Dial != nil {
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return p.Dial(ctx, from, addr) }
	}

	opened, err := client.Open(cfg)
	if err != nil {
		return nil, err
	}
	p.markInUseLocked(opened)
	return opened, nil
}

// hasDelegationToken reports whether the caller authenticated with a token. Such callers need a new
// client, because a NameNode verifies a token only when a connection opens.
func hasDelegationToken(c *protocol.Caller) bool { return c.Auth != nil && c.Auth.Token != nil }

func (p *ClientPool) markInUseLocked(c *client.Client) {
	p.inUse[c] = true
	p.busy.Add(1)
}

// releaseClient returns a client to the pool, or closes it if it must not be reused.
func (p *ClientPool) releaseClient(caller *protocol.Caller, used *client.Client, reuse bool) {
	defer p.busy.Done()

	p.mu.Lock()
	delete(p.inUse, used)
	if !reuse || p.closed || hasDelegationToken(caller) {
		p.mu.Unlock()
		_ = used.Close() // the connections close even if Close reports an error
		return
	}

	entry := &idleClient{client: used, user: caller.User, realUser: caller.RealUser, from: caller.Addr}
	entry.expiry = time.AfterFunc(idleClientTimeout, func() { p.closeIdleClient(entry) })
	p.idle = append(p.idle, entry)

	var oldest *idleClient
	if len(p.idle) > maxIdleClients && p.idle[0].expiry.Stop() {
		oldest = p.idle[0]
		p.idle = slices.Delete(p.idle, 0, 1)
	}
	p.mu.Unlock()

	if oldest != nil {
		_ = oldest.client.Close()
	}
}

func (p *ClientPool) closeIdleClient(entry *idleClient) {
	p.mu.Lock()
	i := slices.Index(p.idle, entry)
	if i >= 0 {
		p.idle = slices.Delete(p.idle, i, i+1)
	}
	p.mu.Unlock()

	if i >= 0 {
		_ = entry.client.Close()
	}
}

// Close closes all clients and waits for the requests that use them. It does nothing if p is nil.
func (p *ClientPool) Close() {
	if p == nil {
		return
	}

	p.mu.Lock()
	p.closed = true
	var all []*client.Client
	all = slices.AppendSeq(all, maps.Keys(p.inUse))
	for _, entry := range p.idle {
		entry.expiry.Stop()
		all = append(all, entry.client)
	}
	p.idle = nil
	p.mu.Unlock()

	for _, c := range all {
		_ = c.Close()
	}
	p.busy.Wait()
}
