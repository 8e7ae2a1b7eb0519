// Package datasasl implements both ends of the SASL handshake on a DataNode's data transfer port.
// The peers use DIGEST-MD5 to prove that they know a block token's password, or the secret of an
// encryption key from the NameNode. With privacy they can then negotiate AES.
//
//	client   DEADBEEF, empty message              response, AES offer
//	server                            challenge                        rspauth, wrapped AES keys
//
// docs/contributing/formats/datatransfer.md describes the format.
package datasasl

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/sasl"
	"redoubt/internal/security/token"
)

const (
	magic = "\xde\xad\xbe\xef"
	realm = "0"
	uri   = "hdfs/0"
)

// Config configures data transfer protection. The zero value disables it.
type Config struct {
	Levels  dfs.Protection // accepted protection levels (dfs.data.transfer.protection)
	Encrypt bool           // encrypt with a NameNode key (dfs.encrypt.data.transfer); overrides Levels
	// Cipher is "3des" or "rc4" (dfs.encrypt.data.transfer.algorithm). If empty, the client
	// chooses.
	Cipher string
	// AES enables AES encryption for clients that offer it
	// (dfs.encrypt.data.transfer.cipher.suites).
	AES bool
	// AESBits is the AES key length (dfs.encrypt.data.transfer.cipher.key.bitlength); default 128.
	AESBits int
}

// IsPrivilegedPort reports whether only root can listen on port. Hadoop clients trust a DataNode on
// such a port, and skip the SASL handshake unless transfers are encrypted.
func IsPrivilegedPort(port uint16) bool { return port < 1024 }

// RequiresHandshake reports whether connections to the given data port start with a handshake.
func (c *Config) RequiresHandshake(port uint16) bool {
	return c.Encrypt || c.Levels != 0 && !IsPrivilegedPort(port)
}

// RequiresSecurityLayer reports whether data must be signed or encrypted. In that case a client
// performs the SASL handshake even with a DataNode on a privileged port.
func (c *Config) RequiresSecurityLayer() bool {
	return c.Levels != 0 && c.Levels&dfs.ProtectAuthentication == 0
}

// SettingThatRequiresHandshake returns the configuration setting that makes a SASL handshake
// necessary, as key=value, for use in error messages.
func (c *Config) SettingThatRequiresHandshake() string {
	if c.Encrypt {
		return "dfs.encrypt.data.transfer=true"
	}
	return "dfs.data.transfer.protection=" + c.Levels.String()
}

// ErrUnknownKey means that the DataNode does not know the block key from which the client's data
// encryption key was derived. The client should fetch a new encryption key from the NameNode.
var ErrUnknownKey = errors.New("the DataNode doesn't know the encryption key")

// NoHandshakeError reports that a peer sent a request without a SASL handshake.
type NoHandshakeError struct {
	First   [4]byte // the bytes received instead of the magic number
	setting string
}

// Error returns a message that names the security setting that the peer must enable.
func (e *NoHandshakeError) Error() string {
	return fmt.Sprintf("Received %x instead of %x from client. "+
		"This DataNode has %s: the client needs Kerberos and the same setting",
		e.First, magic, e.setting)
}

// AcceptHandshake performs the DataNode's side of the handshake and returns the secured connection.
// The caller must set a deadline first, and close nc on error. An unauthenticated peer costs two
// buffers of a few KiB and one HMAC.
func (c *Config) AcceptHandshake(nc net.Conn, ring *token.BlockKeyRing) (net.Conn, error) {
	conn := newHandshakeConn(nc)
	first, err := conn.in.Peek(len(magic))
	if err != nil {
		return nil, err
	}
	if string(first) != magic {
		return nil, &NoHandshakeError{[4]byte(first), c.SettingThatRequiresHandshake()}
	}
	_, _ = conn.in.Discard(len(magic)) // Discard cannot fail: the magic number is already buffered

	secured, err := c.runServerHandshake(conn, ring)
	if dfs.Is(err, dfs.Authentication) || dfs.Is(err, dfs.InvalidToken) {
		refusal := &message{
			status:   statusError,
			text:     err.Error(),
			badToken: dfs.Is(err, dfs.InvalidToken) && !c.Encrypt,
		}
		rejected, ok := errors.AsType[*token.RejectedError](err)
		if ok && c.Encrypt && rejected.Cause == token.CauseUnknownKey {
			refusal.status = statusUnknownKey
		}
		_ = conn.send(nil, refusal) // ignore a failure to send the error: the connection closes anyway
	}
	return secured, err
}

