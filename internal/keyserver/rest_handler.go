// Package keyserver implements the REST API of Hadoop's KMS on top of a keystore.Store. Hadoop's
// clients and NameNodes can use it as a drop-in replacement. Each request is authenticated,
// authorized against kms-acls.xml, and then executed.
package keyserver

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/internal/keyserver/keystore"
	"redoubt/internal/node/authorize"
	"redoubt/internal/plainjson"
	"redoubt/internal/security/kms"
	"redoubt/internal/web"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/netlimit"
)

// Prefix is the path prefix of the KMS REST API.
const Prefix = "/kms/v1/"

// maxBody is the maximum request size in bytes. It fits Hadoop's largest batch of 10,000 keys.
const maxBody = 4 << 20

// Config holds a key server's key store and its access control.
type Config struct {
	Keys *keystore.Store
	// ACLs returns the current ACLs. If the function is nil, every request is allowed.
	ACLs    func() *ACLs
	Proxies authorize.ProxyUsers
	Groups  authorize.Groups
	// Identify authenticates a request and returns its user. If ok is false, it has already written
	// the response. If Identify is nil, user.name is trusted.
	Identify func(w http.ResponseWriter, r *http.Request) (user string, ok bool)
	// ShortName maps a principal to a user name. If ShortName is nil, host and realm are stripped.
	ShortName func(principal string) (string, error)
	Log       *slog.Logger
	Registry  prometheus.Registerer
}

type server struct {
	cfg        Config
	requests   *prometheus.CounterVec
	tokens     *tokenManager
	logLimiter netlimit.LogLimiter // rate-limits the logging of failed requests
}

// request is an HTTP request from an authenticated user.
type request struct {
	*http.Request
	s        *server
	user     string
	realUser string // the real user behind a doAs request; "" without impersonation
	byToken  bool
	acls     *ACLs
}

// Register adds the routes below Prefix to mux. They authenticate their callers themselves, because
// they accept the key server's own delegation tokens.
func Register(mux *web.Mux, cfg Config) error {
	if cfg.Identify == nil {
		cfg.Identify = authenticateByUserNameParam
	}
	if cfg.ShortName == nil {
		cfg.ShortName = func(principal string) (string, error) { return hadooprpc.ShortUserName(principal), nil }
	}

	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "redoubt_kms_requests_total",
		Help: "KMS requests, by outcome: ok, unauthenticated, denied or failed.",
	}, []string{"outcome"})
	s := &server{cfg: cfg, tokens: newTokenManager(), requests: requests}

	routes := map[string]func(*request) (any, error){
		// Hadoop's client sends an OPTIONS request just to authenticate.
		"OPTIONS ": func(*request) (any, error) { return struct{}{}, nil },

		"GET {$}":                          handleDelegationTokenOp,
		"PUT {$}":                          handleDelegationTokenOp,
		"POST keys":                        handleCreateKey,
		"GET keys/names":                   handleListKeyNames,
		"GET keys/metadata":                handleGetKeysMetadata,
		"POST key/{name}":                  handleRollKey,
		"DELETE key/{name}":                handleDeleteKey,
		"GET key/{name}":                   handleGetMetadata,
		"GET key/{name}/_metadata":         handleGetMetadata,
		"GET key/{name}/_currentversion":   handleGetCurrentVersion,
		"GET key/{name}/_versions":         handleListVersions,
		"POST key/{name}/_invalidatecache": handleInvalidateCache,
		"GET key/{name}/_eek":              handleGenerateEDEKs,
		"POST key/{name}/_reencryptbatch":  handleReencryptBatch,
		"GET keyversion/{version}":         handleGetKeyVersion,
		"POST keyversion/{version}/_eek":   handleDecryptOrReencrypt,
	}
	for pattern, op := range routes {
		mux.Handle(strings.Replace(pattern, " ", " "+Prefix, 1), web.CheckedByHandler, s.newHandler(op))
	}
	return cfg.Registry.Register(s.requests)
}

func (s *server) newHandler(op func(*request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		req := &request{Request: r, s: s}

		var err error
		var ok bool
		if encodedToken := tokenFromRequest(r); encodedToken != "" {
			err = req.authenticateByToken(encodedToken)
		} else {
			req.user, ok = s.cfg.Identify(w, r)
			if !ok {
				s.requests.WithLabelValues("unauthenticated").Inc()
				return
			}
			err = req.applyDoAs()
		}

		if s.cfg.ACLs != nil {
			req.acls = s.cfg.ACLs()
		}

		var result any
		if err == nil {
			if req.Request, ok = web.Admit(w, r, req.user); !ok {
				return
			}
			result, err = op(req)
		}
		s.writeResponse(w, req, result, err)
	}
}

