package datasasl

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"net"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/security/sasl"
)

// securedConn is a signed or encrypted connection. It hides the underlying TCP connection, so that
// sendfile cannot send data on it unprotected.
type securedConn struct {
	net.Conn
	raw net.Conn

	writeMu sync.Mutex // serializes writes, because the cipher is stateful
}

// applySecurityLayer applies a DIGEST-MD5 security layer to nc, or returns nc if layer is nil.
func applySecurityLayer(nc net.Conn, layer sasl.Layer) net.Conn {
	if layer == nil {
		return nc
	}
	return &securedConn{Conn: sasl.WrapConn(nc, layer), raw: nc}
}

// MaxWrapSize is the most payload, in bytes, that is put into one wrapped DIGEST-MD5 message.
const MaxWrapSize = 60 << 10

// IsSASLWrapped reports whether nc sends writes as SASL messages of at most MaxWrapSize bytes.
func IsSASLWrapped(nc net.Conn) bool {
	secured, ok := nc.(*securedConn)
	if !ok {
		return false
	}
	_, isAES := secured.Conn.(*aesConn)
	return !isAES
}

func (c *securedConn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.Conn.Write(p)
}

// UsesAES reports whether nc is encrypted with AES.
func UsesAES(nc net.Conn) bool {
	_, ok := nc.(*securedConn)
	return ok && !IsSASLWrapped(nc)
}

// WriteEncryptingInPlace is like nc.Write, but with AES it overwrites p with the ciphertext.
func WriteEncryptingInPlace(nc net.Conn, p []byte) (int, error) {
	if !UsesAES(nc) {
		return nc.Write(p)
	}

	secured := nc.(*securedConn)
	secured.writeMu.Lock()
	defer secured.writeMu.Unlock()
	secured.Conn.(*aesConn).out.XORKeyStream(p, p)
	return secured.raw.Write(p)
}

// CloseWrite shuts down the sending side of the underlying TCP connection.
func (c *securedConn) CloseWrite() error {
	if half, ok := c.raw.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

const ivSize = aes.BlockSize

// aesConn encrypts each direction with AES-CTR. It has no framing and no integrity protection.
type aesConn struct {
	net.Conn
	in, out cipher.Stream
}

// newAESConn wraps nc in AES, with one key for reading and another for writing.
func newAESConn(nc net.Conn, readKey, readIV, writeKey, writeIV []byte) (net.Conn, error) {
	in, inErr := aes.NewCipher(readKey)
	out, outErr := aes.NewCipher(writeKey)
	if inErr != nil || outErr != nil || len(readIV) != ivSize || len(writeIV) != ivSize {
		return nil, dfs.Errorf(dfs.Authentication,
			"AES keys of %d and %d bytes, with IVs of %d and %d bytes, can't be used",
			len(readKey), len(writeKey), len(readIV), len(writeIV))
	}

	encrypted := &aesConn{Conn: nc, in: cipher.NewCTR(in, readIV), out: cipher.NewCTR(out, writeIV)}
	return &securedConn{Conn: encrypted, raw: nc}, nil
}

func (c *aesConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.in.XORKeyStream(p[:n], p[:n])
	return n, err
}

// aesChunkSize is how much is encrypted per system call: little enough to stay in the CPU cache.
const aesChunkSize = 256 << 10

var aesBufferPool = sync.Pool{New: func() any { return new([aesChunkSize]byte) }}

func (c *aesConn) Write(p []byte) (n int, err error) {
	chunk := aesBufferPool.Get().(*[aesChunkSize]byte)
	defer aesBufferPool.Put(chunk)

	for n < len(p) && err == nil {
		size := min(len(p)-n, aesChunkSize)
		c.out.XORKeyStream(chunk[:size], p[n:n+size])
		size, err = c.Conn.Write(chunk[:size])
		n += size
	}
	return n, err
}
