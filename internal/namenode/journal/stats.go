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

func (r *durableState) setIDFloors(f Floors) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.floors = f
}

func (r *durableState) idFloors() Floors {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.floors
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

func (c *statsRecorder) copyStats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Dirs = append([]DirStats(nil), c.stats.Dirs...)
	return s
}

func (c *statsRecorder) recordBatch(txns, bytes int, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Txns += uint64(txns)
	c.stats.Batches++
	c.stats.BatchBytes += uint64(bytes)
	c.stats.MaxBatch = max(c.stats.MaxBatch, txns)
	c.stats.SyncTime.add(took)
}

// recordRecovery initializes the counters from the result of recovery.
func (c *statsRecorder) recordRecovery(r *recovery, segmentStart dfs.TxID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.LastTx = r.last
	c.stats.Replayed = r.replayedTxns
	c.stats.Segment = segmentStart
	c.stats.Checkpoint = CheckpointStats{TxID: r.image.TxID, Bytes: r.image.Size}
	if file, err := r.fs.Stat(r.image.dir.cur + "/" + r.image.Name); err == nil {
		c.stats.Checkpoint.At = file.ModTime // if Stat fails, the checkpoint time stays unknown
	}
}

func (c *statsRecorder) recordCurrentSegment(first dfs.TxID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Segment = first
}

func (c *statsRecorder) recordAppliedTxID(last dfs.TxID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.LastTx = last
}

func (c *statsRecorder) recordCheckpoint(txid dfs.TxID, start time.Time, bytes int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.stats.CheckpointErr = err.Error()
		return
	}
	c.stats.Checkpoints++
	c.stats.CheckpointErr = ""
	c.stats.Checkpoint = CheckpointStats{TxID: txid, At: start, Duration: time.Since(start), Bytes: bytes}
}

func (c *statsRecorder) recordDirStatus(dir string, alive bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := DirStats{Dir: dir, Alive: alive}
	if err != nil {
		d.Err = err.Error()
	}
	for i := range c.stats.Dirs {
		if c.stats.Dirs[i].Dir == dir {
			c.stats.Dirs[i] = d
			return
		}
	}
	c.stats.Dirs = append(c.stats.Dirs, d)
}
