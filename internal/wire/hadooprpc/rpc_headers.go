package hadooprpc

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// A frame is a 4-byte length and up to three varint-delimited protobuf messages:
//
//	      4         varint                  varint                varint
//	+-----------+----------------------+-------------------+------------------+
//	| frame len | len RpcRequestHeader | len RequestHeader | len request body |   request
//	+-----------+----------------------+-------------------+------------------+
//	| frame len | len RpcResponseHeader | len response body |                     response
//	+-----------+-----------------------+-------------------+
//	| frame len | len RpcResponseHeader |                                         error
//	+-----------+-----------------------+
//
// The headers are encoded and decoded by hand, because every call has three and the generated code
// allocates for each proto2 field. FuzzHeaders compares the two implementations.

// optionalStateID is the stateId field of an RPC header. In a response it is the server's last
// applied transaction ID. In a request it is the last one that the client has seen.
type optionalStateID struct {
	id    int64
	known bool
}

// requestHeader is the RpcRequestHeader that starts every frame from a client. After decoding, its
// byte slices point into the frame.
type requestHeader struct {
	kind     int64 // rpcKind, or -1 if absent; ignored by appendTo
	op       int64 // rpcOp, or -1 if absent; ignored by appendTo
	callID   int32
	hasCall  bool
	retry    int32
	clientID []byte
	context  []byte // text of the caller context
	state    optionalStateID
}

// callHeader is Hadoop's RequestHeader message, which names the protocol and method of a call.
type callHeader struct {
	method   []byte
	protocol []byte
	version  uint64
}

// responseHeader is an RpcResponseHeader, which starts every frame from a server.
type responseHeader struct {
	callID   int32
	status   int32
	class    string // class, message and detail describe an error
	message  string
	detail   Detail
	clientID []byte // the request's client ID; Java clients disconnect on a mismatch
	state    optionalStateID
}

// cutDelimitedMessage splits one length-delimited message off the front of b.
func cutDelimitedMessage(b []byte) (msg, rest []byte, err error) {
	msg, n := protowire.ConsumeBytes(b)
	if n < 0 {
		return nil, nil, errFrame
	}
	return msg, b[n:], nil
}

// protoField is one protobuf field: its number and either a varint or bytes.
type protoField struct {
	num   protowire.Number
	typ   protowire.Type
	value uint64
	bytes []byte
}

// cutProtobufField splits one field off the front of b.
func cutProtobufField(b []byte) (f protoField, rest []byte, err error) {
	num, typ, n := protowire.ConsumeTag(b)
	if n < 0 {
		return f, nil, errFrame
	}
	f.num, f.typ = num, typ
	b = b[n:]

	switch typ {
	case protowire.VarintType:
		f.value, n = protowire.ConsumeVarint(b)
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(b)
	default:
		n = protowire.ConsumeFieldValue(num, typ, b)
	}
	if n < 0 {
		return f, nil, errFrame
	}
	return f, b[n:], nil
}

func (f protoField) isVarint(num protowire.Number) bool {
	return f.num == num && f.typ == protowire.VarintType
}

func (f protoField) isBytes(num protowire.Number) bool {
	return f.num == num && f.typ == protowire.BytesType
}

// decode reads an RpcRequestHeader. Unknown fields are skipped.
func (h *requestHeader) decode(b []byte) error {
	*h = requestHeader{kind: -1, op: -1, retry: -1}
	for len(b) > 0 {
		field, rest, err := cutProtobufField(b)
		if err != nil {
			return err
		}
		b = rest

		switch {
		case field.isVarint(1):
			h.kind = int64(int32(field.value))
		case field.isVarint(2):
			h.op = int64(int32(field.value))
		case field.isVarint(3):
			h.callID = int32(protowire.DecodeZigZag(field.value & 0xffffffff))
			h.hasCall = true
		case field.isBytes(4):
			h.clientID = field.bytes
		case field.isVarint(5):
			h.retry = int32(protowire.DecodeZigZag(field.value & 0xffffffff))
		case field.isBytes(7):
			h.context, err = decodeCallerContext(field.bytes)
			if err != nil {
				return err
			}
		case field.isVarint(8):
			h.state = optionalStateID{int64(field.value), true}
		}
	}

	if !h.hasCall {
		return fmt.Errorf("%w: request header without call id", errFrame)
	}
	return nil
}

