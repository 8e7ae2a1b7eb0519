package namenode

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/namenode/permission"
	"redoubt/internal/protocol"
	"redoubt/internal/test/property"
)

// Mkdirs creates a directory like a client that has no umask.
func (tc *testCluster) Mkdirs(ctx context.Context, c *protocol.Caller, path string, mode dfs.Mode, createParent bool) (bool, error) {
	return tc.NameNode.Mkdirs(ctx, c, &protocol.MkdirsRequest{Path: path, Mode: mode, CreateParent: createParent})
}

func mustParseACL(t testing.TB, spec string) []dfs.ACLEntry {
	t.Helper()
	acl, err := dfs.ParseACL(spec, true)
	require.NoError(t, err)
	return acl
}

func formatACL(acl []dfs.ACLEntry) string {
	var b []string
	for _, e := range acl {
		b = append(b, e.String())
	}
	return strings.Join(b, ",")
}

// getfaclOutput returns the complete ACL of path as getfacl prints it.
func (tc *testCluster) getfaclOutput(path string) string {
	tc.t.Helper()
	st, err := tc.ACLStatus(asUser("root"), path)
	require.NoError(tc.t, err)
	require.Equal(tc.t, len(st.Entries) > 0, tc.stat(path).Flags&dfs.FlagACL != 0, path)
	return formatACL(protocol.ExpandACLWithMode(st.Mode, st.Entries))
}

// TestACLEditsMatchHDFS compares the results of ACL edits with those of HDFS.
func TestACLEditsMatchHDFS(t *testing.T) {
	const base, named = "user::rwx,group::r-x,other::---", "user::rwx,user:bob:rw-,group::r--,mask::rw-,other::---"
	const required, masked = "the user, group and other entries are required.", "mask is required and cannot be deleted."
	for _, c := range []struct{ op, have, spec, want string }{
		{"merge", base, "user:bob:rw-", "user::rwx,user:bob:rw-,group::r-x,mask::rwx,other::---"},
		{"merge", base, "group::---", "user::rwx,group::---,other::---"},
		{"merge", base, "mask::r--", "user::rwx,group::r-x,mask::r--,other::---"},
		{"merge", named, "user:bob:---", "user::rwx,user:bob:---,group::r--,mask::r--,other::---"},
		{"merge", named, "user:bob:rwx,mask::--x", "user::rwx,user:bob:rwx,group::r--,mask::--x,other::---"},
		{"merge", named, "default:group:ops:rwx", named + ",default:user::rwx,default:group::r--,default:group:ops:rwx,default:mask::rwx,default:other::---"},
		{"merge", named, "user:bob:r--,user:bob:rwx", "user::rwx,user:bob:r--,group::r--,mask::r--,other::---"},
		{"merge", base, "mask:x:rwx", "this entry type must not have a name: mask:x:rwx."},
		{"merge", base, "other:x:rwx", "this entry type must not have a name: other:x:rwx."},
		{"filter", named, "user:bob:---", "user::rwx,group::r--,mask::r--,other::---"},
		{"filter", named, "user:nobody:---", named},
		{"filter", named, "mask::---", masked},
		{"filter", named, "user::---", required},
		{"filter", named, "user:bob:---,mask::---", "user::rwx,group::r--,other::---"},
		{"filter", base + ",default:user::r--,default:group::---,default:other::---", "default:user::---",
			base + ",default:user::rwx,default:group::---,default:other::---"},
		{"replace", named, base, base},
		{"replace", named, "default:user::rwx", named + ",default:user::rwx,default:group::r--,default:other::---"},
		{"replace", named, "user::rwx,group::r--", required},
		{"replace", named, "user::rwx,group::r-x,group:ops:--x,other::---", "user::rwx,group::r-x,group:ops:--x,mask::r-x,other::---"},
	} {
		f := map[string]func(have, spec []dfs.ACLEntry) ([]dfs.ACLEntry, error){"merge": permission.MergeACL,
			"filter": permission.RemoveACLEntries, "replace": permission.ReplaceACL}[c.op]
		got, err := f(mustParseACL(t, c.have), mustParseACL(t, c.spec))
		if err != nil {
			require.Equal(t, "Invalid ACL: "+c.want, err.(*dfs.Error).Msg, "%+v", c)
			continue
		}
		require.Equal(t, c.want, formatACL(got), "%+v", c)
	}
	var many []dfs.ACLEntry
	for i := range 33 {
		many = append(many, dfs.ACLEntry{Name: fmt.Sprint("u", i), Scope: dfs.ACLDefault})
	}
	_, err := permission.MergeACL(mustParseACL(t, base), many)
	require.ErrorContains(t, err, "Invalid ACL: ACL has 33 default entries, which exceeds maximum of 32.")
	_, err = permission.MergeACL(mustParseACL(t, base), many[:29])
	require.ErrorContains(t, err, "Invalid ACL: ACL has 33 default entries, which exceeds maximum of 32.")
	_, err = permission.MergeACL(mustParseACL(t, base), many[:28])
	require.NoError(t, err)
}

