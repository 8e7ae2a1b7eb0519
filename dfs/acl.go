package dfs

import (
	"slices"
	"strings"
)

// ACLType is the type of an ACL entry (AclEntryType in HDFS). The values are HDFS's wire values and
// define the sort order of entries.
type ACLType uint8

// ACL entry types. A user or group entry without a name applies to the file's owner or group. The
// mask caps the permissions of all entries except those for the owner and for "other".
const (
	ACLUser  ACLType = 0
	ACLGroup ACLType = 1
	ACLMask  ACLType = 2
	ACLOther ACLType = 3
)

// ACLScope distinguishes access entries, which control access to the inode, from default entries,
// which new children of a directory inherit. The values are HDFS's wire values.
type ACLScope uint8

// The scopes of ACL entries.
const (
	ACLAccess  ACLScope = 0
	ACLDefault ACLScope = 1
)

// MaxACLEntries is the maximum number of entries in each scope of an ACL.
const MaxACLEntries = 32

// ACLEntry is one entry of an access control list.
type ACLEntry struct {
	Type  ACLType
	Scope ACLScope
	Perm  Access
	Name  string // user or group name; empty for owner, owning group, mask and other
}

// ACLStatus is the result of getAclStatus. Entries holds only the extended entries. It omits those
// that Mode already expresses: the owner entry, the other entry, and the mask (or the group entry
// if there are no named entries). ExpandACLWithMode restores them.
type ACLStatus struct {
	Owner, Group string
	Mode         Mode
	Entries      []ACLEntry
}

var aclTypes = [...]string{ACLUser: "user", ACLGroup: "group", ACLMask: "mask", ACLOther: "other"}

// String formats the entry as getfacl does: [default:]TYPE:NAME:rwx.
func (e ACLEntry) String() string {
	s := e.Perm.RWXString()
	if int(e.Type) < len(aclTypes) {
		s = aclTypes[e.Type] + ":" + e.Name + ":" + s
	}
	if e.Scope == ACLDefault {
		s = "default:" + s
	}
	return s
}

// RWXString returns the three-character form of a, such as "r-x".
func (a Access) RWXString() string {
	b := []byte("rwx")
	for i := range b {
		if a&(4>>i) == 0 {
			b[i] = '-'
		}
	}
	return string(b)
}

// ParseACL parses a comma-separated list of entries in setfacl syntax, [default:]TYPE:[NAME]:rwx.
// If hasPermissions is false, the entries lack the rwx field, as when naming entries to remove.
// Errors have kind IllegalArgument and Hadoop's wording.
func ParseACL(spec string, hasPermissions bool) ([]ACLEntry, error) {
	var list []ACLEntry
	for _, text := range strings.Split(spec, ",") {
		if text == "" {
			continue
		}
		entry, err := parseACLEntry(text, hasPermissions)
		if err != nil {
			return nil, err
		}
		list = append(list, entry)
	}
	return list, nil
}

func parseACLEntry(text string, hasPermissions bool) (entry ACLEntry, err error) {
	invalid := Errorf(IllegalArgument, "Invalid <aclSpec> : %s", text)

	fields := strings.Split(text, ":")
	for len(fields) > 0 && fields[len(fields)-1] == "" { // ignore trailing empty fields
		fields = fields[:len(fields)-1]
	}
	take := func() (field string, ok bool) {
		if len(fields) == 0 {
			return "", false
		}
		field, fields = fields[0], fields[1:]
		return field, true
	}

	if len(fields) > 0 && fields[0] == "default" {
		entry.Scope, fields = ACLDefault, fields[1:]
	}

	typeName, ok := take()
	if !ok {
		return entry, invalid
	}
	typeIndex := slices.Index(aclTypes[:], strings.ToLower(typeName))
	if typeIndex < 0 {
		return entry, Errorf(IllegalArgument, "Invalid type of acl in <aclSpec> :%s", text)
	}
	entry.Type = ACLType(typeIndex)
	entry.Name, _ = take()

	if hasPermissions {
		rwx, ok := take()
		if !ok {
			return entry, invalid
		}
		entry.Perm, ok = parseRWXPermissions(rwx)
		if !ok {
			return entry, Errorf(IllegalArgument, "Invalid permission in <aclSpec> : %s", text)
		}
	}

	if len(fields) > 0 {
		return entry, invalid
	}
	return entry, nil
}

func parseRWXPermissions(s string) (Access, bool) {
	for a := Access(0); a < 8; a++ {
		if a.RWXString() == s {
			return a, true
		}
	}
	return 0, false
}
