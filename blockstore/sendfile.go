package blockstore

import (
	"io"
	"net"

	"redoubt/dfs"
	"redoubt/vfs"
)

// CanSendDirect reports whether replica data can be sent to conn with sendfile, without a copy in
// user space. If so, use PeekChecksums and Send; otherwise Read is faster.
func (r *Reader) CanSendDirect(conn net.Conn) bool { return !r.verify && vfs.CanSendfile(conn, r.data) }

// PeekChecksums fills sums with the checksums of the next chunks, four bytes each. It does not
// advance the reader; Send does.
func (r *Reader) PeekChecksums(sums []byte) error { return r.readChecksums(sums, r.next/r.sum.chunk) }

// Send writes the replica's next n bytes to conn, with sendfile if possible, and advances the
// reader. Except at the end of the range, n must be a multiple of the checksum chunk size.
func (r *Reader) Send(conn net.Conn, n int64) error {
	if n > r.end-r.next || (n%r.sum.chunk != 0 && r.next+n != r.end) {
		return dfs.Errorf(dfs.IllegalArgument,
			"cannot send %d bytes of the range from %d to %d, with chunks of %d",
			n, r.next, r.end, r.sum.chunk)
	}

	r.vol.recordClientActivity()
	sent := vfs.Sendfile(conn, r.data, r.next, n)
	r.next += sent
	n -= sent
	if n == 0 {
		return nil
	}

	// Copy what sendfile has not sent. The read and the write report any error.
	rest := make([]byte, n)
	if got, err := r.data.ReadAt(rest, r.next); got < len(rest) {
		if err == nil {
			err = io.ErrUnexpectedEOF
		}
		return r.shortReadError(r.next+int64(got), err)
	}
	if _, err := conn.Write(rest); err != nil {
		return err
	}
	r.next += n
	return nil
}
