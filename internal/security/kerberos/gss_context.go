package kerberos

import (
	"bytes"
	"crypto/hmac"
	"encoding/binary"
	"hash"
	"slices"

	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto/common"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto/etype"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto/rfc3961"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto/rfc3962"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto/rfc8009"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// A wrap token (RFC 4121, section 4.2.6.2):
//
//	05 04 | flags | FF | EC (2) | RRC (2) | sequence number (8) | body, rotated right by RRC bytes
//
//	signed   body = message, checksum of (message, header); EC is the checksum length
//	sealed   body = encrypted (message, EC bytes of filler, header)
//
// The header within the body has RRC = 0, and in a signed token also EC = 0.
const (
	wrapHeaderSize = 16

	flagSentByAcceptor = 1
	flagSealed         = 2
	flagAcceptorSubkey = 4
)

// Context is an established GSS-API security context. Wrap and Unwrap may run concurrently.
type Context struct {
	// Peer is the principal of the other end.
	Peer string

	out, in  directionState
	seqKnown bool // set once the peer's first message has fixed its sequence number
}

// directionState holds the keys and sequence number for the messages of one sender.
type directionState struct {
	keys    cachedKey
	usage   uint32
	flags   byte
	mac     hash.Hash
	nextSeq uint64
	scratch [64]byte // reusable buffer for a token's header and checksum
}

// cachedKey is a Kerberos key with its encryption type and a cache of the keys derived from it.
// Without the cache, key derivation would take ten times as long as protecting an RPC message.
type cachedKey struct {
	etype.EType
	base []byte
	keys map[string][]byte // derived keys, indexed by key usage
}

func newCachedKey(key types.EncryptionKey) (cachedKey, error) {
	if !slices.Contains(aesEncryptionTypes(), key.KeyType) {
		return cachedKey{}, authErrorf("the session key has the type %d, which is not AES", key.KeyType)
	}
	typ, err := crypto.GetEtype(key.KeyType)
	return cachedKey{typ, key.KeyValue, map[string][]byte{}}, err
}

func (c cachedKey) encrypt(plaintext []byte, keyUsage uint32) (ciphertext []byte, err error) {
	encrypt := rfc3962.EncryptMessage
	if c.isSHA2() {
		encrypt = rfc8009.EncryptMessage
	}
	_, ciphertext, err = encrypt(c.base, plaintext, keyUsage, c)
	return ciphertext, err
}

// decrypt returns the plaintext. It panics if ciphertext is shorter than Kerberos's random prefix
// (the confounder) plus the checksum.
func (c cachedKey) decrypt(ciphertext []byte, keyUsage uint32) ([]byte, error) {
	if c.isSHA2() {
		return rfc8009.DecryptMessage(c.base, ciphertext, keyUsage, c)
	}
	return rfc3962.DecryptMessage(c.base, ciphertext, keyUsage, c)
}

// DeriveKey returns the key derived for a Kerberos key usage, and caches it for later calls.
func (c cachedKey) DeriveKey(key, usage []byte) (derived []byte, err error) {
	derived = c.keys[string(usage)]
	if derived == nil {
		derived, err = c.EType.DeriveKey(key, usage)
		c.keys[string(usage)] = derived
	}
	return derived, err
}

// isSHA2 reports whether the encryption type is from RFC 8009 instead of RFC 3962.
func (c cachedKey) isSHA2() bool { return c.GetETypeID() >= etypeID.AES128_CTS_HMAC_SHA256_128 }

// VerifyIntegrity reports whether a decrypted message's HMAC is valid. It uses the cached keys.
func (c cachedKey) VerifyIntegrity(key, ciphertext, plaintext []byte, usage uint32) bool {
	if c.isSHA2() {
		return rfc8009.VerifyIntegrity(key, ciphertext, usage, c)
	}
	return rfc3961.VerifyIntegrity(key, ciphertext, plaintext, usage, c)
}

// newGSSContext returns a security context whose first outgoing token has sequence number firstSeq.
func newGSSContext(peer string, key types.EncryptionKey, flags byte, firstSeq int64) (_ *Context, err error) {
	c := &Context{Peer: peer}
	c.out.nextSeq = uint64(uint32(firstSeq))
	c.out.flags, c.in.flags = flags, flags^flagSentByAcceptor

	for _, direction := range []*directionState{&c.out, &c.in} {
		if direction.keys, err = newCachedKey(key); err != nil {
			return nil, err
		}

		direction.usage = keyusage.GSSAPI_INITIATOR_SEAL
		if direction.flags&flagSentByAcceptor != 0 {
			direction.usage = keyusage.GSSAPI_ACCEPTOR_SEAL
		}
		signingKey, err := direction.keys.DeriveKey(key.KeyValue, common.GetUsageKc(direction.usage))
		if err != nil {
			return nil, authErrorf("the session key is unusable: %v", err)
		}
		direction.mac = hmac.New(direction.keys.GetHashFunc(), signingKey)
	}
	return c, nil
}

// computeChecksum returns the HMAC of a message and its header, valid until the next call.
func (d *directionState) computeChecksum(message, header []byte) []byte {
	signed := append(d.scratch[:0], header...)
	clear(signed[4:8])

	d.mac.Reset()
	d.mac.Write(message)
	d.mac.Write(signed)
	return d.mac.Sum(d.scratch[:0])[:d.keys.GetHMACBitLength()/8]
}

// Wrap signs message, encrypts it if seal is set, and appends the resulting GSS-API token to dst.
func (c *Context) Wrap(dst, message []byte, seal bool) ([]byte, error) {
	out := &c.out
	dst = binary.BigEndian.AppendUint64(append(dst, 5, 4, out.flags, 0xff, 0, 0, 0, 0), out.nextSeq)
	out.nextSeq++
	header := dst[len(dst)-wrapHeaderSize:]

	if !seal {
		sum := out.computeChecksum(message, header)
		header[5] = byte(len(sum))
		return append(append(dst, message...), sum...), nil
	}

	header[2] |= flagSealed
	body, err := out.keys.encrypt(slices.Concat(message, header), out.usage)
	return append(dst, body...), err
}

// Unwrap verifies a token and returns its message, which may alias the token. If seal is set, the
// token must be encrypted. Tokens must arrive in order. Errors are dfs.Authentication.
func (c *Context) Unwrap(token []byte, seal bool) (message []byte, err error) {
	in := &c.in
	isWrapToken := len(token) > wrapHeaderSize && token[0] == 5 && token[1] == 4 && token[3] == 0xff
	if !isWrapToken || token[2]&^flagSealed != in.flags {
		return nil, authErrorf("a message is not a wrap token from the peer")
	}

	// Undo the rotation of the body (RRC).
	header, body := token[:wrapHeaderSize], token[wrapHeaderSize:]
	if rotation := int(binary.BigEndian.Uint16(header[6:])) % len(body); rotation != 0 {
		body = slices.Concat(body[rotation:], body[:rotation])
	}

	ok := false
	if header[2]&flagSealed != 0 {
		message, ok = in.decryptWrapToken(body, header)
	} else if seal {
		return nil, authErrorf("a message is not encrypted, although privacy was negotiated")
	} else if messageLen := len(body) - in.keys.GetHMACBitLength()/8; messageLen >= 0 {
		message = body[:messageLen:messageLen]
		ok = hmac.Equal(body[messageLen:], in.computeChecksum(message, header))
	}
	if !ok {
		return nil, authErrorf("a message was modified in transit: checksum mismatch")
	}

	// Accept any sequence number in the peer's first message, because gokrb5 clients do not start
	// at the number that they announced in the handshake.
	seq := binary.BigEndian.Uint64(header[8:])
	if c.seqKnown && seq != in.nextSeq {
		return nil, authErrorf("received message %d instead of %d: a message was replayed or dropped",
			seq, in.nextSeq)
	}
	c.seqKnown = true
	in.nextSeq = seq + 1
	return message, nil
}

func (d *directionState) decryptWrapToken(body, header []byte) (message []byte, ok bool) {
	trailer := int(binary.BigEndian.Uint16(header[4:])) + wrapHeaderSize
	if len(body) < d.keys.GetConfounderByteSize()+trailer+d.keys.GetHMACBitLength()/8 {
		return nil, false
	}

	plaintext, err := d.keys.decrypt(body, d.usage)
	if err != nil {
		return nil, false
	}

	// The encrypted copy of the header authenticates the outer one, except for RRC.
	inner := plaintext[len(plaintext)-wrapHeaderSize:]
	headersMatch := bytes.Equal(inner[:6], header[:6]) && bytes.Equal(inner[8:], header[8:])
	messageLen := len(plaintext) - trailer
	return plaintext[:messageLen:messageLen], headersMatch
}
