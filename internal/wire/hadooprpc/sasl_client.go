package hadooprpc

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/security/sasl"
	"redoubt/internal/wire/hdfspb"
)

// Credentials authenticate a client. A token takes precedence over a Kerberos login.
type Credentials struct {
	Login *kerberos.Login
	Token *dfs.Token
	// Server is a pattern that the server's Kerberos principal must match; see
	// kerberos.MatchesPrincipal. If it is empty, any principal is accepted.
	Server string
	// Levels are the protection levels that the client accepts; zero means authentication only. It
	// picks the strongest that the server allows.
	Levels dfs.Protection
	// Fallback permits simple authentication if the server asks for it, at the risk of spoofing.
	Fallback bool
}

// runClientHandshake starts a client connection, with SASL if the client has credentials. It
// returns bytes to send before the first call, and the SASL wrapper for all outgoing frames, if
// any.
func runClientHandshake(
	ctx context.Context, nc net.Conn, in *frameReader, opts *Options,
) (firstBytes []byte, wrapper *frameWrapper, err error) {
	if opts.Auth == nil {
		preamble := appendConnectionPreamble(nil, authNone)
		return appendConnContext(preamble, opts.User, opts.RealUser, opts.Protocol), nil, nil
	}

	// A deadline in the past interrupts the handshake when ctx is done.
	stop := context.AfterFunc(ctx, func() {
		_ = nc.SetDeadline(time.Unix(1, 0)) // ignore the error: later I/O on a closed connection fails too
	})
	client := saslClient{nc: nc, in: in, Credentials: opts.Auth}
	session, err := client.authenticate()
	if !stop() {
		return nil, nil, ctx.Err()
	}
	if err != nil {
		return nil, nil, err
	}

	// A token identifies its user by itself. A Kerberos client names its principal, unless the
	// client is a proxy for another user.
	user, realUser := opts.User, opts.RealUser
	switch {
	case client.method == methodToken:
		user, realUser = "", ""
	case client.method == methodKerberos && realUser == "":
		user = client.Login.Principal()
	}

	if session != nil && session.Layer != nil {
		in.wrapped = &frameUnwrapper{
			layer:       session.Layer,
			fromServer:  true,
			onUnwrapped: func() error { return authErrorf("Server sent non-wrapped response") },
		}
		wrapper = &frameWrapper{layer: session.Layer, header: saslRequestHeader}
	}
	return appendConnContext(nil, user, realUser, opts.Protocol), wrapper, nil
}

func authErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Authentication, format, args...)
}

// saslClient is the client's side of the SASL handshake.
type saslClient struct {
	*Credentials
	nc      net.Conn
	in      *frameReader
	method  string // the chosen authentication method
	service string // the server's Kerberos principal
}

// authenticate runs the handshake. The session is nil after a fallback to simple authentication.
func (c *saslClient) authenticate() (session *sasl.Session, err error) {
	negotiate := &hdfspb.RpcSasl{State: new(hdfspb.RpcSasl_NEGOTIATE)}
	reply, err := c.sendAndReceive(appendConnectionPreamble(nil, authSASL), negotiate)
	if err != nil {
		return nil, err
	}
	if reply.GetState() == hdfspb.RpcSasl_SUCCESS {
		return nil, c.checkSimpleAuthFallbackAllowed()
	}

	auth, mechanism, err := c.chooseAuthMethod(reply.Auths)
	if err != nil {
		return nil, err
	}
	request := &hdfspb.RpcSasl{State: new(hdfspb.RpcSasl_INITIATE), Auths: []*hdfspb.RpcSasl_Auth{auth}}
	challenge := auth.Challenge
	auth.Challenge = nil
	if mechanism == nil { // simple authentication, to which the server sends no reply
		_, err := c.nc.Write(appendSASLFrame(nil, saslRequestHeader, request))
		return nil, err
	}

	// Answer challenges until the server reports success.
	for reply.GetState() != hdfspb.RpcSasl_SUCCESS {
		if session != nil {
			return nil, authErrorf("the server sent another SASL message after the negotiation was complete")
		}
		request.Token, session, err = mechanism.Step(challenge)
		if err == nil {
			reply, err = c.sendAndReceive(nil, request)
		} else if errors.Is(err, sasl.ErrNoCommonLevel) {
			err = authErrorf("%v. Set the same hadoop.rpc.protection on both ends", err)
		}
		if err != nil {
			return nil, err
		}
		challenge, request = reply.Token, &hdfspb.RpcSasl{State: new(hdfspb.RpcSasl_RESPONSE)}
	}

	// The server's success message may carry the token that completes the mechanism.
	if session == nil {
		_, session, err = mechanism.Step(challenge)
	}
	if err == nil && session == nil {
		err = authErrorf("the server ended the SASL negotiation without authenticating itself")
	}
	return session, err
}

