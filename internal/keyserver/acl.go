package keyserver

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/internal/node/authorize"
	"redoubt/internal/site"
)

// The KMS operations, named as in the settings hadoop.kms.acl.OP and hadoop.kms.blacklist.OP.
const (
	opCreate      = "CREATE"
	opDelete      = "DELETE"
	opRoll        = "ROLLOVER"
	opGet         = "GET"
	opNames       = "GET_KEYS"
	opMetadata    = "GET_METADATA"
	opSetMaterial = "SET_KEY_MATERIAL"
	opGenerate    = "GENERATE_EEK"
	opDecrypt     = "DECRYPT_EEK"
)

// Access types that a key's ACL can grant. opGenerate and opDecrypt are access types too.
const (
	keyManage = "MANAGEMENT"
	keyRead   = "READ"
	keyAll    = "ALL"
)

// The prefixes of the settings in kms-acls.xml.
const (
	allowPrefix     = "hadoop.kms.acl."
	blacklistPrefix = "hadoop.kms.blacklist."
	keyPrefix       = "key.acl."
	defaultPrefix   = "default.key.acl."
	whitelistPrefix = "whitelist.key.acl."
)

// aclAttribute is the key attribute that names the key's ACL.
const aclAttribute = "key.acl.name"

// ACLs holds the access control lists of kms-acls.xml, like KMSACLs in Hadoop. A caller needs
// permission for both the operation and the key. A nil ACLs allows everything.
type ACLs struct {
	lists     map[string]authorize.AccessList // access lists by setting name
	hasKeyACL map[string]bool                 // keys with their own ACLs, to which the defaults don't apply
}

// ReadACLs parses the settings of kms-acls.xml. It rejects unknown names, because a misspelled
// blacklist would silently block no one.
func ReadACLs(conf *site.Conf) (*ACLs, error) {
	acls := &ACLs{lists: map[string]authorize.AccessList{}, hasKeyACL: map[string]bool{}}
	ops := []string{
		opCreate, opDelete, opRoll, opGet, opNames, opMetadata, opSetMaterial, opGenerate, opDecrypt,
	}
	accessTypes := []string{keyManage, opGenerate, opDecrypt, keyRead}

	for _, name := range conf.NamesWithPrefix("") {
		// The prefix of a setting determines which words may follow its last dot.
		cut := strings.LastIndexByte(name, '.') + 1
		prefix := name[:cut]
		var known []string
		switch key, ofKey := strings.CutPrefix(prefix, keyPrefix); {
		case prefix == allowPrefix || prefix == blacklistPrefix:
			known = ops
		case prefix == defaultPrefix || prefix == whitelistPrefix:
			known = accessTypes
		case ofKey && len(key) > 1:
			known = append(accessTypes, keyAll)
			acls.hasKeyACL[key[:len(key)-1]] = true
		}
		if !slices.Contains(known, name[cut:]) {
			return nil, fmt.Errorf("%s: %s is not a KMS ACL: correct or remove it", conf.Origin(name), name)
		}

		text, _ := conf.Lookup(name)
		acls.lists[name] = authorize.ParseAccessList(text)
	}
	return acls, nil
}

// aclIncludesCaller reports whether the ACL with the given setting name includes the caller. It
// returns ifUnset if there is no such ACL, and onError if the group lookup fails.
func (a *ACLs) aclIncludesCaller(setting string, req *request, ifUnset, onError bool) bool {
	list, ok := a.lists[setting]
	if !ok {
		return ifUnset
	}

	included, err := list.Contains(req.user, req.s.cfg.Groups)
	if err != nil {
		req.s.cfg.Log.Warn("cannot check an ACL; refusing the request", "acl", setting, "err", err)
		return onError
	}
	return included
}

func (a *ACLs) allowsOperation(req *request, op string) bool {
	if a == nil {
		return true
	}
	return a.aclIncludesCaller(allowPrefix+op, req, true, false) &&
		!a.aclIncludesCaller(blacklistPrefix+op, req, false, true)
}

func (a *ACLs) allowsKeyAccess(req *request, aclName, accessType string) bool {
	if a == nil || a.aclIncludesCaller(whitelistPrefix+accessType, req, false, false) {
		return true
	}
	if a.hasKeyACL[aclName] {
		return a.aclIncludesCaller(keyPrefix+aclName+"."+accessType, req, false, false) ||
			a.aclIncludesCaller(keyPrefix+aclName+"."+keyAll, req, false, false)
	}
	return a.aclIncludesCaller(defaultPrefix+accessType, req, false, false)
}

// ACLFile is the name of the file with a key server's ACLs.
const ACLFile = "kms-acls.xml"

// WatchACLs reads an ACL file and returns a getter for the ACLs that reloads it as needed.
func WatchACLs(name string, readFile func(string) ([]byte, error), log *slog.Logger) (func() *ACLs, error) {
	w := &aclWatcher{name: name, readFile: readFile, log: log}
	var err error
	w.acls, err = w.loadACLs()
	return w.currentACLs, err
}

// aclReloadInterval is how long ACLs are cached before the file is read again.
const aclReloadInterval = time.Second

// aclWatcher reloads an ACL file that may change while the server runs.
type aclWatcher struct {
	name     string
	readFile func(string) ([]byte, error)
	log      *slog.Logger

	mu      sync.Mutex
	acls    *ACLs
	checked time.Time
	lastErr string // last reload error, kept to avoid logging it repeatedly
}

func (w *aclWatcher) loadACLs() (*ACLs, error) {
	conf, err := site.Load(site.Sources{Files: []string{w.name}, ReadFile: w.readFile}, nil)
	if err != nil {
		return nil, err
	}
	return ReadACLs(conf)
}

// currentACLs returns the ACLs. If the file is now missing or invalid, the last valid ones apply.
func (w *aclWatcher) currentACLs() *ACLs {
	w.mu.Lock()
	defer w.mu.Unlock()

	if time.Since(w.checked) < aclReloadInterval {
		return w.acls
	}

	w.checked = time.Now()
	acls, err := w.loadACLs()
	if err == nil {
		w.acls, w.lastErr = acls, ""
	} else if err.Error() != w.lastErr {
		w.lastErr = err.Error()
		w.log.Error("cannot reload the ACLs; keeping the previous ones", "file", w.name, "err", err)
	}
	return w.acls
}
