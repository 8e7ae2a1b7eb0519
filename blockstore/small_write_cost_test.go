package blockstore

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	"redoubt/internal/emulate/slowfs"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"
)

// smallWrite is an operation of a DataNode, with the most that it may cost on an array of four
// disks. The costs are summed over the disks, and include the drain of the array's log.
type smallWrite struct {
	name string
	// prepare returns a function that performs one operation of the numbered writer.
	prepare func(tb testing.TB, s *Store, writer uint64) func() error
	rounds  int     // serial flushes that a single writer waits for
	calls   float64 // calls of Sync and SyncDir
	kB      float64 // bytes written, in thousands
}

var smallWrites = []smallWrite{
	{name: "hsync", prepare: prepareHsyncs, rounds: 1, calls: 4.5, kB: 22},
	{name: "4KiB-file", prepare: prepareFiles(4 << 10), rounds: 1, calls: 9, kB: 85},
	{name: "append", prepare: prepareAppends, rounds: 2, calls: 13, kB: 40},
}

// costData is what the operations write.
var costData = make([]byte, 16<<20)

func prepareHsyncs(tb testing.TB, s *Store, writer uint64) func() error {
	w, err := s.Create(CreateOptions{Block: testBlock(writer, 5)})
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = w.Close() })

	return func() error { return errors.Join(appendPacket(w, 1000), w.Sync()) }
}

func prepareFiles(size int) func(testing.TB, *Store, uint64) func() error {
	return func(_ testing.TB, s *Store, writer uint64) func() error {
		id := writer << 20
		return func() error {
			id++
			_, err := s.WriteReplica(CreateOptions{Block: testBlock(id, 5)}, costData[:size], nil)
			return err
		}
	}
}

func prepareAppends(tb testing.TB, s *Store, writer uint64) func() error {
	r, err := s.WriteReplica(CreateOptions{Block: testBlock(writer, 5)}, costData[:1000], nil)
	require.NoError(tb, err)

	return func() error {
		w, err := s.Append(r.Block, r.Block.GenStamp+1, r.Block.Length)
		if err != nil {
			return err
		}
		if err := appendPacket(w, 1000); err != nil {
			return err
		}
		r, err = w.Finalize()
		return err
	}
}

// appendPacket adds size bytes to a replica. Like a client, it sends a partial chunk again.
func appendPacket(w *Writer, size int) error {
	length := w.Block().Length
	offset := w.r.sum.alignDownToChunk(length)
	data := costData[:length-offset+int64(size)]
	return w.Write(offset, data, w.r.sum.computeChunkChecksums(data), true)
}

// diskCosts counts what an array asks of its disks.
type diskCosts struct{ calls, logCalls, bytes atomic.Int64 }

func (c *diskCosts) reset() {
	c.calls.Store(0)
	c.logCalls.Store(0)
	c.bytes.Store(0)
}

// openStoreOnCountingArray returns a store on an array of four directories of fs.
func openStoreOnCountingArray(tb testing.TB, fs vfs.FS, logsTails bool) (*Store, *diskCosts) {
	costs, disks := new(diskCosts), faultfs.New(fs)
	disks.SetHook(func(op faultfs.Op) faultfs.Fault {
		disks.ResetTrace() // only the counts are needed
		switch op.Kind {
		case faultfs.Write:
			costs.bytes.Add(int64(op.Len))
		case faultfs.Sync, faultfs.SyncDir:
			costs.calls.Add(1)
			if strings.Contains(op.Name, "/meta/log.") {
				costs.logCalls.Add(1)
			}
		}
		return faultfs.Fault{}
	})

	a, err := array.Open(array.Config{FS: disks, Members: []array.Member{{Dir: "/m0"}, {Dir: "/m1"}, {Dir: "/m2"}, {Dir: "/m3"}}})
	require.NoError(tb, err)
	if logsTails {
		a.EnableTails()
	}
	c := testConfig(a, "/v")
	c.Volumes[0].NoWAL = true
	s, err := Open(c)
	require.NoError(tb, err)
	tb.Cleanup(func() { assert.NoError(tb, errors.Join(s.Close(), a.Close())) })
	return s, costs
}