// Random ACLs survive the conversion to their stored form and back, and merging an ACL with itself
// changes nothing.
func TestACLStorageRoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		mode := dfs.Mode(rapid.IntRange(0, 0o1777).Draw(t, "mode"))
		var spec []dfs.ACLEntry
		for range rapid.IntRange(0, 6).Draw(t, "n") {
			spec = append(spec, dfs.ACLEntry{
				Type: dfs.ACLType(rapid.IntRange(0, 3).Draw(t, "type")), Scope: dfs.ACLScope(rapid.IntRange(0, 1).Draw(t, "scope")),
				Perm: dfs.Access(rapid.IntRange(0, 7).Draw(t, "perm")), Name: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "name"),
			})
		}
		full, err := permission.MergeACL(protocol.ExpandACLWithMode(mode, nil), spec)
		if err != nil {
			return
		}
		splitMode, extended := permission.SplitModeFromACL(mode, full)
		require.Equal(t, mode&dfs.Sticky, splitMode&dfs.Sticky)
		require.Equal(t, full, protocol.ExpandACLWithMode(splitMode, extended))
		again, err := permission.MergeACL(full, full)
		require.NoError(t, err)
		require.Equal(t, full, again)
	})
}

// TestACLGrantsExpectedAccess checks the access that each of several ACLs grants to the users of
// groupsForTests.
func TestACLGrantsExpectedAccess(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/d", 0o750)
	require.NoError(t, r.SetOwner(ctx, asUser("root"), "/d", "alice", "staff"))
	may := func(user string) string {
		var got dfs.Access
		for _, a := range []dfs.Access{dfs.Read, dfs.Write, dfs.Execute} {
			if r.CheckAccess(asUser(user), "/d", a) == nil {
				got |= a
			}
		}
		return got.RWXString()
	}
	for _, c := range []struct {
		acl              string
		alice, bob, dave string
	}{
		{"user::rwx,group::r-x,other::---", "rwx", "r-x", "---"},
		{"user::r--,user:alice:rwx,group::r-x,other::rwx", "r--", "r-x", "rwx"},
		{"user::rwx,user:bob:-w-,group::r-x,other::---", "rwx", "-w-", "---"},
		{"user::rwx,user:bob:rwx,group::r-x,mask::r--,other::---", "rwx", "r--", "---"},
		{"user::rwx,user:bob:---,group::r-x,other::rwx", "rwx", "---", "rwx"},
		{"user::rwx,group::---,group:staff:rw-,other::--x", "rwx", "rw-", "--x"},
		{"user::rwx,group::---,group:nobody:rwx,other::rwx", "rwx", "---", "rwx"},
		{"user::rwx,group::r-x,mask::---,other::--x,default:user:dave:rwx", "rwx", "---", "--x"},
		{"user::rwx,user:dave:r-x,group::r-x,other::---", "rwx", "r-x", "r-x"},
	} {
		require.NoError(t, r.SetACL(ctx, asUser("root"), "/d", mustParseACL(t, c.acl)))
		require.Equal(t, []string{c.alice, c.bob, c.dave}, []string{may("alice"), may("bob"), may("dave")}, c.acl)
		require.Equal(t, "rwx", may("root"))
	}
	require.NoError(t, r.RemoveACL(ctx, asUser("alice"), "/d"))
	require.Equal(t, "user::rwx,group::r-x,other::---", r.getfaclOutput("/d"))
	require.NoError(t, r.ModifyACL(ctx, asUser("alice"), "/d", mustParseACL(t, "default:user:bob:rwx")))
	require.Equal(t, "r-x", may("bob"), "a default ACL gives no access")
	requireErrorKind(
		t,
		r.ModifyACL(ctx, asUser("bob"), "/d", mustParseACL(t, "user:bob:rwx")),
		dfs.Permission,
		"Permission denied. user=bob is not the owner of inode=/d",
	)
}

