package kerberos

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/chksumtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// Acceptor verifies the tickets that clients present to a service. It is safe for concurrent use.
type Acceptor struct {
	principal, file string
	skew            time.Duration // maximum clock skew
	replays         replayCache

	mu           sync.Mutex
	keys         []keytab.Entry                // keytab entries; copied on write
	keytabReadAt time.Time                     // last time the keytab was read
	ticketCache  map[ticketID]*decryptedTicket // tickets decrypted with the current keytab entries
}

// MaxToken is the maximum size in bytes of a client's first GSS-API token. Active Directory
// tickets, which list all of a user's groups, can reach 48,000 bytes.
const MaxToken = 64 << 10

// NewAcceptor returns an Acceptor for a principal whose keys are in a keytab file. The principal
// may be a pattern such as "HTTP/*"; see MatchesPrincipal.
func NewAcceptor(conf *Config, principal, keytabFile string) (*Acceptor, error) {
	if !strings.HasSuffix(principal, "*") {
		principal = conf.WithDefaultRealm(principal)
	}
	keys, err := readKeytab(keytabFile, principal)
	if err != nil {
		return nil, err
	}

	return &Acceptor{
		principal:    principal,
		file:         keytabFile,
		skew:         conf.LibDefaults.Clockskew,
		keys:         keys.Entries,
		keytabReadAt: time.Now(),
		ticketCache:  map[ticketID]*decryptedTicket{},
	}, nil
}

// Principal returns the service's fully qualified principal.
func (a *Acceptor) Principal() string { return a.principal }

// Accept verifies a client's first GSS-API token. If the client requested mutual authentication, it
// returns a reply to send back. Errors are dfs.Authentication and reveal the real cause, so log
// them but do not send them to the client.
func (a *Acceptor) Accept(token []byte) (gssContext *Context, reply []byte, err error) {
	var req messages.APReq
	var ticket *decryptedTicket
	err = convertPanicToError(func() (err error) {
		ticket, err = a.verifyGSSToken(token, &req)
		if err == nil && wantsMutualAuth(&req) {
			reply, err = ticket.buildAPRep(&req.Authenticator)
		}
		return err
	})
	if err != nil {
		return nil, nil, authErrorf("%v", err)
	}

	// The client's subkey, if it sent one, replaces the ticket's session key.
	auth := &req.Authenticator
	key := ticket.DecryptedEncPart.Key
	if len(auth.SubKey.KeyValue) > 0 {
		key = auth.SubKey
	}
	gssContext, err = newGSSContext(ticket.clientPrincipal(), key, flagSentByAcceptor, auth.SeqNumber)
	return gssContext, reply, err
}

// wantsMutualAuth reports whether the client requests mutual authentication, either in the options
// of the AP-REQ or in the GSS-API flags of its authenticator.
func wantsMutualAuth(req *messages.APReq) bool {
	if len(req.APOptions.Bytes) > 0 && types.IsFlagSet(&req.APOptions, flags.APOptionMutualRequired) {
		return true
	}

	sum := req.Authenticator.Cksum
	hasFlags := sum.CksumType == chksumtype.GSSAPI && len(sum.Checksum) > flagsOffset
	return hasFlags && sum.Checksum[flagsOffset]&flagMutual != 0
}

// verifyGSSToken parses a token into req, and returns its ticket if it passes all checks.
func (a *Acceptor) verifyGSSToken(token []byte, req *messages.APReq) (*decryptedTicket, error) {
	message, ok := decodeGSSToken(krb5MechOID+tokenTypeAPReq, token)
	if !ok || len(token) > MaxToken || req.Unmarshal(message) != nil {
		return nil, errors.New("the token is not a Kerberos ticket")
	}

	ticket, err := a.decryptTicket(&req.Ticket)
	if err != nil {
		return nil, err
	}
	return ticket, a.validateAPRequest(ticket, req)
}

// validateAPRequest performs the checks of RFC 4120, section 3.2.3. It does not compare addresses,
// which are meaningless behind a NAT.
func (a *Acceptor) validateAPRequest(ticket *decryptedTicket, req *messages.APReq) error {
	contents := &ticket.DecryptedEncPart
	auth := &req.Authenticator
	client := ticket.clientPrincipal()

	hasSeparator := func(part string) bool { return strings.ContainsAny(part, "/@") }
	if slices.ContainsFunc(contents.CName.NameString, hasSeparator) {
		return fmt.Errorf("the name %q could be mistaken for another principal's", contents.CName.NameString)
	}
	if _, err := ticket.Valid(a.skew); err != nil {
		return fmt.Errorf("the ticket of %s is not valid now. It expires at %s",
			client, contents.EndTime.Format(time.RFC3339))
	}

	if ticket.decryptAuthenticator(req) != nil {
		return fmt.Errorf("the client presents a ticket of %s, but doesn't have its key", client)
	}
	if auth.CRealm != contents.CRealm || !auth.CName.Equal(contents.CName) {
		return fmt.Errorf("the client presents a ticket of %s, but claims to be %s@%s",
			client, auth.CName.PrincipalNameString(), auth.CRealm)
	}

	if offset := time.Since(auth.CTime); offset.Abs() > a.skew {
		return fmt.Errorf("the clock of %s differs from this machine's by %v, over the limit of %v",
			client, offset.Abs().Round(time.Second), a.skew)
	}
	return a.replays.recordAuthenticatorIfNew(client, req.EncryptedAuthenticator.Cipher, 2*a.skew)
}

