package minicluster_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"

	"redoubt/client"
	"redoubt/minicluster"
)

// The job marks a record as committed after Flush, which does not survive a power failure.
func ExampleCheckCrashPoints() {
	report, err := minicluster.CheckCrashPoints(context.Background(), minicluster.CrashTest{
		PowerFailure: true,
		Job: func(ctx context.Context, c *minicluster.Cluster) error {
			w, err := c.Client().Create(ctx, "/log", client.CreateOptions{})
			if err != nil {
				return err
			}
			_, err = w.Write([]byte("record"))
			return errors.Join(err, w.Flush(), c.Client().Mkdirs(ctx, "/committed", client.MkdirsOptions{}), w.Close())
		},
		Check: func(_ context.Context, c *minicluster.Cluster) error {
			if _, err := fs.Stat(c.FS(), "committed"); errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			data, err := fs.ReadFile(c.FS(), "log")
			if err == nil && string(data) != "record" {
				return errors.New("the committed record is missing")
			}
			return err
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	if report.Failed > 0 {
		fmt.Print(report) // in a test: t.Error(report)
	}
	// Output:
	// Result of the check if a power failure follows each operation:
	//
	//     0  ok    start
	//     1  ok    create /log
	//     2  ok    write /log (6 bytes, not synced)
	//     3  FAIL  mkdir /committed
	//     4  ok    finish block /log (6 bytes)
	//     5  ok    close /log (6 bytes)
	//
	// Window 1: the check fails if the power failure comes
	//   after   3: mkdir /committed
	//   before  4: finish block /log (6 bytes)
	//   /log was open, and is left with 0 bytes. It loses 6 bytes that the job had not synced.
	//   The check after operation 3:
	//     the committed record is missing
	//
	// FAIL: the check fails at 1 of 4 crash points.
}
