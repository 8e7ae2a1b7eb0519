//go:build unix

package vfs_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// otherUID is the ID of another local user.
const otherUID = 54321

// createDirTreeFromSpec creates a file tree under dir. Each line of the spec is "NAME OWNER MODE",
// or "NAME OWNER -> TARGET" for a symbolic link, with paths relative to dir.
func createDirTreeFromSpec(t *testing.T, dir, tree string) {
	for line := range strings.Lines(tree) {
		name, rest, found := strings.Cut(strings.TrimSpace(line), " ")
		if !found {
			continue
		}
		name = filepath.Join(dir, name)
		who, mode, _ := strings.Cut(rest, " ")
		if target, link := strings.CutPrefix(mode, "-> "); link {
			require.NoError(t, os.Symlink(filepath.Join(dir, target), name))
		} else {
			require.NoError(t, os.Mkdir(name, 0o755))
			perm := map[string]fs.FileMode{"0700": 0o700, "0755": 0o755, "0777": 0o777, "1777": 0o777 | fs.ModeSticky}[mode]
			require.NotZero(t, perm, mode)
			require.NoError(t, os.Chmod(name, perm))
		}
		if who == "other" {
			skipUnlessChownIsAllowed(t)
			require.NoError(t, os.Lchown(name, otherUID, otherUID))
		}
	}
}

// appendToLog appends a dot to a log file.
func appendToLog(name string) error {
	f, err := vfs.OpenLog(name, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(errorOf(f.WriteString(".")), f.Close())
}

// A data directory is never reached through entries that another user could have planted. For
// example, a user who creates /tmp/hadoop-root first could otherwise redirect root's NameNode with
// symbolic links.
func TestUntrustedPathsAreRejected(t *testing.T) {
	for name, c := range map[string]struct {
		tree, dir string
		refused   string // expected error; "" if the directory is accepted
		warning   string
	}{
		"missing":                        {"tmp own 1777", "tmp/hadoop/dfs/name", "", ""},
		"there already":                  {"tmp own 1777\ntmp/hadoop own 0700", "tmp/hadoop/dfs/name", "", ""},
		"another user was first":         {"tmp own 1777\ntmp/hadoop other 0755", "tmp/hadoop/dfs/name", "/tmp/hadoop belongs to user 54321", ""},
		"in the last place":              {"tmp own 1777\ntmp/hadoop other 0755", "tmp/hadoop", "/tmp/hadoop belongs to user 54321", ""},
		"and left a link":                {"tmp own 1777\ntmp/hadoop own 0777\ntmp/hadoop/name other -> victim", "tmp/hadoop/name", "/tmp/hadoop/name is a symbolic link of user 54321", ""},
		"a link instead of a directory":  {"tmp own 1777\ntmp/hadoop other -> victim", "tmp/hadoop/name", "/tmp/hadoop is a symbolic link of user 54321", ""},
		"the system's own link":          {"private own 0755\nprivate/tmp own 1777\ntmp own -> private/tmp", "tmp/hadoop/name", "", ""},
		"our link":                       {"disk own 0755\ntmp own 1777\ntmp/hadoop own -> disk", "tmp/hadoop/name", "", ""},
		"our link that can be replaced":  {"disk own 0755\nopen own 0777\nopen/data own -> disk", "open/data", "/open/data is a symbolic link that can be replaced, since every user may write to", ""},
		"below a user's home":            {"home own 0755\nhome/u other 0755", "home/u/name", "", "/home/u belongs to user 54321"},
		"our link in a user's home":      {"disk own 0755\nhome own 0755\nhome/u other 0755\nhome/u/data own -> disk", "home/u/data", "can be replaced, since", ""},
		"an empty directory of a pod":    {"data own 0777", "data/name", "", "every user may write to"},
		"a link to itself":               {"loop own -> loop", "loop/name", "too many levels", ""},
		"which a user was first to fill": {"data own 0777\ndata/name other 0755", "data/name", "/data/name belongs to user 54321", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			createDirTreeFromSpec(t, dir, "victim own 0755\n"+c.tree)
			at := filepath.Join(dir, c.dir)
			t.Chdir(dir)
			for _, err := range []error{vfs.OS().MkdirAll(c.dir), vfs.CheckTrustedPath(at), errorOf(vfs.MkdirTemp(at, "")), appendToLog(at + "/log")} {
				if c.refused == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, c.refused)
				}
			}
			root, err := vfs.OS().OpenRoot(at)
			require.Equal(t, fs.FileMode(0o755), filePerm(t, dir+"/victim"))
			left, lerr := os.ReadDir(dir + "/victim")
			require.NoError(t, lerr)
			require.Empty(t, left)
			if c.refused != "" {
				require.Error(t, err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, fs.FileMode(0o700), filePerm(t, at))
			if c.warning == "" {
				require.NotContains(t, root.Warning, dir)
			}
			require.Contains(t, root.Warning, c.warning)
		})
	}
}

// REDOUBT_TRUST_LOCAL_USERS disables the ownership checks, for containers whose volumes' owners and
// modes are chosen by the host.
func TestEnvVarDisablesOwnershipChecks(t *testing.T) {
	skipUnlessChownIsAllowed(t)
	top := t.TempDir()
	createDirTreeFromSpec(t, top, "data own 1777\ndata/dfs other 0777\ndata/dfs/name other 0755")
	dir := filepath.Join(top, "data/dfs/name")
	_, err := vfs.OS().OpenRoot(dir)
	require.ErrorContains(t, err, "belongs to user 54321")

	t.Setenv("REDOUBT_TRUST_LOCAL_USERS", "1")
	require.NoError(t, vfs.OS().MkdirAll(dir))
	root, err := vfs.OS().OpenRoot(dir)
	require.NoError(t, err)
	require.Empty(t, root.Warning)
}

func TestLogIsAppendedToOnlyThroughTrustedLinks(t *testing.T) {
	dir := t.TempDir()
	createDirTreeFromSpec(t, dir, "link own -> logs/log\nopen own 0777\nopen/link own -> logs/log")
	for _, name := range []string{"/logs/log", "/logs/log", "/link"} {
		require.NoError(t, appendToLog(dir+name))
	}
	require.ErrorContains(t, appendToLog(dir+"/open/link"), "can be replaced")
	require.ErrorIs(t, appendToLog(dir+"/open"), syscall.EISDIR)
	text, err := os.ReadFile(dir + "/logs/log")
	require.NoError(t, err)
	require.Equal(t, "...", string(text))
}