func (c *saslClient) checkSimpleAuthFallbackAllowed() error {
	if c.Fallback {
		return nil
	}
	return authErrorf("Server asks us to fall back to SIMPLE auth, but this client is configured to only allow " +
		"secure connections. Set the same hadoop.security.authentication on both ends. A client, " +
		"but no server, may fall back with ipc.client.fallback-to-simple-auth-allowed=true")
}

// authMisconfigurationHint names the setting to fix after an authentication error, if any.
func (h *responseHeader) authMisconfigurationHint() string {
	switch {
	case h.status != statusFatal:
	case strings.HasPrefix(h.message, "SIMPLE authentication is not enabled"):
		return ". The server requires Kerberos: set hadoop.security.authentication=kerberos at this end too"
	case strings.HasPrefix(h.message, "No rules applied to"):
		return ". Add a rule for the principal to the server's hadoop.security.auth_to_local"
	case strings.Contains(h.message, "this service is only accessible by"):
		return ". All servers need the same dfs.datanode.kerberos.principal and dfs.namenode.kerberos.principal"
	}
	return ""
}

// chooseAuthMethod picks the first of the server's authentication methods that the client can use.
// The mechanism is nil for simple authentication.
func (c *saslClient) chooseAuthMethod(offer []*hdfspb.RpcSasl_Auth) (*hdfspb.RpcSasl_Auth, sasl.Mechanism, error) {
	levels := cmp.Or(c.Levels, dfs.ProtectAuthentication)
	var methods []string
	for _, auth := range offer {
		c.method = auth.GetMethod()
		switch {
		case c.method == methodToken && c.Token != nil:
			user, password := sasl.TokenCredentials(c.Token)
			return auth, &sasl.DigestClient{
				User:     user,
				Password: password,
				URI:      auth.GetProtocol() + "/" + auth.GetServerId(),
				Levels:   levels,
			}, nil
		case c.method == methodKerberos && c.Login != nil:
			err := c.checkServerPrincipal(auth.GetProtocol() + "/" + auth.GetServerId())
			return auth, &sasl.GSSAPIClient{Login: c.Login, Service: c.service, Levels: levels}, err
		case c.method == methodSimple:
			return auth, nil, c.checkSimpleAuthFallbackAllowed()
		}
		methods = append(methods, c.method)
	}
	return nil, nil, authErrorf("Client cannot authenticate via:[%s]", strings.Join(methods, ", "))
}

// checkServerPrincipal checks that the server announces the expected Kerberos principal. Without
// this check, the owner of any principal could impersonate the server.
func (c *saslClient) checkServerPrincipal(name string) error {
	pattern, realm, _ := strings.Cut(cmp.Or(c.Server, "*"), "@")
	if strings.Contains(name, "@") || !kerberos.MatchesPrincipal(pattern, name) {
		return authErrorf("Server has invalid Kerberos principal: %s, doesn't match the pattern: %s", name, c.Server)
	}

	c.service = name
	if realm != "" && !strings.Contains(realm, "*") {
		c.service += "@" + realm
	}
	return nil
}

// sendAndReceive sends a raw prefix and a SASL message, and returns the server's SASL response.
func (c *saslClient) sendAndReceive(prefix []byte, m *hdfspb.RpcSasl) (*hdfspb.RpcSasl, error) {
	if _, err := c.nc.Write(appendSASLFrame(prefix, saslRequestHeader, m)); err != nil {
		return nil, err
	}

	frame, err := c.in.readFrame()
	if err != nil {
		return nil, err
	}
	head, body, err := cutDelimitedMessage(frame)
	var header responseHeader
	if err != nil || header.decode(head) != nil {
		return nil, errFrame
	}
	if header.status == statusSuccess {
		return decodeSASLMessage(body)
	}

	if c.service != "" {
		// Drop the cached ticket, because the server's key might have changed.
		c.Login.DropServiceTicket(c.service)
	}
	return nil, header.toRemoteError()
}
