package vfs_test

import (
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

func TestOnlyABriefLackOfDescriptorsIsAwaited(t *testing.T) {
	dir := t.TempDir()
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	for name, open := range map[string]func() error{
		"file":      func() error { return vfs.WriteProbeFile(vfs.OS(), dir) },
		"directory": func() error { return vfs.CheckTrustedPath(dir) },
	} {
		for shortage, want := range map[time.Duration]error{195 * time.Millisecond: nil, 205 * time.Millisecond: syscall.EMFILE} {
			synctest.Test(t, func(t *testing.T) {
				require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
				restored := make(chan error, 1)
				time.AfterFunc(shortage, func() { restored <- syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) })
				err := open()
				require.NoError(t, <-restored)
				require.ErrorIs(t, err, want, name)
			})
		}
	}
}

func TestSendfileSendsExactlyTheRange(t *testing.T) {
	name := t.TempDir() + "/f"
	require.NoError(t, os.WriteFile(name, []byte("0123456789"), 0o600))
	file, err := vfs.NewStallDetector(vfs.StallOptions{Timeout: time.Hour}).Watch(vfs.OS()).Open(name)
	require.NoError(t, err)
	defer file.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	sender, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer sender.Close()
	receiver, err := listener.Accept()
	require.NoError(t, err)
	defer receiver.Close()

	inMemory, err := vfs.NewMem().Create("/f")
	require.NoError(t, err)
	require.False(t, vfs.CanSendfile(sender, inMemory))
	require.Zero(t, vfs.Sendfile(struct{ net.Conn }{sender}, file, 0, 1), "a wrapper, such as TLS, must see the data")
	require.EqualValues(t, 3, vfs.Sendfile(sender, file, 4, 3))
	require.EqualValues(t, 2, vfs.Sendfile(sender, file, 8, 3))
	require.NoError(t, sender.Close())
	got, err := io.ReadAll(receiver)
	require.NoError(t, err)
	require.Equal(t, "45689", string(got))
}

// An attacker replaces the directory with a link while the new file is being written.
func TestPublishStaysInTheDirectoryThatItOpened(t *testing.T) {
	dir, victim := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(dir+"/current", 0o700))
	require.NoError(t, vfs.OS().Publish(dir+"/current/f", func(io.Writer) error {
		require.NoError(t, os.Rename(dir+"/current", dir+"/moved"))
		return os.Symlink(victim, dir+"/current")
	}))
	require.FileExists(t, dir+"/moved/f")
}

func TestPublishErrorsNameTheFile(t *testing.T) {
	dir := t.TempDir()
	writeByte := func(w io.Writer) error {
		_, err := w.Write([]byte{1})
		return err
	}
	requireNamed := func(name string, err error) {
		require.ErrorContains(t, err, name)
		require.NotContains(t, err.Error(), "/proc/self")
	}

	// The temporary file cannot be created.
	tooLong := dir + "/" + strings.Repeat("x", 255)
	requireNamed(tooLong, vfs.OS().Publish(tooLong, writeByte))

	// It cannot be renamed.
	require.NoError(t, os.Mkdir(dir+"/directory", 0o755))
	requireNamed(dir+"/directory", vfs.OS().Publish(dir+"/directory", writeByte))

	// It cannot be written or synced, because Publish has closed it.
	var closed io.Writer
	require.NoError(t, vfs.OS().Publish(dir+"/file", func(w io.Writer) error {
		closed = w
		return nil
	}))
	requireNamed(dir+"/file", writeByte(closed))
	requireNamed(dir+"/file", closed.(interface{ Sync() error }).Sync())
}
