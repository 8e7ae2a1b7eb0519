package hadooprpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/test/realm"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/membudget"
)

const allLevels = dfs.ProtectAuthentication | dfs.ProtectIntegrity | dfs.ProtectPrivacy

// kerberosFixture is a test Kerberos realm with a server and two users: alice, and carol, who has
// no auth_to_local mapping.
type kerberosFixture struct {
	auth         Auth
	alice, carol *kerberos.Login
}

var bobsToken = &dfs.Token{Identifier: []byte("bob"), Password: []byte("secret")}

func newKerberosFixture(t testing.TB) *kerberosFixture {
	r := realm.Start(t)
	conf, err := kerberos.ReadConfig(r.Conf)
	require.NoError(t, err)
	s := new(kerberosFixture)
	s.auth.Acceptor, err = kerberos.NewAcceptor(conf, "nn/host", r.WriteKeytabFile("nn/host"))
	require.NoError(t, err)
	s.auth.Rules, err = kerberos.ParseRules("RULE:[1:$1@$0](alice@EXAMPLE.COM)s/.*/ali/ RULE:[1:$1](bob)", realm.Name)
	require.NoError(t, err)
	s.alice, err = kerberos.LoginFromKeytab(conf, "alice", r.WriteKeytabFile("alice"))
	require.NoError(t, err)
	s.carol, err = kerberos.LoginFromKeytab(conf, "carol", r.WriteKeytabFile("carol"))
	require.NoError(t, err)
	s.auth.Token = func(id []byte) (TokenOwner, error) {
		if kind, ok := map[string]dfs.Kind{"cancelled": dfs.InvalidToken, "new": dfs.Standby}[string(id)]; ok {
			return TokenOwner{}, dfs.Errorf(kind, "not known here")
		}
		return TokenOwner{User: "bob@EXAMPLE.COM", Password: bobsToken.Password}, nil
	}
	return s
}

func (f *kerberosFixture) newServer(levels dfs.Protection) *Server {
	auth := f.auth
	auth.Levels = levels
	return &Server{Auth: &auth, Budget: membudget.New(64 << 20)}
}

func dialAndCall(ctx context.Context, addr string, opts Options, method string) (string, error) {
	opts.Protocol = testProtocol
	c, err := Dial(ctx, addr, opts)
	if err != nil {
		return "", err
	}
	defer c.Close()
	response, err := c.CallBytes(ctx, echoServerMethod(method), nil)
	return string(response), err
}

