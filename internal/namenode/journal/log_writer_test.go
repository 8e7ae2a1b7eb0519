package journal

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

func readDurableWatermark(t *testing.T, disk *vfs.Mem) *watermark {
	t.Helper()
	mark, err := readLogWatermarkFile(disk.CrashClone(vfs.Choice{}), "/a/current", cluster)
	require.NoError(t, err)
	return mark
}

// A busy journal syncs its watermark once per SyncMarkerDelay. One that becomes idle syncs it once
// more, and then leaves the disk alone. Close syncs it too.
func TestWatermarkSyncsAreTimelyAndRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newFormattedFS(t, "/a")
		faults := faultfs.New(disk)
		opt := testOptions(faults, newListMachine(), "/a")
		opt.SyncMarkerDelay = time.Second
		j := mustOpen(t, opt)
		faults.ResetTrace()
		for n := range uint64(30) {
			proposeNumberedRecords(t, j, n, n)
			<-time.After(opt.SyncMarkerDelay / 10)
		}
		require.InDelta(t, 3, strings.Count(faults.TraceText(), "sync /a/current/watermark"), 1)
		<-time.After(opt.SyncMarkerDelay)
		mark := readDurableWatermark(t, disk)
		require.EqualValues(t, 30, mark.durable)
		require.NoError(t, j.runOnLogWriter(func() error {
			require.Equal(t, j.dirs[0].log.Size(), mark.end)
			return nil
		}))

		faults.ResetTrace()
		<-time.After(time.Minute)
		require.Empty(t, faults.TraceText())
		proposeNumberedRecords(t, j, 30, 31)
		require.NoError(t, j.Close())
		require.EqualValues(t, 32, readDurableWatermark(t, disk).durable)
	})
}

// An ID floor that is not durable must not be acknowledged, or a restart could reuse IDs.
func TestFailedWatermarkWriteIsNotAcknowledged(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		faults := faultfs.New(newFormattedFS(t, "/a"))
		j := mustOpen(t, testOptions(faults, newListMachine(), "/a"))
		faults.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == kind }))
		require.ErrorIs(t, j.SetFloors(background, Floors{BlockID: 1}), syscall.EIO)
		require.Zero(t, j.Floors())
		_ = j.Close() // the journal has stopped
	}
}

func TestInconsistentWatermarkIsRefused(t *testing.T) {
	le := binary.LittleEndian
	for name, c := range map[string]struct {
		offset int
		value  uint32
		want   dfs.Kind
	}{
		"another magic":   {0, 1, dfs.Corrupt},
		"version 0":       {8, 0, dfs.IncorrectVersion},
		"newer version":   {8, watermarkVersion + 1, dfs.IncorrectVersion},
		"too short":       {12, 3, dfs.Corrupt},
		"too long":        {12, watermarkSlotSize + 1, dfs.Corrupt},
		"too many epochs": {72, 1, dfs.Corrupt},
	} {
		slot := new(watermark).appendEncodedSlot(nil, 1, 4)
		le.PutUint32(slot[c.offset:], c.value)
		le.PutUint32(slot[startsOffset:], crc32.Checksum(slot[:startsOffset], protocol.Castagnoli))
		file := make([]byte, watermarkSize)
		copy(file, slot)
		_, err := decodeWatermarkFile(file, 4)
		require.Equal(t, c.want, dfs.ErrorKind(err), name)
	}
}

// contendedLock is a lock that counts the goroutines that wait for it.
type contendedLock struct {
	held    chan struct{}
	waiters chan struct{}
}

func (l contendedLock) Unlock() { <-l.held }

func (l contendedLock) Lock() {
	l.waiters <- struct{}{}
	l.held <- struct{}{}
	<-l.waiters
}

// The committer applies a batch itself only while the applier has nothing to do. If both waited for
// the lock, they could apply two batches, or a batch and a checkpoint, in either order.
func TestOnlyOneGoroutineAppliesAtATime(t *testing.T) {
	for _, checkpoint := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			faults, m := faultfs.New(newFormattedFS(t, "/a")), newListMachine()
			lock := contendedLock{make(chan struct{}, 1), make(chan struct{}, 2)}
			opt := testOptions(faults, m, "/a")
			opt.Lock = lock
			j := mustOpen(t, opt)
			proposeNumberedRecords(t, j, 1, 1)
			lock.Lock()
			gate := make(chan struct{})
			faults.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Stall: gate} })
			if checkpoint {
				go func() { _, _ = j.Checkpoint(background) }()
			} else {
				require.NoError(t, j.Post(encodeNumberRecord(2)))
			}
			synctest.Wait()
			require.NoError(t, j.Post(encodeNumberRecord(3)))
			close(gate)
			synctest.Wait()
			require.Len(t, lock.waiters, 1)
			lock.Unlock()
			require.NoError(t, j.Close())
			require.IsIncreasing(t, m.list)
		})
	}
}

// A batch must fit the edit log's limit however large the queued records are, and the queue must
// not hold more than its byte limit.
func TestQueueLimitsItsBytesAndThoseOfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, record := newProposalQueue(), make([]byte, dfs.MaxRecord+1)
		require.Equal(t, dfs.IllegalArgument, dfs.ErrorKind(q.proposeAsync(record)))
		for _, size := range []int{maxBatchBytes + 1, maxBatchBytes - 1, 1, 1} {
			require.NoError(t, q.proposeAsync(record[:size]))
		}
		for _, want := range []int{1, 2, 1} {
			require.False(t, q.isOpenAndEmpty())
			batch, _, _ := q.takeBatch(nil, 10)
			require.Len(t, batch, want)
		}
		require.True(t, q.isOpenAndEmpty())

		const fitting = maxWaitingBytes / maxBatchBytes
		go func() {
			for q.proposeAsync(record[:maxBatchBytes]) == nil {
			}
		}()
		for range 2 {
			synctest.Wait()
			require.Equal(t, fitting, q.size())
			_, _, _ = q.takeBatch(nil, 1)
		}
		q.close(errClosed)
	})
}
