package namenodecmd

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
	"redoubt/vfs"
)

// A rollback moves "current" aside before it writes a new one. After a crash in between, containers
// and JournalNodes must neither refuse the directory nor format it.
func TestFormatIfEmptyAfterInterruptedRollback(t *testing.T) {
	const refused = "is not empty: it holds rollback"
	group := &ha.Options{Name: "nn1", First: "nn1", Addr: "127.0.0.1:2", Logger: slog.New(slog.DiscardHandler),
		Peers: map[string]string{"nn1": "127.0.0.1:2", "nn2": "127.0.0.1:1"}}
	for _, c := range []struct {
		marker, sibling string
		group           *ha.Options
		says            string // empty if the directory is left to startup
	}{
		{"decided_7", "discarded.1", nil, ""},
		{"voted_7_G_nn2", "discarded.1", group, ""},
		{"ended_7", "discarded.1", group, "no active NameNode"},
		{"ended_7", "discarded.1", nil, refused},
		{"ended_7", "logs", group, refused},
	} {
		dir := t.TempDir()
		marker := filepath.Join(dir, "rollback", c.marker)
		require.NoError(t, os.Mkdir(filepath.Join(dir, c.sibling), 0o700))
		require.NoError(t, os.Mkdir(filepath.Dir(marker), 0o700))
		require.NoError(t, os.WriteFile(marker, nil, 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // no peer is running
		err := offlineTool{Out: io.Discard}.FormatIfEmpty(ctx, &namenode.Config{FS: vfs.OS(), NameDirs: []string{dir}, Group: c.group})
		if c.says == "" {
			require.NoError(t, err, c.marker)
		} else {
			require.ErrorContains(t, err, c.says, c.marker)
		}
		require.FileExists(t, marker)
	}
}
