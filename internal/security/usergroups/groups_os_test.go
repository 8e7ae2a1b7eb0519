//go:build unix

package usergroups

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeIDScript mimics the id command on a system whose users are not in /etc/passwd.
const fakeIDScript = `#!/bin/sh
[ "$1" = -- ] && [ "$LC_ALL" = C ] || exit 2
case $2 in
dana) echo 'uid=7(dana) gid=9(dana) groups=8(analysts),9(dana),513(domain users),5(a, b (old))' ;;
Dana) echo 'uid=7(dana) gid=9(dana)' ;;
nameless) echo 'uid=7(nameless) gid=1000 groups=1000,20(staff),1001'; exit 1 ;;
4711) echo 'uid=7(4711) gid=20(staff) groups=20(staff)' ;;
busybox) echo "id: unknown user $2" >&2; exit 1 ;;
hangs) exec sleep 600 ;;
*) echo 'id: out of memory' >&2; exit 1 ;;
esac
`

func TestOSGroupsComeFromNSS(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "id"), []byte(fakeIDScript), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for user, want := range map[string][]string{
		"dana":     {"dana", "analysts", "domain users", "a, b (old)"},
		"Dana":     {"dana"},
		"nameless": {"1000", "staff", "1001"},
		"4711":     {"staff"},
		"busybox":  nil,
	} {
		groups, err := OSGroups{}.Groups(user)
		require.NoError(t, err, user)
		require.Equal(t, want, groups, user)
	}
	_, err := OSGroups{}.Groups("fails")
	require.ErrorContains(t, err, "out of memory")
	_, err = OSGroups{Timeout: time.Millisecond}.Groups("hangs")
	require.ErrorContains(t, err, "timed out after 1ms")
}

func TestUserNameIsNotTakenAsFlagOrUID(t *testing.T) {
	for _, user := range []string{"0", "+0", " 0", "--help", "-G", "root:root", "$(echo root)"} {
		groups, err := OSGroups{}.Groups(user)
		require.NoError(t, err, user)
		require.Empty(t, groups, user)
	}
}
