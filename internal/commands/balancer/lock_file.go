package balancer

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// lockPath is the file that a running balancer holds open. Hadoop's balancer uses the same path.
const lockPath = "/system/balancer.id"

// errRunning means that another balancer holds the lock file.
var errRunning = errors.New("Another Balancer is running.")

// acquireLock excludes other balancers until unlock is called. It writes the host name into the
// lock file to help operators find the holder.
func acquireLock(ctx context.Context, c *client.Client) (unlock func(), err error) {
	if err := removeStaleLock(ctx, c); err != nil {
		return nil, err
	}
	if err := c.Mkdirs(ctx, path.Dir(lockPath), client.MkdirsOptions{}); err != nil {
		return nil, err
	}

	// Detach the lock file's writer from ctx, so that the file can still be removed after ctx is
	// canceled. The file is replicated, because a striped file can't be flushed.
	lockFile, err := c.Create(context.WithoutCancel(ctx), lockPath, client.CreateOptions{Replicated: true})
	switch {
	case dfs.Is(err, dfs.AlreadyExists), dfs.Is(err, dfs.BeingCreated):
		return nil, errRunning
	case err != nil:
		return nil, err
	}

	unlock = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		// If the lock file can't be deleted, its lease eventually expires.
		_, _ = c.Delete(ctx, lockPath, false)
		_ = lockFile.Abort() // abort the writer: a deleted file cannot be closed normally
	}

	host, _ := os.Hostname() // the host name is only informational
	if _, err = io.WriteString(lockFile, host); err == nil {
		err = lockFile.Flush()
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// removeStaleLock removes a dead balancer's lock file. It first opens the file for append, which
// fails if a running balancer still holds the lease.
func removeStaleLock(ctx context.Context, c *client.Client) error {
	_, err := c.Stat(ctx, lockPath)
	if dfs.Is(err, dfs.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	lockFile, err := c.Append(ctx, lockPath, client.AppendOptions{})
	switch {
	case dfs.Is(err, dfs.BeingCreated), dfs.Is(err, dfs.RecoveryInProgress):
		return errRunning
	case err != nil:
		return err
	}
	if err := lockFile.Close(); err != nil {
		return err
	}

	_, err = c.Delete(ctx, lockPath, false)
	return err
}
