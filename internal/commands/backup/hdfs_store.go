package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// hdfsStore is a store in a directory of an HDFS cluster.
type hdfsStore struct {
	c         *client.Client
	authority string
	root      string
}

func (r *hdfsStore) String() string              { return "hdfs://" + r.authority + r.root }
func (r *hdfsStore) fullPath(name string) string { return path.Join(r.root, name) }

// sync does nothing, because the NameNode makes every namespace change durable before replying.
func (r *hdfsStore) sync(context.Context, string) error { return nil }

func (r *hdfsStore) open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := r.c.Open(ctx, r.fullPath(name))
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (r *hdfsStore) fileSize(ctx context.Context, name string) (int64, error) {
	st, err := r.c.Stat(ctx, r.fullPath(name))
	if err != nil {
		return 0, err
	}
	return st.Length, nil
}

func (r *hdfsStore) listNames(ctx context.Context, dir string) (names []string, err error) {
	list, err := r.c.List(ctx, r.fullPath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for i := range list {
		names = append(names, list[i].Name)
	}
	return names, err
}

// mkdir creates directories with mode 0700, since backups may contain secrets.
func (r *hdfsStore) mkdir(ctx context.Context, dir string) error {
	_, err := r.c.Mkdirs(ctx, r.fullPath(dir), 0o700, true)
	return err
}

func (r *hdfsStore) writeFileAtomically(ctx context.Context, name string, text []byte) error {
	temp := path.Join(path.Dir(name), "."+path.Base(name)+".new")
	w, err := r.create(ctx, temp)
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	return r.rename(ctx, temp, name)
}

// hdfsFile is an HDFS file that syncs on Close, so it is durable even on Hadoop DataNodes.
type hdfsFile struct{ *client.Writer }

func (d hdfsFile) sync() error { return d.Sync(true) }

func (d hdfsFile) Close() error {
	if err := d.Sync(false); err != nil {
		return errors.Join(err, d.Abort())
	}
	return d.Writer.Close()
}

// create always creates a replicated file, because a striped file can be neither synced nor
// truncated to resume a copy.
func (r *hdfsStore) create(ctx context.Context, name string) (writableFile, error) {
	w, err := r.c.Create(ctx, r.fullPath(name), client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true, Replicated: true})
	if err != nil {
		return nil, err
	}
	return hdfsFile{w}, nil
}

// truncateAndReopen recovers the lease from the previous writer, which may have died, truncates the
// file to newSize bytes and opens it for append.
func (r *hdfsStore) truncateAndReopen(ctx context.Context, name string, newSize int64) (writableFile, error) {
	if err := r.waitForLeaseRecovery(ctx, name); err != nil {
		return nil, err
	}
	size, err := r.fileSize(ctx, name)
	if err == nil && size < newSize {
		err = fs.ErrNotExist
	}
	if err == nil && size > newSize {
		if _, err = r.c.Truncate(ctx, r.fullPath(name), newSize); err == nil {
			err = r.waitForLeaseRecovery(ctx, name)
		}
	}
	if err != nil {
		return nil, err
	}
	w, err := r.c.Append(ctx, r.fullPath(name), client.AppendOptions{})
	if err != nil {
		return nil, err
	}
	return hdfsFile{w}, nil
}

// waitForLeaseRecovery recovers the file's lease and waits until the file is closed.
func (r *hdfsStore) waitForLeaseRecovery(ctx context.Context, name string) error {
	for {
		closed, err := r.c.RecoverLease(ctx, r.fullPath(name))
		if closed || err != nil && !dfs.Is(err, dfs.RecoveryInProgress) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second / 2):
		}
	}
}

func (r *hdfsStore) rename(ctx context.Context, from, to string) error {
	return r.c.Rename2(ctx, r.fullPath(from), r.fullPath(to), dfs.RenameOptions{Overwrite: true})
}

func (r *hdfsStore) remove(ctx context.Context, name string) error {
	_, err := r.c.Delete(ctx, r.fullPath(name), true)
	return err
}

// lock locks the store by holding a file's lease, which expires a minute after the holder dies.
func (r *hdfsStore) lock(ctx context.Context) (io.Closer, error) {
	name := r.fullPath("lock")
	w, err := r.c.Create(ctx, name, client.CreateOptions{Mode: new(dfs.Mode(0o600)), Replicated: true})
	if dfs.Is(err, dfs.AlreadyExists) || dfs.Is(err, dfs.BeingCreated) {
		w, err = r.c.Append(ctx, name, client.AppendOptions{})
	}
	if dfs.Is(err, dfs.BeingCreated) || dfs.Is(err, dfs.RecoveryInProgress) {
		return nil, fmt.Errorf("%s: %w, or was killed less than a minute ago", r, errBusy)
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}
