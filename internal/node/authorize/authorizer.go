package authorize

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"redoubt/dfs"
	"redoubt/internal/site"
	"redoubt/internal/wire/hadooprpc"
)

// Authorizer authorizes RPC connections, like Hadoop's ServiceAuthorizationManager and ProxyUsers.
// It is safe for concurrent use.
type Authorizer struct {
	conf               *site.Conf // startup configuration; nil if there is none
	log                *slog.Logger
	serviceAuthEnabled bool // hadoop.security.authorization; fixed at startup
	services           atomic.Pointer[map[string]serviceACL]
	proxies            atomic.Pointer[map[string]*proxyRule]
}

// ErrServiceAuthDisabled is returned by RefreshServiceACLs if service level authorization is off.
var ErrServiceAuthDisabled = dfs.Errorf(dfs.Authorization, "Service Level Authorization not enabled!")

// NewDefault returns an Authorizer that allows all connections and no impersonation.
func NewDefault() *Authorizer {
	g := &Authorizer{log: slog.New(slog.DiscardHandler)}
	g.proxies.Store(&map[string]*proxyRule{})
	return g
}

// New returns an Authorizer with the proxy users and service ACLs in conf.
func New(conf *site.Conf, log *slog.Logger) (*Authorizer, error) {
	g := &Authorizer{conf: conf, log: log, serviceAuthEnabled: conf.Bool("hadoop.security.authorization")}
	err := g.loadProxyUsers(conf)
	if g.serviceAuthEnabled {
		err = errors.Join(err, g.loadServiceACLs(conf))
	}
	if err != nil {
		return nil, err
	}
	return g, nil
}

func (a *Authorizer) loadServiceACLs(conf *site.Conf) error {
	s, unresolved, err := readServiceACLs(conf)
	if err != nil {
		return err
	}
	a.warnUnresolvedHosts(unresolved)
	a.services.Store(&s)
	return nil
}

func (a *Authorizer) loadProxyUsers(conf *site.Conf) error {
	p, unresolved, err := readProxyRules(conf, ProxyPrefix)
	if err != nil {
		return err
	}
	a.warnUnresolvedHosts(unresolved)
	a.proxies.Store(&p)
	return nil
}

func (a *Authorizer) warnUnresolvedHosts(hosts []string) {
	if len(hosts) > 0 {
		a.log.Warn("cannot resolve allowed hosts; they will be refused", "hosts", hosts)
	}
}

// Authorize returns an error like Hadoop's AuthorizationException if p may not use protocol.
func (a *Authorizer) Authorize(p *hadooprpc.Peer, protocol string, groups Groups) error {
	if err := checkImpersonation(*a.proxies.Load(), p, groups); err != nil {
		return err
	}
	if !a.serviceAuthEnabled {
		return nil
	}
	// Check the protocol, the user and the host, in Hadoop's order.
	if protocol == "" {
		return errors.New("Null protocol not authorized")
	}
	key, ok := policyKeys[protocol]
	if !ok {
		return errors.New("Unknown protocol: " + protocol)
	}
	s := (*a.services.Load())[key]
	user := hadooprpc.ShortUserName(p.User)
	in, err := s.users.containsUser(user, groups)
	if err == nil && in {
		in, err = s.blockedUsers.containsUser(user, groups)
		in = !in
	}
	if err != nil || !in {
		reason := "denied by configured ACL"
		if err != nil {
			reason = err.Error()
		}
		return fmt.Errorf("User %s is not authorized for protocol interface %s: %s", formatUser(p), protocol, reason)
	}
	if !s.hosts.contains(p.Addr) || s.blockedHosts.contains(p.Addr) {
		return fmt.Errorf("Host %s is not authorized for protocol interface %s", p.Addr.Unmap(), protocol)
	}
	return nil
}

// RefreshServiceACLs reloads hadoop-policy.xml for new connections. On error the old ACLs stay.
func (a *Authorizer) RefreshServiceACLs() error {
	if !a.serviceAuthEnabled {
		return ErrServiceAuthDisabled
	}
	return a.reloadSettings("service ACLs", a.loadServiceACLs)
}

// RefreshProxyUsers reloads the proxy user settings.
func (a *Authorizer) RefreshProxyUsers() error {
	return a.reloadSettings("proxy users", a.loadProxyUsers)
}

func (a *Authorizer) reloadSettings(description string, load func(*site.Conf) error) error {
	if a.conf == nil {
		return nil // this Authorizer has no configuration files to reload
	}
	conf, err := a.conf.Reload()
	if err == nil {
		err = load(conf)
	}
	if err != nil {
		return fmt.Errorf("refresh of %s: %w", description, err)
	}
	a.log.Info("reloaded", "what", description)
	return nil
}
