package keyserver

import (
	"errors"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/keyserver/keystore"
	"redoubt/internal/node"
	"redoubt/internal/web"
	"redoubt/internal/web/signin"
)

// maxConns limits the number of concurrent connections.
const maxConns = 1024

// ListenConfig configures the key server's HTTP endpoint and its authentication.
type ListenConfig struct {
	Ports     *node.WebPorts
	Hosts     []string        // host names accepted in requests
	SignIn    *signin.Options // HTTP authentication; if nil, the user.name parameter is trusted
	OnFailure func(error)     // called when serving fails permanently
}

// Server is a running key server, like Hadoop's KMS. It also serves /healthz and /metrics.
type Server struct {
	keys   *keystore.Store
	http   *node.HTTPServer
	routes *web.Mux
}

// Start opens the key store and serves it until Close. It sets cfg.Keys and cfg.Registry, and under
// Kerberos also cfg.Identify and cfg.ShortName.
func Start(listenCfg ListenConfig, storeOpts keystore.Options, cfg Config) (s *Server, err error) {
	if cfg.Keys, err = keystore.Open(storeOpts); err != nil {
		return nil, err
	}

	reg := prometheus.NewRegistry()
	cfg.Registry = reg
	s = &Server{keys: cfg.Keys}
	s.routes = web.NewMux(web.Config{Metrics: reg, Health: func() (string, error) { return "", nil }})

	pages := web.AdmitCallers(s.routes, Prefix)
	if listenCfg.SignIn != nil {
		gate := signin.New(signin.Config{Options: *listenCfg.SignIn, Refusals: web.NewRefusalLog(cfg.Log, reg)})
		cfg.ShortName = listenCfg.SignIn.ShortName
		cfg.Identify = func(w http.ResponseWriter, r *http.Request) (string, bool) {
			caller, ok := gate.Authenticate(w, r)
			return caller.User, ok
		}

		// The KMS routes bypass the gate, because they also accept delegation tokens; see Register.
		filtered := gate.Wrap(s.routes.Route)
		pages = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			access, handler := s.routes.Route(r)
			if access == web.CheckedByHandler && strings.HasPrefix(r.URL.Path, Prefix) {
				handler.ServeHTTP(w, r)
				return
			}
			filtered.ServeHTTP(w, r)
		})
	}

	if err = Register(s.routes, cfg); err == nil {
		s.http, err = listenCfg.Ports.Serve(node.HTTPConfig{
			Handler:    pages,
			Guard:      web.OriginCheck{Hosts: listenCfg.Hosts, Log: cfg.Log},
			MaxConns:   maxConns,
			Log:        cfg.Log,
			Registry:   reg,
			OnFailure:  listenCfg.OnFailure,
			CallsAdmit: true,
		})
	}
	if err != nil {
		return nil, errors.Join(err, s.keys.Close())
	}
	return s, nil
}

// HTTPRoutes returns the access level of every route.
func (s *Server) HTTPRoutes() map[string]web.Access { return s.routes.Routes() }

// Close stops the server and unlocks the key store. It does nothing if s is nil.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	return errors.Join(s.http.Close(), s.keys.Close())
}
