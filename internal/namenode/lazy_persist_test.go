package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// LAZY_PERSIST is set when a file is created, from the create flag or the directory's policy, and
// cannot be changed.
func TestLazyPersistIsFixedAtCreation(t *testing.T) {
	r := newTestCluster(t, 3)
	policy := func(p string) string {
		t.Helper()
		found, err := r.StoragePolicy(asUser("root"), p)
		require.NoError(t, err)
		return found.Name
	}
	lazy := func(p string) *protocol.CreateRequest {
		req := newCreateRequest(p, "w")
		req.Flags |= protocol.CreateFlagLazyPersist
		return req
	}
	st, err := r.Create(ctx, asUser("root"), lazy("/d/flag"))
	require.NoError(t, err)
	require.Equal(t, dfs.PolicyLazyPersist, st.StoragePolicy)
	require.Equal(t, "LAZY_PERSIST", policy("/d/flag"))

	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "lazy_persist"))
	r.createFile("root", "/d/new/inherits", "w")
	cold := newCreateRequest("/d/cold", "w")
	cold.StoragePolicy = "COLD"
	_, err = r.Create(ctx, asUser("root"), cold)
	require.NoError(t, err)
	both := lazy("/d/both")
	both.StoragePolicy = "COLD"
	_, err = r.Create(ctx, asUser("root"), both)
	require.NoError(t, err)
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "HOT"))
	r.createFile("root", "/d/hot", "w")
	r.restart()
	for p, want := range map[string]string{"/d/new/inherits": "LAZY_PERSIST", "/d/new": "HOT", "/d/cold": "COLD", "/d/both": "LAZY_PERSIST", "/d/hot": "HOT"} {
		require.Equal(t, want, policy(p), p)
	}
	const text = "BlockStoragePolicy{LAZY_PERSIST:15, storageTypes=[RAM_DISK, DISK], creationFallbacks=[DISK], replicationFallbacks=[DISK]}"
	requireErrorKind(
		t,
		r.SetStoragePolicy(ctx, asUser("root"), "/d/flag", "HOT"),
		dfs.IllegalArgument,
		"Existing policy LAZY_PERSIST cannot be changed after file creation.",
	)
	requireErrorKind(
		t,
		r.SetStoragePolicy(ctx, asUser("root"), "/d/flag", ""),
		dfs.IllegalArgument,
		"Existing policy LAZY_PERSIST cannot be changed after file creation.",
	)
	requireErrorKind(
		t,
		r.SetStoragePolicy(ctx, asUser("root"), "/d/hot", "LAZY_PERSIST"),
		dfs.IllegalArgument,
		"Policy "+text+" cannot be set after file creation.",
	)
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d/cold", "WARM"))
}
