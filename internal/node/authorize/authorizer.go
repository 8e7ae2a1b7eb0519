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
	a := &Authorizer{log: slog.New(slog.DiscardHandler)}
	a.proxies.Store(&map[string]*proxyRule{})
	return a
}

// New returns an Authorizer with the proxy users and service ACLs in conf.
func New(conf *site.Conf, log *slog.Logger) (*Authorizer, error) {
	a := &Authorizer{conf: conf, log: log, serviceAuthEnabled: conf.Bool("hadoop.security.authorization")}
	err := a.loadProxyUsers(conf)
	if a.serviceAuthEnabled {
		err = errors.Join(err, a.loadServiceACLs(conf))
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

func (a *Authorizer) loadServiceACLs(conf *site.Conf) error {
	services, unresolved, err := readServiceACLs(conf)
	if err != nil {
		return err
	}
	a.warnUnresolvedHosts(unresolved)
	a.services.Store(&services)
	return nil
}

func (a *Authorizer) loadProxyUsers(conf *site.Conf) error {
	proxies, unresolved, err := readProxyRules(conf, ProxyPrefix)
	if err != nil {
		return err
	}
	a.warnUnresolvedHosts(unresolved)
	a.proxies.Store(&proxies)
	return nil
}

func (a *Authorizer) warnUnresolvedHosts(hosts []string) {
	if len(hosts) > 0 {
		a.log.Warn("cannot resolve allowed hosts; they will be refused", "hosts", hosts)
	}
}

// Authorize returns an error like Hadoop's AuthorizationException if peer may not use protocol.
func (a *Authorizer) Authorize(peer *hadooprpc.Peer, protocol string, groups Groups) error {
	if err := checkImpersonation(*a.proxies.Load(), peer, groups); err != nil {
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

	service := (*a.services.Load())[key]
	user := hadooprpc.ShortUserName(peer.User)
	allowed, err := service.users.containsUser(user, groups)
	if err == nil && allowed {
		var blocked bool
		blocked, err = service.blockedUsers.containsUser(user, groups)
		allowed = !blocked
	}
	if err != nil || !allowed {
		reason := "denied by configured ACL"
		if err != nil {
			reason = err.Error()
		}
		return fmt.Errorf("User %s is not authorized for protocol interface %s: %s",
			formatUser(peer), protocol, reason)
	}

	if !service.hosts.contains(peer.Addr) || service.blockedHosts.contains(peer.Addr) {
		return fmt.Errorf("Host %s is not authorized for protocol interface %s",
			peer.Addr.Unmap(), protocol)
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
