package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// Each step is followed by a power failure. Every directory alone must then give the same status.
func TestRollbackFilesRecordEachStepDurably(t *testing.T) {
	disk, dirs, cluster := vfs.NewMem(), []string{"/a", "/b"}, dfs.ClusterInfo{ClusterID: "CID", PoolID: "BP"}
	require.NoError(t, Format(disk, dirs, cluster, false))
	images := RollbackImages{FS: disk, Dirs: dirs}
	expect := func(err error, want RollbackStatus) {
		t.Helper()
		require.NoError(t, err)
		for _, dir := range dirs {
			require.Equal(t, want, RollbackImages{FS: disk.CrashClone(vfs.Choice{}), Dirs: []string{dir}}.Inspect())
		}
	}
	vote := RollbackVote{Group: "NEW-3-OLD", Founder: "name_node/1"}
	expect(images.MarkOptionUsed(), RollbackStatus{OptionUsed: true})
	expect(images.Save(fsimage.Info{Cluster: cluster, TxID: 5}, nil), RollbackStatus{Upgrade: 5, HasImage: true, OptionUsed: true})
	expect(images.End(4), RollbackStatus{Upgrade: 5, HasImage: true, Ended: 4, OptionUsed: true})
	expect(images.Vote(5, vote), RollbackStatus{Upgrade: 5, HasImage: true, Vote: vote, Ended: 4, OptionUsed: true})
	expect(images.ClearOptionUsed(), RollbackStatus{Upgrade: 5, HasImage: true, Vote: vote, Ended: 4})
	expect(images.FormatRaftPeer(cluster, "id=a\n"), RollbackStatus{Upgrade: 5, HasImage: true, Vote: vote, Ended: 4})
	expect(ReplaceHardState(disk, dirs, nil, "id=b\n"), RollbackStatus{Upgrade: 5, HasImage: true, Ended: 4})
	expect(images.Begin(9), RollbackStatus{Upgrade: 9, Ended: 4})
	expect(images.End(9), RollbackStatus{Ended: 9})
	entries, err := disk.ReadDir("/a/rollback")
	require.NoError(t, err)
	require.Len(t, entries, 1)
	expect(images.writeMarker(".decided_9123"), RollbackStatus{Ended: 9}) // as if Publish was interrupted
}

func TestRollbackImageMustLoadToItsDigest(t *testing.T) {
	disk, dirs, cluster := vfs.NewMem(), []string{"/a"}, dfs.ClusterInfo{ClusterID: "CID", PoolID: "BP"}
	require.NoError(t, Format(disk, dirs, cluster, false))
	images := RollbackImages{FS: disk, Dirs: []string{"/unmounted", "/a"}}
	require.NoError(t, images.Save(fsimage.Info{Cluster: cluster, TxID: 5, Digest: dfs.Digest{1}}, nil))
	_, err := disk.Stat("/unmounted")
	require.Error(t, err)
	got, err := images.Load(5, func(dfs.SectionSource) (dfs.Digest, error) { return dfs.Digest{1}, nil })
	require.NoError(t, err)
	require.Equal(t, cluster, got)
	_, err = images.Load(5, func(dfs.SectionSource) (dfs.Digest, error) { return dfs.Digest{2}, nil })
	require.ErrorContains(t, err, "another state")
}

func TestReplacedHardStateSupersedesEveryCopy(t *testing.T) {
	disk, dirs := vfs.NewMem(), []string{"/a", "/b", "/empty"}
	require.NoError(t, FormatRaftPeer(disk, dirs[:2], nil, dfs.ClusterInfo{ClusterID: "CID"}, "id=first\n", false))
	require.NoError(t, disk.MkdirAll("/empty/current"))
	require.NoError(t, ReplaceHardState(disk, dirs[1:], nil, "id=second\n"))
	require.Equal(t, "id=second\n", PeekHardState(disk, dirs, nil))
	require.Empty(t, PeekHardState(disk, dirs[2:], nil))

	running := newNameDirs(dirs, nil)[1]
	require.NoError(t, running.acquireLock(disk))
	require.ErrorAs(t, ReplaceHardState(disk, dirs, nil, "id=third\n"), new(*DirLockedError))
	require.Error(t, RollbackImages{FS: disk, Dirs: dirs}.RollBack(5, fsimage.Info{}, nil, ""))
	require.False(t, RollbackImages{FS: disk, Dirs: dirs}.Inspect().Decided)
	require.Equal(t, "id=second\n", PeekHardState(disk, dirs, nil))
}
