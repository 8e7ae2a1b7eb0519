package ha

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"redoubt/dfs"
	"redoubt/internal/wire/netlimit"
)

// The kinds of connection between peers, as named in the handshake.
const (
	streamRaft    = "raft"
	streamControl = "ask"     // connection for one control request and its response
	streamConfirm = "confirm" // connection on which the leader asks for a peer's term before a read
	streamCommit  = "commit"  // connection for a follower's commit index requests
	streamWatch   = "watch"   // idle connection whose closing shows that the peer has exited
)

// handshake is the first message on a connection, after authentication.
type handshake struct {
	Stream string
	historyID
	From string // name of the connecting peer
	To   string `json:",omitempty"` // name of the intended peer; empty for any
	ID   string `json:",omitempty"` // server ID of the intended peer; empty for any
}

// peerNetwork is a peer's listener and dialer. It multiplexes raft's connections and this package's
// own on one port.
type peerNetwork struct {
	opt     *Options
	id      raft.ServerID // this peer's server ID; empty if not listening as a peer
	history func() historyID
	tls     *tls.Config
	// Handles incoming connections that do not carry Raft RPCs.
	serve func(kind string, conn net.Conn)

	listener net.Listener
	accepted chan net.Conn
	workers  sync.WaitGroup
	done     chan struct{}

	foreign      chan struct{} // signals that a peer of a diverged cluster was refused; capacity 1
	foreignPeers foreignPeerLog
	connSlots    *netlimit.Slots // limits the incoming connections
	refusals     netlimit.LogLimiter

	mu    sync.Mutex
	conns map[net.Conn]struct{} // open connections; nil once closed
}

// maxConns limits the incoming connections, of which a peer needs about ten. Unauthenticated
// connections are evicted first, so they cannot lock a peer out.
const maxConns = 512

func listenForPeers(
	ctx context.Context, opt *Options, id raft.ServerID,
	history func() historyID, serve func(string, net.Conn),
) (*peerNetwork, error) {
	network := &peerNetwork{
		opt:      opt,
		id:       id,
		history:  history,
		serve:    serve,
		accepted: make(chan net.Conn),
		done:     make(chan struct{}),
		conns:    map[net.Conn]struct{}{},
	}
	network.foreign = make(chan struct{}, 1)
	connLimit := netlimit.PortConnLimit(maxConns, netlimit.FDsAvailableForConns(), 5, 1)
	network.connSlots = netlimit.NewSlots(connLimit)

	var err error
	if network.tls, err = newTLSConfig(opt); err != nil {
		return nil, err
	}
	addr := cmp.Or(opt.Listen, opt.Addr)
	if network.listener, err = opt.Net.Listen(ctx, addr); err != nil {
		return nil, fmt.Errorf("ha: listen for Raft peers at %s: %w", addr, err)
	}
	network.workers.Go(network.acceptLoop)
	return network, nil
}

// newPeerDialer returns a peerNetwork that only dials, for requests before the node runs.
func newPeerDialer(opt *Options, history historyID) (*peerNetwork, error) {
	network := &peerNetwork{
		opt:     opt,
		history: func() historyID { return history },
		conns:   map[net.Conn]struct{}{},
	}
	var err error
	network.tls, err = newTLSConfig(opt)
	return network, err
}

// newTLSConfig returns the TLS configuration for peer connections, or nil for plaintext.
func newTLSConfig(opt *Options) (*tls.Config, error) {
	if !opt.authenticatesPeers() {
		return nil, nil
	}

	// The certificate only enables encryption. Peers authenticate with the shared secret instead.
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("ha: %w", err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(100, 0, 0)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("ha: %w", err)
	}

	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
	}, nil
}

func (n *peerNetwork) acceptLoop() {
	for {
		conn, err := n.listener.Accept()
		if err != nil {
			select {
			case <-n.done:
				return
			case <-time.After(10 * time.Millisecond): // Accept may have run out of file descriptors
				continue
			}
		}

		if slot := n.connSlots.Acquire(conn); slot != nil {
			n.workers.Go(func() { n.handleConn(conn, slot) })
		} else {
			_ = conn.Close() // all connection slots are held by authenticated peers
		}
	}
}