// decryptTicket decrypts a ticket for this service, or finds it in the cache. Like Hadoop, it tries
// every key of the ticket's encryption type, as keytab key versions are often wrong.
func (a *Acceptor) decryptTicket(encrypted *messages.Ticket) (*decryptedTicket, error) {
	id := newTicketID(encrypted)
	a.mu.Lock()
	cache := a.ticketCache
	cached := cache[id]
	a.mu.Unlock()
	if cached != nil {
		return cached, nil
	}

	// If no key fits, try again after rereading the keytab, which may have newer keys.
	for _, reload := range []bool{false, true} {
		for _, entry := range a.keytabEntries(reload) {
			isCandidate := entry.Key.KeyType == id.etype && entry.Principal.String() == id.service
			if isCandidate && encrypted.Decrypt(entry.Key) == nil {
				return a.cacheTicket(cache, id, encrypted.DecryptedEncPart)
			}
		}
	}

	if !MatchesPrincipal(a.principal, id.service) {
		return nil, fmt.Errorf("the ticket is for %q, and this service is %s", id.service, a.principal)
	}
	return nil, fmt.Errorf("no key in %s decrypts the ticket for %q, which has key version %d and type %d: "+
		"the KDC may have a newer key", a.file, id.service, encrypted.EncPart.KVNO, id.etype)
}

// cacheTicket adds a decrypted ticket to the given cache. A keytab reload replaces the cache map,
// so a ticket decrypted with an outdated key never enters the new cache.
func (a *Acceptor) cacheTicket(
	cache map[ticketID]*decryptedTicket, id ticketID, part messages.EncTicketPart,
) (*decryptedTicket, error) {
	ticket, err := newDecryptedTicket(part)
	if err != nil {
		return nil, err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if len(cache) >= maxCachedTickets {
		clear(cache)
	}
	cache[id] = ticket
	return ticket, nil
}

// keytabEntries returns the service's keys. If reload is set it rereads the keytab, at most once a
// second, because unauthenticated clients can trigger a reload.
func (a *Acceptor) keytabEntries(reload bool) []keytab.Entry {
	a.mu.Lock()
	defer a.mu.Unlock()
	if reload && time.Since(a.keytabReadAt) >= time.Second {
		a.keytabReadAt = time.Now()
		// If the keytab cannot be read, keep the old keys.
		if keys, err := readKeytab(a.file, a.principal); err == nil {
			a.keys = keys.Entries
			a.ticketCache = map[ticketID]*decryptedTicket{}
		}
	}
	return a.keys
}

// maxReplayCacheEntries is the maximum number of replay cache entries per principal.
const maxReplayCacheEntries = 500_000

// replayCache remembers authenticators while they are valid, to detect replays. It keeps two sets,
// and expires entries by periodically dropping the older set.
type replayCache struct {
	mu           sync.Mutex
	newer, older map[string]map[[16]byte]bool // authenticator hashes, keyed by principal
	rotatedAt    time.Time                    // when the older set was last dropped
}

func (r *replayCache) recordAuthenticatorIfNew(
	principal string, authenticator []byte, retention time.Duration,
) error {
	digest := sha256.Sum256(authenticator)
	sum := [16]byte(digest[:])

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer == nil || time.Since(r.rotatedAt) > retention {
		r.older = r.newer
		r.newer = map[string]map[[16]byte]bool{}
		r.rotatedAt = time.Now()
	}

	switch {
	case r.newer[principal][sum] || r.older[principal][sum]:
		return fmt.Errorf("a request of %s was replayed", principal)
	case len(r.newer[principal]) >= maxReplayCacheEntries:
		return fmt.Errorf("%s has logged in %d times within %v", principal, maxReplayCacheEntries, retention)
	case r.newer[principal] == nil:
		r.newer[principal] = map[[16]byte]bool{}
	}
	r.newer[principal][sum] = true
	return nil
}
