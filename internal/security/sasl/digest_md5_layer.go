package sasl

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/hmac"
	"crypto/md5"
	"crypto/rc4"
	"crypto/subtle"
	"encoding/binary"
	"hash"
	"slices"

	"redoubt/dfs"
)

// A wrapped DIGEST-MD5 message (RFC 2831, sections 2.3 and 2.4). With privacy, the part in brackets
// is encrypted.
//
//	[ message | padding, with 3DES | 10 bytes of HMAC-MD5 of (seq, message) ] 00 01 | seq (4)
const (
	macSize     = 10
	trailerSize = 6

	toServer = "client-to-server"
	toClient = "server-to-client"
)

// newSession derives the session keys of a DIGEST-MD5 connection. sendLabel and receiveLabel are
// hashed into the keys, so that the two directions use different keys.
func (d *digestParams) newSession(sendLabel, receiveLabel string) *Session {
	session := &Session{Peer: d.user, Level: parseQOP(d.qop)}
	if session.Level != dfs.ProtectAuthentication {
		session.Layer = &digestLayer{
			out: d.newDirectionState(sendLabel, cipher.NewCBCEncrypter),
			in:  d.newDirectionState(receiveLabel, cipher.NewCBCDecrypter),
		}
	}
	return session
}

type digestLayer struct{ out, in directionState }

// directionState holds the keys and sequence number for the messages of one sender. Its cipher
// state carries over between messages.
type directionState struct {
	mac       hash.Hash
	crypt     func(dst, src []byte) // encrypts or decrypts; nil unless privacy was negotiated
	blockSize int                   // cipher block size to pad to; 0 means no padding
	seq       uint32
	scratch   [md5.Size]byte
}

func (d *digestParams) newDirectionState(
	directionLabel string, newBlockMode func(cipher.Block, []byte) cipher.BlockMode,
) directionState {
	deriveKey := func(prefix, suffix string) []byte {
		return []byte(md5JoinedWithColons(d.secret + prefix + directionLabel + suffix))
	}

	signingKey := deriveKey("Digest session key to ", " signing key magic constant")
	state := directionState{mac: hmac.New(md5.New, signingKey)}
	if parseQOP(d.qop) != dfs.ProtectPrivacy {
		return state
	}

	// Creating a cipher cannot fail here, because the keys have valid sizes.
	key := deriveKey("Digest H(A1) to ", " sealing key magic constant")
	if d.cipher == RC4 {
		stream, _ := rc4.NewCipher(key)
		state.crypt = stream.XORKeyStream
		return state
	}

	// 3DES uses two keys, and the first of them twice.
	first, second := expandDESKey(key[:7]), expandDESKey(key[7:14])
	block, _ := des.NewTripleDESCipher(slices.Concat(first, second, first))
	state.crypt = newBlockMode(block, key[8:]).CryptBlocks
	state.blockSize = des.BlockSize
	return state
}

// expandDESKey spreads 56 key bits over eight bytes. DES ignores the lowest bit of each.
func expandDESKey(key56 []byte) []byte {
	bits := binary.BigEndian.Uint64(append(key56[:7:7], 0))
	key := make([]byte, 8)
	for i := range key {
		key[i] = byte(bits << (7 * i) >> 56)
	}
	return key
}

// computeMAC returns the MAC of the next message. The result is valid until the next call.
func (d *directionState) computeMAC(message []byte) []byte {
	d.mac.Reset()
	d.mac.Write(binary.BigEndian.AppendUint32(d.scratch[:0], d.seq))
	d.mac.Write(message)
	return d.mac.Sum(d.scratch[:0])[:macSize]
}

func (l *digestLayer) Wrap(dst, message []byte) ([]byte, error) {
	out := &l.out
	start := len(dst)
	dst = append(dst, message...)

	if out.blockSize > 0 {
		padding := out.blockSize - (len(message)+macSize)%out.blockSize
		dst = append(dst, bytes.Repeat([]byte{byte(padding)}, padding)...)
	}

	dst = append(dst, out.computeMAC(message)...)
	if out.crypt != nil {
		out.crypt(dst[start:], dst[start:])
	}

	out.seq++
	return binary.BigEndian.AppendUint32(append(dst, 0, 1), out.seq-1), nil
}

func (l *digestLayer) Unwrap(token []byte) ([]byte, error) {
	in := &l.in
	end := len(token) - trailerSize
	validLength := end >= macSize && (in.blockSize <= 0 || end%in.blockSize == 0)
	if !validLength || token[end] != 0 || token[end+1] != 1 {
		return nil, authErrorf("DIGEST-MD5: a message is not wrapped")
	}
	if seq := binary.BigEndian.Uint32(token[end+2:]); seq != in.seq {
		return nil, authErrorf("DIGEST-MD5: received message %d instead of %d: a message was replayed or dropped",
			seq, in.seq)
	}

	if in.crypt != nil {
		in.crypt(token[:end], token[:end])
	}
	messageLen := end - macSize
	if in.blockSize > 0 { // don't check the padding separately, to avoid a padding oracle
		messageLen -= min(int(token[messageLen-1]), in.blockSize, messageLen)
	}

	if subtle.ConstantTimeCompare(in.computeMAC(token[:messageLen]), token[end-macSize:end]) != 1 {
		return nil, authErrorf("DIGEST-MD5: a message was modified in transit: checksum mismatch")
	}
	in.seq++
	return token[:messageLen:messageLen], nil
}
