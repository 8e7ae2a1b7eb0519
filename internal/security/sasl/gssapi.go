package sasl

import (
	"redoubt/dfs"
	"redoubt/internal/security/kerberos"
)

// The GSSAPI handshake:
//
//	client   ticket              empty                  chosen level, signed
//	server            AP-REP *           allowed levels, signed
//
//   * The AP-REP and the empty message are omitted if the client does not request mutual
//     authentication.

// GSSAPIServer is the server side of GSSAPI. Its first Step takes the client's ticket.
type GSSAPIServer struct {
	Acceptor *kerberos.Acceptor
	Levels   dfs.Protection

	context *kerberos.Context
	oneWay  bool
	offered bool
}

// Step processes the client's GSSAPI message and returns the server's reply.
func (s *GSSAPIServer) Step(in []byte) (out []byte, _ *Session, err error) {
	if s.context == nil {
		s.context, out, err = s.Acceptor.Accept(in)
		if out != nil || err != nil {
			return out, nil, err
		}
		// There is no AP-REP to send, so offer the levels in this same step.
		s.oneWay = true
	}

	if !s.offered {
		s.offered = true
		out, err = wrapProtectionLevels(s.context, s.Levels)
		return out, nil, err
	}

	level, authzid, err := unwrapAndChooseProtectionLevel(s.context, in, s.Levels)
	if err != nil {
		return nil, nil, err
	}
	if authzid != "" && authzid != s.context.Peer {
		return nil, nil, authErrorf("%s requests authorization as %q", s.context.Peer, authzid)
	}

	session := newGSSAPISession(s.context, level)
	session.OneWay = s.oneWay
	return nil, session, nil
}

// GSSAPIClient is the client side of GSSAPI. Its first Step ignores its input.
type GSSAPIClient struct {
	Login   *kerberos.Login
	Service string // the server's principal
	Levels  dfs.Protection

	initiation *kerberos.Initiation
	context    *kerberos.Context
}

// Step processes the server's GSSAPI message and returns the client's reply.
func (c *GSSAPIClient) Step(in []byte) (out []byte, _ *Session, err error) {
	switch {
	case c.initiation == nil:
		if c.initiation, err = c.Login.InitiateGSSContext(c.Service); err != nil {
			return nil, nil, err
		}
		return c.initiation.Token, nil, nil
	case c.context == nil:
		c.context, err = c.initiation.VerifyReply(in)
		return []byte{}, nil, err
	}

	level, _, err := unwrapAndChooseProtectionLevel(c.context, in, c.Levels)
	if err != nil {
		return nil, nil, err
	}
	out, err = wrapProtectionLevels(c.context, level)
	return out, newGSSAPISession(c.context, level), err
}

// wrapProtectionLevels returns the signed GSSAPI message with the QOP levels and buffer size.
func wrapProtectionLevels(gssContext *kerberos.Context, levels dfs.Protection) ([]byte, error) {
	return gssContext.Wrap(nil, []byte{byte(levels), MaxBuffer >> 16, 0, 0}, false)
}

// unwrapAndChooseProtectionLevel decodes the peer's protection levels and returns the strongest
// that both ends allow. A client should send only one level, but colinmarc/hdfs sends several.
func unwrapAndChooseProtectionLevel(
	gssContext *kerberos.Context, token []byte, allowed dfs.Protection,
) (level dfs.Protection, authzID string, err error) {
	message, err := gssContext.Unwrap(token, false)
	if err != nil {
		return 0, "", err
	}
	if len(message) < 4 {
		return 0, "", authErrorf("the protection level message is truncated")
	}

	peerLevels := dfs.Protection(message[0])
	level = (allowed & peerLevels).Strongest()
	if level == 0 {
		return 0, "", noCommonLevelError(allowed, peerLevels)
	}
	return level, string(message[4:]), nil
}

func newGSSAPISession(gssContext *kerberos.Context, level dfs.Protection) *Session {
	session := &Session{Peer: gssContext.Peer, Level: level}
	if level != dfs.ProtectAuthentication {
		session.Layer = gssapiLayer{context: gssContext, seal: level == dfs.ProtectPrivacy}
	}
	return session
}

type gssapiLayer struct {
	context *kerberos.Context
	seal    bool
}

func (l gssapiLayer) Wrap(dst, message []byte) ([]byte, error) {
	return l.context.Wrap(dst, message, l.seal)
}

func (l gssapiLayer) Unwrap(token []byte) ([]byte, error) { return l.context.Unwrap(token, l.seal) }
