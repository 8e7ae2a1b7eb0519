package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The expected errors are those of Hadoop 3.4.3 with the same settings; interop's
// TestAccessErrorsMatchHadoop compares both.
func TestProtectedDirectoriesCannotBeRemoved(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) {
		c.Files.Guards = ProtectionConfig{Protected: []string{"/keep", "deep", "/deep/in/side/", "/sub", "/"}, ProtectBelow: true}
	})
	root := asUser("root")
	remove := func(path, want string) {
		t.Helper()
		_, err := r.Delete(ctx, root, path, true)
		requireErrorText(t, err, want)
	}
	rename := func(src, dst, want string) {
		t.Helper()
		_, err := r.Rename(ctx, root, src, dst)
		requireErrorText(t, err, want)
		if want != "" {
			requireErrorText(t, r.Rename2(ctx, root, src, dst, protocol.RenameOptions{Overwrite: true}), want)
		}
	}
	for _, p := range []string{"/keep/x", "/deep/in/side/x", "/sub/a/b", "/free"} {
		r.mkdir("root", p, 0o755)
	}
	const cannot = "Cannot delete/rename "
	remove("/keep", cannot+"non-empty protected directory /keep")
	_, err := r.Delete(ctx, root, "/keep", false)
	require.True(t, dfs.Is(err, dfs.NotEmpty))
	rename("/keep", "/kept", cannot+"non-empty protected directory /keep")
	remove("//keep/", cannot+"non-empty protected directory /keep")
	remove("/keep/x", "")
	remove("/keep", "")
	remove("/deep", cannot+"non-empty protected subdirectory /deep/in/side")
	rename("/deep/in", "/free/in", cannot+"non-empty protected subdirectory /deep/in/side")
	rename("/sub/a", "/free/z", cannot+"subdirectory under protected subdirectory /sub")
	remove("/deep/in/side/x", "")
	remove("/deep", "")
	remove("/sub/a/b", "")
	rename("/sub/a", "/free/z", "")
}

func TestMaxObjectsLimitIsEnforced(t *testing.T) {
	r := newTestCluster(t, 3, func(c *Config) { c.Files.Guards.MaxObjects = 5 })
	root := asUser("root")
	mkdirs := func(path string) error {
		_, err := r.Mkdirs(ctx, root, path, 0o755, true)
		return err
	}
	create := func(path string) error {
		_, err := r.Create(ctx, root, newCreateRequest(path, "c"))
		return err
	}
	addBlock := func(path string) error {
		_, err := r.AddBlock(ctx, root, &protocol.AddBlockRequest{Path: path, Holder: "c"})
		return err
	}
	const full = "Exceeded the configured number of objects 5 in the filesystem."
	require.NoError(t, mkdirs("/a")) // /a and the root count as two of the five allowed objects
	require.NoError(t, create("/a/f"))
	require.NoError(t, create("/a/g"))
	require.NoError(t, addBlock("/a/f")) // this block reaches the limit of five inodes and blocks
	requireErrorText(t, addBlock("/a/g"), full)
	requireErrorText(t, mkdirs("/b"), full)
	requireErrorText(t, create("/h"), full)
	require.NoError(t, mkdirs("/a"), "nothing is added")
	_, err := r.Rename(ctx, root, "/a/g", "/g")
	require.NoError(t, err)
	ok, err := r.Delete(ctx, root, "/g", false)
	require.NoError(t, err)
	require.True(t, ok)
	require.NoError(t, mkdirs("/b"))
}

func TestStoragePolicyRestrictions(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) {
		c.Files.Guards.PoliciesBySuperuser = true
		c.Attrs.NoPermissions = false
	})
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/", "COLD"))
	requireErrorText(
		t,
		r.SetStoragePolicy(ctx, asUser("alice"), "/", "HOT"),
		"Access denied for user alice. Superuser privilege is required for operation setStoragePolicy",
	)
	requireErrorText(
		t,
		r.SetStoragePolicy(ctx, asUser("alice"), "/", ""),
		"Access denied for user alice. Superuser privilege is required for operation unsetStoragePolicy",
	)
	off := newTestCluster(t, 0, func(c *Config) { c.Files.Guards.PoliciesOff = true })
	requireErrorText(
		t,
		off.SetStoragePolicy(ctx, asUser("root"), "/", "COLD"),
		"Failed to set storage policy since dfs.storage.policy.enabled is set to false.",
	)
	requireErrorText(t, off.SetStoragePolicy(ctx, asUser("root"), "/", ""), "Failed to unset storage policy since dfs.storage.policy.enabled is set to false.")
}

// requireErrorText checks that err has the message want, or is nil if want is empty.
func requireErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" {
		require.NoError(t, err)
		return
	}
	var e *dfs.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, want, e.Msg)
}
