package authorize

import (
	"net/netip"

	"redoubt/internal/site"
	"redoubt/internal/wire/hadooprpc"
)

// AccessList is a Hadoop ACL of users and groups, such as "ann,bob staff" or "*". It is for
// servers, like the KMS, that make their own authorization decisions.
type AccessList struct{ acl acl }

// ParseAccessList parses an ACL in Hadoop's format.
func ParseAccessList(text string) AccessList { return AccessList{parseACL(text)} }

// Contains reports whether the list names the user or a group of the user. On error, deny access.
func (l AccessList) Contains(user string, groups Groups) (bool, error) {
	return l.acl.containsUser(user, groups)
}

// ProxyUsers holds impersonation rules for a server, such as the KMS, whose settings are not under
// hadoop.proxyuser. The zero value allows no impersonation.
type ProxyUsers struct{ byUser map[string]*proxyRule }

// ReadProxyUsers reads the settings PREFIX.USER.users, .groups and .hosts. prefix ends in a dot.
func ReadProxyUsers(conf *site.Conf, prefix string) (ProxyUsers, error) {
	byUser, _, err := readProxyRules(conf, prefix)
	return ProxyUsers{byUser}, err
}

// Authorize returns an error unless the real user may impersonate user from the given address.
func (p ProxyUsers) Authorize(realUser, user string, from netip.Addr, groups Groups) error {
	return checkImpersonation(p.byUser, &hadooprpc.Peer{User: user, RealUser: realUser, Addr: from}, groups)
}
