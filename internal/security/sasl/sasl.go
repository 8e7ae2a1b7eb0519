// Package sasl implements the two SASL mechanisms that authenticate Hadoop connections: GSSAPI for
// Kerberos tickets (RFC 4752), and DIGEST-MD5 for tokens (RFC 2831). Each side is a Mechanism that
// turns the peer's message into its own next one. Each protocol transports these messages in its
// own way.
//
// All errors are dfs.Authentication, except those of a server's Password function, which are passed
// through.
package sasl

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"redoubt/dfs"
)

// Mechanism is one side of one SASL handshake.
type Mechanism interface {
	// Step processes the peer's handshake message and returns a reply to send. Once the peer is
	// authenticated it also returns a session; any reply must still be sent. Do not call Step again
	// after it has returned a session or an error.
	Step(in []byte) (out []byte, s *Session, err error)
}

// Session is the result of a successful handshake.
type Session struct {
	Peer  string         // on a server, the client's principal or DIGEST-MD5 user name
	Level dfs.Protection // the single negotiated protection level
	Layer Layer          // security layer; nil for authentication only
	// OneWay is set if the client did not request mutual authentication. The request is signed, so
	// an attacker cannot force this downgrade.
	OneWay bool
}

// Layer is the security layer of a session. One goroutine may call Wrap while another calls Unwrap.
type Layer interface {
	// Wrap appends the signed or encrypted message to dst, whose capacity must not overlap message.
	Wrap(dst, message []byte) ([]byte, error)
	// Unwrap verifies a token from the peer and returns its message. It may overwrite the token,
	// and the message may alias it.
	Unwrap(token []byte) ([]byte, error)
}

// MaxBuffer is the maximum size in bytes of a wrapped message, as announced by both ends.
const MaxBuffer = 64 << 10

func authErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Authentication, format, args...)
}

// ErrNoCommonLevel means that client and server have no SASL protection level in common.
var ErrNoCommonLevel = errors.New("no common protection level")

// noCommonLevelError returns an ErrNoCommonLevel with the message that Java clients use.
func noCommonLevelError(localLevels, peerLevels dfs.Protection) error {
	return &dfs.Error{
		Kind: dfs.Authentication,
		Err:  ErrNoCommonLevel,
		Msg: fmt.Sprintf("No common protection layer between client and server: "+
			"this end allows %s, the other end %s", localLevels, peerLevels),
	}
}

// WrapConn applies a security layer to a stream. Each message has a four-byte length prefix.
func WrapConn(nc net.Conn, layer Layer) net.Conn {
	return &wrappedConn{Conn: nc, layer: layer, reader: bufio.NewReaderSize(nc, readBufferSize)}
}

// readBufferSize is the size of the read buffer, which batches the reads of small messages.
const readBufferSize = 8 << 10

type wrappedConn struct {
	net.Conn
	layer Layer
	out   []byte // output buffer, used only by Write

	// The remaining fields are used only by Read, which can resume after a timeout.
	reader *bufio.Reader
	in     []byte // the part of the next wrapped message received so far
	unread []byte // unwrapped bytes that Read has not returned yet
	err    error  // permanent read error, set when a message fails to unwrap
}

// maxMessage is the largest payload to wrap, which leaves space for a security layer's overhead.
const maxMessage = MaxBuffer - 128

// maxIncoming is the maximum size in bytes of a received SASL message. It exceeds the announced
// 64 KiB, because the Go client colinmarc/hdfs sends more.
const maxIncoming = 2 * MaxBuffer

func (c *wrappedConn) Write(p []byte) (n int, err error) {
	for n < len(p) {
		// Reserve four bytes for the length, which is known only after wrapping.
		piece := p[n:min(len(p), n+maxMessage)]
		if c.out, err = c.layer.Wrap(append(c.out[:0], 0, 0, 0, 0), piece); err != nil {
			return n, err
		}
		binary.BigEndian.PutUint32(c.out, uint32(len(c.out)-4))

		if _, err := c.Conn.Write(c.out); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

func (c *wrappedConn) Read(p []byte) (int, error) {
	for len(c.unread) == 0 && c.err == nil {
		if err := c.readAtLeast(4); err != nil {
			return 0, err
		}
		size := binary.BigEndian.Uint32(c.in)
		if size > maxIncoming {
			c.err = authErrorf("a wrapped message has %d bytes, over the limit of %d", size, maxIncoming)
			break
		}

		if err := c.readAtLeast(4 + int(size)); err != nil {
			return 0, err
		}
		c.unread, c.err = c.layer.Unwrap(c.in[4:])
		c.in = c.in[:0]
	}

	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, c.err
}

// readAtLeast reads until c.in has n bytes.
func (c *wrappedConn) readAtLeast(n int) error {
	if len(c.in) >= n {
		return nil
	}

	// Grow the buffer, but keep what an earlier call has received.
	c.in = append(c.in, make([]byte, n-len(c.in))...)[:len(c.in)]
	got, err := io.ReadFull(c.reader, c.in[len(c.in):n])
	c.in = c.in[:len(c.in)+got]
	if err == io.EOF && len(c.in) > 0 {
		return io.ErrUnexpectedEOF
	}
	return err
}
