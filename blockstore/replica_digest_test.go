package blockstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol/replicadigest"
	"redoubt/vfs"
)

func TestDigestCoversTheHealthyFinalizedReplicas(t *testing.T) {
	cfg := testConfig(vfs.NewMem(), "/a", "/b")
	s := openTestStore(t, cfg)
	requireDigestsOf := func(replicas []Replica) {
		t.Helper()
		for _, v := range s.Volumes() {
			var want replicadigest.Digest
			for _, r := range replicas {
				if r.Storage == v.Storage {
					want.Toggle(r.Block.ID)
				}
			}
			require.Equal(t, want.Append(nil), s.AppendReplicaDigest(nil, v.Storage))
		}
	}
	var replicas []Replica
	for id := range uint64(5) {
		replicas = append(replicas, writeReplica(t, s, id+1, 1001, patternBytes(100)))
	}
	requireDigestsOf(replicas)

	require.NoError(t, s.Invalidate(replicas[0].Block).Err)
	s.MarkCorrupt(replicas[1].Block)
	s.MarkCorrupt(replicas[1].Block)
	requireDigestsOf(replicas[2:])

	require.NoError(t, s.Close())
	s = openTestStore(t, cfg)
	requireDigestsOf(replicas[2:])
	require.NoError(t, s.Invalidate(replicas[1].Block).Err)
	requireDigestsOf(replicas[2:])
}