// applyDoAs switches the request to the doAs user, if the caller may impersonate that user.
func (r *request) applyDoAs() error {
	for name, values := range r.URL.Query() {
		if !strings.EqualFold(name, "doAs") || values[0] == "" || values[0] == r.user {
			continue
		}

		// A full Kerberos principal could evade a blacklist of short names.
		doAs := values[0]
		if strings.ContainsAny(doAs, "/@") {
			return authorizationError("doAs must be the short name of a user")
		}
		// If parsing fails, the zero address matches no allowed host.
		from, _ := netip.ParseAddrPort(r.RemoteAddr)
		if err := r.s.cfg.Proxies.Authorize(r.user, doAs, from.Addr(), r.s.cfg.Groups); err != nil {
			return authorizationError("%v", err)
		}
		r.realUser, r.user = r.user, doAs
		break
	}
	return nil
}

// createdResponse is the response to a request that created a key.
type createdResponse struct{ kms.Version }

func (s *server) writeResponse(w http.ResponseWriter, req *request, result any, err error) {
	status, outcome := http.StatusOK, "ok"
	if created, ok := result.(createdResponse); ok {
		status = http.StatusCreated
		w.Header().Set("Location", Prefix+"key/"+url.PathEscape(created.Name))
	}

	var body bytes.Buffer
	if err == nil {
		err = cmp.Or(plainjson.NewEncoder(&body).Encode(result), web.AdmitResponse(req.Request, body.Len()))
	}

	if err != nil {
		exception, ok := errors.AsType[*javaException](err)
		if !ok {
			exception = &javaException{http.StatusInternalServerError, "java.io.IOException", err.Error()}
		}

		var failure kms.ErrorResponse
		failure.Exception.Name = exception.class[strings.LastIndexAny(exception.class, ".$")+1:]
		failure.Exception.Message = fmt.Sprintf("%.4096s", exception.text) // the text may quote the request
		failure.Exception.Class = exception.class
		body = bytes.Buffer{}
		_ = plainjson.NewEncoder(&body).Encode(failure) // strings can always be encoded

		status = exception.status
		outcome = "failed"
		if status == http.StatusForbidden {
			outcome = "denied"
		}
		if s.logLimiter.Allow() {
			s.cfg.Log.Warn("request "+outcome,
				"user", netlimit.TruncateForLog(req.user), "from", req.RemoteAddr, "method", req.Method,
				"path", netlimit.TruncateForLog(req.URL.Path), "err", netlimit.TruncateForLog(err.Error()))
		}
	}

	s.requests.WithLabelValues(outcome).Inc()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes()) // the write fails only if the client has disconnected
}

// javaException is an error that Hadoop's client rethrows as the given Java exception class.
type javaException struct {
	status      int
	class, text string
}

func (e *javaException) Error() string { return e.text }

func authorizationError(format string, args ...any) error {
	return &javaException{
		status: http.StatusForbidden,
		class:  "org.apache.hadoop.security.authorize.AuthorizationException",
		text:   fmt.Sprintf(format, args...),
	}
}

func illegalArgumentError(format string, args ...any) error {
	return &javaException{
		status: http.StatusBadRequest,
		class:  "java.lang.IllegalArgumentException",
		text:   fmt.Sprintf(format, args...),
	}
}

// authenticateByUserNameParam trusts the user.name parameter. Hadoop's client sends it once and
// then uses a cookie. The cookie is unsigned, because a client can claim any name anyway.
func authenticateByUserNameParam(w http.ResponseWriter, r *http.Request) (string, bool) {
	if user := r.URL.Query().Get("user.name"); user != "" {
		w.Header().Set("Set-Cookie", `hadoop.auth="u=`+url.QueryEscape(user)+`&t=simple"; Path=/; HttpOnly`)
		return user, true
	}

	if cookie, err := r.Cookie("hadoop.auth"); err == nil {
		if fields, _ := url.ParseQuery(cookie.Value); fields.Get("u") != "" {
			return fields.Get("u"), true
		}
	}

	w.Header().Set("WWW-Authenticate", "PseudoAuth")
	http.Error(w, "Authentication required: add user.name=NAME to the URL", http.StatusUnauthorized)
	return "", false
}
