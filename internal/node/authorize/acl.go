package authorize

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// acl lists users and groups: "user,user group,group", or "*" for all. The zero value is empty.
type acl struct {
	all           bool
	users, groups []string
}

// parseACL parses a hadoop-policy.xml ACL. An ACL that starts with a space lists only groups.
func parseACL(text string) acl {
	if strings.TrimSpace(text) == "*" {
		return acl{all: true}
	}
	users, groups, _ := strings.Cut(text, " ")
	return newACL(users, groups)
}

func newACL(users, groups string) acl {
	return acl{
		all:    strings.TrimSpace(users) == "*" || strings.TrimSpace(groups) == "*",
		users:  splitCommaList(users),
		groups: splitCommaList(groups),
	}
}

// splitCommaList splits text at commas and drops empty items.
func splitCommaList(text string) (list []string) {
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			list = append(list, item)
		}
	}
	return list
}

// Groups returns the groups of a user, given the short name.
type Groups func(user string) ([]string, error)

// containsUser reports whether the ACL matches a user, looking up groups only if needed. On error
// the caller must deny access, whether the ACL is an allow list or a block list.
func (a *acl) containsUser(user string, groups Groups) (bool, error) {
	if a.all || slices.Contains(a.users, user) {
		return true, nil
	}
	if len(a.groups) == 0 {
		return false, nil
	}

	userGroups, err := groups(user)
	if err != nil {
		return false, fmt.Errorf("the groups of %s can't be looked up: %w", user, err)
	}
	return slices.ContainsFunc(userGroups, func(g string) bool { return slices.Contains(a.groups, g) }), nil
}

// hostList lists addresses, networks (10.0.0.0/8) and host names, or "*". The zero value is empty.
type hostList struct {
	all        bool
	nets       []netip.Prefix
	unresolved []string // host names that could not be resolved
}

// parseHostList parses a list of hosts. Host names are resolved only here, once per refresh.
func parseHostList(text string, resolve func(host string) ([]netip.Addr, error)) (list hostList, err error) {
	if strings.TrimSpace(text) == "*" {
		return hostList{all: true}, nil
	}

	for _, item := range splitCommaList(text) {
		if strings.Contains(item, "/") {
			prefix, err := netip.ParsePrefix(item)
			if err != nil {
				return list, fmt.Errorf("%q is not ADDRESS/BITS", item)
			}
			list.nets = append(list.nets, prefix.Masked())
			continue
		}

		addrs := []netip.Addr{}
		if addr, err := netip.ParseAddr(item); err == nil {
			addrs = append(addrs, addr)
		} else if addrs, err = resolve(item); err != nil {
			list.unresolved = append(list.unresolved, item)
			continue
		}
		for _, addr := range addrs {
			addr = addr.Unmap().WithZone("")
			list.nets = append(list.nets, netip.PrefixFrom(addr, addr.BitLen()))
		}
	}
	return list, nil
}

func (l *hostList) contains(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	return l.all || slices.ContainsFunc(l.nets, func(p netip.Prefix) bool { return p.Contains(addr) })
}

func resolveHost(host string) ([]netip.Addr, error) {
	ips, err := net.LookupIP(host)
	if err != nil {
		return nil, err
	}

	var addrs []netip.Addr
	for _, ip := range ips {
		if addr, ok := netip.AddrFromSlice(ip); ok {
			addrs = append(addrs, addr.Unmap())
		}
	}
	return addrs, nil
}
