package ha_test

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func TestTermAndVoteSurvivePowerFailure(t *testing.T) {
	termKey := []byte("CurrentTerm")
	voteTermKey := []byte("LastVoteTerm")
	candidateKey := []byte("LastVoteCand")
	disk := vfs.NewMem()
	dirs := []string{"/name"}
	cluster := dfs.ClusterInfo{ClusterID: "CID-1", PoolID: "BP-1-127.0.0.1-1", NamespaceID: 1}
	require.NoError(t, journal.Format(disk, dirs, cluster, false))
	restart := func(state string) raft.StableStore {
		disk = disk.CrashClone(vfs.Choice{})
		opt := journal.Options{FS: disk, Dirs: dirs, Machine: new(raftStateMachine), FillChunk: -1}
		log, err := journal.OpenReplicatedLog(background, opt)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, log.Close()) })
		return ha.OpenStableStore(t, log, state)
	}
	s := restart("")
	require.NoError(t, s.SetUint64(termKey, 4))
	require.NoError(t, s.SetUint64(voteTermKey, 4))
	require.NoError(t, s.Set(candidateKey, []byte("nn2")))

	// Neither an interrupted vote nor a refused one changes the last vote.
	s = restart("")
	require.NoError(t, s.SetUint64(termKey, 5))
	require.NoError(t, s.SetUint64(voteTermKey, 5))
	for _, state := range []string{"joining", "recovering"} {
		s = restart(state)
		require.NoError(t, s.SetUint64(voteTermKey, 5))
		require.ErrorContains(t, s.Set(candidateKey, []byte("nn3")), "does not vote")
	}

	s = restart("")
	term, err := s.GetUint64(termKey)
	require.NoError(t, err)
	require.EqualValues(t, 5, term)
	term, err = s.GetUint64(voteTermKey)
	require.NoError(t, err)
	require.EqualValues(t, 4, term)
	candidate, err := s.Get(candidateKey)
	require.NoError(t, err)
	require.NotNil(t, candidate)
	state, err := vfs.ReadFile(disk, "/name/current/vote", 1<<10)
	require.NoError(t, err)
	require.Contains(t, string(state), "votedFor=nn2\n")

	// A vote for the same candidate in a later term is a new vote.
	require.NoError(t, s.SetUint64(voteTermKey, 5))
	require.NoError(t, s.Set(candidateKey, []byte("nn2")))
	term, err = restart("").GetUint64(voteTermKey)
	require.NoError(t, err)
	require.EqualValues(t, 5, term)
}

func TestUnsavedTermAndVoteAreRefused(t *testing.T) {
	g := newTestGroup(t, 1)
	log, _ := g.openLog(g.peers[0])
	s := ha.OpenStableStore(t, log, "")
	g.peers[0].faults.SetHook(faultfs.FailAt(0, true))
	for range 2 {
		require.Error(t, s.Set([]byte("LastVoteCand"), []byte("nn2")))
		require.Error(t, s.SetUint64([]byte("CurrentTerm"), 4))
	}
}
