package node

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt/dfs"
	"redoubt/internal/node/authorize"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/web"
	"redoubt/internal/web/signin"
	"redoubt/internal/wire/hadooprpc"
)

// Security holds a server's Kerberos credentials and its settings for authenticating clients. Nil
// means simple authentication.
type Security struct {
	// Login is the server's identity when it calls other servers.
	Login *kerberos.Login
	// RPC authenticates RPC clients. Each kind of server adds its own token verifier.
	RPC hadooprpc.Auth
	// Data is the dfs.data.transfer.protection level for transfers in which the server is a client.
	Data dfs.Protection
	// HTTP configures the authentication of HTTP clients.
	HTTP signin.Options
	// NameNodes and DataNodes are the servers' principals, as patterns for
	// kerberos.MatchesPrincipal.
	NameNodes, DataNodes string
}

// CheckKerberosLogin requests a ticket, so that a server with an outdated keytab fails to start.
func (s *Security) CheckKerberosLogin() error {
	if s == nil {
		return nil
	}
	if err := s.Login.EnsureTGT(); err != nil {
		return fmt.Errorf("hadoop.security.authentication is kerberos: %w", err)
	}
	return nil
}

// RPCAuthConfig returns the authentication settings for an RPC server that verifies tokens with the
// given function. It returns nil without Kerberos.
func (s *Security) RPCAuthConfig(
	lookupToken func(identifier []byte) (hadooprpc.TokenOwner, error),
) *hadooprpc.Auth {
	if s == nil {
		return nil
	}
	auth := s.RPC
	auth.Token = lookupToken
	return &auth
}

// NewAuthorizer returns a function that authorizes RPC connections by the service ACLs. It also
// closes the DataNode protocols to other peers, so that they cannot take the reserved connections.
func (s *Security) NewAuthorizer(
	serviceACL *authorize.Authorizer, groups authorize.Groups,
) func(peer *hadooprpc.Peer, protocol string) error {
	return func(peer *hadooprpc.Peer, protocol string) error {
		if authorize.IsDataNodeProtocol(protocol) {
			if err := s.CheckDataNode(peer, protocol); err != nil {
				return err
			}
		}
		return serviceACL.Authorize(peer, protocol, groups)
	}
}

// CheckDataNode returns an error unless the peer has a DataNode's principal, or Kerberos is off.
func (s *Security) CheckDataNode(p *hadooprpc.Peer, protocol string) error {
	if s == nil {
		return nil
	}
	return authorize.RequireDataNodePrincipal(s.DataNodes, p, protocol)
}

// maxHeaderBytes bounds a request's URL and headers before they are parsed, and thus every
// parameter. It fits the largest Kerberos ticket plus the longest path, and is twice Hadoop's
// limit.
const maxHeaderBytes = 128 << 10

// WithHTTPAuthFilter makes the port serve pages, behind an authentication filter if Kerberos is
// enabled. The signin.Config supplies the filter's server-specific settings.
func (s *Security) WithHTTPAuthFilter(
	port HTTPConfig, pages web.Router, authConfig signin.Config,
) HTTPConfig {
	port.Handler = pages
	if s != nil {
		if s.HTTP.AcceptErr != nil {
			port.Log.Warn("Kerberos authentication is unavailable on the HTTP port",
				"reason", s.HTTP.AcceptErr)
		}
		authConfig.Options = s.HTTP
		authConfig.Refusals = web.NewRefusalLog(port.Log, port.Registry)
		port.Handler = signin.New(authConfig).Wrap(pages.Route)
		port.requiresAuth = true
	}
	return port
}

// Credentials returns the credentials for RPCs to NameNodes and DataNodes, or nil without Kerberos.
func (s *Security) Credentials() (toNameNodes, toDataNodes *hadooprpc.Credentials) {
	if s == nil {
		return nil, nil
	}
	toNameNodes = &hadooprpc.Credentials{Login: s.Login, Server: s.NameNodes, Levels: s.RPC.Levels}
	toDataNodes = &hadooprpc.Credentials{Login: s.Login, Server: s.DataNodes, Levels: s.RPC.Levels}
	return toNameNodes, toDataNodes
}

// RegisterAuthMetrics registers an RPC server's authentication counters, if it authenticates.
func RegisterAuthMetrics(reg prometheus.Registerer, s *hadooprpc.Server) error {
	if s.Auth == nil {
		return nil
	}
	return errors.Join(
		registerPortCounter(reg, "rpc", "authentication_successes_total",
			"Connections whose clients authenticated successfully.",
			func() int64 { return s.Traffic().AuthSuccesses }),
		registerPortCounter(reg, "rpc", "authentication_failures_total",
			"Connections that were closed because of an invalid ticket, token or signature. "+
				"The log has the causes.",
			func() int64 { return s.Traffic().AuthFailures }),
		registerPortCounter(reg, "rpc", "unprotected_connections_total",
			"Connections with unprotected requests, although integrity or privacy was negotiated.",
			func() int64 { return s.Traffic().Unwrapped }),
	)
}
