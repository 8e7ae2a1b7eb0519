package backup

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

func init() { time.Local = time.UTC } // set the time zone before any goroutine reads time.Local

// TestCommandExitCodesAndOutput checks the exit code and output of valid and invalid command lines.
func TestCommandExitCodesAndOutput(t *testing.T) {
	r := newTestCluster(t)
	r.writeFile(t, "/d/f", "text")
	r.writeFile(t, "/d/sub/g", "more")
	other := &localStore{vfs.OS(), t.TempDir()}
	busy, err := other.lock(t.Context())
	require.NoError(t, err)
	defer busy.Close()
	const verbs = "create, list, verify, restore or delete"
	name := "" // name of the backup created by one of the test cases
	for _, l := range []struct {
		// line is the command line. In it, "@" stands for the backup directory and "WHEN" for the
		// name of the first backup.
		line       string
		code       int
		wantOutput string // regular expression for the expected output
	}{
		{"", 255, "backup: want " + verbs + "\nfs backup --help shows more."},
		{"--help", 0, `Usage: fs backup create (?s:.*)--overwrite\S* +replace existing files(?s:.*)`},
		{"nosuch @", 255, `backup: unknown command "nosuch": want ` + verbs + "\n.*"},
		{"create", 255, "backup: create: an argument is missing\n.*"},
		{"create @ x", 255, "backup: create: unexpected argument \"x\"\n.*"},
		{"create --workers 0 @", 255, "backup: --workers 0: want 1 to 1000\n.*"},
		{"create --to /x @", 255, "backup: create has no --to\n.*"},
		{"create --delete-snapshop @", 255, "backup: unknown flag: --delete-snapshop; did you mean --delete-snapshot\\?\n.*"},
		{"create --path d @", 255, "backup: d: want an absolute path\n.*"},
		{"create --path hdfs://other:1/d @", 255, "backup: hdfs://other:1/d is not in the cluster hdfs://\\S+: select its cluster with -fs\n.*"},
		{"create http://h/x", 255, "backup: http://h/x: the backup must be a local directory or a directory in HDFS\n.*"},
		{"create hdfs://h:1/", 255, "backup: hdfs://h:1/: want hdfs://HOST:PORT/DIRECTORY\n.*"},
		{"create BUSY", 1, "backup: \\S+: another fs backup is using it"},
		{"create --path /nosuch @", 1, "backup: cannot create a snapshot of /nosuch; --from-snapshot copies an existing snapshot or restore point: .*"},
		{"create --path /d/f @", 1, "backup: cannot create a snapshot of /d/f; .*"},
		{"list @", 1, "backup: \\S+ has no completed backup"},
		{"verify @", 1, "backup: \\S+ has no completed backup"},
		{"restore @", 1, "backup: \\S+ has no completed backup"},
		{"create --path /d @", 0, `\d{8}-\d{6}: 2 files and 2 directories, 8 B; 2 files copied, 8 B in .* s`},
		{"list @", 0, `BACKUP ID +FILES +SIZE +OF\n\d{8}-\d{6} +2 +8 B +hdfs://\S+/d`},
		{"list @ yesterday", 255, `backup: unknown backup ID "yesterday": fs backup list shows the IDs, such as 20060102-150405\n.*`},
		{"list @ 20010203-040506", 1, "backup: \\S+ has no backup 20010203-040506"},
		{"list @ WHEN", 0, `drwxr-xr-x \S+ \S+ 0 \S+ \S+ /d\n-rw-r--r-- \S+ \S+ 4 \S+ \S+ /d/f\ndrwxr-xr-x \S+ \S+ 0 \S+ \S+ /d/sub\n-rw-r--r-- \S+ \S+ 4 \S+ \S+ /d/sub/g`},
		{"list @ WHEN /d/sub", 0, `drwx\S+ .* /d/sub\n-rw-\S+ .* /d/sub/g`},
		{"list @ WHEN /d/su", 1, `backup: WHEN has no /d/su`},
		{"verify @ WHEN", 0, "1 backups, 2 files, 8 B read; 0 corrupt"},
		{"verify @ 20010203-040506", 1, "backup: \\S+ has no backup 20010203-040506"},
		{"restore --path /x @", 1, "backup: WHEN has no /x"},
		{"restore --to /new @ WHEN", 0, `WHEN: 2 files restored, 8 B in .* s`},
		{"restore --path /d/f --to /new/f @ WHEN", 0, `WHEN: 0 files restored, 0 B in .* s; 1 already present`},
		{"delete @", 255, "backup: delete: an argument is missing\n.*"},
		{"delete @ WHEN", 0, "deleted WHEN and 2 files that no other backup needs"},
		{"list @", 1, "backup: \\S+ has no completed backup"},
	} {
		line := strings.NewReplacer("@", r.dir, "WHEN", name, "BUSY", other.root).Replace(l.line)
		code, out, errOut := r.runBackup(t, strings.Fields(line)...)
		require.Equal(t, l.code, code, "%s\n%s%s", l.line, out, errOut)
		require.Regexp(t, regexp.MustCompile("^"+strings.ReplaceAll(l.wantOutput, "WHEN", name)+"\n$"), out+errOut, l.line)
		if name == "" {
			name = backupNameRE.FindString(out)
		}
	}
}