func decodeCallerContext(b []byte) (text []byte, err error) {
	for len(b) > 0 {
		f, rest, err := cutProtobufField(b)
		if err != nil {
			return nil, err
		}
		b = rest
		if f.isBytes(1) {
			text = f.bytes
		}
	}
	return text, nil
}

// decode reads a RequestHeader.
func (h *callHeader) decode(b []byte) error {
	*h = callHeader{}
	for len(b) > 0 {
		field, rest, err := cutProtobufField(b)
		if err != nil {
			return err
		}
		b = rest

		switch {
		case field.isBytes(1):
			h.method = field.bytes
		case field.isBytes(2):
			h.protocol = field.bytes
		case field.isVarint(3):
			h.version = field.value
		}
	}

	if h.method == nil || h.protocol == nil {
		return fmt.Errorf("%w: call without method or protocol", errFrame)
	}
	return nil
}

// decode reads an RpcResponseHeader.
func (h *responseHeader) decode(b []byte) error {
	*h = responseHeader{}
	for len(b) > 0 {
		field, rest, err := cutProtobufField(b)
		if err != nil {
			return err
		}
		b = rest

		switch {
		case field.isVarint(1):
			h.callID = int32(uint32(field.value))
		case field.isVarint(2):
			h.status = int32(field.value)
		case field.isBytes(4):
			h.class = string(field.bytes)
		case field.isBytes(5):
			h.message = string(field.bytes)
		case field.isVarint(6):
			h.detail = Detail(int32(field.value))
		case field.isVarint(9):
			h.state = optionalStateID{int64(field.value), true}
		}
	}
	return nil
}

// connContext is a decoded IpcConnectionContext.
type connContext struct {
	effective, real string
	protocol        string
	proxied         bool // whether the real user field is present, even if empty
}

func decodeConnContext(b []byte) (connCtx connContext, err error) {
	for len(b) > 0 {
		field, rest, err := cutProtobufField(b)
		if err != nil {
			return connCtx, err
		}
		b = rest

		if field.isBytes(3) {
			connCtx.protocol = string(field.bytes)
		}
		if !field.isBytes(2) {
			continue
		}

		// Field 2 is a nested message with the effective and the real user.
		for userInfo := field.bytes; len(userInfo) > 0; {
			userField, rest, err := cutProtobufField(userInfo)
			if err != nil {
				return connCtx, err
			}
			userInfo = rest
			switch {
			case userField.isBytes(1):
				connCtx.effective = string(userField.bytes)
			case userField.isBytes(2):
				connCtx.real, connCtx.proxied = string(userField.bytes), true
			}
		}
	}
	return connCtx, nil
}

// beginFrame reserves four bytes for a frame's length, which endFrame fills in.
func beginFrame(b []byte) ([]byte, int) { return append(b, 0, 0, 0, 0), len(b) }

