package permission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
)

func newDirInode(owner, group string, mode dfs.Mode) namespace.Inode {
	return namespace.Inode{Type: dfs.TypeDirectory, Owner: owner, Group: group, Mode: mode}
}

func newFileInode(owner, group string, mode dfs.Mode) namespace.Inode {
	return namespace.Inode{Type: dfs.TypeFile, Owner: owner, Group: group, Mode: mode}
}

func TestPermissionChecksAllowAndDeny(t *testing.T) {
	root := newDirInode("hdfs", "supergroup", 0o755)
	bob := &Checker{User: "bob", Groups: []string{"staff"}}
	super := &Checker{User: "hdfs", IsSuperuser: true}
	path := func(names string, steps ...namespace.Inode) namespace.ResolvedPath {
		comps, err := dfs.PathComponents(names)
		require.NoError(t, err)
		return namespace.ResolvedPath{Names: comps, Inodes: append([]namespace.Inode{root}, steps...)}
	}
	for _, tc := range []struct {
		name string
		w    namespace.ResolvedPath
		who  *Checker
		p    RequiredAccess
		kind dfs.Kind
		msg  string // expected error message; "" if access is allowed
	}{
		{"mkdir in root", path("/x"), bob, RequiredAccess{Ancestor: dfs.Write, Create: true}, dfs.Permission,
			`Permission denied: user=bob, access=WRITE, inode="/":hdfs:supergroup:drwxr-xr-x`},
		{"superuser may", path("/x"), super, RequiredAccess{Ancestor: dfs.Write, Create: true}, 0, ""},
		{"deep mkdir asks the nearest ancestor", path("/a/b/c/d", newDirInode("alice", "staff", 0o775)), bob, RequiredAccess{Ancestor: dfs.Write}, 0, ""},
		{"deep mkdir refused", path("/a/b/c/d", newDirInode("alice", "staff", 0o757)), bob, RequiredAccess{Ancestor: dfs.Write}, dfs.Permission,
			`Permission denied: user=bob, access=WRITE, inode="/a":alice:staff:drwxr-xrwx`},
		{"the owner's bits count, not the others'", path("/a", newFileInode("bob", "x", 0o077)), bob, RequiredAccess{Target: dfs.Read}, dfs.Permission,
			`Permission denied: user=bob, access=READ, inode="/a":bob:x:----rwxrwx`},
		{"the group's bits count, not the others'", path("/a", newFileInode("alice", "staff", 0o707)), bob, RequiredAccess{Target: dfs.Read}, dfs.Permission,
			`Permission denied: user=bob, access=READ, inode="/a":alice:staff:-rwx---rwx`},
		{"several bits", path("/a", newDirInode("alice", "x", 0o754)), bob, RequiredAccess{Target: dfs.Read | dfs.Execute}, dfs.Permission,
			`Permission denied: user=bob, access=READ_EXECUTE, inode="/a":alice:x:drwxr-xr--`},
		{"traverse", path("/a/f", newDirInode("alice", "x", 0o700), newFileInode("bob", "x", 0o777)), bob, RequiredAccess{Target: dfs.Read}, dfs.Permission,
			`Permission denied: user=bob, access=EXECUTE, inode="/a":alice:x:drwx------`},
		{"traverse when the rest is missing", path("/a/f/g", newDirInode("alice", "x", 0o700)), bob, RequiredAccess{}, dfs.Permission,
			`Permission denied: user=bob, access=EXECUTE, inode="/a":alice:x:drwx------`},
		{"below a file", path("/f/x", newFileInode("bob", "x", 0o777)), bob, RequiredAccess{}, dfs.Permission, "/f (is not a directory)"},
		{"below a file, creating, superuser", path("/f/x/y", newFileInode("bob", "x", 0o777)), super, RequiredAccess{Create: true}, dfs.ParentNotDirectory, "/f (is not a directory)"},
		{"sticky", path("/t/f", newDirInode("hdfs", "x", 0o1777), newFileInode("alice", "x", 0o644)), bob, RequiredAccess{Parent: dfs.Write}, dfs.Permission,
			`Permission denied by sticky bit: user=bob, path="/t/f":alice:x:-rw-r--r--, parent="/t":hdfs:x:drwxrwxrwt`},
		{"sticky, own file", path("/t/f", newDirInode("hdfs", "x", 0o1777), newFileInode("bob", "x", 0o644)), bob, RequiredAccess{Parent: dfs.Write}, 0, ""},
		{"sticky, own directory", path("/t/f", newDirInode("bob", "x", 0o1777), newFileInode("alice", "x", 0o644)), bob, RequiredAccess{Parent: dfs.Write}, 0, ""},
		{"sticky does not stop creation", path("/t/f", newDirInode("hdfs", "x", 0o1777)), bob, RequiredAccess{Parent: dfs.Write}, 0, ""},
		{"delete asks the parent", path("/a/f", newDirInode("alice", "x", 0o755), newFileInode("bob", "x", 0o777)), bob,
			RequiredAccess{Parent: dfs.Write}, dfs.Permission,
			`Permission denied: user=bob, access=WRITE, inode="/a":alice:x:drwxr-xr-x`},
		{"owner", path("/f", newFileInode("alice", "x", 0o777)), bob, RequiredAccess{Owner: true}, dfs.Permission,
			"Permission denied. user=bob is not the owner of inode=/f"},
		{"owner himself", path("/f", newFileInode("bob", "x", 0)), bob, RequiredAccess{Owner: true}, 0, ""},
		{"root needs no access to the ancestors", path("/"), bob, RequiredAccess{Ancestor: dfs.Write, Parent: dfs.Write}, 0, ""},
		{"missing target", path("/f"), bob, RequiredAccess{Target: dfs.Write, Owner: true}, 0, ""},
	} {
		err := tc.who.CheckPermission(&tc.w, tc.p)
		if tc.msg == "" {
			require.NoError(t, err, tc.name)
			continue
		}
		require.Error(t, err, tc.name)
		require.Equal(t, tc.msg, err.Error(), tc.name)
		require.Equal(t, tc.kind, dfs.ErrorKind(err), tc.name)
	}
}

func TestResolvedPathFindsParentAndAncestor(t *testing.T) {
	w := namespace.ResolvedPath{Inodes: make([]namespace.Inode, 1)}
	require.NotNil(t, w.Last())
	require.Nil(t, w.Parent())
	require.Nil(t, nearestExistingAncestor(&w))
	w = namespace.ResolvedPath{Names: []string{"a", "b"}, Inodes: make([]namespace.Inode, 1)}
	require.Nil(t, w.Last())
	require.Nil(t, w.Parent())
	require.Same(t, &w.Inodes[0], nearestExistingAncestor(&w))
	w.Inodes = make([]namespace.Inode, 2)
	require.Same(t, &w.Inodes[1], w.Parent())
	require.Same(t, &w.Inodes[1], nearestExistingAncestor(&w))
	w.Inodes = make([]namespace.Inode, 3)
	require.Same(t, &w.Inodes[2], w.Last())
	require.Same(t, &w.Inodes[1], nearestExistingAncestor(&w))
}

func TestPermissionCheckAllocatesNothing(t *testing.T) {
	w := namespace.ResolvedPath{
		Names:  []string{"a", "b"},
		Inodes: []namespace.Inode{newDirInode("h", "s", 0o755), newDirInode("h", "s", 0o755), newFileInode("h", "s", 0o644)},
	}
	who := &Checker{User: "bob", Groups: []string{"x", "y"}}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if who.CheckPermission(&w, RequiredAccess{Target: dfs.Read}) != nil {
			t.Fatal("refused")
		}
	}))
}
