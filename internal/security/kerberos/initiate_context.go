package kerberos

import (
	"bytes"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/chksumtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// A context establishment token (RFC 4121, section 4.1) is an application-class ASN.1 value that
// holds the mechanism's object identifier, a two-byte token type, and the Kerberos message.
const (
	// krb5MechOID is the DER encoding of the OID 1.2.840.113554.1.2.2.
	krb5MechOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"

	tokenTypeAPReq = "\x01\x00" // GSS-API token ID of an AP-REQ
	tokenTypeAPRep = "\x02\x00" // GSS-API token ID of an AP-REP
)

// encodeDER encodes a constructed ASN.1 value.
func encodeDER(class, tag int, content ...[]byte) []byte {
	value := asn1.RawValue{Class: class, Tag: tag, IsCompound: true, Bytes: slices.Concat(content...)}
	encoded, _ := asn1.Marshal(value) // marshaling a raw value cannot fail
	return encoded
}

func encodeGSSToken(prefix string, message []byte) []byte {
	return encodeDER(asn1.ClassApplication, 0, []byte(prefix), message)
}

func decodeGSSToken(prefix string, token []byte) (message []byte, ok bool) {
	var value asn1.RawValue
	_, err := asn1.Unmarshal(token, &value)
	if err != nil || value.Class != asn1.ClassApplication || value.Tag != 0 {
		return nil, false
	}
	return bytes.CutPrefix(value.Bytes, []byte(prefix))
}

// The flags in the checksum field of an authenticator (RFC 4121, section 4.1.1).
const (
	flagsOffset    = 20 // offset of the flags, which follow the channel bindings
	flagMutual     = 0x02
	requestedFlags = flagMutual | 0x3c // 0x3c: replay and sequence checks, confidentiality, integrity
)

// Initiation is a client's half-established GSS-API context, awaiting the service's reply.
type Initiation struct {
	// Token must be sent to the service.
	Token []byte

	service string
	key     types.EncryptionKey // the ticket's session key
	sent    types.Authenticator
}

// InitiateGSSContext begins mutual authentication with a service principal, which may omit the
// realm.
func (l *Login) InitiateGSSContext(service string) (*Initiation, error) {
	serviceTicket, err := l.getOrFetchTicket(service)
	if err != nil {
		return nil, err
	}

	name, realm := splitRealm(l.principal)
	auth, err := types.NewAuthenticator(realm, types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, name))
	if err == nil {
		err = auth.GenerateSeqNumberAndSubKey(serviceTicket.key.KeyType, len(serviceTicket.key.KeyValue))
	}
	if err != nil {
		return nil, err
	}

	// The checksum field holds the length of the channel bindings, empty bindings, and the flags.
	options := make([]byte, flagsOffset)
	options[0] = 16
	auth.Cksum = types.Checksum{
		CksumType: chksumtype.GSSAPI,
		Checksum:  binary.LittleEndian.AppendUint32(options, requestedFlags),
	}

	req, err := messages.NewAPReq(serviceTicket.Ticket, serviceTicket.key, auth)
	if err != nil {
		return nil, err
	}
	types.SetFlag(&req.APOptions, flags.APOptionMutualRequired)
	message, err := req.Marshal()
	return &Initiation{
		Token:   encodeGSSToken(krb5MechOID+tokenTypeAPReq, message),
		service: l.addRealmToServicePrincipal(service),
		key:     serviceTicket.key,
		sent:    auth,
	}, err
}

// VerifyReply authenticates the service by its reply (AP-REP), and returns the GSS-API context.
func (i *Initiation) VerifyReply(token []byte) (*Context, error) {
	var reply messages.APRep
	err := convertPanicToError(func() error {
		message, ok := decodeGSSToken(krb5MechOID+tokenTypeAPRep, token)
		if !ok {
			return errors.New("its response is not an AP-REP")
		}
		if err := reply.Unmarshal(message); err != nil {
			return err
		}
		return reply.DecryptEncPart(i.key)
	})
	part := &reply.DecryptedEncPart
	if err == nil && (part.CTime.Unix() != i.sent.CTime.Unix() || part.Cusec != i.sent.Cusec) {
		err = errors.New("its response is for another request")
	}
	if err != nil {
		return nil, authErrorf("the server failed to authenticate as %s: %v", i.service, err)
	}

	// The service's subkey, if it sent one, replaces the client's.
	if len(part.Subkey.KeyValue) > 0 {
		return newGSSContext(i.service, part.Subkey, flagAcceptorSubkey, i.sent.SeqNumber)
	}
	return newGSSContext(i.service, i.sent.SubKey, 0, i.sent.SeqNumber)
}
