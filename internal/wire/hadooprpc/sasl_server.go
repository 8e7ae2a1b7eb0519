package hadooprpc

import (
	"cmp"
	"encoding/base64"
	"errors"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/security/sasl"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/netlimit"
)

// The SASL handshake takes place between the preamble and the connection context.
//
//	client   NEGOTIATE              INITIATE with one method              RESPONSE ...
//	server              NEGOTIATE with all methods            CHALLENGE                 SUCCESS

// Auth configures how a server authenticates its clients.
type Auth struct {
	// Acceptor verifies Kerberos tickets. If it is nil, simple authentication is allowed, and only
	// clients with tokens are authenticated.
	Acceptor *kerberos.Acceptor
	// Rules maps principals to user names. It is required with an Acceptor.
	Rules *kerberos.Rules
	// Token returns the owner and password for a token identifier. Its error (dfs.InvalidToken,
	// dfs.Standby or dfs.Retriable) is sent to the client. If Token is nil, no token is accepted.
	Token func(identifier []byte) (TokenOwner, error)
	// Levels are the protection levels that a client may choose. Zero means authentication only.
	Levels dfs.Protection
	// Strict rejects all unprotected requests once SASL integrity or privacy is negotiated. By
	// default they are accepted from Kerberos clients that skipped mutual authentication, because
	// the Go client colinmarc/hdfs sends them. Hadoop always accepts them.
	Strict bool
}

// TokenOwner is the user that a token represents, and the token's password.
type TokenOwner struct {
	User, RealUser string // the owner and the proxy user, as principals or short names
	Password       []byte
	Kind           string
}

// The authentication methods that a server offers.
const (
	methodToken    = "TOKEN"
	methodKerberos = "KERBEROS"
	methodSimple   = "SIMPLE"

	tokenRealm = "default"
	tokenURI   = "/default"

	// maxHandshakeFrame limits how much an unauthenticated client can make the server buffer.
	maxHandshakeFrame = kerberos.MaxToken + 1024
)

// saslServer is the server's side of the SASL handshake.
type saslServer struct {
	conn      *serverConn
	auth      *Auth
	digest    *sasl.DigestServer // nil until the server has offered its authentication methods
	method    string             // authentication method chosen by the client
	mechanism sasl.Mechanism
	owner     TokenOwner
	ownerID   []byte
}

// reportAuthFailure counts and logs a failed authentication, and returns the fatal error for the
// client. The client learns only what Hadoop would reveal; the cause goes to the log.
func (c *serverConn) reportAuthFailure(cause error, callID int32, class, text string) error {
	c.server.stats.authFailures.Add(1)
	if c.server.Log != nil && c.server.sockets.authLogLimiter.Allow() {
		c.server.Log.Warn("authentication failed",
			"addr", c.caller.Addr, "cause", netlimit.TruncateForLog(cause.Error()))
	}
	return newFatalError(callID, FatalUnauthorized, class, "%s", text)
}

// checkSimpleAuthAllowed rejects simple authentication if the server requires Kerberos.
func (c *serverConn) checkSimpleAuthAllowed(callID int32) error {
	if a := c.server.Auth; a == nil || a.Acceptor == nil {
		return nil
	}

	cause := errors.New("the client doesn't use Kerberos: its hadoop.security.authentication is simple")
	return c.reportAuthFailure(cause, callID, classAccessControl,
		"SIMPLE authentication is not enabled.  Available:[TOKEN, KERBEROS]")
}

