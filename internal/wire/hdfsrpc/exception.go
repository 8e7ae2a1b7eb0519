package hdfsrpc

import (
	"errors"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
)

// exceptionClasses maps each error kind to the Java exception class that HDFS clients expect. If
// several kinds share a class, the reverse lookup returns the first of them.
var exceptionClasses = [...]string{
	dfs.Other:                 "java.io.IOException",
	dfs.NotFound:              "java.io.FileNotFoundException",
	dfs.AlreadyExists:         "org.apache.hadoop.fs.FileAlreadyExistsException",
	dfs.ParentNotDirectory:    "org.apache.hadoop.fs.ParentNotDirectoryException",
	dfs.NotEmpty:              "org.apache.hadoop.fs.PathIsNotEmptyDirectoryException",
	dfs.NotDirectory:          "org.apache.hadoop.fs.PathIsNotDirectoryException",
	dfs.InvalidPath:           "org.apache.hadoop.fs.InvalidPathException",
	dfs.IllegalArgument:       "org.apache.hadoop.HadoopIllegalArgumentException",
	dfs.Permission:            "org.apache.hadoop.security.AccessControlException",
	dfs.BeingCreated:          "org.apache.hadoop.hdfs.protocol.AlreadyBeingCreatedException",
	dfs.RecoveryInProgress:    "org.apache.hadoop.hdfs.protocol.RecoveryInProgressException",
	dfs.LeaseExpired:          "org.apache.hadoop.hdfs.server.namenode.LeaseExpiredException",
	dfs.NotReplicatedYet:      "org.apache.hadoop.hdfs.server.namenode.NotReplicatedYetException",
	dfs.SafeMode:              "org.apache.hadoop.hdfs.server.namenode.SafeModeException",
	dfs.Standby:               "org.apache.hadoop.ipc.StandbyException",
	dfs.Retriable:             "org.apache.hadoop.ipc.RetriableException",
	dfs.Unsupported:           "java.lang.UnsupportedOperationException",
	dfs.NSQuotaExceeded:       "org.apache.hadoop.hdfs.protocol.NSQuotaExceededException",
	dfs.DSQuotaExceeded:       "org.apache.hadoop.hdfs.protocol.DSQuotaExceededException",
	dfs.TypeQuotaExceeded:     "org.apache.hadoop.hdfs.protocol.QuotaByStorageTypeExceededException",
	dfs.Snapshot:              "org.apache.hadoop.hdfs.protocol.SnapshotException",
	dfs.SnapshotAccess:        "org.apache.hadoop.hdfs.protocol.SnapshotAccessControlException",
	dfs.ComponentTooLong:      "org.apache.hadoop.hdfs.protocol.FSLimitException$PathComponentTooLongException",
	dfs.DirectoryTooFull:      "org.apache.hadoop.hdfs.protocol.FSLimitException$MaxDirectoryItemsExceededException",
	dfs.UnresolvedLink:        "org.apache.hadoop.hdfs.protocol.UnresolvedPathException",
	dfs.NoSuchMethod:          "org.apache.hadoop.ipc.RpcNoSuchMethodException",
	dfs.NoSuchProtocol:        "org.apache.hadoop.ipc.RpcNoSuchProtocolException",
	dfs.ReplicaNotFound:       "org.apache.hadoop.hdfs.server.datanode.ReplicaNotFoundException",
	dfs.Authentication:        "javax.security.sasl.SaslException",
	dfs.InvalidToken:          "org.apache.hadoop.security.token.SecretManager$InvalidToken",
	dfs.Authorization:         "org.apache.hadoop.security.authorize.AuthorizationException",
	dfs.NoXAttr:               "org.apache.hadoop.hdfs.protocol.XAttrNotFoundException",
	dfs.ACL:                   "org.apache.hadoop.hdfs.protocol.AclException",
	dfs.DisallowedDataNode:    "org.apache.hadoop.hdfs.server.protocol.DisallowedDatanodeException",
	dfs.IncorrectVersion:      "org.apache.hadoop.hdfs.server.common.IncorrectVersionException",
	dfs.UnregisteredDataNode:  "org.apache.hadoop.hdfs.protocol.UnregisteredNodeException",
	dfs.Corrupt:               "java.io.IOException",
	dfs.NoSpace:               "org.apache.hadoop.util.DiskChecker$DiskOutOfSpaceException",
	dfs.IllegalState:          "java.lang.IllegalStateException",
	dfs.NullPointer:           "java.lang.NullPointerException",
	dfs.NotLink:               "java.io.IOException",
	dfs.RuntimeIllegal:        "java.lang.IllegalArgumentException",
	dfs.Conflict:              "org.apache.hadoop.ipc.RetriableException",
	dfs.Unavailable:           "java.io.IOException",
	dfs.Canceled:              "java.io.IOException",
	dfs.Fenced:                "java.io.IOException",
	dfs.ActiveOnly:            "org.apache.hadoop.ipc.ObserverRetryOnActiveException",
	dfs.UnknownCryptoProtocol: "org.apache.hadoop.hdfs.UnknownCryptoProtocolVersionException",
}

