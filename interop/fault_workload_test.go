package interop

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	// The workload starts a round of operations at every interval, whether or not the earlier ones
	// have ended. Both systems therefore get the same operations at the same stage of a fault.
	roundInterval  = 5 * time.Second
	workloadRounds = 18
	workloadLength = workloadRounds * roundInterval

	// operationLimit is the time after which an operation counts as failed.
	operationLimit = 3 * time.Minute

	// With five DataNodes, these numbers make it almost certain that a fault hits a reader and an
	// open file.
	readsPerRound = 6
	logCount      = 6
)

// trackedFile is a file of the workload. Only one goroutine at a time uses it, unless all only read.
type trackedFile struct {
	path    string
	flush   string // for a log, "hflush" or "hsync"
	acked   []byte // the bytes that a flush, sync or close has acknowledged
	durable int    // how many of them a sync or close has acknowledged
	open    bool
	exists  bool // a write has succeeded, even if a power failure has undone it
}

// faultWorkload runs operations through one remote client, and records how they end.
type faultWorkload struct {
	t                         *testing.T
	client                    string
	rounds                    int
	began                     time.Time
	inputs, appended, created []*trackedFile
	logs                      []*trackedFile // these stay open, like write-ahead logs

	mu      sync.Mutex
	outcome faultOutcome
}

// prepareFaultWorkload writes the files that the workload needs.
func prepareFaultWorkload(t *testing.T, client string, rounds int) *faultWorkload {
	w := &faultWorkload{t: t, client: client, rounds: rounds, outcome: faultOutcome{Operations: map[string]operationStats{}}}
	newFiles := func(name string, n int) (files []*trackedFile) {
		for i := range n {
			files = append(files, &trackedFile{path: fmt.Sprintf("/%s/%s%d", client, name, i)})
		}
		return files
	}
	w.inputs, w.logs = newFiles("input", 3*readsPerRound), newFiles("log", logCount)
	w.appended, w.created = newFiles("appended", rounds), newFiles("created", rounds)
	ctx, cancel := context.WithTimeout(t.Context(), startupLimit)
	defer cancel()
	for _, f := range slices.Concat(w.inputs, w.appended) {
		require.NoError(t, w.openAndWrite(ctx, f, "create", "close", 1000))
	}
	return w
}

// openLog must be called just before the fault, because a pipeline's timeouts count from its last
// packet.
func (w *faultWorkload) openLog(i int) {
	log := w.logs[i]
	log.flush = []string{"hflush", "hsync"}[i%2]
	require.NoError(w.t, w.openAndWrite(w.t.Context(), log, "create", log.flush, 1000))
}

func (w *faultWorkload) listFiles() []*trackedFile {
	return slices.Concat(w.inputs, w.appended, w.created, w.logs)
}

// remoteClientHTTP opens a connection for each request, because a server may close an idle one.
var remoteClientHTTP = http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// callClient has the remote client run an operation; see internal/test/remoteclient.
func (w *faultWorkload) callClient(ctx context.Context, operation, path string, data []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+remoteClientAddrs[w.client]+"/"+operation+path, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	resp, err := remoteClientHTTP.Do(req)
	if err != nil {
		assert.Error(w.t, ctx.Err(), "the remote client has failed: %v", err)
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %.400q", operation, path, body)
	}
	return body, err
}

// openAndWrite calls open, which is "create" or "append", and then write.
func (w *faultWorkload) openAndWrite(ctx context.Context, f *trackedFile, open, finish string, size int) error {
	f.open = true // even a call that fails may open the file
	if _, err := w.callClient(ctx, open, f.path, nil); err != nil {
		return err
	}
	return w.write(ctx, f, finish, size)
}

// write adds random bytes to an open file, and calls finish: "hflush", "hsync" or "close".
func (w *faultWorkload) write(ctx context.Context, f *trackedFile, finish string, size int) error {
	data := make([]byte, size)
	rand.Read(data)
	if _, err := w.callClient(ctx, finish, f.path, data); err != nil {
		return err
	}
	f.acked = append(f.acked, data...)
	if finish != "hflush" {
		f.durable = len(f.acked)
	}
	f.exists = true
	f.open = finish != "close"
	return nil
}

// countMissingBytes reads a file, and returns how many of its acknowledged bytes it did not get.
func (w *faultWorkload) countMissingBytes(ctx context.Context, f *trackedFile) (int, error) {
	data, err := w.callClient(ctx, "read", f.path, nil)
	same := 0
	for same < min(len(data), len(f.acked)) && data[same] == f.acked[same] {
		same++
	}
	if err == nil && same < len(f.acked) {
		err = fmt.Errorf("%s has only %d of its %d bytes", f.path, same, len(f.acked))
	}
	return len(f.acked) - same, err
}

