package sasl

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

const allLevels = dfs.ProtectAuthentication | dfs.ProtectIntegrity | dfs.ProtectPrivacy

// The test vector is the example DIGEST-MD5 exchange in RFC 2831, section 4.
func TestRFC2831Example(t *testing.T) {
	s := DigestServer{
		Realm:    "elwood.innosoft.com",
		URI:      "imap/elwood.innosoft.com",
		Levels:   allLevels,
		nonce:    "OA6MG9tEQGm2hh",
		Password: func(string) (string, error) { return "secret", nil },
	}
	out, session, err := s.Step(
		[]byte(`charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",nc=00000001,cnonce="OA6MHXh6VqTrRk",` +
			`digest-uri="imap/elwood.innosoft.com",response=d388dad90d4bbd760a152321f2143af7,qop=auth`),
	)
	require.NoError(t, err)
	require.Equal(t, "rspauth=ea40f60335c427b5527b84dbabcdfffd", string(out))
	require.Equal(t, &Session{Peer: "chris", Level: dfs.ProtectAuthentication}, session)
}

// runHandshake runs a DIGEST-MD5 handshake. To simulate tampering, it replaces the string old with
// the string new in each message.
func runHandshake(s *DigestServer, c *DigestClient, old, new string) (client, server *Session, err error) {
	s.Realm = "default"
	s.URI = "/default"
	c.URI = "/default"
	c.User = `a"b\c`
	s.Password = func(user string) (string, error) { return map[string]string{c.User: "secret"}[user], nil }
	var message []byte
	for _, end := range []struct {
		Mechanism
		session **Session
	}{{s, &server}, {c, &client}, {s, &server}, {c, &client}} {
		if message, *end.session, err = end.Step(bytes.Replace(message, []byte(old), []byte(new), 1)); err != nil {
			return nil, nil, err
		}
	}
	return client, server, nil
}

// Client and server always agree on the strongest SASL protection level that both allow.
func TestStrongestCommonQOPIsNegotiated(t *testing.T) {
	for offered := dfs.Protection(1); offered <= allLevels; offered++ {
		for wanted := dfs.Protection(1); wanted <= allLevels; wanted++ {
			client, server, err := runHandshake(&DigestServer{Levels: offered}, &DigestClient{Password: "secret", Levels: wanted}, "", "")
			if offered&wanted == 0 {
				require.ErrorContains(t, err, "No common protection layer between client and server")
				continue
			}
			require.NoError(t, err)
			require.Equal(t, (offered & wanted).Strongest(), client.Level)
			require.Equal(t, client.Level, server.Level)
			require.Equal(t, client.Level == dfs.ProtectAuthentication, server.Layer == nil)
		}
	}
}

func TestTamperedHandshakesAreRejected(t *testing.T) {
	for _, c := range []struct{ password, old, new, want string }{
		{"guess", "", "", "Mismatched response."},
		{"secret", `qop="auth-conf,auth-int"`, `qop="auth"`, "server does not support  qop: auth"},
		{"secret", "qop=auth-conf", "qop=auth-int", "Mismatched response."},
		{"secret", "qop=auth-conf", `qop="auth,auth-conf"`, "server does not support  qop"},
		{"secret", `cipher="rc4"`, `cipher="des"`, "server does not support cipher: des"},
		{"secret", `cipher="3des,rc4"`, `cipher="des"`, "neither rc4 nor 3des"},
		{"secret", `nonce="`, `nonce="old`, "It does not answer this challenge."},
		{"secret", "nc=00000001", "nc=00000002", "It does not answer this challenge."},
		{"secret", "nc=", "qop=auth,nc=", "malformed"},
		{"secret", "nc=", "x=" + strings.Repeat("x", maxDirectivesBytes) + ",nc=", "malformed"},
		{"secret", "rspauth=", "rspauth=0", "the server failed to authenticate"},
	} {
		_, _, err := runHandshake(
			&DigestServer{Levels: dfs.ProtectIntegrity | dfs.ProtectPrivacy},
			&DigestClient{Password: c.password, Levels: allLevels},
			c.old,
			c.new,
		)
		require.ErrorContains(t, err, c.want)
		require.True(t, dfs.Is(err, dfs.Authentication))
	}
}