func (c *Config) runServerHandshake(conn *handshakeConn, ring *token.BlockKeyRing) (net.Conn, error) {
	server := &sasl.DigestServer{
		Realm:    realm,
		URI:      uri,
		Levels:   c.Levels,
		Password: func(user string) (string, error) { return passwordFromBlockToken(ring, user) },
	}
	if c.Encrypt {
		server.Levels, server.Cipher = dfs.ProtectPrivacy, c.Cipher
		server.Password = func(user string) (string, error) { return passwordFromEncryptionKey(ring, user) }
	}

	// Ignore any protection level in the client's first message, which is unauthenticated. The
	// DataNode's settings decide.
	if _, err := conn.receive(); err != nil {
		return nil, err
	}

	challenge, _, err := server.Step(nil)
	if err != nil {
		return nil, err
	}

	response, err := conn.sendAndReceive(nil, &message{payload: challenge})
	if err != nil {
		return nil, err
	}
	rspauth, session, err := server.Step(response.payload)
	if err != nil {
		return nil, err
	}

	if session.Level != dfs.ProtectPrivacy || !c.AES || response.aes == nil {
		return applySecurityLayer(conn.nc, session.Layer), conn.send(nil, &message{payload: rspauth})
	}

	// Switch to AES. The new keys travel to the client inside the DIGEST-MD5 security layer.
	keySize := cmp.Or(c.AESBits, 128) / 8
	keys := aesKeys{
		inKey:  randomBytes(keySize),
		inIV:   randomBytes(ivSize),
		outKey: randomBytes(keySize),
		outIV:  randomBytes(ivSize),
	}
	secured, err := newAESConn(conn.nc, keys.inKey, keys.inIV, keys.outKey, keys.outIV)
	for _, key := range []*[]byte{&keys.inKey, &keys.outKey} {
		if err == nil {
			*key, err = session.Layer.Wrap(nil, *key)
		}
	}
	if err != nil {
		return nil, err
	}
	return secured, conn.send(nil, &message{payload: rspauth, aes: &keys})
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	return b
}

func passwordFromBlockToken(ring *token.BlockKeyRing, user string) (string, error) {
	identifier, err := base64.StdEncoding.DecodeString(user)
	if err != nil {
		return "", dfs.Errorf(dfs.Authentication, "The user name is not a block token. "+
			"This DataNode has dfs.encrypt.data.transfer=false")
	}
	_, password, err := ring.SASLPassword(identifier, time.Now())
	return base64.StdEncoding.EncodeToString(password), err
}

// passwordFromEncryptionKey returns the SASL password of a client that has a data encryption key.
// The SASL user name describes that key as "KEYID POOL NONCE"; the block pool is not needed.
func passwordFromEncryptionKey(ring *token.BlockKeyRing, user string) (string, error) {
	if parts := strings.Split(user, " "); len(parts) == 3 {
		keyID, keyIDErr := strconv.ParseInt(parts[0], 10, 64)
		nonce, nonceErr := base64.StdEncoding.DecodeString(parts[2])
		if keyIDErr == nil && nonceErr == nil {
			secret, err := ring.DataKeySecret(int32(keyID), nonce, time.Now())
			return base64.StdEncoding.EncodeToString(secret), err
		}
	}
	return "", dfs.Errorf(dfs.Authentication, "The user name is not an encryption key. "+
		"This DataNode has dfs.encrypt.data.transfer=true")
}

