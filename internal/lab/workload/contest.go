package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/wire/datatransfer"
)

// The number of clients that race on the same two paths, and of operations per client. To keep the
// linearizability check fast, a client also stops at its first call with an unknown outcome.
const (
	numContestants   = 3
	opsPerContestant = 5
)

// contest is a race between several clients on two paths that nothing else uses. It records their
// calls for a linearizability check.
type contest struct {
	dir       *Dir
	prefix    string // the two paths are prefix+"a" and prefix+"b"
	blockSize int64
	expiry    time.Time // the earliest time at which a lease can expire

	mu        sync.Mutex
	calls     []call
	clock     int64 // logical time, because virtual time may stand still between calls
	leases    int   // number of leases requested
	recovered bool  // whether a client has asked for lease recovery
}

func (co *contest) path(pathIndex int) string { return fmt.Sprintf("%s%c", co.prefix, 'a'+pathIndex) }

// runAndRecordCall runs send, which may fill in c's results, and records c for the linearizability
// check. It returns send's error only if the call's outcome is unknown.
func (co *contest) runAndRecordCall(c call, send func(*call) error) (answer, error) {
	co.mu.Lock()
	co.clock++
	c.begin = co.clock
	co.mu.Unlock()

	err := send(&c)

	co.mu.Lock()
	defer co.mu.Unlock()
	co.clock++
	c.end = co.clock
	c.answer = classifyAnswer(c.verb, err)
	c.revocable = co.recovered || !time.Now().Before(co.expiry) || c.answer == answerUnknown
	co.calls = append(co.calls, c)
	if c.answer == answerUnknown {
		return c.answer, err
	}
	return c.answer, nil
}

// classifyAnswer maps a client call's error to a response that the sequential model can check.
func classifyAnswer(callVerb verb, err error) answer {
	switch kind := dfs.ErrorKind(err); {
	case err == nil:
		return answerOK
	case callVerb == verbSync || callVerb == verbClose || callVerb == verbAbandon:
		return answerUnknown // some of the bytes may have been written
	case strings.Contains(err.Error(), "deleted concurrently"):
		return answerUnknown // a retried append, whose first attempt succeeded
	case kind == dfs.NotFound:
		return answerNotFound
	case kind == dfs.AlreadyExists:
		return answerExists
	case kind == dfs.BeingCreated || kind == dfs.RecoveryInProgress:
		return answerOpen
	case kind == dfs.IllegalArgument && callVerb == verbTruncate:
		return answerTooShort
	}
	return answerUnknown
}

func (co *contest) nextLeaseNumber() int {
	co.mu.Lock()
	defer co.mu.Unlock()
	co.leases++
	return co.leases
}

// markLeasesRevocable records that lease recovery may close a writer's file from now on.
func (co *contest) markLeasesRevocable() {
	co.mu.Lock()
	defer co.mu.Unlock()
	co.recovered = true
}

// WaiveContestSyncs allows a file on which clients have raced to lack its synced bytes. Call it if
// fsck shows the file's length as unproven. It does nothing for any other path.
func (w *Workload) WaiveContestSyncs(file string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, race := range w.contests {
		if file != race.path(0) && file != race.path(1) {
			continue
		}

		race.mu.Lock()
		for i := range race.calls { // the file may have had either name
			race.calls[i].isWaived = true
		}
		race.mu.Unlock()
	}
}

// check returns a violation unless the client calls recorded so far are linearizable.
func (co *contest) check() *Violation {
	co.mu.Lock()
	calls := slices.Clone(co.calls)
	co.mu.Unlock()
	return checkHistory(co.prefix, calls)
}

// runContest has several clients make concurrent random calls on two new paths, and checks that the
// calls are linearizable. Verify later reads both paths and repeats the check.
func (r *opRun) runContest(ctx context.Context) error {
	dir := r.pickDir()
	race := &contest{
		dir:       dir,
		prefix:    path.Join(dir.Path, contestsDir, r.w.newUniqueName()),
		blockSize: r.w.cfg.BlockSize,
		expiry:    time.Now().Add(r.w.cfg.LeaseSoftLimit),
	}

	r.setResultPath(dir, race.prefix)
	r.w.mu.Lock()
	r.w.contests = append(r.w.contests, race)
	r.w.mu.Unlock()

	errs := make([]error, numContestants)
	var running sync.WaitGroup
	for i := range numContestants {
		racer := &contestant{contest: race, id: i, rng: rand.New(rand.NewPCG(r.rng.Uint64(), 0))}
		running.Go(func() { errs[i] = racer.createFileAndRunOps(ctx, r.cfg) })
	}
	running.Wait()

	r.w.recordViolation(race.check())
	return errors.Join(errs...)
}

// contestant is one of the clients that race on the same two paths.
type contestant struct {
	contest *contest
	id      int
	rng     *rand.Rand
	client  *client.Client
}

// createFileAndRunOps opens a client, tries to create the shared file, and runs random operations.
func (co *contestant) createFileAndRunOps(ctx context.Context, cfg client.Config) (err error) {
	if co.client, err = client.Open(cfg); err != nil {
		return err
	}
	defer closeClients(co.client)

	err = co.write(ctx, verbCreate, 0)
	for i := 1; i < opsPerContestant && err == nil; i++ {
		if err = co.sleepRandomly(ctx); err == nil {
			err = co.runRandomOp(ctx)
		}
	}
	if errors.Is(err, errWriteFailed) {
		return nil
	}
	return err
}

// errWriteFailed stops a racing client whose write has failed. It does not count as Unavailable,
// because another client may have recovered the lease or deleted the file.
var errWriteFailed = errors.New("the write has failed")