// recordingConn records the bytes that a client sends.
type recordingConn struct {
	net.Conn
	mu   sync.Mutex
	sent []byte
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.sent = append(c.sent, b...)
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// Concurrent calls of many sizes succeed at each SASL protection level, with a Kerberos ticket or a
// token. Their contents are encrypted only at the privacy level.
func TestCallsAtEachProtectionLevel(t *testing.T) {
	s := newKerberosFixture(t)
	addr := startTestServer(t, s.newServer(allLevels), newEchoHandler())
	for user, credentials := range map[string]Credentials{"ali": {Login: s.alice, Server: "nn/_HOST@EXAMPLE.COM"}, "bob": {Token: bobsToken, Login: s.alice}} {
		for credentials.Levels = 1; credentials.Levels < allLevels; credentials.Levels <<= 1 {
			nc, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			tap := &recordingConn{Conn: nc}
			c, err := NewConn(tap, Options{User: "whoever", Auth: &credentials, Protocol: testProtocol})
			require.NoError(t, err)
			who, err := c.CallBytes(t.Context(), echoServerMethod("who"), nil)
			require.NoError(t, err)
			require.Equal(t, user+",,", string(who))
			var wg sync.WaitGroup
			for i := range 15 {
				wg.Go(func() {
					body := bytes.Repeat([]byte("a secret"), 1<<i)
					response, err := c.CallBytes(t.Context(), echoServerMethod([]string{"echo", "go"}[i%2]), body)
					assert.NoError(t, err)
					assert.True(t, bytes.Equal(body, response))
				})
			}
			wg.Wait()
			require.NoError(t, c.Close())
			require.Equal(t, credentials.Levels != dfs.ProtectPrivacy, bytes.Contains(tap.sent, []byte("a secret")))
		}
	}
}

// logChan is a log writer that sends each line to the test.
type logChan chan string

func (l logChan) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// A rejected client gets Hadoop's exception, the log gets the real cause, and the failure is
// counted.
func TestFailedLoginIsReportedAndLogged(t *testing.T) {
	s, other := newKerberosFixture(t), newKerberosFixture(t)
	server, log := s.newServer(dfs.ProtectPrivacy), make(logChan, 100)
	server.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	addr := startTestServer(t, server, newEchoHandler())
	token := func(id, password string) *Credentials {
		return &Credentials{Token: &dfs.Token{Identifier: []byte(id), Password: []byte(password)}, Levels: allLevels}
	}
	for _, c := range []struct {
		auth      *Credentials
		want, log string
	}{
		{nil, classAccessControl + ": SIMPLE authentication is not enabled.  Available:[TOKEN, KERBEROS]. The server requires Kerberos: set hadoop.security.authentication", "doesn't use Kerberos"},
		{&Credentials{Login: other.alice, Levels: allLevels}, classSASL + ": GSS initiate failed", "decrypts the ticket"},
		{&Credentials{Login: s.carol, Levels: allLevels}, classAccessControl + ": No rules applied to carol@EXAMPLE.COM. Add a rule", "No rules applied"},
		{token("bob", "guess"), classSASL + ": DIGEST-MD5: digest response format violation. Mismatched response.", "Mismatched"},
		{token("cancelled", "secret"), classInvalidToken + ": not known here", "not known here"},
		{token("new", "secret"), classStandby + ": not known here", ""},
		{&Credentials{}, "Client cannot authenticate via:[TOKEN, KERBEROS]", ""},
		{&Credentials{Login: s.alice}, "No common protection layer between client and server", ""},
		{&Credentials{Login: s.alice}, "Set the same hadoop.rpc.protection on both ends", ""},
		{&Credentials{Login: s.alice, Server: "hdfs/_HOST@EXAMPLE.COM"}, "Server has invalid Kerberos principal: nn/host", ""},
	} {
		before := server.Traffic().AuthFailures
		_, err := dialAndCall(t.Context(), addr, Options{User: "hdfs", Auth: c.auth}, "who")
		require.ErrorContains(t, err, c.want)
		if c.log != "" {
			require.Contains(t, <-log, c.log)
			before++
		}
		require.Equal(t, before, server.Traffic().AuthFailures, c.want)
	}
	require.Zero(t, server.Traffic().AuthSuccesses)
}

// A client with credentials accepts a server without security only if Fallback is set.
func TestSimpleAuthFallbackIsOptIn(t *testing.T) {
	s := newKerberosFixture(t)
	for _, auth := range []*Auth{nil, {Token: s.auth.Token}} {
		addr := startTestServer(t, &Server{Auth: auth}, newEchoHandler())
		_, err := dialAndCall(t.Context(), addr, Options{User: "ann", Auth: &Credentials{Login: s.alice}}, "who")
		require.ErrorContains(t, err, "Server asks us to fall back to SIMPLE auth")
		for _, credentials := range []*Credentials{nil, {Login: s.alice, Fallback: true}} {
			who, err := dialAndCall(t.Context(), addr, Options{User: "ann", Auth: credentials}, "who")
			require.NoError(t, err)
			require.Equal(t, "ann,,", who)
		}
	}
}

// The real user is the ticket's principal, whatever the client claims.
func TestRealUserComesFromKerberosTicket(t *testing.T) {
	s := newKerberosFixture(t)
	server, peers := s.newServer(0), make(chan Peer, 1)
	server.Authorize = func(p *Peer, _ string) error {
		peers <- *p
		return nil
	}
	who, err := dialAndCall(
		t.Context(),
		startTestServer(t, server, newEchoHandler()),
		Options{User: "dave", RealUser: "hdfs", Auth: &Credentials{Login: s.alice}},
		"who",
	)
	require.NoError(t, err)
	require.Equal(t, "dave,ali,", who)
	require.Equal(t, &protocol.AuthInfo{Method: protocol.AuthKerberos, Principal: "alice@EXAMPLE.COM"}, (<-peers).Proof)
}

// rawClient is an authenticated client that can send arbitrary frames.
type rawClient struct {
	t   *testing.T
	nc  net.Conn
	in  frameReader
	out *frameWrapper
}

func newRawClient(t *testing.T, addr string, c Credentials) *rawClient {
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { nc.Close() })
	h := &rawClient{t: t, nc: nc, in: newFrameReader(nc, dfs.MaxRPCFrame)}
	c.Levels = allLevels
	_, h.out, err = runClientHandshake(t.Context(), nc, &h.in, &Options{User: "whoever", Auth: &c})
	require.NoError(t, err)
	return h
}

