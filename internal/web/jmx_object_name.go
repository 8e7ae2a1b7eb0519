package web

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// objectName is a JMX ObjectName, DOMAIN:KEY=VALUE,..., with unordered keys. In a pattern, *
// matches any text and ? any character, and a * in the key list allows additional keys.
type objectName struct {
	domain          string
	keys            map[string]string
	allowsExtraKeys bool // whether the key list contains the wildcard *
}

// parseObjectName parses a name or pattern. The empty string matches all names.
func parseObjectName(text string) (objectName, error) {
	text = cmp.Or(text, "*:*")
	domain, list, ok := strings.Cut(text, ":")
	name := objectName{domain: domain, keys: map[string]string{}}
	if !ok || list == "" {
		return name, fmt.Errorf("%q is not a valid bean name: want DOMAIN:KEY=VALUE,KEY=VALUE, "+
			"such as Hadoop:service=NameNode,name=NameNodeInfo, or Hadoop:*", text)
	}

	for item := range strings.SplitSeq(list, ",") {
		key, value, ok := strings.Cut(item, "=")
		_, repeated := name.keys[key]
		switch {
		case item == "*" && !name.allowsExtraKeys:
			name.allowsExtraKeys = true
		case !ok || key == "" || repeated:
			return name, fmt.Errorf("%q is not a valid bean name: %q is not KEY=VALUE, or is repeated", text, item)
		default:
			name.keys[key] = value
		}
	}
	return name, nil
}

// matches reports whether the given bean name matches the pattern n.
func (n objectName) matches(text string) bool {
	name, err := parseObjectName(text)
	if err != nil || !matchWildcard(n.domain, name.domain) {
		return false
	}
	hasExtraKeys := len(name.keys) > len(n.keys)
	if len(name.keys) < len(n.keys) || hasExtraKeys && !n.allowsExtraKeys {
		return false
	}

	return !slices.ContainsFunc(slices.Collect(maps.Keys(n.keys)), func(key string) bool {
		value, ok := name.keys[key]
		return !ok || !matchWildcard(n.keys[key], value)
	})
}

// matchWildcard reports whether name matches pattern, in which * matches any text and ? any byte.
// It backtracks only to the last star, so the time is bounded by the product of the lengths.
func matchWildcard(pattern, name string) bool {
	// star is the index of the last * in pattern, which has matched name up to starEnd so far.
	star, starEnd := -1, 0
	p, n := 0, 0
	for n < len(name) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, starEnd = p, n
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == name[n]):
			p++
			n++
		case star >= 0:
			starEnd++
			p, n = star+1, starEnd
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}
