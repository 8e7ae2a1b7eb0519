// Package hadooprpc implements the server and client of Hadoop IPC version 9: the preamble, frames,
// request and response headers, Kerberos and token authentication, the connection context, pings
// and errors. Message bodies are opaque bytes: protobuf for HDFS's protocols, and msgpack for the
// control protocol.
//
// A Server serves several protocols on one port. Each connection has one reader goroutine, which
// handles cheap calls inline and passes the others to a worker pool, so responses may be out of
// order. A system call takes longer than most calls, so responses are batched into one write while
// more input is waiting. Users get equal shares of the processors and of the workers.
//
// A Conn is a client connection that any number of callers can share. A Pipeline is a client for
// benchmarks that keeps many calls in flight from one goroutine.
//
// docs/contributing/formats/hadooprpc.md describes the format.
package hadooprpc

import "errors"

// Constants of Hadoop IPC.
const (
	ipcVersion = 9

	authNone = 0x00
	authSASL = 0xDF

	callIDConnContext = -3  // call ID of the connection context
	callIDPing        = -4  // call ID of a keep-alive ping
	callIDSASL        = -33 // call ID of the SASL handshake
	callIDConnError   = -1  // call ID of errors that precede any call

	kindProtobuf  = 2 // the rpcKind of protobuf calls
	opFinalPacket = 0 // the rpcOp of a call's final packet

	statusSuccess = 0
	statusError   = 1
	statusFatal   = 2
)

// Detail is the error code in a response header (RpcErrorCodeProto).
type Detail int32

// The error codes. Those from 10 up are fatal to the connection.
const (
	ErrorApplication         Detail = 1
	ErrorNoSuchMethod        Detail = 2
	ErrorNoSuchProtocol      Detail = 3
	ErrorServer              Detail = 4
	ErrorSerializingResponse Detail = 5
	ErrorVersionMismatch     Detail = 6
	FatalUnknown             Detail = 10
	FatalUnsupportedKind     Detail = 11
	FatalInvalidHeader       Detail = 12
	FatalDeserializing       Detail = 13
	FatalVersionMismatch     Detail = 14
	FatalUnauthorized        Detail = 15
)

// The Java exception classes of errors raised by the RPC layer rather than by a handler.
const (
	classNoSuchMethod    = "org.apache.hadoop.ipc.RpcNoSuchMethodException"
	classNoSuchProtocol  = "org.apache.hadoop.ipc.RpcNoSuchProtocolException"
	classVersionMismatch = "org.apache.hadoop.ipc.RPC$VersionMismatch"
	classRPCServer       = "org.apache.hadoop.ipc.RpcServerException"
	classIPC             = "org.apache.hadoop.ipc.IpcException"
	classIOException     = "java.io.IOException"
	classRetriable       = "org.apache.hadoop.ipc.RetriableException"
	classStandby         = "org.apache.hadoop.ipc.StandbyException"
	classAuthorization   = "org.apache.hadoop.security.authorize.AuthorizationException"
	classSASL            = "javax.security.sasl.SaslException"
	classInvalidToken    = "org.apache.hadoop.security.token.SecretManager$InvalidToken"
	classAccessControl   = "org.apache.hadoop.security.AccessControlException"
)

// RemoteError is an error response: a Java exception's class and message, with no stack trace.
type RemoteError struct {
	Class   string
	Message string
	Detail  Detail
	Fatal   bool // whether the server closed the connection after this error
}

// Error returns the class and the message.
func (e *RemoteError) Error() string { return "hadooprpc: " + e.Class + ": " + e.Message }

// Connection errors. The cause of a broken connection is wrapped together with ErrBroken.
var (
	// ErrBroken means that the connection failed mid-call. The call may have been executed.
	ErrBroken = errors.New("hadooprpc: connection broken")
	// ErrClosed means that the local client or server closed the connection.
	ErrClosed = errors.New("hadooprpc: closed")

	errFrame = errors.New("hadooprpc: malformed frame")

	errOversizedFrame = errors.New("hadooprpc: the message is too large")
)

// Marshaler is a message that encodes itself, as vtprotobuf's generated code does.
type Marshaler interface {
	SizeVT() int
	MarshalToSizedBufferVT(b []byte) (int, error)
}

// Unmarshaler is a message that decodes itself. It must not retain b.
type Unmarshaler interface {
	UnmarshalVT(b []byte) error
}
