package datasasl

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/security/sasl"
	"redoubt/internal/security/token"
)

const (
	auth      = dfs.ProtectAuthentication
	integrity = dfs.ProtectIntegrity
	privacy   = dfs.ProtectPrivacy
)

func newBlockKeys() (*token.BlockKeys, *token.BlockKeyRing) {
	keys := token.NewBlockTokenIssuer(token.BlockConfig{Enable: true}, 0, 1, time.Now()).Keys(time.Now())
	ring := new(token.BlockKeyRing)
	ring.Add(keys, time.Now())
	return keys, ring
}

func signBlockToken(keys *token.BlockKeys, age time.Duration) *dfs.Token {
	return keys.Sign(token.Block{User: "alice", Pool: "BP", ID: 1, Modes: token.ModeRead}, time.Now().Add(-age), false)
}

// interceptingConn records the bytes written, and lets a test modify them.
type interceptingConn struct {
	net.Conn
	sent   []byte
	change func([]byte) []byte
}

func (c *interceptingConn) Write(p []byte) (int, error) {
	n := len(p)
	if c.change != nil {
		p = c.change(bytes.Clone(p))
	}
	c.sent = append(c.sent, p...)
	_, err := c.Conn.Write(p)
	return n, err
}

type handshakeResult struct {
	client, server       net.Conn
	clientErr, serverErr error
	up, down             *interceptingConn
}

type clientHandshakeFunc func(net.Conn) (net.Conn, error)

func handshakeWithToken(t *dfs.Token, levels dfs.Protection) clientHandshakeFunc {
	return func(nc net.Conn) (net.Conn, error) { return ConnectWithBlockToken(nc, t, levels) }
}

func handshakeWithEncryptionKey(k *token.DataKey) clientHandshakeFunc {
	return func(nc net.Conn) (net.Conn, error) { return ConnectWithEncryptionKey(nc, k) }
}

func runHandshake(cfg Config, ring *token.BlockKeyRing, clientHandshake clientHandshakeFunc, tamperWithServerData func([]byte) []byte) *handshakeResult {
	near, far := net.Pipe()
	e := &handshakeResult{up: &interceptingConn{Conn: near}, down: &interceptingConn{Conn: far, change: tamperWithServerData}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if e.server, e.serverErr = cfg.AcceptHandshake(e.down, ring); e.serverErr != nil {
			_ = far.Close()
		}
	}()
	if e.client, e.clientErr = clientHandshake(e.up); e.clientErr != nil {
		_ = near.Close()
	}
	<-done
	return e
}

func TestProtectionLevelIsNegotiated(t *testing.T) {
	keys, ring := newBlockKeys()
	good, key := signBlockToken(keys, 0), keys.NewDataEncryptionKey("BP", "", time.Now())
	text := bytes.Repeat([]byte("plain text "), aesChunkSize/10)
	for name, c := range map[string]struct {
		cfg             Config
		open            clientHandshakeFunc
		hidden, growing bool
	}{
		"authentication":   {Config{Levels: auth, AES: true}, handshakeWithToken(good, auth|privacy), false, false},
		"integrity":        {Config{Levels: auth | integrity, AES: true}, handshakeWithToken(good, auth|integrity|privacy), false, true},
		"privacy":          {Config{Levels: auth | privacy}, handshakeWithToken(good, auth|privacy), true, true},
		"privacy with AES": {Config{Levels: privacy, AES: true}, handshakeWithToken(good, privacy), true, false},
		"encrypted, 3DES":  {Config{Encrypt: true, Cipher: sasl.TripleDES}, handshakeWithEncryptionKey(key), true, true},
		"encrypted, AES":   {Config{Encrypt: true, Levels: auth, AES: true, AESBits: 256}, handshakeWithEncryptionKey(key), true, false},
	} {
		e := runHandshake(c.cfg, ring, c.open, nil)
		require.NoError(t, e.clientErr, name)
		require.NoError(t, e.serverErr, name)
		assert.NotContains(t, string(e.up.sent), string(good.Password), name)
		e.up.sent, e.down.sent = nil, nil
		for _, way := range [][2]net.Conn{{e.client, e.server}, {e.server, e.client}} {
			written := make(chan error)
			go func() {
				_, err := way[0].Write(text)
				written <- err
			}()
			got := make([]byte, len(text))
			_, err := io.ReadFull(way[1], got)
			require.NoError(t, err, name)
			require.NoError(t, <-written, name)
			require.True(t, bytes.Equal(text, got), name)
		}
		for _, wire := range [][]byte{e.up.sent, e.down.sent} {
			assert.Equal(t, c.hidden, !bytes.Contains(wire, []byte("plain text")), name)
			assert.Equal(t, c.growing, len(wire) > len(text), name)
		}
		assert.True(t, !c.hidden || !bytes.Equal(e.up.sent[:64], e.down.sent[:64]), "%s: each direction has its own key", name)
	}
}

