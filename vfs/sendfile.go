package vfs

import (
	"io"
	"net"
)

// CanSendfile reports whether Sendfile can work: it needs an OS file and a TCP connection.
func CanSendfile(conn net.Conn, f File) bool {
	_, own := unwatchedFile(f).(osFile)
	_, direct := conn.(*net.TCPConn)
	return own && direct
}

// Sendfile sends n bytes of f, starting at off, to conn straight from the page cache. It returns
// the number of bytes sent, which is less than n if CanSendfile is false or an error occurs. The
// caller should send the rest with ordinary writes, which will report any error. Sendfile must not
// be called concurrently for the same File.
func Sendfile(conn net.Conn, f File, off, n int64) int64 {
	own, ok := unwatchedFile(f).(osFile)
	if !ok || !CanSendfile(conn, own) {
		return 0
	}
	if _, err := own.Seek(off, io.SeekStart); err != nil {
		return 0
	}

	// Ignore the error: the caller's fallback write will report it.
	sent, _ := conn.(*net.TCPConn).ReadFrom(&io.LimitedReader{R: own.File, N: n})
	return sent
}
