package datatransfer

import (
	"errors"
	"fmt"
	"io"
	"net"

	"redoubt/dfs"
)

// Conn is a data transfer connection: the network connection, its Reader, and a buffer for small
// outgoing messages. One goroutine may write while another reads.
type Conn struct {
	Net net.Conn
	*Reader
	out []byte
}

// NewConn wraps a network connection.
func NewConn(c net.Conn) *Conn {
	return &Conn{Net: c, Reader: NewReader(c)}
}

// Close closes the network connection. The reading goroutine must still call ReleaseBuffer.
func (c *Conn) Close() error { return c.Net.Close() }

// Write sends messages that were encoded with AppendRequest, AppendPacket and the like.
func (c *Conn) Write(b []byte) (int, error) { return c.Net.Write(b) }

// SendRequest sends an operation's request.
func (c *Conn) SendRequest(req Request) error {
	b, err := AppendRequest(c.out[:0], req)
	if err != nil {
		return err
	}
	c.out = b
	_, err = c.Net.Write(b)
	return err
}

// SendResponse sends an operation's response.
func (c *Conn) SendResponse(resp *Response) error {
	b, err := AppendResponse(c.out[:0], resp)
	if err != nil {
		return err
	}
	c.out = b
	_, err = c.Net.Write(b)
	return err
}

// SendClientReadStatus tells the DataNode whether a block read succeeded.
func (c *Conn) SendClientReadStatus(s Status) error {
	c.out = AppendClientReadStatus(c.out[:0], s)
	_, err := c.Net.Write(c.out)
	return err
}

// Call sends a request and reads its response, which may carry an error (see Response.Err). For
// TRANSFER_BLOCK and BLOCK_CHECKSUM this is the whole exchange. After WRITE_BLOCK, packets and acks
// follow.
func (c *Conn) Call(req Request) (*Response, error) {
	if err := c.SendRequest(req); err != nil {
		return nil, err
	}
	resp, err := c.ReadResponse()
	return resp, toUnexpectedEOF(err)
}

// BlockReader reads the data of one READ_BLOCK. Packets must be contiguous, starting with the chunk
// that holds the first byte. Any other packet is rejected, even if its checksums are valid.
type BlockReader struct {
	conn   *Conn
	sum    Checksum
	pos    int64 // offset of the next byte to return
	end    int64 // end of the requested range
	at     int64 // expected offset of the next packet
	block  BlockRef
	packet Packet
	done   bool
}

// StartRead requests a range of a block. An error response is returned as a *dfs.Error.
func (c *Conn) StartRead(req *ReadRequest) (*BlockReader, error) {
	return c.startBlockRead(req, req.Block, req.Offset, req.Length)
}

// StartCustomRead sends body as a Redoubt-specific (CUSTOM) operation. It returns a reader for the
// response, which carries length bytes from offset off in the format of READ_BLOCK.
func (c *Conn) StartCustomRead(body []byte, off, length int64) (*BlockReader, error) {
	return c.startBlockRead(&CustomRequest{Body: body}, BlockRef{}, off, length)
}

func (c *Conn) startBlockRead(req Request, block BlockRef, off, length int64) (*BlockReader, error) {
	resp, err := c.Call(req)
	if err != nil {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return nil, err
	}

	if resp.Read == nil {
		return nil, fmt.Errorf("datatransfer: %v: response has no checksum information: %w", req.Op(), ErrFrame)
	}
	if at := resp.Read.ChunkOffset; at > off || at+int64(resp.Read.Checksum.BytesPer) <= off {
		return nil, fmt.Errorf("datatransfer: read at %d returned data from %d: %w", off, at, ErrFrame)
	}

	return &BlockReader{
		conn:  c,
		sum:   resp.Read.Checksum,
		pos:   off,
		end:   off + length,
		at:    resp.Read.ChunkOffset,
		block: block,
	}, nil
}

// Checksum returns the replica's checksum type and chunk size.
func (b *BlockReader) Checksum() Checksum { return b.sum }

// Next returns the next verified bytes, or a dfs.Corrupt error. The slice is valid until the next
// call. After the last byte Next returns io.EOF, and Finish may be called.
//
// DataNodes send whole chunks, so the packets may extend beyond the requested range. The excess is
// verified and then dropped.
func (b *BlockReader) Next() ([]byte, error) {
	for !b.done {
		packet := &b.packet
		if err := b.conn.ReadPacket(packet); err != nil {
			return nil, toUnexpectedEOF(err)
		}
		if packet.IsHeartbeat() {
			continue
		}

		if packet.Offset != b.at && !packet.Last {
			return nil, fmt.Errorf("datatransfer: packet at %d instead of %d: %w", packet.Offset, b.at, ErrFrame)
		}
		if bad := b.sum.Verify(packet.Checksums, packet.Data); bad >= 0 {
			return nil, dfs.Errorf(dfs.Corrupt, "Checksum error: %v at %d", b.block.Block, packet.Offset+int64(bad))
		}
		b.at += int64(len(packet.Data))
		if packet.Last {
			b.done = true
			break
		}

		// Trim the packet to the requested range.
		data := packet.Data
		if skip := b.pos - packet.Offset; skip > 0 {
			data = data[min(skip, int64(len(data))):]
		}
		data = data[:min(int64(len(data)), max(b.end-b.pos, 0))]
		b.pos += int64(len(data))
		if len(data) > 0 {
			return data, nil
		}
	}

	if b.pos < b.end {
		return nil, io.ErrUnexpectedEOF
	}
	return nil, io.EOF
}

// Finish reports success to the DataNode, making the connection reusable. Call it after io.EOF.
func (b *BlockReader) Finish() error {
	if !b.done {
		return errors.New("datatransfer: Finish before the end of the block")
	}
	if b.sum.Type == dfs.ChecksumNull {
		return b.conn.SendClientReadStatus(StatusSuccess)
	}
	return b.conn.SendClientReadStatus(StatusChecksumOK)
}

// ReportChecksumError tells the DataNode of a checksum error, so that it verifies its replica.
func (b *BlockReader) ReportChecksumError() error {
	return b.conn.SendClientReadStatus(StatusErrorChecksum)
}

// AppendDataPacket appends a data packet with its checksums to dst. The data must start at a chunk
// boundary, unless it only continues the partial chunk of a block reopened for append.
func (c Checksum) AppendDataPacket(dst []byte, h *Header, data []byte) []byte {
	h.Length = int32(len(data))
	dst, sums, dataBuf := AppendPacket(dst, h, c.Size(len(data)))
	copy(dataBuf, data)
	c.ComputeSums(sums, dataBuf)
	return dst
}