func TestHostileClientsAreRejected(t *testing.T) {
	keys, ring := newBlockKeys()
	foreign, _ := newBlockKeys()
	good, key := signBlockToken(keys, 0), keys.NewDataEncryptionKey("BP", "", time.Now())
	forgedKey := *key
	forgedKey.Secret = good.Password
	private, encrypted := Config{Levels: privacy, AES: true}, Config{Encrypt: true}
	recorded := runHandshake(private, ring, handshakeWithToken(good, privacy), nil).up.sent
	first := len((&message{}).appendTo([]byte(magic)))
	// The helper "says" builds a fake client that sends the given raw handshake messages and
	// returns the DataNode's last error.
	says := func(messages ...[]byte) clientHandshakeFunc {
		return func(nc net.Conn) (_ net.Conn, err error) {
			for _, m := range messages {
				if _, err = nc.Write(m); err == nil {
					_, err = newHandshakeConn(nc).receive()
				}
			}
			return nil, err
		}
	}
	asksForAuth := []byte("\x08\x00" + "\x2a\x0a" + "\x0a\x04auth" + "\x12\x02BP") // field 5 is a secret
	for name, c := range map[string]struct {
		cfg            Config
		open           clientHandshakeFunc
		kind           dfs.Kind
		client, server string
	}{
		"expired token":        {private, handshakeWithToken(signBlockToken(keys, 11*time.Hour), privacy), dfs.InvalidToken, "is expired", "is expired"},
		"foreign token":        {private, handshakeWithToken(signBlockToken(foreign, 0), privacy), dfs.InvalidToken, "doesn't exist", "doesn't exist"},
		"no token":             {private, handshakeWithToken(&dfs.Token{Identifier: []byte{0x8b}}, privacy), dfs.InvalidToken, "de-serialize", "de-serialize"},
		"wrong password":       {private, handshakeWithToken(&dfs.Token{Identifier: good.Identifier}, privacy), dfs.Authentication, "Mismatched response", "Mismatched response"},
		"a weaker level":       {private, handshakeWithToken(good, auth|integrity), dfs.Authentication, "No common protection layer", "EOF"},
		"a weaker datanode":    {Config{Levels: auth}, handshakeWithToken(good, privacy), dfs.Authentication, "dfs.data.transfer.protection", "EOF"},
		"a token as a key":     {encrypted, handshakeWithToken(good, privacy), dfs.Authentication, "dfs.encrypt.data.transfer=true", "not an encryption key"},
		"a key as a token":     {private, handshakeWithEncryptionKey(key), dfs.Authentication, "dfs.encrypt.data.transfer=false", "not a block token"},
		"foreign key":          {encrypted, handshakeWithEncryptionKey(foreign.NewDataEncryptionKey("BP", "", time.Now())), dfs.Authentication, "Can't re-compute encryption key", "doesn't exist"},
		"forged key":           {encrypted, handshakeWithEncryptionKey(&forgedKey), dfs.Authentication, "Mismatched response", "Mismatched response"},
		"replay":               {private, says(recorded[:first], recorded[first:]), dfs.Authentication, "does not answer this challenge", "does not answer"},
		"no handshake":         {private, says([]byte{0, 28, 81, 0}), dfs.Other, "EOF", "dfs.data.transfer.protection=privacy"},
		"a message of 1 GiB":   {private, says([]byte(magic + "\x80\x80\x80\x80\x04")), dfs.Authentication, "longer than", "longer than"},
		"an operation at once": {private, says(append(bytes.Clone(recorded[:first]), 0, 28, 81)), dfs.Authentication, "before the SASL handshake", "before the SASL"},
		"a level of its own": {private, says(append([]byte(magic+string(rune(len(asksForAuth)))), asksForAuth...), (&message{payload: []byte("qop=auth")}).appendTo(nil)),
			dfs.Authentication, "server does not support  qop: auth", "qop: auth"},
	} {
		e := runHandshake(c.cfg, ring, c.open, nil)
		assert.Equal(t, c.kind, dfs.ErrorKind(e.clientErr), name)
		assert.ErrorContains(t, e.clientErr, c.client, name)
		assert.ErrorContains(t, e.serverErr, c.server, name)
	}
	assert.ErrorIs(
		t,
		runHandshake(encrypted, ring, handshakeWithEncryptionKey(foreign.NewDataEncryptionKey("BP", "", time.Now())), nil).clientErr,
		ErrUnknownKey,
	)
}

