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
	s := &Session{Peer: d.user, Level: parseQOP(d.qop)}
	if s.Level != dfs.ProtectAuthentication {
		s.Layer = &digestLayer{d.newDirectionState(sendLabel, cipher.NewCBCEncrypter), d.newDirectionState(receiveLabel, cipher.NewCBCDecrypter)}
	}
	return s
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

func (d *digestParams) newDirectionState(directionLabel string, newBlockMode func(cipher.Block, []byte) cipher.BlockMode) directionState {
	dir := directionState{mac: hmac.New(md5.New, []byte(md5JoinedWithColons(d.secret+"Digest session key to "+directionLabel+" signing key magic constant")))}
	if parseQOP(d.qop) != dfs.ProtectPrivacy {
		return dir
	}
	key := []byte(md5JoinedWithColons(d.secret + "Digest H(A1) to " + directionLabel + " sealing key magic constant"))
	if d.cipher == RC4 {
		stream, _ := rc4.NewCipher(key) // the cipher cannot fail: the key has a valid size
		dir.crypt = stream.XORKeyStream
		return dir
	}
	first := expandDESKey(key[:7])
	block, _ := des.NewTripleDESCipher(slices.Concat(first, expandDESKey(key[7:14]), first)) // the cipher cannot fail: the key has a valid size
	dir.crypt, dir.blockSize = newBlockMode(block, key[8:]).CryptBlocks, des.BlockSize
	return dir
}

// expandDESKey spreads 56 key bits over eight bytes. DES ignores the lowest bit of each.
func expandDESKey(key56 []byte) []byte {
	bits, key := binary.BigEndian.Uint64(append(key56[:7:7], 0)), make([]byte, 8)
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
	d, start := &l.out, len(dst)
	dst = append(dst, message...)
	if d.blockSize > 0 {
		n := d.blockSize - (len(message)+macSize)%d.blockSize
		dst = append(dst, bytes.Repeat([]byte{byte(n)}, n)...)
	}
	dst = append(dst, d.computeMAC(message)...)
	if d.crypt != nil {
		d.crypt(dst[start:], dst[start:])
	}
	d.seq++
	return binary.BigEndian.AppendUint32(append(dst, 0, 1), d.seq-1), nil
}

func (l *digestLayer) Unwrap(token []byte) ([]byte, error) {
	d, end := &l.in, len(token)-trailerSize
	if end < macSize || d.blockSize > 0 && end%d.blockSize != 0 || token[end] != 0 || token[end+1] != 1 {
		return nil, authErrorf("DIGEST-MD5: a message is not wrapped")
	}
	if number := binary.BigEndian.Uint32(token[end+2:]); number != d.seq {
		return nil, authErrorf("DIGEST-MD5: received message %d instead of %d: a message was replayed or dropped", number, d.seq)
	}
	if d.crypt != nil {
		d.crypt(token[:end], token[:end])
	}
	n := end - macSize
	if d.blockSize > 0 { // don't check the padding separately, to avoid a padding oracle
		n -= min(int(token[n-1]), d.blockSize, n)
	}
	if subtle.ConstantTimeCompare(d.computeMAC(token[:n]), token[end-macSize:end]) != 1 {
		return nil, authErrorf("DIGEST-MD5: a message was modified in transit: checksum mismatch")
	}
	d.seq++
	return token[:n:n], nil
}
