package cli

import (
	"context"
	"errors"

	"redoubt/dfs"
	"redoubt/internal/wire/control"
)

// LogFlushedLengths makes the active NameNode log the lengths of the open files below path, so that
// the next snapshot or restore point holds their flushed bytes. It returns the files whose length
// is unknown. The error is errors.ErrUnsupported if the NameNode is Hadoop's or older than release
// 0.6.0, or if the user is not the superuser.
func LogFlushedLengths(
	ctx context.Context, e *Env, nameNodeAddrs []string, path string,
) ([]control.UnknownLength, error) {
	return CallLeader(ctx, e, nameNodeAddrs, func(c *control.AdminClient) ([]control.UnknownLength, error) {
		unknown, err := c.LogFlushedLengths(ctx, path)
		switch dfs.ErrorKind(err) {
		case dfs.NoSuchProtocol, dfs.NoSuchMethod, dfs.Permission:
			return nil, errors.ErrUnsupported
		}
		return unknown, err
	})
}