// The client must detect a man in the middle who modifies the DataNode's handshake messages.
func TestManInTheMiddleIsDetected(t *testing.T) {
	keys, ring := newBlockKeys()
	open, cfg := handshakeWithToken(signBlockToken(keys, 0), privacy), Config{Levels: privacy, AES: true}
	for want, change := range map[string]func(m *message){
		"failed to authenticate": func(m *message) { m.payload = []byte("rspauth=00000000000000000000000000000000") }, // simulate an impostor DataNode
		"checksum mismatch":      func(m *message) { m.aes.inKey[0] ^= 1 },
		"replayed or dropped":    func(m *message) { m.aes.inKey, m.aes.outKey = m.aes.outKey, m.aes.inKey },
		"can't be used":          func(m *message) { m.aes.inIV = nil },
	} {
		e := runHandshake(cfg, ring, open, func(p []byte) []byte {
			m, err := readMessage(bufio.NewReader(bytes.NewReader(p)))
			if assert.NoError(t, err) && m.aes != nil {
				change(m)
			}
			return m.appendTo(nil)
		})
		assert.ErrorContains(t, e.clientErr, want)
	}
	// A plaintext request must be rejected once encryption has been negotiated.
	e := runHandshake(Config{Levels: privacy}, ring, open, nil)
	go func() { _, _ = e.up.Write([]byte{0, 28, 81, 0}) }()
	_, err := e.server.Read(make([]byte, 4))
	assert.Equal(t, dfs.Authentication, dfs.ErrorKind(err))
}

// scriptedConn replays fixed input and discards writes.
type scriptedConn struct {
	net.Conn
	io.Reader
}

func (s scriptedConn) Read(p []byte) (int, error)  { return s.Reader.Read(p) }
func (s scriptedConn) Write(p []byte) (int, error) { return len(p), nil }

func FuzzHandshake(f *testing.F) {
	keys, ring := newBlockKeys()
	good, cfg := signBlockToken(keys, 0), Config{Levels: auth | privacy, AES: true}
	e := runHandshake(cfg, ring, handshakeWithToken(good, privacy), nil)
	for skip, sent := range map[int][]byte{len(magic): e.up.sent, 0: e.down.sent} {
		in := bufio.NewReader(bytes.NewReader(sent[skip:]))
		_, _ = readMessage(in)
		f.Add(sent[:len(sent)-in.Buffered()], sent[len(sent)-in.Buffered():])
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		peer := func() net.Conn {
			return scriptedConn{Reader: io.MultiReader(bytes.NewReader(first), bytes.NewReader(second))}
		}
		for _, cfg := range []Config{cfg, {Encrypt: true}} {
			_, err := cfg.AcceptHandshake(peer(), ring)
			require.Error(t, err)
		}
		_, err := ConnectWithBlockToken(peer(), good, auth|privacy)
		require.Error(t, err)
	})
}

// BenchmarkHandshake measures both ends of a handshake together.
func BenchmarkHandshake(b *testing.B) {
	keys, ring := newBlockKeys()
	open := handshakeWithToken(signBlockToken(keys, 0), privacy)
	for b.Loop() {
		require.NoError(b, runHandshake(Config{Levels: privacy, AES: true}, ring, open, nil).clientErr)
	}
}