// ConnectWithBlockToken performs the client's side of the SASL handshake with a block token,
// accepting only the given protection levels. It returns dfs.InvalidToken if the client must fetch
// a new token. The caller must set a deadline first, and close nc on error.
func ConnectWithBlockToken(nc net.Conn, blockToken *dfs.Token, levels dfs.Protection) (net.Conn, error) {
	user, password := sasl.TokenCredentials(blockToken)
	return runClientHandshake(nc, &sasl.DigestClient{User: user, Password: password, URI: uri, Levels: levels})
}

// ConnectWithEncryptionKey performs the client's side of the SASL handshake with a data encryption
// key. It returns ErrUnknownKey if the client must fetch a new key. See ConnectWithBlockToken.
func ConnectWithEncryptionKey(nc net.Conn, key *token.DataKey) (net.Conn, error) {
	return runClientHandshake(nc, &sasl.DigestClient{
		User:     fmt.Sprintf("%d %s %s", key.KeyID, key.Pool, base64.StdEncoding.EncodeToString(key.Nonce)),
		Password: base64.StdEncoding.EncodeToString(key.Secret),
		URI:      uri,
		Levels:   dfs.ProtectPrivacy,
	})
}

// runClientHandshake runs the client's side of the SASL handshake. At the privacy level it offers
// AES, and the DataNode decides whether to use it.
func runClientHandshake(nc net.Conn, client *sasl.DigestClient) (net.Conn, error) {
	conn := newHandshakeConn(nc)
	challenge, err := conn.sendAndReceive([]byte(magic), &message{})
	if err != nil {
		return nil, fmt.Errorf("the DataNode did not start SASL (do its dfs.data.transfer.protection "+
			"and dfs.encrypt.data.transfer agree with this end's?): %w", err)
	}

	response := new(message)
	if response.payload, _, err = client.Step(challenge.payload); err != nil {
		return nil, fmt.Errorf("dfs.data.transfer.protection: %w", err)
	}
	if client.Levels&dfs.ProtectPrivacy != 0 {
		response.aes = new(aesKeys)
	}

	final, err := conn.sendAndReceive(nil, response)
	if err != nil {
		return nil, err
	}
	_, session, err := client.Step(final.payload)
	if err != nil {
		return nil, err
	}

	// If the DataNode has accepted the offer of AES, its final message holds the wrapped keys.
	keys := final.aes
	if session.Level != dfs.ProtectPrivacy || keys == nil {
		return applySecurityLayer(nc, session.Layer), nil
	}
	for _, key := range []*[]byte{&keys.inKey, &keys.outKey} {
		if *key, err = session.Layer.Unwrap(*key); err != nil {
			return nil, err
		}
	}
	return newAESConn(nc, keys.outKey, keys.outIV, keys.inKey, keys.inIV)
}

// handshakeConn sends and receives the messages of a SASL handshake.
type handshakeConn struct {
	nc net.Conn
	in *bufio.Reader
}

func newHandshakeConn(nc net.Conn) *handshakeConn {
	return &handshakeConn{nc, bufio.NewReaderSize(nc, 1<<10)}
}

func (c *handshakeConn) send(prefix []byte, m *message) error {
	_, err := c.nc.Write(m.appendTo(prefix))
	return err
}

func (c *handshakeConn) sendAndReceive(prefix []byte, m *message) (*message, error) {
	if err := c.send(prefix, m); err != nil {
		return nil, err
	}
	return c.receive()
}

// receive reads the peer's next message, and converts a failure status to an error.
func (c *handshakeConn) receive() (*message, error) {
	msg, err := readMessage(c.in)
	switch {
	case err != nil:
		return nil, err
	case msg.status == statusUnknownKey:
		return nil, &dfs.Error{Kind: dfs.Authentication, Msg: msg.text, Err: ErrUnknownKey}
	case msg.status != statusSuccess && msg.badToken:
		return nil, &dfs.Error{Kind: dfs.InvalidToken, Msg: msg.text}
	case msg.status != statusSuccess:
		return nil, &dfs.Error{Kind: dfs.Authentication, Msg: msg.text}
	case c.in.Buffered() > 0:
		return nil, dfs.Errorf(dfs.Authentication, "The peer sent data before the SASL handshake was complete")
	}
	return msg, nil
}
