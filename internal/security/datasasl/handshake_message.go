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
	handshake := securitypb.Handshake{Status: &m.status, Payload: append([]byte{}, m.payload...)}
	if m.text != "" {
		handshake.Text = &m.text
	}
	if keys := m.aes; keys != nil {
		handshake.Ciphers = []*securitypb.Handshake_Cipher{{
			Suite:  new(uint32(suiteAES)),
			InKey:  keys.inKey,
			InIv:   keys.inIV,
			OutKey: keys.outKey,
			OutIv:  keys.outIV,
		}}
	}
	if m.badToken {
		handshake.BadToken = &m.badToken
	}

	encoded, _ := handshake.MarshalVT() // fails only for a missing required field
	return protowire.AppendBytes(dst, encoded)
}

func malformedMessageError() error {
	return dfs.Errorf(dfs.Authentication,
		"A message of the SASL handshake is malformed or longer than %d bytes", maxMessage)
}

func readMessage(in *bufio.Reader) (*message, error) {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, err
	}
	if size > maxMessage {
		return nil, malformedMessageError()
	}

	encoded := make([]byte, size)
	if _, err := io.ReadFull(in, encoded); err != nil {
		return nil, err
	}
	var handshake securitypb.Handshake
	if handshake.UnmarshalVT(encoded) != nil {
		return nil, malformedMessageError()
	}

	msg := &message{status: handshake.GetStatus(), payload: handshake.Payload, badToken: handshake.GetBadToken()}
	msg.text = handshake.GetText()[:min(len(handshake.GetText()), maxErrorTextLen)]
	for _, option := range handshake.Ciphers {
		if option.GetSuite() == suiteAES {
			msg.aes = &aesKeys{inKey: option.InKey, inIV: option.InIv, outKey: option.OutKey, outIV: option.OutIv}
		}
	}
	return msg, nil
}
