package kerberos

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/client"
	"github.com/oiweiwei/gokrb5.fork/v9/credentials"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"redoubt/dfs"
)

// Login holds the Kerberos credentials of one principal. It fetches tickets on demand and caches
// them for most of their lifetime. It is safe for concurrent use, and its errors are
// dfs.Authentication.
//
// With a keytab it logs in again whenever necessary. With a ticket cache it renews the ticket in
// memory for as long as the KDC allows, and picks up new tickets that kinit writes.
type Login struct {
	conf          *Config
	principal     string
	keytab, cache string // paths of the keytab and the ticket cache; exactly one is set

	mu      sync.Mutex        // held during KDC requests, so each ticket is fetched only once
	tickets map[string]ticket // cached tickets, keyed by service principal
	renewal *time.Timer       // renews a ticket-granting ticket that came from kinit
	renewAt time.Time         // by the wall clock, like the ticket's end
	closed  bool
}

// ticket is a Kerberos ticket with its session key and lifetime.
type ticket struct {
	messages.Ticket
	key                   types.EncryptionKey
	start, end, renewTill time.Time
	authenticated         time.Time // authentication time by the KDC's clock
}

func ticketFromReply(r *messages.KDCRepFields) ticket {
	p := &r.DecryptedEncPart
	return ticket{r.Ticket, p.Key, time.Now(), p.EndTime, p.RenewTill, p.AuthTime}
}

// refreshTime returns the time at which four fifths of the ticket's lifetime have passed.
func (t *ticket) refreshTime() time.Time { return t.end.Add(-t.end.Sub(t.start) / 5) }

func authErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Authentication, format, args...)
}

// LoginFromKeytab returns a Login that uses a keytab file. It checks that the keys are present, but
// does not contact the KDC; see EnsureTGT.
func LoginFromKeytab(conf *Config, principal, keytabFile string) (*Login, error) {
	principal = conf.WithDefaultRealm(principal)
	if _, err := readKeytab(keytabFile, principal); err != nil {
		return nil, authErrorf("%v", err)
	}
	return &Login{conf: conf, principal: principal, keytab: keytabFile, tickets: map[string]ticket{}}, nil
}

// LoginFromTicketCache returns a Login that uses the tickets stored by kinit. An empty name selects
// KRB5CCNAME, or else kinit's default.
func LoginFromTicketCache(conf *Config, name string) (*Login, error) {
	name = cmp.Or(name, os.Getenv("KRB5CCNAME"))
	file, err := conf.ticketCachePath(name)
	if err != nil {
		return nil, authErrorf("%v", err)
	}
	l := &Login{conf: conf, cache: file, tickets: map[string]ticket{}}
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.readTicketCacheLocked()
	if err != nil && name == "" && conf.hasNonFileTicketCache() {
		return nil, authErrorf("%v with KRB5CCNAME=FILE:%s, because the cache %s of krb5.conf is not a file",
			err, file, conf.cacheName)
	}
	if err != nil {
		return nil, authErrorf("%v", err)
	}
	return l, nil
}

// Principal returns the fully qualified principal, such as "alice@EXAMPLE.COM".
func (l *Login) Principal() string { return l.principal }

// Config returns the login's Kerberos configuration.
func (l *Login) Config() *Config { return l.conf }

// EnsureTGT obtains a ticket-granting ticket unless one is cached. It fails if no KDC responds, or
// if the keytab's keys don't match the KDC's.
func (l *Login) EnsureTGT() error {
	_, err := l.getOrFetchTicket(l.ticketGrantingServicePrincipal())
	return err
}

// ClockSkew logs in with the keytab and returns how far the KDC's clock is ahead, to the second.
func (l *Login) ClockSkew() (ahead time.Duration, err error) {
	err = convertPanicToError(func() error {
		t, err := l.fetchTGTWithKeytab()
		ahead = t.authenticated.Sub(t.start.Truncate(time.Second))
		return err
	})
	return ahead, err
}

// DropServiceTicket forgets a cached ticket that a service rejected, e.g. after a key change.
func (l *Login) DropServiceTicket(service string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.tickets, l.addRealmToServicePrincipal(service))
}

// Close stops the ticket renewal. It may be called on a nil Login.
func (l *Login) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.renewal != nil {
		l.renewal.Stop()
	}
}

// ticketGrantingServicePrincipal returns the principal of the ticket-granting service in the
// login's realm.
func (l *Login) ticketGrantingServicePrincipal() string {
	_, realm := splitRealm(l.principal)
	return "krbtgt/" + realm + "@" + realm
}

