package redundancy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

func TestUnreadableByteDoesNotCountAsRepaired(t *testing.T) {
	bc := &benchCluster{cfg: &Config{FS: vfs.NoSync()}}
	unreadable := corruptByte{name: t.TempDir()}
	_, err := bc.waitForCorruptionRepair(t.Context(), []corruptByte{unreadable})
	require.Error(t, err)
}
