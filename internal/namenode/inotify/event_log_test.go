package inotify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// openTestLog returns an open log, as after a start from the fsimage of imageTxID.
func openTestLog(t *testing.T, fs vfs.FS, imageTxID dfs.TxID, keepTxns int64) *Log {
	l := New(Options{FS: fs, Dir: "/changes", Keep: keepTxns, Log: slog.New(slog.DiscardHandler)})
	l.ResetToImageTxID(imageTxID)
	l.Open("CID-1")
	t.Cleanup(l.Close)
	return l
}

// addTransactions adds transactions to l up to the given ID. Only every third one has events.
func addTransactions(l *Log, last dfs.TxID, paddingBytes int) {
	for tx := l.LastTxID() + 1; tx <= last; tx++ {
		if tx%3 == 0 {
			l.Add(tx, []byte(fmt.Sprint(tx, strings.Repeat("x", paddingBytes))))
		} else {
			l.Add(tx, nil)
		}
	}
}

// requireReadRange checks that l.Read(from) visits the transactions wantFirst through wantLast.
func requireReadRange(t *testing.T, l *Log, from, wantFirst, wantLast dfs.TxID) {
	t.Helper()
	next := wantFirst
	a, b := l.Read(from, func(tx dfs.TxID, rec []byte) bool {
		require.Equal(t, next, tx)
		want := ""
		if tx%3 == 0 {
			want = fmt.Sprint(tx)
		}
		require.Equal(t, want, strings.TrimRight(string(rec), "x"))
		next++
		return true
	})
	require.Equal(t, []dfs.TxID{wantFirst, wantLast}, []dfs.TxID{a, b})
}

func TestReadReturnsRangesAndGaps(t *testing.T) {
	fs := vfs.NewMem()
	l := openTestLog(t, fs, 0, 1000)
	requireReadRange(t, l, 1, 0, 0)
	addTransactions(l, 100, 0)
	requireReadRange(t, l, 0, 1, 100)
	requireReadRange(t, l, 50, 50, 100)
	requireReadRange(t, l, 101, 0, 0)
	l.EndChunk()
	addTransactions(l, 150, 0)
	l.Flush(100)
	requireReadRange(t, l, 50, 50, 150)
	a, b := l.Read(10, func(tx dfs.TxID, _ []byte) bool { return tx < 20 })
	require.Equal(t, []dfs.TxID{10, 20}, []dfs.TxID{a, b})
	l.Add(160, []byte("160")) // the skipped TxIDs stand for Raft's own entries
	require.EqualValues(t, 160, l.LastTxID())
	a, _ = l.Read(155, func(_ dfs.TxID, rec []byte) bool { return len(rec) == 0 })
	require.EqualValues(t, 155, a)
	l.DiscardEventsThroughTxID(161)       // the namespace was rolled back
	requireReadRange(t, l, 161, 162, 161) // the reader sees a gap, although no later record exists yet
	requireReadRange(t, l, 162, 0, 0)
	l.Add(162, []byte("162"))
	requireReadRange(t, l, 161, 162, 162)
}

// After a restart, events up to the fsimage come from event files, and later ones from edit log
// replay. Event files of another cluster are ignored.
func TestEventsSurviveRestart(t *testing.T) {
	fs := vfs.NewMem()
	l := openTestLog(t, fs, 0, 1000)
	for _, image := range []dfs.TxID{40, 90} {
		addTransactions(l, image, 0)
		l.EndChunk()
		addTransactions(l, image+5, 0)
		l.Flush(image)
	}
	l.Close()

	l = openTestLog(t, fs, 90, 1000)
	requireReadRange(t, l, 1, 1, 90)
	addTransactions(l, 120, 0) // simulate the edit log replay after a restart
	requireReadRange(t, l, 30, 30, 120)
	l.EndChunk()
	l.Flush(120)
	l.Close()

	l = openTestLog(t, fs, 40, 1000) // restart from an older fsimage, as if the newer ones were lost
	requireReadRange(t, l, 1, 1, 40)
	addTransactions(l, 50, 0)
	requireReadRange(t, l, 35, 35, 50)
	l.ResetToImageTxID(40) // simulate installing another NameNode's fsimage
	requireReadRange(t, l, 1, 1, 40)
	l.ResetToImageTxID(70)
	requireReadRange(t, l, 1, 71, 70)
	addTransactions(l, 80, 0)
	requireReadRange(t, l, 1, 71, 80)
	l.EndChunk()
	l.Flush(80)
	l.Close()

	l = New(Options{FS: fs, Dir: "/changes", Keep: 1000, Log: slog.New(slog.DiscardHandler)})
	l.ResetToImageTxID(80)
	l.Open("CID-2")
	defer l.Close()
	requireReadRange(t, l, 1, 81, 80)
	entries, err := fs.ReadDir("/changes")
	require.NoError(t, err)
	require.Empty(t, entries)
}