// addRealmToServicePrincipal appends a realm to a service principal that has none: the realm of the
// service's host if known, and otherwise the login's.
func (l *Login) addRealmToServicePrincipal(service string) string {
	if strings.Contains(service, "@") {
		return service
	}
	_, host := ServiceAndHost(service)
	_, own := splitRealm(l.principal)
	return service + "@" + cmp.Or(l.conf.RealmForHost(host), own)
}

func (l *Login) getOrFetchTicket(service string) (ticket, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, err := l.getOrFetchTicketLocked(l.addRealmToServicePrincipal(service))
	if err != nil {
		return t, authErrorf("%s can't get a Kerberos ticket for %s: %v", l.principal, service, err)
	}
	return t, nil
}

// getOrFetchTicketLocked returns a cached ticket or fetches a new one. If the KDC is unreachable,
// the old ticket is used until it expires.
func (l *Login) getOrFetchTicketLocked(service string) (t ticket, err error) {
	old := l.tickets[service]
	if time.Now().Before(old.refreshTime()) {
		return old, nil
	}
	err = convertPanicToError(func() (err error) {
		switch {
		case service != l.ticketGrantingServicePrincipal():
			t, err = l.requestServiceTicketLocked(service)
		case l.keytab != "":
			t, err = l.fetchTGTWithKeytab()
		default:
			t, err = l.cachedTGTLocked()
		}
		return err
	})
	if err == nil {
		l.tickets[service] = t
	} else if time.Now().Before(old.end) {
		return old, nil
	}
	return t, err
}

// newKDCClient returns a single-use gokrb5 client, which avoids gokrb5's renewal goroutines.
func (l *Login) newKDCClient(keys credentials.Keyset) *client.Client {
	name, realm := splitRealm(l.principal)
	c := client.NewWithKeytab(name, realm, keytab.New(), l.conf.cloneForKDCClient(), client.DisablePAFXFAST(true))
	c.Credentials.WithEncryptionKey(keys...) // pass keys, not a keytab, so that gokrb5 ignores key versions
	return c
}

// fetchTGTWithKeytab obtains a ticket-granting ticket. It rereads the keytab each time, because an
// administrator may have replaced the keys.
//
// Version numbers only determine the order in which keys are tried. They are often wrong, because
// ktutil writes any number that it is given.
func (l *Login) fetchTGTWithKeytab() (ticket, error) {
	keys, err := readKeytab(l.keytab, l.principal)
	if err != nil {
		return ticket{}, err
	}
	for _, set := range groupKeysByVersion(keys.Entries) {
		var t ticket
		t, err = l.fetchTGTWithKeys(set)
		if err == nil {
			return t, nil
		}
		if !isWrongKeyError(err) {
			break
		}
	}
	return ticket{}, fmt.Errorf("login with the keytab %s at the KDC configured in %s: %w", l.keytab, l.conf.file, explainKDCError(err))
}

func (l *Login) fetchTGTWithKeys(keys credentials.Keyset) (ticket, error) {
	name, realm := splitRealm(l.principal)
	req, err := messages.NewASReqForTGT(realm, l.conf.Config, types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, name))
	if err != nil {
		return ticket{}, err
	}
	req.ReqBody.EType = slices.DeleteFunc(aesEncryptionTypes(), func(typ int32) bool { return !hasKeyType(keys, typ) })
	c := l.newKDCClient(keys)
	defer c.Destroy()
	reply, err := c.ASExchange(realm, req, 0)
	return ticketFromReply(&reply.KDCRepFields), err
}

// isWrongKeyError reports whether a login failed because the KDC has a different key.
func isWrongKeyError(err error) bool {
	causes := []string{"KDC_ERR_PREAUTH_FAILED", "KDC_ERR_ETYPE_NOSUPP", "KRB_AP_ERR_BAD_INTEGRITY",
		"error decrypting", "matching key not found"}
	return slices.ContainsFunc(causes, func(cause string) bool { return strings.Contains(err.Error(), cause) })
}

// requestServiceTicketLocked fetches a ticket for a service. For a service in another realm, it
// first fetches a cross-realm ticket-granting ticket.
func (l *Login) requestServiceTicketLocked(service string) (ticket, error) {
	_, realm := splitRealm(service)
	_, own := splitRealm(l.principal)
	tgt, err := l.getOrFetchTicketLocked("krbtgt/" + realm + "@" + own)
	if err != nil {
		return ticket{}, err
	}
	return l.sendTGSRequest(service, &tgt, false)
}

func (l *Login) sendTGSRequest(service string, tgt *ticket, renew bool) (ticket, error) {
	name, realm := splitRealm(service)
	c := l.newKDCClient(nil)
	defer c.Destroy()
	_, reply, err := c.TGSREQGenerateAndExchange(types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, name), realm, tgt.Ticket, tgt.key, renew)
	return ticketFromReply(&reply.KDCRepFields), explainKDCError(err)
}

