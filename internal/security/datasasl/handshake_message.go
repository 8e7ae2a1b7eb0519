package datasasl

import (
	"bufio"
	"encoding/binary"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
	"redoubt/internal/security/securitypb"
)

// message is a DataTransferEncryptorMessageProto. On the wire it has a length prefix.
type message struct {
	status   uint64   // handshake status
	payload  []byte   // SASL token
	text     string   // error message
	aes      *aesKeys // AES cipher option; a client's offer has no keys
	badToken bool     // whether the block token was rejected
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

func (m *message) appendTo(dst []byte) []byte {
	h := securitypb.Handshake{Status: &m.status, Payload: append([]byte{}, m.payload...)}
	if m.text != "" {
		h.Text = &m.text
	}
	if k := m.aes; k != nil {
		h.Ciphers = []*securitypb.Handshake_Cipher{
			{Suite: new(uint32(suiteAES)), InKey: k.inKey, InIv: k.inIV, OutKey: k.outKey, OutIv: k.outIV},
		}
	}
	if m.badToken {
		h.BadToken = &m.badToken
	}
	b, _ := h.MarshalVT() // fails only for a missing required field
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
	var h securitypb.Handshake
	if h.UnmarshalVT(b) != nil {
		return nil, malformedMessageError()
	}
	m := &message{status: h.GetStatus(), payload: h.Payload, badToken: h.GetBadToken()}
	m.text = h.GetText()[:min(len(h.GetText()), maxErrorTextLen)]
	for _, c := range h.Ciphers {
		if c.GetSuite() == suiteAES {
			m.aes = &aesKeys{c.InKey, c.InIv, c.OutKey, c.OutIv}
		}
	}
	return m, nil
}