// TestNewInodesInheritDefaultACL checks the ACLs that new files and directories inherit, also after
// a restart.
func TestNewInodesInheritDefaultACL(t *testing.T) {
	for _, posix := range []bool{true, false} {
		r := newTestCluster(t, 3, func(c *Config) { c.Attrs.MaskInherited = !posix })
		r.mkdir("root", "/d", 0o755)
		require.NoError(t, r.ModifyACL(ctx, asUser("root"), "/d", mustParseACL(t, "default:user:bob:rwx,default:group::rwx")))
		_, err := r.NameNode.Mkdirs(
			ctx,
			asUser("root"),
			&protocol.MkdirsRequest{Path: "/d/a/b", Mode: 0o750, Unmasked: 0o777, HasUnmasked: true, CreateParent: true},
		)
		require.NoError(t, err)
		req := newCreateRequest("/d/f", "w")
		req.Mode = 0o640
		req.Unmasked = 0o666
		req.HasUnmasked = true
		_, err = r.Create(ctx, asUser("root"), req)
		require.NoError(t, err)
		const defaults = ",default:user::rwx,default:user:bob:rwx,default:group::rwx,default:mask::rwx,default:other::r-x"
		dir := "user::rwx,user:bob:rwx,group::rwx,mask::rwx,other::r-x"
		file := "user::rw-,user:bob:rwx,group::rwx,mask::rw-,other::r--"
		if !posix {
			dir = "user::rwx,user:bob:rwx,group::rwx,mask::r-x,other::---"
			file = "user::rw-,user:bob:rwx,group::rwx,mask::r--,other::---"
		}
		check := func() {
			require.Equal(t, dir+defaults, r.getfaclOutput("/d/a"))
			require.Equal(t, dir+defaults, r.getfaclOutput("/d/a/b"))
			require.Equal(t, file, r.getfaclOutput("/d/f"))
		}
		check()
		r.restartAndVerifyState()
		check()
		_, err = r.Rename(ctx, asUser("root"), "/d/f", "/f")
		require.NoError(t, err)
		require.Equal(t, file, r.getfaclOutput("/f"), "a moved file keeps its ACL")
	}
}

// A default ACL without named entries gives a new inode only permission bits, not an ACL.
func TestMinimalDefaultACLSetsOnlyMode(t *testing.T) {
	r := newTestCluster(t, 3)
	r.mkdir("root", "/d", 0o755)
	require.NoError(t, r.SetACL(ctx, asUser("root"), "/d", mustParseACL(t, "default:user::rwx,default:group::-w-,default:other::---")))
	_, err := r.Create(ctx, asUser("root"), newCreateRequest("/d/f", "w"))
	require.NoError(t, err)
	require.Zero(t, r.stat("/d/f").Flags&dfs.FlagACL)
	require.EqualValues(t, 0, r.stat("/d/f").Mode&0o077)
	r.mkdir("root", "/d/e", 0o777)
	require.Equal(t, "user::rwx,group::-w-,other::---,default:user::rwx,default:group::-w-,default:other::---", r.getfaclOutput("/d/e"))
	require.NoError(t, r.RemoveDefaultACL(ctx, asUser("root"), "/d/e"))
	require.Equal(t, "user::rwx,group::-w-,other::---", r.getfaclOutput("/d/e"))
}

