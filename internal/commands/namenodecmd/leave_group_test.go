package namenodecmd

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/vfs"
)

func TestLeaveGroupNeedsAUsableNamespace(t *testing.T) {
	disk, dirs, tool := vfs.NewMem(), []string{"/name"}, offlineTool{Out: io.Discard}
	standalone := namenode.Config{FS: disk, NameDirs: dirs, Superuser: "root"}
	peer := standalone
	peer.Group = &ha.Options{Name: "nn1", Addr: "127.0.0.1:1"}
	leave := func() error { return tool.Recover(t.Context(), peer, leaveGroupChoice, nil) }

	const joining = "id=nn1~1\nstate=joining\n"
	require.NoError(t, journal.FormatRaftPeer(disk, dirs, nil, dfs.ClusterInfo{ClusterID: "CID"}, joining, false))
	require.ErrorContains(t, leave(), "never received the namespace")
	require.ErrorContains(t, tool.Recover(t.Context(), peer, rollbackAloneChoice, nil), "has no rollback image")
	require.Equal(t, joining, journal.PeekHardState(disk, dirs, nil))

	require.NoError(t, tool.Format(&standalone, "", true))
	require.NoError(t, tool.Checkpoint(t.Context(), standalone))
	images := journal.RollbackImages{FS: disk, Dirs: dirs}
	require.NoError(t, images.MarkOptionUsed())
	require.NoError(t, leave())
	founding := journal.PeekHardState(disk, dirs, nil)
	require.Contains(t, founding, "state=founding")
	require.True(t, images.Inspect().OptionUsed, "a tool must not make a forgotten option act again")

	require.NoError(t, disk.Remove("/name/current/watermark"))
	entries, err := disk.ReadDir("/name/current")
	require.NoError(t, err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, "edits") {
			require.NoError(t, disk.Remove("/name/current/"+e.Name))
		}
	}
	require.ErrorContains(t, leave(), "First choose a repair")
	require.Equal(t, founding, journal.PeekHardState(disk, dirs, nil))
}
