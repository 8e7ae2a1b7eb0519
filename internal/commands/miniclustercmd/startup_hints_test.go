package miniclustercmd

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeniedAccessToAnExistingClusterAdvisesChown(t *testing.T) {
	dir := t.TempDir()
	require.ErrorContains(t, addHintToStartupError(fs.ErrPermission, dir), "--dir chooses another directory")

	require.NoError(t, os.Mkdir(filepath.Join(dir, "name"), 0o755))
	advice := addHintToStartupError(fs.ErrPermission, dir).Error()
	require.Contains(t, advice, "chown -R")
	require.NotContains(t, advice, "--dir")
}
