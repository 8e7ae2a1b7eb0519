package kerberos

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
)

// Peer is a server, such as an HA NameNode, that mutually authenticates with other servers.
type Peer struct {
	Login    *Login
	Acceptor *Acceptor
	Others   []string // principal patterns of the permitted peers; see MatchesPrincipal
}

// Authenticate mutually authenticates the two ends of an encrypted connection. binding is a channel
// binding that only they know. Each end signs it, so a third party can't relay the handshake to
// another connection. If the other end is not a permitted peer, the error is a dfs.Authentication.
//
//	server   its principal            AP-REP                       signed binding
//	client                   ticket               signed binding
func (p *Peer) Authenticate(conn io.ReadWriter, binding []byte, isClient bool) error {
	stream := &messageStream{conn: conn}
	begin := p.acceptGSSContext
	if isClient {
		begin = p.initiateGSSContext
	}
	gssContext, err := begin(stream)
	if err != nil {
		return err
	}

	// The client sends its signed binding first. The server replies only after verifying it.
	ownToken, err := gssContext.Wrap(nil, binding, false)
	if err != nil {
		return err
	}
	if isClient {
		stream.writeMessage(ownToken)
	}
	peerToken := stream.readMessage()
	if stream.err != nil {
		return stream.err
	}

	peerBinding, err := gssContext.Unwrap(peerToken, false)
	if err != nil || !bytes.Equal(peerBinding, binding) {
		return authErrorf("the authenticator of %s was created for another connection", gssContext.Peer)
	}
	if !isClient {
		stream.writeMessage(ownToken)
	}
	return stream.err
}

func (p *Peer) checkPrincipalAllowed(principal string) error {
	matches := func(pattern string) bool { return MatchesPrincipal(pattern, principal) }
	if !slices.ContainsFunc(p.Others, matches) {
		return authErrorf("the peer is %q, but only %q is allowed", principal, p.Others)
	}
	return nil
}

func (p *Peer) initiateGSSContext(stream *messageStream) (*Context, error) {
	service := string(stream.readMessage())
	if stream.err != nil {
		return nil, stream.err
	}
	if err := p.checkPrincipalAllowed(service); err != nil {
		return nil, err
	}

	initiation, err := p.Login.InitiateGSSContext(service)
	if err != nil {
		return nil, err
	}
	stream.writeMessage(initiation.Token)
	reply := stream.readMessage()
	if stream.err != nil {
		p.Login.DropServiceTicket(service) // drop the cached ticket, as the peer's key might have changed
		return nil, stream.err
	}
	return initiation.VerifyReply(reply)
}

func (p *Peer) acceptGSSContext(stream *messageStream) (*Context, error) {
	stream.writeMessage([]byte(p.Acceptor.Principal()))
	token := stream.readMessage()
	if stream.err != nil {
		return nil, stream.err
	}

	gssContext, reply, err := p.Acceptor.Accept(token)
	if err == nil {
		err = p.checkPrincipalAllowed(gssContext.Peer)
	}
	if err == nil {
		stream.writeMessage(reply)
	}
	return gssContext, err
}

// messageStream exchanges messages with a two-byte length prefix. It does nothing after an error.
type messageStream struct {
	conn io.ReadWriter
	err  error
}

func (s *messageStream) writeMessage(message []byte) {
	if s.err == nil {
		_, s.err = s.conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...))
	}
}

func (s *messageStream) readMessage() []byte {
	return s.readBytes(binary.BigEndian.Uint16(s.readBytes(2)))
}

func (s *messageStream) readBytes(n uint16) []byte {
	b := make([]byte, n)
	if s.err == nil {
		_, s.err = io.ReadFull(s.conn, b)
	}
	return b
}
