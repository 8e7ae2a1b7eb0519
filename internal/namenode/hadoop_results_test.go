package namenode

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// The expected results in this file are Hadoop's. TestRandomOperationsMatchHadoop in the interop
// module compares them with a running NameNode.

// errorOf returns the error of a call with two results.
func errorOf[T any](_ T, err error) error { return err }

func TestLegacyRenameToTheSamePlace(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/d/sub", 0o755)
	r.mkdir("root", "/snap/d", 0o755)
	r.mustCreateSnapshot("/snap/d", "s")
	for dst, want := range map[string]bool{"/d": true, "/d/sub": false, "/d/sub/missing/x": false} {
		ok, err := r.Rename(ctx, asUser("root"), "/d/sub", dst)
		require.NoError(t, err)
		require.Equal(t, want, ok, dst)
	}
	requireErrorKind(t, errorOf(r.Rename(ctx, asUser("root"), "/snap/d", "/snap")), dfs.Snapshot, "already has snapshots")
}

func TestCallThatIsInvalidTwiceFailsLikeHadoop(t *testing.T) {
	r := newTestCluster(t, 3)
	root, alice := asUser("root"), asUser("alice")
	r.mkdir("root", "/shut/d", 0o700)
	r.mkdir("root", "/snap/d", 0o755)
	r.mkdir("root", "/plain/d", 0o755)
	r.mkdir("root", "/ec", 0o755)
	r.mkdir("root", "/tmp", 0o1777)
	r.mkdir("root", "/tmp/full/d", 0o777)
	r.mkdir("alice", "/tmp/mine", 0o777)
	r.writeFile("/f", 5)
	r.createFile("root", "/open", "writer")
	require.NoError(t, r.SetECPolicy(ctx, root, "/ec", ""))
	r.createFile("root", "/ec/open", "writer")
	r.mustCreateSnapshot("/shut", "s")
	require.NoError(t, r.AllowSnapshot(ctx, root, "/snap"))
	require.NoError(t, r.AllowSnapshot(ctx, root, "/plain/d"))
	long := strings.Repeat("n", 256)
	create := func(path string, replication uint16) error {
		req := newCreateRequest(path, "other")
		req.CreateParent, req.Replication = false, replication
		return errorOf(r.Create(ctx, root, req))
	}
	appendTo := func(c *protocol.Caller, path string) error {
		_, _, err := r.Append(ctx, c, path, "other", 0)
		return err
	}
	overwrite := protocol.RenameOptions{Overwrite: true}

	requireErrorKind(t, create("/missing/"+long, 3), dfs.NotFound, "Parent directory")
	requireErrorKind(t, create("/f", 0), dfs.Other, "replication factor")
	requireErrorKind(t, create("/"+long, 0), dfs.Other, "replication factor")
	requireErrorKind(t, errorOf(r.Mkdirs(ctx, root, "/missing/"+long, 0o755, false)), dfs.NotFound, "Parent directory")
	requireErrorKind(t, appendTo(alice, "/shut"), dfs.AlreadyExists, "Cannot append to directory")
	requireErrorKind(t, appendTo(alice, "/f"), dfs.Permission, "access=WRITE")
	requireErrorKind(t, appendTo(root, "/ec/open"), dfs.Unsupported, "")
	requireErrorKind(t, errorOf(r.BlockLocations(alice, "/shut", 0, 1)), dfs.NotFound, "Path is not a file")
	requireErrorKind(t, r.Concat(ctx, alice, "/f", []string{"/tmp/missing"}), dfs.Permission, `inode="/f"`)
	requireErrorKind(t, r.Concat(ctx, root, "/open", []string{"/missing"}), dfs.IllegalArgument, "under construction")
	requireErrorKind(t, r.Rename2(ctx, root, "/snap", "/snap/missing/x", overwrite), dfs.Other, "under source")
	requireErrorKind(t, r.Rename2(ctx, root, "/shut", "/shut/d/x", overwrite), dfs.Snapshot, "already has snapshots")
	requireErrorKind(t, r.Rename2(ctx, root, "/plain", "/snap/d", protocol.RenameOptions{}), dfs.AlreadyExists, "already exists")
	requireErrorKind(t, r.Rename2(ctx, alice, "/tmp/mine", "/tmp/full", overwrite), dfs.Other, "not empty")
	requireErrorKind(t, r.Rename2(ctx, alice, "/tmp/mine", "/shut/.snapshot/s/x", overwrite), dfs.Permission, "access=EXECUTE")
	requireErrorKind(t, errorOf(r.Rename(ctx, alice, "/tmp/missing", "/plain")), dfs.Permission, `inode="/plain"`)
	requireErrorKind(t, r.SetPermission(ctx, alice, "/shut/.snapshot/s/d", 0), dfs.Permission, "access=EXECUTE")
	requireErrorKind(t, r.SetPermission(ctx, root, "/shut/.snapshot/s/d", 0), dfs.SnapshotAccess, "read-only")
	requireErrorKind(t, r.AllowSnapshot(ctx, root, "/f/x"), dfs.ParentNotDirectory, "/f")
	requireErrorKind(t, r.DisallowSnapshot(ctx, root, "/f/x"), dfs.ParentNotDirectory, "/f")
	requireErrorKind(t, errorOf(r.SnapshotListing(root, "/f/x")), dfs.ParentNotDirectory, "/f")
}

