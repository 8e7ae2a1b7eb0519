package array

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

func TestMisconfigurationIsDistinguishedFromFailure(t *testing.T) {
	disk := vfs.NewMem()
	open := func(dirs ...string) error {
		c := Config{FS: disk}
		for _, dir := range dirs {
			c.Members = append(c.Members, Member{Dir: dir})
		}
		a, err := Open(c)
		if err == nil {
			t.Cleanup(func() { a.Close() })
		}
		return err
	}
	require.NoError(t, open("/a", "/b", "/c"))
	require.NoError(t, open("/d", "/e", "/f"))
	require.NoError(t, disk.MkdirAll("/home/user"))
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"too few disks":   {open("/a", "/b"), true},
		"in use":          {open("/a", "/b", "/c"), true},
		"two arrays":      {open("/a", "/b", "/f"), true},
		"unrelated files": {open("/home", "/x", "/y"), true},
		"not directories": {open("/a/array", "/b/array", "/c/array"), false},
	} {
		require.Error(t, c.err, name)
		require.Equal(t, c.want, IsConfigError(c.err), "%s: %v", name, c.err)
	}
}
