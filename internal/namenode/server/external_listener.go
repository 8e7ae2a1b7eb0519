package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/namenode/external"
	"redoubt/internal/node"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/clientrpc"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/netlimit"
)

// ExternalConfig configures the port through which clients outside the cluster's network use the
// whole cluster; see package external.
type ExternalConfig struct {
	Listen string // listen address as host:port; "" disables the port
	Public string // host:port under which clients reach it; the default is localhost with the same port
}

// The settings of ExternalConfig, for messages.
const (
	externalListenKey = "redoubt.external.address"
	externalPublicKey = "redoubt.external.public.address"
)

// Limits of the external port's connections. An HTTP upload buffers up to a pipeline's window of
// packets.
const (
	maxExternalTransfers = 4096
	maxExternalHTTPConns = 256
)

// validateExternalListener refuses the settings whose protection would not hold on the external
// port.
func (c *Config) validateExternalListener() error {
	const readsRequests = "the NameNode must read each data transfer request to find its DataNode, " +
		"which SASL prevents"
	refuse := func(setting, reason string) error {
		return fmt.Errorf("%s cannot be combined with %s, because %s: unset one of them",
			externalListenKey, setting, reason)
	}

	switch {
	case c.External.Listen == "" && c.External.Public != "":
		return fmt.Errorf("%s has no effect unless %s is set, for example to 0.0.0.0:8021",
			externalPublicKey, externalListenKey)
	case c.External.Listen == "":
		return nil
	case c.Security != nil:
		return refuse("hadoop.security.authentication=kerberos", readsRequests)
	case c.NameNode.Files.Defaults.EncryptTransfer:
		return refuse("dfs.encrypt.data.transfer=true", readsRequests)
	case c.Web.Policy == node.HTTPSOnly:
		return refuse("dfs.http.policy=HTTPS_ONLY", "the external port serves HTTP without TLS")
	case c.External.Public != "":
		if _, err := external.ParseAddress(c.External.Public); err != nil {
			return fmt.Errorf("%s: %w", externalPublicKey, err)
		}
	}
	return nil
}

// newExternalListener returns the listener for the external port, which does not serve yet.
func (s *Server) newExternalListener(
	cfg *Config, port net.Listener, maxConns int,
) (*external.Listener, error) {
	public, err := external.ParseAddress(cmp.Or(cfg.External.Public, "localhost:"+portFromAddr(port.Addr())))
	if err != nil {
		return nil, err
	}
	return external.NewListener(port, external.Config{
		Cluster:   s.nn,
		Superuser: cfg.NameNode.Superuser,
		Public:    public,
		MaxConns:  maxConns,
		Dial:      cfg.Dial,
		Log:       s.log,
		Peers:     func() []external.Address { return peerPublicAddrs(cfg) },
	}), nil
}

// peerPublicAddrs returns the other NameNodes' public addresses, as far as they are configured.
func peerPublicAddrs(cfg *Config) (list []external.Address) {
	if cfg.Peers == nil {
		return nil
	}
	for _, p := range cfg.Peers() {
		if a, err := external.ParseAddress(p.Public); err == nil && p.Name != cfg.NameNode.Group.Name {
			list = append(list, a)
		}
	}
	return list
}

// setUpExternalPort prepares the external port's listener and its RPC server. That server has its
// own connection limit, so that external clients cannot displace DataNodes, and serves only the
// clients' protocols.
func (s *Server) setUpExternalPort(
	cfg *Config, port net.Listener, rpc *hadooprpc.Server, opt clientrpc.Options,
) error {
	descriptors := netlimit.FDsAvailableForConns()
	maxTransfers := netlimit.PortConnLimit(maxExternalTransfers, descriptors,
		externalTransferPercent, external.FDsPerConn)
	listener, err := s.newExternalListener(cfg, port, maxTransfers)
	if err != nil {
		return err
	}
	s.external.Store(listener)
	s.externalRPC = rpc

	rpc.MaxConns = netlimit.PortConnLimit(maxRPCConns, descriptors, externalRPCPercent, 1)
	clientrpc.RegisterUserProtocols(rpc, listener.WrapNameNode(newAdminService(s.nn, &cfg.NameNode)), opt)
	listener.HandleDataNodeProtocol(rpc)
	control.HandleAdminProtocol(rpc, s.nn, control.AdminPorts{
		WebPort:          func() string { return strconv.Itoa(int(listener.PublicAddress().Port)) },
		SetPublicAddress: s.SetPublicAddress,
	})
	return nil
}

// serveExternalPort starts accepting connections on the external port, if there is one.
func (s *Server) serveExternalPort() {
	listener := s.external.Load()
	if listener == nil {
		return
	}
	s.serveRPC(s.externalRPC, listener.RPC())

	const fdsPerConn = 2 // one is for a DataNode
	maxConns := netlimit.PortConnLimit(maxExternalHTTPConns, netlimit.FDsAvailableForConns(),
		externalHTTPPercent, fdsPerConn)
	s.web.ServeListener("external HTTP",
		netlimit.NewHTTPListener(listener.HTTP(), maxConns, "HTTP on the external port", s.log))

	s.wg.Go(func() {
		if err := listener.Serve(); err != nil {
			s.end.Signal(err)
		}
	})
	s.log.Info("serving external clients",
		"address", s.externalAddr.String(), "public", listener.PublicAddress().String())
}

// ExternalAddr returns the listen address of the external port, or nil.
func (s *Server) ExternalAddr() net.Addr { return s.externalAddr }

// PublicAddress returns the host:port under which clients reach the external port, or "".
func (s *Server) PublicAddress() string {
	if listener := s.external.Load(); listener != nil {
		return listener.PublicAddress().String()
	}
	return ""
}

// SetPublicAddress changes the host:port under which clients reach the external port, until the
// server stops.
func (s *Server) SetPublicAddress(addr string) error {
	listener := s.external.Load()
	if listener == nil {
		return dfs.Errorf(dfs.IllegalState,
			"The NameNode has no external port: set %s, and restart it", externalListenKey)
	}

	public, err := external.ParseAddress(addr)
	if err != nil {
		return dfs.Errorf(dfs.IllegalArgument, "%v", err)
	}
	listener.SetPublicAddress(public)
	s.log.Info("the public address of the external port has changed", "public", public.String())
	return nil
}

// isPublicHost reports whether name is the host of the external port's public address.
func (s *Server) isPublicHost(name string) bool {
	l := s.external.Load()
	return l != nil && l.PublicAddress().Host == name
}

// newWebHDFSRouter returns a WebHDFS handler that proxies file data for external clients, instead
// of redirecting them to DataNodes.
func (s *Server) newWebHDFSRouter(cfg webhdfs.Config) http.Handler {
	direct := webhdfs.New(cfg)

	cfg.Clients = s.console.clients
	cfg.Gateway = true
	cfg.RPCAddr = ""
	proxy := webhdfs.New(cfg)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isExternal := r.Context().Value(http.LocalAddrContextKey).(external.LocalAddr); isExternal {
			proxy.ServeHTTP(w, r)
		} else {
			direct.ServeHTTP(w, r)
		}
	})
}

// closeRPCServers lets the calls in flight on all RPC ports finish, and aborts external transfers.
func (s *Server) closeRPCServers() error {
	var errs []error
	for _, rpc := range []*hadooprpc.Server{s.externalRPC, s.rpc} {
		if rpc != nil {
			errs = append(errs, rpc.Close())
		}
	}
	if l := s.external.Load(); l != nil {
		l.Close()
	}
	return errors.Join(errs...)
}
