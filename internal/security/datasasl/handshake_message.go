package datasasl

import (
	"bufio"
	"encoding/binary"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
)

// message is a DataTransferEncryptorMessageProto. On the wire it has a length prefix.
type message struct {
	status   uint64   // handshake status (protobuf field 1)
	payload  []byte   // SASL token (protobuf field 2)
	text     string   // error message (protobuf field 3)
	aes      *aesKeys // AES cipher option (protobuf field 4); a client's offer has no keys
	badToken bool     // whether the block token was rejected (protobuf field 6)
}

// aesKeys holds the AES keys and IVs for both directions of a connection. "in" is the direction
// toward the DataNode, and "out" the direction away from it.
type aesKeys struct{ inKey, inIV, outKey, outIV []byte }

const (
	statusSuccess = iota
	statusUnknownKey
	statusError
)

const (
	suiteAES = 2
	// maxMessage limits a handshake message's size in bytes; DIGEST-MD5 needs up to 4 KiB.
	maxMessage = 6 << 10
	// maxErrorTextLen is the maximum length of a peer's error message, which gets logged.
	maxErrorTextLen = 500
)

func appendVarintField(b []byte, num protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), v)
}

func appendBytesField(b []byte, num protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
}

func (m *message) appendTo(dst []byte) []byte {
	b := appendBytesField(appendVarintField(nil, 1, m.status), 2, m.payload)
	if m.text != "" {
		b = appendBytesField(b, 3, []byte(m.text))
	}
	if k := m.aes; k != nil {
		option := appendVarintField(nil, 1, suiteAES)
		for i, v := range [][]byte{k.inKey, k.inIV, k.outKey, k.outIV} {
			if v != nil {
				option = appendBytesField(option, protowire.Number(2+i), v)
			}
		}
		b = appendBytesField(b, 4, option)
	}
	if m.badToken {
		b = appendVarintField(b, 6, 1)
	}
	return protowire.AppendBytes(dst, b)
}

func malformedMessageError() error {
	return dfs.Errorf(dfs.Authentication, "A message of the SASL handshake is malformed or longer than %d bytes", maxMessage)
}

func readMessage(in *bufio.Reader) (*message, error) {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, err
	}
	if size > maxMessage {
		return nil, malformedMessageError()
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, err
	}
	m, options := new(message), true
	valid := forEachProtobufField(b, func(num protowire.Number, number uint64, bytes []byte) {
		switch num {
		case 1:
			m.status = number
		case 2:
			m.payload = bytes
		case 3:
			m.text = string(bytes[:min(len(bytes), maxErrorTextLen)])
		case 4:
			options = m.parseCipherOption(bytes) && options
		case 6:
			m.badToken = number != 0
		}
	})
	if !valid || !options {
		return nil, malformedMessageError()
	}
	return m, nil
}

// parseCipherOption decodes a CipherOptionProto into m, ignoring ciphers other than AES. It reports
// whether b is well-formed.
func (m *message) parseCipherOption(b []byte) bool {
	var suite uint64
	var parts [4][]byte
	valid := forEachProtobufField(b, func(num protowire.Number, number uint64, bytes []byte) {
		if num == 1 {
			suite = number
		} else if num <= 5 {
			parts[num-2] = bytes
		}
	})
	if suite == suiteAES {
		m.aes = &aesKeys{parts[0], parts[1], parts[2], parts[3]}
	}
	return valid
}

// forEachProtobufField calls fn for each field of the message b, and reports whether b is valid.
func forEachProtobufField(b []byte, fn func(num protowire.Number, number uint64, bytes []byte)) bool {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeField(b)
		if n < 0 {
			return false
		}
		_, _, tag := protowire.ConsumeTag(b)
		switch typ {
		case protowire.VarintType:
			v, _ := protowire.ConsumeVarint(b[tag:])
			fn(num, v, nil)
		case protowire.BytesType:
			v, _ := protowire.ConsumeBytes(b[tag:])
			fn(num, 0, v)
		}
		b = b[n:]
	}
	return true
}
