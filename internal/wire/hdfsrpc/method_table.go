// Package hdfsrpc has the code that all HDFS protocols share on top of package hadooprpc: method
// tables with protobuf requests, and the mapping between error kinds and Java exceptions. The
// protocols themselves are in packages clientrpc and datanoderpc.
package hdfsrpc

import (
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// Version is the version of every HDFS protocol since Hadoop 2.
const Version = 1

// request is a type constraint for a pointer to a protobuf message that can decode itself.
type request[T any] interface {
	*T
	UnmarshalVT([]byte) error
}

// InlineMethod returns a Method that runs fn on the reader goroutine, which saves a goroutine
// switch. fn should rarely block, because that delays the connection's later calls by some
// milliseconds.
func InlineMethod[T any, R request[T]](
	p hadooprpc.Permission, fn func(c *hadooprpc.Call, r R) (hadooprpc.Marshaler, error),
) hadooprpc.Method {
	return hadooprpc.Method{
		Permission: p,
		NewRequest: func() any { return new(T) },
		Serve:      func(c *hadooprpc.Call) { decodeAndServe(c, fn) },
	}
}

// WorkerMethod returns a Method that decodes the request and runs fn on the server's worker pool.
// fn may block, and later calls on the connection may finish first.
func WorkerMethod[T any, R request[T]](
	p hadooprpc.Permission, fn func(c *hadooprpc.Call, r R) (hadooprpc.Marshaler, error),
) hadooprpc.Method {
	m := InlineMethod(p, fn)
	m.Serve = func(c *hadooprpc.Call) {
		c.Go(func() { decodeAndServe(c, fn) })
	}
	return m
}

func decodeAndServe[T any, R request[T]](
	c *hadooprpc.Call, fn func(c *hadooprpc.Call, req R) (hadooprpc.Marshaler, error),
) {
	req := R(new(T))
	if err := c.Decode(req); err != nil {
		FailBadRequest(c, err)
		return
	}

	resp, err := fn(c, req)
	if err != nil {
		FailCall(c, err)
		return
	}
	c.Reply(resp)
}

// AlwaysFailingMethod returns a Method that fails every call with err.
func AlwaysFailingMethod(err error) hadooprpc.Method {
	class, message := ToException(err)
	return hadooprpc.Method{
		Permission: hadooprpc.AnyUser,
		Serve:      func(c *hadooprpc.Call) { c.Fail(class, message) },
	}
}

// Empty is the response without fields.
var Empty hadooprpc.Marshaler = new(hdfspb.Empty)

// Preallocated true and false responses, shared by all calls.
var (
	trueResponse  hadooprpc.Marshaler = &hdfspb.BoolResponse{Result: new(true)}
	falseResponse hadooprpc.Marshaler = &hdfspb.BoolResponse{Result: new(false)}
)

// BoolResponse returns the response for a boolean result.
func BoolResponse(b bool) hadooprpc.Marshaler {
	if b {
		return trueResponse
	}
	return falseResponse
}
