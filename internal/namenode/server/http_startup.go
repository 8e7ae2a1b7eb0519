package server

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/safemode"
	"redoubt/internal/node"
	"redoubt/internal/protocol"
	"redoubt/internal/web"
	"redoubt/internal/web/console"
	"redoubt/internal/web/signin"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/netlimit"
)

// switchableHTTPHandler serves HTTP from the moment the ports are bound. While the namespace loads,
// which can take minutes, it shows the startup progress.
type switchableHTTPHandler struct {
	handler atomic.Pointer[web.Mux]
	nn      atomic.Pointer[namenode.NameNode] // nil while the NameNode is starting
	// replaced is closed when the regular handler replaces the one from startupHandler.
	replaced chan struct{}
	// waitReason says why startup is waiting for other NameNodes; it is nil or "" otherwise.
	waitReason atomic.Pointer[string]
}

func (hh *switchableHTTPHandler) setHandler(h *web.Mux) { hh.handler.Store(h) }

// Route implements web.Router.
func (hh *switchableHTTPHandler) Route(r *http.Request) (web.Access, http.Handler) {
	return hh.handler.Load().Route(r)
}

// ServeHTTP serves the startup pages while the NameNode is starting, and the regular ones
// afterwards.
func (hh *switchableHTTPHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	hh.handler.Load().ServeHTTP(w, r)
}

// startHTTP starts the HTTP servers, which show the startup progress until the namespace is loaded.
func (s *Server) startHTTP(cfg *Config, ports *node.WebPorts) (err error) {
	durable := &cfg.NameNode.Durable
	if durable.Startup == nil {
		durable.Startup = new(safemode.StartupProgress)
	}

	// The reason for a wait names other servers, which /healthz must not do on a secure cluster.
	// The reason is also logged.
	if cfg.NameNode.Group != nil && cfg.Security == nil {
		group := *cfg.NameNode.Group
		group.OnWait = func(reason string) { s.front.waitReason.Store(&reason) }
		cfg.NameNode.Group = &group
	}

	s.front.setHandler(s.front.startupHandler(durable.Startup))
	httpCfg := node.HTTPConfig{
		Guard:     s.newOriginCheck(cfg),
		MaxConns:  netlimit.PortConnLimit(maxHTTPConns, netlimit.FDsAvailableForConns(), 10, 1),
		Log:       s.log,
		Registry:  cfg.Registry,
		OnFailure: s.end.Signal,
	}
	s.web, err = ports.Serve(cfg.Security.WithHTTPAuthFilter(httpCfg, &s.front, s.front.authenticationConfig(cfg)))
	return err
}

// authenticationConfig returns the settings for authenticating HTTP requests. Until the NameNode
// has started, verifying a delegation token or looking up a user's groups fails.
func (hh *switchableHTTPHandler) authenticationConfig(cfg *Config) signin.Config {
	errStarting := dfs.Errorf(dfs.Retriable, "The NameNode is starting")
	groups := func(user string) ([]string, error) {
		if nn := hh.nn.Load(); nn != nil {
			return nn.Groups(user)
		}
		return nil, errStarting
	}

	return signin.Config{
		Owner:              cfg.NameNode.Superuser,
		Groups:             groups,
		AuthorizeProxyUser: func(c *protocol.Caller) error { return authorizeProxyUser(cfg, c, groups) },
		Verify: func(_ context.Context, t *dfs.Token) (protocol.Caller, error) {
			if nn := hh.nn.Load(); nn != nil {
				return nn.DelegationTokenManager().Verify(t)
			}
			return protocol.Caller{}, errStarting
		},
	}
}

// startupHandler returns the handler for a NameNode that is still starting.
func (hh *switchableHTTPHandler) startupHandler(progress *safemode.StartupProgress) *web.Mux {
	hh.replaced = make(chan struct{})
	mux := new(web.Mux)

	overview := func(*http.Request) (any, error) {
		return struct{ Starting startupStatus }{newStartupStatus(progress.Phases(), time.Now())}, nil
	}
	console.Register(mux, console.Config{Server: "namenode", Views: map[string]console.View{"overview": overview}})
	mux.HandleFunc("GET /startupProgress", web.AnyUser, startupProgressHandler(progress.Phases))

	unavailable := func(w http.ResponseWriter, _ *http.Request) {
		what := "preparing its directories"
		for _, phase := range progress.Phases() {
			if !phase.Began.IsZero() && phase.Ended.IsZero() {
				what = fmt.Sprintf("%s, %d of %d", phase.Description, phase.Done, phase.Total)
			}
		}
		if reason := hh.waitReason.Load(); reason != nil && *reason != "" {
			what = "waiting, because " + *reason
		}
		http.Error(w, "The NameNode is starting: "+what, http.StatusServiceUnavailable)
	}
	mux.HandleFunc("/healthz", web.Public, unavailable)

	// Like an RPC, a WebHDFS request waits while the namespace loads.
	awaitStartup := func(w http.ResponseWriter, r *http.Request) {
		fairqueue.StepAside(r.Context())
		ctx, cancel := context.WithTimeout(r.Context(), safemode.MaxCallWait)
		defer cancel()
		select {
		case <-hh.replaced:
			if access, h := hh.Route(r); access == web.CheckedByHandler {
				h.ServeHTTP(w, r)
				return
			}
		case <-ctx.Done():
		}
		unavailable(w, r)
	}
	mux.HandleTree(webhdfs.Prefix, web.CheckedByHandler, http.HandlerFunc(awaitStartup))

	mux.HandleFunc("/", web.AnyUser, unavailable)
	return mux
}
