package client

import (
	"context"
	"errors"
	"io/fs"

	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// convertRPCError converts the error of a failed RPC to a *dfs.Error.
func convertRPCError(method string, err error) error {
	var remote *hadooprpc.RemoteError
	if errors.As(err, &remote) {
		e := hdfsrpc.FromRemoteError(remote)
		e.Op = method
		if known := errorKindToFSError(e.Kind); known != nil {
			e.Err = known // make errors.Is match the corresponding io/fs error, if there is one
		}
		return e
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
	return &dfs.Error{Op: op, Path: path, Kind: dfs.NotFound, Msg: "File does not exist: " + path, Err: fs.ErrNotExist}
}

// formatMissingBlockCause returns the cause to append to a missing-block error message.
func formatMissingBlockCause(err error) string {
	if err == nil {
		return " No live nodes contain current block"
	}
	return ": " + err.Error()
}
