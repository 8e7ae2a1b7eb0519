package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/test/faultfs"
)

// requireEntriesOnDisk checks that the log returns the entries without the help of its cache.
func requireEntriesOnDisk(t *testing.T, r *ReplicatedLog, entries ...Entry) {
	t.Helper()
	r.entries.mu.Lock()
	cached := r.entries.recent
	r.entries.recent = nil
	r.entries.mu.Unlock()
	for _, want := range entries {
		got, err := r.Entry(want.Index)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	r.entries.mu.Lock()
	r.entries.recent = cached
	r.entries.mu.Unlock()
}

func TestEntriesOnDiskFollowAppendsAndTruncations(t *testing.T) {
	disk := newFormattedFS(t, "/a")
	r, at := bootstrapReplicatedLog(t, disk, newListMachine(), "/a")
	first, second, third := newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2, 3), newRecordsEntry(at+3, 1, 4)
	require.NoError(t, r.Append(first, second))
	requireEntriesOnDisk(t, r, first, second)
	require.NoError(t, r.Append(third))
	requireEntriesOnDisk(t, r, third, first)

	require.NoError(t, r.TruncateFrom(at+2))
	require.EqualValues(t, 1, r.DurableTxID())
	second, third = newControlEntry(at+2, 2, KindMembers, "b"), newRecordsEntry(at+3, 2, 5, 6)
	require.NoError(t, r.Append(second, third))
	requireEntriesOnDisk(t, r, third, second, first)
	_, segments := listImagesAndSegments(t, disk, "/a")
	require.Equal(t, []string{editlog.FinalizedSegmentName(1, 1), editlog.InProgressSegmentName(2)}, segments)

	_, err := r.Roll(background)
	require.NoError(t, err)
	require.NoError(t, r.TruncateFrom(at+2))
	require.Equal(t, []string{
		versionFile, editlog.FinalizedSegmentName(1, 1), editlog.FinalizedSegmentName(2, 4) + staleSuffix,
		editlog.InProgressSegmentName(2), "fsimage_0000000000000000000", watermarkFile,
	}, listFiles(t, disk, "/a"), "entries are quarantined, and the empty segment is removed")
	require.NoError(t, r.Close())
}

// A directory that failed before a truncation still has the old entries under the same indexes. A
// leader must never send those to a follower.
func TestTruncatedEntriesInFailedDirAreNeverRead(t *testing.T) {
	faults := faultfs.New(newFormattedFS(t, "/a", "/b"))
	r, at := bootstrapReplicatedLog(t, faults, newListMachine(), "/a", "/b")
	require.NoError(t, r.Append(newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 2)))
	faults.SetHook(newIOErrorHook(matchWritesUnderDir("/a")))
	require.NoError(t, r.TruncateFrom(at+1))
	current := []Entry{newRecordsEntry(at+1, 2, 3), newRecordsEntry(at+2, 2, 4)}
	require.NoError(t, r.Append(current...))
	requireEntriesOnDisk(t, r, current...)
	require.NoError(t, r.Close())
}

// The cache evicts applied entries when it exceeds its limit, down to half of it.
func TestCacheAccountsForItsBytes(t *testing.T) {
	var c entryCache
	data := make([]byte, maxCachedEntryBytes/8)
	addThrough := func(last uint64) (cached int) {
		for index := c.last.Index + 1; index <= last; index++ {
			c.add(cachedEntry{Entry: Entry{Entry: editlog.Entry{Index: index}, Data: data}})
		}
		return len(c.recent)
	}
	c.markApplied(100)
	require.Equal(t, 8, addThrough(8))
	c.truncateFrom(7)
	require.Equal(t, 8, addThrough(8))
	require.Equal(t, 4, addThrough(9))
	c.resetTo(&RaftPosition{Index: 20})
	c.markApplied(100)
	require.Equal(t, 8, addThrough(28))
}

func TestEntriesThatAnImageHasReplacedAreNeverRead(t *testing.T) {
	image, pos, _ := buildImageToInstall(t, 3)
	for _, count := range []uint64{2, 3} { // the old log ends before the image's entry, or with its index
		disk := newFormattedFS(t, "/a")
		r, at := bootstrapReplicatedLog(t, disk, newListMachine(), "/a")
		for i := range count {
			require.NoError(t, r.Append(newRecordsEntry(at+1+i, 1, i)))
		}
		_, err := r.Roll(background)
		require.NoError(t, err)
		leftover := editlog.FinalizedSegmentName(1, dfs.TxID(count))
		require.NoError(t, copyFile(disk, "/a/current", "/a", leftover))
		require.NoError(t, installImage(r, image, pos))
		require.NoError(t, copyFile(disk, "/a", "/a/current", leftover))
		next := newRecordsEntry(pos.Index+1, pos.Term, 9)
		require.NoError(t, r.Append(next))
		requireEntriesOnDisk(t, r, next, Entry{Entry: editlog.Entry{Index: pos.Index, Term: pos.Term}})
		_, err = r.Entry(at + 1)
		require.Equal(t, ErrNoEntry, err)
		require.NoError(t, r.Close())
	}
}