// sleepRandomly waits for a random time of up to 64 ms, so that calls overlap in many ways.
func (co *contestant) sleepRandomly(ctx context.Context) error {
	limit := time.Millisecond << (2 * co.rng.IntN(4))
	return backoff.Sleep(ctx, time.Duration(co.rng.Int64N(int64(limit))))
}

func (co *contestant) runRandomOp(ctx context.Context) error {
	race := co.contest
	pathIndex := co.rng.IntN(4) / 3 // pick the first path 3 times out of 4
	c := call{client: co.id, name: pathIndex}
	var send func(*call) error

	switch choice := co.rng.IntN(16); {
	case choice < 5 || choice < 7 && race.dir.Striped:
		return co.write(ctx, verbAppend, pathIndex)
	case choice < 7:
		c.verb = verbTruncate
		c.length = co.rng.IntN(checksumChunk)
		send = func(c *call) error {
			_, err := co.client.Truncate(ctx, race.path(pathIndex), int64(c.length))
			return err
		}
	case choice == 7:
		return co.write(ctx, verbCreate, pathIndex)
	case choice == 8:
		return co.write(ctx, verbOverwrite, pathIndex)
	case choice == 9:
		c.verb = verbRename
		send = func(*call) error {
			opt := client.RenameOptions{Overwrite: true}
			return co.client.Rename(ctx, race.path(pathIndex), race.path(1-pathIndex), opt)
		}
	case choice == 10:
		c.verb = verbDelete
		send = func(*call) error { return deletePath(ctx, co.client, race.path(pathIndex)) }
	case choice < 13:
		race.markLeasesRevocable()
		_, _ = co.client.RecoverLease(ctx, race.path(pathIndex)) // only its effect on other calls matters
		return nil
	default:
		return co.queryClosedAndLength(ctx, pathIndex)
	}

	_, err := race.runAndRecordCall(c, send)
	return err
}

// queryClosedAndLength asks whether a file is closed, and then for its length.
func (co *contestant) queryClosedAndLength(ctx context.Context, pathIndex int) error {
	race := co.contest
	isClosedCall := call{client: co.id, verb: verbIsClosed, name: pathIndex}
	_, err := race.runAndRecordCall(isClosedCall, func(*call) error {
		closed, err := co.client.IsFileClosed(ctx, race.path(pathIndex))
		if err == nil && !closed {
			return dfs.Errorf(dfs.BeingCreated, "%s is open", race.path(pathIndex))
		}
		return err
	})
	if err != nil {
		return err
	}

	statCall := call{client: co.id, verb: verbStat, name: pathIndex}
	_, err = race.runAndRecordCall(statCall, func(c *call) error {
		status, err := co.client.Stat(ctx, race.path(pathIndex))
		if err == nil {
			c.length = int(status.Length)
		}
		return err
	})
	return err
}

// write creates, overwrites or appends to a file, depending on openVerb. If the open succeeds, it
// writes and syncs some bytes, then writes more and closes the file. Both steps need the lease.
func (co *contestant) write(ctx context.Context, openVerb verb, pathIndex int) error {
	race := co.contest
	data := generateData(co.rng, race.prefix, 2+co.rng.IntN(2*checksumChunk))
	open := call{
		client: co.id,
		verb:   openVerb,
		name:   pathIndex,
		lease:  race.nextLeaseNumber(),
		data:   string(data),
	}

	var out *client.Writer
	got, err := race.runAndRecordCall(open, func(c *call) (err error) {
		if out, err = co.open(ctx, openVerb, race.path(pathIndex)); err == nil {
			c.length = int(out.Size())
		}
		return err
	})
	if got != answerOK {
		return err
	}

	openedSize := int(out.Size())
	writeAndFinish := func(callVerb verb, data []byte, finish func() error) error {
		c := call{client: co.id, verb: callVerb, name: pathIndex, lease: open.lease}
		c.length = int(out.Size()) + len(data)
		_, err := race.runAndRecordCall(c, func(c *call) error {
			isReopening := openVerb == verbAppend && int(out.Size()) == openedSize
			if _, err := out.Write(data); err != nil {
				if isReopening { // a writer that finds too few DataNodes closes the file again
					c.verb = verbAbandon
				}
				return err
			}
			return finish()
		})
		if err != nil {
			return errWriteFailed
		}
		return nil
	}

	// A striped file cannot be synced, so all its data goes with the close.
	if !race.dir.Striped {
		half := len(data) / 2
		err = writeAndFinish(verbSync, data[:half], func() error { return out.Sync(false) })
		data = data[half:]
	}
	if err == nil {
		err = co.sleepRandomly(ctx)
	}
	if err == nil {
		err = writeAndFinish(verbClose, data, out.Close)
	}

	// The imitation of hdfs-native asks the NameNode to close the file, and ignores the result.
	if err != nil && datatransfer.ImitationOf(ctx) == datatransfer.ImitateNative {
		abandon := call{client: co.id, verb: verbAbandon, name: pathIndex, lease: open.lease}
		_, _ = race.runAndRecordCall(abandon, func(*call) error { // this only returns errWriteFailed
			return errors.Join(out.Abort(), errWriteFailed)
		})
		return err
	}
	return errors.Join(err, out.Abort())
}

func (co *contestant) open(ctx context.Context, callVerb verb, path string) (*client.Writer, error) {
	race := co.contest
	if callVerb == verbAppend {
		return co.client.Append(ctx, path, client.AppendOptions{NewBlock: race.dir.Striped})
	}
	return co.client.Create(ctx, path, client.CreateOptions{
		Overwrite:   callVerb == verbOverwrite,
		Replication: uint16(race.dir.Replication),
		BlockSize:   race.blockSize,
	})
}