var layers = map[string]DigestServer{
	"signed":  {Levels: dfs.ProtectIntegrity},
	RC4:       {Levels: dfs.ProtectPrivacy},
	TripleDES: {Levels: dfs.ProtectPrivacy, Cipher: TripleDES},
}

func newClientAndServerLayers(t testing.TB, s DigestServer) (client, server Layer) {
	c, sv, err := runHandshake(&s, &DigestClient{Password: "secret", Levels: allLevels}, "", "")
	require.NoError(t, err)
	return c.Layer, sv.Layer
}

// Unwrap rejects messages that were modified, truncated, reflected to their sender, replayed or
// received after a gap.
func TestTamperedMessagesAreRejected(t *testing.T) {
	for name, s := range layers {
		attack := func(do func(client, server Layer, first, second []byte) error) {
			client, server := newClientAndServerLayers(t, s)
			first, _ := client.Wrap(nil, []byte("the first one"))
			second, _ := client.Wrap(nil, []byte("the second one"))
			require.Equal(t, name == "signed", bytes.Contains(first, []byte("first")))
			require.True(t, dfs.Is(do(client, server, first, second), dfs.Authentication), name)
		}
		unwrap := func(l Layer, token []byte) error {
			_, err := l.Unwrap(token)
			return err
		}
		for i := range len("the first one") + macSize + trailerSize {
			attack(func(_, server Layer, first, _ []byte) error {
				first[i] ^= 1
				return unwrap(server, first)
			})
			attack(func(_, server Layer, first, _ []byte) error { return unwrap(server, first[:i]) })
		}
		attack(func(client, _ Layer, first, _ []byte) error { return unwrap(client, first) })
		attack(func(_, server Layer, _, second []byte) error { return unwrap(server, second) })
		attack(func(_, server Layer, first, _ []byte) error {
			require.NoError(t, unwrap(server, slices.Clone(first)))
			return unwrap(server, first)
		})
	}
}

func TestWrappedWritesArriveIntact(t *testing.T) {
	for name, s := range layers {
		client, server := newClientAndServerLayers(t, s)
		near, far := net.Pipe()
		sent := bytes.Repeat([]byte("0123456789abc"), 11_000)
		go func() {
			defer near.Close()
			c := WrapConn(near, client)
			for rest, n := sent, 1; len(rest) > 0; rest, n = rest[min(n, len(rest)):], 3*n {
				_, _ = c.Write(rest[:min(n, len(rest))])
			}
		}()
		got, err := io.ReadAll(WrapConn(far, server))
		require.NoError(t, err, name)
		require.Equal(t, sent, got, name)
	}
}

// FuzzDigestMD5Handshake checks that no input causes a panic or yields a session without the
// password.
func FuzzDigestMD5Handshake(f *testing.F) {
	f.Add([]byte(`username="a\"",realm="default",nonce="n",nc=00000001,cnonce="c",digest-uri="/default",response=0,qop=auth-conf,cipher="rc4"`))
	f.Add([]byte("0123456789abcdef\x00\x01\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, in []byte) {
		s := DigestServer{Realm: "default", URI: "/default", Levels: allLevels, nonce: "n", Password: func(string) (string, error) { return "secret", nil }}
		_, _, err := s.Step(in)
		require.Error(t, err)
		_, session, _ := (&DigestClient{Levels: allLevels}).Step(in)
		require.Nil(t, session)
		for _, s := range layers {
			_, server := newClientAndServerLayers(t, s)
			_, err := server.Unwrap(slices.Clone(in))
			require.Error(t, err)
		}
	})
}

// bufferConn is a loopback connection that counts its reads.
type bufferConn struct {
	net.Conn
	data  bytes.Buffer
	reads int
}

func (c *bufferConn) Write(p []byte) (int, error) { return c.data.Write(p) }

func (c *bufferConn) Read(p []byte) (int, error) {
	c.reads++
	return c.data.Read(p)
}

func TestSmallMessagesAreReadInBatches(t *testing.T) {
	for name, s := range layers {
		client, server := newClientAndServerLayers(t, s)
		wire := new(bufferConn)
		writer := WrapConn(wire, client)
		for range 100 {
			_, err := writer.Write([]byte("ack"))
			require.NoError(t, err)
		}
		_, err := io.ReadFull(WrapConn(wire, server), make([]byte, 300))
		require.NoError(t, err)
		require.Equal(t, 1, wire.reads, name)
	}
}
