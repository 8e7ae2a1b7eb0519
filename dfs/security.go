package dfs

import "strings"

// Token is a secret that a NameNode has issued. A delegation token lets a job act as its user
// without a Kerberos ticket. A block token lets a client read or write one block.
type Token struct {
	Identifier []byte // encodes what the token permits; the format depends on Kind
	Password   []byte // the NameNode's signature of Identifier
	Kind       string // token type, such as "HDFS_DELEGATION_TOKEN" or "HDFS_BLOCK_TOKEN"
	Service    string // the cluster that a delegation token is for: "10.0.0.1:8020", or "ha-hdfs:NAME"
}

// Protection is a set of SASL quality-of-protection (QOP) levels. The bit values are from RFC 4752.
type Protection uint8

// SASL protection levels. Each level includes the protection of the preceding ones.
const (
	ProtectAuthentication Protection = 1 << iota // the peers authenticate each other
	ProtectIntegrity                             // messages are also signed
	ProtectPrivacy                               // messages are encrypted as well as signed
)

var protectionNames = [...]string{"authentication", "integrity", "privacy"}

// ParseProtection parses the values of hadoop.rpc.protection or dfs.data.transfer.protection. It
// returns the empty set if there are no items.
func ParseProtection(items []string) (set Protection, err error) {
next:
	for _, item := range items {
		for bit, name := range protectionNames {
			if strings.EqualFold(strings.TrimSpace(item), name) {
				set |= 1 << bit
				continue next
			}
		}
		return 0, Errorf(IllegalArgument, "%q is not one of %s", item, strings.Join(protectionNames[:], ", "))
	}
	return set, nil
}

// Strongest returns the strongest SASL protection level in the set p, or 0 if p is empty.
func (p Protection) Strongest() Protection {
	level := ProtectPrivacy
	for level != 0 && p&level == 0 {
		level >>= 1
	}
	return level
}

// String returns the levels in configuration syntax, such as "integrity,privacy".
func (p Protection) String() string {
	var names []string
	for bit, name := range protectionNames {
		if p&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}
