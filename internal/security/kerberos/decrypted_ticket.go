package kerberos

import (
	"crypto/sha256"
	"encoding/asn1"
	"slices"
	"sync"

	"github.com/oiweiwei/gokrb5.fork/v9/iana"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/msgtype"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// decryptedTicket is a Kerberos ticket that the service has decrypted. An Acceptor caches it,
// because a client presents the same ticket for hours, and decryption and key derivation take half
// the time of Accept. A cached ticket is still validated on every use.
type decryptedTicket struct {
	messages.Ticket // the embedded ticket has only DecryptedEncPart set

	mu   sync.Mutex
	keys cachedKey // the session key
}

// maxCachedTickets limits an Acceptor's ticket cache. Each entry takes about 1 KiB.
const maxCachedTickets = 4096

// ticketID identifies a ticket in the cache of decrypted tickets. It holds a hash of the
// ciphertext, and the service name and encryption type, which select the decryption key.
type ticketID struct {
	service string
	etype   int32
	sum     [sha256.Size]byte // hash of the encrypted part
}

func newTicketID(t *messages.Ticket) ticketID {
	return ticketID{
		service: t.SName.PrincipalNameString() + "@" + t.Realm,
		etype:   t.EncPart.EType,
		sum:     sha256.Sum256(t.EncPart.Cipher),
	}
}

func newDecryptedTicket(part messages.EncTicketPart) (*decryptedTicket, error) {
	// Keep the cache entry small. The authorization data is unused and can be large, and the flags
	// would pin the whole ticket in memory unless they are copied.
	part.AuthorizationData = nil
	part.Flags.Bytes = slices.Clone(part.Flags.Bytes)

	keys, err := newCachedKey(part.Key)
	return &decryptedTicket{Ticket: messages.Ticket{DecryptedEncPart: part}, keys: keys}, err
}

func (t *decryptedTicket) clientPrincipal() string {
	return t.DecryptedEncPart.CName.PrincipalNameString() + "@" + t.DecryptedEncPart.CRealm
}

// decryptAuthenticator decrypts a request's authenticator, proving the client has the session key.
func (t *decryptedTicket) decryptAuthenticator(req *messages.APReq) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	plaintext, err := t.keys.decrypt(req.EncryptedAuthenticator.Cipher, keyusage.AP_REQ_AUTHENTICATOR)
	if err != nil {
		return err
	}
	return req.Authenticator.Unmarshal(plaintext)
}

// buildAPRep returns the AP-REP (RFC 4120, section 5.5.2) that proves that the service decrypted
// the authenticator. It uses encoding/asn1, which is several times faster than gokrb5's encoder.
func (t *decryptedTicket) buildAPRep(auth *types.Authenticator) ([]byte, error) {
	// The service numbers its own messages starting from the client's initial sequence number, as
	// it also does when it sends no AP-REP.
	plaintext, err := asn1.MarshalWithParams(
		messages.EncAPRepPart{CTime: auth.CTime, Cusec: auth.Cusec, SequenceNumber: auth.SeqNumber},
		"application,explicit,tag:27",
	)
	if err != nil {
		return nil, err
	}

	t.mu.Lock()
	ciphertext, err := t.keys.encrypt(plaintext, keyusage.AP_REP_ENCPART)
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}

	reply := messages.APRep{
		PVNO:    iana.PVNO,
		MsgType: msgtype.KRB_AP_REP,
		EncPart: types.EncryptedData{EType: t.keys.GetETypeID(), Cipher: ciphertext},
	}
	message, err := asn1.MarshalWithParams(reply, "application,explicit,tag:15")
	return encodeGSSToken(krb5MechOID+tokenTypeAPRep, message), err
}
