package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// interruptedReader fails once it reaches offset end, and records the last seek offset.
type interruptedReader struct {
	*bytes.Reader
	end, from int64
}

func (r *interruptedReader) Seek(off int64, whence int) (int64, error) {
	r.from = off
	return r.Reader.Seek(off, whence)
}

func (r *interruptedReader) Read(p []byte) (int, error) {
	at := r.Size() - int64(r.Len())
	if at >= r.end {
		return 0, errors.New("cut")
	}
	return r.Reader.Read(p[:min(int64(len(p)), r.end-at)])
}

// An interrupted copy of a large file resumes where it stopped, provided that the bytes already
// copied are intact.
func TestLargeFileCopyResumes(t *testing.T) {
	t.Parallel()
	other := newTestCluster(t)
	text := bytes.Repeat([]byte("0123456789"), 30)
	whole := sha256.Sum256(text)
	for name, s := range map[string]store{"local": &localStore{vfs.NewMem(), "/b"}, "hdfs": &hdfsStore{other.c, "", "/b"}} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			require.NoError(t, s.mkdir(ctx, unfinishedDir))
			copyTo := func(id uint64, end int64) (from int64, sum string, err error) {
				b := &blobStore{s: s, progressInterval: 100, unsyncedDirs: map[string]bool{}}
				in := &interruptedReader{Reader: bytes.NewReader(text), end: end}
				sum, _, err = b.storeFileContents(ctx, in, id, int64(len(text)))
				return in.from, sum, err
			}
			_, _, err := copyTo(1, 130)
			require.ErrorContains(t, err, "cut")
			from, sum, err := copyTo(1, 300)
			require.NoError(t, err)
			require.EqualValues(t, 130, from)
			require.Equal(t, hex.EncodeToString(whole[:]), sum)
			_, again, err := copyTo(1, 0)
			require.NoError(t, err, "nothing is read once all is there")
			require.Equal(t, sum, again)

			_, _, err = copyTo(2, 130)
			require.Error(t, err)
			overwriteWithZeros(t, ctx, s, unfinishedDir+"/large.2")
			from, sum, err = copyTo(2, 300)
			require.NoError(t, err)
			require.Zero(t, from, "what is there is not what was marked")
			require.Equal(t, hex.EncodeToString(whole[:]), sum)
		})
	}
}

func overwriteWithZeros(t *testing.T, ctx context.Context, s store, name string) {
	f, err := s.create(ctx, name)
	require.NoError(t, err)
	_, err = io.Copy(f, bytes.NewReader(make([]byte, 200)))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// interruptingStore cancels a backup when it starts to copy a file.
type interruptingStore struct {
	store
	interrupt context.CancelFunc
}

func (s interruptingStore) create(context.Context, string) (writableFile, error) {
	s.interrupt()
	return nil, context.Canceled
}

func TestRunAfterInterruptionSavesCurrentState(t *testing.T) {
	c, dir := newTestCluster(t), t.TempDir()
	c.writeFile(t, "/data/first", "1")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := interruptingStore{&localStore{vfs.OS(), filepath.ToSlash(dir)}, interrupt}
	b := newBackupCreator(c.Client(), s, backupMetadata{Path: "/data"}, 100, 1<<20)
	require.ErrorIs(t, b.run(ctx), context.Canceled)

	c.writeFile(t, "/data/later", "2")
	c.mustRunBackup(t, "create", "--path", "/data", dir)
	require.Contains(t, c.mustRunBackup(t, "restore", "--path", "/data", "--to", "/restored", dir), "2 files restored")
}

func TestWalkResumesAfterTopDirectory(t *testing.T) {
	c := newTestCluster(t)
	c.writeFile(t, "/data/first", "1")

	var visited []string
	tree := &sourceTree{c: c.Client(), root: "/data", path: "/data"}
	require.NoError(t, tree.walk(t.Context(), "/data", func(e *walkEntry) error {
		visited = append(visited, e.Path)
		return nil
	}))
	require.Equal(t, []string{"/data/first"}, visited)
}

func TestBackupOfAnotherPathSaysWhyItDoesNotResume(t *testing.T) {
	c := newTestCluster(t)
	c.writeFile(t, "/data/f", "1")
	c.writeFile(t, "/other/f", "2")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := interruptingStore{&localStore{vfs.OS(), filepath.ToSlash(c.dir)}, interrupt}
	b := newBackupCreator(c.Client(), s, backupMetadata{Path: "/data"}, 100, 1<<20)
	require.ErrorIs(t, b.run(ctx), context.Canceled)

	code, _, errOut := c.runBackup(t, "create", "--path", "/other", c.dir)
	require.Zero(t, code, errOut)
	require.Contains(t, errOut, "the interrupted backup is of another path or snapshot")
}
