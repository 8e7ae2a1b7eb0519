package kerberos

import (
	"encoding/asn1"
	"encoding/base64"
	"strings"
)

// HTTP carries Kerberos tokens in "Negotiate BASE64" headers (RFC 4559). Most clients wrap them in
// SPNEGO (RFC 4178). Hadoop's Java client sends a bare token and expects a bare reply.
const (
	// Scheme is the HTTP authentication scheme for Kerberos.
	Scheme = "Negotiate"

	spnegoOID = "\x06\x06\x2b\x06\x01\x05\x05\x02" // DER encoding of the OID 1.3.6.1.5.5.2
)

type negTokenInit struct {
	Mechanisms []asn1.RawValue `asn1:"explicit,tag:0"`
	Flags      asn1.BitString  `asn1:"explicit,optional,tag:1"`
	Token      []byte          `asn1:"explicit,optional,tag:2"`
}

func formatNegotiateHeader(token []byte) string {
	return Scheme + " " + base64.StdEncoding.EncodeToString(token)
}

// NegotiateAuthHeader returns the Authorization header value for one request to the service
// HTTP/host.
func (l *Login) NegotiateAuthHeader(host string) (string, error) {
	initiation, err := l.InitiateGSSContext("HTTP/" + strings.ToLower(host))
	if err != nil {
		return "", err
	}

	offer, err := asn1.Marshal(negTokenInit{
		Mechanisms: []asn1.RawValue{{FullBytes: []byte(krb5MechOID)}},
		Token:      initiation.Token,
	})
	token := encodeGSSToken(spnegoOID, encodeDER(asn1.ClassContextSpecific, 0, offer))
	return formatNegotiateHeader(token), err
}

// AcceptNegotiate verifies the Kerberos token in an HTTP Authorization header. It returns the
// client's principal, and the response's WWW-Authenticate value ("" if none is needed).
func (a *Acceptor) AcceptNegotiate(authorization string) (principal, reply string, err error) {
	scheme, text, _ := strings.Cut(authorization, " ")
	token, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil || !strings.EqualFold(scheme, Scheme) {
		return "", "", authErrorf("the Authorization header has no Kerberos token")
	}

	var offer negTokenInit
	envelope, enveloped := decodeGSSToken(spnegoOID, token)
	if enveloped {
		_, err := asn1.UnmarshalWithParams(envelope, &offer, "explicit,tag:0")
		if err != nil || len(offer.Mechanisms) == 0 {
			return "", "", authErrorf("the SPNEGO token is malformed")
		}
		token = offer.Token
	}

	gssContext, replyToken, err := a.Accept(token)
	if err != nil {
		return "", "", err
	}

	// Echo the mechanism OID that the client offered, because Windows uses a nonstandard one for
	// Kerberos.
	if enveloped {
		replyToken = encodeNegTokenResp(offer.Mechanisms[0].FullBytes, replyToken)
	}
	if replyToken != nil {
		reply = formatNegotiateHeader(replyToken)
	}
	return gssContext.Peer, reply, nil
}

// encodeNegTokenResp encodes the SPNEGO message that tells a client that it was authenticated.
func encodeNegTokenResp(mechanism, token []byte) []byte {
	field := func(tag int, value []byte) []byte { return encodeDER(asn1.ClassContextSpecific, tag, value) }
	fields := append(field(0, []byte{asn1.TagEnum, 1, 0}), field(1, mechanism)...)
	if token != nil {
		octets, _ := asn1.Marshal(token) // marshaling a byte slice cannot fail
		fields = append(fields, field(2, octets)...)
	}
	return field(1, encodeDER(asn1.ClassUniversal, asn1.TagSequence, fields))
}