// explainKDCError adds the likely cause and remedy to a gokrb5 error that it recognizes.
func explainKDCError(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	for _, known := range [][2]string{
		{"no KDCs defined", "krb5.conf names no KDC for the realm: add one under [realms]"},
		{"lookup _kerberos._", "neither krb5.conf nor DNS names a KDC for the realm: add one under [realms]"},
		{"Networking_Error", "no KDC responds: start it, or correct the line kdc in krb5.conf"},
		{"KRB_AP_ERR_SKEW", "the clocks of this machine and the KDC differ: run NTP"},
		{"KRB_AP_ERR_TKT_EXPIRED", "the ticket has expired: run kinit"},
		{"when requesting for krbtgt/", "the service is in another realm, and the KDC has no trust with it: use a principal of that realm, or add the trust"},
		{"KDC_ERR_S_PRINCIPAL_UNKNOWN", "the KDC doesn't know the service: add its principal, or call the server by the name in its principal"},
		{"KDC_ERR_C_PRINCIPAL_UNKNOWN", "the KDC doesn't know the principal: add it with kadmin addprinc"},
		{"KDC_ERR_PREAUTH_FAILED", keyMismatchHint},
		{"password/keytab incorrect", keyMismatchHint},
	} {
		if strings.Contains(text, known[0]) {
			return fmt.Errorf("%s (%s)", known[1], strings.TrimSpace(text[max(0, strings.LastIndex(text, "KRB Error:"), strings.LastIndex(text, "dial ")):]))
		}
	}
	return err
}

const keyMismatchHint = "the KDC has a different key: regenerate the keytab with kadmin ktadd"

// cachedTGTLocked returns the longest-lived ticket-granting ticket: the one in memory, or a newer
// one from the ticket cache.
func (l *Login) cachedTGTLocked() (ticket, error) {
	err := l.readTicketCacheLocked()
	t := l.tickets[l.ticketGrantingServicePrincipal()]
	if err == nil && !time.Now().Before(t.end) {
		err = fmt.Errorf("the ticket in %s has expired: run kinit", l.cache)
	}
	return t, err
}

func (l *Login) readTicketCacheLocked() error {
	cache, err := readTicketCache(l.cache)
	if err != nil {
		return err
	}
	owner := cache.GetClientPrincipalName().PrincipalNameString() + "@" + cache.GetClientRealm()
	if l.principal == "" {
		l.principal = owner
	} else if owner != l.principal {
		return fmt.Errorf("%s now has the tickets of %s", l.cache, owner)
	}
	for _, e := range cache.GetEntries() {
		service := e.Server.PrincipalName.PrincipalNameString() + "@" + e.Server.Realm
		t := ticket{key: e.Key, start: e.AuthTime, end: e.EndTime, renewTill: e.RenewTill}
		if t.end.After(l.tickets[service].end) && convertPanicToError(func() error { return t.Unmarshal(e.Ticket) }) == nil {
			l.tickets[service] = t
		}
	}
	l.scheduleRenewalLocked()
	return nil
}

// scheduleRenewalLocked schedules the renewal of the ticket-granting ticket even if it is unused,
// because an expired ticket can't be renewed.
func (l *Login) scheduleRenewalLocked() {
	if l.renewal != nil {
		l.renewal.Stop()
	}
	t := l.tickets[l.ticketGrantingServicePrincipal()]
	left := time.Until(t.end)
	if !l.closed && t.renewTill.After(t.end) && left > time.Second {
		delay := max(time.Until(t.refreshTime()), left/4)
		l.renewAt = time.Now().Round(0).Add(delay)
		l.renewal = time.AfterFunc(min(delay, renewalCheckInterval), l.renewTGTIfDue)
	}
}

// renewalCheckInterval limits each wait for a renewal, because timers stop during a suspend.
const renewalCheckInterval = time.Minute

func (l *Login) renewTGTIfDue() {
	l.mu.Lock()
	delay := time.Until(l.renewAt)
	if delay > 0 && !l.closed {
		l.renewal.Reset(min(delay, renewalCheckInterval))
	}
	l.mu.Unlock()
	if delay <= 0 {
		l.renewTGT()
	}
}

func (l *Login) renewTGT() {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.tickets[l.ticketGrantingServicePrincipal()]
	// Ignore a failed renewal: it is retried later, and callers see an error only if the ticket
	// expires.
	_ = convertPanicToError(func() error {
		t, err := l.sendTGSRequest(l.ticketGrantingServicePrincipal(), &old, true)
		if err == nil {
			l.tickets[l.ticketGrantingServicePrincipal()] = t
		}
		return err
	})
	l.scheduleRenewalLocked()
}