func endFrame(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

func uvarintLen(v uint64) int { return protowire.SizeVarint(v) }

// bytesFieldLen returns the encoded size of an n-byte protobuf field with a one-byte tag.
func bytesFieldLen(n int) int { return 1 + uvarintLen(uint64(n)) + n }

// appendTo appends the length-prefixed header to b.
func (h *requestHeader) appendTo(b []byte) []byte {
	call, retry := protowire.EncodeZigZag(int64(h.callID)), protowire.EncodeZigZag(int64(h.retry))

	// The length comes first. Each tag takes one byte, as do the values of rpcKind and rpcOp.
	size := 2 + 2 + 1 + uvarintLen(call) + bytesFieldLen(len(h.clientID)) + 1 + uvarintLen(retry)
	if len(h.context) > 0 {
		size += bytesFieldLen(bytesFieldLen(len(h.context)))
	}
	if h.state.known {
		size += 1 + uvarintLen(uint64(h.state.id))
	}
	b = binary.AppendUvarint(b, uint64(size))

	b = append(b, 1<<3, kindProtobuf, 2<<3, opFinalPacket, 3<<3)
	b = binary.AppendUvarint(b, call)
	b = appendBytesField(b, 4, h.clientID)
	b = append(b, 5<<3)
	b = binary.AppendUvarint(b, retry)
	if len(h.context) > 0 {
		b = append(b, 7<<3|2)
		b = binary.AppendUvarint(b, uint64(bytesFieldLen(len(h.context))))
		b = appendBytesField(b, 1, h.context)
	}
	if h.state.known {
		b = append(b, 8<<3)
		b = binary.AppendUvarint(b, uint64(h.state.id))
	}
	return b
}

// appendCallHeader appends a length-prefixed RequestHeader.
func appendCallHeader(b []byte, protocol string, version uint64, method string) []byte {
	size := bytesFieldLen(len(method)) + bytesFieldLen(len(protocol)) + 1 + uvarintLen(version)
	b = binary.AppendUvarint(b, uint64(size))

	b = appendBytesField(b, 1, method)
	b = appendBytesField(b, 2, protocol)
	b = append(b, 3<<3)
	return binary.AppendUvarint(b, version)
}

// appendTo appends the length-prefixed header to b.
func (h *responseHeader) appendTo(b []byte) []byte {
	callID, failed := uint64(uint32(h.callID)), h.status != statusSuccess

	// The length comes first. Each tag takes one byte, as do the status and the IPC version.
	size := 1 + uvarintLen(callID) + 2 + 2
	if failed {
		size += bytesFieldLen(len(h.class)) + bytesFieldLen(len(h.message)) + 1 + uvarintLen(uint64(h.detail))
	}
	if len(h.clientID) > 0 {
		size += bytesFieldLen(len(h.clientID))
	}
	if h.state.known {
		size += 1 + uvarintLen(uint64(h.state.id))
	}
	b = binary.AppendUvarint(b, uint64(size))

	b = append(b, 1<<3)
	b = binary.AppendUvarint(b, callID)
	b = append(b, 2<<3, byte(h.status), 3<<3, ipcVersion)
	if failed {
		b = appendBytesField(b, 4, h.class)
		b = appendBytesField(b, 5, h.message)
		b = append(b, 6<<3)
		b = binary.AppendUvarint(b, uint64(h.detail))
	}
	if len(h.clientID) > 0 {
		b = appendBytesField(b, 7, h.clientID)
	}
	if h.state.known {
		b = append(b, 9<<3)
		b = binary.AppendUvarint(b, uint64(h.state.id))
	}
	return b
}

// appendErrorFrame appends an error response frame with header h and exception e.
func appendErrorFrame(b []byte, h responseHeader, e *RemoteError) []byte {
	h.status = statusError
	h.class = e.Class
	h.message = clipErrorMessage(e.Message)
	h.detail = e.Detail
	if e.Fatal {
		h.status = statusFatal
	}

	b, start := beginFrame(b)
	return endFrame(h.appendTo(b), start)
}

func (h *responseHeader) toRemoteError() *RemoteError {
	return &RemoteError{
		Class:   h.class,
		Message: h.message + h.authMisconfigurationHint(),
		Detail:  h.detail,
		Fatal:   h.status == statusFatal,
	}
}

// appendConnectionPreamble appends the "hrpc" magic, the IPC version and the auth protocol.
func appendConnectionPreamble(b []byte, authProtocol byte) []byte {
	return append(b, 'h', 'r', 'p', 'c', ipcVersion, 0, authProtocol)
}

// appendConnContext appends the connection context frame. A client with a token sends no user.
func appendConnContext(b []byte, effectiveUser, realUser, protocol string) []byte {
	var context []byte
	if effectiveUser != "" {
		user := appendBytesField(nil, 1, effectiveUser)
		if realUser != "" {
			user = appendBytesField(user, 2, realUser)
		}
		context = appendBytesField(nil, 2, user)
	}
	context = appendBytesField(context, 3, protocol)

	b, start := beginFrame(b)
	h := requestHeader{callID: callIDConnContext, retry: -1}
	b = h.appendTo(b)
	b = binary.AppendUvarint(b, uint64(len(context)))
	return endFrame(append(b, context...), start)
}

// appendBytesField appends a length-delimited field whose number is below 16.
func appendBytesField[T string | []byte](b []byte, fieldNum int, v T) []byte {
	b = append(b, byte(fieldNum<<3|2))
	b = binary.AppendUvarint(b, uint64(len(v)))
	return append(b, v...)
}
