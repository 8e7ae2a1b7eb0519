package web

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/wire/membudget"
	"redoubt/internal/wire/netlimit"
)

// Admission shares an HTTP port among its users, by the same rules as an RPC port. Until Admit has
// been called for a request, the request holds nothing, and any new connection may evict its
// connection. An admitted request gets:
//
//   - a slot among the port's connections. At the limit, the user who has the most loses one.
//   - for a GET or HEAD, a turn on a processor. The turn ends when the handler writes or calls
//     fairqueue.StepAside; a handler with more work to do then calls fairqueue.Continue. Other
//     methods need no turn, because they mostly wait for their bodies or for a disk.
type Admission struct {
	refuser   *netlimit.Refuser
	turns     *fairqueue.Queue
	responses *membudget.Budget
	// stopping ends when the server begins to stop.
	stopping context.Context
	stop     context.CancelFunc
}

// maxTurn ends the turn of a handler that blocks without stepping aside, as on a lock or a group
// lookup.
const maxTurn = 50 * time.Millisecond

const (
	// maxUnsentResponses is the memory for a port's large responses that clients have yet to read.
	maxUnsentResponses = 256 << 20
	// maxSmallResponse is the size up to which a response is not charged to that memory.
	maxSmallResponse = 512 << 10
	// A client has a minute to read a large response, plus a second for every minResponseRate bytes.
	minResponseRate = 64 << 10
)

// NewAdmission returns the Admission of a port. It reports rejected requests to refuser.
func NewAdmission(refuser *netlimit.Refuser) *Admission {
	// No user gets all processors, so that the Go runtime notices RPCs at once.
	processors := max(2, runtime.GOMAXPROCS(0))
	stopping, stop := context.WithCancel(context.Background())
	return &Admission{
		refuser:   refuser,
		turns:     fairqueue.New(processors, func() int { return processors - 1 }),
		responses: membudget.New(maxUnsentResponses),
		stopping:  stopping,
		stop:      stop,
	}
}

// Stop ends the current and future calls of DiscardBody, so that they do not delay a shutdown.
func (a *Admission) Stop() { a.stop() }

type (
	connKey   struct{}
	ticketKey struct{}
)

func findLimitedConn(nc net.Conn) (*netlimit.Conn, bool) {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	conn, ok := nc.(*netlimit.Conn)
	return conn, ok
}

// TrackConnState is the http.Server.ConnState of a port with an Admission. It keeps a request's
// slot until the response has been sent, which may be after the handler has returned.
func TrackConnState(nc net.Conn, state http.ConnState) {
	if conn, ok := findLimitedConn(nc); ok && state == http.StateIdle {
		conn.EndRequest()
	}
}

// ContextWithConn is the http.Server.ConnContext of a port with an Admission. The context ends when
// the connection is evicted, which net/http would not notice while a request's body is unread.
func ContextWithConn(ctx context.Context, nc net.Conn) context.Context {
	conn, ok := findLimitedConn(nc)
	if !ok {
		return ctx
	}

	ctx, cancel := context.WithCancel(ctx)
	conn.AfterClose(cancel)
	return context.WithValue(ctx, connKey{}, conn)
}

// ticket records what a request has been granted. It is also the request's ResponseWriter.
type ticket struct {
	http.ResponseWriter
	port     *Admission
	conn     *netlimit.Conn
	admitted bool
	turn     *fairqueue.Request // nil if the request takes no turns
	share    membudget.Share    // the user's part of port.responses
	budgeted int                // bytes charged to share
}

// Write ends the turn first, because the client may not be reading.
func (t *ticket) Write(b []byte) (int, error) {
	if t.turn != nil {
		t.turn.Release()
	}
	return t.ResponseWriter.Write(b)
}

// Unwrap supports http.ResponseController.
func (t *ticket) Unwrap() http.ResponseWriter { return t.ResponseWriter }

func (t *ticket) release() {
	if t.turn != nil {
		t.turn.Release()
		t.turn.User.Leave()
	}
	t.share.Release(t.budgeted)
}

func needsTurn(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// Wrap returns a handler in which next may call Admit. It ends the turn that Admit has granted.
func (a *Admission) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, ok := r.Context().Value(connKey{}).(*netlimit.Conn); ok {
			t := &ticket{
				ResponseWriter: w,
				port:           a,
				conn:           conn,
				share:          membudget.Share{Budget: a.responses},
			}
			defer t.release()
			r = r.WithContext(context.WithValue(r.Context(), ticketKey{}, t))

			// Other requests keep w, which http.MaxBytesReader needs to close the connection.
			if needsTurn(r) {
				w = t
			}
		}
		next.ServeHTTP(w, r)
	})
}

// Admit admits the request of an authenticated user, and returns the request to go on with. If ok
// is false, Admit has already responded. The user is "" for a page that needs no authentication,
// whose connection stays evictable. Only the first call for a request has an effect.
//
// Monitoring requests are never refused, because an orchestrator would otherwise kill a server that
// is merely busy. A health check does not even wait for a turn.
func Admit(w http.ResponseWriter, r *http.Request, user string) (_ *http.Request, ok bool) {
	t, _ := r.Context().Value(ticketKey{}).(*ticket)
	if t == nil || t.admitted {
		return r, true
	}

	t.admitted = true
	t.share.User = user
	ok = user == "" || IsMonitoringRequest(r) || t.conn.BeginRequest(user)
	if !ok {
		t.port.refuser.RecordRejection(t.conn.RemoteAddr())
	} else if needsTurn(r) && r.URL.Path != "/healthz" {
		t.turn = &fairqueue.Request{Context: r.Context(), User: t.port.turns.Join(user), MaxTurn: maxTurn}
		// A free turn is granted even if the context has ended, as it does when a client such as nc
		// closes its half of the connection after the request.
		r = r.WithContext(t.turn)
		ok = t.turn.TryAcquire() || t.turn.Acquire() == nil
	}

	if !ok {
		w.Header().Set("Retry-After", "1")
		w.Header().Set("Connection", "close")
		http.Error(w, strings.TrimSpace(netlimit.TooManyConnsMessage), http.StatusServiceUnavailable)
	}
	return r, ok
}

// AdmitResponse returns an error if the port has no memory left to keep a response of size bytes
// until the client has read it. A handler that does not stream its response calls it before writing.
func AdmitResponse(r *http.Request, size int) error {
	t, _ := r.Context().Value(ticketKey{}).(*ticket)
	if t == nil || size <= maxSmallResponse {
		return nil
	}

	if t.share.Acquire(size) != nil {
		return dfs.Errorf(dfs.Retriable,
			"Server too busy: the response has %d bytes, and all unread responses may have %d, "+
				"half of them for one user. Try again later, or ask for less at a time.",
			size, maxUnsentResponses)
	}
	t.budgeted += size

	deadline := time.Now().Add(time.Minute + time.Duration(size/minResponseRate)*time.Second)
	return http.NewResponseController(t).SetWriteDeadline(deadline)
}

// AdmitCallers returns a handler that admits each request as its caller's. It belongs directly
// behind the authentication. It skips the paths that begin with except, unless that is "": their
// handlers finish the authentication themselves, and must then call Admit.
func AdmitCallers(next http.Handler, except string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ok := true
		if except == "" || !strings.HasPrefix(r.URL.Path, except) {
			user := ""
			if signedIn := AuthenticatedUserFromRequest(r); signedIn == nil || signedIn.Auth != nil {
				user = CallerFromRequest(r).User
			}
			r, ok = Admit(w, r, user)
		}

		if ok {
			next.ServeHTTP(w, r)
		}
	})
}
