package journal

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
)

// Stats holds a journal's counters since Open.
type Stats struct {
	LastTx        dfs.TxID // last transaction that is durable and applied
	Replayed      int64    // transactions applied from the log by Open
	Txns          uint64   // transactions committed
	Batches       uint64   // batches committed, each with one sync per directory
	BatchBytes    uint64   // total size of the committed batches in bytes
	MaxBatch      int      // largest number of transactions in one batch
	SyncTime      Histogram
	Checkpoints   uint64
	Checkpoint    CheckpointStats // the last successful checkpoint; initially the loaded image
	CheckpointErr string          // why the last checkpoint failed; empty after a success
	Segment       dfs.TxID        // first TxID of the in-progress segment
	Waiting       int             // proposals queued for a batch
	Dirs          []DirStats
}

// CheckpointStats describes one checkpoint.
type CheckpointStats struct {
	TxID     dfs.TxID
	At       time.Time
	Duration time.Duration
	Bytes    int64 // size of the image file
}

// DirStats describes one name directory.
type DirStats struct {
	Dir   string
	Alive bool
	Err   string // the error that took the directory out of service
}

// durableState publishes the last durable TxID and the minimum block ID and generation stamp to
// other goroutines. txid is atomic so that the log writer never blocks.
type durableState struct {
	txid atomic.Uint64

	mu     sync.Mutex
	floors Floors
}

// raiseIDFloors publishes f, but never lowers a floor: a Raft peer publishes floors when it applies
// them, and its log writer may still be saving earlier ones.
func (s *durableState) raiseIDFloors(f Floors) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floors = s.floors.fieldwiseMax(f)
}

func (s *durableState) idFloors() Floors {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.floors
}

// Histogram counts durations in power-of-two buckets. Counts[i] covers [2^(i-1), 2^i) microseconds,
// and the last bucket also holds everything longer.
type Histogram struct {
	Counts [24]uint64
	Sum    time.Duration
}

func (h *Histogram) add(d time.Duration) {
	i := min(bits.Len64(uint64(d.Microseconds())), len(h.Counts)-1)
	h.Counts[i]++
	h.Sum += d
}

// statsRecorder guards Stats with a mutex.
type statsRecorder struct {
	mu    sync.Mutex
	stats Stats
}

func (sr *statsRecorder) copyStats() Stats {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	s := sr.stats
	s.Dirs = append([]DirStats(nil), sr.stats.Dirs...)
	return s
}

func (sr *statsRecorder) recordBatch(txns, bytes int, took time.Duration) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.stats.Txns += uint64(txns)
	sr.stats.Batches++
	sr.stats.BatchBytes += uint64(bytes)
	sr.stats.MaxBatch = max(sr.stats.MaxBatch, txns)
	sr.stats.SyncTime.add(took)
}

// recordRecovery initializes the counters from the result of recovery.
func (sr *statsRecorder) recordRecovery(r *recovery, segmentStart dfs.TxID) {
	file, err := r.fs.Stat(r.image.dir.cur + "/" + r.image.Name)

	sr.mu.Lock()
	defer sr.mu.Unlock()

	sr.stats.LastTx = r.last
	sr.stats.Replayed = r.replayedTxns
	sr.stats.Segment = segmentStart
	sr.stats.Checkpoint = CheckpointStats{TxID: r.image.TxID, Bytes: r.image.Size}
	if err == nil {
		sr.stats.Checkpoint.At = file.ModTime // if Stat fails, the checkpoint time stays unknown
	}
}

func (sr *statsRecorder) recordCurrentSegment(first dfs.TxID) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.stats.Segment = first
}

func (sr *statsRecorder) recordAppliedTxID(last dfs.TxID) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.stats.LastTx = last
}

func (sr *statsRecorder) recordCheckpoint(txid dfs.TxID, start time.Time, bytes int64, err error) {
	sr.mu.Lock()
	defer sr.mu.Unlock()

	if err != nil {
		sr.stats.CheckpointErr = err.Error()
		return
	}

	sr.stats.Checkpoints++
	sr.stats.CheckpointErr = ""
	sr.stats.Checkpoint = CheckpointStats{TxID: txid, At: start, Duration: time.Since(start), Bytes: bytes}
}

func (sr *statsRecorder) recordDirStatus(dir string, alive bool, err error) {
	sr.mu.Lock()
	defer sr.mu.Unlock()

	status := DirStats{Dir: dir, Alive: alive}
	if err != nil {
		status.Err = err.Error()
	}

	for i := range sr.stats.Dirs {
		if sr.stats.Dirs[i].Dir == dir {
			sr.stats.Dirs[i] = status
			return
		}
	}
	sr.stats.Dirs = append(sr.stats.Dirs, status)
}