// wrapFrame returns a SASL WRAP frame that carries b.
func (c *rawClient) wrapFrame(b []byte) []byte {
	token, err := c.out.layer.Wrap(nil, b)
	require.NoError(c.t, err)
	return appendSASLFrame(nil, saslRequestHeader, &hdfspb.RpcSasl{State: new(hdfspb.RpcSasl_WRAP), Token: token})
}

// roundTrip sends frames and returns the response's body or error text.
func (c *rawClient) roundTrip(frames ...[]byte) string {
	_, err := c.nc.Write(slices.Concat(frames...))
	require.NoError(c.t, err)
	frame, err := c.in.readFrame()
	require.NoError(c.t, err)
	_, body, remote, err := new(Pipeline).parseResponse(frame)
	if remote != nil {
		err = remote
	}
	if err != nil {
		return err.Error()
	}
	return string(body)
}

// After SASL negotiation, RPC frames can be split across WRAP messages arbitrarily, but unwrapped
// or invalid input is rejected.
func TestOnlySASLWrappedFramesAreAccepted(t *testing.T) {
	s := newKerberosFixture(t)
	server := s.newServer(dfs.ProtectIntegrity)
	addr := startTestServer(t, server, newEchoHandler())
	long := strings.Repeat("long", 10_000)
	for _, credentials := range []Credentials{{Login: s.alice}, {Token: bobsToken}} {
		context, call := appendConnContext(nil, "", "", testProtocol), buildCallFrame(t, 1, "echo", long)
		for _, size := range []int{3, 1000, 30_000, 50_000} {
			h := newRawClient(t, addr, credentials)
			var tokens []byte
			for piece := range slices.Chunk(slices.Concat(context, call[:len(call)-size%7]), size) {
				tokens = append(tokens, h.wrapFrame(piece)...)
			}
			require.Equal(t, long, h.roundTrip(tokens, h.wrapFrame(slices.Concat(call[len(call)-size%7:], call[:9]))))
			require.Equal(t, long, h.roundTrip(h.wrapFrame(call[9:])))
		}
		call = buildCallFrame(t, 1, "echo", "short")
		for want, attack := range map[string]func(h *rawClient) []byte{
			"an unprotected request although integrity": func(*rawClient) []byte { return call },
			"checksum mismatch": func(h *rawClient) []byte {
				return bytes.Replace(h.wrapFrame(call), []byte("short"), []byte("other"), 1)
			},
			"replayed or dropped": func(h *rawClient) []byte {
				h.wrapFrame(call)
				return h.wrapFrame(call)
			},
		} {
			h := newRawClient(t, addr, credentials)
			require.Contains(t, h.roundTrip(h.wrapFrame(context), attack(h)), want)
		}
	}
	h := newRawClient(t, addr, Credentials{Token: bobsToken})
	require.Contains(
		t,
		h.roundTrip(h.wrapFrame(appendConnContext(nil, "hdfs", "", testProtocol))),
		"Authenticated user (bob@EXAMPLE.COM (auth:TOKEN)) doesn't match what the client claims to be (hdfs",
	)
	require.NoError(t, server.Close())
	require.NoError(t, server.Budget.Acquire(64<<20), "all memory was given back")
}

// An unauthenticated client gets Hadoop's errors, and can't make the server buffer a large frame.
func TestUnauthenticatedFramesAreRejected(t *testing.T) {
	addr := startTestServer(t, newKerberosFixture(t).newServer(0), newEchoHandler())
	say := func(state hdfspb.RpcSasl_State, methods ...string) []byte {
		m := &hdfspb.RpcSasl{State: &state, Token: []byte("garbage")}
		for _, method := range methods {
			m.Auths = append(m.Auths, &hdfspb.RpcSasl_Auth{Method: &method, Mechanism: new("")})
		}
		return appendSASLFrame(nil, saslRequestHeader, m)
	}
	negotiate := say(hdfspb.RpcSasl_NEGOTIATE)
	for want, frames := range map[string][][]byte{
		"Connection header sent during SASL negotiation": {negotiate, buildConnContextFrame(t, "hdfs")},
		"Connection context not established":             {negotiate, buildCallFrame(t, 1, "who", "")},
		"Client already attempted negotiation":           {negotiate, negotiate},
		"Server is not wrapping data":                    {say(hdfspb.RpcSasl_WRAP)},
		"Client sent unsupported state SUCCESS":          {negotiate, say(hdfspb.RpcSasl_SUCCESS)},
		"Client sent unsupported state RESPONSE":         {say(hdfspb.RpcSasl_RESPONSE)},
		"GSS initiate failed":                            {say(hdfspb.RpcSasl_INITIATE, "KERBEROS")},
		"SIMPLE authentication is not enabled":           {negotiate, say(hdfspb.RpcSasl_INITIATE, "SIMPLE")},
		"PLAIN authentication is not enabled":            {say(hdfspb.RpcSasl_INITIATE, "PLAIN"), say(hdfspb.RpcSasl_INITIATE, "PLAIN")},
		"":                                               {binary.BigEndian.AppendUint32(nil, maxHandshakeFrame+1)},
	} {
		nc, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		_, err = nc.Write(append(appendConnectionPreamble(nil, authSASL), slices.Concat(frames...)...))
		require.NoError(t, err)
		responses, err := io.ReadAll(nc)
		require.NoError(t, err)
		require.Contains(t, string(responses), want)
		require.NoError(t, nc.Close())
	}
}

