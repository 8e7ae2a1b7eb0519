package minicluster

import (
	"context"
	"time"

	"redoubt/internal/minicluster"
	"redoubt/internal/minicluster/crashpoints"
)

// CrashTest describes a test for CheckCrashPoints. Only Job and Check are required.
//
// The functions are called one at a time, and may use any HDFS client. Each must stop its
// goroutines before it returns. Files that it leaves open are closed by lease recovery.
type CrashTest struct {
	// Config describes the cluster, which has 3 DataNodes by default. It cannot have a Dir, a KMS
	// or several NameNodes.
	Config Config

	// Setup creates the state before the job.
	Setup func(context.Context, *Cluster) error
	// Job is the code under test. It runs once.
	Job func(context.Context, *Cluster) error
	// Check returns an error, or panics, if the state is not acceptable. It may write, which affects
	// no other point. Like a restarted process, it must not use what the job or an earlier check has
	// cached. It runs on its own goroutine, so it must not call t.Fatal.
	Check func(context.Context, *Cluster) error

	// PowerFailure leaves open files with only their synced bytes, instead of the flushed ones.
	PowerFailure bool
	// MaxPoints limits the number of points to check, which are spread over the job. 0 means all.
	MaxPoints int
	// Timeout is the time after which a check's context ends and its point fails. 0 means 2 minutes.
	// A check that does not return then ends the test with an error.
	Timeout time.Duration
}

// CrashReport is the result of CheckCrashPoints.
type CrashReport struct {
	Points  int // distinct states that a crash can leave
	Checked int // less than Points only because of MaxPoints
	Failed  int // points at which the check has failed
	Windows []CrashWindow

	text string
}

// String returns the report as fs crashpoints prints it.
func (r *CrashReport) String() string { return r.text }

// CrashWindow is a period of a job in which a crash makes the check fail.
type CrashWindow struct {
	After, Before string // the operations that enclose it, such as "rename /a -> /b"
	Err           error  // of the check at its first point
}

// CheckCrashPoints runs a job once on a temporary cluster. It then restores the states in which a
// crash of the job could have left the file system, and runs the check there. Such a crash point
// follows every change and every flush, and has the job's leases recovered. Several calls can run
// concurrently.
//
// Failing points are in the report. An error means that there is no verdict: the setup or the job
// has failed, the job has changed nothing, the check fails even on the final state, or a change
// cannot be undone, such as a new snapshot.
func CheckCrashPoints(ctx context.Context, test CrashTest) (*CrashReport, error) {
	result, err := crashpoints.Run(ctx, crashpoints.Test{
		Cluster:      test.Config.toInternalConfig(),
		Setup:        adaptStep(test.Setup),
		Job:          adaptStep(test.Job),
		Check:        adaptStep(test.Check),
		PowerFailure: test.PowerFailure,
		MaxPoints:    test.MaxPoints,
		Timeout:      test.Timeout,
	})
	if err != nil {
		return nil, err
	}

	report := &CrashReport{
		Points:  result.Points,
		Checked: result.Checked,
		Failed:  result.Failed,
		text:    result.Text(crashpoints.DefaultWidth),
	}
	for _, w := range result.Windows {
		after, before := result.Operations[w.After], result.Operations[w.Before]
		report.Windows = append(report.Windows, CrashWindow{
			After:  after.String(),
			Before: before.String(),
			Err:    w.Err,
		})
	}
	return report, nil
}

func adaptStep(step func(context.Context, *Cluster) error) crashpoints.Step {
	if step == nil {
		return nil
	}
	return func(ctx context.Context, c *minicluster.Cluster) error { return step(ctx, &Cluster{in: c}) }
}