func TestInvalidACLRequestsFail(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/f", 10)
	bob := mustParseACL(t, "user:bob:rwx")
	requireErrorKind(t, r.ModifyACL(ctx, asUser("root"), "/f", mustParseACL(t, "default:user:bob:rwx")), dfs.ACL,
		"Invalid ACL: only directories may have a default ACL. Path: /f Path: /f")
	requireErrorKind(t, r.ModifyACL(ctx, asUser("root"), "/nope", bob), dfs.NotFound, "Directory/File does not exist /nope")
	_, err := r.ACLStatus(asUser("root"), "/nope")
	requireErrorKind(t, err, dfs.NotFound, "cannot find /nope")
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o600))
	require.NoError(t, r.ModifyACL(ctx, asUser("root"), "/f", bob))
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o640))
	require.Equal(t, "user::rw-,user:bob:rwx,group::---,mask::r--,other::---", r.getfaclOutput("/f"), "chmod sets the mask")
	_, err = r.BlockLocations(asUser("bob"), "/f", 0, 1)
	require.NoError(t, err)
	require.NoError(t, r.RemoveACLEntries(ctx, asUser("root"), "/f", bob))
	require.Equal(t, "user::rw-,group::---,mask::---,other::---", r.getfaclOutput("/f"))
	require.NoError(t, r.SetACL(ctx, asUser("root"), "/f", nil))
	require.Equal(t, "user::rw-,group::---,other::---", r.getfaclOutput("/f"))

	off := newTestCluster(t, 0, func(c *Config) { c.Attrs = AttrConfig{NoACLs: true, NoXAttrs: true} })
	const disabledMsg = "has been disabled by setting dfs.namenode.%s.enabled to false."
	requireErrorKind(
		t,
		off.ModifyACL(ctx, asUser("root"), "/", bob),
		dfs.ACL,
		"The ACL operation has been rejected.  Support for ACLs "+fmt.Sprintf(disabledMsg, "acls"),
	)
	_, err = off.ACLStatus(asUser("root"), "/")
	require.True(t, dfs.Is(err, dfs.ACL))
	_, err = off.ListXAttrs(asUser("root"), "/")
	requireErrorKind(t, err, dfs.Other, "The XAttr operation has been rejected.  Support for XAttrs "+fmt.Sprintf(disabledMsg, "xattrs"))
}

// TestConcurrentACLEditsAreNotLost adds ACL entries as the superuser from many goroutines. Each
// edit is a read-modify-write, and none may be lost.
func TestConcurrentACLEditsAreNotLost(t *testing.T) {
	r := newTestCluster(t, 0)
	r.mkdir("root", "/d", 0o700)
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			err := r.ModifyACL(ctx, asUser("root"), "/d", []dfs.ACLEntry{{Type: dfs.ACLUser, Perm: 4, Name: fmt.Sprintf("u%02d", i)}})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	require.Equal(t, 16, strings.Count(r.getfaclOutput("/d"), "user:u"))
}

func TestACLOperationsAreAudited(t *testing.T) {
	var log bytes.Buffer
	r := newTestCluster(t, 0, func(c *Config) { c.Audit = &log })
	r.mkdir("root", "/d", 0o700)
	require.NoError(t, r.ModifyACL(ctx, asUser("root"), "/d", mustParseACL(t, "user:bob:r-x")))
	require.Error(t, r.RemoveACL(ctx, asUser("bob"), "/d"))
	require.NoError(t, r.SetXAttr(ctx, asUser("root"), "/d", dfs.XAttr{Name: "a"}, 3))
	_, err := r.ListXAttrs(asUser("root"), "/d")
	require.NoError(t, err)
	r.stop()
	for _, want := range []string{
		"allowed=true\tugi=root (auth:SIMPLE)\tip=/10.0.0.1\tcmd=modifyAclEntries\tsrc=/d\tdst=null\tperm=root:supergroup:rwxr-x---",
		"allowed=false\tugi=bob (auth:SIMPLE)\tip=/10.0.0.1\tcmd=removeAcl\tsrc=/d\tdst=null\tperm=null",
		"cmd=setXAttr\tsrc=/d\tdst=null\tperm=root:supergroup:rwxr-x---", "cmd=listXAttrs\tsrc=/d\tdst=null\tperm=null",
	} {
		require.Contains(t, log.String(), want)
	}
}
