package namenode

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/trash"
	"redoubt/internal/protocol"
)

// listNames returns the names in a directory.
func (tc *testCluster) listNames(p string) (names []string) {
	tc.t.Helper()
	l, err := tc.Listing(asUser("root"), p, "", false)
	require.NoError(tc.t, err)
	require.NotNil(tc.t, l, "%s is there", p)
	for _, e := range l.Entries {
		names = append(names, e.Name)
	}
	return names
}

// putInTrash creates a file and moves it to the user's trash, as a client does on delete.
func (tc *testCluster) putInTrash(user, name string) {
	tc.t.Helper()
	tc.writeFile("/tmp-"+name, 10)
	tc.mkdir("root", "/user/"+user+"/.Trash/Current", 0o700)
	require.NoError(tc.t, tc.Rename2(ctx, asUser("root"), "/tmp-"+name, "/user/"+user+"/.Trash/Current/"+name, protocol.RenameOptions{ToTrash: true}))
}

func withTrash(interval, checkpoint time.Duration) func(*Config) {
	return func(c *Config) {
		c.Files.Trash = trash.Config{Interval: interval, Checkpoint: checkpoint, Zone: time.UTC}
	}
}

// Trash checkpoints are created and deleted on schedule. Their names follow from the test's virtual
// clock, which starts at 2000-01-01 00:00:00.
func TestTrashIsEmptied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(10*time.Minute, 4*time.Minute))
		defer r.stop()
		r.putInTrash("alice", "a")
		r.mkdir("root", "/user/bob", 0o755)
		r.writeFile("/user/carol/.Trash", 1) // a regular file named .Trash is ignored
		r.advanceTime(3 * time.Minute)
		require.Equal(t, []string{"Current"}, r.listNames("/user/alice/.Trash"),
			"a checkpoint must wait for a multiple of the interval")
		r.advanceTime(time.Minute + 2*time.Second)
		require.Equal(t, []string{"000101000400"}, r.listNames("/user/alice/.Trash"))
		r.putInTrash("alice", "b")
		r.advanceTime(4 * time.Minute)
		require.Equal(t, []string{"000101000400", "000101000800"}, r.listNames("/user/alice/.Trash"))
		require.Equal(t, []string{"b"}, r.listNames("/user/alice/.Trash/000101000800"))
		r.advanceTime(4 * time.Minute) // 00:12: the first trash checkpoint is 8 minutes old
		require.Len(t, r.listNames("/user/alice/.Trash"), 2)
		r.advanceTime(4 * time.Minute) // 00:16: the first trash checkpoint is 12 minutes old
		require.Equal(t, []string{"000101000800"}, r.listNames("/user/alice/.Trash"))
		r.advanceTime(4 * time.Minute)
		require.Empty(t, r.listNames("/user/alice/.Trash"))
		require.Equal(t, int64(1), r.stat("/user/carol/.Trash").Length)
		require.Empty(t, r.listNames("/user/bob"))
	})
}

func TestTrashCheckpointNamesAreParsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(time.Hour, 0), func(c *Config) { c.Files.Trash.Homes = "/home" })
		defer r.stop()
		now := time.Now().In(time.UTC).Add(time.Hour).Format("060102150405")
		for _, name := range []string{now, now + "-1", "991231200000-7", "9912312000", "notes", "991399000000", "Current"} {
			r.mkdir("root", "/home/x/.Trash/"+name, 0o755)
		}
		r.mkdir("root", "/user/x/.Trash/991231200000", 0o755)
		r.advanceTime(time.Hour + 2*time.Second)
		require.Equal(
			t,
			[]string{now, now + "-1", now + "-2", "991399000000", "notes"},
			r.listNames("/home/x/.Trash"),
			"the old ones go, Current gets a free name, what is no time stays",
		)
		require.Equal(t, []string{"991231200000"}, r.listNames("/user/x/.Trash"),
			"trash outside the home directories must be left alone")
	})
}

func TestTrashEmptierDeletesStrayDirsIfConfigured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(time.Minute, time.Minute), func(c *Config) { c.Files.Trash.CleanRoot = true })
		defer r.stop()
		r.mkdir("root", "/user/x/.Trash/notes", 0o755)
		r.advanceTime(time.Minute + 2*time.Second)
		require.Empty(t, r.listNames("/user/x/.Trash"))
	})
}

// Emptying the trash is deferred during safe mode, and disabled without fs.trash.interval.
func TestTrashIsNotEmptiedInSafeMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(time.Minute, 0))
		defer r.stop()
		r.putInTrash("alice", "a")
		_, err := r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeEnter)
		require.NoError(t, err)
		r.advanceTime(90 * time.Second)
		require.Equal(t, []string{"Current"}, r.listNames("/user/alice/.Trash"))
		_, err = r.SetSafeMode(ctx, asUser("root"), dfs.SafeModeLeave)
		require.NoError(t, err)
		r.advanceTime(2 * time.Second)
		require.Len(t, r.listNames("/user/alice/.Trash"), 1)
		require.NotContains(t, r.listNames("/user/alice/.Trash"), "Current")

		r.stop()
		r.cfg.Files.Trash.Interval = 0
		r.restart()
		r.putInTrash("alice", "b")
		r.advanceTime(10 * time.Minute)
		require.Contains(t, r.listNames("/user/alice/.Trash"), "Current")
	})
}

// Emptying the trash of many users is split into steps.
func TestTrashIsEmptiedInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 3, withTrash(time.Minute, 0))
		defer r.stop()
		for i := range 207 {
			r.mkdir("root", fmt.Sprintf("/user/u%03d/.Trash/Current", i), 0o700)
		}
		r.advanceTime(time.Minute + 2*time.Second)
		for i := range 207 {
			require.Equal(t, []string{"000101000100"}, r.listNames(fmt.Sprintf("/user/u%03d/.Trash", i)))
		}
	})
}

func TestTrashInEncryptionZoneIsEmptied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 1, withTrash(time.Minute, 0))
		defer r.stop()
		r.mkdir("root", "/z/.Trash/alice/Current/z/d", 0o700)
		require.NoError(
			t,
			r.SetXAttr(ctx, asUser("root"), "/.reserved/raw/z", newXAttr(t, "raw."+protocol.ZoneXAttr, "\x08\x02\x10\x02\x1a\x01k"), dfs.XAttrCreate),
		)
		r.advanceTime(time.Minute + 2*time.Second)
		require.Equal(t, []string{"000101000100"}, r.listNames("/z/.Trash/alice"))
		r.advanceTime(2 * time.Minute)
		require.Empty(t, r.listNames("/z/.Trash/alice"))

		req := newCreateRequest("/z/f", "h")
		req.CanEncrypt = true
		_, err := r.Create(ctx, asUser("root"), req)
		require.ErrorContains(t, err, "no key provider is available", "a zone takes no plain file")
	})
}
