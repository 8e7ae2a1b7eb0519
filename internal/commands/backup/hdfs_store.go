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

// hdfsStore stores backups in a directory of an HDFS cluster.
type hdfsStore struct {
	c         *client.Client
	authority string
	root      string
}

func (s *hdfsStore) String() string              { return "hdfs://" + s.authority + s.root }
func (s *hdfsStore) fullPath(name string) string { return path.Join(s.root, name) }

// sync does nothing, because the NameNode makes every namespace change durable before replying.
func (s *hdfsStore) sync(context.Context, string) error { return nil }

func (s *hdfsStore) open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := s.c.Open(ctx, s.fullPath(name))
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (s *hdfsStore) fileSize(ctx context.Context, name string) (int64, error) {
	status, err := s.c.Stat(ctx, s.fullPath(name))
	if err != nil {
		return 0, err
	}
	return status.Length, nil
}

func (s *hdfsStore) listNames(ctx context.Context, dir string) (names []string, err error) {
	list, err := s.c.List(ctx, s.fullPath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for i := range list {
		names = append(names, list[i].Name)
	}
	return names, err
}

// mkdir creates directories with mode 0700, since backups may contain secrets.
func (s *hdfsStore) mkdir(ctx context.Context, dir string) error {
	err := s.c.Mkdirs(ctx, s.fullPath(dir), client.MkdirsOptions{Mode: new(dfs.Mode(0o700))})
	return err
}

func (s *hdfsStore) writeFileAtomically(ctx context.Context, name string, text []byte) error {
	temp := path.Join(path.Dir(name), "."+path.Base(name)+".new")
	w, err := s.create(ctx, temp)
	if err != nil {
		return err
	}

	_, err = w.Write(text)
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	return s.rename(ctx, temp, name)
}

// hdfsFile is an HDFS file that syncs on Close, so it is durable even on Hadoop DataNodes.
type hdfsFile struct{ *client.Writer }

func (f hdfsFile) sync() error { return f.Sync(true) }

func (f hdfsFile) Close() error {
	if err := f.Sync(false); err != nil {
		return errors.Join(err, f.Abort())
	}
	return f.Writer.Close()
}

// create always creates a replicated file, because a striped file can be neither synced nor
// truncated to resume a copy.
func (s *hdfsStore) create(ctx context.Context, name string) (writableFile, error) {
	opt := client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true, Replicated: true}
	w, err := s.c.Create(ctx, s.fullPath(name), opt)
	if err != nil {
		return nil, err
	}
	return hdfsFile{w}, nil
}

// truncateAndReopen recovers the lease from the previous writer, which may have died, truncates the
// file to newSize bytes and opens it for append.
func (s *hdfsStore) truncateAndReopen(ctx context.Context, name string, newSize int64) (writableFile, error) {
	if err := s.waitForLeaseRecovery(ctx, name); err != nil {
		return nil, err
	}

	size, err := s.fileSize(ctx, name)
	if err == nil && size < newSize {
		err = fs.ErrNotExist
	}
	if err == nil && size > newSize {
		if _, err = s.c.Truncate(ctx, s.fullPath(name), newSize); err == nil {
			err = s.waitForLeaseRecovery(ctx, name)
		}
	}
	if err != nil {
		return nil, err
	}

	w, err := s.c.Append(ctx, s.fullPath(name), client.AppendOptions{})
	if err != nil {
		return nil, err
	}
	return hdfsFile{w}, nil
}

// waitForLeaseRecovery recovers the file's lease and waits until the file is closed.
func (s *hdfsStore) waitForLeaseRecovery(ctx context.Context, name string) error {
	for {
		closed, err := s.c.RecoverLease(ctx, s.fullPath(name))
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

func (s *hdfsStore) rename(ctx context.Context, from, to string) error {
	return s.c.Rename(ctx, s.fullPath(from), s.fullPath(to), client.RenameOptions{Overwrite: true})
}

func (s *hdfsStore) remove(ctx context.Context, name string) error {
	_, err := s.c.Delete(ctx, s.fullPath(name), true)
	return err
}

// lock locks the backup directory by holding the HDFS lease on a lock file. If this process dies,
// the lease expires after a minute.
func (s *hdfsStore) lock(ctx context.Context) (io.Closer, error) {
	name := s.fullPath("lock")
	w, err := s.c.Create(ctx, name, client.CreateOptions{Mode: new(dfs.Mode(0o600)), Replicated: true})
	if dfs.Is(err, dfs.AlreadyExists) || dfs.Is(err, dfs.BeingCreated) {
		w, err = s.c.Append(ctx, name, client.AppendOptions{})
	}
	if dfs.Is(err, dfs.BeingCreated) || dfs.Is(err, dfs.RecoveryInProgress) {
		return nil, fmt.Errorf("%s: %w, or was killed less than a minute ago", s, errBusy)
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}
