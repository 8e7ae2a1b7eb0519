package namenode

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func newXAttr(t testing.TB, name, value string) dfs.XAttr {
	t.Helper()
	x, err := dfs.ParseXAttrName(name)
	require.NoError(t, err)
	if value != "" {
		x.Value = []byte(value)
	}
	return x
}

// formatXAttrs returns the extended attributes of path that user can see, as name=value pairs.
func (tc *testCluster) formatXAttrs(user, path string) string {
	tc.t.Helper()
	list, err := tc.ListXAttrs(asUser(user), path)
	require.NoError(tc.t, err)
	var b []string
	for i := range list {
		b = append(b, list[i].FullName()+"="+string(list[i].Value))
	}
	return strings.Join(b, " ")
}

func TestSetGetAndRemoveXAttrs(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/f", 10)
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o644))
	set := func(user, path, name, value string, flags uint8) error {
		return r.SetXAttr(ctx, asUser(user), path, newXAttr(t, name, value), flags)
	}
	requireErrorKind(t, set("root", "/f", "user.a", "1", 0), dfs.IllegalArgument, "A flag must be specified.")
	requireErrorKind(t, set("root", "/f", "user.a", "1", dfs.XAttrReplace), dfs.Other, "XAttr: a does not exist. The CREATE flag must be specified.")
	require.NoError(t, set("root", "/f", "user.a", "1", dfs.XAttrCreate))
	requireErrorKind(t, set("root", "/f", "user.a", "1", dfs.XAttrCreate), dfs.Other, "XAttr: a already exists. The REPLACE flag must be specified.")
	require.NoError(t, set("root", "/f", "user.a", "2", dfs.XAttrCreate|dfs.XAttrReplace))
	require.NoError(t, set("root", "/f", "user.none", "", dfs.XAttrCreate))
	require.NoError(t, set("root", "/f", "trusted.t", "3", dfs.XAttrCreate))
	require.NoError(t, set("root", "/.reserved/raw/f", "raw.r", "4", dfs.XAttrCreate))
	check := func() {
		require.Equal(t, "user.a=2 user.none= trusted.t=3", r.formatXAttrs("root", "/f"))
		require.Equal(t, "user.a=2 user.none= trusted.t=3 raw.r=4", r.formatXAttrs("root", "/.reserved/raw/f"))
		require.Equal(t, "user.a=2 user.none=", r.formatXAttrs("bob", "/f"))
		require.Equal(t, "user.a=2 user.none= raw.r=4", r.formatXAttrs("bob", "/.reserved/raw/f"))
	}
	check()
	r.restartAndVerifyState()
	check()

	list, err := r.XAttrs(asUser("bob"), "/f", []dfs.XAttr{newXAttr(t, "user.none", ""), newXAttr(t, "user.a", "")})
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t, "2", string(list[1].Value))
	_, err = r.XAttrs(asUser("bob"), "/f", []dfs.XAttr{newXAttr(t, "user.a", ""), newXAttr(t, "user.z", "")})
	requireErrorKind(t, err, dfs.NoXAttr, "At least one of the attributes provided was not found.")

	remove := func(user, path, name string) error {
		return r.RemoveXAttr(ctx, asUser(user), path, newXAttr(t, name, ""))
	}
	require.NoError(t, remove("root", "/f", "user.a"))
	requireErrorKind(t, remove("root", "/f", "user.a"), dfs.Other, "No matching attributes found for remove operation")
	requireErrorKind(t, remove("root", "/nope", "user.a"), dfs.NotFound, "cannot find /nope")
	requireErrorKind(t, set("root", "/nope", "user.a", "", 3), dfs.NotFound, "cannot find /nope")
	require.NoError(t, remove("root", "/.reserved/raw/f", "raw.r"))
}