// handleConn authenticates an incoming connection and passes it to the handler for its kind.
func (n *peerNetwork) handleConn(raw net.Conn, slot *netlimit.Slot) {
	conn, ok := n.trackConn(raw, slot)
	if !ok {
		return
	}

	_ = conn.SetDeadline(time.Now().Add(4 * n.opt.ElectionTimeout))
	secure, err := n.encryptAndAuthenticate(conn, false)
	var hs handshake
	if err == nil {
		err = readJSONFrame(secure, &hs)
	}
	if err != nil {
		log := n.opt.Logger.Warn
		if isPeerDisconnect(err) || !n.refusals.Allow() {
			log = n.opt.Logger.Debug
		}
		log("Raft connection refused", "from", raw.RemoteAddr(), "err", netlimit.TruncateForLog(err.Error()))
		_ = conn.Close()
		return
	}
	slot.Admit(true, netlimit.Forever)

	refusal := n.history().describeMismatch(n.opt.Name, hs.historyID)
	if refusal != "" {
		signalWithoutBlocking(n.foreign)
	} else if !n.isHandshakeForThisPeer(&hs) {
		refusal = wrongPeerMessage
	}
	if err := writeJSONFrame(secure, refusal); err != nil || refusal != "" {
		_ = conn.Close()
		return
	}
	_ = conn.SetDeadline(time.Time{})

	if hs.Stream != streamRaft {
		n.serve(hs.Stream, secure)
		_ = secure.Close()
		return
	}
	select {
	case n.accepted <- secure:
	case <-n.done:
		_ = secure.Close()
	}
}

// isPeerDisconnect reports whether an error means only that the other side hung up or timed out
// before authenticating. This is routine: a NameNode that finds the leader closes its other dials.
func isPeerDisconnect(err error) bool {
	var netErr net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		(errors.As(err, &netErr) && netErr.Timeout())
}

// encryptAndAuthenticate secures conn with TLS.
func (n *peerNetwork) encryptAndAuthenticate(conn net.Conn, isClient bool) (net.Conn, error) {
	if n.tls == nil {
		return conn, nil
	}

	var secure *tls.Conn
	if isClient {
		secure = tls.Client(conn, n.tls)
	} else {
		secure = tls.Server(conn, n.tls)
	}
	if err := secure.Handshake(); err != nil {
		return nil, fmt.Errorf("ha: no encrypted connection: %w", err)
	}
	return secure, n.authenticate(secure, isClient)
}

// authenticate verifies that both ends of conn know the shared secret, without revealing it. Each
// end sends an HMAC of its role (client or server) and the TLS channel binding, which prevents
// relay and reflection attacks.
func (n *peerNetwork) authenticate(conn *tls.Conn, isClient bool) error {
	state := conn.ConnectionState()
	binding, err := state.ExportKeyingMaterial("EXPORTER-redoubt-members", nil, 32)
	if err != nil {
		return fmt.Errorf("ha: %w", err)
	}

	if n.opt.Authenticate != nil {
		if err = n.opt.Authenticate(conn, binding, isClient); dfs.Is(err, dfs.Authentication) {
			err = &foreignPeerError{err.Error()}
		}
		return err
	}

	sign := func(role string) []byte {
		mac := hmac.New(sha256.New, n.opt.Secret)
		mac.Write([]byte(role))
		mac.Write(binding)
		return mac.Sum(nil)
	}

	// The client sends first, and the server responds.
	if isClient {
		if _, err := conn.Write(sign("client")); err != nil {
			return fmt.Errorf("ha: %w", err)
		}
	}
	peerMAC := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, peerMAC); err != nil {
		return fmt.Errorf("ha: the connection ended before the peer authenticated with the shared secret: %w", err)
	}
	peerRole := "server"
	if !isClient {
		peerRole = "client"
		if _, err := conn.Write(sign("server")); err != nil {
			return fmt.Errorf("ha: %w", err)
		}
	}

	if !hmac.Equal(peerMAC, sign(peerRole)) {
		return &foreignPeerError{"the peer has a different shared secret"}
	}
	return nil
}