// ClassBadRequest is the exception for a request that can't be decoded.
const ClassBadRequest = "org.apache.hadoop.thirdparty.protobuf.InvalidProtocolBufferException"

// ExceptionClass returns the Java exception class for an error kind, by default IOException.
func ExceptionClass(k dfs.Kind) string {
	if int(k) < len(exceptionClasses) && exceptionClasses[k] != "" {
		return exceptionClasses[k]
	}
	return exceptionClasses[dfs.Other]
}

// KindOfException returns the error kind for a Java exception class, or dfs.Other and false.
func KindOfException(class string) (k dfs.Kind, ok bool) {
	for i, c := range exceptionClasses { // a linear search is fine on the error path
		if c == class {
			return dfs.Kind(i), true
		}
	}
	if class == "org.apache.hadoop.hdfs.protocol.QuotaExceededException" {
		return dfs.NSQuotaExceeded, true
	}
	return dfs.Other, false
}

// Exception is an error with a Java class that has no corresponding dfs.Kind.
type Exception struct{ Class, Message string }

// NewException returns an error that is sent to clients with the given class.
func NewException(class, message string) error { return &Exception{class, message} }

// ToNoECPolicyException converts the error for a directory without its own erasure coding policy to
// HDFS's NoECPolicySetException. Other errors are returned unchanged.
func ToNoECPolicyException(err error) error {
	if e, ok := err.(*dfs.Error); ok && e.Kind == dfs.NoXAttr {
		return NewException("org.apache.hadoop.hdfs.protocol.NoECPolicySetException", e.Msg)
	}
	return err
}

// Error returns the class and the message.
func (e *Exception) Error() string { return e.Class + ": " + e.Message }

// ToException returns the Java class and message with which err is sent to a client.
func ToException(err error) (class, message string) {
	var exception *Exception
	if errors.As(err, &exception) {
		return exception.Class, exception.Message
	}

	var dfsErr *dfs.Error
	switch {
	case !errors.As(err, &dfsErr):
		return exceptionClasses[dfs.Other], err.Error()
	case dfsErr.Kind == dfs.SafeMode && dfs.Is(dfsErr.Err, dfs.Retriable):
		// HDFS nests these errors the other way round.
		return ExceptionClass(dfs.Retriable), ExceptionClass(dfsErr.Kind) + ": " + dfsErr.Message()
	}
	return ExceptionClass(dfsErr.Kind), dfsErr.Message()
}

// FailCall responds to a call with the exception for err.
func FailCall(c *hadooprpc.Call, err error) { c.Fail(ToException(err)) }

// FailBadRequest responds to a request that can't be decoded, or that the server refused to decode.
func FailBadRequest(c *hadooprpc.Call, err error) {
	if _, refused := err.(*dfs.Error); refused {
		FailCall(c, err)
		return
	}
	c.Fail(ClassBadRequest, "undecodable request for "+c.Method+": "+err.Error())
}

// FromRemoteError converts a server's error response to a *dfs.Error that wraps re. The Java
// exception class determines the error kind. Any stack trace is removed from the message.
func FromRemoteError(re *hadooprpc.RemoteError) *dfs.Error {
	kind, _ := KindOfException(re.Class)
	msg, _, _ := strings.Cut(re.Message, "\n\tat ")
	return &dfs.Error{Kind: kind, Msg: msg, Err: re}
}

// IsPlacementError reports whether err is a NameNode's error about too few DataNodes for a new
// block. It has no exception class of its own, and the path in any other error may contain its
// phrase. But no other plain IOException of a write begins with "File".
func IsPlacementError(err error) bool {
	e, ok := errors.AsType[*dfs.Error](err)
	return ok && e.Kind == dfs.Other &&
		strings.HasPrefix(e.Msg, "File ") && strings.Contains(e.Msg, " could only be written to ")
}