func TestXAttrPermissionsAreEnforced(t *testing.T) {
	r := newTestCluster(t, 3)
	r.writeFile("/f", 10)
	require.NoError(t, r.SetPermission(ctx, asUser("root"), "/f", 0o600))
	r.mkdir("root", "/open", 0o777)
	r.mkdir("root", "/sticky", 0o1777)
	set := func(user, path, name, value string) error {
		return r.SetXAttr(ctx, asUser(user), path, newXAttr(t, name, value), 3)
	}
	for _, name := range []string{"security.s", "system.s", "raw.r"} {
		requireErrorKind(t, set("root", "/f", name, "1"), dfs.Permission, "User doesn't have permission for xattr: "+name)
	}
	requireErrorKind(t, set("bob", "/open", "trusted.t", "1"), dfs.Permission, "User doesn't have permission for xattr: trusted.t")
	requireErrorKind(
		t,
		set("bob", "/.reserved/raw/open", "raw.r", "1"),
		dfs.Permission,
		"Access denied for user bob. Superuser privilege is required for operation setXAttr",
	)
	require.ErrorContains(t, set("bob", "/f", "user.a", "1"), "user=bob, access=WRITE")
	_, err := r.ListXAttrs(asUser("bob"), "/f")
	require.ErrorContains(t, err, "user=bob, access=READ")
	_, err = r.XAttrs(asUser("bob"), "/f", []dfs.XAttr{newXAttr(t, "trusted.t", "")})
	requireErrorKind(t, err, dfs.Permission, "User doesn't have permission for xattr: trusted.t")
	require.NoError(t, set("bob", "/open", "user.a", "1"))
	requireErrorKind(t, set("bob", "/sticky", "user.a", "1"), dfs.Permission, "Permission denied. user=bob is not the owner of inode=/sticky")
	require.NoError(t, set("root", "/sticky", "user.a", "1"))

	requireErrorKind(t, set("root", "/f", protocol.UnreadableBySuperuser, "1"), dfs.Permission,
		"Attempt to set a value for 'security.hdfs.unreadable.by.superuser'. Values are not allowed for this xattr.")
	requireErrorKind(t, set("root", "/open", protocol.UnreadableBySuperuser, ""), dfs.Other, "Can only set 'security.hdfs.unreadable.by.superuser' on a file.")
	require.NoError(t, set("root", "/f", protocol.UnreadableBySuperuser, ""))
	_, err = r.BlockLocations(asUser("root"), "/f", 0, 1)
	requireErrorKind(t, err, dfs.Permission, "Access is denied for root since the superuser is not allowed to perform this operation.")
	requireErrorKind(t, r.RemoveXAttr(ctx, asUser("root"), "/f", newXAttr(t, protocol.UnreadableBySuperuser, "")), dfs.Permission,
		"The xattr 'security.hdfs.unreadable.by.superuser' can not be deleted.")
	require.Equal(t, protocol.UnreadableBySuperuser+"=", r.formatXAttrs("root", "/f"))
}

func TestXAttrLimitsAreEnforced(t *testing.T) {
	r := newTestCluster(t, 0, func(c *Config) { c.Attrs = AttrConfig{MaxXAttrs: 2, MaxXAttrSize: 10} })
	r.mkdir("root", "/d", 0o755)
	set := func(name, value string) error {
		return r.SetXAttr(ctx, asUser("root"), "/d", newXAttr(t, name, value), 3)
	}
	requireErrorKind(t, set("user.abcd", "1234567"), dfs.IllegalArgument,
		"The XAttr is too big. The maximum combined size of the name and value is 10, but the total size is 11")
	require.NoError(t, set("user.abcd", "123456"))
	require.NoError(t, set("trusted.b", ""))
	requireErrorKind(t, set("user.c", ""), dfs.Other, "Cannot add additional XAttr to inode, would exceed limit of 2")
	require.NoError(t, set("user.abcd", "1"), "replacing needs no room")
	require.NoError(t, r.SetXAttr(ctx, asUser("root"), "/.reserved/raw/d", newXAttr(t, "raw.c", ""), 3),
		"raw attributes must not count toward the limit")
	none := newTestCluster(t, 0, func(c *Config) { c.Attrs.MaxXAttrs = -1 })
	requireErrorKind(
		t,
		none.SetXAttr(ctx, asUser("root"), "/", newXAttr(t, "user.a", ""), 3),
		dfs.Other,
		"Cannot add additional XAttr to inode, would exceed limit of 0",
	)
}

// TestRetriedXAttrCallSucceeds repeats a call with the same call ID, like a client that lost the
// response.
func TestRetriedXAttrCallSucceeds(t *testing.T) {
	r := newTestCluster(t, 0)
	c := asUser("root")
	c.ID = protocol.CallID{Client: [16]byte{7}, Call: 1}
	for range 2 {
		require.NoError(t, r.SetXAttr(ctx, c, "/", newXAttr(t, "user.a", "1"), dfs.XAttrCreate))
	}
	c.ID.Call = 2
	for range 2 {
		require.NoError(t, r.RemoveXAttr(ctx, c, "/", newXAttr(t, "user.a", "")))
	}
}
