package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"redoubt/dfs"
	"redoubt/internal/test/property"
	"redoubt/vfs"
)

// TestBackupSurvivesPowerFailure simulates a power failure at every write to the backup disk.
// Rerunning the command must complete the backup, with all of its files intact.
func TestBackupSurvivesPowerFailure(t *testing.T) {
	t.Parallel()
	r := newTestCluster(t)
	want := map[string]int64{"/": 0, "/d": 0, "/user": 0, "/user/" + r.User(): 0}
	for i := range 4 {
		name := fmt.Sprint("/d/", i)
		want[name] = int64(len(name))
		r.writeFile(t, name, name)
	}
	r.writeFile(t, "/d/large", strings.Repeat("x", 50))
	want["/d/large"] = 50
	create := func(disk *vfs.Mem) error {
		b := newBackupCreator(r.c, &localStore{disk, "/b"}, backupMetadata{Path: "/"}, 2, 4*20) // the copy of a large file saves its progress every 20 bytes
		b.logf = func(string, ...any) {}
		return b.run(t.Context())
	}
	whole := vfs.NewMem()
	require.NoError(t, create(whole))
	for cut := 1; cut < whole.Steps(); cut++ {
		disk := vfs.NewMem()
		disk.StopAfter(cut)
		require.ErrorIs(t, create(disk), vfs.ErrPowerOff)
		choices := disk.Choices(3, uint64(cut))
		left := disk.CrashClone(choices[cut%len(choices)])
		require.NoError(t, create(left), "after step %d", cut)
		s := &localStore{left, "/b"}
		names, err := listBackups(t.Context(), s)
		require.NoError(t, err)
		require.NotEmpty(t, names)
		v := &verifier{s: s, workers: 1, logf: t.Errorf}
		require.NoError(t, v.run(t.Context(), names))
		for _, name := range names {
			p, err := openBackup(t.Context(), s, name)
			require.NoError(t, err)
			got := map[string]int64{}
			require.NoError(t, p.forEachEntry(t.Context(), func(e *manifestEntry) error {
				got[e.Path] = e.Length
				return nil
			}, func(err error) error { return err }))
			require.Equal(t, want, got, "after step %d", cut)
		}
	}
}

// Formatting a manifest entry as a line and parsing that line yields the same entry.
func TestManifestLineRoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		text := rapid.StringOf(rapid.SampledFrom([]rune("a\\\tn\n\rtü \"-")))
		quota := rapid.Int64().Draw(t, "quota")
		e := &manifestEntry{
			Path:        "/" + text.Draw(t, "path"),
			Sum:         sumDirectory,
			Length:      rapid.Int64().Draw(t, "length"),
			CRC:         rapid.Uint32().Draw(t, "crc"),
			Mode:        dfs.Mode(rapid.IntRange(0, 0o1777).Draw(t, "mode")),
			Owner:       text.Draw(t, "owner"),
			Group:       text.Draw(t, "group"),
			ModTime:     rapid.Int64().Draw(t, "time"),
			Replication: rapid.Uint16().Draw(t, "replication"),
			ID:          uint64(rapid.Int64Min(0).Draw(t, "id")),
			Extra:       extraAttrs{Policy: text.Draw(t, "policy"), XAttrs: map[string][]byte{"user.a": []byte(text.Draw(t, "value"))}, NSQuota: &quota},
		}
		line, err := e.appendManifestLine(nil)
		require.NoError(t, err)
		list, err := parseManifestPart("part", line)
		require.NoError(t, err)
		require.Equal(t, []*manifestEntry{e}, list)
	})
}
