package client

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// UnreachableError is among the causes of a read or write that has failed because a DataNode did
// not respond. A DataNode that refuses a request, as for lack of space, is not unreachable.
type UnreachableError struct {
	Addr string // the DataNode's host:port, as the NameNode has returned it
	Err  error
}

// Error returns the message of Err.
func (e *UnreachableError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *UnreachableError) Unwrap() error { return e.Err }

func isUnreachableError(err error) bool { return errors.As(err, new(*UnreachableError)) }

// isQuotaError reports whether a space quota or a storage type quota has refused a block.
func isQuotaError(err error) bool {
	return dfs.Is(err, dfs.DSQuotaExceeded) || dfs.Is(err, dfs.TypeQuotaExceeded)
}

// wrapIfUnreachable wraps the error of a request without a response if the network has caused it.
// That includes EOF: a port forwarder with a dead end accepts a connection and then closes it.
func (c *Client) wrapIfUnreachable(node *dfs.DataNodeID, err error) error {
	switch {
	case isUnreachableError(err), errors.As(err, new(*dfs.Error)), errors.Is(err, net.ErrClosed):
	case errors.As(err, new(net.Error)), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return &UnreachableError{Addr: c.peers.dataTransferAddress(node), Err: err}
	}
	return err
}

// convertRPCError converts the error of a failed RPC to a *dfs.Error.
func convertRPCError(method string, err error) error {
	var remote *hadooprpc.RemoteError
	if errors.As(err, &remote) {
		converted := hdfsrpc.FromRemoteError(remote)
		converted.Op = method
		if known := errorKindToFSError(converted.Kind); known != nil {
			converted.Err = known // make errors.Is match the corresponding io/fs error, if there is one
		}
		return converted
	}

	var own *dfs.Error
	if errors.As(err, &own) {
		return err
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return &dfs.Error{Op: method, Kind: dfs.Canceled, Err: err}
	}
	if errors.Is(err, hadooprpc.ErrBroken) || errors.Is(err, hadooprpc.ErrClosed) {
		return &dfs.Error{Op: method, Kind: dfs.Unavailable, Err: err}
	}
	return &dfs.Error{Op: method, Kind: dfs.Other, Err: err}
}

func errorKindToFSError(k dfs.Kind) error {
	switch k {
	case dfs.NotFound, dfs.ReplicaNotFound:
		return fs.ErrNotExist
	case dfs.AlreadyExists, dfs.BeingCreated:
		return fs.ErrExist
	case dfs.Permission, dfs.SnapshotAccess, dfs.Authorization:
		return fs.ErrPermission
	case dfs.InvalidPath, dfs.IllegalArgument, dfs.RuntimeIllegal:
		return fs.ErrInvalid
	}
	return nil
}

// pathNotFoundError returns a "File does not exist" error, for RPCs that indicate a missing path
// with an empty response.
func pathNotFoundError(op, path string) error {
	return &dfs.Error{
		Op:   op,
		Path: path,
		Kind: dfs.NotFound,
		Msg:  "File does not exist: " + path,
		Err:  fs.ErrNotExist,
	}
}

// formatMissingBlockCause returns the cause to append to a missing-block error message.
func formatMissingBlockCause(err error) string {
	if err == nil {
		return " No live nodes contain current block"
	}
	return ": " + err.Error()
}
