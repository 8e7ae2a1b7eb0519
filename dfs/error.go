package dfs

import (
	"errors"
	"fmt"
)

// Kind classifies an error regardless of its source and wording. Package hdfsrpc maps each kind to
// a Java exception class. The edit log's retry cache stores the values, so they must not change.
type Kind uint8

const (
	Other                Kind = 0  // java.io.IOException
	NotFound             Kind = 1  // java.io.FileNotFoundException
	AlreadyExists        Kind = 2  // fs.FileAlreadyExistsException
	ParentNotDirectory   Kind = 3  // fs.ParentNotDirectoryException
	NotEmpty             Kind = 4  // fs.PathIsNotEmptyDirectoryException
	NotDirectory         Kind = 5  // fs.PathIsNotDirectoryException
	InvalidPath          Kind = 6  // fs.InvalidPathException
	IllegalArgument      Kind = 7  // HadoopIllegalArgumentException
	Permission           Kind = 8  // security.AccessControlException
	BeingCreated         Kind = 9  // hdfs.protocol.AlreadyBeingCreatedException
	RecoveryInProgress   Kind = 10 // hdfs.protocol.RecoveryInProgressException
	LeaseExpired         Kind = 11 // namenode.LeaseExpiredException
	NotReplicatedYet     Kind = 12 // namenode.NotReplicatedYetException
	SafeMode             Kind = 13 // namenode.SafeModeException
	Standby              Kind = 14 // ipc.StandbyException
	Retriable            Kind = 15 // ipc.RetriableException
	Unsupported          Kind = 16 // java.lang.UnsupportedOperationException
	NSQuotaExceeded      Kind = 17 // hdfs.protocol.NSQuotaExceededException
	DSQuotaExceeded      Kind = 18 // hdfs.protocol.DSQuotaExceededException
	TypeQuotaExceeded    Kind = 19 // hdfs.protocol.QuotaByStorageTypeExceededException
	Snapshot             Kind = 20 // hdfs.protocol.SnapshotException
	SnapshotAccess       Kind = 21 // hdfs.protocol.SnapshotAccessControlException
	ComponentTooLong     Kind = 22 // hdfs.protocol.FSLimitException$PathComponentTooLongException
	DirectoryTooFull     Kind = 23 // hdfs.protocol.FSLimitException$MaxDirectoryItemsExceededException
	UnresolvedLink       Kind = 24 // hdfs.protocol.UnresolvedPathException
	NoSuchMethod         Kind = 25 // ipc.RpcNoSuchMethodException
	NoSuchProtocol       Kind = 26 // ipc.RpcNoSuchProtocolException
	ReplicaNotFound      Kind = 27 // datanode.ReplicaNotFoundException
	InvalidToken         Kind = 28 // security.token.SecretManager$InvalidToken
	Authorization        Kind = 29 // security.authorize.AuthorizationException
	NoXAttr              Kind = 30 // hdfs.protocol.XAttrNotFoundException
	ACL                  Kind = 31 // hdfs.protocol.AclException
	DisallowedDataNode   Kind = 32 // protocol.DisallowedDatanodeException
	IncorrectVersion     Kind = 33 // server.common.IncorrectVersionException
	UnregisteredDataNode Kind = 34 // protocol.UnregisteredNodeException
	Corrupt              Kind = 35 // data failed verification; java.io.IOException on the wire
	NoSpace              Kind = 36 // DiskChecker$DiskOutOfSpaceException
	IllegalState         Kind = 37 // java.lang.IllegalStateException
	NullPointer          Kind = 38 // java.lang.NullPointerException, for requests on which HDFS throws it
	NotLink              Kind = 39 // java.io.IOException: path is not a symbolic link
	// java.lang.IllegalArgumentException, as opposed to Hadoop's subclass.
	RuntimeIllegal Kind = 40
	// Conflict is used only within the NameNode. It means that the namespace changed between
	// validating an edit and applying it, so the edit must be validated again.
	Conflict    Kind = 41
	Unavailable Kind = 42 // internal: no DataNode or NameNode could be reached
	Canceled    Kind = 43 // internal: the caller's context was canceled or expired
	Fenced      Kind = 44 // internal: another NameNode or DataNode process superseded this one
	// ActiveOnly is ipc.ObserverRetryOnActiveException: an observer cannot serve the request.
	ActiveOnly Kind = 45
	// Authentication is javax.security.sasl.SaslException: authentication of one side failed.
	Authentication Kind = 46
	// UnknownCryptoProtocol is hdfs.UnknownCryptoProtocolVersionException: the client cannot write
	// to an encryption zone.
	UnknownCryptoProtocol Kind = 47
)

// Error is the type of all errors that a user's operation can cause. The text sent to clients is
// exactly what the Message method returns, because HDFS clients print it and match against it.
type Error struct {
	Op   string // operation, such as "create"; may be empty
	Path string // path or object concerned; may be empty
	Kind Kind
	Msg  string // the message, in HDFS's wording if clients depend on it; may be empty
	Err  error  // underlying error; may be nil
}

func (e *Error) Error() string {
	s := e.Message()
	if e.Op != "" {
		return e.Op + ": " + s
	}
	return s
}

// Message returns the text sent to clients: Msg if set, or one built from Path, Kind and Err.
func (e *Error) Message() string {
	if e.Msg != "" {
		return e.Msg
	}

	prefix := e.Path
	if prefix != "" {
		prefix += ": "
	}
	if e.Err != nil {
		return prefix + e.Err.Error()
	}
	return prefix + fmt.Sprintf("error kind %d", e.Kind)
}

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an *Error of the given kind with a formatted Msg.
func Errorf(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Msg: fmt.Sprintf(format, args...)}
}

// ErrorKind returns the kind of the first *Error in err's chain, or Other if there is none.
func ErrorKind(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return Other
}

// Is reports whether the first *Error in err's chain has the given kind.
func Is(err error, kind Kind) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind == kind
}