// dial opens a connection of the given kind to whichever peer is at addr.
func (n *peerNetwork) dial(ctx context.Context, kind, addr string) (net.Conn, error) {
	return n.connectAndHandshake(ctx, handshake{Stream: kind}, addr)
}

// connectAndHandshake opens a connection to a peer, and records whether it is foreign.
//
//	TCP -> TLS -> mutual authentication -> handshake -> "" or the reason for refusal
func (n *peerNetwork) connectAndHandshake(ctx context.Context, hs handshake, addr string) (net.Conn, error) {
	conn, err := n.connect(ctx, hs, addr)
	n.foreignPeers.recordDialResult(n.opt, addr, err)
	return conn, err
}

func (n *peerNetwork) connect(ctx context.Context, hs handshake, addr string) (net.Conn, error) {
	hs.historyID = n.history()
	hs.From = n.opt.Name
	raw, err := n.opt.Net.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	conn, ok := n.trackConn(raw, nil)
	if !ok {
		return nil, net.ErrClosed
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	_ = conn.SetDeadline(time.Now().Add(4 * n.opt.ElectionTimeout))
	secure, err := n.encryptAndAuthenticate(conn, true)
	refusal := ""
	if err == nil {
		err = writeJSONFrame(secure, hs)
	}
	if err == nil {
		err = readJSONFrame(secure, &refusal)
	}
	if err == nil && refusal == wrongPeerMessage {
		err = errWrongPeer
	} else if err == nil && refusal != "" {
		err = &foreignPeerError{refusal}
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("ha: connect to the NameNode at %s: %w", addr, err)
	}

	_ = conn.SetDeadline(time.Time{})
	return secure, nil
}

// trackedConn is a connection that is closed when the node disconnects.
type trackedConn struct {
	net.Conn
	s    *peerNetwork
	slot *netlimit.Slot
}

func (c *trackedConn) Close() error {
	c.slot.Release()
	c.s.mu.Lock()
	delete(c.s.conns, c.Conn)
	c.s.mu.Unlock()
	return c.Conn.Close()
}

func (n *peerNetwork) trackConn(conn net.Conn, slot *netlimit.Slot) (net.Conn, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conns == nil {
		_ = conn.Close()
		return nil, false
	}
	n.conns[conn] = struct{}{}
	return &trackedConn{conn, n, slot}, true
}

// closeListenerAndConns disconnects the node from its peers. It sends nothing afterwards.
func (n *peerNetwork) closeListenerAndConns() {
	n.mu.Lock()
	conns := n.conns
	n.conns = nil
	n.mu.Unlock()
	if conns == nil {
		return
	}

	close(n.done)
	_ = n.listener.Close()
	for conn := range conns {
		_ = conn.Close()
	}
}

func (n *peerNetwork) close() {
	n.closeListenerAndConns()
	n.workers.Wait()
}

// raftStreamLayer adapts a peerNetwork to raft.StreamLayer.
type raftStreamLayer struct{ *peerNetwork }

// Accept returns the next authenticated raft connection.
func (s raftStreamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close does nothing, because the Node closes the shared listener itself.
func (s raftStreamLayer) Close() error { return nil }

// Addr returns the address that is advertised to the peers.
func (s raftStreamLayer) Addr() net.Addr { return tcpAddr(s.opt.Addr) }

type tcpAddr string

// Network returns "tcp".
func (tcpAddr) Network() string  { return "tcp" }
func (a tcpAddr) String() string { return string(a) }

const maxFrameSize = 1 << 20

// writeJSONFrame writes v as a line of JSON with a four-byte length prefix. The newline makes an
// HTTP server at a wrong address respond at once, so that it is not taken for a slow peer.
func writeJSONFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	b = append(b, '\n')
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readJSONFrame(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxFrameSize {
		return fmt.Errorf("ha: the peer is not a NameNode of an HA cluster: it sent a message of %d bytes", size)
	}

	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