// A backup skips an unreadable file and saves the others. Every subcommand reports the skipped
// file.
func TestUnreadableFileIsSkippedAndReported(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	r := newTestCluster(t)
	r.writeFile(t, "/good", "text")
	r.writeFile(t, "/lost", "gone")
	require.NoError(t, r.CorruptBlock(t.Context(), "/lost", 0))
	code, _, errOut := r.runBackup(t, "create", r.dir)
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "/lost can't be read: ")
	require.Contains(t, errOut, "1 files could not be read and are not in the backup")
	require.Contains(t, r.mustRunBackup(t, "list", r.dir), ", without 1 files that could not be read")
	require.Contains(t, r.mustRunBackup(t, "verify", r.dir), "1 backups, 1 files, 4 B read; 0 corrupt")
	code, out, errOut := newTestCluster(t).runBackup(t, "restore", r.dir)
	require.Equal(t, 1, code)
	require.Contains(t, out, ": 1 files restored, 4 B")
	require.Contains(t, errOut, "/lost is not restored: it could not be read when the backup was made")
}

// A corrupt manifest line is reported as an error and never partially parsed.
func TestCorruptManifestLinesAreRejected(t *testing.T) {
	const sum = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824"
	good := []string{"/f", sum, "5", "9a71bb4c", "644", "ada", "engines", "1", "2", "3", "4", "5", `{"policy":"COLD"}`}
	_, err := parseManifestEntry(strings.Join(good, "\t"))
	require.NoError(t, err)
	_, err = parseManifestEntry("/f")
	require.ErrorContains(t, err, "1 fields: want 13")
	for i, x := range map[int]struct{ text, says string }{
		0: {"f", `path "f"`}, 1: {"abc", `checksum "abc"`}, 2: {"five", "field 3: "}, 3: {"xyz", "field 4: "}, 4: {"888", "field 5: "}, 7: {"", "field 8: "}, 12: {"{", "unexpected end"},
	} {
		bad := append([]string(nil), good...)
		bad[i] = x.text
		_, err := parseManifestEntry(strings.Join(bad, "\t"))
		require.ErrorContains(t, err, x.says)
		_, err = parseManifestPart("list.00001", []byte(strings.Join(good, "\t")+"\n"+strings.Join(bad, "\t")+"\n"))
		require.ErrorContains(t, err, "list.00001 is corrupt")
	}
}

func TestBackupRejectsTooDeepTree(t *testing.T) {
	long.SkipIfSampling(t)
	t.Parallel()
	r := newTestCluster(t)
	name := "/" + strings.Repeat("n", 255)
	below := "/next" + strings.Repeat(name, 29)
	require.NoError(t, r.c.Mkdirs(t.Context(), "/top", client.MkdirsOptions{}))
	for range 5 {
		require.NoError(t, r.c.Mkdirs(t.Context(), below, client.MkdirsOptions{}))
		require.NoError(t, r.c.Rename(t.Context(), "/top", below+name, client.RenameOptions{}))
		require.NoError(t, r.c.Rename(t.Context(), "/next", "/top", client.RenameOptions{}))
	}
	code, _, errOut := r.runBackup(t, "create", r.dir)
	require.NotZero(t, code)
	require.Contains(t, errOut, "Directory is too deep")
}
