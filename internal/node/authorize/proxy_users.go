package authorize

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/internal/protocol"
	"redoubt/internal/site"
	"redoubt/internal/wire/hadooprpc"
)

// ProxyPrefix starts the impersonation settings hadoop.proxyuser.USER.users, .groups and .hosts.
const ProxyPrefix = "hadoop.proxyuser."

// proxyRule lists the users that one proxy user may impersonate, and from which hosts.
type proxyRule struct {
	users, groups string
	allowed       acl
	hosts         hostList
}

// readProxyRules returns each proxy user's rule by short name, and the unresolved host names.
func readProxyRules(conf *site.Conf, prefix string) (map[string]*proxyRule, []string, error) {
	proxies := map[string]*proxyRule{}
	var errs []error
	var unresolved []string
	for _, key := range conf.NamesWithPrefix(prefix) {
		user, what, ok := cutLastDot(strings.TrimPrefix(key, prefix))
		value, _ := conf.Lookup(key)
		if !ok || user == "" {
			continue
		}
		p := proxies[user]
		if p == nil {
			p = &proxyRule{}
			proxies[user] = p
		}
		switch what {
		case "users":
			p.users = value
		case "groups":
			p.groups = value
		case "hosts":
			var err error
			if p.hosts, err = parseHostList(value, resolveHost); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s: %w", conf.Origin(key), key, err))
			}
			unresolved = append(unresolved, p.hosts.unresolved...)
		}
	}
	for _, p := range proxies {
		p.allowed = newACL(p.users, p.groups)
	}
	return proxies, unresolved, errors.Join(errs...)
}

// IsProxyUserSetting reports whether key is a proxy user setting.
func IsProxyUserSetting(key string) bool {
	rest, ok := strings.CutPrefix(key, ProxyPrefix)
	user, what, cut := cutLastDot(rest)
	return ok && cut && user != "" && (what == "users" || what == "groups" || what == "hosts")
}

// cutLastDot splits s around its last dot and reports whether there is one.
func cutLastDot(s string) (before, after string, ok bool) {
	i := strings.LastIndexByte(s, '.')
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+1:], true
}

// checkImpersonation returns an error if the peer's real user may not impersonate its effective
// user. Peers with a delegation token pass, as they were checked when the token was issued.
func checkImpersonation(proxies map[string]*proxyRule, peer *hadooprpc.Peer, groups Groups) error {
	if peer.RealUser == "" || peer.Proof != nil && peer.Proof.Method == protocol.AuthToken {
		return nil
	}
	real := peer.RealUser
	if peer.Proof != nil {
		real = peer.Proof.Principal
	}
	p := proxies[hadooprpc.ShortUserName(peer.RealUser)]
	in := false
	if p != nil {
		var err error
		if in, err = p.allowed.containsUser(hadooprpc.ShortUserName(peer.User), groups); err != nil {
			return fmt.Errorf("User: %s is not allowed to impersonate %s: %w", real, peer.User, err)
		}
	}
	if !in {
		return fmt.Errorf("User: %s is not allowed to impersonate %s", real, peer.User)
	}
	if !p.hosts.contains(peer.Addr) {
		return fmt.Errorf("Unauthorized connection for super-user: %s from IP /%s", real, peer.Addr.Unmap())
	}
	return nil
}
