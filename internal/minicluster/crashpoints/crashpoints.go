// Package crashpoints checks the states in which a crash of an application can leave HDFS. It
// backs "fs crashpoints", and its equivalents for Go and Python.
//
// The job runs once, on a minicluster that creates a restore point of each new state. The cluster
// is then rolled back to one after the other, and the check runs there:
//
//	job              create f    write f    close f    create g    delete g
//	crash point   0           1          2          2           3           2
//
// A rollback closes each open file at its logged length, as lease recovery would close it at the
// length on the DataNodes. The recorder makes the two agree, by logging the length of each flush
// before the writer gets its acknowledgement.
//
// The history window could restore the same states. But it would also retain whatever the checks
// write, and each rollback within it makes the next one slower.
package crashpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"redoubt/internal/minicluster"
)

// Defaults for the fields of Test.
const (
	DefaultTimeout   = 2 * time.Minute
	DefaultDataNodes = 3
)

// Step is a setup, a job or a check. Files that it leaves open are closed by lease recovery.
type Step func(context.Context, *minicluster.Cluster) error

// Test describes a crash test. Only Job and Check are required.
type Test struct {
	Cluster           minicluster.Config // Run sets its functions NameNode and DataNode
	Setup, Job, Check Step

	PowerFailure bool          // open files keep only their synced bytes
	MaxPoints    int           // check at most this many points, evenly spaced; 0 means all
	Timeout      time.Duration // for each check

	// Progress is called before each check, with the numbers of points.
	Progress func(checked, failed, total int)
	// Inspect, if set, ends the test at the first failing point. It is called with the cluster in
	// the state that the check has found.
	Inspect func(*minicluster.Cluster, *Report) error
}

// ErrCannotCheck ends a test without a verdict if the error of a check wraps it.
var ErrCannotCheck = errors.New("the test cannot continue")

// Run runs a test on a temporary cluster. An error means that there is no verdict.
func Run(ctx context.Context, t Test) (report *Report, err error) {
	if err := t.validate(); err != nil {
		return nil, err
	}
	t.Timeout = cmp.Or(t.Timeout, DefaultTimeout)

	c, err := startCluster(ctx, t.Cluster, t.PowerFailure)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	if t.Setup != nil {
		if err := t.Setup(ctx, c.Cluster); err != nil {
			return nil, fmt.Errorf("the setup failed: %w", err)
		}
	}

	history, err := c.recordJob(ctx, t.Job)
	if err != nil {
		return nil, err
	}
	return t.checkPoints(ctx, c, history)
}

func (t *Test) validate() error {
	switch {
	case t.Job == nil || t.Check == nil:
		return errors.New("a crash test needs a job and a check")
	case t.MaxPoints < 0 || t.Timeout < 0:
		return errors.New("the number of points and the timeout must not be negative")
	case t.Cluster.NameNodes > 1 || t.Cluster.Dir != "":
		return errors.New("a crash test needs a temporary cluster with one NameNode")
	case t.Cluster.KMS:
		return errors.New("a crash test cannot have a KMS, because a rollback does not restore keys")
	}
	return nil
}

func (t *Test) checkPoints(ctx context.Context, c *cluster, history []Operation) (*Report, error) {
	points := selectPoints(history, t.MaxPoints)
	if t.Inspect == nil {
		// A rollback examines the files that have changed since its point. Going backward, those are
		// few. Going forward, they include all that the first rollback has deleted.
		slices.Reverse(points[1:])
	}

	verdicts := map[int]error{}
	failed := 0

	for i, after := range points {
		if t.Progress != nil {
			t.Progress(i, failed, len(points))
		}

		verdict, err := t.checkPoint(ctx, c, after.Point)
		if err != nil {
			return nil, fmt.Errorf("at the crash point after %q: %w", after.String(), err)
		}
		verdicts[after.Point] = verdict
		if verdict == nil {
			continue
		}

		if i == 0 {
			return nil, fmt.Errorf("the check fails on the job's final state, even without a crash: %w",
				verdict)
		}
		failed++
		if t.Inspect != nil {
			if err := c.restorePoint(ctx, after.Point); err != nil {
				return nil, err
			}
			report := newReport(history, verdicts, t.PowerFailure)
			return report, t.Inspect(c.Cluster, report)
		}
	}
	return newReport(history, verdicts, t.PowerFailure), nil
}

// selectPoints returns an operation for each point to check. The final state comes first, because a
// check that fails there says nothing about crashes. The others follow in the job's order.
func selectPoints(history []Operation, limit int) []Operation {
	final := history[len(history)-1]
	seen := map[int]bool{final.Point: true}
	var others []Operation
	for _, o := range history {
		if !seen[o.Point] {
			seen[o.Point] = true
			others = append(others, o)
		}
	}

	count := len(others)
	if limit > 0 {
		count = min(count, limit-1)
	}
	selected := []Operation{final}
	for i := range count {
		selected = append(selected, others[i*len(others)/count])
	}
	return selected
}

// checkPoint restores a crash point, and returns the check's error there as the verdict.
func (t *Test) checkPoint(ctx context.Context, c *cluster, point int) (verdict, err error) {
	if err := c.restorePoint(ctx, point); err != nil {
		return nil, err
	}

	verdict = t.runCheck(ctx, c.Cluster)
	if errors.Is(verdict, ErrCannotCheck) {
		return nil, verdict
	}
	return verdict, cmp.Or(ctx.Err(), c.checkReversible("check"))
}

// cancelGracePeriod is how long a check has to return after its context has ended.
const cancelGracePeriod = 10 * time.Second

// runCheck runs the check on its own goroutine, since a corrupt state may make it hang or panic.
func (t *Test) runCheck(ctx context.Context, c *minicluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()

	done := make(chan error, 1)
	go func() {
		err := errors.New("the check called runtime.Goexit, as t.Fatal does, instead of returning an error")
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
			done <- err
		}()
		err = t.Check(ctx, c)
	}()

	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		select {
		case err = <-done:
		case <-time.After(cancelGracePeriod):
			err = fmt.Errorf("%w while the check is still running", ErrCannotCheck)
		}
	}

	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errors.Join(fmt.Errorf("timed out after %v", t.Timeout), err)
	}
	return err
}