// FuzzHandshake checks that a secure server executes no call from an unauthenticated client.
func FuzzHandshake(f *testing.F) {
	s := newKerberosFixture(f)
	f.Add(
		slices.Concat(
			appendSASLFrame(nil, saslRequestHeader, &hdfspb.RpcSasl{State: new(hdfspb.RpcSasl_NEGOTIATE)}),
			appendSASLFrame(nil, saslRequestHeader, &hdfspb.RpcSasl{
				State: new(hdfspb.RpcSasl_INITIATE),
				Token: []byte(`username="Ym9i"`),
				Auths: []*hdfspb.RpcSasl_Auth{{Method: new(methodToken), Mechanism: new("")}},
			}),
			buildConnContextFrame(f, user),
			buildCallFrame(f, 1, "echo", "x"),
		),
	)
	f.Fuzz(func(t *testing.T, b []byte) {
		server := s.newServer(allLevels)
		server.Handle(testProtocol, 1, ServeAll(AnyUser, func(*Call) { t.Error("a call was executed") }))
		near, far := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() { server.ServeConn(far) })
		wg.Go(func() { _, _ = io.Copy(io.Discard, near) })
		_, _ = near.Write(append(appendConnectionPreamble(nil, authSASL), b...))
		near.Close()
		wg.Wait()
		require.NoError(t, server.Close())
	})
}

// BenchmarkLogin measures both ends of a Kerberos connection with one call.
func BenchmarkLogin(b *testing.B) {
	s := newKerberosFixture(b)
	addr := startTestServer(b, s.newServer(0), newEchoHandler())
	for name, auth := range map[string]*Credentials{"ticket": {Login: s.alice}, "token": {Token: bobsToken}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_, err := dialAndCall(b.Context(), addr, Options{User: user, Auth: auth}, "who")
				require.NoError(b, err)
			}
		})
	}
}

// A client with a token may send its connection context without SASL wrapping, and wrap only its
// calls. The Go client colinmarc/hdfs does so on a DataNode's RPC port.
func TestTokenLoginAllowsUnwrappedConnContext(t *testing.T) {
	const refused = "an unprotected request although integrity"
	s := newKerberosFixture(t)
	byToken := Credentials{Token: bobsToken}
	context := appendConnContext(nil, "", "", testProtocol)
	call := buildCallFrame(t, 1, "echo", "hello")
	for _, level := range []dfs.Protection{dfs.ProtectIntegrity, dfs.ProtectPrivacy} {
		addr := startTestServer(t, s.newServer(level), newEchoHandler())
		h := newRawClient(t, addr, byToken)
		require.Equal(t, "hello", h.roundTrip(context, h.wrapFrame(call)))
		require.Contains(t, h.roundTrip(call), refused)

		require.Contains(t, newRawClient(t, addr, byToken).roundTrip(context, call), refused)
		require.Contains(t, newRawClient(t, addr, byToken).roundTrip(call), refused)
		h = newRawClient(t, addr, byToken)
		require.Contains(t, h.roundTrip(h.wrapFrame(context), context), refused)
		require.Contains(t, newRawClient(t, addr, byToken).roundTrip(appendConnContext(nil, "hdfs", "", testProtocol)),
			"doesn't match what the client claims to be")
		require.Contains(t, newRawClient(t, addr, Credentials{Login: s.alice}).roundTrip(context), refused,
			"after a Kerberos login, the context chooses a proxy user")
	}
	s.auth.Strict = true
	addr := startTestServer(t, s.newServer(dfs.ProtectIntegrity), newEchoHandler())
	require.Contains(t, newRawClient(t, addr, byToken).roundTrip(context), refused)
}