func TestConcatOfEmptySourceInSnapshot(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/d/f", 5)
	r.writeFile("/d/empty")
	r.mustCreateSnapshot("/d", "s")
	requireErrorKind(t, r.Concat(ctx, asUser("root"), "/d/f", []string{"/d/empty"}), dfs.Snapshot, "is in snapshot")
}

func TestNewInodeKeepsStickyBit(t *testing.T) {
	r := newTestCluster(t, 0)
	root := asUser("root")
	req := newCreateRequest("/f", "writer")
	req.Mode = 0o1644
	require.NoError(t, errorOf(r.Create(ctx, root, req)))
	require.Equal(t, dfs.Mode(0o1644), r.stat("/f").Mode)

	// A client's umask clears the bit, and only a default ACL overrides the umask.
	for dir, scope := range map[string]dfs.ACLScope{"/access": dfs.ACLAccess, "/default": dfs.ACLDefault} {
		r.mkdir("root", dir, 0o777)
		require.NoError(t, r.ModifyACL(ctx, root, dir, []dfs.ACLEntry{{Scope: scope, Type: dfs.ACLUser, Name: "bob", Perm: dfs.Read}}))
		mkdirs := &protocol.MkdirsRequest{Path: dir + "/d", Mode: 0o755, Unmasked: 0o1777, HasUnmasked: true}
		require.NoError(t, errorOf(r.NameNode.Mkdirs(ctx, root, mkdirs)))
		req.Path, req.Mode, req.Unmasked, req.HasUnmasked = dir+"/f", 0o644, 0o1666, true
		require.NoError(t, errorOf(r.Create(ctx, root, req)))
		for _, path := range []string{mkdirs.Path, req.Path} {
			require.Equal(t, scope == dfs.ACLDefault, r.stat(path).Mode&dfs.Sticky != 0, path)
		}
	}
}

func TestNegativeTimeIsLeftUnchanged(t *testing.T) {
	r := newTestCluster(t, 0)
	r.writeFile("/f")
	for _, times := range [][2]int64{{0, 7}, {-2, 0}, {-1, -2}} {
		require.NoError(t, r.SetTimes(ctx, asUser("root"), "/f", times[0], times[1]))
	}
	require.Zero(t, r.stat("/f").ModTime)
	require.Zero(t, r.stat("/f").AccessTime)
}

func TestDotSnapshotCanOnlyBeListed(t *testing.T) {
	r := newTestCluster(t, 0)
	alice := asUser("alice")
	r.mkdir("root", "/d", 0o711)
	r.mustCreateSnapshot("/d", "s")
	list, err := r.Listing(alice, "/d/.snapshot", "", false)
	require.NoError(t, err)
	require.Len(t, list.Entries, 1)
	acl, err := r.ACLStatus(alice, "/d/.snapshot")
	require.NoError(t, err)
	require.Zero(t, *acl)
	requireErrorKind(t, errorOf(r.StoragePolicy(alice, "/d/.snapshot")), dfs.NotFound, "")
	requireErrorKind(t, errorOf(r.ListXAttrs(alice, "/d/.snapshot")), dfs.NotFound, "")
	requireErrorKind(t, errorOf(r.Listing(alice, "/missing/.snapshot", "", false)), dfs.NotFound, "Directory does not exist: /missing")
	require.NoError(t, errorOf(r.PathECPolicy(alice, "/missing/.snapshot")))
}

