// Package msgsize bounds a peer's message before it is decoded. A limit on its length is not enough
// for that: a list element of two bytes can become a struct of hundreds. The package therefore
// scans the encoded message, without allocating, and estimates the memory that it will take.
//
// The estimate also bounds the length of every list and string, so handlers need no limits of their
// own to protect the server's memory.
package msgsize

import (
	"bytes"
	"errors"
	"fmt"
)

// The limits for a request, in bytes. Only a [Report] may exceed them.
const (
	MaxEncoded = 8 << 20
	MaxDecoded = 16 << 20
)

// The estimated memory of a message's parts, in addition to their encoded bytes.
const (
	valueSize = 16
	// elementSize is for a list element that is not a number. It allows for the list's growth and
	// for a handler's copy, and keeps the longest list at about 130,000 elements.
	elementSize = 128
)

var (
	// ErrTooLarge is wrapped by the error for a message that exceeds a limit.
	ErrTooLarge = errors.New("the request is too large")

	errMalformed = errors.New("malformed message")
)

// Report is implemented by the messages whose size depends on the number of a DataNode's replicas.
// They are limited only by the frame size and the server's memory budget.
type Report interface{ IsBlockReport() }

// Check returns an error if a message exceeds MaxEncoded, or its decoded size exceeds limit.
func Check(encoded, decoded, limit int) error {
	const advice = "Use shorter names or lists"
	if encoded > MaxEncoded {
		return fmt.Errorf("%w: it has %d bytes, but the limit is %d. %s",
			ErrTooLarge, encoded, MaxEncoded, advice)
	}
	if decoded > limit {
		return fmt.Errorf("%w: it needs about %d bytes of memory, but the limit is %d. %s",
			ErrTooLarge, decoded, limit, advice)
	}
	return nil
}

// EstimateJSON returns the decoded size of a JSON text. It takes every separator for the start of
// a list element, even within a string.
func EstimateJSON(b []byte) int {
	separators := bytes.Count(b, []byte{','}) + bytes.Count(b, []byte{'['}) + bytes.Count(b, []byte{'{'})
	return len(b) + elementSize*separators
}