// The history window keeps its undo records in such files, so a passing error must not cost them.
func TestEventsSurviveReadErrorAtStartup(t *testing.T) {
	fs := faultfs.New(vfs.NewMem())
	l := openTestLog(t, fs, 0, 1000)
	addTransactions(l, 40, 0)
	l.EndChunk()
	l.Flush(40)
	l.Close()

	fs.SetHook(faultfs.FailOn(errors.New("bad cable"), func(op faultfs.Op) bool { return op.Kind == faultfs.Read }))
	l = openTestLog(t, fs, 40, 1000)
	fs.SetHook(nil)
	requireReadRange(t, l, 1, 1, 40)
}

// Old events are discarded to limit memory and disk use. A reader that still wants them sees a gap.
func TestOldEventsAreDiscarded(t *testing.T) {
	fs := vfs.NewMem()
	l := openTestLog(t, fs, 0, 60)
	addTransactions(l, 300, 100_000)
	l.EndChunk()
	l.Flush(300)
	entries, err := fs.ReadDir("/changes")
	require.NoError(t, err)
	require.Less(t, len(entries), 5)
	first, last := l.Read(1, func(dfs.TxID, []byte) bool { return true })
	require.EqualValues(t, 300, last)
	require.Greater(t, first, dfs.TxID(150))
	require.LessOrEqual(t, first, dfs.TxID(240))
	l.Close()

	l = openTestLog(t, fs, 300, 0)
	addTransactions(l, 1000, 100_000)
	require.LessOrEqual(t, len(l.pending), maxMemoryOnlyChunks)
	first, last = l.Read(1, func(dfs.TxID, []byte) bool { return true })
	require.EqualValues(t, 1000, last)
	require.Greater(t, first, dfs.TxID(600))
}

// fullDiskFS is a file system whose Publish always fails.
type fullDiskFS struct{ vfs.FS }

func (fullDiskFS) Publish(string, func(io.Writer) error) error { return errors.New("the disk is full") }

// If an event file cannot be written or read, readers see a gap in the TxIDs and no call blocks.
func TestLostEventFilesAppearAsGaps(t *testing.T) {
	l := openTestLog(t, fullDiskFS{vfs.NewMem()}, 0, 1000)
	addTransactions(l, 50, 0)
	l.EndChunk()
	addTransactions(l, 60, 0)
	l.Flush(50)
	requireReadRange(t, l, 1, 51, 60)

	fs := vfs.NewMem()
	l = openTestLog(t, fs, 0, 1000)
	for _, at := range []dfs.TxID{10, 20, 30} {
		addTransactions(l, at, 0)
		l.EndChunk()
		l.Flush(at)
	}
	f, err := fs.OpenWrite("/changes/" + chunkFileName(11, 20))
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{99}, 30)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	a, b := l.Read(5, func(dfs.TxID, []byte) bool { return true })
	require.Equal(t, []dfs.TxID{5, 10}, []dfs.TxID{a, b})
	requireReadRange(t, l, 11, 21, 30)
}

func TestWaitWakesOnNewEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openTestLog(t, vfs.NewMem(), 0, 1000)
		addTransactions(l, 3, 0)
		require.NoError(t, l.Wait(t.Context(), 2))
		woken := make(chan error)
		go func() { woken <- l.Wait(t.Context(), 3) }()
		synctest.Wait()
		l.Add(4, nil) // a transaction without events wakes no reader
		synctest.Wait()
		l.Add(5, []byte("x"))
		require.NoError(t, <-woken)
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, l.Wait(short, 5), context.DeadlineExceeded)
	})
}

func FuzzDecode(f *testing.F) {
	c := chunk{first: 7}
	c.appendRecord([]byte("abc"))
	c.appendRecord(nil)
	f.Add(c.encode("CID-1"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, cluster, err := decodeChunk(b)
		if err != nil {
			require.True(t, dfs.Is(err, dfs.Corrupt))
			return
		}
		n := 0
		for range c.recordsFrom(0) {
			n++
		}
		require.Equal(t, c.count, n)
		again, same, err := decodeChunk(c.encode(cluster))
		require.NoError(t, err)
		require.Equal(t, cluster, same)
		require.Equal(t, c.data, again.data)
	})
}

// Discarding an unwritten chunk must wake a Flush that waits for it. A checkpoint once hung on
// this.
func TestDiscardingUnwrittenChunkUnblocksFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Options{FS: vfs.NewMem(), Dir: "/changes", Keep: 1000})
		l.cluster = "c" // set the cluster ID without starting the writer goroutine
		l.Add(1, []byte("x"))
		l.EndChunk()
		ended := make(chan bool)
		go func() {
			l.Flush(1)
			close(ended)
		}()
		synctest.Wait()
		l.DiscardEventsThroughTxID(1)
		<-ended
	})
}

// The NameNode goes on without a stalled name directory, and may save a checkpoint meanwhile.
func TestEventsOutlastStalledDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(vfs.NewMem())
		l := openTestLog(t, faults, 0, 1000)
		checkpoint := func(tx dfs.TxID) {
			addTransactions(l, tx, 0)
			l.EndChunk()
			l.Flush(tx)
		}
		checkpoint(100)
		faults.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: vfs.ErrStalled} })
		checkpoint(200)
		faults.SetHook(nil)
		time.Sleep(2 * stallRetryInterval)
		requireReadRange(t, openTestLog(t, faults, 200, 1000), 1, 1, 200)
	})
}