func TestSnapshotRootNeedsSearchPermissionOfItsTime(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/d", 0o700)
	r.mustCreateSnapshot("/d", "s")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d", 0o755))
	requireErrorKind(t, errorOf(r.FileInfo(asUser("alice"), "/d/.snapshot/s", true)), dfs.Permission, "access=EXECUTE")
}

func TestSnapshotDiffChecksTheTreesThatItCompares(t *testing.T) {
	r := newTestCluster(t, 0)
	diff := func(from, to string) error { return errorOf(r.SnapshotDiff(ctx, asUser("alice"), "/d", from, to)) }
	r.mkdir("root", "/d/sub", 0o755)
	r.mustCreateSnapshot("/d", "s1")
	r.mustCreateSnapshot("/d", "s2")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d/sub", 0o700))
	require.NoError(t, diff("s1", "s2"))
	requireErrorKind(t, diff("s1", ""), dfs.Permission, `access=READ, inode="/d/sub"`)
	requireErrorKind(t, diff("", "s1"), dfs.Permission, `access=READ, inode="/d/sub"`)
	r.mustCreateSnapshot("/d", "closed")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d/sub", 0o755))
	requireErrorKind(t, diff("s1", "closed"), dfs.Permission, "access=READ")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d", 0o744))
	requireErrorKind(t, diff("s1", ""), dfs.Permission, "access=EXECUTE")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/d", 0o700))
	require.NoError(t, diff("s1", "s2"))
}

func TestSnapshottableDirsAreNilOnlyIfNobodyHasAny(t *testing.T) {
	r := newTestCluster(t, 0)
	list, err := r.SnapshottableDirs(asUser("alice"))
	require.NoError(t, err)
	require.Nil(t, list)
	r.mustCreateSnapshot("/", "s")
	list, err = r.SnapshottableDirs(asUser("alice"))
	require.NoError(t, err)
	require.Equal(t, []dfs.SnapshottableDir{}, list)
}

func (tc *testCluster) summarize(path string) *dfs.ContentSummary {
	tc.t.Helper()
	sum, err := tc.ContentSummary(ctx, asUser("root"), path)
	require.NoError(tc.t, err)
	return sum
}

func TestSnapshotRootShowsQuotasOfItsTime(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mustCreateSnapshot("/", "before")
	require.NoError(t, r.SetQuota(ctx, asUser("root"), "/", 10, 20, 0))
	r.mustCreateSnapshot("/", "after")
	require.NoError(t, r.SetQuota(ctx, asUser("root"), "/", 30, 40, 0))
	require.EqualValues(t, math.MaxInt64, r.summarize("/.snapshot/before").NSQuota)
	require.EqualValues(t, 20, r.summarize("/.snapshot/after").DSQuota)
}

func TestUsageByStorageTypeCountsOpenBlockInFullUnderAQuota(t *testing.T) {
	r := newTestCluster(t, 3)
	r.createFile("root", "/d/f", "writer")
	r.addBlock("/d/f", "writer", nil)
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "HOT"))
	require.Zero(t, r.summarize("/d").TypeUsed)
	require.NoError(t, r.SetQuota(ctx, asUser("root"), "/d", 10, quotaKeep, 0))
	require.Contains(t, r.summarize("/d").TypeUsed, int64(3<<20))
}

func TestSummaryCountsReplicasThatASnapshotKeeps(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/d/f", 10)
	require.NoError(t, r.SetStoragePolicy(ctx, asUser("root"), "/d", "HOT"))
	r.mustCreateSnapshot("/d", "s")
	require.NoError(t, errorOf(r.SetReplication(ctx, asUser("root"), "/d/f", 1)))
	require.EqualValues(t, 30, r.summarize("/").Space)
	require.Contains(t, r.summarize("/").TypeUsed, int64(30))
	require.NoError(t, r.DeleteSnapshot(ctx, asUser("root"), "/d", "s"))
	require.EqualValues(t, 10, r.summarize("/").Space)
}