func TestSmallWritesOnArrayMeetTheirTargets(t *testing.T) {
	const disks, operations = 4, 2000
	for _, write := range smallWrites {
		t.Run(write.name, func(t *testing.T) {
			s, costs := openStoreOnCountingArray(t, vfs.NewMem(), true)
			operate := write.prepare(t, s, 1)
			require.NoError(t, operate()) // the first one creates directories

			// A flush of the log is one round, since the disks work in parallel.
			costs.reset()
			require.NoError(t, operate())
			require.EqualValues(t, write.rounds*disks, costs.logCalls.Load())
			require.Equal(t, costs.logCalls.Load(), costs.calls.Load())

			for range operations - 1 {
				require.NoError(t, operate())
			}
			require.LessOrEqual(t, float64(costs.calls.Load())/operations, write.calls)
			require.LessOrEqual(t, float64(costs.bytes.Load())/operations/1000, write.kB)
		})
	}
}

func TestLargeFileOnArrayCostsNoMoreWithTails(t *testing.T) {
	measure := func(logsTails bool) (calls, bytes int64) {
		s, costs := openStoreOnCountingArray(t, vfs.NewMem(), logsTails)
		require.NoError(t, prepareFiles(4<<10)(t, s, 1)())
		w, err := s.Create(CreateOptions{Block: testBlock(1<<20+2, 5)})
		require.NoError(t, err)

		costs.reset()
		for range 16_000_000 / (64 << 10) {
			require.NoError(t, appendPacket(w, 64<<10))
		}
		_, err = w.Finalize()
		require.NoError(t, err)
		return costs.calls.Load(), costs.bytes.Load()
	}

	calls, bytes := measure(true)
	callsWithout, bytesWithout := measure(false)
	require.Equal(t, callsWithout, calls)
	require.InDelta(t, bytesWithout, bytes, 100) // the records' times vary in length
}

// BenchmarkSmallWritesOnArray reports the costs of each operation, with and without tails. Run it
// with -benchtime 3000x, so that it includes drains and checkpoints. With 16 writers, the targets
// are 1.2 calls for an hsync, and 6 for a file.
func BenchmarkSmallWritesOnArray(b *testing.B) {
	for _, write := range smallWrites {
		for _, writers := range []uint64{1, 16} {
			for _, logsTails := range []bool{false, true} {
				b.Run(fmt.Sprintf("%s/writers=%d/tails=%v", write.name, writers, logsTails), func(b *testing.B) {
					benchmarkSmallWrite(b, write, writers, logsTails)
				})
			}
		}
	}
}

func benchmarkSmallWrite(b *testing.B, write smallWrite, writers uint64, logsTails bool) {
	// The writers can share flushes only if those take time.
	disks := make(map[string]*slowfs.Disk)
	for i := range 4 {
		disks[fmt.Sprint("/m", i)] = slowfs.NewDisk(200<<20, time.Millisecond)
	}
	s, costs := openStoreOnCountingArray(b, slowfs.New(vfs.NewMem(), disks), logsTails)
	var operations []func() error
	for writer := range writers {
		operations = append(operations, write.prepare(b, s, writer+1))
	}

	costs.reset()
	b.ResetTimer()
	var started atomic.Int64
	var wg sync.WaitGroup
	for _, operate := range operations {
		wg.Go(func() {
			for started.Add(1) <= int64(b.N) && assert.NoError(b, operate()) {
			}
		})
	}
	wg.Wait()

	b.ReportMetric(float64(costs.calls.Load())/float64(b.N), "calls/op")
	b.ReportMetric(float64(costs.bytes.Load())/float64(b.N)/1000, "kB/op")
}
