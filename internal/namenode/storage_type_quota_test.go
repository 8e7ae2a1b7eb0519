package namenode

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The expected results are those of Hadoop 3.4.3's NameNode.
func TestStorageTypeQuotaMatchesHDFS(t *testing.T) {
	r := newTestCluster(t, 3)
	r.mkdir("root", "/d/sub", 0o777)
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "ONE_SSD"))
	set := func(user, path string, names, bytes int64, typ dfs.StorageType) error {
		return r.SetQuota(ctx, asUser(user), path, names, bytes, typ)
	}
	const keep = math.MaxInt64
	require.NoError(t, set("root", "/d", keep, 1<<20, dfs.StorageSSD))
	r.writeFile("/d/f", 1000)
	sum, err := r.ContentSummary(t.Context(), asUser("root"), "/d")
	require.NoError(t, err)
	require.Equal(t, dfs.TypeSpace{1 << 20, -1, -1, -1, -1}, sum.TypeQuota)
	require.Equal(t, dfs.TypeSpace{1000, 2000}, sum.TypeUsed)
	require.Equal(t, dfs.TypeSpace{1000, 2000}, sum.TypeSpace)

	requireErrorKind(t, set("bob", "/d", keep, 5, dfs.StorageSSD), dfs.Permission, "Access denied for user bob. Superuser privilege is required")
	requireErrorKind(t, set("root", "/d", 5, 5, dfs.StorageSSD), dfs.Unsupported,
		"Failed to set quota by storage type because eitherdfs.quota.by.storage.type.enabled is set to true or nsQuota value is illegal 5")
	requireErrorKind(t, set("root", "/d", keep, -2, dfs.StorageSSD), dfs.RuntimeIllegal, "Illegal value for nsQuota or ssQuota : 9223372036854775807 and -2")
	requireErrorKind(t, set("root", "/d", keep, 5, dfs.StorageRAMDisk), dfs.RuntimeIllegal, "Don't support Quota for storage type : RAM_DISK")
	requireErrorKind(t, set("root", "/d/f", keep, 5, dfs.StorageSSD), dfs.NotDirectory, "`/d/f': Is not a directory")
	requireErrorKind(t, set("root", "/none", keep, 5, dfs.StorageSSD), dfs.NotFound, "Directory does not exist: /none")

	require.NoError(t, set("root", "/d", keep, 1000, dfs.StorageSSD))
	r.createFile("root", "/d/g", "w")
	_, err = r.AddBlock(ctx, asUser("root"), &protocol.AddBlockRequest{Path: "/d/g", Holder: "w"})
	requireErrorKind(t, err, dfs.TypeQuotaExceeded, "Quota by storage type : SSD on path : /d is exceeded. quota = 1000 B but space consumed = ")
	ok, err := r.SetReplication(ctx, asUser("root"), "/d/f", 4) // the SSD quota is full, but the fourth replica goes on DISK
	require.NoError(t, err)
	require.True(t, ok)
	// As in HDFS, math.MaxInt64 clears a storage type quota, although it means "no change" for
	// other quotas.
	require.NoError(t, set("root", "/d", keep, keep, dfs.StorageSSD))
	sum, err = r.ContentSummary(t.Context(), asUser("root"), "/d")
	require.NoError(t, err)
	require.Equal(t, dfs.TypeSpace{-1, -1, -1, -1, -1}, sum.TypeQuota)
	require.NoError(t, set("root", "/d", keep, 0, dfs.StorageDisk))
	require.NoError(t, set("root", "/d", keep, -1, dfs.StorageDisk))

	off := newTestCluster(t, 0, func(c *Config) { c.Attrs.NoTypeQuotas = true })
	requireErrorKind(t, off.SetQuota(ctx, asUser("root"), "/", keep, 5, dfs.StorageSSD), dfs.Unsupported, "enabled is set to false or")
}
