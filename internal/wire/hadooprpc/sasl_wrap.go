package hadooprpc

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/internal/security/sasl"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/msgsize"
)

// With integrity or privacy, frames are carried as the tokens of SASL WRAP messages. This package
// wraps each frame separately, because colinmarc/hdfs expects exactly one response per token. Other
// senders may put several frames, or part of one, into a token.

// The length-prefixed RPC headers of SASL messages, with call ID -33.
const (
	saslRequestHeader  = "\x0a\x08\x02\x10\x00\x18\x41\x22\x00\x28\x01"
	saslResponseHeader = "\x08\x08\xdf\xff\xff\xff\x0f\x10\x00"
)

func appendSASLFrame(b []byte, header string, m *hdfspb.RpcSasl) []byte {
	message, _ := m.MarshalVT() // marshaling cannot fail: the required fields are set
	b, start := beginFrame(b)
	return endFrame(protowire.AppendBytes(append(b, header...), message), start)
}

func decodeSASLMessage(body []byte) (*hdfspb.RpcSasl, error) {
	m := new(hdfspb.RpcSasl)
	message, _, err := cutDelimitedMessage(body)
	if err != nil || msgsize.Unmarshal(message, m, maxUnbudgeted) != nil {
		return nil, errFrame
	}
	return m, nil
}

// frameWrapper applies the SASL layer to outgoing frames. It is not safe for concurrent use.
type frameWrapper struct {
	layer      sasl.Layer
	header     string
	token, out []byte
}

// wrapFrames wraps a sequence of complete frames. The result is valid until the next call. A nil
// frameWrapper returns frames unchanged.
func (w *frameWrapper) wrapFrames(frames []byte) (out []byte, err error) {
	if w == nil {
		return frames, nil
	}

	token := w.token
	for out = w.out[:0]; len(frames) > 0; {
		frameSize := 4 + binary.BigEndian.Uint32(frames)
		token, err = w.layer.Wrap(token[:0], frames[:frameSize])
		if err != nil {
			return nil, err
		}

		// Encode the RpcSasl message by hand: field 2 is its state, and field 3 is its token.
		var start int
		out, start = beginFrame(out)
		out = append(out, w.header...)
		out = binary.AppendUvarint(out, uint64(2+bytesFieldLen(len(token))))
		out = append(out, 2<<3, byte(hdfspb.RpcSasl_WRAP))
		out = appendBytesField(out, 3, token)
		out = endFrame(out, start)
		frames = frames[frameSize:]
	}

	// Keep only small buffers for reuse.
	if cap(out) <= initialBufferSize {
		w.token, w.out = token, out
	}
	return out, nil
}

// frameUnwrapper removes the SASL security layer from incoming frames.
type frameUnwrapper struct {
	layer      sasl.Layer
	fromServer bool
	// onUnwrapped decides whether to accept the first frame that arrives without SASL wrapping.
	onUnwrapped func() error
	// allowUnwrappedContext accepts a connection context without SASL wrapping, as colinmarc/hdfs
	// sends it. It is set only for token logins, where the context cannot change the user.
	allowUnwrappedContext bool

	rest     []byte // bytes that were taken out of their SASL wrapping but not yet returned
	budgeted int    // bytes charged to the memory budget for a copied partial frame
}

// nextFrame returns the next completely buffered RPC frame, with its SASL wrapping removed.
func (u *frameUnwrapper) nextFrame(in *frameReader) (frame []byte, ok bool, err error) {
	for {
		// An earlier token may have held further frames.
		if len(u.rest) >= 4 {
			length := int64(binary.BigEndian.Uint32(u.rest))
			if length == 0 {
				return nil, false, fmt.Errorf("%w: empty", errFrame)
			}
			if length > int64(in.max) {
				return nil, false, in.newOversizedFrameError(length)
			}
			if end := 4 + length; end <= int64(len(u.rest)) {
				frame, u.rest = u.rest[4:end:end], u.rest[end:]
				return frame, true, nil
			}
		}

		if err := u.savePartialFrame(in); err != nil {
			return nil, false, err
		}
		frame, ok, err = in.nextRawFrame()
		if !ok {
			return nil, false, err
		}

		token, wrapped := u.extractSASLWrapPayload(frame)
		mayBeContext := u.allowUnwrappedContext
		u.allowUnwrappedContext = false
		if mayBeContext && isConnContextFrame(frame) {
			return frame, true, nil
		}
		if !wrapped {
			if u.onUnwrapped != nil {
				err, u.onUnwrapped = u.onUnwrapped(), nil
			}
			return frame, err == nil, err
		}

		message, err := u.layer.Unwrap(token)
		if err != nil {
			return nil, false, err
		}
		if len(u.rest) > 0 {
			message = append(u.rest, message...)
		}
		u.rest = message
	}
}

// isConnContextFrame reports whether a frame is a connection context.
func isConnContextFrame(frame []byte) bool {
	head, _, err := cutDelimitedMessage(frame)
	var request requestHeader
	return err == nil && request.decode(head) == nil && request.callID == callIDConnContext
}

// savePartialFrame copies an incomplete frame out of the read buffer, and charges it to the budget.
func (u *frameUnwrapper) savePartialFrame(f *frameReader) error {
	if u.budgeted == 0 || len(u.rest) == 0 {
		u.rest = slices.Concat(u.rest) // copy the partial frame out of the read buffer
	}

	if more := len(u.rest) - u.budgeted; more < 0 {
		f.budget.Release(-more)
	} else if more > 0 {
		if err := f.chargeMemoryBudget(more); err != nil {
			return err
		}
	}
	u.budgeted = len(u.rest)
	return nil
}

// extractSASLWrapPayload returns the wrapped bytes if frame is a SASL WRAP message.
func (u *frameUnwrapper) extractSASLWrapPayload(frame []byte) (token []byte, wrapped bool) {
	head, body, err := cutDelimitedMessage(frame)
	var request requestHeader
	var response responseHeader
	if u.fromServer {
		wrapped = response.decode(head) == nil && response.callID == callIDSASL
	} else {
		wrapped = request.decode(head) == nil && request.callID == callIDSASL
	}
	if err != nil || !wrapped {
		return nil, false
	}

	// In the RpcSasl message, field 2 is the state, and field 3 is the token.
	wrapped = false
	for body, _, err = cutDelimitedMessage(body); err == nil && len(body) > 0; {
		var field protoField
		field, body, err = cutProtobufField(body)
		if field.isVarint(2) {
			wrapped = field.value == uint64(hdfspb.RpcSasl_WRAP)
		} else if field.isBytes(3) {
			token = field.bytes
		}
	}
	return token, wrapped && err == nil
}