// authenticate runs the SASL handshake. If Auth is nil, it tells the client to use simple auth.
func (c *serverConn) authenticate() error {
	ss := saslServer{conn: c, auth: c.server.Auth}
	for done := false; !done; {
		msg, err := ss.receiveMessage()
		if err != nil {
			return err
		}

		switch state := msg.GetState(); {
		case ss.auth == nil && state == hdfspb.RpcSasl_NEGOTIATE:
			done, err = true, ss.sendMessage(hdfspb.RpcSasl_SUCCESS, nil)
		case ss.auth == nil:
			err = newFatalError(callIDSASL, FatalUnauthorized, classAccessControl,
				"SASL authentication is not offered here")
		case state == hdfspb.RpcSasl_NEGOTIATE && ss.digest == nil && ss.mechanism == nil:
			err = ss.offerAuthMethods()
		case state == hdfspb.RpcSasl_NEGOTIATE:
			err = newFatalError(callIDSASL, FatalUnauthorized, classAccessControl,
				"Client already attempted negotiation")
		case state == hdfspb.RpcSasl_INITIATE && ss.mechanism == nil && len(msg.Auths) == 1:
			done, err = ss.handleSASLInitiate(msg.Auths[0].GetMethod(), msg.Token)
		case state == hdfspb.RpcSasl_RESPONSE && ss.mechanism != nil:
			done, err = ss.handleSASLToken(msg.Token)
		case state == hdfspb.RpcSasl_WRAP:
			err = newFatalError(callIDSASL, FatalInvalidHeader, classSASL, "Server is not wrapping data")
		default:
			err = newFatalError(callIDSASL, FatalUnauthorized, classSASL, "Client sent unsupported state %s", state)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (ss *saslServer) receiveMessage() (*hdfspb.RpcSasl, error) {
	frame, err := ss.conn.in.readFrame()
	if err != nil {
		return nil, err
	}

	body, err := ss.conn.decodeRequestHeader(frame)
	switch id := ss.conn.request.callID; {
	case err != nil:
		return nil, err
	case id >= 0 && ss.auth != nil:
		return nil, newFatalError(id, FatalInvalidHeader, classRPCServer, "Connection context not established")
	case id != callIDSASL:
		return nil, newFatalError(id, FatalInvalidHeader, classRPCServer,
			"Connection header sent during SASL negotiation")
	}

	m, err := decodeSASLMessage(body)
	if err != nil {
		return nil, newFatalError(callIDSASL, FatalDeserializing, classRPCServer, "Error decoding RpcSaslProto")
	}
	return m, nil
}

// sendMessage writes a SASL handshake message straight to the socket. It bypasses batchWriter,
// which would apply the SASL security layer to it.
func (ss *saslServer) sendMessage(state hdfspb.RpcSasl_State, token []byte, auths ...*hdfspb.RpcSasl_Auth) error {
	if err := ss.conn.nc.SetWriteDeadline(time.Now().Add(ss.conn.server.handshakeTimeout())); err != nil {
		return err
	}

	msg := &hdfspb.RpcSasl{State: &state, Token: token, Auths: auths}
	_, err := ss.conn.nc.Write(appendSASLFrame(nil, saslResponseHeader, msg))
	return err
}

func (ss *saslServer) allowedLevels() dfs.Protection {
	return cmp.Or(ss.auth.Levels, dfs.ProtectAuthentication)
}

func (ss *saslServer) newDigestServer() *sasl.DigestServer {
	return &sasl.DigestServer{
		Realm:    tokenRealm,
		URI:      tokenURI,
		Levels:   ss.allowedLevels(),
		Password: ss.lookupTokenPassword,
	}
}

// offerAuthMethods sends the supported authentication methods. TOKEN is always listed first,
// because colinmarc/hdfs reads the protection levels from the TOKEN challenge.
func (ss *saslServer) offerAuthMethods() error {
	ss.digest = ss.newDigestServer()
	challenge, _, _ := ss.digest.Step(nil) // the first DIGEST-MD5 step cannot fail
	tokenAuth := &hdfspb.RpcSasl_Auth{
		Method:    new(methodToken),
		Mechanism: new("DIGEST-MD5"),
		Protocol:  new(""),
		ServerId:  new(tokenRealm),
		Challenge: challenge,
	}

	otherAuth := &hdfspb.RpcSasl_Auth{Method: new(methodSimple), Mechanism: new("")}
	if acceptor := ss.auth.Acceptor; acceptor != nil {
		service, host := kerberos.ServiceAndHost(acceptor.Principal())
		otherAuth = &hdfspb.RpcSasl_Auth{
			Method:    new(methodKerberos),
			Mechanism: new("GSSAPI"),
			Protocol:  &service,
			ServerId:  &host,
		}
	}
	return ss.sendMessage(hdfspb.RpcSasl_NEGOTIATE, nil, tokenAuth, otherAuth)
}

func (ss *saslServer) handleSASLInitiate(method string, token []byte) (done bool, err error) {
	ss.method = method
	switch {
	case method == methodToken:
		ss.mechanism = cmp.Or(ss.digest, ss.newDigestServer())
	case method == methodKerberos && ss.auth.Acceptor != nil:
		ss.mechanism = &sasl.GSSAPIServer{Acceptor: ss.auth.Acceptor, Levels: ss.allowedLevels()}
	case method == methodSimple:
		return true, ss.conn.checkSimpleAuthAllowed(callIDSASL)
	case ss.digest == nil:
		return false, ss.offerAuthMethods()
	default:
		return false, newFatalError(callIDSASL, FatalUnauthorized, classAccessControl,
			"%.40s authentication is not enabled.", method)
	}
	return ss.handleSASLToken(token)
}

// lookupTokenPassword returns the password of the token named by a DIGEST-MD5 user name.
func (ss *saslServer) lookupTokenPassword(user string) (_ string, err error) {
	ss.ownerID, err = base64.StdEncoding.DecodeString(user)
	if err != nil || ss.auth.Token == nil {
		return "", dfs.Errorf(dfs.InvalidToken, "Can't de-serialize tokenIdentifier")
	}

	ss.owner, err = ss.auth.Token(ss.ownerID)
	return base64.StdEncoding.EncodeToString(ss.owner.Password), err
}

// handleSASLToken runs one step of the SASL mechanism, and sends the next challenge or the success
// message. done reports whether the client is now authenticated.
func (ss *saslServer) handleSASLToken(token []byte) (done bool, err error) {
	reply, session, err := ss.mechanism.Step(token)
	if err == nil && session != nil {
		err = ss.setCallerIdentity(session)
	}

	switch {
	case dfs.Is(err, dfs.Standby):
		return false, newFatalError(callIDSASL, FatalUnauthorized, classStandby, "%v", err)
	case dfs.Is(err, dfs.Retriable):
		return false, newFatalError(callIDSASL, FatalUnauthorized, classRetriable, "%v", err)
	case dfs.Is(err, dfs.InvalidToken):
		return false, ss.conn.reportAuthFailure(err, callIDSASL, classInvalidToken, err.Error())
	case dfs.Is(err, dfs.Permission):
		return false, ss.conn.reportAuthFailure(err, callIDSASL, classAccessControl, err.Error())
	case err != nil && ss.method == methodKerberos:
		return false, ss.conn.reportAuthFailure(err, callIDSASL, classSASL, "GSS initiate failed")
	case err != nil:
		return false, ss.conn.reportAuthFailure(err, callIDSASL, classSASL, err.Error())
	case session == nil:
		return false, ss.sendMessage(hdfspb.RpcSasl_CHALLENGE, reply)
	}

	ss.conn.server.stats.authSuccesses.Add(1)
	if session.Layer != nil {
		ss.conn.in.wrapped = &frameUnwrapper{
			layer: session.Layer,
			onUnwrapped: func() error {
				return ss.conn.checkUnprotectedRequestAllowed(session.OneWay && !ss.auth.Strict)
			},
		}
		ss.conn.in.wrapped.allowUnwrappedContext = ss.method == methodToken && !ss.auth.Strict
		ss.conn.out.wrapped = &frameWrapper{layer: session.Layer, header: saslResponseHeader}
	}
	return true, ss.sendMessage(hdfspb.RpcSasl_SUCCESS, reply)
}

// setCallerIdentity records the authenticated user on the connection.
func (ss *saslServer) setCallerIdentity(session *sasl.Session) (err error) {
	authInfo := &protocol.AuthInfo{Method: protocol.AuthKerberos, Principal: session.Peer}
	if ss.method == methodToken {
		authInfo = &protocol.AuthInfo{
			Method:    protocol.AuthToken,
			Principal: ss.owner.User,
			Token: &dfs.Token{
				Identifier: slices.Clone(ss.ownerID),
				Password:   ss.owner.Password,
				Kind:       ss.owner.Kind,
			},
		}
	}
	ss.conn.caller.Auth = authInfo

	ss.conn.caller.User, err = ss.auth.ShortName(authInfo.Principal)
	if err == nil && ss.owner.RealUser != "" {
		ss.conn.caller.RealUser, err = ss.auth.ShortName(ss.owner.RealUser)
	}
	return err
}

// ShortName returns the user name for a principal, or a dfs.Permission error.
func (a *Auth) ShortName(principal string) (string, error) {
	if a.Rules == nil {
		return ShortUserName(principal), nil
	}
	return a.Rules.ShortName(principal)
}

// checkUnprotectedRequestAllowed handles a client's first request that lacks the negotiated SASL
// integrity or privacy. It returns an authentication error unless allowed is set.
func (c *serverConn) checkUnprotectedRequestAllowed(allowed bool) error {
	if !allowed {
		const text = "Client sent an unprotected request although integrity or privacy was negotiated"
		return c.reportAuthFailure(errors.New(text), callIDConnError, classSASL, text)
	}

	if c.server.stats.unwrapped.Add(1) == 1 && c.server.Log != nil {
		c.server.Log.Warn("a client sends unprotected requests although integrity or privacy was negotiated: "+
			"redoubt.rpc.protection.strict=true refuses such clients",
			"addr", c.caller.Addr, "user", c.caller.Auth.Principal)
	}
	return nil
}

// setEffectiveUser applies the user from the connection context. A client with a Kerberos ticket
// may name another user, and then acts as a proxy for that user.
func (c *serverConn) setEffectiveUser(connCtx connContext) error {
	if n := max(len(connCtx.effective), len(connCtx.real)); n > dfs.MaxNameLength {
		return newFatalError(callIDConnContext, FatalUnauthorized, classAccessControl,
			"the user name has %d bytes, but the limit is %d", n, dfs.MaxNameLength)
	}

	// With simple authentication, the client is who it claims to be.
	authInfo := c.caller.Auth
	if authInfo == nil {
		if connCtx.effective == "" || connCtx.proxied && connCtx.real == "" {
			return newFatalError(callIDConnContext, FatalUnauthorized, classAccessControl,
				"the connection context has no user")
		}
		c.caller.User, c.caller.RealUser = ShortUserName(connCtx.effective), ShortUserName(connCtx.real)
		c.peer = Peer{User: connCtx.effective, RealUser: connCtx.real, Addr: c.caller.Addr}
		return nil
	}

	// A client with a token may name only the token's owner.
	user, err := c.server.Auth.ShortName(cmp.Or(connCtx.effective, c.caller.User))
	if err == nil && user != c.caller.User && authInfo.Method == protocol.AuthToken {
		err = dfs.Errorf(dfs.Permission,
			"Authenticated user (%s (auth:TOKEN)) doesn't match what the client claims to be (%s (auth:SIMPLE))",
			authInfo.Principal, connCtx.effective)
	}
	if err != nil {
		return c.reportAuthFailure(err, callIDConnContext, classAccessControl, err.Error())
	}

	if user != c.caller.User {
		c.caller.User, c.caller.RealUser = user, c.caller.User
	}
	c.peer = Peer{User: c.caller.User, RealUser: c.caller.RealUser, Addr: c.caller.Addr, Proof: authInfo}
	return nil
}