// measure runs one operation of the given kind, and reports whether it has succeeded.
func (w *faultWorkload) measure(kind string, operation func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(w.t.Context(), operationLimit)
	defer cancel()
	began := time.Now()
	err := operation(ctx)
	at, took := roundToSeconds(began.Sub(w.began)), roundToSeconds(time.Since(began))
	if err != nil || took > 5 {
		w.t.Logf("%s: %s's client: %s at %d s took %d s: %v", began.Format(time.TimeOnly), w.client, kind, at, took, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	stats := w.outcome.Operations[kind]
	stats.Count++
	stats.Longest = max(stats.Longest, took)
	if err != nil {
		stats.Failed++
		stats.LastFailure = max(stats.LastFailure, at)
	}
	w.outcome.Operations[kind] = stats
	return err == nil
}

func roundToSeconds(d time.Duration) int { return int(d.Round(time.Second).Seconds()) }

// waitForRound waits until a round is due. The first begins a second after the fault.
func (w *faultWorkload) waitForRound(round int) {
	<-time.After(time.Until(w.began.Add(time.Second + time.Duration(round)*roundInterval)))
}

// runRounds runs the operations on closed files and directories, and waits for them.
func (w *faultWorkload) runRounds() {
	var running sync.WaitGroup
	start := func(kind string, operation func(context.Context) error) {
		running.Go(func() { w.measure(kind, operation) })
	}
	for round := range w.rounds {
		w.waitForRound(round)
		start("mkdirs", func(ctx context.Context) error {
			_, err := w.callClient(ctx, "mkdirs", fmt.Sprintf("/%s/dir%d", w.client, round), nil)
			return err
		})
		start("create", func(ctx context.Context) error {
			// Redoubt's client sends a small block in one message, and a larger one in packets.
			return w.openAndWrite(ctx, w.created[round], "create", "close", []int{4000, 200_000}[round%2])
		})
		start("append", func(ctx context.Context) error {
			return w.openAndWrite(ctx, w.appended[round], "append", "close", 1000)
		})
		for i := range readsPerRound {
			start("read", func(ctx context.Context) error {
				_, err := w.countMissingBytes(ctx, w.inputs[(round*readsPerRound+i)%len(w.inputs)])
				return err
			})
		}
	}
	running.Wait()
}

// writeLog writes to a log in every round, and closes it in the last. It stops at the first error.
func (w *faultWorkload) writeLog(log *trackedFile) {
	for round := range w.rounds {
		w.waitForRound(round)
		finish := log.flush
		if round == w.rounds-1 {
			finish = "close"
		}
		if !w.measure("flush", func(ctx context.Context) error { return w.write(ctx, log, finish, 5000) }) {
			return
		}
	}
}

// recoverLease closes a file whose writer has failed.
func (w *faultWorkload) recoverLease(ctx context.Context, f *trackedFile) error {
	return retryUntilDone(ctx, 4*time.Second, func() error {
		_, err := w.callClient(ctx, "recoverLease", f.path, nil)
		f.open = err != nil
		return err
	})
}

// runDuringFault runs the workload while its logs are open.
func (w *faultWorkload) runDuringFault() {
	w.began = time.Now()
	var running sync.WaitGroup
	for _, log := range w.logs {
		running.Go(func() { w.writeLog(log) })
	}
	w.runRounds()
	running.Wait()
}

// runAfterCrash waits for the end of safe mode, and then recovers the logs beside the workload.
func (w *faultWorkload) runAfterCrash() {
	w.began = time.Now()
	w.measure("safe mode", func(ctx context.Context) error { return waitForNameNodeState(ctx, "FSState", "Operational") })
	w.began = time.Now()
	var running sync.WaitGroup
	for _, log := range w.logs {
		running.Go(func() {
			w.measure("lease recovery", func(ctx context.Context) error { return w.recoverLease(ctx, log) })
		})
	}
	w.runRounds()
	running.Wait()
}

// forgetUnsyncedBytes drops the bytes that no file system promises to keep in a power failure.
func (w *faultWorkload) forgetUnsyncedBytes() {
	for _, f := range w.listFiles() {
		f.acked = f.acked[:f.durable]
	}
}

// countLostBytes records how many files and acknowledged bytes cannot be read in operationLimit.
// It recovers the lease of an open file only if a read has failed.
func (w *faultWorkload) countLostBytes() {
	ctx, cancel := context.WithTimeout(w.t.Context(), operationLimit)
	defer cancel()
	var running sync.WaitGroup
	for _, f := range w.listFiles() {
		if !f.exists {
			continue
		}
		running.Go(func() {
			lost := len(f.acked)
			err := retryUntilDone(ctx, 10*time.Second, func() error {
				missing, err := w.countMissingBytes(ctx, f)
				lost = min(lost, missing)
				if err != nil && f.open {
					_, recoveryErr := w.callClient(ctx, "recoverLease", f.path, nil)
					err = errors.Join(err, recoveryErr)
				}
				return err
			})
			if err != nil {
				w.t.Logf("%s's client: %d bytes are lost: %v", w.client, lost, err)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.outcome.LostBytes += lost
			if err != nil {
				w.outcome.Unreadable++
			}
		})
	}
	running.Wait()
}

// faultWorkloads has the workload of each client.
type faultWorkloads []*faultWorkload

// openLogs lets the clients take turns, because Hadoop leaves a DataNode out of new pipelines while
// it is the only one to have reported the earlier ones as load.
func (all faultWorkloads) openLogs() {
	for i := range logCount {
		for _, w := range all {
			w.openLog(i)
		}
	}
}

// start runs a step of each workload in the background.
func (all faultWorkloads) start(step func(*faultWorkload)) *sync.WaitGroup {
	var running sync.WaitGroup
	for _, w := range all {
		running.Go(func() { step(w) })
		w.t.Cleanup(running.Wait)
	}
	return &running
}

// collectResults counts the lost bytes, and returns the outcome for each client.
func (all faultWorkloads) collectResults(fault string, dataNodes int, system string) (results faultResults) {
	all.start((*faultWorkload).countLostBytes).Wait()
	for _, w := range all {
		results = append(results, faultResult{faultCell{fault, dataNodes, system, w.client}, w.outcome})
	}
	return results
}

// retryUntilDone calls try until it succeeds or ctx is done, and returns its last error.
func retryUntilDone(ctx context.Context, interval time.Duration, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(interval):
		}
	}
}

func dialAndClose(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}
